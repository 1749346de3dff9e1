//! The JAAS file that Kafka's JVM is given in `KAFKA_OPTS`, as `-Djava.security.auth.login.config=FILE`.
//!
//! A listener uses the section `<listener>.KafkaServer`, or else `KafkaServer`. As in Kafka, a
//! `sasl.jaas.config` for the listener and mechanism takes precedence over the file.

use std::fs;

use crate::client::module_of;
use crate::error::{LoadError, Origin};
use crate::listener::Listener;
use crate::logins::{JAAS, MechanismKind, PerListenerSettings};
use crate::{jaas, text};

/// The environment variable with the JVM's options.
pub(crate) const VARIABLE: &str = "KAFKA_OPTS";
/// The reason logged for ignoring the variable when the node starts without the JAAS file.
pub(crate) const UNREAD: &str = "the JAAS file that it names cannot be read";

/// The path of the JAAS file in the JVM options.
pub(crate) fn path_in(options: &str) -> Option<String> {
    let mut options = options.split_whitespace().rev();
    let path = options.find_map(|it| it.strip_prefix("-Djava.security.auth.login.config="))?;
    // Accept `==FILE` too: in Java, a second `=` means that no other JAAS file is read.
    let path = path.trim_start_matches('=');
    Some(path.strip_prefix("file:").unwrap_or(path).to_owned())
}

/// Gives each SASL listener the login modules of its section. Without a SASL listener the file is
/// not read. If the file cannot be read, returns the reason instead of failing, because the node
/// may not need the file.
pub(crate) fn apply<'a>(
    path: Option<&str>,
    listeners: impl Iterator<Item = &'a Listener>,
    of_listeners: &mut PerListenerSettings,
) -> Result<Option<String>, LoadError> {
    let Some(path) = path else { return Ok(None) };
    let origin = Origin::Environment(VARIABLE.to_owned());
    let fail = |why: String| LoadError {
        origin: origin.clone(),
        message: format!("JAAS file {path}: {why}"),
    };
    let names = listeners.filter(|it| it.security.is_sasl()).map(|it| &it.name);
    let mut lacking: Vec<_> = names.flat_map(|name| MECHANISMS.map(|kind| (name, kind))).collect();
    lacking.retain(|(name, kind)| of_listeners.find(name, kind.name(), JAAS).is_none());
    if lacking.is_empty() {
        return Ok(None);
    }
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => return Ok(Some(fail(error.to_string()).message)),
    };
    let sections = jaas::parse_file(&text::decode_or_latin1(&bytes));
    let sections = sections.map_err(|mistake| fail(mistake.to_string()))?;
    for (name, kind) in lacking {
        let own = format!("{}.{SECTION}", name.to_ascii_lowercase());
        let mut modules = sections.get(&own).or(sections.get(SECTION)).into_iter().flatten();
        if let Some(module) = modules.find(|module| module.of_class(module_of(kind)).is_ok()) {
            let key = format!("{name}.{}.{JAAS}", kind.name());
            of_listeners.put(&key, &module.line(), origin.clone()).map_err(fail)?;
        }
    }
    Ok(None)
}

const SECTION: &str = "KafkaServer";
/// The mechanisms whose modules hold users.
const MECHANISMS: [MechanismKind; 3] =
    [MechanismKind::Plain, MechanismKind::ScramSha256, MechanismKind::ScramSha512];

#[cfg(test)]
mod tests {
    use crate::Config;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

    fn load(text: &str, sets: &[&str]) -> Result<Config, String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("a writable file");
        let options = format!("-Xmx1g -Djava.security.auth.login.config={}", file.path().display());
        let builder = Config::builder()
            .environment([("KAFKA_OPTS".to_owned(), options)])
            .set("listeners=A://h:1,B://h:2,C://h:3")
            .set(
                "listener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT,C:SASL_PLAINTEXT",
            )
            .set("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256")
            .set("sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256");
        sets.iter()
            .fold(builder, |builder, set| builder.set(set))
            .build()
            .map_err(|it| it.to_string())
    }

    #[test]
    fn a_line_comes_before_a_listeners_section_and_that_before_the_common_one() {
        let text = format!(
            "\u{feff}// users\r\nKafkaServer {{\r\n  {PLAIN}\r\n  user_all=\"a\\\"b\\\\\";\r\n  \
             org.apache.kafka.common.security.scram.ScramLoginModule required username=node password=x;\r\n}};\r\n\
             b.KafkaServer {{ {PLAIN} user_own=x; }};\r\nClient {{ }};"
        );
        let line = format!("listener.name.c.plain.sasl.jaas.config={PLAIN} user_line=x;");
        let config = load(&text, &[&line]).expect("valid");
        for (listener, expected) in
            [("A", ("all", "a\"b\\")), ("B", ("own", "x")), ("C", ("line", "x"))]
        {
            let users = config.logins(listener).expect("it has SASL").users.iter();
            let users: Vec<_> = users.map(|(user, it)| (&**user, it.reveal())).collect();
            assert_eq!(users, [expected]);
        }
        assert_eq!(config.to_brokers().login.as_ref().map(|it| &*it.user), Some("node"));
        assert!(config.inert().is_empty(), "the variable has an effect");
    }

    #[test]
    fn a_missing_file_stops_only_a_node_that_needs_it() {
        let load = |mechanism: &str| {
            let options = "-Djava.security.auth.login.config=/no/such/file".to_owned();
            let builder = Config::builder().environment([("KAFKA_OPTS".to_owned(), options)]);
            let builder = builder.set("listeners=SASL_PLAINTEXT://h:1");
            builder.set(&format!("sasl.enabled.mechanisms={mechanism}")).build()
        };
        assert_eq!(load("SCRAM-SHA-256").expect("its users are in the metadata").inert().len(), 1);
        let error = load("PLAIN").expect_err("it has no users").to_string();
        assert!(error.contains("JAAS file /no/such/file: No such file"), "{error}");
    }

    #[test]
    fn mistakes_are_named_without_passwords() {
        for (text, why) in [
            (format!("KafkaServer {{ {PLAIN} user_a=secret }};"), "character 94: the semicolon"),
            (format!("KafkaServer {{ {PLAIN} user_a=secret;"), "closing brace"),
            (format!("{PLAIN} user_a=secret;"), "begins with its name"),
            (format!("KafkaClient {{ {PLAIN} user_a=secret; }};"), "nobody could log in"),
        ] {
            let error = load(&text, &[]).expect_err(why);
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
        }
    }
}

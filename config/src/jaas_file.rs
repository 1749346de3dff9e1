//! The JAAS file that Kafka's JVM is given in `KAFKA_OPTS`, as `-Djava.security.auth.login.config=FILE`.
//!
//! A listener uses the section `<listener>.KafkaServer`, or else `KafkaServer`. As in Kafka, a
//! `sasl.jaas.config` for the listener and mechanism takes precedence over the file.

use std::fmt;
use std::path::PathBuf;

use lean::SortedMap;

use crate::jaas::{self, LoginModule};
use crate::location::unescaped;
use crate::providers::Variables;
use crate::sasl::{MechanismKind, module_of};
use crate::{input, jvm, text};

/// Where a JAAS file is.
pub(crate) struct JaasFile {
    /// The variable that names it.
    pub(crate) variable: &'static str,
    pub(crate) path: PathBuf,
}

impl fmt::Display for JaasFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JAAS file {}", self.path.display())
    }
}

impl JaasFile {
    /// The file in the JVM's options.
    pub(crate) fn named_in(variables: &Variables) -> Option<Self> {
        let (variable, path) = jvm::property(variables, "java.security.auth.login.config")?;
        // Accept `==FILE` too: in Java, a second `=` means that no other JAAS file is read.
        let (path, _) = jvm::expand(path.trim_start_matches('='), variables);
        let path = path.strip_prefix("file:").map_or_else(|| PathBuf::from(&path), unescaped);
        Some(Self { variable, path })
    }

    /// The value of `sasl.jaas.config` that the section `KafkaClient` gives.
    pub(crate) fn client_line(
        &self,
        kind: MechanismKind,
        variables: &Variables,
    ) -> Result<String, String> {
        let bytes = input::read_settings(&self.path).map_err(|error| format!("{self}: {error}"))?;
        let sections = self.parse(&bytes)?;
        match sections.get(CLIENT).and_then(|section| merged(section, kind, variables)) {
            Some((module, true)) => Ok(module.line()),
            Some((_, false)) => Err(format!("{self}: {UNSET}")),
            None => Err(format!("{self} has no section {CLIENT} with {}", module_of(kind))),
        }
    }

    pub(crate) fn parse(
        &self,
        bytes: &[u8],
    ) -> Result<SortedMap<String, Vec<LoginModule>>, String> {
        let sections = jaas::parse_file(&text::decode_java(bytes));
        sections.map_err(|mistake| format!("{self}: {mistake}"))
    }
}

/// All modules of a mechanism as one, and whether every `${name}` in it was replaced. As in Kafka,
/// the first module that has an option decides.
pub(crate) fn merged(
    section: &[LoginModule],
    kind: MechanismKind,
    variables: &Variables,
) -> Option<(LoginModule, bool)> {
    let class = module_of(kind);
    let modules: Vec<_> = section.iter().filter_map(|module| module.of_class(class).ok()).collect();
    let (mut options, mut is_complete) = (SortedMap::new(), true);
    for (key, value) in modules.iter().rev().flat_map(|module| &module.options) {
        let (value, is_expanded) = jvm::expand(value, variables);
        is_complete &= is_expanded;
        options.insert(key.clone(), value);
    }
    (!modules.is_empty()).then(|| (LoginModule::new(class, options), is_complete))
}

const CLIENT: &str = "KafkaClient";
pub(crate) const UNSET: &str = "a value has ${NAME}, which Java replaces with a system property, but \
    KAFKA_OPTS has no -DNAME=VALUE";

#[cfg(test)]
mod tests {
    use crate::Config;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

    fn load(text: &str, sets: &[&str]) -> Result<Config, String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("a writable file");
        let options =
            format!("-Xmx1g -Dp=V -Djava.security.auth.login.config={}", file.path().display());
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

    /// The node logs in as the first of these users.
    fn section(prefix: &str, users: &[&str], password: &str) -> String {
        let all: Vec<_> = users.iter().map(|it| format!("user_{it}={password}")).collect();
        let (own, all) = (users[0], all.join(" "));
        format!("{prefix}KafkaServer {{ {PLAIN} username={own} password={password} {all}; }};")
    }

    #[test]
    fn an_added_controller_listener_admits_other_users_only_if_they_may_be_nodes() {
        let common = [
            "odradek.cluster=true",
            "listeners=A://localhost:9092",
            "inter.broker.listener.name=A",
            "sasl.mechanism.controller.protocol=PLAIN",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ];
        let plain = "sasl.mechanism.inter.broker.protocol=PLAIN";
        let scram = "listener.name.a.sasl.enabled.mechanisms=SCRAM-SHA-256";
        let kerberos = "listener.name.a.gssapi.sasl.jaas.config=\
            com.sun.security.auth.module.Krb5LoginModule required \
            useKeyTab=true keyTab=k principal=\"kafka/localhost\";";
        let kerberos = vec![
            kerberos,
            "sasl.enabled.mechanisms=PLAIN,GSSAPI",
            "sasl.mechanism.controller.protocol=GSSAPI",
        ];
        let other = section("a.", &["b"], "x");
        for (more, sets, admitted, warns) in [
            (String::new(), vec![plain], "eve n1 n2", false),
            (section("a.", &["n1", "n2"], "x"), vec![plain], "n1 n2", false),
            (section("a.", &["n1", "n2"], "y"), vec![plain], "n1 n2", true),
            (other.clone(), vec![plain], "eve n1 n2", true),
            (other.clone(), vec![plain, "super.users=User:b;User:n1"], "n1", false),
            (other.clone(), kerberos, "n1", true),
            (other + &section("controller.", &["c", "d"], "x"), vec![plain], "c d", false),
            (String::new(), vec![scram], "eve n1 n2", true),
            (String::new(), vec![scram, "super.users=User:n1"], "n1", false),
            (String::new(), vec![scram, "super.users=User:n1;User:n2"], "n1 n2", true),
        ] {
            let text = section("", &["n1", "n2", "eve"], "x") + &more;
            let config = load(&text, &[&common[..], &sets[..]].concat()).expect("valid");
            let users = &config.logins("CONTROLLER").expect("it has SASL").users;
            let names = users.keys().cloned().collect::<Vec<_>>().join(" ");
            let warns_that = |text| {
                config
                    .warnings()
                    .any(|it| it.contains(text) && it.contains("controller.KafkaServer"))
            };
            assert_eq!(warns_that("rejects users"), admitted.starts_with("n1"), "{more} {sets:?}");
            let has_warned = warns_that("admits PLAIN logins");
            assert_eq!((names.as_str(), has_warned), (admitted, warns), "{more} {sets:?}");
            let rejecting = warns_that("rejects users").then_some("CONTROLLER");
            assert_eq!(config.listener_rejecting_users(), rejecting);
            assert_eq!(config.listener_admitting_users(), warns.then_some("CONTROLLER"));
            let has_no_right = |user: &str| !sets.iter().any(|it| it.contains(&format!(":{user}")));
            for user in ["eve", "n1", "n2"] {
                let may = warns && admitted.contains(user) && user != "n1" && has_no_right(user);
                assert_eq!(config.may_be_client("CONTROLLER", user), may, "{user} {more} {sets:?}");
                assert!(!config.may_be_client("A", user));
            }
            // Kafka's nodes and those of 0.3 send and expect these passwords.
            assert!(users.values().all(|it| it.reveal() == "x"));
            let login = config.to_controllers().login.as_ref().expect("it logs in");
            let user = if admitted == "c d" { "c" } else { "n1" };
            assert!(login.kerberos.is_some() || login.user == user, "{more} {sets:?}");
        }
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
            (format!("KafkaServer {{ {PLAIN} user_a=\"${{secret}}\"; }};"), "no -DNAME"),
            (format!("{PLAIN} user_a=secret;"), "begins with its name"),
            (format!("KafkaClient {{ {PLAIN} user_a=secret; }};"), "nobody could log in"),
            (
                "kafkaserver { };".to_owned(),
                "has no PlainLoginModule with users in a section KafkaServer",
            ),
            ("KafkaServer { };\nKafkaServer { };".to_owned(), "line 2, character 1: an earlier"),
        ] {
            let error = load(&text, &[]).expect_err(why);
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn all_modules_count_and_system_properties_are_replaced() {
        let second = r#"user_a=second user_b="${p}${/}${{p}}${p""#;
        let text = format!("KafkaServer {{ {PLAIN} user_a=first; {PLAIN} {second}; }};");
        let config = load(&text, &[]).expect("valid");
        let passwords = config.logins("A").expect("it has SASL").users.values();
        assert_eq!(passwords.map(|it| it.reveal()).collect::<Vec<_>>(), ["first", "V/${{p}}${p"]);
        assert_eq!(config.warnings().count(), 0);
    }

    #[test]
    fn a_file_with_which_logins_would_fail_is_named_in_a_warning() {
        for (options, why) in [
            ("user_a=\"x${secret}\"", "system property"),
            ("username=a password=secret", "has no users"),
        ] {
            let config = load(&format!("KafkaServer {{ {PLAIN} {options}; }};"), &[]).expect(why);
            let warning = config.warnings().next().expect(why);
            assert!(warning.contains(why) && warning.contains("JAAS file /"), "{warning}");
            assert!(!warning.contains("secret"), "{warning}");
        }
    }
}

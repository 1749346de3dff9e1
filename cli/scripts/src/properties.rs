//! Kafka client properties, from files and from `KEY=VALUE` options. Each script consumes the ones
//! that it understands. The rest are rejected, except those that cannot affect the result, because
//! people use one file for all of Kafka's scripts and for their own applications.

use std::path::Path;
use std::str::FromStr;

use client::conn::Access;
use config::secret::{self, redact};
use lean::SortedMap;
use security::client::Security;

use crate::Failed;

/// The properties that have not been consumed yet.
#[derive(Debug)]
pub(super) struct Properties {
    /// The option that supplied the properties, for error messages.
    option: &'static str,
    left: SortedMap<String, String>,
    /// How error messages show each key. Values from files are left out, because the value of an
    /// unknown key may be a secret.
    shown: SortedMap<String, String>,
    /// The keys from files that may be meant for other programs, and how a warning shows each.
    shared: SortedMap<String, String>,
}

impl Properties {
    pub(super) fn new(option: &'static str) -> Self {
        Self { option, left: SortedMap::new(), shown: SortedMap::new(), shared: SortedMap::new() }
    }

    /// Reads properties from a file and from `KEY=VALUE` options, which override the file.
    pub(super) fn of(
        option: &'static str,
        file: Option<&Path>,
        options: &[String],
    ) -> Result<Self, Failed> {
        let mut properties = Self::new(option);
        if let Some(path) = file {
            properties.read_file(path)?;
        }
        properties.add(options)?;
        config::client::resolve(&mut properties.left)?;
        Ok(properties)
    }

    /// Reads a file as Java's `Properties` does; see [`config::properties`].
    pub(super) fn read_file(&mut self, path: &Path) -> Result<(), Failed> {
        let bytes = config::input::read_settings(path)
            .map_err(|error| format!("can't read {}: {error}", path.display()))?;
        let properties = config::properties::parse_settings(&bytes)
            .map_err(|error| format!("{}, line {}: {error}", path.display(), error.line))?;
        for it in &properties {
            let key = if it.may_continue_secret { secret::AFTER_SECRET } else { &redact(&it.key) };
            let shown = config::text::shortened(format!("{}:{}: {key}", path.display(), it.line));
            self.shown.insert(it.key.clone(), shown);
            if CRITICAL.iter().any(|name| config::keys::is_typo_of(name, &it.key)) {
                continue;
            }
            if !it.may_continue_secret {
                self.shared.insert(it.key.clone(), key.to_owned());
            } else if it.key.contains('.') && !it.key.ends_with("LoginModule") {
                self.shared.insert(it.key.clone(), format!("line {}", it.line));
            }
        }
        self.left.extend(properties.into_iter().map(|it| (it.key, it.value)));
        Ok(())
    }

    /// Adds `KEY=VALUE` options. A later value overrides an earlier one.
    pub(super) fn add(&mut self, properties: &[String]) -> Result<(), Failed> {
        for property in properties {
            let (key, value) = property.split_once('=').ok_or_else(|| {
                let property = redact(property);
                format!("Invalid command line properties: {property} is not of the form key=value")
            })?;
            self.shown.insert(key.trim().to_owned(), redact(property));
            self.left.insert(key.trim().to_owned(), value.to_owned());
        }
        Ok(())
    }

    /// Consumes a value and trims it, as Kafka does with configurations.
    pub(super) fn text(&mut self, key: &str) -> Option<String> {
        self.take(key).map(|text| text.trim().to_owned())
    }

    /// Consumes a value without trimming it, because its spaces may be intended.
    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.left.remove(key)
    }

    /// Consumes a value and parses it as `T`.
    pub(super) fn parse<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, Failed> {
        self.take(key).map(|text| text.trim().parse().map_err(|_| wrong(key, &text))).transpose()
    }

    /// Consumes a value that must be one of `choices`, ignoring case.
    pub(super) fn choose<T: Copy>(
        &mut self,
        key: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, Failed> {
        let Some(text) = self.take(key) else { return Ok(None) };
        let choice = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
        choice.map(|(_, value)| Some(*value)).ok_or_else(|| wrong(key, &text))
    }

    /// Consumes the properties that every client has: the client id and the security settings.
    pub(super) fn access(&mut self, servers: &str, client_id: &str) -> Result<Access, Failed> {
        config::client::resolve(&mut self.left)?;
        let settings = config::client::read(|key| self.text(key))?;
        let security = Security::load(&settings)?;
        // `--bootstrap-server` overrides this property, as in Kafka.
        self.take("bootstrap.servers");
        let client_id = self.text("client.id").unwrap_or_else(|| client_id.to_owned());
        Ok(Access { servers: servers.to_owned(), client_id, security, local: None })
    }

    /// All remaining properties, unchanged.
    pub(super) fn into_pairs(self) -> impl Iterator<Item = (String, String)> {
        self.left.into_iter()
    }

    /// Warns about remaining properties that have no effect here, as Kafka's clients do for unknown
    /// ones, and rejects the others.
    pub(super) fn warn_or_reject_rest(mut self) -> Result<(), Failed> {
        let unused = self.take_unused();
        self.reject_rest()?;
        if !unused.is_empty() {
            let unused = unused.join(", ");
            eprintln!("These configurations '[{unused}]' were supplied but are not used.");
        }
        Ok(())
    }

    /// Consumes the properties that cannot change the result, and returns how to show them.
    fn take_unused(&mut self) -> Vec<String> {
        // Only the scripts that produce and consume have another option.
        let is_admin = self.option == "--command-config";
        let mut unused = Vec::new();
        self.left.retain(|key, value| {
            let has_effect =
                !is_admin && OF_RECORDS.contains(&&**key) || UNSUPPORTED.contains(&&**key);
            let shown = match is_indifferent(key) {
                true => Some(redact(key)),
                false => self.shared.get(key).filter(|_| !has_effect || value.is_empty()).cloned(),
            };
            let stays = shown.is_none();
            unused.extend(shown);
            stays
        });
        unused
    }

    /// Fails if any property was not consumed.
    pub(super) fn reject_rest(self) -> Result<(), Failed> {
        match self.left.first_key_value() {
            Some((key, _)) => {
                let key = &self.shown[key];
                Err(format!("{}: {key} has no meaning for this program", self.option).into())
            }
            None => Ok(()),
        }
    }
}

/// Whether a script can ignore this client property without changing its result.
fn is_indifferent(key: &str) -> bool {
    // Remaining security keys are unused by this `security.protocol`, or only tune Java's TLS.
    let of_security = key.starts_with("sasl.") || key.starts_with("ssl.");
    let of_registry = ["basic.auth.", "bearer.auth.", "schema.registry."];
    of_security || of_registry.iter().any(|it| key.starts_with(it)) || INDIFFERENT.contains(&key)
}

fn wrong(key: &str, value: &str) -> Failed {
    format!("Invalid value {} for configuration {key}", secret::redact_line(value)).into()
}

/// Properties whose misspelling is rejected, because their defaults would go unnoticed.
const CRITICAL: [&str; 5] =
    ["auto.offset.reset", "enable.auto.commit", "group.id", "isolation.level", "security.protocol"];
/// Properties that would change what a script produces or consumes.
const OF_RECORDS: [&str; 6] = [
    "exclude.internal.topics",
    "interceptor.classes",
    "partitioner.class",
    "partitioner.ignore.keys",
    "transaction.two.phase.commit.enable",
    "transactional.id",
];
/// Properties that would change how any script connects.
const UNSUPPORTED: [&str; 2] = ["bootstrap.controllers", "security.providers"];

/// Properties of Kafka 4.3's producers, consumers and admin clients that only affect speed,
/// timeouts, memory and metrics, or another kind of client. Properties that would change the
/// result, such as `interceptor.classes`, `partitioner.class` and `transactional.id`, are not in
/// this list.
const INDIFFERENT: [&str; 62] = [
    "acks",
    "allow.auto.create.topics",
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "batch.size",
    "buffer.memory",
    "check.crcs",
    "client.dns.lookup",
    "client.rack",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "connections.max.idle.ms",
    "default.api.timeout.ms",
    "delivery.timeout.ms",
    "enable.auto.commit",
    "enable.idempotence",
    "enable.metrics.push",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "isolation.level",
    "key.deserializer",
    "key.serializer",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "max.request.size",
    "metadata.max.age.ms",
    "metadata.max.idle.ms",
    "metadata.recovery.rebootstrap.trigger.ms",
    "metadata.recovery.strategy",
    "metric.reporters",
    "metrics.num.samples",
    "metrics.recording.level",
    "metrics.sample.window.ms",
    "partition.assignment.strategy",
    "partitioner.adaptive.partitioning.enable",
    "partitioner.availability.timeout.ms",
    "receive.buffer.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "send.buffer.bytes",
    "session.timeout.ms",
    "socket.connection.setup.timeout.max.ms",
    "socket.connection.setup.timeout.ms",
    "transaction.timeout.ms",
    "value.deserializer",
    "value.serializer",
];

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn files_are_taken_as_people_save_them() {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        let text = b"\xef\xbb\xbf# f\xfcr\r\nsecurity.protocol=plaintext \r\nclient.id: shop \r\n\
                     key.separator=\\t\r\n";
        file.write_all(text).expect("writable");
        let mut properties =
            Properties::of("--command-config", Some(file.path()), &[]).expect("a file");
        assert_eq!(properties.access("h:1", "x").expect("plain").client_id, "shop");
        assert_eq!(properties.take("key.separator").as_deref(), Some("\t"));
        std::fs::write(file.path(), "a=1\nb=C:\\users\n").expect("writable");
        let rejected = Properties::new("x").read_file(file.path()).expect_err("no escape").0;
        assert!(rejected.contains(", line 2: "), "{rejected}");
    }

    #[test]
    fn what_would_do_something_is_rejected_by_name() {
        let mut properties = Properties::new("--command-property");
        properties.add(&["client.id=me".into(), "acks=1".into()]).expect("properties");
        assert_eq!(properties.access("h:1", "x").expect("plain").client_id, "me");
        let rejected = properties.reject_rest().expect_err("acks is left").0;
        assert!(rejected.contains("--command-property: acks=1"), "{rejected}");
        let of = |given: &str| {
            let mut properties = Properties::new("--command-property");
            properties.add(&["linger.ms=5".into(), given.into()]).expect("properties");
            properties.warn_or_reject_rest().map_err(|rejected| rejected.0)
        };
        assert_eq!(of("ssl.truststore.location=x"), Ok(()));
        for given in ["max.pol.records=1", "interceptor.classes=x", "transactional.id=x"] {
            assert!(of(given).expect_err("it would do something").contains(given), "{given}");
        }
        let mut properties = Properties::new("--command-config");
        properties.add(&["security.protocol=SASL_SSL".into()]).expect("properties");
        assert!(properties.access("h:1", "x").is_err(), "nobody is named");
        assert!(Properties::new("").add(&["nothing".into()]).is_err());
    }

    #[test]
    fn errors_do_not_show_secrets() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, why) in [
            ("security_protocl=SSL", "security_protocl has no meaning"),
            ("security.providers=zebra7", "security.providers has no meaning"),
            ("sasl.jaas.config=a.B required\npassword=\"zebra7\";", ":2: this line"),
            ("ssl.key.password=\nzebra7", ":2: this line"),
        ] {
            std::fs::write(&file, text).expect("writable");
            let properties = Properties::of("--command-config", Some(file.path()), &[]);
            let error = properties.expect("a file").warn_or_reject_rest().expect_err(text).0;
            assert!(error.contains(why) && !error.contains("zebra7"), "{error}");
        }
        let error = Properties::new("").add(&["ssl.key.password zebra7".into()]).expect_err("no =");
        assert!(!error.0.contains("zebra7"), "{}", error.0);
    }

    #[test]
    fn a_file_may_have_keys_of_other_programs() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text =
            "application.id=a\ntransactional.id=t\nbasic.auth.user.info=anna:zebra7\nzebra7.x";
        std::fs::write(&file, text).expect("writable");
        let of = |option| Properties::of(option, Some(file.path()), &[]).expect("a file");
        let unused = ["application.id", "basic.auth.user.info", "transactional.id", "line 4"];
        assert_eq!(of("--command-config").take_unused(), unused);
        let error = of("--command-property").warn_or_reject_rest().expect_err("it has an effect").0;
        assert!(error.contains(":2: transactional.id"), "{error}");
    }
}

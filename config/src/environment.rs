//! Environment variables as the container images of Apache, Confluent and Bitnami read them.
//!
//! ```text
//! KAFKA_LOG_RETENTION_HOURS=48                log.retention.hours     _ is a dot
//! KAFKA_ODRADEK_WRITE___CACHE_MAX_MS=50       odradek.write-cache…    ___ is a dash, __ an underscore
//! CLUSTER_ID=…                                cluster.id, beside any of the others
//! KAFKA_CFG_NODE_ID=1                         node.id, as Bitnami's image names it
//! ```
//!
//! The images write these values into a properties file, so they have that file's escapes. Other
//! variables name secrets or users, which [`Target`] adds once the listeners are known.

mod bitnami;
mod bitnami_users;
#[cfg(test)]
mod image_tests;
mod jaas_sections;
mod secrets;
mod target;

use std::path::Path;

pub(crate) use target::Target;

use crate::choice::LogLevel;
use crate::error::{LoadError, Origin};
use crate::file::Entry;
use crate::keys::foreign::{self, Effect};
use crate::notes::Notes;
use crate::providers::Variables;
use crate::{properties, text};

/// Returns the entries that the variables set, and notes the variables that have no effect.
pub(crate) fn read(variables: &mut Variables, notes: &mut Notes) -> Vec<Result<Entry, LoadError>> {
    if let Err(error) = bitnami::prepare(variables) {
        return vec![Err(error)];
    }
    let (settings, strangers) = settings(variables.clone());
    for Setting { variable, .. } in settings.iter().filter(|it| loses_backslash(&it.value)) {
        let why = r"a single backslash is dropped, as in Kafka's images; write \\ to keep it";
        notes.warnings.insert(format!("{variable}: {why}"));
    }
    let mut all = Vec::new();
    for variable in strangers {
        if let Some(value) = log_level(&variable, &variables[&variable]) {
            all.push(Setting { variable, key: "log.level".to_owned(), value });
        } else {
            let why = why_unused(&variable);
            notes.idle.insert(variable, why);
        }
    }
    let entry = |Setting { variable, key, value }| {
        let entry = Entry::new(key, unescaped(&variable, &value)?, Origin::Environment(variable));
        Ok(Entry { is_multibyte: !value.is_ascii(), ..entry })
    };
    all.into_iter().chain(settings).map(entry).collect()
}

/// The value of `log.level` that a variable gives.
fn log_level(variable: &str, value: &str) -> Option<String> {
    let level = value.trim().to_ascii_lowercase();
    let level = if level == "fatal" || level == "off" { "error".to_owned() } else { level };
    (variable == "KAFKA_LOG4J_ROOT_LOGLEVEL" && LogLevel::NAMES.contains(&&*level)).then_some(level)
}

/// Whether a backslash is dropped that was probably meant to stay, as in the pattern `\w`.
fn loses_backslash(value: &str) -> bool {
    let is_ordinary = |letter: char| !letter.is_whitespace() && !"tnrfu=:#!\"".contains(letter);
    value.replace(r"\\", "").split('\\').skip(1).any(|rest| rest.starts_with(is_ordinary))
}

/// Why a variable that names no key has no effect. [`Target`] withdraws this for those that it uses.
fn why_unused(variable: &str) -> &'static str {
    let name = dotted_name(variable).unwrap_or_default();
    let is_of_tls =
        bitnami::OF_TLS.contains(&variable) || secrets::VARIABLES.iter().any(|it| it.0 == variable);
    if is_of_tls || bitnami_users::VARIABLES.contains(&variable) {
        "no listener of this node uses them"
    } else if name.ends_with("opts") || name.contains("log4j") || name.starts_with("jmx.") {
        "there is no JVM; see cores.memory.bytes, log.level and odradek.admin.listener"
    } else if name == "initial.controllers" {
        "to begin a cluster, name its controllers in KAFKA_CFG_CONTROLLER_QUORUM_VOTERS"
    } else if name.starts_with("zookeeper.") {
        foreign::NO_ZOOKEEPER
    } else {
        let rule = foreign::rule(&name).filter(|rule| rule.effect == Effect::None);
        rule.map_or("they match no Kafka config key", |rule| rule.why)
    }
}

/// Whether Kubernetes has set this variable, as it does in every container for each service whose
/// name begins with `kafka`.
fn is_service_link(variable: &str, value: &str) -> bool {
    let of_port = variable.rsplit_once("_PORT_").map_or("", |(_, rest)| rest);
    variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || variable.ends_with("_PORT") && value.contains("://")
        || matches!(of_port.split('_').nth(1), Some("TCP" | "UDP" | "SCTP"))
}

fn unescaped(variable: &str, value: &str) -> Result<String, LoadError> {
    properties::value(value).map_err(|why| error_of(variable, why.to_string()))
}

/// The content of a file that a variable names, without the line end.
fn read_secret(variable: &str, path: &Path) -> Result<String, LoadError> {
    let bytes = crate::input::read_settings(path).map_err(|error| {
        // People put the password itself into these variables.
        let hidden = match variable.ends_with("_CREDENTIALS") {
            true => Some("the file that it names in /etc/kafka/secrets"),
            false if variable.contains("PASSWORD") && path.is_relative() => {
                Some("the file that it names")
            }
            false => None,
        };
        let place = hidden.map_or_else(|| path.to_string_lossy(), Into::into);
        let message =
            format!("cannot read {place}: {error}; mount that file, readable by this user");
        let path = hidden.is_none().then(|| path.to_owned());
        let unreadable = Some(crate::UnreadableFile { path, kind: error.kind() });
        LoadError { unreadable, ..error_of(variable, message) }
    })?;
    Ok(text::decode_java(&bytes).trim_end_matches(['\r', '\n']).to_owned())
}

fn error_of(variable: &str, message: String) -> LoadError {
    LoadError::new(Origin::Environment(variable.to_owned()), message)
}

/// One key that a variable sets.
#[derive(Debug, PartialEq)]
struct Setting {
    variable: String,
    key: String,
    value: String,
}

/// Returns the settings from the variables, and the `KAFKA_` variables that match no key. Both are
/// sorted by name, except that Bitnami's variables come first, so that the name from Kafka's own
/// image wins if both are set.
fn settings(variables: impl IntoIterator<Item = (String, String)>) -> (Vec<Setting>, Vec<String>) {
    let (mut settings, mut strangers, mut cluster) = (Vec::new(), Vec::new(), None);
    for (variable, value) in variables {
        if is_service_link(&variable, &value) || value.is_empty() && OPTIONAL.contains(&&*variable)
        {
            continue;
        }
        match key(&variable) {
            Some(key) => settings.push(Setting { variable, key, value }),
            None if variable == "CLUSTER_ID" => {
                cluster = Some(Setting { variable, key: "cluster.id".to_owned(), value });
            }
            None if variable.starts_with(PREFIX) => strangers.push(variable),
            None => {}
        }
    }
    if !settings.is_empty() && settings.iter().all(|it| it.key != "cluster.id") {
        settings.extend(cluster);
    }
    settings.sort_by_key(|it| (bitnami_name(&it.variable).is_none(), it.variable.clone()));
    strangers.sort();
    (settings, strangers)
}

/// The key that a variable sets. Odradek's own keys match only if their names are unambiguous:
/// `KAFKA_LOG_LEVEL`, for example, is often meant for a client.
fn key(variable: &str) -> Option<String> {
    let name = dotted_name(variable)?;
    let is_ours =
        name == "cluster.id" || name.starts_with("odradek.") || name.starts_with("cores.");
    // These two keys belong to Kafka's authorizer, so they are not in Kafka's table of broker keys.
    let is_ours = is_ours || name == "super.users" || name == "allow.everyone.if.no.acl.found";
    (is_ours || foreign::is_kafkas(&name)).then_some(name)
}

fn dotted_name(variable: &str) -> Option<String> {
    let name =
        bitnami_name(variable).or_else(|| variable.strip_prefix(PREFIX).map(str::to_owned))?;
    let name = name.to_ascii_lowercase().replace('_', ".");
    Some(name.replace("...", "-").replace("..", "_"))
}

/// Translates a Bitnami variable to its name in Kafka's image, without the `KAFKA_` prefix.
/// Ignoring these variables would leave a broker open that is meant to require authentication.
fn bitnami_name(variable: &str) -> Option<String> {
    match variable.strip_prefix(PREFIX)? {
        "KRAFT_CLUSTER_ID" => Some("CLUSTER_ID".to_owned()),
        "TLS_CLIENT_AUTH" => Some("SSL_CLIENT_AUTH".to_owned()),
        name => name.strip_prefix("CFG_").map(str::to_owned).or_else(|| {
            let listener = name.strip_circumfix("TLS_", "_CLIENT_AUTH")?;
            Some(format!("LISTENER_NAME_{}_SSL_CLIENT_AUTH", listener.replace('_', "__")))
        }),
    }
}

const PREFIX: &str = "KAFKA_";
/// The variables that the images treat as not set if they are empty.
const OPTIONAL: [&str; 6] = [
    "CLUSTER_ID",
    "KAFKA_CLUSTER_ID",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_LISTENERS",
    "KAFKA_LOG_DIRS",
    "KAFKA_TLS_CLIENT_AUTH",
];

/// Derives `listeners` when only `advertised.listeners` is set. As in Kafka's image, the container
/// listens on all its addresses, on the advertised ports.
pub(crate) fn listeners_for(advertised: &str) -> Option<String> {
    let everywhere = |address: &str| {
        let (name, host_port) = address.trim().split_once("://")?;
        let (_, port) = host_port.rsplit_once(':')?;
        Some(format!("{name}://0.0.0.0:{port}"))
    };
    let listeners: Option<Vec<_>> = advertised.split(',').map(everywhere).collect();
    listeners.map(|listeners| listeners.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(variables: &[(&str, &str)]) -> Vec<(String, String)> {
        let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        settings(variables).0.into_iter().map(|it| (it.key, it.value)).collect()
    }

    fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
        expected.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    #[test]
    fn names_are_decoded_as_in_kafkas_image() {
        let set = of(&[
            ("KAFKA_LOG_RETENTION_HOURS", "48"),
            ("KAFKA_ODRADEK_WRITE___CACHE_MAX_MS", "50"),
            ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_LOG_LEVEL", "INFO"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_CONTROLLER_PORT", "tcp://10.0.0.1:9093"),
            ("HOME", "/root"),
        ]);
        let expected = [
            ("log.retention.hours", "48"),
            ("odradek.write-cache.max.ms", "50"),
            ("transaction.state.log.min.isr", "1"),
        ];
        assert_eq!(set, pairs(&expected));
        let strange =
            ["KAFKA_LOG_RETENTION_HOUR", "KAFKA_NODE_ID", "PATH"].map(|it| (it.into(), "1".into()));
        assert_eq!(settings(strange).1, ["KAFKA_LOG_RETENTION_HOUR"]);
    }

    #[test]
    fn a_cluster_id_counts_beside_others() {
        assert_eq!(of(&[("CLUSTER_ID", "mine")]), []);
        let set = of(&[("CLUSTER_ID", "mine"), ("KAFKA_NODE_ID", "3")]);
        assert_eq!(set, pairs(&[("cluster.id", "mine"), ("node.id", "3")]));
    }

    #[test]
    fn who_advertises_an_address_listens_on_all() {
        let listeners = listeners_for("A://b-1:9092, B://[::1]:9093");
        assert_eq!(listeners.as_deref(), Some("A://0.0.0.0:9092,B://0.0.0.0:9093"));
        assert_eq!(listeners_for("b-1:9092"), None);
    }

    #[test]
    fn bitnamis_names_count_and_those_of_kafkas_image_win() {
        let set = of(&[
            ("KAFKA_BROKER_RACK", "wins"),
            ("KAFKA_CFG_BROKER_RACK", "loses"),
            ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "A:SASL_SSL"),
            ("KAFKA_CFG_NO_SUCH_KEY", "1"),
            ("KAFKA_KRAFT_CLUSTER_ID", "mine"),
            ("KAFKA_TLS_CLIENT_AUTH", "required"),
            ("KAFKA_TLS_SASL_SSL_CLIENT_AUTH", "requested"),
        ]);
        let expected = [
            ("broker.rack", "loses"),
            ("listener.security.protocol.map", "A:SASL_SSL"),
            ("cluster.id", "mine"),
            ("ssl.client.auth", "required"),
            ("listener.name.sasl_ssl.ssl.client.auth", "requested"),
            ("broker.rack", "wins"),
        ];
        assert_eq!(set, pairs(&expected));
    }
}

//! The variables and mounted files of Bitnami's image, beyond those that name a key.

use std::path::{Path, PathBuf};

use super::{Target, bitnami_users, error_of, read_secret};
use crate::client::ClientLogin;
use crate::error::{LoadError, Origin};
use crate::jaas_file::JaasFile;
use crate::listener;
use crate::providers::Variables;

const MOUNTED: &str = "KAFKA_MOUNTED_CONF_DIR";
const PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const TYPE: &str = "KAFKA_TLS_TYPE";
const IDENTITY: [&str; 2] = ["ssl.keystore.location", "ssl.keystore.key"];
const TRUSTED: [&str; 2] = ["ssl.truststore.location", "ssl.truststore.certificates"];
const VOLUME: &str = "/bitnami/kafka";

/// The variables that only a listener with TLS uses.
pub(super) const OF_TLS: [&str; 3] = [PASSWORD, TRUSTSTORE, TYPE];

/// Whether the variables were written for Bitnami's image.
fn is_used(variables: &Variables) -> bool {
    variables.keys().any(|name| name.starts_with("KAFKA_CFG_"))
}

/// Replaces each `NAME_FILE` with `NAME` and the file's content, and rejects shell commands.
pub(super) fn prepare(variables: &mut Variables) -> Result<(), LoadError> {
    if !is_used(variables) {
        return Ok(());
    }
    let others = [
        "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
        "KAFKA_CLUSTER_ID",
        "KAFKA_KRAFT_CLUSTER_ID",
        "KAFKA_OPTS",
        "KAFKA_TLS_CLIENT_AUTH",
    ];
    for name in others.into_iter().chain(OF_TLS).chain(bitnami_users::VARIABLES) {
        let variable = format!("{name}_FILE");
        if let Some(path) = variables.remove(&variable).filter(|path| !path.is_empty()) {
            variables.insert(name.to_owned(), read_secret(&variable, Path::new(&path))?);
        }
    }
    for name in ["BROKER_ID", "CONTROLLER_QUORUM_VOTERS", "NODE_ID"] {
        let variable = format!("KAFKA_{name}_COMMAND");
        if variables.get(&variable).is_some_and(|command| !command.is_empty()) {
            let why = format!("commands are not run; set KAFKA_CFG_{name} to its output instead");
            return Err(error_of(&variable, why));
        }
    }
    Ok(())
}

/// The path of a mounted file, or where to mount it if it is missing.
fn mounted(variables: &Variables, name: &str) -> PathBuf {
    let directory = variables.get(MOUNTED).filter(|it| !it.is_empty());
    let usual =
        directory.map_or_else(|| Path::new(VOLUME).join("config"), PathBuf::from).join(name);
    let other = Path::new("/opt/bitnami/kafka/config").join(name);
    if !usual.exists() && other.exists() { other } else { usual }
}

/// The JAAS file that the image uses without being told.
pub(super) fn jaas_file(variables: &Variables) -> Option<JaasFile> {
    let path = is_used(variables).then(|| mounted(variables, "kafka_jaas.conf"))?;
    path.exists().then_some(JaasFile { variable: MOUNTED, path })
}

/// Adds the stores and logins, and returns the SCRAM users.
pub(super) fn apply(target: &mut Target<'_>) -> Result<Vec<ClientLogin>, LoadError> {
    if !is_used(target.variables) {
        return Ok(Vec::new());
    }
    target.notes.idle.remove(MOUNTED);
    check_volume(target)?;
    stores(target)?;
    bitnami_users::apply(target)
}

/// Reports settings and data in Bitnami's volume that this node would not use.
fn check_volume(target: &mut Target<'_>) -> Result<(), LoadError> {
    let file = mounted(target.variables, "server.properties");
    if let Ok(real) = file.canonicalize() {
        let is_it = |origin: &Origin| matches!(origin, Origin::File { path, .. } if path.canonicalize().is_ok_and(|it| it == real));
        if !target.layers.fixed.values().any(|it| is_it(&it.origin)) {
            let file = file.display();
            let why = format!(
                "Bitnami's image would read {file}; start with --config {file}, or remove that file"
            );
            return Err(error_of(MOUNTED, why));
        }
    }
    let is_inside = |dir: &String| Path::new(dir).starts_with("/bitnami");
    if Path::new(VOLUME).exists() && !target.settings.log_dirs.iter().any(is_inside) {
        target.notes.warnings.insert(format!(
            "log.dirs is outside the volume {VOLUME}; to keep the data there, set \
             KAFKA_CFG_LOG_DIRS={VOLUME}/data"
        ));
    }
    Ok(())
}

fn stores(target: &mut Target<'_>) -> Result<(), LoadError> {
    let secured: Vec<_> = target.listeners.iter().filter(|it| it.security.is_tls()).collect();
    if secured.is_empty() {
        return Ok(());
    }
    let kind = target.variable(TYPE).unwrap_or("JKS").to_ascii_lowercase();
    if kind != "jks" && kind != "pem" {
        return Err(error_of(TYPE, format!("{kind} is neither JKS nor PEM")));
    }
    let variables = target.variables;
    let file = |name: &str| mounted(variables, &format!("certs/kafka.{name}"));
    // A broker may connect to the controllers without a certificate of its own.
    let own = listener::parse_addresses(&target.settings.listeners).unwrap_or_default();
    let opened: Vec<_> =
        secured.iter().filter(|it| own.iter().any(|own| own.name == it.name)).collect();
    let is_given = |keys: [&'static str; 2]| {
        let has = |name: &str, key| {
            target.is_set(key) || target.of_listeners.find(name, "", key).is_some()
        };
        opened.iter().all(|listener| keys.into_iter().any(|key| has(&listener.name, key)))
    };
    let has_identity = is_given(IDENTITY);
    let keystore = file(&format!("keystore.{kind}"));
    let is_mounted = keystore.exists();
    let lacks = |keys: [&str; 2]| !keys.iter().any(|key| target.is_set(key));
    let needs_trusted = lacks(TRUSTED) && (is_mounted || variables.contains_key(TRUSTSTORE));
    if !has_identity || is_mounted && lacks(IDENTITY) {
        let content = read_secret(MOUNTED, &keystore)?;
        if kind == "pem" {
            target.fill(MOUNTED, "ssl.keystore.certificate.chain", &content)?;
            target.fill(
                MOUNTED,
                "ssl.keystore.key",
                &read_secret(MOUNTED, &file("keystore.key"))?,
            )?;
        } else {
            target.fill(MOUNTED, "ssl.keystore.location", &keystore.to_string_lossy())?;
        }
    }
    if needs_trusted {
        let named = target.variable(TRUSTSTORE).map(|path| (TRUSTSTORE, PathBuf::from(path)));
        let (variable, path) =
            named.unwrap_or_else(|| (MOUNTED, file(&format!("truststore.{kind}"))));
        read_secret(variable, &path)?;
        target.fill(variable, "ssl.truststore.location", &path.to_string_lossy())?;
    }
    if let Some(password) = target.variable(PASSWORD) {
        let password = super::unescaped(PASSWORD, password)?;
        target.fill(PASSWORD, "ssl.key.password", &password)?;
        if kind == "jks" {
            target.fill(PASSWORD, "ssl.keystore.password", &password)?;
            target.fill(PASSWORD, "ssl.truststore.password", &password)?;
        }
    }
    // Unlike Kafka, the image requires client certificates by default.
    if is_mounted {
        target.fill("KAFKA_TLS_CLIENT_AUTH", "ssl.client.auth", "required")?;
    } else if !target.is_set("ssl.client.auth") {
        let warning = "ssl.client.auth is none, while Bitnami's image requires client \
                       certificates by default; set KAFKA_TLS_CLIENT_AUTH to required or none";
        target.notes.warnings.insert(warning.to_owned());
    }
    Ok(())
}

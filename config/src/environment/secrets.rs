//! The variables with which Apache's and Confluent's images name files in their secrets volume.

use std::path::{Path, PathBuf};

use super::{Target, error_of, read_secret};
use crate::error::LoadError;
use crate::properties;

const DIRECTORY: &str = "/etc/kafka/secrets";

/// Each variable with its key. A location is the file's path, and a password is its content.
pub(super) const VARIABLES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// Sets the keys of the stores. A node without TLS does not need the files.
pub(super) fn apply(target: &mut Target<'_>) -> Result<(), LoadError> {
    if !target.listeners.iter().any(|it| it.security.is_tls()) {
        return Ok(());
    }
    for (variable, key) in VARIABLES {
        let Some(name) = target.variable(variable) else { continue };
        let path = path_of(name.trim());
        if target.is_set(key) && !(path.exists() && overrides(target, key)) {
            target.notes.idle.insert(variable.to_owned(), "their keys are also set directly");
            continue;
        }
        let content = read_secret(variable, &path)?;
        let value = match key.ends_with(".location") {
            true => path.display().to_string(),
            false => properties::value(&content)
                .map_err(|why| error_of(variable, format!("{}: {why}", path.display())))?,
        };
        target.set(variable, key, &value)?;
    }
    Ok(())
}

/// Whether the variable overrides its key. The images read it only under these conditions.
fn overrides(target: &Target<'_>, key: &str) -> bool {
    let has = |variable: &str, part: &str| {
        target.variables.get(variable).is_some_and(|it| it.contains(part))
    };
    !target.is_set_by_option(key)
        && has("KAFKA_ADVERTISED_LISTENERS", "SSL://")
        && (!key.starts_with("ssl.truststore.") || has("KAFKA_SSL_CLIENT_AUTH", "requ"))
}

/// The images put their directory before any name. A full path also works outside an image.
fn path_of(name: &str) -> PathBuf {
    let mounted = Path::new(DIRECTORY).join(name.trim_start_matches('/'));
    if name.starts_with('/') && !mounted.exists() { name.into() } else { mounted }
}

//! Kafka's config providers, which keep secrets out of the configuration file.
//!
//! ```text
//! config.providers=file
//! config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
//! ssl.keystore.password=${file:/run/secrets.properties:keystore}
//! ```
//!
//! References are resolved only in static settings. Otherwise a client that may alter configs could
//! read the node's files.

use std::io;
use std::path::Path;

use lean::SortedMap;

use crate::error::LoadError;
use crate::file::Entry;
use crate::keys::Settings;
use crate::{input, properties, text};

/// The providers that come with Kafka.
#[derive(Clone, Copy, Debug)]
enum Provider {
    /// `${NAME:FILE:KEY}`: a key of a properties file.
    File,
    /// `${NAME:DIRECTORY:FILE}`: a whole file, as Kubernetes mounts secrets.
    Directory,
    /// `${NAME:VARIABLE}`
    Environment,
}

/// Why a `${…}` reference cannot be resolved. The error holds no text from the reference, which could include
/// later passwords if its closing brace is missing.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("reference {number} to a config provider: {why}")]
pub(crate) struct Unresolved {
    /// The position of the reference within the value, starting at 1.
    number: usize,
    why: Missing,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Missing {
    #[error("its environment variable is not set")]
    Variable,
    #[error("cannot read its file: {0}")]
    File(io::ErrorKind),
    #[error(
        "its file is longer than the limit of {} bytes; check the path",
        input::SETTINGS_BYTES_MAX
    )]
    TooLarge,
    #[error("line {0} of its file is not UTF-8; save the file as UTF-8")]
    NotText(usize),
    #[error("in line {0} of its file \\u needs four hex digits")]
    HexDigits(usize),
    #[error("its file has no such key")]
    KeyInFile,
    #[error("it lacks a key; write ${{PROVIDER:PATH:KEY}}")]
    Key,
}

/// The providers of a configuration, by their names in it.
#[derive(Default)]
pub(crate) struct Providers(SortedMap<String, Provider>);

/// Environment variables by name.
pub(crate) type Variables = SortedMap<String, String>;

/// Whether a key names the class of a provider.
pub(crate) fn is_class(key: &str) -> bool {
    key.starts_with("config.providers.") && key.ends_with(".class")
}

/// The reason logged for ignoring a `config.providers.NAME.class` key.
pub(crate) const UNNAMED: &str = "their providers are not listed in config.providers";

/// Removes the `class` keys of the providers that are in use from `idle`, the list of keys that have no
/// effect.
pub(crate) fn note_used(settings: &Settings, idle: &mut SortedMap<String, &'static str>) {
    for name in &settings.config_providers {
        idle.remove(&format!("{KEY}.{name}.class"));
    }
}

impl Providers {
    pub(crate) fn declared_in(entries: &[Result<Entry, LoadError>]) -> Result<Self, LoadError> {
        let last = |key: &str| entries.iter().flatten().rfind(|entry| entry.key == key);
        let Some(list) = last(KEY) else { return Ok(Self::default()) };
        let names = list.value.split(',').map(str::trim).filter(|name| !name.is_empty());
        let declared = names.map(|name| {
            let key = format!("{KEY}.{name}.class");
            let class = last(&key);
            let provider = match class.and_then(|it| it.value.trim().strip_prefix(PACKAGE)) {
                Some("FileConfigProvider") => Provider::File,
                Some("DirectoryConfigProvider") => Provider::Directory,
                Some("EnvVarConfigProvider") => Provider::Environment,
                _ => {
                    let message = format!(
                        "{key} must be {PACKAGE}FileConfigProvider, DirectoryConfigProvider or \
                         EnvVarConfigProvider: other Java classes cannot be loaded"
                    );
                    return Err(LoadError::new(class.unwrap_or(list).origin.clone(), message));
                }
            };
            Ok((name.to_owned(), provider))
        });
        Ok(Self(declared.collect::<Result<Vec<_>, _>>()?.into_iter().collect()))
    }

    /// Replaces the references in `value`. A `${…}` that names no provider is kept, because it may
    /// be part of a password.
    pub(crate) fn resolve(&self, value: &str, variables: &Variables) -> Result<String, Unresolved> {
        let (mut resolved, mut rest, mut number) = (String::new(), value, 0);
        while let Some((before, behind)) = rest.split_once("${") {
            resolved += before;
            let reference = behind.split_once('}').and_then(|(reference, after)| {
                let (name, place) = reference.split_once(':')?;
                Some((self.0.get(name)?, place, after))
            });
            let (text, after) = match reference {
                Some((provider, place, after)) => {
                    number += 1;
                    let text = provider.read(place, variables);
                    (text.map_err(|why| Unresolved { number, why })?, after)
                }
                None => ("${".to_owned(), behind),
            };
            resolved += &text;
            rest = after;
        }
        Ok(resolved + rest)
    }
}

impl Provider {
    /// Reads the referenced value. A missing key is an error here. Kafka would keep the reference
    /// unchanged, which would make it the password.
    fn read(self, place: &str, variables: &Variables) -> Result<String, Missing> {
        let read = |path: &Path| {
            input::read_settings(path).map_err(|error| match error.kind() {
                io::ErrorKind::FileTooLarge => Missing::TooLarge,
                kind => Missing::File(kind),
            })
        };
        match (self, place.split_once(':')) {
            (Self::Environment, _) => {
                let value = variables.get(place.trim_start_matches(':')).cloned();
                value.ok_or(Missing::Variable)
            }
            (Self::Directory, Some((path, name))) => {
                let text = text::decode(&read(&Path::new(path).join(name))?)
                    .map_err(|wrong| Missing::NotText(wrong.line))?;
                // Blank lines at the end are dropped, but spaces may belong to the last line's text.
                let end = text.trim_end().len();
                let end = text[end..].find(['\r', '\n']).map_or(text.len(), |at| end + at);
                Ok(text[..end].to_owned())
            }
            (Self::File, Some((path, key))) => {
                let all = properties::parse(&read(Path::new(path))?)
                    .map_err(|wrong| Missing::HexDigits(wrong.line))?;
                let found = all.into_iter().rfind(|property| property.key == key);
                found.map(|it| it.value).ok_or(Missing::KeyInFile)
            }
            (_, None) => Err(Missing::Key),
        }
    }
}

const KEY: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::Config;

    /// The value of a password after resolving; `DIR` stands for a directory with two files.
    fn resolved(value: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("all"), "a=first\nb = ${env:WORD}\n").expect("writable");
        fs::write(dir.path().join("one"), "whole\r\n \n").expect("writable");
        let value = value.replace("DIR", &dir.path().display().to_string());
        let class =
            ("KAFKA_CONFIG_PROVIDERS_ENV_CLASS", &*format!("{PACKAGE}EnvVarConfigProvider"));
        let config = Config::builder()
            .environment([class, ("WORD", "set")].map(|(name, it)| (name.into(), it.into())))
            .set(&format!("odradek.admin.token={value}"))
            .set("config.providers=file, dir,env")
            .set(&format!("config.providers.file.class={PACKAGE}FileConfigProvider"))
            .set("config.providers.spare.class=a.B")
            .set("config.providers.file.param.allowed.paths=/run")
            .set(&format!("config.providers.dir.class={PACKAGE}DirectoryConfigProvider"))
            .build()
            .map_err(|errors| errors.to_string())?;
        assert_eq!(config.inert()[UNNAMED], ["config.providers.spare.class"]);
        Ok(config.admin_token().expect("it is set").reveal().to_owned())
    }

    #[test]
    fn references_are_replaced_once() {
        for (value, expected) in [
            ("${file:DIR/all:a}-${dir:DIR:one}-${env:WORD}", "first-whole-set"),
            ("${file:DIR/all:b}", "${env:WORD}"),
            ("${other:x}${${env:WORD}${", "${other:x}${set${"),
        ] {
            assert_eq!(resolved(value).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_reference_to_nothing_is_rejected() {
        for (value, why) in [
            ("${file:DIR/all:c}", "has no such key"),
            ("${file:DIR/all}", "lacks a key"),
            ("${dir:DIR:none}", "cannot read"),
            ("${env:WORD}${env:NONE}", "reference 2 to a config provider: its environment"),
            ("${env:WORD zebra7 ${env:WORD}", "is not set"),
        ] {
            let error = resolved(value).expect_err(value);
            assert!(error.contains(why) && error.contains("odradek.admin.token"), "{error}");
            assert!(!error.contains("zebra7"), "{error}");
        }
        let vault = Config::builder().set("config.providers=v").set("config.providers.v.class=a.B");
        let error = vault.build().expect_err("an unknown class").to_string();
        assert!(error.contains("other Java classes cannot be loaded"), "{error}");
    }
}

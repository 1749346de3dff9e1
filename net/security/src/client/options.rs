//! The security options of commands: given directly, or in a file with Kafka client properties.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::Args;
use config::client::{ClientLogin, ClientSecurity, ClientTls, mechanism};
use config::keys::is_typo_of;
use config::tls::StoreLocation;
use lean::SortedMap;

use super::Security;

/// Command-line options for TLS and SASL.
#[derive(Debug, Clone, Default, Args)]
pub struct Options {
    /// File with Kafka client properties that say how to connect: security.protocol, sasl.*, ssl.*.
    #[arg(
        long,
        value_name = "FILE",
        env = "ODRADEK_COMMAND_CONFIG",
        help_heading = "Security",
        hide_env_values = true
    )]
    command_config: Option<PathBuf>,
    /// Use TLS, and trust broker certificates signed by the CA in this file.
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    ca: Option<PathBuf>,
    /// File with the client's certificate and private key, for TLS client authentication.
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    cert: Option<PathBuf>,
    /// Log in as this user. The password is read from ODRADEK_PASSWORD, or prompted for.
    #[arg(long, value_name = "NAME", help_heading = "Security")]
    user: Option<String>,
    /// SASL mechanism to log in with [default: SCRAM-SHA-512].
    #[arg(long, value_name = "NAME", requires = "user", help_heading = "Security")]
    sasl_mechanism: Option<String>,
}

/// Why the options cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct OptionsError(String);

impl Options {
    /// The options of a connection that only a file of client properties describes.
    #[must_use]
    pub fn of_file(file: Option<PathBuf>) -> Self {
        Self { command_config: file, ..Self::default() }
    }

    /// Reads the files that the options name. `password` is called to get a user's password.
    ///
    /// # Errors
    /// If an option is invalid, or a file cannot be read or used.
    pub fn load<E: Display>(
        &self,
        password: impl FnOnce(&str) -> Result<String, E>,
    ) -> Result<Security, OptionsError> {
        let settings = self.settings(password).map_err(OptionsError)?;
        Security::load(&settings).map_err(|error| OptionsError(error.to_string()))
    }

    /// All properties of `--command-config`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn properties(&self) -> Result<SortedMap<String, String>, OptionsError> {
        let pairs = self.command_config.as_deref().map(properties).transpose();
        Ok(pairs.map_err(OptionsError)?.unwrap_or_default().0)
    }

    /// Merges the options with the properties file. Options take precedence.
    fn settings<E: Display>(
        &self,
        password: impl FnOnce(&str) -> Result<String, E>,
    ) -> Result<ClientSecurity, String> {
        let mut security = match &self.command_config {
            Some(path) => read(path, &mut |warning| eprintln!("warning: {warning}"))?,
            None => ClientSecurity::default(),
        };
        let file = |path: &PathBuf| StoreLocation::File { path: path.clone(), password: None };
        if self.ca.is_some() || self.cert.is_some() {
            let tls = security.tls.get_or_insert(ClientTls {
                trusted: None,
                identity: None,
                key_password: None,
                checks_names: true,
            });
            tls.trusted = self.ca.as_ref().map(file).or(tls.trusted.take());
            tls.identity = self.cert.as_ref().map(file).or(tls.identity.take());
        }
        if let Some(user) = &self.user {
            let name = self.sasl_mechanism.as_deref().unwrap_or("SCRAM-SHA-512");
            let mechanism = mechanism(name).map_err(|why| format!("{name}: {why}"))?;
            let user = user.strip_prefix("User:").unwrap_or(user);
            let password = password(user).map_err(|why| format!("{why:#}"))?.into();
            security.login = Some(ClientLogin {
                mechanism,
                user: user.to_owned(),
                password,
                ..ClientLogin::default()
            });
        }
        Ok(security)
    }
}

/// Reads the security settings from a file of Kafka client properties. Such a file also has keys for
/// other programs, so `warn` is called only for those that look like a misspelled security setting.
fn read(path: &Path, warn: &mut dyn FnMut(String)) -> Result<ClientSecurity, String> {
    let ((pairs, lines), place) = (properties(path)?, path.display());
    let mut wanted = Vec::new();
    let security = config::client::read(|key| {
        wanted.push(key);
        Some(pairs.get(key)?.trim().to_owned())
    });
    for (key, line) in lines.iter().filter(|(key, _)| !wanted.contains(&key.as_str())) {
        let is_meant = |name: &&&str| !pairs.contains_key(**name) && is_typo_of(name, key);
        if let Some(name) = wanted.iter().find(is_meant) {
            warn(format!("{place}, line {line}: this key is ignored; did you mean {name}?"));
        }
    }
    let has_protocol = pairs.keys().any(|key| is_typo_of("security.protocol", key));
    let of_login = lines.iter().filter(|(key, _)| key.starts_with("sasl."));
    if let Some(line) = of_login.map(|(_, line)| line).min().filter(|_| !has_protocol) {
        warn(format!(
            "{place}, line {line}: the SASL settings are ignored, because security.protocol is \
             missing; add security.protocol=SASL_SSL, or SASL_PLAINTEXT for a listener without TLS"
        ));
    }
    // An error about a property begins with its key.
    security.map_err(|why| match why.split([' ', ':']).next().and_then(|key| lines.get(key)) {
        Some(line) => format!("{place}, line {line}: {why}"),
        None => format!("{place}: {why}"),
    })
}

/// The value of each key, and its line.
type Properties = (SortedMap<String, String>, SortedMap<String, usize>);

fn properties(path: &Path) -> Result<Properties, String> {
    let place = path.display();
    let bytes = config::input::read_settings(path)
        .map_err(|error| format!("cannot read {place}: {error}"))?;
    let pairs = config::properties::parse_settings(&bytes)
        .map_err(|error| format!("{place}, line {}: {error}", error.line))?;
    let lines = pairs.iter().map(|pair| (pair.key.clone(), pair.line)).collect();
    let mut pairs = pairs.into_iter().map(|pair| (pair.key, pair.value)).collect();
    config::client::resolve(&mut pairs).map_err(|why| format!("{place}: {why}"))?;
    Ok((pairs, lines))
}

/// The environment variable from which commands read the user's password.
pub const PASSWORD: &str = "ODRADEK_PASSWORD";

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;

    use super::*;

    #[test]
    fn a_misspelled_key_and_a_wrong_value_are_named_by_their_lines() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "acks=1\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=OAUTHBEARER\n\
                    sasl.oauthbearer.token.endpoint.url=http://a/\nsasl.oauthbearer.client.id=a\n\
                    sasl.oauthbearer.client.secret=hush\nsasl.oauthbearer.scopes=a\n";
        let mut warnings = Vec::new();
        fs::write(&file, text).expect("writable");
        read(file.path(), &mut |it| warnings.push(it)).expect("valid");
        let expected = "line 7: this key is ignored; did you mean sasl.oauthbearer.scope?";
        assert_matches!(&warnings[..], [one] if one.ends_with(expected));
        fs::write(&file, text.replace("hush", "'hush'")).expect("writable");
        let error = read(file.path(), &mut drop).expect_err("quotes");
        assert!(error.contains("line 6: sasl.") && !error.contains("hush"), "{error}");
    }

    #[test]
    fn a_login_without_a_protocol_names_the_missing_key() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, count) in [
            ("acks=1\nsasl.mechanism=PLAIN\nsasl.jaas.config=hush\n", 1),
            ("security.protocol=PLAINTEXT\nsasl.mechanism=PLAIN\n", 0),
            ("acks=1\n", 0),
        ] {
            let mut warnings = Vec::new();
            fs::write(&file, text).expect("writable");
            read(file.path(), &mut |it| warnings.push(it)).expect("valid");
            assert_eq!(warnings.len(), count, "{warnings:?}");
            let expected = "line 2: the SASL settings are ignored, because security.protocol is";
            assert!(warnings.iter().all(|it| it.contains(expected)), "{warnings:?}");
        }
    }
}

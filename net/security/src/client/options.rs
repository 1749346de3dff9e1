//! The security options of commands: given directly, or in a file with Kafka client properties.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use cold::BTreeMap;
use config::client::{ClientLogin, ClientSecurity, ClientTls, mechanism};
use config::tls::StoreAt;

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
    pub fn properties(&self) -> Result<BTreeMap<String, String>, OptionsError> {
        let pairs = self.command_config.as_deref().map(properties).transpose();
        Ok(pairs.map_err(OptionsError)?.unwrap_or_default())
    }

    /// Merges the options with the properties file. Options take precedence.
    fn settings<E: Display>(
        &self,
        password: impl FnOnce(&str) -> Result<String, E>,
    ) -> Result<ClientSecurity, String> {
        let mut security = match &self.command_config {
            Some(path) => read(path)?,
            None => ClientSecurity::default(),
        };
        let file = |path: &PathBuf| StoreAt::File { path: path.clone(), password: None };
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

/// Reads the security settings from a file of Kafka client properties.
fn read(path: &Path) -> Result<ClientSecurity, String> {
    let pairs = properties(path)?;
    let value = |key: &str| Some(pairs.get(key)?.trim().to_owned());
    config::client::read(value).map_err(|why| format!("{}: {why}", path.display()))
}

fn properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let place = path.display();
    let bytes = fs::read(path).map_err(|error| format!("cannot read {place}: {error}"))?;
    config::file_kind::check_settings(path, &bytes)
        .map_err(|error| format!("{place}, line {}: {error}", error.line))?;
    let pairs = config::properties::parse(&bytes)
        .map_err(|error| format!("{place}, line {}: {error}", error.line))?;
    let mut pairs = pairs.into_iter().map(|pair| (pair.key, pair.value)).collect();
    config::client::resolve(&mut pairs).map_err(|why| format!("{place}: {why}"))?;
    Ok(pairs)
}

/// The environment variable from which commands read the user's password.
pub const PASSWORD: &str = "ODRADEK_PASSWORD";

//! `odradek console`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use clap::Args;
use client::conn::Access;
use config::client::ClientTls;
use config::secret::Secret;
use config::tls::StoreLocation;
use security::client::{ClientOptions, Security};

use super::bootstrap::Servers;

#[derive(Debug, Args)]
#[command(after_help = "The console has no credentials of its own. If the listener has logins, \
users log in with their passwords, or by single sign-on.")]
pub struct ConsoleArgs {
    #[command(flatten)]
    servers: Servers,
    /// The address at which the console listens. Port 0 picks a free port.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9645")]
    pub listen: String,
    /// Allow changes in a cluster without logins.
    #[arg(long)]
    pub allow_changes: bool,
    /// Reject all changes, whatever a user's ACLs allow.
    #[arg(long, conflicts_with = "allow_changes")]
    pub read_only: bool,
    /// The path at which a reverse proxy serves the console, such as /kafka.
    #[arg(long, value_name = "PATH")]
    pub path_prefix: Option<String>,
    /// Read schemas from the registry at this URL instead of the cluster's own.
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
    /// Trust the CA in this file for --registry, instead of the system's CAs.
    #[arg(long, value_name = "FILE", requires = "registry", help_heading = "Security")]
    pub registry_ca: Option<String>,
    /// Log in at --registry with each user's own name and password, or token.
    #[arg(long, requires = "registry", help_heading = "Security")]
    pub registry_send_login: bool,
    /// A reverse proxy whose X-Forwarded-For header is trusted; may be repeated.
    #[arg(long, value_name = "IP[/BITS]", help_heading = "Security")]
    pub trusted_proxy: Vec<String>,
    /// Connect with TLS, and trust broker certificates signed by the CA in this file.
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    ca: Option<PathBuf>,
    /// Connect with TLS, and trust the system's CAs.
    #[arg(long, help_heading = "Security")]
    tls: bool,
    /// Serve HTTPS, with the private key and the certificates in this PEM file.
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub https: Option<PathBuf>,
    /// A host name by which browsers reach the console; may be repeated.
    #[arg(long, value_name = "NAME", help_heading = "Security")]
    pub host: Vec<String>,
    /// Allow an address other than loopback without HTTPS or without logins.
    #[arg(long, help_heading = "Security")]
    pub allow_insecure: bool,
    #[command(flatten)]
    pub sign_on: SignOnArgs,
}

#[derive(Debug, Args)]
pub struct SignOnArgs {
    /// The URL at which browsers reach the console. The provider redirects them to
    /// URL/login/oidc/callback.
    #[arg(long, value_name = "URL", help_heading = SIGN_ON)]
    pub public_url: Option<String>,
    /// Let people log in at the OpenID Connect provider with this issuer.
    #[arg(long, value_name = "URL", help_heading = SIGN_ON)]
    pub oidc_issuer: Option<String>,
    /// The id of the console's client at the provider.
    #[arg(long, value_name = "ID", requires = "oidc_issuer", help_heading = SIGN_ON)]
    pub oidc_client_id: Option<String>,
    /// Read the client's secret from this file. A public client has none.
    #[arg(long, value_name = "FILE", requires = "oidc_issuer", help_heading = SIGN_ON)]
    oidc_client_secret_file: Option<PathBuf>,
    /// The scopes to request, separated by spaces.
    #[arg(long, value_name = "SCOPES", default_value = "openid profile offline_access", help_heading = SIGN_ON)]
    pub oidc_scopes: String,
    /// Which of a user's tokens the brokers get.
    #[arg(long, value_name = "KIND", default_value = "access", value_parser = ["access", "id"], help_heading = SIGN_ON)]
    pub oidc_token: String,
    /// A further parameter of the request that starts a login; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "oidc_issuer", help_heading = SIGN_ON)]
    pub oidc_parameter: Vec<String>,
    /// Trust the CA in this file for the provider, instead of the system's CAs.
    #[arg(long, value_name = "FILE", requires = "oidc_issuer", help_heading = SIGN_ON)]
    pub oidc_ca: Option<String>,
    /// The claim in which the brokers find a user's name.
    #[arg(long, value_name = "CLAIM", default_value = "sub", help_heading = SIGN_ON)]
    pub user_claim: String,
    /// The claim in which the brokers find a user's groups: a name, or a JSON pointer.
    #[arg(long, value_name = "CLAIM", default_value = "groups", help_heading = SIGN_ON)]
    pub groups_claim: String,
}

const SIGN_ON: &str = "Single sign-on";

impl SignOnArgs {
    /// An option with the secret itself would show it in the list of processes.
    pub fn client_secret(&self) -> Result<Option<Secret>> {
        let Some(path) = &self.oidc_client_secret_file else { return Ok(None) };
        let text = config::input::read_text(path)
            .with_context(|| format!("cannot read the client's secret from {}", path.display()))?;
        ensure!(
            text.trim().lines().count() == 1,
            "{} must have the client's secret as its only line",
            path.display()
        );
        Ok(Some(text.trim().to_owned().into()))
    }
}

impl ConsoleArgs {
    /// How to reach the cluster, without a login and a client id.
    pub fn access(&self) -> Result<Access> {
        let mut security = Security::default();
        if self.tls || self.ca.is_some() {
            let trusted = self.ca.clone().map(|path| StoreLocation::File { path, password: None });
            let tls = ClientTls { trusted, identity: None, key_password: None, checks_names: true };
            security.tls = Some(Arc::new(ClientOptions::load(&tls)?.build()?));
        }
        let servers = self.servers.bootstrap_server.clone();
        Ok(Access { servers, security, ..Access::default() })
    }
}

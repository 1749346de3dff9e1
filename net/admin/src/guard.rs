//! Access control for the admin port: TLS and a bearer token.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use config::logins::Secret;
use config::tls::Tls;
use hyper::header::{self, HeaderMap};
use security::plain::is_same_secret;
use tokio_rustls::rustls::ServerConfig;

/// The port's certificate. The node loads it like those of its listeners.
pub trait Certificate: fmt::Debug + Send + Sync {
    /// The TLS configuration for a new connection.
    fn current(&self) -> Arc<ServerConfig>;

    /// When the certificate expires, in Unix seconds.
    fn expires(&self) -> Option<i64>;

    /// Reloads the certificate if its files have changed. Does blocking I/O.
    fn refresh(&self, settings: &Tls);

    /// How often to call [`Self::refresh`].
    fn refresh_interval(&self) -> Duration;
}

/// Reads the certificate again whenever its file changes.
pub(super) async fn renew(certificates: Arc<dyn Certificate>, settings: Tls) {
    loop {
        tokio::time::sleep(certificates.refresh_interval()).await;
        certificates.refresh(&settings);
    }
}

/// Whether the request carries the token.
pub(super) fn has_token(headers: &HeaderMap, token: &Secret) -> bool {
    let value = headers.get(header::AUTHORIZATION);
    let value = value.and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
    value.and_then(|value| value.split_once(' ')).is_some_and(|(scheme, sent)| {
        scheme.eq_ignore_ascii_case("bearer") && is_same_secret(sent.trim(), token.reveal())
    })
}

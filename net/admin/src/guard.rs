//! Access control for the admin port: TLS and a bearer token.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use config::logins::Secret;
use config::tls::Tls;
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

/// Rejects requests without the token. Load balancers and orchestrators can seldom keep a secret,
/// so health checks return their status code without a token, but no details.
pub(super) async fn check_token(
    State(token): State<Option<Secret>>,
    request: Request,
    next: Next,
) -> Response {
    if token.is_none_or(|token| has_token(request.headers(), &token)) {
        return next.run(request).await;
    }
    if matches!(request.uri().path(), "/healthz" | "/readyz" | "/caughtupz") {
        return next.run(request).await.status().into_response();
    }
    let remedy =
        "send the header `Authorization: Bearer TOKEN` with this node's odradek.admin.token\n";
    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], remedy).into_response()
}

fn has_token(headers: &HeaderMap, token: &Secret) -> bool {
    let value = headers.get(header::AUTHORIZATION);
    let value = value.and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
    value.and_then(|value| value.split_once(' ')).is_some_and(|(scheme, sent)| {
        scheme.eq_ignore_ascii_case("bearer") && is_same_secret(sent.trim(), token.reveal())
    })
}

//! Access control for the admin port: TLS and a bearer token.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use config::Config;
use config::logins::Secret;
use config::tls::{ADMIN_LISTENER, Tls};
use security::plain::is_same_secret;

use crate::boot_error::BootError;
use crate::core::certificates::{self, Certificates};

/// Reads the port's certificate; none without `odradek.admin.tls`.
pub(crate) fn certificates(config: &Config) -> Result<Option<Arc<Certificates>>, BootError> {
    let Some(tls) = config.tls(ADMIN_LISTENER) else { return Ok(None) };
    let failed = |reason| BootError::Tls { listener: ADMIN_LISTENER.to_owned(), reason };
    Ok(Some(Arc::new(Certificates::load(ADMIN_LISTENER, tls).map_err(failed)?)))
}

/// Reads the certificate again whenever its file changes.
pub(super) async fn renew(certificates: Arc<Certificates>, settings: Tls) {
    loop {
        tokio::time::sleep(certificates::REFRESH).await;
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
    if matches!(request.uri().path(), "/healthz" | "/readyz") {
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

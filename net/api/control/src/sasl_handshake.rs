//! SaslHandshake (17), v0–1: a client chooses its SASL mechanism.
//!
//! After v0 the SASL messages come as raw frames, after v1 in SaslAuthenticate requests. Runs on
//! the connection's core.

use config::logins::{Logins, Mechanism, MechanismKind};
use net_core::calls::login::Exchange;
use net_core::conn::reply::{Reply, RequestError};
use wire::error_code::ErrorCode;
use wire::msg::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use super::Cx;

pub(super) async fn handle(cx: &Cx, request: SaslHandshakeRequest<'_>) -> Reply {
    let Some(logins) = cx.listener().logins.clone() else {
        return build_response(cx, ErrorCode::ILLEGAL_SASL_STATE, &[]);
    };
    let mechanism = offered(&logins, request.mechanism).or_else(|| of_nodes(cx, request.mechanism));
    {
        let mut identity = cx.conn.identity.borrow_mut();
        let login = identity.login.as_mut().expect("a listener with logins has one");
        if !login.may_begin(cx.started) {
            drop(identity);
            return build_response(cx, ErrorCode::ILLEGAL_SASL_STATE, &[]);
        }
        if let Some(mechanism) = mechanism {
            login.exchange = Exchange::Chosen(mechanism);
            login.is_bare = cx.version == 0;
        }
    }
    let names: Vec<&str> = logins.mechanisms.iter().map(|it| it.kind.name()).collect();
    if mechanism.is_some() {
        return build_response(cx, ErrorCode::NONE, &names);
    }
    let why = "the listener does not offer this mechanism";
    super::sasl_authenticate::audit_failure(cx, "", request.mechanism, why);
    let error = RequestError::UnknownMechanism {
        requested: request.mechanism.chars().take(MECHANISM_LEN_MAX).collect(),
        offered: names.join(", "),
    };
    build_response(cx, ErrorCode::UNSUPPORTED_SASL_MECHANISM, &names).and_close(error)
}

/// The mechanism of this name, if the listener offers it.
fn offered(logins: &Logins, name: &str) -> Option<Mechanism> {
    logins.mechanisms.iter().find(|mechanism| mechanism.kind.name() == name).copied()
}

/// The login of nodes by their certificates. Clients cannot use it, so it is not among the names that they get.
fn of_nodes(cx: &Cx, name: &str) -> Option<Mechanism> {
    let kind = MechanismKind::External;
    let is_offered = cx.listener().tls.as_ref().is_some_and(|it| it.admits_nodes);
    (is_offered && name == kind.name()).then_some(Mechanism { kind, session_max_ms: 0 })
}

fn build_response(cx: &Cx, error: ErrorCode, mechanisms: &[&str]) -> Reply {
    cx.reply(&SaslHandshakeResponse { error_code: error.into(), mechanisms: mechanisms.into() })
}

/// The longest mechanism name that RFC 4422 allows.
const MECHANISM_LEN_MAX: usize = 20;

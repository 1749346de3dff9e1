//! SaslAuthenticate (36), v0–2: one step of SASL authentication.
//!
//! From v1 on, the response gives the session lifetime (KIP-368). After SaslHandshake v0, the same
//! SASL messages travel as raw frames without a header. Runs on the connection's core. A failed
//! login gets a delayed response, and the connection is closed.

mod steps;

use std::sync::Arc;
use std::time::Duration;

use config::logins::{Mechanism, MechanismKind};
use net_core::calls::connections::Principal;
use net_core::calls::login::{Exchange, Session, Voucher};
use net_core::conn::read::Frame;
use net_core::conn::reply::{Reply, RequestError};
use net_core::core::audit::{Actor, Line, Resource};
use net_core::core::budgets::BudgetId;
use net_core::core::deadlines::millis;
use net_core::core::token_groups::{self, SharedGroups};
use security::oauth::Groups;
use wire::error_code::ErrorCode;
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::Cx;

/// The result of processing one SASL message from the client.
enum Step {
    /// Send a challenge; the exchange continues.
    Challenge { exchange: Exchange, message: Vec<u8> },
    /// The client is authenticated.
    Done { known: Authenticated, message: Vec<u8> },
}

/// The identity of an authenticated client.
struct Authenticated {
    user: String,
    /// Only an OAuth token has groups.
    groups: Groups,
    mechanism: Mechanism,
    /// The remaining lifetime of the client's credential; `None` if that does not expire.
    rest: Option<Duration>,
    voucher: Voucher,
}

/// A failed login, for the log.
struct Failed {
    user: String,
    mechanism: MechanismKind,
    why: String,
    /// The connection is closed without a response, so that the client tries again.
    is_retriable: bool,
}

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    if cx.is_bare() {
        return authenticate(cx, &frame.bytes).await;
    }
    match cx.decode::<SaslAuthenticateRequest<'_>>(&frame).await {
        Ok(request) => authenticate(cx, request.auth_bytes).await,
        Err(error) => Reply::Close(error),
    }
}

async fn authenticate(cx: &Cx, message: &[u8]) -> Reply {
    let exchange = {
        let mut identity = cx.conn.identity.borrow_mut();
        let exchange = identity.login.as_mut().map(|login| std::mem::take(&mut login.exchange));
        exchange.unwrap_or_default()
    };
    let logins = cx.listener().logins.clone();
    let (Some(logins), false) = (logins, matches!(exchange, Exchange::None)) else {
        return out_of_turn(cx);
    };
    let is_kerberos = matches!(exchange, Exchange::Kerberos { .. });
    let is_audited = matches!(exchange, Exchange::TokenRejected { .. });
    let step = steps::step(cx, &logins, exchange, message).await.and_then(|step| match step {
        Step::Done { known, message } => {
            let is_again =
                cx.conn.identity.borrow().login.as_ref().is_some_and(|it| it.session.is_some());
            let lifetime_ms = begin_session(cx, &known)?;
            if cx.audit().is_on() {
                let listener = audited_listener(cx, known.mechanism.kind.name())
                    .value("reauthentication", &is_again)
                    .value("delegation_token", &known.is_by_token());
                cx.audit().login(&Line::login(cx.actor(), listener, None));
            }
            Ok((message, lifetime_ms))
        }
        Step::Challenge { exchange, message } => {
            let mut identity = cx.conn.identity.borrow_mut();
            identity.login.as_mut().expect("checked above").exchange = exchange;
            Ok((message, 0))
        }
    });
    match step {
        // GSSAPI ends with no message, where PLAIN has an empty one.
        Ok((auth_bytes, _)) if cx.is_bare() && is_kerberos && auth_bytes.is_empty() => {
            Reply::Silent
        }
        Ok((auth_bytes, _)) if cx.is_bare() => cx.reply_bare(&auth_bytes),
        Ok((auth_bytes, session_lifetime_ms)) => cx.reply(&SaslAuthenticateResponse {
            auth_bytes: &auth_bytes,
            session_lifetime_ms,
            ..SaslAuthenticateResponse::default()
        }),
        Err(failed) => {
            if !is_audited {
                audit_failure(cx, &failed.user, failed.mechanism.name(), &failed.why);
            }
            reject(cx, failed).await
        }
    }
}

/// Rejects a SaslAuthenticate that comes before SaslHandshake, or after the login is complete.
fn out_of_turn(cx: &Cx) -> Reply {
    let reply = cx.reply(&SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE.into(),
        error_message: Some(
            "SaslAuthenticate is only valid after SaslHandshake, on a SASL listener",
        ),
        ..SaslAuthenticateResponse::default()
    });
    let is_unauthenticated =
        cx.conn.identity.borrow().login.as_ref().is_some_and(|login| login.session.is_none());
    match is_unauthenticated {
        true => reply.and_close(cx.unauthenticated()),
        false => reply,
    }
}

/// Marks the connection as authenticated. Returns the session lifetime in milliseconds, or 0 if it
/// is unlimited.
fn begin_session(cx: &Cx, known: &Authenticated) -> Result<i64, Failed> {
    let Authenticated { user, groups, mechanism, rest, voucher } = known;
    let mut identity = cx.conn.identity.borrow_mut();
    let principal = Principal::user(user);
    let login = identity.login.as_ref().expect("a login is in progress");
    if let Some(before) = login.session {
        let same = identity.principal == principal && before.mechanism == mechanism.kind;
        if !same {
            let why = format!(
                "re-authentication cannot change the user ({}) or mechanism",
                identity.principal
            );
            return Err(Failed::new(user.clone(), *mechanism, &why));
        }
    }
    let shared = share_groups(cx, known, &principal)?;
    let groups = shared.as_ref().map_or(groups, |it| &it.groups).clone();
    let longest = u64::try_from(mechanism.session_max_ms).ok().filter(|longest| *longest > 0);
    let lifetime = longest.map(Duration::from_millis).into_iter().chain(*rest).min();
    let now = cx.core.rt.now();
    let ends = lifetime.map(|lifetime| now + lifetime);
    let login = identity.login.as_mut().expect("a login is in progress");
    let (mechanism, by_token) = (mechanism.kind, known.is_by_token());
    login.session = Some(Session { mechanism, since: now, ends, by_token });
    (login.voucher, login.withdrawal) = (voucher.clone(), None);
    login.is_bare = false;
    login.shared_groups = shared.map(|it| it as _);
    identity.principal = principal;
    identity.groups = groups;
    cx.conn.last_grant.take();
    cx.conn.frame_bytes_max.set(cx.core.conns.memory.frame_bytes_max);
    cx.core.metrics.logins.inc();
    let (peer, listener) = (identity.peer, &cx.core.node.listening(identity.listener).name);
    logging::debug!(%peer, listener, user, mechanism = mechanism.name(), "client logged in");
    Ok(lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX)))
}

/// Charges a long list of groups to the budget `token_groups`, and fails the login if there is no room. Super users may
/// exceed the budget, so that clients cannot lock out the nodes.
fn share_groups(
    cx: &Cx,
    known: &Authenticated,
    principal: &Principal,
) -> Result<Option<Arc<SharedGroups>>, Failed> {
    if !token_groups::is_long(known.groups.names()) {
        return Ok(None);
    }
    let is_super = cx.core.authorizer.is_on() && cx.core.authorizer.allows_everything(principal);
    let shared = cx.core.node.resources.token_groups.share(&known.groups, is_super);
    shared.map(Some).ok_or_else(|| {
        let remedy = BudgetId::TokenGroups.remedy();
        let why = format!("the budget token_groups has no room for the token's groups; {remedy}");
        Failed { is_retriable: true, ..Failed::new(known.user.clone(), known.mechanism, &why) }
    })
}

/// Responds to a failed login after the configured delay, and closes the connection.
async fn reject(cx: &Cx, failed: Failed) -> Reply {
    cx.core.metrics.logins_failed.inc();
    let host = cx.conn.identity.borrow().peer.ip();
    cx.core.denials.count(cx.core.rt.wall_ms(), (&*failed.user, host), None, "");
    let delay = cx.core.config().connection_failed_authentication_delay_ms;
    cx.core.rt.sleep(millis(delay)).await;
    let mechanism = failed.mechanism.name();
    let error = RequestError::LoginFailed { user: failed.user, mechanism, why: failed.why };
    if cx.is_bare() || failed.is_retriable {
        return Reply::Close(error);
    }
    // Kafka's messages, which do not reveal whether the user exists.
    let text = match failed.mechanism {
        MechanismKind::Plain => "Authentication failed: Invalid username or password".to_owned(),
        _ => format!(
            "Authentication failed during authentication due to invalid credentials with SASL \
             mechanism {mechanism}"
        ),
    };
    let reply = cx.reply(&SaslAuthenticateResponse {
        error_code: ErrorCode::SASL_AUTHENTICATION_FAILED.into(),
        error_message: Some(&text),
        ..SaslAuthenticateResponse::default()
    });
    reply.and_close(error)
}

/// Counts a failed login in the audit log.
pub(super) fn audit_failure(cx: &Cx, user: &str, mechanism: &str, why: &str) {
    if cx.audit().is_on() {
        let actor = Actor::stranger(user, cx.conn.identity.borrow().peer.ip(), &cx.client_id);
        cx.audit().login(&Line::login(actor, audited_listener(cx, mechanism), Some(why)));
    }
}

fn audited_listener(cx: &Cx, mechanism: &str) -> Resource {
    Resource::new("listener", &cx.listener().name).text("mechanism", mechanism)
}

impl Authenticated {
    /// A user without groups.
    fn new(user: String, mechanism: Mechanism, rest: Option<Duration>) -> Self {
        Self { user, groups: Groups::default(), mechanism, rest, voucher: Voucher::Settings }
    }

    /// Whether the client authenticated with a delegation token.
    fn is_by_token(&self) -> bool {
        matches!(self.voucher, Voucher::DelegationToken { .. })
    }
}

impl Failed {
    fn new(mut user: String, mechanism: Mechanism, why: &dyn std::fmt::Display) -> Self {
        user.truncate(user.floor_char_boundary(USER_LEN_SHOWN));
        Self { user, mechanism: mechanism.kind, why: why.to_string(), is_retriable: false }
    }
}

/// User names come from clients, so log lines truncate them to this length.
const USER_LEN_SHOWN: usize = 200;

//! SaslAuthenticate (36), v0–2: a step of a login.
//!
//! v1 tells how long the login holds (KIP-368). After SaslHandshake 0 the same messages come and go as
//! bare frames. Runs where the connection is; a failed login is answered late, and the connection
//! closed.

mod steps;

use std::time::Duration;

use config::logins::{Mechanism, MechanismKind};
use wire::error_code::ErrorCode;
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::Cx;
use crate::calls::connections::Principal;
use crate::calls::login::{Exchange, Session};
use crate::conn::read::Frame;
use crate::conn::reply::{Reply, RequestError};
use crate::core::deadlines::millis;

/// What a client's message leads to.
enum Step {
    /// The login goes on.
    Ask { exchange: Exchange, message: Vec<u8> },
    /// The client is known.
    Done { known: Authenticated, message: Vec<u8> },
}

/// Who a client is.
struct Authenticated {
    user: String,
    mechanism: Mechanism,
    /// How long what it has shown holds; none is for ever.
    rest: Option<Duration>,
    /// By a delegation token.
    by_token: bool,
}

/// A failed login, for the log.
struct Failed {
    user: String,
    mechanism: MechanismKind,
    why: String,
}

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    if cx.is_bare() {
        return authenticate(cx, &frame.bytes).await;
    }
    match cx.decode::<SaslAuthenticateRequest<'_>>(&frame).await {
        Ok(request) => authenticate(cx, request.auth_bytes).await,
        Err(refusal) => Reply::Close(refusal),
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
    let step = steps::step(cx, &logins, exchange, message).await.and_then(|step| match step {
        Step::Done { known, message } => {
            let lifetime_ms = begin_session(cx, &known)?;
            Ok((message, lifetime_ms))
        }
        Step::Ask { exchange, message } => {
            let mut identity = cx.conn.identity.borrow_mut();
            identity.login.as_mut().expect("looked above").exchange = exchange;
            Ok((message, 0))
        }
    });
    match step {
        Ok((auth_bytes, _)) if cx.is_bare() => cx.reply_bare(&auth_bytes),
        Ok((auth_bytes, session_lifetime_ms)) => cx.reply(&SaslAuthenticateResponse {
            auth_bytes: &auth_bytes,
            session_lifetime_ms,
            ..SaslAuthenticateResponse::default()
        }),
        Err(failed) => reject(cx, failed).await,
    }
}

/// No mechanism was chosen, or the client has logged in already.
fn out_of_turn(cx: &Cx) -> Reply {
    let reply = cx.reply(&SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE.into(),
        error_message: Some("SaslAuthenticate is for after SaslHandshake, on listeners with SASL"),
        ..SaslAuthenticateResponse::default()
    });
    let is_unauthenticated =
        cx.conn.identity.borrow().login.as_ref().is_some_and(|login| login.session.is_none());
    match is_unauthenticated {
        true => reply.and_close(cx.unauthenticated()),
        false => reply,
    }
}

/// The client is known from here on; returns for how long, in milliseconds.
fn begin_session(cx: &Cx, known: &Authenticated) -> Result<i64, Failed> {
    let Authenticated { user, mechanism, rest, by_token } = known;
    let mut identity = cx.conn.identity.borrow_mut();
    let principal = Principal::user(user);
    let login = identity.login.as_ref().expect("it is under way");
    if let Some(before) = login.session {
        let same = identity.principal == principal && before.mechanism == mechanism.kind;
        if !same {
            let why =
                format!("it logged in as {} before, by another way or name", identity.principal);
            return Err(Failed { user: user.clone(), mechanism: mechanism.kind, why });
        }
    }
    let longest = u64::try_from(mechanism.session_max_ms).ok().filter(|longest| *longest > 0);
    let lifetime = longest.map(Duration::from_millis).into_iter().chain(*rest).min();
    let now = cx.core.rt.now();
    let ends = lifetime.map(|lifetime| now + lifetime);
    let login = identity.login.as_mut().expect("it is under way");
    let (mechanism, by_token) = (mechanism.kind, *by_token);
    login.session = Some(Session { mechanism, since: now, ends, by_token });
    login.is_bare = false;
    identity.principal = principal;
    cx.conn.last_grant.take();
    cx.conn.frame_bytes_max.set(cx.core.conns.memory.frame_bytes_max);
    cx.core.metrics.logins.inc();
    let (peer, listener) = (identity.peer, &cx.core.node.listening(identity.listener).name);
    tracing::debug!(%peer, listener, user, mechanism = mechanism.name(), "logged in");
    Ok(lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX)))
}

/// Answers a failed login, after a while, and closes the connection.
async fn reject(cx: &Cx, failed: Failed) -> Reply {
    cx.core.metrics.logins_failed.inc();
    let delay = cx.core.config().connection_failed_authentication_delay_ms;
    cx.core.rt.sleep(millis(delay)).await;
    let mechanism = failed.mechanism.name();
    let refusal = RequestError::LoginFailed { user: failed.user, mechanism, why: failed.why };
    if cx.is_bare() {
        return Reply::Close(refusal);
    }
    // Kafka's texts, which say the same whether there is such a user or not.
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
    reply.and_close(refusal)
}

impl Failed {
    fn new(mut user: String, mechanism: Mechanism, why: &dyn std::fmt::Display) -> Self {
        user.truncate(user.floor_char_boundary(USER_LEN_SHOWN));
        Self { user, mechanism: mechanism.kind, why: why.to_string() }
    }
}

/// Of a name that somebody made up, in the log.
const USER_LEN_SHOWN: usize = 200;

//! What the APIs of delegation tokens have in common.

use std::sync::Arc;

use config::logins::Secret;
use replication::controller::tokens::ChangeToken;
use replication::image::DelegationToken;
use wire::error_code::ErrorCode;

use super::{Cx, forward};
use crate::calls::Failure;
use crate::conn::read::Frame;
use crate::conn::reply::Reply;

/// What becomes of a request to prolong or end a token.
pub(super) enum Changed {
    /// When it ends, Unix milliseconds; -1 with an error.
    Until(i64, ErrorCode),
    /// The controller on another node has answered.
    Elsewhere(Box<Reply>),
}

/// From which the passwords of tokens follow, where there are tokens.
pub(super) fn secret(cx: &Cx) -> Result<&Secret, ErrorCode> {
    cx.core.node.config.token_secret().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)
}

/// The client, as tokens name it.
pub(super) fn requester(cx: &Cx) -> String {
    cx.conn.identity.borrow().principal.to_string()
}

/// `User:name` as a type and a name.
pub(super) fn principal(text: &str) -> (&str, &str) {
    text.split_once(':').unwrap_or((USER, text))
}

/// Prolongs the token with this HMAC, or ends it.
pub(super) async fn change(cx: &Cx, frame: &Frame, hmac: &[u8], hold_ms: Option<i64>) -> Changed {
    let failed = |code| Changed::Until(-1, code);
    if let Some(reply) = forward::to_controller(cx, frame).await {
        return Changed::Elsewhere(Box::new(reply));
    }
    let token = match secret(cx) {
        Ok(secret) => find(cx, secret, hmac),
        Err(code) => return failed(code),
    };
    let Some(token) = token else { return failed(ErrorCode::DELEGATION_TOKEN_NOT_FOUND) };
    let (id, by, now_ms) = (token.id.to_string(), requester(cx), cx.core.rt.wall_ms());
    let outcome = cx.change(ChangeToken { id, by, now_ms, hold_ms }).await;
    match outcome.and_then(|outcome| outcome.map_err(Failure::from)) {
        Ok(expires_ms) => Changed::Until(expires_ms, ErrorCode::NONE),
        Err(failure) => failed(failure.code),
    }
}

/// The HMACs are not kept: each is made again to compare it.
fn find(cx: &Cx, secret: &Secret, hmac: &[u8]) -> Option<Arc<DelegationToken>> {
    let image = cx.image();
    let mut tokens = image.tokens().iter();
    tokens.find(|token| security::token::is_of(hmac, secret.reveal(), &token.id)).cloned()
}

/// The only type of principal that there is.
pub(super) const USER: &str = "User";

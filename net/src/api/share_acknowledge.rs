//! ShareAcknowledge (79), v1–2: acknowledges records of a share group.

use wire::msg::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: ShareAcknowledgeRequest<'_>) -> Reply {
    cx.reply(&ShareAcknowledgeResponse::default())
}

//! ShareFetch (78), v1–2: acknowledges records of a share group, and acquires more.

use wire::msg::share_fetch::{ShareFetchRequest, ShareFetchResponse};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: ShareFetchRequest<'_>) -> Reply {
    cx.reply(&ShareFetchResponse::default())
}

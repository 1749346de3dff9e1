//! ShareGroupDescribe (77), v1: share groups with their members.

use wire::msg::share_group_describe::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: ShareGroupDescribeRequest<'_>) -> Reply {
    cx.reply(&ShareGroupDescribeResponse::default())
}

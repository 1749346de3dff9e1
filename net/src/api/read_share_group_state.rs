//! ReadShareGroupState (84), v0: a partition's leader loads share partitions, and fences former
//! leaders.

use wire::msg::read_share_group_state::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: ReadShareGroupStateRequest<'_>) -> Reply {
    cx.reply(&ReadShareGroupStateResponse::default())
}

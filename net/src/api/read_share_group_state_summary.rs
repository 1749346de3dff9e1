//! ReadShareGroupStateSummary (87), v0–1: the start offsets of share partitions. It fences nobody.

use wire::msg::read_share_group_state_summary::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: ReadShareGroupStateSummaryRequest<'_>) -> Reply {
    cx.reply(&ReadShareGroupStateSummaryResponse::default())
}

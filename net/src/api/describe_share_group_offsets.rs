//! DescribeShareGroupOffsets (90), v0–1: the start offsets of share groups.

use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: DescribeShareGroupOffsetsRequest<'_>) -> Reply {
    cx.reply(&DescribeShareGroupOffsetsResponse::default())
}

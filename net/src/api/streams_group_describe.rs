//! StreamsGroupDescribe (89), v0–1: streams groups with their topologies and members.

use wire::msg::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: StreamsGroupDescribeRequest<'_>) -> Reply {
    cx.reply(&StreamsGroupDescribeResponse::default())
}

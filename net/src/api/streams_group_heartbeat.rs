//! StreamsGroupHeartbeat (88), v0–1: join, stay in, or leave a streams group (KIP-1071).

use wire::msg::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: StreamsGroupHeartbeatRequest<'_>) -> Reply {
    cx.reply(&StreamsGroupHeartbeatResponse::default())
}

//! ShareGroupHeartbeat (76), v1: join, stay in, or leave a share group (KIP-932).

use wire::msg::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: ShareGroupHeartbeatRequest<'_>) -> Reply {
    cx.reply(&ShareGroupHeartbeatResponse::default())
}

//! WriteShareGroupState (85), v0–1: a partition's leader stores changes of share partitions.

use wire::msg::write_share_group_state::{
    WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: WriteShareGroupStateRequest<'_>) -> Reply {
    cx.reply(&WriteShareGroupStateResponse::default())
}

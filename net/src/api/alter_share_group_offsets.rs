//! AlterShareGroupOffsets (91), v0: resets the start offsets of an empty share group.

use wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: AlterShareGroupOffsetsRequest<'_>) -> Reply {
    cx.reply(&AlterShareGroupOffsetsResponse::default())
}

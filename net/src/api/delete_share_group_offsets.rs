//! DeleteShareGroupOffsets (92), v0: deletes the state of topics from an empty share group.

use wire::msg::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: DeleteShareGroupOffsetsRequest<'_>) -> Reply {
    cx.reply(&DeleteShareGroupOffsetsResponse::default())
}

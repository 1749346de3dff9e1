//! DeleteShareGroupState (86), v0: the group coordinator has the share coordinator delete share
//! partitions.

use wire::msg::delete_share_group_state::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: DeleteShareGroupStateRequest<'_>) -> Reply {
    cx.reply(&DeleteShareGroupStateResponse::default())
}

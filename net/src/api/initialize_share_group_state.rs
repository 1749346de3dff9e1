//! InitializeShareGroupState (83), v0: the group coordinator has the share coordinator reset share
//! partitions.

use wire::msg::initialize_share_group_state::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: InitializeShareGroupStateRequest<'_>) -> Reply {
    cx.reply(&InitializeShareGroupStateResponse::default())
}

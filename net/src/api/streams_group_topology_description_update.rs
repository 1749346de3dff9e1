//! StreamsGroupTopologyDescriptionUpdate (93), v0: a member describes its topology's nodes.

use wire::msg::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: StreamsGroupTopologyDescriptionUpdateRequest<'_>) -> Reply {
    cx.reply(&StreamsGroupTopologyDescriptionUpdateResponse::default())
}

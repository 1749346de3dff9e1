//! DeleteGroups (42), v0–2: deletes groups that have no members, and their offsets.
//!
//! Runs on the cores that own the groups' partitions of `__consumer_offsets`: one call per core.

use std::collections::BTreeSet;
use std::rc::Rc;

use coordinator::group::Answer;
use futures_util::future::join_all;
use wire::error_code::ErrorCode;
use wire::msg::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::ApiCore;
use super::{Cx, groups};
use crate::calls::groups::{DeleteGroups, GroupsDeleted};
use crate::conn::reply::Reply;
use crate::core::Serve;
use crate::error_codes::Coded;

pub(super) async fn handle(cx: &Cx, request: DeleteGroupsRequest<'_>) -> Reply {
    let mut seen = BTreeSet::new();
    let names: Vec<&str> = request.groups_names.iter().filter(|name| seen.insert(*name)).collect();
    let outcomes = groups::ask(cx, &names, DeleteGroups).await;
    let results = names.iter().zip(outcomes).map(|(group_id, outcome)| DeletableGroupResult {
        group_id,
        error_code: outcome.err().unwrap_or(ErrorCode::NONE).into(),
        error_message: None,
    });
    let results = results.collect();
    cx.reply(&DeleteGroupsResponse { throttle_time_ms: cx.throttle_ms(), results })
}

/// Runs on the core that owns the groups' coordinators.
impl Serve<ApiCore> for DeleteGroups {
    async fn serve(core: Rc<ApiCore>, Self(groups): Self) -> GroupsDeleted {
        join_all(groups.into_iter().map(|(shard, group)| delete(&core, shard, group))).await
    }
}

async fn delete(core: &ApiCore, shard: i32, group: String) -> Result<(), ErrorCode> {
    let host = core.coordinator.groups.host(shard)?;
    match host.ask(|shard, _, ticket| shard.delete_group(ticket, &group)).await? {
        Answer::Parts(outcome) => outcome.map(drop).map_err(|error| error.code()),
        _ => unreachable!("a group deletion gets a deletion response"),
    }
}

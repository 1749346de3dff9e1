//! CopyGroups (21009), v0, Odradek's own: a mirror's polling broker copies groups, or requests how far
//! partitions are copied.
//!
//! Runs on the cores that own the groups' partitions of `__consumer_offsets`, and on those of the partitions.

mod copies;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset, TopicId};
use engine::partition::{OffsetQuery, ReadBound};
use futures_util::{StreamExt, stream};
use net_core::calls::Failure;
use net_core::calls::groups::{CopyGroup, PassMirrorGaps};
use net_core::calls::logs::{ListOffset, ListOffsets};
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use wire::error_code::ErrorCode;
use wire::msg::copy_groups::{CopiedGroupResult, CopyGroupsRequest, CopyGroupsResponse};

use super::scatter::Scatter;
use super::{ApiCore, Cx};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: CopyGroupsRequest = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    cx.claim(request.groups.len() + request.partitions.len()).await;
    let offsets = offsets(cx, &request).await;
    let beyond_gaps = beyond_gaps(cx, &request, &offsets).await;
    let CopyGroupsRequest { broker_id, mirror, groups, drilled_topics, .. } = request;
    let (mirror, drilled) =
        (&mirror, &Arc::new(drilled_topics.into_iter().collect::<lean::SortedSet<_>>()));
    let copies = groups.into_iter().map(|group| async move {
        let copied = async {
            let (shard, core) = cx.group_owner_core(&group.group_id).map_err(Failure::bare)?;
            let (mirror, drilled) = (mirror.clone(), Arc::clone(drilled));
            let call = CopyGroup { shard, broker_id, mirror, group: Box::new(group), drilled };
            let unavailable = Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            cx.call(core, call).await.unwrap_or(Err(unavailable))
        };
        let failure = copied.await.err();
        CopiedGroupResult {
            error_code: Failure::code_of(failure.as_ref()),
            error_message: Failure::message_of(failure.as_ref()).map(str::to_owned),
        }
    });
    let groups = stream::iter(copies).buffered(GROUPS_AT_ONCE).collect().await;
    let throttle_time_ms = cx.throttle_ms();
    cx.reply(&CopyGroupsResponse {
        throttle_time_ms,
        groups,
        offsets,
        beyond_gaps,
        ..Default::default()
    })
}

async fn offsets(cx: &Cx, request: &CopyGroupsRequest) -> Vec<i64> {
    let up_to = if request.wants_log_ends { ReadBound::LogEnd } else { ReadBound::LastStable };
    let mut scatter = Scatter::new();
    for (slot, it) in request.partitions.iter().enumerate() {
        if let Ok((key, location)) = cx.location(TopicId(it.topic_id), it.partition) {
            let part = ListOffset {
                key,
                epoch: LeaderEpoch(it.current_leader_epoch),
                query: OffsetQuery::Latest,
                up_to,
                from_followers: false,
                timeout: Duration::ZERO,
            };
            scatter.add(location.core, slot, part);
        }
    }
    let mut offsets = vec![-1; request.partitions.len()];
    for (slot, outcome) in scatter.call(cx, |parts| ListOffsets(parts.into_vec())).await {
        if let Ok(Ok(Some(found))) = outcome {
            offsets[slot] = found.offset.0;
        }
    }
    offsets
}

async fn beyond_gaps(cx: &Cx, request: &CopyGroupsRequest, ends: &[i64]) -> Vec<i64> {
    let (mut scatter, mut beyond) = (Scatter::new(), ends.to_vec());
    for (slot, (it, end)) in request.partitions.iter().zip(ends).enumerate() {
        if let Ok((key, location)) = cx.location(TopicId(it.topic_id), it.partition) {
            scatter.add(location.core, slot, (key, *end));
        }
    }
    for (slot, outcome) in scatter.call(cx, |parts| PassMirrorGaps(parts.into_vec())).await {
        beyond[slot] = outcome.unwrap_or(ends[slot]);
    }
    beyond
}

/// Runs on the core that owns the partitions.
impl Serve<ApiCore, ControlApis> for PassMirrorGaps {
    fn serve(core: Rc<ApiCore>, call: Self) -> impl Future<Output = Vec<i64>> + 'static {
        let beyond =
            call.0.into_iter().map(|(key, end)| core.mirror.beyond_gap(key, Offset(end)).0);
        std::future::ready(beyond.collect::<Vec<_>>())
    }
}

/// Runs on the core that owns the group's coordinator.
impl Serve<ApiCore, ControlApis> for CopyGroup {
    fn serve(core: Rc<ApiCore>, call: Self) -> impl Future<Output = Result<(), Failure>> + 'static {
        copies::copy(Rc::clone(&core.coordinator), call)
    }
}

/// Enough to share the syncs of their records.
const GROUPS_AT_ONCE: usize = 64;

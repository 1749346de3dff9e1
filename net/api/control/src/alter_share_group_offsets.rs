//! AlterShareGroupOffsets (91), v0: resets the start offsets of an empty share group.
//!
//! Runs on the core that owns the group's partition of `__consumer_offsets`, in one call. Responds
//! when the share coordinators have stored the new state.

use std::rc::Rc;

use coordinator::group::{GroupError, Response};
use net_broker::coordinator::NoCoordinator;
use net_broker::coordinator::features::GroupFeature;
use net_core::calls::share_groups::{ChangeShareOffsets, OffsetsChange, ShareOffsetsChanged};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::error_codes::{Failure, ToErrorCode};
use wire::error_code::ErrorCode;
use wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use wire::primitives::Uuid;

use super::authz::{Operation, ResourceKind};
use super::{ApiCore, Cx, groups};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: AlterShareGroupOffsetsRequest<'_>) -> Reply {
    let throttle_time_ms = cx.throttle_ms();
    let (ids, failures) = match alter(cx, &request).await {
        Ok(altered) => altered,
        Err(failure) => {
            return cx.reply(&AlterShareGroupOffsetsResponse {
                throttle_time_ms,
                error_code: failure.code.into(),
                error_message: failure.message.as_deref(),
                ..AlterShareGroupOffsetsResponse::default()
            });
        }
    };
    let mut failures = failures.iter();
    let responses = request.topics.iter().zip(&ids).map(|(topic, id)| {
        let partitions = topic.partitions.iter().map(|partition| {
            let failure = id.as_ref().err().or_else(|| failures.next()?.as_ref());
            AlterShareGroupOffsetsResponsePartition {
                partition_index: partition.partition_index,
                error_code: Failure::code_of(failure),
                error_message: Failure::message_of(failure),
            }
        });
        AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name,
            topic_id: id.as_ref().copied().unwrap_or(Uuid::ZERO),
            partitions: partitions.collect(),
        }
    });
    let responses = responses.collect();
    cx.reply(&AlterShareGroupOffsetsResponse { throttle_time_ms, responses, ..Default::default() })
}

/// The id of each topic of a request, and the failures of the items whose topic has one.
pub(super) type Changed = (Vec<Result<Uuid, Failure>>, Vec<Option<Failure>>);

async fn alter(cx: &Cx, request: &AlterShareGroupOffsetsRequest<'_>) -> Result<Changed, Failure> {
    cx.permits_group(request.group_id).map_err(Failure::bare)?;
    GroupFeature::Share.check_level(&cx.image())?;
    let ids: Vec<_> = request.topics.iter().map(|it| readable(cx, it.topic_name)).collect();
    let mut offsets = Vec::new();
    for (topic, _) in request.topics.iter().zip(&ids).filter(|(_, id)| id.is_ok()) {
        let partitions = topic.partitions.iter();
        let name = || topic.topic_name.to_owned();
        offsets.extend(partitions.map(|it| (name(), it.partition_index, it.start_offset)));
    }
    Ok((ids, change(cx, request.group_id, OffsetsChange::Alter(offsets)).await?))
}

/// The id of a topic that the principal may read.
pub(super) fn readable(cx: &Cx, topic: &str) -> Result<Uuid, Failure> {
    if !cx.allows(Operation::Read, ResourceKind::Topic, topic) {
        return Err(Failure::bare(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    }
    let id = cx.image().topics().named(topic).map(|topic| topic.id.0);
    id.ok_or(Failure::bare(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
}

/// Passes a change to the group's coordinator.
pub(super) async fn change(cx: &Cx, group: &str, change: OffsetsChange) -> ShareOffsetsChanged {
    let (shard, core) = groups::owner_core_for_members(cx, group).map_err(Failure::bare)?;
    let changed =
        cx.call(core, ChangeShareOffsets { shard, group: group.to_owned(), change }).await;
    changed.unwrap_or(Err(Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE)))
}

/// Runs on the core that owns the group's coordinator.
impl Serve<ApiCore, ControlApis> for ChangeShareOffsets {
    fn serve(
        core: Rc<ApiCore>,
        Self { shard, group, change }: Self,
    ) -> impl Future<Output = ShareOffsetsChanged> + 'static {
        lean::boxed(async move {
            let no_host = |error: NoCoordinator| Failure::bare(error.code());
            let failure = |error: GroupError| Failure::new(error.code(), error.message(&group));
            let host = core.coordinator.groups.host(shard).map_err(no_host)?;
            let changed = host.call(|shard, now, ticket| match &change {
                OffsetsChange::Alter(offsets) => {
                    shard.alter_share_offsets(now, ticket, &group, offsets)
                }
                OffsetsChange::Delete(topics) => {
                    shard.delete_share_offsets(now, ticket, &group, topics)
                }
            });
            let Response::Parts(parts) = changed.await.map_err(no_host)? else {
                unreachable!("a request with parts gets an outcome per part")
            };
            Ok(parts.map_err(failure)?.into_iter().map(|part| part.err().map(failure)).collect())
        })
    }
}

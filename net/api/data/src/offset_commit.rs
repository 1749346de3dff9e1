//! OffsetCommit (8), v2–10: stores a group's committed offsets.
//!
//! Runs on the core that owns the group's partition of `__consumer_offsets`, in one call. Responds when
//! the offsets are durable.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use coordinator::group::{CommitRequest, NewOffset};
use engine::ids::{PartitionId, TopicId};
use futures_util::future::{Either, select};
use net_core::calls::groups::{CommitOffsets, PartOutcomes};
use net_core::conn::reply::{Reply, RequestError};
use net_core::core::Serve;
use replication::image::Topic;
use wire::error_code::ErrorCode;
use wire::msg::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use wire::primitives::Uuid;

use super::authz::{Operation, ResourceKind};
use super::{ApiCore, Cx, audit, groups};

pub async fn handle(cx: &Cx, request: OffsetCommitRequest<'_>) -> Reply {
    // An administrator's tool sets offsets without being a member of the group.
    let is_audited = request.generation_id_or_member_epoch < 0 && cx.audit().is_on();
    if is_audited && let Err(full) = cx.audit().admit(&cx.actor(), cx.row.key.name()) {
        return Reply::Close(RequestError::Unaudited(full));
    }
    // An error code per rejected partition; those with `None` are committed, in order.
    let mut codes: Vec<Option<ErrorCode>> = Vec::new();
    let mut offsets = Vec::new();
    let group = cx.permits_group(request.group_id);
    for topic in &request.topics {
        let known = group.and_then(|()| find(cx, topic.name, topic.topic_id, 10));
        for partition in &topic.partitions {
            let id = PartitionId(partition.partition_index);
            codes.push(match &known {
                Err(code) => Some(*code),
                Ok(topic) if topic.partition(id).is_none() => {
                    Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                }
                Ok(topic) => {
                    offsets.push(NewOffset {
                        topic: Arc::clone(&topic.name),
                        topic_id: topic.id.0,
                        partition: partition.partition_index,
                        offset: partition.committed_offset,
                        leader_epoch: partition.committed_leader_epoch,
                        metadata: partition.committed_metadata.unwrap_or("").to_owned(),
                        retention_ms: Some(request.retention_time_ms).filter(|ms| *ms != -1),
                    });
                    None
                }
            });
        }
    }
    let count = offsets.len();
    if cx.audit().is_on() && count > 0 {
        // The commit is sent in the poll that releases the lock, so no later one overtakes it.
        let _in_order = cx.conn.audited_commits.lock().await;
        if is_audited && let Err(full) = Box::pin(audit::begin_commit(cx, &request)).await {
            return Reply::Close(RequestError::Unaudited(full));
        }
    }
    let parts = match offsets.is_empty() {
        true => Vec::new(),
        false => match commit(cx, &request, offsets).await {
            Ok(parts) => parts,
            Err(code) => vec![Err(code); count],
        },
    };
    if is_audited {
        let codes: Vec<_> = groups::codes(codes, parts).collect();
        audit::commit(cx, &request, &codes);
        return build_response(cx, &request, codes.into_iter());
    }
    build_response(cx, &request, groups::codes(codes, parts))
}

/// Looks up and authorizes a topic for an offset commit. From version `by_id` on the client gives
/// its id instead of its name.
pub fn find(cx: &Cx, name: &str, id: Uuid, by_id: i16) -> Result<Arc<Topic>, ErrorCode> {
    let image = cx.image();
    let known = match cx.version >= by_id {
        true => Some(image.topics().get(TopicId(id)).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?),
        false => image.topics().named(name),
    };
    let name = known.map_or(name, |topic| &topic.name);
    if !cx.allows(Operation::Read, ResourceKind::Topic, name) {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    known.cloned().ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

async fn commit(
    cx: &Cx,
    request: &OffsetCommitRequest<'_>,
    offsets: Vec<NewOffset>,
) -> PartOutcomes {
    let (shard, core) = cx.group_owner_core(request.group_id)?;
    let request = CommitRequest {
        group: request.group_id.to_owned(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
        knows_epochs: cx.version >= 9,
        offsets,
    };
    let call = cx.call(core, CommitOffsets { shard, request });
    let outcome =
        if cx.claimed.is_in_class() { cx.make_way_during(call).await } else { call.await };
    match outcome.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)) {
        // Clients before v9 do not expect GROUP_ID_NOT_FOUND here.
        Err(ErrorCode::GROUP_ID_NOT_FOUND) if cx.version < 9 => Err(ErrorCode::ILLEGAL_GENERATION),
        outcome => outcome,
    }
}

fn build_response(
    cx: &Cx,
    request: &OffsetCommitRequest<'_>,
    mut codes: impl Iterator<Item = ErrorCode>,
) -> Reply {
    let topics = request.topics.iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: codes.next().expect("one for each").into(),
            })
            .collect(),
    });
    let topics = topics.collect();
    cx.reply(&OffsetCommitResponse { throttle_time_ms: cx.throttle_ms(), topics })
}

/// Runs on the core that owns the group's coordinator.
impl Serve<ApiCore> for CommitOffsets {
    async fn serve(core: Rc<ApiCore>, Self { shard, request }: Self) -> PartOutcomes {
        let host = core.coordinator.groups.host(shard)?;
        let committed = host.call(|shard, now, ticket| shard.commit(now, ticket, &request));
        let late = core.deadlines.at(core.rt.now() + host.commit_timeout());
        let outcome = match select(pin!(committed), late).await {
            Either::Left((outcome, _)) => outcome?,
            // Timed out, but the commit may still become durable.
            Either::Right(_) => return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        };
        groups::parts(outcome)
    }
}

//! StreamsGroupHeartbeat (88), v0–1: join, stay in, or leave a streams group (KIP-1071).
//!
//! Runs on the core that owns the group's partition of `__consumer_offsets`, in one call. Responds
//! when the changes are durable. Missing internal topics are created [in the background](create).

mod create;
mod read;

use std::rc::Rc;

use coordinator::group::Response;
use coordinator::group::streams::{
    EndpointPartitions, StatusCode, StreamsOutcome, StreamsTopology, summary, topics_of,
};
use lean::SortedSet;
use net_broker::coordinator::features::GroupFeature;
use net_core::calls::streams::{StreamsHeartbeatCall, StreamsHeartbeatOutcome};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::error_codes::{Failure, ToErrorCode};
use replication::controller::names;
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::streams_group_heartbeat::{
    Endpoint, EndpointToPartitions, Status, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, TaskIds, TopicPartition,
};
use wire::record::group::streams as stored;

use super::authz::{Operation, ResourceKind};
use super::{ApiCore, Cx};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: StreamsGroupHeartbeatRequest<'_>) -> Reply {
    let outcome = match beat(cx, &request).await {
        Ok(outcome) => outcome,
        Err(failure) => {
            return cx.reply(&StreamsGroupHeartbeatResponse {
                throttle_time_ms: cx.throttle_ms(),
                error_code: failure.code.into(),
                error_message: failure.message.as_deref(),
                ..StreamsGroupHeartbeatResponse::default()
            });
        }
    };
    cx.claim(elements(&outcome)).await;
    // A client of version 0 fails on a status that it does not know.
    let is_known = |code| cx.version > 0 || code != StatusCode::MissingClientTags;
    let statuses = outcome.statuses.iter().filter(|status| is_known(status.code));
    let statuses =
        statuses.map(|it| Status { status_code: it.code as i8, status_detail: &it.detail });
    let (tasks, endpoints) = (outcome.tasks.as_ref(), outcome.endpoints.as_ref());
    cx.reply(&StreamsGroupHeartbeatResponse {
        throttle_time_ms: cx.throttle_ms(),
        member_id: request.member_id,
        member_epoch: outcome.epoch,
        heartbeat_interval_ms: outcome.interval_ms,
        task_offset_interval_ms: outcome.task_offset_interval_ms,
        acceptable_recovery_lag: outcome.acceptable_recovery_lag,
        status: Some(statuses.collect()),
        active_tasks: tasks.map(|tasks| task_ids(&tasks.active_tasks)),
        standby_tasks: tasks.map(|tasks| task_ids(&tasks.standby_tasks)),
        warmup_tasks: tasks.map(|tasks| task_ids(&tasks.warmup_tasks)),
        endpoint_information_epoch: outcome.endpoint_epoch,
        partitions_by_user_endpoint: endpoints.map(|all| all.iter().map(endpoint).collect()),
        ..StreamsGroupHeartbeatResponse::default()
    })
}

/// Checks that the cluster has enabled streams groups. Kafka checks this first of all.
pub(super) fn check_enabled(cx: &Cx) -> Result<(), ErrorCode> {
    cx.core
        .with_image(|image| GroupFeature::Streams.check_level(image))
        .map_err(|failure| failure.code)
}

async fn beat(cx: &Cx, request: &StreamsGroupHeartbeatRequest<'_>) -> StreamsHeartbeatOutcome {
    check_enabled(cx).map_err(Failure::bare)?;
    cx.permits_group(request.group_id).map_err(Failure::bare)?;
    let beat = Box::new(read::heartbeat(cx, request)?);
    beat.topology.as_ref().map_or(Ok(()), |topology| check_topics(cx, topology))?;
    let (shard, core) = cx.group_owner_core(request.group_id).map_err(Failure::bare)?;
    let unavailable = |_| Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE);
    let mut outcome =
        cx.call(core, StreamsHeartbeatCall { shard, beat }).await.map_err(unavailable)??;
    if !outcome.missing_topics.is_empty() {
        create::missing_topics(cx, (shard, core), request.group_id, &mut outcome).await;
    }
    Ok(outcome)
}

/// Checks the names of a topology's topics, and that the client may describe them.
fn check_topics(cx: &Cx, topology: &StreamsTopology) -> Result<(), Failure> {
    let topics: SortedSet<_> = topics_of(topology).collect();
    let named = |is_bad: fn(&str) -> bool| {
        let bad: Vec<_> = topics.iter().copied().filter(|topic| is_bad(topic)).collect();
        (!bad.is_empty()).then(|| summary(bad.into_iter()))
    };
    let invalid = |message| Err(Failure::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message));
    if let Some(internal) = named(names::is_internal) {
        return invalid(format!(
            "Use of Kafka internal topics {internal} in a Kafka Streams topology is prohibited."
        ));
    }
    if let Some(illegal) = named(|topic| names::rejection(topic).is_some()) {
        return invalid(format!("Topic names {illegal} are not valid topic names."));
    }
    match topics.iter().all(|topic| cx.allows(Operation::Describe, ResourceKind::Topic, topic)) {
        true => Ok(()),
        false => Err(Failure::bare(ErrorCode::TOPIC_AUTHORIZATION_FAILED)),
    }
}

/// How many array elements the response needs.
fn elements(outcome: &StreamsOutcome) -> usize {
    let tasks = outcome.tasks.iter();
    let tasks = tasks.flat_map(|it| [&it.active_tasks, &it.standby_tasks, &it.warmup_tasks]);
    let topics =
        outcome.endpoints.iter().flatten().flat_map(|it| it.active.iter().chain(&it.standby));
    let lists = tasks.flatten().map(|it| &it.partitions).chain(topics.map(|it| &it.1));
    lists.map(|list| 1 + list.len()).sum::<usize>() + outcome.endpoints.as_ref().map_or(0, Vec::len)
}

fn task_ids(tasks: &[stored::TaskIds]) -> List<'_, TaskIds<'_>> {
    let ids = tasks.iter().map(|it| TaskIds {
        subtopology_id: &it.subtopology_id,
        partitions: (&it.partitions).into(),
    });
    ids.collect()
}

fn endpoint(served: &EndpointPartitions) -> EndpointToPartitions<'_> {
    fn partitions(topics: &[(String, Vec<i32>)]) -> List<'_, TopicPartition<'_>> {
        topics.iter().map(|(topic, ids)| TopicPartition { topic, partitions: ids.into() }).collect()
    }
    EndpointToPartitions {
        user_endpoint: Endpoint { host: &served.endpoint.host, port: served.endpoint.port },
        active_partitions: partitions(&served.active),
        standby_partitions: partitions(&served.standby),
    }
}

/// Runs on the core that owns the group's coordinator.
impl Serve<ApiCore, ControlApis> for StreamsHeartbeatCall {
    fn serve(
        core: Rc<ApiCore>,
        Self { shard, beat }: Self,
    ) -> impl Future<Output = StreamsHeartbeatOutcome> + 'static {
        lean::boxed(async move {
            let unserved =
                |error: net_broker::coordinator::NoCoordinator| Failure::bare(error.code());
            let host = core.coordinator.groups.host(shard).map_err(unserved)?;
            let group = beat.group.clone();
            let outcome =
                host.call(|shard, now, ticket| shard.streams_heartbeat(now, ticket, *beat)).await;
            match outcome.map_err(unserved)? {
                Response::Streams(outcome) => outcome.map_err(|rejection| {
                    let message =
                        rejection.detail.unwrap_or_else(|| rejection.error.message(&group));
                    Failure::new(rejection.error.code(), message)
                }),
                _ => unreachable!("a heartbeat gets a heartbeat response"),
            }
        })
    }
}

//! ConsumerGroupHeartbeat (68), v0–1: a member of a consumer group reports its subscription and
//! owned partitions, and receives its assignment (KIP-848).
//!
//! Runs on the core that owns the group's partition of `__consumer_offsets`, in one call. Responds when
//! the changes are durable.

use std::rc::Rc;

use coordinator::group::{ConsumerHeartbeat, GroupError, Response};
use net_core::calls::groups::{ConsumerHeartbeatCall, ConsumerHeartbeatOutcome};
use net_core::conn::reply::Reply;
use net_core::core::{Core, Serve};
use net_core::error_codes::{Failure, ToErrorCode};
use wire::error_code::ErrorCode;
use wire::msg::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use wire::primitives::Uuid;

use super::authz::{Operation, ResourceKind};
use super::{ApiCore, Cx, groups};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: ConsumerGroupHeartbeatRequest<'_>) -> Reply {
    let throttle_time_ms = cx.throttle_ms();
    let outcome = match beat(cx, &request).await {
        Ok(outcome) => outcome,
        Err(failure) => {
            return cx.reply(&ConsumerGroupHeartbeatResponse {
                throttle_time_ms,
                error_code: failure.code.into(),
                error_message: failure.message.as_deref(),
                ..ConsumerGroupHeartbeatResponse::default()
            });
        }
    };
    cx.claim(outcome.assignment.iter().flatten().map(|(_, partitions)| 1 + partitions.len()).sum())
        .await;
    let assignment = outcome.assignment.as_ref().map(|topics| Assignment {
        topic_partitions: topics
            .iter()
            .map(|(topic_id, partitions)| TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.into(),
            })
            .collect(),
    });
    cx.reply(&ConsumerGroupHeartbeatResponse {
        throttle_time_ms,
        member_id: Some(&outcome.member),
        member_epoch: outcome.epoch,
        heartbeat_interval_ms: outcome.interval_ms,
        assignment,
        ..ConsumerGroupHeartbeatResponse::default()
    })
}

async fn beat(cx: &Cx, request: &ConsumerGroupHeartbeatRequest<'_>) -> ConsumerHeartbeatOutcome {
    groups::broker_assigns(cx).map_err(Failure::bare)?;
    let (shard, core) = groups::owner_core(cx, request.group_id).map_err(Failure::bare)?;
    let hidden = |topic: &str| !cx.allows(Operation::Describe, ResourceKind::Topic, topic);
    if request.subscribed_topic_names.iter().flatten().any(hidden) {
        return Err(Failure::bare(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    }
    let pattern = request.subscribed_topic_regex.unwrap_or_default();
    let invalid = match pattern {
        "" => None,
        _ => Box::pin(cx.core.coordinator.compile(pattern)).await.err(),
    };
    let beat = Box::new(read(cx, request, invalid.is_some()));
    let outcome = cx.call(core, ConsumerHeartbeatCall { shard, beat }).await;
    match (outcome.unwrap_or(Err(Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE))), invalid) {
        (Err(failure), Some(why)) if failure.code == ErrorCode::INVALID_REGULAR_EXPRESSION => {
            let text = format!(
                "SubscribedTopicRegex `{pattern}` is not a valid regular expression: {why}."
            );
            Err(Failure::new(failure.code, text))
        }
        (outcome, _) => outcome,
    }
}

fn read(
    cx: &Cx,
    request: &ConsumerGroupHeartbeatRequest<'_>,
    has_invalid_pattern: bool,
) -> ConsumerHeartbeat {
    let text = |text: Option<&str>| text.map(str::to_owned);
    let member = match request.member_id {
        // Only in v0 does the broker generate the member id; from v1 on, members do.
        "" if cx.version == 0 && request.member_epoch == 0 => fresh_id(cx),
        id => id.to_owned(),
    };
    let identity = cx.conn.identity.borrow();
    ConsumerHeartbeat {
        group: request.group_id.to_owned(),
        member,
        epoch: request.member_epoch,
        instance: text(request.instance_id),
        rack: text(request.rack_id),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        topics: request
            .subscribed_topic_names
            .as_ref()
            .map(|topics| topics.iter().map(str::to_owned).collect()),
        pattern: text(request.subscribed_topic_regex),
        has_invalid_pattern,
        assignor: text(request.server_assignor),
        owned: request.topic_partitions.as_ref().map(|topics| {
            let topics = topics.iter();
            topics.map(|topic| (topic.topic_id, topic.partitions.iter().collect())).collect()
        }),
        client_id: cx.client_id.to_string(),
        client_host: cx.conn.host.to_string(),
        user: identity.principal.name.clone(),
        user_groups: identity.groups.shared(),
        user_groups_fingerprint: identity.groups.fingerprint(),
    }
}

/// A random member id in Kafka's format.
fn fresh_id(cx: &Cx) -> String {
    let (high, low) = (cx.core.rt.random_u64(), cx.core.rt.random_u64());
    let (high, low) = ((high & !0xf000) | 0x4000, (low & (u64::MAX >> 2)) | 1 << 63);
    Uuid((u128::from(high) << 64 | u128::from(low)).to_be_bytes()).to_string()
}

/// Runs on the core that owns the group's coordinator.
impl Serve<ApiCore, ControlApis> for ConsumerHeartbeatCall {
    fn serve(
        core: Rc<ApiCore>,
        Self { shard, beat }: Self,
    ) -> impl Future<Output = ConsumerHeartbeatOutcome> + 'static {
        lean::boxed(async move {
            let unserved =
                |error: net_broker::coordinator::NoCoordinator| Failure::bare(error.code());
            let host = core.coordinator.groups.host(shard).map_err(unserved)?;
            let group = beat.group.clone();
            let assignor = beat.assignor.clone();
            let outcome =
                host.call(|shard, now, ticket| shard.consumer_heartbeat(now, ticket, *beat)).await;
            match outcome.map_err(unserved)? {
                Response::Heartbeat(outcome) => outcome.map_err(|error| {
                    let message = match (error, assignor) {
                        (GroupError::UnsupportedAssignor, Some(assignor)) => {
                            not_supported(&core, &assignor)
                        }
                        _ => error.message(&group),
                    };
                    Failure::new(error.code(), message)
                }),
                _ => unreachable!("a heartbeat gets a heartbeat response"),
            }
        })
    }
}

fn not_supported(core: &Core, assignor: &str) -> String {
    let known = core.config().group_consumer_assignors.join(", ");
    format!("ServerAssignor {assignor} is not supported. Supported assignors: {known}.")
}

//! ShareGroupHeartbeat (76), v1: a member of a share group reports its subscription, and receives
//! its assignment (KIP-932).
//!
//! Runs on the core that owns the group's partition of `__consumer_offsets`, in one call. Responds
//! when the changes are durable.

use std::rc::Rc;

use coordinator::group::{Response, ShareHeartbeat};
use net_broker::coordinator::NoCoordinator;
use net_broker::coordinator::features::GroupFeature;
use net_core::calls::groups::ConsumerHeartbeatOutcome;
use net_core::calls::share_groups::ShareHeartbeatCall;
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::error_codes::{Failure, ToErrorCode};
use wire::error_code::ErrorCode;
use wire::msg::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};

use super::authz::{Operation, ResourceKind};
use super::{ApiCore, Cx, groups};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: ShareGroupHeartbeatRequest<'_>) -> Reply {
    let throttle_time_ms = cx.throttle_ms();
    let outcome = match beat(cx, &request).await {
        Ok(outcome) => outcome,
        Err(failure) => {
            return cx.reply(&ShareGroupHeartbeatResponse {
                throttle_time_ms,
                error_code: failure.code.into(),
                error_message: failure.message.as_deref(),
                ..ShareGroupHeartbeatResponse::default()
            });
        }
    };
    cx.claim(outcome.assignment.iter().flatten().map(|(_, ids)| 1 + ids.len()).sum()).await;
    let assignment = outcome.assignment.as_ref().map(|topics| Assignment {
        topic_partitions: topics
            .iter()
            .map(|(topic_id, ids)| TopicPartitions { topic_id: *topic_id, partitions: ids.into() })
            .collect(),
    });
    cx.reply(&ShareGroupHeartbeatResponse {
        throttle_time_ms,
        member_id: Some(&outcome.member),
        member_epoch: outcome.epoch,
        heartbeat_interval_ms: outcome.interval_ms,
        assignment,
        ..ShareGroupHeartbeatResponse::default()
    })
}

async fn beat(cx: &Cx, request: &ShareGroupHeartbeatRequest<'_>) -> ConsumerHeartbeatOutcome {
    GroupFeature::Share.check_level(&cx.image())?;
    cx.permits_group(request.group_id).map_err(Failure::bare)?;
    let topics = request.subscribed_topic_names.as_ref();
    let hidden = |topic: &str| !cx.allows(Operation::Describe, ResourceKind::Topic, topic);
    if topics.into_iter().flatten().any(hidden) {
        return Err(Failure::bare(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    }
    let (shard, core) = groups::owner_core(cx, request.group_id).map_err(Failure::bare)?;
    let beat = Box::new(ShareHeartbeat {
        group: request.group_id.to_owned(),
        member: request.member_id.to_owned(),
        epoch: request.member_epoch,
        rack: request.rack_id.map(str::to_owned),
        topics: topics.map(|topics| topics.iter().map(str::to_owned).collect()),
        client_id: cx.client_id.to_string(),
        client_host: cx.conn.host.to_string(),
    });
    let outcome = cx.call(core, ShareHeartbeatCall { shard, beat }).await;
    outcome.unwrap_or(Err(Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE)))
}

/// Runs on the core that owns the group's coordinator.
impl Serve<ApiCore, ControlApis> for ShareHeartbeatCall {
    fn serve(
        core: Rc<ApiCore>,
        Self { shard, beat }: Self,
    ) -> impl Future<Output = ConsumerHeartbeatOutcome> + 'static {
        lean::boxed(async move {
            let no_host = |error: NoCoordinator| Failure::bare(error.code());
            let host = core.coordinator.groups.host(shard).map_err(no_host)?;
            let outcome = host.call(|shard, now, ticket| shard.share_heartbeat(now, ticket, &beat));
            match outcome.await.map_err(no_host)? {
                Response::Heartbeat(outcome) => {
                    outcome.map_err(|error| Failure::new(error.code(), error.message(&beat.group)))
                }
                _ => unreachable!("a heartbeat gets a heartbeat response"),
            }
        })
    }
}

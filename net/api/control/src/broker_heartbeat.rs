//! BrokerHeartbeat (63), v0–2: a broker reports that it is alive, and the active controller
//! responds whether it is fenced or should shut down.
//!
//! The connection is marked as this broker's. If it closes although the broker has not shut down,
//! the controller probes whether the broker's process has died.

use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use net_core::calls::connections::BrokerIdAndEpoch;
use net_core::conn::reply::Reply;
use replication::controller::heartbeat::Heartbeat;
use replication::controller::recovery::{Integrity, LogEnd};
use replication::cores::PartitionKey;
use replication::reach::{ProbeResult, ProbeVerdict};
use wire::error_code::ErrorCode;
use wire::msg::broker_heartbeat::{self, BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::Cx;

pub(super) async fn handle(cx: &Cx, request: BrokerHeartbeatRequest<'_>) -> Reply {
    let (broker, epoch) = (BrokerId(request.broker_id), request.broker_epoch);
    let beat = Heartbeat {
        broker,
        epoch,
        metadata_offset: request.current_metadata_offset,
        want_fence: request.want_fence,
        want_shutdown: request.want_shut_down,
        offline_directories: request.offline_log_dirs.iter().collect(),
        cordoned_directories: request.cordoned_log_dirs.as_ref().map(|dirs| dirs.iter().collect()),
        log_ends: request.log_ends.as_ref().map(|logs| logs.iter().map(from_wire).collect()),
        probed: request.probed.as_ref().map(|all| all.iter().map(probed).collect()),
    };
    let throttle_time_ms = cx.throttle_ms();
    match cx.decide(beat).await {
        Ok(reply) => {
            cx.conn.identity.borrow_mut().broker = Some(BrokerIdAndEpoch { id: broker, epoch });
            let own = reply.reachability.filter(|_| request.probed.is_some());
            cx.reply(&BrokerHeartbeatResponse {
                throttle_time_ms,
                error_code: ErrorCode::NONE.into(),
                is_caught_up: reply.is_caught_up,
                is_fenced: reply.is_fenced,
                should_shut_down: reply.should_shut_down,
                is_unreachable: own.as_ref().is_some_and(|it| it.is_unreachable),
                unreached_by: own.map(|it| it.unreached_by.iter().map(|id| id.0).collect()),
            })
        }
        Err(failure) => cx.reply(&BrokerHeartbeatResponse {
            throttle_time_ms,
            error_code: failure.code.into(),
            ..BrokerHeartbeatResponse::default()
        }),
    }
}

fn from_wire(log: broker_heartbeat::LogEnd) -> LogEnd {
    let (topic, partition) = (TopicId(log.topic_id), PartitionId(log.partition_index));
    LogEnd {
        key: PartitionKey { topic, partition },
        leader_epoch: LeaderEpoch(log.leader_epoch),
        last_epoch: (log.last_epoch >= 0).then_some(LeaderEpoch(log.last_epoch)),
        end: (log.end_offset >= 0).then_some(Offset(log.end_offset)),
        integrity: Integrity::from_code(log.integrity),
        is_unfinished_copy: log.is_unfinished_copy,
    }
}

fn probed(it: broker_heartbeat::ProbedBroker) -> ProbeResult {
    ProbeResult {
        broker: BrokerId(it.broker_id),
        epoch: it.broker_epoch,
        reach: ProbeVerdict::from_code(it.reach),
    }
}

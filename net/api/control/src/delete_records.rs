//! DeleteRecords (21), v0–2: raises the log start offset of partitions. Runs on the owner cores:
//! one call per core.
//!
//! The response is sent once every live replica has the new log start offset too, so that deleted
//! records do not come back after a leader change. For a tiered topic the store has it too, so that they
//! do not come back in a restore.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::Offset;
use engine::rt::Instant;
use lean::join_all;
use net_broker::broker::leadership::{self, Access};
use net_core::calls::Parts;
use net_core::calls::logs::{DeleteRecords, NewLogStartOffsets};
use net_core::conn::reply::Reply;
use net_core::core::deadlines::millis;
use net_core::core::{Layer, Serve};
use net_core::error_codes::ToErrorCode;
use replication::controller::names::is_internal;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use wire::primitives::Uuid;

use super::scatter::Scatter;
use super::{ApiCore, Cx};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: DeleteRecordsRequest<'_>) -> Reply {
    let mut starts = Vec::new();
    let mut scatter = Scatter::new();
    for topic in &request.topics {
        let id = match is_internal(topic.name) {
            true => Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
            false => match cx.topic_id(topic.name, Uuid::ZERO, i16::MAX) {
                Ok(id) => keep_remote_metadata(cx, topic.name).map(|()| id),
                denied => denied,
            },
        };
        for requested in &topic.partitions {
            let slot = starts.len();
            starts.push(match id.and_then(|id| cx.location(id, requested.partition_index)) {
                Err(code) => Err(code),
                Ok((key, location)) => {
                    scatter.add(location.core, slot, (key, Offset(requested.offset)));
                    Ok(Offset(requested.offset))
                }
            });
        }
    }
    let timeout = millis(request.timeout_ms.into());
    let timeout = timeout.min(TIMEOUT_MAX);
    let call = |parts: Parts<_>| DeleteRecords { parts: parts.into_vec(), timeout };
    for (slot, outcome) in scatter.call(cx, call).await {
        starts[slot] = outcome.unwrap_or_else(|error| Err(error.code()));
    }
    let mut starts = starts.into_iter();
    let topics = request.topics.iter().map(|topic| DeleteRecordsTopicResult {
        name: topic.name,
        partitions: topic
            .partitions
            .iter()
            .map(|requested| {
                let start = starts.next().expect("one for each");
                DeleteRecordsPartitionResult {
                    partition_index: requested.partition_index,
                    low_watermark: start.map_or(-1, |start| start.0),
                    error_code: start.err().unwrap_or(ErrorCode::NONE).into(),
                }
            })
            .collect(),
    });
    let topics = topics.collect();
    cx.reply(&DeleteRecordsResponse { throttle_time_ms: cx.throttle_ms(), topics })
}

/// Rejects the topic from which replicas learn of their remote segments. The sweeper trims what they do not
/// need.
fn keep_remote_metadata(cx: &Cx, topic: &str) -> Result<(), ErrorCode> {
    if topic != config::tier::METADATA_TOPIC || cx.image().tiered_topics().next().is_none() {
        return Ok(());
    }
    // The response has no field for a reason.
    if let Some(suppressed) = cx.core.log_limits.denials.pass(cx.core.rt.now()) {
        logging::warn!(
            suppressed,
            "rejected DeleteRecords on {topic}, because the remote records of the tiered topics would \
             be lost; the broker trims this topic by itself"
        );
    }
    Err(ErrorCode::POLICY_VIOLATION)
}

/// Deletes the records of one partition below an offset, as a client's request would.
pub async fn delete_before(
    core: &Rc<ApiCore>,
    key: PartitionKey,
    before: Offset,
) -> Result<(), String> {
    let Some(location) = core.partitions.location(key) else {
        return Err("the partition is not on this node".into());
    };
    let call = DeleteRecords { parts: vec![(key, before)], timeout: TIMEOUT_MAX };
    let outcome = core.call(location.core, call).await;
    match outcome.map_err(|error| error.code()).map(|mut starts| starts.pop()) {
        Ok(Some(Ok(_))) => Ok(()),
        Ok(Some(Err(code))) | Err(code) => Err(code.to_string()),
        Ok(None) => Err("no response".into()),
    }
}

/// Runs on the core that owns the partitions.
impl Serve<ApiCore, ControlApis> for DeleteRecords {
    fn serve(
        core: Rc<ApiCore>,
        Self { parts, timeout }: Self,
    ) -> impl Future<Output = NewLogStartOffsets> + 'static {
        lean::boxed(async move {
            let give_up = core.rt.now() + timeout;
            join_all(parts.into_iter().map(|(key, before)| delete(&core, key, before, give_up)))
                .await
        })
    }
}

/// Deletes the records locally, then waits until the followers have done the same. Fails if the
/// leader epoch changes, because the followers' state is dropped with it.
async fn delete(
    core: &ApiCore,
    key: PartitionKey,
    before: Offset,
    give_up: Instant,
) -> Result<Offset, ErrorCode> {
    let partition = leadership::open(&core.broker, key, Access::LEADER)?;
    if let Some(role) = partition.mirror_role() {
        return Err(role.code());
    }
    let policy = partition.config().cleanup_policy;
    if policy.compact && !policy.delete {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    let epoch = partition.leader_epoch();
    let start = partition.delete_records(before).await.map_err(|error| error.code())?;
    while partition.leadership().is_some_and(|leadership| leadership.epoch == epoch) {
        if core.broker.isr.all_start_at(core, key, start) {
            let is_saved = core.tier.back_up_log_start(key, start, give_up).await;
            return if is_saved { Ok(start) } else { Err(ErrorCode::REQUEST_TIMED_OUT) };
        }
        if core.rt.now() >= give_up {
            return Err(ErrorCode::REQUEST_TIMED_OUT);
        }
        // Polls, so that the followers' Fetch requests need not check for a waiter.
        core.rt.sleep(POLL_INTERVAL).await;
    }
    Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
}

/// Upper limit on the wait for the followers, whatever timeout the client sends.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// How often to check the followers' log start offsets, which they report with each fetch.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

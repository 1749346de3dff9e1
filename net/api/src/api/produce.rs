//! Produce (0), v3–13: record batches go to the cores that own their partitions.
//!
//! ```text
//! connection core                                owner core
//! names → ids → owners, one call per core  ──▶  append to all partitions, in request order
//! gather, encode, respond                  ◀──  acks=all: when the high watermark has passed
//! ```
//!
//! Versions: zstd batches are rejected before v7. From v10 on, a broker that is not the leader
//! names the leader (KIP-951). From v12 on, partitions are added to their transaction implicitly
//! (KIP-890); see `in_txn`.

mod commit;
mod in_txn;

use std::rc::Rc;

use engine::batch::BatchHeader;
use engine::batch::validate::Origin;
use engine::buf::Slice;
use engine::error::AppendError;
use engine::ids::{PartitionId, TopicId};
use engine::partition::{Acks, AppendOptions, Appended, Partition, TxnCheckId};
use futures_util::future::join_all;
use replication::controller::names::is_internal;
use replication::cores::PartitionKey;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use wire::primitives::Records;

use super::ApiCore;
use super::Cx;
use super::leaders::Leaders;
use super::scatter::Scatter;
use super::txns;
use crate::broker::leadership;
use crate::calls::produce::{ProduceCall, ProducePart, ProduceRejection, Produced};
use crate::calls::transactions::ProducingTxn;
use crate::calls::{Failure, Parts};
use crate::conn::read::Frame;
use crate::conn::reply::{Reply, RequestError};
use crate::core::deadlines::millis;
use crate::core::{Core, Serve};
use crate::error_codes::{Coded, check_codec};

/// A partition of the request, and its outcome.
struct Slot<'a> {
    index: i32,
    topic: &'a str,
    outcome: Option<Result<Appended, ProduceRejection>>,
}

impl Slot<'_> {
    /// Whether another broker leads the partition.
    fn has_moved(&self) -> bool {
        let code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
        matches!(&self.outcome, Some(Err(rejection)) if rejection.failure.code == code)
    }
}

pub(crate) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: ProduceRequest<'_> = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(rejection) => return Reply::Close(rejection),
    };
    let acks = match request.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        _ => Err(ErrorCode::INVALID_REQUIRED_ACKS),
    };
    let timeout = millis(request.timeout_ms.into());
    let (slots, scatter) = (Parts::new(), Scatter::new());
    let mut plan = Plan { cx, frame: &frame, slots, scatter, is_transactional: false };
    for topic in &request.topic_data {
        plan.add(&topic, acks.err());
    }
    let Plan { mut slots, scatter, is_transactional, .. } = plan;
    // As in Kafka, a request is transactional if its batches are, whether or not it has a transactional id.
    // Otherwise a user could omit the id and append to another user's open transaction.
    let txn_id = request.transactional_id.filter(|_| is_transactional);
    if is_transactional && txn_id.is_none_or(|id| txns::permits(cx, id).is_err()) {
        let denied = || Failure::bare(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED).into();
        slots.iter_mut().for_each(|slot| slot.outcome = Some(Err(denied())));
        return build_response(cx, &request, &slots);
    }
    for (core, parts) in scatter.cores() {
        cx.conn.traffic.note(core, parts.iter().map(|part| part.records.len()).sum());
    }
    let acks = acks.unwrap_or(Acks::None);
    let txn = txn_id.map(|id| {
        Box::new(ProducingTxn {
            id: id.to_owned(),
            protocol: txns::protocol(cx.version, 12),
            knows_abortable: cx.version >= 11,
        })
    });
    let call = |parts| ProduceCall { acks, timeout, parts, txn: txn.clone() };
    for (slot, outcome) in scatter.ask(cx, call).await {
        let outcome = outcome.unwrap_or_else(|error| Err(Failure::from_error(&error).into()));
        slots[slot].outcome = Some(outcome);
    }
    build_response(cx, &request, &slots)
}

/// Groups the partitions of a request by owner core.
struct Plan<'a> {
    cx: &'a Cx,
    frame: &'a Frame,
    slots: Parts<Slot<'a>>,
    scatter: Scatter<ProducePart>,
    /// Whether any batch belongs to a transaction.
    is_transactional: bool,
}

impl<'a> Plan<'a> {
    fn add(&mut self, topic: &TopicProduceData<'a>, rejection: Option<ErrorCode>) {
        let id = match rejection {
            Some(code) => Err(code),
            None => self.cx.topic_id(topic.name, topic.topic_id, 13),
        };
        // Clients must not write to internal topics. As in Kafka, the admin client id may, for
        // repairs.
        let internal = *self.cx.client_id != *ADMIN_CLIENT
            && id.is_ok_and(|id| {
                self.cx.core.with_image(|image| {
                    image.topics().get(id).is_some_and(|topic| is_internal(&topic.name))
                })
            });
        self.slots.reserve(topic.partition_data.len());
        for data in &topic.partition_data {
            let index = data.index;
            let bytes = match data.records {
                Some(Records::Inline(bytes)) => bytes,
                _ => &[],
            };
            let home = id.and_then(|topic| self.cx.home(topic, index));
            let home = home.and_then(|home| check_codec(bytes, self.cx.version).map(|()| home));
            let home = match internal {
                true => home.and(Err(ErrorCode::INVALID_TOPIC_EXCEPTION)),
                false => home,
            };
            self.is_transactional |=
                BatchHeader::decode(bytes).is_ok_and(|batch| batch.attributes.is_transactional());
            let mut slot = Slot { index, topic: topic.name, outcome: None };
            match home {
                Err(code) => slot.outcome = Some(Err(Failure::bare(code).into())),
                Ok((key, home)) => {
                    let records = match bytes {
                        [] => Slice::empty(),
                        bytes => self.frame.bytes.subslice_of(bytes),
                    };
                    self.scatter.add(home.core, self.slots.len(), ProducePart { key, records });
                }
            }
            self.slots.push(slot);
        }
    }
}

fn build_response(cx: &Cx, request: &ProduceRequest<'_>, slots: &[Slot<'_>]) -> Reply {
    if request.acks == 0 {
        let failed = slots.iter().find_map(|slot| match &slot.outcome {
            Some(Err(rejection)) => Some((slot, rejection)),
            _ => None,
        });
        return match failed {
            None => Reply::Silent,
            Some((slot, rejection)) => {
                let Failure { code, message } = &rejection.failure;
                let message = message.as_deref().unwrap_or(code.message());
                let reason = format!("{}-{}: {code}: {message}", slot.topic, slot.index);
                Reply::Close(RequestError::Unacknowledged(reason))
            }
        };
    }
    let mut responses: Parts<_> = slots.iter().map(partition_response).collect();
    let has_moved = cx.version >= LEADERS_NAMED && slots.iter().any(Slot::has_moved);
    let image = has_moved.then(|| cx.image());
    let node_endpoints = image
        .as_deref()
        .map(|image| name_leaders(image, cx, request, &mut responses))
        .unwrap_or_default();
    let mut rest = responses.as_slice();
    let topics = request.topic_data.iter().map(|topic| {
        let (own, later) = rest.split_at(topic.partition_data.len());
        rest = later;
        let TopicProduceData { name, topic_id, .. } = topic;
        TopicProduceResponse { name, topic_id, partition_responses: own.into() }
    });
    let topics: Parts<_> = topics.collect();
    cx.reply(&ProduceResponse {
        responses: topics.as_slice().into(),
        throttle_time_ms: cx.throttle_ms(),
        node_endpoints: node_endpoints.into(),
    })
}

/// Fills in `current_leader` for each partition that this broker does not lead. Returns those
/// leaders' endpoints.
fn name_leaders<'a>(
    image: &'a Image,
    cx: &'a Cx,
    request: &ProduceRequest<'_>,
    responses: &mut [PartitionProduceResponse<'_>],
) -> Vec<NodeEndpoint<'a>> {
    let mut leaders = Leaders::new(image, cx);
    let mut rest = responses;
    for topic in &request.topic_data {
        let (own, later) = rest.split_at_mut(topic.partition_data.len());
        rest = later;
        let known = match topic.topic_id.is_zero() {
            true => image.topics().named(topic.name),
            false => image.topics().get(TopicId(topic.topic_id)),
        };
        let moved = |code: i16| ErrorCode(code) == ErrorCode::NOT_LEADER_OR_FOLLOWER;
        for response in own.iter_mut().filter(|response| moved(response.error_code)) {
            let index = PartitionId(response.index);
            if let Some(partition) = known.and_then(|topic| topic.partition(index)) {
                let (leader_id, leader_epoch) = leaders.name(partition);
                response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
        }
    }
    let endpoints = leaders.endpoints().map(|(broker, endpoint)| NodeEndpoint {
        node_id: broker.id.0,
        host: &endpoint.host,
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref(),
    });
    endpoints.collect()
}

fn partition_response<'a>(slot: &'a Slot<'_>) -> PartitionProduceResponse<'a> {
    let index = slot.index;
    match slot.outcome.as_ref().expect("every slot has an outcome") {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.first.0,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start.0,
            error_message: None,
            ..PartitionProduceResponse::default()
        },
        Err(rejection) => PartitionProduceResponse {
            index,
            error_code: rejection.failure.code.into(),
            base_offset: -1,
            record_errors: rejection
                .records
                .iter()
                .map(|record| BatchIndexAndErrorMessage {
                    batch_index: record.index,
                    batch_index_error_message: Some(&record.message),
                })
                .collect(),
            error_message: rejection.failure.message.as_deref(),
            ..PartitionProduceResponse::default()
        },
    }
}

/// Runs on the owner core: appends to every partition, and for acks=all waits for the high watermark.
impl Serve<ApiCore> for ProduceCall {
    async fn serve(core: Rc<ApiCore>, call: Self) -> Produced {
        let Self { acks, timeout, parts, txn } = call;
        let appends = match txn {
            None => append_all(&core, parts, acks).await,
            Some(txn) => Box::pin(in_txn::append_all(&core, &txn, parts, acks)).await,
        };
        if acks != Acks::All {
            let now = core.rt.coarse_now();
            appends.iter().flatten().for_each(|(_, partition)| partition.note_clients(now));
            return appends
                .into_iter()
                .map(|append| append.map(|(appended, _)| appended))
                .collect();
        }
        commit::wait(&core, appends, timeout).await
    }
}

/// An append that may not be committed yet, and its partition.
type Begun = Result<(Appended, Rc<Partition>), ProduceRejection>;

async fn append_all(core: &ApiCore, mut parts: Parts<ProducePart>, acks: Acks) -> Parts<Begun> {
    let options = options(acks, None);
    let mut appends = Parts::with_capacity(parts.len());
    appends.extend(parts.iter().map_while(|part| append_now(core, part, options)));
    if appends.len() < parts.len() {
        // Once one append has to wait, the following ones start after it, in order.
        let rest = parts.drain(appends.len()..).map(|part| append(core, part, options));
        appends.extend(join_all(rest).await);
    }
    appends
}

/// Appends without waiting. Returns `None` if the append would have to wait.
fn append_now(core: &ApiCore, part: &ProducePart, options: AppendOptions) -> Option<Begun> {
    let partition = match writable(core, part.key) {
        Ok(partition) => partition,
        Err(failure) => return Some(Err(failure.into())),
    };
    let appended = partition.append_now(&part.records, options)?;
    Some(begun(core, partition, appended))
}

async fn append(core: &ApiCore, part: ProducePart, options: AppendOptions) -> Begun {
    let partition = writable(core, part.key)?;
    let appended = partition.append_unless_stalled(part.records, options).await;
    begun(core, partition, appended)
}

fn writable(core: &ApiCore, key: PartitionKey) -> Result<Rc<Partition>, Failure> {
    let partition = core.partitions.open(key).map_err(|error| Failure::from_error(&error))?;
    leadership::check_not_cut_off(&core.broker, key).map_err(Failure::bare)?;
    Ok(partition)
}

fn options(acks: Acks, txn_check: Option<TxnCheckId>) -> AppendOptions {
    AppendOptions { acks, origin: Origin::Client, txn_check, ..AppendOptions::default() }
}

fn begun(core: &Core, partition: Rc<Partition>, appended: Result<Appended, AppendError>) -> Begun {
    match appended {
        Ok(appended) => Ok((appended, partition)),
        Err(error) => Err(rejection(core, &partition, &error)),
    }
}

fn rejection(core: &Core, partition: &Partition, error: &AppendError) -> ProduceRejection {
    let records = match error {
        AppendError::Batch(error) => {
            error.record_errors(partition.topic(), partition.partition().0)
        }
        _ => Vec::new(),
    };
    if error.code() == ErrorCode::INVALID_TIMESTAMP
        && let Some(first) = records.first()
        && let Some(suppressed) = core.log_limits.timestamps.pass(core.rt.now())
    {
        logging::warn!(
            partition = &*partition.name(),
            suppressed,
            "rejected produced records: {}; compare the producer's clock with this broker's, and see \
             the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms",
            first.message
        );
    }
    if let AppendError::Log(error) = error
        && let Some(suppressed) = core.log_limits.storage.pass(core.rt.now())
    {
        logging::error!(
            suppressed,
            "failed to append produced records to a partition's log: {error}"
        );
    }
    let failure = match error {
        AppendError::NotLeader => Failure::bare(error.code()),
        AppendError::Batch(invalid) => {
            let text = invalid.describe(partition.topic(), partition.partition().0);
            Failure::new(error.code(), text)
        }
        _ => Failure::from_error(error),
    };
    ProduceRejection { failure, records }
}

/// Client id of Kafka's administration tools.
const ADMIN_CLIENT: &str = "__admin_client";
/// The first version in which clients understand `current_leader`.
const LEADERS_NAMED: i16 = 10;

//! Produce (0), v3–13: record batches go to the cores that own their partitions.
//!
//! ```text
//! connection core                                owner core
//! names → ids → owners, one call per core  ──▶  appends of all partitions, first poll in order
//! gather, encode, answer                   ◀──  acks=all: when the high watermark has passed
//! ```
//!
//! v7 zstd: a batch in it is refused before · v10 the leader is named to who asks another broker (KIP-951) ·
//! v12 partitions join their transaction by themselves (KIP-890), see `in_txn`

mod commit;
mod in_txn;
pub(crate) mod refusals;

use std::rc::Rc;
use std::time::Duration;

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
use wire::primitives::{Records, Uuid};

use self::refusals::Place;
use super::Cx;
use super::errors::{Coded, check_codec};
use super::leaders::Leaders;
use super::scatter::Scatter;
use super::txns;
use crate::calls::produce::{ProduceCall, ProducePart, ProduceRefusal, Produced};
use crate::calls::transactions::ProducingTxn;
use crate::calls::{Failure, Parts};
use crate::conn::read::Frame;
use crate::conn::reply::{Refusal, Reply};
use crate::core::{Core, Serve};

/// A partition of the request, and what became of it.
struct Slot<'a> {
    index: i32,
    topic: &'a str,
    topic_id: Uuid,
    records: &'a [u8],
    outcome: Option<Result<Appended, ProduceRefusal>>,
}

impl Slot<'_> {
    fn place(&self) -> Place {
        Place::requested(self.topic, self.topic_id, self.index)
    }

    /// Notes a refusal for the producer's next batch on this connection.
    fn remember(&self, cx: &Cx, code: ErrorCode) {
        if let Some(until) = cx.core.refusals.note(self.place(), self.records, code) {
            // Only this core knows of the refusal, so the next batch has to arrive here.
            cx.conn.stays_until.set(until);
        }
    }

    /// Whether another broker leads the partition.
    fn has_moved(&self) -> bool {
        let code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
        matches!(&self.outcome, Some(Err(refused)) if refused.failure.code == code)
    }
}

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: ProduceRequest<'_> = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(refusal) => return Reply::Close(refusal),
    };
    let acks = match (request.acks, request.transactional_id) {
        (_, Some(id)) if txns::permits(cx, id).is_err() => {
            Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        }
        (0, _) => Ok(Acks::None),
        (1, _) => Ok(Acks::Leader),
        (-1, _) => Ok(Acks::All),
        _ => Err(ErrorCode::INVALID_REQUIRED_ACKS),
    };
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut plan = Plan { cx, frame: &frame, slots: Parts::new(), scatter: Scatter::new() };
    for topic in &request.topic_data {
        plan.add(&topic, acks.err());
    }
    let Plan { mut slots, scatter, .. } = plan;
    for (core, parts) in scatter.cores() {
        cx.conn.traffic.note(core, parts.iter().map(|part| part.records.len()).sum());
    }
    let acks = acks.unwrap_or(Acks::None);
    let txn = request.transactional_id.map(|id| {
        Box::new(ProducingTxn {
            id: id.to_owned(),
            protocol: txns::protocol(cx.version, 12),
            knows_abortable: cx.version >= 11,
        })
    });
    let call = |parts| ProduceCall { acks, timeout, parts, txn: txn.clone() };
    for (slot, outcome) in scatter.ask(cx, call).await {
        let outcome = outcome.unwrap_or_else(|error| Err(Failure::told(&error).into()));
        let slot = &mut slots[slot];
        slot.outcome = Some(outcome);
        // A batch that was appended and then refused counts too: this broker may truncate it and be
        // elected again.
        if slot.has_moved() && !cx.core.refusals.knows_later(slot.place(), slot.records) {
            slot.remember(cx, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
    }
    answer(cx, &request, &slots)
}

/// Sorts the partitions of a request by owner.
struct Plan<'a> {
    cx: &'a Cx,
    frame: &'a Frame,
    slots: Parts<Slot<'a>>,
    scatter: Scatter<ProducePart>,
}

impl<'a> Plan<'a> {
    fn add(&mut self, topic: &TopicProduceData<'a>, refused: Option<ErrorCode>) {
        let id = match refused {
            Some(code) => Err(code),
            None => self.cx.topic_id(topic.name, topic.topic_id, 13),
        };
        // What the broker keeps for itself must be what it wrote; as in Kafka, an administrator's client
        // may mend it.
        let internal = *self.cx.client_id != *ADMIN_CLIENT
            && id.is_ok_and(|id| {
                let image = self.cx.image();
                image.topics().get(id).is_some_and(|topic| is_internal(&topic.name))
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
            let (topic, topic_id) = (topic.name, topic.topic_id);
            let mut slot = Slot { index, topic, topic_id, records: bytes, outcome: None };
            let refusals = &self.cx.core.refusals;
            match home.and_then(|home| refusals.check(|| slot.place(), bytes).map(|()| home)) {
                Err(code) => {
                    slot.remember(self.cx, code);
                    slot.outcome = Some(Err(Failure::bare(code).into()));
                }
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

fn answer(cx: &Cx, request: &ProduceRequest<'_>, slots: &[Slot<'_>]) -> Reply {
    if request.acks == 0 {
        let failed = slots.iter().find_map(|slot| match &slot.outcome {
            Some(Err(refused)) => Some((slot, refused)),
            _ => None,
        });
        return match failed {
            None => Reply::Silent,
            Some((slot, refused)) => {
                let Failure { code, message } = &refused.failure;
                let message = message.as_deref().unwrap_or(code.message());
                let told = format!("{}-{}: {code}: {message}", slot.topic, slot.index);
                Reply::Close(Refusal::Unacknowledged(told))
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

/// Tells the leader of each partition that is not led here; answers where they are.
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
    match slot.outcome.as_ref().expect("every slot was answered") {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.first.0,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start.0,
            error_message: None,
            ..PartitionProduceResponse::default()
        },
        Err(refused) => PartitionProduceResponse {
            index,
            error_code: refused.failure.code.into(),
            base_offset: -1,
            record_errors: refused
                .records
                .iter()
                .map(|record| BatchIndexAndErrorMessage {
                    batch_index: record.index,
                    batch_index_error_message: Some(&record.message),
                })
                .collect(),
            error_message: refused.failure.message.as_deref(),
            ..PartitionProduceResponse::default()
        },
    }
}

/// The owner's side: appends every part, and for acks=all waits until consumers may see it.
impl Serve for ProduceCall {
    async fn serve(core: Rc<Core>, call: Self) -> Produced {
        let Self { acks, timeout, parts, txn } = call;
        let appends = match txn {
            None => append_all(&core, parts, acks).await,
            Some(txn) => Box::pin(in_txn::append_all(&core, &txn, parts, acks)).await,
        };
        if acks != Acks::All {
            return appends
                .into_iter()
                .map(|append| append.map(|(appended, _)| appended))
                .collect();
        }
        commit::wait(&core, appends, timeout).await
    }
}

/// A begun append and its partition.
type Begun = Result<(Appended, Rc<Partition>), ProduceRefusal>;

async fn append_all(core: &Core, mut parts: Parts<ProducePart>, acks: Acks) -> Parts<Begun> {
    let options = options(acks, None);
    let mut appends = Parts::with_capacity(parts.len());
    appends.extend(parts.iter().map_while(|part| append_now(core, part, options)));
    if appends.len() < parts.len() {
        // Appends behind one that has to wait start after it, in their order.
        let rest = parts.drain(appends.len()..).map(|part| append(core, part, options));
        appends.extend(join_all(rest).await);
    }
    appends
}

/// Appends without waiting; `None` where that is not possible.
fn append_now(core: &Core, part: &ProducePart, options: AppendOptions) -> Option<Begun> {
    let outcome = match writable(core, part, options.acks) {
        Ok(partition) => {
            let appended = partition.append_now(&part.records, options)?;
            begun(core, partition, appended)
        }
        Err(refused) => Err(refused),
    };
    Some(outcome.map_err(|refused| remember(core, part, refused)))
}

async fn append(core: &Core, part: ProducePart, options: AppendOptions) -> Begun {
    let outcome = match writable(core, &part, options.acks) {
        Ok(partition) => {
            let appended = partition.append_as_leader(part.records.clone(), options).await;
            begun(core, partition, appended)
        }
        Err(refused) => Err(refused),
    };
    outcome.map_err(|refused| remember(core, &part, refused))
}

/// Refuses `acks=all` before the append where it cannot be acknowledged, so that retries leave no duplicates.
fn writable(core: &Core, part: &ProducePart, acks: Acks) -> Result<Rc<Partition>, ProduceRefusal> {
    if acks == Acks::All && core.in_sync.is_cut_off(core, part.key) {
        return Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER).into());
    }
    let partition = partition(core, part.key)?;
    core.refusals.check(|| Place::Owned(part.key), &part.records).map_err(Failure::bare)?;
    // A log takes any sequence from a producer that it does not know, and would so skip the first batch.
    let begins_late = refusals::idempotent(&part.records).is_some_and(|batch| {
        batch.base_sequence > 0 && !partition.knows_producer(batch.producer_id)
    });
    if begins_late
        && partition.is_leader()
        && let Some(code) = first_gap(core, part)
    {
        return Err(Failure::bare(code).into());
    }
    Ok(partition)
}

/// Notes a refusal for the producer's next batch, and returns what the producer is told.
fn remember(core: &Core, part: &ProducePart, mut refused: ProduceRefusal) -> ProduceRefusal {
    let place = Place::Owned(part.key);
    if refused.failure.code == ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER {
        // An earlier batch may have been refused while this one waited behind it.
        let before = core.refusals.before(|| place, &part.records).map(|(code, _)| code);
        if let Some(code) = before.or_else(|| first_gap(core, part)) {
            refused = Failure::bare(code).into();
        }
    }
    core.refusals.note(place, &part.records, refused.failure.code);
    refused
}

/// Returns a retriable error the first time that a batch skips a sequence, if the leader may have changed.
/// librdkafka can send batch N+1 to the new leader before it retries batch N, which the old leader refused.
fn first_gap(core: &Core, part: &ProducePart) -> Option<ErrorCode> {
    let (image, place) = (core.image(), Place::Gap(part.key));
    let partition = image.topics().partition(part.key.topic, part.key.partition)?;
    let may_have_moved = partition.leader_epoch.0 > 0 && image.brokers().iter().nth(1).is_some();
    if !may_have_moved || core.refusals.knows_later(place, &part.records) {
        return None;
    }
    let code = ErrorCode::NOT_ENOUGH_REPLICAS;
    core.refusals.note(place, &part.records, code).map(|_| code)
}

fn partition(core: &Core, key: PartitionKey) -> Result<Rc<Partition>, ProduceRefusal> {
    core.partitions.open(key).map_err(|error| Failure::told(&error).into())
}

fn options(acks: Acks, txn_check: Option<TxnCheckId>) -> AppendOptions {
    AppendOptions { acks, origin: Origin::Client, txn_check, ..AppendOptions::default() }
}

fn begun(core: &Core, partition: Rc<Partition>, appended: Result<Appended, AppendError>) -> Begun {
    match appended {
        Ok(appended) => Ok((appended, partition)),
        Err(error) => Err(refused(core, &partition, &error)),
    }
}

fn refused(core: &Core, partition: &Partition, error: &AppendError) -> ProduceRefusal {
    let records = match error {
        AppendError::Batch(error) => {
            error.record_errors(partition.topic(), partition.partition().0)
        }
        _ => Vec::new(),
    };
    if let AppendError::Log(error) = error
        && let Some(unsaid) = core.log_limits.storage.pass(core.rt.now())
    {
        tracing::error!(unsaid, "append refused: {error}");
    }
    let failure = match error {
        AppendError::NotLeader => Failure::bare(error.code()),
        AppendError::Batch(invalid) => {
            let text = invalid.describe(partition.topic(), partition.partition().0);
            Failure::new(error.code(), text)
        }
        _ => Failure::told(error),
    };
    ProduceRefusal { failure, records }
}

/// Client id of Kafka's administration tools.
const ADMIN_CLIENT: &str = "__admin_client";
/// Version from which on clients understand `current_leader`.
const LEADERS_NAMED: i16 = 10;

//! The other replicas of a partition, as sources for one attempt at a repair.
//!
//! Fetches use Kafka's debugging replica id. Leaders and followers serve it up to their high
//! watermark, in Apache Kafka and in every release of Odradek. Odradek also serves the rest on request.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::buf::FramePool;
use engine::ids::{BrokerId, Offset};
use engine::log::{CompactionBounds, CompactionReport, OtherReplicas, RepairResponse};
use engine::partition::Partition;
use engine::rt::Instant;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use net_core::core::replica_throttle::Side;
use net_core::peer::{Channel, ChannelOptions};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{
    DEBUGGING_REPLICA, FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
    ReplicaState,
};
use wire::primitives::Records;

use super::elections;
use crate::broker::BrokerCore;

/// A replica's last response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Response {
    NotFetched,
    Records,
    /// The replica has no record at the offset, or does not know it to be committed.
    Behind,
    Damaged,
    /// The replica is fenced, unreachable, or rejects the fetch. It is not tried again in this attempt.
    Failed(String),
}

struct Replica {
    id: BrokerId,
    /// Whether the replica is among the [best sources](elections::is_best_source) of committed records.
    is_best_source: bool,
    channel: RefCell<Option<Rc<Channel>>>,
    last: RefCell<Response>,
    bytes: Cell<u64>,
    compaction: Cell<Option<CompactionReport>>,
}

pub(super) struct Replicas<'a> {
    core: &'a Rc<BrokerCore>,
    key: PartitionKey,
    partition: &'a Partition,
    /// The other replicas in the order to try: followers in the ISR first, to keep load off the leader.
    others: Vec<Replica>,
}

impl<'a> Replicas<'a> {
    /// `None` while this core's metadata lacks the partition, because logs are opened before their metadata
    /// is published. A repair without the list of replicas would conclude that lost records never existed.
    pub(super) fn of(
        core: &'a Rc<BrokerCore>,
        key: PartitionKey,
        partition: &'a Partition,
    ) -> Option<Self> {
        let image = core.image();
        let state = image.topics().partition(key.topic, key.partition)?;
        let mut ids: Vec<_> =
            state.replicas.iter().copied().filter(|id| *id != core.node.id).collect();
        ids.sort_by_key(|id| (!state.isr.contains(id), state.leader == Some(*id)));
        let replica = |id| {
            let last = RefCell::new(Response::NotFetched);
            let (channel, bytes, compaction) = Default::default();
            let is_best_source = elections::is_best_source(core, state, id);
            Replica { id, is_best_source, channel, last, bytes, compaction }
        };
        Some(Self { core, key, partition, others: ids.into_iter().map(replica).collect() })
    }

    /// Bytes that were fetched.
    pub(super) fn bytes(&self) -> u64 {
        self.others.iter().map(|replica| replica.bytes.get()).sum()
    }

    /// The brokers that sent records.
    pub(super) fn sources(&self) -> Vec<i32> {
        self.others.iter().filter(|it| it.bytes.get() > 0).map(|it| it.id.0).collect()
    }

    pub(super) fn any_responded(&self, response: &Response) -> bool {
        self.others.iter().any(|replica| *replica.last.borrow() == *response)
    }

    pub(super) fn is_behind(&self, id: BrokerId) -> bool {
        self.others.iter().any(|it| it.id == id && *it.last.borrow() == Response::Behind)
    }

    /// Whether the log of broker `id` ends between `committed` and `end`, both included.
    ///
    /// [`Response::Behind`] does not prove that. It may be about another offset, or about a record above that
    /// replica's high watermark. But every broker rejects exactly the offsets outside its log.
    pub(super) async fn ends_between(&self, id: BrokerId, committed: Offset, end: Offset) -> bool {
        let Some(replica) = self.others.iter().find(|it| it.id == id) else { return false };
        let code =
            async |from: Offset| self.request(replica, from, true).await.map(|(code, _)| code);
        // Beyond their log end, our followers respond with the first code, and Apache Kafka's with the second.
        let is_outside = matches!(
            code(Offset(end.0 + 1)).await,
            Ok(ErrorCode::OFFSET_NOT_AVAILABLE | ErrorCode::OFFSET_OUT_OF_RANGE)
        );
        // This shows that the offset was not rejected for being below the log start offset.
        is_outside && matches!(code(committed).await, Ok(ErrorCode::NONE))
    }

    /// Why the repair could not continue, worded as the end of a log message.
    pub(super) fn why_not(&self) -> String {
        let reasons = self.others.iter().map(|replica| {
            let why = match &*replica.last.borrow() {
                Response::NotFetched => "was not needed".to_owned(),
                Response::Records => "has other records there".to_owned(),
                Response::Behind => "lacks them, or does not know them to be committed".to_owned(),
                Response::Damaged => "is damaged too".to_owned(),
                Response::Failed(why) => why.clone(),
            };
            format!("broker {} {why}", replica.id.0)
        });
        match self.others.is_empty() {
            true => "the partition has no other replica".to_owned(),
            false => {
                format!("no replica can supply them: {}", reasons.collect::<Vec<_>>().join(", "))
            }
        }
    }

    async fn fetch_from(
        &self,
        replica: &Replica,
        from: Offset,
        uncommitted: bool,
    ) -> RepairResponse {
        if matches!(*replica.last.borrow(), Response::Failed(_)) || self.core.is_draining() {
            return RepairResponse::Unavailable;
        }
        let throttle = self.core.replica_throttle(Side::Follower).filter(|throttle| {
            throttle.names(&self.partition.config(), self.key.partition, self.core.node.id)
        });
        if let Some(throttle) = &throttle {
            self.core.rt.sleep(throttle.wait(self.core.rt.now())).await;
        }
        let (response, fetched) = match self.request(replica, from, uncommitted).await {
            Ok((ErrorCode::NONE, bytes)) if !bytes.is_empty() => {
                throttle.inspect(|throttle| throttle.charge(self.core.rt.now(), bytes.len()));
                replica.bytes.set(replica.bytes.get() + bytes.len() as u64);
                elections::found_source(self.core, self.key, self.partition, replica.id);
                (Response::Records, RepairResponse::Batches(bytes))
            }
            Ok((ErrorCode::NONE | ErrorCode::OFFSET_NOT_AVAILABLE, _)) => {
                (Response::Behind, RepairResponse::NotReached)
            }
            Ok((ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE, _)) => {
                (Response::Behind, RepairResponse::Unavailable)
            }
            Ok((ErrorCode::OFFSET_OUT_OF_RANGE, _)) => (Response::Behind, RepairResponse::Deleted),
            Ok((ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::CORRUPT_MESSAGE, _)) => {
                (Response::Damaged, RepairResponse::Unavailable)
            }
            Ok((code, _)) => {
                (Response::Failed(format!("responds {}", code.name())), RepairResponse::Unavailable)
            }
            Err(why) => (Response::Failed(why), RepairResponse::Unavailable),
        };
        *replica.last.borrow_mut() = response;
        fetched
    }

    async fn request(
        &self,
        replica: &Replica,
        from: Offset,
        uncommitted: bool,
    ) -> Result<(ErrorCode, Vec<u8>), String> {
        let failed = |error: &dyn std::fmt::Display| format!("cannot be reached ({error})");
        let channel = self.connect(replica).await?;
        let version =
            channel.versions().of::<FetchRequest<'_>>().map_err(|error| failed(&error))?;
        let max_bytes = self.core.node.config.replica_fetch_max_bytes;
        let max_bytes = i32::try_from(max_bytes).unwrap_or(i32::MAX).max(1);
        let partition = FetchPartition {
            partition: self.key.partition.0,
            fetch_offset: from.0,
            partition_max_bytes: max_bytes,
            ..FetchPartition::default()
        };
        let (topic_id, partitions) = (self.key.topic.0, vec![partition].into());
        let topic = FetchTopic { topic_id, partitions, ..FetchTopic::default() };
        let mut request = FetchRequest {
            max_bytes,
            topics: vec![topic].into(),
            to_log_end: uncommitted,
            // A Fetch that only compares leader epochs need not make the other replica keep its tombstones.
            is_repair: self.partition.needs_repair(),
            ..FetchRequest::default()
        };
        match version < REPLICA_STATE {
            true => request.replica_id = DEBUGGING_REPLICA,
            false => {
                request.replica_state =
                    ReplicaState { replica_id: DEBUGGING_REPLICA, replica_epoch: -1 }
            }
        }
        let frame =
            channel.call(&request, RESPONSE_TIMEOUT).await.map_err(|error| failed(&error))?;
        let response: FetchResponse<'_> = frame.read().map_err(|error| failed(&error))?;
        let data = response.responses.first().and_then(|topic| topic.partitions.first());
        if let Some(data) = data.as_ref().filter(|it| it.error_code == ErrorCode::NONE.0) {
            replica.compaction.set(compaction_of(data));
        }
        Ok(match data {
            Some(data) => match data.records {
                Some(Records::Inline(bytes)) => (ErrorCode(data.error_code), bytes.to_vec()),
                _ => (ErrorCode(data.error_code), Vec::new()),
            },
            None => (ErrorCode(response.error_code), Vec::new()),
        })
    }

    async fn connect(&self, replica: &Replica) -> Result<Rc<Channel>, String> {
        if let Some(channel) = &*replica.channel.borrow() {
            return Ok(Rc::clone(channel));
        }
        let core = self.core;
        let is_unfenced = core.image().brokers().get(replica.id).is_some_and(|it| !it.fenced);
        let endpoint =
            core.peers.broker_endpoint(replica.id).filter(|_| is_unfenced).ok_or("is down")?;
        let options = ChannelOptions {
            client_id: format!("broker-{}-repair-{}", core.node.id.0, core.id().0).into(),
            response_bytes_max: usize::try_from(core.node.config.socket_request_max_bytes)
                .unwrap_or(usize::MAX),
            pool: FramePool::new(0),
            way: Arc::clone(&core.node.outgoing.to_brokers),
        };
        let channel = Channel::open(&core.rt, &endpoint, &options, CONNECT_TIMEOUT).await;
        let channel = Rc::new(channel.map_err(|error| format!("cannot be reached ({error})"))?);
        *replica.channel.borrow_mut() = Some(Rc::clone(&channel));
        Ok(channel)
    }
}

impl OtherReplicas for Replicas<'_> {
    fn count(&self) -> usize {
        self.others.len()
    }

    fn compaction(&self, replica: usize) -> Option<CompactionReport> {
        self.others[replica].compaction.get()
    }

    /// Only a leader has to rely on that. Any other replica can wait for the leader's high watermark, or truncate.
    fn vouches_for_unknown_epochs(&self, replica: usize) -> bool {
        self.others[replica].is_best_source && self.partition.is_leader()
    }

    fn waits_for_store(&self) -> bool {
        self.core.config().tier_settings().checks_store
    }

    fn fetch(
        &self,
        replica: usize,
        from: Offset,
        uncommitted: bool,
    ) -> LocalBoxFuture<'_, RepairResponse> {
        self.fetch_from(&self.others[replica], from, uncommitted).boxed_local()
    }
}

fn compaction_of(data: &PartitionData<'_>) -> Option<CompactionReport> {
    let bounds = CompactionBounds {
        compacted_below: Offset(data.compacted_below),
        removed_below: Offset(data.removed_below),
        lacks_keys_since: None,
    };
    let last_removal = Instant::from_nanos(data.last_removal.cast_unsigned());
    (data.removed_below >= 0).then_some(CompactionReport { bounds, last_removal })
}

/// The connection timeout is short, because the core's other repairs wait meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The version from which `replica_state` holds the replica id.
const REPLICA_STATE: i16 = 15;

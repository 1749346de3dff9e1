//! Compares [unproven](net_core::core::unproven) replicas with their leaders, as [`LocalLogEnd::compare`] decides.
//!
//! Such a replica sends no Fetch as a follower until it is proven, so no leader can add it to the ISR. The comparison
//! needs only OffsetsForLeaderEpoch and a Fetch with the debugging id, which Apache Kafka serves too.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use engine::batch::header::BatchView;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::{EpochEnd, Partition};
use futures_util::{StreamExt, stream};
use lean::{SortedMap, SortedSet};
use net_core::peer::PeerResponse;
use replication::cores::PartitionKey;
use replication::fetcher::{Comparison, LeaderContent, LocalLogEnd};
use replication::image;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{
    DEBUGGING_REPLICA, FetchPartition, FetchRequest, FetchResponse, FetchTopic, ReplicaState,
};
use wire::msg::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};
use wire::schema::Message;

use super::apply::rejected;
use crate::broker::BrokerCore;

/// The replicas of one core that wait for their comparison.
#[derive(Default)]
pub(super) struct Comparisons {
    waiting: RefCell<SortedMap<PartitionKey, Rc<Waiting>>>,
    is_running: Cell<bool>,
    /// The leaders that have not responded in this round, and get no more requests in it.
    silent: RefCell<SortedSet<BrokerId>>,
}

/// A replica in the role that it had when it began to wait.
pub(super) struct Waiting {
    pub(super) key: PartitionKey,
    pub(super) partition: Rc<Partition>,
    pub(super) leader: BrokerId,
    pub(super) registered: image::Partition,
}

impl Comparisons {
    /// Compares a replica in the background, and then lets it follow.
    pub(super) fn begin(&self, core: &Rc<BrokerCore>, replica: Waiting) {
        self.waiting.borrow_mut().insert(replica.key, Rc::new(replica));
        if !self.is_running.replace(true) {
            core.rt.spawn("comparison of replicas", run(Rc::clone(core))).detach();
        }
    }

    pub(super) fn forget(&self, key: PartitionKey) {
        self.waiting.borrow_mut().remove(&key);
    }
}

/// Works in rounds, so that no replica is compared twice at the same time.
async fn run(core: Rc<BrokerCore>) {
    let (state, began) = (&core.followed.comparisons, core.rt.now());
    while !core.is_draining() {
        let keys: Vec<_> = state.waiting.borrow().keys().copied().collect();
        if keys.is_empty() {
            break;
        }
        state.silent.borrow_mut().clear();
        let warns = core.rt.now().since(began) >= WARN_AFTER;
        stream::iter(keys).for_each_concurrent(AT_ONCE, |key| attempt(&core, key, warns)).await;
        core.rt.sleep(if warns { LONG_PAUSE } else { PAUSE }).await;
    }
    state.is_running.set(false);
}

async fn attempt(core: &Rc<BrokerCore>, key: PartitionKey, warns: bool) {
    let state = &core.followed.comparisons;
    let Some(replica) = state.waiting.borrow().get(&key).cloned() else { return };
    let outcome = replica.prove(core).await;
    core.rt.yield_now().await;
    // The role may have changed meanwhile. The next round then compares with the new leader.
    if !state.waiting.borrow().get(&key).is_some_and(|it| Rc::ptr_eq(it, &replica)) {
        return;
    }
    match outcome {
        Ok(()) => {
            core.node.checks.unproven.remove(key);
            core.followed.follow(core, key, &replica.partition, &replica.registered);
        }
        Err(_) if replica.partition.failure().is_some() => state.forget(key),
        Err(reason) if warns => {
            if let Some(suppressed) = core.log_limits.replicas.pass(core.rt.now()) {
                logging::warn!(
                    partition = &*replica.partition.name(),
                    leader = replica.leader.0,
                    suppressed,
                    "the replica stays out of the ISR until it is compared with its leader, will retry: {reason}"
                );
            }
        }
        Err(_) => {}
    }
}

impl Waiting {
    /// Sets records aside until those that remain are proven.
    async fn prove(&self, core: &BrokerCore) -> Result<(), String> {
        let (partition, epoch) = (&self.partition, self.registered.leader_epoch);
        let _busy = partition.occupy();
        partition.settled().await;
        while let Some(last_epoch) = partition.last_epoch() {
            let own = self.own_end(core, last_epoch);
            let from = if last_epoch > epoch {
                own.start_of_other_history()
            } else {
                let leaders = self.leaders_end_of(core, last_epoch).await?;
                let common = partition.common_end(leaders);
                if common >= own.log_end {
                    match self.compare_last_batch(core, own).await? {
                        Comparison::Proven => return Ok(()),
                        Comparison::SetAside(from) => from,
                        Comparison::Undecided => return Err("the leader sent no records".into()),
                    }
                } else if own.is_compacted && common < partition.offsets().high_watermark {
                    own.start_of_other_history().min(common)
                } else {
                    // That may be an ordinary tail that was never committed.
                    partition
                        .truncate_by_epoch(epoch, leaders)
                        .await
                        .map_err(|it| it.to_string())?;
                    self.check_shorter_than(&own)?;
                    logging::info!(
                        partition = &*partition.name(),
                        "truncated from {} to {}, where the log diverges from the leader's",
                        own.log_end,
                        partition.offsets().log_end
                    );
                    continue;
                }
            };
            let from = from.max(own.log_start);
            partition.truncate_damaged(epoch, from).await.map_err(|it| it.to_string())?;
            self.check_shorter_than(&own)?;
            logging::warn!(
                partition = &*partition.name(),
                leader = self.leader.0,
                "offsets {from} to {} may be of another history than the leader's, so they are set aside as \
                 *.aside.odradek, and the leader's records are fetched",
                own.log_end.0 - 1
            );
        }
        Ok(())
    }

    fn check_shorter_than(&self, before: &LocalLogEnd) -> Result<(), String> {
        match self.partition.offsets().log_end < before.log_end {
            true => Ok(()),
            false => Err(format!("the log cannot be truncated below offset {}", before.log_end)),
        }
    }

    fn own_end(&self, core: &BrokerCore, last_epoch: LeaderEpoch) -> LocalLogEnd {
        let offsets = self.partition.offsets();
        let before = self.partition.epoch_end(LeaderEpoch(last_epoch.0 - 1));
        let (config, state) = (self.partition.config(), &self.registered);
        // Apache Kafka's controller does not clear that list when the partition can commit again.
        let is_candidate = state.last_known_elr.contains(&core.node.id)
            && state.isr.len() < usize::try_from(config.min_insync_replicas).unwrap_or(0)
            && !core.node.checks.unproven.is_disk_bad();
        LocalLogEnd {
            batch: None,
            log_start: offsets.log_start,
            epoch_start: before.map_or(offsets.log_start, |it| it.end),
            log_end: offsets.log_end,
            is_compacted: config.cleanup_policy.compact,
            is_eligible: state.elr.contains(&core.node.id) || is_candidate,
        }
    }

    async fn leaders_end_of(
        &self,
        core: &BrokerCore,
        epoch: LeaderEpoch,
    ) -> Result<EpochEnd, String> {
        let sent = OffsetForLeaderPartition {
            partition: self.key.partition.0,
            current_leader_epoch: self.registered.leader_epoch.0,
            leader_epoch: epoch.0,
        };
        let topic =
            OffsetForLeaderTopic { topic: self.partition.topic(), partitions: vec![sent].into() };
        let (replica_id, topics) = (core.node.id.0, vec![topic].into());
        let frame = self.send(core, &OffsetForLeaderEpochRequest { replica_id, topics }).await?;
        let response: OffsetForLeaderEpochResponse<'_> =
            frame.read().map_err(|it| it.to_string())?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        match found.map(|it| (ErrorCode(it.error_code), it.leader_epoch, it.end_offset)) {
            Some((ErrorCode::NONE, found @ 0.., end @ 0..)) => {
                Ok(EpochEnd { epoch: LeaderEpoch(found), end: Offset(end) })
            }
            Some((ErrorCode::NONE, ..)) => Err(format!("the leader does not know epoch {epoch}")),
            found => Err(rejected(found.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |it| it.0))),
        }
    }

    async fn compare_last_batch(
        &self,
        core: &BrokerCore,
        own: LocalLogEnd,
    ) -> Result<Comparison, String> {
        let last = Offset(own.log_end.0 - 1);
        let parts = [FetchPartition {
            partition: self.key.partition.0,
            current_leader_epoch: self.registered.leader_epoch.0,
            fetch_offset: last.0,
            partition_max_bytes: 1,
            ..FetchPartition::default()
        }];
        let (topic_id, partitions) = (self.key.topic.0, (&parts).into());
        let request = FetchRequest {
            replica_state: ReplicaState { replica_id: DEBUGGING_REPLICA, replica_epoch: -1 },
            max_bytes: 1,
            session_epoch: -1,
            topics: vec![FetchTopic { topic_id, partitions, ..FetchTopic::default() }].into(),
            to_log_end: true,
            ..FetchRequest::default()
        };
        let frame = self.send(core, &request).await?;
        let response: FetchResponse<'_> = frame.read().map_err(|it| it.to_string())?;
        let part = response.responses.first().and_then(|topic| topic.partitions.first());
        let part = part.ok_or_else(|| rejected(ErrorCode(response.error_code)))?;
        let records = part.records.and_then(|records| records.inline()).unwrap_or_default();
        let leader = match (ErrorCode(part.error_code), BatchView::decode(records)) {
            (ErrorCode::NONE, Ok(batch)) if batch.checksum_holds() => {
                LeaderContent::Batch(*batch.header())
            }
            (ErrorCode::NONE, _) if records.is_empty() => LeaderContent::Nothing,
            (ErrorCode::NONE, _) => {
                return Err(format!("the leader's batch at offset {last} is damaged"));
            }
            // The leader's log is not shorter than this replica's log, because its epoch ends no earlier.
            (ErrorCode::OFFSET_OUT_OF_RANGE, _) => LeaderContent::Deleted,
            (ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE, _) => LeaderContent::Remote,
            (code, _) => return Err(rejected(code)),
        };
        let batch = match leader {
            LeaderContent::Batch(_) => {
                self.partition.header_from(last).await.map_err(|it| it.to_string())?
            }
            _ => None,
        };
        Ok(LocalLogEnd { batch, ..own }.compare(leader, Offset(part.high_watermark.max(0))))
    }

    async fn send<'q>(
        &self,
        core: &BrokerCore,
        request: &impl Message<'q>,
    ) -> Result<PeerResponse, String> {
        let silent = &core.followed.comparisons.silent;
        if silent.borrow().contains(&self.leader) {
            return Err("the leader does not respond".to_owned());
        }
        let leader = core.peers.broker_endpoint(self.leader).ok_or("the leader has no address")?;
        core.peers.brokers.call(&leader, request, TIMEOUT).await.map_err(|error| {
            silent.borrow_mut().insert(self.leader);
            error.to_string()
        })
    }
}

/// The comparisons that a core makes at a time. They share their connections with other requests.
const AT_ONCE: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two rounds. At first, the leaders may not know their roles yet.
const PAUSE: Duration = Duration::from_millis(100);
const LONG_PAUSE: Duration = Duration::from_secs(1);
const WARN_AFTER: Duration = Duration::from_secs(10);

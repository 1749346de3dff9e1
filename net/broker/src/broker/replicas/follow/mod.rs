//! The follower side of replication: the tasks that fetch one core's partitions from their leaders.
//! Each task has one connection and one fetch session. Each leader gets two tasks, one for
//! partitions in the ISR and one for partitions that catch up: `acks=all` must not wait while the
//! leader reads a backlog from its disk.
//!
//! ```text
//!  roles ──▶ Followed ──▶ Fetcher: what is wanted ──▶ request ──▶ leader
//!                            ▲                                      │
//!                            └── synced ◀── log ◀── records, or: truncate
//! ```
//!
//! A leader treats the fetch offset as synced, so a follower normally fetches again only after its
//! sync. An Odradek leader announces in its responses that it accepts a separate `synced_offset`,
//! and then the follower keeps fetching while it syncs. If a sync ends during a long poll, the
//! follower sends the next request at once, so `acks=all` never waits for a long poll. This needs a
//! fetch session; without one the follower fetches only after its sync, as it does from a Kafka
//! leader.

mod apply;
mod close;
mod compare;
mod fetcher;
pub mod full_disk;
mod join;
mod logs;
mod memory;
mod recopy;
mod request;
mod truncation;

use std::cell::RefCell;
use std::rc::Rc;

use engine::buf::FramePool;
use engine::ids::BrokerId;
use engine::partition::{FollowerSpec, Partition};
use engine::rt::Instant;
use engine::waiters::Signal;
use lean::{SortedMap, SortedSet};
use net_core::core::Core;
use net_core::core::deadlines::millis;
use net_core::peer::PeerError;
use replication::cores::PartitionKey;
use replication::fetcher::{Effects, Event, Fetcher, FetcherSettings};
use replication::image;
use wire::client::ClientError;
use wire::plant::PlantedBug;

use self::compare::{Comparisons, Waiting};
use self::join::{Join, Joins};
use self::logs::Log;
use self::truncation::PendingTruncations;
use crate::broker::BrokerCore;

/// Why fetching from a leader failed.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("the metadata has no address of the leader for listener {0}")]
    NoAddress(String),
    #[error("the leader does not respond")]
    TimedOut,
    #[error("the leader responded with {0}")]
    Rejected(&'static str),
    #[error(transparent)]
    Protocol(#[from] ClientError),
    #[error(transparent)]
    Peer(#[from] PeerError),
}

/// One core's replica fetchers, by leader and by whether this broker is in the ISR.
pub(crate) struct Followed {
    fetchers: RefCell<SortedMap<(BrokerId, bool), Rc<FetcherTask>>>,
    joins: Joins,
    comparisons: Comparisons,
    truncations: PendingTruncations,
    /// The partitions that have this broker in their ELR.
    eligible: RefCell<SortedSet<PartitionKey>>,
    /// The buffers for the responses of all these fetchers.
    frames: FramePool,
}

/// Fetches from one leader.
struct FetcherTask {
    leader: BrokerId,
    /// Whether this fetcher's partitions have this broker in their ISR.
    is_in_sync: bool,
    state: RefCell<Fetcher<Log>>,
    /// Signals that the set of partitions has changed.
    changed: Signal,
}

impl Followed {
    pub(crate) fn new(core: &Core) -> Self {
        let kept = core.node.config.core_memory(core.cores()).replica_frames_kept;
        let frames = FramePool::new(net_core::core::size(kept));
        let (fetchers, joins, comparisons, truncations, eligible) = Default::default();
        Self { fetchers, joins, comparisons, truncations, eligible, frames }
    }

    /// Starts fetching a partition from its leader in the metadata (`registered`), if it has one.
    pub(crate) fn follow(
        &self,
        core: &Rc<BrokerCore>,
        key: PartitionKey,
        partition: &Rc<Partition>,
        registered: &image::Partition,
    ) {
        let epoch = registered.leader_epoch;
        partition.become_follower(FollowerSpec { epoch });
        match registered.elr.contains(&core.node.id) {
            true => self.eligible.borrow_mut().insert(key),
            false => self.eligible.borrow_mut().remove(&key),
        };
        let is_replica = registered.replicas.contains(&core.node.id);
        let leader = registered.leader.filter(|_| is_replica);
        let is_unproven = core.node.checks.unproven.needs_comparison(key, partition.last_epoch())
            && !core.rt.planted(PlantedBug::UncomparedReplicas);
        match leader.filter(|_| is_unproven) {
            Some(leader) => {
                let (partition, registered) = (Rc::clone(partition), registered.clone());
                self.comparisons.begin(core, Waiting { key, partition, leader, registered });
            }
            None => self.comparisons.forget(key),
        }
        let leader = leader.filter(|_| !is_unproven);
        let lane = leader.map(|leader| (leader, registered.isr.contains(&core.node.id)));
        for (other, fetcher) in &*self.fetchers.borrow() {
            if Some(*other) != lane {
                fetcher.handle(core.rt.now(), Event::Unfollow(key));
            }
        }
        let Some(lane) = lane else { return };
        // Tiering may have been switched off since the join began.
        if self.joins.is_running(key, epoch) {
            return;
        }
        if partition.is_tiered() {
            let (core, partition, leader) = (Rc::clone(core), Rc::clone(partition), lane.0);
            let join = Join { core, key, partition, leader, epoch, is_required: false };
            if !lane.1 && self.joins.is_worth_trying(&join) {
                return self.joins.begin(join);
            }
        }
        let mut fetchers = self.fetchers.borrow_mut();
        let fetcher = fetchers.entry(lane).or_insert_with(|| FetcherTask::start(core, lane));
        fetcher.handle(core.rt.now(), Event::Follow { key, epoch, log: Log(Rc::clone(partition)) });
    }

    /// Stops fetching a partition.
    pub(crate) fn forget(&self, core: &Core, key: PartitionKey) {
        self.comparisons.forget(key);
        self.truncations.forget(key);
        self.eligible.borrow_mut().remove(&key);
        for fetcher in self.fetchers.borrow().values() {
            fetcher.handle(core.rt.now(), Event::Unfollow(key));
        }
    }
}

impl FetcherTask {
    fn start(core: &Rc<BrokerCore>, (leader, is_in_sync): (BrokerId, bool)) -> Rc<Self> {
        let config = &core.node.config;
        let state = RefCell::new(Fetcher::new(FetcherSettings {
            is_in_sync,
            partition_bytes_max: request::size(config.replica_fetch_max_bytes),
            wait_ms_max: i32::try_from(config.replica_fetch_wait_max_ms).unwrap_or(i32::MAX),
            backoff_max: millis(config.replica_fetch_backoff_ms),
        }));
        let changed = Signal::default();
        let fetcher = Rc::new(Self { leader, is_in_sync, state, changed });
        let (me, core) = (Rc::clone(&fetcher), Rc::clone(core));
        let rt = core.rt.clone();
        rt.spawn("replica fetcher", async move { me.run(core).await }).detach();
        fetcher
    }

    /// Passes an event to the state machine, and wakes the fetcher task if needed. The caller carries out the
    /// other effects.
    fn handle(&self, now: Instant, event: Event<Log>) -> Effects {
        let effects = self.state.borrow_mut().handle(now, event);
        if effects.wake {
            self.changed.raise();
        }
        effects
    }
}

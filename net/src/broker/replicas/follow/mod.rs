//! The partitions of one core that another broker leads, and the tasks that fetch them. Each has one
//! connection and one fetch session. Each leader gets two tasks, for partitions in the ISR and for partitions
//! that catch up: `acks=all` must not wait while the leader reads a backlog from its disk.
//!
//! ```text
//!  roles ──▶ Followed ──▶ Fetcher: what is wanted ──▶ request ──▶ leader
//!                            ▲                                      │
//!                            └── synced ◀── log ◀── records, or: go back
//! ```
//!
//! A leader takes the offset that is asked for as synced, so a follower asks on when it has synced what it
//! has. A leader of our kind says in its answers that it knows a field for what is synced (`synced_offset`):
//! then a follower reads on meanwhile. When a sync ends while the leader holds a request back for want of
//! records, the follower sends the next one at once, and so `acks=all` waits for no long poll. That takes a fetch
//! session; without one the follower fetches only after its sync, as from Kafka.

mod fetcher;
mod leave;
mod pace;
mod session;
mod take;
mod truncations;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch};
use engine::partition::{FollowerSpec, Partition};
use engine::rt::Instant;
use replication::cores::PartitionKey;
use replication::image;
use wire::client::ClientError;

use self::pace::{Backlog, Pace};
use self::truncations::Truncations;
use crate::broker::BrokerCore;
use crate::peer::PeerError;

/// Why there is nothing to be had from a leader now.
#[derive(Debug, thiserror::Error)]
enum Trouble {
    #[error("the metadata has no address of it for listener {0}")]
    NoAddress(String),
    #[error("it does not answer")]
    Silent,
    #[error("it answers {0}")]
    Refused(&'static str),
    #[error(transparent)]
    Protocol(#[from] ClientError),
    #[error(transparent)]
    Peer(#[from] PeerError),
}

/// What one core follows, by leader and by whether this broker is in the ISR.
#[derive(Default)]
pub(crate) struct Followed {
    fetchers: RefCell<BTreeMap<(BrokerId, bool), Rc<Fetcher>>>,
    pub(crate) pace: Pace,
}

/// Fetches from one leader.
pub(super) struct Fetcher {
    leader: BrokerId,
    /// Whether this fetcher's partitions have this broker in their ISR.
    is_in_sync: bool,
    parts: RefCell<BTreeMap<PartitionKey, Part>>,
    /// When the first partition that waits after an error, for a throttle or for its turn may be asked for.
    resumes_at: Cell<Option<Instant>>,
    /// A partition was added since the last request.
    has_gained: Cell<bool>,
    /// Holds one signal at most: the partitions are others.
    changed: flume::Sender<()>,
    to_look: flume::Receiver<()>,
}

/// One partition that is followed.
struct Part {
    partition: Rc<Partition>,
    epoch: LeaderEpoch,
    /// After errors it is left in peace until then.
    resume_at: Instant,
    pause: Duration,
    /// The leader has nothing at the log's end.
    is_off: bool,
    /// The log ends below the leader's high watermark. It does not read ahead of its sync then: a backlog would
    /// fill the disk's queue and the core's write buffers, and hold up the partitions that are in sync.
    is_behind: bool,
    backlog: Backlog,
    truncations: Truncations,
    /// Somebody waits for its sync.
    is_awaited: Rc<Cell<bool>>,
}

impl Followed {
    /// Follows the leader that `registered` names, if any.
    pub(crate) fn follow(
        &self,
        core: &Rc<BrokerCore>,
        key: PartitionKey,
        partition: &Rc<Partition>,
        registered: &image::Partition,
    ) {
        let epoch = registered.leader_epoch;
        partition.become_follower(FollowerSpec { epoch });
        let is_replica = registered.replicas.contains(&core.node.id);
        let leader = registered.leader.filter(|_| is_replica);
        let lane = leader.map(|leader| (leader, registered.isr.contains(&core.node.id)));
        for (other, fetcher) in &*self.fetchers.borrow() {
            if Some(*other) != lane {
                fetcher.forget(key);
            }
        }
        let Some(lane) = lane else { return };
        let mut fetchers = self.fetchers.borrow_mut();
        let fetcher = fetchers.entry(lane).or_insert_with(|| Fetcher::start(core, lane));
        fetcher.add(key, partition, epoch);
    }

    /// Nobody is followed any more in this partition.
    pub(crate) fn forget(&self, key: PartitionKey) {
        self.fetchers.borrow().values().for_each(|fetcher| fetcher.forget(key));
    }
}

impl Fetcher {
    fn start(core: &Rc<BrokerCore>, (leader, is_in_sync): (BrokerId, bool)) -> Rc<Self> {
        let (changed, to_look) = flume::bounded(1);
        let (parts, resumes_at, has_gained) = Default::default();
        let fetcher =
            Rc::new(Self { leader, is_in_sync, parts, resumes_at, has_gained, changed, to_look });
        let (me, core) = (Rc::clone(&fetcher), Rc::clone(core));
        let rt = core.rt.clone();
        rt.spawn("replica fetcher", async move { me.live(core).await }).detach();
        fetcher
    }

    fn add(&self, key: PartitionKey, partition: &Rc<Partition>, epoch: LeaderEpoch) {
        let mut parts = self.parts.borrow_mut();
        let goes_on = parts
            .get(&key)
            .is_some_and(|part| part.epoch == epoch && Rc::ptr_eq(&part.partition, partition));
        if !goes_on {
            let part = Part {
                partition: Rc::clone(partition),
                epoch,
                resume_at: Instant::ZERO,
                pause: PAUSE_MIN,
                is_off: false,
                is_behind: false,
                backlog: Backlog::NEW,
                truncations: Truncations::default(),
                is_awaited: Rc::default(),
            };
            parts.insert(key, part);
            self.has_gained.set(true);
            let _ = self.changed.try_send(());
        }
    }

    /// Has the fetcher look at its partitions at this time, or sooner.
    fn resume_by(&self, at: Instant) {
        self.resumes_at.set(Some(self.resumes_at.get().map_or(at, |first| first.min(at))));
    }

    fn forget(&self, key: PartitionKey) {
        if self.parts.borrow_mut().remove(&key).is_some() {
            let _ = self.changed.try_send(());
        }
    }
}

/// First pause after an error: a new leader may not know yet that it is one. Each further one is twice as
/// long, up to `replica.fetch.backoff.ms`.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Pauses from which on somebody should know.
const TOLD_FROM: Duration = Duration::from_millis(300);

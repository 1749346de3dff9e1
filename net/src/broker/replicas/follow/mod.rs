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

mod apply;
mod close;
mod fetcher;
mod logs;
mod request;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use engine::ids::BrokerId;
use engine::partition::{FollowerSpec, Partition};
use engine::rt::Instant;
use replication::cores::PartitionKey;
use replication::fetcher::{Effects, Event, Fetcher, FetcherSettings, Pace};
use replication::image;
use wire::client::ClientError;

use self::logs::Log;
use crate::broker::BrokerCore;
use crate::core::Core;
use crate::core::deadlines::millis;
use crate::peer::PeerError;

/// Why there is nothing to be had from a leader now.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("the metadata has no address of it for listener {0}")]
    NoAddress(String),
    #[error("it does not answer")]
    TimedOut,
    #[error("it answers {0}")]
    Rejected(&'static str),
    #[error(transparent)]
    Protocol(#[from] ClientError),
    #[error(transparent)]
    Peer(#[from] PeerError),
}

/// What one core follows, by leader and by whether this broker is in the ISR.
#[derive(Default)]
pub(crate) struct Followed {
    fetchers: RefCell<BTreeMap<(BrokerId, bool), Rc<FetcherTask>>>,
    pub(crate) pace: Pace,
}

/// Fetches from one leader.
struct FetcherTask {
    leader: BrokerId,
    /// Whether this fetcher's partitions have this broker in their ISR.
    is_in_sync: bool,
    state: RefCell<Fetcher<Log>>,
    /// Holds one signal at most: the partitions are others.
    wake: flume::Sender<()>,
    wakeups: flume::Receiver<()>,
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
                fetcher.handle(core.rt.now(), Event::Unfollow(key));
            }
        }
        let Some(lane) = lane else { return };
        let mut fetchers = self.fetchers.borrow_mut();
        let fetcher = fetchers.entry(lane).or_insert_with(|| FetcherTask::start(core, lane));
        fetcher.handle(core.rt.now(), Event::Follow { key, epoch, log: Log(Rc::clone(partition)) });
    }

    /// Nobody is followed any more in this partition.
    pub(crate) fn forget(&self, core: &Core, key: PartitionKey) {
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
        let (wake, wakeups) = flume::bounded(1);
        let fetcher = Rc::new(Self { leader, is_in_sync, state, wake, wakeups });
        let (me, core) = (Rc::clone(&fetcher), Rc::clone(core));
        let rt = core.rt.clone();
        rt.spawn("replica fetcher", async move { me.run(core).await }).detach();
        fetcher
    }

    /// Passes an event to the state machine. The caller carries out every effect but the wakeup.
    fn handle(&self, now: Instant, event: Event<Log>) -> Effects {
        let effects = self.state.borrow_mut().handle(now, event);
        if effects.wake {
            let _ = self.wake.try_send(());
        }
        effects
    }
}

//! The ISRs of the partitions that one core leads.
//!
//! Each ISR is a state machine, [`Isr`]. This module feeds it events and carries out its effects at
//! once. Partitions with one replica need none.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::{EpochEnd, LeaderSpec, MirrorRole, Partition};
use engine::rt::{Instant, Map, Rt};
use engine::waiters::{Signal, Waiters};
use net_core::calls::fetch::{FetchPart, FetchingReplica};
use net_core::core::Core;
use net_core::core::deadlines::millis;
use replication::cores::PartitionKey;
use replication::image::{self, Image};
use replication::isr::outbox::Outbox;
use replication::isr::{
    Event, EventContext, Follower, FollowerFetch, Isr, IsrSettings, first_acks,
};
use wire::plant::PlantedBug;

use crate::broker::BrokerCore;

/// The ISRs of one core, and the changes waiting to be proposed to the controller.
pub struct IsrTable {
    pub(super) by_partition: RefCell<Map<PartitionKey, Isr>>,
    pub(super) outbox: RefCell<Outbox>,
    /// Signals that an ISR change was proposed.
    pub(super) proposed: Signal,
    /// Woken when proposed changes have left the outbox.
    pub(crate) responded: Waiters,
}

impl IsrTable {
    pub fn new(rt: &Rt) -> Self {
        let by_partition = RefCell::new(Map::with_hasher(rt.hash_state()));
        Self {
            by_partition,
            outbox: RefCell::default(),
            proposed: Signal::default(),
            responded: Waiters::default(),
        }
    }

    /// Becomes the partition's leader, or updates an existing leadership, from the partition's state in the
    /// metadata (`registered`).
    pub(crate) fn lead(
        &self,
        core: &BrokerCore,
        key: PartitionKey,
        partition: &Rc<Partition>,
        registered: &image::Partition,
        mirror: Option<MirrorRole>,
    ) {
        let (epoch, min_insync) = (registered.leader_epoch, partition.config().min_insync_replicas);
        let known = self.by_partition.borrow().get(&key).map(Isr::leader_epoch);
        if known == Some(epoch) {
            let event = Event::Published { partition: registered, min_insync };
            return self.handle_event(core, key, partition, &core.image(), event);
        }
        let is_alone = registered.replicas.len() == 1 && registered.isr.len() == 1;
        let isr = (!is_alone).then(|| {
            Isr::new(settings(core, key), monotonic(core.rt.now()), registered, min_insync)
        });
        let acks = match &isr {
            Some(isr) => isr.acks(),
            None => first_acks(core.node.id, registered, min_insync),
        };
        let led = partition.become_leader(LeaderSpec { epoch, acks, mirror });
        if let Err(error) = &led {
            logging::error!(
                partition = &*partition.name(),
                "failed to become the leader of the partition: {error}"
            );
        }
        match isr.filter(|_| led.is_ok()) {
            Some(isr) => drop(self.by_partition.borrow_mut().insert(key, isr)),
            None => self.forget(key),
        }
    }

    /// Drops the ISR of a partition that this broker no longer leads or hosts.
    pub fn forget(&self, key: PartitionKey) {
        self.by_partition.borrow_mut().remove(&key);
    }

    /// Whether a change of the partition's ISR awaits the controller's response, which comes to this core.
    pub(crate) fn is_changing(&self, key: PartitionKey) -> bool {
        self.outbox.borrow().has(key.topic, key.partition)
    }

    /// Removes the ISR of a partition that moves to another core.
    pub fn take(&self, key: PartitionKey) -> Option<Isr> {
        self.by_partition.borrow_mut().remove(&key)
    }

    /// Adds the ISR of a partition that comes from another core.
    pub fn put(&self, key: PartitionKey, isr: Isr) {
        self.by_partition.borrow_mut().insert(key, isr);
    }

    /// Whether a fetch comes from a follower of the partition, and its broker epoch is not stale.
    pub fn knows(&self, part: &FetchPart, replica: FetchingReplica, image: &Image) -> bool {
        let sets = self.by_partition.borrow();
        let follows = sets.get(&part.key).is_some_and(|isr| isr.has_follower(replica.id));
        let registered = image.brokers().get(replica.id).map(|broker| broker.epoch);
        follows && (replica.epoch < 0 || registered.is_none_or(|epoch| replica.epoch >= epoch))
    }

    /// Where a follower of a mirrored partition must truncate, as [`replication::isr::Divergences`] decides.
    pub fn diverging_in_mirror(
        &self,
        part: &FetchPart,
        follower: BrokerId,
        found: Option<EpochEnd>,
    ) -> Option<EpochEnd> {
        let mut sets = self.by_partition.borrow_mut();
        let Some(isr) = sets.get_mut(&part.key) else { return found };
        isr.divergences.respond(follower, (part.want.from, part.want.last_epoch), found)
    }

    /// Whether a broker is in the ISR of a partition that this core leads.
    pub fn has_member(&self, key: PartitionKey, id: BrokerId) -> bool {
        self.by_partition.borrow().get(&key).is_some_and(|isr| isr.committed().contains(&id))
    }

    /// Whether this core leads a partition that another member of its ISR could take over.
    pub fn has_successor(&self, key: PartitionKey) -> bool {
        self.by_partition.borrow().get(&key).is_some_and(|isr| isr.committed().len() > 1)
    }

    /// Whether the follower is in the ISR with exactly the offsets of this fetch, so that a repetition of
    /// the fetch is only a sign of life. The partition wakes its readers when that may no longer hold.
    pub fn has_member_at(&self, part: &FetchPart, replica: FetchingReplica) -> bool {
        let (synced, log_start) = part.want.progress();
        self.has_member(part.key, replica.id)
            && self.follower(part.key, replica.id).is_some_and(|it| {
                (it.synced, it.log_start, it.broker_epoch)
                    == (Some(synced), log_start, replica.epoch)
            })
    }

    fn follower(&self, key: PartitionKey, id: BrokerId) -> Option<Follower> {
        let sets = self.by_partition.borrow();
        sets.get(&key)?.followers().find(|(known, _)| *known == id).map(|(_, follower)| *follower)
    }

    /// Whether this leader has lost contact with both the controller and a member of the ISR. It
    /// can neither commit records nor shrink the ISR, and has probably been replaced without
    /// knowing, so clients should refresh their metadata. A leader that has lost only the
    /// controller keeps serving.
    #[inline]
    pub fn is_cut_off(&self, core: &Core, key: PartitionKey) -> bool {
        core.node.has_expired_session() && self.has_silent_member(core, key)
    }

    #[cold]
    fn has_silent_member(&self, core: &Core, key: PartitionKey) -> bool {
        let since = monotonic(core.rt.now()).saturating_sub(silence(core));
        self.by_partition.borrow().get(&key).is_some_and(|isr| isr.has_silent_member(since))
    }

    /// The preferred read replica: an ISR member in the consumer's `rack` that has the fetch
    /// offset. `None` if this leader is in that rack itself.
    pub fn preferred_read_replica(
        &self,
        core: &Core,
        part: &FetchPart,
        rack: &str,
    ) -> Option<BrokerId> {
        if core.node.config.broker_rack.as_deref() == Some(rack) {
            return None;
        }
        let stands_there = |id| {
            core.with_image(|image| {
                let broker = image.brokers().get(id).filter(|broker| broker.is_active());
                broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
            })
        };
        self.by_partition.borrow().get(&part.key)?.member_with(part.want.from, stands_there)
    }

    /// Handles a fetch from a follower whose log does not diverge from the leader's log.
    pub fn fetched(
        &self,
        core: &BrokerCore,
        part: &FetchPart,
        replica: FetchingReplica,
        partition: &Rc<Partition>,
        image: &Image,
    ) {
        let fetch = follower_fetch(part, replica);
        let falls_back = |known: Follower| {
            let (synced, log_start) = part.want.progress();
            known.synced > Some(synced) || known.log_start > log_start
        };
        if core.cores() > 1 && self.follower(part.key, replica.id).is_some_and(falls_back) {
            // This may be a late fetch on an old connection. A watch of the follower's new connection
            // would then keep the right offsets from this core.
            partition.wake_readers();
        }
        self.handle_event(core, part.key, partition, image, Event::Fetched(fetch));
    }

    /// Lets every ISR check its followers again, after time has passed or the brokers' state has changed.
    pub(crate) async fn tick(&self, core: &BrokerCore) {
        if self.by_partition.borrow().is_empty() {
            return;
        }
        core.partitions
            .walk(&core.rt, &mut |key, partition| {
                if self.by_partition.borrow().contains_key(&key) {
                    self.handle_event(core, key, partition, &core.image(), Event::Tick);
                }
            })
            .await;
    }

    /// Feeds an event to one ISR, and carries out the effects.
    pub(super) fn handle_event(
        &self,
        core: &BrokerCore,
        key: PartitionKey,
        partition: &Rc<Partition>,
        image: &Image,
        event: Event<'_>,
    ) {
        let (log, leads) = (partition.offsets(), partition.leadership());
        let active = |id: BrokerId| {
            let broker = image.brokers().get(id).filter(|broker| broker.is_active());
            broker.map(|broker| broker.epoch)
        };
        let at = EventContext {
            now: monotonic(core.rt.now()),
            log,
            epoch_start: leads.map_or(log.log_end, |leads| leads.start),
            active: &active,
        };
        let (epoch, effects, has_changed) = {
            let mut sets = self.by_partition.borrow_mut();
            let Some(isr) = sets.get_mut(&key) else { return };
            let (before, partition_epoch) = (isr.committed().len(), isr.partition_epoch());
            let effects = isr.handle(&at, event);
            if let (Event::Tick, Some(_)) = (event, &effects.propose) {
                warn_if_unreachable(core, isr, image);
            }
            let now = isr.committed().len();
            core.replication.in_sync_joined.add(now.saturating_sub(before) as u64);
            core.replication.in_sync_left.add(before.saturating_sub(now) as u64);
            (isr.leader_epoch(), effects, isr.partition_epoch() != partition_epoch)
        };
        if let Some(violation) = effects.violation {
            partition
                .fail(&format!("{violation}; this is a bug: report it, and restart the broker"));
        }
        if let Some(acks) = effects.acks {
            partition.set_ack_limit(epoch, acks);
        }
        if has_changed {
            // A follower may have left the ISR, and then its next fetch must reach this core.
            partition.wake_readers();
        }
        if let Some(proposal) = effects.propose {
            self.outbox.borrow_mut().propose(proposal);
            self.proposed.raise();
        }
    }

    /// The number of a partition's records that followers have not synced yet, summed over the followers.
    pub fn behind(&self, key: PartitionKey, log_end: Offset) -> u64 {
        let sets = self.by_partition.borrow();
        let behind = sets.get(&key).into_iter().flat_map(Isr::followers).map(|(_, follower)| {
            let synced = follower.synced.unwrap_or(follower.log_start);
            u64::try_from(log_end.0 - synced.0).unwrap_or(0)
        });
        behind.sum()
    }

    /// The followers of a partition that are not in its ISR; none unless this core leads it.
    pub fn outside(&self, key: PartitionKey) -> Vec<(BrokerId, Follower)> {
        let sets = self.by_partition.borrow();
        let Some(isr) = sets.get(&key) else { return Vec::new() };
        let outside = isr.followers().filter(|(id, _)| !isr.committed().contains(id));
        outside.map(|(id, follower)| (id, *follower)).collect()
    }

    /// Whether all active followers have reported a log start offset of at least `start`.
    pub fn all_start_at(&self, core: &Core, key: PartitionKey, start: Offset) -> bool {
        let sets = self.by_partition.borrow();
        let Some(isr) = sets.get(&key) else { return true };
        core.with_image(|image| {
            let lacks = |(id, follower): (BrokerId, &Follower)| {
                image.brokers().is_active(id) && follower.log_start < start
            };
            !isr.followers().any(lacks)
        })
    }

    /// Whether all followers in the ISR have reported a log start offset of at least `start`.
    pub fn members_start_at(&self, key: PartitionKey, start: Offset) -> bool {
        self.by_partition.borrow().get(&key).is_none_or(|isr| isr.members_start_at(start))
    }

    /// Whether all followers in the ISR have fetched in this leader epoch.
    pub fn have_members_fetched(&self, key: PartitionKey) -> bool {
        self.by_partition.borrow().get(&key).is_none_or(Isr::have_members_fetched)
    }

    /// The leader epoch, if this core leads the partition and it has other replicas.
    pub fn leader_epoch(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        self.by_partition.borrow().get(&key).map(Isr::leader_epoch)
    }
}

#[inline]
pub(super) fn follower_fetch(part: &FetchPart, replica: FetchingReplica) -> FollowerFetch {
    FollowerFetch {
        replica: replica.id,
        broker_epoch: replica.epoch,
        read: part.want.from,
        synced: Some(part.want.synced).filter(|synced| synced.0 >= 0),
        log_start: part.want.log_start,
    }
}

/// Called when followers are about to leave the ISR. A live follower that has never fetched
/// probably cannot reach this broker's advertised address, which only this broker's settings can
/// fix.
#[cold]
fn warn_if_unreachable(core: &BrokerCore, isr: &Isr, image: &Image) {
    let is_silent = |(id, follower): &(BrokerId, &Follower)| {
        follower.synced.is_none() && isr.committed().contains(id) && image.brokers().is_active(*id)
    };
    if let Some((follower, _)) = isr.followers().find(is_silent)
        && let Some(address) = core.peers.broker_endpoint(core.node.id)
        && let Some(suppressed) = core.log_limits.replicas.pass(core.rt.now())
    {
        logging::warn!(
            suppressed,
            "broker {follower} is alive but has not fetched from this broker, and leaves the ISR; check that \
             it can reach {address}, or correct advertised.listeners here"
        );
    }
}

fn settings(core: &Core, key: PartitionKey) -> IsrSettings {
    IsrSettings {
        me: core.node.id,
        topic: key.topic,
        partition: key.partition,
        // A repeated fetch reaches an idle partition only once in `repeat_interval`. Without this allowance, a
        // follower that keeps fetching could leave the ISR.
        lag_max: lag_max(core) + repeat_interval(core),
        plant: core.rt.planted(PlantedBug::EarlyIsr).then_some(PlantedBug::EarlyIsr),
    }
}

/// `replica.lag.time.max.ms`
fn lag_max(core: &Core) -> Duration {
    millis(core.node.config.replica_lag_time_max_ms)
}

/// How often to check for lagging followers, so that one leaves the ISR after at least `lag_max` and at
/// most one and a half times that, as in Kafka.
pub(super) fn tick_interval(core: &Core) -> Duration {
    lag_max(core) / 2 - repeat_interval(core)
}

/// For how long after a follower's fetch its repetitions may be kept from an idle partition's ISR.
pub fn repeat_interval(core: &Core) -> Duration {
    (lag_max(core) / 10).min(silence(core) / 3)
}

/// How long a follower must be silent to count as unreachable. Shorter than the session timeout, because its
/// last fetch usually comes after this broker's last heartbeat. Longer than a long poll, because an idle
/// follower sends nothing during one.
fn silence(core: &Core) -> Duration {
    let config = &core.node.config;
    millis((config.broker_session_timeout_ms / 2).max(2 * config.replica_fetch_wait_max_ms))
}

pub(super) fn monotonic(now: Instant) -> Duration {
    now.since(Instant::ZERO)
}

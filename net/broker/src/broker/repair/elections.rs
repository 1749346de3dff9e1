//! How damaged records affect leadership and elections.
//!
//! A damaged leader gives up leadership if another replica can do better. It stays if leaving would
//! stop writes, or if all replicas have the same damage. A damaged follower stays in the ISR,
//! because its other records still count.
//!
//! Damage above the high watermark is special: no other replica may have those records, and then no follower
//! could get past them. After a crash of all replicas such a log would also seem the most complete. So its end is
//! withheld from the election until it is repaired, truncated at the damage, or known to be damaged everywhere.
//! A leader with such damage resigns even as the last member of the ISR, because only a log without a leader
//! can be truncated safely: the new leader epoch fails the produce requests that wait for those offsets.
//! It is then an eligible leader, which is elected without a comparison of logs. So it needs proof from every
//! replica that had the committed records: its own high watermark may be stale.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, Offset};
use engine::partition::Partition;
use replication::cores::PartitionKey;
use replication::features::ELR_VERSION;
use replication::image;

use super::replicas::{Replicas, Response};
use crate::broker::BrokerCore;
use crate::broker::availability::{is_damaged, set_damaged};

/// Withholds a newly opened replica from elections if it may have damage above the high watermark.
pub(in crate::broker) fn note_opened(
    core: &BrokerCore,
    key: PartitionKey,
    partition: &Partition,
    state: &image::Partition,
) {
    let me = core.node.id;
    let is_eligible = state.isr.contains(&me) || state.elr.contains(&me);
    let may_be_damaged = uncommitted_damage(partition).is_some() || partition.is_suspect();
    if may_be_damaged && state.replicas.len() > 1 && !is_eligible {
        core.repairs.withheld.borrow_mut().insert(key, core.rt.now() + WITHHELD_MAX);
    }
}

/// Called when broker `source` has supplied records that are damaged in this replica. A leader then gives up
/// leadership if the ISR allows it.
pub(super) fn found_source(
    core: &Rc<BrokerCore>,
    key: PartitionKey,
    partition: &Partition,
    source: BrokerId,
) {
    let image = core.image();
    let Some(state) = image.topics().partition(key.topic, key.partition) else { return };
    let min_isr = usize::try_from(partition.config().min_insync_replicas).unwrap_or(usize::MAX);
    if partition.is_leader()
        && state.isr.contains(&source)
        && state.isr.len() > min_isr
        && let Some(repair) = core.repairs.unfinished.borrow_mut().get_mut(&key)
        && !std::mem::replace(&mut repair.has_stepped_back, true)
    {
        set_damaged(core, key, true);
    }
}

pub(super) async fn after_attempt(
    core: &Rc<BrokerCore>,
    key: PartitionKey,
    partition: &Rc<Partition>,
    replicas: &Replicas<'_>,
) {
    let state = core.image().topics().partition(key.topic, key.partition).cloned();
    let Some(state) = state else { return set_damaged(core, key, false) };
    let (me, others) = (core.node.id, Others::of(core, &state, replicas));
    if partition.is_leader()
        && others.lack_them()
        && let Some(damage) = uncommitted_damage(partition)
    {
        // Without the ELR the last member stays in the ISR, and would be elected again untruncated.
        let is_last = state.isr == [me] && core.image().features().level(ELR_VERSION) >= 1;
        let resigns = is_last && all_lack(core, partition, &state, replicas, damage).await;
        let before = match resigns {
            true => core.repairs.withheld.borrow_mut().insert(key, core.rt.now() + WITHHELD_MAX),
            false => core.repairs.withheld.borrow_mut().remove(&key),
        };
        if before.is_some() != resigns {
            core.availability.note_change();
        }
        // Give up leadership: as a follower, it truncates the records that the next leader lacks.
        return set_damaged(core, key, true);
    }
    // After resigning, this replica may be the only eligible leader. It must not be elected again before it
    // is truncated.
    let has_resigned = is_damaged(core, key) && state.leader.is_none_or(|leader| leader == me);
    set_damaged(core, key, has_resigned && core.repairs.withholds(key));
    if !stays_withheld(core, key, partition, &state, replicas).await {
        core.repairs.withheld.borrow_mut().remove(&key);
        set_damaged(core, key, false);
    }
}

/// What the other replicas responded about records that are damaged in this replica.
#[derive(Clone, Copy)]
struct Others {
    /// The number of [`witnesses`].
    witnesses: usize,
    /// The witnesses that lack the records.
    behind: usize,
    are_damaged: bool,
}

impl Others {
    fn of(core: &BrokerCore, state: &image::Partition, replicas: &Replicas<'_>) -> Self {
        Self {
            witnesses: witnesses(core, state).count(),
            behind: witnesses(core, state).filter(|id| replicas.is_behind(*id)).count(),
            are_damaged: replicas.any_responded(&Response::Damaged),
        }
    }

    fn lack_them(self) -> bool {
        self.behind > 0 && !self.are_damaged
    }
}

/// The other replicas that had every committed record. Only they can prove, by lacking the damaged records,
/// that those were never committed.
fn witnesses(core: &BrokerCore, state: &image::Partition) -> impl Iterator<Item = BrokerId> {
    let all = state.isr.iter().chain(&state.elr).chain(&state.last_known_elr);
    all.copied().filter(|id| *id != core.node.id && state.replicas.contains(id))
}

/// Whether broker `id` is one of the [`witnesses`], or there is none.
pub(super) fn is_best_source(core: &BrokerCore, state: &image::Partition, id: BrokerId) -> bool {
    witnesses(core, state).next().is_none() || witnesses(core, state).any(|it| it == id)
}

/// Whether the log of every witness ends at or before `damage`.
async fn all_lack(
    core: &BrokerCore,
    partition: &Partition,
    state: &image::Partition,
    replicas: &Replicas<'_>,
    damage: Offset,
) -> bool {
    let committed = partition.offsets().high_watermark;
    for id in witnesses(core, state) {
        if !replicas.is_behind(id) || !replicas.ends_between(id, committed, damage).await {
            return false;
        }
    }
    true
}

/// Truncates a withheld replica at its damage if the records were never committed. Returns whether it is
/// still withheld from elections.
async fn stays_withheld(
    core: &BrokerCore,
    key: PartitionKey,
    partition: &Rc<Partition>,
    state: &image::Partition,
    replicas: &Replicas<'_>,
) -> bool {
    let Some(until) = core.repairs.withheld.borrow().get(&key).copied() else { return false };
    let (is_late, others) = (core.rt.now() >= until, Others::of(core, state, replicas));
    let damage = uncommitted_damage(partition).filter(|_| !state.isr.contains(&core.node.id));
    let truncates = match damage.filter(|_| state.leader.is_none() && others.lack_them()) {
        Some(at) if state.elr.contains(&core.node.id) => {
            all_lack(core, partition, state, replicas, at).await
        }
        // The controller compares this log with the other replicas' logs before it elects one.
        Some(_) => others.behind == others.witnesses || is_late,
        None => false,
    };
    match damage {
        Some(end) if truncates => {
            let (name, from) = (partition.name(), partition.offsets().log_end);
            if let Err(error) = partition.truncate_damaged(state.leader_epoch, end).await {
                logging::warn!(partition = &*name, %error, "failed to truncate the damaged log");
                return !is_late;
            }
            logging::warn!(
                partition = &*name,
                "truncated from offset {from} to the damage at {end}, which the other in-sync replicas cannot \
                 supply; the bytes are set aside, and the most complete replica is elected"
            );
            false
        }
        Some(_) => !others.are_damaged && !is_late,
        None => partition.is_suspect() && !is_late,
    }
}

/// The start of the first damaged range that lies above the high watermark.
fn uncommitted_damage(partition: &Partition) -> Option<Offset> {
    let high_watermark = partition.offsets().high_watermark;
    partition.damaged_ranges().iter().map(|range| range.start).find(|at| *at >= high_watermark)
}

/// How long a damaged replica is withheld from elections. After that, a damaged leader is better than no
/// leader.
const WITHHELD_MAX: Duration = Duration::from_secs(10);

//! Assesses at startup whether each log is complete, and builds the reports from which the
//! controller elects the most complete replica (`replication::controller::recovery`).

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, CoreId, Offset};
use engine::partition::Partition;
use futures_util::future::{Either, select};
use lean::{SortedMap, join_all};
use net_core::calls::broker::GatherLogEnds;
use net_core::core::partitions::{OwnedPartition, ReopenPolicy};
use net_core::core::{Layer, Serve};
use replication::controller::recovery::{Integrity, LogEnd};
use replication::cores::PartitionKey;
use replication::image;
use wire::plant::PlantedBug;

use super::{Broker, BrokerCore};

impl Broker {
    /// The log end offsets of leaderless partitions, which the next heartbeat reports for leader election.
    /// Triggers another heartbeat at once if they do not all fit.
    pub(super) async fn log_ends(&self) -> Vec<LogEnd> {
        let mut by_core: SortedMap<CoreId, Vec<PartitionKey>> = SortedMap::new();
        for key in self.leaderless.borrow_mut().next_batch() {
            if let Some(location) = self.core.partitions.location(key) {
                by_core.entry(location.core).or_default().push(key);
            }
        }
        if self.leaderless.borrow().resume_after.is_some() {
            self.heartbeat_soon();
        }
        let calls = by_core.into_iter().map(|(id, keys)| self.core.call(id, GatherLogEnds(keys)));
        // Do not let a busy core delay the heartbeat until the session expires. The next heartbeat carries
        // that core's reports.
        let gathered = pin!(join_all(calls));
        let mut ends: Vec<LogEnd> = match select(gathered, self.core.rt.sleep(GATHER_TIMEOUT)).await
        {
            Either::Left((ends, _)) => ends.into_iter().flatten().flatten().collect(),
            Either::Right(_) => Vec::new(),
        };
        let unproven = &self.core.node.checks.unproven;
        for log in ends.iter_mut().filter(|it| it.integrity != Integrity::Lost) {
            if self.is_old_copy.get() {
                log.integrity = Integrity::OldCopy;
            } else if unproven.is_disk_bad() && unproven.contains(log.key) {
                log.integrity = Integrity::Unproven;
            }
        }
        ends
    }
}

impl Serve<BrokerCore> for GatherLogEnds {
    fn serve(
        core: Rc<BrokerCore>,
        Self(keys): Self,
    ) -> impl Future<Output = Vec<LogEnd>> + 'static {
        lean::boxed(async move { keys.into_iter().filter_map(|key| log_end(&core, key)).collect() })
    }
}

/// The report for one leaderless partition, or `None` if it is too early: a log that cannot be read
/// now may still be the most complete. A log that stays unreadable is reported as lost, or the
/// election would wait forever.
fn log_end(core: &BrokerCore, key: PartitionKey) -> Option<LogEnd> {
    let leader_epoch = core.with_image(|image| {
        let partition = image.topics().partition(key.topic, key.partition)?;
        partition.leader.is_none().then_some(partition.leader_epoch)
    })?;
    match core.partitions.owned(key)? {
        OwnedPartition::Offline { reopen: ReopenPolicy::Later, .. }
            if !core.availability.has_failed_long(key) =>
        {
            None
        }
        OwnedPartition::Offline { reopen: ReopenPolicy::Empty | ReopenPolicy::Later, .. } => {
            Some(LogEnd {
                key,
                leader_epoch,
                last_epoch: None,
                end: None,
                integrity: Integrity::Lost,
                is_unfinished_copy: false,
            })
        }
        OwnedPartition::Open(_) if core.repairs.withholds(key) => None,
        OwnedPartition::Open(log) if log.failure().is_none() && log.is_settled() => {
            let integrity = core.availability.integrity.borrow().get(&key).copied();
            let (last_epoch, end) = (log.last_epoch(), Some(log.offsets().log_end));
            let integrity = integrity.unwrap_or(Integrity::Crashed);
            let is_unfinished_copy = log.lacks_successors();
            Some(LogEnd { key, leader_epoch, last_epoch, end, integrity, is_unfinished_copy })
        }
        OwnedPartition::Open(_) | OwnedPartition::Offline { .. } => None,
    }
}

/// Assesses a log that was just opened, and logs any loss of records. Returns whether it may be
/// incomplete.
pub(super) fn judge(
    core: &BrokerCore,
    key: PartitionKey,
    log: &Partition,
    registered: &image::Partition,
) -> bool {
    let me = core.node.id;
    // Registration has removed this broker from the ISR of every partition that has a leader. So a replica
    // that is in the ISR now was created since, and cannot have lost records.
    if is_in_sync(registered, me) || core.rt.planted(PlantedBug::CleanAfterLoss) {
        return false;
    }
    // A copy in another directory than the assigned one has to reach what the replica had there.
    let assigned = registered.directory_of(me);
    let is_unknown = assigned == Some(image::directory::LOST);
    let dirs =
        core.dirs.iter().filter(|it| is_unknown || it.contents().meta.directory_id == assigned);
    let there = dirs.filter_map(|dir| dir.committed_end(key.topic, key.partition)).max();
    let (end, expected) =
        (log.offsets().log_end, log.expected_end().max(there.unwrap_or(Offset::ZERO)));
    let integrity = if end < expected {
        let remedy = match registered.replicas.len() {
            1 => {
                "there is no other replica, so it serves what it has; restore a backup to get them back"
            }
            _ => "it fetches them from another replica before it can lead",
        };
        logging::error!(
            partition = &*log.name(),
            "records are lost: the log ends at offset {end} and had reached {expected}; {remedy}"
        );
        Integrity::Lost
    } else if log.was_cut() || core.repairs.withholds(key) {
        Integrity::Cut
    } else if is_eligible(registered, me) {
        // The controller considers the last shutdown clean. But only a checkpoint can confirm that the log
        // still ends where it did, and one bad disk can destroy both the records and the checkpoint.
        match log.is_end_confirmed() || registered.replicas.len() == 1 {
            true => Integrity::Whole,
            false => Integrity::Cut,
        }
    } else {
        return false;
    };
    if registered.replicas.len() > 1 {
        core.availability.integrity.borrow_mut().insert(key, integrity);
    }
    integrity != Integrity::Whole
}

/// Drops the result of a replica's completeness check at startup once the replica is back in the ISR.
pub(super) fn forget_if_in_sync(
    core: &BrokerCore,
    key: PartitionKey,
    registered: &image::Partition,
) {
    if is_in_sync(registered, core.node.id)
        && core.availability.integrity.borrow_mut().remove(&key) == Some(Integrity::Lost)
    {
        core.availability.note_change();
    }
}

/// Whether the controller would elect this broker without comparing logs.
pub(super) fn is_eligible(registered: &image::Partition, me: BrokerId) -> bool {
    registered.isr.contains(&me) || registered.elr.contains(&me)
}

pub(super) fn is_in_sync(registered: &image::Partition, me: BrokerId) -> bool {
    registered.leader.is_some() && registered.isr.contains(&me)
}

const GATHER_TIMEOUT: Duration = Duration::from_millis(100);

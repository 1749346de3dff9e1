//! A core's background tasks: connection timeouts, retention and compaction.

use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

use engine::error::LogError;
use engine::log::dir::Reserve;
use engine::log::{Cleaner, CleanerLimits, CompactionOutcome, DirtyLog};
use engine::partition::Partition;
use engine::rt::Instant;
use lean::SortedMap;
use net_core::core::Core;
use net_core::core::deadlines::millis;
use replication::controller::tier::RETENTION_HOLD;
use replication::cores::PartitionKey;
use replication::names::is_internal;
use wire::plant::PlantedBug;

use super::BrokerCore;
use crate::broker::{dir_failure, reopen, set_aside};

/// Rolls segments, applies retention and expires producers in every partition of the core, forever.
pub async fn housekeep(core: Rc<BrokerCore>) {
    // As in Kafka, the first retention check does not wait for the interval: a disk may be full, and a broker
    // that is restarted often would never delete old segments.
    let mut due = core.rt.now() + check_interval(&core).min(FIRST_CHECK);
    let first_due = due;
    let forget_every = millis(core.config().producer_id_expiration_check_interval_ms);
    let mut forget_at = core.rt.now() + forget_every;
    let mut open_at = core.rt.now() + OPEN_AGAIN;
    let (mut failed_logs, mut is_held) = (0, false);
    if core.rt.core().0 == 0 {
        core.rt.spawn("set-aside copies", set_aside::expire(Rc::clone(&core))).detach();
    }
    loop {
        core.rt.sleep(POLL_INTERVAL).await;
        if core.rt.core().0 == 0 {
            log_hold(&core, &mut is_held);
        }
        core.engine.release_unused();
        core.notify_coordinators(|it| it.tick());
        dir_failure::check(&core, &mut failed_logs).await;
        for dir in core.dirs.iter().filter(|dir| dir.failure().is_none()) {
            dir.remove_due_soon();
            dir.checkpoint_if_old();
        }
        if core.rt.now() >= open_at {
            open_at = core.rt.now() + OPEN_AGAIN;
            reopen::retry(&core).await;
        }
        if core.rt.now() >= forget_at {
            forget_at = core.rt.now() + forget_every;
            for (_, partition) in core.partitions.each_open() {
                partition.expire_producers(core.expiry_ms());
                core.rt.yield_now().await;
            }
        }
        // The interval may have been shortened meanwhile.
        due = due.min(core.rt.now() + check_interval(&core));
        // An operator who deletes records to free a full disk should not wait for minutes.
        if !core.availability.unwritable.borrow().is_empty() {
            due = due.min(core.rt.now() + CHECK_WHEN_FULL).max(first_due);
        }
        if core.rt.now() < due {
            continue;
        }
        due = core.rt.now() + check_interval(&core);
        if core.rt.core().0 == 0 {
            refill_reserves(&core).await;
        }
        let ahead_ms =
            if core.rt.planted(PlantedBug::EarlyRetention) { 365 * 86_400_000 } else { 0 };
        for (_, partition) in core.partitions.each_open() {
            core.engine.holds_retention.set(core.retention_hold_ms().is_some());
            if let Err(error) = partition.housekeep(core.expiry_ms() + ahead_ms).await
                && !error.is_interruption()
                && !core.is_draining()
                && let Some(suppressed) = core.log_limits.storage.pass(core.rt.now())
            {
                logging::error!(
                    partition = &*partition.name(),
                    suppressed,
                    "failed to roll or delete segments, will retry at the next retention check: \
                     {error}"
                );
            }
            core.rt.yield_now().await;
        }
    }
}

/// Logs when the hold on retention begins or ends.
fn log_hold(core: &Core, is_held: &mut bool) {
    let is_on = core.retention_hold_ms().is_some();
    match (std::mem::replace(is_held, is_on), is_on) {
        (false, true) => logging::warn!(
            "retention and compaction are on hold, as after `odradek quorum recover`, `tier restore` or \
             `log adopt`, so the disks fill up; check the retention and the cleanup policy of the topics, \
             and then run `odradek config alter --broker-default --delete {RETENTION_HOLD}`"
        ),
        (true, false) => logging::info!("retention and compaction are no longer on hold"),
        _ => {}
    }
}

async fn refill_reserves(core: &BrokerCore) {
    for (index, dir) in core.dirs.iter().enumerate().filter(|(_, dir)| dir.failure().is_none()) {
        if core.engine.tier().is_some() {
            dir.tier_reserve().refill().await;
        }
        // The metadata log refills the one in its own directory.
        if Some(index) != core.node.metadata_dir && core.node.config.odradek_journal_bytes > 0 {
            Reserve::for_replay(&core.rt, dir.path()).refill().await;
        }
    }
}

/// Compacts the partitions of the core that need it, dirtiest first, forever.
pub async fn compact(core: Rc<BrokerCore>) {
    let cleaner = Cleaner::sharing(&core.rt, cleaner_limits(&core), &core.node.resources.cleaning);
    loop {
        core.rt.sleep(millis(core.config().log_cleaner_backoff_ms).max(LEAST)).await;
        let mut failed = Postponed::default();
        let mut searched = None;
        while let Some((key, partition, dirty_log)) = next(&core, &failed, &mut searched).await {
            cleaner.set_limits(cleaner_limits(&core));
            if !cleaner.try_reserve() {
                // The partition may move or change while the cleaners of other cores have the memory.
                drop(partition);
                cleaner.reserve().await;
                continue;
            }
            let began = core.rt.now();
            core.isr.hold_removals(&core, key, &partition);
            let dirty_log = dirty_log.with_horizons_from(core.stamp_ms());
            match partition.clean(&cleaner, dirty_log, core.expiry_ms()).await {
                Ok(cleaned) => {
                    let (name, ms) = (partition.name(), core.rt.now().since(began).as_millis());
                    let CompactionOutcome { through, bytes_before, bytes_after, records_removed } =
                        cleaned;
                    logging::info!(
                        partition = &*name,
                        through,
                        bytes_before,
                        bytes_after,
                        records_removed,
                        ms = u64::try_from(ms).unwrap_or(u64::MAX),
                        "compacted"
                    );
                    failed.release_due(core.rt.now());
                }
                Err(error) => {
                    let backoff = millis(core.config().log_cleaner_backoff_ms);
                    failed.add(key, began..core.rt.now(), backoff);
                    note_failure(&core, &partition, &error);
                }
            }
            core.rt.yield_now().await;
        }
        cleaner.release();
    }
}

/// The logs whose pass has failed in this round, each with the time from which it may be tried again. They must not
/// delay the others. But on a busy core some log is always due, so they cannot wait for the end of the round either.
#[derive(Default)]
struct Postponed(SortedMap<PartitionKey, Instant>);

impl Postponed {
    fn add(&mut self, key: PartitionKey, pass: Range<Instant>, backoff: Duration) {
        let wasted = pass.end.since(pass.start);
        self.0.insert(key, pass.end + backoff.max(wasted * PAUSE_PER_WASTED_TIME));
    }

    /// Call this only after a pass has succeeded, so that failing logs can never take every turn.
    fn release_due(&mut self, now: Instant) {
        self.0.retain(|_, due| now < *due);
    }

    fn contains(&self, key: PartitionKey) -> bool {
        self.0.contains_key(&key)
    }
}

/// The log to compact next. For one backoff after all partitions were `searched`, those that were due then come
/// first, or each compaction would cost a search of all.
async fn next(
    core: &BrokerCore,
    failed: &Postponed,
    searched: &mut Option<Instant>,
) -> Option<(PartitionKey, Rc<Partition>, DirtyLog)> {
    let backoff = millis(core.config().log_cleaner_backoff_ms);
    if searched.is_some_and(|at| core.rt.now().since(at) < backoff) {
        let due: Vec<_> = core.uncompacted.borrow().keys().copied().collect();
        let mut due =
            due.into_iter().filter_map(|key| Some((key, core.partitions.open(key).ok()?)));
        if let Some(found) = dirtiest(core, failed, &mut due).await {
            return Some(found);
        }
    }
    *searched = Some(core.rt.now());
    dirtiest(core, failed, &mut core.partitions.each_open()).await
}

/// Of the `candidates` that are due for compaction, the one with the highest dirty ratio.
async fn dirtiest(
    core: &BrokerCore,
    failed: &Postponed,
    candidates: &mut dyn Iterator<Item = (PartitionKey, Rc<Partition>)>,
) -> Option<(PartitionKey, Rc<Partition>, DirtyLog)> {
    let mut worst: Option<(PartitionKey, Weak<Partition>, DirtyLog)> = None;
    let (mut uncompacted, mut pace) = (SortedMap::new(), core.rt.pace());
    let is_held = core.retention_hold_ms().is_some();
    for (key, partition) in candidates {
        // Internal topics are compacted even during a hold on retention. Their coordinators need only the last record
        // of each key, and would otherwise take ever longer to load.
        let waits = failed.contains(key) || is_held && !is_internal(partition.topic());
        if waits || !partition.config().cleanup_policy.compact {
            drop(partition);
            pace.visit(1).await;
            continue;
        }
        match partition.dirty_log(core.expiry_ms()).await {
            Ok(Some(dirty_log)) => {
                uncompacted.insert(key, dirty_log.dirty_bytes());
                if worst.as_ref().is_none_or(|(.., other)| dirty_log.ratio() > other.ratio()) {
                    worst = Some((key, Rc::downgrade(&partition), dirty_log));
                }
            }
            Ok(None) => {}
            Err(error) => note_failure(core, &partition, &error),
        }
        core.rt.yield_now().await;
    }
    core.uncompacted.replace(uncompacted);
    worst.and_then(|(key, partition, dirty_log)| Some((key, partition.upgrade()?, dirty_log)))
}

fn note_failure(core: &Core, partition: &Partition, error: &LogError) {
    if error.is_interruption() {
        // The next round checks the log again.
        return;
    }
    if let Some(suppressed) = core.log_limits.storage.pass(core.rt.now()) {
        logging::error!(partition = &*partition.name(), suppressed, "compaction failed: {error}");
    }
}

/// The limits on memory and I/O for the cleaners of all cores together.
fn cleaner_limits(core: &Core) -> CleanerLimits {
    let config = core.config();
    CleanerLimits {
        map_bytes: config.log_cleaner_dedupe_buffer_size,
        bytes_per_second: config.log_cleaner_io_max_bytes_per_second,
    }
}

fn check_interval(core: &Core) -> Duration {
    millis(core.config().log_retention_check_interval_ms)
}

/// While other logs are due, a log waits this many times as long as its failed pass took.
const PAUSE_PER_WASTED_TIME: u32 = 10;
/// Minimum time between two searches for a log to compact.
const LEAST: Duration = Duration::from_millis(10);
/// Delay of the first retention check after startup: long enough for an operator to correct a wrong retention
/// setting before it deletes data.
const FIRST_CHECK: Duration = Duration::from_secs(30);
/// How often retention is checked while a disk rejects appends.
const CHECK_WHEN_FULL: Duration = Duration::from_secs(5);
/// How often to retry opening partitions that failed for lack of resources.
const OPEN_AGAIN: Duration = Duration::from_secs(5);
/// How often to check for delayed segment deletions that are due, and for a changed retention check interval.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use engine::ids::{PartitionId, TopicId};
    use wire::primitives::Uuid;

    use super::*;

    #[test]
    fn a_log_whose_pass_has_failed_gets_another_turn_while_others_are_due() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let key =
            |index| PartitionKey { topic: TopicId(Uuid([1; 16])), partition: PartitionId(index) };
        let (mut failed, backoff) = (Postponed::default(), Duration::from_secs(15));
        failed.add(key(0), at(0)..at(0), backoff);
        failed.add(key(1), at(0)..at(10), backoff);
        for (now, waiting) in [(14, [true, true]), (15, [false, true]), (110, [false, false])] {
            failed.release_due(at(now));
            assert_eq!([0, 1].map(|index| failed.contains(key(index))), waiting, "{now}");
        }
    }
}

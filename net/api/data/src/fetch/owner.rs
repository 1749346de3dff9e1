//! The part of a fetch that runs on the owner core: checking for records, and reading them.

use std::rc::Rc;

use engine::error::ReadError;
use engine::ids::{LeaderEpoch, Offset};
use engine::partition::{EpochEnd, Partition, ReadBound, ReadResult, ReadSpec, Readiness};
use net_broker::broker::leadership::{self, Access};
use net_core::calls::Parts;
use net_core::calls::fetch::{
    FetchAllowance, FetchCall, FetchPart, FetchStep, FetchedParts, FetchingReplica, PartitionRead,
    Source,
};
use net_core::conn::budget::PRESSED_BYTES;
use net_core::conn::reply::copy_small_slices;
use net_core::core::replica_throttle::{ReplicaThrottle, Side};
use net_core::core::{Core, Serve};
use net_core::error_codes::ToErrorCode;
use replication::isr::catch_up::Admission;
use wire::error_code::ErrorCode;
use wire::plant::PlantedBug;

use crate::ApiCore;
use crate::disk_reads::{READS_MAX, run_limited};

impl Serve<ApiCore> for FetchCall {
    async fn serve(core: Rc<ApiCore>, call: Self) -> FetchedParts {
        let mut found = FetchedParts::new();
        serve_call(&core, &call, &mut found, |_| ()).await;
        found
    }
}

/// A read that has to wait for the disk, with the index of its result.
type DiskRead = (usize, Rc<Partition>, ReadSpec);

/// Looks up the available records, and reads them too if `call.step` requires it. The results are large, so
/// they are built in `found`, replacing its contents. `checked` gets them before any read.
pub(super) async fn serve_call(
    core: &ApiCore,
    call: &FetchCall,
    found: &mut FetchedParts,
    checked: impl FnOnce(&FetchedParts),
) {
    let throttle = call.replica.and_then(|_| core.replica_throttle(Side::Leader));
    let throttle = throttle.map(|throttle| (throttle, core.rt.now()));
    let exceeded = throttle.as_ref().filter(|(throttle, now)| !throttle.wait(*now).is_zero());
    locate_all(core, call, exceeded.map(|(throttle, _)| throttle), found);
    checked(found);
    if found.iter().flatten().any(|found| found.available > 0) {
        let from_disk = read_cached(core, call, found);
        if !from_disk.is_empty() {
            Box::pin(read_from_disk(core, from_disk, found)).await;
        }
    }
    if let Some((throttle, now)) = &throttle {
        let read = call.parts.iter().zip(found.iter());
        // The list of throttled replicas is slow to search, and most partitions have no records.
        let read = read.filter(|(_, found)| found.as_ref().is_ok_and(|found| found.bytes > 0));
        let read = read.filter(|(part, _)| is_throttled(core, throttle, part));
        let bytes = read.map(|(_, found)| found.as_ref().map_or(0, |found| found.bytes)).sum();
        throttle.charge(*now, bytes);
    }
}

fn is_throttled(core: &ApiCore, throttle: &ReplicaThrottle, part: &FetchPart) -> bool {
    let partition = core.partitions.open(part.key);
    // `leader.replication.throttled.replicas` lists the brokers that send, so look up this broker's
    // id, not the follower's. That is how `kafka-reassign-partitions --throttle` writes it.
    partition.is_ok_and(|it| throttle.names(&it.config(), part.key.partition, core.node.id))
}

/// Checks each partition. Those of an `exceeded` throttle count as empty for a follower outside the ISR.
fn locate_all(
    core: &ApiCore,
    call: &FetchCall,
    exceeded: Option<&ReplicaThrottle>,
    results: &mut FetchedParts,
) {
    core.metrics.partitions_fetched.add(call.parts.len() as u64);
    core.rt.visited(call.parts.len());
    results.clear();
    results.resize_with(call.parts.len(), || Ok(PartitionRead::default()));
    for (part, result) in call.parts.iter().zip(results.iter_mut()) {
        let Ok(found) = result else { continue };
        if let Err(code) = locate_and_track_follower(core, part, call, found) {
            *result = Err(code);
        } else if let Some((throttle, replica)) = exceeded.zip(call.replica)
            && !core.broker.isr.has_member(part.key, replica.id)
            && is_throttled(core, throttle, part)
        {
            found.available = 0;
        }
    }
}

/// Reads what `call.step` requires, as far as it is cached. Returns the other reads.
fn read_cached(core: &ApiCore, call: &FetchCall, found: &mut FetchedParts) -> Vec<DiskRead> {
    let mut from_disk = Vec::new();
    let mut left = match &call.step {
        FetchStep::Look => return from_disk,
        FetchStep::LookAndRead(limits) => {
            if !has_enough(call.parts.iter().copied().zip(found.iter()), limits.min_bytes) {
                return from_disk;
            }
            FetchAllowance { max_bytes: limits.max_bytes, at_least_one: true }
        }
        FetchStep::Read(_) => FetchAllowance::default(),
    };
    for (slot, (part, result)) in call.parts.iter().zip(found.iter_mut()).enumerate() {
        let grant = match &call.step {
            FetchStep::Read(grants) => grants[slot],
            _ => take_grant(&mut left, part, result),
        };
        let ready = result.as_ref().is_ok_and(|found| found.is_readable() && found.available > 0);
        if !ready || !grant.is_some() {
            continue;
        }
        let FetchAllowance { max_bytes, at_least_one } = grant;
        let spec = ReadSpec { from: part.want.from, max_bytes, at_least_one, up_to: call.bound };
        match core.partitions.open(part.key) {
            Err(error) => *result = Err(error.code()),
            Ok(partition) => match &mut partition.read_now(spec) {
                Some(outcome) => take_read(core, outcome, result),
                None => from_disk.push((slot, partition, spec)),
            },
        }
    }
    from_disk
}

/// Runs the reads concurrently, up to a limit. It must begin in the step that has checked their partitions.
async fn read_from_disk(core: &ApiCore, reads: Vec<DiskRead>, found: &mut FetchedParts) {
    let state = |it: &Partition| (it.leader_epoch(), it.last_removal(), it.compacted());
    let is_told = |slot: usize| found[slot].as_ref().is_ok_and(|it| it.compacted.is_some());
    let checked: Vec<_> =
        reads.iter().map(|(slot, it, _)| (*slot, state(it), is_told(*slot))).collect();
    let running = reads.into_iter().zip(&checked).map(
        |((_, partition, spec), (_, before, is_told))| async move {
            // The log may have been truncated while this read waited for its turn.
            if partition.leader_epoch() != before.0 {
                return None;
            }
            let read = partition.read_ready(spec).await;
            // A replica's read is discarded if the leader epoch or the state of compaction has changed meanwhile,
            // because the response's report on compaction must match its records.
            let is_replica = *is_told || spec.up_to == ReadBound::LogEnd;
            (!is_replica || state(&partition) == *before).then_some(read)
        },
    );
    run_limited(running, |at, outcome| {
        let result = &mut found[checked[at].0];
        let Some(mut outcome) = outcome else {
            *result = Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            return;
        };
        // The results would otherwise hold the windows of all reads.
        if let (Ok(read), true) = (&mut outcome, checked.len() > READS_MAX) {
            copy_small_slices(&mut read.slices);
        }
        take_read(core, &mut outcome, result);
    })
    .await;
}

/// Looks up the available records without any I/O, and notes them in `found`, which must be empty. A
/// follower's fetch also updates its position on the leader, which may advance the high watermark.
pub(super) fn locate_and_track_follower(
    core: &ApiCore,
    part: &FetchPart,
    call: &FetchCall,
    found: &mut PartitionRead,
) -> Result<(), ErrorCode> {
    let access = Access {
        current_epoch: compared(core, part.want.epoch),
        read_epoch: part.want.last_epoch,
        from_followers: call.from_followers,
        is_replica: call.replica.is_some(),
    };
    let partition = leadership::open(&core.broker, part.key, access)?;
    let replica = call.replica.map(|replica| (replica, core.image()));
    if let Some((replica, image)) = &replica
        && !core.broker.isr.knows(part, *replica, image)
    {
        return Err(match part.want.epoch {
            LeaderEpoch::NONE => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            _ => ErrorCode::UNKNOWN_LEADER_EPOCH,
        });
    }
    found.offsets = Some(partition.offsets());
    let last_epoch = Some(part.want.last_epoch).filter(|epoch| *epoch > LeaderEpoch::NONE);
    if last_epoch.is_some() || replica.is_some() {
        let diverging = match call.replica {
            Some(replica) => diverging_of_follower(core, part, replica, &partition, last_epoch),
            None => partition.diverging_epoch(part.want.from, last_epoch),
        };
        found.diverging = diverging.map_err(|error| error.code())?;
        if found.diverging.is_some() {
            return Ok(());
        }
        if let Some(replica) = call.replica
            && lags_in_compacted_log(&partition, part.want.from)
            && !may_continue(core, part, replica, &partition, found)?
        {
            return Ok(());
        }
        if replica.is_some() && part.want.from < partition.local_start() {
            found.source = Source::Moved;
            return Ok(());
        }
    }
    if let Some((replica, image)) = replica.filter(|(replica, _)| replica.is_news) {
        core.broker.isr.fetched(&core.broker, part, replica, &partition, &image);
        found.offsets = Some(partition.offsets());
    }
    if call.from_followers && !partition.is_leader() && part.want.from > partition.offsets().log_end
    {
        // A consumer fetches beyond this follower's log end. The leader may have that offset, so
        // return a retriable error instead of OFFSET_OUT_OF_RANGE.
        return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
    }
    if call.is_repair {
        note_repair(&partition, found);
    }
    if let Some(rack) = &call.rack {
        found.preferred_read_replica = core.broker.isr.preferred_read_replica(core, part, rack);
        if found.preferred_read_replica.is_some() {
            return Ok(());
        }
    }
    match partition.available_up_to(part.want.from, call.bound, part.want.max_bytes) {
        Ok(available) => found.available = available,
        Err(ReadError::Remote(_)) => return locate_remote(core, &partition, part, call, found),
        Err(error) => return Err(error.code()),
    }
    Ok(())
}

#[inline]
fn diverging_of_follower(
    core: &ApiCore,
    part: &FetchPart,
    replica: FetchingReplica,
    partition: &Partition,
    last_epoch: Option<LeaderEpoch>,
) -> Result<Option<EpochEnd>, ReadError> {
    let found = partition.diverging_epoch_of_follower(part.want.from, last_epoch);
    if partition.mirror_role().is_none() {
        return found;
    }
    // A fetch that fails may be the only sign that the follower has left its position.
    let end = found.as_ref().ok().copied().flatten();
    let end = core.broker.isr.diverging_in_mirror(part, replica.id, end);
    found.map(|_| end)
}

#[inline]
fn lags_in_compacted_log(partition: &Partition, from: Offset) -> bool {
    let compacted = partition.compacted();
    from < compacted.removed_below.max(compacted.compacted_below)
        || from < partition.offsets().high_watermark && partition.is_compacted()
}

/// Lets a repair copy a compacted log without missing a tombstone or a marker.
#[cold]
fn note_repair(partition: &Partition, found: &mut PartitionRead) {
    if partition.is_compacted() {
        partition.keep_removals_for_repair();
        found.compacted = Some(Box::new(partition.compaction_report()));
    }
}

/// Whether a follower may continue its log. If not, `found` makes it copy the log again.
#[cold]
fn may_continue(
    core: &ApiCore,
    part: &FetchPart,
    replica: FetchingReplica,
    partition: &Partition,
    found: &mut PartitionRead,
) -> Result<bool, ErrorCode> {
    found.compacted = Some(Box::new(partition.compaction_report()));
    match core.broker.isr.admit(core, part, replica, partition, &core.image()) {
        Admission::Continue => Ok(true),
        Admission::Wait => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
        Admission::CopyAgain { .. } => {
            // Apache Kafka then truncates its whole log too.
            let epoch = part.want.last_epoch.max(LeaderEpoch(0));
            found.diverging = Some(EpochEnd { epoch, end: Offset::ZERO });
            Ok(false)
        }
    }
}

/// The leader epoch to validate: the one that the client sent. If a test has switched on the
/// deliberate bug `OldEpochsTaken`, returns no epoch, which skips the validation.
pub(super) fn compared(core: &Core, known: LeaderEpoch) -> LeaderEpoch {
    match core.rt.planted(PlantedBug::OldEpochsTaken) {
        true => LeaderEpoch::NONE,
        false => known,
    }
}

/// Moves the outcome of a read into the result of the partition's check.
fn take_read(
    core: &Core,
    outcome: &mut Result<ReadResult, ReadError>,
    result: &mut Result<PartitionRead, ErrorCode>,
) {
    let Ok(found) = result else { return };
    match outcome {
        Ok(read) => {
            std::mem::swap(&mut found.slices, &mut read.slices);
            std::mem::swap(&mut found.aborted, &mut read.aborted);
            (found.bytes, found.available) = (read.bytes, read.bytes);
            found.offsets = Some(read.offsets);
        }
        Err(error) => *result = Err(failed(core, error)),
    }
}

/// Completes the check of a partition whose fetch offset is only in the object store.
#[cold]
fn locate_remote(
    core: &Core,
    partition: &Partition,
    part: &FetchPart,
    call: &FetchCall,
    found: &mut PartitionRead,
) -> Result<(), ErrorCode> {
    let (from, max_bytes, up_to) = (part.want.from, part.want.max_bytes, call.bound);
    match partition.prepare_read(ReadSpec { from, max_bytes, at_least_one: true, up_to }) {
        // The reader may not see these records yet, and waits as it would for local ones.
        Ok(Readiness::Ready(0)) => {}
        Ok(Readiness::Ready(available)) => {
            (found.available, found.source) = (available, Source::Downloaded);
        }
        Ok(Readiness::Downloading(_)) => found.source = Source::Downloading,
        Err(error @ ReadError::Remote(_)) => found.source = Source::Failed(error.code()),
        Err(error) => return Err(failed(core, &error)),
    }
    Ok(())
}

/// The code for a failed read. Logs the failures that an operator must know of; the engine has
/// logged those of the object store.
pub(super) fn failed(core: &Core, error: &ReadError) -> ErrorCode {
    if matches!(error, ReadError::Log(error) if !error.is_interruption())
        && let Some(suppressed) = core.log_limits.storage.pass(core.rt.now())
    {
        logging::error!(suppressed, "failed to read a partition's log for a fetch: {error}");
    }
    error.code()
}

/// Whether to respond at once: there are enough bytes, or a result that cannot wait.
pub(super) fn has_enough<'a>(
    seen: impl IntoIterator<Item = (FetchPart, &'a Result<PartitionRead, ErrorCode>)>,
    min_bytes: usize,
) -> bool {
    let mut bytes = 0;
    for (part, found) in seen {
        match found {
            // As in Kafka, remote records do not wait for `min_bytes`.
            Ok(found) if found.is_readable() && found.source != Source::Downloaded => {
                bytes += found.available.min(part.want.max_bytes);
            }
            _ => return true,
        }
    }
    bytes >= min_bytes
}

/// Divides `max_bytes` over the partitions, in order.
pub(super) fn grants<'a>(
    seen: impl IntoIterator<Item = (FetchPart, &'a Result<PartitionRead, ErrorCode>)>,
    max_bytes: usize,
) -> Parts<FetchAllowance> {
    let mut left = FetchAllowance { max_bytes, at_least_one: true };
    seen.into_iter().map(|(part, found)| take_grant(&mut left, &part, found)).collect()
}

/// Takes one partition's share of what is `left` for the whole response.
fn take_grant(
    left: &mut FetchAllowance,
    part: &FetchPart,
    found: &Result<PartitionRead, ErrorCode>,
) -> FetchAllowance {
    let available = found.as_ref().map_or(0, |found| found.available);
    if available == 0 {
        return FetchAllowance::default();
    }
    let max_bytes = part.want.max_bytes.min(left.max_bytes);
    left.max_bytes -= available.min(max_bytes);
    FetchAllowance { max_bytes, at_least_one: std::mem::take(&mut left.at_least_one) }
}

/// The most bytes that a read within the per-partition limits in `grants` returns. The first batch
/// may exceed its limit, and is taken to have at most the default of `message.max.bytes`.
pub(super) fn granted_bytes<'a>(
    seen: impl IntoIterator<Item = (FetchPart, &'a Result<PartitionRead, ErrorCode>)>,
    grants: &[FetchAllowance],
) -> usize {
    let bytes = seen.into_iter().zip(grants).map(|((_, found), grant)| {
        let most = grant.max_bytes.max(if grant.at_least_one { PRESSED_BYTES } else { 0 });
        found.as_ref().map_or(0, |found| found.available.min(most))
    });
    bytes.sum()
}

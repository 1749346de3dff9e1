//! The part of a fetch that runs on the owner core: checking for records, and reading them.

use std::rc::Rc;

use engine::error::ReadError;
use engine::ids::LeaderEpoch;
use engine::partition::{Partition, ReadResult, ReadSpec, Readiness};
use futures_util::future::join_all;
use wire::error_code::ErrorCode;
use wire::plant::Plant;

use crate::api::ApiCore;
use crate::broker::leadership::{self, Access};
use crate::calls::Parts;
use crate::calls::fetch::{FetchCall, FetchPart, FetchStep, Fetched, Found, Grant, Source};
use crate::core::replica_throttle::Side;
use crate::core::{Core, Serve};
use crate::error_codes::Coded;

impl Serve<ApiCore> for FetchCall {
    fn serve(core: Rc<ApiCore>, call: Self) -> impl Future<Output = Fetched> + 'static {
        serve_call(core, call, |_, _| ())
    }
}

/// Serves a call within the leader's replication throttle. `checked` gets the results before any read.
pub(super) async fn serve_call(
    core: Rc<ApiCore>,
    call: FetchCall,
    checked: impl FnOnce(&FetchCall, &Fetched),
) -> Fetched {
    let replica = call.replica;
    let throttle = replica.and_then(|_| core.replica_throttle(Side::Leader));
    let Some((replica, throttle)) = replica.zip(throttle) else {
        return serve(&core, call, |_| false, checked).await;
    };
    let now = core.rt.now();
    let is_named = |part: &FetchPart| {
        let partition = core.partitions.open(part.key);
        // `leader.replication.throttled.replicas` lists the brokers that send, so look up this broker's
        // id, not the follower's. That is how `kafka-reassign-partitions --throttle` writes it.
        partition.is_ok_and(|it| throttle.names(&it.config(), part.key.partition, core.node.id))
    };
    let has_to_wait = !throttle.wait(now).is_zero();
    let waits = |part: &FetchPart| {
        has_to_wait && is_named(part) && !core.broker.isr.has_member(part.key, replica.id)
    };
    let parts = call.parts.clone();
    let found = serve(&core, call, waits, checked).await;
    let read = parts.iter().zip(&found).filter(|(part, _)| is_named(part));
    let bytes = read.map(|(_, found)| found.as_ref().map_or(0, |found| found.bytes)).sum();
    throttle.charge(now, bytes);
    found
}

/// Looks up the available records, and reads them too if `call.step` requires it. Partitions for
/// which `waits` is true are throttled and count as empty.
async fn serve(
    core: &Rc<ApiCore>,
    call: FetchCall,
    waits: impl Fn(&FetchPart) -> bool,
    checked: impl FnOnce(&FetchCall, &Fetched),
) -> Fetched {
    let look = |part: &FetchPart| {
        let mut found = locate_and_track_follower(core, part, &call)?;
        if waits(part) {
            found.available = 0;
        }
        Ok(found)
    };
    let mut found: Fetched = call.parts.iter().map(look).collect();
    checked(&call, &found);
    let grants = match &call.step {
        FetchStep::Look => return found,
        FetchStep::LookAndRead(limits) => {
            let seen = || call.parts.iter().copied().zip(&found);
            if !has_enough(seen(), limits.min_bytes) {
                return found;
            }
            grants(seen(), limits.max_bytes)
        }
        FetchStep::Read(grants) => grants.clone(),
    };
    // Cached records are read at once; the other reads wait for the disk concurrently.
    let mut late = Vec::new();
    for (slot, (part, grant)) in call.parts.iter().zip(grants).enumerate() {
        let ready = |found: &Found| found.is_readable() && found.available > 0;
        let ready = found[slot].as_ref().is_ok_and(ready);
        if !ready || !grant.is_some() {
            continue;
        }
        let Grant { max_bytes, at_least_one } = grant;
        let spec = ReadSpec { from: part.want.from, max_bytes, at_least_one, up_to: call.bound };
        let source = found[slot].as_ref().map_or(Source::Local, |found| found.source);
        match core.partitions.open(part.key) {
            Err(error) => found[slot] = Err(error.code()),
            Ok(partition) => match partition.read_now(spec) {
                Some(outcome) => found[slot] = read(core, outcome, source),
                None => late.push(async move { (slot, partition.read_ready(spec).await, source) }),
            },
        }
    }
    for (slot, outcome, source) in join_all(late).await {
        found[slot] = read(core, outcome, source);
    }
    found
}

/// Looks up the available records without any I/O. A follower's fetch also updates its position on
/// the leader, which may advance the high watermark.
pub(super) fn locate_and_track_follower(
    core: &ApiCore,
    part: &FetchPart,
    call: &FetchCall,
) -> Result<Found, ErrorCode> {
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
    let mut found = Found { offsets: Some(partition.offsets()), ..Found::default() };
    let last_epoch = Some(part.want.last_epoch).filter(|epoch| *epoch > LeaderEpoch::NONE);
    if last_epoch.is_some() || replica.is_some() {
        let diverging = partition.leaves(part.want.from, last_epoch);
        found.diverging = diverging.map_err(|error| error.code())?;
        if found.diverging.is_some() {
            return Ok(found);
        }
        if replica.is_some() && part.want.from < partition.local_start() {
            return Ok(Found { source: Source::Moved, ..found });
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
    if let Some(rack) = &call.rack {
        found.preferred_read_replica = core.broker.isr.preferred_read_replica(core, part, rack);
        if found.preferred_read_replica.is_some() {
            return Ok(found);
        }
    }
    match partition.available(part.want.from, call.bound) {
        Ok(available) => found.available = available,
        Err(ReadError::Remote(_)) => return locate_remote(core, &partition, part, call, found),
        Err(error) => return Err(error.code()),
    }
    Ok(found)
}

/// The leader epoch to validate: the one that the client sent. If a test has switched on the
/// deliberate bug `OldEpochsTaken`, returns no epoch, which skips the validation.
pub(super) fn compared(core: &Core, known: LeaderEpoch) -> LeaderEpoch {
    match core.rt.planted(Plant::OldEpochsTaken) {
        true => LeaderEpoch::NONE,
        false => known,
    }
}

fn read(
    core: &Core,
    outcome: Result<ReadResult, ReadError>,
    source: Source,
) -> Result<Found, ErrorCode> {
    match outcome {
        Ok(read) => Ok(Found {
            slices: read.slices,
            bytes: read.bytes,
            available: read.bytes,
            offsets: Some(read.offsets),
            aborted: read.aborted,
            diverging: None,
            preferred_read_replica: None,
            source,
        }),
        Err(error) => Err(failed(core, &error)),
    }
}

/// Completes the check of a partition whose fetch offset is only in the object store.
#[cold]
fn locate_remote(
    core: &Core,
    partition: &Partition,
    part: &FetchPart,
    call: &FetchCall,
    found: Found,
) -> Result<Found, ErrorCode> {
    let (from, max_bytes, up_to) = (part.want.from, part.want.max_bytes, call.bound);
    match partition.prepare_read(ReadSpec { from, max_bytes, at_least_one: true, up_to }) {
        // The reader may not see these records yet, and waits as it would for local ones.
        Ok(Readiness::Ready(0)) => Ok(found),
        Ok(Readiness::Ready(available)) => {
            Ok(Found { available, source: Source::Downloaded, ..found })
        }
        Ok(Readiness::Downloading(_)) => Ok(Found { source: Source::Downloading, ..found }),
        Err(error @ ReadError::Remote(_)) => {
            Ok(Found { source: Source::Failed(error.code()), ..found })
        }
        Err(error) => Err(failed(core, &error)),
    }
}

/// The code for a failed read. Logs the failures that an operator must know of; the engine has
/// logged those of the object store.
pub(super) fn failed(core: &Core, error: &ReadError) -> ErrorCode {
    if matches!(error, ReadError::Log(_))
        && let Some(suppressed) = core.log_limits.storage.pass(core.rt.now())
    {
        logging::error!(suppressed, "failed to read a partition's log for a fetch: {error}");
    }
    error.code()
}

/// Whether to respond at once: there are enough bytes, or a result that cannot wait.
pub(super) fn has_enough<'a>(
    seen: impl IntoIterator<Item = (FetchPart, &'a Result<Found, ErrorCode>)>,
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
    seen: impl IntoIterator<Item = (FetchPart, &'a Result<Found, ErrorCode>)>,
    max_bytes: usize,
) -> Parts<Grant> {
    let mut left = max_bytes;
    let mut first = true;
    let grants = seen.into_iter().map(|(part, found)| {
        let available = found.as_ref().map_or(0, |found| found.available);
        if available == 0 {
            return Grant::default();
        }
        let grant = Grant { max_bytes: part.want.max_bytes.min(left), at_least_one: first };
        left -= available.min(grant.max_bytes);
        first = false;
        grant
    });
    grants.collect()
}

/// The most bytes that a read within the per-partition limits in `grants` returns, not counting a
/// first batch that exceeds its limit.
pub(super) fn granted_bytes<'a>(
    seen: impl IntoIterator<Item = (FetchPart, &'a Result<Found, ErrorCode>)>,
    grants: &[Grant],
) -> usize {
    let bytes = seen.into_iter().zip(grants).map(|((_, found), grant)| {
        found.as_ref().map_or(0, |found| found.available.min(grant.max_bytes))
    });
    bytes.sum()
}

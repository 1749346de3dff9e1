//! The long poll: waits until the missing bytes have arrived.
//!
//! The missing bytes are divided evenly among the owner cores. Once they have arrived in total, at
//! least one core has seen its share and wakes the connection's core, which checks again. Until
//! then no message is sent and no task runs. While there is nothing to read at all, the connection's
//! watches do this waiting without a call.

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

use engine::ids::CoreId;
use engine::partition::{Partition, ReadBound, ReadSpec};
use engine::rt::{ComparisonReport, Instant};
use futures_util::StreamExt;
use futures_util::future::poll_immediate;
use futures_util::stream::FuturesUnordered;
use net_broker::broker::leadership::{self, Access};
use net_core::calls::Parts;
use net_core::calls::fetch::{FetchWait, PartitionRead, Source, WaitPart, end_of};
use net_core::conn::fetch_watches::FetchWatches;
use net_core::core::Serve;
use wire::error_code::ErrorCode;

use super::owner::compared;
use super::plan::Plan;
use super::wide::STEP_PARTITIONS;
use crate::{ApiCore, Cx};

impl Plan {
    /// Resolves when enough new records may have arrived, or the wait must end.
    pub(super) async fn wait(
        &self,
        cx: &Cx,
        found: &[Result<PartitionRead, ErrorCode>],
        watches: Option<&FetchWatches>,
        deadline: Instant,
    ) {
        if watches.is_none()
            && let Some(part) = self.only_idle_part(cx, found)
        {
            if cx.core.rt.is_simulated() {
                self.check_idle_part(cx, found, part);
            }
            let partition = served_as(&cx.core, &part, self.bound, self.from_followers);
            let Some(mut readable) = partition.map(|it| it.readable(part.end, self.bound)) else {
                return;
            };
            let mut timer = cx.core.rt.sleep_until(deadline);
            return poll_fn(|task| {
                let has_ended = Pin::new(&mut readable).poll(task).is_ready()
                    || self.has_woken(task)
                    || cx.is_hurried();
                if has_ended { Poll::Ready(()) } else { Pin::new(&mut timer).poll(task) }
            })
            .await;
        }
        // A watch ends with the first new byte, so it would wake a large `min_bytes` for every record.
        let watches = watches.filter(|_| found.iter().flatten().all(|found| found.available == 0));
        let is_watched = |core: CoreId| watches.is_some_and(|it| it.covers(core));
        let mut waits = match watches.is_some_and(FetchWatches::cover_all) {
            true => Parts::new(),
            false => self.waits(found, is_watched),
        };
        let own = waits.iter().position(|(core, _)| *core == cx.core.id());
        let own = own.map(|at| waits.remove(at).1);
        // Even an empty set allocates.
        let mut others: Option<FuturesUnordered<_>> = (!waits.is_empty())
            .then(|| waits.into_iter().map(|(core, wait)| cx.call(core, wait)).collect());
        let mut here = pin!(own.as_ref().map(|wait| await_records(&cx.core, wait)));
        let mut timer = pin!(cx.core.rt.sleep_until(deadline));
        poll_fn(|task| {
            // `is_hurried` needs no waker: whatever changes it wakes the connection's task.
            let has_ended = here.as_mut().as_pin_mut().is_some_and(|it| it.poll(task).is_ready())
                || others.as_mut().is_some_and(|it| it.poll_next_unpin(task).is_ready())
                || watches.is_some_and(|it| it.poll_ended(task).is_ready())
                || self.has_woken(task)
                || cx.is_hurried();
            if has_ended { Poll::Ready(()) } else { timer.as_mut().poll(task) }
        })
        .await;
    }

    #[inline]
    fn has_woken(&self, task: &Context<'_>) -> bool {
        self.woken.as_ref().is_some_and(|signal| signal.poll_raised(task).is_ready())
    }

    /// The only partition, if it is on this core and its first new record ends the wait. There are then no
    /// bytes to divide or to count.
    fn only_idle_part(
        &self,
        cx: &Cx,
        found: &[Result<PartitionRead, ErrorCode>],
    ) -> Option<WaitPart> {
        let ([slot], [Ok(found)]) = (self.slots.as_slice(), found) else { return None };
        let (core, part) = slot.place.as_ref().ok()?;
        let is_idle = found.source == Source::Local && found.available == 0;
        let takes_any = self.min_bytes <= 1 && part.want.max_bytes > 0;
        (*core == cx.core.id() && is_idle && takes_any).then(|| WaitPart {
            key: part.key,
            epoch: part.want.epoch,
            end: found.end(self.bound).max(part.want.from),
            is_downloading: false,
            room: part.want.max_bytes,
        })
    }

    /// Panics unless the general wait, too, would end with the first record of `part`.
    #[cold]
    fn check_idle_part(&self, cx: &Cx, found: &[Result<PartitionRead, ErrorCode>], part: WaitPart) {
        let (bound, from_followers) = (self.bound, self.from_followers);
        let wait = FetchWait { parts: Parts::from([part]), bound, from_followers, need: 1 };
        let expected = self.waits(found, |_| false);
        assert_eq!(expected[..], [(cx.core.id(), wait)], "the general wait differs for {cx:?}");
        assert!(takes_any(&part), "the general wait outlasts the first record for {cx:?}");
        cx.core.rt.report(|| ComparisonReport("only_idle_part"));
    }

    /// For each owner core without a watch, the partitions to wait for and its share of the missing bytes.
    fn waits(
        &self,
        found: &[Result<PartitionRead, ErrorCode>],
        is_watched: impl Fn(CoreId) -> bool,
    ) -> Parts<(CoreId, FetchWait)> {
        let (bound, from_followers) = (self.bound, self.from_followers);
        let mut have = 0;
        let mut cores: Parts<(CoreId, FetchWait)> = Parts::new();
        for (slot, core, requested) in self.parts().filter(|(_, core, _)| !is_watched(*core)) {
            let Ok(found) = &found[slot] else { continue };
            if matches!(found.source, Source::Failed(_)) {
                continue;
            }
            let seen = found.available.min(requested.want.max_bytes);
            have += seen;
            let is_downloading = found.source == Source::Downloading;
            let from = requested.want.from;
            let part = WaitPart {
                key: requested.key,
                epoch: requested.want.epoch,
                end: if is_downloading { from } else { found.end(self.bound).max(from) },
                is_downloading,
                // `room` is 0 for a partition that has reached its byte limit: it is then watched
                // only for state changes, not for new records.
                room: requested.want.max_bytes - seen,
            };
            match cores.iter_mut().find(|(known, _)| *known == core) {
                Some((_, wait)) => wait.parts.push(part),
                None => {
                    let mut parts = Parts::from([part]);
                    if self.slots.len() > 1 && self.is_all_on(core) {
                        parts.reserve_exact(self.slots.len() - 1);
                    }
                    cores.push((core, FetchWait { parts, bound, from_followers, need: 0 }));
                }
            }
        }
        let need = self.min_bytes.saturating_sub(have).div_ceil(cores.len().max(1)).max(1);
        for (_, wait) in &mut cores {
            wait.need = need;
        }
        cores
    }
}

impl Serve<ApiCore> for FetchWait {
    async fn serve(core: Rc<ApiCore>, call: Self) {
        await_records(&core, &call).await;
    }
}

/// Runs on the owner core: waits until its partitions have `need` more bytes, or one changes state.
async fn await_records(core: &ApiCore, wait: &FetchWait) {
    let left = Cell::new(wait.need);
    if let [only] = wait.parts.as_slice() {
        return await_partition(core, wait, only, &left).await;
    }
    if wait.need == 1
        && (2..=POLLED_MAX).contains(&wait.parts.len())
        && wait.parts.iter().all(takes_any)
    {
        return await_any_record(core, wait).await;
    }
    let mut waiting = FuturesUnordered::new();
    for some in wait.parts.chunks(STEP_PARTITIONS) {
        if !waiting.is_empty() {
            // The poll registers with the previous step's partitions.
            if poll_immediate(waiting.next()).await.is_some() {
                return;
            }
            core.rt.yield_now().await;
        }
        core.rt.visited(some.len());
        waiting.extend(some.iter().map(|part| await_partition(core, wait, part, &left)));
    }
    waiting.next().await;
}

/// Whether any new record of the partition counts towards the missing bytes.
fn takes_any(part: &WaitPart) -> bool {
    part.room > 0 && !part.is_downloading
}

/// Waits for any record or change of state, without an allocation and a waker for each partition.
async fn await_any_record(core: &ApiCore, wait: &FetchWait) {
    let mut waiting = Vec::with_capacity(wait.parts.len());
    for part in &wait.parts {
        let Some(partition) = served(core, wait, part) else { return };
        waiting.push(partition.readable(part.end, wait.bound));
    }
    poll_fn(|task| match waiting.iter_mut().any(|it| Pin::new(it).poll(task).is_ready()) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

/// Subtracts one partition's new bytes from `left`. Resolves when the whole wait must end.
async fn await_partition(core: &ApiCore, wait: &FetchWait, part: &WaitPart, left: &Cell<usize>) {
    let (mut from, mut grown, up_to) = (part.end, 0, wait.bound);
    let Some(mut partition) = served(core, wait, part) else { return };
    loop {
        let epoch = partition.leader_epoch();
        if part.is_downloading {
            let spec = ReadSpec { from, max_bytes: part.room, at_least_one: true, up_to };
            Box::pin(partition.downloaded(spec)).await;
        } else {
            partition.readable(from, up_to).await;
        }
        // Any record is enough, and so is a change of state, so there is nothing to count.
        if wait.need == 1 && part.room > 0 {
            return;
        }
        let Some(current) = served(core, wait, part) else { return };
        partition = current;
        // This also ends the wait for a download.
        let Ok(bytes) = partition.available_up_to(part.end, up_to, part.room) else { return };
        // Woken without new data: the partition's state has changed.
        if bytes == 0 || epoch != partition.leader_epoch() {
            return;
        }
        let counted = bytes.min(part.room);
        // `counted` is an estimate and may be lower than the previous one, so the subtraction saturates.
        left.set(left.get().saturating_sub(counted.saturating_sub(grown)));
        grown = counted.max(grown);
        // A partition that is moving to another core must not be held here.
        if left.get() == 0 || core.partitions.is_paused(part.key) {
            return;
        }
        if counted == part.room {
            break;
        }
        from = end_of(&partition.offsets(), up_to);
    }
    // Bytes beyond the partition's limit do not count towards `min_bytes`: only another partition or the
    // deadline ends the wait.
    drop(partition);
    pending().await
}

/// The partition, if this broker still serves it at the leader epoch that the client knows.
fn served(core: &ApiCore, wait: &FetchWait, part: &WaitPart) -> Option<Rc<Partition>> {
    served_as(core, part, wait.bound, wait.from_followers)
}

fn served_as(
    core: &ApiCore,
    part: &WaitPart,
    bound: ReadBound,
    from_followers: bool,
) -> Option<Rc<Partition>> {
    let access = Access {
        current_epoch: compared(core, part.epoch),
        from_followers,
        is_replica: bound == ReadBound::LogEnd,
        ..Access::LEADER
    };
    leadership::open(&core.broker, part.key, access).ok()
}

/// Up to so many partitions are all polled whenever the waiting task is, as for its other requests.
const POLLED_MAX: usize = 32;

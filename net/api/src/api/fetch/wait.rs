//! The long poll: waits until the missing bytes have arrived.
//!
//! The missing bytes are divided evenly among the owner cores. Once they have arrived in total, at
//! least one core has seen its share and wakes the connection's core, which checks again. Until
//! then no message is sent and no task runs. While there is nothing to read at all, the connection's
//! watches do this waiting without a call.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use engine::ids::{CoreId, LeaderEpoch, Offset};
use engine::partition::{Partition, ReadBound, ReadSpec};
use engine::rt::Instant;
use futures_util::StreamExt;
use futures_util::future::select;
use futures_util::stream::FuturesUnordered;
use wire::error_code::ErrorCode;

use super::owner::compared;
use super::plan::Plan;
use crate::api::ApiCore;
use crate::api::Cx;
use crate::broker::leadership::{self, Access};
use crate::calls::fetch::{FetchWait, Found, Source, WaitPart, end_of};
use crate::conn::fetch_watches::FetchWatches;
use crate::core::Serve;

impl Plan {
    /// Resolves when enough new records may have arrived, or the wait must end.
    pub(super) async fn wait(
        &self,
        cx: &Cx,
        found: &[Result<Found, ErrorCode>],
        watches: Option<&FetchWatches>,
        deadline: Instant,
    ) {
        // A watch ends with the first new byte, so it would wake a large `min_bytes` for every record.
        let watches = watches.filter(|_| found.iter().flatten().all(|found| found.available == 0));
        let is_watched = |core: CoreId| watches.is_some_and(|it| it.covers(core));
        let waits = self.waits(found, is_watched).into_iter();
        let mut waits: FuturesUnordered<_> =
            waits.map(|(core, wait)| cx.call(core, wait)).collect();
        // With no core to wait on, only the deadline or an early end of the long poll (`hurried`) ends
        // the wait.
        let news = poll_fn(|task| match waits.poll_next_unpin(task) {
            Poll::Ready(Some(_)) => Poll::Ready(()),
            _ => watches.map_or(Poll::Pending, |watches| watches.poll_ended(task)),
        });
        let over = select(Box::pin(cx.hurried()), cx.core.rt.sleep_until(deadline));
        select(news, over).await;
    }

    /// For each owner core without a watch, the partitions to wait for and its share of the missing bytes.
    fn waits(
        &self,
        found: &[Result<Found, ErrorCode>],
        is_watched: impl Fn(CoreId) -> bool,
    ) -> Vec<(CoreId, FetchWait)> {
        let mut have = 0;
        let mut cores: Vec<(CoreId, Vec<WaitPart>)> = Vec::new();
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
                Some((_, parts)) => parts.push(part),
                None => cores.push((core, vec![part])),
            }
        }
        let need = self.min_bytes.saturating_sub(have).div_ceil(cores.len().max(1)).max(1);
        let from_followers = self.from_followers;
        let wait =
            |(core, parts)| (core, FetchWait { parts, bound: self.bound, from_followers, need });
        cores.into_iter().map(wait).collect()
    }
}

/// Runs on the owner core: waits until its partitions have `need` more bytes, or one changes state.
impl Serve<ApiCore> for FetchWait {
    async fn serve(core: Rc<ApiCore>, call: Self) {
        let Self { parts, bound, from_followers, need } = call;
        let is_replica = bound == ReadBound::LogEnd;
        let access = Access { from_followers, is_replica, ..Access::LEADER };
        let mut waiting = FuturesUnordered::new();
        let mut grown = vec![0; parts.len()];
        for (slot, part) in parts.iter().enumerate() {
            let Some(partition) = served(&core, part, access) else { return };
            waiting.push(readable(slot, partition, part, part.end, bound));
        }
        let mut left = need;
        while let Some((slot, role)) = waiting.next().await {
            let part = &parts[slot];
            let Some(partition) = served(&core, part, access) else { return };
            let available = partition.available(part.end, bound);
            // This also ends the wait for a download.
            let Ok(bytes) = available else { return };
            // Woken without new data: the partition's state has changed.
            if bytes == 0 || role != partition.leader_epoch() {
                return;
            }
            let counted = bytes.min(part.room);
            // `counted` is an estimate and may be lower than the previous one, so the subtraction saturates.
            left = left.saturating_sub(counted.saturating_sub(grown[slot]));
            grown[slot] = grown[slot].max(counted);
            // A partition that is moving to another core must not be held here.
            if left == 0 || core.partitions.is_paused(part.key) {
                return;
            }
            // Bytes beyond the partition's limit do not count towards `min_bytes`.
            if counted < part.room {
                let end = end_of(&partition.offsets(), bound);
                waiting.push(readable(slot, partition, part, end, bound));
            }
        }
        // All partitions are at their limits and `min_bytes` is not reached: only the deadline ends
        // the wait.
        std::future::pending().await
    }
}

/// The partition, if this broker still serves it at the leader epoch that the client knows.
fn served(core: &ApiCore, part: &WaitPart, access: Access) -> Option<Rc<Partition>> {
    let current_epoch = compared(core, part.epoch);
    leadership::open(&core.broker, part.key, Access { current_epoch, ..access }).ok()
}

/// Waits until one partition is readable. Returns its slot and its leader epoch before the wait.
async fn readable(
    slot: usize,
    partition: Rc<Partition>,
    part: &WaitPart,
    from: Offset,
    bound: ReadBound,
) -> (usize, LeaderEpoch) {
    let epoch = partition.leader_epoch();
    if part.is_downloading {
        let spec = ReadSpec { from, max_bytes: part.room, at_least_one: true, up_to: bound };
        Box::pin(partition.downloaded(spec)).await;
    } else {
        partition.readable(from, bound).await;
    }
    (slot, epoch)
}

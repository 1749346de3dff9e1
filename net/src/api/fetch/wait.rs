//! The long poll: waits until the missing bytes have arrived.
//!
//! The missing bytes are divided evenly among the owner cores. Once they have arrived in total, at
//! least one core has seen its share and wakes the connection's core, which checks again. Until
//! then no message is sent and no task runs.

use std::rc::Rc;

use engine::ids::{CoreId, LeaderEpoch, Offset};
use engine::partition::{Partition, ReadBound};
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
use crate::calls::fetch::{FetchWait, Found, WaitPart};
use crate::core::Serve;

impl Plan {
    /// Resolves when enough new records may have arrived, or the wait must end.
    pub(super) async fn wait(
        &self,
        cx: &Cx,
        found: &[Result<Found, ErrorCode>],
        deadline: Instant,
    ) {
        let waits = self.waits(found).into_iter().map(|(core, wait)| cx.call(core, wait));
        let mut waits: FuturesUnordered<_> = waits.collect();
        let news = async {
            // With no core to wait on, only the deadline or an early end of the long poll
            // (`hurried`) ends the wait.
            if waits.next().await.is_none() {
                std::future::pending::<()>().await;
            }
        };
        let over = select(Box::pin(cx.hurried()), cx.core.rt.sleep_until(deadline));
        select(Box::pin(news), over).await;
    }

    /// For each owner core, the partitions to watch and its share of the missing bytes.
    fn waits(&self, found: &[Result<Found, ErrorCode>]) -> Vec<(CoreId, FetchWait)> {
        let mut have = 0;
        let mut cores: Vec<(CoreId, Vec<WaitPart>)> = Vec::new();
        for (slot, core, requested) in self.parts() {
            let Ok(found) = &found[slot] else { continue };
            let seen = found.available.min(requested.want.max_bytes);
            have += seen;
            let part = WaitPart {
                key: requested.key,
                epoch: requested.want.epoch,
                end: found.end(self.bound).max(requested.want.from),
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
            waiting.push(readable(slot, partition, part.end, bound));
        }
        let mut left = need;
        while let Some((slot, role)) = waiting.next().await {
            let part = &parts[slot];
            let Some(partition) = served(&core, part, access) else { return };
            let available = partition.available(part.end, bound);
            let Ok(bytes) = available else { return };
            // Woken without new data: the partition's state has changed.
            if bytes == 0 || role != partition.leader_epoch() {
                return;
            }
            let counted = bytes.min(part.room);
            // `counted` is an estimate and may be lower than the previous one, so the subtraction saturates.
            left = left.saturating_sub(counted.saturating_sub(grown[slot]));
            grown[slot] = grown[slot].max(counted);
            if left == 0 {
                return;
            }
            // Bytes beyond the partition's limit do not count towards `min_bytes`.
            if counted < part.room {
                let end = end(&partition, bound);
                waiting.push(readable(slot, partition, end, bound));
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
    from: Offset,
    bound: ReadBound,
) -> (usize, LeaderEpoch) {
    let epoch = partition.leader_epoch();
    partition.readable(from, bound).await;
    (slot, epoch)
}

fn end(partition: &Partition, bound: ReadBound) -> Offset {
    let offsets = partition.offsets();
    match bound {
        ReadBound::LogEnd => offsets.log_end,
        ReadBound::HighWatermark => offsets.high_watermark,
        ReadBound::LastStable => offsets.last_stable,
    }
}

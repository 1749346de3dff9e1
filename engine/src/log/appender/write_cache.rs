//! Decides when appends under `odradek.durability=write-cache` use the journal.
//!
//! They need only a write, not a sync. But one synced write to the journal is much cheaper than a write to
//! each of many files. So they use the journal too, unless the drive syncs slowly: avoiding that wait is the
//! purpose of the setting.

use std::cell::Cell;
use std::time::Duration;

use crate::rt::Instant;

/// Tracks whether one core's appends wait too long for a journal.
#[derive(Default)]
pub(in crate::log) struct CommitTimes {
    /// The number of slow commits in a row, and when the last one ended.
    slow: Cell<(u32, Instant)>,
    avoided_until: Cell<Instant>,
}

impl CommitTimes {
    /// Whether the journal is quick enough for appends that need no sync.
    pub(super) fn are_short(&self, now: Instant) -> bool {
        now >= self.avoided_until.get()
    }

    /// Records that an append from `began` is durable `now`.
    pub(super) fn note(&self, began: Instant, now: Instant) {
        let (count, last) = self.slow.get();
        if now.since(began) <= SLOW {
            self.slow.set((0, last));
        } else if began >= last {
            // Appends that waited at the same time count once, so that one stall changes nothing.
            self.slow.set(((count + 1) % SLOW_IN_A_ROW, now));
            if count + 1 == SLOW_IN_A_ROW {
                self.avoided_until.set(now + AVOIDED_FOR);
            }
        }
    }
}

/// With fewer active logs, each file's write covers enough appends, and saves writing them twice.
pub(super) const LOGS_MIN: usize = 4;
/// Drives with a protected cache sync in a fraction of this time, and most others take longer.
const SLOW: Duration = Duration::from_millis(2);
const SLOW_IN_A_ROW: u32 = 16;
/// After this time the journal is tried again. On a slow drive, that delays well under 1 % of the appends.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

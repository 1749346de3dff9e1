//! Recognises sequential readers by their offsets, since a fetch does not say who continues what.

use std::time::Duration;

use lean::SortedMap;
use smallvec::SmallVec;
use wire::primitives::Uuid;

use super::LogKey;
use super::layout::Place;
use crate::rt::Instant;

/// Where one reader is.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    /// The offset of the reader's last lookup. A share group often continues within what that returned.
    pub(super) from: i64,
    /// The offset after the last batch that the reader got.
    pub(super) next: i64,
    /// The segment of the two places.
    pub(super) segment: Uuid,
    /// Where to begin the search for `from`.
    pub(super) at_from: Option<Place>,
    /// Where to begin the search for `next`.
    pub(super) at_next: Option<Place>,
    /// The bytes that the reader got, halved every [`HALF_LIFE`].
    pub(super) recent_bytes: u64,
    halved: Instant,
    used: Instant,
}

#[derive(Default)]
pub(super) struct Cursors {
    of_logs: SortedMap<LogKey, SmallVec<Cursor, 1>>,
    /// The number of cursors in recent use, which share the memory.
    active: u64,
}

impl Cursors {
    /// The cursor of the reader at `from`, which is new if there is none.
    pub(super) fn at(&mut self, log: LogKey, from: i64, now: Instant) -> &mut Cursor {
        let cursors = self.of_logs.entry(log).or_default();
        let found = (cursors.iter().position(|it| it.next == from))
            .or_else(|| cursors.iter().position(|it| (it.from..it.next).contains(&from)));
        let at = found.unwrap_or_else(|| {
            let oldest = (0..cursors.len()).min_by_key(|at| cursors[*at].used);
            match oldest.filter(|_| cursors.len() >= PER_LOG_MAX) {
                Some(oldest) => drop(cursors.remove(oldest)),
                None => self.active += 1,
            }
            cursors.push(Cursor::new(from, now));
            cursors.len() - 1
        });
        let cursor = &mut cursors[at];
        if now.since(cursor.halved) >= HALF_LIFE {
            (cursor.recent_bytes, cursor.halved) = (cursor.recent_bytes / 2, now);
        }
        cursor.used = now;
        cursor
    }

    pub(super) fn active(&self) -> u64 {
        self.active.max(1)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.of_logs.is_empty()
    }

    /// Removes the cursors that were last used before `expired`, and counts those used since `idle`.
    pub(super) fn sweep(&mut self, expired: Instant, idle: Instant) {
        self.of_logs.retain(|_, cursors| {
            cursors.retain(|cursor| cursor.used >= expired);
            !cursors.is_empty()
        });
        self.active = self.of_logs.values().flatten().filter(|it| it.used >= idle).count() as u64;
    }
}

impl Cursor {
    fn new(from: i64, now: Instant) -> Self {
        Self {
            from,
            next: from,
            segment: Uuid::ZERO,
            at_from: None,
            at_next: None,
            recent_bytes: 0,
            halved: now,
            used: now,
        }
    }

    /// A place in `segment` at or before the batch that contains `from`, if one is known.
    pub(super) fn place(&self, segment: Uuid, from: i64) -> Option<Place> {
        let at_next = self.at_next.filter(|_| from >= self.next);
        at_next.or(self.at_from).filter(|_| self.segment == segment)
    }

    /// Notes that all batches before `place` end below `from`.
    pub(super) fn searched(&mut self, segment: Uuid, from: i64, place: Place) {
        if self.segment != segment || from >= self.next {
            self.at_next = None;
        }
        (self.segment, self.from, self.at_from) = (segment, from, Some(place));
    }
}

/// The readers of one partition that get read-ahead at the same time.
const PER_LOG_MAX: usize = 32;
const HALF_LIFE: Duration = Duration::from_secs(4);

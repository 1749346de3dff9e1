//! Paces the partitions that are catching up, so that they do not delay producers on the same disk. This
//! module does no I/O.
//!
//! While clients use a drive, the lagging partitions of all cores fetch in small pieces and take turns on it
//! (see [`Drive`]). A turn lasts as long as the previous piece took from request to sync.
//!
//! A throttled partition also waits until the rate has allowed its last piece. So the partitions fetch one
//! after another, and leave the throttle's burst to those that must not wait.

use std::sync::Arc;
use std::time::Duration;

use engine::ids::Offset;
use engine::log::{Drive, Work};
use engine::rt::Instant;

/// Progress of a partition that catches up outside the ISR.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    /// The leader's high watermark in the last response that had records.
    high_watermark: Option<Offset>,
    /// How many more records to copy without pacing. Each newly produced record adds two, and each copied
    /// record subtracts one.
    debt: i64,
    /// Whether the partition is paced, which means that it waits for its turn to fetch.
    can_wait: bool,
    /// When the last fetch was sent; cleared once the next fetch is scheduled.
    requested_at: Option<Instant>,
    turn_at: Instant,
    /// The earliest time of the next fetch, even without clients. A `debt` overrides it.
    not_before: Option<Instant>,
}

impl Backlog {
    pub(super) const NEW: Self = Self {
        high_watermark: None,
        debt: 0,
        can_wait: false,
        requested_at: None,
        turn_at: Instant::ZERO,
        not_before: None,
    };

    /// When the partition may fetch again after its last fetch is synced, and how many bytes. `None` if it is
    /// not paced. Calling this again books no other turn.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        drive: impl FnOnce() -> Arc<Drive>,
    ) -> Option<(Instant, i32)> {
        let not_before = self.not_before.filter(|_| self.debt == 0);
        let drive = (self.can_wait || not_before.is_some()).then(drive)?;
        let clients_until = drive.clients_until();
        if now >= clients_until {
            return not_before.map(|at| (at, i32::MAX));
        }
        if !self.can_wait {
            return not_before.map(|at| (at, PIECE_BYTES));
        }
        if let Some(requested_at) = self.requested_at.take() {
            self.turn_at = drive.book_turn(Work::CatchUp, now, now.since(requested_at));
        }
        // The wait ends early if the clients become inactive.
        let turn_at = self.turn_at.min(clients_until);
        Some((turn_at.max(not_before.unwrap_or(turn_at)), PIECE_BYTES))
    }

    /// Schedules the first fetch of a new replica, so that moves which start together do not fetch together.
    /// `cost` is the time that the throttle needs for a piece.
    pub(super) fn book_first_turn(&mut self, now: Instant, drive: &Drive, cost: Duration) {
        let length = if now < drive.clients_until() { FIRST_TURN } else { cost };
        let book = |length| drive.book_turn(Work::CatchUp, now, length);
        if !length.is_zero() && book(Duration::ZERO) < now + FIRST_WAIT_MAX {
            self.not_before = Some(book(length));
        }
    }

    /// Records that a piece has put the throttle `ahead` of its rate. The wait counts from the request, so
    /// that a long round trip does not lower the rate.
    pub(super) fn charged(&mut self, sent_at: Instant, ahead: Duration) {
        self.not_before = Some(sent_at + ahead);
    }

    /// Records that the offsets `from..to` were copied.
    ///
    /// The partition is paced only while it copies at least twice as fast as producers write; otherwise it
    /// might never catch up. It is not paced near the high watermark either, which it must reach to join the
    /// ISR.
    pub(super) fn copied(&mut self, requested_at: Instant, from: Offset, to: Offset, high: Offset) {
        let copied = to.0.saturating_sub(from.0);
        if copied <= 0 {
            return;
        }
        let produced = self.high_watermark.replace(high).map_or(0, |before| high.0 - before.0);
        self.debt =
            self.debt.saturating_add(produced.saturating_mul(2)).saturating_sub(copied).max(0);
        self.can_wait = self.debt == 0 && (high.0 - to.0) / LAST_PIECES > copied;
        self.requested_at = Some(requested_at);
        // This piece has used the time that was set before its request.
        self.not_before = self.not_before.filter(|at| *at > requested_at);
    }
}

/// The size of one paced fetch. An SSD writes this much in about a millisecond.
pub(super) const PIECE_BYTES: i32 = 512 << 10;
/// The turn of a first piece beside clients. It is long, because the leader reads four more pieces ahead.
const FIRST_TURN: Duration = Duration::from_millis(20);
/// Enough for the 16 copies that a plan starts on a broker. Thousands of new replicas may all be empty, and
/// must not take a turn each.
const FIRST_WAIT_MAX: Duration = Duration::from_millis(500);
/// Pacing stops when the partition is within this many fetches of the high watermark.
const LAST_PIECES: i64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    /// A partition that fetched at 10 ms, and got 100 of `high` records.
    fn behind(high: i64) -> Backlog {
        let mut backlog = Backlog::NEW;
        backlog.copied(at(10), Offset(0), Offset(100), Offset(high));
        backlog
    }

    fn with_clients() -> Arc<Drive> {
        let drive = Arc::<Drive>::default();
        drive.note_clients(at(0));
        drive
    }

    fn turn(drive: &Arc<Drive>, now: Instant, backlog: &mut Backlog) -> Option<(Instant, i32)> {
        backlog.turn(now, || Arc::clone(drive))
    }

    #[test]
    fn a_turn_is_as_long_as_the_piece_before_took() {
        let (drive, mut backlogs) = (with_clients(), [behind(9_000); 3]);
        for _ in 0..2 {
            let turns = backlogs.each_mut().map(|backlog| turn(&drive, at(13), backlog));
            assert_eq!(turns, [13, 16, 19].map(|ms| Some((at(ms), PIECE_BYTES))));
        }
        let turns = [behind(9_000); 2].map(|mut backlog| turn(&drive, at(510), &mut backlog));
        assert_eq!(turns, [510, 530].map(|ms| Some((at(ms), PIECE_BYTES))), "after a stall");
    }

    #[test]
    fn without_clients_nobody_waits() {
        assert_eq!(turn(&Arc::default(), at(13), &mut behind(9_000)), None);
        assert_eq!(turn(&with_clients(), at(1_000), &mut behind(9_000)), None);
    }

    #[test]
    fn a_partition_does_not_wait_near_its_end_or_behind_fast_producers() {
        let drive = with_clients();
        assert_eq!(turn(&drive, at(13), &mut behind(500)), None);
        let mut backlog = behind(9_000);
        // Producers wrote 500 records while the partition waited for its turn.
        for piece in 1..=10 {
            let (from, to) = (Offset(piece * 100), Offset(piece * 100 + 100));
            backlog.copied(at(13), from, to, Offset(9_500));
            assert_eq!(turn(&drive, at(14), &mut backlog).is_some(), piece == 10, "piece {piece}");
        }
    }

    #[test]
    fn throttled_pieces_are_small_only_beside_clients() {
        for mut backlog in [behind(200), behind(9_000)] {
            backlog.charged(at(10), Duration::from_millis(30));
            assert_eq!(turn(&Arc::default(), at(13), &mut backlog), Some((at(40), i32::MAX)));
            assert_eq!(turn(&with_clients(), at(13), &mut backlog), Some((at(40), PIECE_BYTES)));
        }
    }

    #[test]
    fn new_replicas_start_one_after_another_for_a_limited_time() {
        let starts = |drive: Arc<Drive>, cost_ms| {
            let turns = [Backlog::NEW; 100].map(|mut backlog| {
                backlog.book_first_turn(at(10), &drive, Duration::from_millis(cost_ms));
                turn(&drive, at(10), &mut backlog)
            });
            (turns[2], turns.iter().flatten().count())
        };
        assert_eq!(starts(with_clients(), 0), (Some((at(50), PIECE_BYTES)), 25));
        assert_eq!(starts(Arc::default(), 10), (Some((at(30), i32::MAX)), 50));
        assert_eq!(starts(Arc::default(), 0), (None, 0), "idle and not throttled");
    }

    #[test]
    fn turns_end_with_the_clients() {
        let drive = with_clients();
        let turns = [behind(9_000); 200].map(|mut backlog| turn(&drive, at(30), &mut backlog));
        assert_eq!(turns[199], Some((at(1_000), PIECE_BYTES)));
        drive.note_clients(at(2_000));
        assert_eq!(turn(&drive, at(2_000), &mut behind(9_000)), Some((at(2_000), PIECE_BYTES)));
    }
}

//! Paces the partitions that are catching up, so that they do not delay producers on the same disk. This
//! module does no I/O.
//!
//! A sync waits for all writes that the disk has queued. So while a core serves `acks=all`, lagging
//! partitions fetch in small pieces and take turns, about one piece at a time. A turn lasts as long as the
//! previous piece took from request to sync, so no rate has to be configured for the disk or the network.

use std::cell::Cell;
use std::time::Duration;

use engine::ids::Offset;
use engine::rt::Instant;

/// The schedule by which one core's lagging partitions take turns to fetch.
#[derive(Debug)]
pub struct Pace {
    /// Producers count as active until this time.
    clients_until: Cell<Instant>,
    /// When the last scheduled turn to fetch ends.
    free_at: Cell<Instant>,
}

impl Default for Pace {
    fn default() -> Self {
        Self { clients_until: Cell::new(Instant::ZERO), free_at: Cell::new(Instant::ZERO) }
    }
}

impl Pace {
    /// Notes that this core has written records whose acknowledgement may wait for its disk.
    pub fn note_clients(&self, now: Instant) {
        if now >= self.clients_until.replace(now + CLIENTS_FOR) {
            // Reset the schedule: turns that were assigned while no producer was active were not enforced.
            self.free_at.set(now);
        }
    }

    /// When a partition may fetch again after its last fetch is synced, and how many bytes. `None` if it is
    /// not paced. Calling this again returns the same time.
    pub(super) fn turn(&self, now: Instant, backlog: &mut Backlog) -> Option<(Instant, i32)> {
        if !backlog.can_wait || now >= self.clients_until.get() {
            return None;
        }
        if let Some(asked_at) = backlog.asked_at.take() {
            backlog.turn_at = now.max(self.free_at.get());
            self.free_at.set(backlog.turn_at + now.since(asked_at).min(TURN_MAX));
        }
        // The wait ends early if producers become inactive.
        Some((backlog.turn_at.min(self.clients_until.get()), PIECE_BYTES))
    }
}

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
    asked_at: Option<Instant>,
    turn_at: Instant,
}

impl Backlog {
    pub(super) const NEW: Self = Self {
        high_watermark: None,
        debt: 0,
        can_wait: false,
        asked_at: None,
        turn_at: Instant::ZERO,
    };

    /// Records that the offsets `from..to` were copied.
    ///
    /// The partition is paced only while it copies at least twice as fast as producers write; otherwise it
    /// might never catch up. It is not paced near the high watermark either, which it must reach to join the
    /// ISR.
    pub(super) fn copied(&mut self, asked_at: Instant, from: Offset, to: Offset, high: Offset) {
        let copied = to.0.saturating_sub(from.0);
        if copied <= 0 {
            return;
        }
        let produced = self.high_watermark.replace(high).map_or(0, |before| high.0 - before.0);
        self.debt =
            self.debt.saturating_add(produced.saturating_mul(2)).saturating_sub(copied).max(0);
        self.can_wait = self.debt == 0 && (high.0 - to.0) / LAST_PIECES > copied;
        self.asked_at = Some(asked_at);
    }
}

/// The size of one paced fetch. An SSD writes this much in about a millisecond.
const PIECE_BYTES: i32 = 512 << 10;
/// The longest pause that one paced fetch can cause. A slower fetch was delayed by a distant leader or a
/// stalled disk, which is no reason to leave the disk idle.
const TURN_MAX: Duration = Duration::from_millis(20);
/// Pacing stops when the partition is within this many fetches of the high watermark.
const LAST_PIECES: i64 = 4;
const CLIENTS_FOR: Duration = Duration::from_secs(1);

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

    fn with_clients() -> Pace {
        let pace = Pace::default();
        pace.note_clients(at(0));
        pace
    }

    #[test]
    fn a_turn_is_as_long_as_the_piece_before_took() {
        let (pace, mut backlogs) = (with_clients(), [behind(9_000); 3]);
        for _ in 0..2 {
            let turns = backlogs.each_mut().map(|backlog| pace.turn(at(13), backlog));
            assert_eq!(turns, [13, 16, 19].map(|ms| Some((at(ms), PIECE_BYTES))));
        }
        let turns = [behind(9_000); 2].map(|mut backlog| pace.turn(at(510), &mut backlog));
        assert_eq!(turns, [510, 530].map(|ms| Some((at(ms), PIECE_BYTES))), "after a stall");
    }

    #[test]
    fn without_clients_nobody_waits() {
        assert_eq!(Pace::default().turn(at(13), &mut behind(9_000)), None);
        assert_eq!(with_clients().turn(at(1_000), &mut behind(9_000)), None);
    }

    #[test]
    fn a_partition_does_not_wait_near_its_end_or_behind_fast_producers() {
        let pace = with_clients();
        assert_eq!(pace.turn(at(13), &mut behind(500)), None);
        let mut backlog = behind(9_000);
        // Producers wrote 500 records while the partition waited for its turn.
        for piece in 1..=10 {
            let (from, to) = (Offset(piece * 100), Offset(piece * 100 + 100));
            backlog.copied(at(13), from, to, Offset(9_500));
            assert_eq!(pace.turn(at(14), &mut backlog).is_some(), piece == 10, "piece {piece}");
        }
    }

    #[test]
    fn turns_end_with_the_clients() {
        let pace = with_clients();
        let turns = [behind(9_000); 200].map(|mut backlog| pace.turn(at(30), &mut backlog));
        assert_eq!(turns[199], Some((at(1_000), PIECE_BYTES)));
        pace.note_clients(at(2_000));
        assert_eq!(pace.turn(at(2_000), &mut behind(9_000)), Some((at(2_000), PIECE_BYTES)));
    }
}

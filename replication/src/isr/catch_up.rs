//! Decides whether a follower that lags behind in a compacted log may continue its own log.
//!
//! Compaction removes a tombstone or a marker after `delete.retention.ms`, whether or not every replica has it. A
//! follower that has the deleted or aborted record, and never gets what follows, would serve that record for ever.
//! So a follower may continue only if one of these holds:
//! - Nothing was removed from its log end offset on.
//! - It has copied all its records from this leader, which has removed nothing since the copy began.
//!
//! Otherwise it must copy the log again. For that to end, the leader removes nothing that a follower still needs
//! while the follower advances. A follower that is away or stands still holds nothing back.
//!
//! The leader keeps this in memory, for its epoch. It needs no field that Apache Kafka's followers do not send.

use std::time::Duration;

use engine::ids::{BrokerId, Offset};
use engine::rt::Instant;
use lean::SortedMap;

use super::FollowerFetch;
use crate::fetcher::Membership;

/// The followers outside the ISR that fetch from one compacted log.
#[derive(Clone, Debug, Default)]
pub struct CatchUps {
    followers: SortedMap<BrokerId, CatchUp>,
}

#[derive(Clone, Copy, Debug)]
struct CatchUp {
    /// After a restart, a follower may have another disk.
    broker_epoch: i64,
    read: Offset,
    /// When `read` last changed.
    advanced: Instant,
    /// The leader's [`CompactedLog::last_removal`] when the follower's log was last empty.
    copy_of: Option<Instant>,
    /// Whether the follower was told to copy again, and has not begun yet.
    is_told: bool,
}

/// The leader's log.
#[derive(Clone, Copy, Debug)]
pub struct CompactedLog {
    pub high_watermark: Offset,
    /// Tombstones and markers below this offset may have been removed.
    pub removed_below: Offset,
    /// When that last happened.
    pub last_removal: Instant,
    /// Whether the log needs a repair. The follower may then have the only intact copy of some records.
    pub is_damaged: bool,
}

/// The leader's response to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The follower gets records.
    Continue,
    /// The follower must copy the log again, but may not give up its own log yet. It gets an error.
    Wait,
    /// The follower must copy the log again. `is_new` is false if it was told so before.
    CopyAgain { is_new: bool },
}

impl CatchUps {
    /// Decides on a fetch from below the high watermark or [`CompactedLog::removed_below`].
    pub fn admit(
        &mut self,
        now: Instant,
        fetch: &FollowerFetch,
        membership: Membership,
        log: &CompactedLog,
    ) -> Admission {
        let is_empty = fetch.read <= fetch.log_start.max(Offset::ZERO);
        let lacks_nothing = is_empty
            || fetch.read >= log.removed_below
            // An election may count on such a replica, and it has all that was committed.
            || membership != Membership::Neither && fetch.read >= log.high_watermark;
        if membership == Membership::Isr {
            // If the follower has lost records, it leaves the ISR after `replica.lag.time.max.ms`.
            return if lacks_nothing { Admission::Continue } else { Admission::Wait };
        }
        let (broker_epoch, read) = (fetch.broker_epoch, fetch.read);
        let new = CatchUp { broker_epoch, read, advanced: now, copy_of: None, is_told: false };
        let known = self.followers.entry(fetch.replica).or_insert(new);
        if known.broker_epoch != broker_epoch {
            *known = new;
        } else if known.read != read {
            (known.read, known.advanced) = (read, now);
        }
        if is_empty {
            (known.copy_of, known.is_told) = (Some(log.last_removal), false);
        }
        if lacks_nothing || known.copy_of == Some(log.last_removal) {
            Admission::Continue
        } else if log.is_damaged {
            Admission::Wait
        } else {
            Admission::CopyAgain { is_new: !std::mem::replace(&mut known.is_told, true) }
        }
    }

    /// The offset from which compaction must keep tombstones and markers, for the followers that are `active`.
    #[must_use]
    pub fn kept_from(
        &self,
        now: Instant,
        removed_below: Offset,
        active: &dyn Fn(BrokerId) -> bool,
    ) -> Option<Offset> {
        let advancing = (self.followers.iter())
            .filter(|(id, it)| active(**id) && now.since(it.advanced) <= STANDSTILL_MAX);
        // Any removal, even below its offset, would make a follower that relies on `copy_of` start over.
        advancing.map(|(_, it)| if it.read < removed_below { Offset::ZERO } else { it.read }).min()
    }

    /// Forgets the followers that have joined the ISR, or are no replicas any more.
    pub(super) fn retain(&mut self, catches_up: impl Fn(BrokerId) -> bool) {
        self.followers.retain(|id, _| catches_up(*id));
    }
}

/// How long a follower that does not advance holds removals back. A throttle that many partitions share can leave
/// one of them without records for minutes.
const STANDSTILL_MAX: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use super::Admission::{Continue, CopyAgain, Wait};
    use super::*;

    const NOW: Instant = Instant::from_nanos(1_000);
    const LOG: CompactedLog = CompactedLog {
        high_watermark: Offset(100),
        removed_below: Offset(50),
        last_removal: Instant::ZERO,
        is_damaged: false,
    };

    fn fetch(read: i64) -> FollowerFetch {
        let (read, log_start) = (Offset(read), Offset(5));
        FollowerFetch { replica: BrokerId(2), broker_epoch: 7, read, synced: None, log_start }
    }

    fn admit(all: &mut CatchUps, read: i64, log: &CompactedLog) -> Admission {
        all.admit(NOW, &fetch(read), Membership::Neither, log)
    }

    #[test]
    fn a_follower_below_a_removal_continues_only_a_copy_of_the_same_log() {
        let all = &mut CatchUps::default();
        let (first, again) = (CopyAgain { is_new: true }, CopyAgain { is_new: false });
        let found = [50, 49, 49, 5, 20].map(|read| admit(all, read, &LOG));
        assert_eq!(found, [Continue, first, again, Continue, Continue]);
        let restarted = FollowerFetch { broker_epoch: 8, ..fetch(30) };
        assert_eq!(all.clone().admit(NOW, &restarted, Membership::Neither, &LOG), first);
        assert_eq!(admit(all, 30, &CompactedLog { last_removal: NOW, ..LOG }), first);
    }

    #[test]
    fn no_log_is_given_up_that_an_election_or_a_repair_may_need() {
        let all = &mut CatchUps::default();
        assert_eq!(all.admit(NOW, &fetch(20), Membership::Isr, &LOG), Wait);
        assert_eq!(admit(all, 20, &CompactedLog { is_damaged: true, ..LOG }), Wait);
        let early = CompactedLog { high_watermark: Offset(20), ..LOG };
        for membership in [Membership::Isr, Membership::Elr] {
            assert_eq!(all.admit(NOW, &fetch(20), membership, &early), Continue);
        }
        assert_eq!(admit(all, 20, &early), CopyAgain { is_new: true });
    }

    #[test]
    fn only_a_follower_that_advances_holds_removals_back() {
        let all = &mut CatchUps::default();
        let kept = |all: &CatchUps, now, active| all.kept_from(now, LOG.removed_below, &|_| active);
        assert_eq!(kept(all, NOW, true), None);
        admit(all, 5, &LOG);
        assert_eq!(kept(all, NOW, true), Some(Offset(0)));
        admit(all, 60, &LOG);
        assert_eq!([kept(all, NOW, true), kept(all, NOW, false)], [Some(Offset(60)), None]);
        let later = NOW + 2 * STANDSTILL_MAX;
        all.admit(later, &fetch(60), Membership::Neither, &LOG);
        assert_eq!(kept(all, later, true), None);
    }
}

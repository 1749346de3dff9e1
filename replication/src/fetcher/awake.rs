//! The partitions that the next request has to visit. The others *rest*: their logs are synced and have not
//! changed since the last request, so a round of replication costs nothing for them.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::rt::Instant;

use super::session::Position;
use crate::cores::PartitionKey;

/// The partitions that do not rest, and those that were unfollowed since the last request.
#[derive(Debug, Default)]
pub(super) struct Awake {
    pub(super) visits: BTreeMap<PartitionKey, Visit>,
    /// The logs' [count of changes](super::Logs::changes) when all partitions were last woken, and that time.
    all_woken: Option<(u64, Instant)>,
}

/// What the last visit of a partition has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visit {
    /// The next request leaves the partition out.
    LeftOut,
    /// The partition is no longer followed.
    Gone,
    /// The next request has this position, which may soon change.
    Fetch(Position),
    /// The same, but the position stays until a response or a change of the log.
    Rest(Position),
}

impl Visit {
    pub(super) fn position(self) -> Option<Position> {
        match self {
            Self::Fetch(position) | Self::Rest(position) => Some(position),
            Self::LeftOut | Self::Gone => None,
        }
    }
}

impl Awake {
    pub(super) fn wake(&mut self, key: PartitionKey) {
        self.visits.insert(key, Visit::LeftOut);
    }

    /// Makes the next request visit all partitions.
    pub(super) fn distrust(&mut self) {
        self.all_woken = None;
    }

    /// Wakes the `followed` partitions if one of them may have changed without an event of the fetcher.
    pub(super) fn check(
        &mut self,
        now: Instant,
        changes: u64,
        followed: impl Iterator<Item = PartitionKey>,
    ) {
        let is_current = |(seen, at): (u64, Instant)| seen == changes && now.since(at) < REST_MAX;
        if !self.all_woken.is_some_and(is_current) {
            self.all_woken = Some((changes, now));
            followed.for_each(|key| self.wake(key));
        }
    }

    /// Called when a request has been sent with the results of the visits.
    pub(super) fn rest(&mut self) {
        self.visits.retain(|_, visit| matches!(visit, Visit::LeftOut | Visit::Fetch(_)));
    }
}

/// Bounds the harm of a change that a log fails to count.
const REST_MAX: Duration = Duration::from_secs(5);

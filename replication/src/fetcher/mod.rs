//! The replica fetcher: which partitions a follower fetches from one leader, from where, and when.
//!
//! A state machine without I/O. The shell (the code in `net/broker` that does the I/O) reports what has happened,
//! and asks what to do next:
//!
//! ```text
//!  roles, connection, responses, syncs, timer ──▶ Fetcher::handle ────▶ Effects: apply, close, retry, warn
//!  the logs' offsets, throttle and pace ────────▶ Fetcher::next_step ─▶ Step: send, wait, reset, disconnect
//! ```
//!
//! `L` is the caller's handle of a log. The fetcher only stores it, compares it and returns it.
//!
//! A request has only followed partitions, in their leader epochs. It fetches beyond a log's synced offset
//! only if it can report that offset too. `invariants` checks each request.
//!
//! A fetch session sends an idle partition's state only once. If the follower could not use that response, it
//! takes the partition out of the session and adds it again, which makes any leader repeat the response.

mod awake;
mod compare;
mod connection;
mod invariants;
mod pace;
mod plan;
mod recopy;
mod session;
#[cfg(test)]
mod tests;
mod truncations;

use std::collections::BTreeMap;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::rt::Instant;

use self::awake::Awake;
pub use self::compare::{Comparison, LeaderContent, LocalLogEnd};
use self::connection::Connection;
pub use self::connection::{
    ClosingSession, CompletedFetch, FETCHES_IN_FLIGHT_MAX, InFlightFetch, RESPONSE_TIMEOUT,
};
use self::pace::Backlog;
pub use self::plan::{LogState, Logs, Step, SyncId, SyncWait};
pub use self::recopy::{Continuation, LocalLogState, Membership, RecopyDecision, find_gap};
pub use self::session::{Position, Positions, Session, SessionRequest};
pub use self::truncations::{RepeatedTruncation, Truncations};
use crate::backoff::Backoff;
use crate::cores::PartitionKey;
use crate::streak::FailureStreak;

/// The settings that are fixed for the life of a fetcher.
#[derive(Clone, Copy, Debug)]
pub struct FetcherSettings {
    /// Whether this fetcher's partitions have this broker in their ISR.
    pub is_in_sync: bool,
    /// `replica.fetch.max.bytes`
    pub partition_bytes_max: i32,
    /// `replica.fetch.wait.max.ms`
    pub wait_ms_max: i32,
    /// `replica.fetch.backoff.ms`
    pub backoff_max: Duration,
}

impl FetcherSettings {
    fn backoff(self) -> Backoff {
        Backoff::new(PAUSE_MIN, self.backoff_max.max(PAUSE_MIN))
    }
}

/// An input of the fetcher state machine.
#[derive(Debug)]
pub enum Event<L> {
    /// The metadata makes this broker a follower of the leader, perhaps in the same epoch as before.
    Follow { key: PartitionKey, epoch: LeaderEpoch, log: L },
    /// The partition is not fetched from this leader any more.
    Unfollow(PartitionKey),
    /// A connection to the leader is open.
    Connected,
    /// The caller has stopped using the connection, after [`Step::Disconnect`].
    Disconnected,
    /// The connection has failed, or could not be opened. `began` is when the attempt to connect started.
    ConnectionFailed { began: Instant },
    /// The oldest request in flight has its response. `session` is none if the leader rejects the session.
    Responded { session: Option<i32>, supports_synced_offset: bool },
    /// A partition's records have put the follower throttle so far `ahead` of its rate. Precedes `Applied`.
    Charged { key: PartitionKey, sent_at: Instant, ahead: Duration },
    /// The caller has applied one partition's part of the response to a request that was sent at `sent_at`.
    Applied { key: PartitionKey, outcome: FetchOutcome, sent_at: Instant },
    /// The caller has applied a whole response, which had so many bytes of records.
    Appended { bytes: usize },
    /// A [`SyncWait`] has ended.
    Synced(SyncId),
    /// The fetcher's task was woken by a finished sync, or by [`Effects::wake`].
    Woken,
    /// The time of [`Step::Wait`] has come.
    TimerFired,
}

/// The outcome of a Fetch response for one partition. Only `Done` and `Behind` mean that all of it was used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// The partition can be fetched again once it is synced.
    Done,
    /// The log grew from `from` to `to`, and still ends below the leader's high watermark.
    Behind { from: Offset, to: Offset, high_watermark: Offset },
    /// The log diverged from the leader's, and was truncated to this offset.
    Truncated(Offset),
    /// Nothing has failed, but a part of the response was not used, because the log has changed since the request.
    Ignored,
    /// This log's end offset is out of the leader's range.
    OutOfRange,
    /// The fetch failed, and is retried after a backoff.
    Failed,
    /// As `Failed`, because the leader's metadata is older or newer than this broker's. That is usual for
    /// a moment after each change.
    MetadataDiffers,
}

/// The actions that the caller must perform at once.
#[derive(Debug, Default)]
pub struct Effects {
    /// The set of partitions has changed: wake the fetcher's task.
    pub wake: bool,
    /// The request whose response the caller must now apply to the logs.
    pub apply: Option<CompletedFetch>,
    /// Close this fetch session at the leader.
    pub close: Option<Box<ClosingSession>>,
    /// Connect again after this time, or when the set of partitions changes.
    pub reconnect_after: Option<Duration>,
    /// The leader has not responded in time: fail the connection.
    pub timed_out: bool,
    /// The failure has repeated often enough to be logged.
    pub warn: bool,
}

/// The state machine.
#[derive(Debug)]
pub struct Fetcher<L> {
    settings: FetcherSettings,
    partitions: BTreeMap<PartitionKey, Followed<L>>,
    awake: Awake,
    /// How many partitions were ever added.
    added: u64,
    /// Failed connections since the last response.
    failures: FailureStreak,
    /// The earliest time at which a partition delayed by an error, a throttle or pacing may be
    /// fetched again.
    resumes_at: Option<Instant>,
    /// A partition was added since the last request.
    has_gained: bool,
    /// The state of the connection to the leader; the default value while there is none.
    connection: Connection,
    /// The pause after the next failed connection.
    backoff: Backoff,
}

/// The fetch state of one partition.
#[derive(Debug)]
struct Followed<L> {
    log: L,
    epoch: LeaderEpoch,
    /// Distinguishes this entry from earlier ones of the partition, whose syncs may still end.
    generation: u64,
    /// After an error, the partition is not fetched until this time.
    resume_at: Instant,
    backoff: Backoff,
    /// The leader responded with `OFFSET_OUT_OF_RANGE` for this log's end offset.
    is_out_of_range: bool,
    /// Fetches in a row that failed because the metadata differs.
    failures: FailureStreak,
    /// The log ends below the leader's high watermark. The follower then syncs each response before it
    /// fetches more: otherwise the backlog would fill the disk's queue and the core's write buffers, and
    /// delay the partitions that are in sync. Outside the ISR it is assumed until the first response.
    is_behind: bool,
    /// The partition is outside the ISR, and its first fetch is not scheduled yet.
    may_be_new: bool,
    backlog: Backlog,
    truncations: Truncations,
    /// The fetcher is already waiting for this log's sync.
    is_awaited: bool,
    /// The leader's session may count a response as delivered that was not used. This is the number of the first
    /// request since then. If its response lacks the partition too, the leader must be made to repeat it.
    expects_response_to: Option<u64>,
}

impl<L: Clone + PartialEq> Fetcher<L> {
    /// A fetcher without partitions and without a connection.
    #[must_use]
    pub fn new(settings: FetcherSettings) -> Self {
        Self {
            settings,
            partitions: BTreeMap::new(),
            awake: Awake::default(),
            added: 0,
            failures: FailureStreak::default(),
            resumes_at: None,
            has_gained: false,
            connection: Connection::new(Session::default()),
            backoff: settings.backoff(),
        }
    }

    /// Whether there is nothing to follow.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The log of a followed partition, and its truncations in this leader epoch.
    #[must_use]
    pub fn log(&self, key: PartitionKey) -> Option<(&L, Truncations)> {
        self.partitions.get(&key).map(|followed| (&followed.log, followed.truncations))
    }

    /// The partition's position in the request of the last [`Effects::apply`], until the next step.
    #[must_use]
    pub fn sent(&self, key: PartitionKey) -> Option<Position> {
        self.connection.sent_before(0, key)
    }

    /// Handles an event and returns its effects.
    pub fn handle(&mut self, now: Instant, event: Event<L>) -> Effects {
        let mut effects = Effects::default();
        match event {
            Event::Follow { key, epoch, log } => effects.wake = self.follow(key, epoch, log),
            Event::Unfollow(key) => effects.wake = self.unfollow(key),
            Event::Connected => {
                // The tasks that waited for syncs were dropped with the previous connection.
                // The new session's first response has all partitions.
                for followed in self.partitions.values_mut() {
                    (followed.is_awaited, followed.expects_response_to) = (false, None);
                }
                self.awake.distrust();
            }
            Event::Disconnected => effects.close = Some(Box::new(self.connection.close())),
            Event::ConnectionFailed { began } => {
                self.connection.abandon();
                // Without a connection, no request would ever take the unfollowed partitions off this list.
                self.awake.visits.retain(|key, _| self.partitions.contains_key(key));
                // Do not log the first failures: a stopped leader is replaced quickly.
                effects.warn = self.failures.fail(now);
                if now.since(began) > STABLE_AFTER {
                    self.backoff.reset();
                }
                effects.reconnect_after = Some(self.backoff.pause());
                self.backoff.grow();
            }
            Event::Responded { session, supports_synced_offset } => {
                self.failures.end();
                effects.apply = self.connection.responded(session, supports_synced_offset);
            }
            Event::Charged { key, sent_at, ahead } => {
                if let Some(followed) = self.partitions.get_mut(&key) {
                    followed.backlog.charged(sent_at, ahead);
                }
            }
            Event::Applied { key, outcome, sent_at } => {
                effects.warn = self.applied(now, key, outcome, sent_at);
            }
            Event::Appended { bytes } => self.connection.appended(now, bytes),
            Event::Synced(SyncId { key, generation }) => {
                self.connection.sync_waits -= 1;
                let followed = self.partitions.get_mut(&key);
                if let Some(followed) = followed.filter(|it| it.generation == generation) {
                    followed.is_awaited = false;
                }
            }
            Event::Woken => self.connection.has_news = true,
            Event::TimerFired => {
                effects.timed_out = self.connection.timeout_at().is_some_and(|at| now >= at);
            }
        }
        effects
    }

    /// Returns whether the partition is new here, or has another epoch or log.
    fn follow(&mut self, key: PartitionKey, epoch: LeaderEpoch, log: L) -> bool {
        if self.partitions.get(&key).is_some_and(|it| it.epoch == epoch && it.log == log) {
            return false;
        }
        self.added += 1;
        let followed = Followed {
            log,
            epoch,
            generation: self.added,
            resume_at: Instant::ZERO,
            backoff: self.settings.backoff(),
            failures: FailureStreak::default(),
            is_out_of_range: false,
            is_behind: !self.settings.is_in_sync,
            may_be_new: !self.settings.is_in_sync,
            backlog: Backlog::NEW,
            truncations: Truncations::default(),
            is_awaited: false,
            expects_response_to: Some(self.connection.next_request()),
        };
        self.partitions.insert(key, followed);
        self.awake.wake(key);
        self.has_gained = true;
        true
    }

    /// Returns whether the partition was followed.
    fn unfollow(&mut self, key: PartitionKey) -> bool {
        let was_followed = self.partitions.remove(&key).is_some();
        if was_followed {
            self.awake.wake(key);
        }
        if self.partitions.is_empty() {
            self.failures.end();
        }
        was_followed
    }

    /// Records a partition's outcome, and when to fetch it again.
    ///
    /// Returns whether a failure should be logged.
    fn applied(
        &mut self,
        now: Instant,
        key: PartitionKey,
        outcome: FetchOutcome,
        sent_at: Instant,
    ) -> bool {
        let Some(followed) = self.partitions.get_mut(&key) else { return false };
        self.awake.wake(key);
        followed.is_behind = matches!(outcome, FetchOutcome::Behind { .. });
        match outcome {
            FetchOutcome::Behind { from, to, high_watermark } if !self.settings.is_in_sync => {
                followed.backlog.copied(sent_at, from, to, high_watermark);
            }
            _ => followed.backlog = Backlog::NEW,
        }
        if outcome != FetchOutcome::MetadataDiffers {
            followed.failures.end();
        }
        followed.expects_response_to = match outcome {
            FetchOutcome::Done | FetchOutcome::Behind { .. } => {
                followed.expects_response_to.filter(|it| !self.connection.has_response(*it))
            }
            _ => Some(self.connection.next_request()),
        };
        match outcome {
            FetchOutcome::Done | FetchOutcome::Behind { .. } | FetchOutcome::Ignored => {
                followed.backoff.reset();
            }
            FetchOutcome::Truncated(to) => {
                followed.truncations.note(to);
                followed.backoff.reset();
            }
            FetchOutcome::OutOfRange => followed.is_out_of_range = true,
            FetchOutcome::Failed | FetchOutcome::MetadataDiffers => {
                followed.resume_at = now + followed.backoff.pause();
                resume_by(&mut self.resumes_at, followed.resume_at);
                if self.settings.is_in_sync && outcome == FetchOutcome::MetadataDiffers {
                    // Nothing signals that a late leader has its role, and `acks=all` waits for the retry.
                    followed.backoff.grow_slowly();
                } else {
                    followed.backoff.grow();
                }
                return match outcome {
                    FetchOutcome::Failed => followed.backoff.pause() >= LOGGED_FROM,
                    _ => followed.failures.fail(now),
                };
            }
        }
        false
    }
}

/// Makes the fetcher check its partitions at `at` or sooner.
fn resume_by(resumes_at: &mut Option<Instant>, at: Instant) {
    *resumes_at = Some(resumes_at.map_or(at, |first| first.min(at)));
}

/// The first backoff after an error; short, because a new leader may not know its role yet. It
/// grows up to `replica.fetch.backoff.ms`.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Errors are logged once the backoff has grown to this.
const LOGGED_FROM: Duration = Duration::from_millis(300);
/// A connection that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(5);

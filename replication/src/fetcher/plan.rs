//! The fetcher's next step on an open connection, and the positions of its next request.

use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::log::Drive;
use engine::rt::Instant;

use super::awake::Visit;
use super::connection::{Connection, RESPONSE_TIMEOUT};
use super::pace::PIECE_BYTES;
use super::session::{Position, SessionRequest};
use super::{Fetcher, FetcherSettings, Followed, resume_by};
use crate::cores::PartitionKey;

/// The caller's view of the logs at one moment.
pub trait Logs<L> {
    /// Whether the log cannot be written any more.
    fn has_failed(&self, log: &L) -> bool;
    /// Whether a truncation of the partition's log has begun, and has not ended.
    fn is_truncating(&self, key: PartitionKey) -> bool;
    /// How long the follower throttle holds this replica back while it is outside the ISR.
    fn throttled_for(&self, key: PartitionKey, log: &L) -> Duration;
    /// How long the follower throttle's rate needs for so many bytes; zero if this replica is not throttled.
    fn throttle_cost(&self, key: PartitionKey, log: &L, bytes: i32) -> Duration;
    /// The budget of the drive that the log is on.
    fn drive(&self, log: &L) -> Arc<Drive>;
    fn state(&self, key: PartitionKey, log: &L) -> LogState;
    /// A number that changes whenever any log fails, is truncated, or gets another role or log start offset.
    fn changes(&self) -> u64;
}

/// The offsets of one log.
#[derive(Clone, Copy, Debug)]
pub struct LogState {
    pub log_start: Offset,
    pub log_end: Offset,
    /// All records below this offset are on disk.
    pub synced: Offset,
    /// The leader epoch of the last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether the follower role has taken effect.
    pub is_settled: bool,
}

/// Asks the caller to wait until the log's follower role has taken effect. If the log then has unsynced
/// records, the caller also waits until it is synced beyond `synced`. It reports the end of the wait with
/// [`Event::Synced`](super::Event::Synced).
#[derive(Debug)]
pub struct SyncWait<L> {
    pub id: SyncId,
    pub log: L,
    pub synced: Offset,
}

/// Identifies a [`SyncWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncId {
    pub(super) key: PartitionKey,
    pub(super) generation: u64,
}

/// The caller's next action.
#[derive(Debug, PartialEq, Eq)]
pub enum Step<'a, L> {
    /// Stop using the connection: there is nothing to follow, or a new connection is needed.
    Disconnect,
    /// Look up the leader's log start and end offset, and move these logs into that range.
    ResetOutOfRange(Vec<(PartitionKey, L, LeaderEpoch)>),
    /// Send a Fetch request. It counts as in flight from now on.
    Send { session: &'a SessionRequest, max_wait_ms: i32, with_synced_offsets: bool },
    /// Wait for a sync or a change of the partitions, and for a response if one is expected.
    Wait { until: Instant, expects_response: bool },
}

impl<L: Clone + PartialEq> Fetcher<L> {
    /// Decides what to do on the open connection. It calls `logs` only when a request may be sent, and
    /// `await_sync` for each log that the caller must begin to wait for.
    pub fn next_step<V: Logs<L>>(
        &mut self,
        now: Instant,
        logs: impl FnOnce() -> V,
        mut await_sync: impl FnMut(SyncWait<L>),
    ) -> Step<'_, L> {
        if self.is_idle() {
            return Step::Disconnect;
        }
        if self.connection.in_flight.is_empty() {
            let logs = self.take_out_of_range(now);
            if !logs.is_empty() {
                return Step::ResetOutOfRange(logs);
            }
        } else if self.has_gained && !self.connection.reads_ahead() && !self.connection.is_new {
            // Reconnect: this leader cannot end the long poll in flight in any other way, and `acks=all`
            // producers would wait for it.
            return Step::Disconnect;
        }
        if self.resumes_at.is_some_and(|at| at <= now) {
            let awake = self.awake.visits.keys().filter_map(|key| self.partitions.get(key));
            let resumes = awake.map(|followed| followed.resume_at);
            self.resumes_at = resumes.filter(|at| *at > now).min();
            self.connection.has_news = true;
        }
        let mut may_send_at = self.connection.may_send_at(now);
        if may_send_at.is_some_and(|at| at <= now) {
            let logs = logs();
            let mut has_positions = self.visit_all(now, &logs, &mut await_sync);
            let connection = &mut self.connection;
            if !has_positions && connection.has_left_out && connection.in_flight.is_empty() {
                // A response must be repeated, but no request can take the last partition out of a session.
                connection.replace_session();
                has_positions = self.visit_all(now, &logs, &mut await_sync);
            }
            // Ask again, because the visits may have begun to wait for syncs.
            may_send_at = self.connection.may_send_at(now);
            (self.connection.has_news, self.has_gained) = (false, false);
            if has_positions && may_send_at.is_some_and(|at| at <= now) {
                return self.send(now);
            }
        }
        let timeout_at = self.connection.timeout_at();
        let earlier = [may_send_at.filter(|at| *at > now), self.resumes_at].into_iter().flatten();
        let until = earlier.fold(timeout_at.unwrap_or(now + RESPONSE_TIMEOUT), Instant::min);
        Step::Wait { until, expects_response: timeout_at.is_some() }
    }

    fn take_out_of_range(&mut self, now: Instant) -> Vec<(PartitionKey, L, LeaderEpoch)> {
        let marked = self.awake.visits.keys().filter_map(|key| {
            let followed = self.partitions.get_mut(key)?;
            let is_marked =
                followed.resume_at <= now && std::mem::take(&mut followed.is_out_of_range);
            is_marked.then(|| (*key, followed.log.clone(), followed.epoch))
        });
        marked.collect()
    }

    /// Finds the positions of the partitions that do not rest. Returns whether any partition can be fetched.
    fn visit_all(
        &mut self,
        now: Instant,
        logs: &impl Logs<L>,
        await_sync: impl FnMut(SyncWait<L>),
    ) -> bool {
        self.awake.check(now, logs.changes(), self.partitions.keys().copied());
        self.connection.has_left_out = false;
        let (settings, connection) = (self.settings, &mut self.connection);
        let mut round =
            Round { now, settings, logs, await_sync, connection, resumes_at: &mut self.resumes_at };
        let mut left_out = 0;
        for (&key, visit) in &mut self.awake.visits {
            *visit = self.partitions.get_mut(&key).map_or(Visit::Gone, |it| round.visit(key, it));
            left_out += usize::from(*visit == Visit::LeftOut);
        }
        left_out < self.partitions.len()
    }

    fn send(&mut self, now: Instant) -> Step<'_, L> {
        self.connection.send(now, self.awake.visits.iter().map(|(key, it)| (*key, it.position())));
        self.awake.rest();
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
        let (connection, wait) = (&self.connection, self.settings.wait_ms_max);
        // If the leader serves one request at a time, end the long poll when the next delayed partition is
        // due, so that this partition does not have to wait longer.
        let resumes = self.resumes_at.map(|at| at.since(now).as_millis());
        let resumes = resumes.and_then(|ms| i32::try_from(ms).ok()).unwrap_or(wait);
        let wait = if connection.reads_ahead() { wait } else { wait.min(resumes) };
        Step::Send {
            session: &connection.in_flight.back().expect("it was added just now").session,
            max_wait_ms: if connection.is_new || connection.has_left_out { 0 } else { wait },
            with_synced_offsets: connection.leader_supports_synced_offset,
        }
    }
}

/// What the visits for one request share.
struct Round<'a, V, F> {
    now: Instant,
    settings: FetcherSettings,
    logs: &'a V,
    await_sync: F,
    connection: &'a mut Connection,
    resumes_at: &'a mut Option<Instant>,
}

impl<V, F> Round<'_, V, F> {
    /// Decides from where to fetch a partition now. One that must sync first is left out.
    fn visit<L: Clone>(&mut self, key: PartitionKey, followed: &mut Followed<L>) -> Visit
    where
        V: Logs<L>,
        F: FnMut(SyncWait<L>),
    {
        let Self { now, settings, logs, .. } = *self;
        followed.expects_response_to.take_if(|_| !self.connection.is_in_session(key));
        // A failed log stays failed until the next start.
        if followed.resume_at > now || logs.has_failed(&followed.log) {
            return Visit::LeftOut;
        }
        // A mirror's leader can grow past the old log end in the same epoch. It would then count this replica for
        // records that are about to be removed.
        if logs.is_truncating(key) {
            resume_by(self.resumes_at, now + TRUNCATION_CHECK_INTERVAL);
            return Visit::LeftOut;
        }
        let throttled_for = match settings.is_in_sync {
            true => Duration::ZERO,
            false => logs.throttled_for(key, &followed.log),
        };
        if !throttled_for.is_zero() {
            resume_by(self.resumes_at, now + throttled_for);
            return Visit::LeftOut;
        }
        let LogState { log_start, log_end, synced, last_epoch, is_settled } =
            logs.state(key, &followed.log);
        let lags = !is_settled || synced < log_end;
        if lags && !std::mem::replace(&mut followed.is_awaited, true) {
            self.connection.sync_waits += 1;
            let id = SyncId { key, generation: followed.generation };
            (self.await_sync)(SyncWait { id, log: followed.log.clone(), synced });
        }
        if !is_settled || lags && (followed.is_behind || !self.connection.reads_ahead()) {
            return Visit::LeftOut;
        }
        // The leader has records for the request in flight, and would send them a second time.
        if followed.is_behind && self.connection.is_fetching(key, followed.epoch, log_end) {
            self.connection.has_left_out = true;
            return Visit::LeftOut;
        }
        if std::mem::take(&mut followed.may_be_new) && log_end == log_start {
            let cost = logs.throttle_cost(key, &followed.log, PIECE_BYTES);
            followed.backlog.book_first_turn(now, &logs.drive(&followed.log), cost);
        }
        let turn = followed.backlog.turn(now, || logs.drive(&followed.log));
        let (turn_at, max_bytes) = turn.unwrap_or((now, settings.partition_bytes_max));
        if turn_at > now {
            resume_by(self.resumes_at, turn_at);
            return Visit::LeftOut;
        }
        let (epoch, max_bytes) = (followed.epoch, max_bytes.min(settings.partition_bytes_max));
        let position = Position { epoch, from: log_end, synced, last_epoch, log_start, max_bytes };
        // The leader must repeat its response. A new position goes first, because `acks=all` may wait for it.
        if followed.expects_response_to.is_some_and(|it| self.connection.has_response(it))
            && self.connection.sent.get(&key) == Some(&position)
        {
            self.connection.has_left_out = true;
            return Visit::LeftOut;
        }
        // Outside the ISR, throttles and turns change the position without an event.
        let is_current = !lags && !followed.is_behind && !followed.is_out_of_range;
        match settings.is_in_sync && is_current && followed.expects_response_to.is_none() {
            true => Visit::Rest(position),
            false => Visit::Fetch(position),
        }
    }
}

/// How often the fetcher checks whether a truncation has ended.
const TRUNCATION_CHECK_INTERVAL: Duration = Duration::from_millis(20);

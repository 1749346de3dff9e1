//! The fetcher's next step on an open connection, and the positions of its next request.

use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::log::Drive;
use engine::rt::Instant;

use super::connection::{InFlightFetch, RESPONSE_TIMEOUT};
use super::pace::PIECE_BYTES;
use super::session::{Position, Positions, SessionRequest};
use super::{Fetcher, resume_by};
use crate::cores::PartitionKey;

/// The caller's view of the logs at one moment.
pub trait Logs<L> {
    /// Whether the log cannot be written any more.
    fn has_failed(&self, log: &L) -> bool;
    /// How long the follower throttle holds this replica back while it is outside the ISR.
    fn throttled_for(&self, key: PartitionKey, log: &L) -> Duration;
    /// How long the follower throttle's rate needs for so many bytes; zero if this replica is not throttled.
    fn throttle_cost(&self, key: PartitionKey, log: &L, bytes: i32) -> Duration;
    /// The budget of the drive that the log is on.
    fn drive(&self, log: &L) -> Arc<Drive>;
    fn state(&self, key: PartitionKey, log: &L) -> LogState;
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
        await_sync: impl FnMut(SyncWait<L>),
    ) -> Step<'_, L> {
        if self.is_idle() {
            return Step::Disconnect;
        }
        if self.connection.in_flight.is_empty() {
            let logs = self.take_out_of_range(now);
            if !logs.is_empty() {
                self.connection.owes_fetch = true;
                return Step::ResetOutOfRange(logs);
            }
        } else if self.has_gained && !self.connection.reads_ahead() && !self.connection.is_new {
            // Reconnect: this leader cannot end the long poll in flight in any other way, and `acks=all`
            // producers would wait for it.
            return Step::Disconnect;
        }
        if self.resumes_at.is_some_and(|at| at <= now) {
            let resumes = self.partitions.values().map(|followed| followed.resume_at);
            self.resumes_at = resumes.filter(|at| *at > now).min();
            self.connection.has_news = true;
        }
        let mut may_send_at = self.connection.may_send_at(now);
        if may_send_at.is_some_and(|at| at <= now) {
            let positions = self.positions(now, &logs(), await_sync);
            // Ask again, because `positions` may have begun to wait for syncs.
            may_send_at = self.connection.may_send_at(now);
            (self.connection.has_news, self.has_gained) = (false, false);
            if may_send_at.is_some_and(|at| at <= now) {
                self.connection.owes_fetch = false;
                if !positions.is_empty() {
                    return self.send(now, positions);
                }
            }
        }
        let timeout_at = self.connection.timeout_at();
        let earlier = [may_send_at.filter(|at| *at > now), self.resumes_at].into_iter().flatten();
        let until = earlier.fold(timeout_at.unwrap_or(now + RESPONSE_TIMEOUT), Instant::min);
        Step::Wait { until, expects_response: timeout_at.is_some() }
    }

    fn take_out_of_range(&mut self, now: Instant) -> Vec<(PartitionKey, L, LeaderEpoch)> {
        if self.connection.owes_fetch {
            return Vec::new();
        }
        let marked = self.partitions.iter_mut().filter_map(|(key, followed)| {
            let is_marked =
                followed.resume_at <= now && std::mem::take(&mut followed.is_out_of_range);
            is_marked.then(|| (*key, followed.log.clone(), followed.epoch))
        });
        marked.collect()
    }

    /// The positions to fetch now. Partitions that must sync first are left out.
    fn positions(
        &mut self,
        now: Instant,
        logs: &impl Logs<L>,
        mut await_sync: impl FnMut(SyncWait<L>),
    ) -> Positions {
        let bytes_max = self.settings.partition_bytes_max;
        let mut positions = Positions::new();
        self.connection.has_left_out = false;
        for (&key, followed) in &mut self.partitions {
            // A failed log stays failed until the next start.
            if followed.resume_at > now || logs.has_failed(&followed.log) {
                continue;
            }
            let throttled_for = match self.settings.is_in_sync {
                true => Duration::ZERO,
                false => logs.throttled_for(key, &followed.log),
            };
            if !throttled_for.is_zero() {
                resume_by(&mut self.resumes_at, now + throttled_for);
                continue;
            }
            let LogState { log_start, log_end, synced, last_epoch, is_settled } =
                logs.state(key, &followed.log);
            let lags = !is_settled || synced < log_end;
            if lags && !std::mem::replace(&mut followed.is_awaited, true) {
                self.connection.sync_waits += 1;
                let id = SyncId { key, generation: followed.generation };
                await_sync(SyncWait { id, log: followed.log.clone(), synced });
            }
            if !is_settled || lags && (followed.is_behind || !self.connection.reads_ahead()) {
                continue;
            }
            // The leader has records for the request in flight, and would send them a second time.
            if followed.is_behind && self.connection.is_fetching(key, followed.epoch, log_end) {
                self.connection.has_left_out = true;
                continue;
            }
            if std::mem::take(&mut followed.may_be_new) && log_end == log_start {
                let cost = logs.throttle_cost(key, &followed.log, PIECE_BYTES);
                followed.backlog.book_first_turn(now, &logs.drive(&followed.log), cost);
            }
            let turn = followed.backlog.turn(now, || logs.drive(&followed.log));
            let (turn_at, max_bytes) = turn.unwrap_or((now, bytes_max));
            if turn_at > now {
                resume_by(&mut self.resumes_at, turn_at);
                continue;
            }
            let (epoch, max_bytes) = (followed.epoch, max_bytes.min(bytes_max));
            let position =
                Position { epoch, from: log_end, synced, last_epoch, log_start, max_bytes };
            positions.insert(key, position);
        }
        positions
    }

    fn send(&mut self, now: Instant, positions: Positions) -> Step<'_, L> {
        let (connection, wait) = (&mut self.connection, self.settings.wait_ms_max);
        let session = connection.session.next_request(&positions);
        // If the leader serves one request at a time, end the long poll when the next delayed partition is
        // due, so that this partition does not have to wait longer.
        let resumes = self.resumes_at.map(|at| at.since(now).as_millis());
        let resumes = resumes.and_then(|ms| i32::try_from(ms).ok()).unwrap_or(wait);
        let wait = if connection.reads_ahead() { wait } else { wait.min(resumes) };
        connection.in_flight.push_back(InFlightFetch { sent_at: now, session, positions });
        Step::Send {
            session: &connection.in_flight.back().expect("pushed just now").session,
            max_wait_ms: if connection.is_new || connection.has_left_out { 0 } else { wait },
            with_synced_offsets: connection.leader_supports_synced_offset,
        }
    }
}

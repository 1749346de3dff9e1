//! The audit log's queue. Any thread adds lines, and one thread outside the cores writes them.
//!
//! A change is made only after a line that announces it is on the disk: see [`AuditLog::record`].
//! A change is never dropped: while the queue is full, [`AuditLog::begin`] rejects new ones. Logins and
//! requests that have changed nothing get only half of the queue, and are counted beyond that.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::meter::{Metrics, Snapshot};
use engine::rt::Rt;
use lean::SortedMap;
use net_metrics::families::AuditMetrics;

pub use crate::calls::audit::{Actor, Line, Outcome, Resource, named};

/// A node's audit log. The default is off, and ignores all lines.
#[derive(Clone, Default)]
pub struct AuditLog(Option<Arc<Shared>>);

/// A change that is under way. Its line is written when this is dropped, so also after a panic.
pub struct PendingLine {
    log: AuditLog,
    /// `None` if the request has turned out to need no line.
    line: Option<Line>,
    /// The size of the line that has announced the change.
    announced_bytes: usize,
}

/// Why a change was not begun.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuditLogFull {
    #[error(
        "the audit log has not been written for {} s, or has {} MiB of lines waiting, so changes are \
         rejected; check the disk of odradek.audit.log",
        WAIT_MAX.as_secs(),
        BYTES_MAX >> 20
    )]
    Unwritable,
    #[error(
        "this user's changes that were rejected or have not ended have taken {} MiB of the audit log \
         in this minute, which is the limit for one address; try again later",
        UNEARNED_BYTES_MAX >> 20
    )]
    ForClient,
}

struct Shared {
    node: i32,
    /// Returns Unix milliseconds.
    clock: fn() -> i64,
    /// The lock is never held during I/O.
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Whole lines, each with its newline. They stay here until they are written.
    lines: VecDeque<Arc<str>>,
    bytes: usize,
    /// When a line was last written, or added to an empty queue.
    moved_ms: i64,
    /// A change has waited in vain, and no line was written since.
    is_overdue: bool,
    /// What may repeat, by the fields of its line, since the counts were last written.
    repeated: SortedMap<String, Repeated>,
    repeated_bytes: usize,
    /// How many of those bytes the clients at each address have caused.
    shares: SortedMap<Option<IpAddr>, usize>,
    /// For each user and address, the bytes that have announced changes which were not made, or not yet.
    unearned: SortedMap<String, usize>,
    metrics: AuditMetrics,
}

struct Repeated {
    since_ms: i64,
    listed: u32,
    counted: u64,
}

impl AuditLog {
    /// A log that is on.
    pub fn new(node: i32, clock: fn() -> i64) -> Self {
        let (state, changed) = Default::default();
        Self(Some(Arc::new(Shared { node, clock, state, changed })))
    }

    /// Check this before building a line.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether changes are rejected.
    pub fn is_full(&self) -> bool {
        self.0
            .as_ref()
            .map(|it| it.state())
            .is_some_and(|it| it.is_overdue || it.bytes >= BYTES_MAX)
    }

    /// How long lines have waited while none was written. A disk that hangs gives no error.
    pub fn stalled_ms(&self) -> i64 {
        let Some(shared) = &self.0 else { return 0 };
        let state = shared.state();
        if state.bytes == 0 { 0 } else { ((shared.clock)() - state.moved_ms).max(0) }
    }

    /// Call this when a change is requested, and [`PendingLine::record`] before it is made.
    pub fn begin(&self, line: Line) -> Result<PendingLine, AuditLogFull> {
        self.admit(&line.actor, line.request)?;
        Ok(PendingLine { log: self.clone(), line: Some(line), announced_bytes: 0 })
    }

    /// Like [`Self::begin`], for a caller that passes its line to [`Self::write`] itself.
    pub fn admit(&self, actor: &Actor, request: &'static str) -> Result<(), AuditLogFull> {
        let Some(shared) = self.0.as_ref().filter(|_| self.is_full()) else {
            return Ok(());
        };
        shared.state().metrics.changes_rejected.inc();
        self.count(&Line { outcome: UNRECORDED, ..Line::new(actor.clone(), request, Vec::new()) });
        Err(AuditLogFull::Unwritable)
    }

    /// Writes `line` with the outcome `begun`, and waits until it is on the disk. The change must not be made after
    /// an error. A shortage that ends in time only delays it.
    pub async fn record(&self, rt: &Rt, line: &Line) -> Result<(), AuditLogFull> {
        match self.is_on() {
            true => self.write_and_wait(rt, line.announcement()).await,
            false => Ok(()),
        }
    }

    async fn write_and_wait(&self, rt: &Rt, parts: Vec<String>) -> Result<(), AuditLogFull> {
        let Some(shared) = self.0.as_ref().filter(|_| !parts.is_empty()) else { return Ok(()) };
        let end = {
            let mut state = shared.state();
            parts.iter().for_each(|fields| shared.push(&mut state, fields));
            state.metrics.lines_written.get() + state.lines.len() as u64
        };
        let (deadline, mut pause) = (rt.now() + WAIT_MAX, POLL_MIN);
        loop {
            // Polls, because waiters belong to one core, and the writer is another thread.
            rt.sleep(pause).await;
            pause = (pause * 2).min(POLL_MAX);
            let mut state = shared.state();
            if state.metrics.lines_written.get() >= end {
                return Ok(());
            }
            if state.is_overdue || rt.now() >= deadline {
                state.is_overdue = true;
                state.metrics.changes_rejected.inc();
                return Err(AuditLogFull::Unwritable);
            }
        }
    }

    /// Adds the line of a change that was admitted, whatever the queue holds by now. Anybody can cause a
    /// denial or a failure, so those are counted.
    pub fn write(&self, line: &Line) {
        let Some(shared) = &self.0 else { return };
        match line.overall() {
            Outcome::Denied(_) => return self.count(line),
            Outcome::Failed(_) => return self.count_after(line, FREQUENT_MAX),
            _ => {}
        }
        let parts = line.parts();
        let mut state = shared.state();
        parts.iter().for_each(|fields| shared.push(&mut state, fields));
    }

    /// Adds the line of a login.
    pub fn login(&self, line: &Line) {
        let has_room = self.0.as_ref().is_some_and(|it| it.state().has_room_for_all());
        if has_room { self.write(line) } else { self.count(line) }
    }

    /// Adds a line that anybody can cause. Its repetitions are only counted.
    pub fn count(&self, line: &Line) {
        self.count_after(line, 1);
    }

    /// An address that causes many different lines loses their details, so that it cannot hide those of others.
    fn count_after(&self, line: &Line, listed_max: u32) {
        let Some(shared) = &self.0 else { return };
        let (mut fields, outcome, now_ms) = (line.brief(), line.overall(), (shared.clock)());
        let summary =
            |actor| Line { outcome, ..Line::new(actor, line.request, Vec::new()) }.brief();
        let (mut state, address) = (shared.state(), line.actor.address);
        let mut listed_max = if state.has_room_for_all() { listed_max } else { 0 };
        if !state.can_count_for(address, &fields, 1) {
            (fields, listed_max) = (summary(line.actor.without_details()), 0);
            if !state.can_count_for(address, &fields, 2) {
                // Requests and outcomes are few, so the entries without an address need no limit.
                let has_room = state.repeated_bytes < 3 * REPEATED_BYTES_MAX;
                fields = summary(Actor::at(address.filter(|_| has_room)));
            }
        }
        if state.is_listed(&fields, listed_max, now_ms) {
            shared.push(&mut state, &fields);
        }
    }

    /// Like [`Self::write`], for a change that programs make all the time. After a few lines with the same
    /// `summary`, only that is counted.
    pub fn write_frequent(&self, line: &Line, summary: &Line) {
        if self.lists_frequent(summary) {
            self.write(line);
        }
    }

    /// Whether a frequent change with this `summary` gets a line of its own. Otherwise it is counted.
    pub fn lists_frequent(&self, summary: &Line) -> bool {
        let Some(shared) = &self.0 else { return false };
        let (fields, now_ms) = (summary.brief(), (shared.clock)());
        let mut state = shared.state();
        !state.can_count(&fields) || state.is_listed(&fields, FREQUENT_MAX, now_ms)
    }

    /// Turns the counts into lines, and begins to count anew. A queue without room delays that, unless this is
    /// the last time.
    pub fn end_counting(&self, is_last: bool) {
        let Some(shared) = &self.0 else { return };
        let mut state = shared.state();
        if !is_last && !state.has_room_for_all() {
            return;
        }
        (state.repeated_bytes, state.shares, state.unearned) = Default::default();
        for (fields, it) in std::mem::take(&mut state.repeated) {
            if it.counted > 0 {
                let (count, since) = (it.counted, time(it.since_ms));
                shared
                    .push(&mut state, &format!("{fields},\"count\":{count},\"since\":\"{since}\""));
            }
        }
    }

    /// The oldest lines, at most `count`. If there are none, blocks for up to `wait`.
    pub fn oldest(&self, count: usize, wait: Duration) -> Vec<Arc<str>> {
        let Some(shared) = &self.0 else { return Vec::new() };
        let waited = shared.changed.wait_timeout_while(shared.state(), wait, |it| it.bytes == 0);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.lines.iter().take(count).cloned().collect()
    }

    /// Removes the oldest `written` lines. The `failed` ones stay for another attempt.
    pub fn note_written(&self, written: usize, failed: usize) {
        let Some(shared) = &self.0 else { return };
        let mut state = shared.state();
        let bytes: usize = state.lines.drain(..written).map(|line| line.len()).sum();
        state.bytes -= bytes;
        if written > 0 {
            (state.moved_ms, state.is_overdue) = ((shared.clock)(), false);
        }
        state.metrics.lines_written.add(written as u64);
        state.metrics.lines_failed.add(failed as u64);
    }

    /// All are zero while the log is off.
    pub fn metrics(&self) -> Snapshot {
        let Some(shared) = &self.0 else { return AuditMetrics::default().snapshot() };
        let state = shared.state();
        state.metrics.lines_waiting.set(state.lines.len() as i64);
        state.metrics.snapshot()
    }
}

impl std::fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AuditLog")
    }
}

impl PendingLine {
    pub fn line(&mut self) -> &mut Line {
        self.line.as_mut().expect("only the end takes the line")
    }

    /// See [`AuditLog::record`]. After an error the line says that the change has failed.
    ///
    /// A request that is going to be rejected is announced too. So each client has a limit on such lines, or it
    /// could fill the disk, and so stop the changes of all others.
    pub async fn record(&mut self, rt: &Rt) -> Result<(), AuditLogFull> {
        let (log, parts) = (self.log.clone(), self.line().announcement());
        let recorded = match self.charge(parts.iter().map(String::len).sum()) {
            Ok(()) => log.write_and_wait(rt, parts).await,
            Err(full) => Err(full),
        };
        recorded.inspect_err(|_| self.line().outcome = UNRECORDED)
    }

    fn charge(&mut self, bytes: usize) -> Result<(), AuditLogFull> {
        let client = self.line().actor.client();
        let Some(shared) = self.log.0.as_ref().filter(|_| bytes > 0) else { return Ok(()) };
        let mut state = shared.state();
        let before = state.unearned.get(&client).copied().unwrap_or_default();
        if before >= UNEARNED_BYTES_MAX {
            state.metrics.changes_rejected.inc();
            return Err(AuditLogFull::ForClient);
        }
        state.unearned.insert(client, before + bytes);
        self.announced_bytes = bytes;
        Ok(())
    }

    /// Writes the line with this outcome.
    pub fn end(mut self, outcome: Outcome) {
        self.line().outcome = outcome;
    }

    /// Writes no line.
    pub fn cancel(mut self) {
        self.line = None;
    }
}

impl Drop for PendingLine {
    fn drop(&mut self) {
        if let Some(line) = &self.line {
            self.log.write(line);
            if let Some(shared) = self.log.0.as_ref().filter(|_| self.announced_bytes > 0) {
                let earned = line.share_not_rejected(self.announced_bytes);
                if let Some(unearned) = shared.state().unearned.get_mut(&line.actor.client()) {
                    *unearned = unearned.saturating_sub(earned);
                }
            }
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline(never)]
    fn push(&self, state: &mut State, fields: &str) {
        let (time, node) = (time((self.clock)()), self.node);
        let line =
            format!("{{\"time\":\"{time}\",\"logger\":\"audit\",\"node\":{node},{fields}}}\n");
        if state.bytes == 0 {
            state.moved_ms = (self.clock)();
            self.changed.notify_all();
        }
        state.bytes += line.len();
        state.lines.push_back(line.into());
    }
}

impl State {
    fn has_room_for_all(&self) -> bool {
        self.bytes < BYTES_MAX / 2
    }

    fn can_count(&self, fields: &str) -> bool {
        self.repeated_bytes < REPEATED_BYTES_MAX || self.repeated.contains_key(fields)
    }

    /// Whether `fields` are being counted, or fit into `times` the room of all and that of the address.
    fn can_count_for(&mut self, address: Option<IpAddr>, fields: &str, times: usize) -> bool {
        if self.repeated.contains_key(fields) {
            return true;
        }
        let share = self.shares.get(&address).copied().unwrap_or_default();
        let fits =
            self.repeated_bytes < times * REPEATED_BYTES_MAX && share < times * SHARE_BYTES_MAX;
        if fits {
            self.shares.insert(address, share + fields.len());
        }
        fits
    }

    /// Whether this occurrence is among the first `listed_max`. Otherwise it is counted.
    #[inline(never)]
    fn is_listed(&mut self, fields: &str, listed_max: u32, now_ms: i64) -> bool {
        if !self.repeated.contains_key(fields) {
            self.repeated_bytes += fields.len();
            let first = Repeated { since_ms: now_ms, listed: 0, counted: 0 };
            self.repeated.insert(fields.to_owned(), first);
        }
        let repeated = self.repeated.get_mut(fields).expect("it was inserted");
        let is_listed = repeated.listed < listed_max;
        repeated.listed += u32::from(is_listed);
        repeated.counted += u64::from(!is_listed);
        is_listed
    }
}

/// Unix milliseconds as RFC 3339 writes them, in UTC.
fn time(unix_ms: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(unix_ms);
    time.map_or_else(|_| unix_ms.to_string(), |it| format!("{it:.3}"))
}

/// The outcome of a change that was rejected, because the log cannot be written.
pub const UNRECORDED: Outcome = Outcome::Failed("AUDIT_LOG_FULL");
/// How long a change waits for the disk. It is well below the clients' timeouts.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// What a client may have in [`State::unearned`]: a few thousand small requests.
const UNEARNED_BYTES_MAX: usize = 1 << 20;
const POLL_MIN: Duration = Duration::from_micros(500);
const POLL_MAX: Duration = Duration::from_millis(16);
/// Changes are rejected while the queue has so many bytes.
const BYTES_MAX: usize = 16 << 20;
/// Room for about a thousand different lines that are being counted.
const REPEATED_BYTES_MAX: usize = 256 << 10;
/// The part of that room which one address may take.
const SHARE_BYTES_MAX: usize = 64 << 10;
/// How many failures, or lines of [`AuditLog::write_frequent`], are listed before the counting begins.
const FREQUENT_MAX: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn take(log: &AuditLog) -> Vec<Arc<str>> {
        let lines = log.oldest(usize::MAX, Duration::ZERO);
        log.note_written(lines.len(), 0);
        lines
    }

    fn login(user: &str, failure: Option<&str>) -> Line {
        let actor = Actor::stranger(user, [10, 0, 0, 1].into(), "");
        Line::login(actor, Resource::new("listener", "L"), failure)
    }

    fn total(lines: &[Arc<str>]) -> u64 {
        let count = |line: &str| line.split_once("\"count\":")?.1.split(',').next()?.parse().ok();
        lines.iter().map(|line| count(line).unwrap_or(1_u64)).sum()
    }

    #[test]
    fn times_are_in_utc() {
        assert_eq!(time(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(time(951_868_799_999), "2000-02-29T23:59:59.999Z");
        assert_eq!(time(1_700_000_000_012), "2023-11-14T22:13:20.012Z");
    }

    #[test]
    fn a_flood_of_failed_logins_is_counted_in_bounded_memory() {
        let log = AuditLog::new(1, || 0);
        (0..100).for_each(|_| log.login(&login("eve", Some("wrong"))));
        assert_eq!(take(&log).len(), 1);
        (0..5000).for_each(|it| log.login(&login(&format!("guess-{it}"), Some("wrong"))));
        log.end_counting(false);
        let lines = take(&log);
        assert!(lines.len() < 2000 && lines.iter().any(|it| it.contains("\"count\":99,")));
        assert_eq!(total(&lines), 99 + 5000);
        log.login(&login("eve", Some("wrong")));
        assert_eq!(take(&log).len(), 1, "the counting begins anew");
    }

    #[test]
    fn a_flood_from_one_address_hides_nobody_elses_denials() {
        let log = AuditLog::new(1, || 0);
        let deny = |user: &str, host: u8, topic: &str| {
            let actor = Actor::stranger(user, [10, 0, 0, host].into(), "app");
            let line = Line::new(actor, "DeleteTopics", vec![Resource::new("topic", topic)]);
            log.write(&Line { outcome: Outcome::Denied(""), ..line });
        };
        (0..3000).for_each(|it| deny("eve", 1, &it.to_string()));
        deny("neighbour", 1, "orders");
        (0..3000).for_each(|it| deny(&format!("guess-{it}"), 1, "t"));
        deny("bob", 2, "orders");
        log.end_counting(false);
        let lines = take(&log);
        let has = |a: &str, b: &str| lines.iter().any(|it| it.contains(a) && it.contains(b));
        assert!(has("User:bob", "orders") && has("User:neighbour", "10.0.0.1"));
        assert!(has("\"user\":null", "10.0.0.1") && lines.len() < 1000);
        assert_eq!(total(&lines), 6002);
    }

    #[test]
    fn the_log_is_stalled_while_lines_wait_and_none_is_written() {
        thread_local!(static NOW_MS: std::cell::Cell<i64> = const { std::cell::Cell::new(5) });
        let log = AuditLog::new(1, || NOW_MS.get());
        (0..2).for_each(|_| log.login(&login("alice", None)));
        NOW_MS.set(12);
        log.note_written(0, 2);
        assert_eq!(log.stalled_ms(), 7);
        log.note_written(1, 1);
        NOW_MS.set(15);
        assert_eq!(log.stalled_ms(), 3);
        take(&log);
        NOW_MS.set(99);
        assert_eq!(log.stalled_ms(), 0);
    }

    #[test]
    fn a_client_has_a_limit_on_announcements_of_changes_that_are_not_made() {
        let log = AuditLog::new(1, || 0);
        let attempt = |user: &str, outcome: Outcome| {
            let actor = Actor::stranger(user, [10, 0, 0, 1].into(), "");
            let line = Line::new(actor, "DeleteTopics", vec![Resource::new("topic", "t")]);
            let mut pending = log.begin(line).expect("there is room");
            let charged = pending.charge(UNEARNED_BYTES_MAX / 4);
            pending.end(outcome);
            charged.is_ok()
        };
        assert_eq!((0..9).filter(|_| attempt("eve", Outcome::Denied(""))).count(), 4);
        assert!((0..9).all(|_| attempt("admin", Outcome::Ok)));
        log.end_counting(false);
        assert!(attempt("eve", Outcome::Ok));
    }

    #[test]
    fn failed_changes_cannot_fill_the_queue() {
        let log = AuditLog::new(1, || 0);
        let resources = vec![Resource::new("topic", &"t".repeat(500)); 50];
        let line = Line::new(Actor::nobody(), "CreateTopics", resources);
        for _ in 0..1000 {
            log.begin(line.clone()).expect("there is room").end(Outcome::Failed("INVALID_REQUEST"));
        }
        log.end_counting(false);
        let lines = take(&log);
        assert_eq!((lines.len(), total(&lines)), (FREQUENT_MAX as usize + 1, 1000));
    }

    #[test]
    fn a_full_queue_rejects_changes_and_counts_logins_and_loses_nothing() {
        let log = AuditLog::new(1, || 0);
        let name = "t".repeat(500);
        let change =
            || Line::new(Actor::nobody(), "DeleteTopics", vec![Resource::new("topic", &name); 50]);
        let early = log.begin(change()).expect("there is room");
        let mut made = 0;
        while let Ok(pending) = log.begin(change()) {
            pending.end(Outcome::Ok);
            made += 1;
        }
        drop(early);
        (0..7).for_each(|_| log.login(&login("alice", None)));
        log.end_counting(false);
        let lines = take(&log);
        assert_eq!(lines.len(), made + 1);
        assert!(lines[made].ends_with("\"outcome\":\"unknown\"}\n"));
        log.end_counting(false);
        assert_eq!(total(&take(&log)), 7 + 1, "the logins and the rejection");
        assert!(log.begin(change()).is_ok());
    }
}

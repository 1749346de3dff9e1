//! What one core requests from one broker of a mirror's source, on one connection.
//!
//! The partitions that are up to date share a fetch session and a long poll. Those that are behind leave the
//! session, and take turns in several pipelined Fetches, so that a long link is never idle.
//!
//! A partition is in one place at a time: in a queue, in a request, in a pause or in the session.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::rt::Instant;

use super::compare::LogState;
use super::session::Listing;
use super::window::{PARTITION_BYTES, Window};
use crate::backoff::Backoff;
use crate::cores::PartitionKey;
use crate::fetcher::{Position, SessionRequest};

/// Gives a log's state, or `None` while the log cannot be used in its leader epoch.
pub type Logs<'a> = &'a dyn Fn(PartitionKey) -> Option<LogState>;

/// What a link does for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Compare,
    Copy,
    /// The same for a topic without a recorded id. The last batch is compared too.
    CopyByName,
}

/// A request, which the link keeps until its response has come.
#[derive(Debug)]
pub struct Request {
    pub kind: RequestKind,
    /// In the order in which the source is to serve them. A request of the session has none here.
    pub requested: Vec<Requested>,
    pub max_bytes: usize,
    pub partition_bytes: usize,
    /// The source has responded at this time or later. The arrival shows nothing, because a link may hold a response
    /// back for long.
    pub as_of: Instant,
    sent_at: Instant,
}

/// The API of a request.
#[derive(Debug)]
pub enum RequestKind {
    /// OffsetForLeaderEpoch.
    Compare,
    /// ListOffsets, for the log start offsets.
    Locate,
    /// ListOffsets, for the high watermarks of partitions that wait for their turn. It does not move them.
    Probe,
    /// A Fetch without a session, which does not wait.
    CatchUp,
    Session {
        fields: SessionRequest,
        max_wait: Duration,
    },
}

/// A partition in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requested {
    pub key: PartitionKey,
    pub source_epoch: LeaderEpoch,
    /// The log end offset when the request was made.
    pub end: Offset,
    /// The epoch whose end is requested.
    pub epoch: LeaderEpoch,
    /// Whether the Fetch is for the batch before `end`, which is only compared.
    pub is_proof: bool,
    ticket: u64,
}

/// What a response has meant for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Aligned,
    /// The comparison goes on with this epoch.
    Earlier(LeaderEpoch),
    /// The log has all that the source has, or may simply be fetched from its end.
    AtEnd,
    /// Records were appended, and the source has more.
    Behind,
    /// The source has more, but the response had no room for it.
    Starved,
    OutOfRange,
    /// The same step is repeated after a pause.
    Retry,
    /// The logs are compared again after a pause.
    CompareAgain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Compare(Option<LeaderEpoch>),
    Locate,
    Prove,
    Behind,
    Session,
    Ended,
}

#[derive(Debug)]
struct Entry {
    /// Changes whenever the partition changes its place, which makes its former place void.
    ticket: u64,
    source_epoch: LeaderEpoch,
    goal: Goal,
    phase: Phase,
    backoff: Backoff,
    /// Whether each response of the session confirms the partition's last high watermark.
    is_confirmed: bool,
    /// The last such response, once that has ended.
    confirmed_at: Option<Instant>,
}

type Queue = VecDeque<(PartitionKey, u64)>;

/// The partitions of one core that one broker of the source leads.
#[derive(Debug, Default)]
pub struct Link {
    entries: BTreeMap<PartitionKey, Entry>,
    tickets: u64,
    comparing: Queue,
    locating: Queue,
    behind: Queue,
    /// The partitions of `behind` whose high watermarks are to be requested.
    probing: Queue,
    probed_at: Instant,
    /// By the end of the pause and the ticket.
    paused: BTreeMap<(Instant, u64), PartitionKey>,
    listing: Listing,
    in_flight: VecDeque<Request>,
    /// Partitions that had nothing to compare.
    aligned: Vec<PartitionKey>,
    window: Window,
    /// Whether the connection fetches all topics by name.
    is_by_name: bool,
    responded_at: Instant,
    session_responded_at: Option<Instant>,
    throttled_until: Instant,
    /// No request is sent before this time, because of a throttle time or a rejected session.
    held_until: Instant,
}

impl Link {
    /// Adds a partition, or begins anew with it.
    pub fn add(&mut self, key: PartitionKey, source_epoch: LeaderEpoch, goal: Goal) {
        self.remove(key);
        let (phase, backoff) = (Phase::Compare(None), Backoff::new(PAUSE_MIN, PAUSE_MAX));
        let (is_confirmed, confirmed_at) = (false, None);
        let entry =
            Entry { ticket: 0, source_epoch, goal, phase, backoff, is_confirmed, confirmed_at };
        self.entries.insert(key, entry);
        self.place(key, phase, None);
    }

    /// Removes a partition. Responses that are under way have no effect on it.
    pub fn remove(&mut self, key: PartitionKey) {
        if self.entries.remove(&key).is_some() {
            self.listing.leave(key, true);
        }
    }

    /// The number of partitions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the link has no partition.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// All partitions, in order.
    pub fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.entries.keys().copied()
    }

    /// When the source has last confirmed, by leaving the partition out of a response, that its high watermark
    /// is unchanged.
    #[must_use]
    pub fn confirmed_at(&self, key: PartitionKey) -> Option<Instant> {
        let entry = self.entries.get(&key)?;
        if entry.is_confirmed { self.session_responded_at } else { entry.confirmed_at }
    }

    /// Begins a connection, whose first response has taken `round_trip`.
    pub fn connected(&mut self, round_trip: Duration, is_by_name: bool) {
        self.is_by_name = is_by_name;
        self.window.connected(round_trip);
    }

    /// Ends a connection. The broker may restart before the next one, so all logs are compared again.
    pub fn disconnected(&mut self, has_timed_out: bool) {
        if has_timed_out {
            self.window.timed_out();
        }
        (self.comparing, self.locating, self.behind, self.paused) = Default::default();
        self.in_flight.clear();
        self.listing.clear();
        let is_live =
            |(key, it): (&PartitionKey, &Entry)| (it.phase != Phase::Ended).then_some(*key);
        for key in self.entries.iter().filter_map(is_live).collect::<Vec<_>>() {
            self.place(key, Phase::Compare(None), None);
        }
    }

    /// Since when the next response is awaited.
    #[must_use]
    pub fn awaits_since(&self) -> Option<Instant> {
        Some(self.in_flight.front()?.sent_at.max(self.responded_at))
    }

    /// The request to which the next response belongs.
    #[must_use]
    pub fn oldest(&self) -> Option<&Request> {
        self.in_flight.front()
    }

    /// When [`Self::next_request`] may have a request, although nothing has happened.
    #[must_use]
    pub fn wakes_at(&self, now: Instant) -> Option<Instant> {
        let throttled = Some(self.held_until).filter(|until| *until > now);
        throttled.or_else(|| self.paused.first_key_value().map(|((until, _), _)| *until))
    }

    /// Whether the source's quota holds the requests back.
    #[must_use]
    pub fn is_throttled(&self, now: Instant) -> bool {
        self.throttled_until > now
    }

    /// Takes the partitions that were found aligned without a request.
    pub fn take_aligned(&mut self) -> Vec<PartitionKey> {
        std::mem::take(&mut self.aligned)
    }

    /// The request to send now, if any. A response may have `bytes_max` of records, and with 0 nothing is fetched.
    pub fn next_request(
        &mut self,
        now: Instant,
        logs: Logs<'_>,
        bytes_max: usize,
    ) -> Option<&Request> {
        if self.held_until > now {
            return None;
        }
        while let Some(first) = self.paused.first_entry().filter(|it| it.key().0 <= now) {
            let ((_, ticket), key) = first.remove_entry();
            if let Some(entry) = self.entries.get(&key).filter(|it| it.ticket == ticket) {
                self.place(key, entry.phase, None);
            }
        }
        let max_bytes = self.window.bytes().min(bytes_max);
        let (kind, requested) = self.choose(now, logs, max_bytes > 0)?;
        let partition_bytes = self.window.partition_bytes(max_bytes, requested.len());
        self.in_flight.push_back(Request {
            kind,
            requested,
            max_bytes,
            partition_bytes,
            as_of: now,
            sent_at: now,
        });
        self.in_flight.back()
    }

    fn choose(
        &mut self,
        now: Instant,
        logs: Logs<'_>,
        may_fetch: bool,
    ) -> Option<(RequestKind, Vec<Requested>)> {
        let count =
            |is: fn(&RequestKind) -> bool| self.in_flight.iter().filter(|it| is(&it.kind)).count();
        let has_session = count(|it| matches!(it, RequestKind::Session { .. })) > 0;
        let probes = count(|it| matches!(it, RequestKind::Probe));
        let others = self.in_flight.len() - probes - usize::from(has_session);
        // The source reads no request while it sends a response, so a large request must not follow others.
        let is_large = may_fetch && !has_session && self.listing.next_size() > REQUESTED_MAX;
        if is_large && !self.in_flight.is_empty() {
            return None;
        }
        if others < DEPTH && !is_large {
            let share = self.behind.len().div_ceil(DEPTH - others).min(REQUESTED_MAX);
            for (kind, count) in [
                (RequestKind::Compare, REQUESTED_MAX),
                (RequestKind::Locate, REQUESTED_MAX),
                (RequestKind::CatchUp, if may_fetch { share } else { 0 }),
            ] {
                let requested = self.take_queued(&kind, count, now, logs);
                if !requested.is_empty() {
                    return Some((kind, requested));
                }
            }
        }
        if !has_session && may_fetch && !self.listing.is_empty() {
            return Some((self.session_request(now, logs), Vec::new()));
        }
        let requested = if probes < DEPTH { self.take_probes(now) } else { Vec::new() };
        (!requested.is_empty()).then_some((RequestKind::Probe, requested))
    }

    /// Keeps the lag known while many partitions wait for their turn, or the rate holds them back.
    fn take_probes(&mut self, now: Instant) -> Vec<Requested> {
        if self.probing.is_empty() && now.since(self.probed_at) >= PROBE_INTERVAL {
            self.probed_at = now;
            self.probing.clone_from(&self.behind);
        }
        let queued = std::iter::from_fn(|| self.probing.pop_front());
        let requested = queued.filter_map(|(key, ticket)| {
            let source_epoch =
                self.entries.get(&key).filter(|it| it.ticket == ticket)?.source_epoch;
            let (end, epoch) = (Offset(0), LeaderEpoch::NONE);
            Some(Requested { key, source_epoch, end, epoch, is_proof: false, ticket })
        });
        requested.take(PROBED_MAX).collect()
    }

    fn take_queued(
        &mut self,
        kind: &RequestKind,
        count: usize,
        now: Instant,
        logs: Logs<'_>,
    ) -> Vec<Requested> {
        let mut requested = Vec::new();
        while requested.len() < count {
            let queue = match kind {
                RequestKind::Compare => &mut self.comparing,
                RequestKind::Locate => &mut self.locating,
                _ => &mut self.behind,
            };
            let Some((key, ticket)) = queue.pop_front() else { break };
            let Some(entry) = self.entries.get(&key).filter(|it| it.ticket == ticket) else {
                continue;
            };
            let (phase, source_epoch) = (entry.phase, entry.source_epoch);
            let is_usable = |it: &LogState| it.is_writable || matches!(phase, Phase::Compare(_));
            let Some(log) = logs(key).filter(is_usable) else {
                self.place(key, phase, Some(now));
                continue;
            };
            let epoch = match phase {
                Phase::Compare(earlier) => earlier.or(log.epoch_to_compare(source_epoch)),
                _ => Some(LeaderEpoch::NONE),
            };
            let is_proof = phase == Phase::Prove && log.start < log.end;
            match epoch {
                Some(epoch) => {
                    requested.push(Requested {
                        key,
                        source_epoch,
                        end: log.end,
                        epoch,
                        is_proof,
                        ticket,
                    });
                }
                None => {
                    self.aligned.push(key);
                    self.advance(key, Outcome::Aligned, now);
                }
            }
        }
        requested
    }

    fn session_request(&mut self, now: Instant, logs: Logs<'_>) -> RequestKind {
        let (entries, mut unusable) = (&self.entries, Vec::new());
        let (fields, may_wait) = self.listing.next_request(&mut |key| {
            let Some(log) = logs(key).filter(|it| it.is_writable) else {
                unusable.push(key);
                return None;
            };
            Some(Position {
                epoch: entries.get(&key)?.source_epoch,
                from: log.end,
                synced: log.end,
                last_epoch: None,
                log_start: log.start,
                max_bytes: i32::try_from(PARTITION_BYTES).unwrap_or(i32::MAX),
            })
        });
        for key in unusable {
            self.place(key, Phase::Session, Some(now));
        }
        // A long poll would hold up the requests behind it.
        let is_alone = self.in_flight.is_empty()
            && [&self.comparing, &self.locating, &self.behind].iter().all(|it| it.is_empty());
        let until_pause_ends =
            self.wakes_at(now).map_or(LONG_POLL, |at| at.since(now).min(LONG_POLL));
        let max_wait = if may_wait && is_alone { until_pause_ends } else { Duration::ZERO };
        RequestKind::Session { fields, max_wait }
    }

    /// Takes the request whose response has come, with `bytes` of records and this throttle time. `bytes` is `None`
    /// if the response names no partition. Give each of its partitions to [`Self::apply`], and then the request to
    /// [`Self::finish`].
    pub fn responded(
        &mut self,
        now: Instant,
        bytes: Option<usize>,
        throttle: Duration,
    ) -> Option<Request> {
        let mut request = self.in_flight.pop_front()?;
        if let (RequestKind::Session { max_wait, .. }, None) = (&request.kind, bytes) {
            // A long poll ends without news only when its time is over.
            request.as_of = now.min(request.sent_at + *max_wait);
        }
        self.window.responded(bytes.unwrap_or(0), now.since(request.sent_at));
        self.responded_at = now;
        if !throttle.is_zero() {
            self.throttled_until = now + throttle.min(THROTTLE_MAX);
            self.held_until = self.throttled_until;
        }
        Some(request)
    }

    /// The entry of `request` for a partition in its response; `None` if that is of no use any more.
    #[must_use]
    pub fn requested(&self, request: &Request, key: PartitionKey) -> Option<Requested> {
        let entry = self.entries.get(&key)?;
        if !matches!(request.kind, RequestKind::Session { .. }) {
            return request
                .requested
                .iter()
                .find(|it| it.key == key && it.ticket == entry.ticket)
                .copied();
        }
        let Position { epoch: source_epoch, from: end, .. } = *self.listing.position(key)?;
        let (epoch, ticket) = (LeaderEpoch::NONE, entry.ticket);
        Some(Requested { key, source_epoch, end, epoch, is_proof: false, ticket })
    }

    /// Whether the partition still waits for the outcome of `requested`.
    #[must_use]
    pub fn awaits(&self, requested: &Requested) -> bool {
        self.entries.get(&requested.key).is_some_and(|it| it.ticket == requested.ticket)
    }

    /// Moves a partition on.
    pub fn apply(&mut self, requested: &Requested, outcome: Outcome, now: Instant) {
        if self.awaits(requested) {
            self.advance(requested.key, outcome, now);
        }
    }

    fn advance(&mut self, key: PartitionKey, outcome: Outcome, now: Instant) {
        let Some(entry) = self.entries.get_mut(&key) else { return };
        if matches!(outcome, Outcome::AtEnd | Outcome::Behind) {
            entry.backoff.reset();
        }
        let (phase, pause) = match (outcome, entry.phase) {
            (Outcome::AtEnd | Outcome::Starved, Phase::Session) => {
                entry.is_confirmed = true;
                return self.listing.change(key);
            }
            // `finish` puts it first.
            (Outcome::Starved, _) => return,
            (Outcome::AtEnd, _) => (Phase::Session, None),
            (Outcome::Aligned, _) => match entry.goal {
                Goal::Compare => (Phase::Ended, None),
                Goal::Copy if !self.is_by_name => (Phase::Session, None),
                Goal::Copy | Goal::CopyByName => (Phase::Prove, None),
            },
            (Outcome::Earlier(epoch), _) => (Phase::Compare(Some(epoch)), None),
            (Outcome::Behind, _) => (Phase::Behind, None),
            (Outcome::OutOfRange, _) => (Phase::Locate, None),
            (Outcome::Retry, phase) => (phase, Some(now)),
            (Outcome::CompareAgain, _) => (Phase::Compare(None), Some(now)),
        };
        self.place(key, phase, pause);
    }

    /// Ends a request. `session` is the session id in a Fetch response, or `None` if the source has rejected the
    /// session. A response `is_void` if the source's quota has emptied it.
    pub fn finish(&mut self, request: &Request, session: Option<i32>, is_void: bool, now: Instant) {
        match (&request.kind, session) {
            (RequestKind::Session { fields, .. }, Some(id)) => {
                self.listing.opened(id, fields);
                if !is_void {
                    self.session_responded_at = Some(request.as_of);
                }
            }
            (RequestKind::Session { .. }, None) => {
                self.listing.lose();
                self.held_until = self.held_until.max(now + PAUSE_MIN);
            }
            _ => {}
        }
        for (at, requested) in request.requested.iter().enumerate().rev() {
            match request.kind {
                // The first partition gets a batch of any size, so the starved ones go first.
                RequestKind::CatchUp if self.awaits(requested) && (at > 0 || is_void) => {
                    self.behind.push_front((requested.key, requested.ticket));
                }
                // The source has nothing to send below its high watermark, so a long poll must wait for more.
                RequestKind::CatchUp => self.apply(requested, Outcome::AtEnd, now),
                RequestKind::Probe => {}
                _ => self.apply(requested, Outcome::Retry, now),
            }
        }
    }

    /// Puts a partition into the place for `phase`, or into a pause that begins at `pause`.
    fn place(&mut self, key: PartitionKey, phase: Phase, pause: Option<Instant>) {
        let Some(entry) = self.entries.get_mut(&key) else { return };
        if std::mem::take(&mut entry.is_confirmed) {
            entry.confirmed_at = self.session_responded_at;
        }
        self.tickets += 1;
        (entry.phase, entry.ticket) = (phase, self.tickets);
        self.listing.leave(key, false);
        if let Some(now) = pause {
            self.paused.insert((now + entry.backoff.pause(), entry.ticket), key);
            return entry.backoff.grow();
        }
        match phase {
            Phase::Compare(_) => self.comparing.push_back((key, entry.ticket)),
            Phase::Locate => self.locating.push_back((key, entry.ticket)),
            Phase::Prove | Phase::Behind => self.behind.push_back((key, entry.ticket)),
            Phase::Session => self.listing.change(key),
            Phase::Ended => {}
        }
    }
}

/// The requests that are under way at a time, besides that of the session.
const DEPTH: usize = 3;
/// The partitions in one of those requests.
const REQUESTED_MAX: usize = 256;
const PROBED_MAX: usize = 1024;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const LONG_POLL: Duration = Duration::from_millis(500);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The source's throttle time is obeyed up to this limit.
const THROTTLE_MAX: Duration = Duration::from_mins(5);

//! The fetcher's state on one connection: the session, the requests in flight, and when to send the next.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::rt::Instant;

use super::session::{Position, Positions, Session, SessionRequest};
use crate::cores::PartitionKey;

/// The state of one connection to the leader.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) session: Session,
    /// The positions of all partitions that the newest request covers, including unchanged ones.
    pub(super) sent: Positions,
    /// Fetch requests in flight: two at most.
    pub(super) in_flight: VecDeque<InFlightFetch>,
    /// How many requests have their response.
    responses: u64,
    /// How many waits for a sync have not ended.
    pub(super) sync_waits: usize,
    /// The leader accepts a separate synced offset on this connection: see [`Self::reads_ahead`].
    pub(super) leader_supports_synced_offset: bool,
    /// Whether no fetch has had a response yet, on this connection or since [`Self::replace_session`]. The first
    /// fetch does not wait for records, so that the session id is known at once.
    pub(super) is_new: bool,
    /// The fetch positions may have changed since the last request.
    pub(super) has_news: bool,
    /// The newest positions lack a partition because a request in flight fetches it, or so that the leader
    /// repeats its response. A request with them does not wait for records, or it would hold that partition up.
    pub(super) has_left_out: bool,
    /// Until when the next request waits for the syncs of the last response.
    awaits_syncs_until: Instant,
}

/// A Fetch request in flight.
#[derive(Debug)]
pub struct InFlightFetch {
    pub sent_at: Instant,
    pub session: SessionRequest,
    /// The positions that this request has replaced, if the request before it was still in flight.
    replaced: BTreeMap<PartitionKey, Option<Position>>,
}

/// The request whose response is to be applied. [`Fetcher::sent`](super::Fetcher::sent) has its positions.
#[derive(Debug)]
pub struct CompletedFetch {
    pub sent_at: Instant,
}

/// The session of a connection that is no longer needed.
#[derive(Debug)]
pub struct ClosingSession {
    pub session: Session,
    /// The fetches still in flight. Their responses must be read before closing, and one of them may open the
    /// session.
    pub in_flight: VecDeque<InFlightFetch>,
}

impl Connection {
    pub(super) fn new(session: Session) -> Self {
        Self {
            session,
            sent: Positions::new(),
            in_flight: VecDeque::new(),
            responses: 0,
            sync_waits: 0,
            leader_supports_synced_offset: false,
            is_new: true,
            has_news: true,
            has_left_out: false,
            awaits_syncs_until: Instant::ZERO,
        }
    }

    /// Resets the connection state, and returns the fetch session for the caller to close.
    pub(super) fn close(&mut self) -> ClosingSession {
        let Self { session, in_flight, .. } =
            std::mem::replace(self, Self::new(Session::default()));
        ClosingSession { session, in_flight }
    }

    /// Resets the connection state after a failure. The first request on the next connection closes the old
    /// fetch session.
    pub(super) fn abandon(&mut self) {
        *self = Self::new(Session::replacing(self.session.id()));
    }

    /// Makes the next request open another session. No request may be in flight.
    pub(super) fn replace_session(&mut self) {
        self.session.lost();
        self.is_new = true;
    }

    /// Whether the leader's session has the partition, and so leaves it out of responses while it is idle.
    pub(super) fn is_in_session(&self, key: PartitionKey) -> bool {
        self.session.is_open() && self.sent.contains_key(&key)
    }

    /// The number of the next request on this connection.
    pub(super) fn next_request(&self) -> u64 {
        self.responses + self.in_flight.len() as u64
    }

    /// Whether the request with this number has its response.
    pub(super) fn has_response(&self, request: u64) -> bool {
        request < self.responses
    }

    /// Handles a response and returns the request that it belongs to; `None` if the leader rejected the fetch
    /// session.
    pub(super) fn responded(
        &mut self,
        session: Option<i32>,
        supports_synced_offset: bool,
    ) -> Option<CompletedFetch> {
        let request = self.in_flight.pop_front().expect("a response has its request");
        self.leader_supports_synced_offset |= supports_synced_offset;
        self.responses += 1;
        self.is_new = false;
        match session {
            Some(id) => self.session.opened(id, &request.session),
            None => self.session.lost(),
        }
        session.map(|_| CompletedFetch { sent_at: request.sent_at })
    }

    /// Adds a request to those in flight. It has the positions of the last request, except for those in `news`.
    /// A partition without a position is left out.
    pub(super) fn send(
        &mut self,
        now: Instant,
        news: impl Iterator<Item = (PartitionKey, Option<Position>)>,
    ) {
        let (mut changed, mut forgotten) = (Positions::new(), Vec::new());
        let mut replaced = BTreeMap::new();
        for (key, position) in news {
            let before = match position {
                Some(position) => self.sent.insert(key, position),
                None => self.sent.remove(&key),
            };
            if before == position {
                continue;
            }
            match position {
                Some(position) => drop(changed.insert(key, position)),
                None => forgotten.push(key),
            }
            if !self.in_flight.is_empty() {
                replaced.insert(key, before);
            }
        }
        let session = self.session.next_request(&self.sent, changed, forgotten);
        self.in_flight.push_back(InFlightFetch { sent_at: now, session, replaced });
    }

    /// The partition's position in the request before the one at index `next` of those in flight.
    pub(super) fn sent_before(&self, next: usize, key: PartitionKey) -> Option<Position> {
        let replaced = self.in_flight.iter().skip(next).find_map(|it| it.replaced.get(&key));
        replaced.map_or_else(|| self.sent.get(&key).copied(), |position| *position)
    }

    /// Whether a request in flight fetches the partition from this offset.
    pub(super) fn is_fetching(&self, key: PartitionKey, epoch: LeaderEpoch, from: Offset) -> bool {
        let mut positions = (1..=self.in_flight.len()).filter_map(|it| self.sent_before(it, key));
        positions.any(|it| (it.epoch, it.from) == (epoch, from))
    }

    /// When the oldest request in flight times out.
    pub(super) fn timeout_at(&self) -> Option<Instant> {
        self.in_flight.front().map(|request| request.sent_at + RESPONSE_TIMEOUT)
    }

    /// Whether this follower keeps fetching while it syncs to disk. It then reports the finished sync in a
    /// second Fetch, which ends the long poll of the first. This needs an open fetch session, or both
    /// requests would open one.
    pub(super) fn reads_ahead(&self) -> bool {
        self.leader_supports_synced_offset && self.session.is_open()
    }

    /// Notes that the `bytes` of records in a response were appended.
    ///
    /// A few records are synced soon, and a request that waits for that can report it. Otherwise that takes a
    /// second request, which costs both brokers more than the records did.
    pub(super) fn appended(&mut self, now: Instant, bytes: usize) {
        if (1..=FEW_BYTES).contains(&bytes) {
            self.awaits_syncs_until = now + SYNC_AWAITED;
        }
    }

    /// The earliest time to send another request; `None` if a response or a sync must come first.
    pub(super) fn may_send_at(&self, now: Instant) -> Option<Instant> {
        match (self.in_flight.front(), self.reads_ahead()) {
            (None, true) if self.sync_waits > 0 => Some(self.awaits_syncs_until.max(now)),
            (None, true) => Some(now),
            (None, false) => (self.sync_waits == 0).then_some(now),
            // Send a second Fetch only once the first is probably in a long poll, which the second then ends.
            // If the leader were about to return records, both responses would contain them.
            (Some(first), true)
                if self.in_flight.len() < FETCHES_IN_FLIGHT_MAX && self.has_news =>
            {
                Some(first.sent_at + HELD_AFTER)
            }
            (Some(_), _) => None,
        }
    }
}

/// The most requests that a follower has in flight on a connection; Kafka's has one. Never raise this:
/// leaders, also of other releases, conclude from it that a response was read, and reuse its memory.
pub const FETCHES_IN_FLIGHT_MAX: usize = 2;
/// If the leader does not respond within this time, the fetcher reconnects.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// After a larger response the follower fetches at once, so that the network and the drive work together.
const FEW_BYTES: usize = 256 << 10;
/// The longest time for which a slow sync delays the next request.
const SYNC_AWAITED: Duration = Duration::from_millis(1);
/// A request without a response after this time is assumed to be in a long poll.
const HELD_AFTER: Duration = Duration::from_micros(300);

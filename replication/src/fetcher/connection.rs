//! The fetcher's state on one connection: the session, the requests in flight, and when to send the next.

use std::collections::VecDeque;
use std::time::Duration;

use engine::rt::Instant;

use super::session::{Positions, Session, SessionRequest};

/// One stretch of fetching by one connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) session: Session,
    /// Requests without an answer: two at most.
    pub(super) in_flight: VecDeque<InFlightFetch>,
    /// How many waits for a sync have not ended.
    pub(super) sync_waits: usize,
    /// The leader accepts a separate synced offset on this connection: see [`Self::reads_ahead`].
    pub(super) leader_supports_synced_offset: bool,
    /// No fetch has had a response yet. The first one does not wait for records, so that the session's id is
    /// known at once.
    pub(super) is_new: bool,
    /// There is more to ask or to say than the last request did.
    pub(super) has_news: bool,
}

/// A request that was sent.
#[derive(Debug)]
pub struct InFlightFetch {
    pub sent_at: Instant,
    pub session: SessionRequest,
    /// Everything that it is about.
    pub positions: Positions,
}

/// The session of a connection that is no longer needed.
#[derive(Debug)]
pub struct Closing {
    pub session: Session,
    /// Their responses come first, and one of them may open the session.
    pub in_flight: VecDeque<InFlightFetch>,
}

impl Connection {
    pub(super) fn new(session: Session) -> Self {
        Self {
            session,
            in_flight: VecDeque::new(),
            sync_waits: 0,
            leader_supports_synced_offset: false,
            is_new: true,
            has_news: true,
        }
    }

    /// Starts over, and leaves it to the caller to close the session.
    pub(super) fn close(&mut self) -> Closing {
        let Self { session, in_flight, .. } =
            std::mem::replace(self, Self::new(Session::default()));
        Closing { session, in_flight }
    }

    /// Starts over after a failure. The first request on the next connection closes the session.
    pub(super) fn abandon(&mut self) {
        *self = Self::new(Session::replacing(self.session.id()));
    }

    /// Returns the request that was answered, unless the leader rejects the session.
    pub(super) fn responded(
        &mut self,
        session: Option<i32>,
        supports_synced_offset: bool,
    ) -> Option<InFlightFetch> {
        let request = self.in_flight.pop_front().expect("an answer has its request");
        self.leader_supports_synced_offset |= supports_synced_offset;
        self.is_new = false;
        match session {
            Some(id) => self.session.opened(id, &request.session),
            None => self.session.lost(),
        }
        session.map(|_| request)
    }

    /// When the oldest request in flight times out.
    pub(super) fn timeout_at(&self) -> Option<Instant> {
        self.in_flight.front().map(|request| request.sent_at + RESPONSE_TIMEOUT)
    }

    /// Whether this broker reads on while it syncs. It then reports the sync by a second request, which ends the
    /// first one's long poll. Without a session both would ask for one.
    pub(super) fn reads_ahead(&self) -> bool {
        self.leader_supports_synced_offset && self.session.is_open()
    }

    /// From when on another request makes sense; none while only an answer can bring that about.
    pub(super) fn may_send_at(&self, now: Instant) -> Option<Instant> {
        match (self.in_flight.front(), self.reads_ahead()) {
            (None, true) => Some(now),
            (None, false) => (self.sync_waits == 0).then_some(now),
            // The leader holds the first one back for want of records, and answers it when the second
            // comes. Were it about to send some, they would come twice.
            (Some(first), true) if self.in_flight.len() == 1 && self.has_news => {
                Some(first.sent_at + HELD_AFTER)
            }
            (Some(_), _) => None,
        }
    }
}

/// A leader that says nothing for so long is asked by another connection.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that is not answered within this time waits for records.
const HELD_AFTER: Duration = Duration::from_micros(300);

//! A member of a classic group.

use std::rc::Rc;
use std::time::Duration;

use crate::group::{Memory, Ticket};
use crate::memory::Charge;

/// State of a member.
#[derive(Debug)]
pub(super) struct Member {
    /// The group instance id, for a static member.
    pub(super) instance: Option<Rc<str>>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    pub(super) protocols: Protocols,
    /// The assignment in the current generation, once the group is stable.
    pub(super) assignment: Vec<u8>,
    /// The member has not received its first JoinGroup response, so it cannot send heartbeats yet.
    pub(super) is_new: bool,
    /// The member's JoinGroup request, while it waits for the other members.
    pub(super) join: Option<Join>,
    /// The member's SyncGroup request, while it waits for the leader's assignment.
    pub(super) sync: Option<Ticket>,
    /// The member has joined this generation but has not sent SyncGroup yet.
    pub(super) owes_sync: bool,
    /// When the session expires. `None` while a request of the member is parked.
    pub(super) silent_at: Option<Duration>,
    pub(super) charge: Charge,
}

/// A parked JoinGroup request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Join {
    pub(super) ticket: Ticket,
}

impl Member {
    pub(super) fn new(
        memory: &Rc<Memory>,
        instance: Option<Rc<str>>,
        client: (String, String),
        timeouts: (Duration, Duration),
        protocols: Protocols,
    ) -> Self {
        let mut member = Self {
            instance,
            client_id: client.0,
            client_host: client.1,
            session_timeout: timeouts.0,
            rebalance_timeout: timeouts.1,
            protocols,
            assignment: Vec::new(),
            is_new: false,
            join: None,
            sync: None,
            owes_sync: false,
            silent_at: None,
            charge: Charge::new(memory, 0),
        };
        member.weigh();
        member
    }

    /// Whether a JoinGroup or SyncGroup request of the member is parked.
    pub(super) fn waits(&self) -> bool {
        self.join.is_some() || self.sync.is_some()
    }

    /// Recomputes the member's memory charge after a change.
    pub(super) fn weigh(&mut self) {
        let names = self.client_id.len() + self.client_host.len();
        let bytes = MEMBER_BYTES + names + self.protocols.bytes() + self.assignment.len();
        self.charge.set(bytes);
    }
}

/// The protocols (assignors) that a member supports, in order of preference, each with its
/// metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Protocols(Vec<(Rc<str>, Vec<u8>)>);

impl Protocols {
    /// Keeps the order of the request. Duplicate names are dropped.
    pub(in crate::group) fn new(sent: impl IntoIterator<Item = (Rc<str>, Vec<u8>)>) -> Self {
        let mut seen = lean::SortedSet::new();
        Self(sent.into_iter().filter(|(name, _)| seen.insert(Rc::clone(name))).collect())
    }

    pub(in crate::group) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::group) fn iter(&self) -> impl Iterator<Item = (&Rc<str>, &[u8])> {
        self.0.iter().map(|(name, metadata)| (name, &**metadata))
    }

    /// The protocol that the member prefers.
    pub(in crate::group) fn first(&self) -> Option<(&Rc<str>, &[u8])> {
        self.iter().next()
    }

    /// Returns a copy with `protocol` moved to the front, if it is in the list.
    pub(in crate::group) fn with_first(&self, protocol: &str) -> Self {
        let mut protocols = self.0.clone();
        protocols.sort_by_key(|(name, _)| **name != *protocol);
        Self(protocols)
    }

    /// The metadata for `protocol`; empty if the member does not support it.
    pub(super) fn metadata(&self, protocol: &str) -> &[u8] {
        let found = self.iter().find(|(name, _)| ***name == *protocol);
        found.map_or(&[], |(_, metadata)| metadata)
    }

    pub(in crate::group) fn bytes(&self) -> usize {
        self.iter().map(|(name, metadata)| PROTOCOL_BYTES + name.len() + metadata.len()).sum()
    }
}

/// Memory overhead of a member, in addition to its strings, metadata and assignment.
pub(super) const MEMBER_BYTES: usize = 640;
/// Memory overhead of each protocol of a member.
const PROTOCOL_BYTES: usize = 96;

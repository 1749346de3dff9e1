//! The follower's side of a fetch session (KIP-227), without I/O.

use std::collections::BTreeMap;

use engine::ids::{LeaderEpoch, Offset};

use crate::cores::PartitionKey;

/// What a follower sends in a Fetch request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The current leader epoch.
    pub epoch: LeaderEpoch,
    /// The fetch offset.
    pub from: Offset,
    /// All records below this offset are synced. Only Odradek leaders understand it.
    pub synced: Offset,
    /// The leader epoch of the follower's last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// Maximum number of bytes to fetch from the partition at a time.
    pub max_bytes: i32,
}

/// The positions of all partitions to fetch from one leader.
pub type Positions = BTreeMap<PartitionKey, Position>;

/// The session that the leader holds for this follower.
#[derive(Debug, Default)]
pub struct Session {
    /// The session id; 0 if there is none. While `epoch` is 0, this is the id of an old session that the next
    /// request closes.
    id: i32,
    /// The session epoch of the next request; 0 requests a new session.
    epoch: i32,
}

/// The session fields of a Fetch request.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// The session id to send.
    pub id: i32,
    /// The session epoch to send.
    pub epoch: i32,
    /// New or changed partitions.
    pub changed: Positions,
    /// Partitions to remove from the session.
    pub forgotten: Vec<PartitionKey>,
}

impl Session {
    /// Whether the leader holds a session. Only then may a second request be sent before the first
    /// has a response.
    pub fn is_open(&self) -> bool {
        self.epoch != 0
    }

    /// The session that the leader may hold; 0 if none.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The first request closes session `id`, whose state is unknown after a broken connection.
    pub(crate) fn replacing(id: i32) -> Self {
        Self { id, ..Self::default() }
    }

    /// Builds the session fields of the next request. `changed` and `forgotten` lead from the positions of the
    /// last request to `all`, which a request without a session lists instead.
    pub(crate) fn next_request(
        &mut self,
        all: &Positions,
        changed: Positions,
        forgotten: Vec<PartitionKey>,
    ) -> SessionRequest {
        let (id, epoch) = (self.id, self.epoch);
        if !self.is_open() {
            return SessionRequest { id, epoch, changed: all.clone(), forgotten: Vec::new() };
        }
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        SessionRequest { id, epoch, changed, forgotten }
    }

    /// Handles the response to the request with the session fields `named`. `id` is the session id in the
    /// response.
    pub fn opened(&mut self, id: i32, named: &SessionRequest) {
        match (named.epoch, id) {
            // The leader opened no session, because its session cache is full.
            (0, 0) => *self = Self::default(),
            (0, id) => *self = Self { id, epoch: 1 },
            _ => {}
        }
    }

    /// The session is of no more use: the next request closes it and opens another.
    pub(crate) fn lost(&mut self) {
        *self = Self::replacing(self.id);
    }
}

#[cfg(test)]
mod tests {
    use engine::ids::{PartitionId, TopicId};
    use wire::primitives::Uuid;

    use super::*;

    fn key(partition: i32) -> PartitionKey {
        PartitionKey { topic: TopicId(Uuid([1; 16])), partition: PartitionId(partition) }
    }

    fn at(from: i64) -> Position {
        let (epoch, from) = (LeaderEpoch(3), Offset(from));
        Position { epoch, from, synced: from, last_epoch: None, log_start: Offset(0), max_bytes: 1 }
    }

    #[test]
    fn a_request_names_all_partitions_unless_the_leader_has_a_session() {
        let mut session = Session::default();
        let (all, one): (Positions, Positions) =
            ([(key(0), at(5)), (key(1), at(8))].into(), [(key(1), at(8))].into());
        let next = |session: &mut Session| session.next_request(&all, one.clone(), vec![key(2)]);
        let opening = next(&mut session);
        assert_eq!((opening.id, opening.epoch, &opening.changed), (0, 0, &all));
        session.opened(0, &opening);
        assert_eq!(next(&mut session), opening, "the leader has no room for a session");
        session.opened(9, &opening);
        for epoch in [1, 2] {
            let (changed, forgotten) = (one.clone(), vec![key(2)]);
            assert_eq!(next(&mut session), SessionRequest { id: 9, epoch, changed, forgotten });
        }
        session.lost();
        assert_eq!(next(&mut session), SessionRequest { id: 9, ..opening });
    }
}

//! The follower's side of a fetch session (KIP-227), without I/O: which of the partitions that it follows a
//! request has to name.

use std::collections::BTreeMap;

use engine::ids::{LeaderEpoch, Offset};

use crate::cores::PartitionKey;

/// What a follower says of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Epoch of the leader that it follows.
    pub epoch: LeaderEpoch,
    /// Where it reads on.
    pub from: Offset,
    /// Everything below is on its disk. Only leaders of our kind understand that.
    pub synced: Offset,
    /// Epoch of its last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// Its first offset.
    pub log_start: Offset,
    /// How much it wants at a time.
    pub max_bytes: i32,
}

/// All that is to be fetched from one leader.
pub type Positions = BTreeMap<PartitionKey, Position>;

/// What the leader remembers.
#[derive(Debug, Default)]
pub struct Session {
    /// 0 without one. While the epoch is 0, an earlier session that the next request closes.
    id: i32,
    /// Of the next request; 0 asks for a new session.
    epoch: i32,
    known: Positions,
}

/// The session's part of a request.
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
    /// Whether the leader remembers anything: only then may a request follow before another is answered.
    pub fn is_open(&self) -> bool {
        self.epoch != 0
    }

    /// The session that the leader may hold; 0 if none.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The first request closes session `id`, whose state is unknown after a broken connection.
    pub(super) fn replacing(id: i32) -> Self {
        Self { id, ..Self::default() }
    }

    /// What the next request names so that the leader knows `wanted`.
    pub(super) fn next_request(&mut self, wanted: &Positions) -> SessionRequest {
        let changed = wanted.iter().filter(|(key, now)| self.known.get(key) != Some(now));
        let changed = changed.map(|(key, now)| (*key, *now)).collect();
        let gone = self.known.keys().filter(|key| !wanted.contains_key(key));
        let forgotten = gone.copied().collect();
        let request = SessionRequest { id: self.id, epoch: self.epoch, changed, forgotten };
        if self.is_open() {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
            self.known.clone_from(wanted);
        }
        request
    }

    /// The leader has answered the request that opened the session with `named`.
    pub fn opened(&mut self, id: i32, named: &SessionRequest) {
        match (named.epoch, id) {
            // The leader has no free slot.
            (0, 0) => *self = Self::default(),
            (0, id) => *self = Self { id, epoch: 1, known: named.changed.clone() },
            _ => {}
        }
    }

    /// The leader rejects the session: the next request closes it and opens another.
    pub(super) fn lost(&mut self) {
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
    fn a_session_names_what_is_new() {
        let mut session = Session::default();
        let both: Positions = [(key(0), at(5)), (key(1), at(7))].into();
        let opening = session.next_request(&both);
        assert_eq!((opening.id, opening.epoch, opening.changed.len()), (0, 0, 2));
        session.opened(0, &opening);
        assert_eq!(
            session.next_request(&both).changed.len(),
            2,
            "the leader has no room for a session"
        );
        session.opened(9, &opening);
        let moved: Positions = [(key(0), at(5)), (key(1), at(8))].into();
        let request = session.next_request(&moved);
        assert_eq!((request.id, request.epoch), (9, 1));
        assert_eq!(request.changed, [(key(1), at(8))].into());
        let one: Positions = [(key(1), at(8))].into();
        let request = session.next_request(&one);
        assert_eq!((request.epoch, request.changed.len()), (2, 0));
        assert_eq!(request.forgotten, [key(0)]);
        session.lost();
        let request = session.next_request(&one);
        assert_eq!((request.id, request.epoch, request.changed.len()), (9, 0, 1));
    }
}

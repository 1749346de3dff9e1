//! The follower's side of a fetch session (KIP-227), without I/O: which of the partitions that it follows a
//! request has to name.

use std::collections::BTreeMap;

use engine::ids::{LeaderEpoch, Offset};
use replication::cores::PartitionKey;
use wire::msg::fetch::{FetchPartition, FetchTopic, ForgottenTopic};

/// What a follower says of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// Epoch of the leader that it follows.
    pub(super) epoch: LeaderEpoch,
    /// Where it reads on.
    pub(super) from: Offset,
    /// Everything below is on its disk. Only leaders of our kind understand that.
    pub(super) synced: Offset,
    /// Epoch of its last record.
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// Its first offset.
    pub(super) log_start: Offset,
    /// How much it wants at a time.
    pub(super) max_bytes: i32,
}

/// All that is to be fetched from one leader.
pub(super) type Positions = BTreeMap<PartitionKey, Position>;

/// What the leader remembers.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// 0 without one. While the epoch is 0, an earlier session that the next request closes.
    id: i32,
    /// Of the next request; 0 asks for a new session.
    epoch: i32,
    known: Positions,
}

/// The session's part of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Named {
    pub(super) id: i32,
    pub(super) epoch: i32,
    /// New or changed partitions.
    pub(super) changed: Positions,
    pub(super) forgotten: Vec<PartitionKey>,
}

impl Session {
    /// Whether the leader remembers anything: only then may a request follow before another is answered.
    pub(super) fn is_open(&self) -> bool {
        self.epoch != 0
    }

    /// The session that the leader may hold; 0 if none.
    pub(super) fn id(&self) -> i32 {
        self.id
    }

    /// The first request closes session `id`, whose state is unknown after a broken connection.
    pub(super) fn replacing(id: i32) -> Self {
        Self { id, ..Self::default() }
    }

    /// What the next request names so that the leader knows `wanted`.
    pub(super) fn ask(&mut self, wanted: &Positions) -> Named {
        let changed = wanted.iter().filter(|(key, now)| self.known.get(key) != Some(now));
        let changed = changed.map(|(key, now)| (*key, *now)).collect();
        let gone = self.known.keys().filter(|key| !wanted.contains_key(key));
        let forgotten = gone.copied().collect();
        let named = Named { id: self.id, epoch: self.epoch, changed, forgotten };
        if self.is_open() {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
            self.known.clone_from(wanted);
        }
        named
    }

    /// The leader has answered the request that opened the session with `named`.
    pub(super) fn opened(&mut self, id: i32, named: &Named) {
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

/// Partitions of one topic, as a request has them.
pub(super) fn topics(positions: &Positions, takes_synced: bool) -> Vec<FetchTopic<'static>> {
    let mut topics: Vec<(wire::primitives::Uuid, Vec<FetchPartition>)> = Vec::new();
    for (key, position) in positions {
        let partition = FetchPartition {
            partition: key.partition.0,
            current_leader_epoch: position.epoch.0,
            fetch_offset: position.from.0,
            last_fetched_epoch: position.last_epoch.map_or(-1, |epoch| epoch.0),
            log_start_offset: position.log_start.0,
            partition_max_bytes: position.max_bytes,
            synced_offset: if takes_synced { position.synced.0 } else { -1 },
            ..FetchPartition::default()
        };
        match topics.last_mut() {
            Some((topic, partitions)) if *topic == key.topic.0 => partitions.push(partition),
            _ => topics.push((key.topic.0, vec![partition])),
        }
    }
    let topic = |(topic_id, partitions): (_, Vec<_>)| FetchTopic {
        topic_id,
        partitions: partitions.into(),
        ..FetchTopic::default()
    };
    topics.into_iter().map(topic).collect()
}

/// Partitions that the leader is to forget, as a request has them.
pub(super) fn forgotten_topics(keys: &[PartitionKey]) -> Vec<ForgottenTopic<'static>> {
    let topic = |key: &PartitionKey| ForgottenTopic {
        topic_id: key.topic.0,
        partitions: vec![key.partition.0].into(),
        ..ForgottenTopic::default()
    };
    keys.iter().map(topic).collect()
}

/// The epoch of a request that closes its session.
pub(super) const CLOSES: i32 = -1;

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
        let opening = session.ask(&both);
        assert_eq!((opening.id, opening.epoch, opening.changed.len()), (0, 0, 2));
        session.opened(0, &opening);
        assert_eq!(session.ask(&both).changed.len(), 2, "the leader has no room for a session");
        session.opened(9, &opening);
        let moved: Positions = [(key(0), at(5)), (key(1), at(8))].into();
        let named = session.ask(&moved);
        assert_eq!((named.id, named.epoch), (9, 1));
        assert_eq!(named.changed, [(key(1), at(8))].into());
        let one: Positions = [(key(1), at(8))].into();
        let named = session.ask(&one);
        assert_eq!((named.epoch, named.changed.len()), (2, 0));
        assert_eq!(named.forgotten, [key(0)]);
        session.lost();
        let named = session.ask(&one);
        assert_eq!((named.id, named.epoch, named.changed.len()), (9, 0, 1));
    }
}

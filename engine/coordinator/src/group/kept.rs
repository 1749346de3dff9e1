//! The offsets of deleted topics that can still come back.
//!
//! Offsets are stored by the topic's name, which is free at once. So they move to the name `deleted:<topic id>`, which no
//! topic can have and no response shows. From there they move to the undeleted topic, or are deleted with the replicas.
//! A move follows from the offset's topic id and the metadata alone, so any later coordinator can finish it.

use std::rc::Rc;
use std::sync::Arc;

use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use super::Shard;
use super::offsets::{Change, CommittedOffset};

/// What has become of a topic that no longer exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicFate {
    /// The topic can still be undeleted.
    Kept,
    /// The topic has come back, with this name and id. Partitions that have lost records have the highest offset from
    /// which a group skips no new ones.
    Undeleted(Arc<str>, Uuid, SortedMap<i32, i64>),
    /// The topic cannot come back.
    Gone,
}

pub(super) fn is_hidden(topic: &str) -> bool {
    topic.starts_with(HIDDEN)
}

impl Shard {
    /// Moves or deletes all offsets of a group that are not where the fates of their topics want them. Returns the
    /// number of offsets that it has visited.
    pub fn follow_fates(&mut self, group: &Rc<str>, fate_of: &dyn Fn(Uuid) -> TopicFate) -> usize {
        let Some(found) = self.groups.get(group) else { return 0 };
        let (mut topics, mut visited) = (SortedSet::new(), 0);
        for (topic, _, offset) in found.offsets.with_hidden() {
            topics.insert((Rc::clone(topic), offset.topic_id));
            visited += 1;
        }
        for (topic, id) in topics {
            if id.is_zero() || self.topics.name(id).is_some() && !is_hidden(&topic) {
                continue;
            }
            // That the metadata lacks a topic is no proof of its deletion.
            match fate_of(id) {
                TopicFate::Gone if !is_hidden(&topic) => {}
                fate => visited += self.follow_fate(group, (&topic, id), &fate),
            }
        }
        visited
    }

    /// Does the same for the offsets that a group has under one name for the deleted topic `id`.
    pub fn follow_fate(
        &mut self,
        group: &Rc<str>,
        (topic, id): (&str, Uuid),
        fate: &TopicFate,
    ) -> usize {
        let (to, new_id): (Rc<str>, _) = match fate {
            TopicFate::Kept if is_hidden(topic) => return 0,
            TopicFate::Kept => (format!("{HIDDEN}{id}").into(), id),
            TopicFate::Undeleted(name, heir, _) => (Rc::from(&**name), *heir),
            TopicFate::Gone => return self.topic_deleted_in(group, topic, id),
        };
        let Some(found) = self.groups.get(group).filter(|it| !it.is_deleting) else { return 0 };
        let offsets = &found.offsets;
        // What a client has committed for the undeleted topic is newer.
        let taken: SortedSet<_> =
            offsets.in_topic(&to).filter(|it| it.2 == new_id).map(|it| it.1).collect();
        let moved = offsets.in_topic(topic).filter_map(|(_, partition, _)| {
            let old = offsets.get(topic, partition).filter(|_| !taken.contains(&partition))?;
            (old.topic_id.is_zero() || old.topic_id == id).then(|| {
                let mut offset = CommittedOffset { topic_id: new_id, ..old.clone() };
                if let TopicFate::Undeleted(_, _, ends) = fate
                    && let Some(end) = ends.get(&partition).filter(|end| **end < old.offset)
                {
                    (offset.offset, offset.leader_epoch) = (*end, -1);
                }
                Change { topic: Rc::clone(&to), partition, offset: Some(offset) }
            })
        });
        let moved: Vec<_> = moved.collect();
        for changes in moved.chunks(MOVED_PER_BATCH) {
            if self.change_offsets(group, changes.to_vec(), None, None).is_err() {
                // One offset has fitted into a batch before.
                for change in changes {
                    let _ = self.change_offsets(group, vec![change.clone()], None, None);
                }
            }
        }
        // The tombstones follow in the log, so a crash leaves an offset twice rather than not at all.
        moved.len() + self.topic_deleted_in(group, topic, id)
    }

    /// Whether a group that stays has offsets of the topic `id`, under any name.
    #[must_use]
    pub fn has_offsets_in(&self, id: Uuid) -> bool {
        let mut groups = self.groups.values().filter(|it| !it.is_deleting);
        groups.any(|it| it.offsets.with_hidden().any(|(_, _, offset)| offset.topic_id == id))
    }
}

const HIDDEN: &str = "deleted:";
const MOVED_PER_BATCH: usize = 128;

//! Whether the remote segments of a topic that is not tiered may be deleted, and the list of those that stay.
//!
//! They go only on a recorded decision. That the metadata lacks a topic or its config proves nothing, because a
//! recovery of the cluster metadata may have lost either. No I/O.

use config::Config;
use engine::ids::TopicId;
use engine::tier::record::SegmentState;
use lean::SortedMap;
use replication::controller::kept::{Deleted, State, grace_end};
use replication::controller::restore::Undelete;
use replication::controller::tier::deleted_at;
use replication::image::Image;
use wire::msg::describe_facts::{KeptFacts, kept};

use super::ledger::Ledger;

/// What becomes of a topic's remote segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The topic is tiered, so its leaders apply its retention.
    Tiered,
    /// An operator has given the segments up, and no grace period is left.
    Released,
    /// The topic is deleted, and the segments stay until that time.
    Grace(i64),
    /// The segments wait for an operator. The cause is one of [`kept`].
    Undecided(i8),
}

impl Fate {
    pub(super) fn of(image: &Image, config: &Config, topic: TopicId, now_ms: i64) -> Self {
        if image.is_tiered(topic) {
            return Self::Tiered;
        }
        if let Some(topic) = image.topics().get(topic) {
            return match image.configs().of_topic(config, &topic.name).remote_log_delete_on_disable
            {
                true => Self::Released,
                false => Self::Undecided(kept::UNTIERED),
            };
        }
        if Undelete::of(image, topic).is_some() {
            return Self::Undecided(kept::UNDELETING);
        }
        let Some(deleted_ms) = deleted_at(image, topic) else {
            return Self::Undecided(kept::MISSING);
        };
        // The undeleted topic has copies of them all, and a purge of that topic would not reach the originals. That
        // does not hold for a topic that had lost its tiering, whose deletion is not recorded above.
        if Deleted::of(image, topic).is_some_and(|it| matches!(it.state, State::Undeleted(_))) {
            return Self::Released;
        }
        grace_end(config, deleted_ms, now_ms).map_or(Self::Released, Self::Grace)
    }
}

/// The segments that stay although their topics are not tiered.
#[derive(Clone, Debug, Default)]
pub(super) struct Kept(SortedMap<TopicId, KeptFacts>);

impl Kept {
    pub(super) fn of(ledger: &Ledger, fate: impl Fn(TopicId) -> Fate) -> Self {
        let mut all = Self::default();
        for (key, (name, catalog)) in &ledger.partitions {
            let (cause, due_ms) = match fate(key.topic) {
                Fate::Tiered | Fate::Released => continue,
                Fate::Grace(due_ms) => (kept::DELETED, due_ms),
                Fate::Undecided(cause) => (cause, -1),
            };
            let staying = catalog.iter().filter(|it| it.state != SegmentState::DeleteStarted);
            let (segments, bytes) =
                staying.fold((0, 0), |(count, bytes), it| (count + 1, bytes + i64::from(it.size)));
            let (topic, topic_id) = (name.clone(), key.topic.0);
            all.add(&KeptFacts { topic, topic_id, cause, segments, bytes, due_ms });
        }
        all
    }

    /// Adds more segments of a topic, unless the list is full.
    pub(super) fn add(&mut self, more: &KeptFacts) {
        let topic = TopicId(more.topic_id);
        if let Some(known) = self.0.get_mut(&topic) {
            known.segments += more.segments;
            known.bytes += more.bytes;
        } else if more.segments > 0 && self.0.len() < TOPICS_MAX {
            self.0.insert(topic, more.clone());
        }
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &KeptFacts> {
        self.0.values()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Logs what the list `before` lacked.
    pub(super) fn log_news(&self, before: &Self, now_ms: i64) {
        for (id, KeptFacts { topic, cause, due_ms, .. }) in &self.0 {
            if before.0.get(id).is_some_and(|it| (it.cause, it.due_ms) == (*cause, *due_ms)) {
                continue;
            }
            match *cause {
                // The hold on retention has a log line of its own.
                kept::DELETED if *due_ms == i64::MAX => {}
                kept::DELETED => {
                    let minutes =
                        due_ms.saturating_sub(now_ms).max(0).cast_unsigned().div_ceil(60_000);
                    logging::info!(
                        "the remote segments of the deleted topic {topic} are deleted in {} h {} min \
                         (odradek.tier.delete.grace.ms); `odradek tier undelete {topic} --id {id}` \
                         brings it back, and `odradek tier purge {id}` deletes them now",
                        minutes / 60,
                        minutes % 60
                    );
                }
                kept::UNDELETING => {}
                kept::MISSING => logging::warn!(
                    "keeping the remote segments of topic {topic}, because the metadata has neither \
                     that topic nor a record of its deletion; `odradek tier undelete {topic} --id {id}` \
                     brings it back, and `odradek tier purge {id}` deletes them"
                ),
                _ => logging::warn!("keeping the remote segments of topic {topic}: {LOST_TIERING}"),
            }
        }
    }
}

/// What the operator is told about a topic that has remote segments, but neither config.
pub(super) const LOST_TIERING: &str = "the topic has remote records, but lacks \
    remote.storage.enable=true, as after a recovery of the cluster metadata. Set it again together with \
    the topic's retention, or set remote.log.delete.on.disable=true to delete those records";
const TOPICS_MAX: usize = 1_000;

#[cfg(test)]
mod tests {
    use replication::image::ResourceKind;
    use wire::primitives::Uuid;
    use wire::record::metadata::{ConfigRecord, MetadataRecord, TopicRecord};

    use super::*;

    const TOPIC: TopicId = TopicId(Uuid([7; 16]));

    fn set(kind: ResourceKind, resource: &str, name: &str, value: &str) -> MetadataRecord {
        let (resource_name, name) = (resource.to_owned(), name.to_owned());
        let (resource_type, value) = (kind.code(), Some(value.to_owned()));
        ConfigRecord { resource_type, resource_name, name, value }.into()
    }

    fn fate(records: &[MetadataRecord], grace_ms: i64, now_ms: i64) -> Fate {
        let mut image = Image::default();
        records.iter().for_each(|it| image.replay(it).expect("it fits"));
        let config = Config::builder().set(&format!("odradek.tier.delete.grace.ms={grace_ms}"));
        let (config, _) = image.configs().of_node(&config.build().expect("valid"), 1.into());
        Fate::of(&image, &config, TOPIC, now_ms)
    }

    #[test]
    fn only_a_recorded_decision_releases_segments() {
        let topic =
            || MetadataRecord::from(TopicRecord { name: "t".to_owned(), topic_id: TOPIC.0 });
        let with = |key| [topic(), set(ResourceKind::Topic, "t", key, "true")];
        assert_eq!(fate(&[], 0, 0), Fate::Undecided(kept::MISSING));
        assert_eq!(fate(&[topic()], 0, 0), Fate::Undecided(kept::UNTIERED));
        assert_eq!(fate(&with("remote.storage.enable"), 0, 0), Fate::Tiered);
        assert_eq!(fate(&with("remote.log.delete.on.disable"), 50, 0), Fate::Released);
        let deleted = [set(ResourceKind::Broker, "-3", &format!("odradek.deleted.{TOPIC}"), "100")];
        let fates = [(50, 149), (50, 150), (0, 99)].map(|(grace, now)| fate(&deleted, grace, now));
        assert_eq!(fates, [Fate::Grace(150), Fate::Released, Fate::Released]);
        let hold = set(ResourceKind::Broker, "", "odradek.retention.hold.until.ms", "200");
        let held = [deleted[0].clone(), hold];
        let fates = [(50, 199), (0, 199), (50, 200)].map(|(grace, now)| fate(&held, grace, now));
        assert_eq!(fates, [Fate::Grace(200), Fate::Grace(200), Fate::Released]);
    }
}

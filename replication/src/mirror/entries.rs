//! How mirrors are kept as configs of broker -4. A value is a list of words, to which a later release may add.
//!
//! | key | value |
//! |---|---|
//! | `odradek.mirror:mirror:NAME` | id, state, source cluster, start and end of the producer ids that the source has skipped |
//! | `odradek.mirror:setting:NAME:KEY` | the setting |
//! | `odradek.mirror:topic:ID` | mirror, state, failure, source topic, source cluster, start and end of the last drill |
//! | `odradek.mirror:cut:ID:PARTITION` | epoch, offset, previous epoch, lowest offset, time |
//! | `odradek.producer.ids` | the end of the old ids, the start of the new ones |
//! | `odradek.producer.sources` | whose producers the logs may have: `none`, `only` and a cluster, or `several` |
//! | `odradek.used.id:ID` | the source topic of a deleted copy |
//! | `odradek.used.id:any` | a deleted topic may have had any id of another cluster |

use std::ops::Range;
use std::sync::Arc;

use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ProducerId, TopicId};
use wire::record::metadata::{ConfigRecord, MetadataRecord};

use super::{Cut, Mirror, MirrorSettings, MirrorState, MirroredTopic, TopicState};
use crate::image::{ConfigMap, ConfigResource, Delta, Image};

impl Image {
    /// Whether there is a mirror, or a topic that once was mirrored. This reads one flag.
    #[must_use]
    #[inline]
    pub fn has_mirrors(&self) -> bool {
        self.configs().has_mirrors()
    }

    /// All mirrors, by name.
    #[must_use]
    pub fn mirrors(&self) -> Vec<Mirror> {
        under(self, MIRROR).filter_map(|(name, _)| self.mirror(name)).collect()
    }

    /// The mirror with this name.
    #[must_use]
    pub fn mirror(&self, name: &str) -> Option<Mirror> {
        let mut words = value(self, &mirror_key(name))?.split(' ');
        let prefix = setting_key(name, "");
        let settings = under(self, &prefix).map(|(key, value)| (key.to_owned(), value.to_owned()));
        Some(Mirror {
            name: name.to_owned(),
            id: words.next()?.parse().ok()?,
            state: MirrorState::from_code(words.next()?.parse().ok()?)
                .unwrap_or(MirrorState::Paused),
            source_cluster_id: cluster_id(words.next()),
            skipped_by_source: range(&mut words),
            settings: MirrorSettings::stored(settings.collect()),
        })
    }

    /// The entry of a topic that is mirrored, or once was.
    #[must_use]
    #[inline]
    pub fn mirrored_topic(&self, topic: TopicId) -> Option<MirroredTopic> {
        if self.has_mirrors() { topic_entry(self, topic) } else { None }
    }

    /// All topics that are mirrored or once were, in no particular order.
    pub fn mirrored_topics(&self) -> impl Iterator<Item = (TopicId, MirroredTopic)> {
        under(self, TOPIC).filter_map(|(id, text)| self.existing(id, text))
    }

    /// The topics of a mirror, including the stopped ones, in no particular order.
    #[must_use]
    pub fn topics_of_mirror(&self, name: &str) -> Vec<(TopicId, MirroredTopic)> {
        let own = under(self, TOPIC).filter(|(_, text)| text.split(' ').next() == Some(name));
        own.filter_map(|(id, text)| self.existing(id, text)).collect()
    }

    /// The latest cut of a partition.
    #[must_use]
    pub fn mirror_cut(&self, topic: TopicId, partition: PartitionId) -> Option<Cut> {
        if !self.has_mirrors() {
            return None;
        }
        let mut words = value(self, &cut_key(topic, partition))?.split(' ');
        Some(Cut {
            epoch: LeaderEpoch(words.next()?.parse().ok()?),
            offset: Offset(words.next()?.parse().ok()?),
            previous: words.next()?.parse().ok().map(LeaderEpoch),
            lowest: Offset(words.next()?.parse().ok()?),
            time_ms: words.next().and_then(|it| it.parse().ok()).unwrap_or(0),
        })
    }

    /// Whether any partition has a cut.
    #[must_use]
    pub fn has_mirror_cuts(&self) -> bool {
        self.has_mirrors() && under(self, CUT).next().is_some()
    }

    /// The producer ids that this cluster may have issued.
    #[must_use]
    pub fn own_producer_ids(&self) -> OwnProducerIds {
        let end = self.next_producer_id().map_or(0, |next| next.0);
        let moved = value(self, PRODUCER_IDS).and_then(|text| {
            let mut words = text.split(' ');
            Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?))
        });
        let (old_end, start) = moved.unwrap_or((0, 0));
        OwnProducerIds { old_end, start, end }
    }

    /// The id of the cluster whose producers' batches this one may have copied. `None` unless there is exactly one.
    pub(crate) fn only_producer_source(&self) -> Option<String> {
        cluster_id(value(self, PRODUCER_SOURCES)?.strip_prefix(ONLY))
    }

    /// Kafka's controllers leave the entry behind when they delete a topic.
    fn existing(&self, id: &str, text: &str) -> Option<(TopicId, MirroredTopic)> {
        let id = self.topics().get(TopicId(id.parse().ok()?))?.id;
        Some((id, parse_topic(text)?))
    }
}

impl Delta {
    /// Whether a mirror, the state of a topic or a cut has changed.
    #[must_use]
    pub fn mirrors_changed(&self) -> bool {
        self.configs_changed.iter().any(|change| change.resource.is_of_mirrors())
    }

    /// Whether the first mirror has moved the producer ids, so that brokers must drop their blocks.
    #[must_use]
    pub fn moves_producer_ids(&self) -> bool {
        let has = |it: &Option<Arc<ConfigMap>>| {
            it.as_ref().is_some_and(|it| it.contains_key(PRODUCER_IDS))
        };
        let mut changes = self.configs_changed.iter();
        changes.any(|it| it.resource.is_of_mirrors() && has(&it.new) && !has(&it.old))
    }
}

/// The producer ids that a cluster may have issued. Its first mirror moves them to a random high range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnProducerIds {
    /// The ids before the move are below this one.
    pub old_end: i64,
    /// The first id after the move; 0 before the move.
    pub start: i64,
    /// The first id that is not allocated yet.
    pub end: i64,
}

impl OwnProducerIds {
    /// Whether a producer may have got this id from this cluster.
    #[must_use]
    pub fn contains(self, id: ProducerId) -> bool {
        (0..self.old_end).contains(&id.0) || (self.start..self.end).contains(&id.0)
    }

    /// Whether a producer of this cluster and one of another may both have this id. After the move, an id of ours in
    /// a copy is that of our own producer, whose records have come back.
    #[must_use]
    pub fn may_collide(self, id: ProducerId) -> bool {
        self.contains(id) && (self.start == 0 || id.0 < self.old_end)
    }
}

/// The one broker that polls a mirror's source. It changes only if that broker is fenced or shuts down, or if
/// a broker of a higher rank for this mirror arrives.
#[must_use]
pub fn polling_broker(image: &Image, mirror: &Mirror) -> Option<BrokerId> {
    let rank = |id: &BrokerId| {
        let hash = crc32fast::hash(&mirror.id.0) ^ id.0.cast_unsigned();
        hash.wrapping_mul(0x9E37_79B1)
    };
    let brokers = image.brokers();
    brokers.iter().map(|it| it.id).filter(|id| brokers.is_active(*id)).max_by_key(rank)
}

fn topic_entry(image: &Image, topic: TopicId) -> Option<MirroredTopic> {
    image.topics().get(topic)?;
    parse_topic(value(image, &topic_key(topic))?)
}

fn parse_topic(text: &str) -> Option<MirroredTopic> {
    let mut words = text.split(' ');
    let mirror = words.next()?.to_owned();
    let state = TopicState::from_code(words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(MirroredTopic {
        mirror,
        // A state of a later release keeps the topic read-only.
        state: state.unwrap_or(TopicState::Paused),
        source_topic_id: TopicId(words.next()?.parse().ok()?),
        source_cluster_id: cluster_id(words.next()),
        drill_ms: range(&mut words),
    })
}

/// The range in the next two words. It is empty if an older entry lacks them.
fn range(words: &mut std::str::Split<'_, char>) -> Range<i64> {
    let mut number = || words.next()?.parse::<i64>().ok();
    number().zip(number()).map_or(0..0, |(start, end)| start..end)
}

/// A cluster id is any text, so its spaces are escaped.
fn cluster_word(id: Option<&str>) -> String {
    id.unwrap_or_default().replace('%', "%25").replace(' ', "%20")
}

fn cluster_id(word: Option<&str>) -> Option<String> {
    word.filter(|it| !it.is_empty()).map(|it| it.replace("%20", " ").replace("%25", "%"))
}

pub(crate) fn value<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    image.configs().value(&ConfigResource::mirrors(), key)
}

/// The entries whose keys begin with `prefix`, without that prefix.
pub(crate) fn under<'a>(
    image: &'a Image,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let all = image.configs().get(&ConfigResource::mirrors()).into_iter();
    let from = all.flat_map(move |it| it.range(prefix.to_owned()..));
    from.map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
}

/// The record that sets an entry, or deletes it.
pub(crate) fn record(name: String, value: Option<String>) -> MetadataRecord {
    let ConfigResource { kind, name: resource } = ConfigResource::mirrors();
    ConfigRecord { resource_type: kind.code(), resource_name: resource.to_string(), name, value }
        .into()
}

/// The record of a mirror without its settings.
pub(crate) fn mirror_record(mirror: &Mirror) -> MetadataRecord {
    let source = cluster_word(mirror.source_cluster_id.as_deref());
    let Range { start, end } = mirror.skipped_by_source;
    let text = format!("{} {} {source} {start} {end}", mirror.id, mirror.state.code());
    record(mirror_key(&mirror.name), Some(text))
}

/// Returns the record which notes that this cluster may copy batches from the cluster `id`, or from an unknown one. If
/// the metadata has no such entry yet, none is created, because the earlier sources are not known.
pub(crate) fn producer_source_record(image: &Image, id: Option<&str>) -> Option<MetadataRecord> {
    let known = value(image, PRODUCER_SOURCES)?;
    let only = format!("{ONLY}{}", cluster_word(id));
    let is_only = id.is_some() && (known == NO_SOURCE || known == only);
    let new = if is_only { only } else { "several".to_owned() };
    (new != known).then(|| record(PRODUCER_SOURCES.to_owned(), Some(new)))
}

pub(crate) fn topic_record(id: TopicId, topic: &MirroredTopic) -> MetadataRecord {
    let MirroredTopic { mirror, state, source_topic_id, source_cluster_id, drill_ms } = topic;
    let (code, failure) = (state.code(), state.failure_code());
    let source = cluster_word(source_cluster_id.as_deref());
    let Range { start, end } = drill_ms;
    let text = format!("{mirror} {code} {failure} {source_topic_id} {source} {start} {end}");
    record(topic_key(id), Some(text))
}

pub(crate) fn cut_record(topic: TopicId, partition: PartitionId, cut: Cut) -> MetadataRecord {
    let previous = cut.previous.map(|it| it.to_string()).unwrap_or_default();
    let text = format!("{} {} {previous} {} {}", cut.epoch, cut.offset, cut.lowest, cut.time_ms);
    record(cut_key(topic, partition), Some(text))
}

pub(crate) fn mirror_key(name: &str) -> String {
    format!("{MIRROR}{name}")
}

pub(crate) fn setting_key(name: &str, key: &str) -> String {
    format!("odradek.mirror:setting:{name}:{key}")
}

pub(crate) fn topic_key(topic: TopicId) -> String {
    format!("{TOPIC}{topic}")
}

pub(crate) fn cut_key(topic: TopicId, partition: impl std::fmt::Display) -> String {
    format!("{CUT}{topic}:{partition}")
}

pub(crate) const MIRROR: &str = "odradek.mirror:mirror:";
pub(crate) const TOPIC: &str = "odradek.mirror:topic:";
const CUT: &str = "odradek.mirror:cut:";
pub(crate) const PRODUCER_IDS: &str = "odradek.producer.ids";
pub(crate) const PRODUCER_SOURCES: &str = "odradek.producer.sources";
pub(crate) const NO_SOURCE: &str = "none";
const ONLY: &str = "only ";

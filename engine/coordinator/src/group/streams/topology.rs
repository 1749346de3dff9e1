//! A group's topology: validation, and lookups by subtopology and topic.

use std::rc::Rc;

use lean::{SortedMap, SortedSet};
use wire::record::group::streams::{StreamsGroupTopologyValue, Subtopology, TopicInfo};

use super::layout;
use super::member::TEXT_BYTES;
use crate::memory::{Charge, Memory};

/// The topics that an application reads and writes.
pub type StreamsTopology = StreamsGroupTopologyValue;

/// The topology of a group. It never changes.
#[derive(Debug)]
pub(super) struct Topology {
    /// The subtopologies are [sorted](sort).
    pub(super) value: StreamsTopology,
    /// The id of the subtopology that reads each source and repartition topic.
    readers: SortedMap<String, Rc<str>>,
    _charge: Charge,
}

impl Topology {
    pub(super) fn new(mut value: StreamsTopology, memory: &Rc<Memory>) -> Self {
        sort(&mut value);
        let mut readers = SortedMap::new();
        for subtopology in &value.subtopologies {
            let id: Rc<str> = subtopology.subtopology_id.as_str().into();
            readers.extend(inputs(subtopology).map(|topic| (topic.to_owned(), Rc::clone(&id))));
        }
        Self { _charge: Charge::new(memory, bytes(&value)), value, readers }
    }

    /// The id of the subtopology that reads the topic.
    pub(super) fn reader_of(&self, topic: &str) -> Option<&Rc<str>> {
        self.readers.get(topic)
    }

    pub(super) fn subtopology(&self, id: &str) -> Option<&Subtopology> {
        let all = &self.value.subtopologies;
        all.binary_search_by(|it| order(&it.subtopology_id).cmp(&order(id))).ok().map(|at| &all[at])
    }

    /// The source, repartition and changelog topics.
    pub(super) fn required_topics(&self) -> impl Iterator<Item = &str> {
        let all = self.value.subtopologies.iter();
        all.flat_map(|it| inputs(it).chain(names(&it.state_changelog_topics)))
    }
}

/// Sorts the subtopologies by id, so that topologies compare equal whatever their order was.
pub(super) fn sort(topology: &mut StreamsTopology) {
    topology.subtopologies.sort_by(|a, b| order(&a.subtopology_id).cmp(&order(&b.subtopology_id)));
}

/// Kafka Streams numbers its subtopologies along the flow of records. This order keeps 2 before 10.
fn order(id: &str) -> (usize, &str) {
    (id.len(), id)
}

/// The topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let sources = subtopology.source_topics.iter().map(String::as_str);
    sources.chain(names(&subtopology.repartition_source_topics))
}

/// The topics that the broker creates for a subtopology.
pub(super) fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

fn names(topics: &[TopicInfo]) -> impl Iterator<Item = &str> {
    topics.iter().map(|topic| topic.name.as_str())
}

/// All topics that a topology names.
pub fn topics_of(topology: &StreamsTopology) -> impl Iterator<Item = &str> {
    topology.subtopologies.iter().flat_map(|it| {
        let sinks = it.repartition_sink_topics.iter().map(String::as_str);
        inputs(it).chain(sinks).chain(names(&it.state_changelog_topics))
    })
}

/// Checks what does not depend on the cluster's topics. The error is the message for the client.
pub(super) fn validate(topology: &StreamsTopology) -> Result<(), String> {
    if topology.epoch < 0 {
        return Err(format!("The topology epoch is {}, but must not be negative.", topology.epoch));
    }
    let mut ids = SortedSet::new();
    for subtopology in &topology.subtopologies {
        if !ids.insert(&subtopology.subtopology_id) {
            return Err(format!("Two subtopologies have the id {}.", subtopology.subtopology_id));
        }
        validate_subtopology(subtopology)?;
    }
    layout::repartition_counts(topology, |_| 1).map(drop)
}

fn validate_subtopology(subtopology: &Subtopology) -> Result<(), String> {
    let id = &subtopology.subtopology_id;
    if inputs(subtopology).next().is_none() {
        return Err(format!("Subtopology {id} reads no topic."));
    }
    // Both would multiply the cost of every heartbeat.
    if id.len() > ID_BYTES_MAX {
        let bytes = id.len();
        return Err(format!(
            "A subtopology id has {bytes} bytes, and the limit is {ID_BYTES_MAX}."
        ));
    }
    let mut seen = SortedSet::new();
    if let Some(topic) = subtopology.source_topics.iter().find(|topic| !seen.insert(*topic)) {
        return Err(format!("Subtopology {id} names its source topic {topic} twice."));
    }
    let mut seen = SortedSet::new();
    if let Some(topic) = names(&subtopology.repartition_source_topics).find(|it| !seen.insert(*it))
    {
        return Err(format!("Subtopology {id} names its repartition topic {topic} twice."));
    }
    if let Some(topic) = subtopology.state_changelog_topics.iter().find(|it| it.partitions != 0) {
        return Err(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        ));
    }
    if let Some(topic) = subtopology.repartition_source_topics.iter().find(|it| it.partitions < 0) {
        return Err(format!(
            "Repartition topic {} has the partition count {}, which must not be negative.",
            topic.name, topic.partitions
        ));
    }
    let within = |indexes: &[i16], len: usize| {
        indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < len))
    };
    let is_valid = subtopology.copartition_groups.iter().all(|group| {
        within(&group.source_topics, subtopology.source_topics.len())
            && within(&group.repartition_source_topics, subtopology.repartition_source_topics.len())
    });
    match is_valid {
        true => Ok(()),
        false => {
            Err(format!("A copartition group of subtopology {id} has an index without a topic."))
        }
    }
}

/// The memory of a topology, with the lookup tables and the layout that are derived from it.
pub(super) fn bytes(topology: &StreamsTopology) -> usize {
    let text = |text: &str| TEXT_BYTES + text.len();
    let subtopologies = topology.subtopologies.iter().map(|it| {
        let configs = internal_topics(it).flat_map(|topic| &topic.topic_configs);
        let configs = configs.map(|config| text(&config.key) + text(&config.value));
        let groups = it.copartition_groups.iter().map(|group| {
            let lists =
                [&group.source_topics, &group.source_topic_regex, &group.repartition_source_topics];
            lists.iter().map(|list| TEXT_BYTES + 2 * list.len()).sum::<usize>()
        });
        SUBTOPOLOGY_BYTES + text(&it.subtopology_id) + configs.chain(groups).sum::<usize>()
    });
    // A name is kept in the topology, in the table of readers, and in the layout.
    3 * subtopologies.chain(topics_of(topology).map(text)).sum::<usize>()
}

/// Kafka Streams uses numbers as ids.
const ID_BYTES_MAX: usize = 255;
/// Memory overhead of a subtopology, in addition to its strings.
const SUBTOPOLOGY_BYTES: usize = 128;

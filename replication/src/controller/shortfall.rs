//! What a topic still lacks of the safe defaults: three replicas, and `min.insync.replicas=2`.
//!
//! A replication factor does not show whether somebody chose it. So a topic that gets fewer than three replicas by
//! default is recorded at its creation, and the controller [completes it](super::balancing) once there are three
//! brokers. The record is a config of a broker with a negative id, like the [notes](super::notes).

use engine::ids::TopicId;
use lean::SortedMap;
use wire::record::metadata::{ConfigRecord, MetadataRecord};

use super::Controller;
use super::defaults::REPLICAS;
use super::notes::Note;
use crate::image::{ConfigResource, Image, Topic};
use crate::names;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortfall {
    /// Nobody has chosen the factor. The topic gets three replicas, and then the minimum.
    Replicas,
    /// An operator is raising the factor to three or more. The topic then gets the minimum.
    Minimum,
}

impl Shortfall {
    pub(super) fn of(image: &Image, topic: TopicId) -> Option<Self> {
        Self::parse(image.configs().value(&resource(topic), &key(topic))?)
    }

    /// All topics that have one.
    pub(super) fn all(image: &Image) -> impl Iterator<Item = (&Topic, Self)> {
        let maps = ConfigResource::of_shortfalls().filter_map(|it| image.configs().get(&it));
        maps.flat_map(|map| map.iter()).filter_map(|(key, value)| {
            let id = TopicId(key.strip_prefix(PREFIX)?.parse().ok()?);
            Some((&**image.topics().get(id)?, Self::parse(value)?))
        })
    }

    /// The record that sets or deletes a topic's shortfall. `None` if that changes nothing.
    pub(super) fn record(
        image: &Image,
        topic: TopicId,
        to: Option<Self>,
    ) -> Option<MetadataRecord> {
        let resource = resource(topic);
        let record = ConfigRecord {
            resource_type: resource.kind.code(),
            resource_name: resource.name.to_string(),
            name: key(topic),
            value: to.map(|it| it.name().to_owned()),
        };
        (Self::of(image, topic) != to).then(|| record.into())
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Replicas => "replicas",
            Self::Minimum => "minimum",
        }
    }

    pub(super) fn parse(value: &str) -> Option<Self> {
        [Self::Replicas, Self::Minimum].into_iter().find(|it| it.name() == value)
    }
}

/// A reassignment that changes the number of a partition's replicas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resize {
    pub(super) from: usize,
    pub(super) to: usize,
}

impl Controller {
    /// The records to write beside these reassignments. A factor below three is now a chosen one.
    pub(super) fn shortfalls_after(
        &self,
        resized: &SortedMap<TopicId, Resize>,
    ) -> impl Iterator<Item = MetadataRecord> {
        let is_joinable = Note::Joinable.is_set(&self.image);
        let of_users =
            resized.iter().filter(|(id, _)| !names::is_of_brokers(&self.topic(**id).name));
        of_users.filter_map(move |(&id, resize)| {
            let raised = (is_joinable && resize.from < REPLICAS).then_some(Shortfall::Minimum);
            let after = Shortfall::of(&self.image, id).or(raised).filter(|_| resize.to >= REPLICAS);
            Shortfall::record(&self.image, id, after)
        })
    }
}

fn resource(topic: TopicId) -> ConfigResource {
    ConfigResource::of_shortfall(topic.0.0[15])
}

fn key(topic: TopicId) -> String {
    format!("{PREFIX}{}", topic.0)
}

const PREFIX: &str = "odradek.shortfall.";

//! The controller's part of an undelete or a purge. It records which topic is coming back, so that no broker deletes
//! its replicas or segments, and creates the new topic. One without partitions in the request
//! [inherits](super::inherit) them.

use config::TopicConfig;
use engine::ids::TopicId;
use wire::record::backup::{RestoredTopic, phase};
use wire::record::metadata::MetadataRecord;

use super::{MALFORMED, RestoreStep, note, resource};
use crate::controller::create::TOO_MANY;
use crate::controller::kept::{Deleted, State};
use crate::controller::{
    Controller, Decision, ErrorKind, NEW_PARTITIONS_MAX, OperationContext, Rejection,
};
use crate::image::Image;

/// An undelete that has begun and not ended. A deleted topic has at most one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undelete {
    /// The deleted topic.
    pub source: TopicId,
    /// The new topic, which exists once all segments are copied.
    pub copy: TopicId,
    /// The new topic's name.
    pub name: String,
}

impl Undelete {
    /// The one whose source or copy is `topic`.
    #[must_use]
    pub fn of(image: &Image, topic: TopicId) -> Option<Self> {
        Self::all(image).find(|it| it.source == topic || it.copy == topic)
    }

    fn all(image: &Image) -> impl Iterator<Item = Self> {
        let notes = image.configs().get(&resource());
        let notes = notes.into_iter().flat_map(|it| it.range(KEY.to_owned()..));
        notes.map_while(|(key, value)| {
            let source = TopicId(key.strip_prefix(KEY)?.parse().ok()?);
            let (copy, name) = value.split_once(' ')?;
            Some(Self { source, copy: TopicId(copy.parse().ok()?), name: name.to_owned() })
        })
    }

    /// The request that moves the undelete to `phase`. Gives `topic` the new name and id.
    #[must_use]
    pub fn step(&self, phase: i8, topic: RestoredTopic) -> RestoreStep {
        let topics =
            vec![RestoredTopic { name: self.name.clone(), topic_id: self.copy.0, ..topic }];
        RestoreStep { source: self.source.to_string(), phase, topics, ..RestoreStep::default() }
    }

    fn record(&self) -> MetadataRecord {
        note(format!("{KEY}{}", self.source), Some(format!("{} {}", self.copy, self.name)))
    }

    pub(super) fn removal(&self) -> MetadataRecord {
        note(format!("{KEY}{}", self.source), None)
    }
}

impl Controller {
    pub(super) fn undelete_step(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &RestoreStep,
    ) -> Result<Decision<Vec<String>>, Rejection> {
        let (Ok(source), [topic]) = (request.source.parse(), &request.topics[..]) else {
            return Err(Rejection::new(ErrorKind::InvalidRequest, MALFORMED));
        };
        if topic.partitions.len() > NEW_PARTITIONS_MAX {
            return Err(Rejection::new(ErrorKind::PolicyViolation, TOO_MANY));
        }
        let (source, copy) = (TopicId(source), TopicId(topic.topic_id));
        let undelete = Undelete { source, copy, name: topic.name.clone() };
        let is_begun = Undelete::of(&self.image, source).as_ref() == Some(&undelete);
        let mut rejections = Vec::new();
        let deleted = Deleted::of(&self.image, source);
        let mut create = |rejections: &mut Vec<String>| {
            self.check_undeletable(&undelete, topic)?;
            match topic.partitions.is_empty() {
                true => self.inherit_topic(turn, source, topic, rejections),
                false => self.restore_topic(turn, topic, rejections),
            }
        };
        let records = match request.phase {
            phase::UNDELETE_BEGUN => {
                // What would reject the topic should do so before its segments are copied.
                create(&mut Vec::new())?;
                Vec::from_iter((!is_begun).then(|| undelete.record()))
            }
            phase::UNDELETE_CREATED if is_begun => create(&mut rejections)?,
            phase::UNDELETE_CREATED => {
                let text = "a purge or another undelete of the topic has ended this one";
                return Err(Rejection::new(ErrorKind::InvalidRequest, text));
            }
            phase::PURGED if Undelete::of(&self.image, source).is_some() => {
                let text = "an undelete of the topic has begun meanwhile";
                return Err(Rejection::new(ErrorKind::InvalidRequest, text));
            }
            phase::PURGED => {
                let kept = deleted.filter(|it| it.state == State::Kept);
                kept.map(|it| it.purge(&self.image)).unwrap_or_default()
            }
            _ => {
                let inherited = deleted.filter(|it| it.state == State::Undeleted(copy));
                let details =
                    inherited.into_iter().flat_map(|it| it.removal_of_details(&self.image));
                details.chain(is_begun.then(|| undelete.removal())).collect()
            }
        };
        Ok(self.decide(records, rejections))
    }

    fn check_undeletable(&self, undelete: &Undelete, new: &RestoredTopic) -> Result<(), Rejection> {
        let reject = |text: String| Err(Rejection::new(ErrorKind::InvalidRequest, text));
        if let Some(topic) = self.image.topics().get(undelete.source) {
            return reject(format!("topic {} is not deleted", topic.name));
        }
        let configs = new.configs.iter().map(|it| (it.name.clone(), it.value.clone())).collect();
        let is_tiered = !new.partitions.is_empty() || TopicConfig::enables_tiering(&configs);
        for broker in self.image.brokers().iter().filter(|_| is_tiered) {
            if !broker.serves_tiers() {
                return reject(format!(
                    "broker {} is Apache Kafka or has no odradek.tier.url, so it \
                     could delete the segments or fail to serve them; give it the store, or remove it first",
                    broker.id
                ));
            }
        }
        let others = Undelete::all(&self.image).filter(|it| it.source != undelete.source).count();
        if others >= UNFINISHED_MAX {
            return reject(format!(
                "{others} undeletes are unfinished, which is the limit; repeat or purge those that \
                 `odradek topic list --deleted` shows"
            ));
        }
        Ok(())
    }
}

/// The key of an undelete, before the deleted topic's id.
const KEY: &str = "odradek.undelete.";
const UNFINISHED_MAX: usize = 100;

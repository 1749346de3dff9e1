//! DeleteTopics, by name or by id.

use engine::ids::TopicId;
use lean::{SortedMap, SortedSet};
use wire::record::metadata::{MetadataRecord, RemoveTopicRecord};

use super::shortfall::Shortfall;
use super::{Controller, Decision, ErrorKind, Rejection};

/// A topic in a DeleteTopics request. Exactly one of name and id must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicRef {
    pub name: Option<String>,
    pub id: Option<TopicId>,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOutcome {
    /// The topic name, if it is known and the client may see it.
    pub name: Option<String>,
    /// The topic id, if it is known.
    pub id: Option<TopicId>,
    pub result: Result<(), Rejection>,
}

impl Controller {
    /// Deletes topics. A topic named twice, in whichever way, is not deleted. `now_ms` is the wall clock.
    pub fn delete_topics(
        &mut self,
        topics: &[TopicRef],
        now_ms: i64,
    ) -> Decision<Vec<DeleteOutcome>> {
        if !self.config.delete_topic_enable {
            let disabled = |topic: &TopicRef| DeleteOutcome {
                name: topic.name.clone(),
                id: topic.id,
                result: Err(Rejection::plain(ErrorKind::TopicDeletionDisabled)),
            };
            return Decision::unchanged(topics.iter().map(disabled).collect());
        }
        let mut counts: SortedMap<&TopicRef, usize> = SortedMap::new();
        for topic in topics {
            *counts.entry(topic).or_default() += 1;
        }
        let mut outcomes: Vec<DeleteOutcome> = Vec::new();
        // The index of each topic's outcome, and the topics to delete.
        let (mut places, mut gone) = (SortedMap::new(), SortedSet::new());
        for topic in topics {
            let result = match counts.insert(topic, 0) {
                Some(1) => self.resolve(topic).and_then(|id| {
                    self.keep_mirrored(id, "be deleted")?;
                    self.check_deletable(self.topic(id)).map(|()| id)
                }),
                Some(0) | None => continue,
                Some(_) => Err(duplicate(topic)),
            };
            match result {
                Ok(id) => match places.get(&id) {
                    None => {
                        gone.insert(id);
                        places.insert(id, outcomes.len());
                        outcomes.push(self.deleted(id));
                    }
                    Some(&place) => {
                        gone.remove(&id);
                        let text =
                            "The provided topic name maps to an ID that was already supplied.";
                        outcomes[place].result =
                            Err(Rejection::new(ErrorKind::InvalidRequest, text));
                    }
                },
                Err(rejection) => outcomes.push(DeleteOutcome {
                    name: topic.name.clone(),
                    id: topic.id,
                    result: Err(rejection),
                }),
            }
        }
        let mut left_out = Vec::new();
        let notes = self.note_kept(&gone, now_ms, &mut left_out);
        for (id, rejection) in left_out {
            gone.remove(&id);
            outcomes[places[&id]].result = Err(rejection);
        }
        self.remove_topics(&gone, now_ms).map(|()| outcomes).then(self.decide(notes, ()))
    }

    /// Deletes topics whether or not they are protected, and keeps only their remote segments.
    pub fn remove_topics(&mut self, gone: &SortedSet<TopicId>, now_ms: i64) -> Decision<()> {
        let remove = |id: TopicId| RemoveTopicRecord { topic_id: id.0 };
        let starts = gone.iter().flat_map(|id| super::restore::removal_of_starts(&self.image, *id));
        let removals = gone.iter().copied().map(remove).map(MetadataRecord::from);
        let records = removals.chain(starts).chain(self.record_deletions(gone, now_ms));
        let records =
            records.chain(gone.iter().filter_map(|id| Shortfall::record(&self.image, *id, None)));
        let records = records.chain(self.removal_of_mirrored(gone)).collect();
        self.decide(records, ())
    }

    fn resolve(&self, topic: &TopicRef) -> Result<TopicId, Rejection> {
        let invalid = |text| Err(Rejection::new(ErrorKind::InvalidRequest, text));
        match (&topic.name, topic.id.filter(|id| !id.0.is_zero())) {
            (None, None) => invalid("Neither topic name nor id were specified."),
            (Some(_), Some(_)) => invalid("You may not specify both topic name and topic id."),
            (Some(name), None) => {
                let found = self.image.topics().named(name);
                let found = found.map(|topic| topic.id);
                found.ok_or_else(|| Rejection::plain(ErrorKind::UnknownTopicOrPartition))
            }
            (None, Some(id)) => {
                let found = self.image.topics().get(id).map(|topic| topic.id);
                found.ok_or_else(|| Rejection::plain(ErrorKind::UnknownTopicId))
            }
        }
    }

    fn deleted(&self, id: TopicId) -> DeleteOutcome {
        let name = Some(self.topic(id).name.to_string());
        DeleteOutcome { name, id: Some(id), result: Ok(()) }
    }
}

fn duplicate(topic: &TopicRef) -> Rejection {
    let text = if topic.name.is_some() { "Duplicate topic name." } else { "Duplicate topic id." };
    Rejection::new(ErrorKind::InvalidRequest, text)
}

//! Adopts topics: adds topics to the metadata whose partition files another cluster wrote. Kafka has no API
//! for this; its operators need `kafka-storage`, a copy of the files and a hand-written metadata batch.
//!
//! Topics keep their ids, so that clients that know them keep working. Leader epochs and producer
//! ids continue above those in the files, because neither may ever be reused.

use std::time::Duration;

use engine::ids::{LeaderEpoch, PartitionId, ProducerId, TopicId};
use wire::primitives::Uuid;
use wire::record::metadata::{MetadataRecord, ProducerIdsRecord, TopicRecord};

use super::create::{ALL_FENCED, TOO_MANY};
use super::{
    Controller, Decision, ErrorKind, NEW_PARTITIONS_MAX, OperationContext, Random, Rejection, names,
};
use crate::image::partition_record;

/// A request to adopt topics: all of them or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdoptTopics {
    /// The topics. No name or id may appear twice.
    pub topics: Vec<AdoptTopic>,
    /// A producer id above all those in the topics' files.
    pub producer_id_end: Option<ProducerId>,
}

/// A topic to adopt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdoptTopic {
    pub name: String,
    /// The topic id. `None` if the files predate topic ids; a new one is then generated.
    pub id: Option<TopicId>,
    /// The topic's config overrides.
    pub configs: Vec<(String, String)>,
    /// All partitions of the topic, in order from 0.
    pub partitions: Vec<AdoptPartition>,
}

/// A partition to adopt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdoptPartition {
    /// The id of the log directory of this node that holds the partition.
    pub directory: Uuid,
    /// The newest leader epoch in the partition's files; `LeaderEpoch::NONE` if there is none.
    pub last_epoch: LeaderEpoch,
}

impl Controller {
    /// Adopts topics whose partitions are in this node's log directories.
    pub fn adopt_topics(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &AdoptTopics,
    ) -> Decision<Result<Vec<TopicId>, Rejection>> {
        match self.adopt(turn, request) {
            Ok((records, ids)) => self.decide(records, Ok(ids)),
            Err(rejection) => Decision::unchanged(Err(rejection)),
        }
    }

    /// Checks whether [`Controller::adopt_topics`] would accept the request now.
    ///
    /// # Errors
    /// The reason why it would be rejected.
    pub fn check_adoption(&self, request: &AdoptTopics) -> Result<(), Rejection> {
        let mut ids = 0..;
        let mut next = || ids.next().expect("endless");
        let mut turn = OperationContext { now: Duration::ZERO, random: Random::new(&mut next) };
        self.adopt(&mut turn, request).map(|_| ())
    }

    fn adopt(
        &self,
        turn: &mut OperationContext<'_>,
        request: &AdoptTopics,
    ) -> Result<(Vec<MetadataRecord>, Vec<TopicId>), Rejection> {
        let partitions: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        if partitions > NEW_PARTITIONS_MAX {
            return Err(Rejection::new(ErrorKind::PolicyViolation, TOO_MANY));
        }
        let (mut records, mut ids) = (Vec::new(), Vec::new());
        for topic in &request.topics {
            let id = topic.id.unwrap_or_else(|| turn.random.topic_id());
            if ids.contains(&id)
                || request.topics.iter().filter(|t| t.name == topic.name).count() > 1
            {
                return Err(Rejection::new(
                    ErrorKind::InvalidRequest,
                    "Duplicate topic name or id.",
                ));
            }
            self.adopt_topic(id, topic, &mut records)?;
            ids.push(id);
        }
        if let Some(end) = request.producer_id_end
            && self.image.next_producer_id().is_none_or(|next| next < end)
        {
            let broker = self.options.node;
            let epoch = self.image.brokers().get(broker).map_or(-1, |broker| broker.epoch);
            let (broker_id, next_producer_id) = (broker.0, end.0);
            let record = ProducerIdsRecord { broker_id, broker_epoch: epoch, next_producer_id };
            records.push(record.into());
        }
        if request.producer_id_end.is_some() {
            records.extend(crate::mirror::entries::producer_source_record(&self.image, None));
        }
        if request.topics.iter().any(|topic| topic.id.is_some()) {
            records.extend(self.note_foreign_ids());
        }
        records.push(super::tier::retention_hold());
        Ok((records, ids))
    }

    fn adopt_topic(
        &self,
        id: TopicId,
        topic: &AdoptTopic,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), Rejection> {
        self.check_name(&topic.name)?;
        if let Some(known) = self.image.topics().get(id) {
            return Err(Rejection::new(
                ErrorKind::TopicAlreadyExists,
                format!(
                    "Topic '{}' has the id {}, which belongs to topic {} in this cluster.",
                    topic.name, id.0, known.name
                ),
            ));
        }
        let sent = topic.configs.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
        let internal = names::is_internal(&topic.name);
        let configs = self.check_configs(&sent.collect::<Vec<_>>(), internal)?;
        self.allow_tiering(&topic.name, &crate::image::ConfigMap::new(), &configs)?;
        records.push(TopicRecord { name: topic.name.clone(), topic_id: id.0 }.into());
        self.write_configs(&topic.name, &configs, records);
        let version = self.metadata_version();
        for (index, adopted) in (0..).zip(&topic.partitions) {
            let mut partition = self
                .new_partition(vec![self.options.node])
                .ok_or_else(|| Rejection::new(ErrorKind::InvalidReplicaAssignment, ALL_FENCED))?;
            partition.directories = vec![adopted.directory];
            partition.leader_epoch = LeaderEpoch(adopted.last_epoch.0 + 1);
            records.push(partition_record(id, PartitionId(index), &partition, version).into());
        }
        Ok(())
    }
}

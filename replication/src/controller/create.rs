//! CreateTopics.

use config::TopicConfig;
use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use lean::{SortedMap, SortedSet};
use wire::record::metadata::{ConfigRecord, MetadataRecord, TopicRecord};

use super::agreement::{accepts_replicas, why_barred};
use super::place::{self, PlaceError, UsableBroker};
use super::{
    Controller, Decision, ErrorKind, NEW_PARTITIONS_MAX, OperationContext, Rejection, configs,
    names,
};
use crate::image::{
    ConfigMap, ConfigResource, LeaderRecovery, Partition, ResourceKind, partition_record,
};

/// A CreateTopics request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopics {
    /// The topics, in any order. A name given twice is rejected.
    pub topics: Vec<NewTopic>,
    /// Only validate the request, without creating anything.
    pub validate_only: bool,
}

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// Number of partitions; −1 for `num.partitions`, or with `assignments`.
    pub partitions: i32,
    /// The replication factor; −1 for `default.replication.factor`, or with `assignments`.
    pub replication_factor: i16,
    /// Replicas of each partition, if the caller chooses them.
    pub assignments: Vec<(PartitionId, Vec<BrokerId>)>,
    /// The topic's config overrides. A null value is rejected.
    pub configs: Vec<(String, Option<String>)>,
    /// Whether this is an internal topic that the broker creates. It may have configs that users cannot set
    /// yet.
    pub internal: bool,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOutcome {
    pub name: String,
    /// The created topic, or why it was not created.
    pub result: Result<CreatedTopic, Rejection>,
}

/// A topic that was created, or with `validate_only` would have been.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id. As in Kafka, one is generated even for `validate_only`.
    pub id: TopicId,
    /// Number of partitions.
    pub partitions: i32,
    pub replication_factor: i16,
    /// The topic's config overrides.
    pub configs: ConfigMap,
}

impl Controller {
    /// Creates topics in one batch. Each topic is created completely or not at all.
    pub fn create_topics(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &CreateTopics,
    ) -> Decision<Vec<TopicOutcome>> {
        let mut counts: SortedMap<&str, usize> = SortedMap::new();
        for topic in &request.topics {
            *counts.entry(&topic.name).or_default() += 1;
        }
        let named_once = || request.topics.iter().filter(|topic| counts[&*topic.name] == 1);
        let too_many = self.new_partitions(named_once()) > NEW_PARTITIONS_MAX as u64;
        let mut records = Vec::new();
        let mut outcomes = Vec::new();
        let mut seen = SortedSet::new();
        for topic in &request.topics {
            if !seen.insert(&*topic.name) {
                continue;
            }
            let result = if counts[&*topic.name] > 1 {
                Err(Rejection::new(ErrorKind::InvalidRequest, "Duplicate topic name."))
            } else if too_many {
                Err(Rejection::new(ErrorKind::PolicyViolation, TOO_MANY))
            } else {
                self.create_topic(turn, topic, None, &mut records)
            };
            outcomes.push(TopicOutcome { name: topic.name.clone(), result });
        }
        if request.validate_only {
            Decision::unchanged(outcomes)
        } else {
            self.decide(records, outcomes)
        }
    }

    /// Without `id`, the topic gets a random one.
    pub(super) fn create_topic(
        &self,
        turn: &mut OperationContext<'_>,
        topic: &NewTopic,
        id: Option<TopicId>,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<CreatedTopic, Rejection> {
        self.check_name(&topic.name)?;
        let mut configs = self.check_configs(&topic.configs, topic.internal)?;
        self.allow_schema_validation(&topic.name, &ConfigMap::new(), &configs)?;
        self.allow_protection(&ConfigMap::new(), &configs)?;
        self.keep_letters_uncompacted(&topic.name, &configs)?;
        self.allow_tiering(&topic.name, &ConfigMap::new(), &configs)?;
        let mut partitions = if topic.assignments.is_empty() {
            self.place_new_topic(turn, topic)?
        } else {
            self.assigned(topic)?
        };
        self.add_default_min_isr(topic, &mut configs, &partitions);
        let id = id.unwrap_or_else(|| turn.random.topic_id());
        records.push(TopicRecord { name: topic.name.clone(), topic_id: id.0 }.into());
        self.write_configs(&topic.name, &configs, records);
        let version = self.metadata_version();
        let min_isr = TopicConfig::effective(&self.config, &configs).min_insync_replicas;
        for (index, partition) in (0..).zip(&mut partitions) {
            self.make_absent_replicas_eligible(partition, min_isr);
            records.push(partition_record(id, PartitionId(index), partition, version).into());
        }
        records.extend(self.shortfall_of_new(topic, id, &partitions));
        let replicas = partitions.first().map_or(0, |partition| partition.replicas.len());
        Ok(CreatedTopic {
            id,
            partitions: i32::try_from(partitions.len()).expect("at most 10 000"),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs,
        })
    }

    /// The number of partitions that the request asks for. As in Kafka, they are counted before any
    /// validation.
    fn new_partitions<'t>(&self, topics: impl Iterator<Item = &'t NewTopic>) -> u64 {
        let count = |topic: &NewTopic| match topic.partitions {
            -1 if !topic.assignments.is_empty() => topic.assignments.len() as u64,
            -1 => u64::from(self.config.num_partitions),
            count => u64::try_from(count).unwrap_or(0),
        };
        topics.map(count).sum()
    }

    pub(super) fn check_name(&self, name: &str) -> Result<(), Rejection> {
        let invalid = |text| Err(Rejection::new(ErrorKind::InvalidTopic, text));
        if name == names::CLUSTER_METADATA {
            return Err(Rejection::new(
                ErrorKind::InvalidRequest,
                format!("Creation of internal topic {name} is prohibited."),
            ));
        }
        if let Some(text) = names::rejection(name) {
            return invalid(text);
        }
        let topics = self.image.topics();
        if topics.named(name).is_some() {
            return Err(Rejection::new(
                ErrorKind::TopicAlreadyExists,
                format!("Topic '{name}' already exists."),
            ));
        }
        match names::collision(name, |from| topics.names_from(from).next().map(|name| &**name)) {
            Some(other) => invalid(format!("Topic '{name}' collides with existing topic: {other}")),
            None => Ok(()),
        }
    }

    pub(super) fn check_configs(
        &self,
        sent: &[(String, Option<String>)],
        internal: bool,
    ) -> Result<ConfigMap, Rejection> {
        let nulls: Vec<&str> =
            sent.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str()).collect();
        if !nulls.is_empty() {
            return Err(Rejection::new(
                ErrorKind::InvalidConfig,
                format!("Null value not supported for topic configs: {}", nulls.join(",")),
            ));
        }
        let set = sent.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        let map: ConfigMap = set.collect();
        configs::check_lengths(&map)?;
        let checked = match internal {
            true => config::validate_internal_overrides(&map),
            false => config::validate_topic_overrides(&self.config, &map),
        };
        checked.map_err(|error| Rejection::new(ErrorKind::InvalidConfig, error.to_string()))?;
        Ok(map)
    }

    /// Writes the config records of a new topic. Configs of an earlier topic of that name, which an
    /// image written by Kafka may still hold, are deleted first.
    pub(super) fn write_configs(
        &self,
        name: &str,
        configs: &ConfigMap,
        records: &mut Vec<MetadataRecord>,
    ) {
        let none = ConfigMap::new();
        let stale = self.image.configs().get(&ConfigResource::topic(name));
        let stale = stale.map_or(&none, |map| &**map).keys();
        let gone = stale.filter(|key| !configs.contains_key(*key)).map(|key| (key, None));
        let set = configs.iter().map(|(key, value)| (key, Some(value.clone())));
        records.extend(gone.chain(set).map(|(key, value)| {
            let record = ConfigRecord {
                resource_type: ResourceKind::Topic.code(),
                resource_name: name.to_owned(),
                name: key.clone(),
                value,
            };
            MetadataRecord::from(record)
        }));
    }

    pub(super) fn place_new_topic(
        &self,
        turn: &mut OperationContext<'_>,
        topic: &NewTopic,
    ) -> Result<Vec<Partition>, Rejection> {
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            return Err(Rejection::new(
                ErrorKind::InvalidReplicationFactor,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ));
        }
        if topic.partitions < -1 || topic.partitions == 0 {
            return Err(Rejection::new(
                ErrorKind::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            ));
        }
        let count = match topic.partitions {
            -1 => usize::try_from(self.config.num_partitions).unwrap_or(1),
            count => usize::try_from(count).expect("positive"),
        };
        let factor = match topic.replication_factor {
            -1 => self.default_replication_factor(),
            factor => factor,
        };
        let unable = |why: &dyn std::fmt::Display| {
            Rejection::new(
                ErrorKind::InvalidReplicationFactor,
                format!("Unable to replicate the partition {factor} time(s): {why}"),
            )
        };
        let placed = place::place(&self.usable_brokers(), count, factor, &mut turn.random);
        let placed = placed.map_err(|error| unable(&self.explain(error)))?;
        placed
            .into_iter()
            .map(|replicas| self.new_partition(replicas).ok_or_else(|| unable(&ALL_FENCED)))
            .collect()
    }

    /// Builds the partitions from the request's manual assignment.
    fn assigned(&self, topic: &NewTopic) -> Result<Vec<Partition>, Rejection> {
        let request = |text| Err(Rejection::new(ErrorKind::InvalidRequest, text));
        if topic.replication_factor != -1 {
            return request(
                "A manual partition assignment was specified, but replication factor was not set \
                 to -1.",
            );
        }
        if topic.partitions != -1 {
            return request(
                "A manual partition assignment was specified, but numPartitions was not set to -1.",
            );
        }
        let invalid = |text: String| Rejection::new(ErrorKind::InvalidReplicaAssignment, text);
        let mut partitions = SortedMap::new();
        let mut factor = None;
        for (id, replicas) in &topic.assignments {
            if partitions.contains_key(id) {
                return Err(invalid(format!(
                    "Found multiple manual partition assignments for partition {id}"
                )));
            }
            self.check_assignment(replicas, factor)?;
            self.check_accepted(replicas, &[])?;
            factor = Some(replicas.len());
            let partition = self.new_partition(replicas.clone()).ok_or_else(|| {
                invalid(format!(
                    "All brokers specified in the manual partition assignment for partition {id} \
                     are fenced or in controlled shutdown."
                ))
            })?;
            partitions.insert(*id, partition);
        }
        if !partitions.keys().map(|id| id.0).eq((0..).take(partitions.len())) {
            return Err(invalid(
                "partitions should be a consecutive 0-based integer sequence".to_owned(),
            ));
        }
        Ok(partitions.into_values().collect())
    }

    /// Validates a manual assignment: the brokers must be registered, distinct, and `factor` in
    /// number.
    pub(super) fn check_assignment(
        &self,
        replicas: &[BrokerId],
        factor: Option<usize>,
    ) -> Result<(), Rejection> {
        let invalid = |text: String| {
            Err(Rejection::new(
                ErrorKind::InvalidReplicaAssignment,
                format!("The manual partition assignment includes {text}"),
            ))
        };
        if replicas.is_empty() {
            return invalid("an empty replica list.".to_owned());
        }
        let mut sorted = replicas.to_vec();
        sorted.sort_unstable();
        let mut before = None;
        for id in sorted {
            if self.image.brokers().get(id).is_none() {
                return invalid(format!("broker {id}, but no such broker is registered."));
            }
            if before == Some(id) {
                return invalid(format!("the broker {id} more than once."));
            }
            before = Some(id);
        }
        match factor {
            Some(factor) if factor != replicas.len() => invalid(format!(
                "a partition with {} replica(s), but this is not consistent with previous \
                 partitions, which have {factor} replica(s).",
                replicas.len()
            )),
            _ => Ok(()),
        }
    }

    /// The initial state of a partition; `None` if no replica may lead.
    pub(super) fn new_partition(&self, replicas: Vec<BrokerId>) -> Option<Partition> {
        let active = |broker: &BrokerId| self.image.brokers().is_active(*broker);
        let isr: Vec<_> = replicas.iter().copied().filter(active).collect();
        let leader = *isr.first()?;
        Some(Partition {
            directories: replicas.iter().map(|&id| self.default_directory(id)).collect(),
            replicas,
            isr,
            leader: Some(leader),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            recovery: LeaderRecovery::Recovered,
            ..Partition::default()
        })
    }

    /// Puts a new partition's inactive replicas into the ELR if its ISR is too small. Such a partition
    /// commits no records, so those replicas miss none. Kafka leaves them out, and then one lost disk leaves
    /// the partition without a leader.
    pub(super) fn make_absent_replicas_eligible(&self, new: &mut Partition, min_isr: u32) {
        if self.elr_enabled() && new.isr.len() < min_isr as usize {
            new.elr = new.replicas.iter().copied().filter(|id| !new.isr.contains(id)).collect();
            new.elr.sort_unstable();
        }
    }

    /// Kafka's text for a failed placement, which knows only of cordons, and a broker that is barred.
    pub(super) fn explain(&self, error: PlaceError) -> String {
        match self.image.brokers().iter().find_map(|it| why_barred(&self.image, it.id)) {
            Some(why) => format!("{error} Also, {why}."),
            None => error.to_string(),
        }
    }

    pub(super) fn usable_brokers(&self) -> Vec<UsableBroker> {
        let brokers = self.image.brokers().iter();
        let usable = brokers
            // As in Kafka, a broker whose shutdown has ended counts like any other fenced one.
            .filter(|broker| broker.fenced || !broker.in_controlled_shutdown)
            .filter(|broker| accepts_replicas(&self.image, broker.id))
            .map(|broker| UsableBroker {
                id: broker.id,
                rack: broker.rack.as_ref().map(ToString::to_string),
                fenced: broker.fenced,
            });
        usable.collect()
    }
}

/// The error message for a request with more than [`NEW_PARTITIONS_MAX`] partitions.
pub(super) const TOO_MANY: &str = "Excessively large number of partitions per request.";

/// The error message for a placement in which no replica may lead.
pub(super) const ALL_FENCED: &str = "All brokers are currently fenced or in controlled shutdown.";

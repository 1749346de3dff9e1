//! CreatePartitions: adds partitions to existing topics.

use engine::ids::{BrokerId, PartitionId};
use lean::SortedMap;
use wire::record::metadata::MetadataRecord;

use super::create::{ALL_FENCED, TOO_MANY};
use super::{
    Controller, Decision, ErrorKind, NEW_PARTITIONS_MAX, OperationContext, Rejection, place,
};
use crate::image::{Topic, partition_record};
use crate::names;

/// A CreatePartitions request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreatePartitions {
    /// The topics, in any order. A name given twice is rejected.
    pub topics: Vec<GrowTopic>,
    /// Only validate the request, without creating anything.
    pub validate_only: bool,
}

/// A topic to add partitions to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GrowTopic {
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// Replicas of each new partition, if the caller chooses them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrowOutcome {
    pub name: String,
    pub result: Result<(), Rejection>,
}

impl Controller {
    /// Adds partitions to topics in one batch. Each topic gets all its new partitions or none.
    pub fn create_partitions(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &CreatePartitions,
    ) -> Decision<Vec<GrowOutcome>> {
        let mut counts: SortedMap<&str, usize> = SortedMap::new();
        for topic in &request.topics {
            *counts.entry(&topic.name).or_default() += 1;
        }
        let mut records = Vec::new();
        let mut outcomes: Vec<GrowOutcome> = Vec::new();
        for topic in &request.topics {
            let result = match counts.insert(&topic.name, 0) {
                Some(1) => {
                    let known = self.image.topics().named(&topic.name);
                    let kept =
                        known.map_or(Ok(()), |it| self.keep_mirrored(it.id, "get more partitions"));
                    kept.and_then(|()| self.grow(turn, topic, &mut records))
                }
                Some(0) | None => continue,
                Some(_) => Err(Rejection::new(ErrorKind::InvalidRequest, "Duplicate topic name.")),
            };
            outcomes.push(GrowOutcome { name: topic.name.clone(), result });
        }
        if request.validate_only {
            Decision::unchanged(outcomes)
        } else {
            self.decide(records, outcomes)
        }
    }

    pub(super) fn grow(
        &self,
        turn: &mut OperationContext<'_>,
        request: &GrowTopic,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), Rejection> {
        let Some(topic) = self.image.topics().named(&request.name) else {
            return Err(Rejection::plain(ErrorKind::UnknownTopicOrPartition));
        };
        let present = topic.partition_count();
        let added = self.added(topic, request)?;
        keep_partition_count(topic)?;
        self.keep_schemas(&topic.name, "one partition, or its schemas could not be loaded")?;
        if added + records.len() > NEW_PARTITIONS_MAX {
            return Err(Rejection::new(ErrorKind::PolicyViolation, TOO_MANY));
        }
        let factor = topic.partitions().next().map_or(1, |(_, part)| part.replicas.len());
        let placed = match &request.assignments {
            Some(assignments) => assignments.clone(),
            None => {
                let factor = i16::try_from(factor).unwrap_or(i16::MAX);
                place::place(&self.usable_brokers(), added, factor, &mut turn.random).map_err(
                    |error| {
                        Rejection::new(ErrorKind::InvalidReplicationFactor, self.explain(error))
                    },
                )?
            }
        };
        let (mut created, version) = (Vec::new(), self.metadata_version());
        let min_isr = self.image.configs().of_topic(&self.config, &topic.name).min_insync_replicas;
        // The old primary may have such a partition that was never copied. If both began with epoch 0, a failback
        // would take their different records for the same.
        let epochs = topic.partitions().map(|(_, it)| it.leader_epoch);
        let first_epoch = self.image.mirrored_topic(topic.id).and_then(|_| epochs.max());
        for (index, replicas) in (present..).zip(placed) {
            if request.assignments.is_some() {
                self.check_assignment(&replicas, Some(factor))?;
                self.check_accepted(&replicas, &[])?;
            }
            let mut partition = self.new_partition(replicas).ok_or_else(|| {
                if request.assignments.is_some() {
                    Rejection::new(
                        ErrorKind::InvalidReplicaAssignment,
                        format!(
                            "All brokers specified in the manual partition assignment for \
                             partition {index} are fenced or in controlled shutdown."
                        ),
                    )
                } else {
                    Rejection::new(
                        ErrorKind::InvalidReplicationFactor,
                        format!("Unable to replicate the partition {factor} time(s): {ALL_FENCED}"),
                    )
                }
            })?;
            self.make_absent_replicas_eligible(&mut partition, min_isr);
            partition.leader_epoch = first_epoch.unwrap_or(partition.leader_epoch);
            let id = PartitionId(i32::try_from(index).expect("the count asked for is an i32"));
            created.push(partition_record(topic.id, id, &partition, version).into());
        }
        records.append(&mut created);
        Ok(())
    }

    /// How many partitions are to be added; at least one.
    fn added(&self, topic: &Topic, request: &GrowTopic) -> Result<usize, Rejection> {
        let present = topic.partition_count();
        let invalid = |text| Err(Rejection::new(ErrorKind::InvalidPartitions, text));
        let wanted = usize::try_from(request.count).unwrap_or(0);
        if wanted == present {
            return invalid(format!("Topic already has {present} partition(s)."));
        }
        if wanted < present {
            return invalid(format!(
                "The topic {} currently has {present} partition(s); {} would not be an increase.",
                topic.name, request.count
            ));
        }
        let added = wanted - present;
        match request.assignments.as_ref().map(Vec::len) {
            Some(assigned) if assigned != added => Err(Rejection::new(
                ErrorKind::InvalidReplicaAssignment,
                format!(
                    "Attempted to add {added} additional partition(s), but only {assigned} \
                     assignment(s) were specified."
                ),
            )),
            _ => Ok(added),
        }
    }
}

/// The brokers find their own state by the hash of a key and the number of partitions.
fn keep_partition_count(topic: &Topic) -> Result<(), Rejection> {
    if !names::is_of_brokers(&topic.name) {
        return Ok(());
    }
    let why = format!(
        "{} must keep its {} partition(s). It holds the brokers' own state, which they would no \
         longer find. The number can be chosen only before the topic is created.",
        topic.name,
        topic.partition_count()
    );
    Err(Rejection::new(ErrorKind::PolicyViolation, why))
}

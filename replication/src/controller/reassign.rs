//! AlterPartitionReassignments and ListPartitionReassignments.
//!
//! A reassignment is part of the partition's state: its replicas are the target plus those to be
//! removed, and the adding and removing replicas are listed separately. It completes by itself once
//! the ISR holds all adding replicas.

use engine::ids::{BrokerId, PartitionId, TopicId};
use lean::SortedSet;

use super::change::Election;
use super::shortfall::Resize;
use super::{Controller, Decision, ErrorKind, Rejection};
use crate::image::{Partition, Topic};
use crate::record::MetadataRecord;

/// An AlterPartitionReassignments request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterReassignments {
    /// The partitions, in request order.
    pub partitions: Vec<PartitionReassignment>,
    /// Whether the replication factor may change (from version 1; always true in version 0).
    pub allow_replication_factor_change: bool,
}

/// The reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReassignment {
    pub topic: String,
    pub partition: PartitionId,
    /// The target replicas; `None` cancels the current reassignment.
    pub replicas: Option<Vec<BrokerId>>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignOutcome {
    pub topic: String,
    pub partition: PartitionId,
    pub result: Result<(), Rejection>,
}

/// A reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OngoingReassignment {
    pub topic: String,
    pub partition: PartitionId,
    /// All replicas, including those being added and removed.
    pub replicas: Vec<BrokerId>,
    /// Replicas being added.
    pub adding: Vec<BrokerId>,
    /// Replicas being removed.
    pub removing: Vec<BrokerId>,
}

impl Controller {
    /// Starts, changes or cancels reassignments for an operator, who thereby chooses the replication factors.
    pub fn alter_reassignments(
        &mut self,
        request: &AlterReassignments,
    ) -> Decision<Vec<ReassignOutcome>> {
        let (mut records, outcomes) = self.reassign_all(request);
        let accepted = request.partitions.iter().zip(&outcomes).filter(|it| it.1.result.is_ok());
        let resized = accepted.filter_map(|(requested, _)| self.resize(requested)).collect();
        records.extend(self.shortfalls_after(&resized));
        self.decide(records, outcomes)
    }

    pub(super) fn reassign_all(
        &self,
        request: &AlterReassignments,
    ) -> (Vec<MetadataRecord>, Vec<ReassignOutcome>) {
        let mut records = Vec::new();
        let mut outcomes = Vec::new();
        for requested in &request.partitions {
            let result = self.reassign(requested, request.allow_replication_factor_change);
            let result = result.map(|record| records.extend(record));
            let (topic, partition) = (requested.topic.clone(), requested.partition);
            outcomes.push(ReassignOutcome { topic, partition, result });
        }
        (records, outcomes)
    }

    fn resize(&self, requested: &PartitionReassignment) -> Option<(TopicId, Resize)> {
        let topic = self.image.topics().named(&requested.topic)?;
        let from = original_replicas(topic.partition(requested.partition)?).len();
        let to = requested.replicas.as_ref()?.len();
        (from != to).then_some((topic.id, Resize { from, to }))
    }

    /// Lists the reassignments in progress, of the given partitions or of all.
    #[must_use]
    pub fn list_reassignments(
        &self,
        partitions: Option<&[(String, PartitionId)]>,
    ) -> Vec<OngoingReassignment> {
        let ongoing = |topic: &Topic, id: PartitionId, partition: &Partition| OngoingReassignment {
            topic: topic.name.to_string(),
            partition: id,
            replicas: partition.replicas.clone(),
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
        };
        let topics = self.image.topics();
        match partitions {
            None => topics
                .partitions()
                .filter(|(_, _, partition)| partition.is_reassigning())
                .map(|(topic, id, partition)| ongoing(topic, id, partition))
                .collect(),
            Some(chosen) => chosen
                .iter()
                .filter_map(|(name, id)| {
                    let topic = topics.named(name)?;
                    let partition = topic.partition(*id)?;
                    partition.is_reassigning().then(|| ongoing(topic, *id, partition))
                })
                .collect(),
        }
    }

    fn reassign(
        &self,
        requested: &PartitionReassignment,
        allow_factor_change: bool,
    ) -> Result<Option<MetadataRecord>, Rejection> {
        let unknown = |text| Rejection::new(ErrorKind::UnknownTopicOrPartition, text);
        let (name, id) = (&requested.topic, requested.partition);
        let topic = self.image.topics().named(name);
        let topic =
            topic.ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
        let partition = topic
            .partition(id)
            .ok_or_else(|| unknown(format!("Unable to find partition {name}:{id}.")))?;
        match &requested.replicas {
            Some(target) => self.move_to(topic, id, partition, target, allow_factor_change),
            None => self.cancel(topic, id, partition),
        }
    }

    fn move_to(
        &self,
        topic: &Topic,
        id: PartitionId,
        partition: &Partition,
        target: &[BrokerId],
        allow_factor_change: bool,
    ) -> Result<Option<MetadataRecord>, Rejection> {
        self.check_assignment(target, None)?;
        self.check_accepted(target, &partition.replicas)?;
        let present = original_replicas(partition).len();
        if !allow_factor_change && target.len() != present {
            return Err(Rejection::new(
                ErrorKind::InvalidReplicationFactor,
                format!("The replication factor is changed from {present} to {}", target.len()),
            ));
        }
        let minus = |a: &[BrokerId], b: &[BrokerId]| -> Vec<BrokerId> {
            a.iter()
                .copied()
                .filter(|x| !b.contains(x))
                .collect::<SortedSet<_>>()
                .into_iter()
                .collect()
        };
        let removing = minus(&partition.replicas, target);
        let adding = minus(target, &partition.replicas);
        let replicas = [target, &removing].concat();
        Ok(self.change(topic.id, id, |change, _| {
            // Keep the adding and removing replicas of an earlier reassignment unless this one has
            // its own.
            let removing = if removing.is_empty() { partition.removing.clone() } else { removing };
            let adding = if adding.is_empty() { partition.adding.clone() } else { adding };
            change.reassign(replicas, removing, adding)
        }))
    }

    fn cancel(
        &self,
        topic: &Topic,
        id: PartitionId,
        partition: &Partition,
    ) -> Result<Option<MetadataRecord>, Rejection> {
        if !partition.is_reassigning() {
            return Err(Rejection::plain(ErrorKind::NoReassignmentInProgress));
        }
        let invalid = |text: String| Rejection::new(ErrorKind::InvalidReplicaAssignment, text);
        let replicas = original_replicas(partition);
        let stays = |broker: &BrokerId| !partition.adding.contains(broker);
        let mut isr: Vec<_> = partition.isr.iter().copied().filter(stays).collect();
        let unclean_allowed = self.election_rules(topic).unclean;
        if isr.is_empty() {
            let first = *replicas.first().ok_or_else(|| {
                invalid(
                    "Invalid replica assignment: addingReplicas contains all replicas.".to_owned(),
                )
            })?;
            if !unclean_allowed {
                return Err(invalid(format!(
                    "Unable to revert partition assignment for {}:{id} because it would require \
                     an unclean leader election.",
                    topic.name
                )));
            }
            isr.push(first);
        }
        Ok(self.change(topic.id, id, |change, unclean| {
            let change = if unclean { change.election(Election::Unclean) } else { change };
            change.isr(isr).reassign(replicas, Vec::new(), Vec::new())
        }))
    }
}

/// Replicas before the reassignment.
pub(super) fn original_replicas(partition: &Partition) -> Vec<BrokerId> {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|broker| !partition.adding.contains(broker)).collect()
}

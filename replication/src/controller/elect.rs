//! ElectLeaders, and the elections that the controller holds by itself.

use engine::ids::{BrokerId, PartitionId, TopicId};

use super::change::Election;
use super::{Controller, Decision, ErrorKind, Rejection};
use crate::cores::PartitionKey;
use crate::image::Partition;
use crate::record::MetadataRecord;

/// The election type of an ElectLeaders request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    /// Elect the preferred replica, which is the first in the assignment.
    Preferred,
    /// Elect any replica, even if it lacks committed records.
    Unclean,
}

impl ElectionKind {
    /// Converts Kafka's election type code.
    ///
    /// # Errors
    /// Kafka's error for an unknown code.
    pub fn from_code(code: i8) -> Result<Self, Rejection> {
        match code {
            0 => Ok(Self::Preferred),
            1 => Ok(Self::Unclean),
            _ => Err(Rejection::new(
                ErrorKind::InvalidRequest,
                format!("Unknown election type {code}"),
            )),
        }
    }
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionOutcome {
    pub topic: String,
    pub partition: PartitionId,
    /// Whether a leader was elected.
    pub result: Result<(), Rejection>,
}

impl Controller {
    /// Elects leaders for the given partitions, or with `None` for all. In that case partitions
    /// that need no election are left out of the response.
    pub fn elect_leaders(
        &mut self,
        kind: ElectionKind,
        partitions: Option<&[(String, PartitionId)]>,
    ) -> Decision<Vec<ElectionOutcome>> {
        let mut records = Vec::new();
        let mut outcomes = Vec::new();
        let all: Vec<_>;
        let chosen = if let Some(chosen) = partitions {
            chosen
        } else {
            let topics = self.image.topics().iter();
            all = topics
                .flat_map(|topic| topic.partitions().map(|(id, _)| (topic.name.to_string(), id)))
                .collect();
            &all
        };
        for (topic, partition) in chosen {
            let result = self.elect_leader(kind, topic, *partition, &mut records);
            let unneeded =
                matches!(&result, Err(Rejection { kind: ErrorKind::ElectionNotNeeded, .. }));
            if partitions.is_some() || !unneeded {
                let (topic, partition) = (topic.clone(), *partition);
                outcomes.push(ElectionOutcome { topic, partition, result });
            }
        }
        self.warn_of_unclean(&records);
        let records = self.prepare_unproven_leaders(records);
        self.decide(records, outcomes).divisible()
    }

    /// Moves up to `max` partitions back to their preferred leaders, for the periodic balancing
    /// (`auto.leader.rebalance.enable`). The outcome says whether more may remain.
    pub fn balance_leaders(&mut self, max: usize) -> Decision<bool> {
        let reached = self.reached_brokers();
        self.elect_where(max, Election::Preferred, |controller, topic, partition| {
            partition.leader.is_some()
                && !partition.has_preferred_leader()
                && controller.may_return(topic, partition, &reached)
        })
    }

    /// Holds unclean elections for up to `max` leaderless partitions of topics that allow them. The
    /// outcome says whether more may remain.
    pub fn elect_leaderless(&mut self, max: usize) -> Decision<bool> {
        self.elect_where(max, Election::Unclean, |controller, topic, partition| {
            partition.leader.is_none() && controller.election_rules(controller.topic(topic)).unclean
        })
    }

    fn elect_where(
        &mut self,
        max: usize,
        election: Election,
        concerned: impl Fn(&Self, TopicId, &Partition) -> bool,
    ) -> Decision<bool> {
        let records: Vec<_> = self
            .image
            .topics()
            .partitions()
            .filter(|(topic, _, partition)| concerned(self, topic.id, partition))
            .filter_map(|(topic, id, _)| self.elect(topic.id, id, election))
            .take(max)
            .collect();
        let more = records.len() == max;
        self.warn_of_unclean(&records);
        let records = self.prepare_unproven_leaders(records);
        self.decide(records, more).divisible()
    }

    /// Builds the record of one election. An unclean election picks the most complete replica, if
    /// brokers have reported their logs.
    pub(super) fn elect(
        &self,
        topic: TopicId,
        id: PartitionId,
        election: Election,
    ) -> Option<MetadataRecord> {
        let partition = self.topic(topic).partition(id)?;
        let best = self.most_complete_replica(PartitionKey { topic, partition: id }, partition);
        self.change(topic, id, |change, _| match best.filter(|_| election == Election::Unclean) {
            Some(best) => change.leader(best, true),
            None => change.election(election),
        })
    }

    pub(super) fn warn_of_unclean(&self, records: &[MetadataRecord]) {
        let mut unclean = records.iter().filter_map(|record| {
            let MetadataRecord::PartitionChange(change) = record else { return None };
            let topic = self.topic(TopicId(change.topic_id));
            let before = topic.partition(PartitionId(change.partition_id))?;
            let leader = BrokerId(change.leader);
            let was_eligible = before.isr.contains(&leader) || before.elr.contains(&leader);
            (change.leader >= 0 && !was_eligible).then_some((topic, change))
        });
        if let Some((topic, change)) = unclean.next() {
            tracing::warn!(
                partitions = unclean.count() + 1,
                "unclean election, for example of broker {} for {}-{}: acknowledged records that \
                 a new leader lacks are lost, and other replicas truncate them when they follow \
                 it",
                change.leader,
                topic.name,
                change.partition_id
            );
        }
    }

    fn elect_leader(
        &self,
        kind: ElectionKind,
        topic: &str,
        id: PartitionId,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), Rejection> {
        let unknown = |text| Rejection::new(ErrorKind::UnknownTopicOrPartition, text);
        let Some(found) = self.image.topics().named(topic) else {
            return Err(unknown(format!("No such topic as {topic}")));
        };
        let Some(partition) = found.partition(id) else {
            return Err(unknown(format!("No such partition as {topic}-{id}")));
        };
        let (unneeded, election, none) = match kind {
            ElectionKind::Preferred => (
                partition.has_preferred_leader(),
                Election::Preferred,
                ErrorKind::PreferredLeaderNotAvailable,
            ),
            ElectionKind::Unclean => (
                partition.leader.is_some(),
                Election::Unclean,
                ErrorKind::EligibleLeadersNotAvailable,
            ),
        };
        if unneeded {
            return Err(Rejection::plain(ErrorKind::ElectionNotNeeded));
        }
        // An operator's election need not wait for the probes, but must not be undone by a handover.
        let is_futile =
            partition.leader.is_some() && self.is_preferred_unreachable(found.id, partition);
        let record = self.elect(found.id, id, election).filter(|_| !is_futile);
        records.push(record.ok_or_else(|| Rejection::plain(none))?);
        Ok(())
    }
}

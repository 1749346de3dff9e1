//! AlterPartition: a leader changes the ISRs of its partitions.

use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use wire::record::metadata::PartitionChangeRecord;

use super::change::Election;
use super::handover::Shrink;
use super::{Controller, Decision, ErrorKind, Rejection};
use crate::image::{LeaderRecovery, NO_LEADER_CHANGE, Partition, directory};
use crate::record::MetadataRecord;

/// An AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// The broker that leads the partitions.
    pub broker: BrokerId,
    /// The broker epoch.
    pub epoch: i64,
    /// The requested ISR changes.
    pub partitions: Vec<AlterIsr>,
}

/// The new ISR that a leader requests for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterIsr {
    pub topic: TopicId,
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: i32,
    /// The ISR members, each with the broker epoch that it fetched with; −1 if unknown.
    pub isr: Vec<(BrokerId, i64)>,
    /// Whether the leader still recovers from an unclean election.
    pub recovery: LeaderRecovery,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterIsrOutcome {
    pub topic: TopicId,
    pub partition: PartitionId,
    /// The partition after the change.
    pub result: Result<Partition, Rejection>,
}

impl Controller {
    /// Changes ISRs. The whole request is rejected if the broker epoch is not the registered one.
    pub fn alter_partition(
        &mut self,
        request: &AlterPartition,
    ) -> Decision<Result<Vec<AlterIsrOutcome>, Rejection>> {
        if let Err(rejection) = self.check_broker_epoch(request.broker, request.epoch) {
            return Decision::unchanged(Err(rejection));
        }
        let mut records = Vec::new();
        let mut results = Vec::new();
        for requested in &request.partitions {
            let result =
                self.alter_isr(request.broker, requested).map(|record| records.extend(record));
            results.push((requested.topic, requested.partition, result));
        }
        let moved = |record: &PartitionChangeRecord| {
            record.leader != NO_LEADER_CHANGE && record.leader != request.broker.0
        };
        let moved: Vec<_> = records
            .iter()
            .filter_map(|record| match record {
                MetadataRecord::PartitionChange(change) if moved(change) => {
                    Some((TopicId(change.topic_id), PartitionId(change.partition_id)))
                }
                _ => None,
            })
            .collect();
        self.decide(records, ()).map(|()| {
            let outcomes = results.into_iter().map(|(topic, partition, result)| {
                let result = result.and_then(|()| {
                    // This leader has handed over, or the change completed a reassignment that removed it.
                    if moved.contains(&(topic, partition)) {
                        return Err(Rejection::plain(ErrorKind::NewLeaderElected));
                    }
                    let now = self.image.topics().partition(topic, partition);
                    Ok(Partition::clone(now.expect("it was just altered")))
                });
                AlterIsrOutcome { topic, partition, result }
            });
            Ok(outcomes.collect())
        })
    }

    fn alter_isr(
        &self,
        leader: BrokerId,
        requested: &AlterIsr,
    ) -> Result<Option<MetadataRecord>, Rejection> {
        let reject = |kind| Err(Rejection::plain(kind));
        let Some(topic) = self.image.topics().get(requested.topic) else {
            return reject(ErrorKind::UnknownTopicId);
        };
        let Some(partition) = topic.partition(requested.partition) else {
            return reject(ErrorKind::UnknownTopicOrPartition);
        };
        check_epochs(leader, requested, partition)?;
        check_isr(leader, requested, partition)?;
        let ineligible = |&(id, epoch): &(BrokerId, i64)| {
            let is_gone =
                self.image.brokers().get(id).is_none_or(|broker| {
                    !broker.is_active() || epoch != -1 && epoch != broker.epoch
                });
            // A fetch that was in flight must not bring back a replica that has just been reported
            // as lost.
            let is_lost = partition.directory_of(id) == Some(directory::LOST);
            is_gone || is_lost && !partition.isr.contains(&id)
        };
        if requested.isr.iter().any(ineligible) {
            return reject(ErrorKind::IneligibleReplica);
        }
        let isr: Vec<_> = requested.isr.iter().map(|&(id, _)| id).collect();
        match self.check_shrink(topic, requested.partition, partition, &isr) {
            Shrink::Proceeds => {}
            // After this error, every leader keeps its ISR and proposes again at its next check.
            Shrink::Waits => return reject(ErrorKind::IneligibleReplica),
            Shrink::HandsOver(record) => return Ok(Some(*record)),
        }
        Ok(self.change(requested.topic, requested.partition, |change, unclean| {
            let change = if unclean { change.election(Election::Unclean) } else { change };
            change.isr(isr).recovery(requested.recovery)
        }))
    }
}

fn check_epochs(
    leader: BrokerId,
    requested: &AlterIsr,
    partition: &Partition,
) -> Result<(), Rejection> {
    let reject = |kind| Err(Rejection::plain(kind));
    // The leader knows a newer epoch than we do, so this controller is no longer the active one.
    if requested.leader_epoch > partition.leader_epoch
        || requested.partition_epoch > partition.partition_epoch
    {
        return reject(ErrorKind::NotController);
    }
    if requested.leader_epoch < partition.leader_epoch {
        return reject(ErrorKind::FencedLeaderEpoch);
    }
    if partition.leader != Some(leader) {
        return reject(ErrorKind::InvalidRequest);
    }
    if requested.partition_epoch < partition.partition_epoch {
        return reject(ErrorKind::InvalidUpdateVersion);
    }
    Ok(())
}

fn check_isr(
    leader: BrokerId,
    requested: &AlterIsr,
    partition: &Partition,
) -> Result<(), Rejection> {
    let ids: Vec<_> = requested.isr.iter().map(|&(id, _)| id).collect();
    let mut distinct = ids.clone();
    distinct.sort_unstable();
    distinct.dedup();
    let recovering = LeaderRecovery::Recovering;
    let wrong = ids.is_empty()
        || distinct.len() != ids.len()
        || !ids.iter().all(|id| partition.replicas.contains(id))
        || !ids.contains(&leader)
        || requested.recovery == recovering && ids.len() > 1
        || requested.recovery == recovering && partition.recovery == LeaderRecovery::Recovered;
    if wrong { Err(Rejection::plain(ErrorKind::InvalidRequest)) } else { Ok(()) }
}

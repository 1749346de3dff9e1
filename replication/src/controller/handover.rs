//! A leader that its followers cannot [reach](crate::reach) hands over to one of them.
//!
//! Otherwise it would remove them from the ISR, and then reject writes or keep the only copy. The successor
//! is a member of the committed ISR, so it has every record that was acknowledged with `acks=all`. More
//! replicas must reach it than reach the leader, so leadership never goes round in a circle.
//!
//! No single broker's word unseats a leader. A follower's report needs that of a second broker, or the
//! leader's own request to shrink the ISR.
//!
//! A transaction coordinator must also reach every broker, to send it markers. If it reports that it cannot, it hands
//! over to a replica that reaches more brokers. Relaying the markers through a third broker would be unsafe: a marker
//! that was delayed on the direct connection could arrive later, and end the producer's next transaction. A new
//! coordinator has a higher coordinator epoch, so partitions reject such a late marker.

use std::cmp::Reverse;

use engine::ids::{BrokerId, PartitionId};
use lean::SortedMap;

use super::{Controller, Decision};
use crate::image::{Partition, Topic};
use crate::names::TRANSACTIONS;
use crate::reach::ProbeVerdict;
use crate::record::MetadataRecord;

/// What becomes of a leader's request for a new ISR.
pub(super) enum Shrink {
    Proceeds,
    /// It is not known yet whether the followers reach the leader. They stay in the ISR meanwhile, because
    /// only then can they take over.
    Waits,
    /// This record elects a successor instead.
    HandsOver(Box<MetadataRecord>),
}

impl Controller {
    /// Elects successors for the leaders that several brokers cannot reach. Returns the number of
    /// partitions that each has handed over.
    pub fn hand_over(&mut self) -> Decision<SortedMap<BrokerId, usize>> {
        let ids = self.image.brokers().iter().map(|it| it.id);
        let unreachable: Vec<_> =
            ids.filter(|id| self.sessions.reach.witnesses(*id).count() > 1).collect();
        let (mut records, mut counts) = (Vec::new(), SortedMap::<BrokerId, usize>::new());
        for leader in unreachable {
            for (topic, id, partition) in self.image.topics().partitions_of(leader) {
                if partition.leader == Some(leader)
                    && let Some(record) = self.elect_successor(topic, id, partition)
                {
                    records.push(record);
                    *counts.entry(leader).or_default() += 1;
                }
            }
        }
        self.decide(records, counts).divisible()
    }

    /// Elects successors for the transaction coordinators that cannot reach some broker. Returns the number of
    /// partitions that each has handed over.
    pub fn hand_over_coordinators(&mut self) -> Decision<SortedMap<BrokerId, usize>> {
        let (mut records, mut counts) = (Vec::new(), SortedMap::<BrokerId, usize>::new());
        if let Some(topic) = self.image.topics().named(TRANSACTIONS) {
            for (id, partition) in topic.partitions() {
                if let Some(leader) = partition.leader
                    && let Some(successor) = self.better_coordinator(topic, leader, partition)
                    && let Some(record) = self.hand_to(successor, topic, id, partition)
                {
                    records.push(record);
                    *counts.entry(leader).or_default() += 1;
                }
            }
        }
        self.decide(records, counts).divisible()
    }

    /// A member of the ISR that reaches more brokers than the leader does. Enough other members must reach it too, so
    /// that it can accept writes, and does not have to hand the leadership over again.
    fn better_coordinator(
        &self,
        topic: &Topic,
        leader: BrokerId,
        partition: &Partition,
    ) -> Option<BrokerId> {
        let lacks =
            self.verdicts_of(leader).filter(|it| *it == Some(ProbeVerdict::Unreachable)).count();
        if lacks == 0 {
            return None;
        }
        let would_lack =
            |id| self.verdicts_of(id).filter(|it| *it != Some(ProbeVerdict::Reached)).count();
        let would_serve = |to| {
            let reaches = |it: &&BrokerId| {
                self.sessions.reach.between(**it, to) == Some(ProbeVerdict::Reached)
            };
            partition.isr.iter().filter(reaches).count()
        };
        let isr = partition.isr.iter().copied();
        isr.filter(|it| self.image.brokers().is_active(*it) && !self.sessions.is_doubted(*it))
            .filter(|it| {
                would_lack(*it) < lacks && would_serve(*it) + 1 >= self.replicas_needed(topic)
            })
            .min_by_key(|it| (would_lack(*it), Reverse(would_serve(*it))))
    }

    /// Checks whether the leader wants the ISR `isr` only because its followers cannot reach it.
    pub(super) fn check_shrink(
        &self,
        topic: &Topic,
        id: PartitionId,
        partition: &Partition,
        isr: &[BrokerId],
    ) -> Shrink {
        let Some(leader) = partition.leader else { return Shrink::Proceeds };
        if isr.len() >= partition.isr.len() || isr.len() >= self.replicas_needed(topic) {
            return Shrink::Proceeds;
        }
        if let Some(record) = self.elect_successor(topic, id, partition) {
            return Shrink::HandsOver(Box::new(record));
        }
        // Both end soon: a probe has a timeout, and a broker without heartbeats is fenced.
        let reports = &self.sessions.reach;
        let is_undecided = |follower: &BrokerId| {
            !reports.has_heard(*follower)
                || reports.between(*follower, leader) == Some(ProbeVerdict::Pending)
        };
        let mut removed = partition.isr.iter().filter(|it| !isr.contains(it));
        if removed.any(is_undecided) { Shrink::Waits } else { Shrink::Proceeds }
    }

    /// The record that elects a successor, if too few followers reach the leader and more reach another member
    /// of the ISR.
    fn elect_successor(
        &self,
        topic: &Topic,
        id: PartitionId,
        partition: &Partition,
    ) -> Option<MetadataRecord> {
        let (leader, reports) = (partition.leader?, &self.sessions.reach);
        let is_live =
            |it: &BrokerId| self.image.brokers().is_active(*it) && self.is_online(*it, partition);
        let live: Vec<_> = partition.replicas.iter().copied().filter(is_live).collect();
        let is_cut_off = |from, to| reports.between(from, to) == Some(ProbeVerdict::Unreachable);
        let followers = || live.iter().copied().filter(|it| *it != leader);
        // A follower that reports nothing counts for the leader, and not for a successor.
        let served = followers().filter(|it| !is_cut_off(*it, leader)).count();
        if served == followers().count() || served + 1 >= self.replicas_needed(topic) {
            return None;
        }
        let would_serve = |to: BrokerId| {
            live.iter()
                .filter(|it| reports.between(**it, to) == Some(ProbeVerdict::Reached))
                .count()
        };
        let successor = followers()
            .filter(|it| partition.isr.contains(it) && !self.sessions.is_doubted(*it))
            .filter(|it| would_serve(*it) > served)
            .min_by_key(|it| Reverse(would_serve(*it)))?;
        self.hand_to(successor, topic, id, partition)
    }

    /// The record that elects a member of the ISR, and removes the members that cannot reach it.
    fn hand_to(
        &self,
        successor: BrokerId,
        topic: &Topic,
        id: PartitionId,
        partition: &Partition,
    ) -> Option<MetadataRecord> {
        let is_cut_off =
            |from| self.sessions.reach.between(from, successor) == Some(ProbeVerdict::Unreachable);
        let isr = partition.isr.iter().copied().filter(|it| !is_cut_off(*it)).collect();
        let record =
            self.change_among(topic.id, id, &|it| it == successor, |change, _| change.isr(isr))?;
        // The change could also complete a reassignment that removes the successor.
        matches!(&record, MetadataRecord::PartitionChange(it) if it.leader == successor.0)
            .then_some(record)
    }

    /// The size of an ISR that accepts writes, and has more than one copy of them.
    fn replicas_needed(&self, topic: &Topic) -> usize {
        self.election_rules(topic).min_isr.max(2)
    }
}

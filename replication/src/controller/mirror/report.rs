//! ReportMirror: what brokers have seen in a mirror's source, and what the leaders of its partitions have done.

use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use lean::{SortedMap, SortedSet};
use wire::mirror::{
    FailedTopic, PartitionReport, SkippedProducerIds, SourceAcl, SourceTopic, event,
};
use wire::primitives::Uuid;
use wire::record::metadata::MetadataRecord;

use super::{in_state, invalid};
use crate::controller::restore::EPOCH_MAX;
use crate::controller::{Controller, Decision, ErrorKind, OperationContext, Rejection};
use crate::image::{Partition, partition_record};
use crate::mirror::{EPOCH_DISTANCE, Mirror, MirrorFailure, MirrorState, TopicState, entries};
use crate::names::SCHEMAS;

/// A ReportMirror request, whose schema explains the fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorReport {
    pub broker_id: i32,
    pub broker_epoch: i64,
    pub mirror: String,
    pub mirror_id: Uuid,
    pub source_cluster_id: Option<String>,
    pub topics: Vec<SourceTopic>,
    pub failed_topics: Vec<FailedTopic>,
    pub acls: Option<Vec<SourceAcl>>,
    pub partitions: Vec<PartitionReport>,
    pub empty_schemas: Uuid,
    pub schemas_step: i8,
    pub skipped_producer_ids: Option<SkippedProducerIds>,
}

/// What a report changes.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) records: Vec<MetadataRecord>,
    /// The topics that enter another state.
    states: SortedMap<TopicId, TopicState>,
    /// The leader epochs to which partitions are raised.
    epochs: SortedMap<(TopicId, PartitionId), LeaderEpoch>,
    /// The topics that are not copied, by name. A single ACL has its resource's name, and all ACLs the empty one.
    pub(super) rejected: Vec<(String, Rejection)>,
}

impl Effects {
    pub(super) fn fail(&mut self, topic: TopicId, failure: MirrorFailure) {
        self.states.insert(topic, TopicState::Failed(failure));
    }

    /// Raises a partition's leader epoch if half of its distance from the source's is gone.
    pub(super) fn keep_distance(
        &mut self,
        key: (TopicId, PartitionId),
        own: &Partition,
        source: i32,
    ) {
        if let Some(epoch) =
            epoch_above(source).filter(|it| it.0 - EPOCH_DISTANCE / 2 >= own.leader_epoch.0)
        {
            let highest = self.epochs.entry(key).or_insert(epoch);
            *highest = epoch.max(*highest);
        }
    }
}

/// The leader epoch of a copy; `None` if the source's leaves no room for it.
pub(super) fn epoch_above(source: i32) -> Option<LeaderEpoch> {
    source.max(0).checked_add(EPOCH_DISTANCE).filter(|it| *it <= EPOCH_MAX).map(LeaderEpoch)
}

impl Controller {
    /// Applies those parts of a broker's report that the states of the mirror and its topics allow, and
    /// ignores the others. The result lists the source's topics that are not copied, by name.
    pub fn report_mirror(
        &mut self,
        turn: &mut OperationContext<'_>,
        report: &MirrorReport,
    ) -> Decision<Result<Vec<(String, Rejection)>, Rejection>> {
        let (mut effects, mirror) = match self.read_report(turn, report) {
            Ok(read) => read,
            Err(rejection) => return Decision::unchanged(Err(rejection)),
        };
        let mut decision = self.decide(effects.records, Ok(effects.rejected));
        if !report.empty_schemas.is_zero() {
            let step = self.make_way(&mirror, TopicId(report.empty_schemas), report.schemas_step);
            let step = step.map(|rejection| {
                if let Ok(rejected) = &mut decision.outcome {
                    rejected.extend(rejection.map(|it| (SCHEMAS.to_owned(), it)));
                }
            });
            decision = decision.then(step);
        }
        // New partitions exist by now, so that they get the next epoch too.
        let mut records = Vec::new();
        for (id, state) in &effects.states {
            let Some(entry) = self.topic_of(&mirror, *id) else { continue };
            if let TopicState::Failed(why) = state {
                let (name, topic) = (&mirror.name, &self.topic(*id).name);
                tracing::warn!("the mirror {name} no longer copies the topic {topic}: {why}");
            }
            self.mirror_reports.remove(id);
            self.enter(*id, &in_state(entry, &mirror, *state), &mut records);
        }
        decision = decision.then(self.decide(records, ()));
        let raised = std::mem::take(&mut effects.epochs).into_iter();
        let raised = raised.filter_map(|((topic, index), epoch)| self.raised(topic, index, epoch));
        decision = decision.then(self.decide(raised.collect(), ()));
        self.whole(decision)
    }

    pub(super) fn read_report(
        &mut self,
        turn: &mut OperationContext<'_>,
        report: &MirrorReport,
    ) -> Result<(Effects, Mirror), Rejection> {
        let broker = BrokerId(report.broker_id);
        self.check_broker_epoch(broker, report.broker_epoch)?;
        let mut mirror = self.known_mirror(&report.mirror)?;
        if mirror.id != report.mirror_id {
            let text =
                format!("The report is about an earlier mirror with the name {}.", mirror.name);
            return Err(Rejection::new(ErrorKind::ResourceNotFound, text));
        }
        let mut effects = Effects::default();
        if let Err(rejection) = self.check_source(&mirror, report.source_cluster_id.as_deref()) {
            // A failover needs no source, and the source's address often leads to this cluster by then.
            let stops: Vec<_> =
                report.partitions.iter().filter(|it| it.event == event::STOPPED).cloned().collect();
            self.read_partitions(&mirror, broker, &stops, &mut effects);
            return if stops.is_empty() { Err(rejection) } else { Ok((effects, mirror)) };
        }
        if mirror.source_cluster_id.is_none()
            && report.source_cluster_id.is_some()
            && mirror.state != MirrorState::Stopped
        {
            mirror.source_cluster_id.clone_from(&report.source_cluster_id);
            effects.records.push(entries::mirror_record(&mirror));
            let source = report.source_cluster_id.as_deref();
            effects.records.extend(entries::producer_source_record(&self.image, source));
        }
        if let Some(ids) = &report.skipped_producer_ids
            && mirror.state == MirrorState::Running
            && mirror.skipped_by_source != (ids.start..ids.end)
        {
            mirror.skipped_by_source = ids.start..ids.end;
            effects.records.push(entries::mirror_record(&mirror));
        }
        self.read_partitions(&mirror, broker, &report.partitions, &mut effects);
        if mirror.state == MirrorState::Running {
            self.read_poll(turn, &mirror, report, &mut effects);
        }
        Ok((effects, mirror))
    }

    fn check_source(&self, mirror: &Mirror, reached: Option<&str>) -> Result<(), Rejection> {
        let Some(reached) = reached else { return Ok(()) };
        if reached.is_empty() || reached.len() > CLUSTER_ID_LEN_MAX {
            let len = reached.len();
            return invalid(format!(
                "The source's cluster id has {len} bytes, but must have 1 to {CLUSTER_ID_LEN_MAX}."
            ));
        }
        let other = match &mirror.source_cluster_id {
            _ if reached == self.options.cluster_id => "this cluster itself".to_owned(),
            Some(known) if known != reached => format!("the cluster {reached}, and not to {known}"),
            _ => return Ok(()),
        };
        let name = &mirror.name;
        let text =
            format!("The address of the mirror {name} leads to {other}. Correct the address.");
        Err(Rejection::new(ErrorKind::InconsistentClusterId, text))
    }

    fn read_poll(
        &self,
        turn: &mut OperationContext<'_>,
        mirror: &Mirror,
        report: &MirrorReport,
        effects: &mut Effects,
    ) {
        for failed in &report.failed_topics {
            self.read_failure(mirror, TopicId(failed.topic_id), failed.failure, effects);
        }
        if report.topics.is_empty() && report.acls.is_none() {
            return;
        }
        // The settings may have changed since the poll began.
        let filters = mirror.settings.filters();
        self.copy_topics(turn, mirror, &filters, &report.topics, effects);
        if let Some(acls) = &report.acls {
            self.copy_acls(turn, mirror, &filters, acls, effects);
        }
    }

    fn read_failure(&self, mirror: &Mirror, id: TopicId, code: i8, effects: &mut Effects) {
        let Some((entry, failure)) = self.topic_of(mirror, id).zip(MirrorFailure::from_code(code))
        else {
            return;
        };
        // A later failure replaces an earlier one only if it rules out more remedies.
        let is_news = match (entry.state, failure) {
            (TopicState::LogAlignment | TopicState::Mirroring, _) => true,
            (TopicState::Failed(MirrorFailure::SourceRecreated), _) => false,
            (
                TopicState::Failed(known),
                MirrorFailure::SourceDeleted | MirrorFailure::SourceRecreated,
            ) => known != failure,
            _ => false,
        };
        if is_news {
            effects.fail(id, failure);
        }
    }

    fn read_partitions(
        &mut self,
        mirror: &Mirror,
        broker: BrokerId,
        reports: &[PartitionReport],
        effects: &mut Effects,
    ) {
        let mut advanced = SortedSet::new();
        for report in reports {
            let (id, index) = (TopicId(report.topic_id), PartitionId(report.partition));
            let partition = self.image.topics().partition(id, index);
            let partition = partition
                .filter(|it| it.leader == Some(broker) && it.leader_epoch.0 == report.leader_epoch);
            let Some((partition, entry)) = partition.zip(self.topic_of(mirror, id)) else {
                continue;
            };
            match (report.event, entry.state) {
                (event::ALIGNED, TopicState::LogAlignment)
                | (event::STOPPED, TopicState::Stopping) => {
                    self.mirror_reports
                        .entry(id)
                        .or_default()
                        .insert(index, partition.leader_epoch);
                    advanced.insert(id);
                }
                (event::FAILED, _) => self.read_failure(mirror, id, report.failure, effects),
                (event::NEEDS_EPOCH, TopicState::LogAlignment | TopicState::Mirroring) => {
                    effects.keep_distance((id, index), partition, report.source_epoch);
                }
                _ => {}
            }
        }
        for id in advanced.into_iter().filter(|id| self.has_finished(*id)) {
            let is_stopping =
                self.topic_of(mirror, id).is_some_and(|it| it.state == TopicState::Stopping);
            let next = if is_stopping { TopicState::Stopped } else { TopicState::Mirroring };
            // A failure in the same report comes first.
            effects.states.entry(id).or_insert(next);
        }
    }

    /// Whether each partition has reported in its current leader epoch.
    fn has_finished(&self, id: TopicId) -> bool {
        let topic = self.topic(id);
        self.mirror_reports.get(&id).is_some_and(|reports| {
            reports.len() == topic.partition_count()
                && topic
                    .partitions()
                    .all(|(index, it)| reports.get(&index) == Some(&it.leader_epoch))
        })
    }

    /// The record that replaces a partition, because a PartitionChange raises its epoch only by one.
    fn raised(
        &self,
        topic: TopicId,
        index: PartitionId,
        epoch: LeaderEpoch,
    ) -> Option<MetadataRecord> {
        let old =
            self.image.topics().partition(topic, index).filter(|it| it.leader_epoch < epoch)?;
        let partition_epoch = old.partition_epoch.checked_add(1)?;
        let new = Partition { leader_epoch: epoch, partition_epoch, ..Partition::clone(old) };
        Some(partition_record(topic, index, &new, self.metadata_version()).into())
    }
}

const CLUSTER_ID_LEN_MAX: usize = 255;

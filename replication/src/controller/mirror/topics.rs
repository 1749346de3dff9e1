//! Creates the copies of a source's topics, and lets their partitions and configs follow the source's.

use engine::ids::TopicId;
use lean::SortedSet;
use wire::mirror::SourceTopic;
use wire::record::metadata::MetadataRecord;

use super::report::{Effects, epoch_above};
use super::{forbidden, invalid};
use crate::controller::configs::ConfigsChange;
use crate::controller::create::NewTopic;
use crate::controller::create_partitions::GrowTopic;
use crate::controller::{Controller, ErrorKind, NEW_PARTITIONS_MAX, OperationContext, Rejection};
use crate::image::{ConfigMap, ConfigResource, Topic};
use crate::mirror::{
    Mirror, MirrorFailure, MirrorFilters, MirroredTopic, TopicState, can_copy_value, entries,
};

/// The copying of the topics of one report.
struct Copying<'a> {
    mirror: &'a Mirror,
    filters: &'a MirrorFilters,
    effects: &'a mut Effects,
    /// How many more partitions this report may create.
    room: usize,
    /// The ids of the topics that it has created.
    created: SortedSet<TopicId>,
    /// The number of entries of topics before the report.
    known: usize,
}

impl Controller {
    /// What exceeds the limits of one report is left to the next poll, which finds it still missing.
    pub(super) fn copy_topics(
        &self,
        turn: &mut OperationContext<'_>,
        mirror: &Mirror,
        filters: &MirrorFilters,
        topics: &[SourceTopic],
        effects: &mut Effects,
    ) {
        let known = entries::under(&self.image, entries::TOPIC).count();
        let (room, created) = (NEW_PARTITIONS_MAX, SortedSet::new());
        let mut it = Copying { mirror, filters, effects, room, created, known };
        let mut seen = SortedSet::new();
        // A copy goes on following its source after the patterns have changed, until it is stopped.
        let has_copy = |name| {
            self.image.topics().named(name).is_some_and(|it| self.topic_of(mirror, it.id).is_some())
        };
        let wanted =
            topics.iter().filter(|it| filters.copies_topic(&it.name) || has_copy(&it.name));
        for source in wanted.filter(|it| seen.insert(&it.name)) {
            if it.effects.records.len() >= RECORDS_MAX {
                break;
            }
            let copied =
                check_epochs(source).and_then(|()| match self.image.topics().named(&source.name) {
                    None => self.create_copy(turn, source, &mut it),
                    Some(topic) => self.update_copy(turn, topic, source, &mut it),
                });
            if let Err(rejection) = copied {
                it.effects.rejected.push((source.name.clone(), rejection));
            }
        }
    }

    fn create_copy(
        &self,
        turn: &mut OperationContext<'_>,
        source: &SourceTopic,
        it: &mut Copying<'_>,
    ) -> Result<(), Rejection> {
        self.check_all_serve_mirrors()?;
        if it.known + it.created.len() >= TOPICS_MAX {
            return forbidden(format!(
                "This cluster has {TOPICS_MAX} topics that are or were mirrored, which is the limit. \
                 Delete some, or narrow the mirror's topics.include."
            ));
        }
        let Some(count) = it.fitting(source.leader_epochs.len()) else { return Ok(()) };
        let configs = copied_configs(&ConfigMap::new(), source, it.filters)?;
        let new = NewTopic {
            name: source.name.clone(),
            partitions: i32::try_from(count).unwrap_or(i32::MAX),
            replication_factor: -1,
            configs: configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            ..NewTopic::default()
        };
        let source_topic_id = TopicId(source.source_topic_id);
        let kept =
            Some(source_topic_id).filter(|id| self.may_keep_id(source) && !it.created.contains(id));
        let mut records = Vec::new();
        let id = self.create_topic(turn, &new, kept, &mut records).map_err(with_remedy)?.id;
        let entry = MirroredTopic {
            mirror: it.mirror.name.clone(),
            state: TopicState::Mirroring,
            source_topic_id,
            source_cluster_id: it.mirror.source_cluster_id.clone(),
            drill_ms: 0..0,
        };
        records.push(entries::topic_record(id, &entry));
        it.created.insert(id);
        it.add_partitions(source, records);
        Ok(())
    }

    fn update_copy(
        &self,
        turn: &mut OperationContext<'_>,
        topic: &Topic,
        source: &SourceTopic,
        it: &mut Copying<'_>,
    ) -> Result<(), Rejection> {
        let Some(entry) = self.topic_of(it.mirror, topic.id) else {
            let text = format!(
                "This cluster has a topic {} that does not belong to the mirror {}. Delete it here, or \
                 add it to the mirror's topics.exclude.",
                topic.name, it.mirror.name
            );
            return Err(Rejection::new(ErrorKind::TopicAlreadyExists, text));
        };
        if !matches!(entry.state, TopicState::LogAlignment | TopicState::Mirroring) {
            return Ok(());
        }
        let ids = [entry.source_topic_id.0, source.source_topic_id];
        if ids[0] != ids[1] && !ids.iter().any(|id| id.is_zero()) {
            it.effects.fail(topic.id, MirrorFailure::SourceRecreated);
            return Ok(());
        }
        for ((index, partition), epoch) in topic.partitions().zip(&source.leader_epochs) {
            it.effects.keep_distance((topic.id, index), partition, *epoch);
        }
        // A config that cannot be copied must not hold up new partitions, nor the other way round.
        let configured = self.follow_configs(topic, source, it);
        let present = topic.partition_count();
        if let Some(added) = it.fitting(source.leader_epochs.len().saturating_sub(present)) {
            let count = i32::try_from(present + added).unwrap_or(i32::MAX);
            let (grown, mut records) =
                (GrowTopic { name: source.name.clone(), count, assignments: None }, Vec::new());
            self.grow(turn, &grown, &mut records)?;
            it.add_partitions(source, records);
        }
        configured
    }

    fn follow_configs(
        &self,
        topic: &Topic,
        source: &SourceTopic,
        it: &mut Copying<'_>,
    ) -> Result<(), Rejection> {
        // Every topic has configs. Without them, this cluster's default retention might delete the copy.
        if source.configs.is_empty() {
            return Ok(());
        }
        let (resource, none) = (ConfigResource::topic(&topic.name), ConfigMap::new());
        let before = self.image.configs().get(&resource).map_or(&none, |it| &**it);
        let after = copied_configs(before, source, it.filters)?;
        let change = ConfigsChange::Replace(
            after.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        );
        let records = self.alter_topic(&resource, &change, true).map_err(with_remedy)?;
        it.effects.records.extend(records);
        Ok(())
    }
}

impl Copying<'_> {
    /// How many of the `wanted` partitions are created now. They are split only if no report has room for all.
    fn fitting(&self, wanted: usize) -> Option<usize> {
        Some(wanted.min(NEW_PARTITIONS_MAX)).filter(|count| (1..=self.room).contains(count))
    }

    /// Adds records with new partitions, which get their epochs above the source's.
    fn add_partitions(&mut self, source: &SourceTopic, mut records: Vec<MetadataRecord>) {
        for record in &mut records {
            if let MetadataRecord::Partition(new) = record {
                let of_source = usize::try_from(new.partition_id)
                    .ok()
                    .and_then(|at| source.leader_epochs.get(at));
                let epoch = of_source.and_then(|epoch| epoch_above(*epoch));
                new.leader_epoch =
                    epoch.expect("the source has the partition, with a checked epoch").0;
                self.room -= 1;
            }
        }
        self.effects.records.append(&mut records);
    }
}

fn check_epochs(source: &SourceTopic) -> Result<(), Rejection> {
    match source.leader_epochs.iter().max() {
        None => invalid("The source lists no partition of the topic."),
        Some(epoch) if epoch_above(*epoch).is_none() => invalid(format!(
            "The source's leader epoch {epoch} leaves no room for the higher epochs of a copy. Add the \
             topic to the mirror's topics.exclude."
        )),
        Some(_) => Ok(()),
    }
}

/// A topic's own configs, and the source's in place of those that are copied.
fn copied_configs(
    own: &ConfigMap,
    source: &SourceTopic,
    filters: &MirrorFilters,
) -> Result<ConfigMap, Rejection> {
    let own = own.iter().filter(|(key, _)| !filters.copies_config(key));
    let mut configs: ConfigMap = own.map(|(key, value)| (key.clone(), value.clone())).collect();
    for config in source.configs.iter().filter(|it| filters.copies_config(&it.key)) {
        let Some(value) = &config.value else { continue };
        // The default in place of one of these could delete records, so the value fails the validation instead.
        let is_vital =
            matches!(&*config.key, "cleanup.policy" | "retention.ms" | "retention.bytes");
        if is_vital || can_copy_value(&config.key, value) {
            configs.insert(config.key.clone(), value.clone());
        }
    }
    crate::controller::configs::check_lengths(&configs)?;
    Ok(configs)
}

fn with_remedy(rejection: Rejection) -> Rejection {
    match (rejection.kind, &rejection.message) {
        (ErrorKind::InvalidConfig, Some(why)) => Rejection::new(
            rejection.kind,
            format!(
                "A config of the source cannot be copied; add its key to the mirror's \
                 topic.properties.exclude. {why}"
            ),
        ),
        _ => rejection,
    }
}

/// About a thousand topics with their configs, so that one report does not occupy the controller for long.
const RECORDS_MAX: usize = 30_000;
/// About 15 MB of metadata.
const TOPICS_MAX: usize = 100_000;

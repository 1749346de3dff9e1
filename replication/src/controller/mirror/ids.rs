//! Keeps the ids of two clusters apart: those of producers, and those of deleted topics.
//!
//! A copy gets its source's topic id only if this cluster has never had a topic with that id. A broker that was
//! away during the deletion would otherwise take its old log for a replica of the new topic. An id can have
//! been here in these ways, each of which leaves a trace:
//!
//! - An earlier copy had it. Its deletion records the id, and another controller leaves the copy's entry.
//! - The source has copied the topic from this cluster. Its leader epochs are then above [`EPOCH_DISTANCE`].
//! - This cluster was restored, or has adopted logs. It then keeps no source's id at all.

use std::ops::Range;

use engine::ids::TopicId;
use lean::SortedSet;
use wire::mirror::{SkippedProducerIds, SourceTopic};
use wire::record::metadata::{MetadataRecord, ProducerIdsRecord};

use crate::controller::notes::{Note, SET};
use crate::controller::restore::Restore;
use crate::controller::{Controller, OperationContext, tier};
use crate::image::{Image, directory};
use crate::mirror::{EPOCH_DISTANCE, MirroredTopic, OwnProducerIds, TopicState, entries};

impl Image {
    /// The producer ids that this cluster has skipped and never issues. `None` unless its logs have copied batches from
    /// exactly one other cluster.
    #[must_use]
    pub fn skipped_producer_ids(&self) -> Option<SkippedProducerIds> {
        let peer = self.only_producer_source()?;
        // A restore or a recovery may have lost metadata about other issued ids, and about other mirrors.
        let is_whole = Restore::of(self).is_none()
            && Note::Recoveries.value(self).is_none_or(|count| count == "0");
        let OwnProducerIds { old_end, start, .. } = self.own_producer_ids();
        is_whole.then_some(SkippedProducerIds { start: old_end, end: start, peer })
    }

    /// The producer ids that the mirror's source has skipped. In the mirror's topics they can only belong to this
    /// cluster's own producers, so they do not collide with the source's. The range is empty if either cluster has
    /// copied a third one, whose producers could have any of these ids.
    #[must_use]
    pub fn unshared_producer_ids(&self, mirror: &str) -> Range<i64> {
        let peer = self.skipped_producer_ids().map(|it| it.peer);
        let mirror =
            self.mirror(mirror).filter(|it| peer.is_some() && it.source_cluster_id == peer);
        mirror.map_or(0..0, |it| it.skipped_by_source)
    }
}

impl Controller {
    /// Moves the next producer id to a random high range, unless an earlier mirror has done so. Both clusters
    /// begin at 0, and a new producer's batches would otherwise pass for duplicates of copied ones.
    pub(super) fn move_producer_ids(&self, turn: &mut OperationContext<'_>) -> Vec<MetadataRecord> {
        let ids = self.image.own_producer_ids();
        let step = STEP_MIN + i64::try_from(turn.random.below(STEPS)).unwrap_or(0);
        let Some(start) = ids.end.checked_add(step).filter(|_| ids.start == 0) else {
            return Vec::new();
        };
        vec![
            entries::record(entries::PRODUCER_IDS.to_owned(), Some(format!("{} {start}", ids.end))),
            entries::record(entries::PRODUCER_SOURCES.to_owned(), Some(entries::NO_SOURCE.into())),
            ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id: start }.into(),
        ]
    }

    /// Whether the copy of this topic may have the same id.
    pub(super) fn may_keep_id(&self, source: &SourceTopic) -> bool {
        let (image, id) = (&self.image, TopicId(source.source_topic_id));
        let traces = [entries::topic_key(id), format!("{USED}{id}"), format!("{USED}{ANY}")];
        // Kafka reserves the same ids for topics as for directories.
        !directory::is_reserved(id.0)
            && image.topics().get(id).is_none()
            && traces.iter().all(|key| entries::value(image, key).is_none())
            && source.leader_epochs.iter().all(|epoch| *epoch < EPOCH_DISTANCE)
            && tier::deleted_at(image, id).is_none()
            && Restore::of(image).is_none()
            // The lost metadata may have had any of the traces.
            && Note::Recoveries.value(image).is_none_or(|count| count == "0")
    }

    /// The record after which no copy gets its source's id, unless the metadata has it.
    pub(in crate::controller) fn note_foreign_ids(&self) -> Option<MetadataRecord> {
        let key = format!("{USED}{ANY}");
        entries::value(&self.image, &key)
            .is_none()
            .then(|| entries::record(key, Some(SET.to_owned())))
    }

    /// The records that delete the entries of deleted topics.
    pub(in crate::controller) fn removal_of_mirrored(
        &self,
        gone: &SortedSet<TopicId>,
    ) -> Vec<MetadataRecord> {
        let (mut records, mut used) = (Vec::new(), Vec::new());
        for (id, entry) in gone.iter().filter_map(|id| Some((*id, self.image.mirrored_topic(*id)?)))
        {
            records.push(entries::record(entries::topic_key(id), None));
            let cuts = entries::cut_key(id, "");
            let cuts =
                entries::under(&self.image, &cuts).map(|(index, _)| entries::cut_key(id, index));
            records.extend(cuts.map(|key| entries::record(key, None)));
            // An adopted topic's entry may name another source than the one that its id came from.
            used.push(entries::record(
                format!("{USED}{id}"),
                Some(entry.source_topic_id.to_string()),
            ));
        }
        if used.is_empty() || self.note_foreign_ids().is_none() {
            return records;
        }
        match entries::under(&self.image, USED).count() + used.len() > USED_MAX {
            true => records.extend(self.note_foreign_ids()),
            false => records.append(&mut used),
        }
        records
    }
}

/// The entry of a restored topic that was mirrored in the lost cluster, whose log may therefore have gaps.
pub(in crate::controller) fn formerly_mirrored(id: TopicId) -> MetadataRecord {
    let entry = MirroredTopic {
        mirror: String::new(),
        state: TopicState::Stopped,
        source_topic_id: TopicId(wire::primitives::Uuid::ZERO),
        source_cluster_id: None,
        drill_ms: 0..0,
    };
    entries::topic_record(id, &entry)
}

const USED: &str = "odradek.used.id:";
const ANY: &str = "any";
/// About a megabyte of metadata.
const USED_MAX: usize = 10_000;
/// More ids than a cluster that begins at 0 ever issues.
const STEP_MIN: i64 = 1 << 40;
/// The ids stay below 2⁵³, so that programs which read them from JSON keep them exact.
const STEPS: usize = 1 << 51;

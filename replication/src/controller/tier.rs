//! When a topic's tiering may be switched on or off: only while every broker can serve tiered topics.
//!
//! Odradek's brokers state that in their registration. For Kafka's, the controller's own
//! `remote.log.storage.system.enable` decides, as in Kafka.
//!
//! The deletion of a tiered topic is recorded together with its RemoveTopic record. A topic that the metadata
//! merely lacks may have been lost in a recovery, so only that record lets brokers delete the objects. The
//! records are configs of broker -3, for the reasons given for the [notes](super::notes).

use std::sync::Arc;

use config::TopicConfig;
use config::tier::METADATA_TOPIC;
use engine::ids::{BrokerId, TopicId};
use lean::SortedSet;
use wire::record::metadata::{ConfigRecord, MetadataRecord};

use super::notes::Note;
use super::{Controller, Decision, ErrorKind, Rejection};
use crate::features::SERVES_TIERS;
use crate::image::{ConfigMap, ConfigResource, Image};

/// When a topic that had remote segments was deleted, in Unix milliseconds.
#[must_use]
pub fn deleted_at(image: &Image, topic: TopicId) -> Option<i64> {
    deletions(image)?.get(&format!("{DELETED}{topic}"))?.parse().ok()
}

/// All records of deletions. They change with each one.
#[must_use]
pub fn deletions(image: &Image) -> Option<&Arc<ConfigMap>> {
    image.configs().get(&resource())
}

impl Controller {
    /// Removes `remote.log.delete.on.disable` from the topics that are not tiered, once after each recovery of
    /// the quorum. The lost metadata may have switched their tiering on, and the key would then give up
    /// records that were uploaded after it was set. Also raises the leader epochs and producer ids past the
    /// lost ones, and puts retention [on hold](RETENTION_HOLD). Call it before any broker registers.
    pub fn note_recoveries(&mut self, count: i32) -> Decision<()> {
        let image = &self.image;
        let Some(note) = Note::Recoveries.record(image, Some(&count.to_string())) else {
            return Decision::unchanged(());
        };
        let untiered = image.topics().iter().filter(|it| !image.is_tiered(it.id));
        let removals = untiered
            .map(|it| ConfigResource::topic(&it.name))
            .filter(|it| image.configs().value(it, DELETE_ON_DISABLE).is_some())
            .map(|it| config_record(&it, DELETE_ON_DISABLE.to_owned(), None));
        // The note comes last, so that the next controller finishes after a crash.
        let records = std::iter::once(retention_hold())
            .chain(removals)
            .chain(self.skip_lost_epochs(count))
            .chain(self.skip_lost_producer_ids(count))
            .chain([note])
            .collect();
        self.decide(records, ()).divisible()
    }

    /// The records of the deletion of those `topics` that may have remote segments. They replace the oldest
    /// ones beyond the limit, whose segments then wait for an operator if they are still there.
    pub(super) fn record_deletions(
        &self,
        topics: &SortedSet<TopicId>,
        now_ms: i64,
    ) -> Vec<MetadataRecord> {
        let may_have_segments = |id: &&TopicId| {
            let config = self.image.configs().of_topic(&self.config, &self.topic(**id).name);
            config.remote_storage_enable || config.remote_log_delete_on_disable
        };
        let new = topics.iter().filter(may_have_segments);
        let mut records: Vec<_> =
            new.map(|id| record(format!("{DELETED}{id}"), Some(now_ms.to_string()))).collect();
        if let Some(old) =
            deletions(&self.image).filter(|it| it.len() + records.len() > DELETIONS_MAX)
        {
            let surplus = old.len() + records.len() - DELETIONS_MAX;
            let mut old: Vec<_> =
                old.iter().map(|(key, at)| (at.parse::<i64>().ok(), key)).collect();
            old.sort();
            records.extend(old.into_iter().take(surplus).map(|(_, key)| record(key.clone(), None)));
        }
        records
    }

    /// Checks a change of `remote.storage.enable`. Other changes of a tiered topic need no object store.
    pub(super) fn allow_tiering(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        let [was_on, is_on] = [before, after].map(TopicConfig::enables_tiering);
        let rejection = match (was_on, is_on) {
            (false, true) if !TopicConfig::can_be_tiered(topic) => {
                Some(format!("{topic} is an internal topic, and those are never tiered."))
            }
            (false, true) => self.obstacle_to_tiering(),
            // Such brokers could neither delete the remote segments nor move their log start offsets.
            (true, false) => self.obstacle_to_tiering().map(|why| {
                format!(
                    "remote.storage.enable cannot be switched off now. {why} Or switch it off in \
                     Apache Kafka, or delete the topic."
                )
            }),
            _ => None,
        };
        rejection.map_or(Ok(()), |why| Err(Rejection::new(ErrorKind::InvalidConfig, why)))
    }

    /// Rejects a change of configs with which the metadata topic would drop records earlier.
    pub(super) fn keep_remote_metadata_records(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        if topic != METADATA_TOPIC {
            return Ok(());
        }
        let [before, after] = [before, after].map(|it| TopicConfig::effective(&self.config, it));
        let time = |it: &TopicConfig| it.retention_ms.unwrap_or(i64::MAX);
        let bytes = |it: &TopicConfig| it.retention_bytes.unwrap_or(u64::MAX);
        let is_compacted_now = after.cleanup_policy.compact && !before.cleanup_policy.compact;
        match time(&after) < time(&before) || bytes(&after) < bytes(&before) || is_compacted_now {
            true => self.keep_remote_metadata(topic, "be compacted or get a shorter retention"),
            false => Ok(()),
        }
    }

    /// Rejects a `change` of `topic` with which the replicas would lose the list of their remote segments.
    pub(super) fn keep_remote_metadata(&self, topic: &str, change: &str) -> Result<(), Rejection> {
        if topic != METADATA_TOPIC {
            return Ok(());
        }
        let Some(tiered) = self.image.tiered_topics().next() else {
            return Ok(());
        };
        let why = format!(
            "{METADATA_TOPIC} cannot {change}, because the remote records of {} would be lost. \
             Delete the tiered topics first, or switch their tiering off. If it has lost records or a \
             partition, run `odradek tier rebuild`.",
            tiered.name
        );
        Err(Rejection::new(ErrorKind::PolicyViolation, why))
    }

    fn obstacle_to_tiering(&self) -> Option<String> {
        let mut is_on = self.config.tier_settings().is_on();
        for broker in self.image.brokers().iter() {
            let id = broker.id;
            match broker.features.get(SERVES_TIERS) {
                Some(levels) if levels.contains(1) => is_on = true,
                Some(_) => {
                    return Some(format!("{DISABLED} Set odradek.tier.url on broker {id}."));
                }
                None => {}
            }
        }
        let remedy = "Set remote.log.storage.system.enable=true on the controllers too.";
        (!is_on).then(|| format!("{DISABLED} {remedy}"))
    }
}

/// The record that puts retention [on hold](RETENTION_HOLD) until an operator ends that.
pub(super) fn retention_hold() -> MetadataRecord {
    let all = ConfigResource::cluster_default();
    config_record(&all, RETENTION_HOLD.to_owned(), Some(i64::MAX.to_string()))
}

fn resource() -> ConfigResource {
    ConfigResource::broker(BrokerId(-3))
}

fn record(name: String, value: Option<String>) -> MetadataRecord {
    config_record(&resource(), name, value)
}

pub(super) fn config_record(
    of: &ConfigResource,
    name: String,
    value: Option<String>,
) -> MetadataRecord {
    let ConfigResource { kind, name: resource } = of;
    ConfigRecord { resource_type: kind.code(), resource_name: resource.to_string(), name, value }
        .into()
}

/// The config with the time until which retention and compaction are on hold. After a recovery of the quorum, a restore
/// or an adoption, nobody has yet decided that the topics' configs may delete their records. It is an ordinary
/// cluster-wide broker config, so that an operator can end the hold.
pub const RETENTION_HOLD: &str = "odradek.retention.hold.until.ms";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The key of a deletion, before the topic's id.
const DELETED: &str = "odradek.deleted.";
/// About a megabyte of metadata.
pub(super) const DELETIONS_MAX: usize = 10_000;
/// Kafka's text.
const DISABLED: &str = "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                        configured with remote log storage.";

//! When a topic's tiering may be switched on or off: only while every broker can serve tiered topics.
//!
//! Odradek's brokers state that in their registration. For Kafka's, the controller's own
//! `remote.log.storage.system.enable` decides, as in Kafka.

use config::TopicConfig;
use config::tier::METADATA_TOPIC;

use super::{Controller, ErrorKind, Refusal};
use crate::features::{SERVES_ALL_GROUPS, SERVES_TIERS};
use crate::image::ConfigMap;

impl Controller {
    /// Checks a change of `remote.storage.enable`. Other changes of a tiered topic need no object store.
    pub(super) fn allow_tiering(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Refusal> {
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
        rejection.map_or(Ok(()), |why| Err(Refusal::new(ErrorKind::InvalidConfig, why)))
    }

    /// Rejects a change of configs with which the metadata topic would drop records earlier.
    pub(super) fn keep_remote_metadata_records(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Refusal> {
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
    pub(super) fn keep_remote_metadata(&self, topic: &str, change: &str) -> Result<(), Refusal> {
        if topic != METADATA_TOPIC {
            return Ok(());
        }
        let Some(tiered) = self.image.tiered_topics().next() else {
            return Ok(());
        };
        let why = format!(
            "{METADATA_TOPIC} cannot {change}, because the remote records of {} would be lost. \
             Delete the tiered topics first, or switch their tiering off.",
            tiered.name
        );
        Err(Refusal::new(ErrorKind::PolicyViolation, why))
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
                None if broker.features.contains_key(SERVES_ALL_GROUPS) => {
                    return Some(format!(
                        "Tiered storage is off, because broker {id} runs a release of Odradek that \
                         takes tiered topics offline. Upgrade that broker, or unregister it."
                    ));
                }
                None => {}
            }
        }
        let remedy = "Set remote.log.storage.system.enable=true on the controllers too.";
        (!is_on).then(|| format!("{DISABLED} {remedy}"))
    }
}

/// Kafka's text.
const DISABLED: &str = "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                        configured with remote log storage.";

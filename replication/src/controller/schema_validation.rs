//! When a topic's schema validation may be switched on: only while every broker would enforce it.
//! And which changes of `_schemas` are rejected, because they cannot be undone.

use config::TopicConfig;

use super::{Controller, ErrorKind, Rejection};
use crate::features::{SERVES_REGISTRY, VALIDATES_SCHEMAS};
use crate::image::ConfigMap;
use crate::names;

impl Controller {
    pub(super) fn allow_schema_validation(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        let [was_on, is_on] =
            [before, after].map(|it| TopicConfig::schema_validation_of(it).parts());
        if was_on.into_iter().zip(is_on).all(|(was_on, is_on)| was_on || !is_on) {
            return Ok(());
        }
        let other =
            self.image.brokers().iter().find(|it| !it.features.contains_key(VALIDATES_SCHEMAS));
        let why = match other {
            _ if !names::can_be_validated(topic) => {
                format!(
                    "{topic} is an internal topic, and its records have no schema ids to validate."
                )
            }
            Some(broker) => format!(
                "Schema validation cannot be switched on, because broker {} runs Apache Kafka, \
                 and would accept any record. Upgrade that broker, or unregister it.",
                broker.id
            ),
            None => return Ok(()),
        };
        Err(Rejection::new(ErrorKind::InvalidConfig, why))
    }

    /// Rejects a change of configs with which retention would begin to delete schemas.
    pub(super) fn keep_schema_records(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        let deletes =
            |it: &ConfigMap| TopicConfig::effective(&self.config, it).cleanup_policy.delete;
        match topic == names::SCHEMAS && deletes(after) && !deletes(before) {
            true => self
                .keep_schemas(topic, "cleanup.policy=compact, or retention would delete schemas"),
            false => Ok(()),
        }
    }

    /// Rejects a change that takes from `topic` what a broker's schema registry `needs`.
    pub(super) fn keep_schemas(&self, topic: &str, needs: &str) -> Result<(), Rejection> {
        let serving =
            self.image.brokers().iter().find(|it| it.features.contains_key(SERVES_REGISTRY));
        let Some(broker) = serving.filter(|_| topic == names::SCHEMAS) else {
            return Ok(());
        };
        let why = format!(
            "{topic} must keep {needs}. The schema registry of broker {} uses it. To change it anyway, \
             first remove odradek.registry.listener from every broker.",
            broker.id
        );
        Err(Rejection::new(ErrorKind::PolicyViolation, why))
    }
}

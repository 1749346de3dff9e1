//! When a topic's schema validation may be switched on: only while every broker would enforce it.

use config::TopicConfig;

use super::{Controller, ErrorKind, Refusal};
use crate::features::VALIDATES_SCHEMAS;
use crate::image::ConfigMap;
use crate::names;

impl Controller {
    pub(super) fn allow_schema_validation(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Refusal> {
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
                "Schema validation cannot be switched on, because broker {} runs Apache Kafka or an older \
                 release of Odradek, and would accept any record. Upgrade that broker, or unregister it.",
                broker.id
            ),
            None => return Ok(()),
        };
        Err(Refusal::new(ErrorKind::InvalidConfig, why))
    }
}

//! What mirrors forbid: changes of read-only topics, and nodes that would not keep them read-only.
//!
//! An active controller of Kafka enforces none of this, and it cannot stop a mirror.
//! Rejecting its registration would not keep it from being elected, but would hide it from `odradek status`.
//! So such a controller only prevents a start. Brokers keep the topics read-only without the controller.

use engine::ids::{BrokerId, TopicId};

use super::forbidden;
use crate::controller::brokers::RegisterBroker;
use crate::controller::{Controller, ErrorKind, Rejection, leave};
use crate::features::SERVES_MIRRORS;
use crate::image::{ConfigMap, Image};
use crate::mirror::{MirroredTopic, TopicState};

/// A registered node of Kafka, and its role.
fn node_without_mirrors(image: &Image) -> Option<(&'static str, BrokerId)> {
    let brokers = image.brokers().iter().filter(|it| !it.features.contains_key(SERVES_MIRRORS));
    // Below `metadata.version` 33 the registration of a removed controller cannot be deleted.
    let controllers = image.controllers().iter();
    let controllers = controllers
        .filter(|it| !it.features.contains_key(SERVES_MIRRORS) && !leave::is_gone(image, it.id));
    brokers.map(|it| ("broker", it.id)).chain(controllers.map(|it| ("controller", it.id))).next()
}

impl Controller {
    pub(super) fn check_all_serve_mirrors(&self) -> Result<(), Rejection> {
        let Some((role, id)) = node_without_mirrors(&self.image) else { return Ok(()) };
        forbidden(format!(
            "The {role} {id} is Apache Kafka, and would not \
             keep mirrored topics read-only. Upgrade that node, or remove it from the cluster."
        ))
    }

    /// Rejects a broker that would accept writes to a read-only topic.
    pub(in crate::controller) fn check_serves_mirrors(
        &self,
        broker: &RegisterBroker,
    ) -> Result<(), Rejection> {
        if !self.image.has_mirrors() || broker.features.iter().any(|it| it.0 == SERVES_MIRRORS) {
            return Ok(());
        }
        let Some((id, entry)) = self.image.mirrored_topics().find(|(_, it)| is_read_only(it))
        else {
            return Ok(());
        };
        let text = format!(
            "Unable to register because the broker does not support {SERVES_MIRRORS}, and the mirror \
             {} copies the topic {}. Upgrade the broker, or stop all mirrors.",
            entry.mirror,
            self.topic(id).name
        );
        // The response has no room for a message.
        tracing::warn!("broker {} is rejected: {text}", broker.id);
        Err(Rejection::new(ErrorKind::UnsupportedVersion, text))
    }

    /// Rejects a `change` of a topic that follows its source.
    pub(in crate::controller) fn keep_mirrored(
        &self,
        id: TopicId,
        change: &str,
    ) -> Result<(), Rejection> {
        let Some(entry) = self.image.mirrored_topic(id).filter(is_read_only) else { return Ok(()) };
        let (topic, mirror, state) = (&self.topic(id).name, &entry.mirror, entry.state.name());
        forbidden(format!(
            "The topic {topic} cannot {change}, because it is {state} in the mirror {mirror}. Stop \
             mirroring it first, with `odradek mirror stop {mirror} --topic {topic}`."
        ))
    }

    /// Rejects a change of a config that the next poll would undo.
    pub(in crate::controller) fn keep_copied_configs(
        &self,
        topic: &str,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        let entry =
            self.image.topics().named(topic).and_then(|it| self.image.mirrored_topic(it.id));
        let Some(mirror) = entry.filter(is_read_only).and_then(|it| self.image.mirror(&it.mirror))
        else {
            return Ok(());
        };
        let filters = mirror.settings.config_filters();
        let mut changed =
            before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key));
        let Some(key) = changed.find(|key| filters.copies_config(key)) else { return Ok(()) };
        forbidden(format!(
            "The config {key} of the topic {topic} cannot be changed, because the mirror {} copies \
             it. Change it in the source, or add it to the mirror's topic.properties.exclude.",
            mirror.name
        ))
    }
}

fn is_read_only(topic: &MirroredTopic) -> bool {
    topic.state != TopicState::Stopped
}

//! The topics that no client can delete, whatever its rights: the brokers' own, and those that an operator has protected.

use super::kept::older_node;
use super::restore::{Undelete, origin_of};
use super::{Controller, ErrorKind, Rejection};
use crate::features::SERVES_REGISTRY;
use crate::image::{ConfigMap, ConfigResource, Topic};
use crate::names;

impl Controller {
    pub(super) fn check_deletable(&self, topic: &Topic) -> Result<(), Rejection> {
        let name = &*topic.name;
        self.keep_remote_metadata(name, "be deleted")?;
        if names::is_of_brokers(name) {
            return forbidden(format!(
                "{name} cannot be deleted, because the brokers keep their own state in it. They remove \
                 what they no longer need."
            ));
        }
        // No registry serves a topic of another shape, and its deletion is the remedy for that.
        let is_served = || {
            let policy = self.image.configs().of_topic(&self.config, name).cleanup_policy;
            topic.partition_count() == 1 && policy.compact && !policy.delete
        };
        if name == names::SCHEMAS
            && let Some(broker) =
                self.image.brokers().iter().find(|it| it.features.contains_key(SERVES_REGISTRY))
            && is_served()
        {
            return forbidden(format!(
                "{name} cannot be deleted, because the schema registry of broker {} uses it. To delete \
                 it anyway, first remove odradek.registry.listener from every broker.",
                broker.id
            ));
        }
        // Groups may still have their offsets only under the old topic's id.
        if let Some((old, _)) = origin_of(&self.image, topic.id)
            && Undelete::of(&self.image, topic.id).is_some()
        {
            return forbidden(format!(
                "Topic {name} cannot be deleted until its undelete has finished. Repeat `odradek topic \
                 undelete`, or give the rest up with `odradek topic purge {old}`."
            ));
        }
        self.check_unprotected(name)
    }

    pub(super) fn check_unprotected(&self, name: &str) -> Result<(), Rejection> {
        match self.image.configs().get(&ConfigResource::topic(name)).is_some_and(|it| is_on(it)) {
            true => forbidden(format!(
                "Topic {name} is protected against deletion by {KEY}=true. To delete it, first run \
                 `odradek topic alter {name} --delete-config {KEY}`."
            )),
            false => Ok(()),
        }
    }

    /// A topic gets protection only while every controller would enforce it, and every broker knows the key.
    pub(super) fn allow_protection(
        &self,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        if is_on(before) || !is_on(after) {
            return Ok(());
        }
        let Some(id) = older_node(&self.image, &self.voters) else { return Ok(()) };
        let why = format!(
            "{KEY} cannot be switched on, because node {id} runs Apache Kafka or Odradek 0.3, \
             which would delete the topic. Upgrade that node, or remove it from the cluster."
        );
        Err(Rejection::new(ErrorKind::InvalidConfig, why))
    }
}

fn is_on(configs: &ConfigMap) -> bool {
    configs.get(KEY).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

fn forbidden(why: String) -> Result<(), Rejection> {
    Err(Rejection::new(ErrorKind::PolicyViolation, why))
}

const KEY: &str = "odradek.deletion.protection";

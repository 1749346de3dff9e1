//! A share group's own dead-letter topic needs `share.version` 2. New clusters have 1, so that Kafka 4.3 can join
//! them, until a group names such a topic.
//!
//! Brokers copy a group's failed records from whichever topics it reads, now or later. So no check of READ could show
//! that a client may see them all, and only an administrator of the ACLs directs copies to a topic.

use config::TopicConfig;
use wire::record::metadata::{FeatureLevelRecord, MetadataRecord};

use super::{Controller, ErrorKind, Rejection, names};
use crate::features::SHARE_VERSION;
use crate::image::ConfigMap;

impl Controller {
    /// Checks a change of a group's configs that names a dead-letter topic. Returns the record that raises the
    /// level, if it needs one. `may_raise_features` stands for ALTER on the cluster.
    pub(super) fn allow_dead_letters(
        &self,
        before: &ConfigMap,
        after: &ConfigMap,
        may_raise_features: bool,
    ) -> Result<Option<MetadataRecord>, Rejection> {
        if let Some(topic) = copied_to(after).filter(|it| copied_to(before) != Some(*it))
            && !may_raise_features
        {
            return Err(copies_denied(topic));
        }
        let Some(topic) = own_topic(after).filter(|_| before.get(TOPIC) != after.get(TOPIC)) else {
            return Ok(None);
        };
        let invalid =
            |why: String| Rejection::new(ErrorKind::InvalidConfig, format!("{TOPIC}: {why}"));
        if let Some(why) = names::rejection(topic) {
            return Err(invalid(why));
        }
        // At level 0 an operator has switched share groups off, and they stay off.
        if self.image.features().level(SHARE_VERSION) != 1 {
            return Ok(None);
        }
        self.check_supported(SHARE_VERSION, 2).map_err(|why| {
            invalid(format!(
                "dead letters need {SHARE_VERSION} 2. {why}; upgrade that node, or unregister it"
            ))
        })?;
        if !may_raise_features {
            return Err(invalid(format!(
                "dead letters need {SHARE_VERSION} 2, and the cluster has 1. Raising it needs ALTER on \
                 the cluster, so ask an administrator to run: odradek feature upgrade {SHARE_VERSION}=2"
            )));
        }
        Ok(Some(FeatureLevelRecord { name: SHARE_VERSION.to_owned(), feature_level: 2 }.into()))
    }

    /// A compacted topic rejects letters without a key, and their records would then wait for ever.
    pub(super) fn keep_letters_uncompacted(
        &self,
        topic: &str,
        configs: &ConfigMap,
    ) -> Result<(), Rejection> {
        if topic != config::DEFAULT_DEAD_LETTER_TOPIC
            || !TopicConfig::effective(&self.config, configs).cleanup_policy.compact
        {
            return Ok(());
        }
        let why = format!(
            "{topic} cannot be compacted, because dead letters have no key. Give it cleanup.policy=delete, and \
             limit it by retention.ms or retention.bytes."
        );
        Err(Rejection::new(ErrorKind::InvalidConfig, why))
    }
}

/// The rejection for a client without ALTER on the cluster that directs copies to `topic`.
#[must_use]
pub fn copies_denied(topic: &str) -> Rejection {
    let why = format!(
        "Copying records to the dead-letter topic {topic:.249} needs ALTER on the cluster, because its \
         readers get records of every topic that the group reads. Ask an administrator, or leave {COPY} off."
    );
    Rejection::new(ErrorKind::PolicyViolation, why)
}

/// The dead-letter topic in a group's configs, unless that is the default or none.
fn own_topic(configs: &ConfigMap) -> Option<&str> {
    let name = configs.get(TOPIC)?.trim();
    (!["", config::DEFAULT_DEAD_LETTER_TOPIC].contains(&name)).then_some(name)
}

/// The topic that gets copies of a group's failed records.
fn copied_to(configs: &ConfigMap) -> Option<&str> {
    let copies = configs.get(COPY).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
    own_topic(configs).filter(|_| copies)
}

const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const TOPIC: &str = "errors.deadletterqueue.topic.name";

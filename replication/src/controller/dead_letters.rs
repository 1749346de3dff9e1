//! A share group's own dead-letter topic needs `share.version` 2. New clusters have 1, so that Kafka 4.3 can join
//! them, until a group names such a topic.

use wire::record::metadata::{FeatureLevelRecord, MetadataRecord};

use super::{Controller, ErrorKind, Rejection, names};
use crate::features::SHARE_VERSION;
use crate::image::ConfigMap;

impl Controller {
    /// Checks a change of a group's configs that names a dead-letter topic. Returns the record that raises the
    /// level, if it needs one.
    pub(super) fn allow_dead_letters(
        &self,
        before: &ConfigMap,
        after: &ConfigMap,
        may_raise_features: bool,
    ) -> Result<Option<MetadataRecord>, Rejection> {
        let changed = after.get(TOPIC).filter(|_| before.get(TOPIC) != after.get(TOPIC));
        let is_own = |name: &&str| !["", config::DEFAULT_DEAD_LETTER_TOPIC].contains(name);
        let Some(topic) = changed.map(|name| name.trim()).filter(is_own) else {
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
}

const TOPIC: &str = "errors.deadletterqueue.topic.name";

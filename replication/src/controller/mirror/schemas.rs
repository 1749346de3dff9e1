//! Deletes this cluster's empty `_schemas`, which is in the way of the source's. The topic is frozen and checked
//! again first, because a schema may be registered at any time.

use engine::ids::TopicId;
use wire::mirror::schemas_step;
use wire::primitives::Uuid;

use crate::controller::{Controller, Decision, ErrorKind, Rejection};
use crate::mirror::{Mirror, MirrorState, MirroredTopic, TopicState, entries};
use crate::names::SCHEMAS;

impl Controller {
    /// Takes one of the [`schemas_step`]s. The outcome says why the topic cannot be deleted.
    pub(super) fn make_way(
        &mut self,
        mirror: &Mirror,
        id: TopicId,
        step: i8,
    ) -> Decision<Option<Rejection>> {
        if self.image.topics().named(SCHEMAS).is_none_or(|it| it.id != id) {
            return Decision::unchanged(None);
        }
        let is_wanted =
            mirror.state == MirrorState::Running && mirror.settings.filters().copies_topic(SCHEMAS);
        let frozen = MirroredTopic {
            mirror: mirror.name.clone(),
            state: TopicState::Frozen,
            source_topic_id: TopicId(Uuid::ZERO),
            source_cluster_id: None,
            drill_ms: 0..0,
        };
        let mut records = Vec::new();
        match self.image.mirrored_topic(id) {
            None if step == schemas_step::FREEZE && is_wanted => {
                if !self.config.delete_topic_enable {
                    return Decision::unchanged(Some(Rejection::plain(
                        ErrorKind::TopicDeletionDisabled,
                    )));
                }
                let rejection = self.check_all_serve_mirrors().err();
                let rejection = rejection.or_else(|| self.check_unprotected(SCHEMAS).err());
                if rejection.is_none() {
                    self.enter(id, &frozen, &mut records);
                }
                self.decide(records, rejection)
            }
            Some(entry) if step != schemas_step::FREEZE && entry == frozen => {
                // The topic gets its next epochs, and loses its entry.
                self.enter(id, &frozen, &mut records);
                records[0] = entries::record(entries::topic_key(id), None);
                let released = self.decide(records, None);
                if step != schemas_step::DELETE || !is_wanted {
                    return released;
                }
                // The time is that of a grace period for remote segments, and an empty topic has none.
                released.then(self.remove_topics(&[id].into(), 0))
            }
            _ => Decision::unchanged(None),
        }
    }
}

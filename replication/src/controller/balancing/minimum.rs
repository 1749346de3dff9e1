//! Raises `min.insync.replicas` of topics that began with too few replicas for it.

use config::tier::METADATA_TOPIC;

use super::goal::{OFFSETS, SHARE_STATE};
use crate::controller::activate::MIN_ISR;
use crate::controller::configs::{AlterConfigs, AlterResource, ConfigsChange};
use crate::controller::defaults::{MINIMUM, REPLICAS};
use crate::controller::notes::Note;
use crate::controller::shortfall::Shortfall;
use crate::controller::{Controller, Decision};
use crate::image::{ConfigResource, Topic};
use crate::names::{SCHEMAS, TRANSACTIONS};

impl Controller {
    /// Whether [`Self::raise_min_isr`] has something to do.
    pub(super) fn is_min_isr_due(&self) -> bool {
        self.due_internal_topics().next().is_some() || self.ended_shortfalls().next().is_some()
    }

    /// Raises the minimum of the topics that have a replica to spare for it, and deletes their shortfalls.
    pub(super) fn raise_min_isr(&mut self) -> Decision<()> {
        let ended: Vec<_> = self.ended_shortfalls().take(TOPICS_MAX).collect();
        let of_users = ended.iter().filter(|it| can_spare(it, MINIMUM) && self.lacks_minimum(it));
        let due = self.due_internal_topics().chain(of_users.map(|it| (*it, MINIMUM)));
        let resources = due.map(|(topic, wanted)| {
            tracing::info!("the controller raises {MIN_ISR} of {} to {wanted}", topic.name);
            let set = vec![(MIN_ISR.to_owned(), 0, Some(wanted.to_string()))];
            let resource = ConfigResource::topic(&topic.name);
            AlterResource { resource, change: ConfigsChange::Incremental(set) }
        });
        let request = AlterConfigs { resources: resources.collect(), ..AlterConfigs::default() };
        let records = ended.iter().filter_map(|it| Shortfall::record(&self.image, it.id, None));
        let records = records.collect();
        let raised = self.alter_configs(&request).map(drop);
        raised.then(self.decide(records, ()))
    }

    /// The internal topics that have a replica to spare for a higher minimum than their own, with that minimum. A
    /// topic that was created on one broker has 1.
    fn due_internal_topics(&self) -> impl Iterator<Item = (&Topic, u32)> {
        let transactions = self.config.transaction_state_log_min_isr;
        let all = [
            (TRANSACTIONS, transactions),
            (SHARE_STATE, self.config.share().state_topic_min_isr.unsigned_abs().into()),
            (METADATA_TOPIC, self.config.tier_settings().metadata_min_isr.unsigned_abs().into()),
            (SCHEMAS, transactions),
            (OFFSETS, MINIMUM),
        ];
        let is_joinable = Note::Joinable.is_set(&self.image);
        all.into_iter().filter(move |_| is_joinable).filter_map(|(name, wanted)| {
            let topic = &**self.image.topics().named(name)?;
            // No key configures the minimum of the offsets, so it is that of any new topic.
            let is_lower = match name {
                OFFSETS => self.lacks_minimum(topic),
                _ => self.image.configs().of_topic(&self.config, name).min_insync_replicas < wanted,
            };
            (is_lower && can_spare(topic, wanted)).then_some((topic, wanted))
        })
    }

    /// The topics that have their replicas in sync, or whose operator has not raised all partitions after all.
    fn ended_shortfalls(&self) -> impl Iterator<Item = &Topic> {
        let all = self.has_three_brokers().then(|| Shortfall::all(&self.image));
        all.into_iter().flatten().filter_map(|(topic, shortfall)| {
            let is_given_up = shortfall == Shortfall::Minimum
                && topic.partitions().all(|(_, it)| !it.is_reassigning())
                && topic.partitions().any(|(_, it)| it.replicas.len() < REPLICAS);
            (is_given_up || can_spare(topic, MINIMUM)).then_some(topic)
        })
    }

    fn lacks_minimum(&self, topic: &Topic) -> bool {
        let own = self.image.configs().value(&ConfigResource::topic(&topic.name), MIN_ISR);
        own.is_none() && !self.is_min_isr_chosen()
    }
}

fn can_spare(topic: &Topic, minimum: u32) -> bool {
    topic.partitions().all(|(_, it)| !it.is_reassigning() && it.isr.len() > minimum as usize)
}

/// The most topics that one step changes.
const TOPICS_MAX: usize = 256;

//! The replication factor and the minimum of topics for which nobody has chosen them.
//!
//! `min.insync.replicas=2` is set on each new topic, and not for the cluster. As the cluster's
//! default it would stop the writes to a topic with two replicas when one fails, and to a topic
//! with one replica while it gains more. Changing that default would also clear every ELR.

use engine::ids::TopicId;
use wire::record::metadata::MetadataRecord;

use super::Controller;
use super::activate::MIN_ISR;
use super::agreement::accepts_replicas;
use super::create::NewTopic;
use super::notes::{Note, SET};
use super::shortfall::Shortfall;
use crate::image::{ConfigMap, ConfigResource, Partition, ResourceKind};

impl Controller {
    /// The replication factor of a topic that asks for none.
    pub(super) fn default_replication_factor(&self) -> i16 {
        let factor = match self.config.origin(FACTOR).is_none() && self.has_three_brokers() {
            true => {
                let brokers = self.image.brokers().iter();
                brokers.filter(|it| accepts_replicas(&self.image, it.id)).count().clamp(1, REPLICAS)
            }
            false => self.config.default_replication_factor as usize,
        };
        i16::try_from(factor).unwrap_or(i16::MAX)
    }

    pub(super) fn has_three_brokers(&self) -> bool {
        self.image.brokers().iter().nth(REPLICAS - 1).is_some()
    }

    fn is_factor_chosen(&self, new: &NewTopic) -> bool {
        new.replication_factor != -1
            || !new.assignments.is_empty()
            || self.config.origin(FACTOR).is_some()
    }

    /// Whether an operator has chosen the default of `min.insync.replicas`.
    pub(super) fn is_min_isr_chosen(&self) -> bool {
        let of_cluster = self.image.configs().value(&ConfigResource::cluster_default(), MIN_ISR);
        self.config.origin(MIN_ISR).is_some()
            || of_cluster.is_some_and(|value| value != "1")
            || Note::MinIsrChosen.is_set(&self.image)
    }

    /// Gives a new topic with three replicas or more a minimum of two, unless an operator has chosen one. With
    /// Kafka's settings for the quorum, a chosen factor gets Kafka's minimum.
    pub(super) fn add_default_min_isr(
        &self,
        new: &NewTopic,
        configs: &mut ConfigMap,
        partitions: &[Partition],
    ) {
        let is_automatic = Note::Joinable.is_set(&self.image) || !self.is_factor_chosen(new);
        if is_automatic && has_replicas(partitions) && !self.is_min_isr_chosen() {
            configs.entry(MIN_ISR.to_owned()).or_insert_with(|| MINIMUM.to_string());
        }
    }

    /// The record by which a new topic gets the replicas later that it cannot have now.
    pub(super) fn shortfall_of_new(
        &self,
        new: &NewTopic,
        id: TopicId,
        partitions: &[Partition],
    ) -> Option<MetadataRecord> {
        let is_short = !self.is_factor_chosen(new) && !has_replicas(partitions);
        Shortfall::record(&self.image, id, is_short.then_some(Shortfall::Replicas))
    }

    /// The note to write beside these records, if they change the cluster's `min.insync.replicas`.
    pub(super) fn note_of_min_isr(&self, records: &[MetadataRecord]) -> Option<MetadataRecord> {
        let value = records.iter().find_map(|record| match record {
            MetadataRecord::Config(it) if it.name == MIN_ISR && it.resource_name.is_empty() => {
                (it.resource_type == ResourceKind::Broker.code()).then_some(&it.value)
            }
            _ => None,
        });
        Note::MinIsrChosen.record(&self.image, value?.as_ref().map(|_| SET))
    }
}

fn has_replicas(partitions: &[Partition]) -> bool {
    partitions.iter().all(|it| it.replicas.len() >= REPLICAS)
}

const FACTOR: &str = "default.replication.factor";
/// The default of `min.insync.replicas` for a topic with [`REPLICAS`] or more.
pub(super) const MINIMUM: u32 = 2;
/// The fewest replicas with which one may fail while two still have every record.
pub(super) const REPLICAS: usize = 3;

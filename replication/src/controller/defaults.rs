//! The defaults for new topics in a cluster that was made by `--cluster` and `--join`.
//!
//! `min.insync.replicas=2` is set on each new topic, and not for the cluster. As the cluster's
//! default it would stop the writes to a topic with two replicas when one fails, and to a topic
//! with one replica while it gains more. Changing that default would also clear every ELR.

use wire::record::metadata::MetadataRecord;

use super::Controller;
use super::activate::MIN_ISR;
use super::agreement::accepts_replicas;
use super::create::NewTopic;
use super::notes::{Note, SET};
use crate::image::{ConfigMap, ConfigResource, Partition, ResourceKind};

impl Controller {
    /// The replication factor of a topic that asks for none.
    pub(super) fn default_replication_factor(&self) -> i16 {
        let factor =
            self.automatic_factor().unwrap_or(self.config.default_replication_factor as usize);
        i16::try_from(factor).unwrap_or(i16::MAX)
    }

    /// `None` if the cluster does not choose the factor itself.
    fn automatic_factor(&self) -> Option<usize> {
        let brokers = || self.image.brokers().iter();
        let is_automatic = Note::Joinable.is_set(&self.image)
            && self.config.origin("default.replication.factor").is_none()
            && brokers().count() >= REPLICAS;
        let usable = brokers().filter(|it| accepts_replicas(&self.image, it.id));
        is_automatic.then(|| usable.count().clamp(1, REPLICAS))
    }

    /// Warns of a new topic that gets fewer replicas by default than it would at another time.
    pub(super) fn warn_of_few_replicas(&self, new: &NewTopic) {
        if new.replication_factor == -1
            && new.assignments.is_empty()
            && let Some(factor) = self.automatic_factor().filter(|it| *it < REPLICAS)
        {
            let topic = &new.name;
            tracing::warn!(
                "topic {topic} gets the replication factor {factor}, because the other brokers are \
                 cordoned or barred; once they accept replicas, run `odradek topic alter {topic} \
                 --replication-factor {REPLICAS} --config {MIN_ISR}=2`"
            );
        }
    }

    /// Gives a new topic with three replicas or more a minimum of two, unless an operator has
    /// chosen one.
    pub(super) fn add_default_min_isr(&self, configs: &mut ConfigMap, partitions: &[Partition]) {
        let of_cluster = self.image.configs().value(&ConfigResource::cluster_default(), MIN_ISR);
        let is_chosen = self.config.origin(MIN_ISR).is_some()
            || of_cluster.is_some_and(|value| value != "1")
            || Note::MinIsrChosen.is_set(&self.image);
        let has_replicas = partitions.iter().all(|it| it.replicas.len() >= REPLICAS);
        if Note::Joinable.is_set(&self.image) && has_replicas && !is_chosen {
            configs.entry(MIN_ISR.to_owned()).or_insert_with(|| "2".to_owned());
        }
    }

    /// The note to write beside these records, if they change the cluster's `min.insync.replicas`.
    pub(super) fn note_of_min_isr(&self, records: &[MetadataRecord]) -> Option<MetadataRecord> {
        let value = records.iter().find_map(|record| match record {
            MetadataRecord::Config(it) if it.name == MIN_ISR && it.resource_name.is_empty() => {
                (it.resource_type == ResourceKind::Broker.code()).then_some(&it.value)
            }
            _ => None,
        });
        let value = value.filter(|_| Note::Joinable.is_set(&self.image))?;
        Note::MinIsrChosen.record(&self.image, value.as_ref().map(|_| SET))
    }
}

/// The fewest replicas with which one may fail while two still have every record.
const REPLICAS: usize = 3;

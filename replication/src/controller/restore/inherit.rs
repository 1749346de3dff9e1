//! Creates the topic that inherits the replicas which the brokers have [kept](crate::controller::kept).
//!
//! A broker may have lost its copy since the deletion, or a part of it. So a partition begins as if its ISR had just
//! crashed: it has no leader until enough of those replicas have reported their logs, and the
//! [most complete](crate::controller::recovery) one is elected. The others then follow it like any replica that returns.

use engine::ids::{LeaderEpoch, PartitionId, TopicId};
use wire::record::backup::RestoredTopic;
use wire::record::metadata::{MetadataRecord, TopicRecord};

use super::{note, resource};
use crate::controller::kept::{Deleted, DeletedPartition, State, older_node};
use crate::controller::mirror::formerly_mirrored;
use crate::controller::shortfall::Shortfall;
use crate::controller::{Controller, ErrorKind, Rejection};
use crate::image::{Image, Partition, partition_record};
use crate::names;

/// The deleted topic whose replicas `topic` has inherited, and the number of partitions that it had.
#[must_use]
pub fn origin_of(image: &Image, topic: TopicId) -> Option<(TopicId, i32)> {
    let notes = image.configs().get(&resource())?;
    let (origin, partitions) = notes.get(&key(topic))?.split_once(' ')?;
    Some((TopicId(origin.parse().ok()?), partitions.parse().ok()?))
}

impl Controller {
    pub(super) fn inherit_topic(
        &self,
        source: TopicId,
        topic: &RestoredTopic,
        rejections: &mut Vec<String>,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        let (id, name) = (TopicId(topic.topic_id), &topic.name);
        let deleted = Deleted::of(&self.image, source);
        if deleted.as_ref().and_then(|it| it.heir(&self.image)).is_some_and(|it| it.id == id) {
            return Ok(Vec::new());
        }
        let deleted = deleted.filter(|it| it.state == State::Kept);
        let Some((layout, deleted)) = deleted.and_then(|it| Some((it.layout(&self.image)?, it)))
        else {
            return reject("the topic has been purged or undeleted meanwhile".to_owned());
        };
        if let Some(node) = older_node(&self.image) {
            return reject(format!(
                "node {node} is Apache Kafka or Odradek 0.3, and could begin a replica without its \
                 records; upgrade or remove it first"
            ));
        }
        if names::is_of_brokers(name) {
            return reject(format!("{name} is the name of an internal topic"));
        }
        self.check_free(id, name)?;
        let configs = self.restored_configs(topic, rejections)?;
        let mut records = vec![TopicRecord { name: name.clone(), topic_id: id.0 }.into()];
        self.write_configs(name, &configs, &mut records);
        records.extend(deleted.was_mirrored.then(|| formerly_mirrored(id)));
        for (index, old) in (0..).map(PartitionId).zip(layout) {
            let partition = self
                .inherit_partition(old)
                .or_else(|why| reject(format!("{}-{index} {why}", deleted.name)))?;
            records.push(partition_record(id, index, &partition, self.metadata_version()).into());
        }
        records.extend(Shortfall::record(&self.image, id, deleted.shortfall(&self.image)));
        records.push(note(key(id), Some(format!("{source} {}", deleted.partitions))));
        records.push(deleted.record(State::Undeleted(id)));
        Ok(records)
    }

    /// A reassignment that the deletion has interrupted goes on.
    fn inherit_partition(&self, old: DeletedPartition) -> Result<Partition, &'static str> {
        let DeletedPartition { leader_epoch, replicas, adding, removing, complete } = old;
        if complete.is_empty() {
            return Err("had all its records only on brokers that have left the cluster");
        }
        let next = leader_epoch.0.checked_add(1).ok_or("has used up its leader epochs")?;
        let leader_epoch = LeaderEpoch(next);
        if replicas.len() == 1 {
            let only =
                self.new_partition(replicas).ok_or("needs its only broker, which is down")?;
            return Ok(Partition { leader_epoch, ..only });
        }
        if !self.elr_enabled() {
            return Err(
                "needs a comparison of its replicas; first run `kafka-features upgrade --feature \
                        eligible.leader.replicas.version=1`",
            );
        }
        let is_possible = replicas.iter().any(|id| !removing.contains(id));
        let (adding, removing) = if is_possible { (adding, removing) } else { Default::default() };
        Ok(Partition {
            directories: replicas.iter().map(|id| self.default_directory(*id)).collect(),
            last_known_elr: complete,
            replicas,
            adding,
            removing,
            leader_epoch,
            ..Partition::default()
        })
    }
}

/// It is removed with the starts of the topic's partitions.
fn key(topic: TopicId) -> String {
    format!("{topic}.origin")
}

fn reject<T>(text: String) -> Result<T, Rejection> {
    Err(Rejection::new(ErrorKind::InvalidRequest, text))
}

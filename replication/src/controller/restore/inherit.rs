//! Creates the topic that inherits the replicas which the brokers have [kept](crate::controller::kept).
//!
//! A broker may have lost its copy since the deletion, or a part of it. So a partition begins as if its ISR had just
//! crashed: it has no leader until enough of those replicas have reported their logs, and the
//! [most complete](crate::controller::recovery) one is elected. The others then follow it like any replica that returns.
//!
//! An operator may accept that a partition is *lost*. Its candidates are then the brokers that have a part of it, and
//! without any it begins like a new partition.

use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use lean::SortedMap;
use wire::record::backup::RestoredTopic;
use wire::record::metadata::{MetadataRecord, TopicRecord};

use super::{note, resource, start_notes};
use crate::controller::create::NewTopic;
use crate::controller::kept::{Deleted, DeletedPartition, State, older_node};
use crate::controller::mirror::formerly_mirrored;
use crate::controller::shortfall::Shortfall;
use crate::controller::{Controller, ErrorKind, OperationContext, Rejection};
use crate::image::{Image, Partition, partition_record};
use crate::names;

/// The deleted topic whose replicas `topic` has inherited, and the number of partitions that it had.
#[must_use]
pub fn origin_of(image: &Image, topic: TopicId) -> Option<(TopicId, i32)> {
    let notes = image.configs().get(&resource())?;
    let (origin, partitions) = notes.get(&key(topic))?.split_once(' ')?;
    Some((TopicId(origin.parse().ok()?), partitions.parse().ok()?))
}

/// Whether a partition was undeleted although no broker had all its records.
#[must_use]
pub fn is_lost(image: &Image, topic: TopicId, partition: PartitionId) -> bool {
    image.configs().value(&resource(), &key_of_loss(topic, partition)).is_some()
}

/// For each [lost](is_lost) partition, an offset that it had reached at the undelete. A group that went on from a later
/// one could skip new records.
#[must_use]
pub fn known_ends(image: &Image, topic: TopicId) -> SortedMap<i32, i64> {
    let prefix = format!("{topic}{LOST}");
    let notes = image.configs().get(&resource()).map(|it| it.range(prefix.clone()..));
    let ends = notes.into_iter().flatten().map_while(|(key, value)| {
        Some((key.strip_prefix(&prefix)?.parse().ok()?, value.parse().unwrap_or(0)))
    });
    ends.collect()
}

impl Controller {
    pub(super) fn inherit_topic(
        &self,
        turn: &mut OperationContext<'_>,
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
        if let Some(node) = older_node(&self.image, &self.voters) {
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
        let lost: SortedMap<_, _> = topic.lost.iter().map(|it| (it.index, it)).collect();
        let factor = layout.iter().map(|it| it.replicas.len()).max().unwrap_or(0).max(1);
        for (index, mut old) in (0..).map(PartitionId).zip(layout) {
            let lost = lost.get(&index.0);
            if let Some(lost) = lost {
                if !lost.start.is_ascii() {
                    return reject(format!("the start of partition {index} is malformed"));
                }
                let has_part = |id: &BrokerId| lost.holders.contains(&id.0);
                old.complete = old.replicas.iter().copied().filter(has_part).collect();
                if old.replicas.is_empty() {
                    old.replicas = self.place_one(turn, factor)?;
                }
                records.push(note(key_of_loss(id, index), Some(lost.known_end.to_string())));
                records.extend(start_notes(id, index, &lost.start));
            }
            let partition = self
                .inherit_partition(old, lost.is_some())
                .or_else(|why| reject(format!("{}-{index} {why}", deleted.name)))?;
            records.push(partition_record(id, index, &partition, self.metadata_version()).into());
        }
        records.extend(Shortfall::record(&self.image, id, deleted.shortfall(&self.image)));
        records.push(note(key(id), Some(format!("{source} {}", deleted.partitions))));
        records.push(deleted.record(State::Undeleted(id)));
        Ok(records)
    }

    /// The replicas for a partition whose brokers have all left the cluster.
    fn place_one(
        &self,
        turn: &mut OperationContext<'_>,
        factor: usize,
    ) -> Result<Vec<BrokerId>, Rejection> {
        let replication_factor = i16::try_from(factor).unwrap_or(i16::MAX);
        let new = NewTopic { partitions: 1, replication_factor, ..NewTopic::default() };
        Ok(self.place_new_topic(turn, &new)?.into_iter().flat_map(|it| it.replicas).collect())
    }

    /// A reassignment that the deletion has interrupted goes on, unless the partition begins empty.
    fn inherit_partition(
        &self,
        old: DeletedPartition,
        is_lost: bool,
    ) -> Result<Partition, &'static str> {
        let DeletedPartition { leader_epoch, replicas, adding, removing, complete } = old;
        if complete.is_empty() && !is_lost {
            return Err("had all its records only on brokers that have left the cluster");
        }
        let next = leader_epoch.0.checked_add(1).ok_or("has used up its leader epochs")?;
        let leader_epoch = LeaderEpoch(next);
        if replicas.len() == 1 || complete.is_empty() {
            let mut replicas = replicas;
            if replicas.iter().any(|id| !removing.contains(id)) {
                replicas.retain(|id| !removing.contains(id));
            }
            let new = self.new_partition(replicas).ok_or("needs a broker that is down")?;
            return Ok(Partition { leader_epoch, ..new });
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

fn key_of_loss(topic: TopicId, partition: PartitionId) -> String {
    format!("{topic}{LOST}{partition}")
}

fn reject<T>(text: String) -> Result<T, Rejection> {
    Err(Rejection::new(ErrorKind::InvalidRequest, text))
}

const LOST: &str = ".lost.";

//! What the controller remembers of deleted topics, so that they can come back during their grace period.
//!
//! ```text
//!            ┌─ undelete ─▶ Undeleted: a topic with a new id inherits the replicas and the offsets
//! Kept ──────┤
//!            └─ purge, or too many newer deletions ─▶ Purged
//! ```
//!
//! The end of the grace period needs no record: each broker sees it by its checked clock. The notes are written together
//! with the RemoveTopic record. They are configs of broker -5, for the reasons given for the [notes](super::notes).
//!
//! | key | value |
//! |---|---|
//! | `odradek.kept.<id>` | `<time> <state> <partitions> <was mirrored> <name>`; the state is `kept`, `purged` or the new id |
//! | `odradek.kept.<id>.config.<key>` | a config of the topic |
//! | `odradek.kept.<id>.partitions.<n>` | a piece of `<leader epoch>:<replicas>:<adding>:<removing>:<complete>;…` |
//! | `odradek.kept.<id>.shortfall` | what it [lacked of the safe defaults](super::shortfall) |
//!
//! The first note outlasts the others, as the proof for a broker that was down.

use config::Config;
use engine::ids::{BrokerId, LeaderEpoch, TopicId};
use lean::{SortedMap, SortedSet};
use wire::record::metadata::MetadataRecord;

use super::restore::Undelete;
use super::shortfall::Shortfall;
use super::tier::config_record;
use super::{Controller, ErrorKind, Rejection, STRING_LEN_MAX, leave};
use crate::features::KEEPS_DELETED;
use crate::image::{ConfigMap, ConfigResource, Image, Partition, Topic};
use crate::record::BATCH_BYTES_MAX;

/// A deleted topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deleted {
    pub id: TopicId,
    pub name: String,
    /// In Unix milliseconds.
    pub deleted_ms: i64,
    pub state: State,
    /// The number of partitions.
    pub partitions: usize,
    /// Whether its logs may have the gaps of a mirror's copy.
    pub was_mirrored: bool,
}

/// What the controller has decided about a deleted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Nothing yet, so the topic can come back until its grace period ends.
    Kept,
    /// The topic has come back with this id.
    Undeleted(TopicId),
    Purged,
}

/// A partition at the deletion of its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedPartition {
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    /// The replicas that an election could have counted on for all acknowledged records.
    pub complete: Vec<BrokerId>,
}

/// When the grace period of a deletion at `deleted_ms` ends; `None` if it has ended at `now_ms`.
#[must_use]
pub fn grace_end(config: &Config, deleted_ms: i64, now_ms: i64) -> Option<i64> {
    let grace_ms = config.tier_settings().delete_grace_ms;
    // Metadata that a recovery has lost may have raised the grace period, or undeleted the topic.
    let held_ms = config.odradek_retention_hold_until_ms;
    let due_ms = deleted_ms.saturating_add(grace_ms).max(held_ms);
    // The controller's clock may be ahead of this broker's.
    (now_ms < if grace_ms == 0 { held_ms } else { due_ms }).then_some(due_ms)
}

/// A broker or a voter of Kafka or of Odradek 0.3, which keep no deleted topics. A former controller stays registered,
/// but cannot become active. If the `voters` are not known, all controllers count.
#[must_use]
pub fn older_node(image: &Image, voters: &[BrokerId]) -> Option<BrokerId> {
    let brokers = image.brokers().iter().filter(|it| !it.features.contains_key(KEEPS_DELETED));
    let can_become_active =
        |id: &BrokerId| voters.contains(id) || voters.is_empty() && !leave::is_gone(image, *id);
    let controllers = image.controllers().iter();
    let controllers = controllers.filter(|it| !it.features.contains_key(KEEPS_DELETED));
    brokers.map(|it| it.id).chain(controllers.map(|it| it.id).filter(can_become_active)).next()
}

/// What the operator is told about an [`older_node`].
#[must_use]
pub fn not_kept_beside(node: BrokerId) -> String {
    format!(
        "deleted topics are not kept, because node {node} is Apache Kafka or Odradek 0.3; upgrade it, or \
         run `odradek node remove {node}` if it is gone for good"
    )
}

/// Whether the metadata remembers any deletion.
#[must_use]
pub fn has_any(image: &Image) -> bool {
    image.configs().get(&resource()).is_some()
}

impl Deleted {
    /// `None` if the topic exists, or no deletion of it is remembered.
    #[must_use]
    pub fn of(image: &Image, id: TopicId) -> Option<Self> {
        let value = image.configs().value(&resource(), &format!("{KEY}{id}"))?;
        Self::parse(id, value).filter(|_| image.topics().get(id).is_none())
    }

    /// All of them, the oldest deletion first.
    #[must_use]
    pub fn all(image: &Image) -> Vec<Self> {
        let mut all = Self::noted(image);
        all.retain(|it| image.topics().get(it.id).is_none());
        all
    }

    /// Also those whose id a mirror or a restore has brought back.
    fn noted(image: &Image) -> Vec<Self> {
        let ids = under(image, KEY.to_owned()).filter(|(rest, _)| !rest.contains('.'));
        let parsed = ids.filter_map(|(id, value)| Self::parse(TopicId(id.parse().ok()?), value));
        let mut all: Vec<_> = parsed.collect();
        all.sort_by_key(|it| it.deleted_ms);
        all
    }

    fn parse(id: TopicId, value: &str) -> Option<Self> {
        let mut words = value.splitn(5, ' ');
        Some(Self {
            id,
            deleted_ms: words.next()?.parse().ok()?,
            state: match words.next()? {
                "kept" => State::Kept,
                "purged" => State::Purged,
                heir => State::Undeleted(TopicId(heir.parse().ok()?)),
            },
            partitions: words.next()?.parse().ok()?,
            was_mirrored: words.next()?.parse().ok()?,
            name: words.next()?.to_owned(),
        })
    }

    /// Whether an undelete may begin or go on.
    #[must_use]
    pub fn is_kept(&self, image: &Image, config: &Config, now_ms: i64) -> bool {
        self.state == State::Kept
            && (grace_end(config, self.deleted_ms, now_ms).is_some()
                || Undelete::of(image, self.id).is_some())
    }

    /// The topic as which it has come back, if that still exists.
    #[must_use]
    pub fn heir<'a>(&self, image: &'a Image) -> Option<&'a Topic> {
        let State::Undeleted(heir) = self.state else { return None };
        image.topics().get(heir).map(|it| &**it)
    }

    /// The configs that the topic had. They are forgotten at a purge, and at the end of an undelete.
    #[must_use]
    pub fn configs(&self, image: &Image) -> ConfigMap {
        let configs = under(image, format!("{KEY}{}.config.", self.id));
        configs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Its partitions in order, without the brokers that have left the cluster since. `None` once they are forgotten.
    #[must_use]
    pub fn layout(&self, image: &Image) -> Option<Vec<DeletedPartition>> {
        let notes = image.configs().get(&resource())?;
        let pieces =
            (0..).map_while(|nth| notes.get(&format!("{KEY}{}.partitions.{nth}", self.id)));
        let text: String = pieces.map(String::as_str).collect();
        let parsed = text.split_terminator(';').map(|it| DeletedPartition::parse(image, it));
        parsed.collect::<Option<Vec<_>>>().filter(|it| it.len() == self.partitions)
    }

    pub(super) fn shortfall(&self, image: &Image) -> Option<Shortfall> {
        Shortfall::parse(
            image.configs().value(&resource(), &format!("{KEY}{}.shortfall", self.id))?,
        )
    }

    /// The record that gives the topic this state.
    #[must_use]
    pub fn record(&self, state: State) -> MetadataRecord {
        let Self { id, name, deleted_ms, partitions, was_mirrored, .. } = self;
        let state = match state {
            State::Kept => "kept".to_owned(),
            State::Purged => "purged".to_owned(),
            State::Undeleted(heir) => heir.to_string(),
        };
        let value = format!("{deleted_ms} {state} {partitions} {was_mirrored} {name}");
        note(format!("{KEY}{id}"), Some(value))
    }

    /// The records that forget its configs and partitions.
    pub(super) fn removal_of_details(&self, image: &Image) -> Vec<MetadataRecord> {
        let prefix = format!("{KEY}{}.", self.id);
        under(image, prefix.clone()).map(|(key, _)| note(format!("{prefix}{key}"), None)).collect()
    }

    pub(super) fn purge(&self, image: &Image) -> Vec<MetadataRecord> {
        let mut records = self.removal_of_details(image);
        records.push(self.record(State::Purged));
        records
    }

    fn weight(&self, image: &Image) -> usize {
        let details = under(image, format!("{KEY}{}.", self.id));
        details.map(|(key, value)| weight(key, value)).sum()
    }
}

impl DeletedPartition {
    fn text(partition: &Partition) -> String {
        // A replica that has crashed counts only while the partition waits for a comparison of the logs.
        let crashed = partition.last_known_elr.iter().filter(|_| partition.isr.is_empty());
        let mut complete = partition.replicas.clone();
        complete.retain(|id| {
            partition.isr.iter().chain(&partition.elr).chain(crashed.clone()).any(|it| it == id)
        });
        let lists = [&partition.replicas, &partition.adding, &partition.removing, &complete];
        let lists =
            lists.map(|it| it.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
        format!("{}:{};", partition.leader_epoch.0, lists.join(":"))
    }

    fn parse(image: &Image, text: &str) -> Option<Self> {
        let mut fields = text.split(':');
        let leader_epoch = LeaderEpoch(fields.next()?.parse().ok()?);
        let mut list = || {
            let ids = fields.next()?.split_terminator(',').map(|id| id.parse().ok().map(BrokerId));
            let mut ids: Vec<_> = ids.collect::<Option<_>>()?;
            ids.retain(|id| image.brokers().get(*id).is_some());
            Some(ids)
        };
        let (replicas, adding, removing, complete) = (list()?, list()?, list()?, list()?);
        Some(Self { leader_epoch, replicas, adding, removing, complete })
    }
}

impl Controller {
    /// The notes for topics that are about to be deleted. Older notes make room for them.
    /// A topic that does not fit beside the others of the same request is left out, with the reason.
    pub(super) fn note_kept(
        &self,
        gone: &SortedSet<TopicId>,
        now_ms: i64,
        left_out: &mut Vec<(TopicId, Rejection)>,
    ) -> Vec<MetadataRecord> {
        if gone.is_empty() || grace_end(&self.config, now_ms, now_ms).is_none() {
            return Vec::new();
        }
        // Such a node would delete its replicas and its groups' offsets at once.
        if let Some(node) = older_node(&self.image, &self.voters) {
            tracing::warn!("{}", not_kept_beside(node));
            return Vec::new();
        }
        let (mut room, mut records) = (Room::default(), Vec::new());
        let (earlier, mut new) = (Deleted::noted(&self.image), Vec::new());
        for topic in gone.iter().map(|id| self.topic(*id)) {
            let (deleted, details) = self.describe_deleted(topic, now_ms);
            let bytes = details.iter().map(|(key, value)| weight(key, value)).sum();
            if let Err(rejection) = check_size(topic, bytes) {
                left_out.push((topic.id, rejection));
                continue;
            }
            if !room.admits(bytes, deleted.partitions) {
                let why = format!(
                    "Topic {} was not deleted, because it could not come back: at most {TOPICS_MAX} \
                     deleted topics with {PARTITIONS_MAX} partitions are kept, and this request has more. \
                     Another request deletes it, and purges the oldest deleted topics.",
                    topic.name
                );
                left_out.push((topic.id, Rejection::new(ErrorKind::PolicyViolation, why)));
                continue;
            }
            let key = |rest| format!("{KEY}{}.{rest}", topic.id);
            new.extend(details.into_iter().map(|(rest, value)| note(key(rest), Some(value))));
            new.push(deleted.record(State::Kept));
        }
        let (mut remembered, mut is_full) = (0, false);
        for old in earlier.iter().rev() {
            remembered += usize::from(old.state != State::Kept);
            if Undelete::of(&self.image, old.id).is_some() {
                continue;
            }
            let is_forgotten = old.state != State::Kept && remembered > REMEMBERED_MAX;
            if is_forgotten || self.image.topics().get(old.id).is_some() {
                records.extend(old.removal_of_details(&self.image));
                records.push(note(format!("{KEY}{}", old.id), None));
            } else if old.state == State::Kept {
                is_full = is_full || !room.admits(old.weight(&self.image), old.partitions);
                records.extend(is_full.then(|| old.purge(&self.image)).into_iter().flatten());
            } else if old.state != State::Purged {
                // Its heir may have been deleted before the end of the undelete.
                records.extend(old.removal_of_details(&self.image));
            }
        }
        records.append(&mut new);
        records
    }

    /// With its configs and partitions, by the ends of their keys.
    fn describe_deleted(&self, topic: &Topic, now_ms: i64) -> (Deleted, SortedMap<String, String>) {
        let configs = self.image.configs().get(&ConfigResource::topic(&topic.name));
        let configs = configs.into_iter().flat_map(|it| it.iter());
        let configs = configs.map(|(key, value)| (format!("config.{key}"), value.clone()));
        let text: String = topic.partitions().map(|(_, it)| DeletedPartition::text(it)).collect();
        let pieces = text.as_bytes().chunks(STRING_LEN_MAX).enumerate().map(|(nth, piece)| {
            (format!("partitions.{nth}"), String::from_utf8_lossy(piece).into_owned())
        });
        let deleted = Deleted {
            id: topic.id,
            name: topic.name.to_string(),
            deleted_ms: now_ms,
            state: State::Kept,
            partitions: topic.partition_count(),
            was_mirrored: self.image.mirrored_topic(topic.id).is_some(),
        };
        let shortfall = Shortfall::of(&self.image, topic.id);
        let shortfall = shortfall.map(|it| ("shortfall".to_owned(), it.name().to_owned()));
        (deleted, configs.chain(pieces).chain(shortfall).collect())
    }
}

/// Rejects a topic whose notes of `bytes` would not fit even alone, or which one batch could not create again.
fn check_size(topic: &Topic, bytes: usize) -> Result<(), Rejection> {
    // An upper bound for a partition's record, which names each replica several times and with its directory.
    let to_create: usize = topic.partitions().map(|(_, it)| 64 + 32 * it.replicas.len()).sum();
    let (name, partitions) = (&topic.name, topic.partition_count());
    let excess = if partitions > PARTITIONS_MAX {
        format!("it has {partitions} partitions, and the limit is {PARTITIONS_MAX}")
    } else if bytes > BYTES_MAX {
        format!("its configs and replica lists take {bytes} bytes, and the limit is {BYTES_MAX}")
    } else if to_create > CREATION_BYTES_MAX {
        format!(
            "its partitions take {to_create} bytes of metadata, and the limit is {CREATION_BYTES_MAX}"
        )
    } else {
        return Ok(());
    };
    let why = format!(
        "Topic {name} was not deleted, because it could not come back: {excess}. To delete it for good, first \
         run `odradek config alter --broker-default --set odradek.tier.delete.grace.ms=0`, which also purges \
         all other deleted topics, and delete that setting afterwards."
    );
    Err(Rejection::new(ErrorKind::PolicyViolation, why))
}

/// What the kept topics take of their limits.
#[derive(Default)]
struct Room {
    topics: usize,
    partitions: usize,
    bytes: usize,
}

impl Room {
    /// Adds a topic, if it fits.
    fn admits(&mut self, bytes: usize, partitions: usize) -> bool {
        let (topics, partitions) = (self.topics + 1, self.partitions + partitions);
        let bytes = self.bytes + bytes;
        let fits = topics <= TOPICS_MAX && partitions <= PARTITIONS_MAX && bytes <= BYTES_MAX;
        if fits {
            *self = Self { topics, partitions, bytes };
        }
        fits
    }
}

/// About the bytes that a note takes in the metadata.
fn weight(key: &str, value: &str) -> usize {
    64 + key.len() + value.len()
}

/// The notes whose keys begin with `prefix`, each with the rest of its key.
fn under(image: &Image, prefix: String) -> impl Iterator<Item = (&str, &str)> {
    let notes = image.configs().get(&resource()).map(|it| it.range(prefix.clone()..));
    let notes = notes.into_iter().flatten();
    notes.map_while(move |(key, value)| Some((key.strip_prefix(&prefix)?, value.as_str())))
}

fn resource() -> ConfigResource {
    ConfigResource::broker(BrokerId(-5))
}

fn note(key: String, value: Option<String>) -> MetadataRecord {
    config_record(&resource(), key, value)
}

const KEY: &str = "odradek.kept.";
/// The limits of the topics that can come back.
pub const TOPICS_MAX: usize = 1_000;
const PARTITIONS_MAX: usize = 50_000;
const BYTES_MAX: usize = 2 << 20;
/// What a batch has left for the partitions of an undeleted topic, beside its configs.
const CREATION_BYTES_MAX: usize = BATCH_BYTES_MAX - BYTES_MAX;
/// The purged and undeleted topics whose first note stays.
const REMEMBERED_MAX: usize = TOPICS_MAX;

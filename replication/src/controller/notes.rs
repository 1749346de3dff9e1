//! What the controller remembers about nodes that join and leave.
//!
//! The notes are configs of broker -1. No node has that id, so Kafka's nodes keep
//! the configs in their snapshots and apply none of them, and no AlterConfigs request reaches them.

use engine::ids::BrokerId;
use wire::record::metadata::{ConfigRecord, MetadataRecord};

use super::{Controller, Decision};
use crate::image::{ConfigResource, Image};

/// A part of each message with which a removed node ends. `odradek dev` finds it in the last line of such a
/// node, because the exit code does not tell this cause from others.
pub const WAS_REMOVED: &str = "was removed from the cluster";

/// One fact in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The cluster was made by `--cluster` or `--join`, so it chooses its voters and replication
    /// factors itself.
    Joinable,
    /// An operator has set the cluster's default `min.insync.replicas`. The value alone does not
    /// show that, because every cluster begins with one.
    MinIsrChosen,
    /// The number of recoveries of the quorum that a controller has [handled](Controller::note_recoveries).
    Recoveries,
    /// The offset at which a replica was last elected that may have records of another history. When it changes,
    /// brokers compare their replicas outside the ISR with the leaders.
    UnprovenLeader,
    /// The highest id that the schema registry has issued, which must outlast a loss of its topic's records.
    HighestSchemaId,
    /// The users of `odradek.initial.users` were created, so none of them comes back after its removal.
    InitialUsers,
    /// The node was started with `--cluster` or `--join`. The value is its controller
    /// address, or its inter-broker address if it is no controller.
    Member(BrokerId),
    /// The broker has joined, and has not had its share of replicas and leaders yet. The note is
    /// written with the id, so the broker may not be registered yet. A member also gets it if it
    /// returns with new disks and [other settings](super::agreement).
    AwaitsShare(BrokerId),
    /// The node's vote is passing to its new disk. The value is the number of voters before that,
    /// which the next controller restores if this one fails between the removal and the addition.
    AwaitsVote(BrokerId),
    /// The node's vote is passing to a node in another rack. The value is the number of voters before
    /// that, by which the next controller finishes if this one fails between the addition and the removal.
    YieldsVote(BrokerId),
    /// The broker has registered without listeners that it had, and that another broker still has. The value
    /// is their names, separated by commas.
    LostListeners(BrokerId),
    /// An operator removed the node from the voters, so it does not become one again by itself.
    NoVote(BrokerId),
    /// The node was removed from the cluster. No joining node gets its id.
    Removed(BrokerId),
}

impl Note {
    /// All notes in the metadata, with their values.
    pub fn all(image: &Image) -> impl Iterator<Item = (Self, &str)> {
        let configs = image.configs().get(&resource()).into_iter().flat_map(|map| map.iter());
        configs.filter_map(|(key, value)| Some((Self::parse(key)?, value.as_str())))
    }

    /// Whether the metadata has this note.
    #[must_use]
    pub fn is_set(self, image: &Image) -> bool {
        self.value(image).is_some()
    }

    /// The note's value, if the metadata has the note.
    #[must_use]
    pub fn value(self, image: &Image) -> Option<&str> {
        image.configs().value(&resource(), &self.key())
    }

    /// The node that the note is about.
    #[must_use]
    pub fn node(self) -> Option<BrokerId> {
        match self {
            Self::Joinable | Self::MinIsrChosen | Self::Recoveries | Self::UnprovenLeader => None,
            Self::HighestSchemaId | Self::InitialUsers => None,
            Self::Member(id)
            | Self::AwaitsShare(id)
            | Self::AwaitsVote(id)
            | Self::YieldsVote(id)
            | Self::LostListeners(id)
            | Self::NoVote(id)
            | Self::Removed(id) => Some(id),
        }
    }

    /// The record that gives the note a value, or deletes it. `None` if that changes nothing.
    #[must_use]
    pub fn record(self, image: &Image, value: Option<&str>) -> Option<MetadataRecord> {
        let resource = resource();
        let record = ConfigRecord {
            resource_type: resource.kind.code(),
            resource_name: resource.name.to_string(),
            name: self.key(),
            value: value.map(str::to_owned),
        };
        (self.value(image) != value).then(|| record.into())
    }

    /// Whether this record sets or deletes the note.
    #[must_use]
    pub fn is_written_by(self, record: &MetadataRecord) -> bool {
        matches!(record, MetadataRecord::Config(it) if Self::parse(&it.name) == Some(self))
    }

    fn key(self) -> String {
        match self {
            Self::Joinable => "odradek.joinable".to_owned(),
            Self::MinIsrChosen => "odradek.min.isr.chosen".to_owned(),
            Self::Recoveries => "odradek.recoveries".to_owned(),
            Self::UnprovenLeader => "odradek.unproven.leader".to_owned(),
            Self::HighestSchemaId => "odradek.highest.schema.id".to_owned(),
            Self::InitialUsers => "odradek.initial.users.created".to_owned(),
            Self::Member(id) => format!("odradek.member.{id}"),
            Self::AwaitsShare(id) => format!("odradek.awaits.share.{id}"),
            Self::AwaitsVote(id) => format!("odradek.awaits.vote.{id}"),
            Self::YieldsVote(id) => format!("odradek.yields.vote.{id}"),
            Self::LostListeners(id) => format!("odradek.lost.listeners.{id}"),
            Self::NoVote(id) => format!("odradek.no.vote.{id}"),
            Self::Removed(id) => format!("odradek.removed.{id}"),
        }
    }

    fn parse(key: &str) -> Option<Self> {
        let id = key.rsplit_once('.')?.1.parse().ok().map(BrokerId);
        let of_node = [
            Self::Member,
            Self::AwaitsShare,
            Self::AwaitsVote,
            Self::YieldsVote,
            Self::LostListeners,
            Self::NoVote,
            Self::Removed,
        ];
        let of_node = of_node.into_iter().filter_map(|note| id.map(note));
        of_node
            .chain([Self::Joinable, Self::MinIsrChosen, Self::Recoveries, Self::UnprovenLeader])
            .chain([Self::HighestSchemaId, Self::InitialUsers])
            .find(|note| note.key() == key)
    }
}

impl Controller {
    /// Sets or deletes a note that has no value of its own.
    pub fn set_note(&mut self, note: Note, is_set: bool) -> Decision<()> {
        self.write_note(note, is_set.then_some(SET))
    }

    /// Gives a note a value, or deletes it.
    pub fn write_note(&mut self, note: Note, value: Option<&str>) -> Decision<()> {
        let record = note.record(&self.image, value);
        self.decide(record.into_iter().collect(), ())
    }
}

/// The records that note a node as removed, and delete the other notes about it.
#[must_use]
pub fn removal(image: &Image, id: BrokerId) -> Vec<MetadataRecord> {
    let outdated = [
        Note::Member(id),
        Note::AwaitsShare(id),
        Note::AwaitsVote(id),
        Note::YieldsVote(id),
        Note::LostListeners(id),
        Note::NoVote(id),
    ];
    let deleted = outdated.into_iter().filter_map(|note| note.record(image, None));
    Note::Removed(id).record(image, Some(SET)).into_iter().chain(deleted).collect()
}

fn resource() -> ConfigResource {
    ConfigResource::broker(BrokerId(-1))
}

/// The value of a note that is only set or not.
pub const SET: &str = "true";

//! Mirrors: copies of another cluster's topics with the same offsets. Nothing here does I/O.
//!
//! A mirror and the states of its topics are configs of broker -4. No node has that id, so Kafka's nodes and
//! older ones keep the configs and apply none of them. Every change of a topic's state raises the leader
//! epochs of its partitions in the same batch, which fences the appends that are under way.
//!
//! A broker's task on any core reports to the active controller with `ControllerLink::report_mirror` of
//! `net/metadata`, which fills in the broker's id and epoch.

mod codes;
pub mod copy;
pub(crate) mod entries;
pub mod poll;
mod settings;

use std::collections::BTreeMap;
use std::ops::Range;

use engine::ids::{LeaderEpoch, Offset, TopicId};
use wire::primitives::Uuid;

pub use self::entries::{OwnProducerIds, polling_broker};
pub use self::settings::{MirrorFilters, SettingError, can_copy_value, check_name, key};

/// How far a mirrored partition's leader epoch is set above the source's. It is raised again when half of this
/// distance is gone.
pub const EPOCH_DISTANCE: i32 = 100_000;

/// A mirror in the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    pub name: String,
    /// Differs from the id of every earlier mirror with this name.
    pub id: Uuid,
    pub state: MirrorState,
    /// Recorded at the first contact. No other cluster is accepted as the source after that.
    pub source_cluster_id: Option<String>,
    /// The producer ids that can have reached the source only from this cluster, as of the last poll. Empty if
    /// none are known.
    pub skipped_by_source: Range<i64>,
    pub settings: MirrorSettings,
}

/// Whether a mirror polls its source for topics, configs, groups and ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum MirrorState {
    Running = 0,
    Paused = 1,
    Stopped = 2,
}

/// The validated settings of a mirror, with the defaults applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorSettings {
    /// `bootstrap.servers` of a source without TLS and logins. Without it, each broker reads the address and the
    /// login from its file for this mirror. A login is thus never sent to an address that a request has named.
    pub bootstrap_servers: Option<String>,
    /// `mirror.replication.throttled.rate`, in bytes per second for each broker.
    pub throttled_rate: Option<u64>,
    /// `refresh.interval.ms`: the time between two polls of topics, configs, groups and ACLs.
    pub refresh_interval_ms: u64,
    /// The settings that were set, by key. Among them are the patterns `topics.include`, `topics.exclude`,
    /// `groups.include`, `groups.exclude`, `acls.include` and `topic.properties.exclude`.
    pub explicit: BTreeMap<String, String>,
}

/// What the metadata says about a topic that is mirrored, or once was. It is removed only with the topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredTopic {
    /// The mirror's name; empty once that mirror is deleted.
    pub mirror: String,
    pub state: TopicState,
    /// The topic's id in the source; zero if the source has no topic ids.
    pub source_topic_id: TopicId,
    /// The source's cluster id, once it is known.
    pub source_cluster_id: Option<String>,
    /// The last drill, from the stop of the copy to its next start, in Unix milliseconds. The range is empty until that
    /// start, and its `start` is 0 if there was no stop. A switch or a failback into the topic clears it.
    pub drill_ms: Range<i64>,
}

impl MirroredTopic {
    /// The time of the last drill, if the topic is being copied again.
    #[must_use]
    pub fn past_drill_ms(&self) -> Option<Range<i64>> {
        Some(self.drill_ms.clone())
            .filter(|it| self.state == TopicState::Mirroring && !it.is_empty())
    }

    /// Whether this is the cluster's own `_schemas`, which is read-only until a poll has checked that it is empty.
    /// Unlike an adopted topic, it has no source.
    #[must_use]
    pub fn awaits_check(&self) -> bool {
        self.state == TopicState::Frozen
            && self.source_topic_id.0.is_zero()
            && self.source_cluster_id.is_none()
    }
}

/// The state of a mirrored topic. Only a stopped topic accepts records from clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicState {
    /// The replicas apply their cut, if there is one, and the leaders compare their logs with the source's.
    LogAlignment,
    Mirroring,
    Paused,
    /// The leaders abort the copied transactions that are open. Producers get a retriable error.
    Stopping,
    Stopped,
    Failed(MirrorFailure),
    /// The old primary's side of a switch. Producers get a retriable error, and nothing is fetched, but this
    /// cluster's own transactions can still end.
    Frozen,
}

/// Why a topic is not copied any more. Its records stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum MirrorFailure {
    /// A log here has records that the source's log lacks.
    Diverged = 0,
    SourceDeleted = 1,
    SourceRecreated = 2,
    /// The source has sent message format 0 or 1.
    OldFormat = 3,
    /// A batch has a lower leader epoch than the batch before it.
    FallingEpoch = 4,
    /// A batch begins before the log's end and ends after it.
    OverlappingBatch = 5,
}

/// The operator's latest decision to set aside the end of a partition. It stays until the topic is deleted,
/// because a replica may be away for any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The leader epoch that began with the cut, which identifies it.
    pub epoch: LeaderEpoch,
    pub offset: Offset,
    /// The epoch of the cut before this one, if there was one.
    pub previous: Option<LeaderEpoch>,
    /// The lowest offset of all cuts so far. A replica that has not applied `previous` cuts there.
    pub lowest: Offset,
    /// When it was decided, in Unix milliseconds. A group's later offsets are about the records that have followed.
    pub time_ms: i64,
}

impl Cut {
    /// The offset from which this cut, or an earlier one, may have set aside records that the log had in the leader
    /// epoch `epoch`. `None` if `epoch` began with this cut or after it.
    #[must_use]
    pub fn end_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let has_missed_one = self.previous.is_some_and(|previous| epoch < previous);
        (epoch < self.epoch).then_some(if has_missed_one { self.lowest } else { self.offset })
    }

    /// Whether this cluster's own leaders used `epoch` before the cut. The source's leader epochs are far lower.
    #[must_use]
    pub fn follows_own(&self, epoch: LeaderEpoch) -> bool {
        (self.epoch.0.saturating_sub(EPOCH_DISTANCE / 4)..self.epoch.0).contains(&epoch.0)
    }
}

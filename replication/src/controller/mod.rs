//! The active controller: turns requests into metadata records.
//!
//! A request is validated against the *pending* image: the committed image plus every record
//! proposed since. Its records are replayed there at once, so that the next request sees them. The
//! caller appends them as one batch, and responds when that is committed.
//!
//! ```text
//! request ──▶ Controller::<operation>(turn, request) ──▶ Decision { records, outcome }
//!                      │ pending image                        │ append, sync, commit
//!                      ▼                                      ▼
//!              next request sees it                    outcome is returned
//! ```
//!
//! If an append fails, everything proposed after it is void: the caller drops the controller and
//! activates a new one on the committed image.
//!
//! Each operation has its own file. Shared code is in [`change`] (one change of one partition),
//! [`place`] (replica placement) and [`sessions`] (broker liveness).

pub mod acls;
pub mod activate;
pub mod admit;
pub mod adopt;
pub mod agreement;
pub mod balancing;
pub mod brokers;
pub mod change;
pub mod configs;
pub mod create;
pub mod create_partitions;
pub mod credentials;
pub mod dead_letters;
mod defaults;
pub mod delete;
pub mod directories;
pub mod elect;
mod elr;
pub mod enforcement;
mod handover;
pub mod heartbeat;
mod initial_users;
pub mod isr;
pub mod kept;
pub mod leave;
mod lost_epochs;
pub mod mirror;
pub mod node_users;
pub mod notes;
pub mod place;
pub mod preferred;
pub mod producer_ids;
mod protection;
pub mod quotas;
mod random;
mod reach;
pub mod reassign;
pub mod recovery;
mod rejection;
pub mod restore;
pub mod schema_ids;
mod schema_validation;
mod sessions;
mod shortfall;
pub mod slow_disk;
pub mod tier;
pub mod tokens;
pub mod update_features;

use std::time::Duration;

use config::{Config, TopicConfig};
use engine::ids::{BrokerId, Offset, PartitionId, TopicId};
use wire::primitives::Uuid;

pub use self::random::Random;
use self::recovery::Reports;
pub use self::rejection::{ErrorKind, Rejection};
use self::sessions::Sessions;
use crate::features::{ELR_VERSION, MetadataVersion};
use crate::image::{ConfigResource, Image, Topic, directory};
pub use crate::names;
use crate::record::{self, BATCH_BYTES_MAX, BatchCoordinates, MetadataRecord};

/// The fixed settings of a controller.
#[derive(Clone, Debug)]
pub struct ControllerOptions {
    /// `node.id` of the node that the controller runs in.
    pub node: BrokerId,
    /// The cluster id. A broker of another cluster is rejected.
    pub cluster_id: String,
    /// The finalized level of `kraft.version`, which every broker must support.
    pub kraft_version: i16,
    /// How long a broker stays unfenced without a heartbeat.
    pub session_timeout: Duration,
    /// This node's static configuration.
    pub config: Config,
}

/// The default of `broker.session.timeout.ms`.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(9);

/// The active controller.
#[derive(Clone, Debug)]
pub struct Controller {
    options: ControllerOptions,
    /// This node's static configuration with the dynamic overrides of the pending image.
    config: Config,
    /// The configuration of a topic without overrides, which a failover needs for nearly every topic.
    topic_defaults: TopicConfig,
    /// The pending image: all committed and all proposed records.
    image: Image,
    /// Offset of the next record.
    next: Offset,
    sessions: Sessions,
    reports: Reports,
    admissions: admit::Admissions,
    mirror_reports: mirror::Finished,
    /// The voters of the quorum, which the image lacks. Empty if they are not known.
    voters: Vec<BrokerId>,
}

/// The current time and the source of randomness for one controller operation.
pub struct OperationContext<'a> {
    /// Monotonic time.
    pub now: Duration,
    pub random: Random<'a>,
}

/// The records to append, and the result to return once they are committed.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "records not appended leave the controller ahead of the log"]
pub struct Decision<T> {
    /// The records in order, for one batch. If there are none, nothing changes: respond at once, or
    /// (for a linearizable read) after the earlier proposals.
    pub records: Vec<MetadataRecord>,
    /// The result for the caller.
    pub outcome: T,
    values: Vec<Vec<u8>>,
    /// Whether the records may be split over several batches. Each must then be valid without the later ones,
    /// because a crash may leave only the first batches in the log.
    divisible: bool,
}

/// A batch to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecidedBatch {
    /// The batch's position in the metadata log.
    pub place: BatchCoordinates,
    /// How many of the decision's records the batch holds.
    pub records: usize,
    /// The encoded batch.
    pub bytes: Vec<u8>,
}

/// The decision does not fit into one batch, and is only valid as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the change takes {bytes} bytes of metadata, more than the {BATCH_BYTES_MAX} of one batch")]
pub struct DecisionTooLarge {
    /// The encoded size of the decision.
    pub bytes: usize,
}

/// A controller's state before a decision; see [`Controller::mark`].
#[derive(Clone, Debug)]
pub struct Mark {
    image: Image,
    next: Offset,
}

impl<T> Decision<T> {
    /// A decision without records.
    fn unchanged(outcome: T) -> Self {
        Self { records: Vec::new(), outcome, values: Vec::new(), divisible: false }
    }

    /// Allows the records to be split over several batches. A change of a broker's state affects
    /// all its partitions, however many there are.
    fn divisible(self) -> Self {
        Self { divisible: true, ..self }
    }

    /// This decision followed by the records of the next.
    fn then(mut self, next: Decision<()>) -> Self {
        self.records.extend(next.records);
        self.values.extend(next.values);
        self
    }

    /// The same records with a mapped outcome.
    pub fn map<U>(self, f: impl FnOnce(T) -> U) -> Decision<U> {
        let Self { records, outcome, values, divisible } = self;
        Decision { records, outcome: f(outcome), values, divisible }
    }

    /// The batches to append, in order, starting at `place`; the log patches offset and epoch.
    /// Usually one, and none if nothing changes.
    ///
    /// # Errors
    /// If the decision is too large for one batch and cannot be split.
    pub fn batches(&self, place: BatchCoordinates) -> Result<Vec<DecidedBatch>, DecisionTooLarge> {
        if !self.divisible {
            let bytes = record::metadata_batch(place, &self.values);
            return match bytes.len() {
                _ if self.values.is_empty() => Ok(Vec::new()),
                len if len > BATCH_BYTES_MAX => Err(DecisionTooLarge { bytes: len }),
                _ => Ok(vec![DecidedBatch { place, records: self.values.len(), bytes }]),
            };
        }
        let (mut batches, mut place, mut rest) = (Vec::new(), place, self.values.as_slice());
        while !rest.is_empty() {
            let (values, later) = rest.split_at(record::batch_len(rest));
            let bytes = record::metadata_batch(place, values);
            batches.push(DecidedBatch { place, records: values.len(), bytes });
            place.base = place.base.plus(i64::try_from(values.len()).expect("records in memory"));
            rest = later;
        }
        Ok(batches)
    }

    /// The values of the records, encoded.
    #[must_use]
    pub fn values(&self) -> &[Vec<u8>] {
        &self.values
    }
}

impl Controller {
    /// The image with all proposals applied; for reads that must see earlier requests.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Offset that the next record will have.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Continues at offset `next`, after control records that the quorum has written to the log.
    pub fn go_on_at(&mut self, next: Offset, kraft_version: i16) {
        self.next = next;
        self.options.kraft_version = kraft_version;
    }

    /// Notes which controllers can become active.
    pub fn set_voters(&mut self, voters: Vec<BrokerId>) {
        self.voters = voters;
    }

    /// This node's configuration with the dynamic overrides of the pending image.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Saves the current state, to return to if the next decision cannot be appended.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark { image: self.image.clone(), next: self.next }
    }

    /// Undoes the decisions since `mark`. Heartbeats received meanwhile still count.
    pub fn return_to(&mut self, mark: Mark) {
        (self.image, self.next) = (mark.image, mark.next);
        self.reconfigure();
    }

    /// Encodes the records, replays them on the pending image, and advances the next offset.
    fn decide<T>(&mut self, records: Vec<MetadataRecord>, outcome: T) -> Decision<T> {
        let version = self.metadata_version();
        let values = record::encode(&records, version)
            .expect("the controller bounds strings and fields before it writes a record");
        let mut image = self.image.clone();
        for record in &records {
            match record {
                MetadataRecord::BeginTransaction(_)
                | MetadataRecord::EndTransaction(_)
                | MetadataRecord::AbortTransaction(_) => {}
                record => image
                    .replay(record)
                    .expect("the controller proposes records that follow from its own image"),
            }
        }
        let reconfigured = records.iter().any(|record| matches!(record, MetadataRecord::Config(_)));
        self.image = image;
        self.next = self.next.plus(i64::try_from(records.len()).expect("records in memory"));
        if reconfigured {
            self.reconfigure();
        }
        Decision { records, outcome, values, divisible: false }
    }

    fn reconfigure(&mut self) {
        // Ignore invalid values: they were reported when they were set, or the node that applies them reports
        // them.
        (self.config, _) = self.image.configs().of_node(&self.options.config, self.options.node);
        self.topic_defaults = TopicConfig::effective(&self.config, &lean::SortedMap::new());
    }

    fn metadata_version(&self) -> MetadataVersion {
        self.image.features().metadata_version().unwrap_or(MetadataVersion::MINIMUM)
    }

    fn elr_enabled(&self) -> bool {
        self.metadata_version().has_elr() && self.image.features().level(ELR_VERSION) >= 1
    }

    /// The topic settings that affect elections.
    fn election_rules(&self, topic: &Topic) -> ElectionRules {
        let overrides = self.image.configs().get(&ConfigResource::topic(&topic.name));
        let own = overrides.map(|it| TopicConfig::effective(&self.config, it));
        let config = own.as_ref().unwrap_or(&self.topic_defaults);
        let replicas = topic.partition(PartitionId(0)).map_or(1, |part| part.replicas.len());
        ElectionRules {
            min_isr: usize::try_from(config.min_insync_replicas).unwrap_or(1).min(replicas),
            unclean: config.unclean_leader_election_enable,
        }
    }

    /// The initial directory of a new replica: the broker's only directory, or a placeholder until
    /// the broker picks one.
    fn default_directory(&self, broker: BrokerId) -> Uuid {
        match self.image.brokers().get(broker).map(|broker| broker.directories.as_slice()) {
            Some([only]) => *only,
            Some([]) => directory::MIGRATING,
            _ => directory::UNASSIGNED,
        }
    }

    fn check_broker_epoch(&self, broker: BrokerId, epoch: i64) -> Result<(), Rejection> {
        let Some(known) = self.image.brokers().get(broker) else {
            return Err(Rejection::new(
                ErrorKind::StaleBrokerEpoch,
                format!("No broker registration found for broker id {broker}"),
            ));
        };
        if known.epoch == epoch {
            return Ok(());
        }
        Err(Rejection::new(
            ErrorKind::StaleBrokerEpoch,
            format!("Expected broker epoch {}, but got broker epoch {epoch}", known.epoch),
        ))
    }

    fn topic(&self, id: TopicId) -> &Topic {
        self.image.topics().get(id).expect("taken from the image")
    }
}

/// See [`Controller::election_rules`].
#[derive(Clone, Copy, Debug)]
struct ElectionRules {
    /// `min.insync.replicas`, at most the number of replicas.
    min_isr: usize,
    /// `unclean.leader.election.enable`.
    unclean: bool,
}

/// The maximum number of partitions that one request may create.
pub const NEW_PARTITIONS_MAX: usize = 10_000;

/// The maximum length of a string in a record, in bytes.
const STRING_LEN_MAX: usize = 32_767;

#[cfg(test)]
mod tests;

//! The calls of tiered storage.

use engine::buf::Slice;
use engine::partition::{CatalogUpdate, Subscription};
use engine::rt::Instant;
use replication::cores::PartitionKey;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse};

use super::Failure;

/// To core 0: a replica wants its records of `__remote_log_metadata`.
pub struct SubscribeCatalog(pub PartitionKey, pub Subscription);

/// To a replica's core: its next records. The response is false if the subscription has ended.
pub struct UpdateCatalog(pub PartitionKey, pub CatalogUpdate);

/// Reads a partition of `__remote_log_metadata` that this broker leads.
pub struct ReadRemoteMetadata {
    pub key: PartitionKey,
    pub from: i64,
    /// Whether to wait some seconds for a record.
    pub waits: bool,
}

/// What a read of `__remote_log_metadata` found.
pub enum RemoteMetadata {
    /// Committed batches, of which the last may be cut short.
    Batches { bytes: Slice, high_watermark: i64 },
    /// The partition does not have the offset.
    OutOfRange { log_start: i64 },
}

pub type RemoteMetadataRead = Result<RemoteMetadata, Failure>;

/// Commits a batch to a partition of `__remote_log_metadata` that this broker leads, if its log ends at
/// `end`. The response is false if it does not.
pub struct AppendRemoteMetadata {
    pub key: PartitionKey,
    pub end: i64,
    pub batch: Vec<u8>,
}

/// Deletes the records before this offset from such a partition.
pub struct TrimRemoteMetadata(pub PartitionKey, pub i64);

/// To core 0: whether another cluster was restored from this one's objects.
pub struct CheckFence;

/// Until when this node may change the store, or why it may not.
pub type FenceChecked = Result<Instant, String>;

/// To core 0: starts or polls a job of `odradek tier`.
pub struct ManageTier(pub Box<ManageTierRequest>);

pub type TierManaged = Result<Box<ManageTierResponse>, Failure>;

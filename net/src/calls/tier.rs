//! The calls of tiered storage.

use engine::buf::Slice;
use engine::partition::{CatalogUpdate, Subscription};
use engine::rt::Instant;
use replication::cores::PartitionKey;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse};

use super::Failure;

/// To core 0: a replica wants its records of `__remote_log_metadata`.
pub(crate) struct SubscribeCatalog(pub(crate) PartitionKey, pub(crate) Subscription);

/// To a replica's core: its next records. The response is false if the subscription has ended.
pub(crate) struct UpdateCatalog(pub(crate) PartitionKey, pub(crate) CatalogUpdate);

/// Reads a partition of `__remote_log_metadata` that this broker leads.
pub(crate) struct ReadRemoteMetadata {
    pub(crate) key: PartitionKey,
    pub(crate) from: i64,
    /// Whether to wait some seconds for a record.
    pub(crate) waits: bool,
}

/// What a read of `__remote_log_metadata` found.
pub(crate) enum RemoteMetadata {
    /// Committed batches, of which the last may be cut short.
    Batches { bytes: Slice, high_watermark: i64 },
    /// The partition does not have the offset.
    OutOfRange { log_start: i64 },
}

pub(crate) type RemoteMetadataRead = Result<RemoteMetadata, Failure>;

/// Commits a batch to a partition of `__remote_log_metadata` that this broker leads, if its log ends at
/// `end`. The response is false if it does not.
pub(crate) struct AppendRemoteMetadata {
    pub(crate) key: PartitionKey,
    pub(crate) end: i64,
    pub(crate) batch: Vec<u8>,
}

/// Deletes the records before this offset from such a partition.
pub(crate) struct TrimRemoteMetadata(pub(crate) PartitionKey, pub(crate) i64);

/// To core 0: whether another cluster was restored from this one's objects.
pub(crate) struct CheckFence;

/// Until when this node may change the store, or why it may not.
pub(crate) type FenceChecked = Result<Instant, String>;

/// To core 0: starts or polls a job of `odradek tier`.
pub(crate) struct ManageTier(pub(crate) Box<ManageTierRequest>);

pub(crate) type TierManaged = Result<Box<ManageTierResponse>, Failure>;

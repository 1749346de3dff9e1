//! The calls of tiered storage.

use engine::buf::Slice;
use engine::partition::{CatalogUpdate, Subscription};
use replication::cores::PartitionKey;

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

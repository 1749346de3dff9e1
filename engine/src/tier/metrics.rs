//! The metrics of tiered storage.

use crate::metrics;

metrics! {
    /// Metrics of tiered storage on this core.
    TierMetrics {
        store_attempts: Counter "Attempts to read or write in the object store, including retries",
        store_errors: Counter "Attempts that failed because the object store was down, throttled or denied them",
        store_time: Histogram "Duration of such an attempt",
        store_failing: Gauge "Cores whose last request to the object store failed in spite of retries, or whose last write was denied",
        backup_failing: Gauge "1 if this broker writes the backup of the cluster's metadata, and keeps failing",
        uploaded_segments: Counter "Segments that were copied to the object store",
        uploaded_bytes: Counter "Bytes of records that were sent to the object store",
        deleted_segments: Counter "Remote segments that were deleted",
        failures: Counter "Uploads and deletions that failed repeatedly, and will be retried",
        joins: Counter "Replicas that began behind the remote segments instead of copying them",
        read_bytes: Counter "Bytes that readers got from remote segments",
        read_errors: Counter "Remote reads that failed because of the store, or a missing or damaged object",
        memory_bytes: Gauge "Memory reserved for uploads and remote reads, at most odradek.tier.memory.bytes for each core",
    }
}

//! The metrics of tiered storage.

use crate::metrics;

metrics! {
    /// Metrics of tiered storage on this core.
    TierMetrics {
        store_attempts: Counter "Attempts to read or write in the object store, including retries",
        store_errors: Counter "Attempts that failed because the object store was down, throttled or denied them",
        store_time: Histogram "Duration of such an attempt",
        store_failing: Gauge "Cores whose last request to the object store failed in spite of retries",
        memory_bytes: Gauge "Memory reserved for uploads and remote reads, at most odradek.tier.memory.bytes for each core",
    }
}

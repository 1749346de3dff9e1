//! The traffic counters of a partition.

use crate::meter::Counter;

/// Counted per partition, and summed by topic on demand. The counters start at zero when the
/// partition is opened.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Bytes of batches that a leader appended.
    pub bytes_in: Counter,
    /// The number of records in those batches.
    pub records_in: Counter,
    /// Bytes of batches read, by consumers or replicas.
    pub bytes_out: Counter,
    /// The part of `bytes_out` that was read up to the log end, as replicas do and consumers cannot.
    pub replica_bytes_out: Counter,
}

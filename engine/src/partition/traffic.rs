//! The traffic counters of a partition.

use std::cell::Cell;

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
    /// The totals when the partition moved to this core.
    inherited: Cell<[u64; 4]>,
}

impl Traffic {
    /// Bytes in, records in and bytes out since the partition was opened on this core or moved to it.
    #[must_use]
    pub fn on_this_core(&self) -> [u64; 3] {
        let (totals, inherited) = (self.totals(), self.inherited.get());
        std::array::from_fn(|at| totals[at] - inherited[at])
    }

    pub(super) fn totals(&self) -> [u64; 4] {
        [&self.bytes_in, &self.records_in, &self.bytes_out, &self.replica_bytes_out]
            .map(Counter::get)
    }

    /// Continues from the totals of another core.
    pub(super) fn inherit(&self, totals: [u64; 4]) {
        let [bytes_in, records_in, bytes_out, replica_bytes_out] = totals;
        self.bytes_in.add(bytes_in);
        self.records_in.add(records_in);
        self.bytes_out.add(bytes_out);
        self.replica_bytes_out.add(replica_bytes_out);
        self.inherited.set(totals);
    }
}

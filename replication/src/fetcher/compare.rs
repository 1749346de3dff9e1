//! Decides whether a replica's records are of its leader's history.
//!
//! The log was truncated where its leader epochs differ from the leader's. But two histories can use one epoch for
//! different records. They do not meet again after they have parted, so an equal last batch proves all before it.

use engine::batch::header::BatchHeader;
use engine::ids::Offset;

/// The end of the log that is compared.
#[derive(Clone, Copy, Debug)]
pub struct LocalLogEnd {
    /// The last batch; `None` if compaction has removed it.
    pub batch: Option<BatchHeader>,
    pub log_start: Offset,
    /// Where the last leader epoch begins.
    pub epoch_start: Offset,
    pub log_end: Offset,
    pub is_compacted: bool,
    /// Whether the replica is in the ELR, or has left it only by a crash. It then has all that the leader has
    /// committed, and the next election counts on that.
    pub is_eligible: bool,
}

/// The leader's response to a Fetch of the replica's last offset.
#[derive(Clone, Copy, Debug)]
pub enum LeaderContent {
    /// The first batch from that offset on.
    Batch(BatchHeader),
    /// The leader has no batch that it serves. Apache Kafka serves none above its high watermark.
    Nothing,
    /// The leader's log start offset is above that offset.
    Deleted,
    /// Only the object store has the batch.
    Remote,
}

/// What a replica does after a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The replica keeps its log, and fetches.
    Proven,
    /// The replica sets the records from this offset on aside, and compares again.
    SetAside(Offset),
    /// The replica compares again later.
    Undecided,
}

impl LocalLogEnd {
    /// Compares with a leader that has this high watermark.
    #[must_use]
    pub fn compare(&self, leader: LeaderContent, high_watermark: Offset) -> Comparison {
        let identity = |it: BatchHeader| (it.base_offset, it.leader_epoch, it.crc);
        let is_committed = self.log_end <= high_watermark;
        match leader {
            LeaderContent::Batch(it) if self.batch.map(identity) == Some(identity(it)) => {
                Comparison::Proven
            }
            // The first Fetch response deletes all these records.
            LeaderContent::Deleted => Comparison::Proven,
            LeaderContent::Batch(_) if self.is_eligible && !is_committed => {
                Comparison::SetAside(self.epoch_start)
            }
            _ if self.is_eligible => Comparison::Proven,
            LeaderContent::Nothing if !is_committed => Comparison::SetAside(high_watermark),
            // A quota of Kafka also empties a response. In a compacted log, the batch
            // may be gone for good, so waiting might never end.
            LeaderContent::Nothing if !self.is_compacted => Comparison::Undecided,
            LeaderContent::Batch(_) => Comparison::SetAside(self.start_of_other_history()),
            LeaderContent::Nothing | LeaderContent::Remote => Comparison::SetAside(self.log_start),
        }
    }

    /// Where to truncate if the last leader epoch is of another history. Each epoch has one writer, so all of it
    /// differs. In a compacted log, its records may also have removed earlier ones.
    #[must_use]
    pub fn start_of_other_history(&self) -> Offset {
        if self.is_compacted && !self.is_eligible { self.log_start } else { self.epoch_start }
    }
}

#[cfg(test)]
mod tests {
    use engine::ids::LeaderEpoch;
    use wire::record::control::KRaftVersionRecord;

    use super::Comparison::{Proven, SetAside, Undecided};
    use super::*;
    use crate::record::{self, BatchCoordinates, ControlRecord};

    fn batch(timestamp_ms: i64) -> BatchHeader {
        let place = BatchCoordinates { base: Offset(9), epoch: LeaderEpoch(2), timestamp_ms };
        let record = ControlRecord::KRaftVersion(KRaftVersionRecord { k_raft_version: 1 });
        let bytes = record::control_batch(place, &[record]).expect("a batch");
        BatchHeader::decode(&bytes).expect("a header")
    }

    #[test]
    fn only_an_equal_batch_or_the_elr_proves_records_that_stay() {
        let (same, other) = (LeaderContent::Batch(batch(1)), LeaderContent::Batch(batch(2)));
        let (all, epoch, tail) = (SetAside(Offset(2)), SetAside(Offset(5)), SetAside(Offset(7)));
        // The outcomes are for an ordinary log, a compacted one, and a compacted one in the ELR.
        for (leader, high_watermark, expected) in [
            (same, 7, [Proven; 3]),
            (other, 10, [epoch, all, Proven]),
            (other, 7, [epoch, all, epoch]),
            (LeaderContent::Nothing, 7, [tail, tail, Proven]),
            (LeaderContent::Nothing, 10, [Undecided, all, Proven]),
            (LeaderContent::Remote, 10, [all, all, Proven]),
            (LeaderContent::Deleted, 10, [Proven; 3]),
        ] {
            let found =
                [(false, false), (true, false), (true, true)].map(|(is_compacted, is_eligible)| {
                    let (log_start, epoch_start, log_end) = (Offset(2), Offset(5), Offset(10));
                    LocalLogEnd {
                        batch: Some(batch(1)),
                        log_start,
                        epoch_start,
                        log_end,
                        is_compacted,
                        is_eligible,
                    }
                    .compare(leader, Offset(high_watermark))
                });
            assert_eq!(found, expected, "{leader:?} with the high watermark {high_watermark}");
        }
    }
}

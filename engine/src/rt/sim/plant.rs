//! Bugs to plant, so that a simulation can show that it would find them.
//!
//! Those of the disk live in the simulated disk; those of the engine and the node are asked for by
//! [`crate::rt::Rt::planted`], which on a real node is constantly false.

use std::fmt;

/// A bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plant {
    /// A sync does nothing.
    SkippedSync,
    /// A sync answers before it is done.
    EarlySync,
    /// A sync of a directory does nothing.
    SkippedDirSync,
    /// Of two writes to a file the older one comes last.
    ReorderedWrites,
    /// A read returns what a block held before it was last written.
    StaleReads,
    /// The log takes what was appended for durable.
    AckBeforeSync,
    /// Recovery forgets what producers had sent.
    ForgottenProducers,
    /// Recovery does not cut off what it could not read, and appends behind it.
    LostTruncation,
    /// The high watermark follows the log's end.
    WatermarkFromEnd,
    /// The commit journal answers before it is synced.
    JournalNotSynced,
    /// An unfinished block is not copied to the chunk that rewrites it.
    TailNotCopied,
    /// A new leadership goes on under the epoch of the role before it.
    StaleEpoch,
    /// A reader's knowledge of the leader epoch is not compared.
    OldEpochsTaken,
    /// A group takes commits of whoever was its member once.
    StaleCommits,
    /// A group gives a partition to the next member before the former one has given it up.
    EarlyHandover,
    /// A group that is loaded has forgotten its generation.
    ForgottenGenerations,
    /// Of the markers that end a transaction one is not written.
    LostMarkers,
    /// A partition takes records of transactions that the coordinator was not asked about.
    UnguardedTransactions,
    /// A transaction is aborted without its producer being fenced, which then goes on with the rest.
    UnfencedProducers,
    /// A follower keeps what its leader does not have.
    SkippedTruncation,
    /// A leader takes a replica for in sync that lacks acknowledged records.
    EarlyIsr,
    /// A follower says that it has on disk what it has only read.
    UnsyncedFetch,
    /// A controller's vote is not written to disk.
    ForgottenVotes,
    /// The active controller takes what it sends to the others for what they have.
    MinorityMetadata,
    /// A new set of voters counts only once it is committed.
    LateVoters,
    /// A controller that loses the lead reports its waiting changes as done.
    UncommittedChanges,
    /// The address of a former leader of the quorum is preferred to the one in the set of voters.
    StaleAddresses,
    /// A new leader of the quorum reports the high watermark that it had as a follower.
    InheritedWatermark,
    /// A broker sets partitions aside before it knows which ones the metadata gives it.
    EarlyStrays,
    /// The controller does not fence a silent broker.
    EndlessSessions,
    /// Produce waits for its partitions in turn, each in the leader epoch that it has by then.
    LateEpoch,
    /// A broker claims a clean shutdown after a crash, and whatever recovery finds.
    CleanAfterLoss,
    /// A broker does not tell the controller of a replica that cannot serve.
    UnreportedFailure,
}

impl Plant {
    /// Bugs that only show in a cluster of several nodes.
    pub const OF_CLUSTERS: [Self; 14] = [
        Self::CleanAfterLoss,
        Self::SkippedTruncation,
        Self::EarlyIsr,
        Self::UnsyncedFetch,
        Self::ForgottenVotes,
        Self::MinorityMetadata,
        Self::LateVoters,
        Self::UncommittedChanges,
        Self::StaleAddresses,
        Self::InheritedWatermark,
        Self::EarlyStrays,
        Self::EndlessSessions,
        Self::LateEpoch,
        Self::UnreportedFailure,
    ];

    /// Every one that shows on a single node.
    pub const ALL: [Self; 19] = [
        Self::SkippedSync,
        Self::EarlySync,
        Self::SkippedDirSync,
        Self::ReorderedWrites,
        Self::StaleReads,
        Self::JournalNotSynced,
        Self::AckBeforeSync,
        Self::ForgottenProducers,
        Self::LostTruncation,
        Self::WatermarkFromEnd,
        Self::TailNotCopied,
        Self::StaleEpoch,
        Self::OldEpochsTaken,
        Self::StaleCommits,
        Self::EarlyHandover,
        Self::ForgottenGenerations,
        Self::LostMarkers,
        Self::UnguardedTransactions,
        Self::UnfencedProducers,
    ];
}

impl fmt::Display for Plant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SkippedSync => "skipped-sync",
            Self::EarlySync => "early-sync",
            Self::SkippedDirSync => "skipped-dir-sync",
            Self::ReorderedWrites => "reordered-writes",
            Self::StaleReads => "stale-reads",
            Self::AckBeforeSync => "ack-before-sync",
            Self::ForgottenProducers => "forgotten-producers",
            Self::LostTruncation => "lost-truncation",
            Self::WatermarkFromEnd => "watermark-from-end",
            Self::JournalNotSynced => "journal-not-synced",
            Self::TailNotCopied => "tail-not-copied",
            Self::StaleEpoch => "stale-epoch",
            Self::OldEpochsTaken => "old-epochs-taken",
            Self::StaleCommits => "stale-commits",
            Self::EarlyHandover => "early-handover",
            Self::ForgottenGenerations => "forgotten-generations",
            Self::LostMarkers => "lost-markers",
            Self::UnguardedTransactions => "unguarded-transactions",
            Self::UnfencedProducers => "unfenced-producers",
            Self::SkippedTruncation => "skipped-truncation",
            Self::EarlyIsr => "early-isr",
            Self::UnsyncedFetch => "unsynced-fetch",
            Self::ForgottenVotes => "forgotten-votes",
            Self::MinorityMetadata => "minority-metadata",
            Self::LateVoters => "late-voters",
            Self::UncommittedChanges => "uncommitted-changes",
            Self::StaleAddresses => "stale-addresses",
            Self::InheritedWatermark => "inherited-watermark",
            Self::EarlyStrays => "early-strays",
            Self::EndlessSessions => "endless-sessions",
            Self::LateEpoch => "late-epoch",
            Self::CleanAfterLoss => "clean-after-loss",
            Self::UnreportedFailure => "unreported-failure",
        })
    }
}

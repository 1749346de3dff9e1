//! ManageTier, v0, Odradek's own: a broker checks the object store, writes a backup, or restores a
//! cluster from it. It also lists, undeletes and purges deleted topics, which needs no store.
//!
//! The work may take minutes, so it is a job. The client repeats its request until the job is done.

use crate::primitives::Uuid;
use crate::schema::wire;

/// What a job does.
pub mod action {
    /// Reports the newest backup, and whether a restore keeps the cluster from changing the store.
    pub const DESCRIBE: i8 = 0;
    /// Compares the store with the metadata topic.
    pub const CHECK: i8 = 1;
    /// Writes a backup now.
    pub const BACKUP: i8 = 2;
    /// Creates the topics of a lost cluster in this cluster.
    pub const RESTORE: i8 = 3;
    /// Lets a restored cluster upload and delete.
    pub const CONFIRM: i8 = 4;
    /// Lets the original cluster go on after a restore that was not confirmed.
    pub const RESUME: i8 = 5;
    /// Deletes the replicas and the remote segments of a topic that no longer exists.
    pub const PURGE: i8 = 6;
    /// Writes the records that the metadata topic has lost again, from the segments' manifests.
    pub const REBUILD: i8 = 7;
    /// Brings a deleted topic back, with a new id.
    pub const UNDELETE: i8 = 8;
    /// Lists the deleted topics that can come back.
    pub const LIST_DELETED: i8 = 9;
    /// Lists the replicas of deleted topics on this broker. Other brokers send it.
    pub const LIST_KEPT: i8 = 10;
    /// Has the leader of an undeleted partition abort the transactions that were open at the deletion, and report where
    /// the old records end. The broker that runs the undelete sends it.
    pub const SETTLE_UNDELETED: i8 = 11;
    /// Has the leader of a partition of `__consumer_offsets` name the groups that have running consumers of a topic,
    /// with a finding for each. Without a topic it names all share groups, and the findings' kinds are their states.
    /// The broker that runs an undelete sends it.
    pub const LIST_READERS: i8 = 12;
    /// Has the leader of a partition of `__consumer_offsets` move its groups' offsets to an undeleted topic.
    pub const SETTLE_OFFSETS: i8 = 13;

    /// Whether one broker asks another for this, as a part of its own job.
    #[must_use]
    pub fn is_part(action: i8) -> bool {
        matches!(action, LIST_KEPT | SETTLE_UNDELETED | LIST_READERS | SETTLE_OFFSETS)
    }
}

wire! {
    /// Starts a job, or polls it.
    request ManageTierRequest 21003, 0..=0, flexible 0 {
        /// Random. A request with the id of the broker's latest job only polls that job.
        job_id: Uuid,
        /// One of [`action`].
        action: i8,
        /// Check: deletes the objects of this cluster's topics that no record names.
        deletes_unknown: bool,
        /// Restore: the lost cluster's id or folder; empty if the store has only one.
        /// Undelete: the topic's id; empty if only one deleted topic had its name.
        /// List of kept replicas: the id of the only topic to list, with its offsets. Settling: the new topic's id.
        source: String,
        /// Restore, undelete, purge and rebuild: changes nothing. List of deleted topics: gives only the count `grace_ms`.
        is_dry_run: bool,
        /// Restore: leaves the store as it is, so the original cluster may be running.
        is_drill: bool,
        /// Restore: also the topics that have segments but are in no backup.
        with_unlisted: bool,
        /// Restore and undelete: also the segments before a missing one.
        keeps_gaps: bool,
        /// Restore: gives the tiered topics unlimited retention. Undelete: gives it to the topic.
        keeps_everything: bool,
        /// Restore and undelete: the replication factor of all topics; -1 for the one that each had.
        replication_factor: i16 = -1,
        /// Purge: the topic's name or id. Undelete and list of readers: its name.
        topic: Option<String> [0.., tag 0] = None,
        /// Undelete: the name of the new topic, if it is not the old one.
        new_name: Option<String> [0.., tag 1] = None,
        /// Undelete: brings back only the remote segments, although the brokers should have the replicas too.
        is_from_store: bool [0.., tag 10],
        /// Settling: the partition, and its last leader epoch before the deletion.
        /// List of readers, and settling of offsets: the partition of `__consumer_offsets`.
        partition: i32 [0.., tag 11],
        leader_epoch: i32 [0.., tag 12],
    }

    /// The job's report so far.
    response ManageTierResponse 21003, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String> [ignorable],
        is_done: bool,
        /// What the job is doing, or in the end what it has done.
        summary: String,
        /// The remaining fields are empty until the job is done.
        counts: Vec<TierCount>,
        topics: Vec<TierTopic>,
        /// At most a thousand of each kind.
        findings: Vec<TierFinding>,
        /// The oldest deletion first.
        deleted: Vec<DeletedTopic> [0.., tag 10],
        kept: Vec<KeptReplica> [0.., tag 11],
        /// With `kept`: the end of the metadata that the broker's disks agree with.
        metadata_end: i64 [0.., tag 12],
        /// With `kept`: a log directory is offline, and may have more.
        has_offline_dir: bool [0.., tag 13],
    }

    /// A deleted topic that the disks or the store still have.
    struct DeletedTopic {
        name: String,
        topic_id: Uuid,
        /// 0 if only the store has the topic.
        partitions: i32,
        /// −1 if no deletion is recorded.
        deleted_ms: i64,
        /// When it goes; −1 while it waits for an operator.
        due_ms: i64,
        /// The size of all replicas on the brokers that have responded.
        local_bytes: i64,
        remote_bytes: i64,
        /// Why it cannot come back whole at present; empty if it can.
        obstacle: String,
    }

    /// A replica of a deleted topic.
    struct KeptReplica {
        topic_id: Uuid,
        partition: i32,
        bytes: i64,
        /// The offsets are 0 unless the request names the topic.
        log_start: i64,
        /// The base offset of the first segment on the disk.
        local_start: i64,
        /// The records below this offset were committed and synced.
        committed_end: i64,
        /// It had failed or was offline at the deletion, so it may lack any of its records.
        is_incomplete: bool [0.., tag 0],
    }

    /// A figure of the report. Each kind of finding has one too.
    struct TierCount {
        name: String,
        value: i64,
    }

    /// A topic that is restored.
    struct TierTopic {
        name: String,
        partitions: i32,
        replication_factor: i16,
        segments: i64,
        bytes: i64,
        /// The number of offsets in the topic's logs.
        offsets: i64,
    }

    /// Something that the operator should know.
    struct TierFinding {
        /// A fixed name, such as `missing_object`.
        kind: String,
        /// Whether the finding makes the command fail.
        is_problem: bool,
        message: String,
    }
}

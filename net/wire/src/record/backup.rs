//! The backup that a cluster writes to its object store: what a restore needs besides the segments.
//! The format is Odradek's own.

use crate::primitives::Uuid;
use crate::schema::wire;

/// How far a restore is, or the undelete of one topic.
pub mod phase {
    /// Topics and settings may be added.
    pub const RUNNING: i8 = 0;
    /// Everything is restored.
    pub const DONE: i8 = 1;
    /// The operator has given this cluster the store.
    pub const CONFIRMED: i8 = 2;
    /// The segments of a deleted topic and their copies are kept.
    pub const UNDELETE_BEGUN: i8 = 3;
    /// The new topic exists.
    pub const UNDELETE_CREATED: i8 = 4;
    /// The undelete is finished or abandoned.
    pub const UNDELETE_ENDED: i8 = 5;
    /// The deleted topic can no longer come back, and the brokers remove its replicas.
    pub const PURGED: i8 = 6;
}

wire! {
    /// A cluster's topics, settings and groups.
    record Backup 0, 0..=0, flexible 0 {
        next_producer_id: i64,
        settings: Vec<RestoredSetting>,
        topics: Vec<BackupTopic>,
        groups: Vec<BackupGroup>,
        /// The tiered topics that are gone but may still be undeleted, as their last backup had them.
        deleted_topics: Vec<BackupTopic> [0.., tag 0],
    }

    /// A record of the metadata log.
    struct RestoredSetting {
        record: Vec<u8>,
    }

    /// A topic with its old id.
    struct RestoredTopic {
        name: String,
        topic_id: Uuid,
        replication_factor: i16,
        configs: Vec<RestoredConfig>,
        /// All partitions, in order.
        partitions: Vec<RestoredPartition>,
        /// As in [`BackupTopic`].
        was_mirrored: bool [0.., tag 0],
        /// For a topic that inherits its replicas: the partitions that come back without all their records.
        lost: Vec<LostPartition> [0.., tag 1],
    }

    /// A partition of a deleted topic that no broker has kept completely.
    struct LostPartition {
        index: i32,
        /// The brokers that have a part of it.
        holders: Vec<i32>,
        /// An offset that what is left of it is known to reach.
        known_end: i64,
        /// As in [`RestoredPartition`].
        start: String,
    }

    /// A config override of a topic.
    struct RestoredConfig {
        name: String,
        value: String,
    }

    /// How a partition begins.
    struct RestoredPartition {
        leader_epoch: i32,
        /// The log before its first local record, as text; empty for a log that begins at offset 0.
        start: String,
    }

    /// A topic that is not internal.
    struct BackupTopic {
        name: String,
        topic_id: Uuid,
        replication_factor: i16,
        configs: Vec<RestoredConfig>,
        /// The retention in effect, which may come from a broker's file; -1 for none.
        retention_ms: i64 = -1,
        retention_bytes: i64 = -1,
        /// All partitions, in order.
        partitions: Vec<BackupPartition>,
        /// The records of each partition, if `odradek.tier.backup.topics` names the topic.
        logs: Vec<BackupLog> [0.., tag 0],
        /// Why `logs` is empty or older than the backup, although that key names the topic.
        unsaved: Option<String> [0.., tag 1] = None,
        /// The time of the backup that such older `logs` come from.
        logs_ms: i64 [0.., tag 2] = -1,
        /// The topic is or was mirrored, so its offsets may have gaps.
        was_mirrored: bool [0.., tag 3],
    }

    /// The committed records of a partition of a compacted topic.
    struct BackupLog {
        /// Uncompressed record batches without a producer, with offsets from 0 on.
        batches: Vec<u8>,
        /// The offset that each record had.
        offsets: Vec<i64>,
        /// The number of later offsets, which an open transaction hid.
        unstable: i64,
    }

    /// A partition.
    struct BackupPartition {
        leader_epoch: i32,
        /// 0 unless the topic is tiered.
        log_start_offset: i64,
        /// The offset after the last uploaded record; −1 if there is none, or in an older backup.
        uploaded_end: i64 [0.., tag 0] = -1,
        /// −1 unless the topic is tiered, and in an older backup.
        high_watermark: i64 [0.., tag 1] = -1,
        /// Some of the remote segments, with the first and the last, if the topic has a retention.
        samples: Vec<BackupSample> [0.., tag 2],
    }

    /// What decides when a remote segment expires.
    struct BackupSample {
        base_offset: i64,
        max_timestamp_ms: i64,
        /// The size of the log after the segment. The part that is not uploaded is estimated.
        bytes_after: i64,
    }

    /// A group that has offsets.
    struct BackupGroup {
        group_id: String,
        is_share_group: bool,
        /// Sorted by topic.
        offsets: Vec<BackupOffset>,
    }

    /// A committed offset, or a share group's start offset.
    struct BackupOffset {
        topic_id: Uuid,
        partition: i32,
        offset: i64,
        metadata: String,
    }
}

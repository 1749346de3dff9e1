//! The backup that a cluster writes to its object store: what a restore needs besides the segments.
//! The format is Odradek's own.

use crate::primitives::Uuid;
use crate::schema::wire;

/// How far a restore is.
pub mod phase {
    /// Topics and settings may be added.
    pub const RUNNING: i8 = 0;
    /// Everything is restored.
    pub const DONE: i8 = 1;
    /// The operator has given this cluster the store.
    pub const CONFIRMED: i8 = 2;
}

wire! {
    /// A cluster's topics, settings and groups.
    record Backup 0, 0..=0, flexible 0 {
        next_producer_id: i64,
        settings: Vec<RestoredSetting>,
        topics: Vec<BackupTopic>,
        groups: Vec<BackupGroup>,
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

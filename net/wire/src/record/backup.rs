//! The backup that a cluster writes to its object store: what a restore needs besides the segments.
//! The format is Odradek's own.

use crate::msg::restore_metadata::{RestoredConfig, RestoredSetting};
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// A cluster's topics, settings and groups.
    record Backup 0, 0..=0, flexible 0 {
        next_producer_id: i64,
        settings: Vec<RestoredSetting>,
        topics: Vec<BackupTopic>,
        groups: Vec<BackupGroup>,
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

//! RestoreMetadata, v0, Odradek's own: the broker that restores a cluster gives the active controller
//! the lost cluster's topics and settings.

use crate::primitives::Uuid;
use crate::schema::wire;

/// The capability that announces this API.
pub const CAPABILITY: &str = "restore";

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
    /// One step of a restore. Repeating it changes nothing.
    request RestoreMetadataRequest 21004, 0..=0, flexible 0 {
        /// The lost cluster's folder in the store.
        source: String,
        is_drill: bool,
        with_unlisted: bool,
        /// One of [`phase`]: the state after this step.
        phase: i8,
        validate_only: bool,
        /// No lower id is given to a producer from now on.
        next_producer_id: i64,
        /// Metadata records of configs, ACLs, quotas and SCRAM credentials.
        settings: Vec<RestoredSetting>,
        topics: Vec<RestoredTopic>,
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

    /// The result.
    response RestoreMetadataResponse 21004, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String> [ignorable],
        /// For each setting that was left out, the reason.
        rejections: Vec<String>,
    }
}

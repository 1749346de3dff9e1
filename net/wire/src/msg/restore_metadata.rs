//! RestoreMetadata, v0, Odradek's own: the broker that restores a cluster gives the active controller
//! the lost cluster's topics and settings.

use crate::record::backup::{RestoredSetting, RestoredTopic};
use crate::schema::wire;

wire! {
    /// One step of a restore. Repeating it changes nothing.
    request RestoreMetadataRequest 21004, 0..=0, flexible 0 {
        /// The lost cluster's folder in the store, or the id of the topic that is undeleted.
        source: String,
        is_drill: bool,
        with_unlisted: bool,
        /// One of [`phase`](crate::record::backup::phase): the state after this step.
        phase: i8,
        validate_only: bool,
        /// No lower id is given to a producer from now on.
        next_producer_id: i64,
        /// Metadata records of configs, ACLs, quotas and SCRAM credentials.
        settings: Vec<RestoredSetting>,
        topics: Vec<RestoredTopic>,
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

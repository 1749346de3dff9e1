//! ReportMirror, v0, Odradek's own: a broker reports to the active controller what it has seen in a mirror's
//! source, and what its partitions have done. Brokers repeat a report until the metadata shows its effect.

pub use crate::mirror::{FailedTopic, PartitionReport, SkippedProducerIds, SourceAcl, SourceTopic, event, schemas_step};
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// Repeating a report changes nothing.
    request ReportMirrorRequest 21008, 0..=0, flexible 0 {
        broker_id: i32,
        broker_epoch: i64,
        mirror: String,
        /// The mirror's id, because a name can be used again.
        mirror_id: Uuid,
        /// The source's cluster id, if the sender has reached the source. The first one is recorded.
        source_cluster_id: Option<String> = None,
        /// The source's topics that are missing here, have grown, or have other configs.
        topics: Vec<SourceTopic>,
        /// The mirrored topics that the source has deleted, or deleted and created again.
        failed_topics: Vec<FailedTopic>,
        /// All ACLs of the source that the mirror copies; null if they are not known or have not changed.
        acls: Option<Vec<SourceAcl>> = None,
        partitions: Vec<PartitionReport>,
        /// This cluster's own `_schemas`, if it had no record and is in the way of the source's.
        empty_schemas: Uuid [0.., tag 0],
        /// One of [`schemas_step`].
        schemas_step: i8 [0.., tag 1],
        /// The producer ids that the source has skipped; null if they have not changed. An empty range means that
        /// they are no longer known.
        skipped_producer_ids: Option<SkippedProducerIds> [0.., tag 2] = None,
    }

    /// The result.
    response ReportMirrorResponse 21008, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String> [ignorable],
        /// The entries of `topics` that had no effect. They hold up no other topic.
        rejected_topics: Vec<RejectedTopic>,
    }

    /// A topic of the source that is not copied.
    struct RejectedTopic {
        /// Empty if ACLs are not copied.
        name: String,
        error_code: i16,
        error_message: String,
    }
}

//! The parts of the mirrors' requests that the controller's state machine and the facts share.

use crate::primitives::Uuid;
use crate::schema::wire;

/// What an operator does to a mirror.
pub mod action {
    /// Creates the mirror with `settings`.
    pub const CREATE: i8 = 0;
    /// Changes `settings`.
    pub const CONFIGURE: i8 = 1;
    /// Makes stopped topics read-only again. They are compared with the source, and then copied.
    pub const START: i8 = 2;
    /// Ends the fetching. The topics stay read-only.
    pub const PAUSE: i8 = 3;
    /// Undoes a pause.
    pub const RESUME: i8 = 4;
    /// Fails over: the topics accept writes once their open transactions are aborted.
    pub const STOP: i8 = 5;
    /// Records `cuts`, and compares failed topics with the source again.
    pub const RECOVER: i8 = 6;
    /// Deletes a stopped mirror. Its topics stay.
    pub const DELETE: i8 = 7;
    /// Makes the existing topics in `adopted` part of the mirror, in the state `FROZEN`. `START` then begins
    /// to copy into them, and `STOP` makes them writable again. A stopped mirror becomes paused.
    pub const ADOPT: i8 = 8;

    /// The action as a verb.
    #[must_use]
    pub fn name(action: i8) -> &'static str {
        let names = [
            "create",
            "configure",
            "start",
            "pause",
            "resume",
            "stop",
            "recover",
            "delete",
            "adopt",
        ];
        usize::try_from(action).ok().and_then(|at| names.get(at).copied()).unwrap_or("unknown")
    }
}

/// The values of [`PartitionReport::event`].
pub mod event {
    /// In `LOG_ALIGNMENT`: the log is a prefix of the source's, and all in-sync replicas have applied the cut.
    pub const ALIGNED: i8 = 0;
    /// In `STOPPING`: no copied transaction is open, and all records of the log are committed.
    pub const STOPPED: i8 = 1;
    /// The partition cannot be copied any more, for the reason in `failure`.
    pub const FAILED: i8 = 2;
    /// The source's leader epoch, `source_epoch`, is too near to ours.
    pub const NEEDS_EPOCH: i8 = 3;
}

/// The steps by which this cluster's empty `_schemas` makes way for the source's.
pub mod schemas_step {
    /// Makes the topic read-only, so that it can be checked again.
    pub const FREEZE: i8 = 0;
    /// The frozen topic is still empty.
    pub const DELETE: i8 = 1;
    /// The frozen topic stays, and accepts writes again.
    pub const RELEASE: i8 = 2;
}

wire! {
    /// A setting of a mirror, or a config of a topic.
    struct MirrorSetting {
        key: String,
        /// Null restores the default.
        value: Option<String>,
    }

    /// An existing topic, and its counterpart in the source.
    struct AdoptedTopic {
        topic_id: Uuid,
        source_topic_id: Uuid,
        /// The caller has seen in the source's facts that the source's topic was mirrored from this one. The
        /// controller demands that unless the ids are equal, or this topic was mirrored from the source's.
        source_is_copy: bool,
    }

    /// The offset from which all replicas of a partition set their records aside.
    struct RequestedCut {
        topic_id: Uuid,
        partition: i32,
        offset: i64,
        /// The partition's leader epoch in the preview. The cut is rejected if the partition has accepted writes since.
        leader_epoch: i32,
    }

    /// A topic as the source describes it.
    struct SourceTopic {
        name: String,
        /// Zero if the source has no topic ids.
        source_topic_id: Uuid,
        /// The leader epoch of each partition.
        leader_epochs: Vec<i32>,
        /// All configs to copy.
        configs: Vec<MirrorSetting>,
    }

    /// The producer ids that a cluster skipped when its first mirror was created, and therefore never issues.
    struct SkippedProducerIds {
        start: i64,
        /// Exclusive.
        end: i64,
        /// The id of the only cluster that this one has ever copied. Any producer id in the range that appears in this
        /// cluster's logs comes from there.
        peer: String,
    }

    /// A topic of this cluster that cannot be copied any more.
    struct FailedTopic {
        topic_id: Uuid,
        /// The code of a `replication::mirror::MirrorFailure`.
        failure: i8,
    }

    /// An ACL, with Kafka's codes.
    struct SourceAcl {
        resource_type: i8,
        resource_name: String,
        pattern_type: i8,
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }

    /// What a partition's leader reports. A report from another leader epoch than the current one is ignored.
    struct PartitionReport {
        topic_id: Uuid,
        partition: i32,
        leader_epoch: i32,
        /// One of [`event`].
        event: i8,
        /// The code of a `replication::mirror::MirrorFailure`.
        failure: i8,
        source_epoch: i32 = -1,
    }
}

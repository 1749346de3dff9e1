//! BrokerHeartbeat (63), v0–2: a registered broker says that it lives (KIP-631).
//!
//! v1 failed log directories (KIP-858) · v2 cordoned log directories (KIP-1066)

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// How the broker is.
    request BrokerHeartbeatRequest<'a> 63, 0..=2, flexible 0 {
        broker_id: i32,
        /// From the registration.
        broker_epoch: i64 = -1,
        /// Last offset of the metadata that the broker has applied.
        current_metadata_offset: i64,
        /// Whether the broker wants to be fenced or to stay so.
        want_fence: bool,
        /// Whether the broker wants to stop.
        want_shut_down: bool,
        /// Directories that failed.
        offline_log_dirs: List<'a, Uuid> [1.., tag 0],
        /// Directories that take no new replicas; null for no news.
        cordoned_log_dirs: Option<List<'a, Uuid>> [2.., tag 1] = None,
        /// Odradek's own, which Kafka skips: the broker's logs of partitions without a leader. Null from a
        /// broker that never reports them.
        log_ends: Option<List<'a, LogEnd>> [0.., tag 1000, ignorable] = None,
    }

    /// Where one log ends.
    struct LogEnd {
        topic_id: Uuid,
        partition_index: i32,
        /// The epoch in which the partition has no leader.
        leader_epoch: i32,
        /// Epoch of the last record; −1 if there is none.
        last_epoch: i32,
        /// −1 if the log is missing.
        end_offset: i64,
        /// 0 whole, 1 crashed, 2 cut by recovery, 3 an old copy, 4 lost records.
        integrity: i8,
    }

    /// What the controller thinks of it.
    response BrokerHeartbeatResponse 63, 0..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        /// Whether the broker has applied its own registration.
        is_caught_up: bool,
        is_fenced: bool = true,
        /// Whether it may stop now.
        should_shut_down: bool,
    }
}

//! BrokerHeartbeat (63), v0–2: a registered broker reports that it is alive (KIP-631).
//!
//! v1 failed log directories (KIP-858) · v2 cordoned log directories (KIP-1066)

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The broker's current state.
    request BrokerHeartbeatRequest<'a> 63, 0..=2, flexible 0 {
        broker_id: i32,
        /// The broker epoch from the broker's registration.
        broker_epoch: i64 = -1,
        /// Last offset of the metadata that the broker has applied.
        current_metadata_offset: i64,
        /// Whether the broker wants to be fenced or to stay so.
        want_fence: bool,
        /// Whether the broker asks for a controlled shutdown.
        want_shut_down: bool,
        /// The log directories that have failed.
        offline_log_dirs: List<'a, Uuid> [1.., tag 0],
        /// The log directories that accept no new replicas; null if there is no update.
        cordoned_log_dirs: Option<List<'a, Uuid>> [2.., tag 1] = None,
        /// An Odradek extension, which Kafka ignores: the broker's log ends for partitions without
        /// a leader. Null if the broker never reports them.
        log_ends: Option<List<'a, LogEnd>> [0.., tag 1000, ignorable] = None,
        /// An Odradek extension: which other brokers this one reaches. Null if it does not probe them.
        probed: Option<List<'a, ProbedBroker>> [0.., tag 1001, ignorable] = None,
    }

    /// The result of probing one registration at its advertised address.
    struct ProbedBroker {
        broker_id: i32,
        broker_epoch: i64,
        /// 0 not reached yet or not by the last probe, 1 reached, 2 unreachable for some time.
        reach: i8,
    }

    /// The end of one replica's log.
    struct LogEnd {
        topic_id: Uuid,
        partition_index: i32,
        /// The leader epoch in which the partition has no leader.
        leader_epoch: i32,
        /// The leader epoch of the last record; −1 if there is none.
        last_epoch: i32,
        /// −1 if the log is missing.
        end_offset: i64,
        /// The log's state: 0 intact, 1 crashed, 2 truncated by recovery, 3 an old copy, 4 lost
        /// records.
        integrity: i8,
        /// Whether the replica has not finished copying a compacted log, and may therefore lack some keys.
        is_unfinished_copy: bool [0.., tag 1000, ignorable],
    }

    /// The state that the controller assigns to the broker.
    response BrokerHeartbeatResponse 63, 0..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        /// Whether the broker has applied its own registration.
        is_caught_up: bool,
        is_fenced: bool = true,
        /// Whether the broker may shut down now.
        should_shut_down: bool,
        /// An Odradek extension: the live brokers that do not report that they reach this one. Null if the
        /// controller keeps no such reports, or the request had none.
        unreached_by: Option<Vec<i32>> [0.., tag 1000, ignorable] = None,
        /// An Odradek extension: the broker is unreachable for all of several brokers that probe it.
        is_unreachable: bool [0.., tag 1001, ignorable],
    }
}

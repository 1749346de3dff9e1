//! DescribeLogDirs (35), v1–5: the replicas in a broker's log directories, and the free space.
//!
//! v2 flexible · v3 top-level error code · v4 total and usable bytes (KIP-827) · v5 cordoned dirs
//! (KIP-1066)

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The partitions to describe.
    request DescribeLogDirsRequest<'a> 35, 1..=5, flexible 2 {
        /// Null for all.
        topics: Option<List<'a, DescribableLogDirTopic<'a>>>,
        /// An Odradek extension: also describe scrubs and damage.
        with_damage: bool [2.., tag 1000],
    }

    /// Partitions of a topic.
    struct DescribableLogDirTopic<'a> {
        topic: &'a str,
        partitions: List<'a, i32>,
    }

    /// The directories.
    response DescribeLogDirsResponse<'a> 35, 1..=5, flexible 2 {
        throttle_time_ms: i32,
        error_code: i16 [3.., ignorable],
        results: List<'a, DescribeLogDirsResult<'a>>,
        /// An Odradek extension: confirms that the broker supports `with_damage`.
        has_damage_reports: bool [2.., tag 1000],
        /// An Odradek extension: the replicas that have a scrub, a repair or damage to report.
        damage_reports: List<'a, DamageReport<'a>> [2.., tag 1001],
    }

    /// Scrubs and damage of one replica.
    struct DamageReport<'a> {
        topic: &'a str,
        partition_index: i32,
        /// A scrub or a repair has yet to finish its first attempt.
        is_busy: bool,
        /// The number of segments and files repaired since the broker started.
        repairs: i32,
        /// The first offsets of the damaged ranges, each followed by the offset after the range.
        damaged_offsets: List<'a, i64>,
        /// Why the last attempt at a scrub or a repair failed.
        error_message: Option<&'a str>,
    }

    /// One directory.
    struct DescribeLogDirsResult<'a> {
        error_code: i16,
        /// Absolute path.
        log_dir: &'a str,
        topics: List<'a, DescribeLogDirsTopic<'a>>,
        /// The size of the directory's volume; −1 for unknown.
        total_bytes: i64 [4.., ignorable] = -1,
        /// The free space on the directory's volume; −1 for unknown.
        usable_bytes: i64 [4.., ignorable] = -1,
        is_cordoned: bool [5.., ignorable],
    }

    /// One topic's replicas in the directory.
    struct DescribeLogDirsTopic<'a> {
        name: &'a str,
        partitions: List<'a, DescribeLogDirsPartition>,
    }

    /// One replica in the directory.
    struct DescribeLogDirsPartition {
        partition_index: i32,
        /// The size of the replica's log segments, in bytes.
        partition_size: i64,
        /// How far the log end offset is behind the high watermark or, for a future replica, behind
        /// the current replica.
        offset_lag: i64,
        /// Whether this is a future replica, which is being copied from another directory.
        is_future_key: bool,
    }
}

//! DescribeLogDirs (35), v1–5: the replicas in a broker's log directories, and the free space.
//!
//! v2 flexible · v3 top-level error code · v4 total and usable bytes (KIP-827) · v5 cordoned dirs
//! (KIP-1066)

use crate::list::List;
use crate::schema::wire;

wire! {
    /// Which partitions.
    request DescribeLogDirsRequest<'a> 35, 1..=5, flexible 2 {
        /// Null for all.
        topics: Option<List<'a, DescribableLogDirTopic<'a>>>,
        /// Odradek's own: also describe scrubs and damage.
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
        /// Odradek's own: the broker has understood `with_damage`.
        has_damage_reports: bool [2.., tag 1000],
        /// Odradek's own: the replicas of which there is something to say.
        damage_reports: List<'a, DamageReport<'a>> [2.., tag 1001],
    }

    /// Scrubs and damage of one replica.
    struct DamageReport<'a> {
        topic: &'a str,
        partition_index: i32,
        /// A scrub or a repair has yet to finish its first attempt.
        is_busy: bool,
        /// Segments and files that were repaired since the broker started.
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
        /// Of the volume; −1 for unknown.
        total_bytes: i64 [4.., ignorable] = -1,
        /// Of the volume; −1 for unknown.
        usable_bytes: i64 [4.., ignorable] = -1,
        is_cordoned: bool [5.., ignorable],
    }

    /// What it holds of a topic.
    struct DescribeLogDirsTopic<'a> {
        name: &'a str,
        partitions: List<'a, DescribeLogDirsPartition>,
    }

    /// A replica in it.
    struct DescribeLogDirsPartition {
        partition_index: i32,
        /// Bytes of its log segments.
        partition_size: i64,
        /// Log end behind the high watermark, or of a future replica behind the current one.
        offset_lag: i64,
        /// A replica on its way from another directory.
        is_future_key: bool,
    }
}

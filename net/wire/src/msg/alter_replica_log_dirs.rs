//! AlterReplicaLogDirs (34), v1–2: move replicas of a broker between its log directories (KIP-113).
//!
//! v2 flexible

use crate::list::List;
use crate::schema::wire;

wire! {
    /// Directories, with the partitions to move there.
    request AlterReplicaLogDirsRequest<'a> 34, 1..=2, flexible 2 {
        dirs: List<'a, AlterReplicaLogDir<'a>>,
        /// An Odradek extension: replicas to scrub. DescribeLogDirs reports when that is done.
        scrub: List<'a, AlterReplicaLogDirTopic<'a>> [2.., tag 1000],
        /// An Odradek extension: replicas that should discard damaged records which no other
        /// replica can supply.
        discard_damaged: List<'a, AlterReplicaLogDirTopic<'a>> [2.., tag 1001],
    }

    /// One target directory.
    struct AlterReplicaLogDir<'a> {
        /// Absolute path.
        path: &'a str,
        topics: List<'a, AlterReplicaLogDirTopic<'a>>,
    }

    /// Partitions of a topic.
    struct AlterReplicaLogDirTopic<'a> {
        name: &'a str,
        partitions: List<'a, i32>,
    }

    /// The result for each partition.
    response AlterReplicaLogDirsResponse<'a> 34, 1..=2, flexible 2 {
        throttle_time_ms: i32,
        results: List<'a, AlterReplicaLogDirTopicResult<'a>>,
    }

    /// One topic's part of the response.
    struct AlterReplicaLogDirTopicResult<'a> {
        topic_name: &'a str,
        partitions: List<'a, AlterReplicaLogDirPartitionResult>,
    }

    /// One partition's part of the response.
    struct AlterReplicaLogDirPartitionResult {
        partition_index: i32,
        error_code: i16,
    }
}

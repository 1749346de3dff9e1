//! AssignReplicasToDirs (73), v0: a broker tells the controller in which log directories its replicas are (KIP-858).

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The broker's replicas, by log directory.
    request AssignReplicasToDirsRequest<'a> 73, 0..=0, flexible 0 {
        broker_id: i32,
        /// The broker epoch from the broker's registration.
        broker_epoch: i64 = -1,
        directories: List<'a, DirectoryData<'a>>,
    }

    /// One log directory.
    struct DirectoryData<'a> {
        id: Uuid,
        topics: List<'a, TopicData<'a>>,
    }

    /// One topic's part of the request.
    struct TopicData<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData>,
    }

    /// One partition's part of the request.
    struct PartitionData {
        partition_index: i32,
    }

    /// The result for each replica.
    response AssignReplicasToDirsResponse<'a> 73, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        directories: List<'a, DirectoryResult<'a>>,
    }

    /// One log directory.
    struct DirectoryResult<'a> {
        id: Uuid,
        topics: List<'a, TopicResult<'a>>,
    }

    /// One topic's part of the response.
    struct TopicResult<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionResult>,
    }

    /// One partition's part of the response.
    struct PartitionResult {
        partition_index: i32,
        error_code: i16,
    }
}

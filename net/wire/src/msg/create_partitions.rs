//! CreatePartitions (37), v0–3: add partitions to topics.
//!
//! v2 flexible · v3 THROTTLING_QUOTA_EXCEEDED (KIP-599)
//!
//! v1 changes only when throttling happens.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The topics to add partitions to.
    request CreatePartitionsRequest<'a> 37, 0..=3, flexible 2 {
        topics: List<'a, CreatePartitionsTopic<'a>>,
        /// How long to wait for the partitions to be created, in milliseconds.
        timeout_ms: i32,
        /// Only validate the request; create nothing.
        validate_only: bool,
    }

    /// One topic.
    struct CreatePartitionsTopic<'a> {
        name: &'a str,
        /// The new total number of partitions, including the existing ones.
        count: i32,
        /// One per new partition; null to leave the placement to the controller.
        assignments: Option<List<'a, CreatePartitionsAssignment<'a>>>,
    }

    /// The replicas of one new partition.
    struct CreatePartitionsAssignment<'a> {
        /// Preferred leader first.
        broker_ids: List<'a, i32>,
    }

    /// The result for each topic.
    response CreatePartitionsResponse<'a> 37, 0..=3, flexible 2 {
        throttle_time_ms: i32,
        results: List<'a, CreatePartitionsTopicResult<'a>>,
    }

    /// The result for one topic.
    struct CreatePartitionsTopicResult<'a> {
        name: &'a str,
        error_code: i16,
        error_message: Option<&'a str> = None,
    }
}

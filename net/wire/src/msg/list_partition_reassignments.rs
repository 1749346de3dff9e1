//! ListPartitionReassignments (46), v0: lists the reassignments in progress (KIP-455).

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The partitions to check.
    request ListPartitionReassignmentsRequest<'a> 46, 0..=0, flexible 0 {
        /// The request timeout, in milliseconds.
        timeout_ms: i32 = 60000,
        /// Null for all.
        topics: Option<List<'a, ListPartitionReassignmentsTopics<'a>>> = None,
    }

    /// Partitions of a topic.
    struct ListPartitionReassignmentsTopics<'a> {
        name: &'a str,
        partition_indexes: List<'a, i32>,
    }

    /// The reassignments under way.
    response ListPartitionReassignmentsResponse<'a> 46, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
        topics: List<'a, OngoingTopicReassignment<'a>>,
    }

    /// One topic's part of the response.
    struct OngoingTopicReassignment<'a> {
        name: &'a str,
        partitions: List<'a, OngoingPartitionReassignment<'a>>,
    }

    /// One partition's part of the response.
    struct OngoingPartitionReassignment<'a> {
        partition_index: i32,
        /// The current replicas, including those being added and removed.
        replicas: List<'a, i32>,
        adding_replicas: List<'a, i32>,
        removing_replicas: List<'a, i32>,
    }
}

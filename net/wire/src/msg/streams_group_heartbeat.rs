//! StreamsGroupHeartbeat (88), v0–1: join, stay in, or leave a streams group (KIP-1071).
//!
//! v1 a 64-bit recovery lag, and the request for a topology description
//!
//! Null means "unchanged", in the request and in the response.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// A member with its topology and the tasks that it owns.
    request StreamsGroupHeartbeatRequest<'a> 88, 0..=1, flexible 0 {
        group_id: &'a str,
        member_id: &'a str,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<&'a str> = None,
        rack_id: Option<&'a str> = None,
        rebalance_timeout_ms: i32 = -1,
        topology: Option<Topology<'a>> = None,
        active_tasks: Option<List<'a, TaskIds<'a>>> = None,
        standby_tasks: Option<List<'a, TaskIds<'a>>> = None,
        warmup_tasks: Option<List<'a, TaskIds<'a>>> = None,
        process_id: Option<&'a str> = None,
        user_endpoint: Option<Endpoint<'a>> = None,
        client_tags: Option<List<'a, KeyValue<'a>>> = None,
        task_offsets: Option<List<'a, TaskOffset<'a>>> = None,
        task_end_offsets: Option<List<'a, TaskOffset<'a>>> = None,
        shutdown_application: bool,
    }

    /// The topics of an application's subtopologies.
    struct Topology<'a> {
        epoch: i32,
        subtopologies: List<'a, Subtopology<'a>>,
    }

    /// Tasks of one subtopology.
    struct TaskIds<'a> {
        subtopology_id: &'a str,
        partitions: List<'a, i32>,
    }

    /// The address for interactive queries.
    struct Endpoint<'a> {
        host: &'a str,
        port: u16,
    }

    /// A tag or a topic config.
    struct KeyValue<'a> {
        key: &'a str,
        value: &'a str,
    }

    /// The sum of a task's changelog offsets.
    struct TaskOffset<'a> {
        subtopology_id: &'a str,
        partition: i32,
        offset: i64,
    }

    /// The topics of one subtopology.
    struct Subtopology<'a> {
        subtopology_id: &'a str,
        source_topics: List<'a, &'a str>,
        source_topic_regex: List<'a, &'a str>,
        state_changelog_topics: List<'a, TopicInfo<'a>>,
        repartition_sink_topics: List<'a, &'a str>,
        repartition_source_topics: List<'a, TopicInfo<'a>>,
        copartition_groups: List<'a, CopartitionGroup<'a>>,
    }

    /// An internal topic; 0 leaves a number to the broker.
    struct TopicInfo<'a> {
        name: &'a str,
        partitions: i32,
        replication_factor: i16,
        topic_configs: List<'a, KeyValue<'a>>,
    }

    /// Topics that must have equal partition counts, as indexes into the subtopology's lists.
    struct CopartitionGroup<'a> {
        source_topics: List<'a, i16>,
        source_topic_regex: List<'a, i16>,
        repartition_source_topics: List<'a, i16>,
    }

    /// The member's epoch and tasks, and the status of the group.
    response StreamsGroupHeartbeatResponse<'a> 88, 0..=1, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        member_id: &'a str,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        acceptable_recovery_lag_legacy: i32 [..=0],
        task_offset_interval_ms: i32,
        acceptable_recovery_lag: i64 [1.., ignorable] = -1,
        status: Option<List<'a, Status<'a>>>,
        active_tasks: Option<List<'a, TaskIds<'a>>> = None,
        standby_tasks: Option<List<'a, TaskIds<'a>>> = None,
        warmup_tasks: Option<List<'a, TaskIds<'a>>> = None,
        topology_description_required: bool [1..],
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<List<'a, EndpointToPartitions<'a>>> = None,
    }

    /// A condition of the group.
    struct Status<'a> {
        status_code: i8,
        status_detail: &'a str,
    }

    /// The input partitions of the tasks behind one endpoint.
    struct EndpointToPartitions<'a> {
        user_endpoint: Endpoint<'a>,
        active_partitions: List<'a, TopicPartition<'a>>,
        standby_partitions: List<'a, TopicPartition<'a>>,
    }

    /// Partitions of a topic.
    struct TopicPartition<'a> {
        topic: &'a str,
        partitions: List<'a, i32>,
    }
}

//! StreamsGroupDescribe (89), v0–1: streams groups with their topologies and members.
//!
//! v1 the topology description and the assignor's name

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The groups to describe.
    request StreamsGroupDescribeRequest<'a> 89, 0..=1, flexible 0 {
        group_ids: List<'a, &'a str>,
        include_authorized_operations: bool,
        include_topology_description: bool [1..],
    }

    /// A description or an error for each group.
    response StreamsGroupDescribeResponse<'a> 89, 0..=1, flexible 0 {
        throttle_time_ms: i32,
        groups: List<'a, DescribedGroup<'a>>,
    }

    /// One group.
    struct DescribedGroup<'a> {
        error_code: i16,
        error_message: Option<&'a str> = None,
        group_id: &'a str,
        group_state: &'a str,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<Topology<'a>> = None,
        members: List<'a, Member<'a>>,
        authorized_operations: i32 = i32::MIN,
        topology_description: Option<TopologyDescription<'a>> [1..] = None,
        topology_description_status: i8 [1..],
        assignor_name: Option<&'a str> [1.., ignorable] = None,
    }

    /// The topics of an application's subtopologies.
    struct Topology<'a> {
        epoch: i32,
        subtopologies: Option<List<'a, Subtopology<'a>>> = None,
    }

    /// One member.
    struct Member<'a> {
        member_id: &'a str,
        member_epoch: i32,
        instance_id: Option<&'a str> = None,
        rack_id: Option<&'a str> = None,
        client_id: &'a str,
        client_host: &'a str,
        topology_epoch: i32,
        process_id: &'a str,
        user_endpoint: Option<Endpoint<'a>> = None,
        client_tags: List<'a, KeyValue<'a>>,
        task_offsets: List<'a, TaskOffset<'a>>,
        task_end_offsets: List<'a, TaskOffset<'a>>,
        assignment: Assignment<'a>,
        target_assignment: Assignment<'a>,
        is_classic: bool,
    }

    /// The processing graph.
    struct TopologyDescription<'a> {
        subtopologies: List<'a, TopologyDescriptionSubtopology<'a>>,
        global_stores: List<'a, TopologyDescriptionGlobalStore<'a>>,
    }

    /// The topics of one subtopology.
    struct Subtopology<'a> {
        subtopology_id: &'a str,
        source_topics: List<'a, &'a str>,
        repartition_sink_topics: List<'a, &'a str>,
        state_changelog_topics: List<'a, TopicInfo<'a>>,
        repartition_source_topics: List<'a, TopicInfo<'a>>,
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

    /// What is assigned to a member.
    struct Assignment<'a> {
        active_tasks: List<'a, TaskIds<'a>>,
        standby_tasks: List<'a, TaskIds<'a>>,
        warmup_tasks: List<'a, TaskIds<'a>>,
    }

    /// The nodes of one subtopology.
    struct TopologyDescriptionSubtopology<'a> {
        subtopology_id: &'a str,
        nodes: List<'a, TopologyDescriptionNode<'a>>,
    }

    /// The nodes of a global store.
    struct TopologyDescriptionGlobalStore<'a> {
        source: TopologyDescriptionNode<'a>,
        processor: TopologyDescriptionNode<'a>,
    }

    /// An internal topic; 0 leaves a number to the broker.
    struct TopicInfo<'a> {
        name: &'a str,
        partitions: i32,
        replication_factor: i16,
        topic_configs: List<'a, KeyValue<'a>>,
    }

    /// Tasks of one subtopology.
    struct TaskIds<'a> {
        subtopology_id: &'a str,
        partitions: List<'a, i32>,
    }

    /// A node: type 1 is a source, 2 a processor, 3 a sink.
    struct TopologyDescriptionNode<'a> {
        name: &'a str,
        node_type: i8,
        source_topics: List<'a, &'a str>,
        sink_topic: Option<&'a str> = None,
        stores: List<'a, &'a str>,
        successors: List<'a, &'a str>,
    }
}

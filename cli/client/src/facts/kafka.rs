//! Facts from Kafka's own requests, for nodes that do not serve DescribeFacts.

use anyhow::{Context, Result, ensure};
use operations::survey::Facts;
use wire::error_code::ErrorCode;
use wire::msg::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use wire::msg::describe_facts::{
    ClusterFacts, PartitionFacts, QuorumFacts, QuorumMember, RegisteredNode, TopicFacts, section,
};
use wire::msg::describe_log_dirs::DescribeLogDirsRequest;
use wire::msg::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionRequest, ReplicaState, TopicRequest,
};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

use crate::cluster::host_port;
use crate::conn::{Conn, check};
use crate::times::now_ms;

/// The brokers and topics. Reassignments are not included, because only the controller lists them.
pub(super) fn metadata(conn: &mut Conn) -> Result<Facts> {
    let mut facts = brokers_and_topics(conn)?;
    facts.cluster.hidden_topics = match add_min_isr(conn, &mut facts.cluster.topics)? {
        0 if !may_describe_any_topic(conn)? => -1,
        unknown => unknown,
    };
    Ok(facts)
}

/// Like [`metadata`], without the requests that ACLs could deny.
pub(super) fn brokers_and_topics(conn: &mut Conn) -> Result<Facts> {
    ensure!(
        conn.version::<MetadataRequest<'_>>().is_ok(),
        "this is a controller of Kafka, or an empty node that waits to join; name a broker with \
         --bootstrap-server"
    );
    let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let response: MetadataResponse<'_> = conn.call(&request)?;
    let topics = response.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| PartitionFacts {
            index: it.partition_index,
            leader: it.leader_id,
            replicas: it.replica_nodes.to_vec(),
            isr: it.isr_nodes.to_vec(),
            ..PartitionFacts::default()
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_by_key(|it| it.index);
        let name = topic.name.unwrap_or_default().to_owned();
        TopicFacts { name, id: topic.topic_id, partitions, ..TopicFacts::default() }
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let include_fenced_brokers = conn.version::<DescribeClusterRequest>()? >= 2;
    let request = DescribeClusterRequest { include_fenced_brokers, ..Default::default() };
    let response: DescribeClusterResponse<'_> = conn.call(&request)?;
    check(response.error_code, "the cluster")?;
    let nodes = response.brokers.iter().map(|it| RegisteredNode {
        id: it.broker_id,
        address: host_port(it.host, it.port),
        rack: it.rack.map(str::to_owned),
        is_broker: true,
        is_fenced: it.is_fenced,
        ..RegisteredNode::default()
    });
    let cluster_id = response.cluster_id.to_owned();
    let cluster = ClusterFacts {
        cluster_id,
        nodes: nodes.collect(),
        topics,
        hidden_topics: -1,
        ..ClusterFacts::default()
    };
    Ok(Facts { sections: section::CLUSTER, cluster, ..Facts::default() })
}

/// Metadata leaves out the topics that the caller may not describe, without a sign of them. But it checks
/// the permission for a named topic before its existence.
fn may_describe_any_topic(conn: &mut Conn) -> Result<bool> {
    let topic = MetadataRequestTopic { name: Some(NO_TOPIC), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic].into()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let response: MetadataResponse<'_> = conn.call(&request)?;
    let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED.0;
    Ok(response.topics.iter().all(|it| it.error_code != denied))
}

/// Returns the number of topics whose value the caller may not describe. They keep the default of 1.
fn add_min_isr(conn: &mut Conn, topics: &mut [TopicFacts]) -> Result<i32> {
    let resources = topics.iter().map(|topic| DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: &topic.name,
        configuration_keys: Some(vec!["min.insync.replicas"].into()),
    });
    let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
    let response: DescribeConfigsResponse<'_> = conn.call(&request)?;
    drop(request);
    let mut unknown = 0;
    for result in &response.results {
        let value = result.configs.first().and_then(|it| it.value?.parse().ok());
        let at = topics.binary_search_by(|it| it.name.as_str().cmp(result.resource_name));
        if let (Some(value), Ok(at)) = (value, at) {
            topics[at].min_isr = value;
            topics[at].has_default_min_isr =
                result.configs.iter().all(|it| it.config_source != TOPIC_SOURCE);
        } else if result.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0 {
            unknown += 1;
        }
    }
    Ok(unknown)
}

/// A broker's own `min.insync.replicas`; −1 if the caller may not describe it.
fn default_min_isr(conn: &mut Conn, node_id: i32) -> Result<i32> {
    let name = node_id.to_string();
    let resource = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: &name,
        configuration_keys: Some(vec!["min.insync.replicas"].into()),
    };
    let request = DescribeConfigsRequest { resources: vec![resource].into(), ..Default::default() };
    let response: DescribeConfigsResponse<'_> = conn.call(&request)?;
    let value = response.results.first().and_then(|it| it.configs.first()?.value?.parse().ok());
    Ok(value.unwrap_or(-1))
}

/// A broker's directories and replicas. Of a controller, this shows only that it responds.
pub(super) fn log_dirs(conn: &mut Conn, node_id: i32, sections: i32) -> Result<Facts> {
    let mut facts = Facts { node_id, ..Facts::default() };
    if conn.version::<DescribeLogDirsRequest<'_>>().is_err() {
        return Ok(facts);
    }
    if sections & (section::DIRS | section::REPLICAS) != 0 {
        let request = DescribeLogDirsRequest { topics: None, with_damage: false };
        facts = Facts::from_log_dirs(node_id, &conn.call(&request)?);
        check(facts.error_code, "the log directories")?;
    }
    facts.node.default_min_isr = default_min_isr(conn, node_id)?;
    Ok(facts)
}

/// The quorum as its leader sees it. A broker forwards the request, and waits if there is no leader.
pub(super) fn quorum(conn: &mut Conn) -> Result<QuorumFacts> {
    let partitions = vec![PartitionRequest { partition_index: 0 }].into();
    let topics = vec![TopicRequest { topic_name: "__cluster_metadata", partitions }].into();
    let response: DescribeQuorumResponse<'_> = conn.call(&DescribeQuorumRequest { topics })?;
    check(response.error_code, "the metadata quorum")?;
    let found = response.topics.first().and_then(|topic| topic.partitions.first());
    let found = found.context("the response has no entry for the metadata quorum")?;
    check(found.error_code, "the metadata quorum")?;
    // The timestamps are by the leader's clock, and its own entry has the time of the response.
    let own = found.current_voters.iter().find(|it| it.replica_id == found.leader_id);
    let now = own.map(|it| it.last_fetch_timestamp).filter(|at| *at >= 0).unwrap_or_else(now_ms);
    let member = |state: ReplicaState| {
        let node = response.nodes.iter().find(|node| node.node_id == state.replica_id);
        let listener = node.and_then(|node| node.listeners.first());
        QuorumMember {
            id: state.replica_id,
            directory: state.replica_directory_id,
            address: listener.map(|it| host_port(it.host, it.port.into())).unwrap_or_default(),
            log_end: state.log_end_offset,
            silent_ms: match state.last_fetch_timestamp {
                _ if state.replica_id == found.leader_id => 0,
                ..0 => -1,
                at => (now - at).max(0),
            },
        }
    };
    Ok(QuorumFacts {
        leader: found.leader_id,
        epoch: found.leader_epoch,
        leader_silent_ms: 0,
        voters: found.current_voters.iter().map(member).collect(),
        observers: found.observers.iter().map(member).collect(),
        ..QuorumFacts::default()
    })
}

/// The `ConfigResource` types of topics and brokers.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// The source of a value that is set on the topic itself.
const TOPIC_SOURCE: i8 = 1;
/// A name that only a permission for all topics is likely to cover.
const NO_TOPIC: &str = "0.odradek.checks.its.permission";

//! The facts of all nodes of a cluster, and which of them count.

use std::fmt;

use lean::{SortedMap, SortedSet};
pub use wire::msg::describe_facts::DescribeFactsResponse as Facts;
use wire::msg::describe_facts::{
    ClusterFacts, PartitionFacts, QuorumFacts, RegisteredNode, ReplicaFacts, TopicFacts, section,
};

use crate::partition::TopicPartition;

/// What the nodes of a cluster know, at one moment.
#[derive(Debug, Clone, Default)]
pub struct Survey {
    /// The newest metadata that was found. Its nodes include voters that have not registered.
    pub cluster: ClusterFacts,
    /// The node whose metadata that is.
    pub source: i32,
    /// Whether that node left out topics, because there are too many.
    pub is_partial: bool,
    /// The node that got the first request, and the address at which it responded.
    pub first: (i32, String),
    /// The quorum as its leader sees it, or else as `source` does.
    pub quorum: QuorumFacts,
    /// Whether `quorum` comes from an active controller.
    pub has_controller: bool,
    /// The facts of each node of `cluster`, or why they are missing. The facts of Kafka's nodes have
    /// fewer sections.
    pub nodes: SortedMap<i32, Result<Facts, MissingFacts>>,
    /// For each node with a known clock, by how many milliseconds it is at least ahead of this machine's.
    pub clocks_ahead_ms: SortedMap<i32, i64>,
    /// The unfinished records of each share group, which may have finished some above its start offsets.
    pub backlogs: SortedMap<String, SortedMap<TopicPartition, i64>>,
}

/// The ages of records in milliseconds, by topic, partition and offset.
pub type Ages = SortedMap<(String, i32, i64), i64>;

/// Why a node's facts are missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MissingFacts {
    /// The node's port refuses connections, so its process does not serve.
    Down,
    /// The node did not respond in time, or cannot be reached from here.
    Silent,
    /// The node is alive, but rejected the login or the request.
    Rejected(String),
    /// The node's address refuses connections from here, but the active controller has heard from the node since.
    OutOfReach,
    /// Likewise, but other brokers respond from here. So it is this address that is wrong or closed.
    WrongAddress,
    /// A node of the cluster with this id has the missing node's address.
    OtherCluster(String),
}

impl fmt::Display for MissingFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down => f.write_str("refuses connections"),
            Self::Silent => f.write_str("does not respond"),
            Self::Rejected(why) => write!(f, "rejects this command: {why}"),
            Self::OutOfReach => f.write_str("cannot be reached from here"),
            Self::WrongAddress => {
                f.write_str("runs, but refuses connections at its advertised address")
            }
            Self::OtherCluster(id) => write!(f, "has a node of cluster {id} at its address"),
        }
    }
}

impl Survey {
    /// A node's facts, if it has responded.
    pub fn facts(&self, node: i32) -> Option<&Facts> {
        self.nodes.get(&node)?.as_ref().ok()
    }

    /// A node's entry in the metadata.
    pub fn registered(&self, node: i32) -> Option<&RegisteredNode> {
        self.cluster.nodes.iter().find(|it| it.id == node)
    }

    /// All partitions, in order of topic and index.
    pub fn partitions(&self) -> impl Iterator<Item = (&TopicFacts, &PartitionFacts)> {
        let topics = self.cluster.topics.iter();
        topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// A partition's entry in the metadata.
    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionFacts> {
        let topics = &self.cluster.topics;
        let topic = &topics[topics.binary_search_by(|it| it.name.as_str().cmp(topic)).ok()?];
        Some(&topic.partitions[topic.partitions.binary_search_by_key(&index, |it| it.index).ok()?])
    }

    /// A partition as its leader reports it.
    pub fn leader_replica(&self, topic: &str, index: i32) -> Option<&ReplicaFacts> {
        let leader = self.partition(topic, index)?.leader;
        self.facts(leader)?.replica(topic, index)
    }

    /// Where a node is reached from here.
    pub fn address(&self, node: i32) -> Option<String> {
        match node == self.first.0 {
            true => Some(self.first.1.clone()),
            false => self.registered(node).map(|it| it.address.clone()),
        }
    }

    /// Takes over a node's metadata and its view of the quorum.
    pub fn adopt(&mut self, facts: Facts) {
        (self.source, self.is_partial) = (facts.node_id, facts.is_partial);
        self.cluster = facts.cluster;
        self.set_quorum(facts.quorum);
    }

    /// Takes over a view of the quorum, whose voters count as nodes even if they have not registered.
    pub fn set_quorum(&mut self, quorum: QuorumFacts) {
        self.quorum = quorum;
        for voter in &self.quorum.voters {
            match self.cluster.nodes.iter_mut().find(|it| it.id == voter.id) {
                Some(known) => known.is_controller = true,
                None => self.cluster.nodes.push(RegisteredNode {
                    id: voter.id,
                    address: voter.address.clone(),
                    is_controller: true,
                    ..RegisteredNode::default()
                }),
            }
        }
        self.cluster.nodes.sort_by_key(|it| it.id);
    }

    /// Fails if another node has responded at the address of node `id`.
    pub fn check_identity(&self, id: i32, facts: &Facts) -> Result<(), MissingFacts> {
        match facts.node_id {
            _ if facts.has(section::NODE) && facts.node.cluster_id != self.cluster.cluster_id => {
                Err(MissingFacts::OtherCluster(facts.node.cluster_id.clone()))
            }
            found if found == id => Ok(()),
            found => {
                Err(MissingFacts::Rejected(format!("its address is now that of node {found}")))
            }
        }
    }

    /// Gives each topic without a `min.insync.replicas` the highest default among its brokers, because
    /// a leader applies its own. For a broker that has not reported one, the highest known counts.
    pub fn apply_default_min_isr(&mut self) {
        let reported = self.nodes.iter().filter_map(|(id, facts)| {
            Some((*id, facts.as_ref().ok()?.node.default_min_isr)).filter(|it| it.1 > 0)
        });
        let reported: SortedMap<_, _> = reported.collect();
        let highest = reported.values().copied().max().unwrap_or(1);
        for topic in self.cluster.topics.iter_mut().filter(|it| it.has_default_min_isr) {
            let assumed = highest.max(topic.min_isr);
            let brokers = topic.partitions.iter().flat_map(|it| &it.replicas);
            let defaults = brokers.map(|id| reported.get(id).copied().unwrap_or(assumed));
            topic.min_isr = defaults.max().unwrap_or(assumed);
        }
    }

    /// The address of a node with newer metadata, if the source has lost contact with the controller,
    /// is slow to apply the metadata, or does not serve DescribeFacts.
    pub fn better_source(&self) -> Option<String> {
        let offset = |id: i32| self.facts(id).map_or(-1, |it| it.node.metadata_offset);
        let is_fresh = (0..FRESH_MS).contains(&self.quorum.leader_silent_ms);
        let newest = self.cluster.nodes.iter().max_by_key(|it| offset(it.id))?;
        // The controller writes an empty record twice a second, so healthy nodes often differ by one.
        let tolerated = i64::from(is_fresh);
        self.address(newest.id).filter(|_| offset(newest.id) > offset(self.source) + tolerated)
    }
}

/// Whether a node is a broker that may get new replicas when it runs.
pub fn accepts_replicas(node: &RegisteredNode) -> bool {
    node.is_broker && !node.is_cordoned && !node.is_barred
}

/// The nodes that have fetched from the quorum's leader in the last `ms` milliseconds, and the leader.
pub fn heard_within(quorum: &QuorumFacts, ms: i64) -> SortedSet<i32> {
    let members = quorum.voters.iter().chain(&quorum.observers);
    members.filter(|it| (0..ms).contains(&it.silent_ms)).map(|it| it.id).collect()
}

/// A node that follows the controller gets a response at least this often, in milliseconds.
pub const FRESH_MS: i64 = 3000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_slow_to_apply_the_metadata_is_not_the_source() {
        let better = |ahead: i64| {
            let mut survey = Survey { source: 1, ..Survey::default() };
            survey.quorum.leader_silent_ms = 0;
            for (id, offset) in [(1, 50), (2, 50 + ahead)] {
                let mut facts = Facts::default();
                facts.node.metadata_offset = offset;
                survey.nodes.insert(id, Ok(facts));
                let address = format!("node{id}:9092");
                survey.cluster.nodes.push(RegisteredNode {
                    id,
                    address,
                    ..RegisteredNode::default()
                });
            }
            survey.better_source()
        };
        assert_eq!([1, 2].map(better), [None, Some("node2:9092".to_owned())]);
    }

    #[test]
    fn a_topic_without_a_minimum_isr_gets_the_highest_default_of_its_brokers() {
        let mut survey = Survey::default();
        for (id, default) in [(1, 1), (2, 2), (3, 3), (4, -1)] {
            let mut facts = Facts::default();
            facts.node.default_min_isr = default;
            survey.nodes.insert(id, Ok(facts));
        }
        for (replicas, has_default_min_isr) in [([1, 2], true), ([1, 4], true), ([1, 3], false)] {
            let partitions =
                vec![PartitionFacts { replicas: replicas.into(), ..Default::default() }];
            let topic = TopicFacts { has_default_min_isr, partitions, ..TopicFacts::default() };
            survey.cluster.topics.push(topic);
        }
        survey.apply_default_min_isr();
        let applied: Vec<_> = survey.cluster.topics.iter().map(|it| it.min_isr).collect();
        assert_eq!(applied, [2, 3, 1]);
    }
}

//! The requests of the operator's commands.

use std::net::SocketAddr;

use operations::plan::{Move, Target};
use wire::msg::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse, Listener};
use wire::msg::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use wire::msg::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use wire::msg::describe_facts::QuorumMember;
use wire::msg::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, TopicPartitions};
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use wire::msg::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use wire::msg::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use wire::msg::update_features::{FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::primitives::Uuid;

use super::Run;
use super::site::CONTROLLER_PORT;
use crate::history::operator::{PartitionName, Promise};
use crate::requests::{TIMEOUT_MS, succeeded};

/// The resource types of configs.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;

impl Run {
    /// Runs a command, and adds it to the trace with its outcome. Returns whether it has succeeded.
    pub(super) fn command(
        &mut self,
        words: &str,
        run: &dyn Fn(&mut Self) -> Result<(), String>,
    ) -> bool {
        let outcome = run(self);
        self.say(|| match &outcome {
            Ok(()) => format!("odradek {words}"),
            Err(why) => format!("odradek {words} fails: {why}"),
        });
        outcome.is_ok()
    }

    /// Creates a topic with this many partitions and replicas.
    pub(super) fn create(
        &self,
        via: SocketAddr,
        name: &str,
        (num_partitions, replication_factor): (i32, i16),
        configs: &[(&str, &str)],
    ) -> Result<Uuid, String> {
        let configs =
            configs.iter().map(|it| CreatableTopicConfig { name: it.0, value: Some(it.1) });
        let configs = configs.collect();
        let topic = CreatableTopic {
            name,
            num_partitions,
            replication_factor,
            configs,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic].into(), ..Default::default() };
        let response = self.send(via, 7, request);
        let topic = response.read::<CreateTopicsResponse<'_>>()?.topics.first().ok_or(EMPTY)?;
        succeeded(topic.error_code).map(|()| topic.topic_id)
    }

    pub(super) fn delete(&mut self, name: &str) -> bool {
        // Even a request that fails may take effect.
        self.history.operator.topics.remove(name);
        self.episode.known_topics.remove(name);
        self.history.operator.release(Promise::Nothing, &|_, it| it.at.topic == name);
        self.command(&format!("topic delete {name}"), &|run| {
            let topics = vec![DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO }].into();
            let request =
                DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
            let response = run.send_to_any(6, request)?;
            let topic = response.read::<DeleteTopicsResponse<'_>>()?.responses.first();
            succeeded(topic.ok_or(EMPTY)?.error_code)
        })
    }

    /// Sets configs, and deletes those whose value is empty.
    pub(super) fn configure(
        &mut self,
        resource_type: i8,
        name: &str,
        changes: &[(&str, &str)],
    ) -> bool {
        self.command(&format!("config alter {name} {changes:?}"), &|run| {
            let configs = changes.iter().map(|&(name, value)| AlterableConfig {
                name,
                config_operation: i8::from(value.is_empty()),
                value: Some(value).filter(|it| !it.is_empty()),
            });
            let configs = configs.collect();
            let resources =
                vec![AlterConfigsResource { resource_type, resource_name: name, configs }];
            let request = IncrementalAlterConfigsRequest {
                resources: resources.into(),
                validate_only: false,
            };
            // A broker that runs checks its own configs.
            let has_name = |id: Option<i32>| resource_type == BROKER && id == name.parse().ok();
            let response =
                match run.members_that(|it, node| has_name(it.id) && node.is_ready()).pop() {
                    Some(broker) => run.send(run.address(broker), 1, request),
                    None => run.send_to_any(1, request)?,
                };
            let result = response.read::<IncrementalAlterConfigsResponse<'_>>()?.responses.first();
            succeeded(result.ok_or(EMPTY)?.error_code)
        })
    }

    pub(super) fn reassign(&mut self, at: &PartitionName, to: &[i32]) {
        self.command(&format!("move {at} to {to:?}"), &|run| {
            let replicas = Some(to.to_vec().into());
            let partitions = vec![ReassignablePartition { partition_index: at.index, replicas }];
            let topics = vec![ReassignableTopic { name: &at.topic, partitions: partitions.into() }];
            let request = AlterPartitionReassignmentsRequest {
                timeout_ms: TIMEOUT_MS,
                topics: topics.into(),
                ..Default::default()
            };
            let response = run.send_to_any(1, request)?;
            let response = response.read::<AlterPartitionReassignmentsResponse<'_>>()?;
            succeeded(response.error_code)?;
            let result = response.responses.first().and_then(|it| it.partitions.first());
            succeeded(result.ok_or(EMPTY)?.error_code)
        });
    }

    pub(super) fn make_moves(&mut self, moves: &[Move]) {
        for Move { at, to, .. } in moves {
            if let Target::Replicas { to, .. } = to {
                self.reassign(&PartitionName::new(&at.topic, at.partition), to);
            }
        }
    }

    pub(super) fn elect_uncleanly(&mut self, at: &PartitionName) -> bool {
        self.command(&format!("topic elect {at} --unclean"), &|run| {
            let topic = TopicPartitions { topic: &at.topic, partitions: vec![at.index].into() };
            let topic_partitions = Some(vec![topic].into());
            let request =
                ElectLeadersRequest { election_type: 1, topic_partitions, timeout_ms: TIMEOUT_MS };
            let response = run.send_to_any(2, request)?;
            let topic =
                response.read::<ElectLeadersResponse<'_>>()?.replica_election_results.first();
            succeeded(topic.and_then(|it| it.partition_result.first()).ok_or(EMPTY)?.error_code)
        })
    }

    pub(super) fn upgrade_quorum(&mut self) -> bool {
        self.command("feature upgrade kraft.version=1", &|run| {
            let update = FeatureUpdateKey {
                feature: "kraft.version",
                max_version_level: 1,
                ..Default::default()
            };
            let feature_updates = vec![update].into();
            let request = UpdateFeaturesRequest {
                timeout_ms: TIMEOUT_MS,
                feature_updates,
                validate_only: false,
            };
            succeeded(run.send_to_any(2, request)?.read::<UpdateFeaturesResponse<'_>>()?.error_code)
        })
    }

    pub(super) fn add_voter(&mut self, observer: &QuorumMember) -> bool {
        let machine = self.members_that(|it, _| it.id == Some(observer.id)).pop();
        self.command(&format!("quorum add {}", observer.id), &|run| {
            let host = run.address(machine.ok_or("no machine has that id")?).ip().to_string();
            let listener = Listener { name: "CONTROLLER", host: &host, port: CONTROLLER_PORT };
            let request = AddRaftVoterRequest {
                cluster_id: None,
                timeout_ms: TIMEOUT_MS,
                voter_id: observer.id,
                voter_directory_id: observer.directory,
                listeners: vec![listener].into(),
                ..AddRaftVoterRequest::default()
            };
            succeeded(run.send_to_any(0, request)?.read::<AddRaftVoterResponse<'_>>()?.error_code)
        })
    }

    pub(super) fn remove_voter(&mut self, voter: &QuorumMember) -> bool {
        self.command(&format!("quorum remove {}", voter.id), &|run| {
            let (voter_id, voter_directory_id) = (voter.id, voter.directory);
            let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
            succeeded(
                run.send_to_any(0, request)?.read::<RemoveRaftVoterResponse<'_>>()?.error_code,
            )
        })
    }

    pub(super) fn unregister(&mut self, broker_id: i32) -> bool {
        self.command(&format!("node remove {broker_id}"), &|run| {
            let response =
                run.send_to_any(0, UnregisterBrokerRequest { broker_id, for_good: true })?;
            succeeded(response.read::<UnregisterBrokerResponse<'_>>()?.error_code)
        })
    }
}

const EMPTY: &str = "an empty response";

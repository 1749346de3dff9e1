//! The admin requests that both the commands and `perf` send.

use anyhow::{Context, Result};
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use wire::msg::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use wire::primitives::Uuid;

use crate::conn::{Conn, check_with};

/// A topic to create.
#[derive(Debug, Clone, Copy)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    /// None for the broker's own default (KIP-464).
    pub partitions: Option<i32>,
    /// None for the broker's own default.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, instead of a partition count and a replication factor.
    pub assignment: &'a [Vec<i32>],
    pub configs: &'a [(&'a str, &'a str)],
}

/// What the key of a FindCoordinator request names.
#[derive(Debug, Clone, Copy)]
pub enum KeyType {
    Group = 0,
    Transaction = 1,
}

impl Conn {
    /// Creates a topic in the metadata. Brokers may not know of it yet.
    pub fn create_topic(&mut self, new: &NewTopic<'_>, timeout_ms: i32) -> Result<()> {
        let configs = new.configs.iter();
        let configs =
            configs.map(|&(name, value)| CreatableTopicConfig { name, value: Some(value) });
        let assignments = (0..).zip(new.assignment).map(|(partition_index, brokers)| {
            CreatableReplicaAssignment { partition_index, broker_ids: brokers.into() }
        });
        let topics = [CreatableTopic {
            name: new.name,
            num_partitions: new.partitions.unwrap_or(BROKERS_DEFAULT),
            replication_factor: new.replication_factor.unwrap_or(BROKERS_DEFAULT as i16),
            assignments: assignments.collect::<Vec<_>>().into(),
            configs: configs.collect::<Vec<_>>().into(),
        }];
        let request =
            CreateTopicsRequest { topics: (&topics).into(), timeout_ms, ..Default::default() };
        let response: CreateTopicsResponse<'_> = self.call(&request)?;
        let result = response.topics.first().context(SILENCE)?;
        check_with(result.error_code, result.error_message, &format!("topic {}", new.name))
    }

    /// Deletes a topic by its id, or by its name if `topic_id` is zero.
    pub fn delete_topic(&mut self, name: &str, topic_id: Uuid, timeout_ms: i32) -> Result<()> {
        let topics =
            [DeleteTopicState { name: (topic_id == Uuid::ZERO).then_some(name), topic_id }];
        let plain = [name];
        let mut request = DeleteTopicsRequest { timeout_ms, ..Default::default() };
        // Version 6 replaced the names by pairs of name and id.
        if self.version::<DeleteTopicsRequest<'_>>()? >= 6 {
            request.topics = (&topics).into();
        } else {
            request.topic_names = (&plain).into();
        }
        let response: DeleteTopicsResponse<'_> = self.call(&request)?;
        let result = response.responses.first().context(SILENCE)?;
        check_with(result.error_code, result.error_message, &format!("topic {name}"))
    }

    /// Looks up a coordinator once. The caller checks its error code.
    pub fn find_coordinator(&mut self, key: &str, key_type: KeyType) -> Result<Coordinator<'_>> {
        let keys = [key];
        let mut request = FindCoordinatorRequest { key_type: key_type as i8, ..Default::default() };
        if self.version::<FindCoordinatorRequest<'_>>()? >= 4 {
            request.coordinator_keys = (&keys).into();
            let response: FindCoordinatorResponse<'_> = self.call(&request)?;
            let found = response.coordinators.first();
            return found.context("the broker's response names no coordinator");
        }
        request.key = key;
        let response: FindCoordinatorResponse<'_> = self.call(&request)?;
        let FindCoordinatorResponse { node_id, host, port, error_code, error_message, .. } =
            response;
        Ok(Coordinator { key: "", node_id, host, port, error_code, error_message })
    }
}

const SILENCE: &str = "the broker's response has no entry for the topic";

/// The partition count or replication factor that selects the broker's default.
const BROKERS_DEFAULT: i32 = -1;

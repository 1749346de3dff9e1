//! Clients that send to one given broker, for the faults that replace leaders. A broker is given by
//! its index: `node.id` minus one.

use wire::error_code::ErrorCode;
use wire::msg::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use wire::msg::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, TopicPartitions};
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use wire::msg::produce::ProduceRequest;

use super::Client;
use super::produce::{PRODUCE_VERSION, Size, note_result, note_sent, outcomes, prepare, request};
use crate::history::Place;

impl Client {
    /// Reassigns partitions to `replicas` and elects the first of them. The requests go to that
    /// broker, so it leads when they complete. Other faults may prevent the move, which does no
    /// harm.
    pub(crate) async fn move_leaders(mut self, places: Vec<Place>, replicas: [usize; 3]) {
        self.routes.to = replicas[0];
        let ids = replicas.map(|place| i32::try_from(place + 1).expect("few nodes"));
        let named = self.by_topic(&places);
        self.scene.say(|| format!("move {named:?} to {ids:?}"));
        let assigned = |index: &i32| ReassignablePartition {
            partition_index: *index,
            replicas: Some(ids.to_vec().into()),
        };
        let topics = named.iter().map(|(name, indexes)| ReassignableTopic {
            name,
            partitions: indexes.iter().map(assigned).collect(),
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            topics: topics.collect(),
            ..AlterPartitionReassignmentsRequest::default()
        };
        let assignment = self.call(1, &request, |cur, version| {
            AlterPartitionReassignmentsResponse::decode(cur, version).map(drop)
        });
        assignment.await;
        let topics = named
            .iter()
            .map(|(topic, indexes)| TopicPartitions { topic, partitions: indexes.clone().into() });
        let request = ElectLeadersRequest {
            election_type: PREFERRED,
            topic_partitions: Some(topics.collect()),
            timeout_ms: TIMEOUT_MS,
        };
        self.call(2, &request, |cur, version| ElectLeadersResponse::decode(cur, version).map(drop))
            .await;
    }

    /// Sends one `acks=all` request with a batch for each partition, and a timeout long enough for
    /// two elections.
    pub(crate) async fn produce_patiently(mut self, broker: usize, places: Vec<Place>) {
        self.routes.to = broker;
        let batch = |place| prepare(&self.scene, &mut self.rng, place, -1, None, Size::Any);
        let batches: Vec<_> = places.into_iter().map(batch).collect();
        let all: Vec<_> = batches.iter().collect();
        note_sent(&self.scene, &all);
        let request = ProduceRequest { timeout_ms: TIMEOUT_MS, ..request(-1, &all) };
        let results = self.call(PRODUCE_VERSION, &request, outcomes).await;
        for (batch, result) in batches.iter().zip(results.into_iter().flatten()) {
            note_result(&self.scene, batch, result);
        }
    }

    /// Sends ListOffsets for the latest offsets to a deposed leader, which must return only
    /// retriable errors.
    pub(crate) async fn expect_retriable_errors(mut self, broker: usize, places: Vec<Place>) {
        self.routes.to = broker;
        let named = self.by_topic(&places);
        let latest = |index: &i32| ListOffsetsPartition {
            partition_index: *index,
            timestamp: -1,
            ..ListOffsetsPartition::default()
        };
        for (name, indexes) in &named {
            let topic = ListOffsetsTopic { name, partitions: indexes.iter().map(latest).collect() };
            let topics = vec![topic].into();
            let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
            let results = self.call(7, &request, |cur, version| {
                let response = ListOffsetsResponse::decode(cur, version)?;
                let mut results = Vec::new();
                for topic in &response.topics {
                    let parts = topic.partitions.iter();
                    results.extend(parts.map(|it| (it.partition_index, ErrorCode(it.error_code))));
                }
                Ok(results)
            });
            for (index, code) in results.await.into_iter().flatten() {
                if !code.is_retriable() {
                    let node = broker + 1;
                    let message =
                        format!("node {node} is cut off, but gives {code} for {name}-{index}");
                    self.scene.violate("leaders", message);
                }
            }
        }
    }

    /// Groups partitions by topic name, skipping unknown topics. A topic's partitions must be
    /// adjacent in `places`.
    fn by_topic(&self, places: &[Place]) -> Vec<(String, Vec<i32>)> {
        let topics = places.chunk_by(|one, next| one.topic == next.topic);
        let named = |places: &[Place]| {
            let indexes = places.iter().map(|place| place.partition).collect();
            Some((self.scene.name_of(places[0].topic)?, indexes))
        };
        topics.filter_map(named).collect()
    }
}

/// The timeout inside requests: just below the client's own request timeout.
const TIMEOUT_MS: i32 = 4_500;
const PREFERRED: i8 = 0;

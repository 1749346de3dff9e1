//! An operator who changes the voters of the metadata quorum.

use std::time::Duration;

use wire::error_code::ErrorCode;
use wire::msg::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionRequest, TopicRequest,
};
use wire::msg::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use wire::msg::update_features::{FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::primitives::Uuid;

use super::Client;
use super::audit::PATIENCE;

impl Client {
    /// Raises `kraft.version` to 1. The leader rejects that until every voter has sent
    /// UpdateRaftVoter.
    pub(crate) async fn upgrade_quorum(&mut self) {
        let update = FeatureUpdateKey {
            feature: "kraft.version",
            max_version_level: 1,
            ..FeatureUpdateKey::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: 5_000,
            feature_updates: vec![update].into(),
            validate_only: false,
        };
        for _ in 0..TRIES {
            self.turn_to_any();
            let response = self.call(2, &request, |cur, version| {
                Ok(ErrorCode(UpdateFeaturesResponse::decode(cur, version)?.error_code))
            });
            if response.await == Some(ErrorCode::NONE) {
                return self.scene.say(|| "kraft.version is 1".to_owned());
            }
            self.scene.rt.sleep(BETWEEN).await;
        }
    }

    /// Removes a random voter. It is listed in `controller.quorum.voters`, so it asks to be added
    /// again.
    pub(crate) async fn remove_voter(&mut self) {
        for _ in 0..TRIES {
            let voters = self.voters().await;
            if voters.len() > 1 {
                let (voter_id, voter_directory_id) = *self.rng.pick(&voters);
                let request =
                    RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
                let response = self.call(0, &request, |cur, version| {
                    Ok(ErrorCode(RemoveRaftVoterResponse::decode(cur, version)?.error_code))
                });
                let code = response.await;
                return self.scene.say(|| format!("remove voter {voter_id}: {code:?}"));
            }
            self.scene.rt.sleep(BETWEEN).await;
        }
    }

    /// Waits until the quorum has `count` voters.
    pub(crate) async fn wait_for_voters(&mut self, count: usize) {
        let deadline = self.scene.now() + PATIENCE;
        loop {
            // A voter whose disk is lost stays listed until its node has replaced it, and never fetches.
            let voters = self.voters_with(|directory, end| directory.is_zero() || end >= 0).await;
            if voters.len() == count {
                return;
            }
            if self.scene.now() > deadline {
                let message = format!("not all {count} controllers vote again: {voters:?}");
                return self.scene.violate("alive", message);
            }
            self.scene.rt.sleep(BETWEEN).await;
        }
    }

    /// The port that the metadata log names for a voter. None below `kraft.version` 1, or without a response.
    pub(crate) async fn port_of_voter(&mut self, id: i32) -> Option<u16> {
        self.voters()
            .await
            .iter()
            .find(|(voter, directory)| *voter == id && !directory.is_zero())?;
        let response = self
            .call(2, &describe_quorum(), |cur, version| {
                let response = DescribeQuorumResponse::decode(cur, version)?;
                let node = response.nodes.iter().find(|node| node.node_id == id);
                Ok(node.and_then(|node| node.listeners.first()).map(|listener| listener.port))
            })
            .await;
        response.flatten()
    }

    /// The voters' ids and directory ids; empty if there is no response.
    async fn voters(&mut self) -> Vec<(i32, Uuid)> {
        self.voters_with(|_, _| true).await
    }

    /// The voters whose directory id and log end offset `is_wanted` accepts.
    async fn voters_with(&mut self, is_wanted: fn(Uuid, i64) -> bool) -> Vec<(i32, Uuid)> {
        let request = describe_quorum();
        self.turn_to_any();
        let response = self.call(2, &request, |cur, version| {
            let response = DescribeQuorumResponse::decode(cur, version)?;
            let part = response.topics.first().and_then(|topic| topic.partitions.first());
            Ok(part.map(|part| {
                let voters = part.current_voters.iter();
                let voters =
                    voters.filter(|it| is_wanted(it.replica_directory_id, it.log_end_offset));
                voters.map(|voter| (voter.replica_id, voter.replica_directory_id)).collect()
            }))
        });
        response.await.flatten().unwrap_or_default()
    }
}

fn describe_quorum() -> DescribeQuorumRequest<'static> {
    let partitions = vec![PartitionRequest { partition_index: 0 }].into();
    let topic = TopicRequest { topic_name: "__cluster_metadata", partitions };
    DescribeQuorumRequest { topics: vec![topic].into() }
}

const TRIES: usize = 8;
const BETWEEN: Duration = Duration::from_millis(200);

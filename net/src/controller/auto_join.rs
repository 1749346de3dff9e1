//! A controller that follows sees to its own place among the voters: it tells the leader where it listens,
//! and asks to be added where it is to vote and does not.

use std::rc::Rc;
use std::time::Duration;

use replication::quorum::{Place, ReplicaKey, Voter};
use wire::error_code::ErrorCode;
use wire::msg::add_raft_voter::{self as add, AddRaftVoterRequest, AddRaftVoterResponse};
use wire::msg::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use wire::msg::update_raft_voter::{
    self as update, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};

use crate::peer::{Endpoint, PeerError};
use crate::quorum::MetadataReplica;

/// Looks after this controller's place, for ever.
pub(super) async fn run(replica: Rc<MetadataReplica>) {
    let (mut told, mut last) = (None, None);
    while !replica.core.is_draining() {
        replica.core.rt.sleep(INTERVAL).await;
        let Some(leader) = replica.active_controller() else { continue };
        let epoch = replica.epoch();
        let place = replica.place();
        let outcome = match place {
            Place::Fine => continue,
            // A static voter tells every leader once.
            Place::Differs if told == Some(epoch) => continue,
            Place::Differs => {
                let outcome = update_voter(&replica, &leader).await;
                if outcome == Ok(ErrorCode::NONE) {
                    told = Some(epoch);
                }
                outcome
            }
            Place::Replaced(_) | Place::Observer if !is_to_vote(&replica) => continue,
            Place::Replaced(former) => remove(&replica, &leader, former).await,
            Place::Observer if would_be_second(&replica) => continue,
            Place::Observer => join(&replica, &leader).await,
        };
        let again = last.as_ref() == Some(&(place, outcome.clone()));
        match &outcome {
            _ if again => {}
            Ok(ErrorCode::NONE) => {
                tracing::debug!(?place, "the leader knows this controller's place")
            }
            // It has not caught up yet, or another change is under way.
            Ok(ErrorCode::REQUEST_TIMED_OUT) | Err(_) => {
                tracing::debug!(?place, ?outcome, "this controller's place is seen to later");
            }
            Ok(code) => tracing::warn!(
                ?place,
                "the quorum's leader does not change this controller's place: {}",
                code.name()
            ),
        }
        last = Some((place, outcome));
    }
}

/// Whether the configuration makes this node a voter: by its name in the list, or by joining whatever
/// the list.
fn is_to_vote(replica: &MetadataReplica) -> bool {
    let config = &replica.core.node.config;
    config.controller_quorum_auto_join_enable
        || config.voters().iter().any(|voter| voter.id == config.node_id)
}

/// With two voters the quorum stops when either does, which is worse than with one. So a lone voter gets two
/// more in direct succession, once both are there.
fn would_be_second(replica: &MetadataReplica) -> bool {
    replica.voters() == 1
        && replica.committed(|loader| loader.image().controllers().iter().count()) < 3
}

async fn update_voter(
    replica: &MetadataReplica,
    leader: &Endpoint,
) -> Result<ErrorCode, PeerError> {
    let own = replica.own_voter();
    let listeners = own.endpoints.iter().map(|it| update::Listener {
        name: &it.name,
        host: &it.host,
        port: it.port,
    });
    let request = UpdateRaftVoterRequest {
        cluster_id: Some(&replica.core.node.cluster_id),
        current_leader_epoch: replica.epoch().0,
        voter_id: replica.core.node.id.0,
        voter_directory_id: own.directory,
        listeners: listeners.collect(),
        kraft_version_feature: update::KRaftVersionFeature {
            min_supported_version: own.kraft_version.min,
            max_supported_version: own.kraft_version.max,
        },
    };
    let answer = replica.core.peers.controllers.ask(leader, &request, TIMEOUT).await?;
    Ok(ErrorCode(answer.read::<UpdateRaftVoterResponse<'_>>()?.error_code))
}

/// A voter of this id whose disk is gone makes room.
async fn remove(
    replica: &MetadataReplica,
    leader: &Endpoint,
    former: ReplicaKey,
) -> Result<ErrorCode, PeerError> {
    let request = RemoveRaftVoterRequest {
        cluster_id: Some(&replica.core.node.cluster_id),
        voter_id: former.id.0,
        voter_directory_id: former.directory,
    };
    let answer = replica.core.peers.controllers.ask(leader, &request, TIMEOUT).await?;
    Ok(ErrorCode(answer.read::<RemoveRaftVoterResponse<'_>>()?.error_code))
}

async fn join(replica: &MetadataReplica, leader: &Endpoint) -> Result<ErrorCode, PeerError> {
    let Voter { directory, endpoints, .. } = replica.own_voter();
    let listeners =
        endpoints.iter().map(|it| add::Listener { name: &it.name, host: &it.host, port: it.port });
    let request = AddRaftVoterRequest {
        cluster_id: Some(&replica.core.node.cluster_id),
        timeout_ms: TIMEOUT.as_millis() as i32,
        voter_id: replica.core.node.id.0,
        voter_directory_id: directory,
        listeners: listeners.collect(),
        // It commits with this node's own help, which waits for the answer.
        ack_when_committed: false,
    };
    let answer = replica.core.peers.controllers.ask(leader, &request, TIMEOUT).await?;
    Ok(ErrorCode(answer.read::<AddRaftVoterResponse<'_>>()?.error_code))
}

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(5);

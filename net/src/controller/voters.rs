//! Voters that are added, removed and updated while the quorum runs (KIP-853): asked of this node's
//! controller while it is in office, for the quorum's records and the controller's share one log.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use replication::image::LevelRange;
use replication::quorum::{ReplicaKey, Voter, VoterChange, VoterEndpoint, VoterRefusal};
use wire::error_code::ErrorCode;
use wire::msg::api_versions::{ApiVersionsRequest, ApiVersionsResponse};

use super::ActiveController;
use super::ControllerCore;
use super::remote::active_controller;
use crate::calls::Failure;
use crate::calls::quorum::{ChangeVoters, VotersChanged};
use crate::core::Serve;
use crate::peer::{Endpoint, PeerError};
use crate::quorum::Proposal;

impl Serve<ControllerCore> for ChangeVoters {
    async fn serve(core: Rc<ControllerCore>, Self { change, timeout }: Self) -> VotersChanged {
        let Some(active) = active_controller(&core) else {
            return Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        };
        let change = match change {
            VoterChange::Add(key, voter) => active.checked_addition(key, voter).await?,
            change => change,
        };
        let what = match &change {
            VoterChange::Add(key, _) => format!("controller {} gets a vote", key.id.0),
            VoterChange::Remove(key) => format!("controller {} loses its vote", key.id.0),
            VoterChange::Update(key, _) => format!("controller {} has moved", key.id.0),
            _ => "the log keeps the voters from now on".to_owned(),
        };
        let Some(proposal) = active.change_voters(change).await? else { return Ok(()) };
        tracing::info!("the metadata quorum changes: {what}");
        let Some(timeout) = timeout else { return Ok(()) };
        match select(pin!(active.replica.await_commit(proposal)), core.rt.sleep(timeout)).await {
            Either::Left((Ok(()), _)) => Ok(()),
            Either::Left((Err(_), _)) => Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            Either::Right(_) => Err(Failure::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "the log has the change, and a majority of the new voters does not have it yet",
            )),
        }
    }
}

impl ActiveController {
    /// Writes the change into the log, between the controller's own records. Returns none if there was nothing
    /// to write.
    async fn change_voters(&self, change: VoterChange) -> Result<Option<Proposal>, Failure> {
        let _turn = self.writing.lock().await;
        let written = self.replica.change_voters(self.epoch, change).await.map_err(to_failure)?;
        if let (Some(_), Some(controller)) = (written, &mut *self.state.borrow_mut()) {
            controller.go_on_at(self.replica.end(), self.replica.kraft_version());
        }
        Ok(written)
    }

    /// Asks a new voter for the levels of `kraft.version` that it knows: who does not answer could not vote
    /// either, and would only make majorities larger.
    async fn checked_addition(
        &self,
        key: ReplicaKey,
        voter: Voter,
    ) -> Result<VoterChange, Failure> {
        self.replica.may_add(key).map_err(to_failure)?;
        let Some(endpoint) = self.replica.listener_among(&voter.endpoints) else {
            let why = "a voter needs a listener by which the others reach it";
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, why));
        };
        let levels = self.levels_of(&endpoint).await.map_err(|error| {
            let why = format!("the new voter does not answer, so it is not added: {error}");
            Failure::new(ErrorCode::REQUEST_TIMED_OUT, why)
        })?;
        let level = self.replica.kraft_version();
        if !levels.contains(level) {
            let LevelRange { min, max } = levels;
            let why = format!(
                "the quorum has kraft.version {level}, and the node at {endpoint} knows {min} to {max}"
            );
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, why));
        }
        Ok(VoterChange::Add(key, Voter { kraft_version: levels, ..voter }))
    }

    async fn levels_of(&self, endpoint: &Endpoint) -> Result<LevelRange, PeerError> {
        let request = ApiVersionsRequest {
            client_software_name: "odradek",
            client_software_version: env!("CARGO_PKG_VERSION"),
        };
        let answer = self.core.peers.controllers.ask(endpoint, &request, TIMEOUT).await?;
        let answer = answer.read::<ApiVersionsResponse<'_>>()?;
        let known = answer.supported_features.iter().find(|it| it.name == "kraft.version");
        // Who does not name the feature has it at 0.
        Ok(known.map_or(LevelRange { min: 0, max: 0 }, |known| LevelRange {
            min: known.min_version,
            max: known.max_version,
        }))
    }
}

/// Why the voters stay as they are, by Kafka's codes.
pub(crate) fn to_failure(refusal: VoterRefusal) -> Failure {
    let code = match refusal {
        VoterRefusal::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        VoterRefusal::Busy | VoterRefusal::Behind => ErrorCode::REQUEST_TIMED_OUT,
        VoterRefusal::StaticVoters => ErrorCode::UNSUPPORTED_VERSION,
        VoterRefusal::Duplicate => ErrorCode::DUPLICATE_VOTER,
        VoterRefusal::NotFound => ErrorCode::VOTER_NOT_FOUND,
        VoterRefusal::Silent(_) => ErrorCode::INVALID_UPDATE_VERSION,
        _ => ErrorCode::INVALID_REQUEST,
    };
    Failure::new(code, refusal.to_string())
}

/// An endpoint as requests name it.
pub(crate) fn endpoint(name: &str, host: &str, port: u16) -> VoterEndpoint {
    VoterEndpoint { name: name.into(), host: host.into(), port }
}

/// For the answer of a new voter.
const TIMEOUT: Duration = Duration::from_secs(2);

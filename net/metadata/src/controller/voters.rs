//! Adds, removes and updates voters while the quorum runs (KIP-853). The active controller serves
//! these requests, because the quorum's records and the controller's share one log.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use net_core::calls::Failure;
use net_core::calls::quorum::{ChangeVoters, VotersChanged};
use net_core::core::Serve;
use net_core::peer::{Peer, PeerError, greeting};
use replication::controller::notes::{Note, SET};
use replication::image::LevelRange;
use replication::quorum::{ReplicaKey, Voter, VoterChange, VoterEndpoint, VoterRejection};
use wire::error_code::ErrorCode;
use wire::msg::api_versions::ApiVersionsResponse;

use super::remote::active_controller;
use super::{ActiveController, ControllerCore};
use crate::quorum::Proposal;

impl Serve<ControllerCore> for ChangeVoters {
    fn serve(
        core: Rc<ControllerCore>,
        Self { change, timeout }: Self,
    ) -> impl Future<Output = VotersChanged> + 'static {
        lean::boxed(async move {
            let Some(active) = active_controller(&core) else {
                return Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            };
            match change {
                VoterChange::Add(key, voter) => {
                    active.replica.may_add(key).map_err(to_failure)?;
                    active
                        .change_and_commit(active.with_levels(key, voter).await?, timeout)
                        .await?;
                    active.note_no_vote(key, false).await
                }
                VoterChange::Remove(key) if active.replica.has_voter(key) => {
                    active.hold_seat(key);
                    // The note comes first, or the controller would give the vote back at once.
                    active.note_no_vote(key, true).await?;
                    let removed = active.change_and_commit(change, timeout).await;
                    if active.replica.has_voter(key) {
                        active.note_no_vote(key, false).await?;
                    }
                    removed
                }
                change => active.change_and_commit(change, timeout).await,
            }
        })
    }
}

impl ActiveController {
    /// Makes a voter change, and waits up to `timeout` for its commit.
    pub(super) async fn change_and_commit(
        &self,
        change: VoterChange,
        timeout: Option<Duration>,
    ) -> VotersChanged {
        let what = match &change {
            VoterChange::Add(key, _) => format!("controller {} becomes a voter", key.id.0),
            VoterChange::Remove(key) => format!("controller {} is no longer a voter", key.id.0),
            VoterChange::Update(key, _) => {
                format!("controller {} has moved to new endpoints", key.id.0)
            }
            _ => "the voter set is stored in the metadata log from now on".to_owned(),
        };
        let Some(proposal) = self.change_voters(change).await? else { return Ok(()) };
        logging::info!("the metadata quorum changes: {what}");
        let Some(timeout) = timeout else { return Ok(()) };
        match select(pin!(self.replica.await_commit(proposal)), self.core.rt.sleep(timeout)).await {
            Either::Left((Ok(()), _)) => Ok(()),
            Either::Left((Err(_), _)) => Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            Either::Right(_) => Err(Failure::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "the change is in the leader's log, but a majority of the new voters does not \
                 have it yet",
            )),
        }
    }

    /// Notes whether an operator has taken a node's vote, in a cluster that chooses its voters.
    pub(super) async fn note_no_vote(&self, key: ReplicaKey, is_set: bool) -> Result<(), Failure> {
        let note = Note::NoVote(key.id);
        let changes = self.read(|controller| {
            Note::Joinable.is_set(controller.image()) && note.is_set(controller.image()) != is_set
        });
        if changes != Ok(true) {
            return Ok(());
        }
        self.write_note(note, is_set.then(|| SET.to_owned())).await
    }

    /// Gives a note a value or deletes it, and waits for the commit.
    pub(super) async fn write_note(
        &self,
        note: Note,
        value: Option<String>,
    ) -> Result<(), Failure> {
        let written =
            self.propose_only(move |controller, _| controller.write_note(note, value.as_deref()));
        written.await.map_err(|_| Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER))
    }

    /// Writes a voter change to the metadata log, between the controller's own records. Returns `None` if
    /// there was nothing to write.
    async fn change_voters(&self, change: VoterChange) -> Result<Option<Proposal>, Failure> {
        let _turn = self.writing.lock().await;
        if let (VoterChange::Add(key, _), Some(controller)) = (&change, &*self.state.borrow()) {
            controller.check_not_removed(key.id, &[key.directory])?;
        }
        let written = self.replica.change_voters(self.epoch, change).await.map_err(to_failure)?;
        if let (Some(_), Some(controller)) = (written, &mut *self.state.borrow_mut()) {
            controller.go_on_at(self.replica.end(), self.replica.kraft_version());
            controller.set_voters(self.replica.voter_ids());
        }
        Ok(written)
    }

    /// Requests the supported range of `kraft.version` from a new voter. A node that does not
    /// respond could not vote either, and would only make the majority larger.
    pub(super) async fn with_levels(
        &self,
        key: ReplicaKey,
        voter: Voter,
    ) -> Result<VoterChange, Failure> {
        let Some(endpoint) = self.replica.listener_among(&voter.endpoints) else {
            let why = "a voter needs a listener by which the others reach it";
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, why));
        };
        let endpoint = self.core.peers.node_at(key.id, endpoint);
        let levels = self.levels_of(&endpoint).await.map_err(|error| {
            let why = format!("the new voter does not respond, so it is not added: {error}");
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

    async fn levels_of(&self, voter: &Peer) -> Result<LevelRange, PeerError> {
        let response = self.core.peers.controllers.call(voter, &greeting(), TIMEOUT).await?;
        let response = response.read::<ApiVersionsResponse<'_>>()?;
        let known = response.supported_features.iter().find(|it| it.name == "kraft.version");
        // A node that does not list the feature supports only level 0.
        Ok(known.map_or(LevelRange { min: 0, max: 0 }, |known| LevelRange {
            min: known.min_version,
            max: known.max_version,
        }))
    }
}

/// Maps a rejected voter change to Kafka's error code.
pub(crate) fn to_failure(rejection: VoterRejection) -> Failure {
    let code = match rejection {
        VoterRejection::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        VoterRejection::Busy | VoterRejection::Behind => ErrorCode::REQUEST_TIMED_OUT,
        VoterRejection::StaticVoters => ErrorCode::UNSUPPORTED_VERSION,
        VoterRejection::Duplicate => ErrorCode::DUPLICATE_VOTER,
        VoterRejection::NotFound => ErrorCode::VOTER_NOT_FOUND,
        VoterRejection::Silent(_) => ErrorCode::INVALID_UPDATE_VERSION,
        _ => ErrorCode::INVALID_REQUEST,
    };
    Failure::new(code, rejection.to_string())
}

/// Builds a voter's endpoint from the fields of a request.
pub fn endpoint(name: &str, host: &str, port: u16) -> VoterEndpoint {
    VoterEndpoint { name: name.into(), host: host.into(), port }
}

/// How long to wait for a new voter's response.
const TIMEOUT: Duration = Duration::from_secs(2);

//! The errors of a follower of the metadata log, and how they are logged.

use engine::ids::Offset;
use net_core::peer::{Endpoint, PeerError};
use wire::error_code::ErrorCode;

/// Why fetching the metadata log failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::quorum) enum FollowError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("{endpoint} responded with {}{}", .code.name(), remedy(*.code))]
    Rejected { endpoint: Endpoint, code: ErrorCode },
    #[error("{endpoint} knows no leader")]
    NoLeader { endpoint: Endpoint },
    #[error("no controller is configured")]
    Nobody,
    /// The controller belongs to another cluster.
    #[error(
        "the controller at {endpoint} belongs to another cluster than this node, whose \
         cluster.id is {cluster_id}; if that controller has lost its disk, stop it, empty its log \
         directories, and let it join again. Otherwise correct the address, or use the log \
         directories of that cluster"
    )]
    OtherCluster { endpoint: Endpoint, cluster_id: String },
    /// The leader lacks committed records, so it is not followed.
    #[error(
        "the controller at {endpoint} lacks metadata that this node has committed below offset \
         {committed}, so it is not followed. One of the two runs on a restored or emptied disk, or has \
         joined such a node. Keep the disks of both, and choose a history by \"Two histories\" in the \
         manual. To give up this node's, stop it and move only __cluster_metadata-0 away; it then sets \
         aside the records that the cluster lacks"
    )]
    OtherHistory { endpoint: Endpoint, committed: Offset },
    /// The response was damaged. None of it was kept, so this node can continue with the next
    /// response or leader.
    #[error(
        "the leader sent damaged metadata: {0}; restart that controller, and it repairs its copy"
    )]
    Damaged(String),
    #[error(
        "this node cannot read its metadata log to compare it with the leader's: {0}; if that \
         lasts, restart this node, and it repairs its copy"
    )]
    Unreadable(String),
    /// A fatal error: this node cannot continue.
    #[error("{0}")]
    Defect(String),
}

impl FollowError {
    /// Whether an election or a stopped or moved controller explains the error. If that lasts,
    /// [`contact`](crate::quorum::contact) logs it.
    fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::NoLeader { .. }
                | Self::Rejected {
                    code: ErrorCode::BROKER_NOT_AVAILABLE
                        | ErrorCode::UNKNOWN_LEADER_EPOCH
                        | ErrorCode::FENCED_LEADER_EPOCH,
                    ..
                }
                | Self::Peer(
                    PeerError::Unreachable { refused: true, .. }
                        | PeerError::Closed { .. }
                        | PeerError::Misdirected(_)
                        | PeerError::Silent { .. }
                )
        )
    }

    /// Logs the error, unless it is among those `logged` since the last success.
    pub(super) fn log(self, logged: &mut Vec<Self>) {
        if self.is_routine() || logged.contains(&self) || logged.len() >= LOGGED_MAX {
            return logging::debug!("failed to fetch the metadata log, will retry: {self}");
        }
        logging::warn!("failed to fetch the metadata log, will retry: {self}");
        logged.push(self);
    }
}

fn remedy(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            "; add the user that this node logs in as to super.users on every node. The controller's log \
             names that user"
        }
        ErrorCode::UNKNOWN_SERVER_ERROR => {
            "; it may not have loaded its ACLs yet. If this lasts and its log says \"denied\", add the user named \
             there to super.users on every node"
        }
        _ => "",
    }
}

pub(in crate::quorum) fn defect(error: impl std::fmt::Display) -> FollowError {
    FollowError::Defect(error.to_string())
}

/// The number of different errors that are logged between two successes.
const LOGGED_MAX: usize = 16;

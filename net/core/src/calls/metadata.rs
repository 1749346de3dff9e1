//! Calls to core 0 that change the metadata or query the controller.

use engine::ids::{BrokerId, PartitionId};
use replication::controller::acls::{self, AclCreated};
use replication::controller::configs::AlterOutcome;
use replication::controller::create::{NewTopic, TopicOutcome};
use replication::controller::create_partitions::GrowOutcome;
use replication::controller::credentials::CredentialOutcome;
use replication::controller::delete::{DeleteOutcome, TopicRef};
use replication::controller::directories::AssignOutcome;
use replication::controller::elect::{ElectionKind, ElectionOutcome};
use replication::controller::heartbeat::HeartbeatReply;
use replication::controller::isr::AlterIsrOutcome;
use replication::controller::producer_ids::ProducerIdBlock;
use replication::controller::quotas::QuotaAltered;
use replication::controller::reassign::{Ongoing, ReassignOutcome};
use replication::controller::restore::RestoreStep;
use replication::controller::tokens::TokenMade;
use replication::controller::{Rejection, TooLarge};
use replication::quorum::QuorumDescription;
use wire::error_code::ErrorCode;
use wire::msg::restore_metadata::RestoreMetadataRequest;

use super::Failure;

/// The controller's result, or why the request had no effect.
pub type Decided<T> = Result<T, ProposeError>;

/// Why a metadata change was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The metadata log could not be written. It may work again once there is disk space.
    #[error("failed to write the metadata log: {0}")]
    Log(String),
    /// The change does not fit into one batch.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// This core or node is not, or is no longer, the quorum's leader.
    #[error("not the controller")]
    NotController,
    /// The controller panicked; the panic is in the log.
    #[error("the controller failed at this request")]
    Defect,
    /// The controller on another node rejected the request.
    #[error("{}", .0.message())]
    Rejected(ErrorCode),
    /// The controller on another node could not be reached.
    #[error("the controller cannot be reached: {0}")]
    Unreachable(String),
}

pub type TopicsCreated = Decided<Vec<TopicOutcome>>;
pub type TopicsDeleted = Decided<Vec<DeleteOutcome>>;
pub type PartitionsCreated = Decided<Vec<GrowOutcome>>;
pub type ConfigsAltered = Decided<Vec<AlterOutcome>>;
pub type CredentialsAltered = Decided<Vec<CredentialOutcome>>;
pub type QuotasAltered = Decided<Vec<QuotaAltered>>;
pub type TokenCreated = Decided<Result<TokenMade, Rejection>>;
/// The token's expiry, in Unix milliseconds.
pub type TokenChanged = Decided<Result<i64, Rejection>>;
pub type AclsCreated = Decided<Vec<AclCreated>>;
pub type AclsDeleted = Decided<Vec<acls::AclsDeleted>>;
pub type Accepted = Decided<Result<(), Rejection>>;
pub type LeadersElected = Decided<Vec<ElectionOutcome>>;
pub type ReassignmentsAltered = Decided<Vec<ReassignOutcome>>;
pub type Reassignments = Decided<Vec<Ongoing>>;
pub type Quorum = Decided<QuorumDescription>;
/// The broker epoch of the registration.
pub type Registered = Decided<Result<i64, Rejection>>;
pub type HeartbeatTaken = Decided<Result<HeartbeatReply, Rejection>>;
pub type IsrsAltered = Decided<Result<Vec<AlterIsrOutcome>, Rejection>>;
pub type DirectoriesAssigned = Decided<Result<Vec<AssignOutcome>, Rejection>>;
pub type ProducerIds = Decided<Result<ProducerIdBlock, Rejection>>;
/// The settings that were left out.
pub type MetadataRestored = Decided<Result<Vec<String>, Rejection>>;

/// One step of a restore from the object store.
pub struct RestoreMetadata(pub Box<RestoreMetadataRequest>);

impl RestoreMetadata {
    pub fn of(step: RestoreStep) -> Self {
        Self(Box::new(RestoreMetadataRequest {
            source: step.source,
            is_drill: step.is_drill,
            with_unlisted: step.with_unlisted,
            phase: step.phase,
            validate_only: step.validate_only,
            next_producer_id: step.next_producer_id,
            settings: step.settings,
            topics: step.topics,
        }))
    }

    pub fn step(&self) -> RestoreStep {
        let request = (*self.0).clone();
        RestoreStep {
            source: request.source,
            is_drill: request.is_drill,
            with_unlisted: request.with_unlisted,
            phase: request.phase,
            validate_only: request.validate_only,
            next_producer_id: request.next_producer_id,
            settings: request.settings,
            topics: request.topics,
        }
    }
}

/// A client's request, to be forwarded unchanged to the controller on another node.
pub struct Forward {
    /// The request's header and body.
    pub request: Vec<u8>,
    /// The client's principal, serialized as Kafka does.
    pub principal: Vec<u8>,
    /// The client's address: 4 or 16 bytes.
    pub host: Vec<u8>,
}

/// The response to a forwarded request, header included.
pub type Forwarded = Decided<Vec<u8>>;

/// Topics that the broker creates by itself, because they are needed and its metadata lacks them.
pub struct CreateMissing {
    pub topics: Vec<NewTopic>,
    /// Whether a client waits for the outcome. The call then returns soon, even if the controller does not
    /// respond.
    pub is_for_client: bool,
}

/// The topics of a [`CreateMissing`] that do not exist yet, by name.
pub type StillMissing = Vec<(String, NotCreated)>;

/// Why a topic does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotCreated {
    /// Its creation continues, or too many others are under way.
    Pending,
    /// The controller has not decided it.
    Failed(Failure),
    /// The controller has rejected it.
    Rejected(Failure),
}

impl From<NotCreated> for Failure {
    fn from(why: NotCreated) -> Self {
        match why {
            NotCreated::Pending => {
                Self::new(ErrorCode::REQUEST_TIMED_OUT, "the controller has not responded yet")
            }
            NotCreated::Failed(failure) | NotCreated::Rejected(failure) => failure,
        }
    }
}

/// Topics to delete.
pub struct DeleteTopics {
    pub topics: Vec<TopicRef>,
    /// The wall clock, from which the grace period of their remote segments counts.
    pub now_ms: i64,
}

/// Leaders to elect: of the partitions given, or of all that need one.
pub struct ElectLeaders {
    pub kind: ElectionKind,
    pub partitions: Option<Vec<(String, PartitionId)>>,
}

/// Reassignments to list: of the partitions given, or all.
pub struct ListReassignments(pub Option<Vec<(String, PartitionId)>>);

/// Requests the state of the metadata quorum.
pub struct DescribeQuorum;

/// A broker to unregister.
pub struct UnregisterBroker {
    pub id: BrokerId,
    /// Whether the node may not register or vote again.
    pub for_good: bool,
}

/// A controller to unregister.
pub struct UnregisterController(pub BrokerId);

/// Requests a block of producer ids for a broker.
pub struct AllocateProducerIds {
    pub broker: BrokerId,
    /// The broker epoch.
    pub epoch: i64,
}

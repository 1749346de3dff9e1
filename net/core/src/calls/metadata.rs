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
use replication::controller::mirror::{MirrorAction, MirrorReport};
use replication::controller::producer_ids::ProducerIdBlock;
use replication::controller::quotas::QuotaAltered;
use replication::controller::reassign::{OngoingReassignment, ReassignOutcome};
use replication::controller::restore::RestoreStep;
use replication::controller::tokens::IssuedToken;
use replication::controller::{DecisionTooLarge, Rejection};
use replication::quorum::QuorumDescription;
use wire::error_code::ErrorCode;
use wire::msg::alter_mirror::AlterMirrorRequest;
use wire::msg::report_mirror::{RejectedTopic, ReportMirrorRequest};
use wire::msg::restore_metadata::RestoreMetadataRequest;

use super::Failure;

/// The controller's result, or why the request had no effect.
pub type ControllerResult<T> = Result<T, ProposeError>;

/// Why a metadata change was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The metadata log could not be written. It may work again once there is disk space.
    #[error("failed to write the metadata log: {0}")]
    Log(String),
    /// The change does not fit into one batch.
    #[error(transparent)]
    TooLarge(#[from] DecisionTooLarge),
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

pub type TopicsCreated = ControllerResult<Vec<TopicOutcome>>;
pub type TopicsDeleted = ControllerResult<Vec<DeleteOutcome>>;
pub type PartitionsCreated = ControllerResult<Vec<GrowOutcome>>;
pub type ConfigsAltered = ControllerResult<Vec<AlterOutcome>>;
pub type CredentialsAltered = ControllerResult<Vec<CredentialOutcome>>;
pub type QuotasAltered = ControllerResult<Vec<QuotaAltered>>;
pub type TokenCreated = ControllerResult<Result<IssuedToken, Rejection>>;
/// The token's expiry, in Unix milliseconds.
pub type TokenChanged = ControllerResult<Result<i64, Rejection>>;
pub type AclsCreated = ControllerResult<Vec<AclCreated>>;
pub type AclsDeleted = ControllerResult<Vec<acls::AclsDeleted>>;
pub type ChangeAccepted = ControllerResult<Result<(), Rejection>>;
pub type LeadersElected = ControllerResult<Vec<ElectionOutcome>>;
pub type ReassignmentsAltered = ControllerResult<Vec<ReassignOutcome>>;
pub type Reassignments = ControllerResult<Vec<OngoingReassignment>>;
pub type Quorum = ControllerResult<QuorumDescription>;
/// The broker epoch of the registration.
pub type BrokerRegistered = ControllerResult<Result<i64, Rejection>>;
pub type HeartbeatAccepted = ControllerResult<Result<HeartbeatReply, Rejection>>;
pub type IsrsAltered = ControllerResult<Result<Vec<AlterIsrOutcome>, Rejection>>;
pub type DirectoriesAssigned = ControllerResult<Result<Vec<AssignOutcome>, Rejection>>;
pub type ProducerIds = ControllerResult<Result<ProducerIdBlock, Rejection>>;
/// The settings that were left out.
pub type MetadataRestored = ControllerResult<Result<Vec<String>, Rejection>>;
/// The topics whose state has changed.
pub type MirrorAltered = ControllerResult<Result<Vec<String>, Rejection>>;
pub type MirrorReported = ControllerResult<Result<Vec<RejectedTopic>, Rejection>>;

/// An operator's action on a mirror.
pub struct AlterMirror(pub Box<AlterMirrorRequest>);

impl AlterMirror {
    pub fn into_action(self, now_ms: i64) -> MirrorAction {
        let request = *self.0;
        MirrorAction {
            mirror: request.mirror,
            action: request.action,
            validate_only: request.validate_only,
            settings: request.settings,
            topics: request.topics,
            adopted: request.adopted,
            cuts: request.cuts,
            now_ms,
        }
    }
}

/// A broker's report about a mirror.
pub struct ReportMirror(pub Box<ReportMirrorRequest>);

impl ReportMirror {
    pub fn into_report(self) -> MirrorReport {
        let request = *self.0;
        MirrorReport {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            mirror: request.mirror,
            mirror_id: request.mirror_id,
            source_cluster_id: request.source_cluster_id,
            topics: request.topics,
            failed_topics: request.failed_topics,
            acls: request.acls,
            partitions: request.partitions,
            empty_schemas: request.empty_schemas,
            schemas_step: request.schemas_step,
            skipped_producer_ids: request.skipped_producer_ids,
        }
    }
}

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
pub struct ForwardRequest {
    /// The request's header and body.
    pub request: Vec<u8>,
    /// The client's principal, serialized as Kafka does.
    pub principal: Vec<u8>,
    pub groups: security::oauth::Groups,
    /// The client's address: 4 or 16 bytes.
    pub host: Vec<u8>,
}

/// The response to a forwarded request, header included.
pub type ForwardedResponse = ControllerResult<Vec<u8>>;

/// Topics that the broker creates by itself, because they are needed and its metadata lacks them.
pub struct CreateMissing {
    pub topics: Vec<NewTopic>,
    /// Whether a client waits for the outcome. The call then returns soon, even if the controller does not
    /// respond.
    pub is_for_client: bool,
    /// The client for the audit log. `None` if the node needs the topics itself, or the log is off.
    pub by: Option<super::audit::Actor>,
}

/// The topics of a [`CreateMissing`] that do not exist yet, by name.
pub type UncreatedTopics = Vec<(String, NotCreatedReason)>;

/// Why a topic does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotCreatedReason {
    /// The topic's creation continues, or too many other creations are under way.
    Pending,
    /// The controller has not decided the creation.
    Failed(Failure),
    /// The controller has rejected the creation.
    Rejected(Failure),
}

impl From<NotCreatedReason> for Failure {
    fn from(why: NotCreatedReason) -> Self {
        match why {
            NotCreatedReason::Pending => {
                Self::new(ErrorCode::REQUEST_TIMED_OUT, "the controller has not responded yet")
            }
            NotCreatedReason::Failed(failure) | NotCreatedReason::Rejected(failure) => failure,
        }
    }
}

/// Topics to delete.
pub struct DeleteTopics {
    pub topics: Vec<TopicRef>,
    /// The wall clock, from which the grace period of the topics' remote segments counts.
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

/// Reports the highest id that the schema registry has issued.
pub struct NoteSchemaId(pub i32);

/// Requests a block of producer ids for a broker.
pub struct AllocateProducerIds {
    pub broker: BrokerId,
    /// The broker epoch.
    pub epoch: i64,
}

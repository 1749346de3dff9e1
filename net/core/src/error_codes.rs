//! Maps internal errors to Kafka's error codes. This is the only place that knows both.

use coordinator::group::GroupError;
use coordinator::share_partition::AcknowledgeError;
use coordinator::share_state::StateError;
use coordinator::txn::TxnError;
use engine::batch::BatchHeader;
use engine::batch::validate::ValidateError;
use engine::compress::Codec;
use engine::error::{AckError, AppendError, LogError, ReadError, RemoteError};
use engine::producer::ProducerError;
use replication::controller::{ErrorKind, Rejection};
use wire::error_code::ErrorCode;

pub use crate::calls::Failure;
use crate::calls::audit::Outcome;
use crate::calls::metadata::ProposeError;
use crate::calls::no_host::NoCoordinator;
use crate::calls::sessions::SessionError;
use crate::core::partitions::UnservedReason;
use crate::mesh::CallError;

/// What an error code says about a change, for the audit log.
pub fn audit_outcome(code: ErrorCode) -> Outcome {
    match code {
        ErrorCode::NONE => Outcome::Ok,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        | ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
        | ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
        | ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH => Outcome::Denied(code.name()),
        // These also end the wait for a change that has been appended, and that may still be committed.
        ErrorCode::REQUEST_TIMED_OUT
        | ErrorCode::NOT_CONTROLLER
        | ErrorCode::NOT_COORDINATOR
        | ErrorCode::NOT_LEADER_OR_FOLLOWER
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::BROKER_NOT_AVAILABLE
        | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        | ErrorCode::KAFKA_STORAGE_ERROR
        | ErrorCode::UNKNOWN_SERVER_ERROR => Outcome::Unknown(code.name()),
        _ => Outcome::Failed(code.name()),
    }
}

/// Kafka's name for an error code.
pub fn name_of(code: i16) -> &'static str {
    ErrorCode(code).name()
}

/// An internal error that maps to a Kafka error code.
pub trait ToErrorCode {
    fn code(&self) -> ErrorCode;
}

impl ToErrorCode for LogError {
    fn code(&self) -> ErrorCode {
        match self {
            // A retriable code: a log that is being closed or changed will soon be served again, by
            // this broker or another.
            Self::Closed | Self::Retry => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            _ => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

impl ToErrorCode for ReadError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::OldEpoch { .. } => ErrorCode::FENCED_LEADER_EPOCH,
            Self::NewEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
            Self::Log(error) => error.code(),
            Self::Remote(error) => error.code(),
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

/// Never OFFSET_OUT_OF_RANGE, which would make consumers skip the records.
impl ToErrorCode for RemoteError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotLocal { .. } => ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE,
            Self::CatalogLoading => ErrorCode::REPLICA_NOT_AVAILABLE,
            Self::Timeout => ErrorCode::REQUEST_TIMED_OUT,
            _ => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

impl ToErrorCode for AckError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::NotEnoughReplicas { .. } => ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
            Self::Log(error) => error.code(),
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl ToErrorCode for AppendError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(error) => error.code(),
            Self::Producer(error) => error.code(),
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::OtherEpoch { expected, current } if expected < current => {
                ErrorCode::FENCED_LEADER_EPOCH
            }
            Self::OtherEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
            Self::NotEnoughReplicas { .. } => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::Mirrored(role) => role.code(),
            Self::Log(error) => error.code(),
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl ToErrorCode for engine::error::MirrorRole {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Copying => ErrorCode::POLICY_VIOLATION,
            // Every client retries this error, and knows that nothing was appended.
            Self::Stopping | Self::Frozen => ErrorCode::NOT_ENOUGH_REPLICAS,
        }
    }
}

impl ToErrorCode for ValidateError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::CorruptMessage(_) | Self::CorruptChecksum { .. } => ErrorCode::CORRUPT_MESSAGE,
            Self::InvalidRecord(_) => ErrorCode::INVALID_RECORD,
            Self::UncheckedSchemaIds | Self::OverAllowance => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::InvalidTimestamp(_) => ErrorCode::INVALID_TIMESTAMP,
            Self::MessageTooLarge { .. } | Self::OpensTooLarge(_) => ErrorCode::MESSAGE_TOO_LARGE,
            Self::RecordListTooLarge { .. } => ErrorCode::RECORD_LIST_TOO_LARGE,
            Self::UnsupportedCompressionType { .. } => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
            Self::UnsupportedForMessageFormat { .. } => ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT,
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl ToErrorCode for ProducerError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidProducerEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::OutOfOrderSequence { .. } | Self::NotFirstOfEpoch { .. } => {
                ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            }
            Self::SequenceGap { .. } => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::OutsideTransaction { .. } | Self::NotInTransaction { .. } => {
                ErrorCode::INVALID_TXN_STATE
            }
            Self::CoordinatorFenced { .. } => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl ToErrorCode for NoCoordinator {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Loading => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Self::Elsewhere | Self::CutOff => ErrorCode::NOT_COORDINATOR,
        }
    }
}

impl From<NoCoordinator> for ErrorCode {
    fn from(error: NoCoordinator) -> Self {
        error.code()
    }
}

impl ToErrorCode for GroupError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidGroupId => ErrorCode::INVALID_GROUP_ID,
            Self::InvalidSessionTimeout { .. } => ErrorCode::INVALID_SESSION_TIMEOUT,
            Self::NameTooLong { .. } => ErrorCode::INVALID_REQUEST,
            Self::Full { .. } => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::OutOfMemory | Self::Unwritten => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            Self::NotFound | Self::NotConsumer | Self::NotShare | Self::NotUpgraded(_) => {
                ErrorCode::GROUP_ID_NOT_FOUND
            }
            Self::NotStreams => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::InvalidTopology => ErrorCode::STREAMS_INVALID_TOPOLOGY,
            Self::Busy => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Self::UnknownPartition | Self::NoShareState => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::ShareState(failure) => ErrorCode(failure.code),
            Self::NotEmpty => ErrorCode::NON_EMPTY_GROUP,
            Self::MemberIdRequired => ErrorCode::MEMBER_ID_REQUIRED,
            Self::UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::FencedInstance => ErrorCode::FENCED_INSTANCE_ID,
            Self::IllegalGeneration { .. } => ErrorCode::ILLEGAL_GENERATION,
            Self::Rebalancing => ErrorCode::REBALANCE_IN_PROGRESS,
            Self::InconsistentProtocol | Self::MalformedSubscription => {
                ErrorCode::INCONSISTENT_GROUP_PROTOCOL
            }
            Self::MetadataTooLarge { .. } => ErrorCode::OFFSET_METADATA_TOO_LARGE,
            Self::Subscribed => ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC,
            Self::NotHere => ErrorCode::NOT_COORDINATOR,
            Self::InvalidRequest(_) => ErrorCode::INVALID_REQUEST,
            Self::UnsupportedAssignor => ErrorCode::UNSUPPORTED_ASSIGNOR,
            Self::InvalidPattern => ErrorCode::INVALID_REGULAR_EXPRESSION,
            Self::FencedMemberEpoch { .. } => ErrorCode::FENCED_MEMBER_EPOCH,
            Self::StaleMemberEpoch { .. } => ErrorCode::STALE_MEMBER_EPOCH,
            Self::UnreleasedInstance => ErrorCode::UNRELEASED_INSTANCE_ID,
            Self::UnsupportedVersion => ErrorCode::UNSUPPORTED_VERSION,
            Self::ProducerFenced => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::NotInTxn => ErrorCode::INVALID_TXN_STATE,
            Self::CoordinatorFenced => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
            // Kafka returns this code for group state that is too large.
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl ToErrorCode for TxnError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) => ErrorCode::INVALID_REQUEST,
            Self::InvalidTimeout { .. } => ErrorCode::INVALID_TRANSACTION_TIMEOUT,
            Self::InvalidProducerIdMapping => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
            Self::ProducerFenced => ErrorCode::PRODUCER_FENCED,
            Self::ConcurrentTransactions => ErrorCode::CONCURRENT_TRANSACTIONS,
            Self::InvalidTxnState => ErrorCode::INVALID_TXN_STATE,
            Self::TransactionAbortable => ErrorCode::TRANSACTION_ABORTABLE,
            Self::NotFound => ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
            Self::NoProducerId => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Self::OutOfMemory | Self::Unwritten => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            Self::NotCoordinator => ErrorCode::NOT_COORDINATOR,
            // Kafka returns this code for a record that is too large.
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl ToErrorCode for StateError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) | Self::Uninitialized => ErrorCode::INVALID_REQUEST,
            Self::FencedLeader { .. } => ErrorCode::FENCED_LEADER_EPOCH,
            Self::FencedState { .. } => ErrorCode::FENCED_STATE_EPOCH,
            Self::TooLarge { .. } => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::OutOfMemory | Self::Unwritten(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            Self::Unloaded => ErrorCode::NOT_COORDINATOR,
        }
    }
}

impl ToErrorCode for CallError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Panicked => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::Stopped => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        }
    }
}

impl ToErrorCode for AcknowledgeError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotHeld(_) | Self::RenewalForbidden => ErrorCode::INVALID_RECORD_STATE,
            _ => ErrorCode::INVALID_REQUEST,
        }
    }
}

impl ToErrorCode for UnservedReason {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotHere => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::Offline(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

impl ToErrorCode for ProposeError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Log(_) => ErrorCode::KAFKA_STORAGE_ERROR,
            Self::TooLarge(_) => ErrorCode::RECORD_LIST_TOO_LARGE,
            Self::NotController => ErrorCode::NOT_CONTROLLER,
            Self::Defect => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::Rejected(code) => *code,
            Self::Unreachable(_) => ErrorCode::REQUEST_TIMED_OUT,
        }
    }
}

impl ToErrorCode for Rejection {
    fn code(&self) -> ErrorCode {
        match self.kind {
            ErrorKind::UnknownTopicOrPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ErrorKind::NotLeaderOrFollower => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            ErrorKind::InvalidTopic => ErrorCode::INVALID_TOPIC_EXCEPTION,
            ErrorKind::UnsupportedVersion => ErrorCode::UNSUPPORTED_VERSION,
            ErrorKind::TopicAlreadyExists => ErrorCode::TOPIC_ALREADY_EXISTS,
            ErrorKind::InvalidPartitions => ErrorCode::INVALID_PARTITIONS,
            ErrorKind::InvalidReplicationFactor => ErrorCode::INVALID_REPLICATION_FACTOR,
            ErrorKind::InvalidReplicaAssignment => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            ErrorKind::InvalidConfig => ErrorCode::INVALID_CONFIG,
            ErrorKind::NotController => ErrorCode::NOT_CONTROLLER,
            ErrorKind::InvalidRequest => ErrorCode::INVALID_REQUEST,
            ErrorKind::PolicyViolation => ErrorCode::POLICY_VIOLATION,
            ErrorKind::TopicDeletionDisabled => ErrorCode::TOPIC_DELETION_DISABLED,
            ErrorKind::FencedLeaderEpoch => ErrorCode::FENCED_LEADER_EPOCH,
            ErrorKind::UnsupportedSaslMechanism => ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            ErrorKind::ResourceNotFound => ErrorCode::RESOURCE_NOT_FOUND,
            ErrorKind::DuplicateResource => ErrorCode::DUPLICATE_RESOURCE,
            ErrorKind::UnacceptableCredential => ErrorCode::UNACCEPTABLE_CREDENTIAL,
            ErrorKind::StaleBrokerEpoch => ErrorCode::STALE_BROKER_EPOCH,
            ErrorKind::PreferredLeaderNotAvailable => ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
            ErrorKind::EligibleLeadersNotAvailable => ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
            ErrorKind::ElectionNotNeeded => ErrorCode::ELECTION_NOT_NEEDED,
            ErrorKind::NoReassignmentInProgress => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
            ErrorKind::InvalidUpdateVersion => ErrorCode::INVALID_UPDATE_VERSION,
            ErrorKind::UnknownTopicId => ErrorCode::UNKNOWN_TOPIC_ID,
            ErrorKind::DuplicateBrokerRegistration => ErrorCode::DUPLICATE_BROKER_REGISTRATION,
            ErrorKind::BrokerIdNotRegistered => ErrorCode::BROKER_ID_NOT_REGISTERED,
            ErrorKind::InconsistentClusterId => ErrorCode::INCONSISTENT_CLUSTER_ID,
            ErrorKind::IneligibleReplica => ErrorCode::INELIGIBLE_REPLICA,
            ErrorKind::NewLeaderElected => ErrorCode::NEW_LEADER_ELECTED,
            ErrorKind::InvalidRegistration => ErrorCode::INVALID_REGISTRATION,
            ErrorKind::ControllerIdNotRegistered => ErrorCode::CONTROLLER_ID_NOT_REGISTERED,
            ErrorKind::DelegationTokenNotFound => ErrorCode::DELEGATION_TOKEN_NOT_FOUND,
            ErrorKind::DelegationTokenOwnerMismatch => ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH,
            ErrorKind::DelegationTokenExpired => ErrorCode::DELEGATION_TOKEN_EXPIRED,
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

/// Converts an error code from a remote controller back into a `Rejection`.
pub fn rejection_of(code: ErrorCode) -> Rejection {
    let kind = REJECTIONS.iter().copied().find(|kind| {
        let rejection = Rejection { kind: *kind, message: None };
        rejection.code() == code
    });
    let message = kind.is_none().then(|| code.message().to_owned());
    Rejection { kind: kind.unwrap_or(ErrorKind::UnknownServerError), message }
}

/// The error kinds that `rejection_of` can recover from an error code.
const REJECTIONS: &[ErrorKind] = &[
    ErrorKind::UnknownTopicOrPartition,
    ErrorKind::NotLeaderOrFollower,
    ErrorKind::InvalidTopic,
    ErrorKind::UnsupportedVersion,
    ErrorKind::TopicAlreadyExists,
    ErrorKind::InvalidPartitions,
    ErrorKind::InvalidReplicationFactor,
    ErrorKind::InvalidReplicaAssignment,
    ErrorKind::InvalidConfig,
    ErrorKind::NotController,
    ErrorKind::InvalidRequest,
    ErrorKind::PolicyViolation,
    ErrorKind::FencedLeaderEpoch,
    ErrorKind::StaleBrokerEpoch,
    ErrorKind::InvalidUpdateVersion,
    ErrorKind::UnknownTopicId,
    ErrorKind::IneligibleReplica,
    ErrorKind::NewLeaderElected,
    ErrorKind::ResourceNotFound,
    ErrorKind::InconsistentClusterId,
];

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        let code = rejection.code();
        match rejection.message {
            Some(message) => Self::new(code, message),
            None => Self::bare(code),
        }
    }
}

impl ToErrorCode for SessionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotFound => ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
            Self::Epoch { .. } => ErrorCode::INVALID_FETCH_SESSION_EPOCH,
            Self::TopicIds => ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
        }
    }
}

/// Adapts an error code to the Fetch version. Clients up to v5 do not know KAFKA_STORAGE_ERROR and would
/// treat it as fatal, when they should look for the new leader.
pub fn fetch_error_code(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::KAFKA_STORAGE_ERROR if version <= 5 => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        code => code,
    }
}

/// Checks that a Produce of this version may carry the batch: zstd needs version 7. Fetch has no
/// such check: as in Kafka since 4.0, old versions get zstd batches unchanged.
pub fn check_codec(batch: &[u8], version: i16) -> Result<(), ErrorCode> {
    let zstd = |batch: &BatchHeader| batch.attributes.codec() == Some(Codec::Zstd);
    match version < 7 && BatchHeader::decode(batch).is_ok_and(|batch| zstd(&batch)) {
        true => Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE),
        false => Ok(()),
    }
}

impl Failure {
    /// A failure with the error's code and its message.
    pub fn from_error(error: &(impl ToErrorCode + std::fmt::Display)) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_fetch_versions_get_error_codes_that_they_know() {
        let storage = ErrorCode::KAFKA_STORAGE_ERROR;
        assert_eq!(fetch_error_code(storage, 5), ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(fetch_error_code(storage, 6), storage);
        let other = ErrorCode::OFFSET_OUT_OF_RANGE;
        assert_eq!(fetch_error_code(other, 4), other);
    }
}

//! The controller's errors: a kind, which the network layer maps to Kafka's error code, and Kafka's
//! message.

use std::fmt;

/// The rejection of a request or of one part of it. The cause is always the request or a transient
/// state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// Which of Kafka's errors this is.
    pub kind: ErrorKind,
    /// The message; `None` for the standard text of the error code.
    pub message: Option<String>,
}

/// The Kafka errors that a controller returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Kafka error code 3.
    UnknownTopicOrPartition,
    /// Kafka error code 6.
    NotLeaderOrFollower,
    /// Kafka error code 17.
    InvalidTopic,
    /// Kafka error code 33.
    UnsupportedSaslMechanism,
    /// Kafka error code 35.
    UnsupportedVersion,
    /// Kafka error code 36.
    TopicAlreadyExists,
    /// Kafka error code 37.
    InvalidPartitions,
    /// Kafka error code 38.
    InvalidReplicationFactor,
    /// Kafka error code 39.
    InvalidReplicaAssignment,
    /// Kafka error code 40.
    InvalidConfig,
    /// Kafka error code 41.
    NotController,
    /// Kafka error code 42.
    InvalidRequest,
    /// Kafka error code 44.
    PolicyViolation,
    /// Kafka error code 62.
    DelegationTokenNotFound,
    /// Kafka error code 63.
    DelegationTokenOwnerMismatch,
    /// Kafka error code 66.
    DelegationTokenExpired,
    /// Kafka error code 73.
    TopicDeletionDisabled,
    /// Kafka error code 74.
    FencedLeaderEpoch,
    /// Kafka error code 77.
    StaleBrokerEpoch,
    /// Kafka error code 80.
    PreferredLeaderNotAvailable,
    /// Kafka error code 83.
    EligibleLeadersNotAvailable,
    /// Kafka error code 84.
    ElectionNotNeeded,
    /// Kafka error code 85.
    NoReassignmentInProgress,
    /// Kafka error code 91.
    ResourceNotFound,
    /// Kafka error code 92.
    DuplicateResource,
    /// Kafka error code 93.
    UnacceptableCredential,
    /// Kafka error code 95.
    InvalidUpdateVersion,
    /// Kafka error code 100.
    UnknownTopicId,
    /// Kafka error code 101.
    DuplicateBrokerRegistration,
    /// Kafka error code 102.
    BrokerIdNotRegistered,
    /// Kafka error code 104.
    InconsistentClusterId,
    /// Kafka error code 107.
    IneligibleReplica,
    /// Kafka error code 108.
    NewLeaderElected,
    /// Kafka error code 119.
    InvalidRegistration,
    /// Kafka error code 136.
    ControllerIdNotRegistered,
    /// Kafka error code −1: a practically unlimited resource, such as producer ids, is exhausted.
    UnknownServerError,
}

impl Rejection {
    /// A rejection with its own message.
    pub(super) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let mut message = message.into();
        cut(&mut message);
        Self { kind, message: Some(message) }
    }

    /// A rejection with the standard message of its error code.
    pub(super) fn plain(kind: ErrorKind) -> Self {
        Self { kind, message: None }
    }
}

/// Truncates a message, which may quote the request, so that it fits into a protocol string (32
/// KiB).
fn cut(message: &mut String) {
    if message.len() > MESSAGE_LEN_MAX {
        message.truncate(message.floor_char_boundary(MESSAGE_LEN_MAX));
        message.push('…');
    }
}

/// The maximum length of an error message; nobody reads more.
const MESSAGE_LEN_MAX: usize = 2048;

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{:?}: {message}", self.kind),
            None => write!(f, "{:?}", self.kind),
        }
    }
}

impl std::error::Error for Rejection {}

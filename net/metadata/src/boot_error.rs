//! Errors of startup and shutdown, and the process's exit codes.

use engine::error::{DirError, LogError, OpenError};
use replication::controller::notes::WAS_REMOVED;
use replication::features::FeatureError;
use replication::image::LoadError;
use replication::quorum::StartError;

/// The exit codes of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Stopped on request.
    Stopped = 0,
    /// A defect or a failing disk; the log says which.
    Failed = 1,
    /// The command line or the configuration is wrong.
    Usage = 2,
    /// A data directory cannot be used: it is locked or damaged, holds another program's files, belongs to
    /// another cluster or node, or was written by a newer release.
    Data = 3,
    /// An address cannot be listened on.
    Bind = 4,
    /// The machine lacks something: io_uring, memory to lock, descriptors.
    Machine = 5,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BootError {
    /// A log directory cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The log directories do not belong to the same cluster, or do not belong to this node.
    #[error("{0}")]
    Mismatch(String),
    /// A listener cannot be bound.
    #[error("cannot listen on {listener}: {reason}")]
    Bind {
        /// The listener, as configured.
        listener: String,
        /// The operating system's error message.
        reason: String,
    },
    /// A listener's OAuth signing keys cannot be loaded.
    #[error("the listener {listener} cannot load its OAuth signing keys: {reason}")]
    TokenKeys {
        /// The listener's name.
        listener: String,
        /// Why the keys cannot be loaded.
        reason: String,
    },
    /// The library, a keytab or a rule cannot be used.
    #[error("the listener {listener} cannot use Kerberos: {reason}")]
    Kerberos {
        /// The listener's name.
        listener: String,
        /// What is wrong, and the remedy.
        reason: String,
    },
    /// The certificates or the keytab with which this node connects to others cannot be used.
    #[error("connections to {to}: {reason}")]
    Outgoing {
        /// Brokers or controllers.
        to: &'static str,
        /// What is wrong, and the remedy.
        reason: String,
    },
    /// A listener's certificates cannot be loaded.
    #[error("the listener {listener} has no TLS: {reason}")]
    Tls {
        /// The listener's name.
        listener: String,
        /// What is wrong with a key or trust store.
        reason: String,
    },
    /// The node would admit or serve clients that it must not.
    #[error("{0}")]
    Logins(String),
    /// The metadata log, or a file beside it, cannot be used.
    #[error("metadata: {0}")]
    Metadata(String),
    /// A file of the metadata log is missing, or does not hold what was written.
    #[error("metadata: {0}")]
    DamagedMetadata(String),
    /// The metadata log was written by a newer release, or this node may not lead it.
    #[error("metadata quorum: {0}")]
    Quorum(#[from] StartError),
    /// The cluster that this node is to join does not respond, or rejects it.
    #[error("cannot join the cluster: {0}")]
    Cluster(String),
    /// The options or settings do not let this node join the cluster.
    #[error("cannot join the cluster: {0}")]
    Join(String),
    /// `odradek node remove` has removed this node.
    #[error(
        "node {0} {WAS_REMOVED}; to use this machine again, start it with empty log \
         directories and --join, as a new node. With --cluster it would begin a cluster of its own"
    )]
    Removed(i32),
    /// A shutdown was requested while the node waited for the cluster.
    #[error("the node was stopped during startup")]
    Stopped,
    /// The cluster has a feature level that this release does not support.
    #[error(transparent)]
    Feature(#[from] FeatureError),
    /// Adopting partitions failed.
    #[error(transparent)]
    Adopt(#[from] AdoptError),
    /// The node served, but its shutdown was not clean.
    #[error("the shutdown was not clean: {0}")]
    Unclean(String),
}

impl BootError {
    /// The exit code for this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Dir(_)
            | Self::Mismatch(_)
            | Self::Metadata(_)
            | Self::DamagedMetadata(_)
            | Self::Quorum(_)
            | Self::Removed(_)
            | Self::Feature(_) => ExitCode::Data,
            Self::Stopped => ExitCode::Stopped,
            Self::Tls { .. }
            | Self::TokenKeys { .. }
            | Self::Kerberos { .. }
            | Self::Outgoing { .. }
            | Self::Logins(_)
            | Self::Join(_) => ExitCode::Usage,
            Self::Bind { .. } => ExitCode::Bind,
            Self::Adopt(_) | Self::Cluster(_) | Self::Unclean(_) => ExitCode::Failed,
        }
    }
}

/// Why adopting partitions failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdoptError {
    /// A directory with the partition's name already exists.
    #[error("{path} is there already; it belongs to no topic of this node: move it away")]
    InTheWay {
        /// The directory.
        path: String,
    },
    /// Reading the source or writing the copy failed.
    #[error("cannot copy {path}: {message}")]
    Copy {
        /// File or directory.
        path: String,
        /// The operating system's error message.
        message: String,
    },
    /// The controller rejected the topics.
    #[error("{0}")]
    Rejected(String),
    /// The metadata could not be written.
    #[error("the metadata was not changed: {0}")]
    Metadata(String),
    /// The partitions were adopted, but this one's log start offset could not be restored, so consumers can
    /// read records that had been deleted.
    #[error(
        "{partition} was adopted, but does not start at {start} as it did: {message}; delete the \
         records below with DeleteRecords"
    )]
    Start {
        /// Topic and partition.
        partition: String,
        /// The log start offset that the partition should have.
        start: i64,
        /// Why that offset could not be set.
        message: String,
    },
    /// The partitions were adopted, but this many cannot be opened.
    #[error(
        "{} adopted, but can't be opened; the log above says why",
        lean::count(.0, "partition was", "partitions were")
    )]
    Offline(usize),
}

macro_rules! metadata_errors {
    ($($error:ty),*) => {
        $(impl From<$error> for BootError {
            fn from(error: $error) -> Self {
                Self::Metadata(error.to_string())
            }
        })*
    };
}

metadata_errors!(OpenError, LogError, LoadError);

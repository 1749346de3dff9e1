//! Why a node did not start, or did not stop in order; and with which code the process ends.

use engine::error::{DirError, LogError, OpenError};
use replication::features::FeatureError;
use replication::image::LoadError;
use replication::quorum::StartError;

/// The codes with which the process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Stopped as asked.
    Stopped = 0,
    /// A defect or a failing disk; the log says which.
    Failed = 1,
    /// The command line or the configuration is wrong.
    Usage = 2,
    /// A data directory cannot be used: locked, foreign, damaged, of another cluster or node, or
    /// written by a newer release.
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
    /// A log directory.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// Directories that do not belong together, or not to this node.
    #[error("{0}")]
    Mismatch(String),
    /// A listener.
    #[error("cannot listen on {listener}: {reason}")]
    Bind {
        /// As configured.
        listener: String,
        /// The system's words.
        reason: String,
    },
    /// The keys by which a listener checks tokens.
    #[error("the listener {listener} cannot check tokens: {reason}")]
    TokenKeys {
        /// Which.
        listener: String,
        /// Why.
        reason: String,
    },
    /// The certificates of a listener.
    #[error("the listener {listener} has no TLS: {reason}")]
    Tls {
        /// Its name.
        listener: String,
        /// What is wrong with a key or trust store.
        reason: String,
    },
    /// The metadata log, or a file beside it.
    #[error("metadata: {0}")]
    Metadata(String),
    /// A file of the metadata log is missing, or does not hold what was written.
    #[error("metadata: {0}")]
    DamagedMetadata(String),
    /// The log was written by something newer, or is not this node's to lead.
    #[error("metadata quorum: {0}")]
    Quorum(#[from] StartError),
    /// The cluster that this node is to join does not answer, or does not want it.
    #[error("cannot join the cluster: {0}")]
    Cluster(String),
    /// It was asked to stop while it waited for the cluster.
    #[error("stopped before it served")]
    Stopped,
    /// A feature level that is not known here.
    #[error(transparent)]
    Feature(#[from] FeatureError),
    /// Partitions were to be taken in.
    #[error(transparent)]
    Adopt(#[from] AdoptError),
    /// The node served, and could not close everything.
    #[error("stopped, but not in order: {0}")]
    Unclean(String),
}

impl BootError {
    /// The code for the process to end with.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Dir(_)
            | Self::Mismatch(_)
            | Self::Metadata(_)
            | Self::DamagedMetadata(_)
            | Self::Quorum(_)
            | Self::Feature(_) => ExitCode::Data,
            Self::Stopped => ExitCode::Stopped,
            Self::Tls { .. } | Self::TokenKeys { .. } => ExitCode::Usage,
            Self::Bind { .. } => ExitCode::Bind,
            Self::Adopt(_) | Self::Cluster(_) | Self::Unclean(_) => ExitCode::Failed,
        }
    }
}

/// Why nothing was taken in.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdoptError {
    /// A directory of that name is there.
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
        /// The system's words.
        message: String,
    },
    /// The controller refused.
    #[error("{0}")]
    Refused(String),
    /// The metadata could not be written.
    #[error("the metadata was not changed: {0}")]
    Metadata(String),
    /// They are part of the cluster now; this one shows records that were deleted before.
    #[error(
        "{partition} was taken in, but does not start at {start} as it did: {message}; delete the \
         records below with DeleteRecords"
    )]
    Start {
        /// Topic and partition.
        partition: String,
        /// Where it has to start.
        start: i64,
        /// Why it doesn't.
        message: String,
    },
    /// They are part of the cluster now, but not all can be served.
    #[error("{0} partitions were taken in, but can't be opened; the log above says why")]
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

//! The errors for rejected settings.
//!
//! [`ConfigError`] is for client requests and carries the text that Kafka sends. [`LoadError`] is
//! for the file or the command line and includes the location of the mistake.

use std::fmt;
use std::path::PathBuf;

use crate::kind::Kind;

/// A key or value that a client may not set.
///
/// The texts are Kafka's, sometimes with a hint appended. For a topic, Kafka returns INVALID_CONFIG
/// unless a variant says otherwise. For a broker it returns INVALID_REQUEST, but INVALID_CONFIG for
/// [`ConfigError::UnknownBrokerKey`], [`ConfigError::NotAList`] and the two ELR variants.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The key is not a topic key.
    #[error("Unknown topic config name: {key}{}", in_parens(.hint))]
    UnknownTopicKey {
        /// The key as sent.
        key: String,
        /// A key that was probably meant, or why the key is not known.
        hint: Option<String>,
    },
    /// The key is not a broker key. Kafka accepts and ignores such keys.
    #[error("Unknown config name: {key}{}", in_parens(.hint))]
    UnknownBrokerKey {
        /// The key as sent.
        key: String,
        /// A key that was probably meant, or why the key is not known.
        hint: Option<String>,
    },
    /// The key is not a group key.
    #[error("Unknown group config name: {key}")]
    UnknownGroupKey {
        /// The key as sent.
        key: String,
    },
    /// The key is not a telemetry subscription key. INVALID_REQUEST.
    #[error("Unknown client metrics configuration: {key}")]
    UnknownSubscriptionKey {
        /// The key as sent.
        key: String,
    },
    /// The push interval of a subscription is out of range. INVALID_REQUEST.
    #[error(
        "Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
    )]
    SubscriptionInterval {
        /// The value, milliseconds.
        value: i64,
    },
    /// The value is of the wrong type or outside its range.
    #[error("Invalid value {} for configuration {key}: {problem}", .problem.part().unwrap_or(value))]
    Invalid {
        /// The key.
        key: &'static str,
        /// The value as sent.
        value: String,
        /// What is wrong with the value.
        problem: Problem,
    },
    /// The value is valid in Kafka, but needs a feature that Odradek does not implement yet.
    #[error("Invalid value {value} for configuration {key}: {why}")]
    NotBuilt {
        /// The key.
        key: &'static str,
        /// The value as sent.
        value: String,
        /// Which feature is missing, and what can be set until it is implemented.
        why: &'static str,
    },
    /// The keys are read-only and cannot be updated dynamically.
    #[error("Cannot update these configs dynamically: [{}]", .keys.join(", "))]
    NotDynamic {
        /// The keys.
        keys: Vec<&'static str>,
    },
    /// The keys can be set only per broker, not as a cluster-wide default.
    #[error(
        "Cannot update these configs at default cluster level, broker id must be specified: [{}]",
        .keys.join(", ")
    )]
    NotClusterWide {
        /// The keys.
        keys: Vec<&'static str>,
    },
    /// APPEND or SUBTRACT on a key that is not a list.
    #[error("Can't {op} to key {key} because its type is not LIST.")]
    NotAList {
        /// The key as sent.
        key: String,
        /// `APPEND` or `SUBTRACT`.
        op: &'static str,
    },
    /// A list has an empty element.
    #[error("Configuration '{key}' values must not be empty.")]
    EmptyPart {
        /// The key.
        key: &'static str,
    },
    /// A key is set to null. This is INVALID_REQUEST even for a topic.
    #[error("Null value not supported for : {key}")]
    Null {
        /// The key as sent.
        key: String,
    },
    /// A key is set to null when a topic is created.
    #[error("Null value not supported for topic configs: {key}")]
    NullOnTopic {
        /// The key as sent.
        key: String,
    },
    /// A request names a key more than once. This is INVALID_REQUEST even for a topic.
    #[error("Error due to duplicate config keys")]
    DuplicateKeys,
    /// Values that are each valid contradict each other.
    #[error("{0}")]
    Conflict(String),
    /// With ELR enabled, `min.insync.replicas` cannot be set for a single broker.
    #[error("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")]
    MinIsrOfBrokerWithElr,
    /// With ELR enabled, the cluster-wide `min.insync.replicas` cannot be removed.
    #[error("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")]
    MinIsrRemovedWithElr,
}

/// What is wrong with a value, in Kafka's wording.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Problem {
    /// Neither `true` nor `false`.
    NotABool,
    /// Not a number, or wider than its type.
    NotANumber(Kind),
    /// Below the minimum.
    AtLeast(i64),
    /// Above the maximum.
    AtMost(i64),
    /// Neither within the range nor equal to the one extra value that is allowed.
    BetweenOr {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
        /// The one value allowed outside the range.
        or: i64,
    },
    /// Not one of the allowed values.
    OneOf {
        /// The allowed values.
        names: &'static [&'static str],
        /// For a list, the element that is not allowed.
        part: Option<String>,
    },
    /// A list has an empty element.
    EmptyPart,
    /// Anything else.
    Text(String),
}

/// Something wrong in the file or on the command line.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{origin}: {message}")]
pub struct LoadError {
    /// Where the setting came from.
    pub origin: Origin,
    /// Names the key, the value and the allowed values.
    pub message: String,
    /// Set if the cause is a file that cannot be read.
    pub unreadable: Option<UnreadableFile>,
}

/// A file that the startup configuration names, and that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableFile {
    /// `None` if it must not be shown, because it may be a misplaced password.
    pub path: Option<PathBuf>,
    /// The kind of the OS error.
    pub kind: std::io::ErrorKind,
}

impl LoadError {
    pub(crate) fn new(origin: Origin, message: String) -> Self {
        Self { origin, message: crate::text::shortened(message), unreadable: None }
    }
}

/// Why a command's options give no configuration.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ConfigureError {
    /// An option is malformed, so nothing was loaded.
    #[error("{0}")]
    Option(String),
    /// The settings were rejected.
    #[error(transparent)]
    Load(#[from] LoadErrors),
}

impl From<String> for ConfigureError {
    fn from(message: String) -> Self {
        Self::Option(message)
    }
}

/// All errors in the startup configuration, displayed one per line.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadErrors(pub Vec<LoadError>);

/// Where a static value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// In a file.
    File {
        /// The file's path as the user gave it.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// By the environment variable of this name.
    Environment(String),
    /// By `--set KEY=VALUE`.
    Set,
    /// By the option named, such as `--listen`.
    Flag(&'static str),
    /// Not set anywhere: the value follows from defaults.
    Default,
}

impl Problem {
    /// Records which list element caused the problem.
    pub(crate) fn of_part(self, part: &str) -> Self {
        match self {
            Self::OneOf { names, .. } => Self::OneOf { names, part: Some(part.to_owned()) },
            problem => problem,
        }
    }

    fn part(&self) -> Option<&String> {
        match self {
            Self::OneOf { part, .. } => part.as_ref(),
            _ => None,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotABool => f.write_str("Expected value to be either true or false"),
            Self::NotANumber(kind) => write!(f, "Not a number of type {kind}"),
            Self::AtLeast(min) => write!(f, "Value must be at least {min}"),
            Self::AtMost(max) => write!(f, "Value must be no more than {max}"),
            Self::BetweenOr { min, max, or } => {
                write!(f, "Value must be between {min} and {max} or equal to {or}")
            }
            Self::OneOf { names, .. } => write!(f, "String must be one of: {}", names.join(", ")),
            Self::EmptyPart => f.write_str("no part of the list may be empty"),
            Self::Text(text) => f.write_str(text),
        }
    }
}

impl fmt::Display for LoadErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, error) in self.0.iter().enumerate() {
            if i > 0 {
                f.write_str("\n")?;
            }
            error.fmt(f)?;
        }
        Ok(())
    }
}

impl std::error::Error for LoadErrors {}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Environment(variable) => f.write_str(variable),
            Self::Set => f.write_str("--set"),
            Self::Flag(flag) => f.write_str(flag),
            Self::Default => f.write_str("configuration"),
        }
    }
}

fn in_parens(hint: &Option<String>) -> String {
    hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default()
}

//! The configuration of tiered storage, from Odradek's keys or from those of Aiven's plug-in for Kafka.

mod store;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub(crate) use self::store::{Location, locate};
use crate::keys::TierSettings;
use crate::secret::Secret;

/// The internal topic that lists the remote segments.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

/// The key of that topic's replication factor.
pub const METADATA_REPLICATION_KEY: &str =
    "rlmm.config.remote.log.metadata.topic.replication.factor";

/// Tiered storage on a broker that has an object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierConfig {
    pub store: StoreConfig,
    /// The text before the name of every object.
    pub prefix: String,
    /// The size of a segment's chunks before compression.
    pub chunk_bytes: usize,
    /// The size of the parts of an upload.
    pub part_bytes: usize,
    /// Whether uploads are compressed.
    pub compression: bool,
    /// The number of store threads; 0 is one for every four cores.
    pub threads: usize,
    /// The memory of each core for uploads and remote reads.
    pub memory_bytes: usize,
    pub metadata_topic: MetadataTopic,
    pub backup_interval_ms: i64,
    /// Whether backups include passwords and SCRAM credentials.
    pub backup_credentials: bool,
    pub sweep_interval_ms: i64,
    /// How long one request to a directory may take.
    pub request_timeout_ms: i64,
}

/// The settings with which [`METADATA_TOPIC`] is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataTopic {
    pub partitions: i32,
    /// The wanted factor. A smaller cluster may get fewer replicas, as for the other internal topics.
    pub replication_factor: i16,
    pub min_isr: i32,
    pub retention_ms: i64,
}

/// An object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreConfig {
    /// A directory with one file for each object.
    Directory(PathBuf),
    S3(Box<S3Config>),
}

/// A bucket on a server that speaks S3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Config {
    pub bucket: String,
    pub region: String,
    /// Scheme, host and perhaps a port. Unless the style is by path, the host begins with the bucket's name.
    pub endpoint: String,
    pub is_path_style: bool,
    pub credentials: Credentials,
    /// The authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// `None` for the bucket's default.
    pub storage_class: Option<String>,
    /// Whether writes have a checksum header.
    pub sends_checksums: bool,
    pub request_timeout_ms: i64,
}

/// The only source that is used for credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// An access key from the configuration or the environment.
    Keys { id: Secret, secret: Secret, token: Option<Secret> },
    /// A token in a file, which Amazon's token service exchanges for a role.
    WebIdentity { role: String, token_file: String },
    /// The credentials of an ECS task, at this path of ECS's fixed address.
    Task { path: String },
    /// EKS Pod Identity.
    Pod { url: String, token_file: String },
    /// The metadata address of an EC2 instance.
    Instance,
}

impl TierConfig {
    /// The store and the prefix, in words.
    #[must_use]
    pub fn place(&self) -> String {
        match self.prefix.as_str() {
            "" => self.store.to_string(),
            prefix => format!("{}, under {prefix}", self.store),
        }
    }

    /// The default settings with this store and prefix.
    #[must_use]
    pub fn with_store(store: StoreConfig, prefix: &str) -> Self {
        let settings = TierSettings::read(crate::Key::default_value);
        Self::new(&settings, &Location { store, prefix: prefix.to_owned() })
    }

    pub(crate) fn new(settings: &TierSettings, location: &Location) -> Self {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        // A part must fit into the memory that is reserved for uploads.
        let part_bytes = settings.part_bytes.min(settings.memory_bytes / 4);
        Self {
            store: location.store.clone(),
            prefix: location.prefix.clone(),
            chunk_bytes: size(settings.chunk_bytes),
            part_bytes: size(part_bytes),
            compression: settings.compression,
            threads: settings.threads as usize,
            memory_bytes: size(settings.memory_bytes),
            metadata_topic: MetadataTopic {
                partitions: settings.metadata_partitions,
                replication_factor: settings.metadata_replication_factor,
                min_isr: settings.metadata_min_isr.into(),
                retention_ms: settings.metadata_retention_ms,
            },
            backup_interval_ms: settings.backup_interval_ms,
            backup_credentials: settings.backup_credentials,
            sweep_interval_ms: settings.sweep_interval_ms,
            request_timeout_ms: settings.request_timeout_ms,
        }
    }
}

impl TierSettings {
    /// Whether tiered storage is switched on. A controller needs no store for that.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.system_enable || !self.url.is_empty()
    }

    /// The bytes per second that the broker may upload; `i64::MAX` is no limit.
    #[must_use]
    pub fn copy_limit(&self) -> u64 {
        self.copy_bytes_per_second.min(self.upload_bytes_per_second)
    }
}

impl std::fmt::Display for StoreConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Directory(root) => write!(f, "the directory {}", root.display()),
            Self::S3(s3) => write!(f, "the bucket {} at {}", s3.bucket, s3.endpoint),
        }
    }
}

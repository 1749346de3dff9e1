//! The configuration of tiered storage, from Odradek's keys or from those of Aiven's plug-in for Kafka.

mod azure;
mod file;
mod gcs;
mod reader;
mod s3;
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
    Cloud(Box<CloudConfig>),
}

/// A bucket on a server. Azure calls it a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloudConfig {
    pub service: Service,
    pub bucket: String,
    /// Scheme, host and perhaps a port. On S3 the host begins with the bucket's name, unless the style is by
    /// path. On Azure the account may follow as a path.
    pub endpoint: String,
    pub credentials: Credentials,
    /// The authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// The name of the key with which the store encrypts new objects. It is no secret.
    pub encryption_key: Option<String>,
    pub request_timeout_ms: i64,
}

/// The protocol that a server speaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Service {
    S3(S3Config),
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage. The account may be empty if no account key is used.
    Azure {
        account: String,
    },
}

/// The settings that only S3 has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Config {
    pub region: String,
    pub is_path_style: bool,
    /// `None` for the bucket's default.
    pub storage_class: Option<String>,
    /// Whether writes have a checksum header.
    pub sends_checksums: bool,
    /// The profile to use from the file with the credentials.
    pub profile: Option<String>,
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
    /// The metadata address of an instance at Amazon or Google.
    Instance,
    /// A file that may change; see [`Service::credentials_in`].
    File(PathBuf),
    /// Google's JSON, with a service account's key or an access token.
    Json(Secret),
    /// None, for an emulator of Google's store.
    Anonymous,
    /// The key of a storage account on Azure.
    AccountKey(Secret),
    /// A shared access signature for Azure.
    SasToken(Secret),
    /// A token in a file, which Microsoft Entra ID exchanges at this URL.
    WorkloadIdentity { url: String, client: String, token_file: String },
    /// The metadata address of a machine on Azure. `client` chooses among several identities.
    ManagedIdentity { client: Option<String> },
}

impl Service {
    /// The credentials in the content of a file, and warnings about its lines.
    ///
    /// # Errors
    /// If it has none. No text shows a value from the file.
    pub fn credentials_in(&self, content: &[u8]) -> Result<(Credentials, Vec<String>), String> {
        type Read = fn(&mut file::Profile) -> Result<Credentials, String>;
        let (fields, wanted, read): (&[_], _, Read) = match self {
            Self::S3(it) => (&s3::FIELDS, it.profile.as_deref(), s3::credentials_in),
            Self::Azure { .. } => (&azure::FILE_FIELDS, None, azure::credentials_in),
            Self::Gcs => {
                let json =
                    crate::text::decode(content).map_err(|it| format!("line {}: {it}", it.line))?;
                return Ok((Credentials::Json(json.into()), Vec::new()));
            }
        };
        let mut profile = file::Profile::read(content, fields, wanted)?;
        match read(&mut profile) {
            Ok(credentials) => Ok((credentials, profile.warnings())),
            // An ignored line is the usual reason for a missing key.
            Err(why) => Err(profile.warnings().iter().fold(why, |all, it| format!("{all}; {it}"))),
        }
    }

    fn part_bytes(&self, settings: &TierSettings) -> u64 {
        let own = match self {
            Self::S3(_) => settings.part_bytes,
            Self::Gcs => settings.gcs_part_bytes,
            Self::Azure { .. } => settings.azure_part_bytes,
        };
        self.part_bytes_min().max(if own == 0 { settings.part_bytes } else { own })
    }

    fn part_bytes_min(&self) -> u64 {
        match self {
            Self::S3(_) | Self::Gcs => s3::S3_PART_BYTES_MIN,
            // The largest segment then needs less than Azure's 50 000 blocks.
            Self::Azure { .. } => 100 << 10,
        }
    }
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
        let wanted = match &location.store {
            StoreConfig::Directory(_) => settings.part_bytes,
            StoreConfig::Cloud(cloud) => cloud.service.part_bytes(settings),
        };
        // A part must fit into the memory that is reserved for uploads.
        let part_bytes = wanted.min(settings.memory_bytes / 4);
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
            Self::Cloud(cloud) => {
                let is_azure = matches!(cloud.service, Service::Azure { .. });
                let noun = if is_azure { "container" } else { "bucket" };
                write!(f, "the {noun} {} at {}", cloud.bucket, cloud.endpoint)
            }
        }
    }
}

//! The broker keys of tiered storage: Odradek's own, Kafka's, and those of Aiven's plug-in.
//!
//! The module [`crate::tier`] combines them, and rejects what is not built once tiering is on.

use super::keys;

keys! {
    /// Broker keys of tiered storage, in the order of [`TierSettings`]'s fields.
    table BROKER;

    /// The keys of tiered storage as they are set. See [`crate::tier::TierConfig`] for their effect.
    struct TierSettings;

    "Tiered storage" {
        "odradek.tier.url" url: Text = "", fixed,
            "The object store of tiered topics: `file:///DIRECTORY`, or `s3://BUCKET`, `gs://BUCKET` or \
             `az://CONTAINER` with an optional `/FOLDER`. Setting it switches tiered storage on. All \
             brokers need the same store, so a directory must be shared between them.";
        "odradek.tier.endpoint" endpoint: Text = "", fixed,
            "Address of the store's server, such as `https://minio.example.com:9000`. If it is empty, \
             it is Amazon's for the region, Google's, or Azure's for the account.";
        "odradek.tier.account.name" account: Text = "", fixed,
            "The storage account on Azure.";
        "odradek.tier.region" region: Text = "", fixed,
            "Region of the S3 bucket. If it is empty, it is `us-east-1`.";
        "odradek.tier.credentials" credentials: Text = "keys", one_of(SOURCES), fixed,
            "Where the store's credentials come from: `keys` (the settings for them), `environment` \
             (such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`), `web-identity` (a service \
             account on EKS or AKS), `container` (ECS, or EKS Pod Identity) or `instance` (the \
             cloud's metadata address, also on GKE). No other source is tried.";
        "odradek.tier.credentials.file" credentials_file: Text = "", fixed,
            "File with the store's credentials, which may change while the broker runs. It is JSON \
             for Google, and otherwise a properties file with the settings for the keys. For S3 \
             it can also be a credentials file of Amazon's tools.";
        "odradek.tier.credentials.profile" credentials_profile: Text = "", fixed,
            "Profile to use from a credentials file of Amazon's tools. If it is empty, the file's \
             only profile is used, or else `default`.";
        "odradek.tier.encryption.key" encryption_key: Text = "", fixed,
            "Name of the key with which the store encrypts new objects: a KMS key on S3 or Google, \
             or an encryption scope on Azure. If it is empty, the bucket's default applies.";
        "odradek.tier.ca.file" ca_file: Text = "", fixed,
            "PEM file with the authorities that may sign the store's certificate. If it is \
             empty, the system's are used.";
        "odradek.tier.request.timeout.ms" request_timeout_ms: IntMillis = 30_000, min(1), fixed,
            "How long a request to the object store may take before it is retried. A transfer to \
             or from a server is retried only after it has made no progress for that long.";
        "odradek.tier.threads" threads: Count = 0, range(0, 256), fixed,
            "Threads that send requests to the object store. 0 is one for every four cores.";
        "odradek.tier.memory.bytes" memory_bytes: Bytes = 67_108_864, min(65_536), fixed,
            "Memory of each core for uploads and remote reads, allocated as needed. Each of the \
             two has a quarter reserved.";
        "odradek.tier.segment.bytes" segment_bytes: IntBytes = 134_217_728, min(1_048_576), dynamic,
            "Upper limit for the default `segment.bytes` of tiered topics. It bounds what a new \
             replica copies.";
        "odradek.tier.segment.ms" segment_ms: Millis = 3_600_000, min(1), dynamic,
            "Upper limit for the default `segment.ms` of tiered topics. It bounds how long a \
             record waits for its upload.";
        "odradek.tier.store.check" checks_store: Bool = true, dynamic,
            "Whether a broker uploads and deletes only if its store has the partition's latest \
             segments, drops a local segment only if its store has that one, and discards damaged \
             records only if the store can be read.";
        "odradek.tier.delete.grace.ms" delete_grace_ms: Millis = 86_400_000, min(0), dynamic,
            "How long a deleted topic, tiered or not, can be undeleted: its replicas stay on the disks, and \
             its remote segments in the store. With 0 they go at once. A backup that a \
             newer one has replaced stays as long, up to 300 backups. Retention, \
             DeleteRecords and switching tiering off do not wait for it.";
        "odradek.tier.sweep.interval.ms" sweep_interval_ms: Millis = 300_000, min(1), fixed,
            "How often the remote segments of deleted topics and of failed uploads are deleted.";
        "odradek.tier.backup.interval.ms" backup_interval_ms: Millis = 300_000, min(1), fixed,
            "How often topics, configs, ACLs and group offsets are saved in the object store, if \
             they have changed.";
        "odradek.tier.backup.credentials" backup_credentials: Bool = false, fixed,
            "Whether those backups include passwords and SCRAM credentials.";
        "odradek.tier.backup.topics" backup_topics: List = "", dynamic,
            "Compacted topics whose records those backups include, besides `_schemas`. They may hold \
             passwords.";
        "odradek.tier.backup.records.max.bytes" backup_records_max_bytes: IntBytes = 33_554_432,
            range(1, 134_217_728), dynamic,
            "Size of those records in all, before compression. A topic that does not fit is reported.";
        "remote.fetch.max.wait.ms" fetch_max_wait_ms: IntMillis = 500, min(1), dynamic,
            "How long a fetch waits for remote records. The download goes on for the next fetch.";
        "remote.list.offsets.request.timeout.ms" list_offsets_timeout_ms: Millis = 30_000, min(1), dynamic,
            "How long a search by timestamp may take in remote segments, unless the request has \
             a timeout.";
        "remote.log.manager.copy.max.bytes.per.second" copy_bytes_per_second: Bytes = 9_223_372_036_854_775_807,
            min(1), dynamic,
            "Bytes per second that this broker may upload.";
        "remote.log.manager.fetch.max.bytes.per.second" fetch_bytes_per_second: Bytes = 9_223_372_036_854_775_807,
            min(1), dynamic,
            "Bytes per second that this broker may download for consumers.";
        "follower.fetch.last.tiered.offset.enable" follower_starts_at_upload: Bool = true, dynamic,
            "Whether a new replica copies only the records that are not uploaded yet. Kafka's \
             default is `false`, with which it copies all that the leader has on disk.";
        "rlmm.config.remote.log.metadata.topic.num.partitions" metadata_partitions: Int = 50, min(1), fixed,
            "Number of partitions that `__remote_log_metadata` is created with. Do not change it later.";
        "rlmm.config.remote.log.metadata.topic.replication.factor" metadata_replication_factor: Short = 3,
            range(1, 32_767), fixed,
            "Replication factor that `__remote_log_metadata` is created with. It follows the rules \
             of `offsets.topic.replication.factor`.";
        "rlmm.config.remote.log.metadata.topic.min.isr" metadata_min_isr: Short = 2, range(1, 32_767), fixed,
            "`min.insync.replicas` that `__remote_log_metadata` is created with, capped at its \
             replication factor.";
        "rlmm.config.remote.log.metadata.topic.retention.ms" metadata_retention_ms: Millis = -1, min(-1), fixed,
            "`retention.ms` that `__remote_log_metadata` is created with. Only Kafka's brokers \
             apply it, and a remote segment whose records have expired there cannot be read.";
    }

    "Tiered storage as in Kafka with Aiven's plug-in" {
        "remote.log.storage.system.enable" system_enable: Bool = false, fixed,
            "Switches tiered storage on, with the store that the keys under `rsm.config.storage.` name.";
        "remote.log.storage.manager.class.name" manager_class: OptText, fixed,
            example("io.aiven.kafka.tieredstorage.RemoteStorageManager"),
            "Kafka's plug-in for remote storage. Only Aiven's is accepted, whose format is built in.";
        "remote.log.storage.manager.impl.prefix" manager_prefix: Text = "rsm.config.", fixed,
            "Prefix of the plug-in's keys. Only the default works.";
        "remote.log.metadata.manager.class.name" metadata_class: Text
            = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", fixed,
            "Kafka's plug-in for the list of remote segments. Only the default works.";
        "remote.log.metadata.manager.impl.prefix" metadata_prefix: Text = "rlmm.config.", fixed,
            "Prefix of that plug-in's keys. Only the default works.";
        "rsm.config.key.prefix" key_prefix: Text = "", fixed,
            "Text before the name of every object. No slash is added.";
        "rsm.config.chunk.size" chunk_bytes: IntBytes = 4_194_304, range(1, 1_073_741_823), fixed,
            "Size of the pieces that are compressed separately, and that Kafka downloads.";
        "rsm.config.compression.enabled" compression: Bool = false, fixed,
            "Whether uploads are compressed with zstd. Compressed objects are read either way.";
        "rsm.config.encryption.enabled" encryption: Bool = false, fixed,
            "Whether the broker encrypts objects. That is not built, so only `false` works; \
             see `odradek.tier.encryption.key`.";
        "rsm.config.segment.format" segment_format: Text = "kafka", fixed,
            "Format of the objects. Only `kafka` works.";
        "rsm.config.upload.rate.limit.bytes.per.second" upload_bytes_per_second: Bytes = 9_223_372_036_854_775_807,
            min(1), fixed,
            "A second limit like `remote.log.manager.copy.max.bytes.per.second`. The lower one applies.";
        "rsm.config.storage.backend.class" backend_class: Text = "", fixed,
            "The kind of store: the plug-in's `S3Storage`, `GcsStorage`, `AzureBlobStorage` or \
             `FileSystemStorage`, with its package.";
        "rsm.config.storage.root" root: Text = "", fixed,
            "The directory of `FileSystemStorage`. It must exist.";
        "rsm.config.storage.s3.bucket.name" s3_bucket: Text = "", fixed,
            "The bucket of `S3Storage`.";
        "rsm.config.storage.s3.region" s3_region: Text = "", fixed,
            "Used if `odradek.tier.region` is empty.";
        "rsm.config.storage.s3.endpoint.url" s3_endpoint: Text = "", fixed,
            "Used if `odradek.tier.endpoint` is empty.";
        "rsm.config.storage.s3.path.style.access.enabled" s3_path_style: Bool, fixed, example("true"),
            "Whether the bucket's name is in the path of a request instead of its host name. If \
             not set, it is in the path unless the server is Amazon's.";
        "rsm.config.storage.s3.multipart.upload.part.size" part_bytes: IntBytes = 8_388_608, min(1_024), fixed,
            "Size of the parts of an upload, capped at a quarter of `odradek.tier.memory.bytes`. \
             S3 needs at least 5 MiB.";
        "rsm.config.storage.s3.storage.class" s3_storage_class: Text = "STANDARD", fixed,
            "Storage class of new objects. It cannot be `GLACIER` or `DEEP_ARCHIVE`.";
        "rsm.config.storage.aws.checksum.check.enabled" aws_sends_checksums: Bool = false, fixed,
            "Whether each write has the header `x-amz-checksum-sha256`. A bucket with Object Lock \
             needs it, and some other servers reject it.";
        "rsm.config.storage.aws.credentials.provider.class" aws_provider_class: Text = "", fixed,
            "Names a source of `odradek.tier.credentials` by its class in the AWS SDK, such as \
             `software.amazon.awssdk.auth.credentials.InstanceProfileCredentialsProvider`.";
        "rsm.config.storage.aws.certificate.check.enabled" aws_checks_certificate: Bool = true, fixed,
            "Whether the server's certificate is checked. Only `true` works; see `odradek.tier.ca.file`.";
        "rsm.config.storage.aws.credentials.file" aws_credentials_file: Text = "", fixed,
            "Used for S3 if `odradek.tier.credentials.file` is empty.";
        "rsm.config.storage.gcs.bucket.name" gcs_bucket: Text = "", fixed,
            "The bucket of `GcsStorage`.";
        "rsm.config.storage.gcs.endpoint.url" gcs_endpoint: Text = "", fixed,
            "Used for Google if `odradek.tier.endpoint` is empty.";
        "rsm.config.storage.gcs.credentials.path" gcs_credentials_file: Text = "", fixed,
            "Used for Google if `odradek.tier.credentials.file` is empty.";
        "rsm.config.storage.gcs.credentials.default" gcs_searches_credentials: Bool, fixed, example("false"),
            "The broker does not search for credentials, so `true` needs a source in \
             `odradek.tier.credentials`. With `false` and no source, requests have no credentials.";
        "rsm.config.storage.gcs.resumable.upload.chunk.size" gcs_part_bytes: IntBytes = 0, min(0), fixed,
            "Size of the parts of an upload to Google, raised to at least 5 MiB. 0 is the size for S3.";
        "rsm.config.storage.azure.container.name" azure_container: Text = "", fixed,
            "The container of `AzureBlobStorage`.";
        "rsm.config.storage.azure.account.name" azure_account: Text = "", fixed,
            "Used if `odradek.tier.account.name` is empty.";
        "rsm.config.storage.azure.endpoint.url" azure_endpoint: Text = "", fixed,
            "Used for Azure if `odradek.tier.endpoint` is empty.";
        "rsm.config.storage.azure.upload.block.size" azure_part_bytes: IntBytes = 0, min(0), fixed,
            "Size of the parts of an upload to Azure, raised to at least 100 KiB. 0 is the size for S3.";
    }
}

keys! {
    /// The secrets of tiered storage, which no struct holds in clear text.
    table SECRETS;

    "Keys for the object store" {
        "odradek.tier.access.key.id": Password, fixed,
            "Id of the access key for S3.";
        "odradek.tier.secret.access.key": Password, fixed,
            "The secret of that access key.";
        "rsm.config.storage.aws.access.key.id": Password, fixed,
            "Used if `odradek.tier.access.key.id` is not set.";
        "rsm.config.storage.aws.secret.access.key": Password, fixed,
            "Used if `odradek.tier.secret.access.key` is not set.";
        "rsm.config.storage.aws.session.token": Password, fixed,
            "The session token of a temporary access key.";
        "rsm.config.storage.gcs.credentials.json": Password, fixed,
            "The key of a Google service account, as JSON.";
        "odradek.tier.account.key": Password, fixed,
            "The key of the storage account on Azure.";
        "odradek.tier.sas.token": Password, fixed,
            "A shared access signature for Azure, instead of the account's key.";
        "rsm.config.storage.azure.account.key": Password, fixed,
            "Used if `odradek.tier.account.key` is not set.";
        "rsm.config.storage.azure.sas.token": Password, fixed,
            "Used if `odradek.tier.sas.token` is not set.";
        "rsm.config.storage.azure.connection.string": Password, fixed,
            "Azure's account, endpoint and credentials in one value, instead of their own settings.";
    }
}

const SOURCES: &[&str] = &["keys", "environment", "web-identity", "container", "instance"];

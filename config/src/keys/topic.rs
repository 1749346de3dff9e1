//! Topic keys. A broker key that is listed as a synonym provides the cluster's default.

use super::keys;
use crate::choice::{CleanupPolicy, CompressionType, Durability, TimestampType};
use crate::error::Problem;
use crate::schema_validation::{SchemaValidation, SubjectStrategy};
use crate::table::Synonym;
use crate::value::Value;

keys! {
    /// Keys of a topic, in the order of [`TopicConfig`]'s fields.
    table TOPIC;

    /// The complete configuration of one topic, with every default filled in.
    ///
    /// Milliseconds are `i64`, as timestamps are; bytes are `u64`; `None` is "no limit".
    struct TopicConfig {
        /// What Confluent's and Redpanda's keys for schema validation amount to.
        schema_validation: SchemaValidation
    };

    "Retention" {
        "cleanup.policy" cleanup_policy: CleanupPolicy = "delete",
            one_of(CleanupPolicy::NAMES), from(&[Synonym::same("log.cleanup.policy")]),
            "How old records are removed: `delete` removes whole segments by age and size, and \
             `compact` keeps the newest record of each key. Both may be listed. An empty list \
             keeps everything.";
        "retention.ms" retention_ms: LimitMillis = 604_800_000, min(-1),
            from(&[
                Synonym::same("log.retention.ms"),
                Synonym::scaled("log.retention.minutes", MINUTE_MS),
                Synonym::scaled("log.retention.hours", HOUR_MS),
            ]),
            "How long a record is kept after its timestamp. -1 means no time limit.";
        "retention.bytes" retention_bytes: LimitBytes = -1,
            from(&[Synonym::same("log.retention.bytes")]),
            "How large a partition may grow before its oldest segments are deleted. A negative \
             value means no limit.";
        "file.delete.delay.ms" file_delete_delay_ms: Millis = 60_000, min(0),
            from(&[Synonym::same("log.segment.delete.delay.ms")]),
            "How long a deleted segment's files stay on disk, for readers that still hold them.";
        "delete.retention.ms" delete_retention_ms: Millis = 86_400_000, min(0),
            from(&[Synonym::same("log.cleaner.delete.retention.ms")]),
            "How long a compacted topic keeps a tombstone, counted from when it is first \
             compacted.";
        "min.cleanable.dirty.ratio" min_cleanable_dirty_ratio: Double = 0.5, range(0, 1),
            from(&[Synonym::same("log.cleaner.min.cleanable.ratio")]),
            "Share of a compacted log that must be uncompacted before it is compacted again.";
        "min.compaction.lag.ms" min_compaction_lag_ms: Millis = 0, min(0),
            from(&[Synonym::same("log.cleaner.min.compaction.lag.ms")]),
            "Minimum time that a record stays uncompacted.";
        "max.compaction.lag.ms" max_compaction_lag_ms: Millis = 9_223_372_036_854_775_807, min(1),
            from(&[Synonym::same("log.cleaner.max.compaction.lag.ms")]),
            "Maximum time that a record of a compacted topic may stay uncompacted.";
    }

    "Segments" {
        "segment.bytes" segment_bytes: IntBytes = 1_073_741_824, min(1_048_576),
            from(&[Synonym::same("log.segment.bytes")]),
            "Size at which the log rolls to a new segment. Retention deletes whole segments.";
        "segment.ms" segment_ms: Millis = 604_800_000, min(1),
            from(&[
                Synonym::same("log.roll.ms"),
                Synonym::scaled("log.roll.hours", HOUR_MS),
            ]),
            "Age at which the log rolls even if the segment is not full, counted from the \
             timestamp of the segment's first record.";
        "segment.jitter.ms" segment_jitter_ms: Millis = 0, min(0),
            from(&[
                Synonym::same("log.roll.jitter.ms"),
                Synonym::scaled("log.roll.jitter.hours", HOUR_MS),
            ]),
            "Maximum random time that is subtracted from `segment.ms`.";
        "segment.index.bytes" segment_index_bytes: IntBytes = 10_485_760, min(4),
            from(&[Synonym::same("log.index.size.max.bytes")]),
            "Size at which a segment's index is full and the log rolls.";
        "index.interval.bytes" index_interval_bytes: IntBytes = 4_096, min(0),
            from(&[Synonym::same("log.index.interval.bytes")]),
            "Bytes of records between two index entries.";
        "preallocate" preallocate: Bool = false,
            from(&[Synonym::same("log.preallocate")]), inert(GROWS_BY_STEPS),
            "Whether a new segment file is preallocated to its full size.";
    }

    "Records" {
        "max.message.bytes" max_message_bytes: IntBytes = 1_048_588, min(0),
            from(&[Synonym::same("message.max.bytes")]),
            "Largest record batch that is accepted, measured as stored. A compressed batch may \
             expand to eight times this size or to 32 MiB, whichever is larger.";
        "max.decompressed.message.bytes" max_decompressed_message_bytes: IntBytes = 2_147_483_639,
            range(1, 2_147_483_639), from(&[Synonym::same("max.decompressed.message.bytes")]),
            "Largest record that is accepted in a compressed batch, measured after decompression.";
        "compression.type" compression_type: CompressionType = "producer",
            one_of(CompressionType::NAMES), from(&[Synonym::same("compression.type")]),
            "Compression of stored batches: `producer` keeps the producer's codec, and any other \
             value recompresses them.";
        "compression.gzip.level" compression_gzip_level: Int = -1, range_or(1, 9, -1),
            from(&[Synonym::same("compression.gzip.level")]),
            "Level for batches that Odradek compresses with gzip; -1 is the codec's own default.";
        "compression.lz4.level" compression_lz4_level: Int = 9, range(1, 17),
            from(&[Synonym::same("compression.lz4.level")]),
            "Level for batches that Odradek compresses with LZ4. It has no effect: Kafka's \
             default level is always used.";
        "compression.zstd.level" compression_zstd_level: Int = 3, range(-131_072, 22),
            from(&[Synonym::same("compression.zstd.level")]),
            "Level for batches that Odradek compresses with Zstandard.";
        "message.timestamp.type" message_timestamp_type: TimestampType = "CreateTime",
            one_of(TimestampType::NAMES), from(&[Synonym::same("log.message.timestamp.type")]),
            "Whether a record keeps its producer's timestamp or gets the broker's.";
        "message.timestamp.before.max.ms" message_timestamp_before_max_ms: Millis = 9_223_372_036_854_775_807,
            min(0), from(&[Synonym::same("log.message.timestamp.before.max.ms")]),
            "How far a producer's timestamp may be behind the broker's clock.";
        "message.timestamp.after.max.ms" message_timestamp_after_max_ms: Millis = 3_600_000,
            min(0), from(&[Synonym::same("log.message.timestamp.after.max.ms")]),
            "How far a producer's timestamp may be ahead of the broker's clock.";
    }

    "Durability" {
        "min.insync.replicas" min_insync_replicas: Count = 1, min(1),
            from(&[Synonym::same("min.insync.replicas")]),
            "Minimum size of the ISR for a write with `acks=all`. With fewer in-sync replicas \
             the write is rejected.";
        "unclean.leader.election.enable" unclean_leader_election_enable: Bool = false,
            from(&[Synonym::same("unclean.leader.election.enable")]),
            "Whether a replica that may lack acknowledged records can become leader when no other is left.";
        "odradek.durability" odradek_durability: Durability = "sync",
            one_of(Durability::NAMES), from(&[Synonym::same("odradek.durability")]),
            "With `sync`, an `acks=all` write is acknowledged once it is synced to disk. With \
             `write-cache`, it is acknowledged once it is written, and a bounded amount of data \
             may be unsynced.";
        "odradek.write-cache.max.bytes" odradek_write_cache_max_bytes: Bytes = 8_388_608, min(1),
            from(&[Synonym::same("odradek.write-cache.max.bytes")]),
            "With `odradek.durability=write-cache`: bytes of a partition that may be unsynced.";
        "odradek.write-cache.max.ms" odradek_write_cache_max_ms: Millis = 100, min(1),
            from(&[Synonym::same("odradek.write-cache.max.ms")]),
            "With `odradek.durability=write-cache`: how long a record may be unsynced.";
        "flush.messages" flush_messages: Long = 9_223_372_036_854_775_807, min(1),
            from(&[Synonym::same("log.flush.interval.messages")]),
            "How many records may be unsynced, regardless of `odradek.durability` and `acks`.";
        "flush.ms" flush_ms: Millis = 9_223_372_036_854_775_807, min(0),
            from(&[
                Synonym::same("log.flush.interval.ms"),
                Synonym::same("log.flush.scheduler.interval.ms"),
            ]),
            "How long a record may be unsynced, regardless of `odradek.durability` and `acks`.";
    }

    "Replication throttles" {
        "leader.replication.throttled.replicas" leader_replication_throttled_replicas: List = "",
            checked(throttled_leader, REPLICA_LIST),
            "Replicas (`partition:broker`, or `*`) that, as leaders, send no more than `leader.replication.throttled.rate` to followers that are not in sync.";
        "follower.replication.throttled.replicas" follower_replication_throttled_replicas: List = "",
            checked(throttled_follower, REPLICA_LIST),
            "Replicas (`partition:broker`, or `*`) that fetch no faster than \
             `follower.replication.throttled.rate` while they are outside the ISR.";
    }

    "Dead letters" {
        "errors.deadletterqueue.group.enable" dead_letters_enable: Bool = false,
            "Whether share groups may write their dead letters to this topic.";
    }

    "Tiered storage" {
        "remote.storage.enable" remote_storage_enable: Bool = false,
            "Whether closed segments are uploaded to the object store. It needs `odradek.tier.url` \
             on all brokers, and a topic that is not compacted.";
        "remote.log.copy.disable" remote_log_copy_disable: Bool = false,
            "Whether a tiered topic stops uploading. Its remote segments stay readable, and expire. \
             The local retention must then equal the full one.";
        "remote.log.delete.on.disable" remote_log_delete_on_disable: Bool = false,
            "Confirms that switching `remote.storage.enable` off deletes the remote segments.";
        "local.retention.ms" local_retention_ms: Millis = -2, min(-2),
            from(&[Synonym::same("log.local.retention.ms")]),
            "How long an uploaded segment also stays on local disk; -2 is `retention.ms`.";
        "local.retention.bytes" local_retention_bytes: Long = -2, min(-2),
            from(&[Synonym::same("log.local.retention.bytes")]),
            "How many bytes of uploaded segments also stay on local disk; -2 is `retention.bytes`.";
        "remote.copy.lag.ms" remote_copy_lag_ms: Millis = 0, min(-1),
            from(&[Synonym::same("log.remote.copy.lag.ms")]),
            "Age at which a closed segment is uploaded, unless `remote.copy.lag.bytes` is reached \
             first; -1 is `local.retention.ms`.";
        "remote.copy.lag.bytes" remote_copy_lag_bytes: Long = -1, min(-1),
            from(&[Synonym::same("log.remote.copy.lag.bytes")]),
            "Bytes after a closed segment at which it is uploaded, unless `remote.copy.lag.ms` is \
             reached first; -1 is `local.retention.bytes`.";
    }
}

keys! {
    /// Keys that DescribeConfigs lists only for a topic that sets them.
    table UNLISTED;

    "Schema validation" {
        "confluent.key.schema.validation": Bool = false,
            "Whether every key that is not null must carry the id of a schema that is registered under its \
             subject.";
        "confluent.key.subject.name.strategy": Text = "io.confluent.kafka.serializers.subject.TopicNameStrategy",
            checked(strategy, STRATEGIES),
            "How the subject of a key is named: `TOPIC-key`, the full name of its record type, or `TOPIC-NAME`.";
        "confluent.value.schema.validation": Bool = false,
            "Whether every value that is not null must carry the id of a schema that is registered under its \
             subject.";
        "confluent.value.subject.name.strategy": Text = "io.confluent.kafka.serializers.subject.TopicNameStrategy",
            checked(strategy, STRATEGIES),
            "How the subject of a value is named: `TOPIC-value`, the full name of its record type, or `TOPIC-NAME`.";
        "redpanda.key.schema.id.validation": Bool = false,
            "Redpanda's name for `confluent.key.schema.validation`. Either one switches validation on.";
        "redpanda.key.subject.name.strategy": Text = "TopicNameStrategy", checked(strategy, STRATEGIES),
            "Redpanda's name for `confluent.key.subject.name.strategy`, which wins if both are set.";
        "redpanda.value.schema.id.validation": Bool = false,
            "Redpanda's name for `confluent.value.schema.validation`. Either one switches validation on.";
        "redpanda.value.subject.name.strategy": Text = "TopicNameStrategy", checked(strategy, STRATEGIES),
            "Redpanda's name for `confluent.value.subject.name.strategy`, which wins if both are set.";
    }

    "Deletion" {
        "odradek.deletion.protection": Bool = false,
            "Whether the topic cannot be deleted, not even by a super user, until this key is removed or false.";
    }

    "Internal and former keys" {
        "internal.segment.bytes": IntBytes, min(1),
            "Overrides `segment.bytes`, and may be below 1 MiB. It is meant for tests. A batch \
             that is larger than a segment is rejected.";
        "odradek.batch.validation": Text = "records", one_of(VALIDATIONS),
            from(&[Synonym::same("odradek.batch.validation")]), inert(ALWAYS_VALIDATED),
            "How much of a compressed batch is validated.";
        "message.downconversion.enable": Bool = true, inert(REMOVED),
            "Whether records are converted for consumers older than Kafka 0.11.";
        "message.format.version": Text = "3.0-IV1", inert(REMOVED),
            "Format in which records are stored.";
        "message.timestamp.difference.max.ms": Millis = 9_223_372_036_854_775_807, min(0),
            default_only("removed in Kafka 4.0; use message.timestamp.before.max.ms and message.timestamp.after.max.ms"),
            "How far a producer's timestamp may differ from the broker's clock.";
    }
}

const REMOVED: &str = "removed in Kafka 4.0";
pub(super) const MINUTE_MS: i64 = 60_000;
pub(super) const HOUR_MS: i64 = 3_600_000;

pub(super) const VALIDATIONS: &[&str] = &["header", "records"];
pub(super) const ALWAYS_VALIDATED: &str = "every record of every batch is validated";
pub(super) const GROWS_BY_STEPS: &str = "segment files grow in steps of at most 8 MiB";
const REPLICA_LIST: &str = "`*`, or a list of `partition:broker`";
const STRATEGIES: &str =
    "TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy, with or without a package";

fn strategy(value: &Value) -> Result<(), Problem> {
    match SubjectStrategy::of(value) {
        Some(_) => Ok(()),
        None => Err(Problem::Text(format!("The strategy must be {STRATEGIES}"))),
    }
}

fn throttled_leader(value: &Value) -> Result<(), Problem> {
    replica_list("leader.replication.throttled.replicas", value)
}

fn throttled_follower(value: &Value) -> Result<(), Problem> {
    replica_list("follower.replication.throttled.replicas", value)
}

fn replica_list(name: &str, value: &Value) -> Result<(), Problem> {
    let Value::List(parts) = value else { return Ok(()) };
    let replica = |part: &String| {
        part.split_once(':').is_some_and(|(partition, broker)| {
            [partition, broker]
                .iter()
                .all(|n| n.bytes().all(|b| b.is_ascii_digit()) && !n.is_empty())
        })
    };
    if parts.iter().all(replica) || matches!(parts.as_slice(), [star] if star == "*") {
        return Ok(());
    }
    Err(Problem::Text(format!(
        "{name} must be the literal '*' or a list of replicas in the following format: \
         [partitionId]:[brokerId],[partitionId]:[brokerId],..."
    )))
}

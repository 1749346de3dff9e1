use std::assert_matches;

use super::*;
use crate::{CleanupPolicy, CompressionType, Durability, TimestampType};

fn set(entries: &[(&str, &str)]) -> SortedMap<String, String> {
    entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn effective(statics: &[&str], overrides: &[(&str, &str)]) -> TopicConfig {
    let builder = statics.iter().fold(Config::builder(), |builder, set| builder.set(set));
    TopicConfig::effective(&builder.build().expect("valid"), &set(overrides))
}

#[test]
fn defaults_are_kafkas() {
    let topic = TopicConfig::default();
    assert_eq!(topic, effective(&[], &[]));
    assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: false });
    assert_eq!(topic.retention_ms, Some(604_800_000));
    assert_eq!(topic.retention_bytes, None);
    assert_eq!(topic.segment_bytes, 1 << 30);
    assert_eq!(topic.max_message_bytes, 1_048_588);
    assert_eq!(topic.compression_type, CompressionType::Producer);
    assert_eq!(topic.message_timestamp_type, TimestampType::CreateTime);
    assert_eq!(topic.flush_messages, i64::MAX);
    assert_eq!(topic.odradek_durability, Durability::Sync);
}

#[test]
fn topics_follow_the_broker_and_its_coarser_units() {
    assert_eq!(effective(&["log.retention.hours=1"], &[]).retention_ms, Some(3_600_000));
    let minutes = ["log.retention.hours=1", "log.retention.minutes=5"];
    assert_eq!(effective(&minutes, &[]).retention_ms, Some(300_000));
    let all = ["log.retention.hours=1", "log.retention.minutes=5", "log.retention.ms=7"];
    assert_eq!(effective(&all, &[]).retention_ms, Some(7));
    assert_eq!(effective(&all, &[("retention.ms", "9")]).retention_ms, Some(9));
    assert_eq!(effective(&["log.retention.hours=-1"], &[]).retention_ms, None);
    assert_eq!(effective(&["log.roll.hours=2"], &[]).segment_ms, 7_200_000);
    assert_eq!(effective(&["log.flush.scheduler.interval.ms=50"], &[]).flush_ms, 50);
    assert_eq!(
        effective(&["odradek.durability=write-cache"], &[]).odradek_durability,
        Durability::WriteCache
    );
}

#[test]
fn topics_follow_what_changes_while_the_broker_runs() {
    let (config, _) = Config::default().with_dynamic(
        &set(&[("message.max.bytes", "5000"), ("log.retention.ms", "8")]),
        &set(&[("message.max.bytes", "6000")]),
    );
    let topic = TopicConfig::effective(&config, &set(&[]));
    assert_eq!((topic.max_message_bytes, topic.retention_ms), (6_000, Some(8)));
}

#[test]
fn an_unreadable_value_is_reported_and_not_set() {
    let overrides = set(&[("retention.ms", "x"), ("unknown", "1"), ("segment.bytes", "2097152")]);
    let topic = TopicConfig::effective(&Config::default(), &overrides);
    assert_eq!((topic.retention_ms, topic.segment_bytes), (Some(604_800_000), 2_097_152));
    let errors = TopicConfig::unreadable(&overrides);
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(
        errors,
        [
            "Invalid value x for configuration retention.ms: Not a number of type LONG",
            "Unknown topic config name: unknown",
        ]
    );
}

#[test]
fn a_compacted_topic_is_known_as_one() {
    let overrides = set(&[("cleanup.policy", "compact")]);
    assert_eq!(TopicConfig::unreadable(&overrides), []);
    let topic = TopicConfig::effective(&Config::default(), &overrides);
    assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: false, compact: true });
}

/// Each message is Kafka 4.3.1's, except for the parts in parentheses.
#[test]
fn rejections_are_in_kafkas_words() {
    let messages = [
        ("retention.ms", "-2", "Value must be at least -1"),
        ("retention.ms", "x", "Not a number of type LONG"),
        ("retention.ms", "1.5", "Not a number of type LONG"),
        ("retention.ms", "", "Not a number of type LONG"),
        ("cleanup.policy", "foo", "String must be one of: compact, delete"),
        (
            "compression.type",
            "none",
            "String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
        ),
        ("compression.gzip.level", "0", "Value must be between 1 and 9 or equal to -1"),
        ("compression.zstd.level", "23", "Value must be no more than 22"),
        ("compression.lz4.level", "18", "Value must be no more than 17"),
        ("min.cleanable.dirty.ratio", "1.5", "Value must be no more than 1"),
        ("min.cleanable.dirty.ratio", "abc", "Not a number of type DOUBLE"),
        ("preallocate", "yes", "Expected value to be either true or false"),
        ("segment.bytes", "100", "Value must be at least 1048576"),
        ("segment.bytes", "3000000000", "Not a number of type INT"),
        ("message.timestamp.type", "foo", "String must be one of: CreateTime, LogAppendTime"),
        ("local.retention.ms", "-3", "Value must be at least -2"),
        ("flush.messages", "0", "Value must be at least 1"),
    ];
    for (key, value, problem) in messages {
        let expected = format!("Invalid value {value} for configuration {key}: {problem}");
        let error =
            validate_topic_overrides(&Config::default(), &set(&[(key, value)])).expect_err(key);
        assert_eq!(error.to_string(), expected);
    }
    let rejection = |key, value| {
        validate_topic_overrides(&Config::default(), &set(&[(key, value)]))
            .expect_err("rejected")
            .to_string()
    };
    assert_eq!(
        rejection("cleanup.policy", "compact,foo"),
        "Invalid value foo for configuration cleanup.policy: String must be one of: compact, delete"
    );
    assert_eq!(
        rejection("leader.replication.throttled.replicas", "foo, 0:1"),
        "Invalid value [foo, 0:1] for configuration leader.replication.throttled.replicas: \
         leader.replication.throttled.replicas must be the literal '*' or a list of replicas in \
         the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],..."
    );
    assert_eq!(rejection("foo.bar", "1"), "Unknown topic config name: foo.bar");
    assert_eq!(
        rejection("log.message.downconversion.enable", "false"),
        "Unknown topic config name: log.message.downconversion.enable (removed in Kafka 4.0)"
    );
}

#[test]
fn what_kafka_takes_is_taken() {
    for (key, value) in [
        ("retention.ms", " 5 "),
        ("retention.ms", "0"),
        ("retention.bytes", "-5"),
        ("cleanup.policy", ""),
        ("cleanup.policy", "compact"),
        ("cleanup.policy", "compact, delete"),
        ("cleanup.policy", "delete,delete"),
        ("preallocate", "TRUE"),
        ("local.retention.ms", "999999999999"),
        ("min.compaction.lag.ms", "9223372036854775807"),
        ("remote.storage.enable", "false"),
        ("leader.replication.throttled.replicas", ""),
        ("leader.replication.throttled.replicas", "*"),
        ("follower.replication.throttled.replicas", "0:1,1:1"),
    ] {
        assert_eq!(
            validate_topic_overrides(&Config::default(), &set(&[(key, value)])),
            Ok(()),
            "{key}={value}"
        );
    }
}

#[test]
fn what_is_not_built_is_rejected_by_name() {
    let key = "message.timestamp.difference.max.ms";
    let error = validate_topic_overrides(&Config::default(), &set(&[(key, "5")])).expect_err(key);
    assert_matches!(error, ConfigError::NotBuilt { .. });
    let message = error.to_string();
    assert!(message.contains(key) && message.contains("removed in Kafka 4.0"), "{message}");
}

#[test]
fn only_what_changes_is_checked() {
    let before = set(&[("message.timestamp.difference.max.ms", "5"), ("gone", "1")]);
    let mut after = before.clone();
    after.insert("retention.ms".to_owned(), "5".to_owned());
    assert_eq!(validate_topic_change(&Config::default(), &before, &after), Ok(()));
    after.insert("gone".to_owned(), "2".to_owned());
    assert!(validate_topic_change(&Config::default(), &before, &after).is_err());
}

#[test]
fn a_tiered_topic_stays_one() {
    let before = set(&[("remote.storage.enable", "TRUE"), ("retention.ms", "5")]);
    for after in [set(&[]), set(&[("remote.storage.enable", "false"), ("retention.ms", "5")])] {
        let error = validate_topic_change(&Config::default(), &before, &after)
            .expect_err("records would be lost");
        assert!(error.to_string().contains("without deleting remote data"), "{error}");
    }
    let after = set(&[("remote.storage.enable", "TRUE"), ("retention.ms", "6")]);
    assert_eq!(validate_topic_change(&Config::default(), &before, &after), Ok(()));
}

#[test]
fn contradictions_are_rejected() {
    let overrides = set(&[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "9")]);
    assert_eq!(
        validate_topic_overrides(&Config::default(), &overrides).map_err(|error| error.to_string()),
        Err("conflict topic config setting min.compaction.lag.ms (10) > max.compaction.lag.ms (9)"
            .to_owned())
    );
}

#[test]
fn a_topics_least_lag_is_compared_with_the_brokers_greatest() {
    let broker = Config::builder().set("log.cleaner.max.compaction.lag.ms=9");
    let broker = broker.build().expect("valid");
    let overrides = set(&[("min.compaction.lag.ms", "10")]);
    let rejected = validate_topic_overrides(&broker, &overrides);
    assert_matches!(rejected, Err(ConfigError::Conflict(_)));
    // A value that was accepted under a different default does not block other changes.
    let mut after = overrides.clone();
    after.insert("retention.ms".to_owned(), "5".to_owned());
    assert_eq!(validate_topic_change(&broker, &overrides, &after), Ok(()));
}

#[test]
fn inert_overrides_are_reported() {
    let overrides = set(&[("preallocate", "true"), ("retention.ms", "1")]);
    let names: Vec<_> = inert_topic_overrides(&overrides).map(|(key, _)| key.name).collect();
    assert_eq!(names, ["preallocate"]);
}

#[test]
fn internal_and_former_keys_are_described_only_where_they_are_set() {
    let config = Config::default();
    let overrides = [
        ("internal.segment.bytes", "10000"),
        ("message.downconversion.enable", "false"),
        ("segment.bytes", "2000000"),
    ];
    let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    assert_eq!(validate_topic_overrides(&config, &overrides), Ok(()));
    assert_eq!(TopicConfig::effective(&config, &overrides).segment_bytes, 10_000);
    assert_eq!(
        config.describe_topic(&overrides).len(),
        config.describe_topic(&[].into()).len() + 2
    );
}

#[test]
fn schema_validation_has_the_keys_of_confluent_and_of_redpanda() {
    use crate::SubjectStrategy::{Record, Topic, TopicRecord};

    let (config, mut overrides) = (Config::default(), SortedMap::new());
    for (key, value, expected) in [
        ("redpanda.key.subject.name.strategy", "RecordNameStrategy", (None, None)),
        ("confluent.value.schema.validation", "TRUE", (None, Some(Topic))),
        ("redpanda.value.schema.id.validation", "false", (None, Some(Topic))),
        ("redpanda.value.subject.name.strategy", "RecordNameStrategy", (None, Some(Record))),
        ("confluent.value.subject.name.strategy", "a.TopicNameStrategy", (None, Some(Topic))),
        ("confluent.key.schema.validation", "false", (None, Some(Topic))),
        ("redpanda.key.schema.id.validation", "true", (Some(Record), Some(Topic))),
        (
            "confluent.key.subject.name.strategy",
            "a.b.TopicRecordNameStrategy",
            (Some(TopicRecord), Some(Topic)),
        ),
    ] {
        overrides.insert(key.to_owned(), value.to_owned());
        validate_topic_overrides(&config, &overrides).unwrap();
        let validation = TopicConfig::effective(&config, &overrides).schema_validation;
        assert_eq!((validation.key, validation.value), expected, "{key}");
        let described = config.describe_topic(&overrides).len();
        assert_eq!(described, keys::topic::TOPIC.len() + overrides.len());
    }
    for (key, text) in [
        ("confluent.key.subject.name.strategy", "must be TopicNameStrategy"),
        ("confluent.key.schema.validaton", "Unknown topic config"),
    ] {
        let overrides = [(key.to_owned(), "a.OwnStrategy".to_owned())].into();
        let error = validate_topic_overrides(&config, &overrides).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    let hint = keys::hint("confluent.key.schema.validaton", keys::topic_keys());
    assert_eq!(hint.unwrap(), "did you mean confluent.key.schema.validation?");
}

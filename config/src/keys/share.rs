//! The broker configs and the group configs of share groups.

use super::keys;
use crate::error::Problem;
use crate::table::Synonym;
use crate::value::Value;

keys! {
    /// Broker keys that the code reads directly, in the order of [`ShareBrokerConfig`]'s fields.
    table BROKER;

    /// A broker's configuration for share groups. See [`ShareGroupConfig`] for the keys that a group can override.
    struct ShareBrokerConfig;

    "Share groups" {
        "group.share.max.size" max_size: Count = 200, range(1, 1_000), fixed,
            "Maximum number of members in a share group.";
        "group.share.max.share.sessions" max_share_sessions: Count = 2_000, min(1), fixed,
            "Maximum number of share sessions on this broker. Each share consumer needs one.";
        "group.share.initialize.retry.interval.ms" initialize_retry_interval_ms: IntMillis = 30_000, min(1), fixed,
            "Longest wait before the group coordinator tries again to initialize a share partition.";
    }

    "Dead letters" {
        "errors.deadletterqueue.topic.name.prefix" dead_letter_topic_prefix: Text = "dlq.", dynamic,
            "The prefix that the name of a dead-letter topic must have. If it is empty, any name is allowed.";
        "errors.deadletterqueue.auto.create.topics.enable" dead_letter_auto_create: Bool = false, dynamic,
            "Whether a missing dead-letter topic is created when a share group has a letter for it.";
    }

    "Share coordinator" {
        "share.coordinator.write.timeout.ms" write_timeout_ms: IntMillis = 5_000, min(1), fixed,
            "How long a change of a share partition may take to become durable before it fails.";
        "share.coordinator.load.buffer.size" load_buffer_size: Count = 5_242_880, min(1), fixed,
            "Bytes per read when share partitions are loaded. At least one batch is always read.";
        "share.coordinator.snapshot.update.records.per.snapshot" updates_per_snapshot: Count = 500, min(0), fixed,
            "Number of updates of a share partition after which its whole state is written.";
        "share.coordinator.state.topic.prune.interval.ms" prune_interval_ms: IntMillis = 300_000, min(1), fixed,
            "How often records that are no longer needed are deleted from `__share_group_state`.";
        "share.coordinator.state.topic.num.partitions" state_topic_num_partitions: Count = 50, min(1), fixed,
            "Number of partitions that `__share_group_state` is created with. Do not change it later.";
        "share.coordinator.state.topic.replication.factor" state_topic_replication_factor: Short = 3,
            range(1, 32_767), fixed,
            "Replication factor that `__share_group_state` is created with. It follows the rules of \
             `offsets.topic.replication.factor`.";
        "share.coordinator.state.topic.min.isr" state_topic_min_isr: Short = 2, range(1, 32_767), fixed,
            "`min.insync.replicas` that `__share_group_state` is created with, capped at its \
             replication factor.";
        "share.coordinator.state.topic.segment.bytes" state_topic_segment_bytes: IntBytes = 104_857_600,
            min(1_048_576), fixed,
            "`segment.bytes` of `__share_group_state` when it is created.";
        "share.coordinator.state.topic.compression.codec" state_topic_compression_codec: Count = 0, range(0, 4), fixed,
            "Compression codec for `__share_group_state`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    }
}

keys! {
    /// Broker keys that are the defaults and the limits of the keys in [`GROUP`].
    table DEFAULTS;

    "Share groups" {
        "group.share.session.timeout.ms": IntMillis = 45_000, min(1), fixed,
            "Default of the group key `share.session.timeout.ms`.";
        "group.share.min.session.timeout.ms": IntMillis = 45_000, min(1), fixed,
            "Lowest value of `share.session.timeout.ms` that a group may have.";
        "group.share.max.session.timeout.ms": IntMillis = 60_000, min(1), fixed,
            "Highest value of `share.session.timeout.ms` that a group may have.";
        "group.share.heartbeat.interval.ms": IntMillis = 5_000, min(1), fixed,
            "Default of the group key `share.heartbeat.interval.ms`.";
        "group.share.min.heartbeat.interval.ms": IntMillis = 5_000, min(1), fixed,
            "Lowest value of `share.heartbeat.interval.ms` that a group may have.";
        "group.share.max.heartbeat.interval.ms": IntMillis = 15_000, min(1), fixed,
            "Highest value of `share.heartbeat.interval.ms` that a group may have.";
        "group.share.assignment.interval.ms": IntMillis = 1_000, min(0), dynamic,
            "Default of the group key `share.assignment.interval.ms`.";
        "group.share.min.assignment.interval.ms": IntMillis = 0, min(0), fixed,
            "Lowest value of `share.assignment.interval.ms` that a group may have.";
        "group.share.max.assignment.interval.ms": IntMillis = 15_000, min(0), fixed,
            "Highest value of `share.assignment.interval.ms` that a group may have.";
        "group.share.record.lock.duration.ms": IntMillis = 30_000, min(1_000), fixed,
            "Default of the group key `share.record.lock.duration.ms`.";
        "group.share.min.record.lock.duration.ms": IntMillis = 15_000, min(1_000), fixed,
            "Lowest value of `share.record.lock.duration.ms` that a group may have.";
        "group.share.max.record.lock.duration.ms": IntMillis = 60_000, min(1_000), fixed,
            "Highest value of `share.record.lock.duration.ms` that a group may have.";
        "group.share.delivery.count.limit": Int = 5, min(2), fixed,
            "Default of the group key `share.delivery.count.limit`.";
        "group.share.min.delivery.count.limit": Int = 2, min(2), fixed,
            "Lowest value of `share.delivery.count.limit` that a group may have.";
        "group.share.max.delivery.count.limit": Int = 10, min(2), fixed,
            "Highest value of `share.delivery.count.limit` that a group may have.";
        "group.share.partition.max.record.locks": Int = 2_000, min(100), fixed,
            "Default of the group key `share.partition.max.record.locks`.";
        "group.share.min.partition.max.record.locks": Int = 100, min(100), fixed,
            "Lowest value of `share.partition.max.record.locks` that a group may have.";
        "group.share.max.partition.max.record.locks": Int = 4_000, min(100), fixed,
            "Highest value of `share.partition.max.record.locks` that a group may have.";
        "odradek.group.share.retry.backoff.ms": IntMillis = 1_000, min(0), fixed,
            "Default of the group key `odradek.share.retry.backoff.ms`.";
    }
}

keys! {
    /// Keys of a group, in the order of [`ShareGroupConfig`]'s fields.
    table GROUP;

    /// The complete configuration of one share group, with every default filled in. Times are in
    /// milliseconds.
    struct ShareGroupConfig;

    "Share groups" {
        "share.session.timeout.ms" session_timeout_ms: IntMillis = 45_000, min(1), of_group,
            from(&[Synonym::same("group.share.session.timeout.ms")]),
            "How long a member of a share group may send no heartbeat before it is removed from \
             the group.";
        "share.heartbeat.interval.ms" heartbeat_interval_ms: IntMillis = 5_000, min(1), of_group,
            from(&[Synonym::same("group.share.heartbeat.interval.ms")]),
            "Heartbeat interval given to members of a share group.";
        "share.assignment.interval.ms" assignment_interval_ms: IntMillis = 1_000, min(0), of_group,
            from(&[Synonym::same("group.share.assignment.interval.ms")]),
            "Minimum time between two assignment computations for a share group.";
        "share.record.lock.duration.ms" record_lock_duration_ms: IntMillis = 30_000, min(1_000), of_group,
            from(&[Synonym::same("group.share.record.lock.duration.ms")]),
            "How long a record stays locked for the share group member that acquired it.";
        "share.delivery.count.limit" delivery_count_limit: Int = 5, min(2), of_group,
            from(&[Synonym::same("group.share.delivery.count.limit")]),
            "Maximum number of delivery attempts for a record in a share group.";
        "share.partition.max.record.locks" partition_max_record_locks: Int = 2_000, min(100), of_group,
            from(&[Synonym::same("group.share.partition.max.record.locks")]),
            "Maximum number of records per partition that a share group may have locked at a \
             time.";
        "share.auto.offset.reset" auto_offset_reset: Text = "latest", checked(reset, RESET), of_group,
            stands_for("share.auto.offset.reset"),
            "Where a share group begins to read a partition.";
        "share.isolation.level" isolation_level: Text = "read_uncommitted",
            one_of(&["read_committed", "read_uncommitted"]), of_group, stands_for("share.isolation.level"),
            "Whether a share group receives records of uncommitted transactions.";
        "share.renew.acknowledge.enable" renew_acknowledge_enable: Bool = true, of_group,
            stands_for("share.renew.acknowledge.enable"),
            "Whether members of a share group may renew their lock on a record.";
        "errors.deadletterqueue.topic.name" dead_letter_topic: Text = "__dead_letters",
            checked(dead_letter_topic, "the default, or a topic's name that does not begin with `__`"), of_group,
            "The topic that gets a dead letter for each record that a share group rejects or delivers too \
             often. If it is empty, there is none. All groups share the default, whose letters never have a copy of \
             their record. Naming another topic needs WRITE on it, and raises `share.version` to 2.";
        "errors.deadletterqueue.copy.record.enable" dead_letter_copy_enable: Bool = false, of_group,
            "Whether a dead letter has the key, the value and the headers of its record.";
        "odradek.share.retry.backoff.ms" retry_backoff_ms: IntMillis = 1_000, min(0), of_group,
            from(&[Synonym::same("odradek.group.share.retry.backoff.ms")]),
            "How long a record of a share group waits for its second delivery, after it was \
             released or its lock was lost. The wait doubles for each later delivery. With 0 it \
             returns at once, as in Kafka.";
        "odradek.share.retry.backoff.max.ms" retry_backoff_max_ms: IntMillis = 300_000, min(0), of_group,
            "The limit up to which `odradek.share.retry.backoff.ms` doubles.";
    }
}

/// The dead-letter topic of the groups that name none. Brokers create it for its first letter.
pub const DEFAULT_DEAD_LETTER_TOPIC: &str = "__dead_letters";

const RESET: &str = "earliest, latest or by_duration:<PnDTnHnMn.nS>";

/// Where a share group begins to read a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareAutoOffsetReset {
    /// At the log start offset.
    Earliest,
    /// At the high watermark.
    Latest,
    /// At the first record that is at most this many milliseconds old.
    YoungerThan(i64),
}

impl ShareAutoOffsetReset {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(Self::YoungerThan),
        }
    }
}

impl ShareGroupConfig {
    /// The meaning of `share.auto.offset.reset`.
    #[must_use]
    pub fn first_start(&self) -> ShareAutoOffsetReset {
        ShareAutoOffsetReset::parse(&self.auto_offset_reset).unwrap_or(ShareAutoOffsetReset::Latest)
    }
}

fn dead_letter_topic(value: &Value) -> Result<(), Problem> {
    match value {
        Value::Text(name) if name.starts_with("__") && name != DEFAULT_DEAD_LETTER_TOPIC => {
            Err(Problem::Text(
                "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'"
                    .to_owned(),
            ))
        }
        _ => Ok(()),
    }
}

fn reset(value: &Value) -> Result<(), Problem> {
    let Value::Text(text) = value else { return Ok(()) };
    if ShareAutoOffsetReset::parse(text).is_some() {
        return Ok(());
    }
    Err(Problem::Text(format!(
        "Invalid value `{text}` for configuration share.auto.offset.reset. The value must be either \
         'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
    )))
}

/// The milliseconds of a duration such as `P1DT2H3M4.5S`. The cluster's other nodes may be Kafka's, so this
/// takes no unit above days, no sign, and a fraction only of seconds.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let is_javas = text.starts_with('P')
        && !text.contains(',')
        && !text.split('T').next()?.contains(['Y', 'M', 'W'])
        && (text.ends_with('S') || !text.contains('.'));
    crate::units::iso_millis(&text).filter(|_| is_javas)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_javas() {
        for text in ["PT1H", "P1D", "P1DT2H3M4.5S", "pt5s", "PT0.5S", "P2DT1M"] {
            assert!(duration_ms(text).is_some(), "{text}");
        }
        assert_eq!(duration_ms("P1DT2H3M4.5S"), Some(93_784_500));
        assert_eq!(["P1W", "P0M1D", "PT1.5H"].map(duration_ms), [None; 3]);
        for text in ["", "P", "PT", "1H", "PT1", "P1H", "PT1D", "PT-1S", "-PT1S", "PT1S1M", "P1DT"]
        {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}

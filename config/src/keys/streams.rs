//! The broker configs and the group configs of streams groups.

use super::keys;
use crate::table::Synonym;

keys! {
    /// Broker keys that the code reads directly, in the order of [`StreamsBrokerConfig`]'s fields.
    table BROKER;

    /// A broker's configuration for streams groups. See [`StreamsGroupConfig`] for the keys that a group can override.
    struct StreamsBrokerConfig;

    "Streams groups" {
        "group.streams.max.size" max_size: Count = 2_147_483_647, min(1), fixed,
            "Maximum number of members in a streams group.";
    }
}

keys! {
    /// Broker keys that are the defaults and the limits of the keys in [`GROUP`].
    table DEFAULTS;

    "Streams groups" {
        "group.streams.session.timeout.ms": IntMillis = 45_000, min(1), fixed,
            "Default of the group key `streams.session.timeout.ms`.";
        "group.streams.min.session.timeout.ms": IntMillis = 45_000, min(1), fixed,
            "Lowest value of `streams.session.timeout.ms` that a group may have.";
        "group.streams.max.session.timeout.ms": IntMillis = 60_000, min(1), fixed,
            "Highest value of `streams.session.timeout.ms` that a group may have.";
        "group.streams.heartbeat.interval.ms": IntMillis = 5_000, min(1), fixed,
            "Default of the group key `streams.heartbeat.interval.ms`.";
        "group.streams.min.heartbeat.interval.ms": IntMillis = 5_000, min(1), fixed,
            "Lowest value of `streams.heartbeat.interval.ms` that a group may have.";
        "group.streams.max.heartbeat.interval.ms": IntMillis = 15_000, min(1), fixed,
            "Highest value of `streams.heartbeat.interval.ms` that a group may have.";
        "group.streams.assignment.interval.ms": IntMillis = 1_000, min(0), dynamic,
            "Default of the group key `streams.assignment.interval.ms`.";
        "group.streams.min.assignment.interval.ms": IntMillis = 0, min(0), fixed,
            "Lowest value of `streams.assignment.interval.ms` that a group may have.";
        "group.streams.max.assignment.interval.ms": IntMillis = 15_000, min(0), fixed,
            "Highest value of `streams.assignment.interval.ms` that a group may have.";
        "group.streams.initial.rebalance.delay.ms": IntMillis = 3_000, min(0), fixed,
            "Default of the group key `streams.initial.rebalance.delay.ms`.";
        "group.streams.num.standby.replicas": Int = 0, min(0), fixed,
            "Default of the group key `streams.num.standby.replicas`.";
        "group.streams.max.standby.replicas": Int = 2, min(0), fixed,
            "Highest value of `streams.num.standby.replicas` that a group may have.";
        "group.streams.rack.aware.assignment.tags": List = "", fixed,
            "Default of the group key `streams.rack.aware.assignment.tags`.";
        "group.streams.task.offset.interval.ms": IntMillis = 60_000, min(1), fixed,
            "Default of the group key `streams.task.offset.interval.ms`.";
        "group.streams.min.task.offset.interval.ms": IntMillis = 15_000, min(1), fixed,
            "Lowest value of `streams.task.offset.interval.ms` that a group may have.";
        "group.streams.acceptable.recovery.lag": Long = 10_000, min(0), fixed,
            "Default of the group key `streams.acceptable.recovery.lag`.";
        "group.streams.num.warmup.replicas": Int = 2, min(0), fixed, inert(NO_WARMUPS),
            "Default of the group key `streams.num.warmup.replicas`.";
        "group.streams.max.warmup.replicas": Int = 20, min(0), fixed,
            "Highest value of `streams.num.warmup.replicas` that a group may have.";
    }
}

keys! {
    /// Keys of a group, in the order of [`StreamsGroupConfig`]'s fields.
    table GROUP;

    /// The complete configuration of one streams group, with every default filled in. Times are in
    /// milliseconds.
    struct StreamsGroupConfig;

    "Streams groups" {
        "streams.session.timeout.ms" session_timeout_ms: IntMillis = 45_000, min(1), of_group,
            from(&[Synonym::same("group.streams.session.timeout.ms")]),
            "How long a member of a streams group may send no heartbeat before it is removed from \
             the group.";
        "streams.heartbeat.interval.ms" heartbeat_interval_ms: IntMillis = 5_000, min(1), of_group,
            from(&[Synonym::same("group.streams.heartbeat.interval.ms")]),
            "Heartbeat interval given to members of a streams group.";
        "streams.assignment.interval.ms" assignment_interval_ms: IntMillis = 1_000, min(0), of_group,
            from(&[Synonym::same("group.streams.assignment.interval.ms")]),
            "Minimum time between two assignment computations for a streams group.";
        "streams.initial.rebalance.delay.ms" initial_rebalance_delay_ms: IntMillis = 3_000, min(0), of_group,
            from(&[Synonym::same("group.streams.initial.rebalance.delay.ms")]),
            "How long a new streams group waits for members before the first assignment.";
        "streams.num.standby.replicas" num_standby_replicas: Int = 0, min(0), of_group,
            from(&[Synonym::same("group.streams.num.standby.replicas")]),
            "Standby replicas of each task of a streams group.";
        "streams.assignor.name" assignor_name: Text = "sticky", one_of(&["sticky"]), of_group,
            "The assignor of a streams group.";
        "streams.rack.aware.assignment.tags" rack_aware_assignment_tags: List = "", of_group,
            from(&[Synonym::same("group.streams.rack.aware.assignment.tags")]),
            "Client tags that every member should have. A member that lacks one logs a warning. As \
             in Kafka, the assignor `sticky` does not use them.";
        "streams.task.offset.interval.ms" task_offset_interval_ms: IntMillis = 60_000, min(1), of_group,
            from(&[Synonym::same("group.streams.task.offset.interval.ms")]),
            "How often members report how far they have restored the state of their tasks.";
        "streams.acceptable.recovery.lag" acceptable_recovery_lag: Long = 10_000, min(0), of_group,
            from(&[Synonym::same("group.streams.acceptable.recovery.lag")]),
            "The lag, in records, up to which members treat a warm-up task as caught up.";
        "streams.num.warmup.replicas" num_warmup_replicas: Int = 2, min(0), of_group, inert(NO_WARMUPS),
            from(&[Synonym::same("group.streams.num.warmup.replicas")]),
            "Maximum number of warm-up tasks in a streams group.";
    }
}

/// Keys of [`GROUP`] that Kafka describes only for a group that sets them.
pub const UNLISTED: &[&str] = &[
    "streams.task.offset.interval.ms",
    "streams.acceptable.recovery.lag",
    "streams.num.warmup.replicas",
];

const NO_WARMUPS: &str = "the assignor makes no warm-up tasks, as in Kafka 4.4";

//! Keys that are set on a group of consumers, and on a telemetry subscription (KIP-714).

use super::keys;
use crate::table::Synonym;

keys! {
    /// Keys of a consumer group, in the order of [`GroupConfig`]'s fields.
    table CONSUMER;

    /// The complete configuration of one consumer group (KIP-848), with every default filled in.
    /// Times are in milliseconds.
    struct GroupConfig;

    "Consumer groups" {
        "consumer.session.timeout.ms" session_timeout_ms: IntMillis = 45_000, min(1), of_group,
            from(&[Synonym::same("group.consumer.session.timeout.ms")]),
            "How long a member may send no heartbeat before it is removed from the group.";
        "consumer.heartbeat.interval.ms" heartbeat_interval_ms: IntMillis = 5_000, min(1), of_group,
            from(&[Synonym::same("group.consumer.heartbeat.interval.ms")]),
            "Heartbeat interval given to members of the group.";
        "consumer.assignment.interval.ms" assignment_interval_ms: IntMillis = 1_000, min(0), of_group,
            from(&[Synonym::same("group.consumer.assignment.interval.ms")]),
            "Minimum time between two assignment computations for the group; 0 means no wait.";
    }
}

keys! {
    /// Keys of a group that have no effect. DescribeConfigs lists them only for a group that sets them.
    table INERT;

    "Internal keys of groups" {
        "consumer.assignor.offload.enable": Bool = true, of_group, inert(NO_THREADS),
            "Whether another thread computes the assignments of a consumer group.";
        "share.assignor.offload.enable": Bool = true, of_group, inert(NO_THREADS),
            "Whether another thread computes the assignments of a share group.";
        "streams.assignor.offload.enable": Bool = true, of_group, inert(NO_THREADS),
            "Whether another thread computes the assignments of a streams group.";
    }
}

keys! {
    /// Keys of a telemetry subscription.
    table SUBSCRIPTION;

    "Telemetry subscriptions" {
        "interval.ms": IntMillis = 300_000, of_subscription,
            "How often clients push their metrics: 100 to 3600000.";
        "metrics": List = "", of_subscription,
            "Name prefixes of the metrics to push, or `*` for all.";
        "match": List = "", of_subscription,
            "Selects the clients that push metrics, by patterns such as `client_id=REGEX`. Empty \
             selects all clients.";
    }
}

const NO_THREADS: &str = "group coordinators run on the cores and have no threads of their own";

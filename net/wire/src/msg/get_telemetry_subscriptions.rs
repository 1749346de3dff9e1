//! GetTelemetrySubscriptions (71), v0: which metrics a client should push, and how often (KIP-714).

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The client instance; zero asks the broker for a new id.
    request GetTelemetrySubscriptionsRequest 71, 0..=0, flexible 0 {
        client_instance_id: Uuid,
    }

    /// The metrics to push, with the interval and the limits.
    response GetTelemetrySubscriptionsResponse<'a> 71, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        client_instance_id: Uuid,
        subscription_id: i32,
        accepted_compression_types: List<'a, i8>,
        push_interval_ms: i32,
        telemetry_max_bytes: i32,
        delta_temporality: bool,
        requested_metrics: List<'a, &'a str>,
    }
}

//! UnregisterBroker (64), v0: removes a broker's registration.

use crate::schema::wire;

wire! {
    /// The broker to unregister.
    request UnregisterBrokerRequest 64, 0..=0, flexible 0 {
        broker_id: i32,
    }

    /// Whether the broker was unregistered.
    response UnregisterBrokerResponse<'a> 64, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
    }
}

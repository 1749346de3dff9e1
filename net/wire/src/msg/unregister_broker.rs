//! UnregisterBroker (64), v0: removes a broker's registration.

use crate::schema::wire;

wire! {
    /// The broker to unregister.
    request UnregisterBrokerRequest 64, 0..=0, flexible 0 {
        broker_id: i32,
        /// Odradek's own: remove the node for good, even if it is only a controller. It must have no
        /// replica, and may not register or vote again.
        for_good: bool [0.., tag 1000],
    }

    /// Whether the broker was unregistered.
    response UnregisterBrokerResponse<'a> 64, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
        /// Odradek's own: the controller has understood `for_good`.
        for_good: bool [0.., tag 1000],
    }
}

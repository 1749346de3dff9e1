//! UnregisterController (94), v0: removes a controller's registration (KIP-1312, Kafka 4.4).

use crate::schema::wire;

wire! {
    /// The controller to unregister.
    request UnregisterControllerRequest 94, 0..=0, flexible 0 {
        controller_id: i32,
    }

    /// Whether the controller was unregistered.
    response UnregisterControllerResponse<'a> 94, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
    }
}

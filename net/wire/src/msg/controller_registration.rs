//! ControllerRegistration (70), v0: a controller registers with the active controller (KIP-919).

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The controller that registers.
    request ControllerRegistrationRequest<'a> 70, 0..=0, flexible 0 {
        controller_id: i32,
        /// A random id that is new at every start of the process.
        incarnation_id: Uuid,
        /// Used only during a migration from ZooKeeper; false today.
        zk_migration_ready: bool,
        listeners: List<'a, Listener<'a>>,
        features: List<'a, Feature<'a>>,
    }

    /// An endpoint of the controller.
    struct Listener<'a> {
        name: &'a str,
        host: &'a str,
        port: u16,
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16,
    }

    /// The range of a feature's levels that the controller supports.
    struct Feature<'a> {
        name: &'a str,
        min_supported_version: i16,
        max_supported_version: i16,
    }

    /// Whether the controller was registered.
    response ControllerRegistrationResponse<'a> 70, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
    }
}

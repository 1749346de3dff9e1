//! BrokerRegistration (62), v0–4: a broker registers with the controller (KIP-631).
//!
//! v1 migration from ZooKeeper · v2 log directories (KIP-858) · v3 previous epoch (KIP-966) · v4 features
//! with a lowest level of 0

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The broker that registers.
    request BrokerRegistrationRequest<'a> 62, 0..=4, flexible 0 {
        broker_id: i32,
        /// Must match the controller's cluster id.
        cluster_id: &'a str,
        /// A random id that is new at every start of the process.
        incarnation_id: Uuid,
        listeners: List<'a, Listener<'a>>,
        features: List<'a, Feature<'a>>,
        rack: Option<&'a str>,
        /// Used only during a migration from ZooKeeper; false today.
        is_migrating_zk_broker: bool [1..],
        /// Ids of the directories that are online.
        log_dirs: List<'a, Uuid> [2.., ignorable],
        /// The broker epoch at the last clean shutdown; −1 for none.
        previous_broker_epoch: i64 [3.., ignorable] = -1,
    }

    /// An endpoint of the broker.
    struct Listener<'a> {
        name: &'a str,
        host: &'a str,
        port: u16,
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16,
    }

    /// The range of a feature's levels that the broker supports.
    struct Feature<'a> {
        name: &'a str,
        min_supported_version: i16,
        max_supported_version: i16,
    }

    /// The broker epoch of the new registration.
    response BrokerRegistrationResponse 62, 0..=4, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        /// Offset of the registration in the metadata log; −1 after an error.
        broker_epoch: i64 = -1,
    }
}

//! AllocateProducerIds (67), v0: a broker asks the controller for a block of producer ids (KIP-730).

use crate::schema::wire;

wire! {
    /// The broker that needs producer ids.
    request AllocateProducerIdsRequest 67, 0..=0, flexible 0 {
        broker_id: i32,
        /// The broker epoch from the broker's registration.
        broker_epoch: i64 = -1,
        /// Odradek's own: if it is positive, the broker needs no block, and reports the highest id that its
        /// schema registry has issued. A controller that skips the field only wastes a block.
        highest_schema_id: i32 [0.., tag 1000, ignorable],
    }

    /// The allocated block of producer ids.
    response AllocateProducerIdsResponse 67, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        /// First id of the block.
        producer_id_start: i64,
        /// The number of ids in the block.
        producer_id_len: i32,
    }
}

//! SchemaRegistry, v0, Odradek's own: one call of the schema registry's REST API, made as the connection's
//! principal.

use crate::schema::wire;

wire! {
    /// The HTTP request. It is handled as one that accepts unknown properties, so entries have their `guid`.
    request SchemaRegistryRequest<'a> 21005, 0..=0, flexible 0 {
        method: &'a str,
        /// The path and the query, percent-encoded.
        target: &'a str,
        body: &'a [u8],
    }

    /// The HTTP response. The registry's own errors are in `status` and `body`.
    response SchemaRegistryResponse<'a> 21005, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        /// UNSUPPORTED_VERSION if this node's registry is off.
        error_code: i16,
        error_message: Option<&'a str> [ignorable],
        status: i16,
        body: &'a [u8],
    }
}

//! SaslHandshake (17), v0–1: names the SASL mechanism that the client will use.
//!
//! v1 the messages that follow come as SaslAuthenticate requests, not as bare frames.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The mechanism that the client chooses.
    request SaslHandshakeRequest<'a> 17, 0..=1, flexible never {
        /// For example `PLAIN` or `SCRAM-SHA-512`.
        mechanism: &'a str,
    }

    /// Whether the listener offers that mechanism.
    response SaslHandshakeResponse<'a> 17, 0..=1, flexible never {
        error_code: i16,
        /// The mechanisms that the listener offers.
        mechanisms: List<'a, &'a str>,
    }
}

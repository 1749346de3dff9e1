//! SaslAuthenticate (36), v0–2: one step of a SASL login.
//!
//! v1 lifetime of the session (KIP-368) · v2 flexible

use crate::schema::wire;

wire! {
    /// The client's message.
    request SaslAuthenticateRequest<'a> 36, 0..=2, flexible 2 {
        /// The mechanism's own message.
        auth_bytes: &'a [u8],
    }

    /// The server's message.
    response SaslAuthenticateResponse<'a> 36, 0..=2, flexible 2 {
        error_code: i16,
        error_message: Option<&'a str>,
        /// The mechanism's own message.
        auth_bytes: &'a [u8],
        /// The time after which the client must re-authenticate; 0 for never.
        session_lifetime_ms: i64 [1.., ignorable],
    }
}

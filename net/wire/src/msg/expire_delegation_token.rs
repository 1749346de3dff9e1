//! ExpireDelegationToken (40), v1–2: expires a token now or shortens its life.
//!
//! v2 flexible

use crate::schema::wire;

wire! {
    /// The token to expire, identified by its HMAC.
    request ExpireDelegationTokenRequest<'a> 40, 1..=2, flexible 2 {
        hmac: &'a [u8],
        /// The time from now until expiry; a negative value expires the token at once.
        expiry_time_period_ms: i64,
    }

    /// The token's new expiry time.
    response ExpireDelegationTokenResponse 40, 1..=2, flexible 2 {
        error_code: i16,
        expiry_timestamp_ms: i64,
        throttle_time_ms: i32,
    }
}

//! RenewDelegationToken (39), v1–2: extends a token's expiry time.
//!
//! v2 flexible

use crate::schema::wire;

wire! {
    /// The token to renew, identified by its HMAC.
    request RenewDelegationTokenRequest<'a> 39, 1..=2, flexible 2 {
        hmac: &'a [u8],
        renew_period_ms: i64,
    }

    /// The token's new expiry time.
    response RenewDelegationTokenResponse 39, 1..=2, flexible 2 {
        error_code: i16,
        expiry_timestamp_ms: i64,
        throttle_time_ms: i32,
    }
}

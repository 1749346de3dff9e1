//! CreateDelegationToken (38), v1–3: creates a token that authenticates as a user (KIP-48).
//!
//! v2 flexible · v3 a token for another owner (KIP-373)

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The token to create.
    request CreateDelegationTokenRequest<'a> 38, 1..=3, flexible 2 {
        owner_principal_type: Option<&'a str> [3..],
        owner_principal_name: Option<&'a str> [3..],
        renewers: List<'a, CreatableRenewers<'a>>,
        max_lifetime_ms: i64,
    }

    /// A principal that may renew the token.
    struct CreatableRenewers<'a> {
        principal_type: &'a str,
        principal_name: &'a str,
    }

    /// The token, with its secret.
    response CreateDelegationTokenResponse<'a> 38, 1..=3, flexible 2 {
        error_code: i16,
        principal_type: &'a str,
        principal_name: &'a str,
        token_requester_principal_type: &'a str [3..],
        token_requester_principal_name: &'a str [3..],
        issue_timestamp_ms: i64,
        expiry_timestamp_ms: i64,
        max_timestamp_ms: i64,
        token_id: &'a str,
        hmac: &'a [u8],
        throttle_time_ms: i32,
    }
}

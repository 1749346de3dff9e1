//! DescribeDelegationToken (41), v1–3: lists tokens.
//!
//! v2 flexible · v3 the token's requester (KIP-373)

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The owners whose tokens to list; null for all tokens that the caller may see.
    request DescribeDelegationTokenRequest<'a> 41, 1..=3, flexible 2 {
        owners: Option<List<'a, DescribeDelegationTokenOwner<'a>>>,
    }

    /// A principal whose tokens are requested.
    struct DescribeDelegationTokenOwner<'a> {
        principal_type: &'a str,
        principal_name: &'a str,
    }

    /// The tokens.
    response DescribeDelegationTokenResponse<'a> 41, 1..=3, flexible 2 {
        error_code: i16,
        tokens: List<'a, DescribedDelegationToken<'a>>,
        throttle_time_ms: i32,
    }

    /// One token.
    struct DescribedDelegationToken<'a> {
        principal_type: &'a str,
        principal_name: &'a str,
        token_requester_principal_type: &'a str [3..],
        token_requester_principal_name: &'a str [3..],
        issue_timestamp: i64,
        expiry_timestamp: i64,
        max_timestamp: i64,
        token_id: &'a str,
        hmac: &'a [u8],
        renewers: List<'a, DescribedDelegationTokenRenewer<'a>>,
    }

    /// A principal that may renew the token.
    struct DescribedDelegationTokenRenewer<'a> {
        principal_type: &'a str,
        principal_name: &'a str,
    }
}

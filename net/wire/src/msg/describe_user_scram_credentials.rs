//! DescribeUserScramCredentials (50), v0: lists which SCRAM credentials users have (KIP-554), never the secrets.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The users to describe; null for all.
    request DescribeUserScramCredentialsRequest<'a> 50, 0..=0, flexible 0 {
        users: Option<List<'a, UserName<'a>>>,
    }

    /// One user.
    struct UserName<'a> {
        name: &'a str,
    }

    /// The credentials.
    response DescribeUserScramCredentialsResponse<'a> 50, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
        results: List<'a, DescribeUserScramCredentialsResult<'a>>,
    }

    /// One user's credentials.
    struct DescribeUserScramCredentialsResult<'a> {
        user: &'a str,
        error_code: i16,
        error_message: Option<&'a str>,
        credential_infos: List<'a, CredentialInfo>,
    }

    /// One credential.
    struct CredentialInfo {
        /// 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8,
        iterations: i32,
    }
}

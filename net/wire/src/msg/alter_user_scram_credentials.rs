//! AlterUserScramCredentials (51), v0: sets and removes SCRAM credentials (KIP-554).

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The credentials to remove and to set.
    request AlterUserScramCredentialsRequest<'a> 51, 0..=0, flexible 0 {
        deletions: List<'a, ScramCredentialDeletion<'a>>,
        upsertions: List<'a, ScramCredentialUpsertion<'a>>,
    }

    /// A credential to remove.
    struct ScramCredentialDeletion<'a> {
        name: &'a str,
        /// 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8,
    }

    /// A credential to set.
    struct ScramCredentialUpsertion<'a> {
        name: &'a str,
        /// 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8,
        iterations: i32,
        salt: &'a [u8],
        /// Salted and hashed by the client, so the password itself is never sent.
        salted_password: &'a [u8],
    }

    /// The result for each user.
    response AlterUserScramCredentialsResponse<'a> 51, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        results: List<'a, AlterUserScramCredentialsResult<'a>>,
    }

    /// The result of one user's changes.
    struct AlterUserScramCredentialsResult<'a> {
        user: &'a str,
        error_code: i16,
        error_message: Option<&'a str>,
    }
}

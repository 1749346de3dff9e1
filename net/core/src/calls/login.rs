//! The state of a client's SASL authentication. It moves between cores with the connection.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use config::logins::{Mechanism, MechanismKind};
use engine::rt::Instant;
use replication::image::ScramCredential;
use security::kerberos::AcceptedClient;
use security::scram::Challenge;
use wire::api_key::ApiKey;

/// The login of one connection.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The SASL exchange in progress.
    pub exchange: Exchange,
    /// The session from the last successful authentication.
    pub session: Option<Session>,
    /// Who has vouched for the session's user.
    pub voucher: Voucher,
    /// Set if the session has ended early. The connection is then about to be closed.
    pub withdrawal: Option<Withdrawal>,
    /// The client sends raw SASL messages without a request header, as after SaslHandshake v0.
    pub is_bare: bool,
    /// Keeps a long list of the session's groups charged to its budget until the login is dropped. Nothing reads it,
    /// and its type is erased because it belongs to a higher layer.
    pub shared_groups: Option<Arc<dyn Debug + Send + Sync>>,
}

/// The step that a SASL exchange has reached.
#[derive(Clone, Debug, Default)]
pub enum Exchange {
    /// No exchange is in progress.
    #[default]
    None,
    /// The client has chosen this mechanism in SaslHandshake.
    Chosen(Mechanism),
    /// The client must prove that it knows this user's password. With a delegation token, `user` is
    /// the token id.
    Challenged {
        mechanism: Mechanism,
        user: String,
        challenge: Box<Challenge>,
        token: Option<Box<TokenDelegation>>,
        voucher: Voucher,
    },
    /// The client's Kerberos ticket is valid, and it must prove that it knows the session key. The library's
    /// state cannot be cloned, and only the connection locks it. `deadline` ends the session.
    Kerberos {
        mechanism: Mechanism,
        accepted: Arc<Mutex<AcceptedClient>>,
        deadline: Option<Instant>,
    },
    /// The client's token is invalid. The error was sent, and authentication fails once the client
    /// acknowledges it.
    TokenRejected { mechanism: Mechanism, why: String },
}

/// The owner and expiry of a delegation token.
#[derive(Clone, Debug)]
pub struct TokenDelegation {
    /// The owner's name.
    pub owner: String,
    /// When the token expires, in Unix milliseconds.
    pub expires_ms: i64,
}

/// What a session rests on. The session ends when that no longer holds.
#[derive(Clone, Debug, Default)]
pub enum Voucher {
    /// The node's own files, as with PLAIN and Kerberos. The metadata cannot withdraw such a login.
    #[default]
    Settings,
    /// A password in the metadata, with the number of its mechanism.
    Scram { mechanism: i8, stored: Arc<ScramCredential> },
    /// A delegation token, with the expiry that the client was given, in Unix milliseconds.
    DelegationToken { id: Arc<str>, expires_ms: i64 },
    /// An identity provider, until this time in Unix milliseconds.
    Provider { until_ms: i64 },
}

/// Why a session has ended before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Withdrawal {
    #[error("its user was removed")]
    UserRemoved,
    #[error("its password was changed")]
    PasswordChanged,
    #[error("its delegation token was expired or removed")]
    TokenEnded,
    #[error("the name in its OAuth token now belongs to a user with a password")]
    NameTaken,
}

/// A login that succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    pub mechanism: MechanismKind,
    pub since: Instant,
    /// When the session expires; `None` for never.
    pub ends: Option<Instant>,
    /// Whether the client authenticated with a delegation token.
    pub by_token: bool,
}

/// Why a request is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BarReason {
    /// The client has not logged in.
    Unauthenticated,
    /// The client's session has expired.
    Expired,
    /// The client's credential no longer holds.
    Withdrawn(Withdrawal),
}

impl Login {
    /// Whether a request of this API is served now.
    pub fn admits(&self, api: ApiKey, now: Instant) -> Result<(), BarReason> {
        if matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            return Ok(());
        }
        match self.session {
            Some(session) if session.ends.is_some_and(|ends| now >= ends) => {
                Err(self.withdrawal.map_or(BarReason::Expired, BarReason::Withdrawn))
            }
            Some(_) => Ok(()),
            None if api == ApiKey::ApiVersions => Ok(()),
            None => Err(BarReason::Unauthenticated),
        }
    }

    /// Whether authentication may begin: the first, or a re-authentication (KIP-368) that is not
    /// too soon.
    pub fn may_begin(&self, now: Instant) -> bool {
        let again =
            |session: Session| session.ends.is_some() && now.since(session.since) >= BETWEEN_LOGINS;
        self.session.is_none_or(again)
    }
}

/// Minimum time between two authentications on a connection. Only a faulty client re-authenticates sooner.
const BETWEEN_LOGINS: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_clients_may_request_versions_and_log_in() {
        let at = Instant::from_nanos;
        let mut login = Login::default();
        for api in [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate] {
            assert_eq!(login.admits(api, at(1)), Ok(()));
        }
        assert_eq!(login.admits(ApiKey::Metadata, at(1)), Err(BarReason::Unauthenticated));
        let mechanism = MechanismKind::Plain;
        let ends = Some(at(5_000_000_000));
        login.session = Some(Session { mechanism, since: at(1), ends, by_token: false });
        assert!(!login.may_begin(at(2)) && login.may_begin(at(1_000_000_001)));
        assert_eq!(login.admits(ApiKey::Metadata, at(4_999_999_999)), Ok(()));
        for api in [ApiKey::Metadata, ApiKey::ApiVersions] {
            assert_eq!(login.admits(api, at(5_000_000_000)), Err(BarReason::Expired));
        }
        assert_eq!(login.admits(ApiKey::SaslHandshake, at(5_000_000_000)), Ok(()));
        login.session = Some(Session { mechanism, since: at(1), ends: None, by_token: false });
        assert!(!login.may_begin(at(9_000_000_000)), "it holds for ever");
    }
}

//! The client's side: for our commands, and for nodes that connect to others.

mod common_name;
mod http;
mod https;
#[cfg(feature = "options")]
mod options;
mod stream;
mod tls;

use std::fs;
use std::sync::Arc;

use config::client::{ClientLogin, ClientSecurity};
use config::logins::MechanismKind;
use ring::rand::{SecureRandom, SystemRandom};
use rustls::ClientConfig;
use rustls::client::Resumption;

pub use self::http::fetch;
#[cfg(feature = "options")]
pub use self::options::{Options, OptionsError, PASSWORD};
pub use self::stream::{ClientStream, TlsStream};
pub use self::tls::{ClientOptions, ClientTlsError, content, server_name};
use crate::oauth::Bearer;
use crate::scram::{Hash, ScramClient, ScramError};

/// How to reach brokers, with everything read that it takes.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// With TLS.
    pub tls: Option<Arc<ClientConfig>>,
    /// With a login.
    pub login: Option<ClientLogin>,
}

impl Security {
    /// Reads the stores that the settings name.
    ///
    /// # Errors
    /// What is wrong with which of them.
    pub fn load(settings: &ClientSecurity) -> Result<Self, ClientTlsError> {
        let options = settings.tls.as_ref().map(ClientOptions::load).transpose()?;
        let tls = options.map(ClientOptions::build).transpose()?.map(Arc::new);
        let mut login = settings.login.clone();
        if let Some(login) = &mut login
            && let Some(path) = &login.token
        {
            let token = fs::read_to_string(path);
            let failed = |error| ClientTlsError::new(format!("{}: {error}", path.display()));
            login.password = token.map_err(failed)?.trim().to_owned().into();
        }
        Ok(Self { tls, login })
    }

    /// With a whole handshake for each connection, as clients have that were not there before.
    #[must_use]
    pub fn without_resumption(mut self) -> Self {
        if let Some(tls) = &mut self.tls {
            Arc::make_mut(tls).resumption = Resumption::disabled();
        }
        self
    }
}

/// A login under way: what to send as SaslAuthenticate, one after the other.
pub enum Exchange<'a> {
    /// All is in the first message: user and password, or a token.
    Once,
    /// Both sides prove that they know the password.
    Scram(Box<ScramClient<'a>>),
}

impl<'a> Exchange<'a> {
    /// Begins; also the first message.
    #[must_use]
    pub fn begin(login: &'a ClientLogin) -> (Self, Vec<u8>) {
        let (user, password) = (&login.user, login.password.reveal());
        let scram = |hash| {
            let begin =
                if login.is_delegated { ScramClient::delegated } else { ScramClient::begin };
            let (client, first) = begin(hash, user, password, u128::from_be_bytes(random_bytes()));
            (Self::Scram(Box::new(client)), first)
        };
        match login.mechanism {
            MechanismKind::ScramSha256 => scram(Hash::Sha256),
            MechanismKind::ScramSha512 => scram(Hash::Sha512),
            MechanismKind::OAuthBearer => {
                // A command may run for longer than its token holds, which somebody renews.
                let renewed = login.token.as_ref().and_then(|path| fs::read_to_string(path).ok());
                (Self::Once, Bearer::message(renewed.as_deref().map_or(password, str::trim)))
            }
            _ => (Self::Once, format!("\0{user}\0{password}").into_bytes()),
        }
    }

    /// Takes the broker's answer; the next message, or none when the client is logged in.
    ///
    /// # Errors
    /// If the answer makes no sense, or the broker does not know the password.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ScramError> {
        match self {
            // Anything else than nothing is why a token is refused. The broker says so when it hears of us.
            Self::Once => Ok((!message.is_empty()).then(|| vec![1])),
            Self::Scram(client) => client.answer(message),
        }
    }
}

/// Random digits and letters, as Kafka's tools draw salts.
#[must_use]
pub fn random_text() -> String {
    let mut rest = u128::from_be_bytes(random_bytes());
    let letter = |_| {
        let digit = u32::try_from(rest % 36).unwrap_or_default();
        rest /= 36;
        char::from_digit(digit, 36).unwrap_or('0')
    };
    (0..24).map(letter).collect()
}

/// Bytes that nobody can guess.
#[must_use]
pub fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    // A nonce that is known beforehand weakens the login, and without random bits there is no TLS either.
    SystemRandom::new().fill(&mut bytes).expect("the system has random bits");
    bytes
}

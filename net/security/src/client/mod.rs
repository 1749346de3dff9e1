//! The client side of TLS, SASL and HTTP, for our commands and for nodes that connect to other nodes.

mod common_name;
mod http;
#[cfg(feature = "options")]
mod options;
mod stores;
mod stream;
mod tls;
mod tokens;

use std::sync::Arc;

use config::client::{ClientLogin, ClientSecurity};
use config::logins::MechanismKind;
use ring::rand::{SecureRandom, SystemRandom};
use rustls::ClientConfig;
use rustls::client::Resumption;

pub use self::http::{HttpClient, RestClient, RestError, fetch};
#[cfg(feature = "options")]
pub use self::options::{Options, OptionsError, PASSWORD};
pub use self::stores::{load_identity, load_trusted, trust_warnings};
pub use self::stream::{ClientStream, TlsStream, naming_trust_store};
pub use self::tls::{ClientOptions, ClientTlsError, server_name};
pub use self::tokens::{Tokens, token_in};
use crate::kerberos::{Initiator, Ticket, check_login};
use crate::oauth::BearerMessage;
use crate::scram::{Hash, ScramClient};

/// A client's security settings, with all their files loaded.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// The TLS configuration; `None` for plaintext.
    pub tls: Option<Arc<ClientConfig>>,
    /// The SASL credentials; `None` for no login.
    pub login: Option<ClientLogin>,
}

impl Security {
    /// Reads the stores that the settings name.
    ///
    /// # Errors
    /// If a store, a keytab or the token file cannot be read or used.
    pub fn load(settings: &ClientSecurity) -> Result<Self, ClientTlsError> {
        let options = settings.tls.as_ref().map(ClientOptions::load).transpose()?;
        let tls = options.map(ClientOptions::build).transpose()?.map(Arc::new);
        let mut login = settings.login.clone();
        if let Some(token) = login.as_mut().and_then(|it| it.token.as_mut()) {
            token.supply =
                Some(Arc::new(Tokens::load(&token.source).map_err(ClientTlsError::new)?));
        }
        if let Some(kerberos) = login.as_ref().and_then(|it| it.kerberos.as_ref()) {
            let failed = |why| ClientTlsError::new(format!("cannot use Kerberos: {why}"));
            check_login(kerberos).map_err(failed)?;
        }
        Ok(Self { tls, login })
    }

    /// Disables TLS session resumption, so that each connection does a full handshake like a new
    /// client.
    #[must_use]
    pub fn without_resumption(mut self) -> Self {
        if let Some(tls) = &mut self.tls {
            Arc::make_mut(tls).resumption = Resumption::disabled();
        }
        self
    }
}

/// A SASL exchange in progress. It yields the SaslAuthenticate messages to send, one at a time.
pub enum Exchange<'a> {
    /// The first message holds everything: user and password, or a token.
    Once,
    /// Both sides prove that they know the password.
    Scram(Box<ScramClient<'a>>),
    /// Both sides prove that they know the key in a ticket.
    Kerberos(Initiator),
}

/// Why the client has ended a login.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoginError(String);

impl<'a> Exchange<'a> {
    /// Starts the exchange with the broker that was dialled as `host`. Also returns the first message to send.
    /// Kerberos and OAuth block here.
    ///
    /// # Errors
    /// If there is no Kerberos ticket or no OAuth token to be had.
    pub fn begin(login: &'a ClientLogin, host: &str) -> Result<(Self, Vec<u8>), LoginError> {
        if let Some(supply) = login.token.as_ref().and_then(|it| it.supply.as_ref()) {
            return Ok(Self::with_token(login, supply.token().map_err(LoginError)?.reveal()));
        }
        let Some(kerberos) = &login.kerberos else { return Ok(Self::with_secret(login)) };
        let ticket = Ticket::cached(kerberos, host).map_err(LoginError)?;
        let (initiator, token) = Initiator::begin(Arc::new(ticket)).map_err(LoginError)?;
        Ok((Self::Kerberos(initiator), token))
    }

    /// Starts the exchange with an OAuth token that the caller has.
    #[must_use]
    pub fn with_token(login: &ClientLogin, token: &str) -> (Self, Vec<u8>) {
        let extensions = login.token.iter().flat_map(|it| &it.extensions);
        let pairs = extensions.fold(token.to_owned(), |all, it| all + "\u{1}" + it.reveal());
        (Self::Once, BearerMessage::message(&pairs))
    }

    fn with_secret(login: &'a ClientLogin) -> (Self, Vec<u8>) {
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
            MechanismKind::OAuthBearer => Self::with_token(login, password),
            MechanismKind::External => (Self::Once, Vec::new()),
            _ => (Self::Once, format!("\0{user}\0{password}").into_bytes()),
        }
    }

    /// Processes the broker's response. Returns the next message, or `None` once the client is
    /// logged in.
    ///
    /// # Errors
    /// If the response is malformed, or the broker cannot prove that it knows the password or key.
    pub fn respond(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        match self {
            // A non-empty response means that the token was rejected. The broker sends its error
            // once we acknowledge that with 0x01.
            Self::Once => Ok((!message.is_empty()).then(|| vec![1])),
            Self::Scram(client) => client.respond(message).map_err(|it| LoginError(it.to_string())),
            Self::Kerberos(initiator) => initiator.step(message).map_err(LoginError),
        }
    }
}

/// Random digits and lower-case letters, like the salts that Kafka's tools generate.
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

/// Cryptographically secure random bytes.
#[must_use]
pub fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    // No fallback: a predictable nonce weakens the login, and TLS cannot work without randomness
    // either.
    SystemRandom::new().fill(&mut bytes).expect("the system provides random bytes");
    bytes
}

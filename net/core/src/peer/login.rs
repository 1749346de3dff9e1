//! SASL logins of a [`Channel`]: the first, and another before each session ends (KIP-368).

use std::time::Duration;

use config::client::ClientLogin;
use engine::rt::Instant;
use futures_util::future::LocalBoxFuture;
use security::client::Exchange;
use wire::error_code::ErrorCode;
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use wire::msg::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use super::{Channel, PeerError};

/// The state of a connection's SASL session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Login {
    /// No authentication is needed, or the session never expires.
    Unlimited,
    /// The session must be renewed before the first request after `due`, and not before `earliest`.
    Limited { due: Instant, earliest: Instant },
    /// Authentication has begun. If it fails or is cancelled, this state stays and the connection
    /// is unusable.
    Unfinished,
}

impl Channel {
    /// Re-authenticates if the SASL session is about to expire. An idle connection needs no timer for that,
    /// because a broker also accepts re-authentication after the session has expired.
    pub(super) async fn renew_login(&self) -> Result<(), PeerError> {
        match self.login.get() {
            Login::Limited { due, earliest } if self.rt.now() >= due => {
                self.rt.sleep_until(earliest).await;
                // Boxed, so that the future of every request does not carry a login's state.
                Box::pin(self.log_in()).await
            }
            _ => Ok(()),
        }
    }

    /// The exchange and its first message.
    async fn begin<'a>(&self, login: &'a ClientLogin) -> Result<(Exchange<'a>, Vec<u8>), String> {
        if let Some(token) = &self.options.way.token {
            return Ok(Exchange::with_token(login, token.current(&self.rt).await?.reveal()));
        }
        let host = &self.endpoint().host;
        let Some(tickets) = &self.options.way.tickets else {
            return Exchange::begin(login, host).map_err(|error| error.to_string());
        };
        let (initiator, token) = tickets.begin(&self.rt, host).await?;
        Ok((Exchange::Kerberos(initiator), token))
    }

    /// The exchange and its next message.
    async fn step<'a>(
        &self,
        exchange: Exchange<'a>,
        response: &[u8],
    ) -> Result<(Exchange<'a>, Option<Vec<u8>>), String> {
        match (exchange, &self.options.way.tickets) {
            (Exchange::Kerberos(initiator), Some(tickets)) => {
                let (initiator, next) = tickets.step(initiator, response).await?;
                Ok((Exchange::Kerberos(initiator), next))
            }
            (mut exchange, _) => {
                let next = exchange.respond(response).map_err(|error| error.to_string())?;
                Ok((exchange, next))
            }
        }
    }

    /// Logs in with the present credentials, if the listener needs any.
    pub(super) fn log_in(&self) -> LocalBoxFuture<'_, Result<(), PeerError>> {
        Box::pin(async move {
            let Some(login) = self.options.way.current().login else { return Ok(()) };
            let rejected =
                |reason| PeerError::Stranger { endpoint: self.endpoint().clone(), reason };
            self.login.set(Login::Unfinished);
            let mechanism = login.mechanism.name();
            let response = self.exchange(&SaslHandshakeRequest { mechanism }, LOGIN_STEP).await?;
            if response.read::<SaslHandshakeResponse<'_>>()?.error_code != ErrorCode::NONE.0 {
                return Err(rejected(format!("it does not offer {mechanism}")));
            }
            // The broker starts the session after this moment, so the expiry computed from it is never too late.
            let began = self.rt.now();
            let (mut exchange, message) = self.begin(&login).await.map_err(rejected)?;
            let (mut next, mut lifetime_ms) = (Some(message), 0);
            while let Some(message) = next {
                let request = SaslAuthenticateRequest { auth_bytes: &message };
                let response = self.exchange(&request, LOGIN_STEP).await?;
                let step = response.read::<SaslAuthenticateResponse<'_>>()?;
                if let Some(tickets) = &self.options.way.tickets {
                    tickets
                        .note_outcome(&self.endpoint().host, step.error_code != ErrorCode::NONE.0);
                }
                if let Some(token) = &self.options.way.token {
                    token.note_outcome(step.error_code != ErrorCode::NONE.0);
                }
                if step.error_code != ErrorCode::NONE.0 {
                    return Err(rejected(
                        step.error_message.unwrap_or("no reason given").to_owned(),
                    ));
                }
                lifetime_ms = step.session_lifetime_ms;
                (exchange, next) = self.step(exchange, step.auth_bytes).await.map_err(rejected)?;
            }
            self.login.set(match u64::try_from(lifetime_ms) {
                Ok(ms @ 1..) => Login::Limited {
                    due: began
                        + Duration::from_millis(ms).min(LIFETIME_MAX) * RENEWAL_PERCENT / 100,
                    earliest: self.rt.now() + BETWEEN_LOGINS,
                },
                _ => Login::Unlimited,
            });
            Ok(())
        })
    }
}

/// Timeout of each round trip of a login.
const LOGIN_STEP: Duration = Duration::from_secs(10);
/// The percentage of a session's lifetime after which it is renewed. The remainder leaves time for the last
/// request to arrive.
const RENEWAL_PERCENT: u32 = 80;
/// Minimum time between two authentications on one connection. Brokers reject more frequent ones.
const BETWEEN_LOGINS: Duration = Duration::from_secs(1);
/// Caps the session lifetime that a broker sends, so that adding it to the clock cannot overflow.
const LIFETIME_MAX: Duration = Duration::from_hours(365 * 24);

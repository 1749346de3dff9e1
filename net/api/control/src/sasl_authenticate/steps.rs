//! The steps of each SASL mechanism.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use config::logins::{Logins, Mechanism, MechanismKind};
use engine::rt::Instant;
use net_core::calls::login::{Exchange, TokenDelegation, Voucher};
use net_core::core::deadlines::millis;
use security::kerberos::AcceptedClient;
use security::oauth::{BearerMessage, OAuthError};
use security::plain::{Credentials, PlainError};
use security::scram::{Challenge, ClientFirst, Credential, Hash, ScramError};

use super::{Authenticated, Failed, Step};
use crate::Cx;
use crate::tokens::principal;

/// Processes the client's next SASL message.
pub(super) async fn step(
    cx: &Cx,
    logins: &Logins,
    exchange: Exchange,
    message: &[u8],
) -> Result<Step, Failed> {
    match exchange {
        Exchange::None => unreachable!("the caller checked"),
        Exchange::Chosen(mechanism) => match mechanism.kind {
            MechanismKind::ScramSha256 => challenge(cx, mechanism, Hash::Sha256, message).await,
            MechanismKind::ScramSha512 => challenge(cx, mechanism, Hash::Sha512, message).await,
            MechanismKind::OAuthBearer => bearer(cx, mechanism, message),
            MechanismKind::Gssapi => ticket(cx, mechanism, message).await,
            MechanismKind::External => certificate(cx, mechanism),
            _ => plain(logins, mechanism, message),
        },
        Exchange::Challenged { mechanism, user, challenge, token, voucher } => {
            let failed = |error: ScramError| Failed::new(user.clone(), mechanism, &error);
            let message = challenge.respond(message).map_err(failed)?;
            let known = match token {
                None => Authenticated::new(user, mechanism, None),
                Some(token) => {
                    let rest = rest(token.expires_ms, cx.core.rt.wall_ms());
                    Authenticated::new(token.owner, mechanism, Some(rest))
                }
            };
            // The client may have held its proof back until the credential was gone.
            if let Some(why) = voucher.withdrawal(&cx.core.node, &cx.image(), &known.user) {
                return Err(Failed::new(known.user, mechanism, &why));
            }
            Ok(Step::Done { known: Authenticated { voucher, ..known }, message })
        }
        Exchange::Kerberos { mechanism, accepted, deadline } => {
            after_ticket(cx, mechanism, &accepted, deadline, message)
        }
        Exchange::TokenRejected { mechanism, why } => {
            Err(Failed::new(String::new(), mechanism, &why))
        }
    }
}

/// The time from `now_ms` to `until_ms` (Unix milliseconds), or zero if that has passed.
fn rest(until_ms: i64, now_ms: i64) -> Duration {
    millis(until_ms.saturating_sub(now_ms))
}

/// OAUTHBEARER: checks the client's token, which an identity provider has signed.
fn bearer(cx: &Cx, mechanism: Mechanism, message: &[u8]) -> Result<Step, Failed> {
    let keys = cx.listener().token_keys.as_ref().expect("a listener with OAUTHBEARER has keys");
    let failed = |error: OAuthError| Failed::new(String::new(), mechanism, &error);
    let bearer = BearerMessage::read(message).map_err(failed)?;
    let now_ms = cx.core.rt.wall_ms();
    let proven = keys.check(&bearer, now_ms / 1000).and_then(|proven| {
        cx.core.node.check_token_user(&cx.image(), &proven.user).map(|()| proven)
    });
    match proven {
        Ok(proven) => {
            let until_ms = proven.until_s.saturating_mul(1000);
            let rest = Some(rest(until_ms, now_ms));
            let known = Authenticated {
                groups: proven.groups,
                voucher: Voucher::Provider { until_ms },
                ..Authenticated::new(proven.user, mechanism, rest)
            };
            Ok(Step::Done { known, message: Vec::new() })
        }
        Err(error) => {
            // Many clients hang up after the challenge, so the failure is recorded now.
            let why = error.to_string();
            super::audit_failure(cx, "", mechanism.kind.name(), &why);
            let exchange = Exchange::TokenRejected { mechanism, why };
            Ok(Step::Challenge { exchange, message: INVALID_TOKEN.to_vec() })
        }
    }
}

/// EXTERNAL: checks that the connection's certificate is a node's. A name in the message changes nothing.
fn certificate(cx: &Cx, mechanism: Mechanism) -> Result<Step, Failed> {
    let user = net_core::conn::node_logins::log_in(&cx.core, &cx.conn);
    let user = user.map_err(|why| Failed::new(String::new(), mechanism, &why))?;
    Ok(Step::Done { known: Authenticated::new(user, mechanism, None), message: Vec::new() })
}

/// GSSAPI: checks the client's Kerberos ticket.
async fn ticket(cx: &Cx, mechanism: Mechanism, token: &[u8]) -> Result<Step, Failed> {
    let kerberos = cx.listener().kerberos.as_ref().expect("a listener with GSSAPI has a keytab");
    let deadline = kerberos.session_deadline(cx.core.rt.now());
    let rules = cx.core.config().stored_kerberos_rules(&cx.listener().name);
    let outcome = kerberos.accept(&cx.core.rt, token, rules).await;
    let (accepted, message) = outcome.map_err(|it| Failed {
        is_retriable: it.is_retriable,
        ..Failed::new(it.principal, mechanism, &it.why)
    })?;
    if let Some(host) = &accepted.dropped_host {
        let (user, listener) = (&accepted.user, cx.conn.identity.borrow().listener);
        let checked = cx.core.node.check_kerberos_host(&cx.image(), listener, (user, host));
        checked.map_err(|why| Failed::new(format!("{user}/{host}"), mechanism, &why))?;
    }
    let accepted = Arc::new(Mutex::new(accepted));
    Ok(Step::Challenge { exchange: Exchange::Kerberos { mechanism, accepted, deadline }, message })
}

/// As in Kafka, the session does not end with the ticket.
fn after_ticket(
    cx: &Cx,
    mechanism: Mechanism,
    accepted: &Arc<Mutex<AcceptedClient>>,
    deadline: Option<Instant>,
    message: &[u8],
) -> Result<Step, Failed> {
    let mut client = accepted.lock().unwrap_or_else(PoisonError::into_inner);
    let user = client.user.clone();
    let now = cx.core.rt.now();
    if deadline.is_some_and(|it| now >= it) {
        let why = "the login began while this node was starting, and took too long";
        return Err(Failed { is_retriable: true, ..Failed::new(user, mechanism, &why) });
    }
    match client.step(message) {
        Ok(Some(message)) => {
            let exchange =
                Exchange::Kerberos { mechanism, accepted: Arc::clone(accepted), deadline };
            Ok(Step::Challenge { exchange, message })
        }
        Ok(None) => {
            let rest = deadline.map(|it| it.since(now));
            let known = Authenticated::new(user, mechanism, rest);
            Ok(Step::Done { known, message: Vec::new() })
        }
        Err(why) => Err(Failed::new(user, mechanism, &why)),
    }
}

fn plain(logins: &Logins, mechanism: Mechanism, message: &[u8]) -> Result<Step, Failed> {
    let failed = |user: &str, error: PlainError| Failed::new(user.to_owned(), mechanism, &error);
    let credentials = Credentials::read(message).map_err(|error| failed("", error))?;
    let user = credentials.user;
    let password = logins.users.get(user).map(|password| password.reveal());
    credentials.check(password).map_err(|error| failed(user, error))?;
    let known = Authenticated::new(user.to_owned(), mechanism, None);
    Ok(Step::Done { known, message: Vec::new() })
}

async fn challenge(
    cx: &Cx,
    mechanism: Mechanism,
    hash: Hash,
    message: &[u8],
) -> Result<Step, Failed> {
    let failed = |user: &str, error: ScramError| Failed::new(user.to_owned(), mechanism, &error);
    let first = ClientFirst::read(message).map_err(|error| failed("", error))?;
    let mut nonce = [0; 16];
    cx.core.rt.fill_random(&mut nonce);
    let (credential, token) = match first.is_token {
        true => delegated(cx, mechanism, hash, &first.user).await?,
        false => (credential(cx, hash, &first.user), None),
    };
    let id = hash.mechanism_id();
    let voucher = match (&token, cx.image().scram().get(id, &first.user)) {
        (Some(token), _) => Voucher::DelegationToken {
            id: first.user.as_str().into(),
            expires_ms: token.expires_ms,
        },
        (None, Some(stored)) => Voucher::Scram { mechanism: id, stored: Arc::clone(stored) },
        // No password matches a decoy.
        (None, None) => Voucher::Settings,
    };
    let (challenge, message) =
        Challenge::new(hash, &first, &credential, u128::from_ne_bytes(nonce));
    let challenge = Box::new(challenge);
    let exchange = Exchange::Challenged { mechanism, user: first.user, challenge, token, voucher };
    Ok(Step::Challenge { exchange, message })
}

/// The user's credential or, for an unknown user, a decoy that matches no password. An
/// unauthenticated client must not learn which users exist.
fn credential(cx: &Cx, hash: Hash, user: &str) -> Credential {
    let image = cx.image();
    let id = hash.mechanism_id();
    let own = |credential: &replication::image::ScramCredential| Credential {
        salt: credential.salt.clone(),
        iterations: u32::try_from(credential.iterations).unwrap_or_default(),
        stored_key: credential.stored_key.clone(),
        server_key: credential.server_key.clone(),
    };
    // The decoy credential is derived from a secret that is the same on every node and across restarts, and
    // that unauthenticated clients do not know. So a client cannot tell it from a real credential.
    let model = image.scram().iter().find(|(mechanism, ..)| *mechanism == id);
    let model = model.map(|(_, _, credential)| own(credential));
    let secret = model.as_ref().map_or(cx.core.node.cluster_id.as_bytes(), |it| &it.server_key);
    // Computed for known users too, so that timing does not reveal who exists.
    let decoy = Credential::decoy(hash, secret, user, model.as_ref());
    image.scram().get(id, user).map_or(decoy, |credential| own(credential))
}

/// The SCRAM credential of a delegation token, and the token's owner. An unknown token gets a decoy
/// that matches no password.
async fn delegated(
    cx: &Cx,
    mechanism: Mechanism,
    hash: Hash,
    id: &str,
) -> Result<(Credential, Option<Box<TokenDelegation>>), Failed> {
    let failed = |why: &'static str| Failed::new(id.to_owned(), mechanism, &why);
    let secret = cx.core.node.config.token_secret().ok_or_else(|| {
        failed("the client sent a delegation token, but delegation.token.secret.key is not set")
    })?;
    let token = cx.image().tokens().get(id).cloned();
    let Some(token) = token else { return Ok((credential(cx, hash, id), None)) };
    if token.expires_ms <= cx.core.rt.wall_ms() {
        return Err(failed("the delegation token has expired"));
    }
    let mut salt = vec![0; SALT_LEN];
    cx.core.rt.fill_random(&mut salt);
    let (secret, id) = (secret.clone(), id.to_owned());
    let made = move || security::token::credential(hash, secret.reveal(), &id, salt);
    let credential = cx.core.rt.blocking(made).await;
    let credential = credential.map_err(|_| failed("failed to check the token"))?;
    let owner = principal(&token.owner).1.to_owned();
    Ok((credential, Some(Box::new(TokenDelegation { owner, expires_ms: token.expires_ms }))))
}

/// Kafka's error challenge for an invalid OAUTHBEARER token.
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;
const SALT_LEN: usize = 16;

//! The logins for which a browser has gone to the provider, and their return.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use lean::SortedMap;
use security::client::random_text;
use security::oauth::openid::code_challenge;
use security::plain::is_same_secret;

use super::grant::Grant;
use super::provider::{Endpoints, Provider, with_query};
use crate::cache::lock;
use crate::failure::unauthorized;
use crate::params::Params;
use crate::url::Url;

/// The oldest first.
#[derive(Default)]
pub(crate) struct Pendings(Mutex<Vec<Pending>>);

pub(crate) struct Pending {
    /// The page that the user has asked for.
    pub(crate) next: Url,
    state: String,
    /// The value of a cookie, so that nobody can complete his own login in another's browser.
    browser: String,
    nonce: String,
    verifier: String,
    endpoints: Arc<Endpoints>,
    peer: IpAddr,
    begun: Instant,
}

impl Pendings {
    /// Returns the provider's URL to which the browser goes.
    pub(crate) fn begin(
        &self,
        provider: &Provider,
        peer: IpAddr,
        browser: &str,
        next: Url,
    ) -> Result<String> {
        let (endpoints, client) = (provider.endpoints()?, &provider.client);
        // A verifier needs at least 43 characters.
        let (state, nonce) = (random_text(), random_text());
        let verifier = random_text() + random_text().as_str();
        let (redirect, challenge) = (client.redirect_url(), code_challenge(&verifier));
        let mut pairs = vec![
            ("response_type", "code"),
            ("client_id", client.id.as_str()),
            ("redirect_uri", redirect.as_str()),
            ("scope", client.scopes.as_str()),
            ("state", state.as_str()),
            ("nonce", nonce.as_str()),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ];
        pairs.extend(client.parameters.iter().map(|it| (it.0.as_str(), it.1.as_str())));
        let url = with_query(&endpoints.authorization, &pairs);
        let (browser, begun, mut all) = (browser.to_owned(), Instant::now(), lock(&self.0));
        all.retain(|it| it.begun.elapsed() < PENDING_LIFE);
        if all.len() >= PENDING_MAX {
            remove_one_of_busiest(&mut all);
        }
        all.push(Pending { next, state, browser, nonce, verifier, endpoints, peer, begun });
        Ok(url)
    }

    /// Takes the login that this browser has begun, so that it can be completed only once.
    pub(crate) fn take(&self, state: Option<&str>, browser: Option<&str>) -> Result<Pending> {
        let browser = browser.ok_or_else(|| {
            unauthorized(
                "This browser has no cookie of a login that it has begun in the last ten minutes. \
                 Allow cookies, and log in again",
            )
        })?;
        let mut all = lock(&self.0);
        let found = all.iter().position(|it| {
            is_same_secret(state.unwrap_or_default(), &it.state)
                && is_same_secret(browser, &it.browser)
                && it.begun.elapsed() < PENDING_LIFE
        });
        found.map(|at| all.remove(at)).ok_or_else(|| {
            unauthorized(
                "This login is over, or was begun in another browser or at another node's console. \
                 Log in again",
            )
        })
    }
}

/// Anybody can begin logins, and must not push out those from other addresses.
fn remove_one_of_busiest(all: &mut Vec<Pending>) {
    let mut counts = SortedMap::new();
    all.iter().for_each(|it| *counts.entry(it.peer).or_insert_with(|| 0_usize) += 1);
    let most = counts.values().max();
    let oldest = all.iter().position(|it| counts.get(&it.peer) == most);
    all.remove(oldest.unwrap_or_default());
}

impl Pending {
    /// Exchanges the code in the provider's `response` for tokens.
    pub(crate) fn complete(
        &self,
        provider: &Arc<Provider>,
        response: &Params,
    ) -> Result<Arc<Grant>> {
        let (at, issuer) = (&self.endpoints, response.raw("iss"));
        if let Some(error) =
            response.get("error").filter(|_| issuer.is_none_or(|it| it == at.issuer))
        {
            let words = response.get("error_description").map(|it| format!(": {it:.300}"));
            let words = words.unwrap_or_default();
            return Err(unauthorized(format!(
                "The provider rejected the login with {error:.60}{words}"
            )));
        }
        if issuer.map_or(at.sends_issuer, |it| it != at.issuer) {
            return Err(unauthorized(format!(
                "The response is from the issuer \"{:.200}\", and not from \"{}\"",
                issuer.unwrap_or_default(),
                at.issuer
            )));
        }
        let code = response.get("code").ok_or_else(|| unauthorized("The provider sent no code"))?;
        let redirect = provider.client.redirect_url();
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect.as_str()),
            ("code_verifier", self.verifier.as_str()),
        ];
        let tokens = provider.tokens(at, &form)?;
        let id = tokens.id.as_ref().ok_or_else(|| {
            unauthorized("The provider sent no ID token; allow the scope openid for the client")
        })?;
        let id = provider.verify(at, id)?;
        if !id.text("nonce").is_some_and(|it| is_same_secret(it, &self.nonce)) {
            return Err(unauthorized("The provider's ID token has the nonce of another login"));
        }
        Grant::new(provider, at, tokens, &id)
    }
}

pub(crate) const PENDING_LIFE: Duration = Duration::from_mins(10);
pub(super) const PENDING_MAX: usize = 1_000;

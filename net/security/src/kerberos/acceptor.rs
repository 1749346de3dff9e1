//! The broker's side of a login.

use std::ffi::OsStr;
use std::sync::Arc;

use config::kerberos::KerberosListener;
use gssapi::{Context, Credentials, Error, Library, Usage};

use super::own_keys::OwnKeys;
use super::rules::KEY as RULES;
use super::stored_rules::StoredRules;
use super::{
    NO_PROTECTION, NameRules, ReplayCache, causes, check_keytab, check_protection, krb5_conf,
    load_library, located,
};

/// Checks the tickets of one listener's clients. It never needs the KDC.
#[derive(Debug)]
pub struct Acceptor {
    library: Arc<Library>,
    settings: KerberosListener,
    rules: NameRules,
    stored: StoredRules,
    default_realm: String,
}

/// A client whose ticket is valid. It is not logged in before [`AcceptedClient::step`] says so.
#[derive(Debug)]
pub struct AcceptedClient {
    /// The name that the rules give to the client's principal.
    pub user: String,
    /// See [`NameRules::dropped_host`].
    pub dropped_host: Option<String>,
    context: Context,
    /// Our offer, while the client checks our proof.
    unsent_offer: Option<Vec<u8>>,
}

/// Why a ticket was not accepted, for the log.
#[derive(Debug)]
pub struct Rejection {
    /// The client's principal; empty unless the ticket was valid.
    pub principal: String,
    pub why: String,
    /// Clients give up after an error response, so this client should get none.
    pub is_retriable: bool,
}

impl Rejection {
    /// Of a client that is not known.
    #[must_use]
    pub fn new(why: String, is_retriable: bool) -> Self {
        Self { principal: String::new(), why, is_retriable }
    }
}

impl Acceptor {
    /// Loads the library. Blocks.
    ///
    /// # Errors
    /// If the library, the principal's key or a rule cannot be used.
    pub fn load(settings: &KerberosListener) -> Result<Self, String> {
        let (rules, library) = (NameRules::read(&settings.rules)?, load_library()?);
        check_keytab(&library, &settings.keytab, &settings.principal)?;
        let default_realm = library.default_realm().unwrap_or_default();
        if default_realm.is_empty() && settings.rules == ["DEFAULT"] {
            return Err(match krb5_conf::skipped_section() {
                Some(why) => format!("no default_realm is found: {why}"),
                None => format!(
                    "krb5.conf has no default_realm, so the rule DEFAULT admits nobody; set it, or {RULES}"
                ),
            });
        }
        if settings.rules.is_empty() {
            return Err(format!("{RULES} is empty, which admits nobody; set it to DEFAULT"));
        }
        Ok(Self {
            library,
            settings: settings.clone(),
            rules,
            stored: StoredRules::default(),
            default_realm,
        })
    }

    /// The name that the static rules give to a configured principal, which may lack its realm.
    #[must_use]
    pub fn user_of(&self, principal: &str) -> Option<String> {
        let realm = &self.default_realm;
        match principal.contains('@') {
            true => self.rules.apply(principal, realm).ok(),
            false => self.rules.apply(&format!("{principal}@{realm}"), realm).ok(),
        }
    }

    /// Checks a client's first message against the keytab as it is now, and also returns the response. Blocks.
    /// `stored_rules` are those in the metadata, which replace the static ones.
    ///
    /// # Errors
    /// If the ticket is not valid, or no rule gives its principal a name.
    pub fn accept(
        &self,
        token: &[u8],
        replays: &ReplayCache,
        stored_rules: Option<&[String]>,
    ) -> Result<(AcceptedClient, Vec<u8>), Rejection> {
        let KerberosListener { principal: own, keytab, .. } = &self.settings;
        if token.is_empty() {
            return Err(Rejection::new("the token is empty".to_owned(), false));
        }
        let accepted = replays.with(|replays| {
            let store = [(c"keytab", &*located("FILE", keytab)), (c"rcache", replays)];
            match Credentials::acquire(&self.library, Some(own), Usage::Accept, &store) {
                Ok(keys) => Context::accept(&keys, token)
                    .or_else(|error| self.accept_by_other_version(token, replays, error))
                    .map(Ok),
                // The keytab was right at the start, so somebody may just be replacing it.
                Err(error) => Ok(Err(Rejection::new(causes::of_keytab(&error, keytab, own), true))),
            }
        });
        let invalid =
            |error| Rejection::new(causes::of_token(&error, own), causes::is_retriable(&error));
        let (mut context, principal, proof) = accepted.map_err(invalid)??;
        let stored = stored_rules.map(|it| self.stored.compiled(it)).transpose();
        let user = stored.and_then(|stored| {
            let (rules, realm) = (stored.as_deref().unwrap_or(&self.rules), &self.default_realm);
            let host = rules.dropped_host(&principal, realm).map(str::to_owned);
            Ok((rules.apply(&principal, realm)?, host))
        });
        let origin = stored_rules.map_or("", |_| STORED);
        let (user, dropped_host) =
            user.map_err(|why| Rejection { principal, why: why + origin, is_retriable: false })?;
        let offer = context.sign(&NO_PROTECTION).map_err(invalid)?;
        let (response, unsent_offer) =
            if proof.is_empty() { (offer, None) } else { (proof, Some(offer)) };
        Ok((AcceptedClient { user, dropped_host, context, unsent_offer }, response))
    }

    /// Tries the principal's keys of all versions, because a keytab that was made by hand often has the
    /// right key under another number than the KDC. Java accepts such a keytab too.
    fn accept_by_other_version(
        &self,
        token: &[u8],
        replays: &OsStr,
        first: Error,
    ) -> Result<(Context, String, Vec<u8>), Error> {
        let KerberosListener { principal, keytab, .. } = &self.settings;
        let own = match principal.contains('@') {
            true => principal.clone(),
            false => format!("{principal}@{}", self.default_realm),
        };
        let copy = causes::is_of_key_version(&first).then(|| OwnKeys::copy(keytab, &own));
        let Some(copy) = copy.flatten() else { return Err(first) };
        let store = [(c"keytab", &*located("FILE", &copy.path())), (c"rcache", replays)];
        let Ok(keys) = Credentials::acquire(&self.library, None, Usage::Accept, &store) else {
            return Err(first);
        };
        Context::accept(&keys, token).map_err(|it| if causes::is_of_key(&it) { first } else { it })
    }
}

impl AcceptedClient {
    /// Returns the response to the client's next message, or `None` once it is logged in.
    ///
    /// # Errors
    /// If the message is out of turn, or not signed with the ticket's session key.
    pub fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self.unsent_offer.take() {
            Some(offer) if message.is_empty() => Ok(Some(offer)),
            Some(_) => Err("the message after the broker's proof must be empty".to_owned()),
            None => check_protection(&mut self.context, message).map(|()| None),
        }
    }
}

const STORED: &str =
    " (these rules are a dynamic setting of this broker, which kafka-configs can delete)";

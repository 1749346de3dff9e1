//! The client's side of a login, for commands and for nodes.

use std::ffi::OsStr;
use std::sync::Arc;

use config::kerberos::{KerberosLogin, Tickets};
use gssapi::{Context, Credentials, Error, Library, Name, Usage};

use super::{NO_PROTECTION, causes, check_keytab, check_len, check_protection, located};

/// A login in progress.
#[derive(Debug)]
pub struct Initiator {
    context: Context,
    tickets: Credentials,
    service: Name,
    awaits: Awaits,
}

#[derive(Debug)]
enum Awaits {
    Proof,
    Offer,
    End,
}

impl Initiator {
    /// Begins a login at the broker that was dialled as `host`, and also returns the first message. Blocks, for
    /// a long time if the ticket is not cached and the KDC hangs.
    ///
    /// # Errors
    /// If there is no ticket to be had.
    pub fn begin(login: &KerberosLogin, host: &str) -> Result<(Self, Vec<u8>), String> {
        let (library, host) = (Library::load()?, &plain_host(host));
        let realm = library.realm_of(host).map(|it| format!("@{it}")).unwrap_or_default();
        let principal = format!("{}/{host}{realm}", login.service);
        let has_keytab = matches!(login.tickets, Tickets::Keytab(_));
        let failed = |error| causes::of_ticket(&error, &principal, has_keytab);
        let tickets = tickets(&library, login, host).map_err(failed)?;
        let initiate =
            |service: Name| Context::initiate(&tickets, &service).map(|it| (it, service));
        // Like Java, take the host name as it is. By default the library would take what reverse DNS makes of it,
        // which helps only with an alias or a short name.
        let begun = match Name::principal(&library, &principal).and_then(initiate) {
            Err(error) if error.kerberos_code() == Some(causes::SERVICE_UNKNOWN) => {
                Name::service(&library, &login.service, host).and_then(initiate).or(Err(error))
            }
            outcome => outcome,
        };
        let ((context, token), service) = begun.map_err(failed)?;
        Ok((Self { context, tickets, service, awaits: Awaits::Proof }, token))
    }

    /// Returns the message that follows the broker's response, or `None` once the client is logged in.
    ///
    /// # Errors
    /// If the broker does not have the service's key.
    pub fn step(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self.awaits {
            Awaits::Proof => {
                check_len(response)?;
                let proven = self.context.confirm(&self.tickets, &self.service, response);
                proven
                    .map_err(|error| format!("the broker has not proven its principal: {error}"))?;
                self.awaits = Awaits::Offer;
                Ok(Some(Vec::new()))
            }
            Awaits::Offer => {
                check_protection(&mut self.context, response)?;
                self.awaits = Awaits::End;
                self.context.sign(&NO_PROTECTION).map(Some).map_err(|error| error.to_string())
            }
            Awaits::End => Ok(None),
        }
    }
}

/// Checks what can be checked without the KDC. Blocks.
///
/// # Errors
/// If the library or the principal's key is missing.
pub fn check_login(login: &KerberosLogin) -> Result<(), String> {
    let library = Library::load()?;
    match (&login.tickets, &login.principal) {
        (Tickets::Keytab(keytab), Some(principal)) => check_keytab(&library, keytab, principal),
        _ => Ok(()),
    }
}

/// Drops the tickets for `host` that this process got with its keytab. Blocks.
pub fn forget_tickets(login: &KerberosLogin, host: &str) {
    if let Ok(library) = Library::load() {
        library.destroy_memory_cache(&cache_name(login, &plain_host(host)));
    }
}

/// With a keytab, the library renews them by itself after half of their lifetime.
fn tickets(
    library: &Arc<Library>,
    login: &KerberosLogin,
    host: &str,
) -> Result<Credentials, Error> {
    let principal = login.principal.as_deref();
    match &login.tickets {
        Tickets::Keytab(keytab) => {
            let cache = format!("MEMORY:{}", cache_name(login, host));
            let store =
                [(c"client_keytab", &*located("FILE", keytab)), (c"ccache", cache.as_ref())];
            Credentials::acquire(library, principal, Usage::Initiate, &store)
        }
        Tickets::Cache(name) => {
            let store = name.as_ref().map(|it| (c"ccache", OsStr::new(it)));
            Credentials::acquire(library, principal, Usage::Initiate, store.as_slice())
        }
    }
}

/// Each host has its own cache, so that one which rejects its ticket does not cost us the others'.
fn cache_name(login: &KerberosLogin, host: &str) -> String {
    format!("{} {}/{host}", login.principal.as_deref().unwrap_or_default(), login.service)
}

/// A host name as principals have it.
fn plain_host(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

//! Loads and reloads a listener's certificates. When a file or its path changes, new connections
//! get the new certificate within seconds; existing connections keep theirs.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use config::client::ClientSecurity;
use config::tls::{StoreLocation, Tls};
use security::client::{ClientOptions, Security, load_identity, load_trusted, trust_warnings};
use security::tls::rustls::ServerConfig;
use security::tls::rustls::pki_types::CertificateDer;
use security::tls::{Certificate, ClientAuth, NodeTrust, PrincipalRules, ServerOptions, describe};

use super::expiry::{Expiry, unix_seconds};
use super::log_limit::Incidents;
use super::own_tickets::OwnTickets;
use super::own_token::OwnToken;

/// TLS on one listener; all cores share it.
#[derive(Debug)]
pub struct Certificates {
    listener: String,
    /// The rules that map client certificates to principals.
    pub rules: PrincipalRules,
    /// The TLS configuration for new connections. The lock is held only briefly.
    current: Mutex<Loaded>,
    /// Whether nodes may log in here by their certificates.
    pub admits_nodes: bool,
    /// How often the stores have been read again.
    reloads: AtomicU64,
    pub expiry: Expiry,
    seen: Seen,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    /// The certificates of both stores.
    public: Vec<CertificateDer<'static>>,
    nodes: Option<Arc<NodeTrust>>,
    /// Why other nodes with the same settings would not take the listener's own certificate for a node's.
    own_mistake: Option<String>,
}

impl Certificates {
    /// Reads the keystore and truststore. Blocks.
    pub fn load(listener: &str, settings: &Tls) -> Result<Self, String> {
        let rules = PrincipalRules::read(&settings.mapping_rules)
            .map_err(|error| format!("ssl.principal.mapping.rules: {error}"))?;
        let seen = Seen::of(stores(settings));
        let (loaded, certificate) = read(settings)?;
        let expiry = Expiry::default();
        expiry.set(certificate);
        expiry.log(listener);
        warn_of_trust(listener, settings, &loaded);
        let (listener, admits_nodes) = (listener.to_owned(), loaded.nodes.is_some());
        let (current, reloads) = (Mutex::new(loaded), AtomicU64::new(0));
        Ok(Self { listener, rules, current, admits_nodes, reloads, expiry, seen })
    }

    /// The TLS configuration for a new connection.
    pub fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner).config)
    }

    /// The certificates that the listener presents now, and those that it trusts.
    pub fn public(&self) -> Vec<CertificateDer<'static>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).public.clone()
    }

    /// The nodes' user name if the chain is a node's by the present trust store, or else why it is not.
    pub fn node_user(&self, chain: &[CertificateDer<'_>]) -> Result<String, String> {
        let nodes = self.current.lock().unwrap_or_else(PoisonError::into_inner).nodes.clone();
        nodes.ok_or("the listener has no odradek.node.subject")?.user_of(chain).map(str::to_owned)
    }

    /// Whether the listener's own certificate is that of a node.
    pub fn is_of_node(&self) -> bool {
        let current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        self.admits_nodes && current.own_mistake.is_none()
    }

    /// Changes after the stores have changed.
    pub fn generation(&self) -> u64 {
        self.reloads.load(Ordering::Acquire)
    }

    /// Reloads the keystore and truststore if they have changed, and warns if the certificate
    /// expires soon. Blocks.
    pub fn refresh(&self, settings: &Tls) {
        if self.seen.update(stores(settings)) {
            self.reload(settings);
        }
        self.expiry.log(&self.listener);
    }

    fn reload(&self, settings: &Tls) {
        let listener = &self.listener;
        match read(settings) {
            Ok((loaded, certificate)) => {
                warn_of_trust(listener, settings, &loaded);
                self.expiry.set(certificate);
                *self.current.lock().unwrap_or_else(PoisonError::into_inner) = loaded;
                self.reloads.fetch_add(1, Ordering::Release);
            }
            Err(error) => logging::error!(
                listener,
                "failed to load the changed certificates, keeping the old ones: {error}"
            ),
        }
    }
}

fn warn_of_trust(listener: &str, settings: &Tls, loaded: &Loaded) {
    if let Some(why) = &loaded.own_mistake {
        logging::warn!(listener, "this node cannot log in at others by its certificate: {why}");
    }
    for warning in settings.trusted.iter().flat_map(trust_warnings) {
        logging::warn!(listener, "in the trust store, {warning}");
    }
}

/// How often the files are checked for changes.
pub const REFRESH: Duration = Duration::from_secs(10);

/// The security settings with which this node connects to other nodes; all cores share them.
#[derive(Debug, Default)]
pub struct OutgoingSecurity {
    /// The settings for new connections. The lock is held only briefly.
    current: Mutex<Security>,
    /// Present if the node logs in with Kerberos.
    pub(crate) tickets: Option<OwnTickets>,
    /// Present if the node logs in with OAUTHBEARER.
    pub(crate) token: Option<OwnToken>,
    /// The addresses at which such connections have lately reached the wrong node.
    pub misdirections: Incidents,
    /// Whether the connections lead to another cluster. Their owner then reports a wrong node itself.
    pub(crate) is_for_another_cluster: bool,
    pub expiry: Expiry,
    seen: Seen,
}

impl OutgoingSecurity {
    /// Reads the keystore and truststore. Blocks.
    pub fn load(settings: &ClientSecurity) -> Result<Self, String> {
        let seen = Seen::of(outgoing_stores(settings));
        let current = Security::load(settings).map_err(|error| error.to_string())?;
        let expiry = Expiry::default();
        expiry.set(client_certificate(settings));
        let tickets =
            settings.login.as_ref().and_then(|it| it.kerberos.as_ref()).map(OwnTickets::new);
        let token = settings.login.as_ref().and_then(|it| it.token.as_ref());
        let token = token.map(|it| OwnToken::load(&it.source)).transpose()?;
        let (current, misdirections) = (Mutex::new(current), Incidents::default());
        Ok(Self {
            current,
            tickets,
            token,
            misdirections,
            is_for_another_cluster: false,
            expiry,
            seen,
        })
    }

    /// The same settings for connections to a mirror's source.
    #[must_use]
    pub fn for_another_cluster(self) -> Self {
        Self { is_for_another_cluster: true, ..self }
    }

    /// The security settings for a new connection.
    pub fn current(&self) -> Security {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the stores again if they have changed, and has the OAuth token renewed if that is due. Blocks.
    pub fn refresh(&self, settings: &ClientSecurity) {
        if let Some(token) = &self.token {
            token.renew();
        }
        if !self.seen.update(outgoing_stores(settings)) {
            return;
        }
        // A token's file may be half written just now, and no second attempt would follow.
        match Security::load(&ClientSecurity { tls: settings.tls.clone(), login: None }) {
            Ok(new) => {
                self.expiry.set(client_certificate(settings));
                self.current.lock().unwrap_or_else(PoisonError::into_inner).tls = new.tls;
            }
            Err(error) => logging::error!(
                "failed to load the changed certificates for connections to other nodes, keeping \
                 the old ones: {error}"
            ),
        }
    }
}

/// The stores that were last read, each with its file's modification time.
#[derive(Debug, Default)]
struct Seen(Mutex<Vec<(StoreLocation, Option<SystemTime>)>>);

impl Seen {
    fn of<'a>(stores: impl Iterator<Item = &'a StoreLocation>) -> Self {
        let seen = Self::default();
        seen.update(stores);
        seen
    }

    /// Records the path and modification time of each store, and returns whether any has changed.
    fn update<'a>(&self, stores: impl Iterator<Item = &'a StoreLocation>) -> bool {
        let time = |store: &StoreLocation| match store {
            StoreLocation::File { path, .. } => {
                fs::metadata(path).and_then(|it| it.modified()).ok()
            }
            StoreLocation::Inline(_) => None,
        };
        let now: Vec<_> = stores.map(|store| (store.clone(), time(store))).collect();
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *seen, now) != *seen
    }
}

/// Whether a listener could use these stores. Blocks.
pub fn check(settings: &Tls) -> Result<(), String> {
    read(settings).map(drop)
}

/// Reads the stores. An expired certificate is rejected: no client would accept it.
fn read(settings: &Tls) -> Result<(Loaded, Option<Certificate>), String> {
    let key_password = settings.key_password.as_ref().map(|it| it.reveal());
    let identity = load_identity(&settings.identity, key_password)?;
    let trusted = settings.trusted.as_ref().map(load_trusted).transpose()?.unwrap_or_default();
    let certificate = identity.chain.first().and_then(describe);
    if let Some(expired) = certificate.as_ref().filter(|it| it.until <= unix_seconds()) {
        return Err(format!("the certificate of {} has expired; renew it", expired.subject));
    }
    let public = identity.chain.iter().chain(&trusted).cloned().collect();
    let nodes = settings.node_subject.as_ref().map(|it| NodeTrust::new(trusted.clone(), it));
    let nodes = nodes.transpose()?.map(Arc::new);
    let own_mistake = nodes.as_ref().and_then(|it| it.user_of(&identity.chain).err());
    let options = ServerOptions {
        identity,
        trusted,
        client_auth: match &*settings.client_auth {
            "required" => ClientAuth::Required,
            "requested" => ClientAuth::Requested,
            _ if nodes.is_some() => ClientAuth::Unverified,
            _ => ClientAuth::None,
        },
        protocols: &settings.protocols,
        cipher_suites: &settings.cipher_suites,
    };
    let config = Arc::new(options.build().map_err(|error| error.to_string())?);
    Ok((Loaded { config, public, nodes, own_mistake }, certificate))
}

/// The client certificate that this node presents to other nodes. Blocks.
fn client_certificate(settings: &ClientSecurity) -> Option<Certificate> {
    let identity = ClientOptions::load(settings.tls.as_ref()?).ok()?.identity?;
    describe(identity.chain.first()?)
}

fn stores(settings: &Tls) -> impl Iterator<Item = &StoreLocation> {
    std::iter::once(&settings.identity).chain(&settings.trusted)
}

fn outgoing_stores(settings: &ClientSecurity) -> impl Iterator<Item = &StoreLocation> {
    settings.tls.iter().flat_map(|tls| tls.identity.iter().chain(&tls.trusted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_store_is_loaded_while_the_tokens_file_is_half_written() {
        let token = tempfile::NamedTempFile::new().expect("a file");
        let settings = |store: &str| {
            let read = config::client::read(|key| match key {
                "security.protocol" => Some("SASL_SSL".to_owned()),
                "sasl.mechanism" => Some("OAUTHBEARER".to_owned()),
                "sasl.oauthbearer.token.endpoint.url" => {
                    Some(format!("file://{}", token.path().display()))
                }
                "ssl.truststore.location" => {
                    Some(format!("{}/../security/testdata/{store}", env!("CARGO_MANIFEST_DIR")))
                }
                _ => None,
            });
            read.expect("valid")
        };
        fs::write(&token, "T").expect("writable");
        let outgoing = OutgoingSecurity::load(&settings("ca.pem")).expect("loaded");
        let old = outgoing.current();
        fs::write(&token, "").expect("writable");
        outgoing.refresh(&settings("./../testdata/ca.pem"));
        let new = outgoing.current();
        assert_eq!(new.login, old.login);
        assert!(!Arc::ptr_eq(&new.tls.expect("TLS"), &old.tls.expect("TLS")));
    }
}

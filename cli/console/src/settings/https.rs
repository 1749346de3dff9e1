//! The console's certificate and trust store, which are read again when their files change.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use anyhow::{Context, Error, Result};
use config::tls::{StoreLocation, Tls};
use security::client::{load_identity, load_trusted};
use security::tls::rustls::ServerConfig;
use security::tls::{ClientAuth, ServerOptions};

use crate::cache::lock;

pub(crate) struct Https {
    settings: Tls,
    /// With the times at which the two files were written.
    current: Mutex<(Arc<ServerConfig>, Modified)>,
}

type Modified = [Option<SystemTime>; 2];

impl Https {
    pub(crate) fn new(settings: Tls) -> Result<Self> {
        let modified = modified(&settings);
        let current = load(&settings).context("the console's certificate cannot be used")?;
        Ok(Self { current: Mutex::new((current, modified)), settings })
    }

    pub(crate) fn from_pem(path: &Path) -> Result<Self> {
        Self::new(Tls {
            identity: StoreLocation::File { path: path.to_owned(), password: None },
            key_password: None,
            trusted: None,
            client_auth: "none".to_owned(),
            protocols: vec!["TLSv1.2".to_owned(), "TLSv1.3".to_owned()],
            cipher_suites: Vec::new(),
            mapping_rules: String::new(),
            node_subject: None,
        })
    }

    pub(crate) fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&lock(&self.current).0)
    }

    pub(crate) fn reload(&self) {
        let (modified, mut current) = (modified(&self.settings), lock(&self.current));
        if std::mem::replace(&mut current.1, modified) == modified {
            return;
        }
        match load(&self.settings) {
            Ok(renewed) => current.0 = renewed,
            Err(error) => tracing::warn!(
                target: "console",
                "the console keeps its certificate, because the new one cannot be used: {error:#}"
            ),
        }
    }
}

fn modified(settings: &Tls) -> Modified {
    [Some(&settings.identity), settings.trusted.as_ref()].map(|store| {
        let StoreLocation::File { path, .. } = store? else { return None };
        fs::metadata(path).and_then(|it| it.modified()).ok()
    })
}

fn load(settings: &Tls) -> Result<Arc<ServerConfig>> {
    let password = settings.key_password.as_ref().map(|it| it.reveal());
    let client_auth = match &*settings.client_auth {
        "none" => ClientAuth::None,
        "requested" => ClientAuth::Requested,
        _ => ClientAuth::Required,
    };
    let trusted = settings.trusted.as_ref().filter(|_| client_auth != ClientAuth::None);
    let options = ServerOptions {
        identity: load_identity(&settings.identity, password).map_err(Error::msg)?,
        trusted: trusted.map(load_trusted).transpose().map_err(Error::msg)?.unwrap_or_default(),
        client_auth,
        protocols: &settings.protocols,
        cipher_suites: &settings.cipher_suites,
    };
    Ok(Arc::new(options.build()?))
}

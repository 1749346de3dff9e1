//! Loads key and trust stores from where the configuration has them. These functions block.

use config::tls::StoreLocation;
use rustls::pki_types::CertificateDer;

use crate::tls::{Identity, StoreError, read_identity, read_trusted};

/// Loads a private key and its certificate chain.
///
/// # Errors
/// If the store cannot be read or used. The message names the store.
pub fn load_identity(
    store: &StoreLocation,
    key_password: Option<&str>,
) -> Result<Identity, String> {
    let keys = "ssl.keystore.key and ssl.keystore.certificate.chain";
    load(store, keys, |bytes, password| read_identity(bytes, password, key_password))
}

/// Loads trusted certificates.
///
/// # Errors
/// If the store cannot be read or used. The message names the store.
pub fn load_trusted(store: &StoreLocation) -> Result<Vec<CertificateDer<'static>>, String> {
    load(store, "ssl.truststore.certificates", read_trusted)
}

/// Warnings about certificates in a trust store that allow more, or less, than expected.
#[must_use]
pub fn trust_warnings(store: &StoreLocation) -> Vec<String> {
    load(store, "ssl.truststore.certificates", crate::tls::trust_warnings).unwrap_or_default()
}

fn load<T>(
    store: &StoreLocation,
    inline_keys: &str,
    read: impl FnOnce(&[u8], Option<&str>) -> Result<T, StoreError>,
) -> Result<T, String> {
    let (path, password) = match store {
        StoreLocation::File { path, password } => (path, password.as_ref().map(|it| it.reveal())),
        StoreLocation::Inline(text) => {
            return read(text.reveal().as_bytes(), None)
                .map_err(|error| format!("the PEM text in {inline_keys}: {error}"));
        }
    };
    let name = path.to_string_lossy();
    // Such a value may hold a private key, so it is not shown.
    if name.contains("--BEGIN") {
        return Err(format!("a store's location is PEM text, not a path; use {inline_keys}"));
    }
    let bytes = config::input::read(path, BYTES_MAX)
        .map_err(|error| format!("cannot read {name}: {error}"))?;
    read(&bytes, password).map_err(|error| format!("{name}: {error}"))
}

const BYTES_MAX: u64 = 64 << 20;

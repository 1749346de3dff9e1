//! Where keys, certificates and tokens are.

use std::path::PathBuf;

use crate::secret::Secret;

/// Where a key or trust store is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreAt {
    /// In a PEM, PKCS12 or JKS file.
    File {
        /// The path as configured.
        path: PathBuf,
        /// The store's password.
        password: Option<Secret>,
    },
    /// In the configuration itself, as PEM.
    Inline(Secret),
}

/// The path of a `file:` URL.
pub(crate) fn path_of(url: &str) -> Option<PathBuf> {
    let rest = url.strip_prefix("file:")?;
    let path = rest.strip_prefix("//localhost").or(rest.strip_prefix("//")).unwrap_or(rest);
    path.starts_with('/').then(|| path.into())
}

//! Finds the certificates of a trust store that allow more, or less, than its owner may expect.

use rustls::pki_types::CertificateDer;

use super::kind::{self, Kind};
use super::pem::Block;
use super::{StoreError, pkcs12, read_trusted};
use crate::tls::describe;
use crate::tls::trust::may_sign;
use crate::tls::version_1::Relabeled;

/// One line for the log about each kind of such certificates.
pub(crate) fn trust_warnings(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<String>, StoreError> {
    let trusted = read_trusted(bytes, password)?;
    let mut lines = vec![
        line(trusted.iter().filter(|it| !may_sign(it)), NO_CA),
        line(trusted.iter().filter(|it| Relabeled::new(it).is_some()), VERSION_1),
    ];
    match kind::detect(bytes)? {
        Kind::Pem(blocks) => {
            let blocks = blocks.iter().filter(|block| block.is_distrusted());
            lines.push(line(
                blocks.flat_map(Block::certificate).collect::<Vec<_>>().iter(),
                DISTRUSTED,
            ));
        }
        Kind::Pkcs12 => {
            let unmarked = pkcs12::unmarked(bytes, password)?;
            lines.push(line(unmarked.iter().filter(|it| trusted.contains(it)), UNMARKED_TRUSTED));
            lines.push(line(unmarked.iter().filter(|it| !trusted.contains(it)), UNMARKED));
        }
        Kind::Jks => {}
    }
    Ok(lines.into_iter().flatten().collect())
}

fn line<'a>(mut found: impl Iterator<Item = &'a CertificateDer<'a>>, why: &str) -> Option<String> {
    let subject = found.find_map(describe)?.subject;
    Some(match found.count() {
        0 => format!("{subject} {why}"),
        more => format!("{subject} (and {more} more) {why}"),
    })
}

const NO_CA: &str = "is not marked as a CA, so it is accepted itself, but certificates that it has \
    signed are rejected";
const VERSION_1: &str = "has X.509 version 1, so its key can sign certificates for any user; unless \
    it is a CA, replace it with one that has basicConstraints=CA:FALSE";
const DISTRUSTED: &str = "is ignored, because its OpenSSL trust settings reject it for TLS";
const UNMARKED_TRUSTED: &str = "is trusted, although Java would ignore it; remove it, or confirm it \
    with keytool -importcert";
const UNMARKED: &str = "is ignored, as in Java; to trust it, add it with keytool -importcert";

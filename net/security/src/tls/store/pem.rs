//! Finds PEM blocks anywhere in a text: after a byte order mark, indented, or joined into one line
//! as in a properties file. A line-based reader would silently skip some of them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use rustls::pki_types::CertificateDer;

use super::{StoreError, decrypt};
use crate::tls::{der, describe};

/// One PEM block, from `-----BEGIN LABEL-----` to `-----END`.
pub(super) struct Block {
    /// The label without its spaces, which a continued line can lose.
    pub(super) label: String,
    /// The line on which the block starts, counted from 1.
    pub(super) line: usize,
    /// The block's position in the text, counted from 1.
    number: usize,
    /// The headers and the Base64 text; `None` if the block lacks its BEGIN or END.
    body: Option<String>,
}

impl Block {
    pub(super) fn is_certificate(&self) -> bool {
        self.label.ends_with("CERTIFICATE") && self.label != "ATTRIBUTECERTIFICATE"
    }

    /// Whether the block is a PKCS#8, PKCS#1 or SEC1 key. Kafka accepts only PKCS#8.
    pub(super) fn is_key(&self) -> bool {
        matches!(self.label.strip_suffix("PRIVATEKEY"), Some("" | "ENCRYPTED" | "RSA" | "EC"))
    }

    pub(super) fn certificate(&self) -> Result<CertificateDer<'static>, StoreError> {
        let certificate = self.decode()?.into();
        let is_valid = webpki::anchor_from_trusted_cert(&certificate).is_ok()
            || describe(&certificate).is_some();
        is_valid.then_some(certificate).ok_or_else(|| self.broken())
    }

    /// The private key in DER, decrypted if necessary.
    pub(super) fn key(&self, password: Option<&str>) -> Result<Vec<u8>, StoreError> {
        let password = password.ok_or(StoreError::NeedsPassword);
        if let Some((_, rest)) = self.body.as_deref().and_then(|it| it.split_once("DEK-Info:")) {
            let (cipher, rest) = rest.split_once(',').ok_or_else(|| self.broken())?;
            let cipher = decrypt::Cipher::named(cipher.trim())?;
            let parts = rest.trim_start().split_at_checked(2 * cipher.block_len());
            let parts = parts.and_then(|(iv, data)| hex(iv).zip(base64(data)));
            let (iv, data) = parts.ok_or_else(|| self.broken())?;
            return decrypt::traditional(cipher, &iv, &data, password?);
        }
        match self.label.starts_with("ENCRYPTED") {
            true => decrypt::pkcs8(&self.decode()?, password?),
            false => self.decode(),
        }
    }

    /// The body's first DER element. OpenSSL appends trust settings to a TRUSTED CERTIFICATE.
    fn decode(&self) -> Result<Vec<u8>, StoreError> {
        let bytes = self.bytes().unwrap_or_default();
        Ok(der::wrap(der::SEQUENCE, &[der::sequence(&bytes).ok_or_else(|| self.broken())?]))
    }

    fn bytes(&self) -> Option<Vec<u8>> {
        let lines = self.body.as_deref()?.lines();
        base64(&lines.skip_while(|it| it.contains(':') || it.trim().is_empty()).collect::<String>())
    }

    /// Whether OpenSSL's trust settings reject the certificate for servers, clients or any use.
    pub(super) fn is_distrusted(&self) -> bool {
        let bytes = self.bytes().unwrap_or_default();
        let mut rest = &bytes[..];
        let _certificate = der::take(&mut rest, der::SEQUENCE);
        let mut settings = der::sequence(rest).unwrap_or_default();
        let _trusted_uses = der::take(&mut settings, der::SEQUENCE);
        let mut rejected_uses = der::take(&mut settings, 0xa0).unwrap_or_default();
        std::iter::from_fn(|| der::take_oid(&mut rejected_uses))
            .any(|oid| matches!(&*oid, "1.3.6.1.5.5.7.3.1" | "1.3.6.1.5.5.7.3.2" | "2.5.29.37.0"))
    }

    fn broken(&self) -> StoreError {
        StoreError::BrokenPem { block: self.number, line: self.line }
    }
}

/// Every block of a text, except those that are commented out.
pub(super) fn blocks(bytes: &[u8]) -> Vec<Block> {
    let text = to_ascii(bytes);
    let mut markers = markers(&text).into_iter().peekable();
    let mut blocks = Vec::new();
    while let Some(first) = markers.next() {
        let end = markers.next_if(|next| first.is_begin && !next.is_begin);
        if first.is_commented {
            continue;
        }
        let until = end.as_ref().or(markers.peek()).map_or(text.len(), |next| next.start);
        let content = &text[first.end..until];
        let (label, body) = content.split_once('-').unwrap_or((content, ""));
        blocks.push(Block {
            label: label.split_whitespace().collect(),
            line: first.line,
            number: blocks.len() + 1,
            body: end.map(|_| unescape(body.trim_matches('-'))),
        });
    }
    blocks
}

/// An occurrence of `--BEGIN` or `--END`. As in Kafka, the number of dashes may be wrong.
struct Marker {
    start: usize,
    end: usize,
    line: usize,
    is_begin: bool,
    is_commented: bool,
}

fn markers(text: &str) -> Vec<Marker> {
    let (mut markers, mut offset) = (Vec::new(), 0);
    for (content, line) in text.split_inclusive('\n').zip(1..) {
        let is_commented = content.trim_start().starts_with('#');
        for (word, is_begin) in [("--BEGIN", true), ("--END", false)] {
            markers.extend(content.match_indices(word).map(|(at, _)| {
                let start = offset + at;
                Marker { start, end: start + word.len(), line, is_begin, is_commented }
            }));
        }
        offset += content.len();
    }
    markers.sort_by_key(|marker| marker.start);
    markers
}

/// Reduces a text to ASCII, which is all that PEM needs. Dropping the zero bytes decodes UTF-16,
/// even in a bundle that was concatenated from files of different encodings.
fn to_ascii(bytes: &[u8]) -> String {
    let bytes: Vec<u8> = bytes.iter().copied().filter(|byte| *byte != 0).collect();
    String::from_utf8_lossy(&bytes)
        .replace("\r\n", "\n")
        .replace('\r', "\n")
        // Word processors and wikis turn runs of hyphens into dashes.
        .replace(['\u{2013}', '\u{2014}'], "--")
        .replace(|letter: char| !letter.is_ascii(), " ")
}

/// Resolves the line breaks of a value that was copied from JSON or a properties file. Base64 has
/// no backslashes of its own.
fn unescape(body: &str) -> String {
    body.replace("\\r", "").replace("\\n", "\n").replace('\\', "")
}

/// Decodes Base64 with any white space. As in Java, the padding is optional.
pub(super) fn base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.split_whitespace().collect::<String>().trim_end_matches('=')).ok()
}

fn hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
        .collect()
}

//! Detects a store's format, and recognizes the files that are often given in place of one.

use super::error::COPY_AGAIN;
use super::pem::{self, Block};
use super::{StoreError, jks};
use crate::tls::der::{self, INTEGER, OCTET_STRING, OID, SEQUENCE};

pub(super) enum Kind {
    Pem(Vec<Block>),
    Pkcs12,
    /// JKS or JCEKS.
    Jks,
}

pub(super) fn detect(bytes: &[u8]) -> Result<Kind, StoreError> {
    let found = detect_unwrapped(bytes);
    let is_known = |bytes: Vec<u8>| detect_unwrapped(&bytes).err() != Some(StoreError::Unknown);
    let text = || String::from_utf8_lossy(bytes);
    match found {
        Err(StoreError::Unknown) if bytes.trim_ascii().is_empty() => {
            wrong("empty", "check how it was written or mounted")
        }
        // Tools that copy a file as text replace each byte that is not UTF-8.
        Err(StoreError::Unknown) if bytes.windows(3).take(2).any(|it| it == b"\xef\xbf\xbd") => {
            wrong("a binary file that was converted to UTF-8", COPY_AGAIN)
        }
        Err(StoreError::Unknown) if pem::base64(&text()).is_some_and(is_known) => {
            wrong("encoded in Base64", "decode it with base64 -d FILE")
        }
        found => found,
    }
}

fn detect_unwrapped(bytes: &[u8]) -> Result<Kind, StoreError> {
    match (bytes, der::sequence(bytes)) {
        _ if jks::MAGICS.iter().any(|magic| bytes.starts_with(magic)) => Ok(Kind::Jks),
        // PKCS12 starts with its version, 3. Bouncy Castle writes it with an indefinite length.
        (_, Some([INTEGER, 1, 3, ..])) | ([SEQUENCE, 0x80, INTEGER, 1, 3, ..], _) => {
            Ok(Kind::Pkcs12)
        }
        (_, Some([INTEGER, ..])) => der_key(),
        (_, Some([OID, ..])) => wrong(
            "a PKCS#7 bundle in DER",
            "convert it with openssl pkcs7 -print_certs -inform DER -in FILE -out new.pem",
        ),
        _ if x509_parser::parse_x509_certificate(bytes).is_ok() => wrong(
            "a certificate in DER",
            "convert it with openssl x509 -inform DER -in FILE -out new.pem",
        ),
        (_, Some(fields)) if is_encrypted_key(fields) => der_key(),
        ([SEQUENCE, 0x81..=0x84, ..], None) => wrong("a truncated PKCS12 or DER file", COPY_AGAIN),
        _ => match pem::blocks(bytes) {
            blocks if blocks.is_empty() => Err(StoreError::Unknown),
            blocks => Ok(Kind::Pem(blocks)),
        },
    }
}

fn is_encrypted_key(mut fields: &[u8]) -> bool {
    der::take(&mut fields, SEQUENCE).is_some() && fields.first() == Some(&OCTET_STRING)
}

fn der_key() -> Result<Kind, StoreError> {
    wrong("a private key in DER", "convert it with openssl pkey -inform DER -in FILE -out new.pem")
}

fn wrong(kind: &'static str, remedy: &'static str) -> Result<Kind, StoreError> {
    Err(StoreError::WrongKind { kind, remedy })
}

/// The error for a PEM block that looks like a key or a certificate, but is neither.
pub(super) fn wrong_block(block: &Block) -> Option<StoreError> {
    let (kind, remedy) = match &*block.label {
        "PKCS7" | "CMS" => {
            ("a PKCS#7 bundle", "convert it with openssl pkcs7 -print_certs -in FILE -out new.pem")
        }
        "CERTIFICATEREQUEST" | "NEWCERTIFICATEREQUEST" => {
            ("a certificate request", "use the certificate that the CA issued for it")
        }
        "PUBLICKEY" | "RSAPUBLICKEY" => ("a public key", "use its private key and certificate"),
        "OPENSSHPRIVATEKEY" => {
            ("a key in OpenSSH's format", "convert a copy with ssh-keygen -p -m PKCS8 -f FILE")
        }
        "DSAPRIVATEKEY" => ("a DSA key", "get a certificate for a new RSA or EC key"),
        _ => return None,
    };
    Some(StoreError::WrongBlock { line: block.line, kind, remedy })
}

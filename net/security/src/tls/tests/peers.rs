//! Which certificates of peers are accepted, above all those of X.509 version 1.

use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use webpki::KeyUsage;

use super::*;
use crate::client::ClientOptions;
use crate::tls::identity::signing_key;

const VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

/// A server and a client that have the same stores and verify each other.
fn pair(own: &str, trusted: &str, version: &str) -> (ServerConfig, ClientConfig) {
    let (trusted, protocols) = (certificates(trusted), &[version.to_owned()]);
    let server = options(identity(own), ClientAuth::Required);
    let server = ServerOptions { trusted: trusted.clone(), protocols, ..server };
    let client = ClientOptions { trusted, identity: Some(identity(own)), checks_names: true };
    (server.build().expect(own), client.build().expect(own))
}

fn verify(chain: &[CertificateDer<'_>], trusted: &str, now: UnixTime) -> Result<(), String> {
    let trust = Trust::new(certificates(trusted))?;
    let verified = trust.verify(&chain[0], &chain[1..], KeyUsage::client_auth(), now);
    verified.map(drop).map_err(|error| explain(&error))
}

#[test]
fn certificates_of_the_usual_recipes_work_on_both_sides() {
    for (own, trusted) in [
        ("leaf.key v1.crt", "ca.crt"),
        ("leaf.key v1.crt", "v1.crt"),
        ("leaf.key v1-of-sub.crt sub.crt", "ca.crt"),
        ("leaf.key v1-of-sub.crt sub-v1.crt", "sub-v1.crt"),
        ("rsa.key v1-rsa.crt", "constrained.crt rsa-ca.crt"),
        ("leaf.key leaf.crt", "leaf.crt"),
        ("leaf.key of-p521.crt", "p521-ca.crt"),
        ("p521.key p521.crt", "ca.crt"),
        ("p384-bare.key p384.crt", "ca.crt"),
        ("ed25519.key ed25519.crt", "ca.crt"),
    ] {
        for version in VERSIONS {
            let (server, client) = pair(own, trusted, version);
            assert_eq!(connect(server, client), Ok(Some("CN=localhost".into())), "{own} {version}");
        }
    }
}

#[test]
fn a_version_1_certificate_is_useless_without_its_key() {
    let key = signing_key(&identity("sub.key sub.crt").key).expect("a key");
    let wrong = Arc::new(SingleCertAndKey::from(CertifiedKey::new(certificates("v1.crt"), key)));
    for version in VERSIONS {
        for is_client in [true, false] {
            let (mut server, mut client) = pair("leaf.key v1.crt", "ca.crt", version);
            match is_client {
                true => client.client_auth_cert_resolver = wrong.clone(),
                false => server.cert_resolver = wrong.clone(),
            }
            assert_eq!(connect(server, client), Err(rustls::CertificateError::BadSignature.into()));
        }
    }
}

#[test]
fn an_invalid_chain_is_rejected_with_the_reason() {
    for (chain, trusted, why) in [
        ("v1.crt", "rsa-ca.crt", "add the CA"),
        ("v1.crt ca.crt", "same-name.crt", "BadSignature"),
        ("v1-of-sub.crt", "ca.crt", "add the CA"),
        ("v1-of-sub.crt sub-no-ca.crt", "ca.crt", "not marked as a CA"),
        ("v1-of-sub.crt sub-v1.crt", "ca.crt", "not X.509 version 3"),
        ("v1-of-sub.crt sub-expired.crt", "ca.crt", "expired"),
        ("v1-of-sub.crt sub-for-servers.crt", "ca.crt", "clientAuth"),
        ("v1-of-sub.crt sub-too-deep.crt last-ca.crt", "ca.crt", "PathLenConstraint"),
        ("leaf.crt", "sub-no-ca.crt", "not marked as a CA"),
        ("leaf.crt sub.crt", "constrained.crt", "NameConstraint"),
        ("sub.crt", "ca.crt", "CA:FALSE"),
        ("sha1.crt", "rsa-ca.crt", "SHA-1 with RSA"),
        (
            "sha512.crt",
            "ca.crt",
            "SHA-512 with ECDSA is not supported for a key of the type EC on P-256",
        ),
        ("of-rsa1024.crt", "rsa1024-ca.crt", "1024 bits"),
    ] {
        let error = verify(&certificates(chain), trusted, UnixTime::now()).expect_err(chain);
        assert!(error.contains(why), "{chain}: {error}");
    }
    let (server, client) = pair("leaf.key v1.crt", "constrained.crt", VERSIONS[1]);
    let error = explain(&connect(server, client).expect_err("a CN under name constraints"));
    assert!(error.contains("not for localhost"), "{error}");
}

#[test]
fn a_version_1_certificate_counts_only_while_it_is_valid() {
    let chain = certificates("v1.crt");
    let Certificate { from, until, .. } = describe(&chain[0]).expect("a certificate");
    for (time, is_valid) in [(from - 1, false), (from, true), (until, true), (until + 1, false)] {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(time.unsigned_abs()));
        for trusted in ["ca.crt", "v1.crt"] {
            assert_eq!(verify(&chain, trusted, time).is_ok(), is_valid, "{time:?} {trusted}");
        }
    }
}

#[test]
fn a_changed_certificate_is_rejected() {
    // P-521 is slow in a debug build, so only a few of its bytes are changed.
    for (name, trusted, step) in [("v1.crt", "ca.crt", 1), ("of-p521.crt", "p521-ca.crt", 200)] {
        let valid = certificates(name).remove(0);
        for at in (0..valid.len()).step_by(step) {
            let mut changed = valid.to_vec();
            changed[at] ^= 1;
            assert!(verify(&[changed.into()], trusted, UnixTime::now()).is_err(), "{name} {at}");
        }
    }
    assert!(verify(&[parsable(&certificates("v1.crt")[0])], "ca.crt", UnixTime::now()).is_err());
}

#[test]
fn only_ten_certificates_of_a_chain_count() {
    for (unrelated, is_valid) in [(8, true), (9, false)] {
        let chain = certificates(&format!("leaf.crt {}sub.crt", "rsa-ca.crt ".repeat(unrelated)));
        assert_eq!(verify(&chain, "ca.crt", UnixTime::now()).is_ok(), is_valid);
    }
}

use std::assert_matches;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConnection};

use super::*;

macro_rules! testdata {
    ($name:literal) => {
        include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/", $name))
    };
}

mod peers;
mod stores;

const SERVER: &[u8] = testdata!("server.pem");
const CA: &[u8] = testdata!("ca.pem");
const ALICE: &[u8] = testdata!("alice.pem");

/// Concatenates the named samples, which `testdata/make.sh` creates.
fn samples(names: &str) -> Vec<u8> {
    let all = include_str!("../../testdata/samples.txt");
    let sample = |name| {
        let (_, rest) = all.split_once(&format!("== {name}\n")).expect(name);
        rest.split_once("== ").map_or(rest, |(own, _)| own).bytes()
    };
    names.split(' ').flat_map(sample).collect()
}

fn identity(names: &str) -> Identity {
    read_identity(&samples(names), None, None).expect(names)
}

fn certificates(names: &str) -> Vec<CertificateDer<'static>> {
    read_trusted(&samples(names), None).expect(names)
}

fn options(identity: Identity, client_auth: ClientAuth) -> ServerOptions<'static> {
    ServerOptions {
        identity,
        trusted: read_trusted(CA, None).expect("a store"),
        client_auth,
        protocols: Vec::leak(vec!["TLSv1.2".to_owned(), "TLSv1.3".to_owned()]),
        cipher_suites: &[],
    }
}

/// Runs a handshake between a client and the server. Returns the client's subject as the server
/// sees it.
fn shake(server: ServerConfig, client: Option<&[u8]>) -> Result<Option<String>, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read_trusted(CA, None).expect("a store"));
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let config = match client {
        None => builder.with_no_client_auth(),
        Some(store) => {
            let Identity { chain, key } = read_identity(store, None, None).expect("a store");
            builder.with_client_auth_cert(chain, key)?
        }
    };
    connect(server, config)
}

fn connect(server: ServerConfig, config: ClientConfig) -> Result<Option<String>, rustls::Error> {
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client = ClientConnection::new(Arc::new(config), name)?;
    let mut server = ServerConnection::new(Arc::new(server))?;
    while client.is_handshaking() || server.is_handshaking() || client.wants_write() {
        let mut sent = Vec::new();
        client.write_tls(&mut sent).expect("to memory");
        server.read_tls(&mut &*sent).expect("from memory");
        server.process_new_packets()?;
        sent.clear();
        server.write_tls(&mut sent).expect("to memory");
        client.read_tls(&mut &*sent).expect("from memory");
        client.process_new_packets()?;
    }
    let certificate = server.peer_certificates().and_then(<[_]>::first).and_then(describe);
    Ok(certificate.map(|certificate| certificate.subject))
}

#[test]
fn stores_of_every_kind_hold_the_same() {
    let plain = read_identity(SERVER, None, None).expect("a store");
    for (bytes, password, key_password) in [
        (&testdata!("server.p12")[..], Some("secret1"), None),
        (testdata!("server.jks"), Some("secret1"), None),
        (testdata!("server-encrypted.pem"), None, Some("secret1")),
        (testdata!("server-sec1.pem"), None, None),
    ] {
        let identity = read_identity(bytes, password, key_password).expect("a store");
        assert_eq!(identity.chain[0], plain.chain[0]);
        let built = options(identity, ClientAuth::None).build().expect("key and certificate fit");
        assert_eq!(shake(built, None), Ok(None));
    }
    for trusted in [&testdata!("trust.jks")[..], testdata!("trust.p12")] {
        assert_eq!(read_trusted(trusted, Some("secret1")), read_trusted(CA, None));
    }
}

#[test]
fn stores_that_cannot_be_used_say_why() {
    for store in
        [&testdata!("server.p12")[..], testdata!("server.jks"), testdata!("server-encrypted.pem")]
    {
        let error = read_identity(store, Some("guess"), None).expect_err("another password");
        assert_matches!(error, StoreError::Locked(_));
    }
    let of = |bytes: &[u8]| read_identity(bytes, None, None).expect_err("nothing to use");
    assert_eq!(of(testdata!("server-encrypted.pem")), StoreError::NeedsPassword);
    assert_eq!(of(CA), StoreError::NoKey);
    assert_eq!(of(b"hello"), StoreError::Unknown);
    for len in [0, 4, 20, 100, 500] {
        assert!(read_identity(&testdata!("server.jks")[..len], None, None).is_err());
        assert!(read_identity(&testdata!("server.p12")[..len], None, None).is_err());
    }
    let mut mixed = read_identity(SERVER, None, None).expect("a store");
    mixed.chain = read_identity(ALICE, None, None).expect("a store").chain;
    let error = options(mixed, ClientAuth::None).build().expect_err("another's certificate");
    assert_matches!(error, TlsError::Identity(_));
}

#[test]
fn clients_are_known_by_their_certificates() {
    let server = |auth| options(read_identity(SERVER, None, None).expect("a store"), auth).build();
    let subject = "1.2.840.113549.1.9.1=#1603614062,CN=alice,OU=Dev,O=Acme\\, Inc,C=FI";
    for auth in [ClientAuth::Requested, ClientAuth::Required] {
        let seen = shake(server(auth).expect("valid"), Some(ALICE));
        assert_eq!(seen, Ok(Some(subject.to_owned())));
    }
    assert_eq!(shake(server(ClientAuth::Requested).expect("valid"), None), Ok(None));
    assert!(shake(server(ClientAuth::Required).expect("valid"), None).is_err());
}

#[test]
fn keys_are_agreed_on_the_cheap_way() {
    let names: Vec<_> = provider().kx_groups.iter().map(|group| group.name()).collect();
    assert_eq!(names, [rustls::NamedGroup::X25519, rustls::NamedGroup::secp256r1]);
}

#[test]
fn every_pem_block_counts_wherever_it_stands() {
    let plain = read_identity(SERVER, None, None).expect("a store");
    let text = std::str::from_utf8(SERVER).expect("text");
    let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let forms = [
        format!("\u{feff}{text}"),
        text.replace('\n', " "),
        text.replace('\n', ""),
        text.replace('\n', "\r\n    "),
        text.replace('\n', "\r"),
        text.replace('\n', "\\r\\n"),
        text.replace('\n', " \\\n"),
        text.replace(' ', "\u{a0}").replace("-----", "\u{2014}\u{2013}"),
        text.replace("-----", "----").replace('=', ""),
        text.replace("-----\n", "-----\nComment: front-end\n\n"),
        text.replace(" CERTIFICATE", " TRUSTED CERTIFICATE"),
        format!("# -----BEGIN CERTIFICATE-----\n# old\n# -----END CERTIFICATE-----\n{text}"),
    ];
    for form in forms.map(String::into_bytes).into_iter().chain([utf16]) {
        let identity = read_identity(&form, None, None).expect("a store");
        assert_eq!((&identity.chain, &identity.key), (&plain.chain, &plain.key));
    }
    let bundle = [b"\xef\xbb\xbf", CA, b"\xef\xbb\xbf", CA].concat();
    assert_eq!(read_trusted(&bundle, None).map(|all| all.len()), Ok(2));
    let cut = [&CA[..200], CA].concat();
    assert_eq!(read_trusted(&cut, None), Err(StoreError::BrokenPem { block: 1, line: 1 }));
}

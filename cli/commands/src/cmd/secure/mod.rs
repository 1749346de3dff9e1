//! `odradek secure …`: creates all files for a broker with TLS and authentication.

mod adopt;
mod settings;

use std::fs::{self, OpenOptions, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use client::executor::note;
use config::listener::host_port;
use lean::SortedSet;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use security::client::random_text;
use security::tls::{StoreError, read_identity, read_trusted};

use self::settings::{Files, Place};
use crate::args::SecureCommand;

/// Runs one of the secure commands.
pub(crate) fn run(command: SecureCommand) -> Result<()> {
    match command {
        SecureCommand::Init { dir, adopt: Some(server), port, .. } => adopt(&dir, &server, port),
        SecureCommand::Init { dir, nodes, port, .. } => init(&dir, nodes, port),
        SecureCommand::Node { dir, nodes, port } => {
            let dir = whole(&dir)?;
            let password = password(&dir)?;
            nodes.iter().try_for_each(|node| {
                let (place, usual) = settings::next_place(&dir)?;
                add(&dir, node, port.or(usual).unwrap_or(PORT), &password, &place)
            })
        }
    }
}

/// Creates the directory with a CA and the admin's settings. Returns its absolute path, and the
/// admin's password.
fn found(dir: &Path) -> Result<(PathBuf, String)> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let dir = whole(dir)?;
    let key = new_key()?;
    let authority = authority()?.self_signed(&key)?;
    // Write the CA key first. That fails if the file exists, so an existing CA is never overwritten.
    match write(&dir.join(CA_KEY), &key.serialize_pem(), true) {
        Err(error) if is_there(&error) => bail!(
            "{} has a certificate authority; `odradek secure node` makes certificates for more nodes, \
             and another cluster needs another directory",
            dir.display()
        ),
        outcome => outcome?,
    }
    write(&dir.join(CA), &authority.pem(), true)?;
    // Every client needs the CA's certificate, and it holds no secret.
    fs::set_permissions(dir.join(CA), Permissions::from_mode(0o644))?;
    let password = random_text();
    let (own_key, issuer) = (new_key()?, Issuer::from_ca_cert_der(authority.der(), key)?);
    let own = admin_certificate()?.signed_by(&own_key, &issuer)?;
    let admin = settings::admin(&dir.join(CA), &password, &own_key.serialize_pem(), &own.pem());
    write(&dir.join(ADMIN), &admin, true)?;
    Ok((dir, password))
}

fn adopt(dir: &Path, server: &str, port: u16) -> Result<()> {
    let nodes = adopt::inspect(server, port)?;
    let first = nodes.first().context("the cluster has no broker")?;
    let hosts: SortedSet<&str> = nodes.iter().map(|node| &*node.host).collect();
    hosts.iter().try_for_each(|host| check(host))?;
    let (dir, password) = found(dir)?;
    hosts.iter().try_for_each(|host| certify(&dir, host))?;
    for round in 1..=adopt::ROUNDS {
        let folder = dir.join(format!("round-{round}"));
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        for node in &nodes {
            let files = Files { dir: &dir, node: &node.host, password: &password };
            let path = folder.join(format!("node-{}.properties", node.id));
            write(&path, &node.settings(round, &nodes, &files), false)?;
        }
    }
    let (admin, shown) = (dir.join(ADMIN), dir.display());
    let secured = host_port(&first.host, first.port);
    println!(
        "\nGive each node its own files and ca.pem in the same place. Then restart one node after the other, in\n\
         three rounds, each from its present working directory and without its present options:\n\n  \
         odradek serve --config {shown}/round-1/node-ID.properties    opens the new listeners\n  \
         odradek serve --config {shown}/round-2/node-ID.properties    makes the nodes use them\n  \
         odradek serve --config {shown}/round-3/node-ID.properties    closes the old ones\n\n\
         Before each restart, and after it:\n\n  \
         odradek node may-stop ID --bootstrap-server {server}\n  \
         odradek status --wait --bootstrap-server {server}\n\n\
         In round 3, give these two --bootstrap-server {secured} --command-config {shown}/{ADMIN}\n\n\
         Before round 3, create users and ACLs, and move all clients to the new addresses:\n"
    );
    for node in &nodes {
        println!("  node {}: {}", node.id, host_port(&node.host, node.port));
    }
    println!(
        "\n  odradek user set alice --bootstrap-server {secured} --command-config {}",
        admin.display()
    );
    println!(
        "\nClients need {}. {CA_KEY} can sign new certificates, so keep it off the brokers.",
        dir.join(CA).display()
    );
    Ok(())
}

fn init(dir: &Path, mut nodes: Vec<String>, port: u16) -> Result<()> {
    if nodes.is_empty() {
        nodes.push(dns_lookup::get_hostname().context("this machine has no name; give one")?);
    }
    nodes.iter().try_for_each(|node| check(node))?;
    let places = settings::cluster(&nodes, port)?;
    let (dir, password) = found(dir)?;
    for (node, place) in nodes.iter().zip(&places) {
        add(&dir, node, port, &password, place)?;
    }
    let admin = dir.join(ADMIN);
    let admin = admin.display();
    match &nodes[..] {
        [_] => println!("\nStart the broker, and connect to it as the admin:\n"),
        _ => println!(
            "\nCopy ca.pem and each node's own two files to {} on that node.\nThen start all nodes, and connect as the admin:\n",
            dir.display()
        ),
    }
    for node in &nodes {
        let server = dir.join(format!("{node}.properties"));
        println!("  odradek serve --config {} --data DIR", server.display());
    }
    println!(
        "  odradek topic list --bootstrap-server {}:{port} --command-config {admin}",
        nodes[0]
    );
    println!(
        "\nTo use the file of `odradek tune` too, give it as a second --config in place of --data.\n\
         `odradek check` takes the same options as `serve`, and finds mistakes before the start."
    );
    println!("\nGive each user a password and permissions:\n");
    println!("  odradek user set alice …    odradek acl allow alice produce topic:orders …");
    println!(
        "\nClients need {}. {} can sign new certificates, so keep it off the brokers.",
        dir.join(CA).display(),
        CA_KEY
    );
    Ok(())
}

/// Checks that a node's name is a host name or address that can also be a file name.
fn check(node: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let is_name = !node.is_empty() && !node.starts_with(['.', '-']) && node.chars().all(is_allowed);
    ensure!(
        is_name || node.parse::<std::net::Ipv6Addr>().is_ok(),
        "{node} is not a valid host name or address; give it without a port, and use --port for that"
    );
    ensure!(
        !matches!(node, "ca" | "ca-key" | "admin"),
        "{node} is the name of another file in the directory"
    );
    Ok(())
}

/// Writes the certificate and settings of one node.
fn add(dir: &Path, node: &str, port: u16, password: &str, place: &Place) -> Result<()> {
    check(node)?;
    certify(dir, node)?;
    let settings = dir.join(format!("{node}.properties"));
    let text = settings::server(&Files { dir, node, password }, port, place);
    match write(&settings, &text, true) {
        Err(error) if is_there(&error) => println!("{}: kept as it is", settings.display()),
        outcome => {
            outcome?;
            println!("{}: settings of {node}", settings.display());
        }
    }
    Ok(())
}

/// Reads the directory's CA.
fn issuer(dir: &Path) -> Result<Issuer<'static, KeyPair>> {
    let (ca_path, key_path) = (dir.join(CA), dir.join(CA_KEY));
    let read =
        |path: &Path| fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    let (ca, key) = (read(&ca_path)?, read(&key_path)?);
    // Check the certificates alone first, so that an error names the right file and line.
    read_trusted(&ca, None).with_context(|| ca_path.display().to_string())?;
    let name = key_path.display();
    let identity = match read_identity(&[key, ca].join(&b'\n'), None, None) {
        Err(StoreError::NeedsPassword) => {
            bail!("{name} is encrypted; decrypt it with openssl pkey -in {name}")
        }
        identity => identity.with_context(|| name.to_string())?,
    };
    let key = KeyPair::try_from(&identity.key).with_context(|| {
        format!("{name}: only RSA, P-256, P-384 and Ed25519 keys can sign certificates")
    })?;
    Ok(Issuer::from_ca_cert_der(&identity.chain[0], key)?)
}

/// Writes or renews the certificate of one node.
fn certify(dir: &Path, node: &str) -> Result<()> {
    let issuer = issuer(dir)?;
    let key = new_key()?;
    let certificate = certificate(node)?.signed_by(&key, &issuer)?;
    let pem = dir.join(format!("{node}.pem"));
    // Replace the file atomically, because a running broker reloads it when it changes.
    let next = dir.join(format!("{node}.pem.new"));
    write(&next, &format!("{}{}", key.serialize_pem(), certificate.pem()), false)?;
    // A service that runs as another user must be able to read the renewed file too.
    if let Ok(old) = fs::metadata(&pem) {
        match chown(&next, Some(old.uid()), Some(old.gid())) {
            Ok(()) => fs::set_permissions(&next, old.permissions())?,
            Err(error) => note(&format!(
                "warning: cannot keep the owner and group of {}: {error}. Only you can read it \
                 now, so give the broker access again",
                pem.display()
            )),
        }
    }
    fs::rename(&next, &pem)?;
    println!("{}: certificate and key of {node}, valid for two years", pem.display());
    Ok(())
}

/// Generates a P-256 key, which is as strong as the TLS key exchange. With rcgen's default, P-384, a
/// handshake costs several times as much.
fn new_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

fn authority() -> Result<CertificateParams> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    named(&mut params, "Odradek CA");
    for_days(&mut params, CA_DAYS);
    Ok(params)
}

fn certificate(node: &str) -> Result<CertificateParams> {
    let mut names: Vec<String> = vec![node.to_owned()];
    // Add the loopback names, for clients on the node itself.
    let own = ["localhost", "127.0.0.1", "::1"].iter().filter(|own| **own != node);
    names.extend(own.map(|own| (*own).to_owned()));
    let mut params = CertificateParams::new(names)?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Nodes also connect to each other as TLS clients.
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    named(&mut params, node);
    for_days(&mut params, NODE_DAYS);
    Ok(params)
}

/// The admin's certificate serves no listener, so no node can run with it. Nothing renews it, so it lasts as
/// the CA does.
fn admin_certificate() -> Result<CertificateParams> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    named(&mut params, "admin");
    for_days(&mut params, CA_DAYS);
    Ok(params)
}

fn named(params: &mut CertificateParams, name: &str) {
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
}

fn for_days(params: &mut CertificateParams, days: u64) {
    let day = Duration::from_secs(24 * 3600);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = date_time_ymd(1970, 1, 1);
    // Backdate by a day to allow for clock skew.
    params.not_before = epoch + now.saturating_sub(day);
    params.not_after = epoch + (now + day * u32::try_from(days).unwrap_or(u32::MAX));
}

/// Reads the admin's password, which the settings of a new node need.
fn password(dir: &Path) -> Result<String> {
    let path = dir.join(ADMIN);
    let bytes = fs::read(&path).with_context(|| {
        format!("cannot read {}; `odradek secure init` makes it", path.display())
    })?;
    let text = config::text::decode_or_latin1(&bytes);
    let found = text.split_once("password=\"").and_then(|(_, rest)| rest.split_once('"'));
    Ok(found.with_context(|| format!("{} has no password", path.display()))?.0.to_owned())
}

fn whole(dir: &Path) -> Result<PathBuf> {
    dir.canonicalize().with_context(|| format!("cannot find {}", dir.display()))
}

/// Writes a file that only its owner can read. With `is_new`, fails if the file exists.
fn write(path: &Path, text: &str, is_new: bool) -> Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600).create_new(is_new).create(true).truncate(!is_new);
    let file = options.open(path);
    let mut file = file.with_context(|| format!("cannot write {}", path.display()))?;
    Ok(file.write_all(text.as_bytes())?)
}

fn is_there(error: &anyhow::Error) -> bool {
    let cause = error.downcast_ref::<std::io::Error>();
    cause.is_some_and(|cause| cause.kind() == ErrorKind::AlreadyExists)
}

const CA: &str = "ca.pem";
const CA_KEY: &str = "ca-key.pem";
const ADMIN: &str = "admin.properties";
/// The default of `--port`.
const PORT: u16 = 9093;
const CA_DAYS: u64 = 3650;
const NODE_DAYS: u64 = 730;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_made_fits_together_and_is_not_made_twice() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path().join("secure");
        let nodes = vec!["broker1.example".to_owned(), "10.0.0.2".to_owned()];
        init(&dir, nodes.clone(), 9093).expect("made");
        let read = |name: &str| fs::read(dir.join(name)).expect(name);
        let trusted = read_trusted(&read("ca.pem"), None).expect("a CA");
        assert_eq!(trusted.len(), 1);
        let first = read("broker1.example.pem");
        assert!(read_identity(&first, None, None).is_ok());
        for secret in ["ca-key.pem", "10.0.0.2.pem", "10.0.0.2.properties", "admin.properties"] {
            let mode = fs::metadata(dir.join(secret)).expect(secret).permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{secret}");
        }
        let mode = fs::metadata(dir.join("ca.pem")).expect("made").permissions().mode();
        assert_eq!(mode & 0o777, 0o644);
        let again = init(&dir, nodes, 9093).expect_err("it is there").to_string();
        assert!(again.contains("secure node"), "{again}");
        let dir = whole(&dir).expect("there");
        let password = password(&dir).expect("the admin's");
        add(&dir, "broker1.example", 9093, &password, &Place::Alone).expect("renewed");
        assert_ne!(read("broker1.example.pem"), first);
        for wrong in ["", "../x", "a b", "admin", "-x", "127.0.0.1:9093"] {
            assert!(check(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_directory_that_was_saved_on_windows_still_gets_new_nodes() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path();
        init(dir, vec!["a".to_owned()], 9193).expect("made");
        for name in [CA, CA_KEY, ADMIN, "a.properties"] {
            let text = fs::read_to_string(dir.join(name)).expect(name).replace('\n', "\r\n");
            let units = [0xfeff].into_iter().chain(text.encode_utf16());
            fs::write(dir.join(name), units.flat_map(u16::to_le_bytes).collect::<Vec<_>>())
                .expect(name);
        }
        let nodes = vec!["b".to_owned()];
        run(SecureCommand::Node { dir: dir.to_owned(), nodes, port: None }).expect("added");
        assert!(read_identity(&fs::read(dir.join("b.pem")).expect("made"), None, None).is_ok());

        fs::write(dir.join(CA_KEY), new_key().expect("a key").serialize_pem()).expect("writable");
        let error = format!("{:#}", certify(dir, "c").expect_err("another key"));
        assert!(error.contains("ca-key.pem: the private key belongs to another"), "{error}");
    }

    #[test]
    fn a_renewed_certificate_keeps_its_group_and_mode() {
        let home = tempfile::tempdir().expect("a directory");
        init(home.path(), vec!["a".to_owned()], 9093).expect("made");
        let pem = home.path().join("a.pem");
        fs::set_permissions(&pem, Permissions::from_mode(0o640)).expect("ours");
        // Only root may give the file to any group.
        chown(&pem, None, Some(4242)).ok();
        let old = fs::metadata(&pem).expect("made");
        certify(home.path(), "a").expect("renewed");
        let new = fs::metadata(&pem).expect("renewed");
        assert_ne!(new.ino(), old.ino());
        assert_eq!((new.gid(), new.mode() & 0o777), (old.gid(), 0o640));
    }

    #[test]
    fn the_settings_are_a_brokers() {
        let home = tempfile::tempdir().expect("a directory");
        init(home.path(), vec!["broker1".to_owned()], 9093).expect("made");
        let file = home.path().join("broker1.properties");
        let config = config::Config::builder().file(&file).build().expect("valid");
        assert!(!config.listeners().is_empty());
    }
}

//! `odradek secure …`: creates all files for a cluster with TLS and logins, and replaces its secrets.
//!
//! The admin is a SCRAM user, and nodes log in by their certificates, so no node's file holds a password.

mod admin;
mod adopt;
mod authority;
mod certificates;
mod directory;
mod settings;
mod upgrade;

use std::fs::{self, OpenOptions, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use client::cluster::Cluster;
use client::executor::note;
use config::listener::host_port;
use lean::SortedSet;
use security::client::random_text;

use self::certificates::{Authority, new_authority, new_subject};
use self::directory::Directory;
use self::settings::{Files, Place};
use super::user::set_password;
use crate::args::SecureCommand;

/// Runs one of the secure commands.
pub(crate) fn run(command: SecureCommand) -> Result<()> {
    match command {
        SecureCommand::Init { dir, adopt: Some(server), port, .. } => adopt(&dir, &server, port),
        SecureCommand::Init { dir, nodes, port, .. } => init(&dir, nodes, port),
        SecureCommand::Node { dir, nodes, port } => {
            nodes.iter().try_for_each(|name| node(&Directory::read(&dir)?, name, port))
        }
        SecureCommand::Admin { dir } => admin::run(&Directory::read(&dir)?),
        SecureCommand::Ca { dir, step } => authority::run(&Directory::read(&dir)?, step),
        SecureCommand::Upgrade { dir } => upgrade::run(&Directory::read(&dir)?),
    }
}

/// Creates the directory with a CA and the admin's settings. Returns its absolute path.
fn found(dir: &Path, password: &str) -> Result<(PathBuf, Authority)> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let dir = dir.canonicalize().with_context(|| format!("cannot find {}", dir.display()))?;
    let new = new_authority()?;
    // Write the CA key first. That fails if the file exists, so an existing CA is never overwritten.
    match write(&dir.join(CA_KEY), &new.key, true) {
        Err(error) if is_there(&error) => bail!(
            "{} has a certificate authority; `odradek secure node` makes certificates for more nodes, \
             and another cluster needs another directory",
            dir.display()
        ),
        outcome => outcome?,
    }
    write(&dir.join(CA), &new.certificate, true)?;
    // Every client needs the CA's certificate, and it holds no secret.
    fs::set_permissions(dir.join(CA), Permissions::from_mode(0o644))?;
    let authority = Authority::read(&dir, CA_KEY)?;
    let admin = settings::admin(&dir, password, &authority.for_admin()?);
    write(&admin.path, &admin.text, true)?;
    Ok((dir, authority))
}

fn adopt(dir: &Path, server: &str, port: u16) -> Result<()> {
    let nodes = adopt::inspect(server, port)?;
    let first = nodes.first().context("the cluster has no broker")?;
    let hosts: SortedSet<&str> = nodes.iter().map(|node| &*node.host).collect();
    hosts.iter().try_for_each(|host| check(host))?;
    let (password, subject) = (random_text(), new_subject());
    let (dir, authority) = found(dir, &password)?;
    hosts.iter().try_for_each(|host| authority.certify(&dir, host, Some(&subject)))?;
    for round in 1..=adopt::ROUNDS {
        let folder = dir.join(format!("round-{round}"));
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        for node in &nodes {
            let files = Files { dir: &dir, node: &node.host, subject: &subject };
            let path = folder.join(format!("node-{}.properties", node.id));
            write(&path, &node.settings(round, &nodes, &files), false)?;
        }
    }
    let (admin, shown) = (dir.join(ADMIN), dir.display());
    let created = Cluster::connect(adopt::access(server));
    created.and_then(|mut cluster| set_password(&mut cluster, "admin", &password)).with_context(
        || format!("cannot create the user admin; remove {shown}, and run this command again"),
    )?;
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
        "\nThe admin's password was set without TLS, so replace it after round 3:\n\n  \
         odradek secure admin {shown}"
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
    let (password, subject) = (random_text(), new_subject());
    let (dir, authority) = found(dir, &password)?;
    for (node, place) in nodes.iter().zip(&places) {
        authority.certify(&dir, node, Some(&subject))?;
        add(&Files { dir: &dir, node, subject: &subject }, port, place, Some(&password))?;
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
        !matches!(node, "ca" | "ca-key" | "ca-key.next" | "admin"),
        "{node} is the name of another file in the directory"
    );
    Ok(())
}

/// Renews a node's certificate, or writes the files of a new node.
fn node(dir: &Directory, name: &str, port: Option<u16>) -> Result<()> {
    check(name)?;
    let authority = Authority::read(&dir.path, CA_KEY)?;
    if dir.hosts().contains(name) {
        return authority.certify(&dir.path, name, dir.subject().as_deref());
    }
    let (subject, (place, usual)) = (dir.upgraded_subject()?, settings::next_place(dir)?);
    authority.certify(&dir.path, name, Some(&subject))?;
    let files = Files { dir: &dir.path, node: name, subject: &subject };
    add(&files, port.or(usual).unwrap_or(PORT), &place, None)
}

/// Writes the settings of one node, unless it has some.
fn add(files: &Files<'_>, port: u16, place: &Place, password: Option<&str>) -> Result<()> {
    let (node, path) = (files.node, files.dir.join(format!("{}.properties", files.node)));
    match write(&path, &settings::server(files, port, place, password), true) {
        Err(error) if is_there(&error) => println!("{}: kept as it is", path.display()),
        outcome => {
            outcome?;
            println!("{}: settings of {node}", path.display());
        }
    }
    Ok(())
}

/// Creates or replaces a file atomically, because a running node reads its stores when they change.
fn save(path: &Path, text: &str) -> Result<()> {
    let next = path.with_added_extension("new");
    write(&next, text, false)?;
    // A service that runs as another user must be able to read the new file too.
    if let Ok(old) = fs::metadata(path) {
        match chown(&next, Some(old.uid()), Some(old.gid())) {
            Ok(()) => fs::set_permissions(&next, old.permissions())?,
            Err(error) => note(&format!(
                "warning: cannot keep the owner and group of {}: {error}. Only you can read it \
                 now, so give the broker access again",
                path.display()
            )),
        }
    }
    fs::rename(&next, path).with_context(|| format!("cannot write {}", path.display()))
}

/// Replaces the key of the old CA with that of the new one.
fn use_next_key(dir: &Path) -> Result<()> {
    fs::rename(dir.join(NEXT_KEY), dir.join(CA_KEY)).context("cannot replace the CA's key")
}

/// Writes a file that only its owner can read. With `is_new`, fails if the file exists.
fn write(path: &Path, text: &str, is_new: bool) -> Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600).create_new(is_new).create(true).truncate(!is_new);
    let file = options.open(path);
    let mut file = file.with_context(|| format!("cannot write {}", path.display()))?;
    file.write_all(text.as_bytes())?;
    Ok(file.sync_all()?)
}

fn is_there(error: &anyhow::Error) -> bool {
    let cause = error.downcast_ref::<std::io::Error>();
    cause.is_some_and(|cause| cause.kind() == ErrorKind::AlreadyExists)
}

const CA: &str = "ca.pem";
const CA_KEY: &str = "ca-key.pem";
/// The key of a CA that `ca.pem` has already, but that signs nothing yet.
const NEXT_KEY: &str = "ca-key.next.pem";
const ADMIN: &str = "admin.properties";
/// The default of `--port`.
const PORT: u16 = 9093;

#[cfg(test)]
mod tests {
    use security::tls::{NodeTrust, read_identity, read_trusted};

    use super::*;

    fn certify(dir: &Path, name: &str) -> Result<()> {
        node(&Directory::read(dir)?, name, None)
    }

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
        certify(&dir, "broker1.example").expect("renewed");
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

        fs::write(dir.join(CA_KEY), new_authority().expect("a CA").key).expect("writable");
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
    fn only_nodes_have_a_certificate_that_is_a_login_and_none_has_the_password() {
        let home = tempfile::tempdir().expect("a directory");
        init(home.path(), vec!["a".to_owned(), "b".to_owned()], 9093).expect("made");
        certify(home.path(), "a").expect("renewed");
        certify(home.path(), "c").expect("added");
        let dir = Directory::read(home.path()).expect("readable");
        let (admin, subject) = (dir.admin().expect("made"), dir.subject().expect("named"));
        let read = |name: &str| read_trusted(&fs::read(home.path().join(name)).expect(name), None);
        let nodes = NodeTrust::new(read(CA).expect("a CA"), &subject).expect("valid");
        for name in ["a.pem", "b.pem", "c.pem"] {
            assert_eq!(nodes.user_of(&read(name).expect(name)), Ok(&*subject));
        }
        let own = admin.get("ssl.keystore.certificate.chain").expect("it has one");
        assert!(nodes.user_of(&read_trusted(own.as_bytes(), None).expect("PEM")).is_err());
        let login = config::client::read(|key| admin.get(key)).expect("valid").login;
        let password = login.expect("it has one").password;
        assert!(dir.nodes.iter().all(|it| !it.text.contains(password.reveal())));
        let begins = dir.nodes.iter().map(|it| it.get(config::initial_users::KEY).is_some());
        assert_eq!(begins.collect::<Vec<_>>(), [true, false, false]);
    }

    #[test]
    fn the_steps_of_a_new_ca_come_in_their_order() {
        use crate::args::CaStep;

        let home = tempfile::tempdir().expect("a directory");
        init(home.path(), vec!["a".to_owned()], 9093).expect("made");
        let step = |step| run(SecureCommand::Ca { dir: home.path().to_owned(), step });
        let error = |it| step(it).expect_err("too early").to_string();
        assert!(
            error(CaStep::Switch).contains("add` first") && error(CaStep::Drop).contains("nothing")
        );
        (0..2).for_each(|_| step(CaStep::Add).expect("added once"));
        let trusted = read_trusted(&fs::read(home.path().join(CA)).expect("there"), None);
        assert_eq!(trusted.expect("two CAs").len(), 2);
        assert!(error(CaStep::Drop).contains("switch` first"));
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

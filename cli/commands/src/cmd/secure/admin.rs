//! The admin's password, and the connections with which `odradek secure` reaches its cluster.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::cluster::Cluster;
use client::conn::{Access, Conn};
use client::facts;
use config::client::{ClientLogin, ClientSecurity, ClientTls};
use config::initial_users;
use config::listener::host_port;
use config::logins::MechanismKind;
use config::tls::StoreLocation;
use operations::survey::Survey;
use security::client::{Options, Security, random_text};

use super::certificates::Authority;
use super::directory::{Directory, Properties, read_text};
use super::{ADMIN, CA, CA_KEY, settings};
use crate::cmd::user::set_password;

/// `odradek secure admin`.
pub(super) fn run(dir: &Directory) -> Result<()> {
    let authority = Authority::read(&dir.path, CA_KEY)?;
    let trusted = read_text(&dir.path.join(CA))?;
    replace_password(dir, &as_node(dir, &authority, &trusted)?)
}

/// Gives the admin a new password, first in the cluster and then in the files. After a failure in between, the
/// command can run again, because `access` does not depend on that password.
pub(super) fn replace_password(dir: &Directory, access: &Access) -> Result<()> {
    let (path, password) = (dir.path.join(ADMIN), random_text());
    let mut file = match path.exists() {
        true => Properties::read(&path)?,
        false => {
            settings::admin(&dir.path, &password, &Authority::read(&dir.path, CA_KEY)?.for_admin()?)
        }
    };
    let survey = survey(access)?;
    set_password(&mut Cluster::connect(access.clone())?, "admin", &password)?;
    settings::set_login(&mut file, &password);
    file.save()?;
    println!("{}: the admin's new password. Replace every copy of this file.", path.display());
    // A cluster that begins anew, as for a restore, must not have the old password.
    for node in dir.nodes.iter().filter(|it| it.get(initial_users::KEY).is_some()) {
        let mut node = node.clone();
        node.set(initial_users::KEY, Some(&settings::initial_admin(&password)));
        node.save()?;
        println!("{}: copy it to its node, which needs no restart", node.path.display());
    }
    let admin = as_admin(dir)?;
    let mut running =
        survey.cluster.nodes.iter().filter(|it| it.is_broker && survey.facts(it.id).is_some());
    running.try_for_each(|it| {
        let accepted = wait_for_login(&it.address, &admin);
        accepted.with_context(|| format!("broker {} does not accept the new password yet", it.id))
    })
}

/// Logs in with `admin.properties`.
pub(super) fn as_admin(dir: &Directory) -> Result<Access> {
    let options = Options::of_file(Some(dir.path.join(ADMIN)));
    with(dir, options.load(|_| Err("the file names no user"))?)
}

/// Logs in as a node, with a certificate that `signer` signs, and trusts the CAs in this PEM text.
pub(super) fn as_node(dir: &Directory, signer: &Authority, trusted: &str) -> Result<Access> {
    let own = signer.for_command(&dir.upgraded_subject()?)?;
    let tls = ClientTls {
        trusted: Some(StoreLocation::Inline(trusted.to_owned().into())),
        identity: Some(StoreLocation::Inline((own.key + &own.certificate).into())),
        key_password: None,
        checks_names: true,
    };
    let login = ClientLogin { mechanism: MechanismKind::External, ..ClientLogin::default() };
    with(dir, Security::load(&ClientSecurity { tls: Some(tls), login: Some(login) })?)
}

fn with(dir: &Directory, security: Security) -> Result<Access> {
    let addresses = dir.nodes.iter().filter_map(Properties::address);
    let servers: Vec<_> = addresses.map(|(host, port)| host_port(&host, port)).collect();
    let path = dir.path.display();
    ensure!(
        !servers.is_empty(),
        "{path} has no node's settings; copy each NAME.properties back there"
    );
    Ok(Access {
        servers: servers.join(","),
        client_id: "odradek-cli".to_owned(),
        security,
        local: None,
    })
}

pub(super) fn survey(access: &Access) -> Result<Survey> {
    facts::survey(access, 0, TIMEOUT).context("this command needs the running cluster")
}

/// Tries to log in for as long as a node may take to notice a changed file or password.
pub(super) fn wait_for_login(address: &str, access: &Access) -> Result<()> {
    let (deadline, mut pause) = (Instant::now() + NOTICE, Duration::from_millis(100));
    loop {
        match Conn::open_within(address, access, TIMEOUT) {
            Err(_) if Instant::now() < deadline => thread::sleep(pause),
            outcome => return outcome.map(drop),
        }
        pause = (2 * pause).min(Duration::from_secs(2));
    }
}

const TIMEOUT: Duration = Duration::from_secs(10);
/// A node checks its files every ten seconds.
const NOTICE: Duration = Duration::from_secs(15);

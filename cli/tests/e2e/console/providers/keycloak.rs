//! The login through Keycloak, in a realm that the page's own commands set up.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use super::Site;
use crate::support::fetched::fetched;
use crate::support::needs::{Need, leave_to_long_checks};
use crate::support::process::Running;

const KEYCLOAK: &str = "26.7.3";
const LIFETIME_S: u32 = 10;

/// Keycloak is a large download and starts slowly, so only `.ci/search MINUTES keycloak` runs this. The test with
/// `oidc-provider` is its short form.
#[test]
fn the_manuals_realm_admits_a_person_and_a_program() {
    if std::env::var_os("ODRADEK_TEST_KEYCLOAK").is_none() {
        return leave_to_long_checks();
    }
    if [Need::Chromium, Need::Curl, Need::Java, Need::Npm].into_iter().any(Need::is_missing) {
        return;
    }
    let mut site = Site::new();
    // `kcadm.sh` keeps its login in the home directory, and takes all passwords from this variable.
    let options = format!("-Duser.home={} -XX:TieredStopAtLevel=1", site.home.path().display());
    site.variables = vec![("KC_OPTS", options), ("KC_CLI_PASSWORD", "a password".to_owned())];
    let _keycloak = start(&site);
    site.shell(&site.block("kcadm.sh create realms"));
    let printed = site.shell(&site.block("kcadm.sh create clients"));
    let secret_of = |client: &str| {
        let secret = printed.lines().find_map(|it| it.strip_prefix(client)?.strip_prefix(','));
        secret.expect(&printed)
    };
    site.shell(&format!(
        "kcadm.sh update realms/company -s accessTokenLifespan={LIFETIME_S} -s revokeRefreshToken=true"
    ));
    let secret = secret_of("odradek-console");
    let broker = site.start_broker(&[&format!("odradek.console.oidc.client.secret={secret}")]);
    site.allow_the_group();
    site.go_through(LIFETIME_S, &site.block("kcadm.sh remove-roles"));

    let properties = site.block("SHOP-SECRET").replace("SHOP-SECRET", secret_of("shop"));
    fs::write(site.file("shop.properties"), properties).expect("a writable home");
    site.shell(&site.block("--command-config shop.properties"));
    assert_eq!(site.shell("odradek consume orders --from-beginning --exit-at-end"), "hello\n");
    let calls = site.block("Authorization: Bearer").replace("SHOP-SECRET", secret_of("shop"));
    // The proxy has ended with the browser.
    let calls = calls.replace(&site.public_url, &format!("http://{}", site.console));
    let topics = site.shell(&calls);
    assert!(topics.contains("\"orders-2\""), "{topics}");

    let logs = site.check_audit_log() + &broker.log();
    assert!(logs.contains("service-account-shop"), "{logs}");
    // Each of Keycloak's tokens begins with `eyJ`.
    assert!([secret, secret_of("shop"), "eyJ"].iter().all(|it| !logs.contains(it)), "{logs}");
}

/// Starts an empty Keycloak. It writes into its own directory, so each run unpacks it anew.
fn start(site: &Site) -> Running {
    let name = format!("keycloak-{KEYCLOAK}");
    let download = fetched(&name, |home| {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "dependency:copy"]).current_dir(home);
        maven.arg(format!("-Dartifact=org.keycloak:keycloak-quarkus-dist:{KEYCLOAK}:tar.gz"));
        maven.arg(format!("-DoutputDirectory={}", home.display()));
        vec![maven]
    });
    let archive = download.join(format!("keycloak-quarkus-dist-{KEYCLOAK}.tar.gz"));
    site.shell(&format!("tar -xf '{}'", archive.display()));
    symlink(site.file(&name).join("bin"), site.file("bin")).expect("a writable home");
    let (_, port) = site.provider.rsplit_once(':').expect("a port");
    let mut command = Command::new(site.file(&name).join("bin/kc.sh"));
    command.args(["start-dev", "--http-host", "127.0.0.1", "--http-port", port]);
    command.env("KC_BOOTSTRAP_ADMIN_USERNAME", "admin");
    command.env("KC_BOOTSTRAP_ADMIN_PASSWORD", "a password");
    command.env("JAVA_OPTS_APPEND", "-XX:TieredStopAtLevel=1");
    let log = File::create(site.file("provider.log")).expect("a writable home");
    command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
    let mut keycloak = Running::start(command);
    site.wait_for(&mut keycloak);
    keycloak
}

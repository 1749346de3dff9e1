//! The login through the npm package `oidc-provider`, which `oidc-provider.js` configures.

use std::fs::{self, File};
use std::process::Command;

use serde_json::Value;

use super::{LIMIT, SCRIPTS, Site};
use crate::support::eventually;
use crate::support::fetched::fetched;
use crate::support::needs::Need;
use crate::support::process::Running;

const PACKAGE: &str = "oidc-provider@9.17.0";
/// The test waits twice for a token to end.
const LIFETIME_S: u32 = 4;

#[test]
fn a_member_logs_in_and_loses_the_groups_right_with_the_next_token() {
    if [Need::Chromium, Need::Npm].into_iter().any(Need::is_missing) {
        return;
    }
    let site = Site::new();
    let _provider = start(&site);
    let broker = site.start_broker(&[
        &format!("sasl.oauthbearer.jwks.endpoint.url={}/jwks", site.provider),
        &format!("sasl.oauthbearer.expected.issuer={}", site.provider),
        &format!("odradek.console.oidc.issuer.url={}", site.provider),
        "odradek.console.oidc.scopes=openid profile offline_access",
        // Without this, the provider ignores `offline_access`.
        "odradek.console.oidc.parameters=prompt=consent",
        "odradek.oauth.groups.claim=groups",
    ]);
    site.allow_the_group();
    site.go_through(LIFETIME_S, r#"echo '["staff"]' >groups.json"#);

    let logs = site.check_audit_log() + &broker.log();
    let printed = eventually("the logout revokes the refresh token", LIMIT, || {
        fs::read_to_string(site.file("grants")).ok().filter(|it| it.contains("\"revoked\""))
    });
    let grants = printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let grants: Vec<_> = grants.filter(|it| it["grant"].is_string()).collect();
    assert!(grants.len() >= 3 && grants[0]["grant"] == "authorization_code", "{printed}");
    for (before, refresh) in grants.iter().zip(&grants[1..]) {
        assert_eq!(refresh["grant"], "refresh_token");
        assert_eq!(refresh["used"], before["next"], "each refresh uses the newest token");
        assert_ne!(refresh["used"], refresh["next"], "the provider rotates its tokens");
    }
    let secrets = grants.iter().flat_map(|it| it["secrets"].as_array().expect("a list"));
    for secret in secrets.filter_map(Value::as_str).chain(["CONSOLE-SECRET"]) {
        assert!(!logs.contains(secret), "{secret} is in\n{logs}");
    }
}

fn start(site: &Site) -> Running {
    let home = fetched(PACKAGE, |home| {
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]);
        npm.arg(home).arg(PACKAGE);
        vec![npm]
    });
    fs::write(site.file("groups.json"), r#"["staff", "ops"]"#).expect("a writable home");
    let mut node = Command::new("node");
    node.arg(format!("{SCRIPTS}/oidc-provider.js")).env("NODE_PATH", home.join("node_modules"));
    node.arg(&site.provider).arg(format!("{}/login/oidc/callback", site.public_url));
    node.arg(LIFETIME_S.to_string()).arg(site.file("groups.json"));
    let create = |name| File::create(site.file(name)).expect("a writable home");
    node.stdout(create("grants")).stderr(create("provider.log"));
    let mut provider = Running::start(node);
    site.wait_for(&mut provider);
    provider
}

//! Goes through each page's main task in Chromium. `run.js` drives the browser, and the other scripts
//! have the steps. With `ODRADEK_SCREENSHOTS=DIR` it saves pictures of the pages.

use std::path::PathBuf;
use std::process::Command;

use super::{AS_ADMIN, LIMIT, cluster};
use crate::support::broker::{Broker, binary};
use crate::support::client::create_topic;
use crate::support::fetched::fetched;
use crate::support::needs::{Need, chromium, is_left_to_slow_run, is_slow_run};
use crate::support::{process, seccomp};

const PLAYWRIGHT: &str = "playwright-core@1.66.1";
const AXE: &str = "axe-core@4.14.2";

/// The test with logins is its short form.
#[test]
fn every_page_does_its_task_without_logins() {
    if is_left_to_slow_run() {
        return;
    }
    go_through(false);
}

#[test]
fn every_page_does_its_task_with_logins() {
    go_through(true);
}

fn go_through(logins: bool) {
    if [Need::Chromium, Need::Npm, Need::Kcat].into_iter().any(Need::is_missing) {
        return;
    }
    let modules = playwright();
    let changes = format!("odradek.console.allow.changes={}", !logins);
    let (nodes, console) = cluster(logins, &[&changes, "odradek.registry.listener=127.0.0.1:0"]);
    let source = Broker::own(&[]);
    create_topic(source.address(), "copied", 2, &[]);
    let mut node = Command::new("node");
    node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/console/run.js"));
    node.args([&chromium(), &console.url]).arg(binary()).args(if logins { AS_ADMIN } else { &[] });
    node.env("NODE_PATH", modules).env("ODRADEK_PASSWORD", "admin");
    node.env("ODRADEK_BOOTSTRAP_SERVER", nodes[0].address()).env("MIRROR_SOURCE", source.address());
    // The other pages use the same scripts and forms, and the tests of the routes always request them.
    let steps = if is_slow_run() { 8 } else { 5 };
    if !is_slow_run() {
        node.env("ODRADEK_STEPS", "nodes,topics,records,groups,overview");
    }
    let out = seccomp::without_netlink(|| process::run(node, b"", 6 * LIMIT)).expect_success();
    println!("{out}");
    assert_eq!(out.lines().filter(|line| line.starts_with("passed: ")).count(), steps, "{out}");
}

/// The folder with the modules that drive the browser.
pub(super) fn playwright() -> PathBuf {
    let home = fetched("playwright-axe", |home| {
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]);
        npm.arg(home).args([PLAYWRIGHT, AXE]);
        vec![npm]
    });
    home.join("node_modules")
}

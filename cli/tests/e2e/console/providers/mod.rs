//! Single sign-on with real identity providers on loopback, with the settings and commands of
//! `cli/manual/single-sign-on.md`. `login.js` drives Chromium, and is the proxy in front of the console.

mod keycloak;
mod oidc_provider;

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use serde_json::Value;
use tempfile::TempDir;

use super::LIMIT;
use super::browser::playwright;
use crate::support::broker::{Broker, binary, free_port, home};
use crate::support::needs::chromium;
use crate::support::process::Running;
use crate::support::{eventually, process, seccomp};

const PAGE: &str = include_str!("../../../../manual/single-sign-on.md");
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/console/providers");

/// What stands in for the machines of the page.
struct Site {
    home: TempDir,
    /// The provider's origin.
    provider: String,
    /// The console's URL at the proxy. Its host is not the provider's, so that the browser treats the
    /// way back from the provider as coming from another site.
    public_url: String,
    console: String,
    broker_port: u16,
    /// Further variables of the page's commands.
    variables: Vec<(&'static str, String)>,
}

impl Site {
    fn new() -> Self {
        Self {
            home: home(),
            provider: format!("http://127.0.0.1:{}", free_port()),
            public_url: format!("http://localhost:{}/kafka", free_port()),
            console: format!("127.0.0.1:{}", free_port()),
            broker_port: free_port(),
            variables: Vec::new(),
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The page's first block of code that contains `text`, with this site's addresses.
    fn block(&self, text: &str) -> String {
        let block = PAGE.split("```").skip(1).step_by(2).find(|it| it.contains(text));
        let (_, code) = block.and_then(|it| it.split_once('\n')).expect(text);
        code.replace("https://login.example.com", &self.provider)
            .replace("https://tools.example.com/kafka", &self.public_url)
            .replace("/var/lib/odradek", &self.home.path().display().to_string())
    }

    /// Gives a program the directory and the variables of the cluster's admin.
    fn as_admin(&self, program: &str) -> Command {
        let folders = [self.file("bin"), binary().parent().expect("a folder").to_owned()];
        let path = env::var_os("PATH").expect("a PATH");
        let path = env::join_paths(folders.into_iter().chain(env::split_paths(&path)));
        let mut command = Command::new(program);
        command.current_dir(self.home.path()).env("PATH", path.expect("no colons"));
        command.env("ODRADEK_BOOTSTRAP_SERVER", format!("127.0.0.1:{}", self.broker_port));
        command.env("ODRADEK_COMMAND_CONFIG", self.file("admin.properties"));
        command.envs(self.variables.clone());
        command
    }

    fn shell(&self, commands: &str) -> String {
        let mut bash = self.as_admin("bash");
        bash.args(["-euo", "pipefail", "-c", commands]);
        process::run(bash, b"", 3 * LIMIT).expect_success()
    }

    /// Waits until the provider, whose errors go to `provider.log`, listens.
    fn wait_for(&self, provider: &mut Running) {
        eventually("the provider listens", 5 * LIMIT, || {
            let status = provider.0.try_wait().expect("a child of ours");
            assert_eq!(status, None, "{:?}", fs::read_to_string(self.file("provider.log")));
            TcpStream::connect(self.provider.trim_start_matches("http://")).ok()
        });
    }

    /// Starts a broker with the settings of `odradek secure init`, then the page's, and then `more`.
    fn start_broker(&self, more: &[&str]) -> Broker {
        let port = self.broker_port;
        self.shell(&format!("odradek secure init \"$PWD\" 127.0.0.1 --port {port}"));
        let text = [
            fs::read_to_string(self.file("127.0.0.1.properties")).expect("the node's settings"),
            self.block("odradek.oauth.groups.claim="),
            self.block("odradek.console.oidc.issuer.url="),
            self.block("odradek.audit.log="),
            format!("listeners=SASL_SSL://127.0.0.1:{port}"),
            format!("odradek.console.listener={}", self.console),
            more.join("\n"),
        ]
        .join("\n");
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let last: BTreeMap<_, _> =
            lines.filter_map(|line| Some((line.split_once('=')?.0, line))).collect();
        Broker::own(&last.into_values().collect::<Vec<_>>())
    }

    /// Gives the group its right, and checks what the page says about it.
    fn allow_the_group(&self) {
        let printed = self.shell(&self.block("odradek acl allow Group:ops"));
        let shown = self.block("Group:ops may do that now");
        assert_eq!(printed, shown);
    }

    /// Runs the steps of `login.js`. `leave` is a command that removes alice from her group.
    fn go_through(&self, lifetime_s: u32, leave: &str) {
        let modules = playwright();
        let mut node = self.as_admin("node");
        node.arg(format!("{SCRIPTS}/login.js")).env("NODE_PATH", modules);
        node.args([&chromium(), &self.public_url, &self.console, &self.provider]);
        node.args([&lifetime_s.to_string(), leave]);
        let out = seccomp::without_netlink(|| process::run(node, b"", 3 * LIMIT)).expect_success();
        assert_eq!(out.lines().filter(|line| line.starts_with("passed: ")).count(), 5, "{out}");
    }

    /// Checks the lines that `login.js` has caused, and returns the whole audit log.
    fn check_audit_log(&self) -> String {
        let text = eventually("the last change is in the audit log", LIMIT, || {
            let text = fs::read_to_string(self.file("audit.log")).ok()?;
            (text.contains("orders-3") && text.ends_with('\n')).then_some(text)
        });
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
        let lines: Vec<_> = lines.filter(|line| line["user"] == "User:alice").collect();
        let is_member = |line: &Value| line["groups"].to_string().contains("\"ops\"");
        assert!(lines.iter().any(|line| line["request"] == "Login"), "{text}");
        for (topic, outcome, was_member) in
            [("orders-1", "ok", true), ("orders-2", "ok", true), ("orders-3", "denied", false)]
        {
            let about = lines.iter().filter(|line| line["resources"].to_string().contains(topic));
            let about = about
                .filter(|line| line["request"] == "CreateTopics" && line["outcome"] != "begun");
            let found: Vec<_> = about.map(|it| (it["outcome"].as_str(), is_member(it))).collect();
            assert_eq!(found, [(Some(outcome), was_member)], "{topic} in\n{text}");
        }
        text
    }
}

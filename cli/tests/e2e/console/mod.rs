//! The web console: its pages in Chromium, and its HTTP API and guards with curl.

mod browser;
mod complete;
mod connecting;
mod figures;
mod forms;
mod guards;
mod providers;
pub(crate) mod routes;
mod tokens;

use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::support::broker::{Broker, binary, free_port};
use crate::support::process;

const LIMIT: Duration = Duration::from_secs(120);

/// A console, as curl reaches it.
#[derive(Clone)]
pub(crate) struct Console {
    url: String,
    options: Vec<String>,
}

impl Console {
    /// A console on a free port, and the setting that puts a node's there.
    pub(crate) fn reserve() -> (Self, String) {
        let address = format!("127.0.0.1:{}", free_port());
        let console = Self { url: format!("http://{address}"), options: Vec::new() };
        (console, format!("odradek.console.listener={address}"))
    }

    pub(crate) fn with(&self, options: &[&str]) -> Self {
        let mut console = self.clone();
        console.options.extend(options.iter().map(|&it| it.to_owned()));
        console
    }

    /// The status and the body.
    pub(crate) fn text(&self, path: &str) -> (u16, String) {
        self.texts(&[path]).remove(0)
    }

    /// Like [`Self::text`], for one path after the other. They share one curl, whose start costs more than a request.
    pub(crate) fn texts(&self, paths: &[impl AsRef<str>]) -> Vec<(u16, String)> {
        const END: &str = "<end of the response>";
        if paths.is_empty() {
            return Vec::new();
        }
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--fail-early", "--noproxy", "*"]);
        curl.args(["--write-out", &format!("%{{http_code}}{END}")]).args(&self.options);
        curl.args(paths.iter().map(|path| format!("{}{}", self.url, path.as_ref())));
        let output = process::run(curl, b"", LIMIT).expect_success();
        let responses = output.split_terminator(END).map(|response| {
            let (body, status) = response.split_at(response.len() - 3);
            (status.parse().expect("a status"), body.to_owned())
        });
        let responses: Vec<_> = responses.collect();
        assert_eq!(responses.len(), paths.len(), "{output}");
        responses
    }

    pub(crate) fn get(&self, path: &str) -> (u16, Value) {
        self.get_all(&[path]).remove(0)
    }

    pub(crate) fn get_all(&self, paths: &[impl AsRef<str>]) -> Vec<(u16, Value)> {
        let responses = self.with(&["--header", "Accept: application/json"]).texts(paths);
        let parse = |(status, body): (u16, String)| {
            (status, serde_json::from_str(&body).unwrap_or_else(|_| panic!("{status}: {body}")))
        };
        responses.into_iter().map(parse).collect()
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> (u16, Value) {
        let kind = "Content-Type: application/json";
        self.with(&["--header", kind, "--data", &body.to_string()]).get(path)
    }
}

/// Three nodes that are brokers and controllers, and the first one's console. With `logins`, the
/// user `admin` may do everything, and `alice` what ACLs allow. Their passwords are their names.
fn cluster(logins: bool, more: &[&str]) -> (Vec<Broker>, Console) {
    let (console, listener) = Console::reserve();
    let ports = [(); 3].map(|()| [(); 3].map(|()| free_port()));
    let voters = (1..).zip(ports).map(|(id, ports)| format!("{id}@127.0.0.1:{}", ports[2]));
    let voters = format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(","));
    let protocol = if logins { "SASL_PLAINTEXT" } else { "PLAINTEXT" };
    let map = format!("listener.security.protocol.map=OUT:{protocol},IN:PLAINTEXT,C:PLAINTEXT");
    let start = |(id, [out, inside, controller]): (u16, [u16; 3])| {
        let listeners = format!(
            "listeners=OUT://127.0.0.1:{out},IN://127.0.0.1:{inside},C://127.0.0.1:{controller}"
        );
        let between = format!("inter.broker.listener.name={}", if logins { "IN" } else { "OUT" });
        let console = if id == 1 { &listener } else { "odradek.console.listener=" };
        let own = [&*format!("node.id={id}"), &listeners, &voters, &map, &between, console];
        Broker::own(&[&own[..], &COMMON, if logins { &LOGINS } else { &[] }, more].concat())
    };
    let nodes = std::thread::scope(|scope| {
        let starting: Vec<_> = (1..).zip(ports).map(|it| scope.spawn(move || start(it))).collect();
        starting.into_iter().map(|node| node.join().expect("it starts")).collect()
    });
    (nodes, console)
}

const COMMON: [&str; 5] = [
    "cluster.id=AAAAAAAAAAAAAAAAAAAAAg",
    "controller.listener.names=C",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=3",
];

/// The open listener between the brokers has every right, and the console must not use it.
const LOGINS: [&str; 4] = [
    "sasl.enabled.mechanisms=PLAIN",
    "listener.name.out.plain.sasl.jaas.config=\
     org.apache.kafka.common.security.plain.PlainLoginModule required \
     user_admin=\"admin\" user_alice=\"alice\";",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:admin;User:ANONYMOUS",
];

/// Runs a command against a node. `options` are those of a login.
fn odradek(node: &Broker, options: &[&str], words: &[&str]) -> String {
    let mut command = Command::new(binary());
    command.args(words).args(["--bootstrap-server", node.address()]).args(options);
    command.env("ODRADEK_PASSWORD", "admin");
    process::run(command, b"", LIMIT).expect_success()
}

const AS_ADMIN: &[&str] = &["--user", "admin", "--sasl-mechanism", "PLAIN"];

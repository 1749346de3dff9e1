//! A registry as curl reaches it, with any login, certificate or header.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::client::LIMIT;
use crate::support::eventually;
use crate::support::process::{self, Finished};

#[derive(Clone)]
pub(crate) struct Curl {
    pub(super) url: String,
    options: Vec<String>,
}

impl Curl {
    /// The registry at the URL in a node's log.
    pub(crate) fn of(node: &Broker) -> Self {
        let log = node.log();
        let (_, rest) = log.rsplit_once("the schema registry serves url=\"").expect(&log);
        let (url, _) = rest.split_once('"').expect("a closing quote");
        // The name in the tests' certificate.
        Self { url: url.replace("127.0.0.1", "localhost"), options: Vec::new() }
    }

    pub(super) fn with(&self, options: &[&str]) -> Self {
        let mut curl = self.clone();
        curl.options.extend(options.iter().map(|&it| it.to_owned()));
        curl
    }

    /// The output is the body and then the status.
    pub(super) fn run(&self, path: &str) -> Finished {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--ipv4", "--noproxy", "*"]);
        curl.args(["--write-out", "%{http_code}"]).args(&self.options);
        curl.arg(format!("{}{path}", self.url));
        process::run(curl, b"", LIMIT)
    }

    /// The status and the body. Retries while the registry loads, or its topic has no leader.
    pub(super) fn call(&self, path: &str) -> (u16, Value) {
        eventually(path, LIMIT, || {
            let mut body = self.run(path).expect_success();
            let status: u16 = body.split_off(body.len() - 3).parse().expect("a status");
            let body: Value = serde_json::from_str(&body).expect(&body);
            (status != 503 && body["error_code"] != 50004).then_some((status, body))
        })
    }

    pub(crate) fn send(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let kind = "Content-Type: application/json";
        self.with(&["--request", method, "--header", kind, "--data", body]).call(path)
    }

    /// Registers an Avro schema that no other subject has.
    pub(crate) fn register(&self, subject: &str) -> (u16, Value) {
        let schema = json!({"type": "record", "name": "R", "doc": subject, "fields": []});
        let body = json!({"schema": schema.to_string()}).to_string();
        self.send("POST", &format!("/subjects/{subject}/versions"), &body)
    }
}

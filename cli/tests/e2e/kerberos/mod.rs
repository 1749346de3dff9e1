//! Kerberos (SASL/GSSAPI) with a real KDC. `.ci/release slow-e2e` also runs the slow tests.

mod cluster;
mod from_kafka;
mod logins;
mod rejections;
mod start_up;
mod starting_controller;
mod tap;
mod tokens;

use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::support::broker::{Broker, binary, free_port, home};
use crate::support::eventually;
use crate::support::kdc::{Kdc, REALM, SERVICE};
use crate::support::process::{self, Finished};

const LIMIT: Duration = Duration::from_secs(60);
const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";
const RULES: &str = "sasl.kerberos.principal.to.local.rules";
/// As in the manual, only the principals of this cluster's hosts get the name of the nodes.
const OWN_HOSTS: &str = "sasl.kerberos.principal.to.local.rules=\
    RULE:[2:$1/$2@$0](kafka/localhost@ODRADEK[.]TEST)s/.+/cluster-node/,DEFAULT";
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// GSSAPI is the default mechanism, of clients and of nodes.
const CLIENT: &str = "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n";

/// The JAAS line that logs in with a keytab.
fn jaas(principal: &str, keytab: &str) -> String {
    format!(
        "{MODULE} useKeyTab=true storeKey=true keyTab=\"{keytab}\" \
         principal=\"{principal}@{REALM}\";"
    )
}

/// The settings of a single node whose only listener requires Kerberos.
fn settings(keytab: &str, more: &[&str]) -> Vec<String> {
    let port = free_port();
    let own = [
        format!("listeners=SASL_PLAINTEXT://127.0.0.1:{port}"),
        format!("advertised.listeners=SASL_PLAINTEXT://localhost:{port}"),
        "inter.broker.listener.name=SASL_PLAINTEXT".to_owned(),
        "sasl.enabled.mechanisms=GSSAPI".to_owned(),
        "sasl.kerberos.service.name=kafka".to_owned(),
        format!("listener.name.sasl_plaintext.gssapi.sasl.jaas.config={}", jaas(SERVICE, keytab)),
    ];
    own.into_iter().chain(more.iter().map(|&it| it.to_owned())).collect()
}

fn single_node(kdc: &Kdc, more: &[&str]) -> Broker {
    node_on(kdc, home(), &settings(&kdc.keytab(SERVICE), more))
}

fn node_on(kdc: &Kdc, home: TempDir, settings: &[String]) -> Broker {
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    Broker::with_variables(home, &settings, &kdc.variables(SERVICE))
}

/// A single node's address, with the host name of its principal.
fn server(node: &Broker) -> String {
    format!("localhost:{}", node.socket_address().port())
}

/// Writes the properties of a client that logs in with this user's keytab, and returns their path.
fn keytab_config(kdc: &Kdc, user: &str) -> String {
    let text = format!("{CLIENT}sasl.jaas.config={}\n", jaas(user, &kdc.keytab(user)));
    kdc.write(&format!("{user}.properties"), &text)
}

/// Runs one of our commands with this user's keytab, and without a ticket cache.
fn with_keytab(kdc: &Kdc, user: &str, server: &str, arguments: &[&str]) -> Finished {
    finish(kdc.command("nobody", binary()), server, &keytab_config(kdc, user), arguments)
}

/// Runs one of our commands with this user's ticket cache.
fn with_tickets(kdc: &Kdc, user: &str, server: &str, arguments: &[&str]) -> Finished {
    let text = format!("{CLIENT}sasl.jaas.config={MODULE} useTicketCache=true;\n");
    finish(kdc.command(user, binary()), server, &kdc.write("tickets.properties", &text), arguments)
}

/// `odradek produce` gets one record, "hello".
fn finish(mut command: Command, server: &str, config: &str, arguments: &[&str]) -> Finished {
    command.args(arguments).args(["--bootstrap-server", server, "--command-config", config]);
    process::run(command, b"hello\n", LIMIT)
}

/// kcat with this user's ticket cache, not yet started.
fn kcat(kdc: &Kdc, user: &str, server: &str, arguments: &[&str]) -> Command {
    let mut command = kdc.command(user, "kcat");
    command.args(["-b", server, "-m", "60", "-X", "security.protocol=SASL_PLAINTEXT"]);
    command.args(["-X", "broker.address.family=v4"]);
    // Otherwise kcat runs `kinit` itself.
    command.args(["-X", "sasl.kerberos.min.time.before.relogin=0"]).args(arguments);
    command
}

fn assert_serves(kdc: &Kdc, node: &Broker) {
    with_tickets(kdc, "alice", &server(node), &["topic", "list"]).expect_success();
}

/// Waits for the warning about a failed login that names this cause.
fn assert_logs_failure(node: &Broker, cause: &str) {
    let is_it = |line: &str| {
        line.contains("could not log in ")
            && !line.contains("as \"\"")
            && line.split_once("by GSSAPI: ").is_some_and(|(_, why)| why.contains(cause))
    };
    eventually(cause, LIMIT, || node.log().lines().any(is_it).then_some(()));
}

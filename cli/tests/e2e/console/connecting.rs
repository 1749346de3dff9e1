//! How the console reaches the brokers while they start, fail and renew their certificates.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::json;

use super::{Console, LIMIT, LOGINS};
use crate::admin_port::scrape;
use crate::certificates::write;
use crate::support::broker::{self, Broker, binary, free_port};
use crate::support::needs::Need;
use crate::support::{eventually, process};

/// A node whose clients log in at `port`, as in [`super::cluster`].
fn node_with_logins(protocol: &str, port: u16, more: &[&str]) -> Broker {
    let listeners = format!("listeners=OUT://127.0.0.1:{port},IN://127.0.0.1:{}", free_port());
    let map = format!("listener.security.protocol.map=OUT:{protocol},IN:PLAINTEXT");
    let own = [&*listeners, &map, "inter.broker.listener.name=IN"];
    Broker::own(&[&own[..], &LOGINS[..], more].concat())
}

fn await_port(console: &Console) {
    let address = &console.url["http://".len()..];
    eventually("the console listens", LIMIT, || std::net::TcpStream::connect(address).ok());
}

#[test]
fn a_dead_bootstrap_server_hides_no_rejection() {
    if Need::Curl.is_missing() {
        return;
    }
    let (port, (console, _)) = (free_port(), Console::reserve());
    let _node =
        node_with_logins("SASL_PLAINTEXT", port, &["sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN"]);
    let servers = format!("127.0.0.1:{},127.0.0.1:{port}", free_port());
    let mut command = Command::new(binary());
    command.args(["console", "--bootstrap-server", &servers]);
    command.args(["--listen", &console.url["http://".len()..]]).stdout(Stdio::null());
    let _running = process::Running::start(command);
    await_port(&console);
    // SCRAM rejects her, and so does DescribeFacts.
    assert_eq!(console.with(&["--user", "alice:alice"]).get("/topics").0, 200);
    let guess = console.with(&["--user", "admin:wrong"]);
    let statuses: Vec<_> = (0..11).map(|_| guess.get("/").0).collect();
    assert_eq!(statuses, [&[401; 10][..], &[429]].concat());
}

#[test]
fn it_follows_its_broker_behind_a_mapped_port_and_through_a_renewal() {
    if Need::Curl.is_missing() {
        return;
    }
    let (home, (console, listener)) = (broker::home(), Console::reserve());
    let path = write(home.path(), 2090, true);
    let store = format!("ssl.keystore.location={path}");
    let outside = format!("advertised.listeners=OUT://localhost:{},IN://127.0.0.1:0", free_port());
    let node = node_with_logins("SASL_SSL", free_port(), &[&listener, &store, &outside]);
    let admin = console.with(&["--user", "admin:admin"]);
    assert_eq!(admin.post("/create-topic", &json!({"name": "t"})).1["done"], true);
    assert_eq!(admin.post("/topics/t/send", &json!({"value": "payload"})).1["offset"], 0);

    let metrics = node.admin();
    let expiry = || {
        let mut all = scrape(metrics).into_iter();
        all.find(|it| it.0.starts_with("odradek_certificate_expiry_seconds")).map(|it| it.1)
    };
    let before = Some(eventually("the first certificate is reported", LIMIT, expiry));
    fs::rename(write(home.path(), 2091, true), &path).expect("a writable home");
    eventually("the broker has the new certificate", LIMIT, || (expiry() > before).then_some(()));
    assert_eq!(console.with(&["--user", "alice:alice"]).get("/topics").0, 200);
    eventually("the record is read", LIMIT, || {
        admin.text("/topics/t/records").1.contains("payload").then_some(())
    });
}

#[test]
fn a_node_without_a_quorum_responds_with_the_reason() {
    if Need::Curl.is_missing() {
        return;
    }
    let (home, (console, listener)) = (broker::home(), Console::reserve());
    let [clients, own, other] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut serve = broker::serve_as_set(&broker::data_of(&home));
    for setting in [
        "node.id=1",
        "cluster.id=AAAAAAAAAAAAAAAAAAAAAg",
        "process.roles=broker,controller",
        "controller.listener.names=CONTROLLER",
        &format!("listeners=PLAINTEXT://{clients},CONTROLLER://{own}"),
        &format!("controller.quorum.voters=1@{own},2@{other}"),
        &listener,
    ] {
        serve.args(["--set", setting]);
    }
    serve.stdout(Stdio::null()).stderr(Stdio::null());
    let _running = process::Running::start(serve);
    await_port(&console);
    eventually("it names the missing controller", LIMIT, || {
        let (status, page) = console.get("/");
        assert_eq!(status, 503, "{page}");
        page["error"].to_string().contains("no active controller").then_some(())
    });
}

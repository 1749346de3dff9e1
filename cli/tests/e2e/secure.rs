//! Sets up a broker with `odradek secure init`, and uses it over SASL_SSL with our commands, kcat
//! and Kafka's tools.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::logins::run;
use crate::support::broker::{self, Broker, binary};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::process::{self, Finished};

const LIMIT: Duration = Duration::from_secs(60);
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";

pub(crate) fn odradek(arguments: &[&str], password: Option<&str>, input: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(arguments).env_remove("ODRADEK_PASSWORD");
    if let Some(password) = password {
        command.env("ODRADEK_PASSWORD", password);
    }
    process::run(command, input.as_bytes(), Duration::from_secs(60))
}

#[test]
fn a_new_user_has_a_safe_broker_at_once() {
    let home = broker::home();
    let dir = home.path().join("secure");
    let path = |name: &str| dir.join(name).display().to_string();
    let port = broker::free_port().to_string();
    let dir_name = dir.display().to_string();
    let init = ["secure", "init", &dir_name, "localhost", "--port", &port];
    odradek(&init, None, "").expect_success();
    let settings = fs::read_to_string(path("localhost.properties")).expect("made");
    let settings: Vec<&str> =
        settings.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let broker = Broker::own(&settings);
    let server = format!("localhost:{port}");
    let (admin, ca) = (path("admin.properties"), path("ca.pem"));

    let as_admin = ["--bootstrap-server", &server, "--command-config", &admin];
    let boss = |arguments: &[&str], input: &str| {
        odradek(&[arguments, &as_admin].concat(), None, input).expect_success()
    };
    boss(&["topic", "create", "orders"], "");
    boss(&["topic", "create", "secret"], "");
    boss(&["user", "set", "alice"], "hers\n");
    assert!(boss(&["user", "list"], "").contains("alice"));
    alice_gets_acls_and_a_quota(&as_admin);

    let as_alice = ["--bootstrap-server", &server, "--ca", &ca, "--user", "alice"];
    let alice = |arguments: &[&str], input: &str| {
        odradek(&[arguments, &as_alice].concat(), Some("hers"), input)
    };
    let large = format!("{}\n", "x".repeat(300_000));
    alice(&["produce", "orders"], &large).expect_success();
    let read = ["consume", "orders", "--from-beginning", "-n", "1", "--group", "g"];
    assert_eq!(alice(&read, "").expect_success(), large);
    alice(&["produce", "secret"], "x\n").expect_failure();
    let wrong = odradek(&[&["topic", "list"], &as_alice[..]].concat(), Some("his"), "");
    let said = wrong.expect_failure();
    assert!(said.contains("cannot log in") && said.contains("invalid credentials"), "{said}");
    let stranger = odradek(&["topic", "list", "--bootstrap-server", &server], None, "");
    assert!(stranger.expect_failure().contains("if it wants TLS, give --ca FILE, or set"));

    if !Need::Kcat.is_missing() {
        let mut kcat = Command::new("kcat");
        kcat.args(["-b", &server, "-C", "-t", "orders", "-e", "-q"]);
        for setting in [
            "security.protocol=SASL_SSL",
            &format!("ssl.ca.location={ca}"),
            "sasl.mechanism=SCRAM-SHA-512",
            "sasl.username=alice",
            "sasl.password=hers",
        ] {
            kcat.args(["-X", setting]);
        }
        assert_eq!(run(kcat, "").expect_success(), large);
    }
    if let Some(java) = Java::get() {
        let output = java.run(TOPICS, &[&as_admin[..], &["--list"]].concat());
        assert!(output.contains("orders") && output.contains("secret"), "{output}");
    }
    is_measured(&dir, &server, &admin);
    boss(&["acl", "remove", "alice", "produce,consume", "topic:ord*"], "");
    boss(&["quota", "remove", "user:alice"], "");
    boss(&["user", "remove", "alice"], "");
    alice(&["topic", "list"], "").expect_failure();
    assert!(!broker.log().contains("hers"), "no password is logged");
}

/// Checks that `odradek perf` authenticates like the other commands.
fn alice_gets_acls_and_a_quota(as_admin: &[&str]) {
    let boss = |line: &str| {
        let arguments: Vec<_> = line.split(' ').chain(as_admin.iter().copied()).collect();
        let finished = odradek(&arguments, None, "");
        (finished.err.clone(), finished.expect_success())
    };
    for (line, expected) in [
        ("acl allow alice produce,consume topic:ord*", [true, false]),
        ("acl allow alice consume group:*", [false, false]),
        ("acl allow alice consume topic:other", [false, false]),
        ("acl allow alcie consume topic:other group:g", [false, true]),
    ] {
        let (notes, out) = boss(line);
        assert!(out.ends_with(" may do that now.\n") && out.lines().count() == 1, "{out}");
        let hints = ["acl allow alice consume group:NAME", "odradek user set"];
        assert_eq!(hints.map(|it| notes.contains(it)), expected, "{line}: {notes}");
    }
    assert!(boss("acl list alice").1.contains("topic:ord*"));
    boss("quota set user:alice produce=1MiB");
    assert!(boss("quota list").1.contains("produce=1048576"));
    let json = |line: &str| serde_json::from_str::<serde_json::Value>(&boss(line).1).expect(line);
    assert_eq!(json("quota list --json")[0]["limits"]["producer_byte_rate"], 1_048_576.0);
    assert_eq!(json("acl list alcie --json")[0]["resource"], "topic:other");
    assert!(
        json("user list --json").as_array().expect("users").iter().any(|it| it["user"] == "alice")
    );
}

fn is_measured(dir: &Path, server: &str, admin: &str) {
    let (workload, named) = (little_workload(dir), format!("guarded={server}"));
    let run = ["perf", "run", &workload, "-q", "--bootstrap", server, "--command-config", admin];
    odradek(&run, None, "").expect_success();
    let connect = ["perf", "connect", "--bootstrap", &named, "--command-config", admin];
    let short = ["--rounds", "1", "-q", "--warmup", "50ms", "--duration", "200ms"];
    let output = odradek(&[&connect[..], &short].concat(), None, "").expect_success();
    assert!(output.contains("guarded"), "{output}");
}

/// The settings that `odradek secure` wrote for a node. All nodes share one machine here, so each
/// listens only on its own address.
pub(crate) fn settings_of(dir: &Path, node: &str) -> Vec<String> {
    let text = fs::read_to_string(dir.join(format!("{node}.properties"))).expect("made");
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let own = |line: &str| match line.starts_with("listeners=") {
        true => line.replace("://:", &format!("://{node}:")),
        false => line.to_owned(),
    };
    lines.map(own).collect()
}

/// Runs `odradek check` with a node's file, which the settings in a second file override.
fn check(dir: &Path, node: &str, port: &str, more: &[&str]) -> Finished {
    let (first, second) = (dir.join(format!("{node}.properties")), dir.join("own.toml"));
    let own = format!(
        "listeners = 'SASL_SSL://{node}:{port}'\nlog.dirs = {:?}\ncores.count = 1\n\
         odradek.admin.listener = ''\nodradek.console.listener = ''\n",
        dir.join("data")
    );
    fs::write(&second, own).expect("written");
    let [first, second] = [first, second].map(|file| file.display().to_string());
    odradek(&[&["check", "--config", &first, "--config", &second], more].concat(), None, "")
}

fn is_checked_before_its_start(dir: &Path, node: &str, port: &str) {
    let said = check(dir, node, port, &[]).out;
    assert!(said.contains("\n0 problems") && said.matches("is valid for 7").count() == 2, "{said}");
    assert_eq!(said.matches("refuses connections").count(), 2, "{said}");
    let of_other = format!("ssl.keystore.location={}", dir.join("127.0.0.12.pem").display());
    let said = check(dir, node, port, &["--set", &of_other]).out;
    assert!(
        said.contains("\n2 problems") && said.contains(&format!("is not for {node}")),
        "{said}"
    );
    assert!(!dir.join("data").exists());
}

#[test]
fn a_new_user_has_a_safe_cluster_at_once() {
    let home = broker::home();
    let dir = home.path().join("secure");
    let (name, port) = (dir.display().to_string(), broker::free_port_pair().to_string());
    let nodes = ["127.0.0.11", "127.0.0.12", "127.0.0.13"];
    let port = ["--port", &port];
    odradek(&[&["secure", "init", &name], &nodes[..], &port].concat(), None, "").expect_success();
    is_checked_before_its_start(&dir, nodes[0], port[1]);
    let own = |node: &str| {
        let settings = settings_of(&dir, node);
        Broker::own(&settings.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let mut brokers: Vec<Broker> = thread::scope(|scope| {
        let starting = nodes.map(|node| scope.spawn(move || own(node)));
        starting.map(|node| node.join().expect("it starts")).into()
    });
    odradek(&["secure", "node", &name, "127.0.0.14"], None, "").expect_success();
    does_not_join_with_a_foreign_certificate(&dir, "127.0.0.14");
    brokers.push(own("127.0.0.14"));

    let server = format!("{}:{}", nodes[1], port[1]);
    let admin = dir.join("admin.properties").display().to_string();
    let as_admin = ["--bootstrap-server", &server, "--command-config", &admin];
    let boss = |arguments: &[&str], input: &str| {
        odradek(&[arguments, &as_admin].concat(), None, input).expect_success()
    };
    boss(&["topic", "create", "orders", "--partitions", "4", "--replication-factor", "4"], "");
    // The partitions have different leaders, which replicate to each other.
    boss(&["produce", "orders"], "one\ntwo\n");
    let read = boss(&["consume", "orders", "--from-beginning", "-n", "2"], "");
    let mut read: Vec<&str> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, ["one", "two"]);
    boss(&["topic", "create", "safe"], "");
    eventually("node 2 knows the topic", LIMIT, || {
        boss(&["topic", "list"], "").contains("safe").then_some(())
    });
    assert!(boss(&["config", "describe", "--topic", "safe"], "").contains("min.insync.replicas"));
    let said = check(&dir, "127.0.0.14", port[1], &[]).out;
    assert_eq!(said.matches("responds, and accepts this node's connection").count(), 3, "{said}");
    assert!(
        said.contains("for the listener SASL_SSL is in use"),
        "its directory is another: {said}"
    );
    let controller = format!("{}:{}", nodes[0], port[1].parse::<u16>().expect("a port") + 1);
    let at_controller = ["--bootstrap-server", &controller, "--command-config", &admin];
    odradek(&[&["node", "list"], &at_controller[..]].concat(), None, "").expect_success();
    // The quorum is dynamic, and the fourth node fills the place.
    let voters = || {
        let said = boss(&["quorum", "describe"], "");
        let rows = said.lines().skip(1).filter(|row| !row.contains("observer"));
        rows.filter_map(|row| row.split_whitespace().next()?.parse().ok()).collect::<Vec<i32>>()
    };
    eventually("three nodes vote", LIMIT, || (voters() == [1, 2, 3]).then_some(()));
    boss(&["quorum", "remove", "2"], "");
    eventually("the fourth node votes", LIMIT, || (voters() == [1, 3, 4]).then_some(()));

    drop(brokers);
    let brief = ["odradek.cluster.listen.ms=0"];
    let said = does_not_join(&dir, nodes[0], &brief);
    assert!(said.contains("may have this node's former cluster"), "{said}");
}

/// The node has the cluster's settings and trusts the cluster's CA, but another CA has signed its own
/// certificate.
fn does_not_join_with_a_foreign_certificate(dir: &Path, node: &str) {
    let home = broker::home();
    let other = home.path().join("other").display().to_string();
    odradek(&["secure", "init", &other, node], None, "").expect_success();
    does_not_join(dir, node, &[&format!("ssl.keystore.location={other}/{node}.pem")]);
}

/// Starts a node with an empty disk, and returns why it gives up.
fn does_not_join(dir: &Path, node: &str, settings: &[&str]) -> String {
    let home = broker::home();
    let mut command = Command::new(binary());
    command.arg("serve").arg("--data").arg(broker::data_of(&home));
    let brief = ["initial.broker.registration.timeout.ms=1500", "odradek.admin.listener="];
    for setting in
        settings_of(dir, node).iter().map(String::as_str).chain([&brief, settings].concat())
    {
        command.args(["--set", setting]);
    }
    let said = process::run(command, b"", LIMIT).expect_failure();
    assert!(said.contains("cannot join the cluster") && !broker::data_of(&home).exists(), "{said}");
    said
}

/// `odradek perf` sets up TLS by itself for the brokers that it starts.
#[test]
fn brokers_that_are_started_to_be_measured_use_tls() {
    let home = broker::home();
    let (workload, data) = (little_workload(home.path()), home.path().display().to_string());
    let compare = ["perf", "compare", &workload, "--start", "odradek", "--tls", "--data", &data];
    odradek(&[&compare[..], &["--rounds", "1", "-q"]].concat(), None, "").expect_success();
}

/// Writes a workload file whose requests and responses span several TLS records.
pub(crate) fn little_workload(dir: &Path) -> String {
    let path = dir.join("little.toml");
    fs::write(&path, LITTLE).expect("a writable directory");
    path.display().to_string()
}

const LITTLE: &str = r#"
about = "a little of everything"
warmup = "0s"
duration = "300ms"
[topic]
partitions = 2
prefill = "4MiB"
prefill-batch = "1000KiB"
[[produce]]
depth = 4
batch = "900KiB"
[[consume]]
depth = 2
repeat = true
fetch = "1MiB"
"#;

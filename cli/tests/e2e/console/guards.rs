//! What the console allows, and where it stays off.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{AS_ADMIN, Console, LIMIT, cluster, odradek};
use crate::support::broker::{self, Broker, binary, free_port};
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::needs::Need;
use crate::support::{eventually, process};

fn names(page: &Value, table: &str) -> Vec<String> {
    let rows = page[table]["rows"].as_array().unwrap_or_else(|| panic!("{page}"));
    rows.iter().map(|row| row["name"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn without_logins_it_only_reads_and_only_for_its_own_site() {
    if Need::Curl.is_missing() {
        return;
    }
    let (console, listener) = Console::reserve();
    let node = Broker::own(&[&listener]);
    odradek(&node, &[], &["topic", "create", "kept"]);
    let (status, body) = console.post("/topics/kept/delete", &json!({"confirm": true}));
    assert!(status == 403 && body["error"].to_string().contains("allow.changes"), "{body}");
    let (status, preview) = console.post("/topics/kept/delete", &json!({}));
    assert_eq!((status, &preview["done"]), (200, &json!(false)));
    assert!(preview["command"].to_string().contains("odradek topic delete kept"), "{preview}");
    let (_, preview) = console.post("/create-topic", &json!({"name": "-t", "preview": true}));
    assert!(preview["command"].as_str().is_some_and(|it| it.ends_with(" -- -t")), "{preview}");
    let (_, preview) =
        console.post("/topics/kept/send", &json!({"value": "\x7f", "preview": true}));
    assert!(preview["command"].as_str().is_some_and(|it| it.contains(r"\177")), "{preview}");
    assert_eq!(names(&console.get("/topics").1, "topics"), ["kept"]);

    assert_eq!(console.with(&["--header", "Host: other.example"]).get("/").0, 421);
    let other_site = console.with(&["--header", "Origin: http://other.example"]);
    assert_eq!(other_site.post("/topics/kept/delete", &json!({})).0, 403);
    let (_, head) = console.with(&["--head"]).text("/");
    assert!(head.contains("content-security-policy: default-src 'none';"), "{head}");
    let too_long = console.with(&["--header", "Content-Length: 99000000", "--data", "a"]);
    assert_eq!(too_long.get("/topics/kept/send").0, 413);
    for (path, status) in [("/topics/none", 404), ("/none", 404), ("/topics/%FF", 400)] {
        assert_eq!(console.get(path).0, status, "{path}");
    }
}

#[test]
fn a_user_sees_and_changes_what_the_acls_allow() {
    if Need::Curl.is_missing() {
        return;
    }
    let (nodes, console) = cluster(true, &["sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN"]);
    for words in [&["topic", "create", "hers"][..], &["topic", "create", "secret"]] {
        odradek(&nodes[0], AS_ADMIN, words);
    }
    odradek(&nodes[0], AS_ADMIN, &["acl", "allow", "alice", "consume", "topic:hers"]);
    assert_eq!((console.get("/topics").0, console.text("/topics").0), (401, 303));
    let [alice, admin] = ["alice:alice", "admin:admin"].map(|it| console.with(&["--user", it]));
    assert_eq!(names(&admin.get("/topics").1, "topics"), ["hers", "secret"]);
    assert!(admin.text("/topics").1.contains("--user admin --sasl-mechanism PLAIN"));
    eventually("alice sees her topic", LIMIT, || {
        (names(&alice.get("/topics").1, "topics") == ["hers"]).then_some(())
    });
    for path in ["/", "/topics/hers", "/topics/hers/records", "/groups"] {
        let (status, page) = alice.text(path);
        assert!(status == 200 && !page.contains("secret"), "{path}: {page}");
    }
    for path in ["/topics/secret/records", "/map", "/events", "/security/acls"] {
        assert_eq!(alice.get(path).0, 403, "{path}");
    }
    let (status, body) = alice.post("/topics/hers/send", &json!({"value": "x"}));
    assert!(status == 403 && body["error"].to_string().contains("WRITE on topic hers"), "{body}");
    assert_eq!(admin.post("/topics/hers/send", &json!({"value": "x"})).1["offset"], 0);

    // She may see the group, but not commit for it.
    let to_start = ["group", "reset", "g", "--topic", "hers", "--to-earliest", "--execute"];
    odradek(&nodes[0], AS_ADMIN, &to_start);
    odradek(&nodes[0], AS_ADMIN, &["acl", "allow", "alice", "describe", "group:g"]);
    eventually("alice may preview a reset", LIMIT, || {
        (alice.post("/groups/g/reset", &json!({"to": "latest"})).0 == 200).then_some(())
    });
    let (status, body) = alice.post("/groups/g/reset", &json!({"to": "latest", "confirm": true}));
    assert!(status == 403 && body["error"].to_string().contains("not reset"), "{body}");

    let (_, security) = admin.get("/security");
    assert_eq!(security["failed_logins"]["total"], 0, "{security}");
    let guess = console.with(&["--user", "alice:wrong"]);
    let statuses: Vec<_> = (0..11).map(|_| guess.get("/").0).collect();
    assert_eq!(statuses, [&[401; 10][..], &[429]].concat());
    assert_eq!((alice.get("/").0, admin.get("/").0), (429, 200));
}

#[test]
fn a_hung_broker_and_a_missing_controller_are_marked() {
    if Need::Curl.is_missing() {
        return;
    }
    let (nodes, console) = cluster(false, &[]);
    odradek(&nodes[0], &[], &["topic", "create", "t", "--partitions", "3"]);
    let is_marked = |mark: &str| {
        let (status, page) = console.get("/");
        (status == 200 && page["stale"].to_string().contains(mark)).then_some(())
    };
    eventually("nothing is stale", LIMIT, || is_marked("[]"));
    nodes[2].signal(libc::SIGSTOP);
    eventually("the hung broker is marked", LIMIT, || is_marked("node 3 does not respond"));
    nodes[1].signal(libc::SIGSTOP);
    eventually("the lost quorum is marked", LIMIT, || is_marked("No active controller"));
    for path in ["/topics", "/topics/t", "/nodes", "/map", "/groups"] {
        let (status, page) = console.text(path);
        assert!(status == 200 && page.contains("Stale or incomplete"), "{path}: {page}");
    }
    assert_ne!(console.get("/topics/t").1["health"], "healthy");
    assert!(!console.text("/groups").1.contains("There are no groups"));
}

#[test]
fn other_machines_need_tls_and_a_login() {
    if Need::Curl.is_missing() {
        return;
    }
    let home = broker::home();
    let rejected = |setting: &str| {
        let mut serve = broker::serve(&broker::data_of(&home), "127.0.0.1:0");
        serve.args(["--set", setting]);
        process::run(serve, b"", LIMIT).expect_failure()
    };
    assert!(rejected("odradek.console.listener=0.0.0.0:0").contains("needs TLS and a login"));
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = format!("odradek.console.listener={}", taken.local_addr().expect("bound"));
    assert!(rejected(&taken).contains("cannot listen"));

    let file = |name: &str| home.path().join("secure").join(name).display().to_string();
    let mut init = Command::new(binary());
    init.args(["secure", "init", &file(""), "localhost", "--port", &free_port().to_string()]);
    process::run(init, b"", LIMIT).expect_success();
    let read = |name| fs::read_to_string(file(name)).expect("written");
    let (settings, admin, port) =
        (read("localhost.properties"), read("admin.properties"), free_port());
    let listener = format!("odradek.console.listener=0.0.0.0:{port}");
    let settings = settings.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let settings: Vec<_> = settings.chain([&*listener, "odradek.console.tls=true"]).collect();
    let _node = Broker::own(&settings);
    let password = admin.split("password=\"").nth(1).and_then(|it| it.split('"').next());
    let console = Console { url: format!("https://localhost:{port}"), options: Vec::new() };
    let console = console.with(&["--cacert", &file("ca.pem")]);
    assert_eq!(console.get("/").0, 401);
    let admin = console.with(&["--user", &format!("admin:{}", password.expect("a password"))]);
    assert_eq!(admin.get("/").1["status"]["verdict"], "well");
}

#[test]
fn it_runs_alone_for_apache_kafka() {
    if Need::Curl.is_missing() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let home = broker::home();
    let kafka = Kafka::boot(java, home.path(), &broker::data_of(&home), &[]);
    let (console, _) = Console::reserve();
    let mut command = Command::new(binary());
    command.args(["console", "--bootstrap-server", kafka.address(), "--allow-changes"]);
    command.args(["--listen", &console.url["http://".len()..]]).stdout(Stdio::null());
    let _running = process::Running::start(command);
    let console = console.with(&["--retry", "30", "--retry-connrefused", "--retry-delay", "1"]);
    assert_eq!(console.post("/create-topic", &json!({"name": "t"})).1["done"], true);
    let (_, sent) = console.post("/topics/t/send", &json!({"value": "through Kafka"}));
    assert_eq!(sent["offset"], 0, "{sent}");
    assert!(console.text("/topics/t/records").1.contains("through Kafka"));
    for path in ["/", "/nodes", "/map", "/moves", "/topics/t", "/topics/t/settings", "/groups"] {
        assert_eq!(console.text(path).0, 200, "{path}");
    }
    for path in ["/events", "/clients", "/transactions", "/security", "/security/acls"] {
        assert_eq!(console.text(path).0, 200, "{path}");
    }
}

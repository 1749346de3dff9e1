//! The console decodes records and shows schemas, with the rights of each user.

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::support::Curl;
use crate::console::Console;
use crate::console::routes::{as_user, node, run};
use crate::support::broker::{Broker, binary, free_port};
use crate::support::client::{LIMIT, Record, create_topic, produce};
use crate::support::needs::Need;
use crate::support::{eventually, process};

fn register(registry: &Curl, subject: &str, kind: &str) -> u8 {
    let schema =
        json!({"type": "record", "name": "R", "fields": [{"name": "total", "type": kind}]});
    let body = json!({"schema": schema.to_string()}).to_string();
    let (_, body) = registry.send("POST", &format!("/subjects/{subject}/versions"), &body);
    body["id"].as_u64().unwrap_or_else(|| panic!("{body}")) as u8
}

/// A page reads for a limited time, which a busy machine may use up.
fn records(console: &Console, query: &str) -> Vec<Value> {
    eventually("a whole page", LIMIT, || {
        let (_, page) = console.get(&format!("/topics/shop/records?offset=0&{query}"));
        page["records"].as_array().filter(|_| page["scan"]["is_cut"] == false).cloned()
    })
}

fn alone(node: &Broker, options: &[&str]) -> (process::Running, Console) {
    let (console, setting) = Console::reserve();
    let (_, address) = setting.split_once('=').expect("a setting");
    let mut command = Command::new(binary());
    command.args(["console", "--bootstrap-server", node.address(), "--listen", address]);
    command.args(options).stdout(Stdio::null());
    let retries = ["--retry", "30", "--retry-connrefused", "--retry-delay", "1"];
    let running = process::Running::start(command);
    assert_eq!(console.with(&retries).text("/console.css").0, 200);
    (running, console)
}

#[test]
fn each_user_decodes_with_the_schemas_that_acls_allow() {
    if Need::Curl.is_missing() {
        return;
    }
    let (node, console) = node(&[]);
    let registry = Curl::of(&node).with(&["--user", "admin:admin"]);
    let [admin, alice] = ["admin", "alice"].map(|it| as_user(&console, it));
    let open = register(&registry, "shop-value", "int");
    register(&registry, "shop-value", "long");
    let hidden = register(&registry, "hr-salaries-value", "boolean");
    // The last record ends before its field.
    for bytes in [vec![0, 0, 0, 0, open, 14], vec![0, 0, 0, 0, hidden, 1], vec![0, 0, 0, 0, open]] {
        let text = String::from_utf8(bytes).expect("ASCII");
        assert_eq!(admin.post("/topics/shop/send", &json!({"key": text, "value": text})).0, 200);
    }
    check_rights(&admin, &alice);
    let found = records(&alice, "field=total&equals=7");
    assert!(found.len() == 1 && found[0]["key_decoded"]["version"] == 1, "{found:?}");
    assert_eq!(records(&alice, "key=%7B%22total%22:7%7D").len(), 1);
    let text = |rest: &str| alice.text(&format!("/topics/shop/records{rest}")).1;
    assert_eq!(text("/0/0?download=value").as_bytes(), [0, 0, 0, 0, open, 14]);
    assert!(text("?download=csv&decode=true&offset=0").contains(r#"{""total"":7}"#));
    assert!(text("/0/0").contains("JSON, decoded from 6"));
    assert!(admin.text("/topics/shop/send").1.contains("produce --encode"));
    let page = text("/0/2");
    for part in ["does not match", "00 00 00 00", "/schemas/shop-value/versions/1"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let (_, diff) = alice.get("/schemas/shop-value/diff");
    assert!(diff["added_lines"] == 1 && diff["backward_problems"] == json!([]), "{diff}");
    assert!(diff["forward_problems"].to_string().contains("total"), "{diff}");
    let status = |version: &str| alice.get(&format!("/schemas/shop-value/versions/{version}")).0;
    assert_eq!(["2", "3", "x"].map(status), [200, 404, 400]);

    let url = registry.url.replace("localhost", "127.0.0.1");
    let (_with_login, other) = alone(&node, &["--registry", &url, "--registry-send-login"]);
    check_rights(&as_user(&other, "admin"), &as_user(&other, "alice"));
    let (_without_login, other) = alone(&node, &["--registry", &url]);
    let (status, body) = as_user(&other, "admin").get("/schemas");
    assert!(status == 403 && body.to_string().contains("--registry-send-login"), "{body}");

    run(&node, "schema delete shop-value");
    assert_eq!(alice.get("/schemas/shop-value").1["is_deleted"], true);
}

/// The administrator comes first, and so would fill a shared cache.
fn check_rights(admin: &Console, alice: &Console) {
    assert_eq!(records(admin, "")[1]["value_decoded"]["json"], r#"{"total":true}"#);
    let found = records(alice, "");
    assert_eq!(found[0]["value_decoded"]["json"], r#"{"total":7}"#);
    let denied = found[1].to_string();
    assert!(denied.contains("may not read") && !denied.contains("hr-"), "{denied}");
    assert_eq!([admin, alice].map(|it| records(it, "search=true").len()), [1, 0]);
    eventually("a search says what it could not decode", LIMIT, || {
        let (_, page) = alice.text("/topics/shop/records?offset=0&search=true");
        page.contains("searched only as bytes. You may not read").then_some(())
    });
    assert_eq!([admin, alice].map(|it| it.get("/schemas/hr-salaries-value").0), [200, 403]);
}

#[test]
fn records_stay_readable_without_a_registry() {
    if Need::Curl.is_missing() {
        return;
    }
    let (console, listener) = Console::reserve();
    let node = Broker::own(&[&listener]);
    create_topic(node.address(), "shop", 1, &[]);
    produce(node.address(), &[], "shop", &[Record::of(vec![0_u8, 0, 0, 0, 1, 14])]);
    assert_eq!(records(&console, "")[0].get("value_decoded"), None);
    let (_, page) = console.text("/topics/shop/records/0/0");
    assert!(page.contains("00 01 0e") && !page.contains("schema"), "{page}");
    let (status, body) = console.get("/schemas");
    assert!(status == 404 && body.to_string().contains("odradek.registry.listener"), "{body}");

    let stopped = format!("http://127.0.0.1:{}", free_port());
    let (_running, other) = alone(&node, &["--registry", &stopped]);
    let (status, page) = other.text("/topics/shop/records/0/0");
    assert!(status == 200 && page.contains("00 01 0e") && page.contains("cannot reach"), "{page}");
}

#[test]
fn deleting_the_schemas_says_what_is_lost() {
    if Need::Curl.is_missing() {
        return;
    }
    let (console, listener) = Console::reserve();
    let node = Broker::own(&[&listener]);
    create_topic(node.address(), "_schemas", 1, &[]);
    for action in ["delete", "empty"] {
        let (_, body) = console.post(&format!("/topics/_schemas/{action}"), &json!({}));
        assert!(body.to_string().contains("cannot be decoded"), "{body}");
    }
    let mut command = Command::new(binary());
    command.args(["topic", "delete", "_schemas", "--bootstrap-server", node.address()]);
    assert!(process::run(command, b"", LIMIT).err.contains("cannot be decoded"));
}

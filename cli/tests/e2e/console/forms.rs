//! Changes that delete records show what goes, and wait for a confirmation.

use std::fs;

use serde_json::{Value, json};

use super::{Console, LIMIT};
use crate::support::broker::{self, Broker};
use crate::support::client::{self, Record};
use crate::support::eventually;
use crate::support::needs::Need;

#[test]
fn no_change_deletes_records_without_a_confirmation() {
    if Need::Curl.is_missing() {
        return;
    }
    let home = broker::home();
    let store = home.path().join("store");
    fs::create_dir(&store).expect("writable");
    let (console, listener) = Console::reserve();
    let node = Broker::own(&[
        &listener,
        &format!("odradek.tier.url=file://{}", store.display()),
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "odradek.console.allow.changes=true",
    ]);
    switching_tiering_off(&node, &console);
    emptying_a_topic(&node, &console);
    lowering_the_retention_of_brokers(&console);
    limiting_connections(&console);
    let (_, security) = console.text("/security");
    assert!(security.contains("has no authorizer") && !security.contains("have denied"));
}

fn post(console: &Console, path: &str, body: &Value, is_done: bool) -> Value {
    let (status, response) = console.post(path, body);
    assert!(status == 200 && response["done"] == is_done, "{status}: {response}");
    response
}

/// Waits until the value at a JSON pointer is the expected one.
fn wait_for(console: &Console, path: &str, pointer: &str, expected: &Value) {
    eventually(&format!("{path} has {expected} at {pointer}"), LIMIT, || {
        (console.get(path).1.pointer(pointer) == Some(expected)).then_some(())
    });
}

fn switching_tiering_off(node: &Broker, console: &Console) {
    let configs = ["remote.storage.enable=true", "segment.bytes=1MiB", "local.retention.bytes=1"];
    let topic = json!({"name": "history", "partitions": 1, "configs": configs});
    post(console, "/create-topic", &topic, true);
    // No two such records fit into a segment.
    let records: Vec<_> = (0..3).map(|_| Record::of(vec![b'x'; 600_000]).to(0)).collect();
    client::produce(node.address(), &[], "history", &records);
    wait_for(console, "/topics/history", "/uploads/rows/0/local_start_offset", &json!(2));
    let consent = "remote.log.delete.on.disable=true";
    for body in [
        json!({"configs": [consent, "remote.storage.enable=false"]}),
        json!({"configs": consent, "delete_configs": "remote.storage.enable"}),
    ] {
        let preview = post(console, "/topics/history/alter", &body, false);
        assert!(preview["warning"].to_string().contains("(1.1 MiB)"), "{preview}");
        assert!(preview["deleted_records"] == 2 && preview["retained_offsets"] == 3, "{preview}");
    }
}

fn emptying_a_topic(node: &Broker, console: &Console) {
    client::create_topic(node.address(), "orders", 2, &[]);
    let records = [0, 0, 1].map(|partition| Record::of(vec![b'x']).to(partition));
    client::produce(node.address(), &[], "orders", &records);
    for (time, deleted) in [("1d", 0), ("0ms", 3)] {
        let preview =
            post(console, "/topics/orders/alter", &json!({"retention_time": time}), false);
        assert_eq!(preview["deleted_records"], deleted, "{preview}");
    }
    let preview = post(console, "/topics/orders/empty", &json!({}), false);
    client::produce(node.address(), &[], "orders", &records[..1]);
    let other = json!({"confirm": true, "topic_id": "other"});
    assert_eq!(console.post("/topics/orders/empty", &other).0, 409);
    let confirmed = json!({"confirm": true, "plan": preview["plan"]});
    assert_eq!(post(console, "/topics/orders/empty", &confirmed, true)["deleted_records"], 3);
    wait_for(console, "/topics/orders", "/retained_offsets", &json!(1));
}

fn limiting_connections(console: &Console) {
    let (path, none) = ("/nodes/1/alter", "max.connections.per.ip=0");
    for scope in ["broker", "cluster"] {
        let (status, body) = console.post(path, &json!({"configs": none, "scope": scope}));
        assert!(status == 400 && body["error"].to_string().contains("zero only if"), "{body}");
    }
    let configs = [none, "max.connections.per.ip.overrides=127.0.0.1:100"];
    assert!(post(console, path, &json!({"configs": configs}), false)["warning"].is_string());
}

fn lowering_the_retention_of_brokers(console: &Console) {
    let (path, settings) =
        ("/nodes/1/alter", "/nodes/1/settings?inherited.filter=log.retention.ms");
    let warns = |body: Value| post(console, path, &body, false)["warning"].is_string();
    assert!(warns(json!({"retention_time": "1d"})) && !warns(json!({"retention_time": "30d"})));
    post(
        console,
        path,
        &json!({"retention_time": "30d", "scope": "cluster", "confirm": true}),
        true,
    );
    wait_for(console, settings, "/inherited/rows/0/value", &json!("2592000000"));
    assert!(warns(json!({"delete_configs": "log.retention.ms", "scope": "cluster"})));
    assert!(!warns(json!({"delete_configs": "log.retention.ms"})));
    let unset = "/nodes/1/settings?inherited.filter=leader.replication.throttled.rate";
    wait_for(console, unset, "/inherited/rows/0/value", &json!(i64::MAX.to_string()));
}

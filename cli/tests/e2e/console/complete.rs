//! Lags, lists and downloads show what they leave out, and changes of offsets keep to their scope.

use std::assert_matches;
use std::time::Duration;

use rdkafka::consumer::Consumer;
use serde_json::{Value, json};

use super::{Console, LIMIT, odradek};
use crate::admin_port::scrape;
use crate::support::broker::Broker;
use crate::support::client::{Record, consumer, create_topic, produce};
use crate::support::eventually;
use crate::support::needs::Need;

#[test]
fn groups_and_records_leave_out_nothing_silently() {
    if Need::Curl.is_missing() {
        return;
    }
    let (console, listener) = Console::reserve();
    let node = Broker::own(&[
        &listener,
        "odradek.console.allow.changes=true",
        "group.initial.rebalance.delay.ms=0",
    ]);
    // The last partition stays empty.
    for topic in ["a", "b"] {
        create_topic(node.address(), topic, 3, &[]);
        produce(node.address(), &[], topic, &[Record::of("v").to(0), Record::of("v").to(1)]);
    }
    a_partition_without_a_commit_has_an_unknown_lag(&node, &console);
    offsets_change_in_one_partition_or_topic(&node, &console);
    a_huge_record_is_passed(&node, &console);
    a_download_has_all_partitions_or_is_partial(&node, &console);
}

fn a_partition_without_a_commit_has_an_unknown_lag(node: &Broker, console: &Console) {
    // The group is newer than the snapshot that this page takes.
    console.get("/nodes");
    odradek(node, &[], &["group", "reset", "hung", "--topic", "a:0", "--to-latest", "--execute"]);
    let (_, list) = console.get("/groups");
    // Other partitions of the offsets topic may still be loading, which the page then reports.
    let is_reported = list["stale"].to_string().contains("groups of broker 1 are missing");
    assert!(list["groups"]["total"] == 1 || is_reported, "{list}");
    let member =
        consumer(node.address(), &[("group.id", "hung"), ("auto.offset.reset", "earliest")]);
    member.subscribe(&["a"]).expect("a subscription");
    let series = r#"odradek_lag_partitions_unknown{group="hung",topic="a"}"#;
    eventually("one unknown partition in the list and the metrics", LIMIT, || {
        let _ = member.poll(Duration::from_millis(100));
        let is_listed = console.get("/groups").1["groups"]["rows"][0]["unknown_partitions"] == 1;
        (is_listed && scrape(node.admin()).get(series) == Some(&1.0)).then_some(())
    });
    let (_, page) = console.get("/groups/hung");
    assert_eq!(page["catch_up_ms"], Value::Null, "{page}");
    assert!(page["stale"].to_string().contains("unknown in a-1, where"), "{page}");
    let (status, body) =
        console.post("/groups/hung/delete-offsets", &json!({"topic": "a", "confirm": true}));
    assert_eq!(status, 409, "{body}");
}

fn offsets_change_in_one_partition_or_topic(node: &Broker, console: &Console) {
    let reset =
        ["group", "reset", "g", "--topic", "a", "--topic", "b", "--to-earliest", "--execute"];
    odradek(node, &[], &reset);
    let offsets_after = |change: &str, body: Value| {
        let (status, response) = console.post(&format!("/groups/g/{change}"), &body);
        assert_eq!(status, 200, "{response}");
        let (_, page) = console.get("/groups/g");
        let rows = page["partitions"]["rows"].as_array().expect("rows");
        rows.iter().filter_map(|it| it["offset"].as_i64()).collect::<Vec<_>>()
    };
    let skip = json!({"topic": "a", "partition": 1, "to": "shift", "value": 1, "confirm": true});
    assert_eq!(offsets_after("reset", skip), [0, 1, 0, 0, 0, 0]);
    assert_eq!(offsets_after("delete-offsets", json!({"topic": "b"})).len(), 6);
    let confirmed = json!({"topic": "b", "confirm": true});
    assert_eq!(offsets_after("delete-offsets", confirmed.clone()), [0, 1, 0]);
    assert_eq!(console.post("/groups/g/delete-offsets", &confirmed).0, 404);
    let printed = odradek(node, &[], &["group", "delete-offsets", "g", "--topic", "a"]);
    assert_eq!(printed.trim(), "Deleted 3 offsets of group g in topic a.");
}

fn a_huge_record_is_passed(node: &Broker, console: &Console) {
    create_topic(node.address(), "huge", 1, &[("max.message.bytes", "20000000")]);
    let settings = [("message.max.bytes", "20000000"), ("compression.type", "lz4")];
    // In base64 the record has more than 16 MiB.
    produce(node.address(), &settings, "huge", &[Record::of(vec![0xff_u8; 13_000_000])]);
    // A page reads for a limited time, which a busy machine may use up before the first record.
    let (status, page) = eventually("the page has the record", LIMIT, || {
        Some(console.get("/topics/huge/records?offset=0"))
            .filter(|it| it.1["records"][0].is_object())
    });
    assert!(status == 200 && page["records"][0]["error"].is_string(), "{page}");
    assert_eq!(page["next_offset"], 1);
}

fn a_download_has_all_partitions_or_is_partial(node: &Broker, console: &Console) {
    create_topic(node.address(), "wide", 257, &[]);
    let records: Vec<_> = (0..257).map(|index| Record::of("v").to(index)).collect();
    produce(node.address(), &[], "wide", &records);
    let download = |query: &str| {
        let path = format!("/topics/wide/records?download=jsonl&offset=0&{query}");
        let (_, text) = console.with(&["--include"]).text(&path);
        (text.lines().filter(|it| it.starts_with('{')).count(), text.contains("wide-partial.jsonl"))
    };
    let whole = eventually("a download ends within its time limit", LIMIT, || {
        Some(download("all=true&search=v")).filter(|it| !it.1)
    });
    assert_eq!(whole, (257, false));
    assert_matches!(download("limit=1000"), (..=256, true));
}

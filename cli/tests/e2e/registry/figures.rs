//! The start of a node with 20 000 schemas, and its lookups a second: `.ci/measure registry`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::connection::{Connection, Response, get, post};
use crate::figures::is_wanted;
use crate::support::broker::{Broker, free_port};
use crate::support::client::{Record, create_topic, produce};

const SCHEMAS: usize = 20_000;
/// Of each subject.
const VERSIONS: usize = 5;
const CONNECTIONS: usize = 32;
const DURATION: Duration = Duration::from_secs(3);

/// A value of `_schemas`, with 9 to 28 fields. Three in five are Avro, and each version adds a field.
fn entry(index: usize) -> Value {
    let (event, version) = (index / VERSIONS, index % VERSIONS + 1);
    let fields = |separator: &str, field: &dyn Fn(usize) -> String| {
        (1..=8 + event % 16 + version).map(field).collect::<Vec<_>>().join(separator)
    };
    let doc = "As the shop reported it at checkout";
    let subject = format!("shop.events.{event}-value");
    let mut entry =
        json!({"subject": subject, "version": version, "id": index + 1, "deleted": false});
    let schema = match event % 5 {
        0 => {
            entry["schemaType"] = json!("PROTOBUF");
            let kinds = ["string", "int64", "repeated double"];
            let fields = fields("\n", &|n| format!("  {} attribute_{n} = {n};", kinds[n % 3]));
            format!(
                "syntax = \"proto3\";\npackage shop;\n\nmessage Event{event} {{\n{fields}\n}}\n"
            )
        }
        1 => {
            entry["schemaType"] = json!("JSON");
            let fields = fields(",", &|n| {
                let kind = ["string", "integer", "boolean"][n % 3];
                format!(r#""attribute_{n}":{{"type":"{kind}","description":"{doc}"}}"#)
            });
            let closed = r#""type":"object","additionalProperties":false"#;
            format!(r#"{{"title":"Event{event}",{closed},"properties":{{{fields}}}}}"#)
        }
        _ => {
            let time = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
            let fields = fields(",", &|n| {
                let kind = format!(r#"["null",{}]"#, ["\"string\"", "\"double\"", time][n % 3]);
                format!(r#"{{"name":"attribute_{n}","type":{kind},"doc":"{doc}","default":null}}"#)
            });
            let name = format!(r#""name":"Event{event}","namespace":"shop""#);
            format!(r#"{{"type":"record",{name},"fields":[{fields}]}}"#)
        }
    };
    entry["schema"] = json!(schema);
    entry
}

/// A node whose registry takes over these entries.
fn start_with(entries: &[Value]) -> Broker {
    let record = |entry: &Value| {
        let (subject, version) = (&entry["subject"], &entry["version"]);
        let key =
            format!(r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#);
        Record { key: Some(key.into_bytes()), ..Record::of(entry.to_string()) }
    };
    let records: Vec<Record> = entries.iter().map(record).collect();
    let bytes: usize = records.iter().filter_map(|it| it.value.as_ref()).map(Vec::len).sum();
    println!("{SCHEMAS} schemas in records of {} bytes on average", bytes / SCHEMAS);
    let node = Broker::own(&[]);
    create_topic(node.address(), "_schemas", 1, &[("cleanup.policy", "compact")]);
    // A registry writes each in a batch of its own.
    let settings = [("batch.num.messages", "1"), ("enable.idempotence", "true")];
    produce(node.address(), &settings, "_schemas", &records);
    let listener = format!("odradek.registry.listener=127.0.0.1:{}", free_port());
    Broker::on(node.stop_for_home(), &[&listener])
}

/// A request for each entry, in a scattered order, with its checked response.
fn lookups(
    node: &Broker,
    entries: &[Value],
    request: fn(&Value) -> String,
) -> Vec<(String, Response)> {
    let mut registry = Connection::to(node);
    let lookup = |n: usize| {
        let entry = &entries[n * 7919 % SCHEMAS];
        let request = request(entry);
        let response = registry.call(&request);
        assert_eq!(response.json()["schema"], entry["schema"], "{request}");
        (request, response)
    };
    (0..SCHEMAS).map(lookup).collect()
}

/// Keeps one request in flight on each connection. This program is not optimized and shares the CPUs
/// with the node, so it parses nothing: it reads as many bytes as before, and compares them.
fn measure(node: &Broker, what: &str, lookups: &[(String, Response)]) {
    let registry = Connection::to(node);
    let mut streams: Vec<TcpStream> =
        (0..CONNECTIONS).map(|_| registry.open().expect("a connection")).collect();
    let (mut buffer, mut sent) = (vec![0_u8; 1 << 16], 0_usize);
    let (began, used) = (Instant::now(), node.processor_time());
    while began.elapsed() < DURATION {
        for stream in &mut streams {
            if sent >= CONNECTIONS {
                let (request, expected) = &lookups[(sent - CONNECTIONS) % SCHEMAS];
                let bytes = &mut buffer[..expected.head_bytes + expected.body.len()];
                let read = stream.read(bytes).expect("a response");
                let first = &bytes[..read];
                assert!(first.starts_with(b"HTTP/1.1 200"), "{}", first.escape_ascii());
                stream.read_exact(&mut bytes[read..]).expect("the rest");
                assert!(bytes.ends_with(expected.body.as_bytes()), "{request}");
            }
            stream.write_all(lookups[sent % SCHEMAS].0.as_bytes()).expect("an open connection");
            sent += 1;
        }
    }
    let count = (sent - CONNECTIONS) as f64;
    let rate = count / began.elapsed().as_secs_f64();
    let cost = (node.processor_time() - used).div_f64(count).as_micros();
    println!("  {rate:.0} lookups {what} a second, each with {cost} us of the node's CPU");
}

#[test]
fn twenty_thousand_schemas_are_loaded_and_looked_up() {
    if !is_wanted() {
        return;
    }
    let entries: Vec<Value> = (0..SCHEMAS).map(entry).collect();
    let mut node = start_with(&entries);
    let by_id = lookups(&node, &entries, |it| get(&format!("/schemas/ids/{}", it["id"])));
    let by_schema = lookups(&node, &entries, |it| {
        let body = json!({"schemaType": it["schemaType"], "schema": it["schema"]});
        post(&format!("/subjects/{}", it["subject"].as_str().expect("a subject")), &body)
    });
    for round in 1..=3 {
        let mut registry = Connection::to(&node);
        assert!(node.stop().success(), "{}", node.log());
        let began = Instant::now();
        node.restart();
        let ready = began.elapsed().as_millis();
        let last = registry.call(&get(&format!("/schemas/ids/{SCHEMAS}")));
        let (served, memory) = (began.elapsed().as_millis(), node.memory_allocated() >> 20);
        assert_eq!(last.json()["schema"], entries[SCHEMAS - 1]["schema"]);
        println!(
            "round {round}: ready after {ready} ms, last schema after {served} ms, {memory} MiB"
        );
        measure(&node, "by id", &by_id);
        measure(&node, "by schema", &by_schema);
    }
}

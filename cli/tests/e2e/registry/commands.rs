//! `odradek schema`, `produce --encode` and `consume --decode`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};

use crate::support::broker::{Broker, binary, free_port, home};
use crate::support::eventually;
use crate::support::process::{self, Finished};

const LIMIT: Duration = Duration::from_secs(60);
const ORDER: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"amount","type":"long"}]}"#;

fn run(broker: &Broker, line: &str, input: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).env("ODRADEK_BOOTSTRAP_SERVER", broker.address());
    process::run(command, input.as_bytes(), LIMIT)
}

fn output(broker: &Broker, line: &str, input: &str) -> String {
    run(broker, line, input).expect_success()
}

fn assert_fails(broker: &Broker, line: &str, input: &str, reasons: &[&str]) {
    let finished = run(broker, line, input);
    assert_eq!(finished.status.code(), Some(1), "{line}: {}", finished.err);
    let text = finished.expect_failure();
    assert!(reasons.iter().all(|it| text.contains(*it)), "{line}: {text}");
}

/// A node with a registry, and that registry's URL.
fn start() -> (Broker, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let broker = Broker::own(&[&format!("odradek.registry.listener={address}")]);
    let list = format!("schema list --registry http://{address}");
    eventually("the registry serves", LIMIT, || {
        run(&broker, &list, "").status.success().then_some(())
    });
    (broker, format!("http://{address}"))
}

#[test]
fn json_lines_come_back_in_all_three_formats() {
    let (node, url) = start();
    output(
        &node,
        "schema register money -",
        "syntax = \"proto3\"; message Money { int32 cents = 1; }",
    );
    let proto =
        "syntax = \"proto3\";\r\nimport \"m.proto\";\r\nmessage A {} message B { Money m = 1; }";
    for (topic, schema, to_register, to_produce, line) in [
        ("a", ORDER, "", "", r#"{"amount":9007199254740993}"#),
        ("p", proto, " --reference m.proto=money", " --message B", r#"{"m":{"cents":5}}"#),
        ("j", r#"{"type":"object"}"#, "", "", r#"{"z":0.10000000000000000001,"a":null}"#),
    ] {
        output(&node, &format!("schema register {topic}-key -"), "\"string\"");
        output(
            &node,
            &format!("schema register {topic}-value -{to_register}"),
            &format!("\u{feff}{schema}\r\n"),
        );
        let produce = format!("produce {topic} --encode --encode-key{to_produce}");
        let consume = format!("consume {topic} --from-beginning -e --decode");
        output(&node, &format!("{produce} -K :"), &format!("\u{feff}\"k:\":{line}\r\n\r\n"));
        let printed = output(&node, &format!("{consume} --json"), "");
        output(&node, &format!("{produce} --json --registry {url}"), &printed);
        let both = output(&node, &format!("{consume} --format %k=%v\\n --registry {url}"), "");
        assert_eq!(both, format!("\"k:\"={line}\n").repeat(2));
    }
    assert_fails(
        &node,
        "produce a --encode",
        "{\"amount\":1}\n{\"amount\":true}\n",
        &["line 2", "amount"],
    );
    assert_fails(&node, "produce misspelt --encode", "", &["misspelt-value"]);
    assert!(!output(&node, "topic list", "").contains("misspelt"));
    output(&node, "produce a", "\0\0\0\0c\n");
    let shown = [r#"{"amount":1}"#, r#"{"base16":"0000000063"}"#, "no schema 99"];
    assert_fails(&node, "consume a --from-beginning -e --decode", "", &shown);
}

#[test]
fn usual_mistakes_get_a_remedy() {
    let (node, _) = start();
    output(&node, "topic create v --config confluent.value.schema.validation=true", "");
    assert_fails(&node, "produce v", "a\n", &["rejected:", "produce --encode "]);
    output(&node, "topic create k --config confluent.key.schema.validation=true", "");
    assert_fails(&node, "produce k -K :", "a:b\n", &["produce --encode-key"]);

    output(&node, "schema register orders -", ORDER);
    assert_fails(&node, "produce orders --encode", "", &["mean orders?", "schema register"]);
    for (line, input) in [("check order -", ORDER), ("compatibility order --set FULL", "")] {
        let Finished { status, err, .. } = run(&node, &format!("schema {line}"), input);
        assert!(status.success() && err.contains("mean orders?"), "{line}: {err}");
    }
    for line in ["schema check orders -", "schema register orders -"] {
        assert_fails(&node, line, &ORDER.replace("long", "Money"), &["Money", "--reference"]);
    }
}

#[test]
fn schemas_are_checked_deleted_and_moved_in_and_out() {
    let ((old, url), (new, _)) = (start(), start());
    let changed = ORDER.replace("long", "string");
    output(&old, "schema register a/b -", ORDER);
    output(&old, "schema check a/b -", &output(&old, "schema show --id 1", ""));
    for verb in ["check", "register"] {
        assert_fails(&old, &format!("schema {verb} a/b -"), &changed, &["amount", "BACKWARD"]);
    }
    assert_eq!(output(&old, "schema compatibility a/b --set none", ""), "NONE\n");
    output(&old, "schema register a/b -", &changed);
    output(&old, "schema delete a/b --version 1", "");
    assert_fails(&old, "schema delete a/b --permanent", "", &["nothing was changed", "--yes"]);

    output(&new, &format!("schema import --from {url} --execute"), "");
    let added = output(&new, "schema register a/b - --json", "\"int\"");
    let added: Value = serde_json::from_str(&added).expect("JSON");
    assert_eq!(added, json!({"subject": "a/b", "version": 3, "id": 3}));
    output(&new, &format!("schema import --to {url} --execute"), "");
    for line in ["schema list a/b --deleted", "schema show a/b --version 1 --json"] {
        assert_eq!(output(&new, line, ""), output(&old, line, ""));
    }

    output(&old, "schema register c -", "\"long\"");
    output(&new, "schema register d -", "\"bytes\"");
    assert_fails(&new, &format!("schema import --from {url} --execute"), "", &["id 4 is taken"]);
    output(&new, "schema delete a/b --permanent --yes", "");
    assert_eq!(output(&new, "schema list --deleted", ""), "d\n");
}

/// The URL of a registry for the user `a:b`, in which every id up to `last` is an Avro string. For
/// other ids it responds as a proxy without a route does.
fn serve_ids(last: u8) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let id = head.split([' ', '/']).nth(4).and_then(|it| it.parse::<u8>().ok());
            let (status, body) = match id {
                _ if !head.contains("Basic YTpi") => ("401 Unauthorized", ""),
                Some(id) if id > last => ("404 Not Found", ""),
                _ => ("200 OK", r#"{"schema":"\"string\""}"#),
            };
            let _ = write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}");
        }
    });
    url
}

#[test]
fn no_group_or_queue_passes_a_record_whose_schema_is_out_of_reach() {
    let (node, home) = (Broker::own(&[]), home());
    output(&node, "produce t", "\0\0\0\0\x01\x02a\n\0\0\0\0\x02\x02b\n");
    for line in ["schema list", "consume t --decode", "produce t --encode"] {
        assert_fails(&node, line, "", &["is off", "odradek.registry.listener"]);
    }
    let (broken, whole) = (serve_ids(1), serve_ids(2));
    assert_fails(
        &node,
        &format!("consume t --decode --registry {whole}"),
        "",
        &["basic.auth.user.info"],
    );
    let file = home.path().join("client.properties");
    fs::write(&file, "basic.auth.user.info=a:b\r\n").expect("writable");
    for (member, rest) in [("--group g", "\"b\"\n"), ("--share-group q", "\"a\"\n\"b\"\n")] {
        let consume = |options: String| {
            let mut command = Command::new(binary());
            command.args(["consume", "t", "-e", "--decode", "-b", node.address()]);
            command.args(options.split(' ')).arg("--command-config").arg(&file);
            process::run(command, b"", LIMIT)
        };
        let first = consume(format!("{member} --from-beginning --registry {broken}"));
        assert_eq!((first.status.code(), &*first.out), (Some(1), "\"a\"\n"), "{}", first.err);
        assert!(first.err.contains("stopped before offset 1 of t-0"), "{}", first.err);
        assert_eq!(consume(format!("{member} --registry {whole}")).expect_success(), rest);
    }
}

#[test]
fn a_broker_without_a_registry_leads_to_one_with_it() {
    let listener = format!("odradek.registry.listener=127.0.0.1:{}", free_port());
    let with = Broker::with_options(&["--cluster", "--set", &listener]);
    output(&with, "schema register s -", ORDER);
    let without = Broker::with_options(&["--join", with.address()]);
    assert_eq!(output(&without, "schema list", ""), "s\n");
}

#[test]
fn a_terminal_is_asked_before_records_are_deleted_and_the_schemas_stay() {
    let (node, _) = start();
    output(&node, "schema register a-value -", ORDER);
    output(&node, "topic create a", "");
    let typed = |line: &str, keys: &str| {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env("ODRADEK_BOOTSTRAP_SERVER", node.address());
        process::on_terminal(command, keys, LIMIT)
    };
    let declined = typed("topic delete a _schemas", "no\n").expect_failure();
    assert!(declined.contains("cannot be decoded") && !declined.contains("Deleted"), "{declined}");
    assert!(typed("topic describe a", "").expect_success().contains("START  END  SIZE"));
    typed("topic delete a __share_group_state --if-exists", "").expect_success();
    let rejected = typed("topic delete _schemas --yes", "").expect_failure();
    assert!(rejected.contains("cannot be deleted") && !rejected.contains("[y/N]"), "{rejected}");
    output(&node, "topic create b", "");
    output(&node, "produce b", "one\n");
    let deleted = typed("topic delete b", "y\n").expect_success();
    assert!(
        deleted.contains("up to 1 record") && deleted.contains("can bring it back"),
        "{deleted}"
    );
    assert!(typed("topic purge b", "no\n").expect_failure().contains("nothing was changed"));
    assert!(output(&node, "topic list --deleted --json", "").contains(r#""name":"b""#));
    output(&node, "topic undelete b", "");
    assert_eq!(output(&node, "consume b --from-beginning --exit-at-end", ""), "one\n");
    assert!(typed("topic purge a", "y\n").expect_success().contains("Purged"));
}

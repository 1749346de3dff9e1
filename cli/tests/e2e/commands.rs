//! Tests of the `odradek` commands, cross-checked with librdkafka and against the files.

use std::fs;
use std::process::Command;
use std::time::Duration;

use rdkafka::consumer::Consumer;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::Offset;
use serde_json::{Value, json};

use crate::support::broker::{Broker, binary, data_of};
use crate::support::client::{
    LIMIT, Record, config, consume, consumer, create_topic, headers, payloads, produce,
};
use crate::support::process::{self, Finished};
use crate::support::{eventually, unique};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

fn odradek(arguments: &[&str], input: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(arguments);
    process::run(command, input.as_bytes(), Duration::from_secs(60))
}

/// Runs an `odradek` command against this broker.
fn at(broker: &Broker, arguments: &[&str], input: &str) -> Finished {
    let bootstrap = ["--bootstrap-server", broker.address()];
    odradek(&[arguments, &bootstrap].concat(), input)
}

/// The output of a command with `--json`.
fn json(broker: &Broker, line: &str) -> Value {
    let arguments: Vec<_> = line.split(' ').chain(["--json"]).collect();
    serde_json::from_str(&at(broker, &arguments, "").expect_success()).expect(line)
}

/// The topic has five records in each of two partitions. The group has two left to read in each.
fn all_is_shown_as_json(broker: &Broker, topic: &str, group: &str) {
    let second =
        json!({"topic": topic, "partition": 1, "group": group, "new_offset": 0, "executed": false});
    for (line, pointer, expected) in [
        ("topic list --exclude-internal".to_owned(), "/0/partition_count", json!(2)),
        (format!("topic describe {topic}"), "/0/partitions/1/end", json!(5)),
        ("group list".to_owned(), "/0/state", json!("Empty")),
        (format!("group describe {group}"), "/0/partitions/1/lag", json!(2)),
        (format!("group members {group}"), "/members", json!([])),
        ("group lag".to_owned(), "/0/lag", json!(4)),
        (format!("group reset {group} --all-topics --to-earliest"), "/1", second),
        (
            format!("config describe --topic {topic} segment.ms"),
            "/0/source",
            json!("DEFAULT_CONFIG"),
        ),
        ("quorum describe".to_owned(), "/0/role", json!("leader")),
        ("move list".to_owned(), "", json!([])),
        ("feature describe".to_owned(), "/0/lowest", json!(0)),
        (format!("scrub {topic} --status"), "/checked", json!(2)),
    ] {
        let shown = json(broker, &line);
        assert_eq!(shown.pointer(pointer), Some(&expected), "{line}: {shown}");
    }
    assert!(json(broker, &format!("topic describe {topic}"))[0]["bytes"].as_i64() > Some(0));
    let table = at(broker, &["topic", "describe", topic, "--table"], "").expect_success();
    let last: Vec<_> = table.lines().last().expect("rows").split_whitespace().collect();
    assert_eq!(last[..6], ["1", "1", "1", "1", "0", "5"], "{table}");
    let lines = at(broker, &["topic", "describe", topic], "").expect_success();
    assert!(lines.ends_with("\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\n"), "{lines}");
    for command in ["config", "metrics"] {
        let all = odradek(&[command, "reference", "--json"], "").expect_success();
        assert!(serde_json::from_str::<Vec<Value>>(&all).expect(command).len() > 100);
    }
}

#[test]
fn a_topic_is_made_changed_and_deleted() {
    let broker = Broker::start();
    let topic = unique("cli-topic");
    let run = |arguments: &[&str]| at(&broker, &[&["topic"], arguments].concat(), "");
    let create = ["create", &topic, "--partitions", "2", "--config", "retention.ms=12345"];
    run(&create).expect_success();
    let again = run(&create).expect_failure();
    assert!(again.contains(&topic) && again.contains("already exists"), "{again}");
    run(&[&create[..], &["--if-not-exists"]].concat()).expect_success();
    assert!(run(&["list"]).expect_success().lines().any(|line| line == topic));

    run(&["alter", &topic, "--partitions", "5", "--config", "segment.bytes=2097152"])
        .expect_success();
    let watcher = consumer(broker.address(), &[]);
    let metadata = watcher.fetch_metadata(Some(&topic), LIMIT).expect("a response");
    assert_eq!(metadata.topics()[0].partitions().len(), 5);
    let described = run(&["describe", &topic]).expect_success();
    for part in [&topic, "retention.ms=12345", "segment.bytes=2097152"] {
        assert!(described.contains(part), "{part} is not in\n{described}");
    }
    run(&["alter", &topic, "--delete-config", "segment.bytes"]).expect_success();
    assert!(!run(&["describe", &topic]).expect_success().contains("segment.bytes=2097152"));

    run(&["delete", &topic]).expect_success();
    let gone = run(&["delete", &topic]).expect_failure();
    assert!(gone.contains(&topic), "{gone}");
    run(&["delete", &topic, "--if-exists"]).expect_success();
}

#[test]
fn produce_writes_what_other_clients_read() {
    let broker = Broker::start();
    for codec in CODECS {
        let topic = unique("cli-produce");
        create_topic(broker.address(), &topic, 1, &[]);
        let shape = ["-K", ":", "-H", "from=odradek", "-z", codec];
        at(&broker, &[&["produce", &topic], &shape[..]].concat(), "a:1\nb:2:3\n").expect_success();
        let messages = consume(broker.address(), &topic, 0, Offset::Beginning, 2);
        assert_eq!(payloads(&messages), [&b"1"[..], b"2:3"], "{codec}");
        assert_eq!(messages[1].key(), Some(&b"b"[..]));
        assert_eq!(headers(&messages[0]), [("from".to_owned(), Some(b"odradek".to_vec()))]);
    }
}

#[test]
fn produce_takes_large_inputs_and_files() {
    let broker = Broker::start();
    let topic = unique("cli-bulk");
    create_topic(broker.address(), &topic, 3, &[]);
    let lines: String = (0..50_000).map(|n| format!("line {n}\n")).collect();
    at(&broker, &["produce", &topic], &lines).expect_success();
    let home = crate::support::broker::home();
    let file = home.path().join("lines");
    fs::write(&file, &lines).expect("a writable home");
    let file = file.display().to_string();
    at(&broker, &["produce", &topic, "--file", &file, "--acks", "1"], "").expect_success();
    let watcher = consumer(broker.address(), &[]);
    let end = |p| watcher.fetch_watermarks(&topic, p, LIMIT).expect("a response").1;
    // Records acknowledged with `acks=1` may become visible only later, once they are durable.
    eventually("all is shown", LIMIT, || ((0..3).map(end).sum::<i64>() == 100_000).then_some(()));
    let read = at(&broker, &["consume", &topic, "--from-beginning", "--exit-at-end"], "");
    let mut read: Vec<String> = read.expect_success().lines().map(str::to_owned).collect();
    let mut sent: Vec<String> = lines.lines().chain(lines.lines()).map(str::to_owned).collect();
    read.sort_unstable();
    sent.sort_unstable();
    assert!(read == sent, "{} lines of {}", read.len(), sent.len());
}

#[test]
fn consume_reads_what_other_clients_write() {
    let broker = Broker::start();
    let topic = unique("cli-consume");
    create_topic(broker.address(), &topic, 1, &[]);
    for (round, codec) in CODECS.iter().enumerate() {
        let record = |n: usize| Record {
            key: Some(format!("k{n}").into_bytes()),
            timestamp_ms: Some(1_000_000 + i64::try_from(n).expect("few")),
            headers: vec![("h".to_owned(), Some(b"v".to_vec()))],
            ..Record::of(format!("{codec} {n}")).to(0)
        };
        let records: Vec<Record> = (round * 10..round * 10 + 10).map(record).collect();
        produce(broker.address(), &[("compression.type", codec)], &topic, &records);
    }
    let run = |arguments: &[&str]| {
        at(&broker, &[&["consume", &topic], arguments].concat(), "").expect_success()
    };
    let all = run(&["--from-beginning", "--exit-at-end"]);
    assert_eq!(all.lines().count(), 50);
    assert_eq!(all.lines().next(), Some("none 0"));
    let format = ["--format", "%p %o %k=%v\\n"];
    assert_eq!(
        run(&[&["--offset", "23", "-n", "1"], &format[..]].concat()),
        "0 23 k23=snappy 23\n"
    );
    assert_eq!(run(&["--offset", "-1", "-n", "1"]), "zstd 49\n");
    assert_eq!(run(&["--timestamp", "1000031", "-n", "2"]), "lz4 31\nlz4 32\n");
    let json = run(&["--offset", "10", "-n", "1", "--json", "--partition", "0"]);
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!((&json["offset"], &json["value"]), (&10.into(), &"gzip 10".into()));
}

#[test]
fn mistakes_are_reported_with_what_to_do() {
    let broker = Broker::start();
    let topic = unique("cli-nowhere");
    let said = at(&broker, &["consume", &topic, "--from-beginning", "-e"], "").expect_failure();
    assert!(said.contains(&topic), "{said}");
    let said =
        odradek(&["topic", "list", "--bootstrap-server", "127.0.0.1:1"], "").expect_failure();
    assert!(said.contains("127.0.0.1:1"), "{said}");
    for wrong in [&["topic", "list", "--no-such-flag"][..], &["nonsense"], &[]] {
        let said = odradek(wrong, "").expect_failure();
        assert!(said.contains("Usage"), "{said}");
        assert!(!said.contains("panicked"), "{said}");
    }
    // A new session has no terminal, so the prompt fails at once.
    let mut perf = Command::new("setsid");
    perf.arg("--wait").arg(binary()).env_remove("ODRADEK_PASSWORD");
    perf.args(["perf", "run", "--user", "me", "--bootstrap", broker.address()]);
    let said = process::run(perf, b"", LIMIT).expect_failure();
    assert!(said.contains("no terminal to ask for the password"), "{said}");
}

#[test]
fn logs_are_dumped_and_verified() {
    let broker = Broker::own(&[]);
    create_topic(broker.address(), "checked", 1, &[("segment.bytes", "1048576")]);
    for codec in CODECS {
        let records: Vec<Record> =
            (0..200).map(|n| Record::of(format!("{codec} {n} ").repeat(300)).to(0)).collect();
        let settings = [("compression.type", codec), ("enable.idempotence", "true")];
        produce(broker.address(), &settings, "checked", &records);
    }
    let home = broker.stop_for_home();
    let partition = data_of(&home).join("checked-0");
    let path = partition.display().to_string();
    odradek(&["log", "verify", &path], "").expect_success();
    let data = data_of(&home).display().to_string();
    odradek(&["log", "verify", &data], "").expect_success();
    let dump = odradek(&["log", "dump", &path, "--deep-iteration"], "").expect_success();
    assert!(dump.contains("zstd 199 "), "the last record is in the dump");
    let lines = |text: String| -> Vec<Value> {
        text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    };
    let verified = lines(odradek(&["log", "verify", &path, "--json"], "").expect_success());
    assert!(verified.len() == 1 && verified[0]["is_sound"] == true, "{verified:?}");
    let mut dumped =
        lines(odradek(&["log", "dump", &path, "--deep-iteration", "--json"], "").expect_success());
    dumped.retain(|line| line["kind"] == "record");
    assert_eq!(verified[0]["records"], dumped.len());
    assert!(dumped.iter().any(|line| line["value"] == "zstd 199 ".repeat(300)));
    // A repair keeps a segment under such a name.
    let aside = partition.join("00000000000000000000.log.outdated-1.aside.odradek");
    fs::copy(partition.join("00000000000000000000.log"), &aside).expect("a writable home");
    let dump = odradek(&["log", "dump", &aside.display().to_string()], "").expect_success();
    assert!(dump.contains("baseOffset: 0 "), "{dump}");
    fs::remove_file(aside).expect("a writable home");

    // A later segment leaves a gap, in which an index has no segment.
    let later =
        ["00000000000000009000.log", "00000000000000008000.index"].map(|it| partition.join(it));
    later.iter().for_each(|file| fs::write(file, "").expect("a writable home"));
    let said = odradek(&["log", "verify", &path], "").expect_failure();
    assert!(said.contains("to 8999 are in no segment: a segment is missing"), "{said}");
    later.iter().for_each(|file| fs::remove_file(file).expect("a writable home"));

    let log = partition.join("00000000000000000000.log");
    let mut bytes = fs::read(&log).expect("a segment");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    fs::write(&log, bytes).expect("a writable home");
    let said = odradek(&["log", "verify", &path], "").expect_failure();
    assert!(said.contains("00000000000000000000.log"), "{said}");
}

#[test]
fn the_reference_is_the_one_in_the_tree() {
    let page = odradek(&["config", "reference"], "").expect_success();
    assert_eq!(page, include_str!("../../manual/reference/config.md"));
    let file = odradek(&["config", "reference", "--toml"], "").expect_success();
    assert_eq!(file, include_str!("../../../config/odradek.toml"));
    assert!(odradek(&["completions", "bash"], "").expect_success().contains("odradek"));
}

#[test]
fn configs_are_altered_and_described() {
    let broker = Broker::own(&[]);
    let topic = unique("cli-config");
    create_topic(broker.address(), &topic, 1, &[]);
    let run = |arguments: &[&str]| at(&broker, &[&["config"], arguments].concat(), "");
    let of_topic = ["--topic", topic.as_str()];
    let alter = |how: &[&str]| run(&[&["alter"], &of_topic[..], how].concat());
    let describe = |how: &[&str]| {
        let said = run(&[&["describe"], &of_topic[..], how].concat()).expect_success();
        said.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let row = |lines: &[String], key: &str| {
        let row = lines.iter().find(|line| line.starts_with(key)).cloned();
        row.map(|row| row.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    };
    alter(&["--set", "retention.ms=5000", "--set", "cleanup.policy=compact"]).expect_success();
    alter(&["--append", "cleanup.policy=delete", "--set", "retention.ms=6000", "--dry-run"])
        .expect_success();
    let found = row(&describe(&[]), "retention.ms").expect("it is set");
    assert_eq!(found, ["retention.ms", "5000", "DYNAMIC_TOPIC_CONFIG"]);
    assert!(row(&describe(&[]), "segment.ms").is_none());
    assert!(row(&describe(&["--all"]), "segment.ms").is_some());
    alter(&["--append", "cleanup.policy=delete"]).expect_success();
    let output = describe(&["cleanup.policy", "--synonyms", "--documentation"]).join("\n");
    for part in ["compact,delete", "DYNAMIC_TOPIC_CONFIG: ", "DEFAULT_CONFIG: log.cleanup.policy"] {
        assert!(output.contains(part), "{part} is not in\n{output}");
    }
    alter(&["--delete", "retention.ms", "--subtract", "cleanup.policy=compact"]).expect_success();
    assert!(row(&describe(&[]), "retention.ms").is_none());
    let rejected = alter(&["--set", "nonsense=1"]).expect_failure();
    assert!(rejected.contains("INVALID_CONFIG") && rejected.contains("nonsense"), "{rejected}");
    assert!(
        run(&["describe", "--topic", &topic, "nonsense"]).expect_failure().contains("not a key")
    );

    run(&["alter", "--broker-default", "--set", "log.retention.ms=90000"]).expect_success();
    let said = run(&["describe", "--broker", "1"]).expect_success();
    assert!(said.contains("90000") && said.contains("DYNAMIC_DEFAULT_BROKER_CONFIG"), "{said}");
    run(&["alter", "--broker-default", "--delete", "log.retention.ms"]).expect_success();
    assert!(!run(&["describe", "--broker-default"]).expect_success().contains("90000"));
}

#[test]
fn a_group_is_listed_moved_and_deleted() {
    let broker = Broker::own(&["group.initial.rebalance.delay.ms=0"]);
    let (topic, group) = (unique("cli-group"), unique("group"));
    create_topic(broker.address(), &topic, 2, &[]);
    let records: Vec<Record> = (0..10).map(|n: i32| Record::of(n.to_string()).to(n % 2)).collect();
    produce(broker.address(), &[], &topic, &records);
    let run = |arguments: &[&str]| at(&broker, &[&["group"], arguments].concat(), "");
    let reset = |how: &[&str]| {
        let what = ["reset", &group, "--topic", &topic, "--execute"];
        run(&[&what[..], how].concat())
    };
    reset(&["--to-latest"]).expect_success();
    let offsets = || {
        let described = run(&["describe", &group]).expect_success();
        let rows = described.lines().skip(2).map(|line| {
            let cells = line.split_whitespace().skip(1).take(4);
            cells.map(str::to_owned).collect::<Vec<_>>().join(" ")
        });
        rows.collect::<Vec<_>>()
    };
    assert_eq!(offsets(), ["0 5 5 0", "1 5 5 0"]);
    reset(&["--shift-by", "-2"]).expect_success();
    assert_eq!(offsets(), ["0 3 5 2", "1 3 5 2"]);
    all_is_shown_as_json(&broker, &topic, &group);
    let only = ["reset", &group, "--topic", &format!("{topic}:1"), "--to-earliest"];
    let shown = run(&only).expect_success();
    assert!(shown.contains(&topic) && offsets() == ["0 3 5 2", "1 3 5 2"], "{shown}");
    run(&[&only[..], &["--execute"]].concat()).expect_success();
    assert_eq!(offsets(), ["0 3 5 2", "1 0 5 5"]);
    let listed = run(&["list"]).expect_success();
    assert!(listed.lines().any(|line| line.starts_with(&group) && line.contains("Empty")));

    let member = consumer(broker.address(), &[("group.id", &group)]);
    member.subscribe(&[&topic]).expect("a topic's name");
    let first = crate::support::client::take(&member, 1);
    assert!([0, 3].contains(&first[0].offset()));
    let members = run(&["members", &group]).expect_success();
    assert!(members.contains("is Stable") && members.contains("/127.0.0.1"), "{members}");
    assert!(run(&["delete", &group]).expect_failure().contains("NON_EMPTY_GROUP"));
    assert!(reset(&["--to-latest"]).expect_failure().contains("only a group without members"));
    drop(member);
    eventually("it has left", LIMIT, || run(&["delete", &group]).status.success().then_some(()));
    assert!(!run(&["list"]).expect_success().contains(&group));
}

#[test]
fn a_consumer_group_is_shown_moved_and_deleted() {
    let broker = Broker::own(&[]);
    let (topic, group) = (unique("cli-group"), unique("group"));
    create_topic(broker.address(), &topic, 2, &[]);
    produce(broker.address(), &[], &topic, &[Record::of("one").to(0)]);
    let run = |arguments: &[&str]| at(&broker, &[&["group"], arguments].concat(), "");
    let settings =
        [("group.id", &*group), ("group.protocol", "consumer"), ("auto.offset.reset", "earliest")];
    let member = consumer(broker.address(), &settings);
    member.subscribe(&[&topic]).expect("a topic's name");
    crate::support::client::take(&member, 1);
    let listed = run(&["list"]).expect_success();
    let row = listed.lines().find(|line| line.starts_with(&group)).expect("the group");
    assert!(row.contains("consumer") && row.contains("Stable"), "{row}");
    let members = run(&["members", &group]).expect_success();
    assert!(
        members.contains("is Stable") && members.contains(&format!("{topic}:0,1")),
        "{members}"
    );
    assert!(run(&["delete", &group]).expect_failure().contains("NON_EMPTY_GROUP"));
    let reset = ["reset", &group, "--topic", &topic, "--to-latest", "--execute"];
    assert!(run(&reset).expect_failure().contains("only a group without members"));
    drop(member);
    eventually("it has left", LIMIT, || run(&reset).status.success().then_some(()));
    produce(broker.address(), &[], &topic, &[Record::of("two").to(0)]);
    let member = consumer(broker.address(), &settings);
    member.subscribe(&[&topic]).expect("a topic's name");
    assert_eq!(payloads(&crate::support::client::take(&member, 1)), [b"two"]);
    drop(member);
    eventually("it has left", LIMIT, || run(&["delete", &group]).status.success().then_some(()));
}

#[test]
fn an_open_transaction_is_listed_and_aborted() {
    let broker = Broker::own(&[]);
    let topic = unique("cli-txn");
    create_topic(broker.address(), &topic, 1, &[]);
    let settings = [("transactional.id", &*topic), ("log_level", "0")];
    let producer: BaseProducer =
        config(broker.address(), &settings).create().expect("a valid configuration");
    producer.init_transactions(LIMIT).expect("a coordinator");
    producer.begin_transaction().expect("a transaction");
    producer.send(BaseRecord::<(), str>::to(&topic).payload("undone")).expect("queued");
    producer.flush(LIMIT).expect("sent");
    let run = |arguments: &[&str]| at(&broker, &[&["txn"], arguments].concat(), "");
    let open = run(&["list", "--state", "Ongoing"]).expect_success();
    assert!(open.lines().any(|line| line.starts_with(&topic)), "{open}");
    assert!(!run(&["list", "--open-for", "3600"]).expect_success().contains(&topic));
    assert!(run(&["list", "--state", "open"]).expect_failure().contains("Ongoing"));
    let described = run(&["describe", &topic]).expect_success();
    assert!(
        described.contains("is Ongoing") && described.contains(&format!("{topic}:0")),
        "{described}"
    );
    assert_eq!(json(&broker, "txn list")[0]["state"], "Ongoing");
    assert_eq!(
        json(&broker, &format!("txn describe {topic}"))[0]["partitions"][0]["topic"],
        *topic
    );
    run(&["abort", &topic]).expect_success();
    assert!(run(&["describe", &topic]).expect_success().contains("is Empty"));
    producer.commit_transaction(LIMIT).expect_err("it is fenced");
    let unknown = run(&["abort", "nobody's"]).expect_failure();
    assert!(unknown.contains("TRANSACTIONAL_ID_NOT_FOUND"), "{unknown}");
    assert!(!run(&["list"]).expect_success().contains("nobody's"));
}

#[test]
fn on_a_terminal_a_change_that_deletes_records_needs_a_confirmation() {
    let (broker, topic) = (Broker::start(), unique("asked"));
    create_topic(broker.address(), &topic, 1, &[]);
    let typed = |line: String, keys: &str| {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env("ODRADEK_BOOTSTRAP_SERVER", broker.address());
        process::on_terminal(command, keys, LIMIT)
    };
    let retention = || {
        json(&broker, &format!("config describe --topic {topic} retention.ms"))[0]["value"].take()
    };
    for command in ["topic alter", "config alter --topic"] {
        let declined = typed(format!("{command} {topic} --set retention.ms=7"), "n\n");
        assert!(declined.expect_failure().contains("retention.ms changes from 7d to 7ms."));
    }
    assert_eq!(retention(), "604800000");
    for (change, keys, asks) in [("8d", "", false), ("6d", "y\n", true), ("5d --yes", "", false)] {
        let line = format!("topic alter {topic} --set retention.ms={change}");
        assert_eq!(typed(line, keys).expect_success().contains("[y/N]"), asks, "{change}");
    }
    eventually("the last change shows", LIMIT, || (retention() == "432000000").then_some(()));
}

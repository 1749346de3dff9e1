//! MirrorMaker 2 moves a topic and a consumer group to Odradek, with the properties of
//! `cli/manual/mirror.md`.
//!
//! MirrorMaker needs its own jars and starts slowly, so these tests run only in a slow run. The
//! tests in `kafka_programs` are their short form: they use the same Java clients.

use std::fs::{self, File};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rdkafka::admin::ResourceSpecifier;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use tempfile::TempDir;

use crate::support::broker::{self, Broker};
use crate::support::client::{self, LIMIT, Record};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::needs::is_left_to_slow_run;
use crate::support::process::Running;

const PAGE: &str = include_str!("../../manual/mirror.md");
/// The topic that the page's properties name.
const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: i32 = 3;
const CONFIGS: [(&str, &str); 2] = [("retention.ms", "-1"), ("max.message.bytes", "2000000")];

/// The log start offset of each source partition. Copies begin at 0, so a group whose offsets were
/// not translated would miss this many records.
const START: i64 = 40;
/// The offset that the group commits in each source partition.
const COMMITTED: i64 = 300;
/// The final end offset of each source partition.
const END: i64 = 400;

#[test]
fn a_topic_and_its_group_move_from_kafka() {
    if is_left_to_slow_run() {
        return;
    }
    let Some((java, program)) = Java::get().zip(Java::mirror_maker()) else { return };
    let home = broker::home();
    let settings = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
    let source = Kafka::boot(java, home.path(), &broker::data_of(&home), &settings);
    move_from(source.address(), program);
}

#[test]
fn a_topic_and_its_group_move_between_our_clusters() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(program) = Java::mirror_maker() else { return };
    let source = Broker::own(&[]);
    move_from(source.address(), program);
}

fn move_from(source: &str, program: Command) {
    client::create_topic(source, TOPIC, PARTITIONS, &CONFIGS);
    produce(source, 0..COMMITTED);
    delete_first_records(source);
    consume_in_group(source, START..COMMITTED);

    // MirrorMaker translates exactly only at the end of a partition, and rounds down elsewhere.
    // So the records that the group has not read are produced after the translation.
    let target = Broker::own(&[]);
    let mut mirror = Mirror::start(program, source, &target);
    let observer = client::consumer(target.address(), &[("group.id", GROUP)]);
    let translated = Offset::Offset(COMMITTED - START);
    mirror.wait_until("the group's offsets are translated", || {
        let committed = observer.committed_offsets(partitions_at(Offset::Invalid), LIMIT);
        committed.is_ok_and(|list| list.elements().iter().all(|it| it.offset() == translated))
    });
    produce(source, COMMITTED..END);
    mirror.wait_until("all records are copied", || {
        (0..PARTITIONS).all(|it| client::watermarks(&observer, TOPIC, it) == (0, END - START))
    });
    drop(mirror);

    assert_same_records(source, &target);
    assert_configs(&target);
    consume_in_group(target.address(), COMMITTED..END);
}

/// A running MirrorMaker. Dropping it kills it, and prints the end of its log if the test failed.
struct Mirror {
    process: Running,
    home: TempDir,
}

impl Mirror {
    fn start(mut program: Command, source: &str, target: &Broker) -> Self {
        let (_, rest) = PAGE.split_once("```properties\n").expect("the page has properties");
        let (properties, _) = rest.split_once("```").expect("the block ends");
        assert!(properties.contains("= kafka1:9092\n") && properties.contains("= odradek1:9092\n"));
        let properties = properties
            .replace("kafka1:9092", source)
            .replace("odradek1:9092", target.address())
            .replace("replication.factor = 3", "replication.factor = 1");
        let home = broker::home();
        let file = home.path().join("mirror.properties");
        fs::write(&file, properties).expect("a writable home");
        let log = File::create(home.path().join("mirror.log")).expect("a writable home");
        program.arg(file).args(["--clusters", "new"]).stdin(Stdio::null());
        program.stdout(log.try_clone().expect("a second handle")).stderr(log);
        Self { process: Running::start(program), home }
    }

    fn wait_until(&mut self, what: &str, is_done: impl Fn() -> bool) {
        eventually(what, 2 * LIMIT, || {
            let status = self.process.0.try_wait().expect("a child of ours");
            assert_eq!(status, None, "MirrorMaker exited");
            is_done().then_some(())
        });
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        if thread::panicking() {
            let log = fs::read_to_string(self.home.path().join("mirror.log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            println!("--- MirrorMaker\n{}", lines[lines.len().saturating_sub(200)..].join("\n"));
        }
    }
}

/// Fills these offsets of every partition. A record's key names its place at the source.
fn produce(source: &str, offsets: Range<i64>) {
    let hour_ago = SystemTime::now() - Duration::from_hours(1);
    let base_ms = hour_ago.duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64;
    let record = |(partition, offset): (i32, i64)| Record {
        partition: Some(partition),
        key: Some(key((partition, offset)).into_bytes()),
        value: (offset % 10 != 0).then(|| format!("order {offset}").into_bytes()),
        timestamp_ms: Some(base_ms + offset),
        headers: vec![
            ("trace".to_owned(), Some(offset.to_be_bytes().to_vec())),
            ("null".to_owned(), None),
        ],
    };
    let expected = places(offsets);
    let records: Vec<Record> = expected.iter().copied().map(record).collect();
    let written = client::produce(source, &[("enable.idempotence", "true")], TOPIC, &records);
    assert_eq!(written, expected);
}

fn delete_first_records(source: &str) {
    let (admin, before) = (client::admin(source), partitions_at(Offset::Offset(START)));
    let deleted = client::block_on(admin.delete_records(&before, &client::options()));
    let deleted = deleted.expect("a response");
    for partition in deleted.elements() {
        assert_eq!(partition.error(), Ok(()));
    }
}

/// Joins the group, expects exactly the records with these source offsets, commits and leaves.
fn consume_in_group(address: &str, offsets: Range<i64>) {
    let settings = [("group.id", GROUP), ("auto.offset.reset", "earliest")];
    let member = client::consumer(address, &settings);
    member.subscribe(&[TOPIC]).expect("a subscription");
    let expected: Vec<String> = places(offsets).into_iter().map(key).collect();
    let mut messages = client::take(&member, expected.len());
    client::assert_drained(&member);
    messages.sort_by_key(Message::partition);
    let keys = messages.iter().map(|it| String::from_utf8_lossy(it.key().expect("a key")));
    assert_eq!(keys.collect::<Vec<_>>(), expected);
    member.commit_consumer_state(CommitMode::Sync).expect("committed");
}

fn assert_same_records(source: &str, target: &Broker) {
    let count = (END - START) as usize;
    for partition in 0..PARTITIONS {
        let [originals, copies] = [source, target.address()]
            .map(|address| client::consume(address, TOPIC, partition, Offset::Beginning, count));
        for (original, copy) in originals.iter().zip(&copies) {
            assert_eq!(copy.offset(), original.offset() - START);
            assert_eq!(copy.key(), original.key());
            assert_eq!(copy.payload(), original.payload());
            assert_eq!(copy.timestamp(), original.timestamp());
            assert_eq!(client::headers(copy), client::headers(original));
        }
    }
}

fn assert_configs(target: &Broker) {
    let (admin, topic) = (client::admin(target.address()), ResourceSpecifier::Topic(TOPIC));
    let described = client::block_on(admin.describe_configs([&topic], &client::options()));
    let resource = described.expect("a response").remove(0).expect("a topic");
    for (name, value) in CONFIGS {
        assert_eq!(resource.get(name).and_then(|it| it.value.as_deref()), Some(value), "{name}");
    }
}

/// Every partition with each of these offsets, in order.
fn places(offsets: Range<i64>) -> Vec<(i32, i64)> {
    (0..PARTITIONS).flat_map(|it| offsets.clone().map(move |offset| (it, offset))).collect()
}

fn key((partition, offset): (i32, i64)) -> String {
    format!("{partition}@{offset}")
}

fn partitions_at(offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        list.add_partition_offset(TOPIC, partition, offset).expect("a valid offset");
    }
    list
}

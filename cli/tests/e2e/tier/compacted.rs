//! The backup holds `_schemas` and the compacted topics that a setting names, and a restore brings them back.

use rdkafka::consumer::{CommitMode, Consumer as _};
use rdkafka::message::{Message as _, OwnedMessage};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::Offset;

use super::any_store::Store;
use super::restore::{ACLS, BACKUPS, assert_rejected, kinds, position, set_default, tier};
use super::{odradek, value_at, watermarks};
use crate::registry::support::Curl;
use crate::support::broker::Broker;
use crate::support::client::{self, LIMIT, Record, create_topic};
use crate::support::eventually;
use crate::support::needs::Need;

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

fn node_on(store: &Store) -> Broker {
    let few = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
    store.node(&[&ACLS[..], &few, &[BACKUPS]].concat())
}

/// Writes records with headers. Every tenth is a tombstone.
fn write(address: &str, topic: &str, partition: i32, count: i64) {
    let record = |nth: i64| Record {
        partition: Some(partition),
        key: Some(nth.to_string().into()),
        value: (nth % 10 != 9).then(|| value_at(nth)),
        timestamp_ms: Some(1_000_000 - nth),
        headers: vec![("a".to_owned(), Some(vec![nth as u8])), ("b".to_owned(), None)],
    };
    let settings = [("compression.type", "lz4"), ("batch.size", "100000")];
    client::produce(address, &settings, topic, &(0..count).map(record).collect::<Vec<_>>());
}

fn read(address: &str, (topic, partition, count): (&str, i32, usize)) -> Vec<String> {
    let text = |it: &OwnedMessage| {
        let value = it.payload().map(String::from_utf8_lossy);
        format!("{:?}", (it.key(), value, it.timestamp().to_millis(), client::headers(it)))
    };
    client::consume(address, topic, partition, Offset::Beginning, count).iter().map(text).collect()
}

/// Commits a record, aborts one, commits one at offset 4, and leaves one open.
fn transact(address: &str) -> BaseProducer {
    let config = client::config(address, &[("transactional.id", "t")]);
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(client::timeout()).expect("a coordinator");
    for key in ["first", "aborted", "second", "open"] {
        producer.begin_transaction().expect("a transaction");
        producer
            .send(BaseRecord::to("history").partition(0).key(key).payload(key))
            .expect("queued");
        producer.flush(client::timeout()).expect("sent");
        match key {
            "open" => {}
            "aborted" => producer.abort_transaction(client::timeout()).expect("aborted"),
            _ => producer.commit_transaction(client::timeout()).expect("committed"),
        }
    }
    producer
}

#[test]
fn the_committed_records_come_back_once_although_the_restore_is_interrupted() {
    let store = Store::start();
    let [old, new] = [(); 2].map(|()| node_on(&store));
    let (from, to) = (old.address(), new.address());
    create_topic(from, "history", 3, &[COMPACT, ("max.message.bytes", "5000")]);
    create_topic(from, "stamped", 1, &[COMPACT, ("message.timestamp.type", "LogAppendTime")]);
    let _producer = transact(from);
    write(from, "history", 2, 30);
    write(from, "stamped", 0, 3);
    let group = |address| client::consumer(address, &[("group.id", "g")]);
    group(from).commit(&position(Offset::Offset(4)), CommitMode::Sync).expect("committed");
    set_default(from, "odradek.tier.backup.topics=[history,stamped]");
    eventually("a cluster without a tiered topic writes a backup", LIMIT, || {
        tier(from, "status").1["backup_time_ms"].as_i64()
    });
    odradek(from, "tier backup").expect_success();

    odradek(to, "acl allow alice read topic:stamped").expect_success();
    assert_rejected(to, "tier restore --drill", "cannot restore the records of stamped-0");
    odradek(to, "acl allow ANONYMOUS all topic:stamped").expect_success();
    let (is_ok, report) = tier(to, "restore --drill");
    assert_eq!((is_ok, kinds(&report)), (true, vec!["never_uploaded"]), "{report}");
    assert_eq!(report["topics"][0]["offsets"], 32);
    for log @ (topic, partition, count) in
        [("history", 0, 2), ("history", 2, 30), ("stamped", 0, 3)]
    {
        assert_eq!(watermarks(to, topic, partition), (0, count as i64));
        assert!(read(to, log) == read(from, log), "{log:?}");
        let line = format!("kafka-configs --topic {topic} --describe");
        assert_eq!(odradek(to, &line).expect_success(), odradek(from, &line).expect_success());
    }
    let found = group(to).committed_offsets(position(Offset::Invalid), LIMIT).expect("offsets");
    assert_eq!(found.elements()[0].offset(), Offset::Offset(1));
}

#[test]
fn a_topic_that_cannot_be_saved_is_reported_and_keeps_its_earlier_records() {
    let store = Store::start();
    let [old, new] = [(); 2].map(|()| node_on(&store));
    let from = old.address();
    for topic in ["denied", "grown", "small", "unnamed"] {
        create_topic(from, topic, 1, &[COMPACT]);
        write(from, topic, 0, 2);
    }
    create_topic(from, "plain", 1, &[]);
    odradek(from, "acl allow alice read topic:denied").expect_success();
    odradek(from, "acl allow ANONYMOUS describe topic:denied").expect_success();
    set_default(from, "odradek.tier.backup.records.max.bytes=45000");
    set_default(from, "odradek.tier.backup.topics=[denied,grown,plain,small,typo]");
    let (is_ok, report) = tier(from, "backup");
    assert_eq!((is_ok, kinds(&report)), (false, vec!["unsaved_topic"; 3]), "{report}");
    write(from, "grown", 0, 2);
    for line in ["status", "tier status"] {
        eventually("the status names the topic", LIMIT, || {
            odradek(from, line).out.contains("topic grown are not saved").then_some(())
        });
    }
    let (is_ok, report) = tier(new.address(), "restore --drill");
    let found = [&["unsaved_topic"; 3][..], &["untiered_topic"]].concat();
    assert_eq!((is_ok, kinds(&report)), (true, found), "{report}");
    assert!(report.to_string().contains("topic grown comes back as it was"), "{report}");
    let ends = ["grown", "small", "unnamed"].map(|it| watermarks(new.address(), it, 0).1);
    assert_eq!(ends, [2, 2, 0]);
}

#[test]
fn a_drill_reads_a_deleted_topic_from_a_backup_that_newer_ones_have_replaced() {
    let store = Store::start();
    let [old, new] = [(); 2].map(|()| node_on(&store));
    let (from, to) = (old.address(), new.address());
    create_topic(from, "history", 1, &[COMPACT]);
    write(from, "history", 0, 2);
    set_default(from, "odradek.tier.backup.topics=history");
    let newest = || tier(from, "status").1["backup_time_ms"].as_i64();
    eventually("the cluster writes a backup", LIMIT, newest);
    odradek(from, "tier backup").expect_success();
    let line = format!("tier restore --from @{}", newest().expect("a backup"));
    odradek(from, "topic delete history").expect_success();
    for topic in ["a", "b", "c"] {
        create_topic(from, topic, 1, &[]);
        tier(from, "backup");
    }
    assert_rejected(to, &line, "needs --drill");
    assert_rejected(to, "tier restore --drill --from @1", "its oldest is");
    odradek(to, &format!("{line} --drill")).expect_success();
    assert_eq!(watermarks(to, "history", 0), (0, 2));
}

/// Registers a schema that no other subject has, and returns its id or the error's message.
fn register(node: &Broker, subject: &str) -> Result<i64, String> {
    let (_, body) = Curl::of(node).register(subject);
    body["id"].as_i64().ok_or_else(|| body["message"].to_string())
}

fn registry_on(store: &Store, more: &[&str]) -> Broker {
    store.node(&[&[BACKUPS, "odradek.registry.listener=127.0.0.1:0"], more].concat())
}

#[test]
fn the_backup_holds_the_schemas_without_a_setting() {
    if Need::Curl.is_missing() {
        return;
    }
    let store = Store::start();
    let [old, new] = [(); 2].map(|()| registry_on(&store, &[]));
    assert_eq!(register(&old, "orders"), Ok(1));
    odradek(old.address(), "tier backup").expect_success();
    let (is_ok, report) = tier(new.address(), "restore --drill");
    assert_eq!((is_ok, kinds(&report)), (true, vec![]), "{report}");
    assert_eq!(register(&new, "orders"), Ok(1));
    assert_eq!(register(&new, "refunds"), Ok(10_002));
}

#[test]
fn a_restore_without_the_schemas_fails_and_leaves_the_registry_read_only() {
    if Need::Curl.is_missing() {
        return;
    }
    let store = Store::start();
    let old = registry_on(&store, &["odradek.tier.backup.records.max.bytes=1"]);
    let new = registry_on(&store, &[]);
    assert_eq!(register(&old, "orders"), Ok(1));
    assert_eq!(kinds(&tier(old.address(), "backup").1), ["unsaved_topic"]);
    eventually("the status names the topic", LIMIT, || {
        odradek(old.address(), "status").out.contains("topic _schemas are not saved").then_some(())
    });
    let (is_ok, report) = tier(new.address(), "restore --drill");
    assert_eq!((is_ok, kinds(&report)), (false, vec!["lost_schemas"]), "{report}");
    let error = register(&new, "refunds").expect_err("no id is given out");
    assert!(error.contains("read-only mode"), "{error}");
    assert_eq!(Curl::of(&new).send("PUT", "/mode", r#"{"mode":"READWRITE"}"#).0, 200);
    assert_eq!(register(&new, "refunds"), Ok(10_001));
}

#[test]
fn adding_a_topic_to_the_backup_needs_alter_on_the_cluster() {
    let store = Store::start();
    let node = node_on(&store);
    let address = node.address();
    set_default(address, "odradek.tier.backup.topics=[a,b]");
    odradek(address, "acl allow ANONYMOUS all cluster").expect_success();
    odradek(address, "acl deny ANONYMOUS alter cluster").expect_success();
    let line = "kafka-configs --entity-type brokers --entity-default --alter --add-config";
    assert_rejected(address, &format!("{line} odradek.tier.backup.topics=[a,c]"), "needs ALTER");
    set_default(address, "odradek.tier.backup.topics=a");
}

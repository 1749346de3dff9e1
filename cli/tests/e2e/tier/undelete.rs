//! A deleted topic comes back from the store, while its cluster runs.

use std::thread;

use rdkafka::topic_partition_list::Offset;

use super::any_store::{Store, on_a_store};
use super::restore::{ACLS, assert_rejected, kinds, set_default, tier, write_transactions};
use super::{TIERED, assert_records, await_offload, borrowed, fill, odradek, value_at, watermarks};
use crate::support::broker::Broker;
use crate::support::bucket::Kind;
use crate::support::client::{self, ENDLESS, LIMIT, Record, create_topic};
use crate::support::cluster::Cluster;
use crate::support::eventually;

const SWEEPS: &str = "odradek.tier.sweep.interval.ms=200";

/// Creates, fills and deletes a topic. Returns where its uploads end.
fn deleted(broker: &Broker, topic: &str, records: i64) -> i64 {
    let address = broker.address();
    create_topic(address, topic, 2, &[&TIERED[..3], &[("retention.ms", "7654321")]].concat());
    fill(address, topic, 0..records);
    let end = await_offload(broker, topic);
    for line in ["tier backup", &format!("topic delete {topic}"), "tier backup"] {
        odradek(address, line).expect_success();
    }
    end
}

/// Waits for a line of `tier status` with `text`, and returns the id that it offers to purge.
fn listed_id(address: &str, text: &str) -> String {
    eventually(&format!("the status has {text:?}"), LIMIT, || {
        let status = odradek(address, "tier status").out;
        let line = status.lines().find(|it| it.contains(text))?;
        Some(line.split_once("tier purge ")?.1[..22].to_owned())
    })
}

#[test]
fn one_of_two_namesakes_comes_back_with_its_configs_and_for_no_new_reader() {
    // These two take no smaller parts. A test in `stores` copies a segment that has several.
    let bytes =
        if matches!(Kind::chosen(), Some(Kind::S3 | Kind::Gcs)) { 5 << 20 } else { 400_000 };
    let parts = format!("rsm.config.storage.s3.multipart.upload.part.size={bytes}");
    let (broker, store) = on_a_store(&[SWEEPS, &parts, ACLS[0], ACLS[1]]);
    let address = broker.address();
    let end = deleted(&broker, "history", 250);
    let id = listed_id(address, "odradek tier undelete history --id");
    assert!(broker.log().contains(&format!("`odradek tier undelete history --id {id}`")));
    deleted(&broker, "history", 150);
    create_topic(address, "history", 1, &[]);
    let line = &format!("undelete history --from-store --id {id}");
    let rejected = |more: &str, why| assert_rejected(address, &format!("tier {line}{more}"), why);
    assert_rejected(address, "tier undelete history", "choose with --id");
    assert_rejected(address, &format!("tier undelete other --id {id}"), "no deleted topic other");
    rejected("", "choose a free name");
    rejected(" --as a/b", "a/b");
    rejected(" --as __transaction_state", "internal");
    rejected(" --as back --replication-factor 2", "Start more brokers");
    odradek(address, "acl allow alice read topic:history").expect_success();
    rejected(" --as back", "needs READ");
    odradek(address, "acl allow ANONYMOUS read topic:history").expect_success();
    rejected(" --as back", "may let User:* read topic back");
    odradek(address, "acl allow ANONYMOUS all topic:back").expect_success();

    let (_, planned) = tier(address, &format!("{line} --as back --dry-run"));
    assert!(!odradek(address, "topic list").expect_success().contains("back"));
    let (is_ok, report) = tier(address, &format!("{line} --as back"));
    assert_eq!((is_ok, kinds(&report)), (true, vec!["never_uploaded", "unlimited_retention"]));
    assert_eq!(report["topics"], planned["topics"]);
    assert_eq!(report["counts"]["lost_records"], 250 - end);
    odradek(address, &format!("tier purge {id}")).expect_success();
    assert_eq!(store.count("history", &id), 0);
    assert_eq!([0, 1].map(|it| watermarks(address, "back", it)), [(0, end), (0, 0)]);
    let configs = odradek(address, "kafka-configs --topic back --describe").expect_success();
    assert!(
        [" retention.ms=-1", "local.retention.bytes=1"].iter().all(|it| configs.contains(it)),
        "{configs}"
    );
    fill(address, "back", end..end + 150);
    assert!(await_offload(&broker, "back") > end);
    assert_records(address, "back", 0..end + 150);
    odradek(address, "tier check").expect_success();
}

#[test]
fn an_interrupted_undelete_outlasts_the_grace_period_and_is_finished_by_a_repetition() {
    const RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
    let (mut broker, store) = on_a_store(&[SWEEPS]);
    let address = &broker.address().to_owned();
    let [end, _] = ["history", "other"].map(|it| deleted(&broker, it, 250));
    let [id, other] = ["history", "other"].map(|it| listed_id(address, &format!("topic {it}")));
    set_default(address, &format!("{RATE}=1"));
    let undelete = || odradek(address, "tier undelete history --as back").expect_failure();
    thread::scope(|scope| {
        scope.spawn(undelete);
        listed_id(address, "2 segments of topic back for an undelete");
        broker.kill();
    });
    broker.restart();
    set_default(address, "odradek.tier.delete.grace.ms=0");
    eventually("the other topic's segments go", LIMIT, || {
        (store.count("other", &other) == 0).then_some(())
    });
    assert_eq!(store.count("history", &id), 6);
    thread::scope(|scope| {
        let second = scope.spawn(undelete);
        listed_id(address, "4 segments of topic back for an undelete");
        create_topic(address, "back", 1, &[]);
        set_default(address, &format!("{RATE}={}", i64::MAX));
        assert!(second.join().expect("it fails").contains("another topic of that name"));
    });
    odradek(address, "topic delete back").expect_success();
    let (is_ok, report) = tier(address, "undelete history --as back");
    assert!(is_ok && report["counts"]["copied_segments"] == 0, "{report}");
    assert!(end < 250, "the last records were not uploaded");
    assert_records(address, "back", 0..250);
    odradek(address, "tier undelete history --as late").expect_failure();
}

#[test]
fn a_topic_comes_back_under_its_name_although_a_broker_has_missed_its_deletion() {
    let store = Store::start();
    let few = "transaction.state.log.num.partitions=1";
    let mut cluster = Cluster::start(&borrowed(&store.settings(&[few])));
    cluster.create_topic("transfers", 1, &TIERED);
    let address = &cluster.brokers[1].address().to_owned();
    write_transactions(address, "transfers");
    await_offload(&cluster.brokers[1], "transfers");
    tier(address, "backup");
    cluster.brokers[2].kill();
    odradek(address, "topic delete transfers").expect_success();
    let (is_ok, report) = tier(address, "undelete transfers --from-store");
    assert!(is_ok && kinds(&report).contains(&"aborted_transaction"), "{report}");
    assert_eq!(report["topics"][0]["replication_factor"], 3);
    cluster.brokers[2].restart();
    cluster.in_sync("transfers");
    client::produce(address, &ENDLESS, "transfers", &[Record::of("new").to(0)]);
    let consumer = client::consumer(address, &[("isolation.level", "read_committed")]);
    client::assign(&consumer, "transfers", 0, Offset::Beginning);
    let committed: Vec<_> = (0..20).map(value_at).chain([b"new".to_vec()]).collect();
    assert!(client::payloads(&client::take(&consumer, 21)) == committed);
}

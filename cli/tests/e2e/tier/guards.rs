//! What must not make remote records unreadable or wrong: changes of the metadata topic, a quota, and a
//! transaction index that was lost before its upload.

use std::fs;
use std::path::PathBuf;

use rdkafka::consumer::Consumer as _;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use tempfile::TempDir;

use super::any_store::on_a_store;
use super::replay::transact;
use super::{PROMPT, TIERED, assert_records, await_offload, fill, local_segments, metric, odradek};
use crate::support::broker::{Broker, home};
use crate::support::client::{self, LIMIT, create_topic};
use crate::support::eventually;

const METADATA: &str = "__remote_log_metadata";

/// A broker with a directory as its store, and that directory.
fn on_a_directory() -> (Broker, TempDir) {
    on_a_directory_with(&[])
}

pub(super) fn on_a_directory_with(settings: &[&str]) -> (Broker, TempDir) {
    let bucket = home();
    let url = format!("odradek.tier.url=file://{}", bucket.path().display());
    (Broker::own(&[&PROMPT[..], &[&*url], settings].concat()), bucket)
}

pub(super) fn folder_of_history(bucket: &TempDir) -> PathBuf {
    let entries = fs::read_dir(bucket.path()).expect("it is there").flatten();
    let mut paths = entries.filter(|it| it.file_name().to_string_lossy().starts_with("history-"));
    paths.next().expect("the topic's folder").path()
}

#[test]
fn clients_cannot_create_grow_or_delete_the_metadata_topic_by_accident() {
    let (broker, _store) = on_a_store(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let address = broker.address();
    let curious = client::consumer(address, &[("allow.auto.create.topics", "true")]);
    curious.fetch_metadata(Some(METADATA), LIMIT).expect("a response");
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..150);
    await_offload(&broker, "history");
    let described = odradek(address, &format!("topic describe {METADATA}")).expect_success();
    assert!(described.contains("retention.ms"), "it has its own configs: {described}");
    for (line, why) in [
        (format!("topic delete {METADATA}"), "cannot be deleted"),
        (format!("topic alter {METADATA} --partitions 9"), "must keep its"),
    ] {
        let said = odradek(address, &line).expect_failure();
        assert!(said.contains(&format!("{METADATA} {why}")), "{said}");
    }
    let delete_records = || {
        let (admin, mut ends) = (client::admin(address), TopicPartitionList::new());
        ends.add_partition_offset(METADATA, 0, Offset::End).expect("an offset");
        let deleted = client::block_on(admin.delete_records(&ends, &client::options()));
        let error = deleted.expect("a response").elements()[0].error().expect_err("it is rejected");
        error.rdkafka_error_code()
    };
    assert_eq!(delete_records(), Some(RDKafkaErrorCode::PolicyViolation));
    assert!(broker.log().contains("rejected DeleteRecords"));
    assert_records(address, "history", 0..150);
    odradek(address, &format!("acl allow ANONYMOUS describe topic:{METADATA}")).expect_success();
    eventually("the permission is checked first", LIMIT, || {
        (delete_records() == Some(RDKafkaErrorCode::TopicAuthorizationFailed)).then_some(())
    });
}

#[test]
fn uploads_go_on_when_a_low_quota_is_removed() {
    let (broker, _store) = on_a_store(&[]);
    let address = broker.address();
    let alter = "kafka-configs --entity-type brokers --entity-default --alter";
    let key = "remote.log.manager.copy.max.bytes.per.second";
    odradek(address, &format!("{alter} --add-config {key}=1")).expect_success();
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..450);
    assert!(local_segments(&broker.data(), "history").len() >= 4);
    odradek(address, &format!("{alter} --delete-config {key}")).expect_success();
    assert!(await_offload(&broker, "history") > 300);
}

#[test]
fn a_lost_transaction_index_is_rebuilt_before_the_upload() {
    let (mut broker, _store) = on_a_store(&[]);
    let address = broker.address().to_owned();
    create_topic(&address, "transfers", 1, &TIERED[1..]);
    let committed = transact(&address, "transfers");
    assert!(broker.stop().success());
    let files = fs::read_dir(broker.data().join("transfers-0")).expect("a partition").flatten();
    let indexes = files.filter(|file| file.path().extension().is_some_and(|it| it == "txnindex"));
    assert_eq!(indexes.map(|file| fs::remove_file(file.path()).expect("removed")).count(), 1);
    broker.restart();
    odradek(&address, "topic alter transfers --config remote.storage.enable=true").expect_success();
    assert!(await_offload(&broker, "transfers") > 272);
    let consumer = client::consumer(&address, &[("isolation.level", "read_committed")]);
    client::assign(&consumer, "transfers", 0, Offset::Beginning);
    assert!(client::payloads(&client::take(&consumer, committed.len())) == committed);
}

#[test]
fn nothing_is_uploaded_to_a_store_that_lacks_the_earlier_segments() {
    let (broker, bucket) = on_a_directory();
    create_topic(broker.address(), "history", 1, &TIERED);
    fill(broker.address(), "history", 0..250);
    let local_start = await_offload(&broker, "history");
    // A folder that is moved away looks like a missing mount.
    let (folder, away) = (folder_of_history(&bucket), home());
    fs::rename(&folder, away.path().join("moved")).expect("one file system");
    fill(broker.address(), "history", 250..400);
    eventually("the broker names the cause", LIMIT, || {
        broker.log().contains("lacks the latest remote segments").then_some(())
    });
    assert!(!folder.exists());
    let said = odradek(broker.address(), "tier check").expect_failure();
    assert!(said.contains("The store has none of them"), "{said}");
    assert_eq!(local_segments(&broker.data(), "history")[0], local_start);
    fs::rename(away.path().join("moved"), &folder).expect("one file system");
    assert!(await_offload(&broker, "history") > local_start);
    assert_records(broker.address(), "history", 0..400);
}

#[test]
fn nothing_is_deleted_from_a_store_that_lacks_the_segments_until_the_operator_allows_it() {
    let (broker, store) = on_a_store(&[]);
    let address = broker.address();
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..250);
    await_offload(&broker, "history");
    store.delete_folder("history-");
    odradek(address, "topic alter history --config retention.bytes=1").expect_success();
    let deleted = || metric(&broker, "odradek_tier_deleted_segments_total");
    eventually("the broker names the remedy", LIMIT, || {
        broker.log().contains("odradek.tier.store.check=false").then_some(())
    });
    assert_eq!(deleted(), 0);
    let alter = "kafka-configs --entity-type brokers --entity-default --alter --add-config";
    odradek(address, &format!("{alter} odradek.tier.store.check=false")).expect_success();
    eventually("the segments are deleted", LIMIT, || (deleted() == 2).then_some(()));
}

#[test]
fn a_gap_in_what_was_never_uploaded_is_accepted_as_without_tiering() {
    let (mut broker, _store) = on_a_store(&[]);
    create_topic(broker.address(), "history", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(broker.address(), "history", 0..150);
    eventually("the first segment is uploaded", LIMIT, || {
        (metric(&broker, "odradek_tier_uploaded_segments_total") == 1).then_some(())
    });
    let line = "topic alter history --config remote.log.copy.disable=true";
    odradek(broker.address(), line).expect_success();
    fill(broker.address(), "history", 150..450);
    assert!(broker.stop().success());
    let bases = local_segments(&broker.data(), "history");
    let files = fs::read_dir(broker.data().join("history-0")).expect("a partition").flatten();
    let name = format!("{:020}.", bases[2]);
    for file in files.filter(|it| it.file_name().to_string_lossy().starts_with(&name)) {
        fs::remove_file(file.path()).expect("it is there");
    }
    broker.restart();
    let consumer = client::consumer(broker.address(), &[]);
    client::assign(&consumer, "history", 0, Offset::Offset(bases[2] - 1));
    let offsets: Vec<_> = client::take(&consumer, 2).iter().map(Message::offset).collect();
    assert_eq!(offsets, [bases[2] - 1, bases[3]]);
}

#[test]
fn the_only_replica_repairs_a_damaged_segment_from_the_store_and_discards_nothing_before() {
    let (mut broker, bucket) = on_a_directory();
    create_topic(broker.address(), "history", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(broker.address(), "history", 0..150);
    eventually("the first segment is uploaded", LIMIT, || {
        (metric(&broker, "odradek_tier_uploaded_segments_total") == 1).then_some(())
    });
    assert!(broker.stop().success());
    let path = broker.data().join(format!("history-0/{:020}.log", 0));
    let intact = fs::read(&path).expect("it is still on the disk");
    let mut damaged = intact.clone();
    damaged[300_000] ^= 1;
    fs::write(&path, damaged).expect("writable");
    let away = home();
    fs::rename(bucket.path(), away.path().join("moved")).expect("one file system");
    broker.restart();
    odradek(broker.address(), "scrub history").expect_failure();
    let run = odradek(broker.address(), "scrub history --partition 0 --discard-damaged");
    let said = format!("{}{}", run.out, run.err);
    assert!(!run.status.success() && said.contains("none are discarded"), "{said}");
    assert!(!said.contains("were damaged") && !said.contains("--discard-damaged"), "{said}");
    fs::rename(away.path().join("moved"), bucket.path()).expect("one file system");
    assert_records(broker.address(), "history", 0..150);
    assert!(fs::read(&path).expect("it is there") == intact);
    eventually("the repair is logged", LIMIT, || {
        broker.log().contains("repaired damaged records from the object store").then_some(())
    });
}

#[test]
fn a_check_reads_every_segment_of_the_metadata_topic() {
    let (broker, _store) = on_a_store(&[]);
    let address = broker.address();
    create_topic(address, METADATA, 1, &[("retention.ms", "-1"), ("segment.ms", "1")]);
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..350);
    await_offload(&broker, "history");
    assert!(local_segments(&broker.data(), METADATA).len() > 2);
    assert!(odradek(address, "tier check").expect_success().contains("Compared 3 remote segments"));
}

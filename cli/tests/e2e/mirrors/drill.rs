//! The drill of the manual's page about a second site, and the switches that follow it.

use std::fs;

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};

use super::{LIMIT, NO_CONSOLE, at, await_committed, await_json, committed, fails, has, succeeds};
use crate::support::broker::Broker;
use crate::support::client::{config, create_topic, timeout};
use crate::support::eventually;

/// A producer whose transaction has written `value` to the first partition of `orders`, and is open.
fn in_transaction(broker: &Broker, id: &str, value: &str) -> BaseProducer {
    let settings = [("transactional.id", id), ("log_level", "0")];
    let producer: BaseProducer = config(broker.address(), &settings).create().expect("a producer");
    producer.init_transactions(timeout()).expect("a coordinator");
    producer.begin_transaction().expect("a transaction");
    producer.send(BaseRecord::<(), str>::to("orders").partition(0).payload(value)).expect("queued");
    producer.flush(LIMIT).expect("sent");
    producer
}

fn write(broker: &Broker, lines: &str) {
    at(broker, "produce orders -p 0", lines).expect_success();
}

fn assert_read_only(broker: &Broker) {
    let rejection = at(broker, "produce orders -p 0", "rejected\n").expect_failure();
    assert!(rejection.contains("POLICY_VIOLATION") && rejection.contains("east"), "{rejection}");
}

/// The batches of the first partition of `orders`, from the files of a stopped broker.
fn batches(broker: &Broker) -> Vec<Vec<u8>> {
    let files = fs::read_dir(broker.data().join("orders-0")).expect("a partition");
    let mut segments: Vec<_> = files.map(|it| it.expect("an entry").path()).collect();
    segments.retain(|it| it.extension().is_some_and(|kind| kind == "log"));
    segments.sort();
    let mut batches = Vec::new();
    for segment in segments {
        let bytes = fs::read(segment).expect("a segment");
        let mut rest = &bytes[..];
        while let Some(length) = rest.get(8..12).filter(|it| **it != [0; 4]) {
            let length = u32::from_be_bytes(length.try_into().expect("four bytes"));
            let (batch, later) = rest.split_at(12 + length as usize);
            batches.push(batch.to_vec());
            rest = later;
        }
    }
    batches
}

/// Two sites. The second has copied the transactions, a group and a later topic of the first.
fn mirrored() -> (Broker, Broker) {
    let (east, west) = (Broker::own(&[NO_CONSOLE]), Broker::own(&[NO_CONSOLE]));
    create_topic(east.address(), "orders", 2, &[("retention.ms", "86400000")]);
    write(&east, "a\nb\n");
    in_transaction(&east, "shop", "c").commit_transaction(timeout()).expect("committed");
    in_transaction(&east, "shop", "aborted").abort_transaction(timeout()).expect("aborted");
    succeeds(&east, "consume orders --group billing --from-beginning -n 2", &["a\nb\n"]);
    let create =
        format!("mirror create east --from {} --set refresh.interval.ms=200", east.address());
    succeeds(&west, &create, &["1 topic with 2 partitions", &east.cluster_id()]);
    await_committed(&west, "orders", "a\nb\nc\n");
    succeeds(&west, "topic describe orders", &["retention.ms=86400000"]);
    await_json(&west, "group describe billing", "/0/partitions/0/offset", 2);
    at(&east, "produce later", "new\n").expect_success();
    await_committed(&west, "later", "new\n");
    assert_read_only(&west);
    (east, west)
}

#[test]
fn a_second_site_takes_over_and_leads_back() {
    let (mut east, mut west) = mirrored();
    // The site fails with one copied transaction open, and four offsets that are not copied.
    let open = in_transaction(&east, "shop", "open");
    await_json(&west, "topic describe orders", "/0/partitions/0/end", 7);
    succeeds(&west, "mirror pause east", &["2 topics"]);
    await_json(&west, "mirror describe east", "/0/topics/1/state", "PAUSED");
    open.commit_transaction(timeout()).expect("committed");
    write(&east, "tail 1\ntail 2\n");
    await_committed(&east, "orders", "a\nb\nc\nopen\ntail 1\ntail 2\n");
    let _unfinished = in_transaction(&east, "shop", "tail 3");
    east.kill();
    succeeds(
        &west,
        "mirror stop east",
        &["unknown", "Open transactions in 1 partition", "Nothing was changed"],
    );
    assert_read_only(&west);
    for _repeated in 0..2 {
        succeeds(&west, "mirror stop east --execute", &["were aborted", "write to 2 topics"]);
    }
    write(&west, "d\n");
    succeeds(
        &west,
        "consume orders --group billing --isolation-level read_committed -n 2",
        &["c\nd\n"],
    );

    east.restart();
    fails(&west, &format!("mirror failback east --from {}", east.address()), &["has taken over"]);
    let failback = format!("mirror failback east --from {}", west.address());
    succeeds(
        &east,
        &failback,
        &[
            "7 to 10",
            "Would be set aside: 4 records",
            "would be aborted: shop",
            "Nothing was changed",
        ],
    );
    fails(&east, &failback.replace(" east ", " eats "), &["run odradek mirror failback east"]);
    let done = ["Set aside: 4 records", "Aborted the open transaction of shop", "now copies"];
    succeeds(&east, &format!("{failback} --execute"), &done);
    succeeds(&east, &format!("{failback} --execute"), &["Set aside: 0 records", "now copies"]);
    await_committed(&east, "orders", "a\nb\nc\nd\n");
    assert_read_only(&east);

    succeeds(&east, "mirror switch east", &["2 topics", "Nothing was changed"]);
    write(&west, "e\n");
    for _repeated in 0..2 {
        succeeds(&east, "mirror switch east --execute", &["Switched"]);
    }
    assert_read_only(&west);
    fails(&east, "mirror start east --execute", &["neither cluster would accept writes"]);
    write(&east, "f\n");
    succeeds(
        &east,
        "consume orders --group billing --isolation-level read_committed -n 2",
        &["e\nf\n"],
    );
    await_committed(&west, "orders", "a\nb\nc\nd\ne\nf\n");
    assert!(east.stop().success() && west.stop().success());
    // The first two records may share a batch.
    assert!(batches(&east).len() >= 10);
    assert_eq!(batches(&east), batches(&west));
}

#[test]
fn a_switch_can_be_undone_or_finished_and_a_drill_is_set_aside() {
    let (east, west) = mirrored();
    let misnamed = format!("mirror failback typo --from {} --execute", west.address());
    fails(&east, &misnamed, &["its mirror east is not stopped"]);
    let needless = format!("mirror failback east --from {} --execute", east.address());
    fails(&west, &needless, &["nothing to fail back"]);
    // A drill in which only the copy gets test records.
    succeeds(&west, "mirror stop east --execute", &["write to 2 topics"]);
    write(&west, "test\n");
    let read_on = "consume orders --group billing --isolation-level read_committed -n 1";
    succeeds(&west, read_on, &["c\n"]);
    succeeds(&west, "mirror start east", &["The source lacks 1 record"]);
    fails(&west, "mirror start east --execute", &["orders has failed"]);
    succeeds(&west, "mirror recover east --execute", &["6 to 6", "Set aside: 1 record"]);
    let offsets = at(&west, "group describe billing --json", "").expect_success();
    let offsets: serde_json::Value = serde_json::from_str(&offsets).expect("JSON");
    assert_eq!(
        offsets[0]["partitions"][0]["offset"], 2,
        "the command waits for the source's offsets"
    );
    assert_eq!(committed(&west, "orders").expect_success(), "a\nb\nc\n");
    // The mirror also overwrites an offset that a consumer commits in the copy while the mirror runs.
    succeeds(&west, read_on, &["c\n"]);
    await_json(&west, "group describe billing", "/0/partitions/0/offset", 2);

    let open = in_transaction(&east, "shop", "d");
    let hindered = "mirror switch east --execute --timeout 3 --abort-transactions-after 1h";
    // On a busy machine, the three seconds can end at an earlier step. A repetition goes on from there.
    eventually("the switch waits for the transaction", LIMIT, || {
        let output = fails(&west, hindered, &["not finished after 3 s"]);
        let waits = output.contains("open transactions: shop");
        waits.then(|| has(hindered, output, &["switch east -b ", "--undo"]))
    });
    succeeds(&west, "mirror switch east --undo --execute", &["accepts writes again"]);
    open.commit_transaction(timeout()).expect("the switch has left it alone");
    let _abandoned = in_transaction(&east, "shop", "never committed");
    let forced = "mirror switch east --execute --abort-transactions-after 0";
    succeeds(&west, forced, &["Aborted the open transaction of shop", "Switched"]);
    await_json(&west, "mirror describe east", "/0/settings/refresh.interval.ms", "200");

    let mut expected = String::from("a\nb\nc\nd\n");
    let rounds = if std::env::var_os("ODRADEK_SLOW").is_some() { 100 } else { 2 };
    for round in 0..rounds {
        let (primary, copy) = if round % 2 == 0 { (&west, &east) } else { (&east, &west) };
        let line = format!("{round}\n");
        write(primary, &line);
        expected += &line;
        succeeds(copy, "mirror switch east --execute", &["Switched"]);
        assert_eq!(committed(copy, "orders").expect_success(), expected);
    }
    succeeds(
        &east,
        "mirror switch east --one-way --execute",
        &["no record that this cluster lacks"],
    );
    write(&west, "late\n");
    fails(&east, "mirror switch east --one-way --execute", &["the source has 1 record"]);
    succeeds(&east, "mirror delete east", &["records stay"]);
    write(&east, "own\n");
}

#[test]
fn a_switch_deletes_no_record_that_only_the_source_has() {
    let (east, west) = mirrored();
    let delete_first = |broker: &Broker| {
        let file =
            r#"{"partitions": [{"topic": "orders", "partition": 0, "offset": 1}], "version": 1}"#;
        at(broker, "kafka-delete-records --offset-json-file /dev/stdin", file).expect_success();
    };
    succeeds(&west, "mirror stop east --execute", &["Stopped"]);
    delete_first(&west);
    let failback = format!("mirror failback east --from {} --execute", west.address());
    fails(&east, &failback, &["0 to 0", "would delete records of orders-0"]);
    succeeds(&west, "mirror start east --execute", &["Started"]);
    for switch in ["mirror switch east", "mirror switch east --execute"] {
        fails(&west, switch, &["0 to 0", "would delete records of orders-0"]);
    }
    succeeds(&east, "topic alter orders --config retention.bytes=1000000", &[]);
    fails(&west, "mirror switch east --execute", &["add --delete-old-records"]);
    succeeds(&west, "mirror switch east --delete-old-records", &["0 to 0", "Nothing was changed"]);
    assert_eq!(committed(&east, "orders").expect_success(), "a\nb\nc\n");
    delete_first(&east);
    succeeds(&west, "mirror switch east --execute", &["Switched"]);
}

//! Records move to the bucket, clients read them from there, and retention removes them.

use std::process::Command;

use rdkafka::consumer::Consumer as _;
use rdkafka::error::KafkaResult;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::any_store::on_a_store;
use super::{
    TIERED, assert_records, await_offload, borrowed, fill, objects, odradek, settings, time_at,
    value_at, watermarks,
};
use crate::support::broker::Broker;
use crate::support::bucket::Bucket;
use crate::support::client::{self, LIMIT, create_topic};
use crate::support::needs::Need;
use crate::support::{eventually, process};

/// After a retry, librdkafka reports success, and has the first attempt's error in the partition.
pub(super) fn offset_at(addresses: &str, topic: &str, time: i64) -> KafkaResult<Offset> {
    let mut times = TopicPartitionList::new();
    times.add_partition_offset(topic, 0, Offset::Offset(time)).expect("a time");
    let found = client::consumer(addresses, &[]).offsets_for_times(times, LIMIT);
    let found = found.expect("a response");
    let partition = &found.elements()[0];
    partition.error().map(|()| partition.offset())
}

#[test]
fn records_move_to_the_bucket_and_are_read_by_offset_and_by_time() {
    if !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    let mut broker = Broker::own(&borrowed(&settings(&bucket, &[])));
    let address = broker.address().to_owned();
    create_topic(&address, "history", 1, &TIERED);
    fill(&address, "history", 0..500);
    let local_start = await_offload(&broker, "history");
    let segments = objects(&bucket, "history", ".log").len();
    assert!(segments >= 4, "{segments} segments");
    assert_eq!(objects(&bucket, "history", "").len(), 3 * segments);
    for restart in [Broker::kill, |broker: &mut Broker| assert!(broker.stop().success())] {
        restart(&mut broker);
        broker.restart();
        assert_eq!(watermarks(&address, "history", 0), (0, 500));
        assert_records(&address, "history", 0..500);
    }
    for offset in [0, 137, local_start - 1, local_start, 499] {
        assert_records(&address, "history", offset..offset + 1);
        assert_eq!(offset_at(&address, "history", time_at(offset) - 1), Ok(Offset::Offset(offset)));
    }
    assert_eq!(offset_at(&address, "history", time_at(500)), Ok(Offset::End));
    let offsets = |time: &str| {
        let line = format!("kafka-get-offsets --topic history --time {time}");
        odradek(&address, &line).expect_success()
    };
    assert_eq!(offsets("earliest-local"), format!("history:0:{local_start}\n"));
    assert_eq!(offsets("latest-tiered"), format!("history:0:{}\n", local_start - 1));
    if !Need::Kcat.is_missing() {
        let mut kcat = Command::new("kcat");
        kcat.args(["-C", "-b", &address, "-t", "history", "-e", "-q", "-f", "%o\n", "-o"]);
        kcat.arg(format!("s@{}", time_at(3)));
        let read = process::run(kcat, b"", LIMIT).expect_success();
        assert_eq!(read, (3..500).map(|offset| format!("{offset}\n")).collect::<String>());
    }
    // Retention counts remote bytes, and deletes the oldest objects.
    odradek(&address, "topic alter history --config retention.bytes=2200000").expect_success();
    eventually("retention deletes objects", LIMIT, || {
        (objects(&bucket, "history", "").len() <= 3 * (segments - 2)).then_some(())
    });
    let (log_start, _) = watermarks(&address, "history", 0);
    assert!((1..=280).contains(&log_start), "the log starts at {log_start}");
    assert_records(&address, "history", log_start..500);
    odradek(&address, "topic delete history").expect_success();
    eventually("the topic's objects are deleted", LIMIT, || {
        objects(&bucket, "history", "").is_empty().then_some(())
    });
}

#[test]
fn a_large_segment_is_uploaded_in_parts_and_may_be_compressed() {
    if !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    for (topic, compression) in [("plain", false), ("compressed", true)] {
        let compress = format!("rsm.config.compression.enabled={compression}");
        let broker = Broker::own(&borrowed(&settings(&bucket, &[&compress])));
        let configs = [TIERED[0], ("segment.bytes", "10000000"), TIERED[2], TIERED[3]];
        create_topic(broker.address(), topic, 1, &configs);
        fill(broker.address(), topic, 0..1100);
        await_offload(&broker, topic);
        let stored = bucket.get(&objects(&bucket, topic, ".log")[0]).len();
        assert_eq!(stored > 9_000_000, !compression, "{stored} bytes");
        assert_records(broker.address(), topic, 0..1100);
        assert_records(broker.address(), topic, 900..901);
    }
}

/// Writes three transactions, of which the second is aborted. Returns the values of the other two.
pub(super) fn transact(address: &str, topic: &str) -> Vec<Vec<u8>> {
    let config = client::config(address, &[("transactional.id", "t"), ("batch.size", "100000")]);
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(client::timeout()).expect("a coordinator");
    // The aborted transaction spans three segments, and only the last one lists it.
    for (numbers, commits) in [(0..20, true), (20..270, false), (270..500, true)] {
        producer.begin_transaction().expect("a transaction");
        for value in numbers.map(value_at) {
            producer.send(BaseRecord::<(), _>::to(topic).payload(&value)).expect("queued");
        }
        producer.flush(client::timeout()).expect("sent");
        match commits {
            true => producer.commit_transaction(client::timeout()).expect("committed"),
            false => producer.abort_transaction(client::timeout()).expect("aborted"),
        }
    }
    (0..20).chain(270..500).map(value_at).collect()
}

#[test]
fn aborted_records_stay_hidden_from_consumers_and_queues() {
    let (broker, _store) = on_a_store(&[]);
    let address = broker.address();
    create_topic(address, "transfers", 1, &TIERED);
    let committed = transact(address, "transfers");
    assert!(await_offload(&broker, "transfers") > 272);
    let consumer = client::consumer(address, &[("isolation.level", "read_committed")]);
    client::assign(&consumer, "transfers", 0, Offset::Beginning);
    assert!(client::payloads(&client::take(&consumer, committed.len())) == committed);
    let configs = "share.auto.offset.reset=earliest,share.isolation.level=read_committed";
    let group = "kafka-configs --entity-type groups --entity-name workers --alter --add-config";
    odradek(address, &format!("{group} {configs}")).expect_success();
    let line =
        format!("consume transfers --share-group workers --max-messages {}", committed.len());
    let read = odradek(address, &line).expect_success();
    assert!(read.lines().map(str::as_bytes).eq(committed.iter().map(Vec::as_slice)));
}

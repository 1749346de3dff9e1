//! Transactions are atomic, and each transactional id has only one producer.

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::support::broker::Broker;
use crate::support::client::{
    LIMIT, assert_drained, assign, config, consumer, create_topic, payloads, take, timeout,
};
use crate::support::{eventually, unique};

fn producer(address: &str, id: &str) -> BaseProducer {
    producer_with(address, id, &[])
}

fn producer_with(address: &str, id: &str, settings: &[(&str, &str)]) -> BaseProducer {
    let settings = [&[("transactional.id", id), ("log_level", "0")], settings].concat();
    let producer: BaseProducer = config(address, &settings).create().expect("a producer");
    producer.init_transactions(timeout()).expect("a coordinator");
    producer
}

fn send(producer: &BaseProducer, topic: &str, partition: i32, value: &str) {
    let record = BaseRecord::<(), str>::to(topic).partition(partition).payload(value);
    producer.send(record).expect("queued");
}

fn committed_reader(address: &str, topic: &str, partition: i32) -> BaseConsumer {
    let consumer = consumer(address, &[("isolation.level", "read_committed")]);
    assign(&consumer, topic, partition, Offset::Beginning);
    consumer
}

#[test]
fn a_transaction_is_seen_whole_or_not_at_all() {
    const PARTITIONS: i32 = 5;
    let broker = Broker::start();
    let topic = unique("transactions");
    create_topic(broker.address(), &topic, PARTITIONS, &[]);
    let producer = producer(broker.address(), &topic);
    for round in 0..20 {
        producer.begin_transaction().expect("a transaction");
        for partition in 0..PARTITIONS {
            send(&producer, &topic, partition, &format!("{round} a"));
            send(&producer, &topic, partition, &format!("{round} b"));
        }
        // Flush first, because an abort would drop unsent records.
        producer.flush(LIMIT).expect("sent");
        match round % 3 == 1 {
            true => producer.abort_transaction(timeout()).expect("aborted"),
            false => producer.commit_transaction(timeout()).expect("committed"),
        }
    }
    let committed = (0..20).filter(|round| round % 3 != 1);
    let expected: Vec<_> =
        committed.flat_map(|round| [format!("{round} a"), format!("{round} b")]).collect();
    for partition in 0..PARTITIONS {
        let reader = committed_reader(broker.address(), &topic, partition);
        let read = take(&reader, expected.len());
        let expected: Vec<_> = expected.iter().map(String::as_bytes).collect();
        assert_eq!(payloads(&read), expected, "partition {partition}");
        assert_drained(&reader);
    }
}

#[test]
fn a_newer_producer_takes_the_id_over() {
    let broker = Broker::start();
    let topic = unique("fenced");
    create_topic(broker.address(), &topic, 1, &[]);
    let old = producer(broker.address(), &topic);
    old.begin_transaction().expect("a transaction");
    send(&old, &topic, 0, "of the old one");
    old.flush(LIMIT).expect("sent");
    let new = producer(broker.address(), &topic);
    new.begin_transaction().expect("a transaction");
    send(&new, &topic, 0, "of the new one");
    new.commit_transaction(timeout()).expect("committed");
    let fenced = old.commit_transaction(timeout());
    let Err(KafkaError::Transaction(error)) = fenced else { panic!("{fenced:?}") };
    assert!(error.is_fatal(), "{error}");
    assert_eq!(error.code(), RDKafkaErrorCode::Fenced);
    let reader = committed_reader(broker.address(), &topic, 0);
    assert_eq!(payloads(&take(&reader, 1)), [b"of the new one"]);
    assert_drained(&reader);
}

#[test]
fn offsets_take_effect_with_their_transaction() {
    let broker = Broker::start();
    let topic = unique("offsets");
    create_topic(broker.address(), &topic, 1, &[]);
    let producer = producer(broker.address(), &topic);
    let member = consumer(broker.address(), &[("group.id", &topic)]);
    let group = member.group_metadata().expect("a group");
    let committed_offset = || {
        let mut requested = TopicPartitionList::new();
        requested.add_partition(&topic, 0);
        member.committed_offsets(requested, timeout()).expect("a response").elements()[0].offset()
    };
    for (offset, commit, expected) in [
        (7, false, Offset::Invalid),
        (8, true, Offset::Offset(8)),
        (9, false, Offset::Offset(8)),
        (10, true, Offset::Offset(10)),
    ] {
        producer.begin_transaction().expect("a transaction");
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(&topic, 0, Offset::Offset(offset)).expect("an offset");
        producer.send_offsets_to_transaction(&offsets, &group, timeout()).expect("kept");
        match commit {
            true => producer.commit_transaction(timeout()).expect("committed"),
            false => producer.abort_transaction(timeout()).expect("aborted"),
        }
        assert_eq!(committed_offset(), expected, "after {offset}");
    }
}

#[test]
fn a_transaction_that_is_never_ended_is_aborted_by_its_timeout() {
    let broker = Broker::start();
    let topic = unique("abandoned");
    create_topic(broker.address(), &topic, 1, &[]);
    let settings = [("transaction.timeout.ms", "3000")];
    let abandoned = producer_with(broker.address(), &topic, &settings);
    abandoned.begin_transaction().expect("a transaction");
    send(&abandoned, &topic, 0, "never committed");
    abandoned.flush(LIMIT).expect("sent");
    let other = producer(broker.address(), &unique("other"));
    other.begin_transaction().expect("a transaction");
    send(&other, &topic, 0, "committed");
    other.commit_transaction(timeout()).expect("committed");
    // The committed record comes after the open transaction in the log, so it becomes visible only after the
    // abort.
    let reader = committed_reader(broker.address(), &topic, 0);
    assert_eq!(payloads(&take(&reader, 1)), [b"committed"]);
    assert!(abandoned.commit_transaction(timeout()).is_err(), "it was aborted");
}

#[test]
pub(crate) fn open_and_decided_transactions_outlive_a_killed_broker() {
    let mut broker = Broker::own(&[]);
    create_topic(broker.address(), "t", 3, &[]);
    let producer = producer(broker.address(), "survivor");
    for round in 0..6 {
        producer.begin_transaction().expect("a transaction");
        (0..3).for_each(|partition| send(&producer, "t", partition, &round.to_string()));
        producer.flush(LIMIT).expect("sent");
        if round % 2 == 0 {
            // Restart the broker while the transaction is open.
            broker.kill();
            broker.restart();
        }
        let committed = eventually("the transaction is committed", LIMIT, || {
            match producer.commit_transaction(timeout()) {
                Ok(()) => Some(true),
                Err(KafkaError::Transaction(error)) if error.is_retriable() => None,
                Err(error) => panic!("round {round}: {error}"),
            }
        });
        assert!(committed);
        if round % 2 == 1 {
            // Restart after the commit, when the markers may not be written yet.
            broker.kill();
            broker.restart();
        }
    }
    for partition in 0..3 {
        let reader = committed_reader(broker.address(), "t", partition);
        let expected: Vec<_> = (0..6).map(|round| round.to_string().into_bytes()).collect();
        assert_eq!(payloads(&take(&reader, 6)), expected);
        assert_drained(&reader);
    }
    let watermarks = consumer(broker.address(), &[]).fetch_watermarks("t", 0, LIMIT);
    assert!(watermarks.expect("a response").1 >= 12, "records and markers");
}

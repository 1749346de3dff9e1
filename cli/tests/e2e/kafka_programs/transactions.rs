//! Transactions of the Java client, which bumps its epoch with each one, and `kafka-transactions`.

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::Offset;

use super::Programs;
use crate::support::client::{
    self, LIMIT, Record, assert_drained, assign, config, consumer, create_topic, produce, take,
};
use crate::support::needs::is_left_to_slow_run;
use crate::support::{eventually, unique};

const TOOL: &str = "org.apache.kafka.tools.TransactionsCommand";

/// Its short form is `exactly_once::kafka_streams_counts_right_though_it_and_the_broker_are_killed`.
#[test]
fn a_topic_is_copied_exactly_once() {
    if is_left_to_slow_run() {
        return;
    }
    const EACH: usize = 300;
    let Some(programs) = Programs::start() else { return };
    let from = unique("java-copied");
    create_topic(programs.address(), &from, 2, &[]);
    let record = |n: usize| Record::of(n.to_string()).to(i32::from(n % 2 == 1));
    let records: Vec<_> = (0..2 * EACH).map(record).collect();
    produce(programs.address(), &[], &from, &records);
    for protocol in ["classic", "consumer"] {
        let (to, count) = (unique(protocol), (2 * EACH).to_string());
        create_topic(programs.address(), &to, 2, &[]);
        let arguments = [programs.address(), &from, &to, protocol, &count];
        programs.java.run_source("Copier.java", programs.home(), &arguments);
        for partition in 0..2 {
            let reader = consumer(programs.address(), &[("isolation.level", "read_committed")]);
            assign(&reader, &to, partition, Offset::Beginning);
            let expected = (0..EACH).map(|n| (2 * n + partition as usize).to_string().into_bytes());
            let read = take(&reader, EACH);
            assert_eq!(client::payloads(&read), expected.collect::<Vec<_>>(), "{protocol}");
            assert_drained(&reader);
        }
    }
}

/// Opens a transaction with one record in partition 0 of a new topic.
fn open(address: &str, topic: &str) -> BaseProducer {
    create_topic(address, topic, 1, &[]);
    let settings = [("transactional.id", topic), ("log_level", "0")];
    let producer: BaseProducer = config(address, &settings).create().expect("a producer");
    producer.init_transactions(client::timeout()).expect("a coordinator");
    producer.begin_transaction().expect("a transaction");
    producer.send(BaseRecord::<(), str>::to(topic).payload("undone")).expect("queued");
    producer.flush(LIMIT).expect("sent");
    producer
}

#[test]
fn an_open_one_is_found_and_aborted() {
    let Some(programs) = Programs::start() else { return };
    let (address, topic) = (programs.address(), unique("java-open"));
    let _producer = open(address, &topic);
    let listed = programs.run(TOOL, &["list"]);
    let line = listed.lines().find(|line| line.contains(&topic)).expect("it is listed");
    assert!(line.contains("Ongoing"), "{listed}");
    let described = programs.run(TOOL, &["describe", "--transactional-id", &topic]);
    assert!(
        described.contains("Ongoing") && described.contains(&format!("{topic}-0")),
        "{described}"
    );
    let hanging = programs.run(TOOL, &["find-hanging", "--topic", &topic]);
    assert!(!hanging.contains(&format!("{topic}\t")), "its coordinator knows it: {hanging}");
    let place = ["--topic", &topic, "--partition", "0", "--start-offset", "0"];
    programs.run(TOOL, &[&["abort"], &place[..]].concat());
    produce(address, &[], &topic, &[Record::of("later").to(0)]);
    let reader = consumer(address, &[("isolation.level", "read_committed")]);
    assign(&reader, &topic, 0, Offset::Beginning);
    assert_eq!(client::payloads(&take(&reader, 1)), [b"later"]);
}

#[test]
fn a_transactional_id_is_terminated() {
    let Some(programs) = Programs::start() else { return };
    let topic = unique("java-terminated");
    let producer = open(programs.address(), &topic);
    programs.run(TOOL, &["forceTerminateTransaction", "--transactionalId", &topic]);
    eventually("it is aborted", LIMIT, || {
        let described = programs.run(TOOL, &["describe", "--transactional-id", &topic]);
        (!described.contains("Ongoing") && !described.contains("Prepare")).then_some(())
    });
    producer.commit_transaction(client::timeout()).expect_err("it is fenced");
}

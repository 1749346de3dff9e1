//! Transactions whose partitions, offsets and coordinators are on several brokers, of which one is killed.

use std::thread;
use std::time::Duration;

use lean::SortedSet;
use rdkafka::consumer::Consumer;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::Offset;

use super::read_committed;
use crate::replicas::{create, in_sync, join};
use crate::support::broker::{Broker, home};
use crate::support::client::{self, LIMIT, Record, produce};
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::needs::is_left_to_slow_run;
use crate::support::raw::{self, Bytes};

/// Partitions per topic, so that each of the three brokers leads one.
const PARTITIONS: i32 = 3;
/// Several transactional ids, so that each broker coordinates some.
const IDS: [&str; 4] = ["a", "b", "c", "d"];

/// Starts three brokers, the first also the controller. Returns them and their bootstrap addresses.
fn cluster() -> ([Broker; 3], String) {
    let (first, controller) = Broker::with_controller(&["node.id=1"]);
    let [second, third] = [2, 3].map(|id| join(&first, &controller, id));
    let all = [&first, &second, &third].map(Broker::address).join(",");
    ([first, second, third], all)
}

/// Writes a value to every partition in one transaction, and returns whether it committed. A failed
/// transaction is aborted.
fn write(producer: &BaseProducer, topic: &str, value: &str) -> Result<bool, KafkaError> {
    producer.begin_transaction()?;
    for partition in 0..PARTITIONS {
        let record = BaseRecord::<(), str>::to(topic).partition(partition).payload(value);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    let committed = producer.flush(LIMIT).and_then(|()| producer.commit_transaction(LIMIT));
    match committed {
        Ok(()) => Ok(true),
        Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
            producer.abort_transaction(LIMIT).map(|()| false)
        }
        Err(error) => Err(error),
    }
}

#[test]
fn transactions_over_several_brokers_are_whole_also_when_one_is_killed() {
    let (mut brokers, all) = cluster();
    create(brokers[0].address(), "spread", PARTITIONS);
    let producers = IDS.map(|id| {
        let settings = [("transactional.id", id), ("log_level", "0")];
        let producer: BaseProducer = client::config(&all, &settings).create().expect("a producer");
        producer.init_transactions(LIMIT).expect("a coordinator");
        producer
    });
    let mut committed = Vec::new();
    for round in 0..9 {
        if round == 3 {
            brokers[1].kill();
        } else if round == 6 {
            brokers[1].restart();
        }
        for (id, producer) in IDS.iter().zip(&producers) {
            let value = format!("{id}{round}");
            if write(producer, "spread", &value).expect("committed or aborted") {
                committed.push(value.into_bytes());
            }
        }
    }
    assert!(committed.len() > 6 * IDS.len(), "most are committed: {}", committed.len());
    for partition in 0..PARTITIONS {
        let read = read_committed(&all, "spread", partition, committed.len());
        assert_eq!(read, committed, "partition {partition}");
    }
}

/// Our broker and Kafka's each verify partitions with the other's coordinator, and write its
/// markers.
///
/// Its short form is `transactions_over_several_brokers_are_whole_also_when_one_is_killed`.
#[test]
fn transactions_span_our_broker_and_apache_kafkas() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let (first, controller) = Broker::with_controller(&["node.id=1"]);
    let (home, voters) = (home(), format!("1@{controller}"));
    let _kafka = Kafka::join(java, home.path(), 2, &voters, &first.cluster_id(), 2);
    let address = first.address();
    create(address, "mixed", 2);
    // Send the first FindCoordinator, which creates the transaction state topic, to our broker: Kafka's would
    // wait for a third broker.
    let find = Bytes::new().string("a").raw(&[1]).request(10, 1, false);
    raw::meet(first.socket_address(), &find, raw::LIMIT);
    in_sync(address, "__transaction_state", 2);
    let mut committed = Vec::new();
    for id in IDS {
        let settings = [("transactional.id", id), ("log_level", "0")];
        let producer: BaseProducer =
            client::config(address, &settings).create().expect("a producer");
        producer.init_transactions(LIMIT).expect("a coordinator");
        producer.begin_transaction().expect("none is open");
        for partition in 0..PARTITIONS {
            let record = BaseRecord::<(), str>::to("mixed").partition(partition).payload("aborted");
            producer.send(record).expect("room in the queue");
        }
        producer.flush(LIMIT).and_then(|()| producer.abort_transaction(LIMIT)).expect("aborted");
        assert!(write(&producer, "mixed", id).expect("an end"), "{id} commits");
        committed.push(id.as_bytes());
    }
    for partition in 0..PARTITIONS {
        assert_eq!(read_committed(address, "mixed", partition, IDS.len()), committed);
    }
    let leaders = |topic: &str, partitions: &[i32]| -> SortedSet<i32> {
        let metadata = client::consumer(address, &[]).fetch_metadata(Some(topic), LIMIT);
        let metadata = metadata.expect("a response");
        let all = metadata.topics()[0].partitions().iter();
        all.filter(|it| partitions.contains(&it.id())).map(|it| it.leader()).collect()
    };
    assert_eq!(leaders("mixed", &[0, 1, 2]), [1, 2].into());
    // Java's hash code of a one-letter id is that letter's code.
    let coordinating = IDS.map(|id| i32::from(id.as_bytes()[0]) % 50);
    assert_eq!(leaders("__transaction_state", &coordinating), [1, 2].into());
}

/// Its short form is `transactions_over_several_brokers_are_whole_also_when_one_is_killed`.
#[test]
fn java_copies_exactly_once_while_a_broker_is_killed() {
    if is_left_to_slow_run() {
        return;
    }
    const EACH: usize = 500;
    let Some(java) = Java::get() else { return };
    let (mut brokers, all) = cluster();
    for topic in ["from", "to"] {
        create(brokers[0].address(), topic, PARTITIONS);
    }
    let record = |n: i32| Record::of(n.to_string()).to(n % PARTITIONS);
    let count = PARTITIONS * i32::try_from(EACH).expect("few");
    produce(&all, &[], "from", &(0..count).map(record).collect::<Vec<_>>());
    let classes = home();
    thread::scope(|scope| {
        let arguments = [&*all, "from", "to", "classic", &count.to_string()].map(str::to_owned);
        let classes = classes.path();
        let copying = scope.spawn(move || {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            java.run_source("Copier.java", classes, &arguments)
        });
        let reader = client::consumer(&all, &[]);
        client::assign(&reader, "to", 0, Offset::Beginning);
        client::take(&reader, 50);
        brokers[2].kill();
        thread::sleep(Duration::from_secs(2));
        brokers[2].restart();
        copying.join().expect("all are copied");
    });
    for partition in 0..PARTITIONS {
        let expected = (0..count).filter(|n| n % PARTITIONS == partition);
        let expected: Vec<_> = expected.map(|n| n.to_string().into_bytes()).collect();
        assert_eq!(read_committed(&all, "to", partition, EACH), expected, "partition {partition}");
    }
}

//! Exactly-once processing with libraries that use transactions: each result appears once, even if
//! a client, a broker or a coordinator is killed.

mod cluster;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rdkafka::consumer::Consumer as _;
use rdkafka::message::{Message as _, OwnedMessage};
use rdkafka::topic_partition_list::Offset;

use crate::support::broker::{Broker, home};
use crate::support::client::{self, Record, assert_drained, assign, create_topic, produce, take};
use crate::support::eventually;
use crate::support::fetched::fetched;
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::process::{self, Running};

const LIMIT: Duration = Duration::from_secs(120);

/// Reads the values of a partition's committed records, of which there must be `count`.
fn read_committed(address: &str, topic: &str, partition: i32, count: usize) -> Vec<Vec<u8>> {
    let reader = client::consumer(address, &[("isolation.level", "read_committed")]);
    assign(&reader, topic, partition, Offset::Beginning);
    let read = take(&reader, count);
    assert_drained(&reader);
    client::payloads(&read).into_iter().map(<[u8]>::to_vec).collect()
}

#[test]
fn kafka_streams_counts_right_though_it_and_the_broker_are_killed() {
    const KEYS: i32 = 4;
    const EACH: usize = 400;
    let Some(java) = Java::get() else { return };
    let mut broker = Broker::own(&["group.initial.rebalance.delay.ms=0"]);
    let address = broker.address().to_owned();
    create_topic(&address, "words", KEYS, &[]);
    create_topic(&address, "counts", 1, &[]);
    let write = |count: usize| {
        let record = |key: i32| Record {
            key: Some(key.to_string().into_bytes()),
            ..Record::of("x").to(key)
        };
        let records: Vec<_> = (0..count).flat_map(|_| (0..KEYS).map(record)).collect();
        produce(&address, &[], "words", &records);
    };
    let (classes, state) = (home(), home());
    java.compile("Counter.java", classes.path());
    let start = || {
        let state = state.path().to_string_lossy();
        let arguments = [&*address, "words", "counts", &state];
        Running::start(java.own_command("Counter", classes.path(), &arguments))
    };
    write(EACH / 2);
    let first = start();
    let reader = client::consumer(&address, &[("isolation.level", "read_committed")]);
    assign(&reader, "counts", 0, Offset::Beginning);
    take(&reader, 100);
    let only_member = || {
        let groups = reader.fetch_group_list(Some("words-counter"), LIMIT).ok()?;
        let group = groups.groups().first().filter(|group| group.state() == "Stable")?;
        let [member] = group.members() else { return None };
        Some(member.id().to_owned())
    };
    let killed = eventually("the first client is the member", LIMIT, only_member);
    drop(first);
    let _second = start();
    write(EACH - EACH / 2);
    eventually("the second client has resumed", LIMIT, || only_member().filter(|id| *id != killed));
    broker.kill();
    broker.restart();
    let reader = client::consumer(&address, &[("isolation.level", "read_committed")]);
    assign(&reader, "counts", 0, Offset::Beginning);
    let counted = take(&reader, EACH * KEYS as usize);
    assert_drained(&reader);
    let expected: Vec<_> = (1..=EACH).map(|count| count.to_string().into_bytes()).collect();
    for key in 0..KEYS {
        let of_key = |message: &&OwnedMessage| message.key() == Some(key.to_string().as_bytes());
        let counts: Vec<_> = counted.iter().filter(of_key).cloned().collect();
        assert_eq!(client::payloads(&counts), expected, "key {key}");
    }
}

/// The commands that build a Go program that uses franz-go.
pub(crate) fn go_program(folder: &Path, name: &str, source: &str) -> Vec<Command> {
    std::fs::write(folder.join("main.go"), source).expect("a writable folder");
    let module = "module program\n\ngo 1.27\n\nrequire github.com/twmb/franz-go v1.22.6\n";
    std::fs::write(folder.join("go.mod"), module).expect("a writable folder");
    let steps = [&["mod", "tidy"][..], &["build", "-o", name, "."]];
    let go = |arguments: &&[&str]| {
        let mut command = Command::new("go");
        command.args(*arguments).current_dir(folder);
        command
    };
    steps.iter().map(go).collect()
}

#[test]
fn franz_go_copies_exactly_once() {
    const PARTITIONS: i32 = 3;
    const EACH: usize = 200;
    if Need::Go.is_missing() {
        return;
    }
    let folder =
        fetched("franz-go", |folder| go_program(folder, "copier", include_str!("copier.go")));
    let broker = Broker::own(&["group.initial.rebalance.delay.ms=0"]);
    for topic in ["from", "to"] {
        create_topic(broker.address(), topic, PARTITIONS, &[]);
    }
    let count = PARTITIONS * i32::try_from(EACH).expect("few");
    let record = |n: i32| Record::of(n.to_string()).to(n % PARTITIONS);
    produce(broker.address(), &[], "from", &(0..count).map(record).collect::<Vec<_>>());
    let mut command = Command::new(folder.join("copier"));
    command.args([broker.address(), "from", "to", &count.to_string()]);
    process::run(command, b"", LIMIT).expect_success();
    for partition in 0..PARTITIONS {
        let expected = (0..count).filter(|n| n % PARTITIONS == partition);
        let expected: Vec<_> = expected.map(|n| n.to_string().into_bytes()).collect();
        assert_eq!(read_committed(broker.address(), "to", partition, EACH), expected);
    }
}

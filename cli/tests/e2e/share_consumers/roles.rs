//! The roles of a share group on brokers of both kinds. This starts Kafka, and runs only with
//! `ODRADEK_KILL_ROUNDS`.

use rdkafka::admin::{NewTopic, TopicReplication};

use super::commands::{Commands, lag};
use super::{LIMIT, TOPIC};
use crate::kill_brokers::long_rounds;
use crate::support::broker::{Broker, home};
use crate::support::client::{Record, create_in_cluster, produce};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::kafka::Kafka;

const OURS: i32 = 1;
const KAFKA: i32 = 2;

/// Reads and deletes a group that has these coordinators, and one partition on each broker.
fn work(group_coordinator: i32, share_coordinator: i32) {
    let Some(java) = long_rounds().and_then(|_| Java::get()) else { return };
    let (broker, controller) = Broker::with_controller(&[]);
    let (home, voters) = (home(), format!("{OURS}@{controller}"));
    let _kafka = Kafka::join(java, home.path(), KAFKA, &voters, &broker.cluster_id(), 2);
    let create = |name: &str, replicas: &[&[i32]]| {
        let topic =
            NewTopic::new(name, replicas.len() as i32, TopicReplication::Variable(replicas));
        create_in_cluster(broker.address(), &topic);
    };
    // Kafka's broker expects its default number of partitions.
    create("__consumer_offsets", &[&[group_coordinator][..]; 50]);
    create("__share_group_state", &[&[share_coordinator][..]; 50]);
    create(TOPIC, &[&[OURS], &[KAFKA]]);
    let write = |values: [&str; 2]| {
        let records = [Record::of(values[0]).to(0), Record::of(values[1]).to(1)];
        produce(broker.address(), &[], TOPIC, &records);
    };
    let commands = Commands(broker.address().to_owned());
    let read = |options: &str| {
        let mut values: Vec<_> = commands.consume(options).lines().map(str::to_owned).collect();
        values.sort();
        values
    };
    write(["a", "b"]);
    assert_eq!(read("--from-beginning -n 2"), ["a", "b"]);
    write(["c", "d"]);
    assert_eq!(commands.json("queue list")[0]["backlog"], 2);
    if group_coordinator == OURS {
        let admin = broker.admin();
        eventually("the lag", LIMIT, || (lag(admin, "records") == Some(2.0)).then_some(()));
    }
    let error = commands.run("queue describe g").expect_failure();
    assert!(error.contains("the leader of jobs-1 cannot list"), "{error}");
    assert_eq!(read("-n 2"), ["c", "d"]);
    commands.out("group delete g");
    assert_eq!(commands.out("queue list --json"), "[]\n");
}

#[test]
fn kafka_uses_our_share_coordinator() {
    work(KAFKA, OURS);
}

#[test]
fn we_use_kafkas_share_coordinator() {
    work(OURS, KAFKA);
}

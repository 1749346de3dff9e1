//! Our controller serves Apache Kafka brokers.

use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::topic_partition_list::Offset;

use crate::support::broker::{self, Broker};
use crate::support::client::{self, Record, consume, produce};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::needs::{is_left_to_slow_run, is_slow_run};

/// The leaders of a topic's partitions according to this broker; −1 means no leader.
fn leaders(address: &str, topic: &str) -> Vec<i32> {
    let consumer = client::consumer(address, &[]);
    let metadata = consumer.fetch_metadata(Some(topic), LIMIT).expect("a response");
    metadata.topics()[0].partitions().iter().map(|partition| partition.leader()).collect()
}

fn assert_led_by(address: &str, topic: &str, expected: &[i32], within: Duration) -> Duration {
    let since = Instant::now();
    eventually("the leaders are known", within, || {
        (leaders(address, topic) == expected).then_some(())
    });
    since.elapsed()
}

#[test]
fn a_kafka_broker_joins_serves_leaves_and_is_missed() {
    let Some(java) = Java::get() else { return };
    let (broker, controller) = Broker::with_controller(&["log.level=debug"]);
    let home = broker::home();
    let voters = format!("1@{controller}");
    let join = || Kafka::join(java, home.path(), 2, &voters, &broker.cluster_id(), 2);
    let kafka = join();

    // Kafka's broker forwards the request. Two partitions, one on each broker.
    let tool = "org.apache.kafka.tools.TopicCommand";
    let server = ["--bootstrap-server", kafka.address()];
    let create = ["--create", "--topic", "shared", "--replica-assignment", "1,2"];
    java.run(tool, &[&server[..], &create].concat());
    assert_led_by(broker.address(), "shared", &[1, 2], LIMIT);
    for (partition, address) in [(0, broker.address()), (1, kafka.address())] {
        let record = Record::of(format!("to {partition}")).to(partition);
        let settings = [("enable.idempotence", "true")];
        assert_eq!(produce(address, &settings, "shared", &[record]), [(partition, 0)]);
        let read = consume(address, "shared", partition, Offset::Beginning, 1);
        assert_eq!(client::payloads(&read), [format!("to {partition}").as_bytes()]);
    }

    // Controlled shutdown of Kafka's broker: its partition is leaderless at once.
    kafka.stop();
    assert_led_by(broker.address(), "shared", &[1, -1], LIMIT);
    // The rest starts Kafka twice more.
    if !is_slow_run() {
        return;
    }
    let times_reached = || broker.log().matches("reached a broker's address").count();
    let before = times_reached();
    let kafka = join();
    assert_led_by(broker.address(), "shared", &[1, 2], LIMIT);
    let read = consume(kafka.address(), "shared", 1, Offset::Beginning, 1);
    assert_eq!(client::payloads(&read), [b"to 1"]);

    // After a kill its port refuses connections, so it is fenced before its session expires. A refusal counts
    // only at an address that has worked.
    eventually("the controller has reached it", LIMIT, || (times_reached() > before).then_some(()));
    kafka.kill();
    let took = assert_led_by(broker.address(), "shared", &[1, -1], LIMIT);
    println!("fenced after {took:?}; sessions last 9 s");
    assert!(broker.log().contains("fenced: its process has ended"), "{}", broker.log());
    // The broker comes back on the same directories, as a new incarnation.
    let _kafka = join();
    assert_led_by(broker.address(), "shared", &[1, 2], LIMIT);
}

/// Its short form is `a_kafka_broker_joins_serves_leaves_and_is_missed`.
#[test]
fn controllers_elect_another_when_the_active_one_is_killed() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let ports = [(); 3].map(|()| broker::free_port());
    let voters = (1..).zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
    let voters = voters.collect::<Vec<_>>().join(",");
    let start = |(id, port): (usize, u16)| {
        Broker::own(&[
            "process.roles=controller",
            "controller.listener.names=CONTROLLER",
            &format!("node.id={id}"),
            &format!("cluster.id={CLUSTER}"),
            &format!("listeners=CONTROLLER://127.0.0.1:{port}"),
            &format!("controller.quorum.voters={voters}"),
        ])
    };
    let mut controllers: Vec<Broker> = (1..).zip(ports).map(start).collect();
    let home = broker::home();
    let kafka = Kafka::join(java, home.path(), 9, &voters, CLUSTER, 1);
    for turn in 0..2 {
        let tool = "org.apache.kafka.tools.MetadataQuorumCommand";
        let send_request = ["--bootstrap-server", kafka.address(), "describe", "--status"];
        let said = java.run(tool, &send_request);
        let leader = said.lines().find_map(|line| line.strip_prefix("LeaderId:"));
        let leader: usize = leader.expect(&said).trim().parse().expect("an id");
        controllers[leader - 1].kill();
        let topic = format!("after-{turn}");
        client::create_topic(kafka.address(), &topic, 1, &[]);
        assert_eq!(produce(kafka.address(), &[], &topic, &[Record::of("x")]), [(0, 0)]);
        controllers[leader - 1].restart();
    }
    let metadata = client::consumer(kafka.address(), &[]).fetch_metadata(None, LIMIT);
    let metadata = metadata.expect("a response");
    let topics: Vec<&str> = metadata.topics().iter().map(|topic| topic.name()).collect();
    assert!(["after-0", "after-1"].iter().all(|name| topics.contains(name)), "{topics:?}");
}

const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAg";
const LIMIT: Duration = Duration::from_secs(30);

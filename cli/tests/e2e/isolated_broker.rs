//! A broker that clients can still reach, but that is cut off from the other nodes. The clients use
//! their default timeouts.
//!
//! The long run uses Kafka's default broker session timeout of 9 s:
//!
//! ```sh
//! ODRADEK_KILL_ROUNDS=6 cargo test -p odradek --test e2e isolated_broker::clients -- --nocapture
//! ```

use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{Message, Timestamp};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::kill_brokers::{Load, PARTITIONS, TOPIC, percentiles, rounds, verify};
use crate::kill_nine::Random;
use crate::quorum::{CLUSTER, LIMIT};
use crate::replicas::in_sync;
use crate::support::broker::Broker;
use crate::support::client::{self, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::needs::skip_without_devices;
use crate::support::network::Network;
use crate::support::raw::{self, Bytes, Met};

const SHORT_SESSION: [&str; 2] =
    ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500"];
/// The longest allowed gap in acknowledgements. It is below librdkafka's `request.timeout.ms` of 30 s, after
/// which a producer would look for another leader anyway.
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// Starts brokers 1 to 3 and controller 4, each in its own network namespace.
fn start(network: &Network, settings: &[&str]) -> Cluster {
    let node = |id: u8, role: &str, listener: &str| {
        let own = [
            &*format!("node.id={id}"),
            &format!("process.roles={role}"),
            &format!("cluster.id={CLUSTER}"),
            &format!("listeners={listener}://{}:9092", network.address(id)),
            "controller.listener.names=CONTROLLER",
            &format!("controller.quorum.voters=4@{}:9092", network.address(4)),
        ];
        Broker::inside(&network.namespace(id), &[&own, settings].concat())
    };
    let controllers = vec![node(4, "controller", "CONTROLLER")];
    Cluster { controllers, brokers: (1..=3).map(|id| node(id, "broker", "PLAINTEXT")).collect() }
}

/// Reads until every partition has delivered a record that was produced after this call.
fn read_up_to_now(consumer: &BaseConsumer) {
    let now_ms = Timestamp::now().to_millis();
    let (mut has_new, deadline) = ([false; PARTITIONS], Instant::now() + PAUSE_MAX);
    while has_new.contains(&false) {
        assert!(Instant::now() < deadline, "partitions with new records: {has_new:?}");
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(50)) {
            let partition = usize::try_from(message.partition()).expect("an index");
            has_new[partition] |= message.timestamp().to_millis() > now_ms;
        }
    }
}

/// The isolated broker's Produce response must not name itself as leader: franz-go follows that
/// hint without a metadata request.
fn assert_names_only_others(cluster: &Cluster, place: usize) {
    let length = |count: usize| u32::try_from(count + 1).expect("few");
    let head = Bytes::new().uvarint(0).i16(-1).i32(1_000).uvarint(length(1));
    let topic = head.uvarint(length(TOPIC.len())).raw(TOPIC.as_bytes()).uvarint(length(PARTITIONS));
    let parts =
        (0..).take(PARTITIONS).fold(topic, |all, index| all.i32(index).uvarint(1).uvarint(0));
    let request = parts.uvarint(0).uvarint(0).request(0, 10, true);
    let response = raw::meet(cluster.brokers[place].socket_address(), &request, raw::LIMIT);
    let Met::Responded(response) = response else { panic!("{response:?}") };
    let is_named = |broker: &Broker| {
        String::from_utf8_lossy(&response).contains(&broker.socket_address().ip().to_string())
    };
    assert!(!is_named(&cluster.brokers[place]), "it names itself");
    // After earlier rounds, the isolated broker may have led every partition.
    assert!(rounds().is_some() || cluster.brokers.iter().any(is_named), "it names no leader");
}

#[test]
fn clients_leave_a_leader_that_is_cut_off_from_the_other_nodes() {
    // Without permission to create namespaces, only the simulator tests network partitions.
    let Some(network) = Network::new(4) else { return skip_without_devices() };
    let cluster = start(&network, if rounds().is_some() { &[] } else { &SHORT_SESSION });
    cluster.create_topic(TOPIC, i32::try_from(PARTITIONS).expect("few"), &[]);
    let consumer = client::consumer(&cluster.addresses(), &[]);
    let mut all = TopicPartitionList::new();
    all.add_partition_range(TOPIC, 0, i32::try_from(PARTITIONS - 1).expect("few"));
    all.set_all_offsets(Offset::Beginning).expect("a valid offset");
    consumer.assign(&all).expect("an assignment");
    let (load, mut pauses) = (Load::start(&cluster.addresses(), Random(1)), Vec::new());
    for node in (1..=3).cycle().take(usize::try_from(rounds().unwrap_or(1)).expect("few")) {
        read_up_to_now(&consumer);
        network.isolate(node, true);
        load.killed();
        // Acknowledgements that were already in flight must not count as recovery.
        thread::sleep(Duration::from_millis(500));
        read_up_to_now(&consumer);
        thread::sleep(Duration::from_millis(100));
        let pause = eventually("every partition is written to", LIMIT, || load.pause());
        println!("broker {node} is cut off: {pause}");
        pauses.push(pause.length);
        assert_names_only_others(&cluster, usize::from(node) - 1);
        network.isolate(node, false);
        // The broker that was cut off serves stale metadata until it has caught up.
        in_sync(cluster.brokers[usize::from(node) % 3].address(), TOPIC, 3);
    }
    let sent = load.finish();
    verify(&cluster, &sent);
    println!("longest time without an acknowledgement in any partition: {}", percentiles(pauses));
}

#[test]
fn brokers_that_have_lost_only_the_controller_go_on_serving() {
    let mut cluster = Cluster::start(&[]);
    cluster.create_topic(TOPIC, 3, &[]);
    let records = [0, 1, 2].map(|partition| Record::of("any").to(partition));
    // After this every broker knows the topic.
    client::produce(&cluster.addresses(), &[("enable.idempotence", "true")], TOPIC, &records);
    cluster.controllers[0].kill();
    eventually("the sessions have expired", LIMIT, || {
        let has_expired = |it: &Broker| it.log().contains("no controller has accepted a heartbeat");
        cluster.brokers.iter().all(has_expired).then_some(())
    });
    let no_retry = [("acks", "all"), ("retries", "0")];
    let written = client::produce(&cluster.addresses(), &no_retry, TOPIC, &records);
    assert_eq!(written, [(0, 1), (1, 1), (2, 1)]);
}

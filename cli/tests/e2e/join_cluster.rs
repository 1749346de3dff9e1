//! Our broker joins a cluster whose controller is another node, either Apache Kafka or Odradek.

use std::time::Duration;

use rdkafka::topic_partition_list::Offset;
use tempfile::TempDir;

use crate::support::broker::{self, Broker, data_of};
use crate::support::client::{self, Record, consume, produce};
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::needs::is_left_to_slow_run;
use crate::support::raw::{self, Bytes, Met};
use crate::support::{eventually, process};

const REASSIGN: &str = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";
const STREAMS_GROUPS: &str = "org.apache.kafka.tools.streams.StreamsGroupCommand";

/// Asserts that our broker joins the cluster, keeps a topic through `kill -9` and a clean shutdown,
/// and is found by clients of the node at `other`.
fn assert_serves(java: &Java, controller: &str, other: &str) {
    let controller = format!("controller.quorum.bootstrap.servers={controller}");
    let mut broker = Broker::own(&["node.id=2", "process.roles=broker", &controller]);
    let create = ["--create", "--topic", "ours", "--replica-assignment", "2,2"];
    let server = ["--bootstrap-server", broker.address()];
    java.run("org.apache.kafka.tools.TopicCommand", &[&server[..], &create].concat());
    let records: Vec<Record> = (0..500).map(|n| Record::of(format!("{n}")).to(1)).collect();
    let written = produce(other, &[("enable.idempotence", "true")], "ours", &records);
    assert_eq!(written.last(), Some(&(1, 499)));
    let assert_kept = || {
        let read = consume(other, "ours", 1, Offset::Beginning, 500);
        let expected: Vec<String> = (0..500).map(|n| n.to_string()).collect();
        let expected: Vec<&[u8]> = expected.iter().map(String::as_bytes).collect();
        assert_eq!(client::payloads(&read), expected);
    };
    assert_kept();
    broker.kill();
    broker.restart();
    assert_kept();
    let status = broker.stop();
    assert!(status.success(), "{status}; log:\n{}", broker.log());
    broker.restart();
    assert_kept();
    assert_eq!(produce(broker.address(), &[], "ours", &[Record::of("more").to(1)]), [(1, 500)]);
}

/// What broker 2 prints when it cannot join the cluster of this controller.
pub(crate) fn rejection(home: &TempDir, controller: &str, settings: &[&str]) -> String {
    let mut command = broker::serve(&data_of(home), "127.0.0.1:0");
    let servers = format!("controller.quorum.bootstrap.servers={controller}");
    for setting in ["node.id=2", "process.roles=broker", &servers].iter().chain(settings) {
        command.args(["--set", setting]);
    }
    process::run(command, b"", Duration::from_secs(60)).expect_failure()
}

/// Makes Kafka create a streams group, by sending a member's first StreamsGroupHeartbeat with an
/// empty topology.
fn make_streams_group(kafka: &Kafka) {
    let address = kafka.address().parse().expect("an address");
    let find = Bytes::new().i16(7).raw(b"counter").request(10, 0, false);
    let text = |bytes: Bytes, text: &str| bytes.raw(&[text.len() as u8 + 1]).raw(text.as_bytes());
    // Group, member, two epochs, no instance and rack, the rebalance timeout.
    let joins = text(text(Bytes::new(), "counter"), "m").i32(0).i32(0).raw(&[0, 0]).i32(60_000);
    // An empty topology of epoch 0, and three empty lists of tasks.
    let joins = joins.raw(&[1]).i32(0).raw(&[1, 0, 1, 1, 1]);
    // The process id; no endpoint, tags or offsets; no shutdown request.
    let joins = text(joins, "p").raw(&[0xff, 0, 0, 0, 0, 0]).request(88, 0, true);
    eventually("Kafka has a streams group", client::LIMIT, || {
        raw::meet(address, &find, raw::LIMIT);
        let Met::Responded(response) = raw::meet(address, &joins, raw::LIMIT) else { return None };
        (response[9..11] == [0, 0]).then_some(())
    });
}

#[test]
fn our_broker_serves_under_kafkas_controller() {
    let Some(java) = Java::get() else { return };
    let home = broker::home();
    // After `kill -9`, Kafka admits the broker again only when its session has ended.
    let short = ["broker.session.timeout.ms=4000"];
    let kafka = Kafka::boot(java, home.path(), &data_of(&home), &short);
    assert_serves(java, kafka.controller(), kafka.address());
}

/// Its short form is `our_broker_serves_under_kafkas_controller`.
#[test]
fn our_broker_joins_a_cluster_with_a_streams_group() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let home = broker::home();
    let kafka =
        Kafka::boot(java, home.path(), &data_of(&home), &["offsets.topic.num.partitions=1"]);
    make_streams_group(&kafka);
    let controller = format!("controller.quorum.bootstrap.servers={}", kafka.controller());
    let broker = Broker::own(&["node.id=2", "process.roles=broker", &controller]);
    // The group moves to our broker with its partition.
    let plan = home.path().join("plan.json");
    let moved = r#"{"partitions":[{"topic":"__consumer_offsets","partition":0,"replicas":[2]}]}"#;
    std::fs::write(&plan, moved).expect("a writable home");
    let server = ["--bootstrap-server", broker.address()];
    let execute = ["--execute", "--reassignment-json-file", plan.to_str().expect("UTF-8")];
    java.run(REASSIGN, &[&server[..], &execute].concat());
    let describe = [&server[..], &["--describe", "--group", "counter", "--state"]].concat();
    let coordinator = format!("{} (2)", broker.address());
    eventually("our broker coordinates the group", client::LIMIT, || {
        java.finish(STREAMS_GROUPS, &describe, b"").out.contains(&coordinator).then_some(())
    });
}

/// Uses the feature levels of a new 4.4 cluster, which Kafka 4.3 could not join. The test with
/// Kafka 4.3's controller is the short form of this one and the next.
#[test]
fn our_broker_serves_under_the_newest_kafkas_controller() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::newest() else { return };
    let home = broker::home();
    let kafka = Kafka::boot(java, home.path(), &data_of(&home), &[]);
    assert_serves(java, kafka.controller(), kafka.address());
    let controller = format!("controller.quorum.bootstrap.servers={}", kafka.controller());
    let broker = Broker::own(&["node.id=3", "process.roles=broker", &controller]);
    let unregister = ["unregister-controller", "--id", "7", "--bootstrap-server", broker.address()];
    let output = java.finish("org.apache.kafka.tools.ClusterTool", &unregister, b"");
    let output = output.expect_failure();
    assert!(output.contains("Controller ID 7 is not currently registered"), "{output}");
}

#[test]
fn our_broker_serves_under_the_newest_kafkas_controller_at_the_levels_of_4_3() {
    if is_left_to_slow_run() {
        return;
    }
    let Some((java, newest)) = Java::get().zip(Java::newest()) else { return };
    let (home, levels) = (broker::home(), ["--release-version", "4.3"]);
    let short = ["broker.session.timeout.ms=4000"];
    let kafka = Kafka::boot_formatted(newest, home.path(), &data_of(&home), &short, &levels);
    assert_serves(java, kafka.controller(), kafka.address());
}

#[test]
fn our_broker_serves_under_our_controller() {
    let Some(java) = Java::get() else { return };
    let (first, controller) = Broker::with_controller(&[]);
    assert_serves(java, &controller, first.address());
}

#[test]
fn a_broker_of_another_cluster_is_rejected() {
    let (_first, controller) = Broker::with_controller(&[]);
    let home = broker::home();
    let finished = rejection(&home, &controller, &["cluster.id=MkU3OEVBNTcwNTJENDM2Qg"]);
    assert!(finished.contains("but cluster.id says MkU3OEVBNTcwNTJENDM2Qg"), "{finished}");
    assert!(!data_of(&home).join("meta.properties").exists(), "nothing was formatted");
}

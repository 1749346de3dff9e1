//! Partitions with replicas on several brokers, some of them Apache Kafka's.

use std::fs;
use std::time::Duration;

use rdkafka::admin::{NewTopic, TopicReplication};
use rdkafka::consumer::Consumer;

use crate::admin_port::scrape;
use crate::support::broker::{Broker, free_port, home};
use crate::support::client::{self, LIMIT, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::kafka::Kafka;

const PARTITIONS: i32 = 6;
/// The timeout for a failover: long enough for a broker session to expire.
const FAILOVER: Duration = Duration::from_secs(40);

/// Starts a broker-only node in the cluster of the controller at `controller`.
pub(crate) fn join(first: &Broker, controller: &str, id: i32) -> Broker {
    Broker::own(&[
        "process.roles=broker",
        &format!("node.id={id}"),
        &format!("listeners=PLAINTEXT://127.0.0.1:{}", free_port()),
        "controller.listener.names=CONTROLLER",
        &format!("controller.quorum.voters=1@{controller}"),
        &format!("cluster.id={}", first.cluster_id()),
    ])
}

/// Creates a topic with this replication factor, and waits until all replicas are in sync.
pub(crate) fn create(address: &str, name: &str, replicas: i32) {
    let topic = NewTopic::new(name, PARTITIONS, TopicReplication::Fixed(replicas));
    let topic = topic.set("min.insync.replicas", "1");
    client::create_in_cluster(address, &topic);
    in_sync(address, name, usize::try_from(replicas).expect("few"));
}

/// Waits until every partition has a leader and an ISR of size `replicas`.
pub(crate) fn in_sync(address: &str, topic: &str, replicas: usize) {
    eventually("all replicas are in sync", FAILOVER, || {
        let probe = client::consumer(address, &[]);
        let metadata = probe.fetch_metadata(Some(topic), LIMIT).ok()?;
        let partitions = metadata.topics().first()?.partitions();
        let whole = partitions.iter().all(|p| p.leader() > 0 && p.isr().len() == replicas);
        (whole && !partitions.is_empty()).then_some(())
    });
}

#[test]
fn apache_kafka_follows_and_leads_beside_us() {
    let Some(java) = Java::get() else { return };
    let (first, controller) = Broker::with_controller(&["node.id=1"]);
    let home = home();
    let kafka =
        Kafka::join(java, home.path(), 2, &format!("1@{controller}"), &first.cluster_id(), 2);
    // Each broker leads half of the partitions and follows the other half.
    create(first.address(), "mixed", 2);
    let records: Vec<_> = (0..600_i32)
        .map(|number| Record::of(format!("record {number}")).to(number % PARTITIONS))
        .collect();
    let settings = [("acks", "all"), ("linger.ms", "5")];
    let sent = client::Producer::new(first.address(), &settings).send_all("mixed", &records);
    assert!(sent.iter().all(Result::is_ok), "{sent:?}");
    kafka.kill();
    eventually("this broker leads all", FAILOVER, || {
        let probe = client::consumer(first.address(), &[]);
        let metadata = probe.fetch_metadata(Some("mixed"), LIMIT).ok()?;
        metadata.topics().first()?.partitions().iter().all(|p| p.leader() == 1).then_some(())
    });
    for partition in 0..PARTITIONS {
        let consumer = client::consumer(first.address(), &[]);
        let from = rdkafka::topic_partition_list::Offset::Beginning;
        client::assign(&consumer, "mixed", partition, from);
        let read = client::take(&consumer, 100);
        let expected = records.iter().filter(|record| record.partition == Some(partition));
        let expected: Vec<_> =
            expected.map(|record| record.value.as_deref().expect("set")).collect();
        assert_eq!(client::payloads(&read), expected, "partition {partition}");
    }
}

#[test]
fn consumers_read_from_the_replica_in_their_rack() {
    let class = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let cluster = Cluster::start(&[&format!("replica.selector.class={class}")]);
    cluster.create_topic("near", 1, &[]);
    let records: Vec<_> = (0..500).map(|n| Record::of(format!("{n:01000}")).to(0)).collect();
    client::produce(&cluster.addresses(), &[("acks", "all")], "near", &records);
    for (number, broker) in (1..).zip(&cluster.brokers) {
        let rack = format!("rack-{number}");
        let consumer = client::consumer(&cluster.addresses(), &[("client.rack", &rack)]);
        client::assign(&consumer, "near", 0, rdkafka::topic_partition_list::Offset::Beginning);
        let read = client::take(&consumer, records.len());
        let expected = records.iter().map(|record| record.value.as_deref().expect("set"));
        assert_eq!(client::payloads(&read), expected.collect::<Vec<_>>(), "in {rack}");
        let admin = broker.admin();
        eventually("the broker in the rack has sent them", LIMIT, || {
            let sent = scrape(admin)["odradek_topic_bytes_out_total{topic=\"near\"}"];
            (sent >= 500_000.0).then_some(())
        });
    }
}

#[test]
fn kafkas_tool_moves_a_partition_within_a_rate() {
    let Some(java) = Java::get() else { return };
    let cluster = Cluster::start(&[]);
    let addresses = cluster.addresses();
    let server = ["--bootstrap-server", &addresses];
    let create = ["--create", "--topic", "far", "--replica-assignment", "1"];
    java.run("org.apache.kafka.tools.TopicCommand", &[&server[..], &create].concat());
    let records: Vec<_> = (0..500).map(|n| Record::of(format!("{n:04000}")).to(0)).collect();
    client::produce(&addresses, &[("acks", "all")], "far", &records);
    let plan = cluster.brokers[0].data().join("../plan.json");
    let text = r#"{"version":1,"partitions":[{"topic":"far","partition":0,"replicas":[2,3]}]}"#;
    fs::write(&plan, text).expect("a writable home");
    let plan = ["--reassignment-json-file", plan.to_str().expect("a plain path")];
    let reassign = |action: &[&str]| {
        let arguments = [&server[..], &plan, action].concat();
        java.run("org.apache.kafka.tools.reassign.ReassignPartitionsCommand", &arguments)
    };
    let throttled = |broker| {
        let entity = ["--describe", "--entity-type", "brokers", "--entity-name", broker];
        let output = java.run("kafka.admin.ConfigCommand", &[&server[..], &entity].concat());
        output.contains("leader.replication.throttled.rate=1000000")
    };
    reassign(&["--execute", "--throttle", "1000000"]);
    // A broker applies a changed config some time after the controller has committed it.
    eventually("each broker has the rate", FAILOVER, || {
        (throttled("1") && throttled("3")).then_some(())
    });
    eventually("the partition has moved", FAILOVER, || {
        reassign(&["--verify"]).contains("is completed").then_some(())
    });
    eventually("the tool takes the throttle back", FAILOVER, || (!throttled("1")).then_some(()));
    let consumer = client::consumer(&addresses, &[]);
    client::assign(&consumer, "far", 0, rdkafka::topic_partition_list::Offset::Beginning);
    let read = client::take(&consumer, records.len());
    let expected = records.iter().map(|record| record.value.as_deref().expect("set"));
    assert_eq!(client::payloads(&read), expected.collect::<Vec<_>>());
}

#[test]
fn followers_delete_and_compact_as_their_leader_does() {
    let quick = ["log.retention.check.interval.ms=200", "log.cleaner.backoff.ms=100"];
    let mut cluster = Cluster::start(&quick);
    let small = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")];
    let policies = [
        ("short", [("retention.bytes", "1500000"), ("retention.ms", "-1")]),
        ("compact", [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]),
    ];
    let record = |n: u8| Record { key: Some(vec![n % 2]), ..Record::of(vec![n; 100_000]) }.to(0);
    let records: Vec<_> = (0..80).map(record).collect();
    for (topic, policy) in policies {
        cluster.create_topic(topic, 1, &[small, policy].concat());
        let settings = [("acks", "all"), ("batch.num.messages", "1")];
        client::produce(&cluster.addresses(), &settings, topic, &records);
        for broker in &cluster.brokers {
            eventually(&format!("each replica of {topic} shrinks"), FAILOVER, || {
                let files = fs::read_dir(broker.data().join(format!("{topic}-0"))).ok()?.flatten();
                let logs =
                    files.filter(|file| file.path().extension().is_some_and(|it| it == "log"));
                let bytes: u64 = logs.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
                (bytes < 4_000_000).then_some(())
            });
        }
    }
    // Each broker is killed in turn, so that a former follower has to serve the newest records.
    for victim in 0..3 {
        cluster.brokers[victim].kill();
        for (topic, _) in policies {
            let consumer = client::consumer(&cluster.addresses(), &[]);
            client::assign(&consumer, topic, 0, rdkafka::topic_partition_list::Offset::Offset(78));
            let read = client::take_over_restart(&consumer, 2);
            assert!(client::payloads(&read) == [[78; 100_000], [79; 100_000]], "{topic}");
        }
        cluster.brokers[victim].restart();
        policies.iter().for_each(|(topic, _)| cluster.in_sync(topic));
    }
}

//! Kafka's tools inspect an Odradek cluster, both healthy and with a broker down.

mod built_in;

use std::fs::{self, File};

use crate::support::broker::home;
use crate::support::client::{self, LIMIT, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::process::Running;

#[test]
fn kafkas_tools_show_which_replicas_are_missing() {
    let Some(java) = Java::get() else { return };
    let mut cluster = Cluster::start(&[]);
    cluster.create_topic("seen", 3, &[]);
    let address = cluster.brokers[0].address().to_owned();
    client::produce(&address, &[], "seen", &[Record::of("one").to(0)]);
    let tool = |class: &str, arguments: &[&str]| {
        let arguments = [&["--bootstrap-server", &address, "--describe"], arguments].concat();
        java.run(&format!("org.apache.kafka.tools.{class}"), &arguments)
    };
    assert_eq!(tool("LogDirsCommand", &[]).matches("\"seen-0\"").count(), 3);
    let shows = |expected: [usize; 3]| {
        let filters = ["under-replicated", "at-min-isr", "under-min-isr"];
        eventually(&format!("{filters:?} are {expected:?}"), LIMIT, || {
            let outputs = filters.map(|it| tool("TopicCommand", &[&format!("--{it}-partitions")]));
            (outputs.map(|it| it.matches("Topic: seen").count()) == expected).then_some(())
        });
    };
    shows([0, 0, 0]);
    cluster.brokers[2].kill();
    shows([3, 3, 0]);
    cluster.brokers[1].kill();
    shows([3, 0, 3]);
}

#[test]
fn kafkas_tool_compares_the_replicas() {
    let Some(java) = Java::get() else { return };
    let cluster = Cluster::start(&[]);
    cluster.create_topic("seen", 3, &[]);
    let records: Vec<_> = (0..300).map(|n| Record::of(n.to_string()).to(n % 3)).collect();
    client::produce(&cluster.addresses(), &[("acks", "all")], "seen", &records);
    let home = home();
    let report = home.path().join("report");
    let mut tool = java.command("org.apache.kafka.tools.ReplicaVerificationTool", "off");
    tool.args(["--broker-list", &cluster.addresses(), "--topics-include", "seen"]);
    tool.args(["--time", "-2", "--report-interval-ms", "100", "--max-wait-ms", "100"]);
    tool.stdout(File::create(&report).expect("a writable home"));
    let _running = Running::start(tool);
    // Kafka's verification tool starts at offset 0, and advances only over batches that all replicas
    // returned.
    let output = eventually("the tool has compared all records", LIMIT, || {
        let output = fs::read_to_string(&report).expect("it was created");
        output.contains("max lag is 0 for partition").then_some(output)
    });
    assert!(output.contains("at offset 100 among 3 partitions"), "{output}");
}

/// Apart from the numbers of nodes and replicas, Apache Kafka 4.3.1 gives the same lines.
#[test]
fn a_web_ui_gets_what_it_requests() {
    let Some(java) = Java::get() else { return };
    let cluster = Cluster::start(&[]);
    cluster.create_topic("seen", 3, &[]);
    let idempotent = [("enable.idempotence", "true")];
    client::produce(&cluster.addresses(), &idempotent, "seen", &[Record::of("one").to(0)]);
    let output = java.run_source("Overview.java", home().path(), &[&cluster.addresses(), "seen"]);
    let expected = "brokers: [1, 2, 3]
controller is a broker: true
operations: [CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE]
has metadata.version: true
voters and observers: 1 3
broker 1: true true
broker 2: true true
broker 3: true true
ISR sizes: [3, 3, 3]
min.insync.replicas: 2 DYNAMIC_TOPIC_CONFIG true
end offset: 1
producers: 1
groups: [readers]
state: Empty
committed: 1
internal: [__consumer_offsets, seen]
quotas: 0
ACLs: SecurityDisabledException
";
    assert_eq!(output, expected);
}

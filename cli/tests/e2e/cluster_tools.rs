//! Kafka's tools look at a cluster of ours, healthy and with a broker down.

use crate::support::client::{self, LIMIT, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::java::Java;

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
            let told = filters.map(|it| tool("TopicCommand", &[&format!("--{it}-partitions")]));
            (told.map(|it| it.matches("Topic: seen").count()) == expected).then_some(())
        });
    };
    shows([0, 0, 0]);
    cluster.brokers[2].kill();
    shows([3, 3, 0]);
    cluster.brokers[1].kill();
    shows([3, 0, 3]);
}

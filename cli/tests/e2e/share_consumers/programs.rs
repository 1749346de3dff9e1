//! `kafka-console-share-consumer` and `kafka-share-groups`.

use super::{EARLIEST, SMALL, TOPIC, configure};
use crate::kill_brokers::long_rounds;
use crate::support::broker::Broker;
use crate::support::client::{Record, create_topic, produce};
use crate::support::java::Java;

const CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
const GROUPS: &str = "org.apache.kafka.tools.consumer.group.ShareGroupCommand";

/// Runs `kafka-share-groups`.
fn share_groups(java: &Java, address: &str, arguments: &[&str]) -> String {
    java.run(GROUPS, &[&["--bootstrap-server", address], arguments].concat())
}

/// The start offset and the lag of each partition.
pub(super) fn offsets(java: &Java, address: &str, group: &str) -> Vec<String> {
    let described = share_groups(java, address, &["--describe", "--group", group]);
    let rows = described.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let rows = rows.filter(|cells| cells.len() == 5 && cells[1] == TOPIC);
    rows.map(|cells| format!("{} {}", cells[3], cells[4])).collect()
}

#[test]
fn a_share_group_is_read_described_reset_and_deleted() {
    let Some(java) = long_rounds().and_then(|_| Java::get()) else { return };
    let mut broker = Broker::own(&SMALL);
    let address = &broker.address().to_owned();
    let write = |values: &[&str]| {
        produce(address, &[], TOPIC, &values.iter().map(|it| Record::of(*it)).collect::<Vec<_>>())
    };
    let read = |count: &str| {
        let whose = ["--bootstrap-server", address, "--topic", TOPIC, "--group", "g"];
        java.run(
            CONSUMER,
            &[&whose[..], &["--max-messages", count, "--timeout-ms", "60000"]].concat(),
        )
    };
    let groups = |arguments: &[&str]| share_groups(java, address, arguments);
    configure(&broker, "g", &[EARLIEST]);
    create_topic(address, TOPIC, 1, &[]);
    write(&["a", "b", "c"]);
    assert_eq!(read("3"), "a\nb\nc\n");
    write(&["d", "e"]);
    broker.kill();
    broker.restart();
    assert_eq!(offsets(java, address, "g"), ["3 2"]);
    assert_eq!(groups(&["--list"]), "g\n");
    let state = groups(&["--describe", "--group", "g", "--state"]);
    assert!(state.contains("Empty"), "{state}");
    assert_eq!(read("2"), "d\ne\n");

    groups(&["--reset-offsets", "--group", "g", "--topic", TOPIC, "--to-earliest", "--execute"]);
    assert_eq!(offsets(java, address, "g"), ["0 5"]);
    assert_eq!(read("5"), "a\nb\nc\nd\ne\n");

    let deleted = groups(&["--delete-offsets", "--group", "g", "--topic", TOPIC]);
    assert!(deleted.contains("Successful"), "{deleted}");
    assert_eq!(offsets(java, address, "g"), [""; 0]);
    assert_eq!(read("5"), "a\nb\nc\nd\ne\n");

    let deleted = groups(&["--delete", "--group", "g"]);
    assert!(deleted.contains("was successful"), "{deleted}");
    assert_eq!(groups(&["--list"]), "");
}

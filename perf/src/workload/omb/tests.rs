use std::fs;

use super::*;
use crate::workload::{Acks, Codec};

const WORKLOAD: &str = "---
# Orders of a shop.
name: 'orders: #1'
topics: 1
partitionsPerTopic: 7   # a prime
messageSize: 200
keyDistributor: \"KEY_ROUND_ROBIN\"
useRandomizedPayloads: true
randomBytesRatio: 0.25
randomizedPayloadPoolSize: 9

subscriptionsPerTopic: 2
consumerPerSubscription: 2
producersPerTopic: 3
producerRate: 6_000
testDurationMinutes: 2
";

const DRIVER: &str = "replicationFactor: 2
topicConfig: |
  retention.ms=5000

producerConfig: |
  # Overrides the common one.
  linger.ms = 7
  acks=1
  compression.type=zstd
commonConfig: |
  linger.ms=9
  request.timeout.ms=1000
consumerConfig: |
";

fn workload(text: &str, driver: &str) -> Result<Workload> {
    parse(Path::new("orders.yaml"), text, Driver::parse(driver)?)
}

#[test]
fn a_workload_and_its_driver_are_translated() {
    let found = workload(&WORKLOAD.replace('\n', "\r\n"), DRIVER).expect("valid");
    assert!(found.name == "orders" && found.about.starts_with("orders: #1 ("), "{found:?}");
    assert_eq!((found.warmup.0.as_secs(), found.duration.0.as_secs()), (60, 120));
    assert_eq!((found.nodes, found.topic.replication, found.topic.partitions), (2, 2, 7));
    assert_eq!(found.topic.config["retention.ms"], "5000");
    let load = &found.produce[0];
    assert_eq!((load.connections, load.rate, load.keys), (3, Some(6_000.0), 10_000));
    assert_eq!((load.acks, load.idempotent, load.compression), (Acks::Leader, false, Codec::Zstd));
    assert_eq!((load.linger.0.as_millis(), load.batch.0), (7, 16_384));
    assert_eq!(found.consume.iter().map(|load| load.connections).collect::<Vec<_>>(), [2, 2]);
    assert_eq!(found.clients.expect("set").payload, Payload::Random { count: 9, random_bytes: 50 });
    assert!(workload(WORKLOAD, "").expect("valid").produce[0].idempotent);
}

#[test]
fn keys_that_do_not_change_the_load_are_accepted() {
    let class = "driverClass: io.openmessaging.benchmark.driver.redpanda.RedpandaBenchmarkDriver";
    let keys = "  group.id=readers\n  auto.commit.interval.ms=5\n  metrics.num.samples=3\n  \
                retry.backoff.ms=1\n  fetch.min.bytes=1\n";
    let reporting = format!("{WORKLOAD}sampleRateMillis: 1000\nlogIntervalMillis: 1000\n");
    let found = workload(&reporting, &format!("{class}\n{DRIVER}{keys}")).expect("valid");
    assert_eq!(found, workload(WORKLOAD, DRIVER).expect("valid"));
    assert!(workload(WORKLOAD, &format!("{DRIVER}  fetch.min.bytes=9999")).is_err());
    assert!(workload(WORKLOAD, &class.replace("redpanda.", "redpanda.tx.")).is_err());
}

#[test]
fn what_cannot_be_done_is_rejected_by_name() {
    for (from, to, expected) in [
        ("topics: 1", "topics: 501", "topics is 501, but only 1 to 500"),
        ("topics: 1", "topics: 0", "topics is 0"),
        ("topics: 1", "topcs: 1", "topics is missing"),
        ("topics: 1", "topcs: 1", "topcs is not supported"),
        ("topics: 1", "topics: [1, 2]", "line 4"),
        ("topics: 1", "topics:\n  count: 1", "line 5"),
        ("---", "topics: 2", "line 4: duplicated key"),
        ("---", "consumerBacklogSizeGB: 3", "consumerBacklogSizeGB must be 0"),
        ("---", "driverClass: Any", "give it with --driver"),
        ("6_000", "0", "producerRate must be above 0"),
        ("200", "31", "messageSize is 31"),
        ("0.25", "NaN", "randomBytesRatio is NaN"),
        ("KEY_ROUND_ROBIN", "ZIPF", "keyDistributor is ZIPF"),
        ("true", "false", "payloadFile is missing"),
        ("acks=1", "acks=0", "acks is 0"),
        ("acks=1", "acks=1\n  enable.idempotence=true", "enable.idempotence needs"),
        ("acks=1", "ssl.key.password=secret", "ssl.key.password is not supported: move"),
        ("acks=1", "secret", "producerConfig has a line"),
        ("replicationFactor: 2", "driverClass: Other", "driverClass is Other"),
    ] {
        let found = workload(&WORKLOAD.replace(from, to), &DRIVER.replace(from, to));
        let error = format!("{:#}", found.expect_err(to));
        assert!(error.contains(expected) && !error.contains("secret"), "{to}: {error}");
    }
}

#[test]
fn a_payload_file_is_found_above_the_workload_and_must_fit() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir(folder.path().join("loads")).expect("writable");
    let path = folder.path().join("loads/orders.yaml");
    fs::write(&path, WORKLOAD.replace("true", "false\npayloadFile: order.bin")).expect("writable");
    let with = |length: usize| {
        fs::write(folder.path().join("order.bin"), vec![7_u8; length]).expect("writable");
        load(&path, None).map(|found| found.clients.expect("set").payload)
    };
    assert_eq!(with(200).expect("valid"), Payload::Fixed(vec![7; 200]));
    let error = format!("{:#}", with(199).expect_err("too short"));
    assert!(error.contains("has 199 bytes, but messageSize is 200"), "{error}");
}

#[test]
fn the_shares_of_generators_add_up() {
    let share = |topics: &str, generator: &str| {
        let mut own = workload(&WORKLOAD.replace("topics: 1", topics), "").expect("valid");
        generator.parse::<Generator>().ok()?.divide(&mut own).ok()?;
        let (producers, consumers) = (own.produce[0].connections, own.consume[1].connections);
        Some(([own.topics(), own.topic.partitions, producers, consumers], own.produce[0].rate?))
    };
    assert_eq!(share("topics: 1", "1/2"), Some(([1, 4, 2, 1], 4_000.0)));
    assert_eq!(share("topics: 1", "2/2"), Some(([1, 3, 1, 1], 2_000.0)));
    assert_eq!(share("topics: 5", "1/2"), Some(([3, 7, 3, 2], 3_600.0)));
    assert_eq!(share("topics: 5", "2/2"), Some(([2, 7, 3, 2], 2_400.0)));
    for wrong in ["1/3", "0/2", "3/2", "0/0", "2"] {
        assert_eq!(share("topics: 1", wrong), None, "{wrong}");
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let (path, driver) = (folder.path().join("orders.YAML"), folder.path().join("driver.yaml"));
    fs::write(&path, WORKLOAD).expect("writable");
    let nodes = |bytes: Vec<u8>| {
        fs::write(&driver, bytes).expect("writable");
        Workload::load_with(&path.to_string_lossy(), Some(driver.as_path())).map(|it| it.nodes)
    };
    let text = format!("\u{feff}# A licence.\n{DRIVER}");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(nodes(utf16).expect("UTF-16"), 2);
    for end in ["\n", "\r\n", "\r"] {
        assert_eq!(nodes(text.replace('\n', end).into_bytes()).expect("valid"), 2, "{end:?}");
    }
    let error = nodes(Vec::new()).expect_err("it is empty").to_string();
    assert!(error.contains("driver.yaml has no keys"), "{error}");
}

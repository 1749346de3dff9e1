//! `odradek perf` runs a workload of the OpenMessaging Benchmark against a real broker.

use std::fs;
use std::process::Command;
use std::time::Duration;

use crate::support::broker::{Broker, binary, home};
use crate::support::process;

const WORKLOAD: &str = "topics: 2
partitionsPerTopic: 3
keyDistributor: KEY_ROUND_ROBIN
messageSize: 300
useRandomizedPayloads: true
randomBytesRatio: 0.3
randomizedPayloadPoolSize: 5
producersPerTopic: 2
producerRate: 4000
subscriptionsPerTopic: 1
consumerPerSubscription: 2
warmupDurationMinutes: 0
testDurationMinutes: 1
";

#[test]
fn all_records_of_several_topics_arrive_and_are_read_back() {
    let (broker, home) = (Broker::own(&[]), home());
    let (file, json) = (home.path().join("load.yaml"), home.path().join("load.json"));
    fs::write(&file, WORKLOAD).expect("a writable home");
    let mut command = Command::new(binary());
    command.args(["perf", "run", "-q", "--duration", "500ms", "--threads", "2"]);
    command.args(["--bootstrap", broker.address(), "--json"]).arg(&json).arg(&file);
    process::run(command, b"", Duration::from_secs(60)).expect_success();
    let json = fs::read(&json).expect("a report");
    let report: perf::Comparison = serde_json::from_slice(&json).expect("JSON of the result");
    let run = &report.workloads[0].rounds[0][0];
    assert_eq!(run.loads.iter().map(|load| load.latency.count).collect::<Vec<_>>(), [2_000; 2]);
    assert_eq!(run.truth.expect("read back").checked, 2_000);
}

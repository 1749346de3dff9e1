//! Quotas, set with `kafka-configs` and tested with kcat.

use std::time::{Duration, Instant};

use crate::logins::{as_admin, guarded, kcat};
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::unique;

const CONFIGS: &str = "kafka.admin.ConfigCommand";

#[test]
fn users_are_slowed_down_as_kafka_configs_says() {
    let Some(java) = Java::get() else { return };
    if Need::Kcat.is_missing() {
        return;
    }
    let mut broker = guarded(&["quota.window.num=1"]);
    let address = broker.address().to_owned();
    let alice =
        ["--bootstrap-server", &address, "--entity-type", "users", "--entity-name", "alice"];
    let set = ["--alter", "--add-config", "producer_byte_rate=50000,request_percentage=200"];
    as_admin(java, &broker, CONFIGS, "--command-config", &[&alice[..], &set].concat());
    let output = as_admin(
        java,
        &broker,
        CONFIGS,
        "--command-config",
        &[&alice[..], &["--describe"]].concat(),
    );
    assert!(output.contains("producer_byte_rate=50000.0"), "{output}");
    // Quotas survive a restart, because they are in the metadata log.
    broker.kill();
    broker.restart();
    let topic = unique("quotas");
    // Each record is its own request, and waits for the previous response.
    let one_by_one = ["-X", "batch.num.messages=1", "-X", "max.in.flight=1"];
    let write = [&["-P", "-t", &topic], &one_by_one[..]].concat();
    let records = format!("{}\n", "x".repeat(25_000)).repeat(5);
    let takes = |user: [&str; 3]| {
        let began = Instant::now();
        kcat(&broker, user, &write, &records).expect_success();
        began.elapsed()
    };
    let free = takes(["PLAIN", "admin", "boss"]);
    let slow = takes(["PLAIN", "alice", "hers"]);
    // Each of the first four records throttles the user for half a second.
    let wait = Duration::from_millis(1900);
    assert!(slow >= wait, "{slow:?}, and without a quota {free:?}");
}

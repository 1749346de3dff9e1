//! Small runs of the `odradek perf` measurements that stop and start nodes.
//!
//! The tests that write through three brokers first wait for a quiet disk, however small their load.
//! `.ci/release slow-e2e` runs them, and the other tests are their short forms.

use std::process::Command;
use std::time::Duration;

use crate::support::broker::{binary, home};
use crate::support::needs::is_left_to_slow_run;
use crate::support::process;

/// Runs `odradek perf` and returns the result row with this label.
fn perf(label: &str, arguments: &[&str]) -> String {
    let home = home();
    let mut command = Command::new(binary());
    command.arg("perf").args(arguments).args(["--start", "odradek", "--rounds", "1", "--data"]);
    command.arg(home.path());
    // The command waits up to a minute for a disk that other tests keep busy.
    let table = process::run(command, b"", Duration::from_secs(180)).expect_success();
    table.lines().find(|row| row.starts_with(label)).expect(&table).to_owned()
}

#[test]
fn a_quorum_is_measured() {
    let row = perf("odradek", &["quorum", "--count", "1500"]);
    assert_eq!(row.matches(" MB").count(), 5, "a time and memory for each step: {row}");
}

#[test]
fn catching_up_is_measured() {
    if is_left_to_slow_run() {
        return;
    }
    // A backlog large enough that the partitions take turns in fetches.
    let row = perf("odradek", &["catch-up", "--backlog", "120MiB", "--duration", "1s"]);
    let ratio = row.split_whitespace().last().and_then(|cell| cell.parse::<f64>().ok());
    assert!(ratio.is_some_and(f64::is_finite), "{row}");
}

/// This test's short form is `secure::brokers_that_are_started_to_be_measured_use_tls`.
#[test]
fn a_broker_with_logins_acls_and_quotas_is_measured() {
    if is_left_to_slow_run() {
        return;
    }
    let load = ["compare", "produce-secured", "--duration", "500ms", "--warmup", "0s"];
    let row = perf("records checked", &load);
    assert!(row.contains("100 %"), "{row}");
}

#[test]
fn three_brokers_are_measured() {
    if is_left_to_slow_run() {
        return;
    }
    let load = ["compare", "replicated-4k", "--nodes", "3", "--duration", "1s", "--warmup", "1s"];
    let row = perf("records checked", &load);
    assert!(row.contains("100 %"), "{row}");
}

/// Runs a small overload, and expects these rows. Beside other tests it may miss its goals.
fn overload(cases: &str, rows: &[&str]) {
    let home = home();
    let mut command = Command::new(binary());
    let line = "perf overload --start odradek --rounds 1 --cores 2 --connections 6 --depth 4 \
                --consumers 6 --partitions 12 --warmup 500ms --duration 400ms --quiet";
    command.args(line.split(' ')).args(["--case", cases, "--data"]).arg(home.path());
    let finished = process::run(command, b"", Duration::from_secs(180));
    let table = finished.out + &finished.err;
    for row in rows {
        assert!(table.contains(row), "{row} is missing in:\n{table}");
    }
    assert!(!table.contains("round 1:"), "no request and no measurement may fail:\n{table}");
    assert_eq!(std::fs::read_dir(home.path()).expect("it exists").count(), 0, "data is left");
}

#[test]
fn an_overload_is_measured() {
    match std::env::var_os("ODRADEK_SLOW") {
        None => overload("memory", &["nodes that were killed", "peak resident"]),
        Some(_) => overload(
            "rate,pause,idle,memory",
            &[
                "10 × offered",
                "offset commit",
                "pause of 6 s",
                "waiting consumers",
                "peak resident",
            ],
        ),
    }
}

#[test]
fn the_cost_of_a_request_is_counted_on_two_cores() {
    let home = home();
    let json = home.path().join("scale.json");
    let mut command = Command::new(binary());
    command.args(["perf", "scale", "--quick", "--counts", "--cores", "2", "--load", "tail"]);
    command.arg("--json").arg(&json).arg("--data").arg(home.path().join("data"));
    let table = process::run(command, b"", Duration::from_secs(180)).expect_success();
    assert!(table.contains("Only the counts can be trusted"), "{table}");
    let json = std::fs::read(json).expect("the report is written");
    let scaling: perf::Scaling = serde_json::from_slice(&json).expect("JSON of the result");
    let point = &scaling.loads[0].points[0];
    let costs = point.per_request;
    // Half of the partitions belong to another core than the connection does.
    for count in [costs.messages, costs.syncs] {
        assert!(count.is_some_and(|count| count > 0.0), "{table}");
    }
    assert!(costs.wakeups.is_some() && costs.cpu_us.is_some(), "{table}");
    assert!(point.run.loads[1].seen.is_some_and(|seen| seen.records > 0), "{table}");
}

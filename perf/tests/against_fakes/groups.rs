//! Group operations are measured only after the groups have settled.

use std::time::Duration;

use super::fake::FakeBroker;
use perf::{RunOptions, RunResult, Workload};

/// Four members with two partitions each.
const COMMITS: &str = r#"
about = "commits"
warmup = "0s"
duration = "300ms"
settle = "5s"
[topic]
partitions = 8
[[group]]
members = 4
commit = "0s"
measure = "commit"
"#;

fn run(text: &str, forms_after: Duration) -> anyhow::Result<RunResult> {
    let broker = FakeBroker::with_group(forms_after);
    let options = RunOptions { bootstrap: broker.address, threads: 2, ..RunOptions::default() };
    perf::run(&Workload::parse("test", text)?, &options, &mut || Ok(Vec::new()))
}

#[test]
fn commits_count_from_when_every_member_has_its_partitions() {
    let result = run(COMMITS, Duration::from_millis(700)).expect("the group settles");
    assert_eq!(result.faults(), [""; 0]);
    let load = &result.loads[0];
    assert!(load.requests > 0 && load.latency.count > 0, "{load:?}");
    // Each commit has two partitions. Before the group settled, it would have all eight.
    assert_eq!(load.records, load.requests * 2, "{load:?}");
}

#[test]
fn a_group_that_never_settles_fails_the_run() {
    let text = COMMITS.replace("5s", "500ms");
    let error = run(&text, Duration::MAX).expect_err("three members wait for ever").to_string();
    assert!(error.contains("1 of 4 members"), "{error}");
}

#[test]
fn what_a_member_leaves_may_be_anothers_before_it_hears_so() {
    let text = COMMITS
        .replace("commit = \"0s\"", "heartbeat = \"0s\"\nstay = \"600ms\"")
        .replace("measure = \"commit\"", "")
        .replace("300ms", "1s");
    let result = run(&text, Duration::from_millis(300)).expect("a run");
    assert_eq!(result.faults(), [""; 0]);
    assert!(result.loads[0].requests > 0, "{:?}", result.loads[0]);
}

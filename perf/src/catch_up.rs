//! Measures how fast a restarted broker catches up, and how that affects the latency of other
//! clients.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use crate::columns;
use crate::compare::CompareOptions;
use crate::control::Control;
use crate::disk_idle;
use crate::figure::main_load;
use crate::run::{RunOptions, run};
use crate::start::{Broker, StartSpec};
use crate::units::{Bytes, Span, nanos};
use crate::workload::Workload;

/// Measures every broker program with a backlog of this size, and returns a table. Latency is
/// measured for `span` before the broker restarts, and for `span` afterwards.
pub(crate) fn measure(options: &CompareOptions, backlog: Bytes, span: Span) -> Result<String> {
    ensure!(options.nodes.is_none(), "perf catch-up starts three brokers: leave --nodes out");
    let mut rows = Vec::new();
    for spec in options.started()? {
        for _ in 0..options.rounds {
            rows.push(one(spec, options, backlog, span).with_context(|| spec.label.clone())?);
        }
    }
    Ok(columns::render(&HEAD, &rows))
}

fn one(
    spec: &StartSpec,
    options: &CompareOptions,
    backlog: Bytes,
    span: Span,
) -> Result<Vec<String>> {
    let mut cluster = Broker::start(spec, 3, &[], &options.places)?;
    cluster.end_node(AWAY, Signal::TERM)?;
    let loading = RunOptions {
        bootstrap: cluster.address.clone(),
        access: cluster.access.clone(),
        threads: 1,
        keep: true,
        ..RunOptions::default()
    };
    let mut fill = Workload::parse("backlog", BACKLOG)?;
    fill.topic.prefill = backlog;
    p99(&fill, &loading)?;
    rustix::fs::sync();
    disk_idle::wait(&options.places.home)?;
    let clients = Workload { duration: span, ..Workload::parse("clients", CLIENTS)? };
    let before = p99(&clients, &loading)?;
    let (took, during, stall) = thread::scope(|scope| {
        let returning = scope.spawn(|| {
            thread::sleep(clients.warmup.0);
            come_back(&mut cluster)
        });
        let during = scope.spawn(|| p99(&clients, &loading));
        let stall = disk_idle::longest_write(&options.places.home, || during.is_finished());
        let joined = "it does not panic";
        (returning.join().expect(joined), during.join().expect(joined), stall)
    });
    let (seconds, during) = (took?.as_secs_f64(), during?);
    Ok(vec![
        spec.label.clone(),
        format!("{seconds:.1}"),
        format!("{:.0}", backlog.0 as f64 / 1e6 / seconds),
        nanos(stall?.as_nanos().try_into()?),
        nanos(before),
        nanos(during),
        format!("{:.2}", during as f64 / before as f64),
    ])
}

/// The time from the start of the broker's process until it is in every ISR.
fn come_back(cluster: &mut Broker) -> Result<Duration> {
    let mut control = Control::open(&cluster.address, &cluster.access)?;
    let began = Instant::now();
    cluster.start_node(AWAY)?;
    while !control.is_in_sync()? {
        ensure!(began.elapsed() < TIMEOUT, "the broker is not in sync after {TIMEOUT:?}");
        thread::sleep(Duration::from_millis(50));
    }
    Ok(began.elapsed())
}

fn p99(workload: &Workload, options: &RunOptions) -> Result<u64> {
    let result = run(workload, options, &mut || Ok(Vec::new()))?;
    ensure!(result.faults().is_empty(), "{}: {:?}", workload.name, result.faults());
    Ok(main_load(&result).context("the workload has no load")?.latency.p99)
}

const BACKLOG: &str = r#"
about = "what the broker misses"
warmup = "0s"
duration = "100ms"
truth = { read-back = 0 }
[topic]
partitions = 6
replication = 3
prefill-batch = "512KiB"
[[produce]]
rate = 100
"#;

const CLIENTS: &str = r#"
about = "records of 1 KiB at 1 000/s, end to end"
warmup = "2s"
[topic]
replication = 3
config = { "min.insync.replicas" = "2" }
[[produce]]
rate = 1000
[[consume]]
end-to-end = true
"#;

const HEAD: [&str; 7] = [
    "broker",
    "in sync after s",
    "MB/s",
    "disk's longest sync",
    "p99 before",
    "p99 meanwhile",
    "ratio",
];
/// The index of the node that is stopped: the last broker.
const AWAY: usize = 3;
const TIMEOUT: Duration = Duration::from_mins(30);

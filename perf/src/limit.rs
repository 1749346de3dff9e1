//! Measures the machine's hardware limits, so that a broker's figure can be read as a share of
//! them: the disk under a directory, the loopback interface, and memory copies.

mod ceiling;
mod disk;
mod exchange;
mod floor;
mod probe;
mod stream;

use std::fmt;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};

use crate::columns::render;
use crate::cost::Stopwatch;
use crate::measure::{Percentiles, histogram};
use crate::units::{Bytes, digits, nanos};
use crate::workload::Workload;
pub use ceiling::Ceiling;
use ceiling::Commit;
pub(crate) use ceiling::ceiling;
use disk::TestFile;
pub use floor::CpuFloor;
pub(crate) use probe::DiskProbe;
use stream::STREAM;

/// The result of one hardware measurement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limit {
    /// The name of the measurement.
    pub what: String,
    /// Operations per second.
    pub per_s: f64,
    /// Megabytes (10⁶ bytes) per second.
    pub mb_s: f64,
    /// How long an operation takes.
    pub latency: Percentiles,
    /// CPU time per operation in microseconds, on the side that plays the broker.
    pub cpu_us: Option<f64>,
}

/// The measured limits of a machine.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    /// The limits found.
    pub found: Vec<Limit>,
    /// What could not be measured, each with the reason.
    pub missing: Vec<String>,
}

/// Runs all measurements, each for `span`, with files under `folder`. Those that fail are noted,
/// and the others still run.
#[must_use]
pub fn measure(folder: &Path, span: Duration) -> Limits {
    let small = SMALL.map(|name| Workload::load(name).expect("it comes along"));
    measure_for(&small, 1, folder, span)
}

/// Like [`measure`], but with the request patterns of these workloads instead of the default small requests.
/// The load runs on `threads` threads.
pub(crate) fn measure_for(
    workloads: &[Workload],
    threads: usize,
    folder: &Path,
    span: Duration,
) -> Limits {
    let mut limits = Limits::default();
    let (commits, exchanges) = ceiling::demanded(workloads);
    let mut measure_disks = || {
        let file = measure_disk(&commits, folder, span, &mut limits.found)?;
        for (exchange, _) in exchanges.iter().filter(|(_, is_kept)| *is_kept) {
            limits.found.push(exchange.measure_kept(threads, &file, span)?);
        }
        anyhow::Ok(())
    };
    if let Err(e) = measure_disks() {
        limits.missing.push(format!("the disk below {}: {e:#}", folder.display()));
    }
    for case in [stream::copied, stream::lent, loopback_round_trips] {
        match case(span) {
            Ok(limit) => limits.found.push(limit),
            Err(e) => limits.missing.push(format!("the loopback interface: {e:#}")),
        }
    }
    for (exchange, _) in exchanges {
        match exchange.measure(threads, span) {
            Ok(limit) => limits.found.push(limit),
            Err(e) => limits.missing.push(format!("{exchange}: {e:#}")),
        }
    }
    limits.found.push(memory_copy(span));
    limits
}

fn measure_disk(
    commits: &[Commit],
    folder: &Path,
    span: Duration,
    found: &mut Vec<Limit>,
) -> Result<Arc<TestFile>> {
    let path = folder.join(format!("perf-limit-{}", std::process::id()));
    let file = TestFile::create(&path)?;
    for case in disk::CASES {
        found.push(file.measure(case, span)?);
    }
    for commit in commits {
        found.push(file.measure_commit(*commit, span)?);
        found.push(TestFile::measure_append(&path.with_extension("log"), *commit, span)?);
    }
    Ok(Arc::new(file))
}

/// Finds the limit for one 4 KiB write and sync at a time, which is what a single small record
/// waits for.
#[must_use]
pub fn lone_sync(limits: &[Limit]) -> Option<&Limit> {
    let name = disk::LONE_SYNC.to_string();
    limits.iter().find(|limit| limit.what == name)
}

impl fmt::Display for Limits {
    /// The table of limits, and the ones that are missing.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (head, rows) = cells(&self.found);
        f.write_str(&render(&head, &rows))?;
        self.missing.iter().try_for_each(|what| writeln!(f, "not measured: {what}"))
    }
}

/// The header and rows of the table of limits.
pub(crate) fn cells(limits: &[Limit]) -> ([&'static str; 7], Vec<Vec<String>>) {
    let rows = limits
        .iter()
        .map(|limit| {
            let latency = &limit.latency;
            let mut row = vec![limit.what.clone(), digits(limit.per_s), digits(limit.mb_s)];
            row.extend([latency.p50, latency.p99, latency.max].map(|ns| match latency.count {
                0 => "-".to_owned(),
                _ => nanos(ns),
            }));
            row.push(limit.cpu_us.map_or("-".to_owned(), digits));
            row
        })
        .collect();
    (["limit", "per s", "MB/s", "p50", "p99", "max", "CPU us"], rows)
}

fn loopback_round_trips(span: Duration) -> Result<Limit> {
    let (mut near, mut far) = pair()?;
    let echo = thread::spawn(move || {
        let (mut room, cpu) = ([0; ROUND_TRIP_BYTES], Stopwatch::of_thread());
        while far.read_exact(&mut room).is_ok() && far.write_all(&room).is_ok() {}
        cpu.elapsed_s()
    });
    let mut latency = histogram();
    let mut room = [3; ROUND_TRIP_BYTES];
    let started = Instant::now();
    while latency.is_empty() || started.elapsed() < span {
        let sent = Instant::now();
        near.write_all(&room)?;
        near.read_exact(&mut room)?;
        latency.record(sent.elapsed().as_nanos() as u64)?;
    }
    let seconds = started.elapsed().as_secs_f64();
    drop(near);
    let cpu_s = echo.join().map_err(|_| anyhow!("the echo server's thread panicked"))?;
    let per_s = latency.len() as f64 / seconds;
    Ok(Limit {
        what: format!("{ROUND_TRIP}, {ROUND_TRIP_BYTES} B"),
        per_s,
        mb_s: per_s * ROUND_TRIP_BYTES as f64 / 1e6,
        latency: Percentiles::of(&latency),
        cpu_us: Some(cpu_s * 1e6 / latency.len() as f64),
    })
}

fn memory_copy(span: Duration) -> Limit {
    // The buffer is larger than any CPU cache.
    let from = vec![1_u8; COPY_BYTES];
    let mut to = vec![0_u8; COPY_BYTES];
    let started = Instant::now();
    let mut copies = 0;
    while copies == 0 || started.elapsed() < span {
        to.copy_from_slice(std::hint::black_box(&from));
        std::hint::black_box(&mut to);
        copies += 1;
    }
    let per_s = f64::from(copies) / started.elapsed().as_secs_f64();
    Limit {
        what: format!("memory copy, {}", Bytes(COPY_BYTES as u64)),
        per_s,
        mb_s: per_s * COPY_BYTES as f64 / 1e6,
        ..Limit::default()
    }
}

fn pair() -> Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let near = TcpStream::connect(listener.local_addr()?)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

/// The workloads with small requests that are used if none is given.
const SMALL: [&str; 3] = ["produce-100b", "produce-4k-1", "group-commit"];
const ROUND_TRIP: &str = "loopback round trip";
const ROUND_TRIP_BYTES: usize = 128;
const COPY_BYTES: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_is_found() {
        let folder = tempfile::tempdir_in(env!("OUT_DIR")).expect("a folder");
        let workload = Workload::load("produce-64k").expect("it comes along");
        let span = Duration::from_millis(20);
        let Limits { found: limits, missing } = measure_for(&[workload], 1, folder.path(), span);
        assert_eq!((limits.len() > 6, missing), (true, vec![]));
        assert!(limits.iter().all(|limit| limit.per_s > 0.0 && limit.mb_s > 0.0), "{limits:?}");
        let exchanges =
            ["loopback", "durable"].map(|way| format!("{way} exchange, 2 connections × 8 "));
        for start in exchanges.iter().map(String::as_str).chain(["disk commit, 16 × "]) {
            assert!(limits.iter().any(|limit| limit.what.starts_with(start)), "{limits:?}");
        }
        let probe = |limits: &[Limit]| DiskProbe::create(folder.path(), limits).expect("room");
        assert!(probe(&[]).is_none());
        assert!(probe(&limits).expect("the disk has a limit").mb_s().expect("a rate") > 0.0);
        assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 0, "no file stays");
    }

    #[test]
    fn a_disk_that_fails_leaves_the_other_limits() {
        let folder = tempfile::tempdir().expect("a folder");
        let limits = measure(&folder.path().join("missing"), Duration::from_millis(1));
        assert_eq!((limits.found.len(), limits.missing.len()), (7, 1), "{limits}");
        assert!(limits.to_string().contains("not measured: the disk below"), "{limits}");
    }
}

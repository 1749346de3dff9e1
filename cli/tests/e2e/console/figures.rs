//! The console's figures in perf/FEATURES.md. They print times, and run only in `.ci/measure console`.

use std::fs;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::{Console, LIMIT, cluster, odradek};
use crate::figures::is_wanted;
use crate::support::broker::{self, Broker};
use crate::support::eventually;
use crate::support::raw::{self, Bytes, Met};

const TOPICS: usize = 100;
const PARTITIONS: i32 = 100;
const GROUPS: usize = 2_000;
const PAGES: [&str; 16] = [
    "/",
    "/nodes",
    "/map",
    "/topics",
    "/topics/t7",
    "/groups",
    "/groups/g7",
    "/events",
    "/clients",
    "/topics/t7/records",
    "/topics/t7/producers",
    "/topics/t7/settings",
    "/nodes/2",
    "/moves",
    "/transactions",
    "/security",
];

#[test]
fn an_idle_console_takes_little_memory() {
    if !is_wanted() {
        return;
    }
    let (console, listener) = Console::reserve();
    let nodes = [Broker::own(&["odradek.console.listener="]), Broker::own(&[&listener])];
    let print = |when: &str| {
        thread::sleep(Duration::from_secs(3));
        let [without, with] = [0, 1].map(|at| nodes[at].memory_allocated() >> 10);
        println!("{when}: {without} KiB without the console, {with} KiB with it");
    };
    print("after the start");
    assert_eq!(console.text("/").0, 200);
    print("after a page");
}

#[test]
fn pages_of_a_large_cluster_are_quick_and_spare_its_clients() {
    if !is_wanted() {
        return;
    }
    let (nodes, console) = cluster(false, &[]);
    fill(&nodes);
    let timed = |path: &str| {
        let started = Instant::now();
        assert_eq!(console.text(path).0, 200, "{path}");
        started.elapsed()
    };
    println!("| page | first request | slowest of the next 10, 0.2 s apart |");
    for path in PAGES {
        let first = timed(path);
        let next = (0..10).map(|_| {
            thread::sleep(Duration::from_millis(200));
            timed(path)
        });
        println!("| {path} | {first:.0?} | {:.0?} |", next.max().expect("ten"));
    }
    assert_eq!(console.get("/groups").1["groups"]["total"], GROUPS);

    let mut p99 = [Vec::new(), Vec::new()];
    for open in [0, 10, 10, 0, 0, 10, 10, 0, 0, 10] {
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            for (nth, path) in PAGES.into_iter().take(open).enumerate() {
                let (is_over, timed) = (&is_over, &timed);
                scope.spawn(move || {
                    thread::sleep(Duration::from_millis(500 * nth as u64));
                    while !is_over.load(Ordering::Relaxed) {
                        timed(path);
                        thread::sleep(Duration::from_secs(5));
                    }
                });
            }
            p99[usize::from(open > 0)].push(end_to_end_p99_us(&nodes[0]));
            is_over.store(true, Ordering::Relaxed);
        });
    }
    p99.iter_mut().for_each(|rounds| rounds.sort_unstable());
    let ratio = p99[1][2] as f64 / p99[0][2] as f64;
    println!("p99 in µs without pages {:?}, with ten {:?}; medians {ratio:.2} ×", p99[0], p99[1]);
}

/// Creates the partitions, and groups that have each committed five of them.
fn fill(nodes: &[Broker]) {
    for topic in (0..TOPICS).map(|nth| format!("t{nth}")) {
        let size = ["--partitions", &PARTITIONS.to_string(), "--replication-factor", "1"];
        odradek(&nodes[0], &[], &[&["topic", "create", &topic][..], &size].concat());
    }
    let mut streams: Vec<_> = nodes.iter().map(|it| raw::connect(it.socket_address())).collect();
    // FindCoordinator creates the offsets topic.
    raw::meet(nodes[0].socket_address(), &Bytes::new().string("g0").request(10, 0, false), LIMIT);
    for group in 0..GROUPS {
        let head = Bytes::new().string(&format!("g{group}")).i32(-1).string("").i64(-1);
        let head = head.i32(1).string(&format!("t{}", group % TOPICS)).i32(5);
        let commit = (0..5).fold(head, |all, index| all.i32(index).i64(0).string(""));
        let commit = commit.request(8, 2, false);
        eventually("the group's coordinator accepts the commit", LIMIT, || {
            let is_accepted = |stream: &mut std::net::TcpStream| {
                stream.write_all(&commit).expect("a small request");
                matches!(raw::read_frame(stream, LIMIT), Met::Responded(it) if it.ends_with(&[0, 0]))
            };
            streams.iter_mut().any(is_accepted).then_some(())
        });
    }
}

fn end_to_end_p99_us(node: &Broker) -> u64 {
    let home = broker::home();
    let json = home.path().join("run.json");
    let run = ["perf", "run", "end-to-end", "--quiet", "--warmup", "1s", "--duration", "10s"];
    odradek(node, &["--json", &json.display().to_string()], &run);
    let result = fs::read(json).expect("the report is written");
    let result: perf::Comparison = serde_json::from_slice(&result).expect("JSON of the result");
    let result = &result.workloads[0].rounds[0][0];
    result.loads.iter().find(|it| it.end_to_end).expect("the consumer").latency.p99 / 1000
}

//! Pods whose addresses change while DNS is up to 30 s late, and a leader that its followers cannot reach.
//! A case fails if a record is lost, an error reaches the application, or writes never go on. A time beyond
//! its goal is only marked. They need root, iproute2 and iptables.
//!
//! `ODRADEK_KILL_ROUNDS` sets the number of rounds. In a round, each case has a cluster of its own, and all
//! run side by side.

mod dns;
mod pods;
mod writer;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use self::pods::{PODS, Pods, chart_seconds, odradek};
use self::writer::Writer;
use super::is_wanted;
use crate::kill_brokers::rounds;
use crate::support::needs::skip_without_devices;

/// A cluster under load.
struct Scene {
    pods: Pods,
    writes: Writer,
    transactions: Writer,
    round: usize,
}

/// A line of the result, and whether the case passes with it.
type Figure = (String, bool);
type Case = fn(&mut Scene) -> Vec<Figure>;

const CASES: [(&str, Case); 3] = [
    ("a rolling restart at new addresses", roll),
    ("all pods return at each other's addresses", swap),
    ("a leader's port is closed to its followers", close_port),
];

#[test]
fn writes_go_on() {
    if !is_wanted() {
        return;
    }
    if !pods::are_possible() {
        return skip_without_devices();
    }
    let mut misses = 0;
    for round in 0..rounds().unwrap_or(1) as usize {
        let running = CASES.map(|(name, case)| (name, thread::spawn(move || measure(case, round))));
        for (name, measuring) in running {
            let figures = measuring.join().unwrap_or_else(|_| vec![broken()]);
            println!("round {}: {name}", round + 1);
            for (text, is_met) in figures {
                println!("    {} {text}", if is_met { "ok    " } else { "FAILED" });
                misses += usize::from(!is_met);
            }
        }
    }
    assert_eq!(misses, 0, "cases have failed");
}

fn measure(case: Case, round: usize) -> Vec<Figure> {
    let mut delays = DELAYS;
    delays.rotate_right(round % PODS);
    let pods = Pods::install(delays, CLIENTS_DELAY);
    let (writes, transactions) =
        (Writer::start("writes", false), Writer::start("transactions", true));
    odradek("status --wait");
    let mut scene = Scene { pods, writes, transactions, round };
    let measured = catch_unwind(AssertUnwindSafe(|| case(&mut scene)));
    let mut figures = measured.unwrap_or_else(|_| vec![broken()]);
    let Scene { pods, writes, transactions, .. } = scene;
    figures.push(match (writes.finish(false), transactions.finish(true)) {
        (Ok(plain), Ok(committed)) => (
            format!("all {} acknowledged records are there, once and in order", plain + committed),
            true,
        ),
        (Err(why), _) | (_, Err(why)) => (why, false),
    });
    if let Some((text, _)) = figures.iter_mut().find(|(_, is_met)| !is_met) {
        *text += &format!(" (the logs are in {})", pods.keep_logs().display());
    }
    figures
}

/// Replaces the pods as a StatefulSet does: the last one first, and each once the one before has been ready
/// for `minReadySeconds`.
fn roll(Scene { pods, writes, transactions, .. }: &mut Scene) -> Vec<Figure> {
    let began = Instant::now();
    for pod in (0..PODS).rev() {
        pods.delete(&[pod]);
        thread::sleep(SCHEDULING);
        let address = pods.unused_address();
        pods.create(pod, address);
        pods.wait_until_ready(pod, chart_seconds("minReadySeconds"));
    }
    let took = began.elapsed();
    // The last pod's leaders return meanwhile.
    sleep_until(pods.dns.right_from().max(Instant::now()) + Duration::from_secs(15));
    let errors = [writes.errors(), transactions.errors()].concat();
    let goal = Duration::from_secs(1);
    vec![
        (format!("the restart took {took:.0?}"), true),
        pause("writes", &writes.longest_pause(began), goal),
        pause("transactions", &transactions.longest_pause(began), goal),
        (format!("errors that reached the application: {errors:?}; goal: none"), errors.is_empty()),
    ]
}

fn swap(Scene { pods, writes, transactions, round }: &mut Scene) -> Vec<Figure> {
    let all: [usize; PODS] = std::array::from_fn(|pod| pod);
    let mut addresses = all.map(|pod| pods.address(pod));
    addresses.rotate_left(1 + *round % (PODS - 1));
    pods.delete(&all);
    thread::sleep(SCHEDULING);
    all.into_iter().for_each(|pod| pods.create(pod, addresses[pod]));
    let (right, goal) = (pods.dns.right_from(), Duration::from_secs(5));
    sleep_until(right + goal + WATCH);
    vec![
        time("from DNS being right until writes go on", writes.resumed_after(right), goal),
        time(
            "from DNS being right until transactions go on",
            transactions.resumed_after(right),
            goal,
        ),
    ]
}

/// Every pod leads partitions of both topics.
fn close_port(Scene { pods, writes, transactions, round }: &mut Scene) -> Vec<Figure> {
    let (pod, goal) = (*round % PODS, REPLICA_LAG_TIME_MAX + Duration::from_secs(5));
    pods.close_port(pod, true);
    let closed = Instant::now();
    sleep_until(closed + goal + WATCH);
    let figures = vec![
        time("until writes go on", writes.resumed_after(closed), goal),
        (
            format!(
                "until transactions go on: {}; no goal",
                shown(transactions.resumed_after(closed))
            ),
            true,
        ),
    ];
    pods.close_port(pod, false);
    figures
}

/// Names the pause's start as the nodes' logs would.
fn pause(of: &str, pause: &Range<Instant>, goal: Duration) -> Figure {
    let began = (UNIX_EPOCH.elapsed().expect("a clock") - pause.start.elapsed()).as_secs();
    let began = format!("{:02}:{:02}:{:02}Z", began / 3600 % 24, began / 60 % 60, began % 60);
    time(&format!("longest pause of {of}, from {began}"), Some(pause.end - pause.start), goal)
}

fn time(what: &str, measured: Option<Duration>, goal: Duration) -> Figure {
    let mark = if measured.is_some_and(|it| it <= goal) { "" } else { ", MISSED" };
    (format!("{what}: {}; goal: {goal:?}{mark}", shown(measured)), measured.is_some())
}

fn shown(time: Option<Duration>) -> String {
    time.map_or("not by the end of the case".to_owned(), |it| format!("{:.2} s", it.as_secs_f64()))
}

fn broken() -> Figure {
    ("the case did not run to its end; see its panic".to_owned(), false)
}

fn sleep_until(time: Instant) {
    thread::sleep(time.saturating_duration_since(Instant::now()));
}

/// How late the pods' DNS caches are in the first round. Records of 30 s allow any time up to that.
const DELAYS: [Duration; PODS] =
    [Duration::from_secs(30), Duration::from_secs(20), Duration::from_secs(10)];
/// No broker can know of a client whose cache is later than those of all other pods, so this one's is not.
const CLIENTS_DELAY: Duration = Duration::from_secs(15);
/// The time between a pod's end and the start of its successor.
const SCHEDULING: Duration = Duration::from_secs(1);
/// How long a case goes on after its goal, to measure a miss and to see a relapse.
const WATCH: Duration = Duration::from_secs(40);
/// The default of `replica.lag.time.max.ms`, which the chart keeps.
const REPLICA_LAG_TIME_MAX: Duration = Duration::from_secs(30);

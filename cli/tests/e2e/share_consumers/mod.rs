//! Share consumers in Java, Go (franz-go) and Python (confluent-kafka, on librdkafka).
//!
//! Each language has a worker that runs until it is killed. It acknowledges a record by the
//! beginning of its value: `good` is accepted, `bad` rejected, `flaky` released once, and `poison`
//! always. It prints `got VALUE COUNT` for each delivery, and `done VALUE` once the broker has
//! confirmed an acceptance or a rejection.
//!
//! The gate runs `commands` and Java's workers. The other tests need `ODRADEK_KILL_ROUNDS`: `.ci/search MINUTES queues`.

mod commands;
mod directories;
mod kills;
mod mixed;
mod programs;
mod roles;

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use lean::SortedMap;
use tempfile::TempDir;

use crate::kill_brokers::long_rounds;
use crate::other_clients::confluent_kafka;
use crate::support::broker::{Broker, home};
use crate::support::client::{Record, create_topic, produce};
use crate::support::eventually;
use crate::support::fetched::fetched;
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::process::Running;
use crate::support::raw::{self, Bytes, Met};

const LIMIT: Duration = Duration::from_secs(120);
const TOPIC: &str = "jobs";
const PARTITIONS: i32 = 3;
/// Few partitions, so that the internal topics are created quickly, and no wait before a record's next delivery.
const SMALL: [&str; 3] = [
    "offsets.topic.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=3",
    "odradek.group.share.retry.backoff.ms=0",
];
const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

/// A running worker.
struct Worker {
    process: Running,
    home: TempDir,
}

/// A line of a worker's output.
#[derive(Debug, PartialEq)]
enum Event {
    Got(String, u32),
    Done(String),
}

impl Worker {
    fn start(mut command: Command, addresses: &str, group: &str) -> Self {
        let home = home();
        let out = File::create(home.path().join("out")).expect("a writable home");
        command.args([addresses, TOPIC, group]).stdout(out);
        Self { process: Running::start(command), home }
    }

    fn events(&mut self) -> Vec<Event> {
        assert_eq!(self.process.0.try_wait().expect("a child"), None, "the worker has ended");
        let text = fs::read_to_string(self.home.path().join("out")).expect("its output");
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let event = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["got", value, count] => Event::Got(value.into(), count.parse().expect("a number")),
            ["done", value] => Event::Done(value.into()),
            _ => panic!("{line}"),
        };
        lines.map(event).collect()
    }
}

/// Sets configs of a group, with IncrementalAlterConfigs.
fn configure(broker: &Broker, group: &str, configs: &[(&str, &str)]) {
    let count = i32::try_from(configs.len()).expect("few");
    let mut request = Bytes::new().i32(1).raw(&[32]).string(group).i32(count);
    for (key, value) in configs {
        request = request.string(key).raw(&[0]).string(value);
    }
    let request = request.raw(&[0]).request(44, 0, false);
    let Met::Responded(response) = raw::meet(broker.socket_address(), &request, raw::LIMIT) else {
        panic!("no response")
    };
    assert_eq!(response[12..14], [0, 0], "{}", String::from_utf8_lossy(&response));
}

/// The value of the record with this number.
fn job(number: i32) -> String {
    let kind = match number % 20 {
        3 | 13 => "flaky",
        7 => "bad",
        9 => "poison",
        _ => "good",
    };
    format!("{kind}-{number}")
}

fn produce_jobs(addresses: &str, numbers: std::ops::Range<i32>) {
    let records: Vec<_> = numbers.map(|n| Record::of(job(n)).to(n % PARTITIONS)).collect();
    produce(addresses, &[], TOPIC, &records);
}

/// Two workers share a queue. Each record is delivered as often as its acknowledgements demand.
fn workers_share_a_queue(worker: impl Fn() -> Command) {
    const COUNT: i32 = 200;
    let broker = Broker::own(&SMALL);
    configure(&broker, "workers", &[EARLIEST, ("share.delivery.count.limit", "3")]);
    create_topic(broker.address(), TOPIC, PARTITIONS, &[]);
    let mut workers = [(); 2].map(|()| Worker::start(worker(), broker.address(), "workers"));
    produce_jobs(broker.address(), 0..COUNT);
    let deliveries = |value: &str| match value.split('-').next() {
        Some("poison") => vec![1, 2, 3],
        Some("flaky") => vec![1, 2],
        _ => vec![1],
    };
    let expected: SortedMap<_, _> = (0..COUNT).map(|n| (job(n), deliveries(&job(n)))).collect();
    let finished: Vec<_> =
        expected.keys().filter(|it| !it.starts_with("poison")).cloned().collect();
    let (got, done) = eventually("all records are finished", LIMIT, || {
        let (mut got, mut done) = (SortedMap::<_, Vec<_>>::new(), Vec::new());
        for event in workers.iter_mut().flat_map(Worker::events) {
            match event {
                Event::Got(value, count) => got.entry(value).or_default().push(count),
                Event::Done(value) => done.push(value),
            }
        }
        got.values_mut().for_each(|counts| counts.sort_unstable());
        done.sort();
        let has_all = got.values().flatten().count() >= expected.values().flatten().count();
        (has_all && done.len() >= finished.len()).then_some((got, done))
    });
    assert_eq!(got, expected);
    assert_eq!(done, finished);
}

#[test]
fn java_workers_share_a_queue() {
    let Some(java) = Java::get() else { return };
    let classes = home();
    java.compile("Worker.java", classes.path());
    workers_share_a_queue(|| java.own_command("Worker", classes.path(), &[]));
}

#[test]
fn franz_go_workers_share_a_queue() {
    let Some(_) = long_rounds() else { return };
    if Need::Go.is_missing() {
        return;
    }
    let build = |folder: &Path| {
        crate::exactly_once::go_program(folder, "worker", include_str!("worker.go"))
    };
    let folder = fetched("franz-go-worker", build);
    workers_share_a_queue(|| Command::new(folder.join("worker")));
}

#[test]
fn librdkafka_workers_share_a_queue() {
    let Some(home) = long_rounds().and_then(|_| confluent_kafka()) else { return };
    workers_share_a_queue(|| {
        let mut command = Command::new(home.join("bin/python"));
        command.args(["-c", include_str!("worker.py")]);
        command
    });
}

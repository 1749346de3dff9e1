//! The long checks of mirrors, and the figures of `perf/FEATURES.md`. The parts `mirrors` of `.ci/search` and
//! `.ci/measure` run them.
//!
//! The checks run if `ODRADEK_KILL_ROUNDS` is set, and the figures if `ODRADEK_FIGURES` is. They only print times.
//! `ODRADEK_FIGURES=small` tries the figures' tests with sizes that are too small to measure anything.

mod application;
mod cost;
mod distance;
mod equal;
mod failover;
mod from_kafka;
mod gaps;
mod switches;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::{Offset, TopicPartitionList};
use serde_json::Value;

use crate::support::broker::binary;
use crate::support::client::{self, LIMIT};
use crate::support::eventually;
use crate::support::process::{self, Finished};

/// What lets brokers start quickly, and groups form at once. Kafka ignores the key of the console.
const QUICK: [&str; 4] = [
    super::NO_CONSOLE,
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];
/// The size of the values that [`fill`] writes.
const VALUE_BYTES: usize = 1000;

/// One of two sizes of a figure's test.
fn size(full: usize, small: usize) -> usize {
    if std::env::var_os("ODRADEK_FIGURES").is_some_and(|it| it == "small") { small } else { full }
}

/// Runs an `odradek` command against any cluster. Spaces separate the arguments in `line`.
fn attempt(servers: &str, line: &str, input: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--bootstrap-server", servers]);
    process::run(command, input.as_bytes(), 2 * LIMIT)
}

fn run(servers: &str, line: &str) -> String {
    attempt(servers, line, "").expect_success()
}

fn json(servers: &str, line: &str) -> Value {
    serde_json::from_str(&attempt(servers, &format!("{line} --json"), "").out).unwrap_or_default()
}

/// Waits until a command prints `phrase`.
fn await_output(servers: &str, line: &str, phrase: &str) {
    eventually(&format!("{line} prints {phrase:?}"), LIMIT, || {
        std::thread::sleep(Duration::from_millis(100));
        attempt(servers, line, "").out.contains(phrase).then_some(())
    });
}

/// A client for [`ends`]. With librdkafka's default, it would get the last stable offsets.
fn probe(servers: &str) -> BaseConsumer {
    client::consumer(servers, &[("isolation.level", "read_uncommitted"), ("log_level", "0")])
}

/// The high watermarks of a topic; `None` until all its partitions have a leader that responds.
fn ends(probe: &BaseConsumer, topic: &str) -> Option<Vec<i64>> {
    let timeout = Duration::from_secs(5);
    let metadata = probe.fetch_metadata(Some(topic), timeout).ok()?;
    let count =
        metadata.topics().first().map(|it| it.partitions().len() as i32).filter(|it| *it > 0)?;
    let mut all = TopicPartitionList::new();
    for partition in 0..count {
        all.add_partition_offset(topic, partition, Offset::End).expect("an offset");
    }
    let found = probe.offsets_for_times(all, timeout).ok()?;
    let elements = found.elements();
    elements
        .iter()
        .map(|it| it.error().ok().and(it.offset().to_raw()).filter(|at| *at >= 0))
        .collect()
}

/// Waits until the high watermarks of a topic add up to `count` or more, and returns their sum.
fn await_records(probe: &BaseConsumer, topic: &str, count: usize) -> usize {
    eventually(&format!("{topic} has {count} records"), 2 * LIMIT, || {
        Some(ends(probe, topic)?.iter().sum::<i64>() as usize).filter(|it| *it >= count)
    })
}

fn await_equal_ends(source: &str, copy: &str, topic: &str) {
    let [source, copy] = [source, copy].map(probe);
    eventually(&format!("{topic} is copied"), LIMIT, || {
        (ends(&source, topic)? == ends(&copy, topic)?).then_some(())
    });
}

/// Writes `count` records to the partitions in turn, as fast as the brokers accept them.
fn fill(servers: &str, topic: &str, partitions: usize, count: usize) {
    let settings = [("enable.idempotence", "true"), ("linger.ms", "20")];
    let producer: BaseProducer = client::config(servers, &settings).create().expect("a producer");
    for number in 0..count {
        let mut value = [b'.'; VALUE_BYTES];
        value[..8].copy_from_slice(&(number as u64).to_be_bytes());
        let partition = (number % partitions) as i32;
        let mut record = BaseRecord::<(), [u8]>::to(topic).partition(partition).payload(&value);
        while let Err((error, returned)) = producer.send(record) {
            assert_eq!(
                error.rdkafka_error_code(),
                Some(rdkafka::types::RDKafkaErrorCode::QueueFull)
            );
            producer.poll(Duration::from_millis(5));
            record = returned;
        }
    }
    eventually("all records are sent", LIMIT, || {
        (0..producer.in_flight_count()).for_each(|_| producer.poll(Duration::ZERO));
        (producer.in_flight_count() == 0).then_some(())
    });
}

/// The batches in a partition's segments, in the log directory of a stopped broker.
fn batches(data: &Path, topic: &str, partition: usize) -> Vec<Vec<u8>> {
    let files = fs::read_dir(data.join(format!("{topic}-{partition}"))).expect("a partition");
    let mut segments: Vec<_> = files.map(|it| it.expect("an entry").path()).collect();
    segments.retain(|it| it.extension().is_some_and(|kind| kind == "log"));
    segments.sort();
    let mut batches = Vec::new();
    for segment in segments {
        let bytes = fs::read(segment).expect("a segment");
        batches.extend(split(&bytes).map(<[u8]>::to_vec));
    }
    batches
}

/// The complete batches at the beginning of `bytes`.
fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*bytes.get(8..)?.first_chunk()?) as usize;
        let (batch, rest) = bytes.split_at_checked(12 + length).filter(|_| length > 0)?;
        bytes = rest;
        Some(batch)
    })
}

fn base_offset(batch: &[u8]) -> i64 {
    i64::from_be_bytes(*batch.first_chunk().expect("a batch"))
}

/// Compares byte for byte, but prints only offsets.
fn assert_same(what: &str, originals: &[Vec<u8>], copies: &[Vec<u8>]) {
    let differing = originals.iter().zip(copies).find(|(original, copy)| original != copy);
    let offsets = differing.map(|(original, copy)| (base_offset(original), base_offset(copy)));
    assert_eq!(offsets, None, "the first batches that differ in {what}");
    assert_eq!(originals.len(), copies.len(), "the batches of {what}");
    assert!(!originals.is_empty(), "{what} is empty");
}

//! Tiered storage against MinIO and a directory, and beside Apache Kafka on a shared directory.
//!
//! `ODRADEK_TEST_STORE=s3|gcs|azure` moves the tests to that store, except those that work on the
//! directory's files.

mod any_store;
mod compacted;
mod failing_store;
mod figures;
mod full_disk;
mod guards;
mod kafka;
mod kills;
mod replay;
mod replicas;
mod restore;
mod seen;
mod slips;
mod stores;
mod sweeper;
mod undelete;

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::Offset;

use crate::admin_port::scrape;
use crate::support::broker::{Broker, binary};
use crate::support::bucket::Bucket;
use crate::support::client::{self, ENDLESS, LIMIT, Record};
use crate::support::process::Finished;
use crate::support::{eventually, process};

/// Node settings with which records leave the disk within a second.
const PROMPT: [&str; 2] = [
    "log.retention.check.interval.ms=200",
    "rlmm.config.remote.log.metadata.topic.num.partitions=2",
];

/// The configs of a topic that keeps only its active segment on disk.
const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("segment.bytes", "1048576"),
    ("local.retention.bytes", "1"),
    ("retention.ms", "-1"),
];

/// About a hundred records fill a segment.
const RECORD_BYTES: usize = 10_000;

/// The settings of a node that uses `bucket` and deletes a deleted topic's objects at once, and `more`.
fn settings(bucket: &Bucket, more: &[&str]) -> Vec<String> {
    let store = bucket.settings().into_iter();
    let own = PROMPT.iter().chain(&["odradek.tier.delete.grace.ms=0"]).chain(more);
    store.chain(own.map(|it| (*it).to_owned())).collect()
}

fn borrowed(settings: &[String]) -> Vec<&str> {
    settings.iter().map(String::as_str).collect()
}

/// Runs a command of the binary against a cluster.
fn odradek(addresses: &str, line: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--bootstrap-server", addresses]);
    process::run(command, b"", LIMIT)
}

fn value_at(offset: i64) -> Vec<u8> {
    let mut value = format!("{offset}/").into_bytes();
    value.resize(RECORD_BYTES, b'a' + (offset % 26) as u8);
    value
}

/// Recent, because a segment with old records is due to roll.
fn time_at(offset: i64) -> i64 {
    static BEGAN: LazyLock<Duration> = LazyLock::new(|| UNIX_EPOCH.elapsed().expect("a clock"));
    i64::try_from(BEGAN.as_millis()).expect("fits") + 10 * offset
}

/// Writes the records with these offsets to partition 0.
fn fill(addresses: &str, topic: &str, offsets: Range<i64>) {
    let record = |at| Record { timestamp_ms: Some(time_at(at)), ..Record::of(value_at(at)).to(0) };
    let records: Vec<_> = offsets.clone().map(record).collect();
    let settings = [&ENDLESS[..], &[("batch.size", "100000")]].concat();
    let written = client::produce(addresses, &settings, topic, &records);
    assert_eq!(written, offsets.map(|offset| (0, offset)).collect::<Vec<_>>());
}

/// Asserts that partition 0 has the records that [`fill`] wrote at these offsets.
fn assert_records(addresses: &str, topic: &str, offsets: Range<i64>) {
    let count = offsets.clone().count();
    let read = client::consume(addresses, topic, 0, Offset::Offset(offsets.start), count);
    for (message, offset) in read.iter().zip(offsets) {
        assert_eq!(message.offset(), offset);
        assert!(message.payload() == Some(&value_at(offset)), "the value at offset {offset}");
    }
}

fn watermarks(address: &str, topic: &str, partition: i32) -> (i64, i64) {
    client::watermarks(&client::consumer(address, &[]), topic, partition)
}

/// The base offsets of the segment files of partition 0 in a data directory.
fn local_segments(data: &Path, topic: &str) -> Vec<i64> {
    let files = fs::read_dir(data.join(format!("{topic}-0"))).into_iter().flatten().flatten();
    let names = files.map(|file| file.file_name().to_string_lossy().into_owned());
    let mut bases: Vec<i64> =
        names.filter_map(|it| it.strip_suffix(".log")?.parse().ok()).collect();
    bases.sort_unstable();
    bases
}

/// Waits until the broker has only the active segment of partition 0, and returns its base offset.
fn await_offload(broker: &Broker, topic: &str) -> i64 {
    eventually("the closed segments leave the disk", LIMIT, || {
        match local_segments(&broker.data(), topic)[..] {
            [base] if base > 0 => Some(base),
            _ => None,
        }
    })
}

/// The keys of a topic's objects that end in `suffix`, by offset.
fn objects(bucket: &Bucket, topic: &str, suffix: &str) -> Vec<String> {
    let mut keys = bucket.objects();
    keys.retain(|key| key.starts_with(&format!("{topic}-")) && key.ends_with(suffix));
    keys
}

/// The value of a metric without labels.
fn metric(broker: &Broker, name: &str) -> u64 {
    let all = scrape(broker.admin());
    *all.get(name).unwrap_or_else(|| panic!("no metric is called {name}")) as u64
}

//! `kill -9` of brokers while they upload to a bucket: no record is lost, and no object is left behind.
//! `ODRADEK_KILL_ROUNDS` sets the number of kills.

use std::thread;
use std::time::{Duration, Instant};

use super::{TIERED, borrowed, objects, odradek, settings};
use crate::kill_brokers::{Load, PARTITIONS, TOPIC, number, rounds, verify};
use crate::kill_nine::Random;
use crate::support::bucket::Bucket;
use crate::support::client::LIMIT;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::needs::is_slow_run;

#[test]
fn no_record_is_lost_and_no_object_leaks_when_brokers_are_killed() {
    if !Bucket::is_available() {
        return;
    }
    let mut random = Random(number("ODRADEK_KILL_SEED").unwrap_or(0x2545_f491_4f6c_dd1d) | 1);
    let bucket = Bucket::start();
    let settings = settings(&bucket, &["odradek.tier.sweep.interval.ms=500"]);
    let mut cluster = Cluster::start(&borrowed(&settings));
    // A segment a second in each partition, so that kills meet uploads.
    let configs = [&TIERED[..], &[("segment.ms", "1000")]].concat();
    cluster.create_topic(TOPIC, i32::try_from(PARTITIONS).expect("few"), &configs);
    let load = Load::start(&cluster.addresses(), Random(random.below(u64::MAX) | 1));
    eventually("uploads run", LIMIT, || objects(&bucket, TOPIC, ".log").pop());
    let kills = rounds().unwrap_or(if is_slow_run() { 2 } else { 1 });
    for _ in 0..kills {
        let victim = &mut cluster.brokers[usize::try_from(random.below(3)).expect("few")];
        victim.kill();
        load.killed();
        thread::sleep(Duration::from_millis(random.below(2) * random.below(3_000)));
        victim.restart();
        cluster.in_sync(TOPIC);
        thread::sleep(Duration::from_millis(random.below(1_000)));
        eventually("every partition is written to", LIMIT, || load.pause());
    }
    let sent = load.finish();
    verify(&cluster, &sent);
    let segments = objects(&bucket, TOPIC, ".rsm-manifest").len();
    println!("{} records in {segments} remote segments, {kills} kills", sent.iter().sum::<u64>());
    // The short form does not wait for the deletion.
    if rounds().is_none() && !is_slow_run() {
        return;
    }
    // An object that no record of the metadata topic names would stay.
    odradek(&cluster.addresses(), &format!("topic delete {TOPIC}")).expect_success();
    let began = Instant::now();
    // Listing all objects again and again would take the CPU from their deletion.
    while bucket.has_objects(&format!("{TOPIC}-")) || !objects(&bucket, TOPIC, "").is_empty() {
        assert!(began.elapsed() < LIMIT * 2, "{}", describe_leftovers(&bucket));
        thread::sleep(Duration::from_millis(500));
    }
    println!("all objects are deleted after {:.0?}", began.elapsed());
}

/// Counts twice, which distinguishes a slow deletion from a leak.
fn describe_leftovers(bucket: &Bucket) -> String {
    let before = objects(bucket, TOPIC, "").len();
    thread::sleep(Duration::from_secs(10));
    let left = objects(bucket, TOPIC, "");
    let (after, first) = (left.len(), &left[..left.len().min(10)]);
    format!("{before} objects were not deleted in time; 10 s later {after} are left: {first:?}")
}

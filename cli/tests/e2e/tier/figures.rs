//! The figures of tiered storage in perf/FEATURES.md. They print times, and run only in `.ci/measure tier`.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use wire::cursor::Cursor;

use super::replicas::create_on_first;
use super::restore::{BACKUPS, tier};
use super::{PROMPT, TIERED, await_offload, borrowed, metric, odradek, settings, value_at};
use crate::figures::is_wanted;
use crate::kill_brokers::number;
use crate::support::broker::{Broker, home};
use crate::support::bucket::Bucket;
use crate::support::client::{self, ENDLESS, LIMIT, Producer, Record, create_topic};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::far_server::FarServer;
use crate::support::raw::{self, Bytes};

const PATIENCE: Duration = Duration::from_mins(30);

/// `ODRADEK_HISTORY_GIB` changes the size.
#[test]
fn a_replica_joins_a_long_history() {
    if !is_wanted() {
        return;
    }
    let gib = number("ODRADEK_HISTORY_GIB").unwrap_or(10);
    let bucket = home();
    let url = format!("odradek.tier.url=file://{}", bucket.path().display());
    let cluster = Cluster::start(&[&PROMPT[..], &[&*url]].concat());
    let addresses = cluster.addresses();
    create_on_first(&cluster, &[TIERED[0], TIERED[2], TIERED[3]]);
    let producer = Producer::new(&addresses, &ENDLESS);
    let records = vec![Record::of(vec![7; 1 << 19]).to(0); 128];
    // Half a segment more, which is the average tail.
    for _ in 0..=gib * 16 {
        assert!(producer.send_all("history", &records).iter().all(Result::is_ok));
    }
    await_offload(&cluster.brokers[0], "history");
    let began = Instant::now();
    odradek(&addresses, "topic alter history --replication-factor 2 --yes").expect_success();
    println!("a replica of {gib} GiB of history is in sync after {:.2?}", began.elapsed());
    let joins = || cluster.brokers.iter().map(|it| metric(it, "odradek_tier_joins_total"));
    eventually("the join is counted", LIMIT, || (joins().sum::<u64>() == 1).then_some(()));
}

#[test]
fn a_store_100_ms_away_is_replayed() {
    if !is_wanted() || !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    let far = FarServer::start(&bucket.address());
    let through_proxy = |it: String| it.replace(&bucket.address(), &far.address.to_string());
    let settings: Vec<_> = settings(&bucket, &[]).into_iter().map(through_proxy).collect();
    let mut broker = Broker::own(&borrowed(&settings));
    // 1 GiB in one partition, and 8 MiB in each of 200.
    for (topic, partitions, each) in [("one", 1, 16_384), ("many", 200, 128)] {
        far.set_delay_ms(0);
        create_topic(broker.address(), topic, partitions, &[TIERED[0], TIERED[3]]);
        let producer = Producer::new(broker.address(), &ENDLESS);
        for nth in 0..i64::from(partitions) * each / 128 {
            let record = Record::of(vec![7; 64 << 10]).to(nth as i32 % partitions);
            assert!(producer.send_all(topic, &vec![record; 128]).iter().all(Result::is_ok));
        }
        // This also rolls the last segments, so that nothing stays on the disk.
        let line = format!("topic alter {topic} --config local.retention.ms=1");
        odradek(broker.address(), &line).expect_success();
        await_status(&broker, topic, "local_bytes", 0);
        far.set_delay_ms(100);
        for _ in 0..3 {
            assert!(broker.stop().success());
            broker.restart();
            thread::sleep(Duration::from_secs(2));
            far.take_response_bytes();
            let Replay { first, all, bytes } = replay(&broker, topic, partitions, 0..each);
            println!(
                "{partitions} partitions: the first record after {first:.0?}, {:.0} MB/s, {:.3} bytes downloaded for each one delivered",
                bytes as f64 / 1e6 / all.as_secs_f64(),
                far.take_response_bytes() as f64 / bytes as f64
            );
        }
    }
}

/// `ODRADEK_SEGMENTS` changes the number for each of the 100 partitions.
#[test]
fn a_broker_with_many_remote_segments_restarts() {
    if !is_wanted() {
        return;
    }
    let (each, store) = (number("ODRADEK_SEGMENTS").unwrap_or(1_000) as i64, home());
    let url = format!("odradek.tier.url=file://{}", store.path().display());
    let mut broker = Broker::own(&[PROMPT[0], &url, "odradek.tier.sweep.interval.ms=15000"]);
    create_topic(broker.address(), "history", 100, &SMALL_SEGMENTS);
    let mut memory = Vec::new();
    for offsets in [0..1, 1..each] {
        let segments = 100 * offsets.end;
        fill_segments(&broker, offsets);
        for is_clean in [false, true] {
            if is_clean {
                assert!(broker.stop().success())
            } else {
                broker.kill()
            }
            let began = Instant::now();
            broker.restart();
            replay(&broker, "history", 100, 0..1);
            let stop = if is_clean { "a clean shutdown" } else { "kill -9" };
            println!(
                "{segments} segments are served {:.2?} into the start after {stop}",
                began.elapsed()
            );
        }
        // Without a reader, whose read-ahead would count too.
        assert!(broker.stop().success());
        broker.restart();
        await_status(&broker, "history", "remote_segments", segments);
        // Before the first sweep, and after it.
        memory.push([5, 25].map(|seconds| {
            thread::sleep(Duration::from_secs(seconds));
            // The sweeper's reads fill this cache, whose size is a setting.
            broker.memory_allocated() as i64 - metric(&broker, "odradek_cache_cold_bytes") as i64
        }));
    }
    let [replica, both] = [0, 1].map(|at| (memory[1][at] - memory[0][at]) / (100 * (each - 1)));
    println!("each takes {replica} bytes of memory, and {both} with the sweeper's share");
}

#[test]
fn a_hundred_partitions_are_restored() {
    if !is_wanted() || !Bucket::is_available() {
        return;
    }
    let (bucket, each) = (Bucket::start(), 100);
    let settings = settings(&bucket, &[BACKUPS]);
    let mut old = Broker::own(&borrowed(&settings));
    create_topic(old.address(), "history", 100, &SMALL_SEGMENTS);
    fill_segments(&old, 0..each);
    old.kill();
    let new = Broker::own(&borrowed(&settings));
    let began = Instant::now();
    let (is_ok, report) = tier(new.address(), "restore");
    assert!(is_ok && report["counts"]["segments"] == 100 * each, "{report}");
    let restored = began.elapsed();
    replay(&new, "history", 100, 0..1);
    println!(
        "{} segments are restored after {restored:.2?}, and each partition has been read from after {:.2?}",
        100 * each,
        began.elapsed()
    );
    let (consumer, mut firsts) = (client::consumer(new.address(), &[]), TopicPartitionList::new());
    for partition in 0..100 {
        firsts.add_partition_offset("history", partition, Offset::Beginning).expect("an offset");
    }
    consumer.assign(&firsts).expect("assigned");
    for _ in 0..100 * each {
        let message = &client::take(&consumer, 1)[0];
        assert!(message.payload() == Some(&value_at(message.offset())[..100]));
    }
}

/// With these, each record of [`fill_segments`] is a segment.
const SMALL_SEGMENTS: [(&str, &str); 4] =
    [TIERED[0], ("segment.ms", "5"), ("local.retention.ms", "1"), TIERED[3]];

/// Writes the records with these offsets to each of 100 partitions, and waits until all are only remote.
fn fill_segments(broker: &Broker, offsets: Range<i64>) {
    let producer = Producer::new(broker.address(), &ENDLESS);
    for offset in offsets.clone() {
        let record = Record::of(value_at(offset)[..100].to_vec());
        let records: Vec<_> = (0..100).map(|partition| record.clone().to(partition)).collect();
        assert!(producer.send_all("history", &records).iter().all(Result::is_ok));
        thread::sleep(Duration::from_millis(10));
    }
    await_status(broker, "history", "remote_segments", 100 * offsets.end);
    await_status(broker, "history", "local_bytes", 0);
}

/// Waits until `odradek tier status` has this figure for the topic.
fn await_status(broker: &Broker, topic: &str, figure: &str, wanted: i64) {
    eventually(&format!("{figure} of {topic} is {wanted}"), PATIENCE, || {
        thread::sleep(Duration::from_millis(500));
        let (_, status) = tier(broker.address(), "status");
        let mut topics = status["topics"].as_array()?.iter();
        topics.any(|it| it["name"] == topic && it[figure] == wanted).then_some(())
    });
}

struct Replay {
    first: Duration,
    all: Duration,
    /// Of whole batches.
    bytes: u64,
}

/// Reads these offsets of each partition with the default sizes of Java's consumer. It needs no client
/// library, whose start-up and parsing would be measured too.
fn replay(broker: &Broker, topic: &str, partitions: i32, offsets: Range<i64>) -> Replay {
    let mut unread: VecDeque<_> = (0..partitions).map(|it| (it, offsets.start)).collect();
    let (mut stream, mut buffer) = (raw::connect(broker.socket_address()), Vec::new());
    let (began, mut first, mut bytes) = (Instant::now(), None, 0);
    while !unread.is_empty() {
        assert!(began.elapsed() < PATIENCE, "{}", broker.log());
        let head = Bytes::new().i32(-1).i32(500).i32(1).i32(50 << 20).i8(0).i32(1).string(topic);
        let request = unread.iter().fold(head.i32(unread.len() as i32), |all, (index, offset)| {
            all.i32(*index).i64(*offset).i32(1 << 20)
        });
        let response = exchange(&mut stream, &request.request(1, 4, false), &mut buffer);
        for (index, next, size) in fetched(response, topic) {
            first = first.or(Some(began.elapsed()));
            bytes += size;
            // As in Java, a partition that got records goes to the end of the next request.
            unread.retain(|it| it.0 != index);
            unread.extend((next < offsets.end).then_some((index, next)));
        }
    }
    Replay { first: first.expect("a record"), all: began.elapsed(), bytes }
}

fn exchange<'a>(stream: &mut TcpStream, request: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
    stream.write_all(request).expect("a small request");
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a response");
    let length = u32::from_be_bytes(length) as usize;
    if buffer.len() < length {
        *buffer = vec![0; length];
    }
    stream.read_exact(&mut buffer[..length]).expect("a whole response");
    &buffer[..length]
}

/// The partitions with records in a Fetch response of version 4: index, next offset, and bytes of whole batches.
fn fetched(response: &[u8], topic: &str) -> Vec<(i32, i64, u64)> {
    let int = |bytes: &[u8], at: usize| Cursor::new(&bytes[at..]).i32().expect("a whole field");
    // The correlation id, the throttle time, one topic and its name.
    let (mut at, mut found) = (14 + topic.len() + 4, Vec::new());
    for _ in 0..int(response, at - 4) {
        // The index, the error code, two offsets and no aborted transactions.
        let (index, length) = (int(response, at), int(response, at + 26).max(0) as usize);
        let (mut records, mut next, mut size) = (&response[at + 30..][..length], 0, 0);
        at += 30 + length;
        while records.len() >= 12
            && let Some((batch, rest)) = records.split_at_checked(12 + int(records, 8) as usize)
        {
            next = Cursor::new(batch).i64().expect("a base offset") + i64::from(int(batch, 23)) + 1;
            (records, size) = (rest, size + batch.len() as u64);
        }
        found.extend((size > 0).then_some((index, next, size)));
    }
    found
}

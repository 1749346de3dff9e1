//! A store that hangs, loses an object or damages one: nothing is dropped, and no consumer skips records.

use std::thread;
use std::time::{Duration, Instant};

use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::Offset;

use super::{
    TIERED, assert_records, await_offload, borrowed, fill, local_segments, metric, objects,
    odradek, settings,
};
use crate::support::broker::Broker;
use crate::support::bucket::Bucket;
use crate::support::client::{self, LIMIT, create_topic};
use crate::support::eventually;

#[test]
fn producers_and_local_reads_go_on_while_the_store_hangs() {
    if !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    let broker =
        Broker::own(&borrowed(&settings(&bucket, &["odradek.tier.request.timeout.ms=1000"])));
    let address = broker.address();
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..150);
    let local_start = await_offload(&broker, "history");
    bucket.pause();
    fill(address, "history", 150..450);
    eventually("requests to the store time out", LIMIT, || {
        (metric(&broker, "odradek_tier_store_errors_total") > 0).then_some(())
    });
    assert_records(address, "history", local_start..450);
    assert_eq!(local_segments(&broker.data(), "history")[0], local_start);
    bucket.resume();
    assert!(await_offload(&broker, "history") > 300);
    assert_records(address, "history", 0..450);
}

#[test]
fn a_consumer_stops_at_a_missing_or_damaged_object_until_it_is_put_back() {
    if !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    let broker = Broker::own(&borrowed(&settings(&bucket, &[])));
    let address = broker.address();
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..400);
    await_offload(&broker, "history");
    let keys = objects(&bucket, "history", ".log");
    let (first, second) = (bucket.get(&keys[0]), bucket.get(&keys[1]));
    let mut flipped = first.clone();
    flipped[200] ^= 1;
    bucket.put(&keys[0], &flipped);
    bucket.delete(&keys[1]);
    // With this setting, an OFFSET_OUT_OF_RANGE would make the consumer skip to the end.
    let consumer =
        client::consumer(address, &[("auto.offset.reset", "latest"), ("log_level", "0")]);
    client::assign(&consumer, "history", 0, Offset::Offset(0));
    let mut offsets: Vec<i64> = Vec::new();
    let mut read_until = |what: &str, is_done: &dyn Fn(&[i64]) -> bool| {
        let deadline = Instant::now() + LIMIT;
        while !is_done(&offsets) {
            assert!(Instant::now() < deadline, "{what}: {}", broker.log());
            let polled = consumer.poll(Duration::from_millis(100)).and_then(Result::ok);
            offsets.extend(polled.map(|message| message.offset()));
        }
        offsets.clone()
    };
    let alarm = format!("{} is damaged", keys[0]);
    assert_eq!(read_until("the alarm", &|_| broker.log().contains(&alarm)).len(), 0);
    bucket.put(&keys[0], &first);
    let errors = metric(&broker, "odradek_tier_read_errors_total");
    let has_failed = || metric(&broker, "odradek_tier_read_errors_total") > errors + 1;
    let read = read_until("the next error", &|read| !read.is_empty() && has_failed());
    assert!(read.len() < 110, "{} records", read.len());
    bucket.put(&keys[1], &second);
    assert_eq!(read_until("the rest", &|read| read.len() == 400), (0..400).collect::<Vec<_>>());
}

#[test]
fn repeated_commands_wait_for_the_job_that_runs() {
    if !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    let broker = Broker::own(&borrowed(&settings(&bucket, &[])));
    let address = broker.address();
    bucket.pause();
    thread::scope(|scope| {
        let checks = [(); 3].map(|()| scope.spawn(|| odradek(address, "tier check")));
        // The first one cannot end meanwhile.
        thread::sleep(Duration::from_secs(2));
        bucket.resume();
        for check in checks {
            assert!(check.join().expect("it ends").expect_success().contains("No problem"));
        }
    });
}

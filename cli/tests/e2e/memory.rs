//! A node's resident memory stays within the sum in the manual.

use std::io::Write;

use config::Config;

use crate::support::broker::Broker;
use crate::support::client::{Record, create_topic, produce};
use crate::support::raw::{self, Bytes};

/// The manual's amounts for a partition, and for a connection with one small request.
const PARTITION_BYTES: u64 = 32 << 10;
const CONNECTION_BYTES: u64 = (16 + 64 + 128) << 10;

const PARTITIONS: i32 = 200;
const READERS: i32 = 50;

/// The budgets that this load does not use are as small as possible, so that they hide nothing.
const SETTINGS: [&str; 6] = [
    "cores.count=1",
    "cores.memory.bytes=33554432",
    "odradek.group.memory.bytes=1048576",
    "odradek.transaction.memory.bytes=1048576",
    "odradek.index.cache.bytes=1048576",
    "log.cleaner.dedupe.buffer.size=1048576",
];

#[test]
fn written_partitions_and_unread_responses_stay_within_the_stated_memory() {
    let broker = Broker::own(&SETTINGS);
    // How much of the executable is resident depends on the build, and the sum is for a release.
    let code = || broker.memory_now().saturating_sub(broker.memory_allocated());
    create_topic(broker.address(), "t", PARTITIONS, &[]);
    // Each large batch gets a chunk of 1 MiB, and the small one after it waits in the journal.
    for size in [600_000, 100] {
        let records: Vec<_> = (0..PARTITIONS).map(|to| Record::of(vec![7; size]).to(to)).collect();
        produce(broker.address(), &[], "t", &records);
    }
    let reader = |number: i32| {
        let fetch = Bytes::new().i32(-1).i32(0).i32(1).i32(i32::MAX).i8(0).i32(1).string("t");
        let fetch = fetch.i32(1).i32(number).i64(0).i32(i32::MAX).request(1, 4, false);
        let mut stream = raw::connect(broker.socket_address());
        stream.write_all(&fetch.repeat(16)).expect("small requests");
        stream
    };
    let readers: Vec<_> = (0..READERS).map(reader).collect();
    readers[0].peek(&mut [0]).expect("the first response has begun");
    produce(broker.address(), &[], "t", &[Record::of("last").to(0)]);

    let config = SETTINGS.iter().fold(Config::builder(), |builder, set| builder.set(set));
    let bound = config.build().expect("valid").memory_bound(1)
        + PARTITIONS as u64 * PARTITION_BYTES
        + READERS as u64 * CONNECTION_BYTES;
    let peak = broker.memory_peak() - code().saturating_sub(CODE_BYTES);
    println!("{} MiB at the peak, of {} MiB", peak >> 20, bound >> 20);
    assert!(peak <= bound, "{} MiB, above {} MiB", peak >> 20, bound >> 20);
}

/// The resident code of a release build.
const CODE_BYTES: u64 = 23 << 20;

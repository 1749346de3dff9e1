//! Floods of connections and of oversized requests.

use std::assert_matches;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use super::witness::Witness;
use crate::encryption::{kcat, secured, store};
use crate::support::broker::Broker;
use crate::support::client::{Record, create_topic, produce};
use crate::support::needs::Need;
use crate::support::raw::{self, Bytes, Met};

/// The number of half-open connections, if the limit on open files allows it.
const CROWD: usize = 10_000;
/// The memory limit per half-open connection, in bytes. It covers the task, the state, the 256-byte
/// receive buffer and allocator overhead.
const HALF_OPEN_MAX: u64 = 16 << 10;

/// Raises this process's soft limit on open files to its hard limit, and returns it.
fn open_files_max() -> usize {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both calls read or write the one struct, which lives until they return.
    let result = unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit);
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit)
    };
    assert_eq!(result, 0, "the soft limit may rise to the hard one");
    usize::try_from(limit.rlim_max).unwrap_or(usize::MAX)
}

/// The broker keeps a share of its descriptors for the logs, which is largest under a low limit.
fn crowd_size() -> usize {
    match open_files_max() {
        limit if limit >= 2 * CROWD => CROWD,
        limit => limit / 4,
    }
}

fn crowd(broker: &Broker, count: usize, first_words: &[u8]) -> Vec<TcpStream> {
    let meet = |_| {
        let mut stream = raw::connect(broker.socket_address());
        stream.write_all(first_words).expect("an open connection");
        stream
    };
    (0..count).map(meet).collect()
}

#[test]
fn half_open_connections_wait_without_cost() {
    // Run these cases in sequence: together they need more open files than a process may have.
    half_open_requests();
    if !Need::Kcat.is_missing() {
        half_open_handshakes();
    }
}

fn half_open_handshakes() {
    let count = crowd_size();
    let identity = format!("ssl.keystore.location={}", store("server.pem"));
    // Use a large listen backlog: a client that finds it full waits a second before it retries.
    let mut broker = secured("SSL", &[&identity, "socket.listen.backlog.size=4096"]);
    // The first bytes of a 512-byte ClientHello.
    let mut waiting = crowd(&broker, count, &[22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3]);
    kcat(&broker, &[], &["-P", "-t", "t"], "served\n").expect_success();
    let last = waiting.last_mut().expect("a crowd");
    last.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
    assert_eq!(last.read(&mut [0; 16]).expect("closed in time"), 0);
    super::assert_unharmed(&mut broker);
}

fn half_open_requests() {
    let count = crowd_size();
    let mut broker = super::broker();
    let witness = Witness::start(&broker);
    let before = broker.memory_now();
    // A third send nothing, a third half a length prefix, a third the start of a request.
    let silent = crowd(&broker, count / 3, b"");
    let stammering = crowd(&broker, count / 3, &[0, 0]);
    let started = crowd(&broker, count / 3, &Bytes::new().i32(100).i16(3).i16(1).0);
    thread::sleep(Duration::from_secs(2));
    witness.goes_on();
    let each = broker.memory_now().saturating_sub(before) / count as u64;
    println!("{count} half-open connections, {each} bytes each");
    assert!(each <= HALF_OPEN_MAX, "{each} bytes for each of {count} half-open connections");
    drop((silent, stammering, started));
    witness.finish();
    super::assert_unharmed(&mut broker);
}

#[test]
fn announced_bytes_are_not_believed() {
    open_files_max();
    let mut broker = super::broker();
    let witness = Witness::start(&broker);
    let announced = Bytes::new().i32(100 << 20).i16(0).i16(7).i32(7).string("raw").0;
    let announcers = crowd(&broker, 1500, &announced);
    thread::sleep(Duration::from_secs(3));
    witness.goes_on();
    drop(announcers);
    witness.finish();
    super::assert_unharmed(&mut broker);
}

#[test]
fn large_frames_begun_and_left_are_bounded() {
    open_files_max();
    let mut broker = super::broker();
    let witness = Witness::start(&broker);
    // Beyond its first 64 KiB, a request must reserve memory from a small budget before the broker reads on.
    let begun = Bytes::new().i32(100 << 20).i16(0).i16(7).i32(7).string("raw").raw(&[0; 100_000]).0;
    let starters: Vec<TcpStream> = (0..400)
        .map(|_| {
            let mut stream = raw::connect(broker.socket_address());
            stream.set_nonblocking(true).expect("a socket");
            // Write only as much as the socket accepts.
            let _ = stream.write(&begun);
            stream
        })
        .collect();
    thread::sleep(Duration::from_secs(3));
    witness.goes_on();
    drop(starters);
    witness.finish();
    super::assert_unharmed(&mut broker);
}

#[test]
fn requests_without_reading_the_responses_are_held_back() {
    let mut broker = super::broker();
    let witness = Witness::start(&broker);
    let request = Bytes::new().i32(-1).request(3, 1, false);
    let many = request.repeat(20_000);
    let talkers: Vec<TcpStream> = (0..50)
        .map(|_| {
            let mut stream = raw::connect(broker.socket_address());
            stream.set_nonblocking(true).expect("a socket");
            let _ = stream.write(&many);
            stream
        })
        .collect();
    thread::sleep(Duration::from_secs(2));
    witness.goes_on();
    drop(talkers);
    witness.finish();
    super::assert_unharmed(&mut broker);
}

#[test]
fn slow_readers_do_not_pin_memory() {
    let mut broker = super::broker();
    create_topic(broker.address(), "pinned", 1, &[]);
    let record = Record::of(vec![9; 900_000]).to(0);
    produce(broker.address(), &[("linger.ms", "0")], "pinned", &vec![record; 100]);
    let witness = Witness::start(&broker);
    // Fetch version 4 of everything from offset 0. The clients never read the response.
    let partition = Bytes::new().i32(0).i64(0).i32(i32::MAX);
    let topics = Bytes::new().i32(1).string("pinned").i32(1).raw(&partition.0);
    let fetch = Bytes::new().i32(-1).i32(0).i32(1).i32(i32::MAX).i8(0).raw(&topics.0);
    let fetch = fetch.request(1, 4, false);
    let readers = crowd(&broker, 300, &fetch.repeat(3));
    thread::sleep(Duration::from_secs(3));
    witness.goes_on();
    witness.finish();
    // A client that does read gets its whole response.
    let mut reader = readers.into_iter().next_back().expect("300");
    reader.set_read_timeout(Some(Duration::from_secs(20))).expect("a socket");
    let mut length = [0; 4];
    std::io::Read::read_exact(&mut reader, &mut length).expect("a response");
    assert!(i32::from_be_bytes(length) > 900_000);
    super::assert_unharmed(&mut broker);
}

/// A long-polling Fetch (version 4) for `count` partitions of a topic that has only one.
fn hungry_fetch(topic: &str, count: i32) -> Vec<u8> {
    let mut partitions = Bytes::new();
    for index in 0..count {
        partitions = partitions.i32(index).i64(0).i32(i32::MAX);
    }
    let topics = Bytes::new().i32(1).string(topic).i32(count).raw(&partitions.0);
    let fetch = Bytes::new().i32(-1).i32(i32::MAX).i32(1).i32(i32::MAX).i8(0).raw(&topics.0);
    fetch.request(1, 4, false)
}

#[test]
fn requests_for_very_many_partitions_are_bounded() {
    let mut broker = super::broker();
    create_topic(broker.address(), "hungry", 1, &[]);
    let witness = Witness::start(&broker);
    // Each request is 0.8 MB: just below the size that is rejected at once. The broker needs far more memory
    // to process it.
    let fetch = hungry_fetch("hungry", 49_000);
    let fetchers = crowd_in_background(&broker, 60, &fetch);
    // Far more partitions than can exist, so the request is rejected.
    let above = hungry_fetch("hungry", 2_000_000);
    let mut stream = raw::connect(broker.socket_address());
    let _ = stream.write_all(&above);
    assert_eq!(raw::read_frame(&mut stream, Duration::from_secs(120)), Met::Closed);
    thread::sleep(Duration::from_secs(5));
    witness.goes_on();
    drop(fetchers);
    witness.finish();
    super::assert_unharmed(&mut broker);
}

#[test]
fn large_responses_that_nobody_takes_are_bounded() {
    let mut broker = super::broker();
    for number in 0..10 {
        create_topic(broker.address(), &format!("broad-{number}"), 100, &[]);
    }
    let witness = Witness::start(&broker);
    // A topic named many times counts once. Metadata for all topics is about 50 KB, and is
    // requested repeatedly by clients that do not read.
    let name = Bytes::new().string("broad-0").0.repeat(40_000);
    let often = Bytes::new().i32(40_000).raw(&name).request(3, 1, false);
    let often = crowd_in_background(&broker, 20, &often);
    let all = Bytes::new().i32(-1).request(3, 1, false).repeat(2000);
    let all = crowd_in_background(&broker, 400, &all);
    thread::sleep(Duration::from_secs(5));
    witness.goes_on();
    drop((often, all));
    witness.finish();
    super::assert_unharmed(&mut broker);
}

/// Opens connections that send as much of `words` as the broker accepts, and read nothing.
fn crowd_in_background(broker: &Broker, count: usize, words: &[u8]) -> Vec<TcpStream> {
    let meet = |_| {
        let stream = raw::connect(broker.socket_address());
        let (mut writing, words) = (stream.try_clone().expect("a socket"), words.to_vec());
        writing.set_write_timeout(Some(Duration::from_secs(3))).expect("a socket");
        thread::spawn(move || drop(writing.write_all(&words)));
        stream
    };
    (0..count).map(meet).collect()
}

#[test]
fn connections_come_and_go() {
    let mut broker = super::broker();
    let witness = Witness::start(&broker);
    let versions = Bytes::new().request(18, 0, false);
    for round in 0..3000 {
        if round % 3 == 0 {
            let met = raw::meet(broker.socket_address(), &versions, raw::LIMIT);
            assert_matches!(met, Met::Responded(_), "round {round}");
        } else {
            drop(crowd(&broker, 1, &versions[..round % versions.len()]));
        }
    }
    witness.finish();
    super::assert_unharmed(&mut broker);
}

//! `kill -9` of random brokers of a cluster under load: no record is lost, duplicated or reordered,
//! and every partition soon accepts writes again.
//!
//! A normal run kills a few times. For a longer run:
//!
//! ```sh
//! ODRADEK_KILL_ROUNDS=200 cargo test -p odradek --test e2e kill_brokers -- --nocapture
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{env, fmt, fs};

use engine::batch::BatchHeader;
use rdkafka::message::Message;
use rdkafka::topic_partition_list::Offset;

use crate::kill_nine::Random;
use crate::support::broker::Broker;
use crate::support::client::{self, ENDLESS, LIMIT, Producer, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::needs::leave_to_long_checks;

pub(crate) const TOPIC: &str = "replicated";
pub(crate) const PARTITIONS: usize = 12;
/// The maximum number of unacknowledged records per partition.
const UNACKED_MAX: u64 = 400;
/// librdkafka's `RD_KAFKA_OFFSET_INVALID`.
const NO_OFFSET: i64 = -1001;

/// The load's state for one partition. A record's number must equal its offset, because one
/// idempotent producer writes each record once.
#[derive(Clone, Copy)]
struct Part {
    sent: u64,
    acked: u64,
    /// The time of the last acknowledgement or the last kill, whichever is later.
    since: Instant,
    /// Whether a record was acknowledged since the last kill.
    goes_on: bool,
    /// The longest gap in acknowledgements since the last kill.
    pause: Pause,
}

/// A gap in a partition's acknowledgements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pause {
    pub(crate) length: Duration,
    /// How long after the kill the gap began.
    after: Duration,
    partition: usize,
}

impl fmt::Display for Pause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { length, after, partition } = self;
        write!(
            f,
            "{length:.0?} without acknowledgements in partition {partition}, from {after:.0?} on"
        )
    }
}

/// The state shared between the load's thread and the test.
struct Parts {
    killed: Instant,
    all: Vec<Part>,
}

/// A producer on its own thread, which keeps running while brokers are killed and started.
pub(crate) struct Load {
    parts: Arc<Mutex<Parts>>,
    over: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    pub(crate) fn start(addresses: &str, mut random: Random) -> Self {
        let parts = (0..PARTITIONS).map(|partition| Part::new(partition, Instant::now()));
        let parts = Parts { killed: Instant::now(), all: parts.collect() };
        let parts = Arc::new(Mutex::new(parts));
        let over = Arc::new(AtomicBool::new(false));
        let producer = Producer::new(addresses, &ENDLESS);
        let (shared, end) = (Arc::clone(&parts), Arc::clone(&over));
        let thread = thread::spawn(move || {
            while !end.load(Ordering::Relaxed) {
                for partition in 0..PARTITIONS {
                    send_some(&producer, &shared, partition, random.below(4));
                }
                producer.poll(Duration::from_millis(5));
                take_acks(&producer, &shared);
            }
            producer.flush(LIMIT).expect("all records came to an end");
            take_acks(&producer, &shared);
        });
        Self { parts, over, thread }
    }

    /// Restarts the measurement of pauses after a kill.
    pub(crate) fn killed(&self) {
        let mut parts = self.parts.lock().expect("no holder panics");
        parts.killed = Instant::now();
        let killed = parts.killed;
        for (partition, part) in parts.all.iter_mut().enumerate() {
            let Part { sent, acked, .. } = *part;
            *part = Part { sent, acked, ..Part::new(partition, killed) };
        }
    }

    /// The longest gap in acknowledgements of any partition since the last kill; `None` until all
    /// partitions have resumed.
    pub(crate) fn pause(&self) -> Option<Pause> {
        assert!(!self.thread.is_finished(), "the load goes on");
        let parts = self.parts.lock().expect("no holder panics");
        let pauses = parts.all.iter().map(|part| part.goes_on.then_some(part.pause));
        pauses.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Stops, and returns how many records each partition got.
    pub(crate) fn finish(self) -> Vec<u64> {
        self.over.store(true, Ordering::Relaxed);
        self.thread.join().expect("the load has seen no fault");
        let parts = self.parts.lock().expect("no holder panics");
        assert!(parts.all.iter().all(|part| part.acked == part.sent), "each record ends once");
        parts.all.iter().map(|part| part.sent).collect()
    }
}

impl Part {
    fn new(partition: usize, since: Instant) -> Self {
        let pause = Pause { length: Duration::ZERO, after: Duration::ZERO, partition };
        Self { sent: 0, acked: 0, since, goes_on: false, pause }
    }
}

fn send_some(producer: &Producer, parts: &Mutex<Parts>, partition: usize, count: u64) {
    let part = parts.lock().expect("no holder panics").all[partition];
    let last = (part.sent + count).min(part.acked + UNACKED_MAX).max(part.sent);
    for number in part.sent..last {
        let record = Record::of(value_of(partition, number));
        let record = record.to(i32::try_from(partition).expect("few"));
        let opaque = usize::try_from(number).expect("few") * PARTITIONS + partition;
        producer.send(TOPIC, &record, opaque).expect("room in the queue");
    }
    parts.lock().expect("no holder panics").all[partition].sent = last;
}

fn take_acks(producer: &Producer, parts: &Mutex<Parts>) {
    for (opaque, end) in producer.delivered() {
        let (partition, number) = (opaque % PARTITIONS, opaque / PARTITIONS);
        let place = end.unwrap_or_else(|error| panic!("record {number} of {partition}: {error}"));
        let expected =
            (i32::try_from(partition).expect("few"), i64::try_from(number).expect("few"));
        // librdkafka may send a batch to the new leader while it is still requeuing the previous batch. If
        // the log already has the previous one, librdkafka reports it as written, but without an offset.
        // `verify` checks where its records are.
        if place == (expected.0, NO_OFFSET) {
            println!("record {number} of {partition} was acknowledged without an offset");
        } else {
            assert_eq!(place, expected, "partition and offset of a record");
        }
        let mut parts = parts.lock().expect("no holder panics");
        let (now, killed) = (Instant::now(), parts.killed);
        let part = &mut parts.all[partition];
        let (length, after) = (now - part.since, part.since - killed);
        part.pause = part.pause.max(Pause { length, after, partition });
        (part.acked, part.since, part.goes_on) = (part.acked + 1, now, true);
    }
}

/// A record's partition and number, and a filler of a length that varies.
fn value_of(partition: usize, number: u64) -> Vec<u8> {
    let mut value = format!("{partition}/{number}/").into_bytes();
    value.resize(value.len() + (number as usize * 37) % 700, b'.');
    value
}

/// Reads every partition to its end.
pub(crate) fn verify(cluster: &Cluster, sent: &[u64]) {
    for (partition, count) in sent.iter().enumerate() {
        let consumer = client::consumer(&cluster.addresses(), &[("fetch.wait.max.ms", "10")]);
        let number = i32::try_from(partition).expect("few");
        client::assign(&consumer, TOPIC, number, Offset::Beginning);
        for expected in 0..*count {
            let message = client::take(&consumer, 1).remove(0);
            let place = (message.offset(), message.payload().expect("a value"));
            let offset = i64::try_from(expected).expect("few");
            assert_eq!(place, (offset, &*value_of(partition, expected)), "partition {partition}");
        }
        let end = client::watermarks(&consumer, TOPIC, number);
        assert_eq!(end, (0, i64::try_from(*count).expect("few")), "partition {partition}");
    }
}

/// The log of one partition, read from a stopped broker's disk.
fn log_of(broker: &Broker, partition: usize) -> Vec<u8> {
    let files =
        fs::read_dir(broker.data().join(format!("{TOPIC}-{partition}"))).expect("a replica");
    let mut files: Vec<_> = files.map(|file| file.expect("readable").path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    files.iter().flat_map(|path| fs::read(path).expect("readable")).collect()
}

#[test]
pub(crate) fn nothing_acknowledged_is_lost_when_brokers_are_killed() {
    let kills = rounds().unwrap_or(3);
    let mut random = Random(number("ODRADEK_KILL_SEED").unwrap_or(0x9e37_79b9_7f4a_7c15) | 1);
    let mut cluster = Cluster::start(&[]);
    let partitions = i32::try_from(PARTITIONS).expect("few");
    cluster.create_topic(TOPIC, partitions, &[("segment.bytes", "1048576")]);
    let load = Load::start(&cluster.addresses(), Random(random.below(u64::MAX) | 1));
    eventually("every partition is written to", LIMIT, || load.pause());
    let (mut pauses, mut was_whole) = (Vec::new(), true);
    for kill in 1..=kills {
        let victim = usize::try_from(random.below(3)).expect("few");
        // Half of the killed brokers stay down for a while.
        let away = Duration::from_millis(random.below(2) * random.below(2_000));
        cluster.brokers[victim].kill();
        load.killed();
        thread::sleep(away);
        cluster.brokers[victim].restart();
        // One kill in four is followed by the next before all replicas are in sync. Two replicas may then be
        // out of the ISR, and the partition waits for them.
        let is_whole = random.below(4) != 0;
        if is_whole {
            cluster.in_sync(TOPIC);
        }
        thread::sleep(Duration::from_millis(random.below(400)));
        let pause = eventually("every partition is written to", LIMIT, || load.pause());
        println!(
            "kill {kill}: broker {}, away for {away:?}: {pause}{}",
            victim + 1,
            if was_whole { "" } else { " (not all were in sync)" }
        );
        pauses.extend(was_whole.then_some(pause.length));
        was_whole = is_whole;
    }
    let sent = load.finish();
    verify(&cluster, &sent);
    println!(
        "{} records over {kills} kills: none lost, doubled or reordered; longest time without an \
         acknowledgement in any partition after a kill: {}",
        sent.iter().sum::<u64>(),
        percentiles(pauses)
    );
    stop_and_compare(&mut cluster);
}

/// The number of faults for a long run, from `ODRADEK_KILL_ROUNDS`.
pub(crate) fn rounds() -> Option<u64> {
    number("ODRADEK_KILL_ROUNDS")
}

/// As [`rounds`], for a test that only a long run makes. Other runs list it as skipped.
pub(crate) fn long_rounds() -> Option<u64> {
    let rounds = rounds();
    if rounds.is_none() {
        leave_to_long_checks();
    }
    rounds
}

pub(crate) fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|text| text.parse().expect(variable))
}

pub(crate) fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |part: usize| times[(times.len() * part).div_ceil(100) - 1];
    let [median, p99, longest] = [50, 99, 100].map(|part| at(part).as_millis());
    format!("median {median} ms, p99 {p99} ms, longest {longest} ms")
}

/// Stops the brokers once they are in sync, and asserts that their logs are equal.
pub(crate) fn stop_and_compare(cluster: &mut Cluster) {
    cluster.in_sync(TOPIC);
    for broker in &mut cluster.brokers {
        assert!(broker.stop().success(), "{}", broker.log());
    }
    for partition in 0..PARTITIONS {
        let logs = [0, 1, 2].map(|broker| log_of(&cluster.brokers[broker], partition));
        let common = |log: &Vec<u8>| log.iter().zip(&logs[0]).take_while(|(a, b)| a == b).count();
        assert!(
            logs[0] == logs[1] && logs[1] == logs[2],
            "the replicas of {partition} have {:?} bytes, and equal the first up to {:?}",
            logs.each_ref().map(Vec::len),
            logs.each_ref().map(common)
        );
        assert_one_producer_epoch(&logs[0], partition);
    }
}

/// Asserts that the whole log has one producer epoch. librdkafka bumps its epoch after
/// OUT_OF_ORDER_SEQUENCE_NUMBER, and may then write a batch twice. That happens only sometimes, so this check
/// finds more than a check for duplicates does.
fn assert_one_producer_epoch(mut log: &[u8], partition: usize) {
    while !log.is_empty() {
        let batch = BatchHeader::decode(log).expect("a whole batch");
        let (epoch, offset) = (batch.producer_epoch.0, batch.base_offset);
        assert_eq!(epoch, 0, "the producer's epoch at offset {offset} of partition {partition}");
        log = &log[batch.size()..];
    }
}

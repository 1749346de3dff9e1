//! A well-behaved client that runs during an attack and must not be affected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::message::Message;
use rdkafka::topic_partition_list::Offset;

use crate::support::broker::Broker;
use crate::support::client::{self, LIMIT, Producer, Record, create_topic};
use crate::support::{eventually, unique};

/// Writes a record and reads it back, again and again, until told to stop.
pub(super) struct Witness {
    stop: Arc<AtomicBool>,
    turns: Arc<AtomicUsize>,
    thread: JoinHandle<Duration>,
}

impl Witness {
    pub(super) fn start(broker: &Broker) -> Self {
        let address = broker.address().to_owned();
        let topic = unique("witness");
        create_topic(&address, &topic, 1, &[]);
        let stop = Arc::new(AtomicBool::new(false));
        let turns = Arc::new(AtomicUsize::new(0));
        let (stopping, counted) = (Arc::clone(&stop), Arc::clone(&turns));
        let thread = thread::spawn(move || testify(&address, &topic, &stopping, &counted));
        Self { stop, turns, thread }
    }

    /// Waits for a full round that starts after this call, to show that an ongoing attack does not
    /// block it.
    pub(super) fn goes_on(&self) {
        // The current round may have begun before the attack.
        let enough = self.turns.load(Ordering::Relaxed) + 2;
        eventually("the witness is served", LIMIT, || {
            (self.turns.load(Ordering::Relaxed) >= enough).then_some(())
        });
    }

    /// Stops the well-behaved client, and fails if it saw an error.
    pub(super) fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        let longest = self.thread.join().expect("the witness was served");
        let turns = self.turns.load(Ordering::Relaxed);
        println!("witness: {turns} turns, the longest {longest:?}");
        assert!(turns > 0);
    }
}

fn testify(address: &str, topic: &str, stop: &AtomicBool, counted: &AtomicUsize) -> Duration {
    let producer = Producer::new(address, &[("linger.ms", "0"), ("acks", "all")]);
    let consumer = client::consumer(address, &[]);
    client::assign(&consumer, topic, 0, Offset::Beginning);
    let (mut turns, mut longest) = (0, Duration::ZERO);
    while !stop.load(Ordering::Relaxed) || turns == 0 {
        let started = Instant::now();
        let value = turns.to_string();
        let written = producer.send_all(topic, &[Record::of(value.clone()).to(0)]).remove(0);
        assert_eq!(written, Ok((0, i64::try_from(turns).expect("few"))));
        let read = client::take(&consumer, 1).remove(0);
        assert_eq!(read.payload(), Some(value.as_bytes()));
        // Skip the first round, which also connects and fetches metadata.
        if turns > 0 {
            longest = longest.max(started.elapsed());
        }
        turns += 1;
        counted.store(turns, Ordering::Relaxed);
    }
    longest
}

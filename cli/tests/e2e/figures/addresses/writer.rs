//! An application on librdkafka that works in numbered steps. A step writes its number to every partition of
//! a topic, as one transaction or without, and waits for the acknowledgements. So one stalled partition pauses it.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread;
use std::time::{Duration, Instant};

use lean::{SortedMap, SortedSet};
use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::pods::{odradek, servers};
use crate::support::client::{self, ENDLESS, LIMIT};
use crate::support::eventually;

/// A writer that writes until it is dropped.
pub(super) struct Writer {
    topic: &'static str,
    steps: Arc<Mutex<Steps>>,
}

#[derive(Default)]
struct Steps {
    /// When each successful step ended.
    acked: SortedMap<usize, Instant>,
    /// The calls and deliveries that failed.
    errors: Vec<String>,
}

impl Writer {
    /// Creates the topic, and waits for the first steps.
    pub(super) fn start(topic: &'static str, has_transactions: bool) -> Self {
        odradek(&format!("topic create {topic} --partitions {PARTITIONS}"));
        let writer = Self { topic, steps: Arc::default() };
        let steps = Arc::downgrade(&writer.steps);
        thread::spawn(move || write(topic, has_transactions, &steps));
        eventually("the first steps", LIMIT, || (writer.steps().acked.len() >= 10).then_some(()));
        writer
    }

    pub(super) fn errors(&self) -> Vec<String> {
        self.steps().errors.clone()
    }

    /// The longest pause since the given time. A pause that has not ended counts until now.
    pub(super) fn longest_pause(&self, since: Instant) -> Range<Instant> {
        self.pauses(since).into_iter().max_by_key(|it| it.end - it.start).expect("there were steps")
    }

    /// The time from `since` to the end of the last stall; `None` if that has not ended.
    pub(super) fn resumed_after(&self, since: Instant) -> Option<Duration> {
        let pauses = self.pauses(since);
        match pauses.iter().rposition(|it| it.end - it.start >= STALL) {
            Some(stall) if stall + 1 == pauses.len() => None,
            stall => Some(stall.map_or(Duration::ZERO, |it| pauses[it].end - since)),
        }
    }

    /// Ends the writer, and reads its topic back as a `read_committed` consumer.
    ///
    /// # Errors
    /// If an acknowledged step is missing, or a step is doubled, out of order or part of a transaction only.
    pub(super) fn finish(self, is_atomic: bool) -> Result<usize, String> {
        let (topic, acked) =
            (self.topic, self.steps().acked.keys().copied().collect::<SortedSet<_>>());
        drop(self);
        let logs = read_back(topic, *acked.last().expect("there were steps"));
        for (partition, log) in logs.iter().enumerate() {
            if let Some([one, next]) = log.array_windows().find(|[one, next]| one >= next) {
                return Err(format!("{topic}-{partition} has step {next} after {one}"));
            }
            if let Some(step) = acked.iter().find(|it| log.binary_search(it).is_err()) {
                return Err(format!(
                    "{topic}-{partition} did not serve the acknowledged step {step} within {READ_TIMEOUT:?}"
                ));
            }
            if is_atomic && *log != logs[0] {
                return Err(format!("{topic}-{partition} has other transactions than {topic}-0"));
            }
        }
        Ok(acked.len() * PARTITIONS)
    }

    /// The times between two steps that end after `since`, and last the time from the newest step until now.
    fn pauses(&self, since: Instant) -> Vec<Range<Instant>> {
        let ends: Vec<_> = self.steps().acked.values().copied().collect();
        let next_ends = ends.iter().copied().skip(1).chain([Instant::now()]);
        ends.iter().zip(next_ends).map(|(from, to)| *from..to).filter(|it| it.end > since).collect()
    }

    fn steps(&self) -> MutexGuard<'_, Steps> {
        self.steps.lock().expect("no holder panics")
    }
}

fn write(topic: &str, has_transactions: bool, steps: &Weak<Mutex<Steps>>) {
    let mut producer = None;
    for step in 0.. {
        let outcome = write_step(&mut producer, topic, has_transactions, step);
        let Some(steps) = steps.upgrade() else { return };
        let mut steps = steps.lock().expect("no holder panics");
        let has_failed = outcome.is_err();
        match outcome {
            Ok(()) => drop(steps.acked.insert(step, Instant::now())),
            Err(error) => steps.errors.push(format!("step {step} of {topic}: {error}")),
        }
        drop(steps);
        // The next step gets a new producer, which aborts what this one has left open.
        producer.take_if(|_| has_failed);
        thread::sleep(STEP_PAUSE);
    }
}

fn write_step(
    producer: &mut Option<BaseProducer<Failure>>,
    topic: &str,
    has_transactions: bool,
    step: usize,
) -> KafkaResult<()> {
    let producer = match producer {
        Some(producer) => producer,
        None => producer.insert(connect(topic, has_transactions)?),
    };
    if has_transactions {
        producer.begin_transaction()?;
    }
    let value = step.to_string();
    for partition in 0..PARTITIONS as i32 {
        let record = BaseRecord::<(), _>::to(topic).partition(partition).payload(&value);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    // A flush would poll only every 100 ms.
    while producer.in_flight_count() > 0 {
        producer.poll(Duration::from_millis(5));
    }
    if let Some(error) = producer.context().0.lock().expect("no holder panics").take() {
        return Err(error);
    }
    if has_transactions { producer.commit_transaction(TIMEOUT) } else { Ok(()) }
}

fn connect(topic: &str, has_transactions: bool) -> KafkaResult<BaseProducer<Failure>> {
    let mut config = client::config(&servers(), &[&ENDLESS[..], &[QUICK_CONNECT]].concat());
    config.set("message.timeout.ms", TIMEOUT.as_millis().to_string());
    if has_transactions {
        config.set("transactional.id", topic);
    }
    let producer: BaseProducer<Failure> = config.create_with_context(Failure::default())?;
    if has_transactions {
        producer.init_transactions(TIMEOUT)?;
    }
    Ok(producer)
}

/// The steps up to `last` in each partition, as far as they can be read in time.
fn read_back(topic: &str, last: usize) -> [Vec<usize>; PARTITIONS] {
    let settings = [("isolation.level", "read_committed"), QUICK_CONNECT];
    let (consumer, mut all) = (client::consumer(&servers(), &settings), TopicPartitionList::new());
    for partition in 0..PARTITIONS as i32 {
        all.add_partition_offset(topic, partition, Offset::Beginning).expect("an offset");
    }
    consumer.assign(&all).expect("an assignment");
    let (mut logs, deadline) = ([const { Vec::new() }; PARTITIONS], Instant::now() + READ_TIMEOUT);
    while logs.iter().any(|log| log.last() != Some(&last)) && Instant::now() < deadline {
        let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) else { continue };
        let value = String::from_utf8_lossy(message.payload().expect("a value"));
        let step: usize = value.parse().expect("a number");
        logs[message.partition() as usize].extend(Some(step).filter(|it| *it <= last));
    }
    logs
}

/// The error of a record that was not delivered. Reports of closed connections and of names that do not
/// resolve are no failures, because librdkafka retries by itself.
#[derive(Default)]
struct Failure(Mutex<Option<KafkaError>>);

impl ClientContext for Failure {}

impl ProducerContext for Failure {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            *self.0.lock().expect("no holder panics") = Some(error.clone());
        }
    }
}

const PARTITIONS: usize = 6;
const STEP_PAUSE: Duration = Duration::from_millis(50);
/// A shorter pause is no sign that the application has stopped.
const STALL: Duration = Duration::from_secs(3);
/// The default of `transaction.timeout.ms`.
const TIMEOUT: Duration = Duration::from_secs(60);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// By default the client waits 30 s at an address that no pod has, which would hide the brokers' times.
const QUICK_CONNECT: (&str, &str) = ("socket.connection.setup.timeout.ms", "1000");

//! The application on librdkafka, in threads of this process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::application::{Client, Load};
use super::history::{Log, Shared};
use crate::support::client::{self, ENDLESS, LIMIT};

pub(super) struct Threads {
    ends_producer: Arc<AtomicBool>,
    ends_consumer: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Threads {
    pub(super) fn start(client: Client, servers: &str, load: Load, history: &Shared) -> Self {
        let mut settings = vec![("enable.idempotence", "true")];
        if client == Client::QuickLibrdkafka {
            settings.extend(ENDLESS);
            settings.extend([("linger.ms", "0"), ("fetch.error.backoff.ms", "20")]);
        }
        let run = |work: fn(&ClientConfig, &str, Load, Shared, &AtomicBool)| {
            let (config, history) = (client::config(servers, &settings), history.clone());
            let is_over = Arc::new(AtomicBool::new(false));
            let end = Arc::clone(&is_over);
            (end, thread::spawn(move || work(&config, client.name(), load, history, &is_over)))
        };
        let ((ends_producer, producer), (ends_consumer, consumer)) = (run(produce), run(consume));
        Self { ends_producer, ends_consumer, threads: vec![producer, consumer] }
    }

    pub(super) fn end_producer(&self) {
        self.ends_producer.store(true, Ordering::Relaxed);
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.end_producer();
        self.ends_consumer.store(true, Ordering::Relaxed);
        // After a failure they may wait for a cluster that is ill.
        if !thread::panicking() {
            self.threads.drain(..).for_each(|it| it.join().expect("the client ends"));
        }
    }
}

fn produce(config: &ClientConfig, topic: &str, load: Load, history: Shared, is_over: &AtomicBool) {
    let producer: ThreadedProducer<Shared> =
        config.create_with_context(history.clone()).expect("a valid configuration");
    let (mut due, mut number) = (Instant::now(), 0);
    while !is_over.load(Ordering::Relaxed) {
        let value = format!("{number:<200}");
        let record = BaseRecord::<(), _, _>::with_opaque_to(topic, number).payload(&value);
        history.lock().sent.push(Instant::now());
        if let Err((error, _)) = producer.send(record.partition((number % load.partitions) as i32))
        {
            history.lock().errors.push(format!("send: {error}"));
        }
        (due, number) = (due + load.interval, number + 1);
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    producer.flush(LIMIT).expect("all records came to an end");
    history.lock().total = Some(number);
}

fn consume(config: &ClientConfig, topic: &str, _: Load, history: Shared, is_over: &AtomicBool) {
    let mut config = config.clone();
    config.set("group.id", topic).set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer<Shared> =
        config.create_with_context(history.clone()).expect("a valid configuration");
    consumer.subscribe(&[topic]).expect("a subscription");
    while !is_over.load(Ordering::Relaxed) {
        match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(message)) => {
                if let Some(number) = number_of(&message) {
                    history.lock().on_read(message.partition() as usize, message.offset(), number);
                }
            }
            Some(Err(error)) => history.error(error, "poll"),
            None => {}
        }
    }
}

/// `None` for a record that only fills a partition.
fn number_of(message: &impl Message) -> Option<usize> {
    let digits = message.payload()?.split(|byte| *byte == b' ').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

impl ClientContext for Shared {
    fn error(&self, error: KafkaError, reason: &str) {
        // librdkafka reports each closed connection, and opens another by itself. No call fails.
        if !matches!(error.rdkafka_error_code(), Some(BrokerTransportFailure | AllBrokersDown)) {
            self.lock().errors.push(format!("{error}: {reason}"));
        }
    }
}

impl ProducerContext for Shared {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        match result {
            Ok(_) => self.lock().on_ack(number),
            Err((error, _)) => self.lock().errors.push(format!("record {number}: {error}")),
        }
    }
}

impl ConsumerContext for Shared {
    fn commit_callback(&self, result: KafkaResult<()>, _: &TopicPartitionList) {
        if let Err(error) = result
            && error.rdkafka_error_code() != Some(rdkafka::error::RDKafkaErrorCode::NoOffset)
        {
            self.lock().errors.push(format!("commit: {error}"));
        }
    }
}

/// Reads a whole topic, and asserts that each partition has every offset from 0 on.
pub(super) fn read_back(servers: &str, topic: &str, partitions: usize) -> Log {
    let settings = [("enable.partition.eof", "true"), ("fetch.queue.backoff.ms", "10")];
    let consumer = client::consumer(servers, &settings);
    let mut all = TopicPartitionList::new();
    for partition in 0..partitions {
        all.add_partition_offset(topic, partition as i32, Offset::Beginning).expect("an offset");
    }
    consumer.assign(&all).expect("an assignment");
    let (mut log, mut next, mut ended) = (Log::new(), vec![0; partitions], vec![false; partitions]);
    while ended.contains(&false) {
        match consumer.poll(LIMIT).expect("a record, or the end of a partition") {
            Ok(message) => {
                let (partition, offset) = (message.partition() as usize, message.offset());
                assert_eq!(offset, next[partition], "the next offset of {topic}-{partition}");
                next[partition] += 1;
                log.extend(number_of(&message).map(|number| ((partition, offset), number)));
            }
            Err(KafkaError::PartitionEOF(partition)) => ended[partition as usize] = true,
            Err(error) => panic!("reading {topic} back: {error}"),
        }
    }
    log
}

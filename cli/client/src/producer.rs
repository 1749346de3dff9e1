//! Sends records in order and without duplicates, with one batch in flight per partition.
//!
//! With `acks=all` the producer is idempotent (KIP-98): it has a producer id and sequence numbers,
//! so resending a batch after a lost response is harmless.
//!
//! After a retriable error, such as a broker restart, the batch is resent on a new connection until
//! Kafka's default `delivery.timeout.ms` has passed. A batch that is too large for the topic is split.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use engine::batch::header::sequence_after;
use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::{Codec, Codecs, Compression};
use engine::ids::{ProducerEpoch, ProducerId};
use lean::SortedMap;
use wire::error_code::ErrorCode;
use wire::msg::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;

use crate::cluster::retries::Retries;
use crate::cluster::{Cluster, Topic};
use crate::configs::{self, Resource};
use crate::conn::{check, check_with, code_of, is_broken};
use crate::rejected;

/// The producer's settings.
#[derive(Debug, Clone, Copy)]
pub struct ProducerOptions {
    /// −1 waits for all in-sync replicas, 1 for the leader, 0 for nothing.
    pub acks: i16,
    pub compression: Compression,
    /// The maximum size of a batch before compression, unless a single record is larger.
    pub batch_bytes_max: usize,
    /// Whether the broker can detect resent batches as duplicates; needs `acks` −1.
    pub idempotent: bool,
    /// Whether records without a key switch partitions after each record or after each batch.
    pub turns: RoundRobinUnit,
    /// The time limit for delivering a batch, including retries.
    pub delivery_timeout: Duration,
    /// The maximum number of retries; `None` retries until the delivery timeout.
    pub retries: Option<u32>,
    pub retry_pause: Duration,
    /// How long the broker waits for its followers.
    pub request_timeout: Duration,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: -1,
            compression: Compression::new(Codec::None),
            batch_bytes_max: 262_144,
            idempotent: true,
            turns: RoundRobinUnit::Records,
            delivery_timeout: DELIVERY_TIMEOUT,
            retries: None,
            retry_pause: RETRY_PAUSE,
            request_timeout: REQUEST_TIMEOUT,
        }
    }
}

/// The unit of round-robin partitioning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoundRobinUnit {
    Records,
    Batches,
}

/// Sends records to one topic.
pub struct Producer {
    cluster: Cluster,
    topic: Topic,
    options: ProducerOptions,
    /// The topic's `max.message.bytes`, if there are no responses to report a larger batch.
    size_limit: Option<usize>,
    codecs: Codecs,
    /// Id and epoch of an idempotent producer.
    identity: Option<(ProducerId, ProducerEpoch)>,
    /// By partition: the batch being filled, and the sequence of the next record.
    open: SortedMap<i32, BatchBuilder>,
    sequences: SortedMap<i32, i32>,
    /// See [`Producer::delete_keys_everywhere`].
    deletes_everywhere: bool,
    /// Partition of the next record that has no key.
    round_robin: usize,
    records_sent: u64,
    /// The partition and the base offset of the last acknowledged batch.
    last_written: (i32, i64),
}

impl Producer {
    /// A producer to `topic`, which the broker may create.
    pub fn new(mut cluster: Cluster, topic: &str, options: ProducerOptions) -> Result<Self> {
        let topic = cluster.topic(topic, true)?;
        Self::of(cluster, topic, options)
    }

    /// Sends one record to a topic that exists, and returns its partition and offset. With a brief
    /// cluster, this ends within seconds.
    pub fn send_one(
        mut cluster: Cluster,
        topic: &str,
        partition: Option<i32>,
        record: &NewRecord<'_>,
    ) -> Result<(i32, i64)> {
        let topic = cluster.find(topic)?;
        let led: Vec<_> = topic.partitions.iter().filter(|it| it.leader >= 0).collect();
        let by_key = record.key.filter(|_| !led.is_empty());
        let by_key = by_key.map(|key| partition_of_key(key, topic.partitions.len()) as i32);
        let any = led.get(record.timestamp as usize % led.len().max(1)).map(|it| it.index);
        let partition = partition.or(by_key).or(any).unwrap_or(0);
        if topic.partition(partition).is_some_and(|it| it.leader < 0) {
            let what = format!("partition {partition} of {}", topic.name);
            check(ErrorCode::LEADER_NOT_AVAILABLE.0, &what)?;
        }
        let options = ProducerOptions {
            delivery_timeout: SINGLE_TIMEOUT,
            request_timeout: SINGLE_TIMEOUT,
            ..Default::default()
        };
        let mut producer = Self::of(cluster, topic, options)?;
        producer.push(Some(partition), record)?;
        producer.flush()?;
        Ok(producer.last_written)
    }

    fn of(mut cluster: Cluster, topic: Topic, mut options: ProducerOptions) -> Result<Self> {
        // Without responses, a batch that is too large would be lost unnoticed. Half of the limit
        // leaves room for the framing of the last record, and for data that compression enlarges.
        let size_limit =
            if options.acks == 0 { message_bytes_max(&mut cluster, &topic.name) } else { None };
        if let Some(limit) = size_limit {
            options.batch_bytes_max = options.batch_bytes_max.min(limit / 2);
        }
        let idempotent = options.idempotent && options.acks == -1;
        let identity = idempotent.then(|| identity(&mut cluster)).transpose()?;
        Ok(Self {
            cluster,
            topic,
            options,
            size_limit,
            codecs: Codecs::default(),
            identity,
            open: SortedMap::new(),
            sequences: SortedMap::new(),
            deletes_everywhere: false,
            round_robin: 0,
            records_sent: 0,
            last_written: (-1, -1),
        })
    }

    /// In a compacted topic, sends each tombstone that names no partition to all of them. Clients hash keys in
    /// different ways, and added partitions move a key too, so its records may be in any partition.
    pub fn delete_keys_everywhere(&mut self) {
        let policy = topic_config(&mut self.cluster, &self.topic.name, "cleanup.policy");
        self.deletes_everywhere = policy.is_none_or(|it| it.contains("compact"));
    }

    /// Adds a record; `partition` overrides the choice by key. Sends when a batch is full.
    pub fn push(&mut self, partition: Option<i32>, record: &NewRecord<'_>) -> Result<()> {
        let partition = match partition {
            Some(p) if (p as usize) < self.topic.partitions.len() => p,
            Some(p) => bail!(
                "partition {p} does not exist: topic {} has partitions 0 to {}",
                self.topic.name,
                self.topic.partitions.len() - 1
            ),
            None if self.deletes_everywhere && record.key.is_some() && record.value.is_none() => {
                let all: Vec<_> = self.topic.partitions.iter().map(|it| it.index).collect();
                return all.into_iter().try_for_each(|index| self.push(Some(index), record));
            }
            None => self.choose(record.key),
        };
        let headers = record.headers.iter().flat_map(|&(key, value)| [Some(key), value]);
        let fields = headers.chain([record.key, record.value]);
        let record_bytes: usize = fields.flatten().map(<[u8]>::len).sum();
        let full = self
            .open
            .get(&partition)
            .is_some_and(|batch| batch.size() + record_bytes > self.options.batch_bytes_max);
        if full {
            self.send(partition)?;
        }
        let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
        let identity = self.identity;
        let compression = self.options.compression;
        self.open
            .entry(partition)
            .or_insert_with(|| BatchBuilder::new(batch_options(compression, identity, sequence)))
            .push(record);
        Ok(())
    }

    /// Sends all buffered records.
    pub fn flush(&mut self) -> Result<()> {
        while let Some((&partition, _)) = self.open.first_key_value() {
            self.send(partition)?;
        }
        Ok(())
    }

    /// The number of acknowledged records, or of sent records with `acks=0`.
    pub fn records_sent(&self) -> u64 {
        self.records_sent
    }

    /// Chooses the partition. Keys are hashed as in Kafka's Java client, so the same key gets the same
    /// partition. Records without a key go round-robin.
    fn choose(&mut self, key: Option<&[u8]>) -> i32 {
        let count = self.topic.partitions.len();
        let index = match key {
            Some(key) => partition_of_key(key, count),
            None => {
                let turn = self.round_robin;
                if self.options.turns == RoundRobinUnit::Records {
                    self.round_robin += 1;
                }
                turn % count
            }
        };
        self.topic.partitions[index].index
    }

    fn send(&mut self, partition: i32) -> Result<()> {
        let Some(batch) = self.open.remove(&partition) else { return Ok(()) };
        if self.options.turns == RoundRobinUnit::Batches {
            self.round_robin += 1;
        }
        self.send_or_split(partition, batch)
    }

    /// Sends a batch, or its halves in order if it is too large for the topic.
    fn send_or_split(&mut self, partition: i32, batch: BatchBuilder) -> Result<()> {
        let (count, size) = (batch.count(), batch.size());
        let bytes = batch.build(&mut self.codecs);
        let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
        let Err(error) = self.deliver(partition, &bytes) else {
            self.sequences.insert(partition, sequence_after(sequence, count));
            self.records_sent += u64::from(count.unsigned_abs());
            return Ok(());
        };
        let Some(key) = rejected::exceeded_limit(code_of(&error)) else { return Err(error) };
        if count == 1 {
            return Err(error.context(format!("a single record exceeds the topic's {key}")));
        }
        // Otherwise every later batch would be sent twice.
        self.options.batch_bytes_max = self.options.batch_bytes_max.min(size / 2);
        let options = batch_options(self.options.compression, self.identity, sequence);
        for half in rejected::halves(&mut self.codecs, &bytes, options)? {
            self.send_or_split(partition, half)?;
        }
        Ok(())
    }

    /// Sends a batch, and retries until the delivery timeout.
    fn deliver(&mut self, partition: i32, bytes: &[u8]) -> Result<()> {
        // The broker would close the connection, and so lose the next batches too.
        if let Some(limit) = self.size_limit.filter(|limit| bytes.len() > *limit) {
            let why = format!("the batch has {} bytes, and the limit is {limit}", bytes.len());
            let what = format!("partition {partition} of {}", self.topic.name);
            return check_with(ErrorCode::MESSAGE_TOO_LARGE.0, Some(why.as_str()), &what);
        }
        let options = self.options;
        let begun = Instant::now();
        let deadline = begun + options.delivery_timeout;
        // A caller with a brief cluster gets the error soon, and may have no terminal.
        let (mut attempts, mut reported) = (0, self.cluster.is_brief());
        while let Err(failure) = self.send_once(partition, bytes)? {
            attempts += 1;
            if Instant::now() > deadline || options.retries.is_some_and(|most| attempts > most) {
                let limit = options.delivery_timeout.as_secs_f64();
                return Err(failure).with_context(|| {
                    let attempts = lean::count(attempts, "attempt", "attempts");
                    format!("not delivered in {attempts}, {limit} s allowed")
                });
            }
            if !reported && begun.elapsed() >= REPORT_AFTER {
                let limit = options.delivery_timeout.as_secs_f64();
                eprintln!("odradek: not delivered yet, trying for {limit} s: {failure:#}");
                reported = true;
            }
            thread::sleep(options.retry_pause);
            self.look_again(&failure);
        }
        Ok(())
    }

    /// Refreshes brokers and leaders. Errors are ignored: the next attempt reports them.
    fn look_again(&mut self, failure: &anyhow::Error) {
        if is_broken(failure) && self.cluster.reconnect().is_err() {
            return;
        }
        if let Ok(topic) = self.cluster.topic(&self.topic.name, false) {
            self.topic = topic;
        }
    }

    /// Makes one attempt. The outer error is fatal, the inner one is retriable.
    fn send_once(&mut self, partition: i32, bytes: &[u8]) -> Result<Result<()>> {
        match self.try_send(partition, bytes) {
            Err(error) if is_broken(&error) => Ok(Err(error)),
            outcome => outcome,
        }
    }

    fn try_send(&mut self, partition: i32, bytes: &[u8]) -> Result<Result<()>> {
        let leader = self
            .topic
            .partitions
            .iter()
            .find(|p| p.index == partition)
            .map(|p| p.leader)
            .with_context(|| format!("partition {partition} no longer exists"))?;
        let partitions =
            [PartitionProduceData { index: partition, records: Some(Records::Inline(bytes)) }];
        let topics = [TopicProduceData {
            name: &self.topic.name,
            topic_id: self.topic.id,
            partition_data: (&partitions).into(),
        }];
        let mut request = ProduceRequest {
            transactional_id: None,
            acks: self.options.acks,
            timeout_ms: i32::try_from(self.options.request_timeout.as_millis())?,
            topic_data: (&topics).into(),
        };
        let conn = self.cluster.broker(leader)?;
        let mut topics = topics.clone();
        // Version 13 identifies topics only by id, and older versions only by name.
        if conn.version::<ProduceRequest<'_>>()? >= 13 {
            topics[0].name = "";
        } else {
            topics[0].topic_id = Default::default();
        }
        request.topic_data = (&topics).into();
        if self.options.acks == 0 {
            return conn.cast(&request).map(Ok);
        }
        let response: ProduceResponse<'_> = conn.call(&request)?;
        let result = response
            .responses
            .first()
            .and_then(|t| t.partition_responses.first())
            .context("the broker's response has no entry for the batch")?;
        self.last_written = (partition, result.base_offset);
        let what = format!("partition {partition} of {}", self.topic.name);
        let outcome = match ErrorCode(result.error_code) {
            ErrorCode::NONE => Ok(()),
            // An earlier attempt wrote the batch, but its response was lost.
            ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Ok(()),
            _ => check_with(result.error_code, Some(&rejected::message(&result)), &what),
        };
        if ErrorCode(result.error_code).is_retriable() { Ok(outcome) } else { outcome.map(Ok) }
    }
}

/// The topic's `max.message.bytes`, if this user may describe it.
fn message_bytes_max(cluster: &mut Cluster, topic: &str) -> Option<usize> {
    topic_config(cluster, topic, "max.message.bytes")?.parse().ok()
}

fn topic_config(cluster: &mut Cluster, topic: &str, key: &str) -> Option<String> {
    let entries = configs::describe(cluster, &Resource::Topic(topic.to_owned())).ok()?;
    entries.into_iter().find(|it| it.name == key)?.value
}

fn batch_options(
    compression: Compression,
    identity: Option<(ProducerId, ProducerEpoch)>,
    sequence: i32,
) -> BatchOptions {
    let plain = BatchOptions { compression, ..Default::default() };
    match identity {
        None => plain,
        Some((producer_id, producer_epoch)) => {
            BatchOptions { producer_id, producer_epoch, base_sequence: sequence, ..plain }
        }
    }
}

fn identity(cluster: &mut Cluster) -> Result<(ProducerId, ProducerEpoch)> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    };
    let limit = if cluster.is_brief() { BRIEF_IDENTITY_TIMEOUT } else { DELIVERY_TIMEOUT };
    let retries = Retries::within(limit, RETRY_PAUSE);
    loop {
        let response: InitProducerIdResponse = match cluster.any().call(&request) {
            Err(error) if is_broken(&error) && retries.pause() => {
                // If reconnecting fails, the next attempt fails too and reports it.
                let _ = cluster.reconnect();
                continue;
            }
            response => response?,
        };
        let code = ErrorCode(response.error_code);
        if code.is_ok() {
            return Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)));
        }
        if !code.is_retriable() || !retries.pause() {
            check(response.error_code, "a producer id")?;
        }
    }
}

/// The partition that Kafka's Java client chooses for a key, among `count`.
pub fn partition_of_key(key: &[u8], count: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % count
}

/// 32-bit murmur2 with Kafka's seed, as the Java client hashes keys.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut h = 0x9747_b28c ^ data.len() as u32;
    let (chunks, rest) = data.as_chunks();
    for chunk in chunks {
        let mut k = u32::from_le_bytes(*chunk).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * i);
        }
        h = h.wrapping_mul(M);
    }
    h = (h ^ (h >> 13)).wrapping_mul(M);
    h ^ (h >> 15)
}

/// The default of `delivery.timeout.ms`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Failures are reported only after this time. Most clear sooner, such as those of a new topic.
const REPORT_AFTER: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a producer with a brief cluster tries to get its id.
const BRIEF_IDENTITY_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for [`Producer::send_one`], which is less than a brief cluster waits for a response.
const SINGLE_TIMEOUT: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::murmur2;

    #[test]
    fn keys_hash_as_in_kafka() {
        // The test vectors of Kafka's UtilsTest, as signed numbers.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}

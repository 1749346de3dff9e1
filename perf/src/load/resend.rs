//! Sends a producer's batches again after a retriable error or a broken connection.
//!
//! A producer writes each partition on a fixed connection, its *home*, and does no work for retries
//! while that goes well. After a partition's first failure, all its batches come here for the rest
//! of the run. They go to the present leader in their order, on further connections.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use wire::error_code::ErrorCode;
use wire::msg::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use wire::primitives::{Records, Uuid};

use super::leaders::{BACKOFF_NS, POLL_NS};
use super::produce::read_response;
use super::template::FIRST_BY_ID;
use super::{Cx, is_retriable};
use crate::control::{TopicView, code_name, encode_frame};
use crate::workload::{Kind, ProduceLoad};

/// An encoded batch that is not acknowledged yet.
#[derive(Debug)]
pub(super) struct Parcel {
    pub(super) home: usize,
    pub(super) partition: u32,
    /// The lane and the first sequence number of the batch's stamps.
    pub(super) lane: u32,
    pub(super) first: u64,
    /// For each stamp, when it was meant to be sent.
    pub(super) intended: Vec<u64>,
    pub(super) records: u64,
    /// The batch consists of these two parts.
    pub(super) head: Vec<u8>,
    pub(super) body: Option<Arc<[u8]>>,
}

/// The batches of one load on one thread that have left their homes.
#[derive(Debug)]
pub(super) struct Resend {
    topic: (String, Uuid),
    version: i16,
    acks: i16,
    is_idempotent: bool,
    /// Whether consumers wait for these records at the end.
    pub(super) is_read: bool,
    /// The most requests in flight on a connection, and the most batches in one of them.
    depth: usize,
    batches_max: usize,
    streams: HashMap<Key, Stream>,
    /// The streams whose queues are not empty.
    waiting: BTreeSet<Key>,
    /// By connection, the batches of each request in flight.
    sent: HashMap<usize, VecDeque<Vec<Parcel>>>,
    /// By home, the number of batches that wait or are in flight.
    backlog: HashMap<usize, usize>,
    due_ns: Option<u64>,
    /// The lane and sequence number of the stamps that were given up.
    pub(super) failed: Vec<(u32, u64)>,
}

/// A home and a partition.
type Key = (usize, u32);

#[derive(Debug, Default)]
struct Stream {
    /// Sorted by sequence number. The flag marks a batch that a broker may have stored already.
    queue: VecDeque<(Parcel, bool)>,
    in_flight: usize,
    /// The connection to the leader; `None` after a failure.
    link: Option<usize>,
    not_before_ns: u64,
    /// The last request at home that may have one of the stream's batches. Nothing may overtake that.
    last_at_home: Option<i32>,
    acked_ns: u64,
}

impl Parcel {
    fn len(&self) -> usize {
        self.head.len() + self.body.as_ref().map_or(0, |body| body.len())
    }

    fn key(&self) -> Key {
        (self.home, self.partition)
    }
}

impl Resend {
    pub(super) fn new(spec: &ProduceLoad, topic: &TopicView, version: i16) -> Self {
        let depth = spec.depth.map_or(usize::MAX, |depth| depth as usize);
        Self {
            topic: (topic.name.clone(), topic.id),
            version,
            acks: spec.acks_code(),
            is_idempotent: spec.idempotent,
            is_read: true,
            depth: if spec.idempotent { depth.min(IDEMPOTENT_DEPTH) } else { depth },
            batches_max: match spec.kind {
                Kind::Raw => spec.partitions_per_request as usize,
                Kind::Client => 1,
                Kind::Java => usize::MAX,
            },
            streams: HashMap::new(),
            waiting: BTreeSet::new(),
            sent: HashMap::new(),
            backlog: HashMap::new(),
            due_ns: None,
            failed: Vec::new(),
        }
    }

    /// Whether any partition has left its home.
    pub(super) fn is_used(&self) -> bool {
        !self.streams.is_empty()
    }

    /// Whether a partition's new batches must come here.
    pub(super) fn carries(&self, cx: &Cx<'_>, home: usize, partition: u32) -> bool {
        cx.links[home].buried && cx.may_retry()
            || self.is_used() && self.streams.contains_key(&(home, partition))
    }

    /// Whether no batch waits or is in flight.
    pub(super) fn is_empty(&self) -> bool {
        self.backlog.values().all(|count| *count == 0)
    }

    /// The number of a home's batches that wait or are in flight.
    pub(super) fn backlog(&self, home: usize) -> usize {
        if self.is_used() { self.backlog.get(&home).copied().unwrap_or(0) } else { 0 }
    }

    /// Whether one of a partition's batches waits to be sent.
    pub(super) fn is_waiting(&self, home: usize, partition: u32) -> bool {
        self.waiting.contains(&(home, partition))
    }

    pub(super) fn due(&self) -> Option<u64> {
        self.due_ns
    }

    /// Whether the batch that begins with sequence number `first` is to be sent again after this error.
    pub(super) fn retries(&self, cx: &Cx<'_>, key: Key, first: u64, code: i16) -> bool {
        let oldest = || self.streams.get(&key)?.queue.front();
        // Without an earlier batch that has failed, this error means that the broker has lost one.
        let follows_a_failure = ErrorCode(code) == ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            && oldest().is_some_and(|(earlier, _)| earlier.first < first);
        cx.may_retry() && (is_retriable(code) || follows_a_failure)
    }

    /// Takes a batch that has not been sent yet.
    pub(super) fn push(&mut self, cx: &Cx<'_>, parcel: Parcel) {
        *self.backlog.entry(parcel.home).or_default() += 1;
        self.stream(cx, parcel.key()).queue.push_back((parcel, false));
    }

    /// Takes a batch that has failed at home.
    pub(super) fn retry(&mut self, cx: &Cx<'_>, parcel: Parcel, now: u64) {
        *self.backlog.entry(parcel.home).or_default() += 1;
        self.put_back(cx, parcel, now);
    }

    fn put_back(&mut self, cx: &Cx<'_>, parcel: Parcel, now: u64) {
        cx.doubt_leaders(&self.topic.0);
        let stream = self.stream(cx, parcel.key());
        (stream.link, stream.not_before_ns) = (None, now + BACKOFF_NS);
        let at = stream.queue.partition_point(|(other, _)| other.first < parcel.first);
        stream.queue.insert(at, (parcel, true));
    }

    /// The stream to which the caller adds a batch.
    fn stream(&mut self, cx: &Cx<'_>, key: Key) -> &mut Stream {
        self.waiting.insert(key);
        self.due_ns = Some(0);
        let home = &cx.links[key.0];
        self.streams.entry(key).or_insert_with(|| Stream {
            last_at_home: home.in_flight.back().map(|flight| flight.correlation),
            acked_ns: home.responded_ns,
            ..Stream::default()
        })
    }

    /// Sends what can be sent.
    pub(super) fn tick(&mut self, cx: &mut Cx<'_>, now: u64) {
        if self.due_ns.take_if(|due| *due <= now).is_none() {
            return;
        }
        let mut ready: BTreeMap<usize, Vec<(u64, Key)>> = BTreeMap::new();
        for key in &self.waiting {
            let stream = self.streams.get_mut(key).expect("each key has a stream");
            match stream.route(cx, &self.topic.0, *key, now) {
                Some(link) => {
                    ready.entry(link).or_default().push((stream.queue[0].0.intended[0], *key));
                }
                None => self.due_ns = Some(now + POLL_NS),
            }
        }
        for (link, mut keys) in ready {
            keys.sort();
            let mut turns: VecDeque<Key> = keys.into_iter().map(|(_, key)| key).collect();
            while !turns.is_empty() && cx.links[link].in_flight.len() < self.depth {
                let parcels = self.next_request(cx, &mut turns);
                self.send(cx, link, parcels);
            }
        }
    }

    /// Removes at most one batch from each of the streams whose turn it is.
    fn next_request(&mut self, cx: &Cx<'_>, turns: &mut VecDeque<Key>) -> Vec<Parcel> {
        let (mut parcels, mut bytes) = (Vec::new(), 0);
        for _ in 0..turns.len().min(self.batches_max) {
            let Some(key) = turns.pop_front() else { break };
            let stream = self.streams.get_mut(&key).expect("each key has a stream");
            let (parcel, is_repeat) = stream.queue.pop_front().expect("it waits");
            stream.in_flight += 1;
            if stream.queue.is_empty() {
                self.waiting.remove(&key);
            } else {
                turns.push_back(key);
            }
            // A broker must recognize an idempotent producer's repeats, so these excuse nothing.
            if is_repeat && !self.is_idempotent {
                cx.shared.resent.note(parcel.lane, parcel.first, parcel.intended.len() as u64);
            }
            bytes += parcel.len();
            parcels.push(parcel);
            if bytes >= REQUEST_BYTES {
                break;
            }
        }
        parcels
    }

    fn send(&mut self, cx: &mut Cx<'_>, number: usize, parcels: Vec<Parcel>) {
        let data = parcels.iter().map(|parcel| PartitionProduceData {
            index: parcel.partition as i32,
            records: Some(Records::Spliced { token: parcel.partition, len: parcel.len() as u32 }),
        });
        let (data, by_id): (Vec<_>, _) = (data.collect(), self.version >= FIRST_BY_ID);
        let topics = [TopicProduceData {
            name: if by_id { "" } else { &self.topic.0 },
            topic_id: if by_id { self.topic.1 } else { Uuid::ZERO },
            partition_data: (&data).into(),
        }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: self.acks,
            timeout_ms: 30_000,
            topic_data: (&topics).into(),
        };
        let link = cx.link(number);
        let correlation = link.launch(parcels[0].intended[0], 0, 0);
        let frame = encode_frame(&request, self.version, correlation);
        let frame = frame.expect("the load encodes the same fields");
        let mut done = 0;
        for (splice, parcel) in frame.splices.iter().zip(&parcels) {
            link.output.push(&frame.head[done..splice.at]);
            link.output.push(&parcel.head);
            parcel.body.iter().for_each(|body| link.output.push_body(body));
            done = splice.at;
        }
        link.output.push(&frame.head[done..]);
        self.sent.entry(number).or_default().push_back(parcels);
    }

    /// Handles a response on a connection that is no home. Returns the number of records that were
    /// acknowledged or given up.
    pub(super) fn on_response(
        &mut self,
        cx: &mut Cx<'_>,
        link: usize,
        response: &[u8],
        now: u64,
    ) -> Result<u64> {
        let parcels = self.sent.get_mut(&link).and_then(VecDeque::pop_front);
        let mut codes = HashMap::new();
        read_response(response, self.version, |partition, code| {
            codes.insert(partition, code);
        })?;
        cx.recorder.count(now, 1, 0, 0);
        self.due_ns = Some(0);
        let mut settled = 0;
        for parcel in parcels.expect("a response follows its request") {
            let code = *codes.get(&parcel.partition).context("a response lacks a partition")?;
            self.streams.entry(parcel.key()).or_default().in_flight -= 1;
            if code == 0 || ErrorCode(code) == ErrorCode::DUPLICATE_SEQUENCE_NUMBER {
                cx.recorder.count(now, 0, parcel.records, parcel.len() as u64);
                if self.is_read {
                    cx.shared.acked.fetch_add(parcel.records, Ordering::Relaxed);
                }
            } else if self.retries(cx, parcel.key(), parcel.first, code) {
                cx.setbacks.retries.add(code_name(code));
                self.put_back(cx, parcel, now);
                continue;
            } else {
                cx.errors.add(code_name(code));
                self.fail(&parcel);
            }
            settled += parcel.records;
            self.settle(cx, &parcel, now);
        }
        Ok(settled)
    }

    /// Takes back what was in flight on a broken connection that is no home.
    pub(super) fn on_broken(&mut self, cx: &Cx<'_>, link: usize, now: u64) {
        for stream in self.streams.values_mut().filter(|stream| stream.link == Some(link)) {
            (stream.link, self.due_ns) = (None, Some(0));
        }
        for parcel in self.sent.remove(&link).into_iter().flatten().flatten() {
            self.streams.entry(parcel.key()).or_default().in_flight -= 1;
            self.put_back(cx, parcel, now);
        }
    }

    /// Gives up all batches at the end of a run, and returns their number.
    pub(super) fn abandon(&mut self, cx: &mut Cx<'_>, now: u64) -> u64 {
        let mut parcels = Vec::new();
        for (link, requests) in self.sent.drain() {
            cx.links[link].in_flight.clear();
            parcels.extend(requests.into_iter().flatten());
        }
        for stream in self.streams.values_mut() {
            parcels.extend(stream.queue.drain(..).map(|(parcel, _)| parcel));
        }
        self.waiting.clear();
        parcels.sort_by_key(|it| it.first);
        for parcel in &parcels {
            self.fail(parcel);
            self.settle(cx, parcel, now);
        }
        parcels.len() as u64
    }

    fn fail(&mut self, parcel: &Parcel) {
        let numbers = (parcel.first..).take(parcel.intended.len());
        self.failed.extend(numbers.map(|number| (parcel.lane, number)));
    }

    /// Records how long a batch has taken, with all its attempts.
    fn settle(&mut self, cx: &mut Cx<'_>, parcel: &Parcel, now: u64) {
        *self.backlog.entry(parcel.home).or_default() -= 1;
        let stream = self.streams.entry(parcel.key()).or_default();
        cx.pause(std::mem::replace(&mut stream.acked_ns, now).max(parcel.intended[0]), now);
        for intended in &parcel.intended {
            cx.recorder.latency(*intended, now, 1);
        }
    }
}

impl Stream {
    /// The connection on which the next batch may go now.
    fn route(&mut self, cx: &mut Cx<'_>, topic: &str, key: Key, now: u64) -> Option<usize> {
        let at_home = &cx.links[key.0].in_flight;
        self.last_at_home.take_if(|last| at_home.iter().all(|it| it.correlation != *last));
        let is_quiet = self.in_flight == 0 && self.last_at_home.is_none();
        if self.link.is_none() && is_quiet && now >= self.not_before_ns {
            self.link = cx.link_to_leader(key.0, topic, key.1, now);
        }
        self.link
    }
}

/// A broker remembers this many batches of an idempotent producer.
const IDEMPOTENT_DEPTH: usize = 5;
/// A request takes no further batch once it has this size.
const REQUEST_BYTES: usize = 1 << 20;

//! Markers: the end of a transaction, written into each of its partitions.
//!
//! ```text
//! decided ──▶ by leader ──▶ queue of a broker ──▶ request ──▶ written: the partition is done
//!                 ▲                                  └──────▶ not now, or no answer
//!                 └──────────────── a while later ───────────────────┘
//! ```
//!
//! A transaction has ended when all of its partitions are done; that is its last record. A coordinator
//! that takes over begins again with all partitions that the record of the decision names. To write a
//! marker twice does no harm.
//!
//! **Bounded**: a broker has at most [`REQUESTS_MAX`] requests under way, each of at most
//! [`PARTITIONS_MAX`] partitions. What waits is no more than the transactions that are ending.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use super::metadata::{Metadata, TxnState};
use super::waiting::Waiting;
use super::{Now, Partitions, Producer, Shard};

/// Names a request of markers of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MarkersId(u64);

/// Markers that a broker is to write into partitions that it leads: one WriteTxnMarkers.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteMarkers {
    /// For [`Shard::markers_answered`].
    pub id: MarkersId,
    /// The broker; possibly this one.
    pub broker: i32,
    /// At least one. No two have the same producer id.
    pub markers: Vec<Marker>,
}

/// The end of one transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Marker {
    /// Whose transaction. With protocol 2 the epoch is the one after it.
    pub producer: Producer,
    /// Whether it takes effect.
    pub commit: bool,
    /// Leader epoch of the coordinator's partition: a partition refuses markers of an older one.
    pub coordinator_epoch: i32,
    /// 2 if the epoch rose with the transaction, which partitions then insist on.
    pub transaction_version: i16,
    /// Where to write it.
    pub partitions: Vec<(Rc<str>, i32)>,
}

/// What became of a marker in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerOutcome {
    /// It is durable there.
    Written,
    /// There is nothing to end: the partition knows a newer epoch of the producer (47), or cannot hold
    /// transactions (35, 43).
    NotNeeded,
    /// Not now: another leader (6), too few replicas (19, 20), a failed disk (56), a partition that is
    /// not known yet (3), a timeout (7), a coordinator with a newer epoch (52), or anything unexpected.
    Later,
}

/// Who leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    /// This broker.
    Broker(i32),
    /// Nobody at the moment.
    Unavailable,
    /// The partition does not exist any more.
    Deleted,
}

/// A transaction's marker on its way to one broker.
#[derive(Debug)]
struct Job {
    id: Rc<str>,
    marker: Marker,
}

/// What is on its way to brokers.
#[derive(Debug, Default)]
pub(super) struct Sender {
    brokers: BTreeMap<i32, Broker>,
    under_way: BTreeMap<MarkersId, (i32, Vec<Job>)>,
    next: u64,
}

#[derive(Debug, Default)]
struct Broker {
    waiting: VecDeque<Job>,
    requests: usize,
}

impl Sender {
    /// The next request that a broker can take.
    fn next_request(&mut self, broker: i32) -> Option<WriteMarkers> {
        let queue = self.brokers.get_mut(&broker)?;
        if queue.requests >= REQUESTS_MAX || queue.waiting.is_empty() {
            return None;
        }
        let jobs = queue.take_jobs();
        queue.requests += 1;
        let id = MarkersId(self.next);
        self.next += 1;
        let markers = jobs.iter().map(|job| job.marker.clone()).collect();
        self.under_way.insert(id, (broker, jobs));
        Some(WriteMarkers { id, broker, markers })
    }

    /// The request is answered, or will not be.
    fn take(&mut self, id: MarkersId) -> Option<(i32, Vec<Job>)> {
        let (broker, jobs) = self.under_way.remove(&id)?;
        let queue = self.brokers.get_mut(&broker)?;
        queue.requests -= 1;
        if queue.requests == 0 && queue.waiting.is_empty() {
            self.brokers.remove(&broker);
        }
        Some((broker, jobs))
    }
}

impl Broker {
    /// Oldest first, as many as one request may have. A transaction with more partitions is divided, and
    /// goes on in the next request.
    fn take_jobs(&mut self) -> Vec<Job> {
        let (mut jobs, mut room) = (Vec::<Job>::new(), PARTITIONS_MAX);
        while room > 0
            && let Some(mut job) = self.waiting.pop_front()
        {
            if jobs.iter().any(|other| other.id == job.id) {
                self.waiting.push_front(job);
                break;
            }
            if job.marker.partitions.len() > room {
                let rest = job.marker.partitions.split_off(room);
                let marker = Marker { partitions: rest, ..job.marker.clone() };
                self.waiting.push_front(Job { id: Rc::clone(&job.id), marker });
            }
            room -= job.marker.partitions.len();
            jobs.push(job);
        }
        jobs
    }
}

impl Shard {
    /// Sends a decided transaction's markers to the leaders of these partitions, or looks for the leaders
    /// again later.
    pub(super) fn send_markers(&mut self, now: Now, id: &Rc<str>, partitions: &Partitions) {
        let Some(known) = self.ids.get_mut(id) else { return };
        let metadata = &mut known.metadata;
        let mut by_broker = BTreeMap::<i32, Vec<(Rc<str>, i32)>>::new();
        for (topic, partition) in partitions.iter() {
            match self.cluster.leader(topic, partition) {
                Leader::Broker(broker) => {
                    by_broker.entry(broker).or_default().push((Rc::clone(topic), partition));
                }
                Leader::Unavailable => known.to_resend.insert(topic, partition),
                Leader::Deleted => metadata.partitions.remove(topic, partition),
            }
        }
        let marker = Marker {
            producer: metadata.producer,
            commit: metadata.state == TxnState::PrepareCommit,
            coordinator_epoch: self.epoch,
            transaction_version: metadata.client_version,
            partitions: Vec::new(),
        };
        let brokers: Vec<_> = by_broker.keys().copied().collect();
        for (broker, partitions) in by_broker {
            let marker = Marker { partitions, ..marker.clone() };
            let queue = self.sender.brokers.entry(broker).or_default();
            queue.waiting.push_back(Job { id: Rc::clone(id), marker });
        }
        brokers.into_iter().for_each(|broker| self.send_next(broker));
        self.go_on(now, id);
    }

    fn send_next(&mut self, broker: i32) {
        while let Some(request) = self.sender.next_request(broker) {
            self.out.ask(request);
        }
    }

    /// A broker has answered a request of markers: of each marker, in order, what became of it in each of
    /// its partitions, in order. None if the broker could not be asked, or did not answer in time: each
    /// request has to end one way or the other.
    pub fn markers_answered(
        &mut self,
        now: Now,
        id: MarkersId,
        answer: Option<&[Vec<MarkerOutcome>]>,
    ) {
        let Some((broker, jobs)) = self.sender.take(id) else { return };
        for (at, job) in jobs.into_iter().enumerate() {
            let outcomes = answer.and_then(|answer| answer.get(at));
            let Some(known) = self.ids.get_mut(&job.id) else { continue };
            for (at, (topic, partition)) in job.marker.partitions.iter().enumerate() {
                match outcomes.and_then(|outcomes| outcomes.get(at)) {
                    Some(MarkerOutcome::Written | MarkerOutcome::NotNeeded) => {
                        known.metadata.partitions.remove(topic, *partition);
                    }
                    Some(MarkerOutcome::Later) | None => known.to_resend.insert(topic, *partition),
                }
            }
            self.go_on(now, &job.id);
            self.check_invariants(&job.id);
        }
        self.send_next(broker);
    }

    /// Ends a transaction whose partitions are all done, or sees to those that could not be reached.
    pub(super) fn go_on(&mut self, now: Now, id: &Rc<str>) {
        let Some(known) = self.ids.get_mut(id) else { return };
        if known.changing || !known.metadata.state.is_ending() {
            return;
        }
        if known.metadata.partitions.is_empty() {
            let ended = known.metadata.ended(now);
            let begins = known.waiting.as_ref().is_some_and(Waiting::begins_transaction);
            if begins && self.begin_next(now, id, ended.clone()) {
                return;
            }
            // It is smaller than the record before it. Should the limit have been lowered, the next try
            // may find another.
            if self.change(now, id, ended, None).is_err() {
                self.set_due(id, Some(now.at + RESEND_AFTER_MAX));
            }
        } else if !known.to_resend.is_empty() && known.due.is_none() {
            let pause = RESEND_AFTER_MIN * 2_u32.saturating_pow(known.failures.min(8));
            known.failures = known.failures.saturating_add(1);
            self.set_due(id, Some(now.at + pause.min(RESEND_AFTER_MAX)));
        }
    }

    /// Begins the transaction that waits for the end of this one, whose partitions all have their markers.
    /// The record of the end is left out, so that the producer waits for one write less: a coordinator that
    /// finds only the decision has the markers written again, which does no harm.
    fn begin_next(&mut self, now: Now, id: &Rc<str>, ended: Metadata) -> bool {
        if let Some(known) = self.ids.get_mut(id) {
            known.metadata = ended;
        }
        self.try_waiting(now, id);
        self.ids.get(id).is_some_and(|known| known.changing)
    }

    /// Tries again what could not be sent, or not be recorded.
    pub(super) fn resend(&mut self, now: Now, id: &Rc<str>) {
        let Some(known) = self.ids.get_mut(id) else { return };
        let partitions = std::mem::take(&mut known.to_resend);
        self.send_markers(now, id, &partitions);
    }
}

/// Requests that a broker may have under way from one shard: while one waits for a disk, the next
/// gathers what has come meanwhile.
pub const REQUESTS_MAX: usize = 2;
/// Partitions in a request. A broker handles them in one go, beside its other work.
pub const PARTITIONS_MAX: usize = 1_000;
/// Pause before a partition is tried again; each further one is twice as long. A new leader is mostly
/// known within milliseconds.
const RESEND_AFTER_MIN: Duration = Duration::from_millis(20);
/// Longest such pause: somebody waits for the end of the transaction.
const RESEND_AFTER_MAX: Duration = Duration::from_secs(1);

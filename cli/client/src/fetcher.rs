//! Reads records from all partitions that have a position, with one Fetch to one leader at a time.
//!
//! If a broker goes down, the fetcher retries, and continues each partition on its new leader.

use std::ops::ControlFlow;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use engine::compress::Codecs;
use lean::{SortedMap, SortedSet};
use wire::error_code::ErrorCode;
use wire::msg::fetch::FetchPartition;

use crate::batches::{OPENED_BYTES_MAX, Source, read_batches};
use crate::cluster::{Cluster, Topic, missing};
use crate::conn::{check, code_of, is_broken};
use crate::fetch::{self, Fetch};
use crate::format::RecordVisitor;
use crate::offsets::{EARLIEST, LATEST, all_at};
use crate::partitions::{TopicPartition, by_topic};
use crate::times::now_ms;
use crate::truncation::{Trail, epoch_ends};

/// The backoff before a retry after a retriable error.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The offset reset policy: applies if a partition has no position, or its position is out of
/// range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reset {
    Earliest,
    Latest,
    /// The first record that is not older than this many milliseconds.
    Ago(i64),
    /// Do not reset; fail with [`NoPosition`].
    Reject,
}

impl Reset {
    /// The offsets to read from.
    pub fn find(
        self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<SortedMap<TopicPartition, i64>> {
        let timestamp = match self {
            Self::Earliest => EARLIEST,
            Self::Latest => LATEST,
            // Negative timestamps have special meanings in ListOffsets.
            Self::Ago(span_ms) => now_ms().saturating_sub(span_ms).max(0),
            Self::Reject if partitions.is_empty() => return Ok(SortedMap::new()),
            Self::Reject => {
                let names: Vec<_> = partitions.iter().map(ToString::to_string).collect();
                return Err(NoPosition(names.join(", ")).into());
            }
        };
        let mut found = all_at(cluster, partitions, timestamp)?;
        // If all records of a partition are older, start at its log end offset.
        let none: Vec<_> =
            found.iter().filter(|(_, offset)| **offset < 0).map(|(at, _)| at.clone()).collect();
        if !none.is_empty() {
            found.extend(all_at(cluster, &none, LATEST)?);
        }
        Ok(found)
    }
}

/// There is no offset to read from and no reset policy. The message is that of Kafka's consumer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Undefined offset with no reset policy for partitions: [{0}]")]
pub(crate) struct NoPosition(String);

/// Reads partitions, each from its own position.
pub struct Fetcher {
    cluster: Cluster,
    topics: SortedMap<String, Topic>,
    codecs: Codecs,
    /// Next offset to read, by partition.
    positions: SortedMap<TopicPartition, i64>,
    /// The leader epochs of the records that were read. An entry stays after the partition's position is removed,
    /// because the last offset commit still needs the epoch.
    trails: SortedMap<TopicPartition, Trail>,
    reset: Reset,
    /// Skip aborted transactions, and stop at the last stable offset.
    read_committed: bool,
    waits_for_topics: bool,
    /// The metadata needs a refresh: a broker returned a retriable error, or a topic was added.
    stale: bool,
    /// The connection to a broker was lost. This is reported only once until a poll succeeds again.
    lost: bool,
    /// The position at which a storage error was last reported, by partition.
    unreadable: SortedMap<TopicPartition, i64>,
}

impl Fetcher {
    /// A fetcher without positions.
    pub fn new(cluster: Cluster, reset: Reset) -> Self {
        Self {
            cluster,
            topics: SortedMap::new(),
            codecs: Codecs::default(),
            positions: SortedMap::new(),
            trails: SortedMap::new(),
            reset,
            read_committed: false,
            waits_for_topics: false,
            stale: false,
            lost: false,
            unreadable: SortedMap::new(),
        }
    }

    /// Treats a deleted topic as temporary instead of failing: the group will remove it from the
    /// assignment.
    pub(crate) fn wait_for_topics(&mut self) {
        self.waits_for_topics = true;
    }

    /// Leaves out records of aborted and open transactions.
    pub fn read_committed(&mut self, yes: bool) {
        self.read_committed = yes;
    }

    /// The cluster that is read from.
    pub fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    /// The next offset to read of each partition.
    pub(crate) fn positions(&self) -> &SortedMap<TopicPartition, i64> {
        &self.positions
    }

    /// Reads a partition from `offset` on.
    pub fn seek(&mut self, at: TopicPartition, offset: i64) {
        self.resume(at, offset, -1);
    }

    /// Like [`Fetcher::seek`], but also takes the leader epoch of the record before `offset`, to detect a truncation.
    pub(crate) fn resume(&mut self, at: TopicPartition, offset: i64, epoch: i32) {
        self.stale |= !self.topics.contains_key(&at.topic);
        self.trails.insert(at.clone(), Trail::committed(offset, epoch));
        self.positions.insert(at, offset);
    }

    /// The leader epoch of the record before `offset`, if that was read.
    pub(crate) fn epoch_before(&self, at: &TopicPartition, offset: i64) -> Option<i32> {
        self.trails.get(at)?.epoch_before(offset)
    }

    /// Stops reading these partitions and returns their positions.
    pub(crate) fn drop_positions<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> SortedMap<TopicPartition, i64> {
        partitions.into_iter().filter_map(|at| self.positions.remove_entry(at)).collect()
    }

    /// Fetches once from every leader and passes each record to `visit`, until it breaks. Waits up
    /// to `wait_ms` at each broker that has no new records. A lost connection is retried, unless the
    /// cluster is [brief](Cluster::is_brief).
    pub(crate) fn poll(
        &mut self,
        wait_ms: i32,
        visit: &mut RecordVisitor<'_>,
    ) -> Result<ControlFlow<()>> {
        match self.poll_all(wait_ms, visit) {
            Err(failure) if is_broken(&failure) && !self.cluster.is_brief() => {
                if !self.lost {
                    eprintln!("odradek: {failure:#}; trying again");
                }
                (self.lost, self.stale) = (true, true);
                thread::sleep(RETRY_PAUSE);
                match self.cluster.reconnect() {
                    // Retrying does not help with a wrong password.
                    Err(error) if code_of(&error) == ErrorCode::SASL_AUTHENTICATION_FAILED => {
                        Err(error)
                    }
                    // If reconnecting failed, the next poll fails too and tries again.
                    _ => Ok(ControlFlow::Continue(())),
                }
            }
            polled => {
                self.lost = false;
                polled
            }
        }
    }

    fn poll_all(&mut self, wait_ms: i32, visit: &mut RecordVisitor<'_>) -> Result<ControlFlow<()>> {
        if self.stale {
            self.refresh()?;
        }
        let mut leaders: SortedMap<i32, Vec<TopicPartition>> = SortedMap::new();
        for at in self.positions.keys() {
            match self.leader_of(at) {
                Some(leader) => leaders.entry(leader).or_default().push(at.clone()),
                None => self.stale = true,
            }
        }
        for (leader, mut wanted) in leaders {
            self.validate(leader, &wanted)?;
            wanted.retain(|at| self.doubted(at).is_none());
            self.stale |= wanted.is_empty();
            if !wanted.is_empty() && self.poll_broker(leader, &wanted, wait_ms, visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        if self.stale {
            thread::sleep(RETRY_PAUSE);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Refreshes the leaders. A deleted topic is an error, unless `waits_for_topics` is set.
    fn refresh(&mut self) -> Result<()> {
        let names: SortedSet<&str> = self.positions.keys().map(|at| &*at.topic).collect();
        let topics = self.cluster.topics_of(names.iter().copied())?;
        for at in self.positions.keys() {
            // The epochs of a deleted topic say nothing about a new one of the same name.
            let old = self.topics.get(&at.topic).map(|it| it.id);
            if old.is_some() && old != topics.get(&at.topic).map(|it| it.id) {
                self.trails.insert(at.clone(), Trail::default());
            }
        }
        self.topics = topics;
        let gone = names.into_iter().find(|name| !self.topics.contains_key(*name));
        if let Some(gone) = gone.filter(|_| !self.waits_for_topics) {
            return Err(missing::topic(&mut self.cluster, gone));
        }
        self.stale = false;
        Ok(())
    }

    /// `None` if the partition has no leader or does not exist.
    fn leader_of(&self, at: &TopicPartition) -> Option<i32> {
        let partition = self.topics.get(&at.topic)?.partition(at.partition)?;
        (partition.leader >= 0).then_some(partition.leader)
    }

    /// The partition's leader epoch in the last metadata; −1 if it is unknown.
    fn epoch_of(&self, at: &TopicPartition) -> i32 {
        let partition = self.topics.get(&at.topic).and_then(|it| it.partition(at.partition));
        partition.map_or(-1, |it| it.leader_epoch)
    }

    /// The current leader epoch and the epoch to look up, if the position has to be validated.
    fn doubted(&self, at: &TopicPartition) -> Option<(i32, i32)> {
        let current = self.epoch_of(at);
        Some((current, self.trails.get(at)?.doubted(current)?))
    }

    /// Validates the positions after a change of the leader epoch. If the leader's log diverges from the records that
    /// were read, the position moves back to the offset at which they diverge.
    fn validate(&mut self, leader: i32, partitions: &[TopicPartition]) -> Result<()> {
        let doubted = partitions.iter().filter_map(|at| Some((at.clone(), self.doubted(at)?)));
        let doubted: Vec<_> = doubted.collect();
        if doubted.is_empty() {
            return Ok(());
        }
        for (at, code, end) in epoch_ends(self.cluster.broker(leader)?, &doubted)? {
            if code.is_retriable() {
                self.stale = true;
                continue;
            }
            // Any other error comes without an end offset, so the position stays, and the next Fetch reports the error.
            let current = self.epoch_of(&at);
            let Some((trail, position)) = self.trails.get_mut(&at).zip(self.positions.get_mut(&at))
            else {
                continue;
            };
            let common = trail.validate(current, end, *position);
            if common < *position {
                eprintln!(
                    "odradek: {at} was truncated, so offsets {common} to {} no longer have the records that they \
                     had; resuming at {common}",
                    *position - 1
                );
                *position = common;
            }
        }
        Ok(())
    }

    fn poll_broker(
        &mut self,
        leader: i32,
        wanted: &[TopicPartition],
        wait_ms: i32,
        visit: &mut RecordVisitor<'_>,
    ) -> Result<ControlFlow<()>> {
        let is_brief = self.cluster.is_brief();
        let opened_bytes_max = if is_brief { BRIEF_OPENED_BYTES_MAX } else { OPENED_BYTES_MAX };
        let partition = |(index, (offset, current_leader_epoch))| FetchPartition {
            current_leader_epoch,
            ..fetch::partition(index, offset, PARTITION_BYTES_MAX)
        };
        let epochs: SortedMap<_, _> =
            wanted.iter().map(|at| (at.clone(), self.epoch_of(at))).collect();
        let mut topics = Vec::new();
        for (name, offsets) in
            by_topic(epochs.iter().map(|(at, it)| (at, (self.positions[at], *it))))
        {
            topics.push((&self.topics[name], offsets.into_iter().map(partition).collect()));
        }
        let read_committed = self.read_committed;
        let fetch = Fetch { topics, wait_ms, bytes_max: RESPONSE_BYTES_MAX, read_committed };
        let (mut outside, mut unreadable) = (Vec::new(), Vec::new());
        for (at, code, fetched) in fetch.send(self.cluster.broker(leader)?)? {
            if code == ErrorCode::OFFSET_OUT_OF_RANGE {
                outside.push(at);
                continue;
            }
            if code.is_retriable() {
                let is_shown = code == ErrorCode::KAFKA_STORAGE_ERROR && !is_brief;
                unreadable.extend(is_shown.then_some(at));
                self.stale = true;
                continue;
            }
            check(code.0, &format!("partition {at}"))?;
            let Some(position) = self.positions.get_mut(&at) else { continue };
            let source = Source { at: &at, aborted: fetched.aborted, opened_bytes_max };
            let from = *position;
            let flow = read_batches(&mut self.codecs, fetched.bytes, source, position, visit);
            if let Some((trail, &current)) = self.trails.get_mut(&at).zip(epochs.get(&at)) {
                trail.note(current, fetched.bytes, from..*position);
            }
            if flow?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        self.report_unreadable(unreadable);
        self.seek_again(&outside)
    }

    /// Says once for each position why the reader waits there.
    fn report_unreadable(&mut self, partitions: Vec<TopicPartition>) {
        for at in partitions {
            if let Some(&offset) = self.positions.get(&at)
                && self.unreadable.insert(at.clone(), offset) != Some(offset)
            {
                eprintln!("odradek: offset {offset} of {at}: {UNREADABLE}; trying again");
            }
        }
    }

    /// Resets out-of-range positions: retention deleted the records, or the log was truncated.
    fn seek_again(&mut self, outside: &[TopicPartition]) -> Result<ControlFlow<()>> {
        if !outside.is_empty() {
            let found = self.reset.find(&mut self.cluster, outside)?;
            for (at, offset) in &found {
                let was = self.positions[at];
                eprintln!("odradek: offset {was} of {at} is out of range; resuming at {offset}");
            }
            found.into_iter().for_each(|(at, offset)| self.seek(at, offset));
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// The process that reads our output closed the pipe because it has read enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the output is closed")]
pub(crate) struct OutputGone;

/// What KAFKA_STORAGE_ERROR means to a reader. Kafka's text speaks only of disks.
pub const UNREADABLE: &str =
    "the broker cannot read it from its disk or object store, and `odradek status` says why";
const RESPONSE_BYTES_MAX: i32 = 50 << 20;
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// The limit on a decompressed batch with a brief cluster. The console has one, in a broker's process.
pub const BRIEF_OPENED_BYTES_MAX: usize = 32 << 20;

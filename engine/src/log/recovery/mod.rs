//! Recovery after a crash: reads the end of a log, keeps the whole batches, sets the rest aside.
//!
//! Reading starts where an earlier run knew everything to be synced. From there on batches must
//! check, and offsets and leader epochs must not go backwards: Kafka's format has no salt, so an
//! old batch in a reused place would check too. Where a crash may have torn the first that does not fit, the
//! log ends; what follows is moved to a file that neither Kafka nor Odradek takes for part of the log. Other
//! faults become holes, which [`repair`](super::repair) fills.
//!
//! | step | module |
//! |---|---|
//! | set aside empty segments that would hide records | `misplaced` |
//! | choose where reading starts | `start` |
//! | read the segments from there, truncate and sync them | `rescan` |
//! | decide whether each batch continues the log | `batches` |

mod batches;
mod misplaced;
mod rescan;
mod start;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use super::epochs::EpochCache;
use super::open::{Listing, LogSpec};
use super::repair::recover::relearn_epochs;
use super::segment::{Indexes, Segment, TimestampOffset};
use super::site::Site;
use super::text;
use crate::error::{LogError, OpenError};
use crate::ids::Offset;
use crate::producer::ProducerStates;
use crate::rt::sim::Plant;

/// What opening a log had to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Bytes that had to be read.
    pub rescanned_bytes: u64,
    /// Bytes that did not belong to a whole batch, without zeros.
    pub cut_bytes: u64,
    /// Where they are kept.
    pub aside: Vec<PathBuf>,
    /// Offsets whose records are gone, zeros in their place: the first, and the one behind the
    /// last.
    pub lost: Vec<(i64, i64)>,
    /// Leader epoch and offset of the last batch, if it begins that epoch. Nothing confirms the epoch then.
    pub(crate) unconfirmed_epoch: Option<(i32, i64)>,
    /// Records below this offset were not read.
    pub(crate) rescanned_from: i64,
}

/// Bytes behind the log's end for which the disk had no other place.
#[derive(Clone, Debug)]
pub(super) struct Leftover {
    pub(super) end: u64,
    pub(super) len: u64,
    pub(super) why: String,
}

/// A log as it may be served.
pub(super) struct Recovered {
    pub(super) segments: BTreeMap<i64, Rc<Segment>>,
    pub(super) log_start: i64,
    pub(super) end: i64,
    pub(super) epochs: EpochCache,
    /// Checksum of the file of epochs, if there is one.
    pub(super) epochs_file: Option<u32>,
    pub(super) producers: ProducerStates,
    pub(super) high_watermark: i64,
    /// Closed segments that were read: what stands beside them has to be written again.
    pub(super) reread: Vec<Rc<Segment>>,
    pub(super) report: Report,
    pub(super) leftover: Option<Leftover>,
}

/// One run over one log.
pub(super) struct Recovery<'a> {
    site: &'a Site,
    spec: &'a LogSpec,
    epochs: EpochCache,
    producers: ProducerStates,
    /// Batches below this offset are known to `producers`.
    producers_from: i64,
    /// The offset that the next batch must not be below.
    next: i64,
    reread: Vec<Rc<Segment>>,
    report: Report,
    leftover: Option<Leftover>,
    /// Whether the hints in `spec` are about this log.
    trusts_hints: bool,
    /// Why the file of leader epochs cannot be used.
    bad_epochs: Option<String>,
    /// Base offset of the segment after the one that is being read.
    successor: Option<i64>,
    /// The leader epochs of the file, if it may be older than the last closed segment.
    old_epochs: Option<EpochCache>,
}

/// Where in the log to start reading.
#[derive(Clone, Copy, Debug)]
struct Start {
    base: i64,
    position: u64,
    /// Offset of the batch there, if it is known.
    offset: i64,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(site: &'a Site, spec: &'a LogSpec) -> Self {
        Self {
            site,
            spec,
            epochs: EpochCache::default(),
            producers: ProducerStates::new(site.cx.producer_limits(), Offset::ZERO),
            producers_from: 0,
            next: 0,
            reread: Vec::new(),
            report: Report::default(),
            leftover: None,
            trusts_hints: true,
            bad_epochs: None,
            successor: None,
            old_epochs: None,
        }
    }

    /// Whatever was noted under this name was about another log.
    pub(super) fn forget_hints(&mut self) {
        self.trusts_hints = false;
    }

    pub(super) async fn run(mut self, listing: &Listing) -> Result<Recovered, OpenError> {
        if !self.spec.settled {
            // Files whose names a killed process saw, or made, need not survive a power loss yet.
            let synced = self.site.cx.rt.sync_dir(&self.spec.path).await;
            synced.map_err(|error| LogError::io("sync", &self.spec.path, &error))?;
        }
        if let Some(file) = &listing.epochs {
            match read_epochs(file) {
                Ok(epochs) => self.epochs = epochs,
                Err(reason) => self.bad_epochs = Some(reason),
            }
        }
        let mut segments: BTreeMap<i64, Rc<Segment>> = BTreeMap::new();
        for (&base, &bytes) in &listing.segments {
            segments.insert(base, self.site.segment(base, bytes));
        }
        self.drop_misplaced(&mut segments).await?;
        let first = segments.first_key_value().map_or(0, |(base, _)| *base);
        let noted = self.spec.entries.iter().map(|entry| entry.log_start).max();
        let noted = self.spec.log_start.max(noted).filter(|_| self.trusts_hints);
        let log_start = noted.unwrap_or(first).max(first);
        if segments.is_empty() {
            self.next = log_start;
            self.producers = ProducerStates::new(self.site.cx.producer_limits(), Offset(log_start));
        } else {
            let start = self.start(&segments, listing, first).await?;
            let read_from = start.base;
            self.rescan(&mut segments, start, listing).await?;
            if let Some(old) = self.old_epochs.take() {
                relearn_epochs(self.site, &segments, read_from, old, &mut self.epochs).await?;
            }
        }
        if self.bad_epochs.is_some() {
            self.site.report_file(&self.spec.path.join(EPOCHS_FILE));
        }
        // Offsets below the log's start are not given again, whatever else was lost.
        self.next = self.next.max(log_start);
        self.epochs.truncate_end(self.next);
        self.epochs.truncate_start(log_start);
        if self.producers.end() < Offset(log_start) {
            // The log was to begin anew there: between what they did last and its start records lack.
            self.producers = ProducerStates::new(self.site.cx.producer_limits(), Offset(log_start));
        }
        self.producers.on_log_start(Offset(log_start));
        let now = self.site.cx.rt.wall_ms();
        if self.site.cx.rt.planted(Plant::ForgottenProducers) {
            self.producers = ProducerStates::new(self.site.cx.producer_limits(), Offset(self.next));
        }
        self.producers.expire(now);
        Ok(Recovered {
            segments,
            log_start,
            end: self.next,
            epochs: self.epochs,
            epochs_file: listing.epochs.as_deref().map(crc32fast::hash),
            producers: self.producers,
            reread: self.reread,
            high_watermark: self.spec.entries.first().map_or(0, |entry| entry.high_watermark),
            report: self.report,
            leftover: self.leftover,
        })
    }
}

fn read_epochs(file: &[u8]) -> Result<EpochCache, String> {
    let entries: Result<Vec<_>, _> = text::decode(file)?.into_iter().map(text::pair).collect();
    entries.map(EpochCache::from_entries)
}

/// Takes in what a segment's index files say.
pub(super) fn adopt_indexes(segment: &Segment, indexes: Indexes) {
    if let Some((timestamp_ms, relative)) = indexes.times.last() {
        let offset = segment.base + i64::from(relative);
        segment.set_newest(TimestampOffset { timestamp_ms, offset });
    }
    segment.set_saved((indexes.offsets.len(), indexes.times.len()));
    segment.set_indexes(Some(indexes));
}

/// Those of the sorted `snapshots` that are not behind `offset`.
pub(super) fn snapshots_at_most(snapshots: &[i64], offset: i64) -> &[i64] {
    &snapshots[..snapshots.partition_point(|&at| at <= offset)]
}

/// Kafka's file of leader epochs.
pub(super) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

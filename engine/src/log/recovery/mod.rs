//! Recovery after a crash: reads the end of a log, keeps the whole batches, sets the rest aside.
//!
//! Reading starts at the last point that an earlier run knew to be synced. From there on, each batch must
//! have a valid checksum, and offsets and leader epochs must not decrease: a stale batch in reused disk space
//! would pass its checksum too. If a crash could have torn the first invalid batch, the log ends there, and
//! the rest is moved to a file that both Kafka and Odradek ignore. Other damaged ranges are recorded as
//! holes, which [`repair`](super::repair) fills.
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

use std::path::PathBuf;
use std::rc::Rc;

use lean::SortedMap;
use wire::plant::PlantedBug;

use super::epochs::EpochCache;
use super::open::{Listing, LogSpec};
use super::repair::Repair;
use super::repair::recover::relearn_epochs;
use super::segment::Segment;
use super::site::Site;
use super::text::BadFile;
use super::tier::is_undecided;
use super::{FileKind, Mirrored, aside, text};
use crate::error::{LogError, OpenError};
use crate::ids::Offset;
use crate::producer::ProducerStates;

/// What recovery did when a log was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Bytes that had to be read.
    pub rescanned_bytes: u64,
    /// Bytes that were cut off because they belong to no complete batch, not counting trailing
    /// zeros.
    pub cut_bytes: u64,
    /// The files that those bytes were set aside in.
    pub aside: Vec<PathBuf>,
    /// Offset ranges whose records were lost and replaced by zeros, each as start and exclusive
    /// end.
    pub lost: Vec<(i64, i64)>,
    /// The base offset of the last segment, if its file is missing.
    pub(crate) missing_segment: Option<i64>,
    /// The last batch, if it starts a new leader epoch. No later batch confirms such an epoch.
    pub(crate) unconfirmed_epoch: Option<UnconfirmedBatch>,
    /// Records below this offset were not read.
    pub(crate) rescanned_from: i64,
    /// If the log has just come back from a deleted topic: the offset up to which it was committed then.
    pub(crate) end_at_deletion: Option<i64>,
}

/// What identifies a last batch whose leader epoch may be damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnconfirmedBatch {
    pub(crate) offset: i64,
    pub(crate) epoch: i32,
    pub(crate) crc: u32,
}

/// Invalid bytes after the log end that could not be set aside because the disk was full.
#[derive(Clone, Debug)]
pub(super) struct Leftover {
    pub(super) end: u64,
    pub(super) len: u64,
    pub(super) why: String,
}

/// The state of a recovered log, ready to be served.
pub(super) struct Recovered {
    pub(super) segments: SortedMap<i64, Rc<Segment>>,
    pub(super) log_start: i64,
    pub(super) end: i64,
    pub(super) epochs: EpochCache,
    /// The checksum of the leader epoch file, if there is one.
    pub(super) epochs_file: Option<u32>,
    pub(super) producers: ProducerStates,
    pub(super) high_watermark: i64,
    /// Closed segments that were rescanned, whose side files must be rewritten.
    pub(super) reread: Vec<Rc<Segment>>,
    pub(super) report: Report,
    pub(super) leftover: Option<Leftover>,
    pub(super) mirrored: Mirrored,
}

/// The recovery of one log.
pub(super) struct Recovery<'a> {
    site: &'a Site,
    spec: &'a LogSpec,
    repair: &'a Repair,
    mirrored: Mirrored,
    /// The base offsets that the list of a copy's gaps confirms.
    listed: Vec<i64>,
    epochs: EpochCache,
    producers: ProducerStates,
    /// Batches below this offset are already applied to `producers`.
    producers_from: i64,
    /// The lowest offset that the next batch may have.
    next: i64,
    reread: Vec<Rc<Segment>>,
    report: Report,
    leftover: Option<Leftover>,
    /// Whether the checkpointed offsets in `spec` belong to this log, and not to an earlier one of the same
    /// name.
    trusts_hints: bool,
    /// Why the leader epoch file is unusable, if it is.
    bad_epochs: Option<BadFile>,
    /// Base offset of the segment after the one that is being read.
    successor: Option<i64>,
    /// The first later segment that has records.
    next_filled: Option<Rc<Segment>>,
    /// The epochs from the leader epoch file, if that file may be older than the last closed
    /// segment.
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
    pub(super) fn new(
        site: &'a Site,
        spec: &'a LogSpec,
        repair: &'a Repair,
        mirrored: Mirrored,
        listed: Vec<i64>,
    ) -> Self {
        Self {
            site,
            spec,
            repair,
            mirrored,
            listed,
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
            next_filled: None,
            old_epochs: None,
        }
    }

    /// Ignores the checkpointed hints, because they describe an earlier log of the same name.
    pub(super) fn forget_hints(&mut self) {
        self.trusts_hints = false;
    }

    /// The log starts at `start_floor` or later, whatever the checkpoints say. Segments below
    /// `local_start` were dropped because they were uploaded.
    pub(super) async fn run(
        mut self,
        listing: &Listing,
        start_floor: Option<i64>,
        local_start: Option<i64>,
    ) -> Result<Recovered, OpenError> {
        if !self.spec.settled {
            // A killed process may have left file names that are not durable yet.
            let synced = self.site.cx.rt.sync_dir(&self.spec.path).await;
            synced.map_err(|error| LogError::io("sync", &self.spec.path, &error))?;
        }
        if let Some(file) = &listing.epochs {
            match read_epochs(file) {
                Ok(epochs) => self.epochs = epochs,
                Err(reason) => self.bad_epochs = Some(reason),
            }
        }
        let mut segments: SortedMap<i64, Rc<Segment>> = SortedMap::new();
        for (&base, &bytes) in &listing.segments {
            segments.insert(base, self.site.segment(base, bytes));
        }
        self.drop_misplaced(&mut segments).await?;
        let first = segments.first_key_value().map_or(0, |(base, _)| *base);
        let log_start = self.log_start(first, start_floor.unwrap_or(0), local_start);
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
        self.report_missing_end(listing);
        if let Some(file) = listing.epochs.as_deref().filter(|_| self.newer_epochs().is_some()) {
            Box::pin(aside::copy_unknown_version(self.site, EPOCHS_FILE, file)).await?;
        }
        if self.bad_epochs.is_some() {
            self.repair.report_file(self.site, &self.spec.path.join(EPOCHS_FILE));
        }
        // Never reuse offsets below the log start offset, even if records were lost.
        self.next = self.next.max(log_start);
        self.epochs.truncate_end(self.next);
        self.epochs.truncate_start(log_start);
        if self.producers.end() < Offset(log_start) {
            // The crash came while the log was being restarted at a later offset. The records between the
            // producer state and the log start are missing, so start with an empty state.
            self.producers = ProducerStates::new(self.site.cx.producer_limits(), Offset(log_start));
        }
        self.producers.on_log_start(Offset(log_start));
        if self.site.cx.rt.planted(PlantedBug::ForgottenProducers) {
            self.producers = ProducerStates::new(self.site.cx.producer_limits(), Offset(self.next));
        }
        self.producers.expire(self.site.cx.rt.wall_ms());
        Ok(Recovered {
            high_watermark: self.high_watermark(),
            segments,
            log_start,
            end: self.next,
            epochs: self.epochs,
            epochs_file: listing.epochs.as_deref().map(crc32fast::hash),
            producers: self.producers,
            reread: self.reread,
            report: self.report,
            leftover: self.leftover,
            mirrored: self.mirrored,
        })
    }

    /// The checkpointed high watermark, as far as the log still has the records that it was about. After a truncation,
    /// records of other leader epochs may have got those offsets before the entry was renewed.
    fn high_watermark(&self) -> i64 {
        let Some(entry) = self.spec.entries.first() else { return 0 };
        let (then, now) = (EpochCache::from_entries(entry.epochs.iter().copied()), &self.epochs);
        let differs = |at: &i64| then.at(*at).zip(now.at(*at)).is_some_and(|(old, new)| old != new);
        let starts = then.entries().iter().chain(now.entries()).map(|(_, start)| *start);
        starts.filter(differs).fold(entry.high_watermark, i64::min)
    }

    /// Why the leader epoch file is unusable, if the reason is an unknown version.
    fn newer_epochs(&self) -> Option<&BadFile> {
        self.bad_epochs.as_ref().filter(|bad| matches!(bad, BadFile::Newer(_)))
    }

    /// Reports a last segment of which only the index is left. Its checkpoint entry may be older than its
    /// records, so that the log does not seem shorter than it was. A truncation removes the index first.
    fn report_missing_end(&mut self, listing: &Listing) {
        let last = listing.segments.last_key_value().map_or(i64::MAX, |(base, _)| *base);
        let mut bases = self.spec.entries.iter().map(|entry| entry.segment);
        let is_missing = |base: &i64| {
            *base > last && *base >= self.next && listing.beside.contains(&(FileKind::Index, *base))
        };
        self.report.missing_segment = bases.find(is_missing);
        if let Some(base) = self.report.missing_segment {
            tracing::warn!(
                log = &*self.site.name,
                "records from offset {base} on may be lost: the file of the last segment is missing. Other \
                 replicas supply them; without any, restore a backup"
            );
        }
    }

    /// The checkpointed log start offset, given the base offset of the `first` segment.
    fn log_start(&self, first: i64, floor: i64, local_start: Option<i64>) -> i64 {
        let noted = self.spec.entries.iter().map(|entry| entry.log_start).max();
        let noted = self.spec.log_start.max(noted).filter(|_| self.trusts_hints);
        // The first segments may be remote, and a leader deletes those below its log start offset.
        let oldest = self.epochs.entries().first().map(|(_, start)| *start);
        let (with_remote, config) = (noted.or(oldest).unwrap_or(0).max(floor), &self.spec.config);
        let has_lost_tiering = is_undecided(config) && local_start > Some(with_remote);
        match config.remote_storage_enable || has_lost_tiering {
            true => with_remote,
            false => noted.unwrap_or(first).max(first).max(floor),
        }
    }
}

pub(super) fn read_epochs(file: &[u8]) -> Result<EpochCache, BadFile> {
    let lines = text::decode(file)?;
    if file.last().is_some_and(|last| *last != b'\n') {
        // A file that is truncated inside its last start offset still parses, but gives a wrong offset.
        return Err(BadFile::damaged("cut short in its last line"));
    }
    let entries: Result<Vec<_>, _> = lines.into_iter().map(text::pair).collect();
    entries.map(EpochCache::from_entries).map_err(BadFile::Damaged)
}

/// The sorted `snapshots` that are at or below `offset`.
pub(super) fn snapshots_at_most(snapshots: &[i64], offset: i64) -> &[i64] {
    &snapshots[..snapshots.partition_point(|&at| at <= offset)]
}

/// Kafka's leader epoch file.
pub(super) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

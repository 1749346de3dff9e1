//! Recovery after a crash: reads the end of a log, keeps the whole batches, sets the rest aside.
//!
//! Reading starts where an earlier run knew everything to be synced. From there on batches must
//! check, and offsets and leader epochs must not go backwards: Kafka's format has no salt, so an
//! old batch in a reused place would check too. Where a crash may have torn the first that does not fit, the
//! log ends; what follows is moved to a file that neither Kafka nor Odradek takes for part of the log. Other
//! faults become holes, which [`repair`](super::repair) fills.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use super::aside::Tail;
use super::checkpoint::Entry;
use super::epochs::EpochCache;
use super::open::{Listing, LogSpec, indexes_from_files, indexes_of_entry};
use super::relearn::{load_snapshot, replay};
use super::repair::recover::{Stop, is_contradicted, relearn_epochs, skip_hole};
use super::scan::{End, Found, Scanner};
use super::segment::{Indexes, Segment, TimestampOffset};
use super::site::Site;
use super::truncate::remove_if_there;
use super::{FileKind, aside, capture, text};
use crate::buf::BLOCK;
use crate::error::{LogError, OpenError};
use crate::ids::Offset;
use crate::producer::ProducerStates;
use crate::rt::File;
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

    /// Sets empty segments in the middle aside if the segment before them goes on behind their base:
    /// whoever began such a segment went on without it, and it would hide those records. Other empty
    /// segments stay: Apache Kafka's compaction leaves them.
    async fn drop_misplaced(
        &mut self,
        segments: &mut BTreeMap<i64, Rc<Segment>>,
    ) -> Result<(), OpenError> {
        let middle = segments.values().take(segments.len().saturating_sub(1)).cloned();
        let mut before: Option<Rc<Segment>> = None;
        let mut end_before = None;
        for segment in middle.collect::<Vec<_>>() {
            if segment.size() > 0 {
                (before, end_before) = (Some(segment), None);
                continue;
            }
            let Some(before) = &before else { continue };
            let end = match end_before {
                Some(end) => end,
                None => self.end_of(before).await?,
            };
            end_before = Some(end);
            if end > segment.base {
                aside::keep_segment(self.site, &segment, &mut self.report).await?;
                segments.remove(&segment.base);
            }
        }
        Ok(())
    }

    /// The offset behind the last batch of a segment, as far as its batches are whole.
    async fn end_of(&self, segment: &Segment) -> Result<i64, OpenError> {
        let path = segment.path(FileKind::Log);
        let file = segment.file(&self.site.cx).await?;
        let indexes = indexes_from_files(&self.site.cx, segment, i64::MAX).await?;
        let indexed = indexes.map_or(0, |indexes| indexes.offsets.last_position());
        // An index that does not fit its segment leads nowhere.
        for from in [indexed, 0] {
            let (rt, from) = (&self.site.cx.rt, u64::from(from));
            let mut scanner = Scanner::new(rt, file.clone(), from, segment.size());
            let mut end = None;
            let failed = |error: io::Error| LogError::io("read", &path, &error);
            while let Ok(found) = scanner.next(|_| ()).await.map_err(failed)? {
                end = Some(found.header.next_offset().0);
            }
            if let Some(end) = end {
                return Ok(end);
            }
        }
        Ok(segment.base)
    }

    /// Where to start, with the producers as of there or earlier.
    async fn start(
        &mut self,
        segments: &BTreeMap<i64, Rc<Segment>>,
        listing: &Listing,
        first: i64,
    ) -> Result<Start, OpenError> {
        for entry in &self.spec.entries {
            if let Some(start) = self.start_at(entry, segments).await? {
                return Ok(start);
            }
        }
        if let Some(reason) = self.bad_epochs.clone().filter(|it| it.contains("newer release")) {
            return Err(OpenError::Unreadable { path: self.spec.path.join(EPOCHS_FILE), reason });
        }
        let base_of =
            |offset: i64| segments.range(..=offset).next_back().map_or(first, |(base, _)| *base);
        // An empty one at the end may be misplaced: the one before it tells.
        let filled = segments.iter().rev().find(|(_, segment)| segment.size() > 0);
        let last = filled.map_or(first, |(base, _)| *base);
        let whole_below = match self.spec.closed_in_order {
            _ if self.bad_epochs.is_some() => first,
            true if !self.has_txns(&segments[&last], 0).await? => last,
            true => i64::MAX,
            false if self.spec.ours => last,
            false => base_of(self.spec.recovery_point.unwrap_or(first)),
        };
        self.old_epochs =
            (self.spec.ours && !self.spec.closed_in_order).then(|| self.epochs.clone());
        let known = snapshots_at_most(&listing.snapshots, whole_below);
        let dir = &self.spec.path;
        let limits = self.site.cx.producer_limits();
        let rt = &self.site.cx.rt;
        self.producers = load_snapshot(rt, dir, known.iter().copied(), limits, first).await?;
        self.producers_from = self.producers.end().0;
        let base = base_of(self.producers_from.min(whole_below)).min(last);
        if !(self.spec.closed_in_order && base == last) {
            return Ok(Start { base, position: 0, offset: base });
        }
        let segment = &segments[&last];
        let position = match indexes_from_files(&self.site.cx, segment, i64::MAX).await? {
            Some(indexes) => {
                let relative = segment.relative(self.producers_from).unwrap_or(0);
                let position = u64::from(indexes.offsets.floor(relative));
                adopt_indexes(segment, indexes);
                position
            }
            None => 0,
        };
        Ok(Start { base, position, offset: base })
    }

    /// Behind what a checkpoint's entry covers, if the entry is true of this log.
    async fn start_at(
        &mut self,
        entry: &Entry,
        segments: &BTreeMap<i64, Rc<Segment>>,
    ) -> Result<Option<Start>, OpenError> {
        let Some(segment) = segments.get(&entry.segment) else { return Ok(None) };
        if !capture::fits(entry, segment, &self.site.cx).await?
            || entry.txn_entries > 0 && !self.has_txns(segment, entry.txn_entries as usize).await?
        {
            return Ok(None);
        }
        let now = self.site.cx.rt.wall_ms();
        let (limits, end) = (self.site.cx.producer_limits(), Offset(entry.offset));
        self.producers = ProducerStates::from_image(limits, &entry.producers, end, now);
        self.producers_from = entry.offset;
        self.epochs = EpochCache::from_entries(entry.epochs.iter().copied());
        let Some(indexes) = indexes_of_entry(&self.site.cx, segment, entry).await? else {
            return Ok(Some(Start { base: entry.segment, position: 0, offset: entry.segment }));
        };
        segment.set_saved((indexes.offsets.len(), indexes.times.len()));
        segment.set_indexes(Some(indexes));
        segment.set_newest(TimestampOffset {
            timestamp_ms: entry.newest_ms,
            offset: entry.newest_offset,
        });
        segment.set_first_timestamp_ms(entry.first_ms);
        segment.set_last_batch(entry.last_batch);
        if entry.txn_entries == 0 {
            segment.start_txns();
        }
        let (base, position, offset) = (entry.segment, entry.position, entry.offset);
        Ok(Some(Start { base, position, offset }))
    }

    /// Whether a segment's file of aborted transactions is sound and has at least `count` of them.
    async fn has_txns(&self, segment: &Segment, count: usize) -> Result<bool, LogError> {
        match segment.txns(&self.site.cx).await {
            Ok(txns) => Ok(txns.borrow().entries().len() >= count),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reads everything from `start` on; cuts the log at the first thing that does not fit.
    async fn rescan(
        &mut self,
        segments: &mut BTreeMap<i64, Rc<Segment>>,
        start: Start,
        listing: &Listing,
    ) -> Result<(), OpenError> {
        (self.next, self.report.rescanned_from) = (start.offset, start.offset);
        let todo: Vec<_> = segments.range(start.base..).map(|(_, s)| Rc::clone(s)).collect();
        let (mut whole, mut tail) = (true, Tail::None);
        for (index, segment) in todo.iter().enumerate() {
            let first = segment.base == start.base;
            self.successor = todo.get(index + 1).map(|next| next.base);
            if !whole || (!first && segment.base < self.next) {
                whole &= segment.size() == 0;
                aside::keep_segment(self.site, segment, &mut self.report).await?;
                segments.remove(&segment.base);
                continue;
            }
            let mut position = 0;
            if first {
                position = start.position;
            } else {
                if tail == Tail::Zeros && self.next < segment.base {
                    self.miss(self.next, segment.base);
                }
                if self.next < segment.base && !self.spec.config.cleanup_policy.compact {
                    todo[index - 1].health.suspect();
                }
                self.next = segment.base;
            }
            if segment.size() == 0 && self.spec.settled {
                self.begin_empty(segment, listing).await?;
                tail = Tail::None;
            } else {
                tail = self.rescan_segment(segment, position).await?;
            }
            whole = matches!(tail, Tail::None | Tail::Zeros);
            self.reread.push(Rc::clone(segment));
        }
        // The last one is the active segment.
        self.reread.pop();
        Ok(())
    }

    /// Takes in a segment whose file is empty, without opening it: of many partitions most may be.
    async fn begin_empty(&mut self, segment: &Segment, listing: &Listing) -> Result<(), LogError> {
        self.epochs.truncate_end(segment.base);
        segment.set_indexes(Some(Indexes::default()));
        segment.start_txns();
        match listing.beside.contains(&(FileKind::Sidecar, segment.base)) {
            true => self.restart_sidecar(segment).await,
            false => {
                segment.start_sidecar();
                Ok(())
            }
        }
    }

    /// Notes records that were synced once and are zeros now.
    fn miss(&mut self, first: i64, behind: i64) {
        let log = &*self.site.name;
        tracing::error!(log, first, behind, "records are lost: there are zeros in their place");
        self.site.cx.metrics.damage_found.inc();
        self.report.lost.push((first, behind));
    }

    /// Reads a segment from `start` on; answers what lay behind its last batch.
    async fn rescan_segment(
        &mut self,
        segment: &Rc<Segment>,
        start: u64,
    ) -> Result<Tail, OpenError> {
        let path = segment.path(FileKind::Log);
        let failed = |error: io::Error| LogError::io("read", &path, &error);
        let file = segment.file(&self.site.cx).await?;
        let len = file.len().await.map_err(failed)?;
        let (mut start, mut read) = (start, self.scan(segment, &file, start, len).await?);
        if segment.size() == start && self.is_lost_at(segment, start) {
            // An index told where to start, not at which offset: without a whole batch there, only
            // those before it can say where the log ends.
            start = 0;
            read = self.scan(segment, &file, 0, len).await?;
        }
        let (seen, why) = read;
        if self.site.cx.rt.planted(Plant::LostTruncation) {
            segment.set_size(len);
        }
        let end = segment.size();
        self.report.rescanned_bytes += end - start;
        if self.next < self.producers_from {
            // The file has lost records that the snapshot covers, and with them their markers.
            segment.truncate_txns(self.next);
        }
        let mut tail = Tail::None;
        if seen != end {
            segment.resume_sidecar(&self.site.cx, end).await?;
        }
        if len > end {
            segment.cut_sidecar_file(&self.site.cx, end).await?;
            tail = aside::cut(self.site, segment, end, len, &why, &mut self.report).await?;
        }
        if tail == Tail::InPlace {
            self.leftover = Some(Leftover { end, len, why });
        }
        self.harden(segment, &file, start, end).await?;
        segment.set_on_disk(end);
        Ok(tail)
    }

    /// Syncs records that recovery read, before they are served.
    ///
    /// A sync alone may not do it: if one failed before the process ended, what it left behind
    /// can still be read and counts as written, yet no later sync writes it. So it is all written
    /// again, and the length is set again.
    async fn harden(
        &self,
        segment: &Segment,
        file: &File,
        start: u64,
        end: u64,
    ) -> Result<(), LogError> {
        let path = segment.path(FileKind::Log);
        let hardened: io::Result<()> = async {
            if !self.spec.closed_in_order {
                self.rewrite(file, start, end).await?;
                if self.leftover.is_none() {
                    file.truncate(end).await?;
                }
            }
            file.sync().await
        }
        .await;
        hardened.map_err(|error| LogError::io("make durable", &path, &error))
    }

    /// Writes the blocks of `start..end` again, as they are; the file may become longer by zeros.
    async fn rewrite(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        let mut at = start - start % BLOCK as u64;
        while at < end {
            let valid = usize::try_from((end - at).min(REWRITE_BYTES)).expect("a piece");
            let len = valid.next_multiple_of(BLOCK);
            let read = file.read_at(at, len).await?;
            if read.len() < valid {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut piece = self.site.cx.rt.alloc(len);
            let (whole, padding) = piece.split_at_mut(read.len());
            whole.copy_from_slice(&read);
            padding.fill(0);
            file.write_at(Rc::new(piece), len, at).await?;
            at += len as u64;
        }
        Ok(())
    }

    /// Reads the batches of `start..len` as far as they continue the log. Answers how far it read,
    /// and why no further.
    async fn scan(
        &mut self,
        segment: &Rc<Segment>,
        file: &File,
        start: u64,
        len: u64,
    ) -> Result<(u64, String), OpenError> {
        let interval = self.spec.config.index_interval_bytes;
        let mut scanner = Scanner::new(&self.site.cx.rt, file.clone(), start, len);
        if start == 0 {
            self.epochs.truncate_end(segment.base);
            segment.set_indexes(Some(Indexes::default()));
            segment.set_newest(TimestampOffset::NONE);
            segment.set_last_batch(None);
        }
        if self.producers_from <= segment.base {
            segment.start_txns();
        } else if segment.txn_count() > 0 || !segment.has_txns() {
            segment.txns(&self.site.cx).await?;
            segment.truncate_txns(self.producers_from);
        }
        segment.set_size(start);
        match start {
            0 => self.restart_sidecar(segment).await?,
            _ => segment.resume_sidecar(&self.site.cx, start).await?,
        }
        let mut seen = start;
        loop {
            let next = scanner.next(|bytes| {
                segment.note_bytes(seen, bytes);
                seen += bytes.len() as u64;
            });
            let next = next
                .await
                .map_err(|error| LogError::io("read", &segment.path(FileKind::Log), &error))?;
            let why = match next {
                Ok(found) if self.jumps_wrongly(segment, &found, &mut scanner).await? => {
                    "a batch has a wrong offset or leader epoch".to_owned()
                }
                Ok(found) => match self.take(segment, &found) {
                    Ok(()) => {
                        segment.note_batch(&found.header, found.position, interval);
                        continue;
                    }
                    Err(why) => why,
                },
                Err(End::OfFile) => return Ok((seen, String::new())),
                // The room that was allocated ahead: the usual end after a crash.
                Err(end @ End::Zeros) if self.successor.is_none() && !self.spec.closed_in_order => {
                    return Ok((seen, end.to_string()));
                }
                Err(end) => end.to_string(),
            };
            if !self.skip_hole(segment, len, &why).await? {
                return Ok((seen, why));
            }
            seen = segment.size();
            scanner = Scanner::new(&self.site.cx.rt, file.clone(), seen, len);
        }
    }

    /// Whether the offset at `position` is unknown: an index has told where to start reading.
    fn is_lost_at(&self, segment: &Segment, position: u64) -> bool {
        position > 0 && self.next == segment.base
    }

    /// Goes on after the damage at the segment's end so far, unless the log ends there.
    async fn skip_hole(
        &mut self,
        segment: &Segment,
        len: u64,
        why: &str,
    ) -> Result<bool, LogError> {
        if self.is_lost_at(segment, segment.size()) {
            return Ok(false);
        }
        let successor = self.successor.filter(|_| self.spec.ours || self.spec.closed_in_order);
        let is_synced = self.spec.closed_in_order || successor.is_some();
        let stop = Stop { len, next: self.next, successor, is_synced, why };
        let Some(next) = skip_hole(self.site, segment, stop).await? else { return Ok(false) };
        self.next = next;
        Ok(true)
    }

    /// Whether a batch skips offsets or leader epochs because those fields are damaged. No checksum covers
    /// them, and such a log would seem more complete than the sound ones.
    async fn jumps_wrongly(
        &self,
        segment: &Segment,
        found: &Found,
        scanner: &mut Scanner,
    ) -> Result<bool, LogError> {
        let header = &found.header;
        let (base, epoch) = (header.base_offset.0, self.epochs.at(self.next).unwrap_or(-1));
        if header.leader_epoch.0 < -1 || base > segment.base && segment.relative(base).is_none() {
            return Ok(true);
        }
        let is_plain = base == self.next && header.leader_epoch.0 == epoch;
        if is_plain || header.leader_epoch.0 < 0 || self.is_lost_at(segment, found.position) {
            return Ok(false);
        }
        let after = scanner.peek().await;
        match after.map_err(|error| LogError::io("read", &segment.path(FileKind::Log), &error))? {
            Some(after) => Ok(is_contradicted(header, &after, self.next, epoch)),
            None => Ok(match self.successor {
                Some(successor) => base > self.next && header.next_offset().0 > successor,
                None => {
                    let start = self.spec.entries.iter().map(|entry| entry.log_start).max();
                    let is_compacted = self.spec.config.cleanup_policy.compact
                        || self.spec.cleaned_through.is_some();
                    self.spec.ours && !is_compacted && base > self.next.max(start.unwrap_or(0))
                }
            }),
        }
    }

    /// Begins a sidecar anew, together with the reading of its segment.
    async fn restart_sidecar(&self, segment: &Segment) -> Result<(), LogError> {
        remove_if_there(&self.site.cx.rt, &segment.path(FileKind::Sidecar)).await?;
        segment.start_sidecar();
        Ok(())
    }

    /// Whether a batch that checks continues the log; if so, what it teaches is taken in.
    fn take(&mut self, segment: &Segment, found: &Found) -> Result<(), String> {
        let header = &found.header;
        let (base, epoch) = (header.base_offset.0, header.leader_epoch.0);
        if base < self.next {
            return Err(format!("offset {base} after {}", self.next - 1));
        }
        if epoch >= 0
            && let Some(before) = self.epochs.at(base).filter(|before| epoch < *before)
        {
            return Err(format!("leader epoch {epoch} after {before}"));
        }
        if header.last_offset_delta < 0 || header.next_offset().0 <= base {
            return Err(format!("impossible last offset of batch {base}"));
        }
        let is_new = self.epochs.assign(epoch, base) && self.spec.ours;
        self.report.unconfirmed_epoch = is_new.then_some((epoch, base));
        self.next = header.next_offset().0;
        if base >= self.producers_from {
            let now = self.site.cx.rt.wall_ms();
            let aborted = replay(&mut self.producers, found, now);
            segment.note_aborted(&aborted);
        }
        Ok(())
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
/// Bytes that are written again at a time.
const REWRITE_BYTES: u64 = 1 << 20;

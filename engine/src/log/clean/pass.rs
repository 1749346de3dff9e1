//! One pass of compaction over one log.

use std::cell::Cell;
use std::rc::{Rc, Weak};

use super::super::segment::Segment;
use super::super::{Log, Work};
use super::map::OffsetMap;
use super::shared::MapMemory;
use super::sink::Sink;
use super::source::Source;
use super::txns::{Marker, TxnTrack};
use super::{Cleaner, CompactionBounds, CompactionOutcome, DirtyLog, OPENED_BYTES_MAX};
use crate::batch::compact::{SiftRules, Sifted};
use crate::batch::header::BatchView;
use crate::batch::records::Records;
use crate::error::LogError;
use crate::ids::Offset;
use crate::producer::txn_index::AbortedTxn;

pub(super) struct Pass<'a> {
    log: &'a Rc<Log>,
    cleaner: &'a Cleaner,
    map: OffsetMap,
    map_memory: MapMemory,
    /// The offset map contains the keys of all dirty records up to this offset.
    latest: i64,
    txns: TxnTrack,
    /// The log's truncation count when the pass began. A later truncation invalidates the pass, because it
    /// may remove records that superseded others.
    truncations: u64,
    now_ms: i64,
    /// The time from which new delete horizons count.
    horizons_from_ms: i64,
    /// See [`CompactionBounds::compacted_below`].
    compacted_below: Offset,
    /// The offset after the last tombstone or marker that was removed from the current group.
    removed_below: Option<Offset>,
    /// The earliest delete horizon of the tombstones that were kept.
    first_horizon_ms: i64,
    done: CompactionOutcome,
}

impl<'a> Pass<'a> {
    /// Compacts `log` as far as the keys of `dirty_log` fit into the map. The caller holds the rewrite lock.
    pub(super) async fn run(
        log: &'a Rc<Log>,
        cleaner: &'a Cleaner,
        map_memory: MapMemory,
        dirty_log: DirtyLog,
        now_ms: i64,
    ) -> Result<CompactionOutcome, LogError> {
        let (rt, first) = (&log.site.cx.rt, dirty_log.first_dirty);
        cleaner.throttle.set_share(dirty_log.share());
        cleaner.throttle.use_drive(&log.site.dir().contents().drive, Work::Compaction);
        let mut pass = Self {
            log,
            cleaner,
            map: OffsetMap::new(rt, first, map_memory.bytes()),
            map_memory,
            latest: first - 1,
            txns: TxnTrack::new(log.log_start()),
            truncations: log.truncations.get(),
            now_ms,
            horizons_from_ms: now_ms.max(dirty_log.horizons_from_ms),
            compacted_below: Offset::ZERO,
            removed_below: None,
            first_horizon_ms: i64::MAX,
            done: CompactionOutcome::default(),
        };
        pass.learn(dirty_log).await?;
        pass.confirm_outcomes(pass.latest + 1).await?;
        // The outcome of a transaction decides what its records replace, and its marker may lie further on.
        let markers_end = if pass.txns.has_open() { log.high_watermark.get() } else { 0 };
        pass.compacted_below = Offset(markers_end.max(pass.latest + 1));
        // Compaction moves records within their files, so old journal entries must not be replayed into those
        // files after a crash.
        log.leave_journal().await?;
        pass.record_bounds().await?;
        pass.txns = TxnTrack::new(log.log_start());
        for group in pass.groups() {
            let group: Option<Vec<_>> = group.iter().map(Weak::upgrade).collect();
            pass.clean_group(&group.ok_or(LogError::Retry)?).await?;
        }
        if pass.truncations != log.truncations.get() {
            return Err(LogError::Retry);
        }
        pass.done.through = pass.latest + 1;
        log.compaction.note_cleaned(pass.done.through);
        let retry_ms = now_ms.saturating_add(TOMBSTONES_PAUSE_MS);
        log.compaction.set_tombstones_due_ms(pass.first_horizon_ms.max(retry_ms));
        // A failure only makes the next start repeat this pass.
        drop(log.save_compacted().await);
        log.site.cx.metrics.cleanings.inc();
        Ok(pass.done)
    }

    /// Adds the keys of the dirty segments to the offset map, until it is full.
    async fn learn(&mut self, dirty_log: DirtyLog) -> Result<(), LogError> {
        let first = dirty_log.first_dirty;
        self.txns.add(&self.log.surely_aborted(first, dirty_log.end).await?);
        let mut batch = Vec::new();
        for segment in self.log.segments.weak_from(first) {
            // A segment that is gone cannot be skipped, because its markers end transactions.
            let segment = segment.upgrade().ok_or(LogError::Retry)?;
            if segment.base >= dirty_log.end {
                break;
            }
            let Some(next) = self.log.segments.next_base(&segment) else { break };
            let from = self.log.position_of_offset(&segment, first).await?;
            let mut source = Source::new(&self.log.site, &segment, from);
            while source.next_in_format_2(&mut batch).await? {
                self.log.check_open()?;
                let began = self.log.site.cx.rt.now();
                if !self.learn_batch(&segment, &batch, first)? {
                    return Ok(());
                }
                self.log.site.cx.metrics.cleaner_read_bytes.add(batch.len() as u64);
                self.cleaner.throttle.pause(batch.len(), began).await;
            }
            self.latest = self.latest.max(next - 1);
        }
        Ok(())
    }

    /// Fails if the markers contradict the index of aborted transactions for a batch below offset `end`.
    async fn confirm_outcomes(&mut self, end: i64) -> Result<(), LogError> {
        self.txns.outcomes.confirm(self.log, end, &self.cleaner.throttle, self.truncations).await
    }

    /// Adds a batch's keys to the offset map. Returns false if they do not fit.
    fn learn_batch(
        &mut self,
        segment: &Segment,
        batch: &[u8],
        first: i64,
    ) -> Result<bool, LogError> {
        let view = BatchView::decode(batch).expect("the source checked it");
        if view.last_offset().0 < first {
            return Ok(true);
        }
        if view.attributes.is_control() {
            self.txns.judge(&view);
        } else if !self.txns.is_aborted(&view) {
            let none_yet = self.latest < first;
            let mut scratch = self.log.site.cx.scratch.borrow_mut();
            let bad = |error: String| segment.corrupt(0, &error);
            let opened = scratch.open(&view, self.log.opened_bytes_max().max(OPENED_BYTES_MAX));
            let opened = opened.map_err(|error| bad(error.to_string()))?;
            let records = Records::new(opened, view.records_count);
            for record in records.map_err(|error| bad(error.to_string()))? {
                let record = record.map_err(|error| bad(error.to_string()))?;
                let offset = record.offset(&view).0;
                let Some(key) = record.key.filter(|_| offset >= first) else { continue };
                // Always accept the first batch, or compaction would never make progress.
                while !self.map.put(key, offset, none_yet) {
                    if !self.map_memory.grow(self.cleaner.map_bytes()) {
                        return Ok(false);
                    }
                    self.map.raise_limit(self.map_memory.bytes());
                }
            }
        }
        self.latest = self.latest.max(view.last_offset().0);
        Ok(true)
    }

    /// The segments that begin at or before `latest`, in groups that fit one segment each. The files of a
    /// group are open together. The references are weak, so that retention can close the files that it deletes.
    fn groups(&self) -> Vec<Vec<Weak<Segment>>> {
        let bytes_max = self.log.config().segment_bytes;
        let mut groups: Vec<(u64, Vec<Rc<Segment>>)> = Vec::new();
        for segment in self.log.segments.all() {
            let Some(next) = self.log.segments.next_base(&segment) else { break };
            if segment.base > self.latest {
                break;
            }
            let size = segment.size();
            let fits = |(bytes, group): &&mut (u64, Vec<Rc<Segment>>)| {
                *bytes + size <= bytes_max
                    && group[0].relative(next - 1).is_some()
                    && group.len() < self.log.site.cx.open_files.extra_max()
            };
            match groups.last_mut().filter(fits) {
                Some((bytes, group)) => {
                    *bytes += size;
                    group.push(segment);
                }
                None => groups.push((size, vec![segment])),
            }
        }
        // Skip empty groups: they would have no batch to show which offsets they replace.
        groups
            .into_iter()
            .filter(|(bytes, _)| *bytes > 0)
            .map(|(_, group)| group.iter().map(Rc::downgrade).collect())
            .collect()
    }

    async fn clean_group(&mut self, group: &[Rc<Segment>]) -> Result<(), LogError> {
        let result = self.rewrite_group(group).await;
        if !matches!(result, Ok(true)) {
            if !matches!(result, Err(LogError::Failed { .. })) {
                self.log.discard_cleaned(group[0].base).await;
            }
            // Unpin the segments that are still part of the log, so that their memory can be released.
            let there = self.log.segments.all();
            let (_, closed) = there.split_last().expect("a log has a segment");
            for segment in closed.iter().filter(|s| group.iter().any(|old| Rc::ptr_eq(s, old))) {
                segment.unpin(&self.log.site.cx);
            }
        }
        result.map(|_| ())
    }

    /// Rewrites a group of segments and swaps it in. Returns false if nothing needed to change.
    async fn rewrite_group(&mut self, group: &[Rc<Segment>]) -> Result<bool, LogError> {
        let cx = &self.log.site.cx;
        for segment in group {
            // Pin the segment and open its file, so that readers can continue after the new segment has taken
            // over the file name.
            segment.pin(cx);
            segment.file(cx).await?;
            segment.load_sidecar(cx).await?;
            segment.txns(cx).await?;
            self.log.hold_indexes(segment).await?;
        }
        let interval = self.log.config().index_interval_bytes;
        let mut sink = Sink::begin(&self.log.site, group[0].base, interval).await?;
        let mut changed = group.len() > 1;
        self.removed_below = None;
        let (mut batch, mut out) = (Vec::new(), Vec::new());
        let last_filled = group.iter().rposition(|segment| segment.size() > 0);
        for (at, segment) in group.iter().enumerate() {
            let next = self.log.segments.next_base(segment).ok_or(LogError::Retry)?;
            self.txns.add(&self.log.surely_aborted(segment.base, next).await?);
            let mut source = Source::new(&self.log.site, segment, 0);
            while source.next_in_format_2(&mut batch).await? {
                self.log.check_open()?;
                let began = cx.rt.now();
                out.clear();
                let last = Some(at) == last_filled && source.is_at_end();
                let (sifted, ended) = self.sift(segment, &batch, last, &mut out)?;
                changed |= sifted != Sifted::Whole;
                if !out.is_empty() {
                    sink.push(&out).await?;
                    ended.into_iter().for_each(|txn| sink.note_aborted(txn));
                }
                cx.metrics.cleaner_read_bytes.add(batch.len() as u64);
                cx.metrics.cleaner_written_bytes.add(out.len() as u64);
                self.cleaner.throttle.pause(batch.len() + out.len(), began).await;
            }
            self.done.bytes_before += segment.size();
            self.confirm_outcomes(next).await?;
        }
        self.done.bytes_after += sink.segment.size();
        if !changed {
            return Ok(false);
        }
        let fresh = sink.finish().await?;
        self.record_bounds().await?;
        // A follower or a repair may have begun to copy the log during this pass, and need the tombstones and markers
        // that the pass has removed.
        if self
            .removed_below
            .is_some_and(|end| !self.log.compaction.may_remove_below(end, cx.rt.now()))
        {
            return Err(LogError::Retry);
        }
        // A scrub may have found an index wrong meanwhile, so that aborted records have superseded committed ones.
        if self.log.segments.any(|segment| segment.health.withholds_txns()) {
            return Err(LogError::Retry);
        }
        self.log.swap(&fresh, group, self.truncations).await?;
        if self.removed_below.is_some() {
            self.log.compaction.note_removal(cx.rt.now());
        }
        Ok(true)
    }

    /// Records durably what this pass is about to remove.
    async fn record_bounds(&self) -> Result<(), LogError> {
        let removed_below = self.removed_below.unwrap_or_default();
        // A marker can expire beyond the keys that fit into the map. That must not look like an unfinished copy.
        let compacted_below = self.compacted_below.max(removed_below);
        let bounds = CompactionBounds { compacted_below, removed_below, lacks_keys_since: None };
        self.log.raise_compacted(bounds, self.truncations).await
    }

    /// Filters one batch into `out`. Also returns the aborted transaction whose marker this batch
    /// is, if the marker is kept.
    fn sift(
        &mut self,
        segment: &Segment,
        batch: &[u8],
        last: bool,
        out: &mut Vec<u8>,
    ) -> Result<(Sifted, Option<AbortedTxn>), LogError> {
        let view = BatchView::decode(batch).expect("the source checked it");
        let control = view.attributes.is_control();
        let horizon_passed = view.attributes.has_delete_horizon()
            && view.base_timestamp <= self.now_ms
            && self.log.compaction.may_remove_below(view.next_offset(), self.log.site.cx.rt.now());
        let (mut rules, mut ended) = (
            SiftRules {
                keep_empty: last || self.is_producers_last(&view),
                discard_records: false,
                outlived_marker: false,
                horizon_ms: self
                    .horizons_from_ms
                    .saturating_add(self.log.config().delete_retention_ms),
                opened_bytes_max: self.log.opened_bytes_max().max(OPENED_BYTES_MAX),
            },
            None,
        );
        if control {
            let marker = self.txns.judge(&view);
            rules.outlived_marker = marker == Marker::Outlived;
            rules.discard_records = rules.outlived_marker && horizon_passed;
            if let Marker::NeededByAborted(txn) = marker {
                ended = Some(txn);
            }
        } else {
            rules.discard_records = self.txns.is_aborted(&view);
        }
        let (map, latest) = (&self.map, self.latest);
        let has_expired = Cell::new(control && rules.discard_records);
        let keeps_tombstone = Cell::new(false);
        let keep = |record: &crate::batch::Record<'_>| {
            let offset = record.offset(&view).0;
            if control || offset > latest {
                return true;
            }
            let Some(key) = record.key else { return false };
            let superseded = map.get(key).is_some_and(|newest| offset < newest);
            let expires = !superseded && record.value.is_none() && horizon_passed;
            has_expired.set(has_expired.get() || expires);
            keeps_tombstone.update(|it| it || !superseded && !expires && record.value.is_none());
            !superseded && !expires
        };
        let mut scratch = self.log.site.cx.scratch.borrow_mut();
        let mut sieve = self.cleaner.sieve.borrow_mut();
        let sifted = sieve.sift(&view, rules, &mut scratch, keep, out);
        let sifted = sifted.map_err(|error| segment.corrupt(0, &error.to_string()))?;
        if has_expired.get() {
            self.removed_below = Some(view.next_offset());
        }
        if keeps_tombstone.get() {
            let has_horizon = view.attributes.has_delete_horizon();
            let horizon_ms = if has_horizon { view.base_timestamp } else { rules.horizon_ms };
            self.first_horizon_ms = self.first_horizon_ms.min(horizon_ms);
        }
        let removed = match sifted {
            Sifted::Whole => 0,
            Sifted::Rewritten(left) => view.records_count - left,
            Sifted::Gone => view.records_count,
        };
        self.done.records_removed += u64::try_from(removed).unwrap_or(0);
        Ok((sifted, ended))
    }

    /// Whether this is the last batch of a producer that is still tracked. Such a batch determines
    /// the producer's next sequence and epoch.
    fn is_producers_last(&self, batch: &BatchView<'_>) -> bool {
        batch.has_producer()
            && self.log.producers(|producers| {
                producers.get(batch.producer_id).is_some_and(|entry| match entry.last_offset() {
                    Some(last) => batch.last_offset() == last,
                    None => batch.attributes.is_control() && batch.producer_epoch == entry.epoch,
                })
            })
    }
}

/// The least time between two passes that only remove tombstones. A lagging follower may need them beyond their horizon.
const TOMBSTONES_PAUSE_MS: i64 = 60_000;

//! Log compaction, which keeps the newest record of each key.
//!
//! ```text
//!  [ 0 .. cleaned ..)[ cleaned .. first dirty │ dirty ..)[ dirty ..)[ .. high watermark .. active
//!  └──────────── read again, and filtered ────────────┘
//!                                             └─── keys of these go into the map ───┘
//! ```
//!
//! A pass finds the latest offset of each key in the dirty closed segments. It then rewrites all
//! segments up to there without superseded records, group by group, and swaps each group in
//! ([`swap`]). Offsets do not change, and readers of an old segment finish on its open file.
//! [`compact`](crate::batch::compact) decides which records of a batch are kept, and [`txns`] when a
//! transaction marker may be removed. The rules are those of Kafka 4.3 (`LogCleaner`, `Cleaner`),
//! with two exceptions. The last batch of every cleaned segment is kept, empty if necessary, so
//! that the segment's offsets show which segments it replaces. And only the broker's clock decides
//! when a tombstone's delete horizon has passed.
//!
//! Removing or replacing closed segments takes the log's `segments.lock`, which does not block
//! appends.

mod map;
pub(super) mod sink;
pub(super) mod source;
pub(super) mod swap;
mod throttle;
mod txns;

use std::rc::Rc;

pub use throttle::{Cleaner, CleanerLimits, Throttle};
use throttle::{SHARE_MAX, SHARE_MIN};

use super::reader::Windows;
use super::segment::Segment;
use super::{Log, Work};
use crate::batch::compact::{SiftRules, Sifted};
use crate::batch::header::BatchView;
use crate::batch::records::Records;
use crate::error::LogError;
use crate::producer::txn_index::AbortedTxn;
use map::OffsetMap;
use sink::Sink;
use source::Source;
use txns::{Marker, TxnTrack};

/// A log that is due for compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DirtyLog {
    /// Records from here on were never cleaned.
    first_dirty: i64,
    /// The first offset that may not be cleaned yet. It is the base offset of a segment.
    end: i64,
    clean_bytes: u64,
    dirty_bytes: u64,
    /// Whether a record has waited longer than `max.compaction.lag.ms`.
    overdue: bool,
}

impl DirtyLog {
    /// Uncleaned bytes of the cleanable part.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    /// Share of uncleaned bytes in the cleanable part: Kafka's dirty ratio.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    /// The share of a core's time to spend on cleaning this log. Compaction slows down appends, and
    /// costs less per byte the dirtier the log is. So the share starts low and rises with the dirty
    /// ratio, to keep up with a busy log.
    fn share(&self) -> f64 {
        if self.overdue {
            return SHARE_MAX;
        }
        let urgency = (self.ratio() - RELAXED_RATIO) / (URGENT_RATIO - RELAXED_RATIO);
        SHARE_MIN + urgency.clamp(0.0, 1.0) * (SHARE_MAX - SHARE_MIN)
    }
}

/// The result of a compaction pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    /// Records below this offset are clean now.
    pub through: i64,
    /// Bytes of the segments that were read.
    pub bytes_before: u64,
    /// Bytes of the segments that replaced them.
    pub bytes_after: u64,
    /// The number of records that were removed.
    pub records_removed: u64,
}

/// One pass over one log.
struct Pass<'a> {
    cleaner: &'a Cleaner,
    map: OffsetMap,
    /// The offset map contains the keys of all dirty records up to this offset.
    latest: i64,
    txns: TxnTrack,
    /// The log's truncation count when the pass began. A later truncation invalidates the pass, because it
    /// may remove records that superseded others.
    truncations: u64,
    now_ms: i64,
    done: Cleaned,
}

impl Log {
    /// Returns the part of the log below `last_stable` that is due for compaction, if any.
    pub(crate) async fn dirty_log(
        self: &Rc<Self>,
        last_stable: i64,
        now_ms: i64,
    ) -> Result<Option<DirtyLog>, LogError> {
        self.check_open()?;
        let config = self.config();
        let is_held_back = self.uncleanable.get() || self.moving.get() || self.needs_repair();
        // A broker's default can make a tiered topic compacted. A tombstone must outlive its remote records.
        if !config.cleanup_policy.compact || config.remote_storage_enable || is_held_back {
            return Ok(None);
        }
        let segments = self.segments.all();
        let (active, closed) = segments.split_last().expect("a log has a segment");
        let first_dirty = self.first_dirty();
        let dirty = || {
            let nexts = segments.iter().skip(1).map(|next| next.base);
            closed.iter().zip(nexts).filter(|(_, next)| *next > first_dirty).map(|(s, _)| s)
        };
        let mut limit = last_stable.min(active.base);
        if config.min_compaction_lag_ms > 0 {
            let safe_from = now_ms.saturating_sub(config.min_compaction_lag_ms);
            for segment in dirty() {
                if self.newest_of(segment).await? > safe_from {
                    limit = limit.min(segment.base);
                    break;
                }
            }
        }
        let limit = limit.max(first_dirty);
        let end = segments.iter().rev().find(|s| s.base <= limit).map_or(limit, |s| s.base);
        let dirty_bytes = dirty().filter(|s| s.base < end).map(|s| s.size()).sum();
        let all_bytes: u64 = closed.iter().filter(|s| s.base < end).map(|s| s.size()).sum();
        let clean_bytes = all_bytes - dirty_bytes;
        let mut dirty_log = DirtyLog { first_dirty, end, clean_bytes, dirty_bytes, overdue: false };
        if dirty_bytes == 0 {
            return Ok(None);
        }
        if let Some(before) = now_ms.checked_sub(config.max_compaction_lag_ms).filter(|b| *b > 0) {
            for segment in dirty().filter(|s| s.base < end) {
                let first = self.first_timestamp(segment).await?;
                dirty_log.overdue |= first > 0 && first < before;
            }
        }
        let due = dirty_log.overdue || dirty_log.ratio() > config.min_cleanable_dirty_ratio;
        Ok(due.then_some(dirty_log))
    }

    /// The first offset that has not been compacted yet.
    pub(crate) fn first_dirty(&self) -> i64 {
        let (start, end) = (self.log_start(), self.log_end());
        self.cleaned_through.get().filter(|at| (start..=end).contains(at)).unwrap_or(start)
    }

    /// Whether compaction found damage. The log is then not compacted again until a repair or the
    /// next start.
    pub(crate) fn is_uncleanable(&self) -> bool {
        self.uncleanable.get()
    }

    /// Runs one compaction pass over the log. Must not be called concurrently.
    ///
    /// # Errors
    /// `Closed` or `Retry` if the log changed during the pass. A damaged log is not cleaned again.
    /// Groups that were already swapped in are kept.
    pub(crate) async fn clean(
        self: &Rc<Self>,
        cleaner: &Cleaner,
        dirty_log: DirtyLog,
        now_ms: i64,
    ) -> Result<Cleaned, LogError> {
        let _rewrite = self.rewrite_lock.lock().await;
        if self.needs_repair() {
            return Err(LogError::Retry);
        }
        let truncations = self.truncations.get();
        match self.clean_through(cleaner, dirty_log, now_ms).await {
            // The log was truncated during the read, and new records were written there.
            Err(LogError::Corrupt { .. }) if truncations != self.truncations.get() => {
                Err(LogError::Retry)
            }
            Err(error @ LogError::Corrupt { .. }) => {
                self.uncleanable.set(true);
                self.site.cx.metrics.damage_found.inc();
                Err(error)
            }
            cleaned => cleaned,
        }
    }

    async fn clean_through(
        self: &Rc<Self>,
        cleaner: &Cleaner,
        dirty_log: DirtyLog,
        now_ms: i64,
    ) -> Result<Cleaned, LogError> {
        let (rt, first) = (&self.site.cx.rt, dirty_log.first_dirty);
        cleaner.throttle.set_share(dirty_log.share());
        cleaner.throttle.use_drive(&self.site.dir().contents().drive, Work::Compaction);
        let mut pass = Pass {
            cleaner,
            map: OffsetMap::new(rt, first, cleaner.map_bytes()),
            latest: first - 1,
            txns: TxnTrack::default(),
            truncations: self.truncations.get(),
            now_ms,
            done: Cleaned::default(),
        };
        self.learn(&mut pass, dirty_log).await?;
        // Compaction moves records within their files, so old journal entries must not be replayed into those
        // files after a crash.
        self.leave_journal().await?;
        pass.txns = TxnTrack::default();
        for group in self.groups(pass.latest) {
            self.clean_group(&mut pass, &group).await?;
        }
        if pass.truncations != self.truncations.get() {
            return Err(LogError::Retry);
        }
        pass.done.through = pass.latest + 1;
        self.cleaned_through.set(Some(pass.done.through));
        self.site.cx.metrics.cleanings.inc();
        Ok(pass.done)
    }

    /// Adds the keys of the dirty segments to the offset map, until it is full.
    async fn learn(
        self: &Rc<Self>,
        pass: &mut Pass<'_>,
        dirty_log: DirtyLog,
    ) -> Result<(), LogError> {
        let first = dirty_log.first_dirty;
        pass.txns.add(&self.aborted(first, dirty_log.end).await?);
        let mut batch = Vec::new();
        for segment in self.segments.starting_at(first) {
            if segment.base >= dirty_log.end {
                break;
            }
            let Some(next) = self.segments.next_base(&segment) else { break };
            if segment.with_indexes(|_| ()).is_none() {
                self.load_indexes(&segment).await?;
            }
            let relative = segment.relative(first.max(segment.base)).unwrap_or(0);
            let from = segment.with_indexes(|i| u64::from(i.offsets.floor(relative))).unwrap_or(0);
            let mut source = Source::new(&self.site, &segment, from);
            while source.next_in_format_2(&mut batch).await? {
                self.check_open()?;
                let began = self.site.cx.rt.now();
                if !self.learn_batch(pass, &segment, &batch, first)? {
                    return Ok(());
                }
                self.site.cx.metrics.cleaner_read_bytes.add(batch.len() as u64);
                pass.cleaner.throttle.pause(batch.len(), began).await;
            }
            pass.latest = pass.latest.max(next - 1);
        }
        Ok(())
    }

    /// Adds a batch's keys to the offset map. Returns false if they do not fit.
    fn learn_batch(
        &self,
        pass: &mut Pass<'_>,
        segment: &Segment,
        batch: &[u8],
        first: i64,
    ) -> Result<bool, LogError> {
        let view = BatchView::decode(batch).expect("the source checked it");
        if view.last_offset().0 < first {
            return Ok(true);
        }
        if view.attributes.is_control() {
            pass.txns.judge(&view);
        } else if !pass.txns.is_aborted(&view) {
            let none_yet = pass.latest < first;
            let mut scratch = self.site.cx.scratch.borrow_mut();
            let bad = |error: String| segment.corrupt(0, &error);
            let opened = scratch.open(&view, self.opened_bytes_max().max(OPENED_BYTES_MAX));
            let opened = opened.map_err(|error| bad(error.to_string()))?;
            let records = Records::new(opened, view.records_count);
            for record in records.map_err(|error| bad(error.to_string()))? {
                let record = record.map_err(|error| bad(error.to_string()))?;
                let offset = record.offset(&view).0;
                let Some(key) = record.key.filter(|_| offset >= first) else { continue };
                // Always accept the first batch, or compaction would never make progress.
                if !pass.map.put(key, offset, none_yet) {
                    return Ok(false);
                }
            }
        }
        pass.latest = pass.latest.max(view.last_offset().0);
        Ok(true)
    }

    /// Removes the journal's entries for closed segments. Otherwise the next start would compare those
    /// entries with the compacted files.
    pub(super) async fn leave_journal(self: &Rc<Self>) -> Result<(), LogError> {
        let _appends = self.append_lock.lock().await;
        self.check_open()?;
        let appender = self.appender();
        appender.drain().await?;
        appender.leave_journal().await
    }

    /// The segments that begin at or before offset `latest`, in groups that fit one segment each.
    fn groups(&self, latest: i64) -> Vec<Vec<Rc<Segment>>> {
        let bytes_max = self.config().segment_bytes;
        let mut groups: Vec<(u64, Vec<Rc<Segment>>)> = Vec::new();
        for segment in self.segments.all() {
            let Some(next) = self.segments.next_base(&segment) else { break };
            if segment.base > latest {
                break;
            }
            let size = segment.size();
            let fits = |(bytes, group): &&mut (u64, Vec<Rc<Segment>>)| {
                *bytes + size <= bytes_max && group[0].relative(next - 1).is_some()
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
        groups.into_iter().filter(|(bytes, _)| *bytes > 0).map(|(_, group)| group).collect()
    }

    async fn clean_group(
        self: &Rc<Self>,
        pass: &mut Pass<'_>,
        group: &[Rc<Segment>],
    ) -> Result<(), LogError> {
        let result = self.rewrite_group(pass, group).await;
        if !matches!(result, Ok(true)) {
            if !matches!(result, Err(LogError::Failed { .. })) {
                self.discard_cleaned(group[0].base).await;
            }
            // Unpin the segments that are still part of the log, so that their memory can be released.
            let there = self.segments.all();
            let (_, closed) = there.split_last().expect("a log has a segment");
            for segment in closed.iter().filter(|s| group.iter().any(|old| Rc::ptr_eq(s, old))) {
                segment.unpin(&self.site.cx);
            }
        }
        result.map(|_| ())
    }

    /// Rewrites a group of segments and swaps it in. Returns false if nothing needed to change.
    async fn rewrite_group(
        self: &Rc<Self>,
        pass: &mut Pass<'_>,
        group: &[Rc<Segment>],
    ) -> Result<bool, LogError> {
        let cx = &self.site.cx;
        for segment in group {
            // Pin the segment and open its file, so that readers can continue after the new segment has taken
            // over the file name.
            segment.pin(cx);
            segment.file(cx).await?;
            segment.load_sidecar(cx).await?;
            segment.txns(cx).await?;
            if segment.with_indexes(|_| ()).is_none() {
                self.load_indexes(segment).await?;
            }
        }
        let interval = self.config().index_interval_bytes;
        let mut sink = Sink::begin(&self.site, group[0].base, interval).await?;
        let mut changed = group.len() > 1;
        let (mut batch, mut out) = (Vec::new(), Vec::new());
        let last_filled = group.iter().rposition(|segment| segment.size() > 0);
        for (at, segment) in group.iter().enumerate() {
            let next = self.segments.next_base(segment).ok_or(LogError::Retry)?;
            pass.txns.add(&self.aborted(segment.base, next).await?);
            let mut source = Source::new(&self.site, segment, 0);
            while source.next_in_format_2(&mut batch).await? {
                self.check_open()?;
                let began = cx.rt.now();
                out.clear();
                let last = Some(at) == last_filled && source.is_at_end();
                let (sifted, ended) = self.sift(pass, segment, &batch, last, &mut out)?;
                changed |= sifted != Sifted::Whole;
                if !out.is_empty() {
                    sink.push(&out).await?;
                    ended.into_iter().for_each(|txn| sink.note_aborted(txn));
                }
                cx.metrics.cleaner_read_bytes.add(batch.len() as u64);
                cx.metrics.cleaner_written_bytes.add(out.len() as u64);
                pass.cleaner.throttle.pause(batch.len() + out.len(), began).await;
            }
            pass.done.bytes_before += segment.size();
        }
        pass.done.bytes_after += sink.segment.size();
        if !changed {
            return Ok(false);
        }
        let fresh = sink.finish().await?;
        self.swap(&fresh, group, pass.truncations).await?;
        Ok(true)
    }

    /// Filters one batch into `out`. Also returns the aborted transaction whose marker this batch
    /// is, if the marker is kept.
    fn sift(
        &self,
        pass: &mut Pass<'_>,
        segment: &Segment,
        batch: &[u8],
        last: bool,
        out: &mut Vec<u8>,
    ) -> Result<(Sifted, Option<AbortedTxn>), LogError> {
        let view = BatchView::decode(batch).expect("the source checked it");
        let control = view.attributes.is_control();
        let horizon_passed =
            view.attributes.has_delete_horizon() && view.base_timestamp <= pass.now_ms;
        let (mut rules, mut ended) = (
            SiftRules {
                keep_empty: last || self.is_producers_last(&view),
                discard_records: false,
                outlived_marker: false,
                horizon_ms: pass.now_ms.saturating_add(self.config().delete_retention_ms),
                opened_bytes_max: self.opened_bytes_max().max(OPENED_BYTES_MAX),
            },
            None,
        );
        if control {
            let marker = pass.txns.judge(&view);
            rules.outlived_marker = marker == Marker::Outlived;
            rules.discard_records = rules.outlived_marker && horizon_passed;
            if let Marker::NeededByAborted(txn) = marker {
                ended = Some(txn);
            }
        } else {
            rules.discard_records = pass.txns.is_aborted(&view);
        }
        let (map, latest) = (&pass.map, pass.latest);
        let keep = |record: &crate::batch::Record<'_>| {
            let offset = record.offset(&view).0;
            if control || offset > latest {
                return true;
            }
            let Some(key) = record.key else { return false };
            let superseded = map.get(key).is_some_and(|newest| offset < newest);
            !superseded && (record.value.is_some() || !horizon_passed)
        };
        let mut scratch = self.site.cx.scratch.borrow_mut();
        let mut sieve = pass.cleaner.sieve.borrow_mut();
        let sifted = sieve.sift(&view, rules, &mut scratch, keep, out);
        let sifted = sifted.map_err(|error| segment.corrupt(0, &error.to_string()))?;
        let removed = match sifted {
            Sifted::Whole => 0,
            Sifted::Rewritten(left) => view.records_count - left,
            Sifted::Gone => view.records_count,
        };
        pass.done.records_removed += u64::try_from(removed).unwrap_or(0);
        Ok((sifted, ended))
    }

    /// Whether this is the last batch of a producer that is still tracked. Such a batch determines
    /// the producer's next sequence and epoch.
    fn is_producers_last(&self, batch: &BatchView<'_>) -> bool {
        batch.has_producer()
            && self.producers(|producers| {
                producers.get(batch.producer_id).is_some_and(|entry| match entry.last_offset() {
                    Some(last) => batch.last_offset() == last,
                    None => batch.attributes.is_control() && batch.producer_epoch == entry.epoch,
                })
            })
    }

    /// Timestamp of a segment's first batch.
    async fn first_timestamp(self: &Rc<Self>, segment: &Rc<Segment>) -> Result<i64, LogError> {
        if segment.first_timestamp_ms().is_none() && segment.size() > 0 {
            let look = |log: &Self, windows: &Windows| log.header_at(segment, 0, windows);
            let header = self.retry_lookup(look).await?;
            segment.set_first_timestamp_ms(Some(header.max_timestamp));
        }
        Ok(segment.first_timestamp_ms().unwrap_or(-1))
    }
}

/// A log with at most this dirty ratio is cleaned at the lowest rate.
const RELAXED_RATIO: f64 = 0.5;
/// A log with at least this dirty ratio is cleaned at the highest rate.
const URGENT_RATIO: f64 = 0.9;
/// Compaction always decompresses batches up to this size, even if `max.message.bytes` is lower: that limit
/// may have been higher when the batch was appended.
const OPENED_BYTES_MAX: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn share(dirty_bytes: u64, overdue: bool) -> f64 {
        let clean_bytes = 1_000 - dirty_bytes;
        DirtyLog { first_dirty: 0, end: 1, clean_bytes, dirty_bytes, overdue }.share()
    }

    #[test]
    fn a_log_gets_more_of_the_core_the_dirtier_it_is() {
        assert_eq!([share(10, false), share(500, false)], [SHARE_MIN; 2]);
        assert!(share(500, false) < share(501, false) && share(899, false) < share(900, false));
        assert_eq!([share(900, false), share(1_000, false)], [SHARE_MAX; 2]);
        assert_eq!(share(10, true), SHARE_MAX, "overdue");
    }
}

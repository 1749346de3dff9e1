//! Chooses where recovery starts to read: after a checkpoint entry, or else at a producer snapshot.

use std::rc::Rc;

use cold::BTreeMap;

use super::{EPOCHS_FILE, Recovery, Start, adopt_indexes, snapshots_at_most};
use crate::cache::WINDOW;
use crate::error::{LogError, OpenError};
use crate::ids::Offset;
use crate::log::capture;
use crate::log::checkpoint::Entry;
use crate::log::epochs::EpochCache;
use crate::log::open::{Listing, indexes_from_files, indexes_of_entry};
use crate::log::relearn::load_snapshot;
use crate::log::segment::{Segment, TimestampOffset};
use crate::producer::ProducerStates;

impl Recovery<'_> {
    /// Chooses where to start reading, and loads the producer state as of that point or earlier.
    pub(super) async fn start(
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
        // An empty last segment may have a base offset inside the previous segment. Only reading the previous
        // segment reveals that.
        let filled = segments.iter().rev().find(|(_, segment)| segment.size() > 0);
        let last = filled.map_or(first, |(base, _)| *base);
        let whole_below = match self.spec.had_clean_shutdown {
            _ if self.bad_epochs.is_some() => first,
            true if !self.has_txns(&segments[&last], 0).await? => last,
            true => i64::MAX,
            false if self.spec.ours => last,
            false => base_of(self.spec.recovery_point.unwrap_or(first)),
        };
        self.old_epochs =
            (self.spec.dir.is_ours() && !self.spec.had_clean_shutdown).then(|| self.epochs.clone());
        let known = snapshots_at_most(&listing.snapshots, whole_below);
        let dir = &self.spec.path;
        let limits = self.site.cx.producer_limits();
        let rt = &self.site.cx.rt;
        self.producers = load_snapshot(rt, dir, known.iter().copied(), limits, first).await?;
        self.producers_from = self.producers.end().0;
        let base = base_of(self.producers_from.min(whole_below)).min(last);
        if !(self.spec.had_clean_shutdown && base == last) {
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

    /// The start position after a checkpoint entry, if the entry matches this log.
    async fn start_at(
        &mut self,
        entry: &Entry,
        segments: &BTreeMap<i64, Rc<Segment>>,
    ) -> Result<Option<Start>, OpenError> {
        let Some(segment) = segments.get(&entry.segment) else { return Ok(None) };
        if !capture::fits(entry, segment, &self.site.cx).await?
            || entry.position == 0 && self.has_other_history(entry, segments).await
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

    /// Whether the records before the entry's segment were replaced after a truncation. An entry for an empty
    /// segment names no batch, so it also fits a log that has since rolled at the same offset.
    async fn has_other_history(
        &self,
        entry: &Entry,
        segments: &BTreeMap<i64, Rc<Segment>>,
    ) -> bool {
        let epochs_of = |entry: &Entry| EpochCache::from_entries(entry.epochs.iter().copied());
        let own = epochs_of(entry);
        let differs = |offset, epoch| own.at(offset).is_some_and(|own| own != epoch);
        // Another core's entry can tell even if those records are only remote now.
        let mut later =
            self.spec.entries.iter().map(epochs_of).filter(|it| it.latest() > own.latest());
        if later
            .any(|it| it.at(entry.offset - 1).is_some_and(|epoch| differs(entry.offset - 1, epoch)))
        {
            return true;
        }
        // A clean shutdown has written a current entry.
        if self.spec.had_clean_shutdown && self.spec.entries.len() == 1 {
            return false;
        }
        let before = segments.range(..entry.segment).rev().find(|(_, it)| it.size() > 0);
        let Some((_, before)) = before else { return false };
        let Ok(Some(last)) = self.last_batch_of(before).await else { return false };
        let (epoch, window) = (last.header.leader_epoch.0, last.position / WINDOW * WINDOW);
        // Only the block checksums, which this read verifies, can show that the batch's epoch is damaged.
        epoch >= 0
            && differs(last.header.base_offset.0, epoch)
            && Rc::clone(before).read_window(Rc::clone(&self.site.cx), window).await.is_ok()
    }

    /// Whether a segment's aborted transaction index is intact and has at least `count` entries.
    async fn has_txns(&self, segment: &Segment, count: usize) -> Result<bool, LogError> {
        match segment.txns(&self.site.cx).await {
            Ok(txns) => Ok(txns.borrow().entries().len() >= count),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

//! Read-ahead. Its distance is twice what the reader got recently, within its share of the memory.
//! It crosses into later segments, stops at the local start, and never waits for memory or quota.

use std::ops::Range;
use std::sync::Arc;

use super::cache::SegmentKey;
use super::download::{Granted, RangeJob, layout_estimate, overlap};
use super::indexes::expected_bytes;
use super::layout::Layout;
use super::{Lookup, RANGE_MIN};
use crate::tier::record::RemoteSegment;

impl Lookup<'_> {
    /// Downloads what follows `position` in `segment`, and keeps what is already cached there.
    pub(super) fn read_ahead(&mut self, segment: &RemoteSegment, position: u64, recent_bytes: u64) {
        let distance = (2 * recent_bytes).min(self.limits.distance).min(self.share());
        if distance < RANGE_MIN {
            return;
        }
        let step = (distance / 4).clamp(RANGE_MIN, self.limits.range);
        let remote_end = self.log.remote_end();
        let (mut segment, mut position) = (segment.clone(), Some(position));
        let (mut offset, mut passed) = (segment.start, 0);
        for _ in 0..SEGMENTS_MAX {
            let mut bytes = u64::from(segment.size);
            if let Some(layout) = self.layout_ahead(&segment) {
                let start = position.unwrap_or_else(|| layout.floor(offset).position);
                let end = match segment.end < remote_end {
                    true => layout.file_bytes,
                    false => layout.ceiling(remote_end - 1),
                };
                let reach = start + distance.saturating_sub(passed);
                if !self.fill(self.key(&segment), &layout, start..end, reach, step) {
                    return;
                }
                bytes = end.saturating_sub(start);
            }
            (passed, offset, position) = (passed + bytes, segment.end + 1, None);
            // Layouts go twice as far, because the first range of a segment has to wait for its layout.
            if passed >= 2 * distance || offset >= remote_end {
                return;
            }
            let Some(next) = self.log.segment_at(offset) else { return };
            segment = next;
        }
    }

    /// Covers `range` as far as whole steps lie before `reach`. Returns false if it was denied.
    fn fill(
        &mut self,
        key: SegmentKey,
        layout: &Arc<Layout>,
        range: Range<u64>,
        reach: u64,
        step: u64,
    ) -> bool {
        let mut at = range.start;
        while at < range.end.min(reach) {
            if let Some((_, cached)) = self.cache.range_at(key, at) {
                cached.renew(self.now);
                at = cached.end;
                continue;
            }
            if (at + step).min(range.end) > reach {
                break;
            }
            let wanted = at..self.range_end(layout, at + step).min(range.end);
            let job = RangeJob::new(&self.cache, key, layout, wanted);
            if self.cache.layouts.get(&key).is_some_and(|it| overlap(&it.suspect, &job.kept)) {
                return false;
            }
            let others_max = self.limits.ahead.saturating_sub(job.kept.end - job.kept.start);
            self.cache.evict_passed(others_max);
            if self.cache.range_bytes > others_max {
                self.cache.is_short = true;
                return false;
            }
            let memory = self.tier.try_reserve(&mut self.cache, job.memory_bytes());
            let reader = &self.tier.reader;
            let is_admitted = || {
                reader.quota_turn.try_lock().is_some() && reader.admit(job.stored_bytes()).is_zero()
            };
            if memory.is_none() || !is_admitted() {
                return false;
            }
            at = job.kept.end;
            let granted = Granted { memory, is_charged: true };
            drop(self.tier.start_range(&mut self.cache, job, granted, false));
        }
        true
    }

    /// The layout if it is cached. Otherwise starts its download, if that takes nothing from others.
    fn layout_ahead(&mut self, segment: &RemoteSegment) -> Option<Arc<Layout>> {
        if let Some(layout) = self.cached_layout(segment) {
            return layout.ok();
        }
        let room = self.limits.layouts;
        if self.cache.make_layout_room(layout_estimate(segment), room - room / 4, self.now) {
            let memory = self.tier.try_reserve(&mut self.cache, expected_bytes(segment.size))?;
            let job = (self.key(segment), segment.clone(), self.log.names(segment));
            drop(self.tier.start_layout(&mut self.cache, job, Some(memory)));
        }
        None
    }
}

/// How many segments read-ahead spans at most. Each takes three requests.
const SEGMENTS_MAX: usize = 32;

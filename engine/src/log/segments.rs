//! A log's segments by base offset, and the lock for removing or replacing closed ones.
//!
//! The last segment is the active one, and all before it are closed. Readers take no lock: they
//! hold on to the segments that they read, which may leave the log meanwhile.

use std::cell::{Cell, RefCell};
use std::ops::Bound;
use std::rc::{Rc, Weak};

use lean::SortedMap;
use smallvec::SmallVec;

use super::repair::health::Hole;
use super::segment::Segment;
use crate::cache::SegmentUid;
use crate::waiters::FifoLock;

/// The segments of one log. There is always at least one.
pub(crate) struct Segments {
    by_base: RefCell<SortedMap<i64, Rc<Segment>>>,
    /// The first key of `by_base`, which every read needs.
    first_base: Cell<i64>,
    /// The last key of `by_base`.
    active_base: Cell<i64>,
    /// Held while closed segments are removed or replaced; taken before `append_lock`.
    pub(crate) lock: FifoLock,
    /// Held by compaction and by repairs, which write their segments under the same names; taken before `lock`.
    pub(super) rewrite_lock: FifoLock,
    /// Cached file positions of offsets at which recent reads ended: the high watermark and the
    /// last stable offset.
    ends: Cell<[Option<KnownEnd>; 2]>,
    /// The batch boundary after the latest read, where its reader will probably continue.
    next_read: Cell<Option<KnownEnd>>,
}

#[derive(Clone, Copy)]
struct KnownEnd {
    segment: SegmentUid,
    offset: i64,
    position: u64,
}

impl Segments {
    pub(super) fn new(by_base: SortedMap<i64, Rc<Segment>>) -> Self {
        let segments = Self {
            by_base: RefCell::default(),
            first_base: Cell::new(0),
            active_base: Cell::new(0),
            lock: FifoLock::default(),
            rewrite_lock: FifoLock::default(),
            ends: Cell::new([None; 2]),
            next_read: Cell::new(None),
        };
        segments.replace_all(by_base);
        segments
    }

    /// All segments, oldest first.
    pub(super) fn all(&self) -> SmallVec<Rc<Segment>, 2> {
        self.starting_at(i64::MIN)
    }

    /// The segment that `offset` lies in or would lie in, and all after it.
    pub(crate) fn starting_at(&self, offset: i64) -> SmallVec<Rc<Segment>, 2> {
        let by_base = self.by_base.borrow();
        let before = by_base.range(..=offset).next_back().map(|(base, _)| *base);
        let from = before.map_or(Bound::Unbounded, Bound::Included);
        by_base.range((from, Bound::Unbounded)).map(|(_, s)| Rc::clone(s)).collect()
    }

    /// Like [`Segments::starting_at`], for a task that takes long. A removed segment's file is open until its last
    /// strong reference is dropped, and retention may remove more segments than there are descriptors.
    pub(super) fn weak_from(&self, offset: i64) -> Vec<Weak<Segment>> {
        self.starting_at(offset).iter().map(Rc::downgrade).collect()
    }

    /// Like [`Segments::weak_from`], for a task that may skip the segments that are gone before their turn.
    pub(super) fn surviving_from(
        &self,
        offset: i64,
    ) -> impl DoubleEndedIterator<Item = Rc<Segment>> + use<> {
        self.weak_from(offset).into_iter().filter_map(|segment| segment.upgrade())
    }

    /// The segment that `offset` lies in or would lie in. Unlike [`Segments::starting_at`], this does not
    /// collect the later segments.
    pub(super) fn at(&self, offset: i64) -> Option<Rc<Segment>> {
        let by_base = self.by_base.borrow();
        let active = by_base.last_key_value().filter(|(base, _)| **base <= offset);
        let found = active
            .or_else(|| by_base.range(..=offset).next_back())
            .or_else(|| by_base.first_key_value());
        found.map(|(_, segment)| Rc::clone(segment))
    }

    /// The base offset of the oldest segment.
    pub(super) fn first_base(&self) -> i64 {
        self.first_base.get()
    }

    /// The segment whose base offset is `base`.
    pub(super) fn get(&self, base: i64) -> Option<Rc<Segment>> {
        self.by_base.borrow().get(&base).cloned()
    }

    /// The segment before `segment`.
    pub(super) fn before(&self, segment: &Segment) -> Option<Rc<Segment>> {
        self.by_base.borrow().range(..segment.base).next_back().map(|(_, s)| Rc::clone(s))
    }

    /// The segment after `segment`.
    pub(super) fn after(&self, segment: &Segment) -> Option<Rc<Segment>> {
        self.next_base(segment).and_then(|base| self.get(base))
    }

    /// Base offset of the segment after `segment`.
    pub(super) fn next_base(&self, segment: &Segment) -> Option<i64> {
        if self.active_base.get() <= segment.base { None } else { self.base_after(segment.base) }
    }

    #[inline(never)]
    fn base_after(&self, offset: i64) -> Option<i64> {
        let by_base = self.by_base.borrow();
        let after = (Bound::Excluded(offset), Bound::Unbounded);
        by_base.range(after).next().map(|(base, _)| *base)
    }

    /// Whether `segment` is still a part of the log.
    pub(super) fn contains(&self, segment: &Rc<Segment>) -> bool {
        self.by_base.borrow().get(&segment.base).is_some_and(|there| Rc::ptr_eq(there, segment))
    }

    /// Whether `test` holds for any segment.
    pub(super) fn any(&self, test: impl Fn(&Segment) -> bool) -> bool {
        self.by_base.borrow().values().any(|segment| test(segment))
    }

    /// The damaged parts of all segments, in order.
    pub(super) fn holes(&self) -> Vec<Hole> {
        self.by_base.borrow().values().flat_map(|segment| segment.health.holes()).collect()
    }

    /// The sum of the segments' sizes.
    pub(super) fn size_bytes(&self) -> u64 {
        self.by_base.borrow().values().map(|segment| segment.size()).sum()
    }

    /// The position of `offset` in `segment`, if a recent read ended there.
    pub(super) fn remembered_end(&self, segment: &Segment, offset: i64) -> Option<u64> {
        let known = self.ends.get().into_iter().flatten();
        known.filter(|e| e.segment == segment.uid && e.offset == offset).map(|e| e.position).next()
    }

    pub(super) fn remember_end(&self, segment: &Segment, offset: i64, position: u64) {
        let [last, _] = self.ends.get();
        self.ends.set([Some(KnownEnd { segment: segment.uid, offset, position }), last]);
    }

    /// A batch boundary in `segment` at which `offset` probably begins.
    pub(super) fn likely_start(&self, segment: &Segment, offset: i64) -> Option<u64> {
        let next = self.next_read.get().filter(|e| e.segment == segment.uid && e.offset == offset);
        next.map(|e| e.position).or_else(|| self.remembered_end(segment, offset))
    }

    pub(super) fn expect_read(&self, segment: &Segment, offset: i64, position: u64) {
        self.next_read.set(Some(KnownEnd { segment: segment.uid, offset, position }));
    }

    /// Drops the remembered positions, because offsets may have moved within their segments.
    pub(super) fn forget_ends(&self) {
        self.ends.set([None; 2]);
        self.next_read.set(None);
    }

    /// Adds the new active segment of a roll. The caller holds the append lock.
    pub(super) fn push(&self, active: &Rc<Segment>) {
        self.change(|by_base| drop(by_base.insert(active.base, Rc::clone(active))));
    }

    /// Removes a closed segment. The caller holds the lock.
    pub(super) fn remove(&self, closed: &Segment) {
        self.change(|by_base| drop(by_base.remove(&closed.base)));
    }

    /// Replaces closed segments by the one that was written from them. The caller holds the lock.
    pub(super) fn replace(&self, closed: &[Rc<Segment>], fresh: &Rc<Segment>) {
        // The new segment inherits the mark at its base offset, and its index is no better before the replay.
        if self.get(fresh.base).is_some_and(|old| old.health.withholds_txns()) {
            fresh.health.withhold_txns();
        }
        self.change(|by_base| {
            for segment in closed {
                by_base.remove(&segment.base);
            }
            by_base.insert(fresh.base, Rc::clone(fresh));
        });
    }

    /// Removes the segments after `active`, for a truncation.
    pub(super) fn remove_after(&self, active: &Segment) {
        self.change(|by_base| drop(by_base.split_off(&(active.base + 1))));
    }

    /// Replaces all segments, when the log restarts at another offset or moves to another directory.
    pub(super) fn replace_all(&self, by_base: SortedMap<i64, Rc<Segment>>) {
        self.change(|old| *old = by_base);
    }

    fn change(&self, change: impl FnOnce(&mut SortedMap<i64, Rc<Segment>>)) {
        let mut by_base = self.by_base.borrow_mut();
        change(&mut by_base);
        self.active_base.set(by_base.last_key_value().map_or(0, |(base, _)| *base));
        self.first_base.set(by_base.first_key_value().map_or(0, |(base, _)| *base));
    }
}

//! When the source's group offsets are committed here.
//!
//! A *reading* has the groups' offsets, and the source's high watermarks after those: its *marks*. It is committed
//! when the last stable offsets here have reached the marks of all partitions. A group's own partitions would not
//! do: its offsets may belong to a transaction that wrote other topics, and a failover would abort that.
//!
//! Under steady lag the newest reading is never reached. So the oldest one is kept too, until it is committed.
//!
//! A partition that stands still for a minute while the source responds is *passed over*, so that one missing leader
//! does not keep all groups back. Its own offsets are copied only up to its last stable offset here, and the reading
//! does not count as complete.
//!
//! The source's offset always wins. So a group that may have changed here is *doubted*, and is sent again whole.
//! An offset that was committed here during a drill is deleted if the source's group has none for that
//! partition. So after a drill a reading also includes the *bare* groups, which have neither offsets in mirrored
//! topics nor a type to copy.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::TopicId;
use engine::rt::Instant;
use lean::{SortedMap, SortedSet};

use crate::cores::PartitionKey;

/// A group as the source has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceGroup {
    /// The code of the group's type in CopyGroups.
    pub kind: i8,
    /// By the partition in this cluster.
    pub offsets: SortedMap<PartitionKey, SourceOffset>,
}

impl SourceGroup {
    /// Whether there is nothing to copy: the group has no offsets, and has the default type, classic.
    fn is_bare(&self) -> bool {
        *self == Self::default()
    }
}

/// An offset that a group has committed in the source, or a share group's start offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceOffset {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// The groups of one mirror.
#[derive(Debug)]
pub struct GroupCopies {
    /// What the coordinators have accepted.
    copied: SortedMap<Rc<str>, Copied>,
    /// The oldest reading that is not committed yet, and the newest.
    pending: Vec<Reading>,
    /// The groups that had members here at the last attempt.
    occupied: SortedSet<Rc<str>>,
    /// The groups that wait according to the latest reading, but are not in `pending`.
    also_waiting: usize,
    /// The partitions that the latest reading waits for.
    holds: SortedMap<PartitionKey, Hold>,
    read_at: Instant,
    committed_at: Option<Instant>,
    resend_after: Duration,
}

/// For how long a partition has kept readings waiting at one last stable offset, or without a known one.
#[derive(Clone, Copy, Debug, Default)]
struct Hold {
    last_stable_offset: Option<i64>,
    lasted: Duration,
}

#[derive(Debug)]
struct Copied {
    group: Rc<SourceGroup>,
    at: Instant,
    is_doubted: bool,
}

impl Copied {
    fn is_fresh(&self, now: Instant, resend_after: Duration) -> bool {
        !self.is_doubted && now.since(self.at) < resend_after
    }
}

/// The source's groups at one time.
#[derive(Debug)]
pub struct Reading {
    at: Instant,
    /// Whether every group was read.
    pub is_complete: bool,
    /// The topics that have had a drill, and whose offsets this reading includes.
    pub drilled: Vec<TopicId>,
    /// The groups to send, each with whether it differs from its copy.
    due: SortedMap<Rc<str>, (Rc<SourceGroup>, bool)>,
    listed: SortedSet<Rc<str>>,
    /// The groups for which an open transaction has newer offsets.
    unstable: usize,
    marks: SortedMap<PartitionKey, i64>,
    unreached: SortedSet<PartitionKey>,
    /// The partitions for which the source has given no mark.
    unmarked: SortedSet<PartitionKey>,
    /// Whether it waits for no partition any more.
    is_ready: bool,
    /// The ends of the partitions here whose marks lie in a gap at the end of the source's log.
    ends: SortedMap<PartitionKey, i64>,
}

/// A group on its way to its coordinator.
#[derive(Debug)]
pub struct Attempt {
    pub id: Rc<str>,
    /// Whether an offset was left out, because it is beyond the end of the source's partition.
    pub is_beyond_end: bool,
    /// Whether no offset was left out for any reason.
    pub is_whole: bool,
    group: Rc<SourceGroup>,
}

/// An offset to send.
#[derive(Clone, Debug)]
pub struct PlannedOffset {
    pub key: PartitionKey,
    /// The partition's leader epoch here.
    pub current_leader_epoch: i32,
    pub new: SourceOffset,
}

impl Attempt {
    /// The code of the group's type.
    #[must_use]
    pub fn kind(&self) -> i8 {
        self.group.kind
    }
}

/// What became of an [`Attempt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Copied,
    HasMembers,
    /// The group may or may not have been copied.
    Failed,
}

impl Reading {
    /// A reading that begins at this time.
    #[must_use]
    pub fn new(at: Instant) -> Self {
        let (due, listed, unstable, marks, unreached, unmarked, is_ready, ends) =
            Default::default();
        let (is_complete, drilled) = (true, Vec::new());
        Self {
            at,
            is_complete,
            drilled,
            due,
            listed,
            unstable,
            marks,
            unreached,
            unmarked,
            is_ready,
            ends,
        }
    }

    /// Whether anything is to be sent, so that the marks are needed.
    #[must_use]
    pub fn needs_marks(&self) -> bool {
        !self.due.is_empty()
    }

    /// Adds a partition's high watermark in the source, which was read after all offsets.
    pub fn mark(&mut self, key: PartitionKey, high_watermark: i64) {
        self.marks.insert(key, high_watermark);
        if high_watermark > 0 {
            self.unreached.insert(key);
        }
    }

    /// Notes a partition that needs a mark, after the marks were read.
    pub fn require(&mut self, key: PartitionKey) {
        if !self.marks.contains_key(&key) {
            self.unmarked.insert(key);
        }
    }

    fn news(&self, occupied: &SortedSet<Rc<str>>) -> usize {
        self.due.iter().filter(|(id, (_, is_news))| *is_news && !occupied.contains(*id)).count()
    }
}

impl GroupCopies {
    /// `retention` is how long this cluster keeps an offset that is not written again.
    #[must_use]
    pub fn new(retention: Duration) -> Self {
        Self {
            copied: SortedMap::new(),
            pending: Vec::new(),
            occupied: SortedSet::new(),
            also_waiting: 0,
            holds: SortedMap::new(),
            read_at: Instant::ZERO,
            committed_at: None,
            resend_after: RESEND_AFTER.min(retention / 4),
        }
    }

    /// Has the groups that may have changed here sent again, with all their offsets.
    pub fn doubt(&mut self, may_have_changed: &dyn Fn(&str) -> bool) {
        for (id, copied) in self.copied.iter_mut() {
            copied.is_doubted |= may_have_changed(id);
        }
    }

    /// Adds a group to a reading. `is_stable` is false if an open transaction may still change its offsets.
    pub fn read(&self, reading: &mut Reading, id: &str, group: SourceGroup, is_stable: bool) {
        let id: Rc<str> = id.into();
        reading.listed.insert(Rc::clone(&id));
        let copied = self.copied.get(&id).filter(|it| *it.group == group);
        // An empty group without offsets expires at the coordinator's next check.
        let expires = group.offsets.is_empty() && !group.is_bare();
        let resend_after = if expires { RESEND_EMPTY_AFTER } else { self.resend_after };
        let is_fresh = copied.is_some_and(|it| it.is_fresh(reading.at, resend_after));
        reading.unstable += usize::from(!is_stable);
        // An older reading may change the copy before this one is committed.
        if !is_fresh || self.pending.iter().any(|it| it.due.contains_key(&id)) {
            let group = copied.map_or_else(|| Rc::new(group), |it| Rc::clone(&it.group));
            reading.due.insert(id, (group, copied.is_none()));
        }
    }

    /// Ends a reading. One that lacks a mark is never committed, unless that partition is passed over.
    pub fn finish(&mut self, mut reading: Reading) {
        let listed = std::mem::take(&mut reading.listed);
        if reading.is_complete {
            // A group that moves to another coordinator may be in no broker's list, without any error.
            let before = self.copied();
            self.copied.retain(|id, _| listed.contains(id));
            reading.is_complete = self.copied() == before;
            self.occupied.retain(|id| listed.contains(id));
        }
        self.also_waiting = reading.unstable;
        self.extend_holds(&reading);
        if !reading.unmarked.iter().all(|key| self.passes_over(*key)) {
            self.also_waiting = reading.unstable.max(reading.news(&self.occupied));
            return;
        }
        if !reading.needs_marks() && !reading.is_complete {
            return;
        }
        for key in reading.unreached.iter() {
            self.holds.entry(*key).or_default();
        }
        // If the source has lost records, the older marks may never be reached.
        let has_fallen = |old: &Reading| {
            old.unreached
                .iter()
                .any(|key| reading.marks.get(key).is_some_and(|it| *it < old.marks[key]))
        };
        // A reached reading is left only with failed groups, which must not keep the others from advancing.
        self.pending.retain(|old| !old.is_ready && !old.unreached.is_empty());
        self.pending.truncate(1);
        self.pending.retain(|old| !has_fallen(old));
        self.pending.push(reading);
    }

    /// Only readings make the time pass. So a source that is lost as a whole leaves all offsets as they are.
    fn extend_holds(&mut self, reading: &Reading) {
        let step = reading.at.since(std::mem::replace(&mut self.read_at, reading.at)).min(STEP_MAX);
        let before = std::mem::take(&mut self.holds);
        for (key, hold) in before.iter() {
            if reading.unreached.contains(key) || reading.unmarked.contains(key) {
                self.holds.insert(*key, Hold { lasted: hold.lasted + step, ..*hold });
            }
        }
        for key in reading.unmarked.iter() {
            self.holds.entry(*key).or_default();
        }
    }

    fn passes_over(&self, key: PartitionKey) -> bool {
        self.holds.get(&key).is_some_and(|it| it.lasted >= HOLD_MAX)
    }

    /// The partitions for which the groups do not wait any more.
    pub fn passed_over(&self) -> impl Iterator<Item = PartitionKey> {
        self.holds.keys().copied().filter(|key| self.passes_over(*key))
    }

    /// The partitions whose last stable offsets are needed.
    #[must_use]
    pub fn unreached(&self) -> SortedSet<PartitionKey> {
        self.pending.iter().flat_map(|it| it.unreached.iter().copied()).collect()
    }

    /// Notes a partition's last stable offset here. `i64::MAX` stands for a partition that is not copied any
    /// more, and so must not hold up the groups.
    pub fn reach(&mut self, key: PartitionKey, last_stable_offset: i64) {
        for reading in &mut self.pending {
            if reading.marks.get(&key).is_some_and(|mark| *mark <= last_stable_offset)
                && reading.unreached.remove(&key)
            {
                self.holds.remove(&key);
            }
        }
        let last_stable_offset = Some(last_stable_offset);
        let hold = self.holds.get_mut(&key);
        if let Some(hold) = hold.filter(|it| it.last_stable_offset != last_stable_offset) {
            *hold = Hold { last_stable_offset, lasted: Duration::ZERO };
        }
    }

    /// Notes that a partition is stable up to a gap at the end of the source's log.
    pub fn reach_gap(&mut self, key: PartitionKey, gap: &Range<i64>) {
        for reading in &mut self.pending {
            let is_inside = |mark: &i64| gap.start < *mark && *mark <= gap.end;
            if reading.marks.get(&key).is_some_and(is_inside) && reading.unreached.remove(&key) {
                reading.ends.insert(key, gap.start);
                self.holds.remove(&key);
            }
        }
    }

    /// The groups of the newest reading whose marks are reached. It replaces an older one.
    pub fn ready(&mut self) -> Vec<Rc<str>> {
        let is_ready =
            |it: &Reading| it.is_ready || it.unreached.iter().all(|key| self.passes_over(*key));
        let Some(at) = self.pending.iter().rposition(is_ready) else { return Vec::new() };
        self.pending.drain(..at);
        self.pending[0].is_ready = true;
        self.pending[0].due.keys().cloned().collect()
    }

    /// Whether [`Self::ready`] has found a reading that is not concluded yet.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.pending.first().is_some_and(|it| it.is_ready)
    }

    /// [`Reading::drilled`] of the reading that [`Self::ready`] has found.
    #[must_use]
    pub fn drilled(&self) -> &[TopicId] {
        self.pending.first().map_or(&[][..], |it| it.drilled.as_slice())
    }

    /// The offsets to send for one of the [`Self::ready`] groups. They are only those that have changed, unless the
    /// group is due to be sent again. `epoch_of` gives the leader epoch of a partition that is being mirrored.
    #[must_use]
    pub fn plan(
        &self,
        id: &Rc<str>,
        epoch_of: &dyn Fn(PartitionKey) -> Option<i32>,
    ) -> Option<(Vec<PlannedOffset>, Attempt)> {
        let reading = self.pending.first().filter(|it| it.is_ready)?;
        let mut group = Rc::clone(&reading.due.get(id)?.0);
        // After a failover other records get the offsets beyond the end here, and the group would skip them.
        for (key, it) in reading.due[id].0.offsets.iter() {
            let is_inside = |end: &i64| *end < it.offset && it.offset <= reading.marks[key];
            if let Some(end) = self.end_below_mark(reading, *key).filter(is_inside) {
                let lowered = SourceOffset { offset: end, leader_epoch: -1, ..it.clone() };
                Rc::make_mut(&mut group).offsets.insert(*key, lowered);
            }
        }
        let copied = self.copied.get(id);
        let is_fresh = copied.is_some_and(|it| it.is_fresh(reading.at, self.resend_after));
        let (mut offsets, mut left_out, mut is_beyond_end) = (Vec::new(), SortedSet::new(), false);
        for (key, new) in group.offsets.iter() {
            let mark = reading.marks.get(key);
            is_beyond_end |= mark.is_some_and(|mark| new.offset > *mark);
            let is_here = mark.is_some_and(|it| new.offset <= *it)
                && (!reading.unreached.contains(key)
                    || self.end_below_mark(reading, *key).is_some());
            let Some(current_leader_epoch) = epoch_of(*key).filter(|_| is_here) else {
                left_out.insert(*key);
                continue;
            };
            if !is_fresh || copied.and_then(|it| it.group.offsets.get(key)) != Some(new) {
                offsets.push(PlannedOffset { key: *key, current_leader_epoch, new: new.clone() });
            }
        }
        if !left_out.is_empty() {
            Rc::make_mut(&mut group).offsets.retain(|key, _| !left_out.contains(key));
        }
        Some((
            offsets,
            Attempt { id: Rc::clone(id), is_beyond_end, is_whole: left_out.is_empty(), group },
        ))
    }

    /// How far a partition can be read here, if a ready reading does not wait for its mark. Long transactions that
    /// follow each other keep a partition below its marks for good, and its groups must still advance.
    fn end_below_mark(&self, reading: &Reading, key: PartitionKey) -> Option<i64> {
        match reading.unreached.contains(&key) {
            true => self.holds.get(&key)?.last_stable_offset,
            false => reading.ends.get(&key).copied(),
        }
    }

    /// Notes what became of an attempt. A failed one stays ready.
    pub fn settle(&mut self, Attempt { id, group, .. }: Attempt, outcome: Outcome) {
        let Some((reading, newer)) = self.pending.split_first_mut() else { return };
        let old = self.copied.remove(&id);
        for (newer, is_news) in newer.iter_mut().filter_map(|it| it.due.get_mut(&id)) {
            *is_news = outcome != Outcome::Copied || *newer != group;
        }
        match outcome {
            Outcome::Failed => return,
            // Without offsets in mirrored topics, a group that has members here lacks nothing.
            Outcome::HasMembers if !group.offsets.is_empty() => {
                self.occupied.insert(Rc::clone(&id));
            }
            Outcome::Copied | Outcome::HasMembers => {
                self.occupied.remove(&id);
                // Only a request with all offsets restarts the time until they are all sent again.
                let was_partial = |at: &Instant| reading.at.since(*at) < self.resend_after;
                let at =
                    old.map(|it| it.at).filter(|at| was_partial(at) && !group.offsets.is_empty());
                self.copied.insert(
                    Rc::clone(&id),
                    Copied { group, at: at.unwrap_or(reading.at), is_doubted: false },
                );
            }
        }
        reading.due.remove(&id);
    }

    /// Ends the reading whose groups are all settled, if there is one.
    pub fn conclude(&mut self) {
        if self.is_ready() && self.pending[0].due.is_empty() {
            let reading = self.pending.remove(0);
            if reading.is_complete && reading.unreached.is_empty() && reading.unmarked.is_empty() {
                self.committed_at = Some(reading.at);
            }
        }
    }

    /// Forgets all readings and copies, because the offsets here may now refer to records that were set aside.
    pub fn forget_after_cut(&mut self) {
        (self.copied, self.pending, self.holds, self.committed_at) = Default::default();
    }

    /// Whether a reading waits to be committed.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// When the newest reading began that is completely committed, apart from the groups with members here.
    #[must_use]
    pub fn committed_at(&self) -> Option<Instant> {
        self.committed_at
    }

    /// The number of groups that are copied.
    #[must_use]
    pub fn copied(&self) -> usize {
        self.copied.values().filter(|it| !it.group.is_bare()).count()
    }

    /// The number of groups whose newest offsets are not committed here yet.
    #[must_use]
    pub fn waiting(&self) -> usize {
        // The two may count the same groups.
        self.also_waiting.max(self.pending.last().map_or(0, |it| it.news(&self.occupied)))
    }

    /// The groups that are not copied, because they have members here.
    pub fn occupied(&self) -> impl Iterator<Item = &str> {
        self.occupied.iter().map(|it| &**it)
    }
}

/// Outlasts an election, and the restart of a broker.
const HOLD_MAX: Duration = Duration::from_secs(60);
/// The most that one reading adds to a [`Hold`].
const STEP_MAX: Duration = Duration::from_secs(10);
/// Keeps the offsets from expiring. The coordinator writes only what differs or is about to expire.
const RESEND_AFTER: Duration = Duration::from_mins(5);
const RESEND_EMPTY_AFTER: Duration = Duration::from_secs(30);

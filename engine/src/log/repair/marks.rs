//! `damaged.odradek` in a partition's directory: the repairs that have not finished, so that a restart
//! continues them without waiting for a scrub. It exists only while there are any.
//!
//! ```text
//! 4711               base offset of a segment that is damaged, or whose producer state has to be replayed
//! refetch            some segments of a compacted log were replaced, and the others have to follow
//! skipped 4720 4725  the producer state was computed without the batches from the first offset to the second
//! unstable 4700      so transactions from this offset on may have a wrong outcome until the replay
//! ```

use std::cell::{Cell, RefCell};
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::rc::Rc;

use lean::SortedSet;

use super::super::segment::Segment;
use super::super::truncate::remove_if_there;
use super::super::{FileKind, Log};
use super::{Repair, Repairer};
use crate::error::LogError;
use crate::producer::ProducerStates;
use crate::rt::Rt;

/// The file's name.
pub(in crate::log) const FILE: &str = "damaged.odradek";

/// A log's unfinished repairs.
#[derive(Clone, Default)]
pub(super) struct Marks {
    segments: RefCell<SortedSet<i64>>,
    must_refetch: Cell<bool>,
    /// The start and end offsets of the holes that the producer state lacks.
    skipped: RefCell<SortedSet<(i64, i64)>>,
    /// The last stable offset stays at or below this.
    unstable_from: Cell<Option<i64>>,
    /// The file's current content, or `None` if there is no file.
    saved: RefCell<Option<Vec<u8>>>,
}

impl Marks {
    /// Parses the file. Unknown lines are skipped, because a scrub finds the damage again.
    pub(super) fn decode(file: Option<&[u8]>) -> Self {
        let text = String::from_utf8_lossy(file.unwrap_or_default());
        let values = |key: &'static str| text.lines().filter_map(move |it| it.strip_prefix(key));
        let range = |value: &str| {
            let (start, end) = value.split_once(' ')?;
            Some((start.parse().ok()?, end.parse().ok()?))
        };
        Self {
            skipped: RefCell::new(values(SKIPPED).filter_map(range).collect()),
            unstable_from: Cell::new(values(UNSTABLE).find_map(|value| value.parse().ok())),
            segments: RefCell::new(text.lines().filter_map(|line| line.parse().ok()).collect()),
            must_refetch: Cell::new(text.lines().any(|line| line == REFETCH)),
            saved: RefCell::new(file.map(<[u8]>::to_vec)),
        }
    }

    fn encode(&self) -> Option<Vec<u8>> {
        let mut lines: Vec<String> = self.segments.borrow().iter().map(i64::to_string).collect();
        lines.extend(self.must_refetch.get().then(|| REFETCH.to_owned()));
        let skipped = self.skipped.borrow();
        lines.extend(skipped.iter().map(|(start, end)| format!("{SKIPPED}{start} {end}")));
        lines.extend(self.unstable_from.get().map(|from| format!("{UNSTABLE}{from}")));
        (!lines.is_empty()).then(|| (lines.join("\n") + "\n").into_bytes())
    }

    /// Writes the file in the partition's directory `dir`, or removes it, unless it is current.
    pub(super) async fn save(&self, rt: &Rt, dir: &Path) -> Result<(), LogError> {
        let bytes = self.encode();
        if bytes == *self.saved.borrow() {
            return Ok(());
        }
        let path = dir.join(FILE);
        match &bytes {
            Some(bytes) => {
                let written = rt.replace_file(&path, bytes).await;
                written.map_err(|error| LogError::io("write", &path, &error))?;
            }
            None => remove_if_there(rt, &path).await?,
        }
        *self.saved.borrow_mut() = bytes;
        Ok(())
    }

    pub(super) fn insert(&self, base: i64) {
        self.segments.borrow_mut().insert(base);
    }

    fn remove(&self, base: i64) {
        self.segments.borrow_mut().remove(&base);
    }

    /// Holds the last stable offset at `offset` until every marked segment is replayed.
    pub(super) fn hold(&self, offset: i64) {
        self.unstable_from.update(|from| Some(from.map_or(offset, |from| from.min(offset))));
    }

    /// Notes that the segment at `base` lacks its aborted transactions until a replay. They may have begun
    /// anywhere from `log_start` on.
    pub(super) fn note_lost_txns(&self, base: i64, log_start: i64) {
        self.insert(base);
        self.skipped.borrow_mut().insert((base, base));
        self.hold(log_start);
    }

    pub(super) fn has_skipped(&self) -> bool {
        !self.skipped.borrow().is_empty()
    }

    /// Whether the producer state was computed without some of `offsets`.
    pub(super) fn is_skipped(&self, offsets: &Range<i64>) -> bool {
        self.skipped
            .borrow()
            .iter()
            .any(|(start, end)| *start < offsets.end && offsets.start < *end)
    }

    /// Whether the producer state was computed without some batch below `offset`. A lost index does not count.
    pub(super) fn lacks_batches_below(&self, offset: i64) -> bool {
        self.skipped.borrow().iter().any(|(start, end)| *start < offset.min(*end))
    }

    /// Whether only the batches at `offsets` can tell how a transaction ended that was open at `first`.
    pub(super) fn hides_outcome(&self, offsets: &Range<i64>, first: i64) -> bool {
        self.is_skipped(offsets) && self.unstable_from.get().is_some_and(|from| from <= first)
    }

    pub(super) fn set_must_refetch(&self, must: bool) {
        self.must_refetch.set(must);
    }

    pub(super) fn must_refetch(&self) -> bool {
        self.must_refetch.get()
    }

    pub(super) fn contains(&self, base: i64) -> bool {
        self.segments.borrow().contains(&base)
    }

    pub(super) fn segments(&self) -> Vec<i64> {
        self.segments.borrow().iter().copied().collect()
    }

    pub(super) fn any(&self) -> bool {
        !self.segments.borrow().is_empty() || self.must_refetch() || self.saved.borrow().is_some()
    }
}

impl Repair {
    /// Notes that `producers` lacks the batches at `offsets` of the segment at `base`. They may have ended a
    /// transaction that is still open there, and its producer's next marker must not decide it.
    pub(in crate::log) fn note_skipped(
        &self,
        base: i64,
        offsets: &Range<i64>,
        producers: &ProducerStates,
    ) {
        self.marks.insert(base);
        self.marks.skipped.borrow_mut().insert((offsets.start, offsets.end));
        if let Some(first) = producers.first_open().filter(|first| first.0 < offsets.end) {
            self.marks.hold(first.0);
        }
    }

    /// Forgets what lay at or after the new log end offset `end`.
    pub(in crate::log) fn note_truncation(&self, end: i64) {
        self.marks.skipped.borrow_mut().retain(|(start, _)| *start < end);
        self.marks.unstable_from.update(|from| from.filter(|from| *from < end));
    }

    /// Whether the producer state at the start of the segment at `base` lacks a hole until the replay gets there.
    pub(in crate::log) fn awaits_replay(&self, base: i64) -> bool {
        self.marks.lacks_batches_below(base)
            && self.marks.segments.borrow().first().is_some_and(|first| *first < base)
    }

    /// The offset from which a hole may have changed the outcome of transactions.
    #[inline]
    pub(crate) fn unstable_from(&self) -> Option<i64> {
        self.marks.unstable_from.get()
    }
}

impl Log {
    /// Fails if `offsets` has batches of a filled hole that the replay has not reached. The transactions that
    /// began there are in no index yet, so aborted records would pass for committed.
    pub(crate) fn check_replayed(&self, offsets: &Range<i64>) -> Result<(), LogError> {
        if !self.repair.marks.is_skipped(offsets) {
            return Ok(());
        }
        Err(LogError::Corrupt {
            log: self.site.name.clone(),
            segment: self.segments.at(offsets.start).map_or(offsets.start, |it| it.base),
            position: 0,
            reason: "the outcome of transactions is unknown until the repair ends".into(),
        })
    }

    /// Handles transaction indexes that the markers contradict. The indexes of the segments at `offsets` are not used
    /// until a replay has rebuilt them. If that was already tried, this only returns the error, which stops compaction.
    pub(in crate::log) fn reject_txns(&self, offsets: RangeInclusive<i64>) -> LogError {
        let mut segments = self.segments.starting_at(*offsets.start());
        segments.retain(|it| it.base <= *offsets.end() && it.size() > 0);
        let Some(last) = segments.last() else { return LogError::Retry };
        if last.health.note_txns_rejected() {
            for segment in &segments {
                segment.health.withhold_txns();
                self.repair.marks.insert(segment.base);
            }
            self.repair.report_file(&self.site, &last.path(FileKind::TxnIndex));
            self.site.cx.alarm.raise();
        }
        last.corrupt(0, "its .txnindex file contradicts the transaction markers")
    }

    /// Saves the marks if the producer state lacks a hole. A start that trusts that state must know it. The caller
    /// holds `side_files_lock`.
    pub(in crate::log) async fn save_skipped(&self) -> Result<(), LogError> {
        match self.repair.marks.has_skipped() {
            true => self.save_new_marks().await,
            false => Ok(()),
        }
    }

    /// Saves the mark of a damaged segment. Its indexes may be incomplete, and only the mark tells that to
    /// the next start. The caller holds `side_files_lock`, or is opening the log.
    pub(in crate::log) async fn mark_if_damaged(&self, segment: &Segment) -> Result<(), LogError> {
        let is_damaged = segment.health.has_holes() || self.repair.marks.contains(segment.base);
        if !is_damaged || self.site.is_metadata() {
            return Ok(());
        }
        self.repair.marks.insert(segment.base);
        self.save_new_marks().await
    }

    /// Saves the marks if they have changed, and logs a failure. The caller holds `side_files_lock`, or is
    /// opening the log.
    pub(in crate::log) async fn save_new_marks(&self) -> Result<(), LogError> {
        if self.site.is_metadata() {
            return Ok(());
        }
        self.repair.marks.save(&self.site.cx.rt, &self.site.path()).await.inspect_err(|error| {
            tracing::warn!(log = &*self.site.name, %error, "failed to save the list of damaged segments, will retry");
        })
    }

    /// Removes the mark of the segment at `base`, unless a scrub has withheld its transaction index meanwhile.
    /// Only another replay releases that.
    pub(super) fn unmark(&self, base: i64) {
        if self.segments.get(base).is_none_or(|segment| !segment.health.withholds_txns()) {
            self.repair.marks.remove(base);
        }
    }

    /// The first segment from `base` on that may be marked for a replay. A mark would make a closed segment that
    /// Kafka's compaction has emptied count as lost.
    pub(super) fn markable_from(&self, base: i64) -> i64 {
        let next = |it: &Rc<Segment>| self.segments.get(self.segments.next_base(it)?);
        let mut segments = std::iter::successors(self.segments.at(base), next);
        let found = segments.find(|it| it.size() > 0 || self.repair.marks.contains(it.base));
        found.unwrap_or_else(|| self.active()).base
    }

    /// The first marked segment that has records between the log start offset and `end`. The producer state at
    /// `end` may be wrong until that segment is repaired.
    pub(in crate::log) fn marked_before(&self, end: i64) -> Option<Rc<Segment>> {
        let bases = self.repair.marks.segments().into_iter().filter(|base| *base < end);
        let mut segments = bases.filter_map(|base| self.segments.get(base));
        segments.find(|segment| self.end_of(segment) > self.log_start())
    }
}

impl Repairer<'_> {
    /// Saves the marks of the segments that still exist. The caller holds the rewrite lock.
    pub(super) async fn save_marks(&self) -> Result<(), LogError> {
        let _files = self.log.side_files_lock.lock().await;
        self.log.check_open()?;
        let is_there = |base: &i64| self.log.segments.get(*base).is_some();
        let marks = &self.log.repair.marks;
        let first = self.log.segments.first_base();
        let is_deleted = marks.segments.borrow().first().is_some_and(|base| *base < first);
        if is_deleted && marks.lacks_batches_below(first) && marks.unstable_from.get().is_some() {
            // Retention has deleted a damaged segment before it was repaired. Transactions whose markers were in the
            // damage are still open, and only a replay ends them, so a remaining segment is marked for one.
            marks.insert(self.log.markable_from(first));
        }
        marks.segments.borrow_mut().retain(is_there);
        if marks.segments.borrow().is_empty() {
            marks.skipped.borrow_mut().clear();
            marks.unstable_from.set(None);
        }
        marks.save(&self.log.site.cx.rt, &self.log.site.path()).await
    }
}

const REFETCH: &str = "refetch";
const SKIPPED: &str = "skipped ";
const UNSTABLE: &str = "unstable ";

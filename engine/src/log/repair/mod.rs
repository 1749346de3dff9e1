//! Self-repair: finds damage in a log's files, and replaces it with what other replicas have.
//!
//! ```text
//!  read, recovery ──▶ suspect segment ──┐            ┌─▶ wrong index, checksums: rebuilt from the records
//!                                       ├─▶ examine ─┤
//!  scrubbing ───────────────────────────┘            └─▶ holes ──▶ fetch, rewrite the segment ──▶ replay
//! ```
//!
//! A *hole* is a range of a segment without intact batches. The log keeps its offsets and serves
//! the records before and after it; a read of the hole itself fails. So a repair never shortens a
//! log, and replicas that are damaged in different places can repair each other.
//!
//! | module | job |
//! |---|---|
//! | `health` | what is known of one segment: suspect, holes, bytes that no block checksum covers |
//! | `reads` | keeps readers away from damaged bytes |
//! | `resumed` | keeps a recomputed block checksum from vouching for damaged bytes |
//! | `raw`, `walk` | read a file that may be damaged, and divide it into batches and holes |
//! | `boundary` | finds where the batches continue after a damaged one |
//! | `intact` | reads the intact batches for a truncation or a replay that cannot wait for the repair |
//! | `examine`, `derived` | check a segment and the files derived from it |
//! | `recover`, `lost` | holes and missing segments that opening a log finds |
//! | `listed` | the file that shows a missing segment in a compacted log |
//! | `epoch_starts` | compares with the other replicas where leader epochs begin |
//! | `hidden_epochs` | keeps followers from believing the start of an epoch that follows a hole |
//! | `fetch`, `rewrite` | get the records of a hole, and swap the repaired segment in |
//! | `markers` | ends the transactions whose markers are discarded |
//! | `replay` | rebuilds the producer state and transaction indexes that a hole has falsified |
//! | `marks` | the file that lets a restart continue a repair |

mod boundary;
mod derived;
mod epoch_starts;
mod examine;
mod fetch;
pub(super) mod health;
mod hidden_epochs;
mod index_entries;
mod intact;
pub(super) mod listed;
pub(super) mod lost;
mod markers;
pub(super) mod marks;
pub(super) mod raw;
mod reads;
pub(super) mod recover;
mod replay;
mod resumed;
mod rewrite;
mod walk;

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

pub use fetch::{OtherReplicas, RepairResponse};
pub(crate) use health::{Alarm, TxnProof};

use health::Hole;
use hidden_epochs::DamageAtOpening;
use marks::Marks;

use super::site::Site;
use super::{Log, LogSpec, Segment, Throttle};
use crate::error::LogError;
use crate::ids::Offset;
use crate::rt::DirFiles;

/// A log's repairs: those that have not finished, and the number of those that have.
#[derive(Clone, Default)]
pub(crate) struct Repair {
    marks: Marks,
    finished: Cell<u32>,
    replayed: Cell<u32>,
    /// Offsets of batches whose leader epoch has yet to be compared with the other replicas, newest first.
    doubted_epochs: RefCell<Vec<i64>>,
    at_opening: DamageAtOpening,
    /// Whether a damaged entry of the metadata log's offset index was reported.
    has_reported_entry: Cell<bool>,
    /// The checksum of [`listed::FILE`], if there is one.
    saved_list: Cell<Option<u32>>,
}

/// Examines and repairs one log, at the rate of a throttle.
pub(crate) struct Repairer<'a> {
    log: &'a Rc<Log>,
    throttle: &'a Throttle,
}

/// How a segment ended when it was read.
struct Ending {
    is_closed: bool,
    size: u64,
    /// The number of bytes that the segment's block checksums cover.
    covered: u64,
    /// The segment's offsets after the last batch.
    missing: Range<i64>,
}

impl Repair {
    /// The state of a log whose directory has these files.
    pub(super) fn resumed(files: &DirFiles) -> Self {
        let saved_list = Cell::new(files.file(listed::FILE).map(crc32fast::hash));
        Self { marks: Marks::decode(files.file(marks::FILE)), saved_list, ..Self::default() }
    }

    /// How many segments and files were repaired since the log was opened.
    pub(crate) fn finished(&self) -> u32 {
        self.finished.get()
    }

    /// Changes whenever a replay replaces the side files of a closed segment.
    pub(super) fn replayed(&self) -> u32 {
        self.replayed.get()
    }

    /// Whether any segment waits for a replay.
    pub(super) fn has_marks(&self) -> bool {
        self.marks.any()
    }

    /// Whether `segment` may be damaged, or its producer state and transaction index wrong until a replay.
    pub(super) fn is_pending(&self, segment: &Segment) -> bool {
        segment.health.needs_repair() || self.marks.contains(segment.base)
    }

    /// Reports a damaged file that can be rebuilt from the records.
    pub(super) fn report_file(&self, site: &Site, path: &Path) {
        site.cx.metrics.damage_found.inc();
        site.cx.metrics.files_rebuilt.inc();
        self.count_repair();
        let (partition, file) = (&*site.name, path.display());
        tracing::warn!(partition, %file, "rebuilding a damaged or missing file from the records");
    }

    fn count_repair(&self) {
        self.finished.update(|count| count.saturating_add(1));
    }
}

impl Log {
    pub(crate) fn repairer<'a>(self: &'a Rc<Self>, throttle: &'a Throttle) -> Repairer<'a> {
        Repairer { log: self, throttle }
    }

    /// Whether [`Repairer::repair`] has anything to do.
    pub(crate) fn needs_repair(&self) -> bool {
        self.repair.marks.any() || self.segments.any(|segment| segment.health.needs_repair())
    }

    /// Whether a segment waits for its examination.
    pub(crate) fn is_suspect(&self) -> bool {
        self.segments.any(|segment| segment.health.is_suspect())
    }

    /// Schedules the repairs that the last process did not finish, and the checks that its crash makes necessary.
    pub(super) fn continue_repairs(&self, spec: &LogSpec) {
        if !spec.had_clean_shutdown && spec.dir.is_ours() {
            self.doubt_epoch_starts(
                spec.entries.first().map_or(0, |it| it.offset.min(self.high_watermark.get())),
            );
        }
        if self.repair.marks.any() {
            let segments = self.segments.all();
            let marked = segments.iter().filter(|segment| self.repair.marks.contains(segment.base));
            marked.for_each(|segment| segment.health.suspect());
        }
        if self.needs_repair() {
            self.repair.at_opening.log_end.set(Some(self.log_end()));
            self.site.cx.alarm.raise();
        }
    }

    /// The offsets that this replica cannot serve, in order.
    pub(crate) fn damaged_ranges(&self) -> Vec<Range<Offset>> {
        let log_start = self.log_start();
        let holes = self.segments.holes().into_iter();
        let ranges = holes.map(|hole| hole.offsets.start.max(log_start)..hole.offsets.end);
        ranges
            .filter(|range| !range.is_empty())
            .map(|it| Offset(it.start)..Offset(it.end))
            .collect()
    }

    /// Whether a gap at `offset` indicates damage. An empty segment counts only if it was marked
    /// when the log was opened, because Kafka's compaction also leaves empty segments.
    fn should_hold(&self, segment: &Segment, offset: i64) -> bool {
        if segment.size() == 0 {
            self.repair.marks.contains(segment.base)
        } else {
            !self.may_lack(offset)
        }
    }

    /// The hole after the last batch of a segment, if its file ends too early.
    fn hole_at_end(&self, segment: &Segment, ending: Ending) -> Option<Hole> {
        let Ending { is_closed, size, covered, missing } = ending;
        let is_cut = covered > size;
        let is_hole = missing.end > missing.start.max(self.log_start())
            && (is_cut || is_closed && self.should_hold(segment, missing.start));
        let why = if is_cut { "the file is cut short" } else { "the records are missing" };
        is_hole.then(|| Hole {
            bytes: size..size,
            offsets: missing,
            is_certain: is_cut,
            why: why.into(),
        })
    }

    /// Whether recovery would set a last batch at `base` aside, if it expected offset `next`.
    pub(crate) fn doubts_gap(&self, next: i64, base: i64) -> bool {
        recover::is_doubtful_gap(self.config().cleanup_policy.compact, next, base)
    }

    /// Whether compaction may have removed the records at `offset`, here or on the replica that they came from.
    pub(super) fn may_lack(&self, offset: i64) -> bool {
        self.config().cleanup_policy.compact
            || self.compaction.has_cleaned(offset)
            || offset < self.compaction.bounds().compacted_below.0
    }
}

impl Repairer<'_> {
    /// Examines every segment, newest first, because a crash most likely damaged those.
    pub(crate) async fn scrub(&self) -> Result<(), LogError> {
        self.scrub_only(&|_| true).await
    }

    /// Like [`Self::scrub`], for the segments that are `wanted`.
    pub(super) async fn scrub_only(
        &self,
        wanted: &dyn Fn(&Segment) -> bool,
    ) -> Result<(), LogError> {
        let mut result = Ok(());
        let segments = self.log.segments.surviving_from(self.log.log_start());
        for segment in segments.rev().filter(|it| wanted(it)) {
            match self.examine_unchanged(&segment).await {
                Ok(true) | Err(LogError::Retry) => {}
                Ok(false) => segment.health.suspect(),
                Err(error @ (LogError::Closed | LogError::Failed { .. })) => return Err(error),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Like [`Self::examine`], but begins again if a change of the log interrupts it. Returns false if that
    /// keeps happening, which leaves the segment to the repair task.
    async fn examine_unchanged(&self, segment: &Rc<Segment>) -> Result<bool, LogError> {
        const ATTEMPTS_MAX: usize = 3;
        let state = || (self.log.truncations.get(), Rc::ptr_eq(segment, &self.log.active()));
        let stays = || self.log.segments.contains(segment) && !segment.is_pinned();
        for _ in 0..ATTEMPTS_MAX {
            let before = state();
            match self.examine(segment).await {
                Err(LogError::Retry) if state() != before || stays() => {}
                examined => return examined,
            }
        }
        Ok(false)
    }

    /// Examines the suspect segments. Afterwards [`Log::damaged_ranges`] is exact.
    pub(crate) async fn examine_suspects(&self) -> Result<(), LogError> {
        let _rewrite = self.log.segments.rewrite_lock.lock().await;
        for segment in self.log.segments.surviving_from(i64::MIN) {
            if !segment.health.take_suspicion() {
                continue;
            }
            let examined = async {
                if !self.examine(&segment).await? {
                    self.close_segment(&segment).await?;
                    self.examine(&segment).await?;
                }
                Ok(())
            };
            examined.await.inspect_err(|_: &LogError| segment.health.keep_suspicion())?;
        }
        self.log.repair.at_opening.is_examined.set(true);
        self.save_marks().await
    }

    /// Fills the holes whose records `replicas` can supply. Other holes remain.
    pub(crate) async fn repair(&self, replicas: &dyn OtherReplicas) -> Result<(), LogError> {
        let _rewrite = self.log.segments.rewrite_lock.lock().await;
        self.log.check_open()?;
        self.retry_unreadable().await;
        if self.log.config().cleanup_policy.compact && replicas.count() > 0 {
            self.refetch_whole(replicas, i64::MAX).await?;
        } else {
            self.repair_ranges(replicas).await?;
        }
        self.replay_marked().await?;
        self.save_marks().await?;
        if !self.log.needs_repair() {
            self.log.repair.at_opening.log_end.set(None);
        }
        self.check_store_searched(replicas)
    }

    /// Fills the holes of a compacted log that reach the high watermark. Followers can neither compare their logs
    /// there nor fetch across them, so none might ever get the whole log that the refetch needs.
    async fn patch_ahead_of_refetch(&self, replicas: &dyn OtherReplicas) -> Result<(), LogError> {
        for segment in self.segments_with_holes() {
            let holes = segment.health.holes();
            // `can_patch` comes before `removed_below`, which is only known from the responses.
            if holes.iter().any(|it| it.offsets.end >= self.log.high_watermark.get())
                && self.can_patch(&segment, replicas).await
                && holes.iter().all(|it| it.offsets.start >= self.removed_below(replicas))
            {
                // A restart must not take the log for repaired.
                self.save_marks().await?;
                self.rewrite(&segment, Some(replicas), None).await?;
            }
        }
        Ok(())
    }

    /// Fills the holes one by one. If the topic used to be compacted and a hole lies where tombstones or markers were
    /// removed, that whole part of the log is fetched from a single replica instead, provided that one can supply it.
    async fn repair_ranges(&self, replicas: &dyn OtherReplicas) -> Result<(), LogError> {
        let (marks, log_start) = (&self.log.repair.marks, self.log.log_start());
        let mut may_refetch = replicas.count() > 0 && !self.log.is_tiered();
        if may_refetch && marks.must_refetch() && log_start < self.removed_below(replicas) {
            may_refetch = self.refetch_compacted_part(replicas).await?;
            if !self.segments_with_holes().is_empty() {
                // The remaining holes are filled one by one below, and `must_refetch` would block their replay.
                marks.set_must_refetch(false);
            }
        } else {
            marks.set_must_refetch(false);
        }
        for segment in self.segments_with_holes() {
            if !self.log.segments.contains(&segment) {
                continue;
            }
            // A gap is accepted only after the replay has reached its segment.
            let holes = segment.health.holes();
            if holes.iter().any(|it| !it.is_certain) && self.log.repair.awaits_replay(segment.base)
            {
                self.replay_marked().await?;
            }
            // This comes first, because the responses also report which tombstones and markers the other
            // replicas have removed.
            let can_patch = self.can_patch(&segment, replicas).await;
            let below = self.removed_below(replicas);
            let is_in_part =
                |it: &Hole| it.offsets.start.max(log_start) < it.offsets.end.min(below);
            if may_refetch && holes.iter().any(is_in_part) {
                if self.refetch_compacted_part(replicas).await? {
                    continue;
                }
                // Fall back to filling the holes. Retention may have deleted the start of the compacted part on the
                // other replicas, so waiting might never help. A deleted key may reappear this way, but that is better
                // than records that cannot be read.
                may_refetch = false;
                marks.set_must_refetch(false);
            }
            if can_patch {
                self.rewrite(&segment, Some(replicas), None).await?;
            }
        }
        Ok(())
    }

    /// The offset below which tombstones or markers may have been removed, on this replica or on any
    /// other that has responded.
    fn removed_below(&self, replicas: &dyn OtherReplicas) -> i64 {
        let others = (0..replicas.count()).filter_map(|replica| replicas.compaction(replica));
        let own = self.log.compaction.bounds();
        others.fold(own, |bounds, other| bounds.max(other.bounds)).removed_below.0
    }

    /// Fetches the part of the log below [`Self::removed_below`] again from a single replica. Returns false if no
    /// replica can supply that part, or retention is deleting it. Retention would probably interrupt the next attempt
    /// too. A lack of room stays an error, because it passes, and a repair by ranges can serve aborted records for good.
    async fn refetch_compacted_part(&self, replicas: &dyn OtherReplicas) -> Result<bool, LogError> {
        let first = self.log.segments.first_base();
        match self.refetch_whole(replicas, self.removed_below(replicas)).await {
            Err(LogError::Retry) if self.log.segments.first_base() != first => Ok(false),
            refetched => refetched,
        }
    }

    /// Fails if the object store may have records that are still missing.
    fn check_store_searched(&self, replicas: &dyn OtherReplicas) -> Result<(), LogError> {
        match replicas.store_failure().filter(|_| !self.segments_with_holes().is_empty()) {
            None => Ok(()),
            Some(why) => Err(LogError::Io {
                action: "repair",
                path: self.log.site.path(),
                kind: std::io::ErrorKind::Other,
                message: format!(
                    "the object store may have the damaged records, so none are discarded: {why}. Make the \
                     store readable, or if its copy is lost, set odradek.tier.store.check=false"
                )
                .into(),
            }),
        }
    }

    /// Schedules a segment for re-examination if a previously unreadable block can now be read. I/O
    /// errors may be transient, and no other replica may have the records.
    async fn retry_unreadable(&self) {
        for segment in self.segments_with_holes() {
            if let Some(position) = segment.health.unreadable.get()
                && let Ok(file) = segment.file(&self.log.site.cx).await
                && let Ok(Some(_)) = raw::read_block(&file, position).await
            {
                segment.health.suspect();
            }
        }
    }

    /// Discards the damaged records that `replicas` cannot supply, so that readers skip them.
    /// Returns their offsets, or `Retry` if a segment before them has to be examined first.
    pub(crate) async fn discard_damaged(
        &self,
        replicas: &dyn OtherReplicas,
    ) -> Result<Vec<Range<Offset>>, LogError> {
        let _rewrite = self.log.segments.rewrite_lock.lock().await;
        // Patch even a compacted log: a deleted key that reappears is better than a lost one.
        for segment in self.segments_with_holes() {
            self.patch(&segment, replicas).await?;
        }
        self.check_store_searched(replicas)?;
        self.log.repair.marks.set_must_refetch(false);
        let ranges = self.log.damaged_ranges();
        let damaged = self.segments_with_holes();
        self.replay_marked().await?;
        for segment in damaged {
            // The segment's markers depend on the state at its start.
            if self.log.repair.awaits_replay(segment.base) {
                return Err(LogError::Retry);
            }
            self.discard_holes(&segment).await?;
            match self.log.repair.marks.has_skipped() {
                true => self.replay_marked().await?,
                // The producer state is right, and a replay would forget the discarded sequence numbers.
                false => self.log.unmark(segment.base),
            }
        }
        self.save_marks().await?;
        Ok(ranges)
    }

    fn segments_with_holes(&self) -> Vec<Rc<Segment>> {
        let segments = self.log.segments.all().into_iter();
        segments.filter(|segment| segment.health.has_holes()).collect()
    }

    /// Rolls the log if `segment` is the active one: only closed segments can be replaced.
    async fn close_segment(&self, segment: &Rc<Segment>) -> Result<(), LogError> {
        let _appends = self.log.append_lock.lock().await;
        self.log.check_open()?;
        if Rc::ptr_eq(segment, &self.log.active()) && self.log.log_end() > segment.base {
            self.log.roll().await?;
        }
        Ok(())
    }
}

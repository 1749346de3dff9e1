//! `damaged.odradek` in a partition's directory: the repairs that have not finished, so that a restart
//! continues them without waiting for a scrub. It exists only while there are any.
//!
//! ```text
//! 4711      base offset of a segment that is damaged, or whose producer state has to be replayed
//! refetch   some segments of a compacted log were replaced, and the others have to follow
//! ```

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;

use cold::BTreeSet;

use super::super::Log;
use super::super::segment::Segment;
use super::super::truncate::remove_if_there;
use super::Repairer;
use crate::error::LogError;
use crate::rt::Rt;

/// The file's name.
pub(in crate::log) const FILE: &str = "damaged.odradek";

/// A log's unfinished repairs.
#[derive(Clone, Default)]
pub(super) struct Marks {
    segments: RefCell<BTreeSet<i64>>,
    must_refetch: Cell<bool>,
    /// The file's current content, or `None` if there is no file.
    saved: RefCell<Option<Vec<u8>>>,
}

impl Marks {
    /// Parses the file. Unknown lines are skipped, because a scrub finds the damage again.
    pub(super) fn decode(file: Option<&[u8]>) -> Self {
        let text = String::from_utf8_lossy(file.unwrap_or_default());
        Self {
            segments: RefCell::new(text.lines().filter_map(|line| line.parse().ok()).collect()),
            must_refetch: Cell::new(text.lines().any(|line| line == REFETCH)),
            saved: RefCell::new(file.map(<[u8]>::to_vec)),
        }
    }

    fn encode(&self) -> Option<Vec<u8>> {
        let mut lines: Vec<String> = self.segments.borrow().iter().map(i64::to_string).collect();
        lines.extend(self.must_refetch.get().then(|| REFETCH.to_owned()));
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

    pub(super) fn remove(&self, base: i64) {
        self.segments.borrow_mut().remove(&base);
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

impl Log {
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
        self.log.repair.marks.segments.borrow_mut().retain(is_there);
        self.log.repair.marks.save(&self.log.site.cx.rt, &self.log.site.path()).await
    }
}

const REFETCH: &str = "refetch";

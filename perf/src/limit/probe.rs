//! Repeats one of the disk's limits beside each run, because a virtual disk is often fast for a
//! burst and throttled after it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::Limit;
use super::ceiling::best;
use super::disk::{LARGE_SYNCS, TestFile};

/// An unlinked file for measuring the rate of large synced writes.
pub(crate) struct DiskProbe {
    file: TestFile,
    /// The rate when the limits were measured.
    pub(crate) first_mb_s: f64,
}

impl DiskProbe {
    /// Returns `None` if `limits` lack the disk, because then it cannot be measured here.
    pub(crate) fn create(folder: &Path, limits: &[Limit]) -> Result<Option<Self>> {
        let Some(first) = best(limits, &LARGE_SYNCS.to_string()) else { return Ok(None) };
        let path = folder.join(format!("perf-probe-{}", std::process::id()));
        let file = TestFile::create(&path).with_context(|| path.display().to_string())?;
        // Nothing is dropped after Ctrl-C.
        std::fs::remove_file(&path)?;
        Ok(Some(Self { file, first_mb_s: first.mb_s }))
    }

    /// The disk's rate now.
    pub(crate) fn mb_s(&self) -> Result<f64> {
        // Writing a broker's dirty pages at the same time would look like throttling.
        rustix::fs::sync();
        Ok(self.file.measure(&LARGE_SYNCS, SPAN).context("measuring the disk")?.mb_s)
    }
}

/// Short, because the probe itself uses up some of a disk's burst.
const SPAN: Duration = Duration::from_millis(500);

//! Waits until the disk has finished the previous broker's writes.
//!
//! A disk may still be busy with writes that Linux considers finished. After many small writes, a
//! virtual disk can stall all writes for 0.5 s out of every 2.5 s, for half a minute. That would
//! penalize the next broker to be measured.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Waits until the disk under `folder` no longer stalls small writes. Returns false if it still
/// does after [`WAIT_MAX`].
pub(crate) fn wait(folder: &Path) -> Result<bool> {
    let probe = Probe::create(folder)
        .with_context(|| format!("writing to {} to see how busy its disk is", folder.display()))?;
    let (started, mut watch) = (Instant::now(), Watch::default());
    loop {
        let began = started.elapsed();
        probe.write().context("failed to probe how busy the disk is")?;
        if let Some(rests) = watch.note(began, started.elapsed()) {
            return Ok(rests);
        }
        thread::sleep(PAUSE);
    }
}

/// The longest time that the disk below `folder` takes for a small synced write, until `is_over`.
pub(crate) fn longest_write(folder: &Path, is_over: impl Fn() -> bool) -> Result<Duration> {
    let (probe, mut longest) = (Probe::create(folder)?, Duration::ZERO);
    while !is_over() {
        let began = Instant::now();
        probe.write().context("failed to probe how busy the disk is")?;
        longest = longest.max(began.elapsed());
        thread::sleep(PAUSE);
    }
    Ok(longest)
}

/// An unlinked file for probe writes, so that nothing is left behind.
struct Probe(File);

impl Probe {
    fn create(folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder)?;
        let path = folder.join(format!("perf-rest-{}", std::process::id()));
        let file = File::create(&path)?;
        fs::remove_file(path)?;
        Ok(Self(file))
    }

    fn write(&self) -> Result<()> {
        self.0.write_all_at(&[0x5a; 4096], 0)?;
        Ok(self.0.sync_data()?)
    }
}

/// Decides from the durations of successive writes whether the disk is idle.
#[derive(Default)]
struct Watch {
    /// When the last stalled write ended.
    quiet_since: Duration,
}

impl Watch {
    /// Records one write. Returns whether the disk is idle, or `None` if that is still undecided.
    fn note(&mut self, began: Duration, ended: Duration) -> Option<bool> {
        if ended - began > HELD_UP {
            self.quiet_since = ended;
        }
        if ended - self.quiet_since >= QUIET_FOR {
            return Some(true);
        }
        (ended >= WAIT_MAX).then_some(false)
    }
}

/// A slower write counts as stalled. Even a rotating disk syncs faster.
const HELD_UP: Duration = Duration::from_millis(50);
/// How long no write may stall. It exceeds the observed interval between two stalls.
const QUIET_FOR: Duration = Duration::from_secs(4);
const WAIT_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict and its time in milliseconds, on a disk that stalls writes for the first 0.5 s
    /// of every 2.5 s until `busy_ms`.
    fn found(busy_ms: u64) -> (bool, u64) {
        let (mut watch, mut now) = (Watch::default(), 0);
        loop {
            let held_up = now < busy_ms && now % 2_500 < 500;
            let ended = now + if held_up { 120 } else { 1 };
            let [began, done] = [now, ended].map(Duration::from_millis);
            if let Some(rests) = watch.note(began, done) {
                return (rests, ended);
            }
            now = ended + 10;
        }
    }

    #[test]
    fn a_disk_rests_once_it_holds_up_nothing_for_a_while() {
        let (rests, after_ms) = found(0);
        assert!(rests && (4_000..4_100).contains(&after_ms), "{after_ms} ms");
        let (rests, after_ms) = found(25_000);
        assert!(rests && (26_000..29_500).contains(&after_ms), "{after_ms} ms");
        let (rests, after_ms) = found(u64::MAX);
        assert!(!rests && (60_000..60_200).contains(&after_ms), "{after_ms} ms");
    }

    #[test]
    fn nothing_is_left_of_the_probe() {
        let folder = tempfile::tempdir().expect("a folder");
        let probe = Probe::create(&folder.path().join("new")).expect("a file");
        probe.write().expect("it is written");
        let left = fs::read_dir(folder.path().join("new")).expect("a folder").count();
        assert_eq!(left, 0);
    }
}

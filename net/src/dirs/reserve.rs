//! Disk space that is set aside for the metadata log, in a file of zeros beside it.
//!
//! Starting a node, deleting a topic and shortening its retention all append to the metadata log. Without a
//! reserve, a full disk would prevent exactly what frees it.
//!
//! Partitions take whatever is free as soon as their producers retry. So space is released in small steps,
//! and only when a write of the metadata has just failed.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

use engine::rt::{OpenMode, Rt};

/// The reserve of the directory with the metadata log.
pub(crate) struct Reserve {
    rt: Rt,
    dir: PathBuf,
    /// The bytes that this process leaves for the next start; `None` until it first needs the reserve.
    floor: Cell<Option<u64>>,
}

impl Reserve {
    pub(crate) fn of(rt: &Rt, dir: &Path) -> Self {
        Self { rt: rt.clone(), dir: dir.to_owned(), floor: Cell::default() }
    }

    /// Creates the reserve or makes it whole again, if the disk has plenty of room.
    pub(crate) async fn refill(&self) {
        let refilled = async {
            if self.rt.space(&self.dir).await?.free_bytes < 2 * BYTES {
                return Ok(());
            }
            let file = self.rt.open(&self.dir.join(FILE), OpenMode::Create).await?;
            file.allocate(BYTES).await?;
            self.floor.set(None);
            file.close().await
        };
        if let Err(error) = refilled.await {
            tracing::debug!(target: "net::quorum", "failed to reserve space for the metadata, will retry: {error}");
        }
    }

    /// Makes room for the small files that a start rewrites, if the disk is full.
    pub(crate) async fn release_for_start(&self) {
        if self.rt.space(&self.dir).await.is_ok_and(|space| space.free_bytes < START_BYTES) {
            self.shrink(START_BYTES).await;
        }
    }

    /// Frees space after a write has found the disk full, and twice as much each time that the same write
    /// fails again. `releases` counts those times. Returns whether to retry.
    pub(crate) async fn release(&self, releases: &mut u32) -> bool {
        *releases += 1;
        *releases <= RELEASES_MAX && self.shrink(STEP_BYTES << (*releases - 1)).await
    }

    async fn shrink(&self, bytes: u64) -> bool {
        let shrunk = async {
            let file = self.rt.open(&self.dir.join(FILE), OpenMode::ReadWrite).await?;
            let len = file.len().await?;
            let floor = self.floor.get().unwrap_or_else(|| {
                tracing::warn!(
                    target: "net::quorum",
                    path = %self.dir.display(),
                    reserve_bytes = len,
                    "the disk is full, so the metadata log uses its reserve; delete topics or records, \
                     or shorten their retention"
                );
                len / 4
            });
            self.floor.set(Some(floor));
            let left = len.saturating_sub(bytes).max(floor).min(len);
            file.truncate(left).await?;
            // A file system hands out freed blocks only after it has committed the truncation.
            file.sync().await?;
            file.close().await?;
            io::Result::Ok(left < len)
        };
        // The caller reports the full disk.
        shrunk.await.unwrap_or(false)
    }
}

/// An Odradek file that Kafka ignores.
const FILE: &str = "odradek-reserve";
/// Lasts for hours in a cluster, whose idle metadata log grows by half a megabyte an hour.
const BYTES: u64 = 16 << 20;
const START_BYTES: u64 = 512 << 10;
const STEP_BYTES: u64 = 16 << 10;
/// The last step is as large as the largest batch of the metadata log.
const RELEASES_MAX: u32 = 10;

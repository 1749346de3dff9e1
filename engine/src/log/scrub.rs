//! Scrubbing: reads data that clients do not, to find damage while other replicas can still repair
//! it.

use std::io;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use lean::SortedSet;

use super::dir::LogDir;
use super::truncate::remove_if_there;
use super::{Log, Throttle};
use crate::cache::SegmentUid;
use crate::error::LogError;

impl Log {
    /// Examines the closed segments whose index of aborted transactions has no checksum. They come first, because a
    /// read cannot detect damage in such an index. Returns the examined segments, which the rest of the scrub skips.
    async fn scrub_unconfirmed(self: &Rc<Self>, throttle: &Throttle) -> SortedSet<SegmentUid> {
        let (cx, mut found) = (&self.site.cx, SortedSet::new());
        // Wait for a running roll, which may still be writing the index's checksum.
        drop(self.side_files_lock.lock().await);
        let mut closed = self.segments.starting_at(self.log_start());
        closed.pop();
        for segment in closed {
            if segment.has_confirmed_txns(cx, true).await.is_ok_and(|is| !is) {
                found.insert(segment.uid);
            }
        }
        cx.rt.yield_now().await;
        match self.repairer(throttle).scrub_only(&|it| found.contains(&it.uid)).await {
            Ok(()) => found,
            // The rest of the scrub tries again, and reports the error.
            Err(_) => SortedSet::new(),
        }
    }
}

impl LogDir {
    /// Whether this core should scrub at once. That is the case after a crash, after Kafka has run here (its indexes
    /// have no checksums), and if the last scrub was interrupted or left damage to repair.
    pub async fn is_scrub_due(&self) -> bool {
        let is_unproven = self.contents().clean.is_none() || !self.is_ours();
        is_unproven && !self.contents().partitions.is_empty()
            || self.rt().exists(&self.scrub_file()).await.unwrap_or(true)
    }

    /// Durably records that a scrub is due, so that a clean restart does not cancel it.
    ///
    /// # Errors
    /// Any file system error.
    pub async fn note_scrub_due(&self) -> io::Result<()> {
        self.rt().replace_file(&self.scrub_file(), &[]).await
    }

    /// Examines all of this core's logs once. Returns how many need repair, and wakes the repair
    /// task for them.
    pub fn scrub<'a>(&'a self, throttle: &'a Throttle) -> LocalBoxFuture<'a, usize> {
        Box::pin(async move {
            let (mut damaged, mut is_complete) = (0, true);
            let (logs, mut firsts) = (self.open_logs(), Vec::new());
            for log in &logs {
                firsts.push(log.scrub_unconfirmed(throttle).await);
            }
            for (log, first) in logs.into_iter().zip(firsts) {
                match log.repairer(throttle).scrub_only(&|it| !first.contains(&it.uid)).await {
                    Ok(()) => {}
                    // The node may be shutting down: then the next start scrubs again.
                    Err(LogError::Closed) => is_complete = false,
                    Err(error) => {
                        is_complete = false;
                        tracing::warn!(partition = &*log.site.name, %error, "failed to scrub a partition");
                    }
                }
                // Findings are only in memory until the repair task gets to them.
                is_complete &= !log.needs_repair();
                damaged += usize::from(log.needs_repair());
            }
            if is_complete && let Err(error) = remove_if_there(self.rt(), &self.scrub_file()).await
            {
                tracing::warn!(%error, "failed to remove the scrub marker file, the next start will scrub again");
            }
            damaged
        })
    }

    fn scrub_file(&self) -> std::path::PathBuf {
        self.path().join(format!("odradek-core-{}.scrub", self.rt().core().0))
    }
}

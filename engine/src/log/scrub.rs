//! Scrubbing: reads data that clients do not, to find damage while other replicas can still repair
//! it.

use std::io;

use futures_util::future::LocalBoxFuture;

use super::Throttle;
use super::dir::LogDir;
use super::truncate::remove_if_there;
use crate::error::LogError;

impl LogDir {
    /// Whether this core should scrub at once: the last process crashed, or the last scrub was interrupted or
    /// left damage to repair.
    pub async fn is_scrub_due(&self) -> bool {
        let has_crashed = self.contents().clean.is_none() && !self.contents().partitions.is_empty();
        has_crashed || self.rt().exists(&self.scrub_file()).await.unwrap_or(true)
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
            for log in self.open_logs() {
                match log.repairer(throttle).scrub().await {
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

//! Handles a metadata log that fails at runtime, and warns about a voter that cannot recover lost
//! data.

use std::rc::Rc;
use std::time::Duration;

use engine::error::LogError;
use replication::quorum::{Effect, Event};

use super::MetadataReplica;
use super::follow::FollowError;

impl MetadataReplica {
    /// Why the metadata cannot change on this node until it is restarted. The only voter keeps serving its
    /// partitions meanwhile, and fails its health check. Any other node stops.
    pub(super) fn log_failure(&self) -> Option<String> {
        match self.log.partition().failure() {
            Some(LogError::Failed { reason, .. }) => Some(reason.to_string()),
            _ => self.log.halted.get().cloned(),
        }
    }

    /// Whether this node has stopped following the other voters until its disk has room.
    pub fn waits_for_room(&self) -> bool {
        self.log.room.is_awaited() || (self.log.partition().is_stalled() && !self.is_alone())
    }

    /// Records that the only controller makes no more changes.
    pub(crate) fn halt(&self, reason: &str) {
        self.log.halted.get_or_init(|| reason.to_owned());
    }

    /// Fails the log, because its directory has failed.
    pub fn fail_log(&self, reason: &str) {
        self.log.partition().fail(reason);
    }

    /// Stops this node because a change of the quorum's state could not be written to disk, or the log
    /// accepts no more records. It resigns first, because its broker may need another controller for its
    /// controlled shutdown.
    pub(super) fn break_down(self: &Rc<Self>, reason: &str) {
        if self.is_broken.replace(true) {
            return;
        }
        // A shutdown closes the log while an election may be under way. That is no failure.
        let has_failed = !self.follower_state.ended.get();
        if has_failed {
            logging::error!(
                "this node leaves the quorum and stops, because its metadata log failed: {reason}"
            );
            self.follower_state.error.replace(Some(FollowError::Defect(reason.to_owned())));
        }
        // Resigning needs no disk write, so it works with a failed log.
        for effect in self.handle(Event::Shutdown) {
            if let Effect::Send { to, request } = effect {
                self.send(to, request);
            }
        }
        self.lead(None);
        if has_failed {
            self.fail();
        }
    }

    /// Resigns because this leader cannot read data that a follower needs. Another voter can serve
    /// it.
    pub(super) async fn resign_over(self: &Rc<Self>, what: &str) {
        if self.is_alone() {
            return logging::warn!("{what}");
        }
        logging::error!(
            "this controller resigns: {what}; restart the node, and it fetches damaged metadata again"
        );
        self.note(Event::Shutdown).await;
    }

    /// Polls for log failures that no append would notice, until the log is closed.
    pub(super) async fn watch_for_failure(self: Rc<Self>) {
        let rt = &self.core.rt;
        let mut warns_at = rt.now() + BLANK_WARNING;
        loop {
            rt.sleep(INTERVAL).await;
            if self.follower_state.ended.get() {
                return;
            }
            if let Some(failure) = self.log.partition().failure().filter(|_| !self.is_alone()) {
                return self.break_down(&failure.to_string());
            }
            // Another voter may not have to wait.
            if self.leader_epoch().is_some()
                && !self.is_alone()
                && rt.is_stalled(&self.log.files.dir)
            {
                logging::warn!("this controller resigns, because its disk has a shortage");
                self.resign().await;
            }
            if rt.now() >= warns_at && self.quorum.borrow().loss().is_some() {
                warns_at = rt.now() + BLANK_WARNING;
                logging::warn!(
                    "this controller's metadata was damaged, and it has no vote until the other \
                     voters have elected a leader and responded; start them. If a majority is \
                     damaged or lost for good, run `odradek quorum recover` on a controller \
                     whose metadata is intact"
                );
            }
        }
    }
}

/// The polling interval; short enough to leave most of a second for the next election.
const INTERVAL: Duration = Duration::from_millis(250);
const BLANK_WARNING: Duration = Duration::from_secs(30);

//! Times the commits of the active controller, which [resigns](replication::controller::slow_disk) if its
//! disk is much slower than those of the other voters.

use std::cell::Cell;
use std::future::pending;
use std::pin::pin;

use futures_util::future::select;

use super::{ActiveController, ProposeError};
use crate::quorum::{Proposal, monotonic};

impl ActiveController {
    /// Commits a round. Also returns whether this controller should resign because of its disk.
    pub(super) async fn commit_timed(&self, all: Proposal) -> (Result<(), ProposeError>, bool) {
        let replica = &self.replica;
        if replica.is_alone() || replica.is_committed(all) {
            return (replica.commit(all).await, false);
        }
        let (began, committed_at) = (monotonic(&self.core), Cell::new(None));
        // The other voters can commit the records without this node, while its own sync still runs.
        let by_others = async {
            if replica.await_commit(all).await.is_ok() {
                committed_at.set(Some(monotonic(&self.core)));
            }
            pending().await
        };
        let outcome = select(pin!(replica.commit(all)), pin!(by_others)).await.factor_first().0;
        let now = monotonic(&self.core);
        let (own, committed) = (now - began, committed_at.get().unwrap_or(now) - began);
        let resigns =
            outcome.is_ok() && self.core.slow_rounds.borrow_mut().note(now, own, committed);
        if resigns {
            logging::warn!(
                own_ms = own.as_millis(),
                others_ms = committed.as_millis(),
                "this controller resigns, because its disk keeps syncing the metadata much more slowly \
                 than those of the other voters; check the disk"
            );
        }
        (outcome, resigns)
    }
}

//! Restores the leader epochs of the remote records from the catalog.
//!
//! Recovery relearns lost epochs from the segment files, but those below the local start have none. Without
//! their epochs, the remote segments would not count as this log's.

use crate::error::{ReadError, RemoteError};
use crate::ids::LeaderEpoch;
use crate::log::EpochEnd;
use crate::partition::Partition;
use crate::tier::catalog::Catalog;

impl Partition {
    /// Like [`Partition::epoch_end`], for a response to a follower or a consumer.
    ///
    /// # Errors
    /// `CatalogLoading`, if this replica may have lost the leader epoch and has not read the catalog yet.
    /// The leader would otherwise return the local log start offset as the epoch's end offset, and a
    /// diverged follower would truncate too little.
    pub fn confirmed_epoch_end(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, ReadError> {
        let first = self.log.epochs(|epochs| epochs.entries().first().copied());
        let may_be_lost = first.is_some_and(|(first, start)| {
            (0..first).contains(&epoch.0)
                && start.min(self.log.local_start()) > self.log.log_start()
        }) && !self.remote.state.borrow().has_checked_epochs;
        match may_be_lost {
            true => Err(RemoteError::CatalogLoading.into()),
            false => Ok(self.epoch_end(epoch)),
        }
    }

    /// Does that once, when the catalog is current, and only if the result gives an epoch to more records.
    pub(super) fn relearn_remote_epochs(&self) {
        if !self.catalog_is_current()
            || std::mem::replace(&mut self.remote.state.borrow_mut().has_checked_epochs, true)
        {
            return;
        }
        let remote = self.log.log_start()..self.log.local_start();
        let better = self.catalog(|catalog, history, end| {
            // A late first epoch hides no segment, but uploads would carry it, and a restore would begin there.
            let first = |epochs: &[(i32, i64)]| {
                epochs.first().map_or(i64::MAX, |(_, start)| remote.start.max(*start))
            };
            let is_covered = catalog.covered_until(remote.start, history, end) >= remote.end;
            if remote.is_empty() || is_covered && first(history) == remote.start {
                return None;
            }
            let relearned = relearn(catalog, history, remote.start, remote.end);
            let count =
                |epochs: &[(i32, i64)]| catalog.in_history_from(remote.start, epochs, end).count();
            let is_better =
                (count(&relearned), -first(&relearned)) > (count(history), -first(history));
            is_better.then_some(relearned)
        });
        if let Some(epochs) = better {
            tracing::warn!(
                partition = &*self.name(),
                "the leader epochs below offset {} were lost, and are restored from the list of \
                 remote segments",
                remote.end
            );
            self.log.replace_epochs(epochs);
        }
    }
}

/// `history` from `local_start` on, continued downwards by the finished segments. Where those disagree, after
/// an unclean election, the later leader's count.
fn relearn(
    catalog: &Catalog,
    history: &[(i32, i64)],
    log_start: i64,
    local_start: i64,
) -> Vec<(i32, i64)> {
    let first_local = history.partition_point(|it| it.1 <= local_start).saturating_sub(1);
    let local = history[first_local..].iter().map(|(epoch, at)| (*epoch, local_start.max(*at)));
    let (mut newest_first, mut from): (Vec<_>, _) = (local.rev().collect(), local_start);
    while from > log_start {
        let limit = newest_first.last().map_or(i32::MAX, |it| it.0);
        let candidates = catalog.holding(from - 1).filter_map(|segment| {
            let below = segment.epochs.partition_point(|it| it.1 < from);
            let epoch = segment.epochs[..below].last()?.0;
            (epoch <= limit).then_some((epoch, below, segment))
        });
        let Some((_, below, segment)) = candidates.max_by_key(|it| it.0) else { break };
        newest_first.extend(segment.epochs[..below].iter().rev());
        from = segment.start;
    }
    newest_first.reverse();
    newest_first.dedup_by_key(|it| it.0);
    newest_first
}

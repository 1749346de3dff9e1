//! Checks the responses for a compacted log, and empties the log if it has to be copied again, as
//! [`Continuation::decide`] or the leader demands.

use std::rc::Rc;
use std::time::Duration;

use engine::error::{FollowError, LogError};
use engine::ids::Offset;
use engine::partition::{CompactionBounds, LeaderLog, Partition};
use futures_util::future::LocalBoxFuture;
use replication::cores::PartitionKey;
use replication::fact::Fact;
use replication::fetcher::{Continuation, LocalLogState, Membership, RecopyDecision, find_gap};

use super::FetcherTask;
use crate::broker::BrokerCore;

/// A partition as one fetcher follows it.
#[derive(Clone, Copy)]
pub(super) struct Follower<'a> {
    pub(super) core: &'a BrokerCore,
    pub(super) fetcher: &'a FetcherTask,
    pub(super) key: PartitionKey,
}

/// What may be done with a response.
pub(super) enum Checked {
    Append,
    /// The log was emptied, or has changed meanwhile.
    Ignore,
    /// The log has to be copied again, but this broker is in the ISR.
    Wait,
}

impl<'a> Follower<'a> {
    /// Checks `records`, which continue the log at its end. The leader has `reported` its bounds, if it can.
    #[cold]
    pub(super) fn check(
        self,
        partition: &'a Rc<Partition>,
        leader: LeaderLog,
        reported: Option<CompactionBounds>,
        records: &'a [u8],
    ) -> LocalBoxFuture<'a, Result<Checked, FollowError>> {
        Box::pin(async move {
            let (from, log) = (partition.offsets().log_end, own_log(partition));
            let lacks_keys = lacks_keys_of(partition, reported);
            if lacks_keys || reported.is_some_and(CompactionBounds::is_unfinished_copy) {
                partition.keep_outdated().await?;
            }
            let (has_gap, end) = find_gap(from, records);
            let has_unexplained_gap = has_gap && reported.is_none();
            let age = if has_unexplained_gap { self.age(partition).await } else { None };
            if (partition.leader_epoch(), partition.offsets().log_end) != (leader.epoch, from) {
                return Ok(Checked::Ignore);
            }
            let retention = u64::try_from(partition.config().delete_retention_ms).unwrap_or(0);
            let advanced = partition.copy_advanced(leader.epoch);
            let continuation = Continuation {
                membership: self.membership(),
                log,
                copy_idle: advanced.map(|at| self.core.rt.now().since(at)),
                lags: from < leader.high_watermark,
                has_unexplained_gap,
                age,
                retention: Duration::from_millis(retention),
            };
            match continuation.decide() {
                RecopyDecision::No => {}
                RecopyDecision::IsComplete => partition.limit_compaction().await?,
                RecopyDecision::Later => return Ok(Checked::Wait),
                RecopyDecision::Now(reason) => {
                    return self
                        .copy_again(partition, leader, reported, reason)
                        .await
                        .map(|()| Checked::Ignore);
                }
            }
            if has_gap || lacks_keys {
                let unknown = CompactionBounds::anything_below(leader.high_watermark.max(from));
                match partition.inherit_compaction(reported.unwrap_or(unknown)).await {
                    Err(LogError::Retry) => return Ok(Checked::Ignore),
                    inherited => inherited?,
                }
            }
            // Without a gap, an old log has not been checked yet.
            if advanced.is_none() && (has_gap || log == LocalLogState::Empty) && end > from {
                partition.note_copy(Some(leader.epoch));
            }
            Ok(Checked::Append)
        })
    }

    /// Empties the log, and reports why.
    #[cold]
    pub(super) fn copy_again(
        self,
        partition: &'a Rc<Partition>,
        leader: LeaderLog,
        reported: Option<CompactionBounds>,
        reason: &'static str,
    ) -> LocalBoxFuture<'a, Result<(), FollowError>> {
        Box::pin(async move {
            let (start, end) = (partition.offsets().log_start, partition.offsets().log_end);
            let is_last_copy = lacks_keys_of(partition, reported) && start < end;
            if is_last_copy {
                partition.keep_outdated().await?;
                partition.truncate_damaged(leader.epoch, start).await?;
                logging::error!(
                    partition = &*partition.name(),
                    "an unfinished copy of the compacted log has won an unclean election, so the leader may lack \
                     keys. This replica's records are kept in its directory as *.truncated*.aside.odradek: read \
                     them with `odradek log dump`, and produce again what you need"
                );
            }
            let old_segments = match partition.copy_again(leader.epoch, leader.log_start).await? {
                _ if is_last_copy => "are kept until you remove them",
                true => "are kept as *.outdated-*.aside.odradek until then",
                false => "are deleted, because the disk has no room for both",
            };
            self.core.rt.report(|| Fact::CopiesAgain);
            logging::warn!(
                partition = &*partition.name(),
                leader = self.fetcher.leader.0,
                "copying the compacted log again, because it ends at offset {end} and {reason}; the replica joins \
                 the ISR when it has caught up, and its old segments {old_segments}"
            );
            Ok(())
        })
    }

    fn membership(self) -> Membership {
        if self.fetcher.is_in_sync {
            Membership::Isr
        } else if self.core.followed.eligible.borrow().contains(&self.key) {
            Membership::Elr
        } else {
            Membership::Neither
        }
    }

    /// How far the timestamp of the log's last batch is from the present.
    async fn age(self, partition: &Partition) -> Option<Duration> {
        let last = Offset(partition.offsets().log_end.0 - 1);
        let header = partition.header_from(last).await.ok()??;
        Some(Duration::from_millis(self.core.stamp_ms().abs_diff(header.max_timestamp)))
    }
}

/// Notes how far a copy has come after an append at offset `from`. Only appended records count: a copy that seemed
/// to be over before a failed append would begin anew.
#[cold]
pub(super) fn note_append(partition: &Partition, leader: LeaderLog, from: Offset) {
    if partition.copy_advanced(leader.epoch).is_none() {
        return;
    }
    let end = partition.offsets().log_end;
    if end >= leader.high_watermark.max(partition.compacted().compacted_below) {
        partition.note_copy(None);
    } else if end > from {
        partition.note_copy(Some(leader.epoch));
    }
}

/// Whether the leader may lack keys that this replica has, or has set aside.
fn lacks_keys_of(partition: &Partition, reported: Option<CompactionBounds>) -> bool {
    reported.is_some_and(|it| it.lacks_keys_since > partition.compacted().lacks_keys_since)
}

fn own_log(partition: &Partition) -> LocalLogState {
    let offsets = partition.offsets();
    match offsets.log_start == offsets.log_end {
        // All the log's records are in the store. Another copy would begin behind the same remote segments.
        false if partition.local_start() == offsets.log_end => LocalLogState::Empty,
        true if partition.has_open_transactions() => LocalLogState::EmptyInTransaction,
        true => LocalLogState::Empty,
        false if partition.lacks_successors() => LocalLogState::LacksSuccessors,
        false => LocalLogState::Complete,
    }
}

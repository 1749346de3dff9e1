//! Notices that a log has lost records which a group had received, as after an unclean election. New records
//! then get their offsets, and would count as finished.
//!
//! The stored state has the epoch of the last leader that loaded it. That leader delivered only committed
//! records, so the state cannot reach beyond the end of that epoch in an intact log.

use coordinator::share_state::{InitializeState, StateRange, StoredShareState};
use engine::ids::LeaderEpoch;
use engine::partition::Partition;
use net_core::calls::Failure;
use net_core::error_codes::ToErrorCode;
use wire::error_code::ErrorCode;

use super::owner::Owner;
use super::settings::has_brokers_of_kafka;
use super::store::only;
use crate::coordinator::share_state;

impl Owner {
    /// Replaces a stored state that reaches into lost records. Returns its ranges below them, which the caller
    /// must store again.
    ///
    /// This precedes the read in this leader's epoch, which overwrites the stored one.
    pub(super) async fn rewind_if_truncated(&self) -> Result<Option<Vec<StateRange>>, Failure> {
        if self.leader_epoch.0 == 0 {
            return Ok(None);
        }
        let (coordinator, of) = (&self.core.coordinator, self.topic_partition());
        let summary = only(share_state::summaries(coordinator, &self.group, vec![of]).await)?;
        let epoch = summary.leader_epoch.max(0);
        if summary.start_offset < 0 || epoch >= self.leader_epoch.0 {
            return Ok(None);
        }
        let stored = only(share_state::read(coordinator, &self.group, vec![(of, epoch)]).await)?;
        let reached =
            stored.ranges.last().map_or(stored.start_offset, |it| it.last.saturating_add(1));
        let is_of_leader = epoch > 0 || summary.is_moved || !stored.ranges.is_empty();
        // Kafka's leaders keep storing their first epoch while they lead in later ones.
        let epoch =
            (is_of_leader && !has_brokers_of_kafka(&self.core)).then_some(LeaderEpoch(epoch));
        let (topic, lost_from) = {
            let log = self.log().map_err(Failure::bare)?;
            (log.topic().to_owned(), self.lost_from(&log, epoch, reached).map_err(Failure::bare)?)
        };
        // In a mirrored topic, the end offsets of the leader epochs do not show which records were set aside. The
        // metadata has that offset.
        let cut = self.core.with_image(|it| it.mirror_cut(self.key.topic, self.key.partition));
        let cut = cut.zip(epoch).and_then(|(cut, epoch)| cut.end_of(epoch));
        let cut = cut.map(|it| it.0).filter(|it| *it < reached);
        let Some(offset) = lost_from.into_iter().chain(cut).min() else { return Ok(None) };
        let (initial, kept) = below(&stored, offset);
        only(share_state::initialize(coordinator, &self.group, vec![(of, initial)]).await)?;
        logging::warn!(
            group = &*self.group,
            topic,
            partition = of.partition,
            "a share group had reached offset {reached}, but the partition has lost its records from \
             offset {offset} on; the group gets the records that have these offsets now"
        );
        Ok(Some(kept))
    }

    /// The offset from which the log lacks the records that it had below `reached` in `epoch`. If that epoch is
    /// not known, only a log that is still too short shows a loss.
    fn lost_from(
        &self,
        log: &Partition,
        epoch: Option<LeaderEpoch>,
        reached: i64,
    ) -> Result<Option<i64>, ErrorCode> {
        let log_end = log.offsets().log_end.0;
        if epoch.is_none() && reached <= log_end {
            return Ok(None);
        }
        let epoch = epoch.unwrap_or(LeaderEpoch(self.leader_epoch.0 - 1));
        let end = log.confirmed_epoch_end(epoch).map_err(|error| error.code())?;
        Ok(Some(end.map_or(log_end, |it| it.end.0)).filter(|end| *end < reached))
    }
}

/// The state without the offsets from `end` on. A write cannot lower the start offset, so it needs a new
/// state epoch.
fn below(stored: &StoredShareState, end: i64) -> (InitializeState, Vec<StateRange>) {
    let state_epoch = stored.state_epoch.saturating_add(1);
    let ranges = stored.ranges.iter().filter(|it| it.first < end);
    let ranges = ranges.map(|it| StateRange { last: it.last.min(end - 1), ..*it });
    (InitializeState { state_epoch, start_offset: stored.start_offset.min(end) }, ranges.collect())
}

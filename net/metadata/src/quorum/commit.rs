//! Appends and commits this node's proposals. A proposal succeeds only if it is committed in the
//! epoch in which it was appended.
//!
//! A later leader may put other records at the same offsets, so an offset alone proves nothing.
//! Callers can therefore wait only for a [`Proposal`], which the controller cannot construct
//! itself.

use std::rc::Rc;

use engine::ids::{LeaderEpoch, Offset};
use net_core::calls::metadata::ProposeError;
use replication::controller::{DecidedBatch, Decision};
use replication::fact::Fact;
use replication::image::BatchInfo;
use replication::quorum::Event;
use replication::record::BatchCoordinates;
use wire::plant::PlantedBug;

use super::MetadataReplica;
use super::proof::has_break;
use super::room::WithoutRoom;
use super::uncommitted::{Batch, Proposal};

impl MetadataReplica {
    /// Appends the records of a decision by the controller of `epoch`, in memory only: see
    /// [`Self::commit`]. A decision without records still depends on all earlier ones. If one of
    /// several batches fails, those before it stay.
    pub async fn append(
        &self,
        epoch: LeaderEpoch,
        decision: Decision<()>,
    ) -> Result<Proposal, ProposeError> {
        self.store_inherited_end().await;
        let (base, timestamp_ms) = (self.appended(epoch)?.end, self.core.checked_ms());
        let decided = decision.batches(BatchCoordinates { base, epoch, timestamp_ms })?;
        if has_break(&decision.records) {
            let end = Offset(base.0 + i64::try_from(decision.records.len()).unwrap_or(0));
            self.store_break(end, WithoutRoom::Fails).await.map_err(ProposeError::Log)?;
            self.check_leads(epoch)?;
        }
        let mut records = decision.records.into_iter();
        for DecidedBatch { place, records: count, bytes } in decided {
            let len = bytes.len();
            // Without room, the controller resigns in favour of a voter that may have some.
            let appended = self.log.append(bytes, WithoutRoom::Fails).await;
            // Leadership may have ended during the append. Whether the batch is committed then depends on the
            // next leader.
            self.check_leads(epoch)?;
            let end = appended.map_err(ProposeError::Log)?.last.plus(1);
            let info = BatchInfo { base: place.base, epoch: epoch.0, timestamp_ms };
            let records = Some(records.by_ref().take(count).collect());
            self.uncommitted.push(Batch { info, end, bytes: len, records });
        }
        // Wake the followers' fetches, so that they write the batch while this node does.
        if !self.is_alone() {
            self.progress.note();
        }
        self.appended(epoch)
    }

    /// A proposal that covers everything appended so far, if this node leads in `epoch`.
    pub fn appended(&self, epoch: LeaderEpoch) -> Result<Proposal, ProposeError> {
        self.check_leads(epoch)?;
        Ok(Proposal { epoch, end: self.log.end() })
    }

    /// Waits until the proposal is committed and in the image, or its epoch is over.
    pub async fn commit(self: &Rc<Self>, proposal: Proposal) -> Result<(), ProposeError> {
        let Proposal { epoch, end } = proposal;
        if !self.is_committed(proposal) && self.leads_in(epoch) {
            let synced = self.sync(epoch, end).await;
            if let Err(reason) = synced
                && self.leads_in(epoch)
            {
                return Err(ProposeError::Log(reason));
            }
        }
        self.await_commit(proposal).await
    }

    /// As [`Self::commit`], for records that are already synced. It writes nothing, so it is cancel-safe.
    pub(crate) async fn await_commit(&self, proposal: Proposal) -> Result<(), ProposeError> {
        loop {
            let turn = self.progress.turn();
            if self.is_committed(proposal) {
                return Ok(());
            }
            self.check_leads(proposal.epoch)?;
            self.progress.since(turn).await;
        }
    }

    /// Whether the proposal may be reported as committed. Once true, this stays true after this node resigns.
    pub(crate) fn is_committed(&self, proposal: Proposal) -> bool {
        let Proposal { epoch, end } = proposal;
        let is_committed =
            self.committed_as_leader.get().is_some_and(|it| it.0 == epoch && it.1 >= end)
                || self.core.rt.planted(PlantedBug::UncommittedChanges) && !self.leads_in(epoch);
        if is_committed {
            self.core.rt.report(|| Fact::Acknowledged { epoch, end });
        }
        is_committed
    }

    /// Whether this node leads the quorum in this epoch, and has committed in it.
    pub(crate) fn leads_in(&self, epoch: LeaderEpoch) -> bool {
        self.leads.get() == Some(epoch)
    }

    fn check_leads(&self, epoch: LeaderEpoch) -> Result<(), ProposeError> {
        self.leads_in(epoch).then_some(()).ok_or(ProposeError::NotController)
    }

    async fn sync(self: &Rc<Self>, epoch: LeaderEpoch, end: Offset) -> Result<(), String> {
        self.log.durable(epoch).await?;
        let synced = || self.leads_in(epoch).then(|| self.synced_end(end, epoch));
        self.log.record_synced(self.committed_end(), synced).await;
        self.handle_event(Event::Durable { epoch, end }).await.map(drop)
    }
}

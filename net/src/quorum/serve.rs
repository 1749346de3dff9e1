//! The metadata log as other nodes read it: brokers, and controllers that do not lead.

use std::rc::Rc;
use std::sync::Arc;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::{ReadBound, ReadSpec};
use engine::rt::OpenMode;
use engine::rt::sim::Plant;
use replication::quorum::{Answer, Event, Fault, Request, RequestId, SnapshotId};
use wire::error_code::ErrorCode;

use super::Replica;
use crate::calls::quorum::{
    AskVoter, AwaitMetadataLog, KnownLeader, Leader, MetadataFound, MetadataLogRead, NameLeader,
    ReadMetadataLog, ReadSnapshot, SnapshotRead, VoterAnswer, WhoLeads,
};
use crate::core::{Core, Serve};

impl Serve for WhoLeads {
    async fn serve(core: Rc<Core>, _: Self) -> Leader {
        let leader = core.replica.get()?.quorum.borrow().leader()?;
        // A node that has just been elected decides nothing until its controller is in office.
        let decides = || core.controller.get().is_some_and(|office| office.decides());
        (leader != core.node.id || decides()).then_some(leader)
    }
}

impl Serve for ReadMetadataLog {
    async fn serve(core: Rc<Core>, asked: Self) -> Option<MetadataLogRead> {
        let replica = core.replica.get()?;
        Some(replica.read_for(&asked).await)
    }
}

impl Serve for AwaitMetadataLog {
    async fn serve(core: Rc<Core>, Self(turn): Self) {
        if let Some(replica) = core.replica.get() {
            replica.moved.since(turn).await;
        }
    }
}

impl Serve for AskVoter {
    async fn serve(core: Rc<Core>, Self { request, listener }: Self) -> VoterAnswer {
        let replica = core.replica.get()?;
        if let Request::Vote(asked) = &request {
            replica.warn_of_stranger(asked.candidate.id);
        }
        // Its answer comes back from the same call, whatever its number.
        let received = Event::Received { id: RequestId(0), request: request.clone() };
        let answer = replica.note(received).await?;
        if answer.vote.is_some_and(|vote| vote.granted) {
            replica.report_vote(&request);
        }
        let code = answer.fault.map_or(ErrorCode::NONE, code_of);
        Some((answer, code, replica.known_leader(&listener)))
    }
}

impl Serve for NameLeader {
    async fn serve(core: Rc<Core>, Self { listener }: Self) -> Option<KnownLeader> {
        Some(core.replica.get()?.known_leader(&listener))
    }
}

impl Serve for ReadSnapshot {
    async fn serve(core: Rc<Core>, asked: Self) -> Option<SnapshotRead> {
        let replica = core.replica.get()?;
        let found = replica.read_snapshot(&asked).await;
        Some(SnapshotRead { leader: replica.known_leader(&asked.listener), found })
    }
}

impl Replica {
    /// Who leads, and its address for who comes by `listener`.
    pub(crate) fn known_leader(&self, listener: &str) -> KnownLeader {
        let quorum = self.quorum.borrow();
        let known = quorum.known();
        drop(quorum);
        let endpoint = known.leader.and_then(|leader| self.listener_of(leader, listener));
        KnownLeader { known, endpoint }
    }

    /// Where a controller's listener of this name is.
    fn listener_of(&self, id: BrokerId, listener: &str) -> Option<(Arc<str>, u16)> {
        if let Some(voter) = self.quorum.borrow().voters().voters.get(&id) {
            let named = voter.endpoints.iter().find(|endpoint| *endpoint.name == *listener);
            if let Some(endpoint) = named {
                return Some((Arc::clone(&endpoint.host), endpoint.port));
            }
        }
        let address = self.address_of(id)?;
        Some((address.host.as_str().into(), address.port))
    }

    async fn read_for(self: &Rc<Self>, asked: &ReadMetadataLog) -> MetadataLogRead {
        let turn = self.moved.turn();
        let found = self.find(asked).await;
        MetadataLogRead {
            turn,
            leader: self.known_leader(&asked.listener),
            high_watermark: self.quorum.borrow().high_watermark(),
            log_start: self.log.partition().offsets().log_start,
            found,
        }
    }

    async fn find(self: &Rc<Self>, asked: &ReadMetadataLog) -> Result<MetadataFound, ErrorCode> {
        if self.is_broken.get() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        self.quorum.borrow().check_fetch(asked.epoch).map_err(code_of)?;
        if asked.from < Offset::ZERO || asked.last_epoch > asked.epoch {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if let Some(snapshot) = self.snapshot_for(asked.from, asked.last_epoch).await? {
            return Ok(MetadataFound::Snapshot(snapshot));
        }
        let log = self.log.partition();
        if asked.from > Offset::ZERO {
            // What cannot be placed is of an epoch whose start is about to be in this log.
            let parted = log.leaves(asked.from, Some(asked.last_epoch));
            if let Some(end) = parted.map_err(|_| ErrorCode::BROKER_NOT_AVAILABLE)? {
                return Ok(MetadataFound::Diverging(end));
            }
        }
        // What a lone voter has not committed yet is of no use to anybody else.
        let is_alone = self.quorum.borrow().voters().voters.len() <= 1;
        let spec = ReadSpec {
            from: asked.from,
            max_bytes: asked.max_bytes,
            at_least_one: true,
            up_to: if is_alone { ReadBound::HighWatermark } else { ReadBound::LogEnd },
        };
        let read = log.read(spec).await.map_err(|error| {
            tracing::warn!(from = asked.from.0, "the metadata log cannot be read: {error}");
            ErrorCode::BROKER_NOT_AVAILABLE
        })?;
        if let Some(replica) = asked.replica {
            let end = match self.core.rt.planted(Plant::MinorityMetadata) {
                true => log.offsets().log_end,
                false => asked.from,
            };
            self.note(Event::Fetched { replica, end }).await;
        }
        Ok(MetadataFound::Records(read.slices.into_iter().collect()))
    }

    /// The snapshot from which a replica has to begin: where the log does not have what it wants.
    async fn snapshot_for(
        &self,
        from: Offset,
        last_epoch: LeaderEpoch,
    ) -> Result<Option<SnapshotId>, ErrorCode> {
        let start = self.log.partition().offsets().log_start;
        if from > start {
            return Ok(None);
        }
        let stored = self.log.files.snapshots().await.map_err(|error| {
            tracing::warn!("the snapshots of the metadata cannot be listed: {error}");
            ErrorCode::BROKER_NOT_AVAILABLE
        })?;
        let has_it = from == start
            && stored.iter().any(|id| id.end == start && id.epoch == last_epoch.0 && from.0 > 0);
        let newest = stored.last().filter(|id| **id != SnapshotId::EMPTY_LOG && !has_it);
        Ok(newest.copied())
    }

    async fn read_snapshot(&self, asked: &ReadSnapshot) -> Result<(u64, Vec<u8>), ErrorCode> {
        self.quorum.borrow().check_fetch(asked.epoch).map_err(code_of)?;
        let path = self.log.files.dir.join(asked.id.to_string());
        let missing = |_| ErrorCode::SNAPSHOT_NOT_FOUND;
        let file = self.log.files.rt.open(&path, OpenMode::Read).await.map_err(missing)?;
        let size = file.len().await.map_err(missing)?;
        if asked.id == SnapshotId::EMPTY_LOG {
            return Err(ErrorCode::SNAPSHOT_NOT_FOUND);
        }
        if asked.position >= size {
            return Err(ErrorCode::POSITION_OUT_OF_RANGE);
        }
        // Files are read in whole blocks.
        let skipped = asked.position % BLOCK;
        let wanted = usize::try_from(size - asked.position).unwrap_or(usize::MAX);
        let wanted = wanted.min(asked.max_bytes.max(1));
        let ahead = usize::try_from(skipped).expect("less than a block");
        let len = (ahead + wanted).next_multiple_of(BLOCK as usize);
        let read = file.read_at(asked.position - skipped, len).await.map_err(|error| {
            tracing::warn!("{}: {error}", path.display());
            ErrorCode::BROKER_NOT_AVAILABLE
        })?;
        // A file that cannot be closed was read all the same.
        drop(file.close().await);
        let bytes = read.get(ahead..).unwrap_or_default();
        Ok((size, bytes[..bytes.len().min(wanted)].to_vec()))
    }

    pub(super) async fn note(self: &Rc<Self>, event: Event) -> Option<Answer> {
        let told = self.tell(event).await;
        told.inspect_err(|reason| tracing::error!("the metadata quorum: {reason}")).ok()?
    }
}

/// Why a replica is not served, by Kafka's codes.
pub(crate) fn code_of(fault: Fault) -> ErrorCode {
    match fault {
        Fault::OldEpoch => ErrorCode::FENCED_LEADER_EPOCH,
        Fault::UnknownEpoch => ErrorCode::UNKNOWN_LEADER_EPOCH,
        Fault::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        Fault::OtherReplica => ErrorCode::INVALID_VOTER_KEY,
        _ => ErrorCode::INVALID_REQUEST,
    }
}

const BLOCK: u64 = 4096;

//! Serves the metadata log to other nodes: brokers and standby controllers.

use std::rc::Rc;
use std::sync::Arc;

use engine::batch::header::BatchHeader;
use engine::error::ReadError;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::{EpochEnd, ReadBound, ReadSpec};
use engine::rt::OpenMode;
use net_core::calls::quorum::{
    AwaitMetadataLog, DescribeLeader, KnownLeader, MetadataFound, MetadataLogRead, ReadMetadataLog,
    ReadSnapshot, SnapshotRead, VoterRequest, VoterResponse,
};
use net_core::core::Serve;
use net_core::peer::Endpoint;
use replication::fact::{Fact, MetadataFetch};
use replication::quorum::{Event, Fault, LeaderAndEpoch, Request, RequestId, Response, SnapshotId};
use wire::error_code::ErrorCode;
use wire::plant::PlantedBug;

use super::leader_address::LeaderAddress;
use super::{MetadataReplica, QuorumCore};
use crate::boot_error::BootError;

impl Serve<QuorumCore> for ReadMetadataLog {
    fn serve(
        core: Rc<QuorumCore>,
        request: Self,
    ) -> impl Future<Output = Option<MetadataLogRead>> + 'static {
        lean::boxed(async move {
            let replica = core.replica.get()?;
            Some(replica.read_for(&request).await)
        })
    }
}

impl Serve<QuorumCore> for AwaitMetadataLog {
    fn serve(core: Rc<QuorumCore>, Self(turn): Self) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            if let Some(replica) = core.replica.get() {
                replica.progress.since(turn).await;
            }
        })
    }
}

impl Serve<QuorumCore> for VoterRequest {
    fn serve(
        core: Rc<QuorumCore>,
        Self { request, listener, leader_endpoints }: Self,
    ) -> impl Future<Output = VoterResponse> + 'static {
        lean::boxed(async move {
            let replica = core.replica.get()?;
            if replica.yields(&request).await {
                return None;
            }
            let mut candidate = None;
            match &request {
                Request::Vote(vote_request) => {
                    replica.warn_of_unknown_candidate(vote_request.candidate.id);
                    candidate = Some(vote_request.candidate.id);
                }
                &Request::BeginEpoch { leader, epoch, .. } => {
                    if let Some(endpoint) = replica.listener_among(&leader_endpoints) {
                        let address = LeaderAddress { epoch, endpoint, is_first_hand: true };
                        replica.note_leader_address(leader, address);
                    }
                }
                _ => {}
            }
            // The request id is irrelevant, because the same call returns the response.
            let received = Event::Received { id: RequestId(0), request: request.clone() };
            let response = replica.note(received).await?;
            if response.vote.is_some_and(|vote| vote.granted) {
                replica.report_vote(&request);
            }
            let code = response.fault.map_or(ErrorCode::NONE, code_of);
            let leader = replica.known_leader(&listener, candidate);
            Some((Response { known: leader.known, ..response }, code, leader))
        })
    }
}

impl Serve<QuorumCore> for DescribeLeader {
    fn serve(
        core: Rc<QuorumCore>,
        Self { listener }: Self,
    ) -> impl Future<Output = Option<KnownLeader>> + 'static {
        lean::boxed(async move { Some(core.replica.get()?.known_leader(&listener, None)) })
    }
}

impl Serve<QuorumCore> for ReadSnapshot {
    fn serve(
        core: Rc<QuorumCore>,
        request: Self,
    ) -> impl Future<Output = Option<SnapshotRead>> + 'static {
        lean::boxed(async move {
            let replica = core.replica.get()?;
            let found = replica.read_snapshot(&request).await;
            if let Some(key) = request.replica.filter(|_| found.is_ok()) {
                replica.note(Event::FetchedSnapshot { replica: key, epoch: request.epoch }).await;
            }
            let found = replica.check_fetch(request.epoch).and(found);
            let leader = replica.known_leader(&request.listener, request.replica.map(|key| key.id));
            Some(SnapshotRead { leader, found })
        })
    }
}

impl MetadataReplica {
    /// The leader of the quorum, if this node knows one.
    pub fn leader(&self) -> Option<BrokerId> {
        self.quorum.borrow().leader()
    }

    /// The leader, and its address on `listener`. The leader is omitted if its address is unknown, or if it
    /// is the `follower` itself, which may have led before it lost its disk. An Apache Kafka node would shut
    /// down on receiving either.
    fn known_leader(&self, listener: &str, follower: Option<BrokerId>) -> KnownLeader {
        let known = self.quorum.borrow().known();
        let leader = known.leader.filter(|id| Some(*id) != follower || *id == self.core.node.id);
        let endpoint = leader.and_then(|leader| self.listener_of(leader, listener));
        let leader = leader.filter(|_| endpoint.is_some());
        KnownLeader { known: LeaderAndEpoch { leader, ..known }, endpoint }
    }

    /// The address of a controller's listener with this name.
    fn listener_of(&self, id: BrokerId, listener: &str) -> Option<(Arc<str>, u16)> {
        let quorum = self.quorum.borrow();
        // A leader that removes itself is not among the voters any more.
        let own = (id == self.core.node.id).then(|| quorum.own_voter());
        let endpoints =
            own.as_ref().or(quorum.voters().voters.get(&id)).map(|it| &it.endpoints[..]);
        let endpoints = endpoints.unwrap_or_default();
        let usual = self.core.node.config.controller_listener_name();
        let named = endpoints.iter().find(|it| *it.name == *listener);
        let named = named.map(|it| Endpoint { host: it.host.to_string(), port: it.port });
        // The address that the leader reported itself may be newer than the voter set.
        let newer = self.address_as_leader(id).filter(|_| listener.eq_ignore_ascii_case(usual));
        let address = newer.or(named).or_else(|| self.address_of(id));
        let address = address.or_else(|| self.listener_among(endpoints))?;
        Some((address.host.as_str().into(), address.port))
    }

    /// Checks that this node leads in `epoch`, and so may serve fetches.
    fn check_fetch(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        if self.is_broken.get() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        self.quorum.borrow().check_fetch(epoch).map_err(code_of)
    }

    async fn read_for(self: &Rc<Self>, request: &ReadMetadataLog) -> MetadataLogRead {
        self.note_request();
        let turn = self.progress.turn();
        let found = self.find(request).await;
        // Check again, because leadership may have ended during the read. An Apache Kafka node shuts down on
        // a successful response that names no leader.
        let found = self.check_fetch(request.epoch).and(found);
        let replica = request.replica.map(|key| key.id);
        let leader = self.known_leader(&request.listener, replica);
        let high_watermark = match self.core.rt.planted(PlantedBug::InheritedWatermark) {
            true => self.quorum.borrow().high_watermark(),
            false => self.quorum.borrow().leader_high_watermark(),
        };
        self.core.rt.report(|| {
            Fact::ServedMetadata(MetadataFetch {
                replica,
                position: (request.last_epoch, request.from),
                is_success: found.is_ok(),
                known: leader.known,
                has_address: leader.endpoint.is_some(),
                high_watermark,
                snapshot: match found {
                    Ok(MetadataFound::Snapshot(id)) => Some(id),
                    _ => None,
                },
            })
        });
        let log_start = self.log.partition().offsets().log_start;
        MetadataLogRead { turn, leader, high_watermark, log_start, found }
    }

    async fn find(self: &Rc<Self>, request: &ReadMetadataLog) -> Result<MetadataFound, ErrorCode> {
        self.check_fetch(request.epoch)?;
        if request.from < Offset::ZERO || request.last_epoch > request.epoch {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if let Some(snapshot) = self.snapshot_for(request.from, request.last_epoch).await? {
            return Ok(offer(snapshot, request.last_epoch));
        }
        let log = self.log.partition();
        if request.from > Offset::ZERO {
            // The lookup fails for an epoch whose first record is about to be appended, so the replica should
            // retry.
            let parted = log.diverging_epoch(request.from, Some(request.last_epoch));
            if let Some(end) = parted.map_err(|_| ErrorCode::BROKER_NOT_AVAILABLE)? {
                return Ok(MetadataFound::Diverging(end));
            }
        }
        // A lone voter serves only committed records; no other node needs the rest.
        let is_alone = self.quorum.borrow().voters().voters.len() <= 1;
        let spec = ReadSpec {
            from: request.from,
            max_bytes: request.max_bytes,
            at_least_one: true,
            up_to: if is_alone { ReadBound::HighWatermark } else { ReadBound::LogEnd },
        };
        let read = match log.read(spec).await {
            Ok(read) => read,
            Err(ReadError::Log(error)) => {
                let what =
                    format!("the metadata log cannot be read at offset {} ({error})", request.from);
                self.resign_over(&what).await;
                return Err(ErrorCode::BROKER_NOT_AVAILABLE);
            }
            // The log's start or this node's role has changed meanwhile.
            Err(_) => return Err(ErrorCode::BROKER_NOT_AVAILABLE),
        };
        // A gap means a missing segment that the newest snapshot covers, so offer that snapshot.
        let first = read.slices.first().and_then(|slice| BatchHeader::decode(slice).ok());
        if first.is_some_and(|first| first.base_offset > request.from) {
            let newest = self.stored_snapshots().await?.pop().filter(|id| id.end > request.from);
            return newest
                .map(|id| offer(id, request.last_epoch))
                .ok_or(ErrorCode::BROKER_NOT_AVAILABLE);
        }
        if let Some(replica) = request.replica {
            let end = match self.core.rt.planted(PlantedBug::MinorityMetadata) {
                true => log.offsets().log_end,
                false => request.from,
            };
            self.note(Event::Fetched { replica, epoch: request.epoch, end }).await;
        }
        Ok(MetadataFound::Records(read.slices.into_iter().collect()))
    }

    /// The snapshot that a replica must start from, if the log does not have its fetch offset.
    async fn snapshot_for(
        &self,
        from: Offset,
        last_epoch: LeaderEpoch,
    ) -> Result<Option<SnapshotId>, ErrorCode> {
        let start = self.log.partition().offsets().log_start.max(self.log.intact_from);
        if from > start {
            return Ok(None);
        }
        let stored = self.stored_snapshots().await?;
        let has_it = from == start
            && stored.iter().any(|id| id.end == start && id.epoch == last_epoch.0 && from.0 > 0);
        let newest = stored.last().filter(|id| **id != SnapshotId::EMPTY_LOG && !has_it);
        Ok(newest.copied())
    }

    async fn stored_snapshots(&self) -> Result<Vec<SnapshotId>, ErrorCode> {
        self.log.files.snapshots().await.map_err(|error| {
            logging::warn!("the snapshots of the metadata cannot be listed: {error}");
            ErrorCode::BROKER_NOT_AVAILABLE
        })
    }

    async fn read_snapshot(
        self: &Rc<Self>,
        request: &ReadSnapshot,
    ) -> Result<(u64, Vec<u8>), ErrorCode> {
        self.check_fetch(request.epoch)?;
        // Verify the snapshot before sending its first part. An Apache Kafka node would store a damaged one,
        // and then fail at every start.
        if request.position == 0
            && let Err(BootError::DamagedMetadata(what)) =
                self.log.files.check_snapshot(request.id).await
        {
            self.resign_over(&what).await;
            return Err(ErrorCode::SNAPSHOT_NOT_FOUND);
        }
        let path = self.log.files.dir.join(request.id.to_string());
        let missing = |_| ErrorCode::SNAPSHOT_NOT_FOUND;
        let file = self.log.files.rt.open(&path, OpenMode::Read).await.map_err(missing)?;
        let size = file.len().await.map_err(missing)?;
        if request.id == SnapshotId::EMPTY_LOG {
            return Err(ErrorCode::SNAPSHOT_NOT_FOUND);
        }
        if request.position >= size {
            return Err(ErrorCode::POSITION_OUT_OF_RANGE);
        }
        // Files are read in whole blocks.
        let skipped = request.position % BLOCK;
        let wanted = usize::try_from(size - request.position).unwrap_or(usize::MAX);
        let wanted = wanted.min(request.max_bytes.max(1));
        let ahead = usize::try_from(skipped).expect("less than a block");
        let len = (ahead + wanted).next_multiple_of(BLOCK as usize);
        let read = file.read_at(request.position - skipped, len).await.map_err(|error| {
            logging::warn!("failed to read the metadata snapshot {}: {error}", path.display());
            ErrorCode::BROKER_NOT_AVAILABLE
        })?;
        // The read succeeded even if closing fails.
        drop(file.close().await);
        let bytes = read.get(ahead..).unwrap_or_default();
        Ok((size, bytes[..bytes.len().min(wanted)].to_vec()))
    }

    pub(super) async fn note(self: &Rc<Self>, event: Event) -> Option<Response> {
        let handled = self.handle_event(event).await;
        handled
            .inspect_err(|reason| {
                logging::error!("failed to handle an event of the metadata quorum: {reason}")
            })
            .ok()?
    }
}

/// The response for a replica that needs this snapshot, and whose last record is from `last_epoch`. Its
/// records from a later epoch than the snapshot's were never committed, and must be truncated first: an
/// Apache Kafka node shuts down on a snapshot that is not ahead of its log.
fn offer(snapshot: SnapshotId, last_epoch: LeaderEpoch) -> MetadataFound {
    let epoch = LeaderEpoch(snapshot.epoch);
    match last_epoch > epoch {
        true => MetadataFound::Diverging(EpochEnd { epoch, end: snapshot.end }),
        false => MetadataFound::Snapshot(snapshot),
    }
}

/// Maps a rejection by the quorum's state machine to Kafka's error code.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_with_a_later_epoch_than_the_snapshot_truncates_first() {
        let snapshot = SnapshotId { end: Offset(15), epoch: 2 };
        assert!(matches!(offer(snapshot, LeaderEpoch(2)), MetadataFound::Snapshot(_)));
        let cut = EpochEnd { epoch: LeaderEpoch(2), end: Offset(15) };
        assert!(
            matches!(offer(snapshot, LeaderEpoch(3)), MetadataFound::Diverging(at) if at == cut)
        );
    }
}

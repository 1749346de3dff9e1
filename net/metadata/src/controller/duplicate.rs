//! Keeps a node from starting while another process runs as that node.
//!
//! A copy of a node's disk has its node id and its directory ids, so the controller cannot tell it from a
//! restart. It would take over the vote and the replicas, with older data. The only proof that it is a copy
//! is a response from the original. Without one, the disk counts as moved.
//!
//! The other process may also belong to another history of the cluster, which has given the id out again. This node
//! may then have the only copy of the real one. So it waits, and [reports the conflict](conflict) meanwhile.

use std::time::Duration;

use config::Config;
use config::listener::parse_server;
use engine::batch::header::{BatchHeader, BatchView, Batches};
use engine::ids::{BrokerId, Offset};
use engine::rt::Rt;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_core::peer::{Endpoint, Peer, Peers};
use replication::quorum::{ElectionState, ProbeResponse};
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::{
    DescribeFactsRequest, DescribeFactsResponse, HistoryConflict, QuorumFacts, section,
};
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::primitives::Uuid;

use crate::boot_error::BootError;
use crate::dirs::{FoundDirs, METADATA_TOPIC};
use crate::quorum::replay::{ReplayedMetadata, Scan};
use crate::quorum::{MetaFiles, SyncedEndFile, conflict};

/// A node that is starting. The listener to which `peers` connect must still be closed on this node, or it
/// would find itself.
pub struct StartingNode<'a> {
    pub config: &'a Config,
    pub cluster_id: &'a str,
    /// The id of the directory with its metadata log.
    pub directory: Uuid,
    pub peers: &'a Peers,
}

/// Another process that runs with this node's id.
struct Namesake {
    error: BootError,
    /// The quorum as that process sees it.
    quorum: QuorumFacts,
}

impl StartingNode<'_> {
    /// The check for a controller, before it votes. Waits for as long as a node of another history has its id.
    pub async fn check_controllers(&self, rt: &Rt, found: &FoundDirs) -> Result<(), BootError> {
        let Err(mut namesake) = self.search().await else { return Ok(()) };
        // A copy of a running node's disk has nothing that the original lacks.
        if namesake.quorum.directory == self.directory {
            return Err(namesake.error);
        }
        let files = MetaFiles::below(rt, found.metadata_root());
        let Some(own) = last_committed_batch(&files).await else { return Err(namesake.error) };
        let replayed =
            ReplayedMetadata::from_files(&files, Offset::ZERO, Scan::SinceSnapshot).await;
        let voters = replayed.map(|it| it.quorum.voters()).unwrap_or_default();
        let id = BrokerId(self.config.node_id);
        let side = conflict::own_side(id, (own.next_offset(), Some(&own)), &voters);
        let Some(conflict) = self.meet(&namesake.quorum, &own, &side).await else {
            return Err(namesake.error);
        };
        logging::error!(
            "{}. Another node runs with this node's id there, so this one waits until that has stopped; {}",
            conflict.describe(),
            conflict.remedy()
        );
        loop {
            rt.sleep(REPORT_INTERVAL).await;
            namesake = match self.search().await {
                Ok(()) => return Ok(()),
                Err(namesake) => namesake,
            };
            self.meet(&namesake.quorum, &own, &side).await;
        }
    }

    /// Fails if this node runs at `address` already.
    pub async fn check_address(&self, address: &Endpoint) -> Result<(), BootError> {
        self.search_at(address).await.map_err(|it| it.error)
    }

    /// Checks the other controllers, and the address that they have for this node. One with current metadata is
    /// enough, so a controller that hangs does not delay the start.
    async fn search(&self) -> Result<(), Box<Namesake>> {
        let servers = self.config.bootstrap_servers().iter();
        let mut checks: FuturesUnordered<_> = servers.map(|it| self.search_through(it)).collect();
        while let Some(is_current) = checks.next().await {
            if is_current? {
                break;
            }
        }
        Ok(())
    }

    async fn search_at(&self, address: &Endpoint) -> Result<(), Box<Namesake>> {
        let facts = self.facts(address, section::NODE | section::QUORUM).await;
        facts.map_or(Ok(()), |facts| self.compare(address, &facts))
    }

    /// Returns whether `server` has current metadata.
    async fn search_through(&self, server: &Endpoint) -> Result<bool, Box<Namesake>> {
        let sections = section::NODE | section::QUORUM | section::CLUSTER;
        let Some(facts) = self.facts(server, sections).await else { return Ok(false) };
        self.compare(server, &facts)?;
        let mut controllers = facts.cluster.nodes.iter().filter(|it| it.is_controller);
        let Some(own) = controllers.find(|it| it.id == self.config.node_id) else {
            return Ok(false);
        };
        if let Ok((host, port)) = parse_server(&own.address) {
            self.search_at(&Endpoint { host, port }).await?;
        }
        Ok((0..CURRENT_MS).contains(&facts.quorum.leader_silent_ms))
    }

    /// Reports a conflict to the leader of `quorum` if that leader lacks `own`, a batch that this node has committed.
    /// `side` describes this node's history.
    async fn meet(
        &self,
        quorum: &QuorumFacts,
        own: &BatchHeader,
        side: &HistoryConflict,
    ) -> Option<HistoryConflict> {
        let leader = quorum.voters.iter().find(|it| it.id == quorum.leader)?;
        let (host, port) = parse_server(&leader.address).ok()?;
        let peer = Peer::node(self.cluster_id, BrokerId(leader.id), Endpoint { host, port });
        // After a recovery, the operator has chosen a history already.
        let is_chosen =
            ElectionState::recoveries(quorum.epoch) > ElectionState::recoveries(own.leader_epoch.0);
        (!is_chosen && self.lacks(&peer, quorum.epoch, own).await?).then_some(())?;
        Some(conflict::report(self.peers, (BrokerId(leader.id), &peer), side).await)
    }

    /// Whether the leader of `epoch` proves to lack a batch. `None` if it does not respond as the leader.
    async fn lacks(&self, leader: &Peer, epoch: i32, own: &BatchHeader) -> Option<bool> {
        let parts = [FetchPartition {
            current_leader_epoch: epoch,
            fetch_offset: own.base_offset.0,
            // A leader rejects a later epoch than its own.
            last_fetched_epoch: own.leader_epoch.0.min(epoch),
            partition_max_bytes: 1,
            ..FetchPartition::default()
        }];
        let topic =
            FetchTopic { topic: METADATA_TOPIC, topic_id: Uuid::ONE, partitions: (&parts).into() };
        let (cluster_id, topics) = (Some(self.cluster_id), vec![topic].into());
        let request = FetchRequest { cluster_id, max_bytes: 1, topics, ..Default::default() };
        let frame = self.peers.call(leader, &request, TIMEOUT).await.ok()?;
        let response = frame.read::<FetchResponse<'_>>().ok()?;
        let part = response.responses.first()?.partitions.first()?;
        (ErrorCode(part.error_code) == ErrorCode::NONE).then_some(())?;
        let records = part.records.and_then(|records| records.inline()).unwrap_or_default();
        let probed = match BatchView::decode(records) {
            _ if part.snapshot_id.end_offset >= 0 => ProbeResponse::Snapshot,
            _ if part.diverging_epoch.epoch >= 0 => {
                ProbeResponse::Diverging(Offset(part.diverging_epoch.end_offset))
            }
            Ok(batch) => ProbeResponse::Batch(*batch.header()),
            Err(_) => return Some(records.is_empty() && part.high_watermark >= 0),
        };
        Some(probed.contradicts(own))
    }

    /// `None` unless a node of this cluster responds.
    async fn facts(&self, address: &Endpoint, sections: i32) -> Option<DescribeFactsResponse> {
        // No image lists this topic, so the response stays small.
        let topics = vec![METADATA_TOPIC.to_owned()];
        let request = DescribeFactsRequest { sections, topics, ..Default::default() };
        let peer = Peer::any_of(self.cluster_id, address.clone());
        let channel = self.peers.open(&peer, TIMEOUT).await.ok()?;
        let facts: DescribeFactsResponse =
            channel.call(&request, TIMEOUT).await.ok()?.read().ok()?;
        (ErrorCode(facts.error_code) == ErrorCode::NONE && facts.node.cluster_id == self.cluster_id)
            .then_some(facts)
    }

    fn compare(
        &self,
        address: &Endpoint,
        other: &DescribeFactsResponse,
    ) -> Result<(), Box<Namesake>> {
        let (config, id) = (self.config, self.config.node_id);
        if other.node_id != id {
            return Ok(());
        }
        let remedy = format!(
            "to run node {id} here instead, stop it there first. To add this machine to the cluster, \
             move the contents of its log directories away, and start it with an id of its own"
        );
        let error = if !self.directory.is_zero() && other.quorum.directory == self.directory {
            BootError::Mismatch(format!(
                "node {id} already runs at {address} with the same directory id, so one of the two \
                 disks is a copy; {remedy}"
            ))
        } else if config.is_joinable() && config.roles().broker && !other.node.is_stopping {
            BootError::Join(format!(
                "node {id} already runs at {address}, on other disks; {remedy}"
            ))
        } else {
            // With Kafka's settings, a broker waits for the other's session to end, as in Kafka.
            return Ok(());
        };
        Err(Box::new(Namesake { error, quorum: other.quorum.clone() }))
    }
}

/// The last batch in the files of the metadata log that this node knows to be committed.
async fn last_committed_batch(files: &MetaFiles) -> Option<BatchHeader> {
    let committed = SyncedEndFile::read(files).await.ok()?.committed();
    let segments = files.segments().await.ok()?;
    let (_, path) = segments.iter().rfind(|(base, _)| *base < committed.0)?;
    let bytes = files.rt.read_file(path, SEGMENT_BYTES_MAX).await.ok()?;
    let batches = Batches::new(&bytes).map_while(Result::ok);
    let intact = batches.take_while(|it| it.next_offset() <= committed && it.checksum_holds());
    intact.last().map(|it| *it.header())
}

const SEGMENT_BYTES_MAX: usize = 2 << 30;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a machine that does not respond delays the start, for the connection and for the response.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A follower's Fetch gets a response within half of this time.
const CURRENT_MS: i64 = 1000;

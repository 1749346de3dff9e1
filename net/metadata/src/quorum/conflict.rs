//! Makes both sides know where two histories of one cluster meet.
//!
//! Only the node that rejects a leader can see the difference. It reports that to the leader for as long as it
//! runs. Both log the conflict, and show it in `odradek status`. Offsets and epochs do not prove which history the
//! operator wants, so usually neither stops the other.
//!
//! There is one exception. A node that is the only voter of its quorum [stops](super::history) when a majority of the
//! voters of another history contacts it. If it has added voters before that happens, its cluster instead fences all
//! its brokers, for as long as that majority reports the conflict. The leader's own log must prove that its history
//! began in this way: its first record after the other history's last one must be the election of a single voter. The
//! real cluster had several voters at that time, so leftover nodes of the stale cluster can never stop it.

use std::cell::RefCell;
use std::time::Duration;

use engine::batch::header::{BatchHeader, BatchView};
use engine::ids::{BrokerId, Offset};
use engine::partition::{OffsetQuery, ReadBound, ReadSpec};
use lean::SortedMap;
use net_core::peer::{Endpoint, Peer, Peers};
use replication::quorum::ElectionState;
use replication::record::{self, Content, ControlRecord};
use wire::msg::describe_facts::{
    DescribeFactsRequest, DescribeFactsResponse, HistoryConflict, section,
};

use super::{MetadataReplica, monotonic};

/// The conflicts that this node is part of, by the id of the rejecting node, with the time of the last report.
/// A leader keeps `node_voters` only for the reports that count towards [`MetadataReplica::is_stale`].
#[derive(Default)]
pub(super) struct Conflicts(RefCell<SortedMap<i32, (HistoryConflict, Duration)>>);

/// Describes this node's side of a conflict. Its metadata is committed up to `end`, and `last` is its
/// last committed batch.
pub(crate) fn own_side(
    node: BrokerId,
    (end, last): (Offset, Option<&BatchHeader>),
    voters: &[BrokerId],
) -> HistoryConflict {
    let votes = last.is_some() && voters.contains(&node);
    HistoryConflict {
        node: node.0,
        node_end: end.0,
        node_voters: i32::try_from(voters.len()).ok().filter(|_| votes).unwrap_or(0),
        node_epoch: last.map_or(0, |it| it.leader_epoch.0),
        node_ms: last.map_or(0, |it| it.max_timestamp),
        ..HistoryConflict::default()
    }
}

/// Reports to the leader that this node has other metadata. The returned conflict lacks the leader's offset if the
/// leader runs Apache Kafka, or does not respond.
pub(crate) async fn report(
    peers: &Peers,
    (leader, peer): (BrokerId, &Peer),
    own: &HistoryConflict,
) -> HistoryConflict {
    let own = HistoryConflict { leader: leader.0, leader_end: -1, ..own.clone() };
    let (sections, conflicts) = (section::QUORUM, vec![own.clone()]);
    let request = DescribeFactsRequest { sections, conflicts, ..Default::default() };
    let response = peers.call(peer, &request, TIMEOUT).await;
    let facts = response.and_then(|frame| frame.read::<DescribeFactsResponse>());
    let known = facts.map(|it| it.quorum.conflicts).unwrap_or_default();
    known.into_iter().find(|it| it.node == own.node).unwrap_or(own)
}

impl MetadataReplica {
    /// Reports to a leader that this node rejects it.
    pub(super) async fn report_conflict(&self, leader: BrokerId, endpoint: &Endpoint) {
        let last = self.batch_to_compare(Offset::ZERO).await.ok().flatten();
        let voters: Vec<_> = match self.is_voter() {
            true => self.quorum.borrow().voters().ids().collect(),
            false => Vec::new(),
        };
        let own = own_side(self.core.node.id, (self.committed_end(), last.as_ref()), &voters);
        let peer = self.core.peers.node_at(leader, endpoint.clone());
        self.note_conflict(report(&self.core.peers.controllers, (leader, &peer), &own).await);
    }

    /// Handles the report of a node that rejects this node as its leader.
    pub(super) async fn receive_conflict(&self, mut reported: HistoryConflict) {
        // After a recovery, the operator has chosen this history.
        let is_chosen = ElectionState::recoveries(self.epoch().0)
            > ElectionState::recoveries(reported.node_epoch);
        // A history with one voter does not count, because the report of a single node must not stop a cluster.
        let may_count = !is_chosen && reported.node_voters > 1;
        if !may_count || self.began_alone_after(reported.node_ms).await != Some(true) {
            reported.node_voters = 0;
        }
        let (leader, leader_end) = (self.core.node.id.0, self.committed_end().0);
        let was_stale = self.is_stale();
        self.note_conflict(HistoryConflict {
            leader,
            leader_end,
            is_leader_stale: false,
            ..reported
        });
        if !was_stale && self.is_stale() {
            logging::error!(
                "fencing all brokers, because this cluster's metadata began on an outdated or empty disk, \
                 and most voters of the history that it lacks have reported that; keep the disks of all \
                 nodes, and choose a history by \"Two histories\" in the manual"
            );
        }
    }

    /// Whether the first record of this log after `time_ms` is the election of a leader in a quorum of one voter.
    /// `None` if there is no record after that time, or it cannot be read.
    async fn began_alone_after(&self, time_ms: i64) -> Option<bool> {
        let (log, up_to) = (self.log.partition(), ReadBound::LogEnd);
        let query = OffsetQuery::AtTime(time_ms.saturating_add(1));
        let from = log.list_offset(query, up_to).await.ok()??.offset;
        let read =
            log.read(ReadSpec { from, max_bytes: 1, at_least_one: true, up_to }).await.ok()?;
        let bytes: Vec<u8> = read.slices.iter().flat_map(|it| it.to_vec()).collect();
        let opened = record::open(&BatchView::decode(&bytes).ok()?).ok()?;
        let Content::Control(records) = opened.content else { return Some(false) };
        Some(
            matches!(records.first(), Some((_, ControlRecord::LeaderChange(it))) if it.voters.len() == 1),
        )
    }

    /// Whether this leader's history is proven to be the stale one, so that no broker may serve it.
    pub(crate) fn is_stale(&self) -> bool {
        let (now, known) = (monotonic(&self.core), self.follower_state.conflicts.0.borrow());
        let own = self.core.node.id.0;
        let reports = known.values().filter(|(it, at)| it.leader == own && now < *at + REPORT_GAP);
        let voters = reports.map(|(it, _)| it.node_voters).filter(|it| *it > 0);
        let (count, most) = voters.fold((0, 0), |(count, most), it| (count + 1, it.max(most)));
        count > most / 2
    }

    fn note_conflict(&self, conflict: HistoryConflict) {
        let (now, mut known) =
            (monotonic(&self.core), self.follower_state.conflicts.0.borrow_mut());
        known.retain(|_, (_, at)| now < *at + REPORT_GAP);
        if !known.contains_key(&conflict.node) {
            if known.len() >= CONFLICTS_MAX {
                return;
            }
            // The leader knows of the conflict only by another node's word.
            match conflict.node == self.core.node.id.0 {
                true => logging::error!("{}; {}", conflict.describe(), conflict.remedy()),
                false => logging::warn!("{}; {}", conflict.describe(), conflict.remedy()),
            }
        }
        known.insert(conflict.node, (conflict, now));
    }

    /// The conflicts that were reported a moment ago.
    pub(super) fn conflicts(&self) -> Vec<HistoryConflict> {
        let (now, known) = (monotonic(&self.core), self.follower_state.conflicts.0.borrow());
        let is_stale = self.is_stale();
        let recent = known.values().filter(|(_, at)| now < *at + REPORT_GAP);
        let describe = |it: &HistoryConflict| HistoryConflict {
            is_leader_stale: is_stale || it.is_leader_stale,
            ..it.clone()
        };
        recent.map(|(it, _)| describe(it)).collect()
    }
}

const TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than the time between two reports, even if the node tries other controllers in between.
const REPORT_GAP: Duration = Duration::from_secs(8);
const CONFLICTS_MAX: usize = 64;

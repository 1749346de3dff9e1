//! What voters of the metadata quorum ask of each other, apart from its form on the wire.

use std::time::Duration;

use replication::quorum::{Answer, Request, VoterChange, VoterEndpoint};
use wire::error_code::ErrorCode;

use super::Cx;
use crate::calls::quorum::{ChangeVoters, DescribeLeader, KnownLeader, VoterRequest};
use crate::controller::link::CONTROLLER;
use crate::error_codes::Failure;

/// The partition that a request is about, if it is the metadata log of this cluster.
pub(super) fn check<P>(
    cx: &Cx,
    cluster_id: Option<&str>,
    partition: Option<P>,
) -> Result<P, ErrorCode> {
    if cluster_id.is_some_and(|id| id != cx.core.node.cluster_id) {
        return Err(ErrorCode::INCONSISTENT_CLUSTER_ID);
    }
    partition.ok_or(ErrorCode::INVALID_REQUEST)
}

/// What this voter says.
pub(super) struct VoterStatus {
    pub(super) answer: Answer,
    /// Why it did not take the request.
    pub(super) code: ErrorCode,
    leader: KnownLeader,
}

impl VoterStatus {
    pub(super) fn leader_id(&self) -> i32 {
        self.answer.known.leader.map_or(-1, |leader| leader.0)
    }

    pub(super) fn epoch(&self) -> i32 {
        self.answer.known.epoch.0
    }

    /// The leader's id, host and port, where the sender understands them.
    pub(super) fn endpoint(&self, is_told: bool) -> Option<(i32, &str, u16)> {
        let (host, port) = self.leader.endpoint.as_ref().filter(|_| is_told)?;
        Some((self.leader.known.leader?.0, host, *port))
    }
}

/// Has the voters changed, if this node leads.
pub(super) async fn change_voters(
    cx: &Cx,
    cluster_id: Option<&str>,
    change: VoterChange,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    if cluster_id.is_some_and(|id| id != cx.core.node.cluster_id) {
        return Err(Failure::bare(ErrorCode::INCONSISTENT_CLUSTER_ID));
    }
    let changed = cx.call(CONTROLLER, ChangeVoters { change, timeout }).await;
    changed.unwrap_or_else(|_| Err(Failure::bare(ErrorCode::BROKER_NOT_AVAILABLE)))
}

/// The leader and epoch that this node knows; none while it starts or stops.
pub(super) async fn known_leader(cx: &Cx) -> Option<KnownLeader> {
    let listener = cx.listener().name.as_str().into();
    cx.call(CONTROLLER, DescribeLeader { listener }).await.ok()?
}

/// Asks this node's replica of the metadata log.
pub(super) async fn ask(cx: &Cx, request: Request) -> Result<VoterStatus, ErrorCode> {
    ask_as_leader(cx, request, Vec::new()).await
}

/// The same for a leader that says where it listens.
pub(super) async fn ask_as_leader(
    cx: &Cx,
    request: Request,
    leader_endpoints: Vec<VoterEndpoint>,
) -> Result<VoterStatus, ErrorCode> {
    let listener = cx.listener().name.as_str().into();
    match cx.call(CONTROLLER, VoterRequest { request, leader_endpoints, listener }).await {
        Ok(Some((answer, code, leader))) => Ok(VoterStatus { answer, code, leader }),
        // The node starts or stops.
        Ok(None) | Err(_) => Err(ErrorCode::BROKER_NOT_AVAILABLE),
    }
}

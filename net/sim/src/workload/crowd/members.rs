//! Members of groups that do nothing but send heartbeats, with the classic protocol or that of KIP-848.

use std::time::Duration;

use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::msg::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use wire::msg::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use wire::msg::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use wire::msg::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::line::Line;
use super::{Target, Visitor};
use crate::history::pressure::Needs;

impl Visitor {
    pub(super) async fn be_member(&mut self) {
        let group = self.new_group();
        let mut line = self.line_to_coordinator("a join of a group", false);
        let has_expired = match self.client.rng.one_in(2) {
            true => self.be_classic(&mut line, &group).await,
            false => self.be_modern(&mut line, &group).await,
        };
        let scene = &self.client.scene;
        let expiry = has_expired.then(|| (scene.now(), group));
        scene.history.borrow_mut().pressure.expiries.extend(expiry);
    }

    /// Returns whether the coordinator has removed the member.
    async fn be_classic(&mut self, line: &mut Line, group_id: &str) -> bool {
        let Some((member_id, generation_id)) = join(line, group_id).await else { return false };
        // The coordinator writes nothing for such a heartbeat.
        (line.errand.what, line.errand.needs) = ("a classic member's heartbeat", Needs::Nothing);
        line.errand.is_light = true;
        let member_id = &member_id;
        let request = HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() };
        let mut code = ErrorCode::NONE;
        while code != ErrorCode::UNKNOWN_MEMBER_ID && self.rests().await && !line.gives_up() {
            line.queue(4, &request);
            line.exchange(&mut |_, cur, version| {
                code = ErrorCode(HeartbeatResponse::decode(cur, version)?.error_code);
                Ok(code)
            })
            .await;
        }
        code == ErrorCode::UNKNOWN_MEMBER_ID
    }

    /// Returns whether the coordinator has removed the member.
    async fn be_modern(&mut self, line: &mut Line, group_id: &str) -> bool {
        let (mut member_epoch, mut code) = (0, ErrorCode::NONE);
        while code != ErrorCode::UNKNOWN_MEMBER_ID && !line.gives_up() {
            let joins = member_epoch == 0;
            let request = ConsumerGroupHeartbeatRequest {
                group_id,
                member_id: "member",
                member_epoch,
                rebalance_timeout_ms: if joins { 300_000 } else { -1 },
                subscribed_topic_names: joins.then(|| vec![Target::Narrow.name()].into()),
                topic_partitions: joins.then(|| Vec::new().into()),
                ..ConsumerGroupHeartbeatRequest::default()
            };
            line.queue(1, &request);
            let mut read = |_, cur: &mut Cursor<'_>, version| {
                let response = ConsumerGroupHeartbeatResponse::decode(cur, version)?;
                code = ErrorCode(response.error_code);
                match code {
                    ErrorCode::NONE => member_epoch = response.member_epoch,
                    // A heartbeat that timed out has raised the epoch.
                    ErrorCode::FENCED_MEMBER_EPOCH => member_epoch = 0,
                    _ => {}
                }
                Ok(code)
            };
            if line.exchange(&mut read).await {
                (line.errand.what, line.errand.is_light) = ("a member's heartbeat", true);
                if !self.rests().await {
                    break;
                }
            }
        }
        code == ErrorCode::UNKNOWN_MEMBER_ID
    }

    /// Waits for the next heartbeat, and returns whether the load goes on.
    async fn rests(&mut self) -> bool {
        self.client.scene.rt.sleep(HEARTBEAT_INTERVAL).await;
        self.stays().await
    }
}

/// Joins a classic group, and returns the member id and the generation.
async fn join(line: &mut Line, group_id: &str) -> Option<(String, i32)> {
    let (mut member_id, mut generation_id) = (String::new(), -1);
    while !line.gives_up() {
        let protocol = JoinGroupRequestProtocol { name: "none", metadata: &[] };
        let request = JoinGroupRequest {
            group_id,
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: SESSION_MS,
            member_id: &member_id,
            protocol_type: "idle",
            protocols: vec![protocol].into(),
            ..JoinGroupRequest::default()
        };
        // From version 4 on, a new member needs a second request.
        line.queue(3, &request);
        let mut read = |_, cur: &mut Cursor<'_>, version| {
            let response = JoinGroupResponse::decode(cur, version)?;
            (member_id, generation_id) = (response.member_id.to_owned(), response.generation_id);
            if ErrorCode(response.error_code) == ErrorCode::UNKNOWN_MEMBER_ID {
                member_id.clear();
            }
            Ok(ErrorCode(response.error_code))
        };
        if !line.exchange(&mut read).await {
            continue;
        }
        let request = SyncGroupRequest {
            group_id,
            generation_id,
            member_id: &member_id,
            ..Default::default()
        };
        line.queue(3, &request);
        let mut read = |_, cur: &mut Cursor<'_>, version| {
            Ok(ErrorCode(SyncGroupResponse::decode(cur, version)?.error_code))
        };
        if line.exchange(&mut read).await {
            return Some((member_id, generation_id));
        }
    }
    None
}

/// Longer than a heartbeat can wait for a stalled follower, `offsets.commit.timeout.ms`, and the next interval.
pub(crate) const SESSION_MS: i32 = 8_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

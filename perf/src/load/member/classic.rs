//! The member's side of the classic group protocol. The leader assigns partitions round-robin.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use wire::error_code::ErrorCode;
use wire::msg::heartbeat::HeartbeatRequest;
use wire::msg::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use wire::msg::leave_group::{LeaveGroupRequest, MemberIdentity};
use wire::msg::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use wire::subscription::{CONSUMER, Subscription, read_partitions, write_assignment};

use super::{Member, MemberPlan, Next, Op, decode};
use crate::control::encode_frame;

impl Member {
    pub(super) fn join(&mut self, plan: &MemberPlan, correlation: i32) -> Result<Vec<u8>> {
        plan.owners[self.group as usize].release(self.number, &self.partitions);
        self.partitions.clear();
        let metadata = subscription(&plan.topic.name)?;
        let protocols = [JoinGroupRequestProtocol { name: STRATEGY, metadata: &metadata }];
        let request = JoinGroupRequest {
            group_id: &self.name,
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 60_000,
            member_id: &self.id,
            protocol_type: CONSUMER,
            protocols: (&protocols).into(),
            ..Default::default()
        };
        Ok(encode_frame(&request, plan.versions.join, correlation)?.head.to_vec())
    }

    pub(super) fn take_join(&mut self, plan: &MemberPlan, response: &[u8]) -> Result<Next> {
        let response = decode::<JoinGroupRequest<'_>>(response, plan.versions.join)?;
        let code = ErrorCode(response.error_code);
        if code == ErrorCode::MEMBER_ID_REQUIRED {
            response.member_id.clone_into(&mut self.id);
            return Ok(Next::Send(Op::Join));
        }
        if !code.is_ok() {
            return Ok(self.forgotten(response.error_code));
        }
        response.member_id.clone_into(&mut self.id);
        self.epoch = response.generation_id;
        let members = response.members.iter().map(|member| member.member_id.to_owned());
        self.followers = if response.leader == self.id { members.collect() } else { Vec::new() };
        Ok(Next::Send(Op::Sync))
    }

    pub(super) fn sync(&self, plan: &MemberPlan, correlation: i32) -> Result<Vec<u8>> {
        let count = self.followers.len();
        let dealt: Vec<_> = (0..count)
            .map(|nth| assignment(&plan.topic.name, (nth..plan.topic.leaders.len()).step_by(count)))
            .collect();
        let assignments: Vec<_> = self
            .followers
            .iter()
            .zip(&dealt)
            .map(|(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment })
            .collect();
        let request = SyncGroupRequest {
            group_id: &self.name,
            generation_id: self.epoch,
            member_id: &self.id,
            protocol_type: Some(CONSUMER),
            protocol_name: Some(STRATEGY),
            assignments: (&assignments).into(),
            ..Default::default()
        };
        Ok(encode_frame(&request, plan.versions.sync, correlation)?.head.to_vec())
    }

    pub(super) fn take_sync(&mut self, plan: &MemberPlan, response: &[u8]) -> Result<Next> {
        let response = decode::<SyncGroupRequest<'_>>(response, plan.versions.sync)?;
        match ErrorCode(response.error_code) {
            code if code.is_ok() => {}
            ErrorCode::REBALANCE_IN_PROGRESS => return Ok(Next::Send(Op::Join)),
            _ => return Ok(self.forgotten(response.error_code)),
        }
        self.partitions = assigned(response.assignment)?;
        plan.owners[self.group as usize].take(self.number, &self.partitions);
        Ok(Next::Settled)
    }

    pub(super) fn heartbeat(&self, plan: &MemberPlan, correlation: i32) -> Result<Vec<u8>> {
        let request = HeartbeatRequest {
            group_id: &self.name,
            generation_id: self.epoch,
            member_id: &self.id,
            ..Default::default()
        };
        Ok(encode_frame(&request, plan.versions.heartbeat, correlation)?.head.to_vec())
    }

    pub(super) fn take_heartbeat(&mut self, plan: &MemberPlan, response: &[u8]) -> Result<Next> {
        let response = decode::<HeartbeatRequest>(response, plan.versions.heartbeat)?;
        Ok(match ErrorCode(response.error_code) {
            code if code.is_ok() => Next::AsBefore,
            ErrorCode::REBALANCE_IN_PROGRESS => Next::Send(Op::Join),
            _ => self.forgotten(response.error_code),
        })
    }

    pub(super) fn leave(&self, plan: &MemberPlan, correlation: i32) -> Result<Vec<u8>> {
        let member = [MemberIdentity { member_id: &self.id, ..Default::default() }];
        let several = plan.versions.leave >= 3;
        let request = LeaveGroupRequest {
            group_id: &self.name,
            member_id: if several { "" } else { &self.id },
            members: if several { (&member).into() } else { Default::default() },
        };
        Ok(encode_frame(&request, plan.versions.leave, correlation)?.head.to_vec())
    }

    pub(super) fn take_leave(&mut self, plan: &MemberPlan, response: &[u8]) -> Result<Next> {
        let response = decode::<LeaveGroupRequest<'_>>(response, plan.versions.leave)?;
        if !ErrorCode(response.error_code).is_ok() {
            return Ok(self.forgotten(response.error_code));
        }
        self.id.clear();
        self.leave_at = None;
        Ok(Next::Send(Op::Join))
    }

    /// Handles an error code, and drops the member id if the coordinator does not know it.
    fn forgotten(&mut self, code: i16) -> Next {
        if ErrorCode(code) == ErrorCode::UNKNOWN_MEMBER_ID {
            self.id.clear();
        }
        Next::Lost(code)
    }
}

/// Encodes a subscription to one topic in the consumer protocol.
fn subscription(topic: &str) -> Result<Vec<u8>> {
    Ok(Subscription { topics: vec![topic.to_owned()], ..Default::default() }.write(0)?)
}

/// Encodes an assignment of one topic's partitions in the consumer protocol.
fn assignment(topic: &str, partitions: impl Iterator<Item = usize>) -> Vec<u8> {
    write_assignment(&[], &vec![(topic.to_owned(), partitions.map(|it| it as i32).collect())])
}

/// Decodes the partitions of an [`assignment`].
fn assigned(bytes: &[u8]) -> Result<BTreeSet<i32>> {
    let topics = read_partitions(bytes).context("an assignment is malformed")?;
    Ok(topics.into_iter().flat_map(|(_, partitions)| partitions).collect())
}

/// The name of the assignment strategy.
const STRATEGY: &str = "roundrobin";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_are_read_as_written() {
        let bytes = assignment("a topic", (1..10).step_by(4));
        assert_eq!(assigned(&bytes).expect("whole"), BTreeSet::from([1, 5, 9]));
        assert!(assigned(&bytes[..bytes.len() - 9]).is_err());
        let bytes = subscription("t").expect("a short name");
        assert_eq!(bytes, [0, 0, 0, 0, 0, 1, 0, 1, b't', 255, 255, 255, 255]);
    }
}

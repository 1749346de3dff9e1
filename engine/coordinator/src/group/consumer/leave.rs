//! A member leaves a consumer group, permanently or (a static member) temporarily.

use std::rc::Rc;

use super::Consumer;
use super::heartbeat::{ConsumerHeartbeat, HeartbeatOutcome, LEFT_FOR_A_WHILE};
use super::member::{CurrentAssignment, PartitionEpochs};
use crate::group::GroupError;
use crate::group::cause::RebalanceCause;
use crate::group::out::Response;

impl Consumer {
    pub(super) fn leave(&mut self, heartbeat: &ConsumerHeartbeat) -> Result<Response, GroupError> {
        let id = match &heartbeat.instance {
            None => self.members.get_key_value(&*heartbeat.member).map(|(id, _)| id),
            Some(instance) => match self.instances.get(&**instance) {
                Some(id) if **id != *heartbeat.member => return Err(GroupError::FencedInstance),
                id => id,
            },
        };
        let id = Rc::clone(id.ok_or(GroupError::UnknownMember)?);
        if heartbeat.epoch == LEFT_FOR_A_WHILE {
            // The static member keeps its partitions until its session expires.
            let current = &self.members[&id].current;
            let (epoch, revoking) = (LEFT_FOR_A_WHILE, PartitionEpochs::new());
            let current = CurrentAssignment { epoch, revoking, ..current.clone() };
            self.set_current(&id, current);
            self.members.get_mut(&id).expect("it is a member").revoke_by = None;
        } else {
            self.fence(&[id], RebalanceCause::Left);
        }
        let (member, epoch) = (heartbeat.member.clone(), heartbeat.epoch);
        Ok(Response::Heartbeat(Ok(HeartbeatOutcome {
            member,
            epoch,
            ..HeartbeatOutcome::default()
        })))
    }
}

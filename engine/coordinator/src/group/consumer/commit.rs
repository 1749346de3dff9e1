//! Validates OffsetCommit and OffsetFetch requests for a consumer group.

use wire::primitives::Uuid;

use super::member::CurrentAssignment;
use super::{Consumer, TopicSource};
use crate::group::GroupError;
use crate::group::commit::CommitRequest;

impl Consumer {
    /// Validates an offset commit. A member with an old epoch may still commit for partitions that
    /// it has owned since that epoch.
    pub(in crate::group) fn check_commit(
        &self,
        topics: &dyn TopicSource,
        request: &CommitRequest,
    ) -> Result<(), GroupError> {
        if request.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.members.get(&*request.member).ok_or(GroupError::UnknownMember)?;
        let (said, current) = (request.generation, &member.current);
        let is_classic = member.profile.classic_member.is_some();
        if !request.knows_epochs && !is_classic {
            return Err(GroupError::UnsupportedVersion);
        }
        if said == current.epoch {
            return Ok(());
        }
        let stale = Err(match is_classic {
            true => GroupError::IllegalGeneration { requested: said },
            false => GroupError::StaleMemberEpoch { said },
        });
        if said > current.epoch {
            return stale;
        }
        for offset in &request.offsets {
            let named = || topics.find(&offset.topic).map(|(id, _)| id);
            let topic = Some(offset.topic_id).filter(|id| !id.is_zero()).or_else(named);
            let since = topic.and_then(|topic| since(current, topic, offset.partition));
            if since.is_none_or(|since| said < since) {
                return stale;
            }
        }
        Ok(())
    }

    /// Validates an offset fetch. A caller that is not a member sends epoch −1 and no member id.
    pub(in crate::group) fn check_fetch(
        &self,
        member: Option<&str>,
        said: i32,
    ) -> Result<(), GroupError> {
        if member.is_none() && said < 0 {
            return Ok(());
        }
        let found = member.and_then(|member| self.members.get(member));
        let found = found.ok_or(GroupError::UnknownMember)?;
        match said == found.current.epoch {
            true => Ok(()),
            false if found.profile.classic_member.is_some() => {
                Err(GroupError::IllegalGeneration { requested: said })
            }
            false => Err(GroupError::StaleMemberEpoch { said }),
        }
    }
}

/// The epoch at which the partition was assigned to the member.
fn since(current: &CurrentAssignment, topic: Uuid, partition: i32) -> Option<i32> {
    let of = |held: &super::member::PartitionEpochs| held.get(&topic)?.get(&partition).copied();
    of(&current.assigned).or_else(|| of(&current.revoking))
}

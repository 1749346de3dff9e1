//! Validates the senders of offset commits and fetches for a streams group.

use std::rc::Rc;

use super::Streams;
use super::tasks::Task;
use crate::group::{CommitRequest, GroupError, NewOffset};

impl Streams {
    /// A member with an old epoch may still commit for the tasks that it has had since that epoch.
    /// Otherwise every rebalance would abort the transactions of all members.
    pub(super) fn check_committer(&self, request: &CommitRequest) -> Result<(), GroupError> {
        let said = request.generation;
        if said < 0 && self.members.is_empty() {
            return Ok(());
        }
        let current = &self.members.get(&*request.member).ok_or(GroupError::UnknownMember)?.current;
        if !request.knows_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        let was_its_own = |offset: &NewOffset| {
            let reader = self.topology.as_ref().and_then(|it| it.reader_of(&offset.topic));
            let task =
                reader.map(|id| Task { subtopology: Rc::clone(id), partition: offset.partition });
            task.and_then(|task| current.active_since(&task)).is_some_and(|since| since <= said)
        };
        match said == current.epoch
            || said < current.epoch && request.offsets.iter().all(was_its_own)
        {
            true => Ok(()),
            false => Err(GroupError::StaleMemberEpoch { said }),
        }
    }

    /// A caller that is not a member sends epoch −1 and no member id.
    pub(super) fn check_fetcher(&self, member: Option<&str>, said: i32) -> Result<(), GroupError> {
        if member.is_none() && said < 0 {
            return Ok(());
        }
        let found = member.and_then(|member| self.members.get(member));
        match found.ok_or(GroupError::UnknownMember)?.current.epoch == said {
            true => Ok(()),
            false => Err(GroupError::StaleMemberEpoch { said }),
        }
    }
}

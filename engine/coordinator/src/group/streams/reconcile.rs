//! Reconciliation: each heartbeat moves a member one step from its current assignment towards its
//! target assignment.
//!
//! The phases are those of a consumer group: a member first revokes tasks, and then receives those
//! that no other member blocks. A task whose role changes stays with the member throughout, so that
//! the client keeps the task's state stores open.

use super::member::{CurrentAssignment, Held, HeldTasks, Phase};
use super::tasks::{Owned, Role, Task, Tasks};

/// The inputs of one reconciliation step.
pub(super) struct Step<'a> {
    /// The tasks that the member reports as owned; `None` if it did not report them.
    pub(super) owned: Option<&'a Owned>,
    /// The member's target assignment; `target_epoch` is its epoch.
    pub(super) target: &'a Tasks,
    pub(super) target_epoch: i32,
    /// Whether another member has to revoke the task before this one may have it in this role.
    pub(super) is_blocked: &'a dyn Fn(&Task, Role) -> bool,
}

impl Step<'_> {
    /// Computes the member's next assignment; `None` if nothing changes.
    pub(super) fn of(&self, current: &CurrentAssignment) -> Option<CurrentAssignment> {
        let epoch = match current.phase {
            Phase::Stable if current.epoch == self.target_epoch => return None,
            Phase::Unrevoked if self.owns_any(&current.revoking) => return None,
            Phase::Unrevoked => self.target_epoch.min(current.epoch.saturating_add(1)),
            Phase::Stable | Phase::Unreleased => current.epoch,
        };
        let (mut assigned, mut revoking) = self.split(&current.assigned);
        let (mut phase, mut epoch) = (Phase::Unrevoked, epoch);
        if !self.owns_any(&revoking) {
            revoking.clear();
            (phase, epoch) = (self.grant(&mut assigned), self.target_epoch);
        }
        // The previous epoch stays while the member waits. The response that brought the current
        // one may have been lost, and the member then repeats its heartbeat.
        let previous_epoch =
            if epoch == current.epoch { current.previous_epoch } else { current.epoch };
        let next = CurrentAssignment { epoch, previous_epoch, phase, assigned, revoking };
        (next != *current).then_some(next)
    }

    /// A member that does not report its tasks is taken to own all of them.
    fn owns_any(&self, held: &HeldTasks) -> bool {
        let Some(owned) = self.owned else { return !held.is_empty() };
        held.iter().any(|(task, held)| owned.contains(&(task.clone(), held.role)))
    }

    /// Divides a member's tasks into those that it keeps and those that it must revoke.
    fn split(&self, assigned: &HeldTasks) -> (HeldTasks, HeldTasks) {
        let (mut keep, mut revoke) = (HeldTasks::new(), HeldTasks::new());
        for (task, held) in assigned {
            let kept = match self.target.get(task).copied() {
                // A copy that is to become active stays a copy until the task is granted.
                Some(role) if role == held.role || role == Role::Active => {
                    keep.insert(task.clone(), *held);
                    continue;
                }
                Some(role) if !(self.is_blocked)(task, role) => Some(Held::new(role, 0)),
                _ => None,
            };
            // The next owner of an active task waits for the revocation even if a copy stays.
            if kept.is_none() || held.role == Role::Active {
                revoke.insert(task.clone(), *held);
            }
            keep.extend(kept.map(|kept| (task.clone(), kept)));
        }
        (keep, revoke)
    }

    /// Adds the tasks of the target that no other member blocks.
    fn grant(&self, assigned: &mut HeldTasks) -> Phase {
        let mut phase = Phase::Stable;
        for (task, role) in self.target {
            if assigned.get(task).is_some_and(|held| held.role == *role) {
                continue;
            }
            if (self.is_blocked)(task, *role) {
                phase = Phase::Unreleased;
            } else {
                assigned.insert(task.clone(), Held::new(*role, self.target_epoch));
            }
        }
        phase
    }
}

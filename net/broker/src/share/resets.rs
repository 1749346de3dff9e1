//! Notices that a group was reset or deleted while its share partition stayed loaded.
//!
//! Nobody notifies the leader, and a member can leave its group without closing its session. Both changes need
//! an empty group, so whoever fetches afterwards is usually a new member. Its first fetch has the state checked.
//!
//! That misses a member that rejoins within its old session, and a share partition that stays loaded only for
//! its dead letters. A write would be fenced, so the state is also checked periodically while nothing is written.

use coordinator::share_state::TopicPartition;

use super::owner::Owner;
use crate::coordinator::share_state;

/// Runs in the share partition's task, which drops it when the share partition is closed.
pub(super) async fn run(owner: &Owner) {
    loop {
        let is_due = || owner.needs_check.get() || owner.needs_idle_check.get();
        owner.task.until_true(is_due).await;
        // A member that arrives during a periodic check gets a check of its own.
        let is_for_member = owner.needs_check.get();
        if Box::pin(is_outdated(owner)).await {
            owner.close();
        }
        owner.needs_idle_check.set(false);
        if is_for_member {
            owner.needs_check.set(false);
            owner.writes.ended.wake_all();
        }
    }
}

/// Waits for the check that a new member has caused, if there is one.
pub(super) async fn checked(owner: &Owner) {
    let is_over = || !owner.needs_check.get() || owner.is_closed();
    owner.writes.ended.until_true(is_over).await;
}

/// Whether the share coordinator has another state than the one that was loaded. False if it does not respond.
async fn is_outdated(owner: &Owner) -> bool {
    let start = || owner.with(|state| state.start());
    let is_stored = !owner.writes.is_busy.get() && !owner.has_changes();
    let lowest = start().filter(|_| is_stored).unwrap_or(0);
    let of = TopicPartition { topic: owner.key.topic.0, partition: owner.key.partition.0 };
    let mut outcomes =
        share_state::summaries_at_once(&owner.core.coordinator, &owner.group, vec![of]).await;
    let (Some(Ok(stored)), Some(highest)) = (outcomes.pop(), start()) else { return false };
    // The epochs of a group that was deleted begin again, so they alone do not tell.
    stored.state_epoch != owner.writes.state_epoch.get()
        || !(lowest..=highest).contains(&stored.start_offset)
}

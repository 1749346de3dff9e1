//! What a mirror's leader has told its followers to truncate.
//!
//! That leader copies the source's leader epochs, so its log can grow past the end of a follower's that was longer.
//! The follower then no longer diverges, but may already be truncating while its next request still has the old log
//! end. It must not count for those records. So the leader repeats its response until the follower's position changes.

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::EpochEnd;
use lean::SortedMap;

/// The last position of each follower that has diverged there, and the response that it got.
#[derive(Clone, Debug, Default)]
pub struct Divergences(SortedMap<BrokerId, ((Offset, LeaderEpoch), EpochEnd)>);

impl Divergences {
    /// The response to a fetch at `position`, which is its offset and the leader epoch of the record before it.
    /// `found` says where the logs diverge now.
    pub fn respond(
        &mut self,
        follower: BrokerId,
        position: (Offset, LeaderEpoch),
        found: Option<EpochEnd>,
    ) -> Option<EpochEnd> {
        let before = self.0.remove(&follower).filter(|(at, _)| *at == position);
        let end = found.or(before.map(|(_, end)| end))?;
        self.0.insert(follower, (position, end));
        Some(end)
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(BrokerId) -> bool) {
        self.0.retain(|id, _| keeps(*id));
    }
}

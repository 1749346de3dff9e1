//! Lets a replica begin behind the remote segments, instead of copying their records.

use std::rc::Rc;

use crate::error::FollowError;
use crate::ids::LeaderEpoch;
use crate::log::RemoteStart;
use crate::partition::Partition;

impl Partition {
    /// Replaces the log of a follower by an empty one that continues `start`. Completes even if the caller
    /// is dropped, and a crash leaves the old log or the new one.
    ///
    /// # Errors
    /// As [`Partition::restart_at`].
    pub async fn start_from_remote(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        start: RemoteStart,
    ) -> Result<(), FollowError> {
        let me = Rc::clone(self);
        let starting = async move { me.restart(epoch, start.log_start(), Some(&start)).await };
        self.finish("start from remote segments", starting).await
    }
}

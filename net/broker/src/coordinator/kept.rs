//! What the coordinators keep of deleted topics that can still come back.
//!
//! Groups' offsets move by themselves. The state of share partitions stays under the old topic id, from where the
//! undelete reads the start offsets.

use std::pin::pin;
use std::rc::Rc;

use coordinator::group::TopicFate;
use engine::ids::TopicId;
use futures_util::future::{Either, select};
use net_core::core::Core;
use replication::controller::kept::{self, Deleted};
use replication::controller::restore::{Undelete, known_ends, origin_of};
use wire::primitives::Uuid;

use super::{CoordinatorCore, Host, NoCoordinator};

pub(super) fn fate_of(core: &Core, id: Uuid) -> TopicFate {
    let image = core.image();
    let Some(deleted) = Deleted::of(&image, TopicId(id)) else { return TopicFate::Gone };
    match deleted.heir(&image) {
        Some(heir) => {
            TopicFate::Undeleted(heir.name.clone(), heir.id.0, known_ends(&image, heir.id))
        }
        None if deleted.is_kept(&image, &core.config(), core.expiry_ms()) => TopicFate::Kept,
        None => TopicFate::Gone,
    }
}

pub(super) fn keeps_share_state(core: &Core, id: Uuid) -> bool {
    fate_of(core, id) == TopicFate::Kept || Undelete::of(&core.image(), TopicId(id)).is_some()
}

/// Moves or deletes the offsets of all deleted topics in the groups of a host.
pub(super) async fn follow_fates(host: &Host) {
    let Some(core) = host.outside.core.upgrade() else { return };
    // At a start, a host may load before its core has any metadata.
    if core.image().topics().is_empty() {
        return;
    }
    let fate_of = |id| fate_of(&core, id);
    host.walk(&mut host.rt.pace(), &mut |shard, _, group| shard.follow_fates(group, &fate_of))
        .await;
}

impl CoordinatorCore {
    /// Returns once a shard has durably moved its groups' offsets to the undeleted topic `heir`.
    pub async fn move_offsets(&self, shard: i32, heir: TopicId) -> Result<(), NoCoordinator> {
        let host = self.groups.host(shard)?;
        // This core's metadata may be behind.
        let (TopicId(origin), _) = origin_of(&self.image(), heir).ok_or(NoCoordinator::Loading)?;
        follow_fates(&host).await;
        // A write that fails takes the move back, and the read is then repeated on the old state.
        let is_moved = pin!(host.read(|it| !it.has_offsets_in(origin)));
        match select(is_moved, self.rt.sleep(host.commit_timeout())).await {
            Either::Left((Ok(true), _)) => host.check_serving(),
            Either::Left((Err(why), _)) => Err(why),
            _ => Err(NoCoordinator::Loading),
        }
    }
}

/// No host may have served the groups when a topic was deleted or undeleted.
pub(super) fn follow_after_load(host: &Rc<Host>) {
    let (Some(core), own) = (host.outside.core.upgrade(), Rc::clone(host)) else { return };
    let has_metadata = |core: &Core| !core.image().topics().is_empty();
    if has_metadata(&core) && !kept::has_any(&core.image())
        || host.with(|it, _| it.group_after(None).is_none())
    {
        return;
    }
    let following = async move {
        while !has_metadata(&core) && !own.is_gone() {
            core.rt.sleep(METADATA_POLL).await;
        }
        follow_fates(&own).await;
    };
    host.rt.spawn("offsets of deleted topics", following).detach();
}

/// No client is served before the metadata has arrived and the broker is unfenced.
const METADATA_POLL: std::time::Duration = std::time::Duration::from_millis(10);

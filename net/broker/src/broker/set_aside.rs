//! Lets the copies that were set aside on this node age, and tells `odradek status` of them. [`AsideAges`] deletes
//! them. This decides which of them wait for an operator.

use std::rc::Rc;
use std::sync::PoisonError;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::log::dir::{AsideAges, AsideOwner};
use replication::image::{Image, Partition};
use wire::msg::describe_facts::SetAsideFacts;

use super::BrokerCore;

/// Runs on core 0 until the node shuts down.
pub(super) async fn expire(core: Rc<BrokerCore>) {
    let mut dirs: Vec<_> = core.dirs.iter().map(|dir| (dir, AsideAges::default())).collect();
    let (mut checked_at, mut pause) = (core.rt.now(), PAUSE_WITH_COPIES);
    while !core.is_draining() {
        core.rt.sleep(POLL_INTERVAL).await;
        let lifetime = u64::try_from(core.config().odradek_set_aside_retention_ms).ok();
        let lifetime = lifetime.map_or(Duration::MAX, Duration::from_millis);
        let elapsed = core.rt.now().since(checked_at);
        if elapsed < pause.min(lifetime / 8) {
            continue;
        }
        checked_at = core.rt.now();
        let (image, id) = (core.image(), core.node.id);
        // A fenced broker may not know what has happened to its partitions.
        let is_held = core.retention_hold_ms().is_some()
            || image.brokers().get(id).is_none_or(|it| it.fenced);
        let awaited = |owner: &AsideOwner| is_held || is_awaited(&image, id, owner);
        let mut all = Vec::new();
        for (dir, ages) in dirs.iter_mut().filter(|(dir, _)| dir.failure().is_none()) {
            let path = dir.path().display().to_string();
            match ages.advance(dir, elapsed, lifetime, &awaited).await {
                Ok(left) if left.copies == 0 => {}
                Ok(left) => {
                    let time_left = left.oldest.map(|age| lifetime.saturating_sub(age).as_millis());
                    all.push(SetAsideFacts {
                        dir: path,
                        copies: left.copies as i64,
                        bytes: left.bytes.cast_signed(),
                        waiting: left.waiting as i64,
                        left_ms: time_left.and_then(|it| it.try_into().ok()).unwrap_or(-1),
                    });
                }
                Err(error) => {
                    logging::warn!(
                        path,
                        "failed to list the copies that were set aside, will retry: {error}"
                    );
                }
            }
        }
        pause = if all.is_empty() { PAUSE } else { PAUSE_WITH_COPIES };
        *core.node.diagnostics.set_aside.lock().unwrap_or_else(PoisonError::into_inner) = all;
    }
}

/// Whether a copy on broker `id` may have records that its partition still lacks, so that an operator may need it.
fn is_awaited(image: &Image, id: BrokerId, owner: &AsideOwner) -> bool {
    let is_ill =
        |it: &Partition| it.leader.is_none() || it.replicas.contains(&id) && !it.isr.contains(&id);
    let topics = image.topics();
    match owner {
        AsideOwner::Partition(name, number) => {
            topics.named(name).and_then(|it| it.partition(*number)).is_some_and(|it| is_ill(it))
        }
        AsideOwner::Unreplayed(topic, number) => topics
            .partition(*topic, *number)
            .is_some_and(|it| it.replicas.contains(&id) || is_ill(it)),
        AsideOwner::Any => {
            topics.partitions().any(|(.., it)| it.replicas.contains(&id) && is_ill(it))
        }
    }
}

/// A check lists the directory of every partition.
const PAUSE: Duration = Duration::from_hours(1);
/// So that `odradek status` soon notices that an operator has removed the copies.
const PAUSE_WITH_COPIES: Duration = Duration::from_mins(5);
/// How soon a shortened lifetime is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

//! Removes the kept replicas of a log directory: after a purge, at the end of the grace period, and when its disk runs
//! short of space. The last needs no controller, because that may be waiting for the same space. But only the metadata
//! shows which logs an undeleted topic needs, so nothing is removed before the broker has registered. On a full disk,
//! the metadata log uses its reserve until then.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::PartitionId;
use engine::log::dir::{KeptLog, LogDir};
use engine::rt::Space;
use replication::controller::kept::{Deleted, State, TOPICS_MAX, grace_end};
use replication::controller::restore::{Undelete, is_lost};
use replication::image::Image;

use super::record_event;
use crate::broker::BrokerCore;

/// Why the replicas of a deleted topic go.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    GraceEnded,
    Purged,
    /// With the bytes that should be free.
    LackOfSpace(Space, u64),
}

/// Starts a task for each log directory that has kept logs and none yet. Call it on core 0, after the registration.
pub(in crate::broker) fn watch(core: &Rc<BrokerCore>) {
    for (index, dir) in core.dirs.iter().enumerate() {
        if !dir.contents().kept.deletions().is_empty()
            && core.kept.watched.borrow_mut().insert(index)
        {
            core.rt.spawn("kept replicas", run(Rc::clone(core), index)).detach();
        }
    }
}

/// The rest of a start may need the space, also to keep the topics that were deleted since the stop.
pub(in crate::broker) async fn make_room_for_start(core: &BrokerCore) {
    for dir in &core.dirs {
        if dir.failure().is_none() && !dir.contents().kept.deletions().is_empty() {
            make_room(core, dir).await;
        }
    }
}

async fn run(core: Rc<BrokerCore>, index: usize) {
    let (dir, mut check_at) = (&core.dirs[index], core.rt.now());
    let kept = &dir.contents().kept;
    while !core.is_draining() && dir.failure().is_none() {
        let pause = make_room(&core, dir).await;
        // The grace period is a config, which a start publishes only after it has opened its logs.
        if core.joined.get().is_some() && core.rt.now() >= check_at {
            check_at = core.rt.now() + PAUSE_MAX;
            remove_due(&core, dir).await;
            if kept.deletions().is_empty() {
                break;
            }
        }
        core.rt.sleep(pause).await;
    }
    core.kept.watched.borrow_mut().remove(&index);
}

/// Removes the oldest deletions while the disk is short of space. Returns how long the rest of it lasts at least.
async fn make_room(core: &BrokerCore, dir: &LogDir) -> Duration {
    let kept = &dir.contents().kept;
    // Some file systems free space in the background, and one shortage would then cost all deletions.
    let mut promised = 0;
    loop {
        let Ok(mut space) = core.rt.space(dir.path()).await else { return PAUSE_MAX };
        space.free_bytes = space.free_bytes.max(promised);
        let mut reserve = (space.total_bytes / 10).min(RESERVE_MAX);
        if space.free_bytes <= reserve {
            // A disk may be that full for good, and then the removal of a small topic would gain nothing.
            for first in kept.deletions() {
                measure(dir, &first).await;
            }
            reserve = reserve.min(kept.bytes().saturating_mul(SMALL_SHARE));
        }
        let spare = space.free_bytes.saturating_sub(reserve);
        if spare > 0 && !space.lacks_inodes {
            return Duration::from_millis(spare / FILL_BYTES_PER_MS).clamp(PAUSE_MIN, PAUSE_MAX);
        }
        let Some(image) = newest_image(core) else { return PAUSE_MAX };
        let deletions = kept.deletions();
        let is_coming_back = |log: &&KeptLog| Undelete::of(&image, log.topic_id).is_some();
        let mut candidates = deletions.iter().filter(|it| !unneeded(core, dir, it).is_empty());
        let oldest =
            candidates.clone().find(|it| !is_coming_back(it)).or_else(|| candidates.next());
        let Some(oldest) = oldest else { return PAUSE_MAX };
        let logs = unneeded(core, dir, oldest);
        promised = space.free_bytes + logs.iter().filter_map(|it| it.bytes).sum::<u64>();
        if !remove(core, dir, oldest, Cause::LackOfSpace(space, reserve)).await {
            return PAUSE_MAX;
        }
    }
}

/// The cores get the metadata only after the logs are open, and opening them may need space.
fn newest_image(core: &BrokerCore) -> Option<Image> {
    Some(core.broker.get()?.replica.image())
}

/// Returns the replicas of `first`'s deleted topic that this broker may remove for space. It must keep a replica if
/// the topic was undeleted and the partition cannot fetch those records from another broker.
fn unneeded(core: &BrokerCore, dir: &LogDir, first: &KeptLog) -> Vec<KeptLog> {
    let (Some(image), me) = (newest_image(core), core.node.id) else { return Vec::new() };
    let mut logs = dir.contents().kept.of(first.topic_id, first.deleted_ms);
    let deleted =
        Deleted::of(&image, first.topic_id).filter(|it| it.deleted_ms == first.deleted_ms);
    if let Some(heir) = deleted.as_ref().and_then(|it| it.heir(&image)) {
        logs.retain(|log| {
            let index = PartitionId(log.partition);
            let is_unused = log.is_incomplete && !is_lost(&image, heir.id, index);
            let state = heir.partition(index).filter(|it| it.replicas.contains(&me));
            is_unused || state.is_none_or(|it| it.can_refill(me))
        });
    }
    logs
}

/// Gives the logs of the same deletion as `first` their sizes, which those from before the start lack.
async fn measure(dir: &LogDir, first: &KeptLog) {
    if first.bytes.is_none() {
        for log in dir.contents().kept.of(first.topic_id, first.deleted_ms) {
            dir.measure_kept(&log).await;
        }
    }
}

async fn remove_due(core: &BrokerCore, dir: &LogDir) {
    let (kept, mut pace) = (&dir.contents().kept, core.rt.pace());
    for first in kept.deletions() {
        if let Some(cause) = cause_of(core, &first) {
            remove(core, dir, &first, cause).await;
        } else {
            measure(dir, &first).await;
        }
        pace.visit(1).await;
    }
}

fn cause_of(core: &BrokerCore, log: &KeptLog) -> Option<Cause> {
    let (image, config, now_ms) = (core.image(), core.config(), core.expiry_ms());
    let by_time = grace_end(&config, log.deleted_ms, now_ms).is_none().then_some(Cause::GraceEnded);
    // Metadata that lacks the deletion may be behind, or recovered. The directory's name has the time too.
    let deleted = Deleted::of(&image, log.topic_id).filter(|it| it.deleted_ms == log.deleted_ms);
    let Some(deleted) = deleted else { return by_time };
    match (deleted.state, deleted.heir(&image)) {
        (State::Kept, _) => by_time.filter(|_| !deleted.is_kept(&image, &config, now_ms)),
        // The log could not be moved yet, and may be the one that an election waits for.
        (_, Some(heir)) => by_time.filter(|_| heir.partitions().all(|(_, it)| it.leader.is_some())),
        (_, None) => Some(Cause::Purged),
    }
}

/// Removes the logs of the same deletion as `first`. Returns whether all are gone.
async fn remove(core: &BrokerCore, dir: &LogDir, first: &KeptLog, cause: Cause) -> bool {
    let is_urgent = matches!(cause, Cause::LackOfSpace(..));
    let logs = match is_urgent {
        true => unneeded(core, dir, first),
        false => dir.contents().kept.of(first.topic_id, first.deleted_ms),
    };
    for log in logs {
        if let Err(error) = dir.remove_kept(&log, is_urgent).await {
            if let Some(suppressed) = core.log_limits.storage.pass(core.rt.now()) {
                logging::warn!(
                    suppressed,
                    "failed to remove a replica of a deleted topic, will retry: {error}"
                );
            }
            return false;
        }
    }
    let name = Deleted::of(&core.image(), first.topic_id).map(|it| it.name);
    let topic = name.as_deref().unwrap_or(first.topic());
    let why = match cause {
        Cause::GraceEnded => "its grace period has ended".to_owned(),
        Cause::Purged => {
            format!("it was purged, or newer deletions need its place among the {TOPICS_MAX}")
        }
        Cause::LackOfSpace(space, _) if space.lacks_inodes => "the disk lacks inodes".to_owned(),
        Cause::LackOfSpace(space, reserve) => format!(
            "the disk has {} bytes free, and deleted topics must leave {reserve}",
            space.free_bytes
        ),
    };
    let (broker, path) = (core.node.id, dir.path().display());
    let text = format!("broker {broker} has removed the deleted topic {topic} from {path}: {why}");
    match is_urgent {
        true => logging::warn!("{text}"),
        false => logging::info!("{text}"),
    }
    record_event(core, topic, is_urgent, text);
    true
}

/// Several seconds of the fastest drives' writes, which leaves time for a removal.
const RESERVE_MAX: u64 = 16 << 30;
/// Kept logs are small while the free space is this many times their size.
const SMALL_SHARE: u64 = 8;
/// The free space is checked often enough for a disk that fills this fast.
const FILL_BYTES_PER_MS: u64 = 8 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

//! Keeps the replicas of deleted topics while the [metadata](replication::controller::kept) says that they may come
//! back, and gives them to the undeleted topic. [`expiry`] removes them.

mod expiry;
pub(super) mod state;

use std::rc::Rc;

use engine::error::{LogError, OpenError};
use engine::ids::{Offset, PartitionId};
use engine::log::dir::LogDir;
use engine::partition::Partition;
use futures_util::{StreamExt, stream};
use net_core::calls::broker::HoldingDir;
use net_core::core::Core;
use net_core::core::events::Event;
use net_core::core::partitions::{OfflineCause, OwnedPartition};
use replication::controller::kept::{Deleted, State};
use replication::controller::restore::{Undelete, is_lost, origin_of};
use replication::cores::PartitionKey;
use replication::fact::Fact;
use replication::image::{Delta, Image, Topic};
use wire::msg::manage_tier::{KeptReplica, ManageTierResponse};

pub(super) use self::expiry::{make_room_for_start, watch};
use super::BrokerCore;

/// Whether the replicas of a topic are worth keeping. Only [`expiry`] looks at the time.
pub(super) fn is_wanted(image: &Image, deleted: &Deleted) -> bool {
    deleted.state == State::Kept || deleted.heir(image).is_some()
}

/// Keeps the logs that this core has served, many at a time so that they share syncs. One on a full disk is deleted.
pub(super) async fn keep_open(core: &Core, logs: Vec<(Rc<Deleted>, Rc<Partition>)>) {
    let keep = async |(deleted, log): (Rc<Deleted>, Rc<Partition>)| {
        let replica = (deleted.name.as_str(), log.partition().0);
        match log.keep_deleted(deleted.deleted_ms).await {
            Ok(None) => return,
            Ok(Some(flaw)) => return report_incomplete(core, replica, &flaw.to_string()),
            Err(error) => report_loss(core, replica, &error),
        }
        if let Err(error) = log.delete().await {
            let partition = &*log.name();
            logging::error!(
                partition,
                "failed to delete partition, will retry at the next start: {error}"
            );
        }
    };
    stream::iter(logs).map(keep).buffer_unordered(KEEPING_MAX).collect::<()>().await;
}

/// Keeps the copies of an offline replica. Returns false if its directory has none, or one cannot be kept and must be
/// deleted. After a failure, nothing shows where its acknowledged records ended, so it counts as incomplete.
pub(super) async fn keep_offline(core: &Core, deleted: &Deleted, key: PartitionKey) -> bool {
    let Some(OwnedPartition::Offline { reason, cause, .. }) = core.partitions.owned(key) else {
        return false;
    };
    let (topic, partition) = (deleted.name.as_str(), key.partition.0);
    let holder = core.partitions.location(key).map(|it| it.holder);
    let (mut is_settled, mut has_failed) = (false, false);
    for (index, dir) in core.dirs.iter().enumerate() {
        let is_holder = holder == Some(HoldingDir::Dir(index));
        if dir.failure().is_some() {
            // The next start replays that directory's journal, and then keeps the replica or deletes it.
            is_settled |= is_holder;
            continue;
        }
        let is_its = match dir.topic_of(topic, partition).await {
            Some(id) => id == deleted.id,
            // What keeps the log from opening may hide its id too.
            None if is_holder && dir.contents().knows(deleted.id, partition) => {
                core.rt.exists(&dir.partition_path(topic, partition)).await.unwrap_or(true)
            }
            None => false,
        };
        if is_its {
            let is_untouched = is_holder && matches!(cause, OfflineCause::NoStore);
            let flaw = (!is_untouched).then(|| format!("it is offline: {reason}"));
            let is_kept = keep_unopened(core, dir, deleted, (topic, partition), flaw).await;
            is_settled |= is_holder;
            has_failed |= !is_kept;
        }
    }
    is_settled && !has_failed
}

/// Returns whether the replica is kept. With a `flaw`, it is incomplete whatever its files show.
async fn keep_unopened(
    core: &Core,
    dir: &Rc<LogDir>,
    deleted: &Deleted,
    replica @ (topic, partition): (&str, i32),
    flaw: Option<String>,
) -> bool {
    let kept =
        dir.keep_unopened((topic, deleted.id), partition, deleted.deleted_ms, flaw.is_none()).await;
    match &kept {
        Ok(true) => {}
        Ok(false) => {
            let why = flaw.as_deref().unwrap_or("nothing shows where its records end");
            report_incomplete(core, replica, why);
        }
        Err(error) => report_loss(core, replica, error),
    }
    kept.is_ok()
}

/// At the start: keeps or removes a partition's directory if `image` remembers the deletion of its topic. Returns
/// whether the directory is gone from its place.
pub(super) async fn settle_unopened(
    core: &Core,
    image: &Image,
    dir: &Rc<LogDir>,
    (topic, partition): (&str, i32),
) -> bool {
    let id = dir.topic_of(topic, partition).await;
    let Some(deleted) = id.and_then(|id| Deleted::of(image, id)) else { return false };
    core.rt.report(|| Fact::Removed { topic: topic.to_owned(), partition });
    if is_wanted(image, &deleted)
        && keep_unopened(core, dir, &deleted, (topic, partition), None).await
    {
        return true;
    }
    let discarded = dir.discard(topic, partition).await;
    if let Err(error) = &discarded {
        logging::error!(
            topic,
            partition,
            "failed to remove the directory of a deleted partition: {error}"
        );
    }
    discarded.is_ok()
}

fn report_loss(core: &Core, (topic, partition): (&str, i32), why: &LogError) {
    let broker = core.node.id;
    let text = format!("broker {broker} cannot keep {topic}-{partition} for an undelete: {why}");
    report(core, topic, text);
}

fn report_incomplete(core: &Core, (topic, partition): (&str, i32), why: &str) {
    let broker = core.node.id;
    let text = format!(
        "broker {broker} keeps {topic}-{partition}, but only `odradek topic undelete --keep-gaps` would use \
         it, because it may lack records: {why}"
    );
    report(core, topic, text);
}

fn report(core: &Core, topic: &str, text: String) {
    if let Some(suppressed) = core.log_limits.storage.pass(core.rt.now()) {
        logging::warn!(suppressed, "{text}");
    }
    record_event(core, topic, true, text);
}

fn record_event(core: &Core, topic: &str, is_warning: bool, text: String) {
    let event = Event { is_warning, topic: Some(topic.to_owned()), ..Event::new("purge", text) };
    core.node.diagnostics.events.record(core.rt.wall_ms(), event);
}

/// Tells the log directories which kept logs belong to the topics that `delta` undeletes.
pub(super) fn note_heirs(core: &Core, image: &Image, delta: &Delta) {
    let lists = || core.dirs.iter().map(|dir| &dir.contents().kept);
    for topic in &delta.topics_deleted {
        lists().for_each(|it| it.forget_heir(topic.id));
    }
    for topic in &delta.topics_created {
        if let Some(deleted) = origin_of(image, topic.id).and_then(|it| Deleted::of(image, it.0)) {
            lists().for_each(|it| it.bequeath(deleted.id, deleted.deleted_ms, topic.id));
        }
    }
}

/// Puts the log of an undeleted partition into its place, before it is opened. The inner error says that there is
/// none, and that an empty one would hide the loss.
pub(super) async fn inherit(
    core: &Core,
    image: &Image,
    dir: &LogDir,
    topic: &Topic,
    partition: PartitionId,
) -> Result<Result<(), OpenError>, LogError> {
    if origin_of(image, topic.id).is_none_or(|(_, partitions)| partition.0 >= partitions) {
        return Ok(Ok(()));
    }
    let is_given_up = is_lost(image, topic.id, partition);
    dir.inherit_log((&topic.name, topic.id), partition, is_given_up).await?;
    let (me, Some(state)) = (core.node.id, topic.partition(partition)) else { return Ok(Ok(())) };
    // Once the undelete has ended, every partition has had a leader with its records.
    let is_counted_on = state.last_known_elr.contains(&me)
        || !is_given_up && Undelete::of(image, topic.id).is_some();
    // In the other cases a leader has the records, an operator has given them up, or the log has been here before.
    let may_be_empty = !is_counted_on
        || state.can_refill(me)
        || dir.contents().has_forgotten(topic.id, partition.0)
        || dir.contents().knows(topic.id, partition.0);
    let path = dir.partition_path(&topic.name, partition.0);
    let is_there = match dir.topic_of(&topic.name, partition.0).await {
        Some(id) => id == topic.id,
        // The open reports why the id cannot be read.
        None => core.rt.exists(&path).await.unwrap_or(true),
    };
    Ok(if may_be_empty || is_there {
        Ok(())
    } else {
        Err(OpenError::Missing { path, end: Offset::ZERO })
    })
}

/// The kept replicas of this broker. If `only` is the id of a topic, they are those of that topic which can come
/// back, with their offsets. Call it on core 0.
pub async fn list(core: &BrokerCore, only: &str) -> ManageTierResponse {
    let (metadata_end, image) = (core.kept.settled_to.get(), core.image());
    let (mut all, mut kept, mut pace) = (Deleted::all(&image), Vec::new(), core.rt.pace());
    all.retain(|it| it.state == State::Kept && (only.is_empty() || it.id.to_string() == only));
    for dir in core.dirs.iter().filter(|dir| dir.failure().is_none()) {
        for log in all.iter().flat_map(|it| dir.contents().kept.of(it.id, it.deleted_ms)) {
            pace.visit(1).await;
            let log = dir.measure_kept(&log).await;
            let mut replica = KeptReplica {
                topic_id: log.topic_id.0,
                partition: log.partition,
                bytes: i64::try_from(log.bytes.unwrap_or(0)).unwrap_or(i64::MAX),
                is_incomplete: log.is_incomplete,
                ..KeptReplica::default()
            };
            if only.is_empty() {
                kept.push(replica);
            } else if let Some(it) = dir.kept_offsets(&log).await {
                (replica.log_start, replica.local_start) = (it.log_start, it.local_start);
                (replica.committed_end, replica.is_incomplete) =
                    (it.committed_end, it.is_incomplete);
                kept.push(replica);
            }
        }
    }
    let has_offline_dir = !core.node.other_dirs.offline.is_empty()
        || core.dirs.iter().any(|dir| dir.failure().is_some());
    ManageTierResponse { is_done: true, kept, metadata_end, has_offline_dir, ..Default::default() }
}

/// The logs that one core syncs and renames at a time.
const KEEPING_MAX: usize = 32;

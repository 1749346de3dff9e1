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
use replication::controller::restore::{Undelete, origin_of};
use replication::cores::PartitionKey;
use replication::fact::Fact;
use replication::image::{Delta, Image, Topic};
use wire::msg::manage_tier::{KeptReplica, ManageTierResponse};

pub(super) use self::expiry::watch;
use super::BrokerCore;

/// Whether the replicas of a topic are worth keeping. Only [`expiry`] looks at the time.
pub(super) fn is_wanted(image: &Image, deleted: &Deleted) -> bool {
    deleted.state == State::Kept || deleted.heir(image).is_some()
}

/// Keeps the logs that this core has served, many at a time so that they share syncs. One that cannot be kept is deleted.
pub(super) async fn keep_open(core: &Core, logs: Vec<(Rc<Deleted>, Rc<Partition>)>) {
    let keep = async |(deleted, log): (Rc<Deleted>, Rc<Partition>)| {
        let Err(error) = log.keep_deleted(deleted.deleted_ms).await else { return };
        report_loss(core, &deleted.name, log.partition().0, &error.to_string());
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

/// Before an offline replica is deleted: keeps it if this process has left its files alone, or else reports the loss.
/// After a failure, nothing shows where its acknowledged records ended.
pub(super) async fn keep_offline(core: &Core, deleted: &Deleted, key: PartitionKey) {
    let Some(OwnedPartition::Offline { reason, cause, .. }) = core.partitions.owned(key) else {
        return;
    };
    let (topic, partition) = (deleted.name.as_str(), key.partition.0);
    let holder = core.partitions.location(key).map(|it| it.holder);
    if let (OfflineCause::NoStore, Some(HoldingDir::Dir(index))) = (cause, holder)
        && core.dirs[index].topic_of(topic, partition).await == Some(deleted.id)
    {
        keep_unopened(core, &core.dirs[index], deleted, (topic, partition)).await;
    } else {
        report_loss(core, topic, partition, &format!("it is offline: {reason}"));
    }
}

async fn keep_unopened(
    core: &Core,
    dir: &Rc<LogDir>,
    deleted: &Deleted,
    (topic, partition): (&str, i32),
) -> bool {
    match dir.keep_unopened((topic, deleted.id), partition, deleted.deleted_ms).await {
        Ok(true) => return true,
        Ok(false) => report_loss(core, topic, partition, "nothing shows that it is complete"),
        Err(error) => report_loss(core, topic, partition, &error.to_string()),
    }
    false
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
    if is_wanted(image, &deleted) && keep_unopened(core, dir, &deleted, (topic, partition)).await {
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

fn report_loss(core: &Core, topic: &str, partition: i32, why: &str) {
    let broker = core.node.id;
    let text = format!("broker {broker} cannot keep {topic}-{partition} for an undelete: {why}");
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
    dir.inherit_log((&topic.name, topic.id), partition).await?;
    let (me, Some(state)) = (core.node.id, topic.partition(partition)) else { return Ok(Ok(())) };
    // Once the undelete has ended, every partition has had a leader with its records.
    let is_counted_on =
        Undelete::of(image, topic.id).is_some() || state.last_known_elr.contains(&me);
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
            let bytes = i64::try_from(log.bytes.unwrap_or(0)).unwrap_or(i64::MAX);
            let (topic_id, partition) = (log.topic_id.0, log.partition);
            let replica = KeptReplica { topic_id, partition, bytes, ..KeptReplica::default() };
            if only.is_empty() {
                kept.push(replica);
            } else if let Some(it) = dir.kept_offsets(&log).await {
                let (log_start, local_start) = (it.log_start, it.local_start);
                let committed_end = it.committed_end;
                kept.push(KeptReplica { log_start, local_start, committed_end, ..replica });
            }
        }
    }
    ManageTierResponse { is_done: true, kept, metadata_end, ..ManageTierResponse::default() }
}

/// The logs that one core syncs and renames at a time.
const KEEPING_MAX: usize = 32;

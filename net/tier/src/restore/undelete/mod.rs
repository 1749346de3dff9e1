//! `odradek topic undelete`: brings a deleted topic back as a new one, while the cluster works.
//!
//! ```text
//! choose ─ plan ─┬─ a dry run ends here
//!                └─ begin: nothing expires ─ copy the remote segments ─ create the topic ─ aborts ─ end
//! ```
//!
//! The topic [inherits the replicas](from_disks) that the brokers have kept. If they have none, as after a loss of the
//! metadata, a tiered topic comes back from the store alone.
//!
//! The topic gets a new id, because a broker that was down may still have a replica with the old one, and clients
//! have seen that id deleted. The keys of objects contain the id, so they are copied.

mod copy;
mod from_disks;
mod lost;
mod members;
mod readers;
mod shares;

use engine::ids::{PartitionId, TopicId};
use engine::log::RemoteStart;
use engine::tier::names::ObjectKind;
use engine::tier::record::{RemoteSegment, SegmentState};
use lean::{SortedMap, SortedSet};
use net_core::calls::Failure;
use operations::words;
use replication::controller::restore::{Undelete, start_of};
use replication::cores::PartitionKey;
use replication::image::Image;
use wire::msg::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerState, TopicRequest,
};
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use wire::msg::manage_tier::ManageTierRequest;
use wire::primitives::Uuid;
use wire::record::backup::{BackupTopic, RestoredTopic, phase};

pub(crate) use self::from_disks::give_up as give_up_undelete;
use super::apply::{abort_transactions, commit, leader, persist, until_published, validate};
use super::losses::{self, Times};
use super::partition::Log;
use super::plan::{Topic, plan_topic, read_logs, unlisted};
use crate::backup::{is_running, is_tiered};
use crate::check::Ledgers;
use crate::folder::{self, Folder};
use crate::inventory::{Inventory, claims};
use crate::kept::Fate;
use crate::manage::{Job, Task};
use crate::{deleted, metadata_log};

pub(crate) async fn undelete(task: Task<'_>) -> Result<String, String> {
    let old = task.request.topic.as_deref().ok_or("the request names no topic")?;
    let image = deleted::current_image(task).await?;
    match from_disks::choose(task, &image, old)? {
        Some(deleted) => from_disks::run(task, &image, &deleted).await,
        None => from_store(task.with_store().map_err(|_| deleted::not_kept(old))?, old).await,
    }
}

async fn from_store(job: Job<'_>, old: &str) -> Result<String, String> {
    let Job { core, request, report, .. } = job;
    // The fence needs the metadata topic, which may be lost too.
    if metadata_log::topic_id(core).is_some() {
        core.check_fence().await?;
    }
    let mut ledgers = Ledgers::default();
    read_records(job, &mut ledgers).await?;
    // The image is taken after the records, so that it has every topic that they name and that still exists.
    let image = core.broker.controller.current_image().await.map_err(|error| error.to_string())?;
    let source = choose(job, &ledgers, &image, old).await?;
    let undelete = destination(job.into(), &image, source, old)?;
    readers::check(core, old, &undelete.name)?;
    let mut topic = plan(job, &ledgers, old, source).await?;
    (topic.new.name, topic.new.topic_id) = (undelete.name.clone(), undelete.copy.0);
    super::describe(&topic, report);
    let is_created = image.topics().get(undelete.copy).is_some();
    if !is_created {
        check_with_controller(job.into(), &undelete, &topic.new).await?;
        members::check(job.into(), &undelete, old, true).await?;
    }
    let (name, segments) = (&undelete.name, report.count("segments", 0));
    let segments = words::count(segments as usize, "segment", "segments");
    let what = format!("{segments} of the deleted topic {old} as topic {name}");
    if request.is_dry_run {
        return Ok(format!("Would bring back {what}. Nothing was changed."));
    }
    let steps = async {
        if !is_created {
            let logs = topic.logs.iter();
            let all = logs.flat_map(|(at, log)| log.segments.iter().map(|it| (*at, it.clone())));
            begin(job.into(), &undelete, &topic.new, old, (&all.collect::<Vec<_>>(), &mut ledgers))
                .await?;
            // Consumers may have started during the copy.
            members::check(job.into(), &undelete, old, true).await?;
        }
        create(job.into(), &undelete, &topic.new, old).await?;
        job.report.progress("aborting open transactions");
        for partition in topic.logs.keys() {
            abort_old_transactions(job, &topic.new, *partition).await?;
        }
        end(job.into(), &undelete).await
    };
    conclude(job.into(), steps.await, &what)?;
    Ok(format!("Brought back {what}. Records that were not uploaded before the deletion are lost."))
}

async fn check_with_controller(
    task: Task<'_>,
    undelete: &Undelete,
    new: &RestoredTopic,
) -> Result<(), String> {
    validate(task, undelete.step(phase::UNDELETE_BEGUN, new.clone())).await
}

/// Keeps the deleted topic from expiring, and copies its remote segments.
async fn begin(
    task: Task<'_>,
    undelete: &Undelete,
    new: &RestoredTopic,
    old: &str,
    (segments, ledgers): (&[(i32, RemoteSegment)], &mut Ledgers),
) -> Result<(), String> {
    if !segments.is_empty() {
        let first = PartitionKey { topic: undelete.copy, partition: PartitionId(0) };
        metadata_log::partition_for(task.core, first).await?;
        task.core.check_fence().await?;
    }
    commit(task, undelete.step(phase::UNDELETE_BEGUN, new.clone())).await?;
    until_published(task, |it| Undelete::of(it, undelete.copy).is_some()).await?;
    match segments.is_empty() {
        true => Ok(()),
        false => copy::run(task.with_store()?, undelete, old, segments, ledgers).await,
    }
}

/// Creates the topic, unless an earlier attempt has.
async fn create(
    task: Task<'_>,
    undelete: &Undelete,
    new: &RestoredTopic,
    old: &str,
) -> Result<(), String> {
    let exists = |image: &Image| image.topics().get(undelete.copy).is_some();
    if !exists(&deleted::current_image(task).await?) {
        // The copy may have taken hours.
        readers::check(task.core, old, &undelete.name)?;
        // A repetition after a crash no longer knows the old retention, for example.
        task.report.log();
        commit(task, undelete.step(phase::UNDELETE_CREATED, new.clone())).await?;
    }
    task.report.note_change();
    until_published(task, exists).await
}

fn conclude(task: Task<'_>, outcome: Result<(), String>, what: &str) -> Result<(), String> {
    task.core.is_sweep_due.set(true);
    task.report.log();
    let unfinished = |why| format!("the undelete is not finished, so repeat it: {why}");
    outcome.map_err(|why| task.report.with_findings(unfinished(why)))?;
    logging::info!("brought back {what}");
    Ok(())
}

/// Records that a topic is purged. Each broker then removes its replicas, also one that is down now.
pub(crate) async fn purge_replicas(task: Task<'_>, topic: TopicId) -> Result<(), String> {
    let step = Undelete { source: topic, copy: topic, name: String::new() };
    commit(task, step.step(phase::PURGED, RestoredTopic::default())).await
}

/// Before a purge of `topic`: ends the undelete that needs its segments, which then creates no topic.
pub(crate) async fn abandon_undelete(
    job: Task<'_>,
    image: &Image,
    topic: TopicId,
) -> Result<(), String> {
    let undelete = Undelete::of(image, topic).filter(|_| !job.request.is_dry_run);
    let Some(undelete) = undelete else { return Ok(()) };
    let check = |image: &Image| match image.topics().get(undelete.copy) {
        Some(it) => Err(format!("an undelete has created topic {}; finish it first", it.name)),
        None => Ok(()),
    };
    check(image)?;
    end(job, &undelete).await?;
    check(&job.core.broker.controller.current_image().await.map_err(|error| error.to_string())?)
}

async fn read_records(job: Job<'_>, ledgers: &mut Ledgers) -> Result<(), String> {
    let read = persist(job, async || ledgers.read(job).await.map_err(Failure::network));
    read.await.map_err(|failure| failure.to_string())
}

async fn end(job: Task<'_>, undelete: &Undelete) -> Result<(), String> {
    commit(job, undelete.step(phase::UNDELETE_ENDED, RestoredTopic::default())).await?;
    until_published(job, |it| Undelete::of(it, undelete.copy).is_none()).await
}

/// The topic with the requested id, if the store has it. It gets no records, so nothing deletes its objects.
async fn find_in_store(job: Job<'_>, name: &str) -> Result<Option<TopicId>, String> {
    let Job { core, tier, request, report } = job;
    // A slash would lead to another folder.
    let id = request.source.parse::<Uuid>().ok().filter(|_| !name.contains('/'));
    let Some(id) = id.map(TopicId) else { return Ok(None) };
    let objects = format!("{name}-{id}/");
    if !Inventory::of_folder(job, &objects).await?.topics.contains_key(&id) {
        return Ok(None);
    }
    let (mut folders, own) = (folder::survey(tier).await?, folder::own_name(core));
    folders.retain(|_, contents| is_running(contents, core.rt.wall_ms()));
    let owners = claims(job, &folders, own.as_deref()).await?;
    if let Some(owner) = owners.get(&id) {
        return Err(format!(
            "topic {name} with id {id} belongs to cluster {owner}, which ran within the last minute; \
             read it there, or repeat the command a minute after that cluster has stopped"
        ));
    }
    let text = format!(
        "no record names the objects under {}{objects}, so they stay. Check the topic's ACLs, which \
         may be lost too",
        tier.config.prefix
    );
    report.note("unknown_topic", text);
    Ok(Some(id))
}

/// The deleted topic. Without an id only this cluster's records count, because the store may have other
/// clusters' topics.
async fn choose(
    job: Job<'_>,
    ledgers: &Ledgers,
    image: &Image,
    name: &str,
) -> Result<TopicId, String> {
    let (core, wanted) = (job.core, &job.request.source);
    let named = ledgers.partitions().filter(|(_, (it, _))| it == name).map(|(key, _)| key.topic);
    let mut ids = Vec::from_iter(named.collect::<SortedSet<_>>());
    if !ids.iter().any(|id| id.to_string() == *wanted) {
        ids.extend(find_in_store(job, name).await?);
    }
    ids.retain(|id| {
        image.topics().get(*id).is_none()
            && Undelete::of(image, *id).is_none_or(|it| it.source == *id)
            && (wanted.is_empty() || id.to_string() == *wanted)
    });
    match ids[..] {
        [id] if Fate::of(image, &core.config(), id, core.expiry_ms()) == Fate::Released => {
            Err(format!(
                "the grace period of topic {name} has ended, and its segments are being deleted; to save \
             those that are left, raise odradek.tier.delete.grace.ms from {} and repeat the command",
                core.config().tier_settings().delete_grace_ms
            ))
        }
        [id] => Ok(id),
        [] => Err(format!(
            "no deleted topic {name}{} is kept; `odradek topic list --deleted` shows those that are, \
             and `odradek tier check` gives the --id of those that only the store has",
            if wanted.is_empty() { "" } else { " with that id" }
        )),
        _ => Err(format!(
            "several deleted topics had the name {name}, and `odradek tier status` describes them; \
             choose with --id: {}",
            ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        )),
    }
}

/// The unfinished undelete of `source`, whose name was `old`, if it has the requested name, or else a new one.
fn destination(
    job: Task<'_>,
    image: &Image,
    source: TopicId,
    old: &str,
) -> Result<Undelete, String> {
    let name = job.request.new_name.as_deref().unwrap_or(old);
    match Undelete::of(image, source) {
        Some(begun) if begun.name == name => return Ok(begun),
        Some(Undelete { copy, name, .. }) if image.topics().get(copy).is_some() => {
            return Err(format!(
                "an earlier undelete has created topic {name}; finish it with --as {name}"
            ));
        }
        Some(Undelete { copy, name, .. }) => {
            let text = format!(
                "this replaces the unfinished undelete as topic {name}; afterwards `odradek tier purge \
                 {copy}` deletes what that has copied"
            );
            job.report.note("earlier_undelete", text);
        }
        None => {}
    }
    if image.topics().named(name).is_some() {
        return Err(format!("topic {name} exists; choose a free name with --as"));
    }
    let mut id = Uuid::ZERO;
    // As in Kafka, whose tools would take such an id for an option.
    while id.is_zero() || id.to_string().starts_with('-') {
        job.core.rt.fill_random(&mut id.0);
    }
    Ok(Undelete { source, copy: TopicId(id), name: name.to_owned() })
}

/// The logs that the store has of the `wanted` partitions of a deleted topic.
async fn stored_logs(
    job: Job<'_>,
    ledgers: &Ledgers,
    old: &BackupTopic,
    wanted: &dyn Fn(i32) -> bool,
) -> Result<SortedMap<i32, Log>, String> {
    let (name, id, report) = (&old.name, TopicId(old.topic_id), job.report);
    let mut inventory = Inventory::of_folder(job, &format!("{name}-{id}/")).await?;
    let stored = &mut inventory.topics.entry(id).or_default().partitions;
    stored.retain(|index, _| wanted(*index));
    let own = ledgers.partitions().filter(|(key, _)| key.topic == id && wanted(key.partition.0));
    for (key, (_, catalog)) in own {
        let (index, stored) = (key.partition, stored.entry(key.partition.0).or_default());
        for it in catalog.iter() {
            let manifest =
                stored.get(&(it.start, it.id)).and_then(|it| it.of(ObjectKind::Manifest));
            if it.state == SegmentState::DeleteStarted {
                stored.remove(&(it.start, it.id));
            } else if it.state == SegmentState::CopyFinished && manifest.is_none() {
                let text = format!(
                    "{name}-{index}: the segment with offsets {} to {} is left out for lack of a manifest",
                    it.start, it.end
                );
                report.problem("damaged_segment", text);
            }
        }
    }
    let mut logs = read_logs(job, std::slice::from_ref(old), &inventory).await?;
    Ok(logs.remove(&id.0).unwrap_or_default())
}

/// The topic as it comes back, but with its old name and id.
async fn plan(job: Job<'_>, ledgers: &Ledgers, name: &str, id: TopicId) -> Result<Topic, String> {
    let Job { core, request, report, .. } = job;
    let (old, backup_ms) = last_backup(job, id).await?.unwrap_or_else(|| {
        let text = "the backup lacks the topic, so it gets default configs with unlimited retention, and \
                    only the partitions up to the last that has segments";
        report.note("no_backup", text.to_owned());
        (unlisted(name, id), 0)
    });
    let logs = Some(stored_logs(job, ledgers, &old, &|_| true).await?);
    let logs = logs.filter(|it| it.values().any(|log| !log.segments.is_empty()));
    let place = job.tier.config.place();
    let logs = logs.ok_or_else(|| format!("{place} has no intact segment of topic {name}"))?;
    let request = ManageTierRequest { keeps_everything: true, ..request.clone() };
    let topic = plan_topic(&old, logs, &core.config(), &request, report)?;
    losses::compare_topic(&old, &topic, Times { backup_ms, now_ms: core.rt.wall_ms() }, report);
    if (old.retention_ms, old.retention_bytes) != (-1, -1) {
        let text = format!(
            "the topic gets unlimited retention, so that its records do not expire at once; it had \
             retention.ms={} and retention.bytes={}",
            old.retention_ms, old.retention_bytes
        );
        report.note("unlimited_retention", text);
    }
    Ok(topic)
}

/// What the newest backup knows of the topic, and the time of that backup.
async fn last_backup(job: Job<'_>, id: TopicId) -> Result<Option<(BackupTopic, i64)>, String> {
    let Job { core, tier, report, .. } = job;
    let own = &folder::own_name(core).unwrap_or_default();
    let times = folder::survey(tier).await?.remove(own).unwrap_or_default().backups;
    let skipped = |why| report.note("damaged_backup", why);
    Ok(Folder { tier, name: own }.load(&times, skipped).await?.and_then(|it| {
        let mut topics = it.backup.topics.into_iter().chain(it.backup.deleted_topics);
        Some((topics.find(|it| it.topic_id == id.0 && is_tiered(it))?, it.written_ms))
    }))
}

/// Aborts the transactions that the copied segments leave open. Their producers may still run, so a repetition
/// must not abort the ones that they have begun since.
async fn abort_old_transactions(
    job: Job<'_>,
    topic: &RestoredTopic,
    index: i32,
) -> Result<(), String> {
    let start = job.core.with_image(|it| start_of(it, TopicId(topic.topic_id), PartitionId(index)));
    let Some(start) = start.as_deref().and_then(RemoteStart::from_text) else { return Ok(()) };
    let mut open = start.producers();
    if open.is_empty() {
        return Ok(());
    }
    let now = persist(job, async || producers(job, topic, index).await).await;
    let now =
        now.map_err(|it| format!("cannot list the producers of {}-{index}: {it}", topic.name))?;
    open.retain(|(id, old)| {
        now.iter().any(|it| {
            (it.producer_id, it.producer_epoch) == (id.0, i32::from(old.epoch.0))
                && (0..start.offsets().end).contains(&it.current_txn_start_offset)
        })
    });
    abort_transactions(job, topic, index, open).await
}

async fn producers(
    job: Job<'_>,
    topic: &RestoredTopic,
    index: i32,
) -> Result<Vec<ProducerState>, Failure> {
    let broker = leader(job, TopicId(topic.topic_id), index)?;
    // DescribeProducers is also served by a replica that does not lead yet, and may lack producers.
    let earliest =
        ListOffsetsPartition { partition_index: index, current_leader_epoch: -1, timestamp: -2 };
    let wanted = ListOffsetsTopic { name: &topic.name, partitions: vec![earliest].into() };
    let request =
        ListOffsetsRequest { replica_id: -1, topics: vec![wanted].into(), ..Default::default() };
    let frame = job.core.send(broker, &request).await?;
    let response: ListOffsetsResponse<'_> = frame.read().map_err(Failure::network)?;
    let partition = response.topics.first().and_then(|it| it.partitions.first());
    let partition = partition.ok_or_else(|| Failure::network("the response leaves it out"))?;
    Failure::check(partition.error_code)?;

    let wanted = TopicRequest { name: &topic.name, partition_indexes: vec![index].into() };
    let request = DescribeProducersRequest { topics: vec![wanted].into() };
    let frame = job.core.send(broker, &request).await?;
    let response: DescribeProducersResponse<'_> = frame.read().map_err(Failure::network)?;
    let partition = response.topics.first().and_then(|it| it.partitions.first());
    let partition = partition.ok_or_else(|| Failure::network("the response leaves it out"))?;
    Failure::check(partition.error_code).map(|()| partition.active_producers.to_vec())
}

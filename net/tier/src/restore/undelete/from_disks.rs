//! Undeletes a topic whose replicas the brokers have kept. The controller, the brokers and the coordinators do the
//! work; this checks before that nothing is missing, and afterwards that all has come back.

use config::TopicConfig;
use engine::ids::{PartitionId, TopicId};
use engine::tier::record::{RemoteSegment, SegmentState};
use futures_util::{StreamExt, TryStreamExt, stream};
use net_core::calls::Failure;
use operations::words;
use replication::controller::kept::{Deleted, DeletedPartition, State};
use replication::controller::restore::{Undelete, is_lost};
use replication::image::{ConfigMap, Image};
use wire::msg::manage_tier::{ManageTierRequest, TierTopic, action};
use wire::record::backup::{BackupTopic, LostPartition, RestoredConfig, RestoredTopic};

use super::{
    begin, check_with_controller, conclude, create, destination, end, lost, members, read_records,
    readers, shares,
};
use crate::check::Ledgers;
use crate::deleted::{self, Holders};
use crate::manage::Task;
use crate::restore::apply::{leader, persist};
use crate::restore::plan::restored_configs;

/// The kept topic that the request means. `None` leaves the request to the store.
pub(super) fn choose(task: Task<'_>, image: &Image, name: &str) -> Result<Option<Deleted>, String> {
    let request = task.request;
    let mut named = deleted::kept(task, image);
    named.retain(|it| {
        it.name == name && (request.source.is_empty() || it.id.to_string() == request.source)
    });
    // An undelete from the store may have created its topic already.
    named.retain(|it| {
        it.state != State::Kept
            || Undelete::of(image, it.id).is_none_or(|it| image.topics().get(it.copy).is_none())
    });
    let Some(deleted) = deleted::only_one(named, "choose with --id")? else { return Ok(None) };
    let is_placed_anew = request.is_from_store || request.replication_factor != -1;
    match TopicConfig::enables_tiering(&deleted.configs(image)) {
        _ if !is_placed_anew => Ok(Some(deleted)),
        true if deleted.state == State::Kept => Ok(None),
        _ => Err(format!(
            "topic {name} comes back on the brokers that have kept it, so leave out --from-store and \
             --replication-factor; `odradek topic alter` can change its replicas afterwards"
        )),
    }
}

pub(super) async fn run(
    task: Task<'_>,
    image: &Image,
    deleted: &Deleted,
) -> Result<String, String> {
    let (old, report) = (&deleted.name, task.report);
    let undelete = destination(task, image, deleted.id, old)?;
    readers::check(task.core, old, &undelete.name)?;
    let layout = deleted.layout(image).ok_or_else(|| deleted::not_kept(old))?;
    let (name, topic_id) = (undelete.name.clone(), undelete.copy.0);
    let mut new = RestoredTopic { name, topic_id, ..RestoredTopic::default() };
    let (mut holders, mut segments, mut ledgers) = <(Holders, Vec<_>, Ledgers)>::default();
    let is_created = deleted.state != State::Kept;
    if is_created {
        let is_given_up = |index: &i32| is_lost(image, undelete.copy, PartitionId(*index));
        for index in (0..).take(layout.len()).filter(is_given_up) {
            lost::report(task, &new.name, index, "may lack records");
        }
    } else {
        let configs = deleted.configs(image);
        holders = complete_holders(task, image, deleted, &layout).await?;
        new.lost = holders.lost(deleted.id, &layout);
        new.configs = new_configs(task, deleted, configs.clone(), &new.lost)?;
        if TopicConfig::enables_tiering(&configs) {
            let job = task.with_store()?;
            read_records(job, &mut ledgers).await?;
            segments = remote_segments(task, deleted, (&holders, &layout), &ledgers)?;
            segments.extend(lost::start_from_store(job, &ledgers, deleted, &mut new.lost).await?);
        } else {
            report_remote_records(task, deleted, &configs, (&holders, &layout));
        }
        check_with_controller(task, &undelete, &new).await?;
        check_groups(task, deleted, &undelete, &new).await?;
        new.lost.iter().for_each(|it| lost::report(task, &new.name, it.index, &lost::remains(it)));
        describe(task, &new, deleted.id, (&holders, &layout), &segments);
    }
    let what = match *old == new.name {
        true => format!("the deleted topic {old}"),
        false => format!("the deleted topic {old} as topic {}", new.name),
    };
    if task.request.is_dry_run {
        let except = if report.has_problems() { ", except for what is reported" } else { "" };
        return Ok(format!("Would bring back {what}{except}. Nothing was changed."));
    }
    let steps = async {
        if !is_created {
            begin(task, &undelete, &new, old, (&segments, &mut ledgers)).await?;
            if !segments.is_empty() {
                // A disk may have needed its space during the copy.
                holders = complete_holders(task, image, deleted, &layout).await?;
                if holders.lost(deleted.id, &layout).len() != new.lost.len() {
                    return Err("the brokers' replicas have changed during the copy".to_owned());
                }
                check_groups(task, deleted, &undelete, &new).await?;
            }
        }
        create(task, &undelete, &new, old).await?;
        let shares = shares::restore(task, deleted, undelete.copy).await;
        finish_all(task, &new, deleted.id, (&holders, &layout)).await?;
        shares.and(members::settle(task, undelete.copy).await)?;
        end(task, &undelete).await
    };
    conclude(task, steps.await, &what)?;
    Ok(match report.has_problems() {
        true => format!("Brought back {what}, except for what is reported."),
        false => format!(
            "Brought back {what}, with its records, its configs and the offsets of its groups."
        ),
    })
}

/// Ends an undelete that has created its topic and cannot finish, without waiting for the groups.
pub(crate) async fn give_up(
    task: Task<'_>,
    deleted: &Deleted,
    undelete: &Undelete,
) -> Result<String, String> {
    let (name, topic_id) = (undelete.name.clone(), undelete.copy.0);
    let what =
        format!("the rest of the undelete as topic {name}, whose groups may lack their offsets");
    if task.request.is_dry_run {
        return Ok(format!("Would give up {what}. Nothing was changed."));
    }
    let layout = deleted.layout(&task.core.image()).unwrap_or_default();
    let new = RestoredTopic { name, topic_id, ..RestoredTopic::default() };
    if let Err(why) = finish_all(task, &new, deleted.id, (&Holders::default(), &layout)).await {
        let text = format!(
            "transactions that were open at the deletion may stay open and stop read_committed consumers; if the topic \
             is to stay, abort those that Kafka's `kafka-transactions find-hanging` shows. {why}"
        );
        task.report.problem("open_transactions", text);
    }
    task.report.log();
    end(task, undelete).await.map_err(|why| task.report.with_findings(why))?;
    task.core.is_sweep_due.set(true);
    logging::info!("gave up {what}");
    Ok(format!("Gave up {what}."))
}

/// Fails if running consumers would skip records.
async fn check_groups(
    task: Task<'_>,
    deleted: &Deleted,
    undelete: &Undelete,
    new: &RestoredTopic,
) -> Result<(), String> {
    members::check(task, undelete, &deleted.name, !new.lost.is_empty()).await?;
    shares::check(task, deleted).await
}

/// The replicas of the topic, if they suffice for every partition, or the operator accepts that they do not.
async fn complete_holders(
    task: Task<'_>,
    image: &Image,
    deleted: &Deleted,
    layout: &[DeletedPartition],
) -> Result<Holders, String> {
    task.report.progress("looking for the replicas");
    let holders = Holders::of(task, image, Some(deleted.id)).await;
    let Some(why) = holders.obstacle(task, image, (deleted, layout), task.request.keeps_gaps)
    else {
        return Ok(holders);
    };
    let otherwise = match TopicConfig::enables_tiering(&deleted.configs(image)) {
        true => "; --from-store brings back the records that were uploaded",
        false => "",
    };
    Err(format!("topic {} cannot come back whole: {why}{otherwise}", deleted.name))
}

/// The old configs, with unlimited retention if the request wants that, or if groups go back into the remains of a
/// `lost` partition. If retention overtook those, their consumers would skip to the end by default.
fn new_configs(
    Task { core, request, report, .. }: Task<'_>,
    deleted: &Deleted,
    mut configs: ConfigMap,
    lost: &[LostPartition],
) -> Result<Vec<RestoredConfig>, String> {
    let listed = |configs: ConfigMap| {
        configs.into_iter().map(|(name, value)| RestoredConfig { name, value }).collect()
    };
    let old = TopicConfig::effective(&core.config(), &configs);
    let retention_ms = old.retention_ms.unwrap_or(-1);
    let retention_bytes =
        old.retention_bytes.map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX));
    if !old.cleanup_policy.delete || (retention_ms, retention_bytes) == (-1, -1) {
        return Ok(listed(configs));
    }
    if !request.keeps_everything && lost.iter().all(|it| it.holders.is_empty()) {
        let age_ms = core.rt.wall_ms().saturating_sub(deleted.deleted_ms);
        if (0..age_ms).contains(&retention_ms) {
            return Err(format!(
                "topic {} has retention.ms={retention_ms} and was deleted {} ago, so its records would \
                 expire at once; give --keep-everything",
                deleted.name,
                words::span(age_ms)
            ));
        }
        return Ok(listed(configs));
    }
    let text = format!(
        "the topic gets unlimited retention, so that its records do not expire before they are read; it had \
         retention.ms={retention_ms} and retention.bytes={retention_bytes}"
    );
    report.note("unlimited_retention", text);
    if old.remote_storage_enable {
        let configs = listed(configs);
        let old = BackupTopic { configs, retention_ms, retention_bytes, ..BackupTopic::default() };
        return Ok(listed(restored_configs(&old, &core.config(), true)));
    }
    configs
        .extend(["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned())));
    Ok(listed(configs))
}

/// The finished segments of a tiered topic, with their partitions. They must reach to where the replicas begin.
fn remote_segments(
    task: Task<'_>,
    deleted: &Deleted,
    (holders, layout): (&Holders, &[DeletedPartition]),
    ledgers: &Ledgers,
) -> Result<Vec<(i32, RemoteSegment)>, String> {
    let mut segments = Vec::new();
    for (index, partition) in (0..).zip(layout) {
        let replicas = || holders.complete(deleted.id, index, partition);
        // A lost partition gets its segments by its start.
        let Some(start) = replicas().map(|it| it.log_start).max() else { continue };
        let all = ledgers.catalog(deleted.id, index).into_iter().flat_map(|it| it.iter());
        let mut finished: Vec<_> =
            all.filter(|it| it.state == SegmentState::CopyFinished).collect();
        finished.sort_by_key(|it| it.start);
        let reach =
            |at: i64, it: &RemoteSegment| if it.start <= at { at.max(it.end + 1) } else { at };
        let gap = finished.iter().fold(start, reach);
        if replicas().any(|it| it.local_start > gap) {
            let text = format!("{}-{index} lacks the remote segment at offset {gap}", deleted.name);
            if !task.request.keeps_gaps {
                return Err(format!(
                    "{text}; --keep-gaps brings back the rest, and consumers stop there"
                ));
            }
            task.report.problem("gap", text);
        }
        let original = |it: &RemoteSegment| RemoteSegment {
            state: SegmentState::CopyStarted,
            upload: None,
            ..it.clone()
        };
        segments.extend(finished.iter().map(|it| (index, original(it))));
    }
    Ok(segments)
}

/// A topic that has lost `remote.storage.enable`, as in a recovery of the metadata, comes back without its remote records.
fn report_remote_records(
    task: Task<'_>,
    Deleted { name, id, .. }: &Deleted,
    configs: &ConfigMap,
    (holders, layout): (&Holders, &[DeletedPartition]),
) {
    let mut replicas = (0..).zip(layout).flat_map(|(index, it)| holders.complete(*id, index, it));
    let may_have_some = task.with_store().is_ok()
        && !TopicConfig::effective(&task.core.config(), configs).cleanup_policy.compact;
    if may_have_some && replicas.any(|it| it.local_start > it.log_start) {
        let text = format!(
            "topic {name} lacked remote.storage.enable=true, so its remote records stay in the store; \
             afterwards, `odradek tier undelete {name} --id {id} --as NEW-NAME` brings them back"
        );
        task.report.problem("gap", text);
    }
}

fn describe(
    task: Task<'_>,
    new: &RestoredTopic,
    source: TopicId,
    (holders, layout): (&Holders, &[DeletedPartition]),
    segments: &[(i32, RemoteSegment)],
) {
    let mut topic = TierTopic {
        name: new.name.clone(),
        partitions: i32::try_from(layout.len()).unwrap_or(i32::MAX),
        replication_factor: layout
            .first()
            .and_then(|it| it.replicas.len().try_into().ok())
            .unwrap_or(-1),
        segments: task.report.count("segments", segments.len()),
        bytes: segments.iter().map(|(_, it)| i64::from(it.size)).sum(),
        offsets: 0,
    };
    for (index, partition) in (0..).zip(layout) {
        let best = holders.complete(source, index, partition).max_by_key(|it| it.committed_end);
        if let Some(it) = best.or_else(|| holders.largest(source, index)) {
            topic.bytes += it.bytes;
            topic.offsets += (it.committed_end - it.log_start).max(0);
        }
    }
    task.report.topic(topic);
}

async fn finish_all(
    task: Task<'_>,
    new: &RestoredTopic,
    source: TopicId,
    (holders, layout): (&Holders, &[DeletedPartition]),
) -> Result<(), String> {
    task.report.progress("waiting for the leaders");
    let finished = stream::iter((0..).zip(layout)).map(|(index, partition)| async move {
        let due = holders.complete(source, index, partition).map(|it| it.committed_end).max();
        let finished = finish_partition(task, new, (index, partition), due.unwrap_or(0)).await;
        let (id, partition) = (TopicId(new.topic_id), PartitionId(index));
        match finished {
            // Its replicas may never open, which must not keep the undelete from ending.
            Err(why) if task.core.with_image(|it| is_lost(it, id, partition)) => {
                task.report.problem("lost_partition", why);
                Ok(())
            }
            finished => finished,
        }
    });
    finished.buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
}

/// Waits for a partition's leader, checks that its log reaches the offset `due`, and ends its old transactions.
async fn finish_partition(
    task: Task<'_>,
    new: &RestoredTopic,
    (index, old): (i32, &DeletedPartition),
    due: i64,
) -> Result<(), String> {
    let request = ManageTierRequest {
        action: action::SETTLE_UNDELETED,
        source: new.topic_id.to_string(),
        partition: index,
        leader_epoch: old.leader_epoch.0,
        ..ManageTierRequest::default()
    };
    let settled = persist(task, async || {
        let leader = leader(task, TopicId(new.topic_id), index)?;
        let response = deleted::call_part(task.core, leader, &request).await?;
        response.findings.into_iter().for_each(|it| task.report.problem(&it.kind, it.message));
        Failure::check(response.error_code)?;
        Ok(response.counts.iter().find(|it| it.name == "end").map_or(0, |it| it.value))
    });
    let name = format!("{}-{index}", new.name);
    let end = settled.await.map_err(|why| {
        format!("{name} does not serve yet, and `odradek status` says why: {why}")
    })?;
    if end < due {
        let text = format!(
            "{name} had reached offset {due}, but its replicas have lost the records from {end} on"
        );
        task.report.problem("lost_tail", text);
    }
    Ok(())
}

const PARTITIONS_AT_ONCE: usize = 16;

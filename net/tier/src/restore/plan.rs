//! Decides what a restore creates. It changes nothing, and reports what will be missing.

use config::{Config, TopicConfig};
use engine::ids::TopicId;
use engine::rt::store::StoreErrorKind;
use engine::tier::manifest::Manifest;
use engine::tier::names::{ObjectKind, ParsedName};
use engine::tier::record::SegmentId;
use futures_util::{StreamExt, TryStreamExt, stream};
use lean::{SortedMap, SortedSet};
use wire::msg::manage_tier::ManageTierRequest;
use wire::primitives::Uuid;
use wire::record::backup::{
    BackupGroup, BackupLog, BackupTopic, RestoredConfig, RestoredPartition, RestoredSetting,
    RestoredTopic,
};
use wire::record::metadata::MetadataRecord;

use super::conflicts::reject_mixed;
use super::losses::{self, Times};
use super::partition::{Log, MANIFESTS_MAX};
use super::source::Source;
use super::{compacted, schema_log};
use crate::backup::{configs_of, is_tiered};
use crate::delete::ATTEMPTS;
use crate::folder::{KAFKA, failed};
use crate::inventory::Inventory;
use crate::manage::Job;
use crate::report::Report;

/// All that a restore writes.
pub(super) struct Plan {
    pub(super) topics: Vec<Topic>,
    pub(super) groups: Vec<BackupGroup>,
    pub(super) settings: Vec<RestoredSetting>,
    pub(super) next_producer_id: i64,
}

/// A topic with the logs of its partitions, if it is tiered.
pub(super) struct Topic {
    pub(super) new: RestoredTopic,
    pub(super) logs: SortedMap<i32, Log>,
    /// The records of the topic's partitions, if it is compacted and the backup has them.
    pub(super) saved: Vec<BackupLog>,
    /// The changes of the topic's configs that follow once the saved records are written.
    pub(super) later: Vec<RestoredSetting>,
}

type Configs = SortedMap<String, String>;

impl Plan {
    pub(super) async fn make(
        job: Job<'_>,
        source: &Source,
        mut inventory: Inventory,
    ) -> Result<Self, String> {
        let Job { core, request, report, .. } = job;
        let backup = source.backup.as_ref().map(|it| it.backup.clone()).unwrap_or_default();
        let written_ms = source.backup.as_ref().map_or(0, |it| it.written_ms);
        let with_unlisted = request.with_unlisted || source.name == KAFKA;
        if with_unlisted {
            date_namesakes(job, &backup.topics, &mut inventory).await?;
        }
        let is_claimed = |id| source.claims.contains_key(&id);
        let mut chosen =
            choose_topics(backup.topics, written_ms, &inventory, is_claimed, with_unlisted, report);
        if request.keeps_everything {
            adopt_local_retention(&mut chosen, &backup.settings);
        }
        if chosen.is_empty() {
            return Err(format!("{} has neither a backup nor segments", job.tier.config.place()));
        }
        if source.name == KAFKA {
            report.note("no_backup", NO_BACKUP.to_owned());
        }
        let mut logs = read_logs(job, &chosen, &inventory).await?;
        let node = core.config();
        let times = Times { backup_ms: written_ms, now_ms: core.rt.wall_ms() };
        let plan = |mut old: BackupTopic| {
            schema_log::lock_if_lost(&mut old, written_ms, report);
            let logs = logs.remove(&old.topic_id).unwrap_or_default();
            let topic = plan_topic(&old, logs, &node, request, report)?;
            losses::compare_topic(&old, &topic, times, report);
            compacted::plan(old, topic, times, report)
        };
        let topics = chosen.into_iter().map(plan).collect::<Result<Vec<_>, _>>()?;
        let seen = topics.iter().flat_map(|it| it.logs.values()).map(|log| log.highest_producer_id);
        let next_producer_id =
            seen.fold(backup.next_producer_id, i64::max).saturating_add(PRODUCER_ID_STEP);
        let groups = cut_offsets(backup.groups, &topics, report);
        Ok(Self { topics, groups, settings: backup.settings, next_producer_id })
    }
}

/// Dates the topics that share a name by what their manifests state. A copy of the bucket gives all objects
/// later times, in any order.
async fn date_namesakes(
    Job { tier, .. }: Job<'_>,
    listed: &[BackupTopic],
    inventory: &mut Inventory,
) -> Result<(), String> {
    let mut ids = SortedMap::<String, SortedSet<TopicId>>::new();
    let stored = inventory.topics.iter().map(|(id, it)| (&it.name, *id));
    for (name, id) in stored.chain(listed.iter().map(|it| (&it.name, TopicId(it.topic_id)))) {
        ids.entry(name.clone()).or_default().insert(id);
    }
    let uploaded_ms = async |name: ParsedName| {
        let key = &name.key(&tier.config.prefix, name.kind);
        let get = tier.retry(ATTEMPTS, async |store| store.get(key, 0..Manifest::BYTES_MAX).await);
        match get.await {
            Ok(bytes) => {
                Ok(Manifest::decode(&bytes).ok().and_then(|it| Some(it.segment?.1.event_ms)))
            }
            Err(error) if error.kind == StoreErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", key, &error)),
        }
    };
    for (&topic_id, topic) in inventory.topics.iter_mut().filter(|(_, it)| ids[&it.name].len() > 1)
    {
        let latest = topic.partitions.iter().filter_map(|(&partition, segments)| {
            let finished = segments.iter().filter(|(_, it)| it.of(ObjectKind::Manifest).is_some());
            let (start, id) = finished.map(|(key, _)| *key).max()?;
            let id = SegmentId { topic: topic.name.clone(), topic_id, partition, id };
            Some(ParsedName { id, start, kind: ObjectKind::Manifest })
        });
        let reads = stream::iter(latest).map(&uploaded_ms).buffer_unordered(MANIFESTS_MAX);
        let times: Vec<Option<i64>> = reads.try_collect().await?;
        // The uploader's clock may have been ahead.
        let stated_ms = times.into_iter().flatten().max().unwrap_or(i64::MAX);
        topic.manifest_ms = topic.manifest_ms.min(stated_ms);
    }
    Ok(())
}

/// The topics of the backup that was written at `written_ms`, corrected by what the store shows since.
pub(super) fn choose_topics(
    listed: Vec<BackupTopic>,
    written_ms: i64,
    inventory: &Inventory,
    is_claimed: impl Fn(TopicId) -> bool,
    with_unlisted: bool,
    report: &Report,
) -> Vec<BackupTopic> {
    let mut stored: SortedMap<_, _> = inventory.topics.iter().collect();
    // The topics by name, each with the latest time at which it existed. Only manifests count for that, because
    // the other writes of an interrupted upload may land after the topic is deleted.
    let mut chosen = SortedMap::new();
    for mut topic in listed {
        let objects = stored.remove(&TopicId(topic.topic_id));
        let (newest_ms, manifest_ms) = objects.map_or((0, 0), |it| (it.newest_ms, it.manifest_ms));
        if newest_ms > written_ms && !is_tiered(&topic) {
            topic
                .configs
                .retain(|it| !["remote.storage.enable", "cleanup.policy"].contains(&&*it.name));
            topic.configs.extend([
                config("remote.storage.enable", "true"),
                config("cleanup.policy", "delete"),
            ]);
        }
        chosen.insert(topic.name.clone(), (written_ms.max(manifest_ms), topic));
    }
    for (id, topic) in stored.into_iter().filter(|(id, _)| !is_claimed(**id)) {
        let name = &topic.name;
        if !with_unlisted {
            let text = format!(
                "topic {name} with id {id} has segments but is not in the backup, so it was deleted or is newer; --unlisted restores it"
            );
            report.note("unlisted_topic", text);
            continue;
        }
        let new = unlisted(name, *id);
        let is_newest = chosen.get(name).is_none_or(|(other_ms, _)| *other_ms < topic.manifest_ms);
        let older = if is_newest {
            chosen.insert(name.clone(), (topic.manifest_ms, new)).map(|it| it.1)
        } else {
            Some(new)
        };
        if let Some(older) = older {
            let text = format!(
                "topic {name} with id {} is left out, because a newer one has its name",
                older.topic_id
            );
            report.note("replaced_topic", text);
        }
    }
    chosen.into_values().map(|(_, topic)| topic).collect()
}

/// A tiered topic whose configs are unknown.
pub(super) fn unlisted(name: &str, id: TopicId) -> BackupTopic {
    BackupTopic {
        name: name.to_owned(),
        topic_id: id.0,
        replication_factor: -1,
        configs: vec![
            config("remote.storage.enable", "true"),
            config("cleanup.policy", "delete"),
            config("local.retention.ms", LOCAL_RETENTION_MS),
        ],
        ..BackupTopic::default()
    }
}

/// Gives the tiered topics the local retention that was the brokers' default. That default is restored
/// after the topics, too late for [`restored_configs`] to see it.
fn adopt_local_retention(topics: &mut [BackupTopic], settings: &[RestoredSetting]) {
    for setting in settings {
        if let Ok((MetadataRecord::Config(it), _)) = MetadataRecord::decode(&setting.record)
            && let Some(key) = it.name.strip_prefix("log.")
            && key.starts_with("local.retention.")
            && let Some(value) = &it.value
        {
            let lacks_it =
                |it: &&mut BackupTopic| is_tiered(it) && !configs_of(it).contains_key(key);
            topics.iter_mut().filter(lacks_it).for_each(|it| it.configs.push(config(key, value)));
        }
    }
}

pub(super) fn config(name: &str, value: &str) -> RestoredConfig {
    RestoredConfig { name: name.to_owned(), value: value.to_owned() }
}

/// The logs of the tiered partitions that have objects.
pub(super) async fn read_logs(
    job: Job<'_>,
    topics: &[BackupTopic],
    inventory: &Inventory,
) -> Result<SortedMap<Uuid, SortedMap<i32, Log>>, String> {
    job.report.progress("reading the manifests");
    let mut reads = Vec::new();
    for topic in topics.iter().filter(|it| is_tiered(it)) {
        let topic_id = TopicId(topic.topic_id);
        let stored = inventory.topics.get(&topic_id).filter(|it| it.name == topic.name);
        reads.extend(
            stored
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|(partition, segments)| (topic, *partition, segments)),
        );
    }
    let reads = stream::iter(reads).map(|(topic, partition, segments)| async move {
        let (name, topic_id) = (topic.name.clone(), TopicId(topic.topic_id));
        let of = SegmentId { topic: name, topic_id, partition, id: Uuid::ZERO };
        let log_start =
            topic.partitions.get(partition as usize).map_or(0, |it| it.log_start_offset);
        let log = Log::read(job, &of, segments, log_start.max(0)).await?;
        job.report.count("unused_segments", segments.len() - log.segments.len());
        Ok::<_, String>((of, log))
    });
    let read: Vec<(SegmentId, Log)> = reads.buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    let segments: Vec<_> = read.iter().map(|(of, log)| (of, log.segments.as_slice())).collect();
    reject_mixed(job, &segments).await?;
    let mut logs = SortedMap::<Uuid, SortedMap<i32, Log>>::new();
    for (of, log) in read {
        logs.entry(of.topic_id.0).or_default().insert(of.partition, log);
    }
    Ok(logs)
}

/// `logs` has those partitions that have objects.
pub(super) fn plan_topic(
    old: &BackupTopic,
    mut logs: SortedMap<i32, Log>,
    node: &Config,
    request: &ManageTierRequest,
    report: &Report,
) -> Result<Topic, String> {
    let (name, is_tiered) = (&old.name, is_tiered(old));
    let count = old.partitions.len().max(logs.keys().last().map_or(0, |last| *last as usize + 1));
    if count > replication::controller::NEW_PARTITIONS_MAX {
        let limit = replication::controller::NEW_PARTITIONS_MAX;
        return Err(format!("topic {name} has {count} partitions, and the limit is {limit}"));
    }
    if !is_tiered && old.logs.is_empty() && old.unsaved.is_none() {
        report
            .note("untiered_topic", format!("topic {name} was not tiered, so it comes back empty"));
    } else if is_tiered && logs.values().all(|log| log.segments.is_empty()) {
        let text = format!(
            "topic {name} has no segment in this store, so it comes back empty; if it had uploaded some, \
             check the folder in odradek.tier.url"
        );
        report.note("empty_topic", text);
    }
    let mut partitions = Vec::with_capacity(count);
    for index in 0..count as i32 {
        let saved = old.partitions.get(index as usize).cloned().unwrap_or_default();
        let (mut epoch, mut start) = (saved.leader_epoch, String::new());
        if is_tiered {
            let log =
                logs.entry(index).or_insert_with(|| Log::empty(saved.log_start_offset.max(0)));
            describe_losses(&format!("{name}-{index}"), log, report);
            epoch = log.start.epochs().last().map_or(epoch, |(last, _)| epoch.max(*last));
            start = if log.start.offsets().end > 0 { log.start.to_text() } else { start };
        }
        partitions
            .push(RestoredPartition { leader_epoch: epoch.saturating_add(EPOCH_STEP), start });
    }
    let configs = restored_configs(old, node, request.keeps_everything && is_tiered);
    let replication_factor = Some(request.replication_factor).filter(|it| *it != -1);
    let new = RestoredTopic {
        name: name.clone(),
        topic_id: old.topic_id,
        replication_factor: replication_factor.unwrap_or(old.replication_factor),
        configs: configs.into_iter().map(|(name, value)| RestoredConfig { name, value }).collect(),
        partitions,
        was_mirrored: old.was_mirrored,
        lost: Vec::new(),
    };
    Ok(Topic { new, logs, saved: Vec::new(), later: Vec::new() })
}

fn describe_losses(partition: &str, log: &Log, report: &Report) {
    let log_start = log.start.offsets().start;
    for gap in &log.gaps {
        let effect = match gap.end <= log_start {
            true => format!(
                "so the log begins at {log_start}; --keep-gaps restores the older records too"
            ),
            false => "so consumers stop there until they seek past them".to_owned(),
        };
        report.problem(
            "gap",
            format!(
                "{partition}: no segment has offsets {} to {}, {effect}",
                gap.start,
                gap.end - 1
            ),
        );
    }
    for (id, producer) in log.start.producers() {
        let first = producer.current_txn_first.map_or(-1, |it| it.0);
        let text = format!(
            "{partition}: the transaction of producer {} from offset {first} on is aborted, although it may have been committed",
            id.0
        );
        report.note("aborted_transaction", text);
    }
}

/// The topic's overrides, and its old retention if this cluster's default would change that.
pub(super) fn restored_configs(
    old: &BackupTopic,
    node: &Config,
    keeps_everything: bool,
) -> Configs {
    let mut configs = configs_of(old);
    let here = TopicConfig::effective(node, &configs);
    let bytes_here = here.retention_bytes.map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX));
    for (key, before, here_is, local_here) in [
        (
            "retention.ms",
            old.retention_ms,
            here.retention_ms.unwrap_or(-1),
            here.local_retention_ms,
        ),
        ("retention.bytes", old.retention_bytes, bytes_here, here.local_retention_bytes),
    ] {
        let local = format!("local.{key}");
        if keeps_everything && here.remote_log_copy_disable {
            // Without uploads, the local retention must equal the full one.
            configs.remove(&local);
        } else if keeps_everything && before >= 0 && local_here == TopicConfig::LOCAL_AS_FULL {
            // The disks must not keep everything too.
            configs.insert(local, before.to_string());
        }
        if keeps_everything || before != here_is {
            configs.insert(key.to_owned(), if keeps_everything { -1 } else { before }.to_string());
        }
    }
    configs
}

/// An offset beyond the end would later skip new records, and one before the start may reset to the end.
pub(super) fn cut_offsets(
    mut groups: Vec<BackupGroup>,
    topics: &[Topic],
    report: &Report,
) -> Vec<BackupGroup> {
    let topics: SortedMap<_, _> = topics.iter().map(|it| (it.new.topic_id, it)).collect();
    for group in &mut groups {
        let (mut cut, mut example) = (0, None);
        group.offsets.retain_mut(|it| {
            let has_it = |topic: &&&Topic| {
                usize::try_from(it.partition).is_ok_and(|it| it < topic.new.partitions.len())
            };
            let Some(topic) = topics.get(&it.topic_id).filter(has_it) else { return false };
            if let Some(saved) = topic.saved.get(it.partition as usize) {
                // Those records are numbered anew, and the group goes on at the same one.
                it.offset = saved.offsets.partition_point(|old| *old < it.offset) as i64;
                return true;
            }
            let log = topic.logs.get(&it.partition).map_or(0..0, |log| log.start.offsets());
            let inside = it.offset.max(log.start).min(log.end);
            if inside != it.offset {
                cut += 1;
                example = example.or(Some((&topic.new.name, it.partition, it.offset, inside)));
            }
            it.offset = inside;
            true
        });
        if let Some((topic, partition, saved, inside)) = example {
            let text = format!(
                "{cut} of the offsets of group {} lay outside the restored logs and are moved, for example \
                 in {topic}-{partition} from {saved} to {inside}",
                group.group_id
            );
            report.note("offsets_cut", text);
        }
    }
    groups.retain(|it| !it.offsets.is_empty());
    groups
}

/// Clients remember epochs and ids that the lost cluster gave out after its last backup.
const EPOCH_STEP: i32 = 10_000;
const PRODUCER_ID_STEP: i64 = 1_000_000_000;
/// For a topic whose configs are unknown: a day.
const LOCAL_RETENTION_MS: &str = "86400000";
const PARTITIONS_AT_ONCE: usize = 4;
const NO_BACKUP: &str = "the store has no backup, as after Apache Kafka: topics get unlimited retention and \
    only the partitions up to the last that has segments, and no configs, ACLs or offsets come back. Kafka \
    does not notice a restore, so it must never start again with this store";

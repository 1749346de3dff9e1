//! Writes what a restore needs besides the segments: topics, configs, ACLs, quotas, the groups' offsets,
//! and the records of some compacted topics. One broker does that, if something has changed.

mod compacted;
mod groups;
pub(super) mod records;
mod samples;
pub(super) mod starts;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::{Config, TopicConfig};
use engine::ids::{BrokerId, PartitionId, TopicId};
use engine::rt::Instant;
use engine::tier::record::METADATA_TOPIC;
use engine::tier::{Tier, TierJobError, backup};
use lean::SortedMap;
use net_core::core::deadlines::millis;
use net_core::peer::offsets::{EARLIEST, LATEST, LATEST_TIERED, Leaders};
use replication::cores::PartitionKey;
use replication::image::{ConfigResource, Image, ResourceKind, Topic};
use wire::record::backup::{Backup, BackupPartition, BackupTopic, RestoredConfig, RestoredSetting};
use wire::record::metadata::MetadataRecord;

use self::samples::Sampler;
use super::folder::{self, Contents, Folder, Loaded, backup_name};
use super::kept::Fate;
use super::manage::Job;
use super::{TierCore, fence};

/// Why parts of a backup are missing, or are those of the backup before. Each has the kind of its finding.
type Stale = Vec<(&'static str, String)>;

/// The outcome of one round.
struct Written {
    /// The key of the backup that is the newest now.
    key: String,
    stale: Stale,
    /// The folders of other clusters that use the prefix now.
    neighbours: Vec<String>,
}

/// Writes backups while it is this broker's turn, forever.
pub(super) async fn run(core: Rc<TierCore>, tier: Rc<Tier>) {
    let (mut due, mut saved_topics) = (Instant::default(), None);
    let (mut failures, mut failed_checks, mut neighbours) = (0u32, 0u32, Vec::new());
    let (mut stale_backups, mut sampler) = (0u32, Sampler::default());
    while !core.is_draining() {
        core.rt
            .sleep(if failures > 0 { fence::period(&tier) } else { fence::period(&tier).min(POLL) })
            .await;
        if core.with_image(writer) != Some(core.node.id) {
            (failures, failed_checks) = (0, 0);
            (saved_topics, sampler) = (None, Sampler::default());
            tier.set_backup_failure(compacted::create_folder(&core).await.err());
            continue;
        }
        // This is how `odradek status` learns of a restore that holds the cluster back.
        match core.check_fence().await {
            Ok(()) => failed_checks = 0,
            Err(TierJobError::Stop(_)) => continue,
            Err(TierJobError::Retry(reason) | TierJobError::AwaitOperator(reason)) => {
                failed_checks = failed_checks.saturating_add(1);
                // A single failure is usual while a broker restarts.
                if failed_checks > 1 {
                    tier.set_backup_failure(Some(reason));
                }
                continue;
            }
        }
        if failures == 0 {
            tier.set_backup_failure(None);
        }
        // A restore leaves out a topic that is in no backup, so a new one does not wait for the interval.
        let topics: Vec<_> = core.with_image(|image| tiered(image).map(|it| it.id).collect());
        let topics = Some((topics, compacted::Selection::of(&core.config(), &core.image())));
        if core.rt.now() < due && topics == saved_topics {
            continue;
        }
        let failure = match write(&core, &tier, &mut sampler).await {
            Ok(written) => {
                for name in written.neighbours.iter().filter(|it| !neighbours.contains(*it)) {
                    logging::warn!("{}", shared_with(name));
                }
                (saved_topics, neighbours) = (topics, written.neighbours);
                // Only a few early retries, because each backup replaces an older one.
                stale_backups =
                    written.stale.first().map_or(0, |_| stale_backups.saturating_add(1));
                let is_retried = (1..=2).contains(&stale_backups);
                let pause_ms = if is_retried { 0 } else { tier.config.backup_interval_ms };
                due = core.rt.now() + millis(pause_ms);
                summary(&written.stale)
            }
            Err(reason) => Some(reason),
        };
        failures = if failure.is_some() { failures.saturating_add(1) } else { 0 };
        tier.set_backup_failure(failure.filter(|_| failures > 1 && !core.is_draining()));
        if let Some(reason) = tier.backup_failure()
            && let Some(suppressed) = core.log_limit.pass(core.rt.now())
        {
            logging::warn!(
                suppressed,
                "the backup of the cluster's metadata is not up to date: {reason}"
            );
        }
    }
}

/// The reasons as one text. A status shows only its beginning.
fn summary(stale: &Stale) -> Option<String> {
    let reasons = stale.iter().map(|(_, why)| why.as_str()).collect::<Vec<_>>().join(". Also, ");
    match stale.len() {
        0 => None,
        1 => Some(reasons),
        count => Some(format!("`odradek tier backup` lists {count} problems: {reasons}")),
    }
}

/// The leader of the metadata topic's first partition. If there is none, or it cannot write backups, the
/// first live broker that can.
fn writer(image: &Image) -> Option<BrokerId> {
    let topic = image.topics().named(METADATA_TOPIC)?;
    let leader = image.topics().partition(topic.id, PartitionId(0))?.leader;
    let able = image.brokers().iter().filter(|it| it.serves_tiers() && !it.fenced);
    able.map(|it| it.id).min_by_key(|id| (Some(*id) != leader, *id))
}

/// `odradek tier backup`.
pub(super) async fn on_request(Job { core, tier, report, .. }: Job<'_>) -> Result<String, String> {
    report.progress("writing a backup");
    compacted::create_folder(core).await?;
    core.check_fence().await?;
    let written = write(core, tier, &mut Sampler::default()).await?;
    let but = if written.stale.is_empty() { "" } else { ", apart from these problems" };
    written.stale.into_iter().for_each(|(kind, reason)| report.problem(kind, reason));
    Ok(format!("The backup {} is up to date{but}.", written.key))
}

/// Whether a cluster has written to its folder in the last minutes.
pub(super) fn is_running(contents: &Contents, now_ms: i64) -> bool {
    let is_recent = |at: i64| millis(now_ms.saturating_sub(at)) < fence::silence(Duration::MAX);
    !contents.is_restored && contents.alive_ms.is_some_and(is_recent)
}

/// What the operator is told about such a cluster.
pub(super) fn shared_with(name: &str) -> String {
    format!(
        "cluster {name} uses the same store and prefix; neither touches the other's segments, but a \
         restore then needs --from, so better give each its own prefix"
    )
}

async fn write(core: &Rc<TierCore>, tier: &Tier, sampler: &mut Sampler) -> Result<Written, String> {
    let name = &folder::own_name(core).ok_or("the cluster has no tiered topic yet")?;
    let (folder, mut folders) = (Folder { tier, name }, folder::survey(tier).await?);
    let mut times = folders.remove(name).unwrap_or_default().backups;
    let mut is_newest = true;
    let before = folder.load(&times, |_| is_newest = false).await?;
    // A restore takes objects that are newer than this time as a sign that the backup is behind.
    let began_ms = core.stamp_ms();
    let (new, stale) = gather(core, tier, before.as_ref(), sampler).await?;
    let covered = before.as_ref().map(|it| it.starts.covered_by(&new)).unwrap_or_default();
    if !is_newest || before.is_none_or(|it| it.is_amended || it.backup != new) {
        let encoded = core.rt.blocking(move || backup::encode(&new)).await;
        let object = encoded
            .map_err(|it| it.to_string())?
            .map_err(|it| format!("cannot encode it: {it}"))?;
        // The clock of the broker that wrote the last one may be ahead.
        let time = began_ms.max(times.last().map_or(0, |last| last.saturating_add(1)));
        folder.write(&backup_name(time), object).await?;
        times.push(time);
    }
    covered.remove(folder).await?;
    let grace_ms = match core.retention_hold_ms() {
        Some(_) => i64::MAX,
        None => core.config().tier_settings().delete_grace_ms,
    };
    for old in expired(&times, grace_ms, core.expiry_ms()) {
        folder.delete(&backup_name(*old)).await?;
    }
    let key = folder.key(&backup_name(times.last().copied().unwrap_or_default()));
    folders.retain(|_, contents| is_running(contents, core.rt.wall_ms()));
    Ok(Written { key, stale, neighbours: folders.into_keys().collect() })
}

/// The backups that may go. A backup that is replaced gets the grace period, because the newer ones may lack
/// what the cluster has lost or an operator has deleted by mistake.
fn expired(times: &[i64], grace_ms: i64, now_ms: i64) -> &[i64] {
    let is_past = |replaced_ms: i64| now_ms.saturating_sub(replaced_ms).max(0) >= grace_ms;
    let count = times.iter().skip(1).take_while(|it| is_past(**it)).count();
    &times[..count.clamp(times.len().saturating_sub(KEPT_MAX), times.len().saturating_sub(KEPT))]
}

/// What cannot be learned now is taken from the `last` backup.
async fn gather(
    core: &Rc<TierCore>,
    tier: &Tier,
    last: Option<&Loaded>,
    sampler: &mut Sampler,
) -> Result<(Backup, Stale), String> {
    let before = last.map(|it| &it.backup);
    // A broker that is cut off must not replace a newer backup by its old metadata.
    let image = core.broker.controller.current_image().await.map_err(|error| error.to_string())?;
    let (image, config) = (Arc::new(image), core.config());
    let logs = logs(core, &image, before).await;
    let mut topics = Vec::new();
    for topic in image.topics().iter().filter(|it| TopicConfig::can_be_tiered(&it.name)) {
        topics.push(backup_topic(&image, &config, topic, &logs));
        core.rt.yield_now().await;
    }
    sampler.add_samples(core, &image, &mut topics).await;
    let deleted_topics = deleted_topics(core, &image, before);
    let (mut groups, failure) = groups::gather(core, &image).await;
    for group in before.iter().flat_map(|it| &it.groups).filter(|_| failure.is_some()) {
        groups.entry(group.group_id.clone()).or_insert_with(|| group.clone());
    }
    let failure =
        failure.map(|why| format!("some groups keep the offsets of the last backup: {why}"));
    let mut stale = Stale::from_iter(failure.map(|why| ("stale_groups", why)));
    // After the groups, so that the backup has the records that they have consumed.
    let unsaved = compacted::add_records(core, &image, last, &mut topics).await;
    stale.extend(unsaved.into_iter().map(|why| ("unsaved_topic", why)));
    let next_producer_id = image.next_producer_id().map_or(0, |id| id.0);
    let with_secrets = tier.config.backup_credentials;
    let settings = core.rt.blocking(move || settings(&image, with_secrets)).await;
    let settings = settings.map_err(|error| error.to_string())??;
    let groups = groups.into_values().collect();
    Ok((Backup { next_producer_id, settings, topics, groups, deleted_topics }, stale))
}

/// The topics of the backup `before` whose configs an undelete may need, the latest deletions first.
fn deleted_topics(core: &TierCore, image: &Image, before: Option<&Backup>) -> Vec<BackupTopic> {
    let (config, now_ms) = (core.config(), core.expiry_ms());
    let is_kept = |id| {
        image.topics().get(id).is_none() && Fate::of(image, &config, id, now_ms) != Fate::Released
    };
    let known = before.into_iter().flat_map(|it| it.topics.iter().chain(&it.deleted_topics));
    let kept = known.filter(|it| is_kept(TopicId(it.topic_id)) && is_tiered(it));
    kept.take(DELETED_MAX).cloned().collect()
}

pub(super) fn configs_of(topic: &BackupTopic) -> SortedMap<String, String> {
    topic.configs.iter().map(|it| (it.name.clone(), it.value.clone())).collect()
}

pub(super) fn is_tiered(topic: &BackupTopic) -> bool {
    TopicConfig::enables_tiering(&configs_of(topic))
}

fn tiered(image: &Image) -> impl Iterator<Item = &Arc<Topic>> {
    image.topics().by_id().filter(|topic| image.is_tiered(topic.id))
}

/// The offsets of the tiered partitions. One whose leader does not respond keeps the offsets of the backup `before`.
async fn logs(
    core: &TierCore,
    image: &Image,
    before: Option<&Backup>,
) -> SortedMap<PartitionKey, BackupPartition> {
    let mut logs = SortedMap::new();
    for topic in before.iter().flat_map(|it| &it.topics) {
        let key =
            |index| PartitionKey { topic: TopicId(topic.topic_id), partition: PartitionId(index) };
        logs.extend((0..).zip(&topic.partitions).map(|(index, it)| (key(index), it.clone())));
    }
    let listed = [EARLIEST, LATEST_TIERED, LATEST].map(|it| offsets(core, image, it, TIMEOUT));
    let listed = lean::join_all(listed).await;
    let [starts, uploaded, ends] = &listed[..] else { unreachable!("a result for each request") };
    for (key, start) in starts {
        let log = BackupPartition {
            log_start_offset: *start,
            uploaded_end: uploaded.get(key).map_or(-1, |last| last.saturating_add(1)),
            high_watermark: ends.get(key).copied().unwrap_or(-1),
            ..BackupPartition::default()
        };
        logs.insert(*key, log);
    }
    logs
}

/// The offsets for a special `timestamp` of ListOffsets, of the tiered partitions whose leaders respond.
pub(super) async fn offsets(
    core: &TierCore,
    image: &Image,
    timestamp: i64,
    timeout: Duration,
) -> SortedMap<PartitionKey, i64> {
    let keys = tiered(image).flat_map(|topic| {
        topic.partitions().map(|(partition, _)| PartitionKey { topic: topic.id, partition })
    });
    let peers = &core.broker.peers;
    Leaders { core: peers, image, peers: &peers.brokers, timeout }.offsets(keys, timestamp).await
}

fn backup_topic(
    image: &Image,
    node: &Config,
    topic: &Topic,
    logs: &SortedMap<PartitionKey, BackupPartition>,
) -> BackupTopic {
    let effective = image.configs().of_topic(node, &topic.name);
    let overrides = image.configs().get(&ConfigResource::topic(&topic.name));
    // Throttles name the brokers of this cluster.
    let overrides = overrides
        .iter()
        .flat_map(|it| it.iter())
        .filter(|(key, _)| !key.ends_with("throttled.replicas"));
    let partitions = topic.partitions().map(|(partition, it)| {
        let log = logs.get(&PartitionKey { topic: topic.id, partition });
        let log = log.filter(|_| effective.remote_storage_enable).cloned().unwrap_or_default();
        BackupPartition { leader_epoch: it.leader_epoch.0, ..log }
    });
    let replicas =
        topic.partitions().map(|(_, it)| it.replicas.len().saturating_sub(it.removing.len()));
    BackupTopic {
        name: topic.name.to_string(),
        topic_id: topic.id.0,
        replication_factor: i16::try_from(replicas.max().unwrap_or(1)).unwrap_or(i16::MAX),
        configs: overrides
            .map(|(name, value)| RestoredConfig { name: name.clone(), value: value.clone() })
            .collect(),
        retention_ms: effective.retention_ms.unwrap_or(-1),
        retention_bytes: effective
            .retention_bytes
            .map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX)),
        partitions: partitions.collect(),
        was_mirrored: image.mirrored_topic(topic.id).is_some(),
        ..BackupTopic::default()
    }
}

fn settings(image: &Image, with_secrets: bool) -> Result<Vec<RestoredSetting>, String> {
    let records = image.snapshot_records().into_iter().filter(|it| is_saved(it, with_secrets));
    let encoded = records.map(|it| it.to_bytes(0).map(|record| RestoredSetting { record }));
    encoded.collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// The configs of single brokers stay out, because the next cluster has others.
fn is_saved(record: &MetadataRecord, with_secrets: bool) -> bool {
    match record {
        MetadataRecord::AccessControlEntry(_) | MetadataRecord::ClientQuota(_) => true,
        MetadataRecord::UserScramCredential(_) => with_secrets,
        MetadataRecord::Config(it) => match ResourceKind::from_code(it.resource_type) {
            ResourceKind::Topic => false,
            ResourceKind::Broker => {
                it.resource_name.is_empty() && (with_secrets || config::secret::is_public(&it.name))
            }
            _ => true,
        },
        _ => false,
    }
}

/// The number of backups that stay, in case the newest is damaged.
const KEPT: usize = 3;
/// More than a day's backups at the default interval.
const KEPT_MAX: usize = 300;
/// As many as the controller remembers.
const DELETED_MAX: usize = 10_000;
/// How soon a new topic or a confirmed restore is noticed.
const POLL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use wire::record::metadata::{ConfigRecord, UserScramCredentialRecord};

    use super::*;

    #[test]
    fn the_grace_period_of_a_backup_begins_when_it_is_replaced() {
        let count = |(grace_ms, now_ms)| expired(&[1, 100, 101, 102, 103], grace_ms, now_ms).len();
        assert_eq!([(50, 149), (50, 150), (50, 999), (0, 0)].map(count), [0, 1, 2, 2]);
        assert_eq!(expired(&[0; KEPT_MAX + 1], 50, 0).len(), 1);
    }

    #[test]
    fn secrets_are_saved_only_on_request() {
        let config = |broker: &str, name: &str| {
            let (resource_name, name) = (broker.to_owned(), name.to_owned());
            let resource_type = ResourceKind::Broker.code();
            MetadataRecord::from(ConfigRecord { resource_type, resource_name, name, value: None })
        };
        for (record, expected) in [
            (config("", "log.retention.ms"), [true, true]),
            (config("", "ssl.keystore.password"), [false, true]),
            (config("", "listener.name.a.plain.sasl.jaas.config"), [false, true]),
            (config("1", "log.retention.ms"), [false, false]),
            (config("-2", "odradek.restore"), [false, false]),
            (UserScramCredentialRecord::default().into(), [false, true]),
        ] {
            assert_eq!([false, true].map(|it| is_saved(&record, it)), expected, "{record:?}");
        }
    }
}

//! The deleted topics that can come back, and which brokers still have their replicas.

mod parts;

use config::TopicConfig;
use engine::ids::{BrokerId, TopicId};
use engine::tier::record::SegmentState;
use lean::{SortedMap, SortedSet, join_all};
use net_core::calls::Failure;
use operations::words;
use replication::controller::kept::{Deleted, DeletedPartition, grace_end, not_kept_beside};
use replication::controller::restore::Undelete;
use replication::controller::tier::deleted_at;
use replication::features::KEEPS_DELETED;
use replication::image::Image;
use wire::msg::manage_tier::{
    DeletedTopic, KeptReplica, ManageTierRequest, ManageTierResponse, action,
};
use wire::record::backup::LostPartition;

pub(super) use self::parts::{call_part, serve_part};
use crate::check::Ledgers;
use crate::kept::Fate;
use crate::manage::Task;

pub(super) async fn current_image(task: Task<'_>) -> Result<Image, String> {
    task.core.broker.controller.current_image().await.map_err(|error| error.to_string())
}

/// The topics whose replicas are kept, and those whose undelete is not finished.
pub(super) fn kept(task: Task<'_>, image: &Image) -> Vec<Deleted> {
    let (config, now_ms, mut all) =
        (task.core.config(), task.core.expiry_ms(), Deleted::all(image));
    all.retain(|it| {
        it.is_kept(image, &config, now_ms)
            || it.heir(image).is_some() && Undelete::of(image, it.id).is_some()
    });
    all
}

/// Fails with the `remedy` if several topics are `named` alike.
pub(super) fn only_one(mut named: Vec<Deleted>, remedy: &str) -> Result<Option<Deleted>, String> {
    let [first, _, ..] = &named[..] else { return Ok(named.pop()) };
    let ids: Vec<_> = named.iter().map(|it| it.id.to_string()).collect();
    Err(format!(
        "several deleted topics had the name {}, and `odradek topic list --deleted` describes them; {remedy}: {}",
        first.name,
        ids.join(", ")
    ))
}

pub(super) fn not_kept(name: &str) -> String {
    format!("no deleted topic {name} is kept; `odradek topic list --deleted` shows those that are")
}

/// What the brokers have kept.
#[derive(Default)]
pub(super) struct Holders {
    responded: SortedSet<BrokerId>,
    with_offline_dir: SortedSet<BrokerId>,
    replicas: SortedMap<(TopicId, i32), Vec<(BrokerId, KeptReplica)>>,
}

impl Holders {
    /// The replicas of all topics, or of `only` one with their offsets.
    pub(super) async fn of(task: Task<'_>, image: &Image, only: Option<TopicId>) -> Self {
        let source = only.map(|id| id.to_string()).unwrap_or_default();
        let request =
            &ManageTierRequest { action: action::LIST_KEPT, source, ..Default::default() };
        let brokers =
            image.brokers().unfenced().filter(|it| it.features.contains_key(KEEPS_DELETED));
        let lists = brokers.map(async |it| (it.id, listed_by(task, it.id, request, image).await));
        let mut all = Self::default();
        for (broker, list) in join_all(lists).await {
            let Ok(list) = list else { continue };
            all.responded.insert(broker);
            all.with_offline_dir.extend(list.has_offline_dir.then_some(broker));
            for it in list.kept {
                all.replicas
                    .entry((TopicId(it.topic_id), it.partition))
                    .or_default()
                    .push((broker, it));
            }
        }
        all
    }

    /// The replicas of a partition that had all acknowledged records at the deletion.
    pub(super) fn complete<'a>(
        &'a self,
        topic: TopicId,
        index: i32,
        partition: &'a DeletedPartition,
    ) -> impl Iterator<Item = &'a KeptReplica> {
        let all = self.replicas.get(&(topic, index)).into_iter().flatten();
        all.filter(|(broker, it)| partition.complete.contains(broker) && !it.is_incomplete)
            .map(|(_, replica)| replica)
    }

    /// The largest replica of a partition, complete or not.
    pub(super) fn largest(&self, topic: TopicId, index: i32) -> Option<&KeptReplica> {
        self.replicas.get(&(topic, index))?.iter().map(|it| &it.1).max_by_key(|it| it.bytes)
    }

    /// The partitions without a complete replica, each with the brokers that have a part of it.
    pub(super) fn lost(&self, topic: TopicId, layout: &[DeletedPartition]) -> Vec<LostPartition> {
        let mut lost = Vec::new();
        for (index, partition) in (0..).zip(layout) {
            if self.complete(topic, index, partition).next().is_none() {
                let all = self.replicas.get(&(topic, index)).into_iter().flatten();
                let parts = all.filter(|(id, _)| partition.replicas.contains(id));
                let known_end = parts.clone().map(|(_, it)| it.committed_end).max().unwrap_or(0);
                let holders = parts.map(|(id, _)| id.0).collect();
                lost.push(LostPartition { index, holders, known_end, start: String::new() });
            }
        }
        lost
    }

    /// Why a partition would get no leader, or one that lacks records. If the operator `accepts_losses`, a lost
    /// partition is an obstacle only while a broker or a log directory that may have it is offline.
    pub(super) fn obstacle(
        &self,
        task: Task<'_>,
        image: &Image,
        (deleted, layout): (&Deleted, &[DeletedPartition]),
        accepts_losses: bool,
    ) -> Option<String> {
        if let Some(node) = task.core.broker.controller.older_node(image) {
            return Some(format!(
                "node {node} is Apache Kafka or Odradek 0.3; upgrade or remove it"
            ));
        }
        let config = TopicConfig::effective(&task.core.config(), &deleted.configs(image));
        let silent = |ids: &[BrokerId]| -> Vec<i32> {
            ids.iter().filter(|id| !self.responded.contains(id)).map(|id| id.0).collect()
        };
        (0..).zip(layout).find_map(|(index, partition)| {
            let absent = silent(&partition.complete);
            // An election compares this many logs, because any one may have lost records unnoticed.
            let needed = partition.complete.len().min(config.min_insync_replicas as usize);
            let has_replica = self.complete(deleted.id, index, partition).next().is_some();
            let impaired = partition.replicas.iter().filter(|id| self.with_offline_dir.contains(id));
            let impaired: Vec<_> = impaired.map(|id| id.0).collect();
            match (has_replica, absent.is_empty()) {
                (true, _) if partition.complete.len() - absent.len() >= needed => None,
                (_, false) => Some(format!(
                    "partition {index} needs brokers that were in sync and do not respond; start {}",
                    words::ids(&absent)
                )),
                _ if !impaired.is_empty() => Some(format!(
                    "partition {index} may be in an offline log directory of broker {}; repair that directory, \
                     or take it out of log.dirs, and restart the broker",
                    words::ids(&impaired)
                )),
                _ if accepts_losses => {
                    let absent = Some(silent(&partition.replicas)).filter(|it| !it.is_empty())?;
                    Some(format!(
                        "brokers that do not respond may have a part of the lost partition {index}; start or \
                         remove {}",
                        words::ids(&absent)
                    ))
                }
                _ if partition.complete.is_empty() => Some(format!(
                    "partition {index} had all its records only on brokers that have left the cluster; {REST}"
                )),
                (_, true) => Some(format!(
                    "no broker that was in sync still has partition {index} completely; {REST}. If a \
                     broker has removed it, its log and the console's events say why"
                )),
            }
        })
    }

    fn bytes(&self, topic: TopicId) -> i64 {
        let replicas = self.replicas.range((topic, 0)..=(topic, i32::MAX)).flat_map(|it| it.1);
        replicas.map(|(_, it)| it.bytes).sum()
    }
}

/// A broker's list, once it has followed the deletions in `image`. A deletion is acknowledged before that.
async fn listed_by(
    task: Task<'_>,
    broker: BrokerId,
    request: &ManageTierRequest,
    image: &Image,
) -> Result<ManageTierResponse, Failure> {
    let (rt, give_up) = (&task.core.rt, task.core.rt.now() + SETTLE_TIMEOUT);
    loop {
        let response = call_part(task.core, broker, request).await?;
        Failure::check(response.error_code)?;
        if response.metadata_end >= image.provenance().end.0 {
            return Ok(response);
        }
        if rt.now() >= give_up {
            return Err(Failure::network("its metadata is behind"));
        }
        rt.sleep(SETTLE_PAUSE).await;
    }
}

/// The deleted topics on the disks and in the store, as one list.
pub(super) async fn list(task: Task<'_>) -> Result<ManageTierResponse, String> {
    let (core, mut ledgers) = (task.core, Ledgers::default());
    let (older, grace_ms) = (
        core.broker.controller.older_node(&core.image()),
        core.config().tier_settings().delete_grace_ms,
    );
    task.report.count("grace_ms", if older.is_none() { grace_ms } else { 0 });
    older.into_iter().for_each(|node| task.report.note("older_node", not_kept_beside(node)));
    if task.request.is_dry_run {
        task.report.finish(String::new());
        return Ok(task.report.response());
    }
    if let Ok(job) = task.with_store()
        && let Err(why) = ledgers.read(job).await
    {
        task.report.problem("store_failure", format!("the remote segments are not listed: {why}"));
    }
    let (image, config, now_ms) = (current_image(task).await?, core.config(), core.expiry_ms());
    let (kept, mut topics) = (kept(task, &image), SortedMap::new());
    let holders =
        if kept.is_empty() { Holders::default() } else { Holders::of(task, &image, None).await };
    for it in &kept {
        let obstacle = match Undelete::of(&image, it.id) {
            Some(undelete) => {
                Some(format!("its undelete as topic {} is not finished; repeat it", undelete.name))
            }
            None => {
                holders.obstacle(task, &image, (it, &it.layout(&image).unwrap_or_default()), false)
            }
        };
        let due_ms = grace_end(&config, it.deleted_ms, now_ms)
            .filter(|_| Undelete::of(&image, it.id).is_none());
        let topic = DeletedTopic {
            name: it.name.clone(),
            topic_id: it.id.0,
            partitions: i32::try_from(it.partitions).unwrap_or(i32::MAX),
            deleted_ms: it.deleted_ms,
            due_ms: due_ms.unwrap_or(-1),
            local_bytes: holders.bytes(it.id),
            remote_bytes: 0,
            obstacle: obstacle.unwrap_or_default(),
        };
        topics.insert(it.id, topic);
    }
    for (key, (name, catalog)) in ledgers.partitions() {
        let staying = catalog.iter().filter(|it| it.state != SegmentState::DeleteStarted);
        let bytes: i64 = staying.map(|it| i64::from(it.size)).sum();
        let is_copy = Undelete::of(&image, key.topic).is_some_and(|it| it.copy == key.topic);
        let due_ms = match Fate::of(&image, &config, key.topic, now_ms) {
            _ if bytes == 0 || is_copy || image.topics().get(key.topic).is_some() => continue,
            Fate::Tiered | Fate::Released => continue,
            Fate::Grace(due_ms) => due_ms,
            Fate::Undecided(_) => -1,
        };
        let only_remote = || DeletedTopic {
            name: name.clone(),
            topic_id: key.topic.0,
            deleted_ms: deleted_at(&image, key.topic).unwrap_or(-1),
            due_ms,
            obstacle: "only its uploaded records are left".to_owned(),
            ..DeletedTopic::default()
        };
        topics.entry(key.topic).or_insert_with(only_remote).remote_bytes += bytes;
    }
    let mut deleted: Vec<_> = topics.into_values().collect();
    deleted.sort_by_key(|it| it.deleted_ms);
    task.report.finish(String::new());
    Ok(ManageTierResponse { deleted, ..task.report.response() })
}

const REST: &str = "--keep-gaps brings back the rest";
const SETTLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
const SETTLE_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

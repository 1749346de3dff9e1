//! Saves the records of `_schemas`, and of the compacted topics that `odradek.tier.backup.topics` names, each
//! whole or not at all.

use config::Config;
use engine::ids::{PartitionId, TopicId};
use lean::SortedMap;
use replication::cores::PartitionKey;
use replication::image::Image;
use replication::names::SCHEMAS;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;
use wire::record::backup::{BackupLog, BackupTopic, RestoredConfig};

use super::records::{self, bytes_of};
use crate::folder::Loaded;
use crate::{TierCore, metadata_log};

/// What is to be saved.
#[derive(PartialEq)]
pub(super) struct Selection {
    /// The names, with the ids of the topics that exist.
    topics: SortedMap<String, Option<TopicId>>,
    bytes_max: usize,
}

impl Selection {
    pub(super) fn of(config: &Config, image: &Image) -> Self {
        let settings = config.tier_settings();
        let with_id = |name: &String| (name.clone(), image.topics().named(name).map(|it| it.id));
        let mut topics: SortedMap<_, _> = settings.backup_topics.iter().map(with_id).collect();
        // Also while our registry is off, because tiered records cannot be decoded without their schemas.
        if let Some(schemas) = image.topics().named(SCHEMAS)
            && (has_registry(image) || is_compacted(config, image, SCHEMAS))
        {
            topics.insert(SCHEMAS.to_owned(), Some(schemas.id));
        }
        Self { topics, bytes_max: net_core::core::size(settings.backup_records_max_bytes) }
    }
}

fn has_registry(image: &Image) -> bool {
    image.brokers().have_registry()
}

fn is_compacted(config: &Config, image: &Image, topic: &str) -> bool {
    image.configs().of_topic(config, topic).cleanup_policy.compact
}

/// The cluster's folder is named after the metadata topic, which otherwise comes with the first tiered topic.
pub(super) async fn create_folder(core: &TierCore) -> Result<(), String> {
    if metadata_log::topic_id(core).is_some() || core.broker.uptime().is_zero() {
        return Ok(());
    }
    let (config, image) = (core.config(), core.image());
    // Another registry's topic alone is no reason to begin writing to the store.
    let named = config.tier_settings().backup_topics.iter().map(String::as_str);
    let mut wanted = named.chain(has_registry(&image).then_some(SCHEMAS));
    let Some(topic) = wanted.find_map(|it| Some(image.topics().named(it)?.id)) else {
        return Ok(());
    };
    let any = PartitionKey { topic, partition: PartitionId(0) };
    metadata_log::partition_for(core, any).await.map(drop)
}

/// A topic that cannot be saved keeps the records of the `last` backup. Returns the reason for each such topic.
pub(super) async fn add_records(
    core: &TierCore,
    image: &Image,
    last: Option<&Loaded>,
    topics: &mut [BackupTopic],
) -> Vec<String> {
    let Selection { topics: named, bytes_max } = Selection::of(&core.config(), image);
    let earlier = |id: Uuid| last?.backup.topics.iter().find(|it| it.topic_id == id);
    let size = |topic: &BackupTopic| topic.logs.iter().map(bytes_of).sum::<usize>();
    // Each topic keeps its room, so one that grows does not displace the others.
    let mut used: usize = named.values().flatten().filter_map(|id| earlier(id.0)).map(size).sum();
    let mut failures = Vec::new();
    // The schemas get their room first.
    let others = named.keys().filter(|it| *it != SCHEMAS);
    for name in named.keys().filter(|it| *it == SCHEMAS).chain(others) {
        let Some(topic) = topics.iter_mut().find(|it| it.name == *name) else {
            failures.push(format!("{KEY} names {name}, which does not exist or is internal"));
            continue;
        };
        let earlier = earlier(topic.topic_id);
        used -= earlier.map_or(0, size);
        match read(core, image, topic, bytes_max.saturating_sub(used), bytes_max).await {
            Ok(logs) => topic.logs = logs,
            Err(why) => {
                failures.push(format!("the records of topic {name} are not saved: {why}"));
                topic.unsaved = Some(why);
                if let Some((it, last)) = earlier.filter(|it| !it.logs.is_empty()).zip(last) {
                    topic.logs.clone_from(&it.logs);
                    topic.logs_ms = if it.unsaved.is_some() { it.logs_ms } else { last.written_ms };
                }
            }
        }
        used += size(topic);
        // With the next cluster's default, the records could expire.
        let policy = image.configs().of_topic(&core.config(), name).cleanup_policy;
        if policy.compact && topic.configs.iter().all(|it| it.name != "cleanup.policy") {
            let value = if policy.delete { "compact,delete" } else { "compact" }.to_owned();
            topic.configs.push(RestoredConfig { name: "cleanup.policy".to_owned(), value });
        }
    }
    failures
}

async fn read(
    core: &TierCore,
    image: &Image,
    topic: &BackupTopic,
    mut room: usize,
    bytes_max: usize,
) -> Result<Vec<BackupLog>, String> {
    if !is_compacted(&core.config(), image, &topic.name) {
        return Err(match topic.name == SCHEMAS {
            true => "it is not compacted; set its cleanup.policy to compact".to_owned(),
            false => format!("it is not compacted; remove it from {KEY}, and tier it instead"),
        });
    }
    let too_large = format!(
        "they exceed the {room} bytes that are left of {LIMIT_KEY}={bytes_max}; raise that, or \
         lower the topic's max.compaction.lag.ms"
    );
    let mut logs = Vec::new();
    for partition in (0..).take(topic.partitions.len()).map(PartitionId) {
        let key = PartitionKey { topic: TopicId(topic.topic_id), partition };
        let mut read = records::read(core, &topic.name, key, room).await;
        // The leader may have changed, or restarted since the connection was opened.
        if read.as_ref().is_err_and(|it| it.code.is_retriable()) {
            read = records::read(core, &topic.name, key, room).await;
        }
        let log = read.map_err(|failure| {
            let is_denied = failure.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED;
            let remedy = if is_denied { "; allow the brokers' principal to read it" } else { "" };
            let why = failure.message.as_deref().unwrap_or(failure.code.name());
            format!("cannot read partition {partition}: {why}{remedy}")
        })?;
        let Some(log) = log else { return Err(too_large) };
        room -= bytes_of(&log);
        logs.push(log);
    }
    Ok(logs)
}

const KEY: &str = "odradek.tier.backup.topics";
const LIMIT_KEY: &str = "odradek.tier.backup.records.max.bytes";

//! Finds the partition that gets a share partition's dead letters, and checks that its topic may have them.

use std::sync::Arc;

use config::DEFAULT_DEAD_LETTER_TOPIC;
use engine::ids::{BrokerId, PartitionId};
use net_core::calls::Failure;
use net_core::core::size;
use replication::controller::create::NewTopic;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

use crate::share::ShareCore;

/// A partition of a dead-letter topic.
pub(super) struct Target {
    pub(super) name: Arc<str>,
    pub(super) key: PartitionKey,
    pub(super) leader: BrokerId,
    /// The topic's `max.message.bytes`.
    pub(super) bytes_max: usize,
}

impl Target {
    /// The partition for letters from the partition `source`. Creates the topic if the broker may.
    pub(super) async fn find(
        core: &ShareCore,
        name: &str,
        source: PartitionId,
    ) -> Result<Self, Failure> {
        let unfit = |why: String| {
            Failure::new(ErrorCode::INVALID_CONFIG, format!("the topic {name} {why}"))
        };
        let config = core.config();
        let prefix = &config.share().dead_letter_topic_prefix;
        let is_default = name == DEFAULT_DEAD_LETTER_TOPIC;
        if !is_default && (!name.starts_with(prefix) || name.starts_with("__")) {
            return Err(unfit(format!(
                "is internal, or does not begin with `{prefix}`; change the group's \
                 errors.deadletterqueue.topic.name or the brokers' \
                 errors.deadletterqueue.topic.name.prefix"
            )));
        }
        let may_create = is_default || config.share().dead_letter_auto_create;
        if may_create && core.image().topics().named(name).is_none() {
            let created = core.broker.create_topic(new_topic(name)).await;
            created.map_err(|failure| unfit(format!("cannot be created: {failure}")))?;
        }
        let image = core.image();
        let Some(topic) = image.topics().named(name) else {
            return Err(unfit(format!(
                "does not exist; create it with {ENABLE}=true, or set the brokers' \
                 errors.deadletterqueue.auto.create.topics.enable=true"
            )));
        };
        let of_topic = image.configs().of_topic(&config, name);
        if !is_default && !of_topic.dead_letters_enable {
            return Err(unfit(format!("does not accept dead letters; set its {ENABLE}=true")));
        }
        let count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
        let partition = PartitionId(source.0 % count.max(1));
        let Some(leader) = topic.partition(partition).and_then(|it| it.leader) else {
            let message = format!("partition {} of {name} has no leader", partition.0);
            return Err(Failure::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message));
        };
        Ok(Self {
            name: Arc::clone(&topic.name),
            key: PartitionKey { topic: topic.id, partition },
            leader,
            bytes_max: size(of_topic.max_message_bytes),
        })
    }
}

fn new_topic(name: &str) -> NewTopic {
    // A compacted topic would reject the letters without a key.
    let configs =
        [(ENABLE, "true"), ("message.timestamp.type", "CreateTime"), ("cleanup.policy", "delete")];
    NewTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        configs: configs.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).to_vec(),
        ..NewTopic::default()
    }
}

const ENABLE: &str = "errors.deadletterqueue.group.enable";

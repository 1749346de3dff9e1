//! The metadata as groups see it: the existing topics, and configurations of single groups.

use std::cell::{Cell, RefCell};
use std::ptr;
use std::sync::{Arc, Weak};

use config::{Config, GroupConfig, ShareGroupConfig, StreamsGroupConfig};
use coordinator::group::streams::StreamsSettings;
use coordinator::group::{GroupTimings, ShareSettings, TopicSource};
use engine::ids::{PartitionId, TopicId};
use lean::SortedMap;
use net_core::calls::broker::PublishedMetadata;
use net_core::core::authorizer::Authorizer;
use net_core::core::deadlines::millis;
use replication::image::{ConfigResource, Image, ResourceKind, Topic};
use wire::primitives::Uuid;

/// This core's current metadata and configuration, shared with its groups.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    image: RefCell<Arc<Image>>,
    config: RefCell<Config>,
    /// The metadata offset of the last change that groups depend on, which empty records are not. Groups store
    /// it, so equal versions must mean equal metadata on any node.
    version: Cell<i64>,
    /// The hashes of the subscribed topics, each with the state of the topic that it is of.
    hashes: RefCell<SortedMap<Uuid, (Weak<Topic>, u64)>>,
    /// The session timeout, heartbeat interval and assignment interval of groups without their own
    /// configuration; `None` until the first metadata arrives.
    timings: Cell<Option<GroupTimings>>,
    /// The settings of share groups without their own configuration, once one has needed them.
    share: Cell<Option<ShareSettings>>,
    /// The same for streams groups.
    streams: RefCell<Option<StreamsSettings>>,
}

impl Topics {
    pub(super) fn set(&self, published: &PublishedMetadata) {
        self.note_changes(&published.image);
        // A shallow copy, so that its reference count is not shared with other cores.
        drop(self.image.replace(Arc::new(Image::clone(&published.image))));
        drop(self.config.replace(published.config.clone()));
        self.timings.set(Some(timings_of(&published.config)));
        self.share.set(None);
        self.streams.take();
    }

    pub(super) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image.borrow())
    }

    pub(super) fn authorizer(&self) -> Authorizer {
        Authorizer::new(&self.config.borrow())
    }

    /// Images share the parts that have not changed, so this compares only addresses.
    fn note_changes(&self, new: &Image) {
        let (old, mut hashes) = (self.image.borrow(), self.hashes.borrow_mut());
        let has_same_racks = ptr::eq(old.brokers(), new.brokers());
        // The second case drops the hashes of deleted topics.
        if !has_same_racks || hashes.len() > 2 * new.topics().len() {
            hashes.clear();
        }
        let is_same = has_same_racks
            && ptr::eq(old.topics(), new.topics())
            && ptr::eq(old.acls(), new.acls())
            && ptr::eq(old.configs(), new.configs())
            && ptr::eq(old.features(), new.features());
        if !is_same {
            self.version.set(new.provenance().end.0);
        }
    }
}

impl TopicSource for Topics {
    fn version(&self) -> i64 {
        self.version.get()
    }

    fn topic_hash(&self, id: Uuid, compute: &dyn Fn() -> u64) -> u64 {
        let image = self.image.borrow();
        let Some(topic) = image.topics().get(TopicId(id)) else { return compute() };
        let mut hashes = self.hashes.borrow_mut();
        match hashes.get(&id) {
            Some((of, hash)) if of.as_ptr() == Arc::as_ptr(topic) => *hash,
            _ => {
                let hash = compute();
                hashes.insert(id, (Arc::downgrade(topic), hash));
                hash
            }
        }
    }

    fn find(&self, name: &str) -> Option<(Uuid, i32)> {
        let image = self.image.borrow();
        let topic = image.topics().named(name)?;
        Some((topic.id.0, i32::try_from(topic.partition_count()).unwrap_or(i32::MAX)))
    }

    fn name(&self, id: Uuid) -> Option<Arc<str>> {
        self.image.borrow().topics().get(TopicId(id)).map(|topic| Arc::clone(&topic.name))
    }

    fn racks(&self, topic: Uuid, partition: i32) -> Vec<Arc<str>> {
        let image = self.image.borrow();
        let partition = image.topics().partition(TopicId(topic), PartitionId(partition));
        let replicas = partition.into_iter().flat_map(|partition| &partition.replicas);
        let racks = replicas.filter_map(|broker| image.brokers().get(*broker)?.rack.clone());
        let mut racks: Vec<_> = racks.collect();
        racks.sort();
        racks.dedup();
        racks
    }

    fn timings(&self, group: &str) -> Option<GroupTimings> {
        let image = self.image.borrow();
        let own = image.configs().get(&ConfigResource::new(ResourceKind::Group, group));
        let Some(own) = own else { return self.timings.get() };
        let own = GroupConfig::effective(&self.config.borrow(), own);
        let (session_ms, heartbeat_ms) = (own.session_timeout_ms, own.heartbeat_interval_ms);
        Some(timings(session_ms, heartbeat_ms, own.assignment_interval_ms))
    }

    fn share_settings(&self, group: &str) -> ShareSettings {
        let (image, config) = (self.image.borrow(), self.config.borrow());
        if let Some(own) = image.configs().get(&ConfigResource::new(ResourceKind::Group, group)) {
            return share_settings(&config, own);
        }
        let usual = self.share.get().unwrap_or_else(|| share_settings(&config, &SortedMap::new()));
        self.share.set(Some(usual));
        usual
    }

    fn streams_settings(&self, group: &str) -> StreamsSettings {
        let (image, config) = (self.image.borrow(), self.config.borrow());
        if let Some(own) = image.configs().get(&ConfigResource::new(ResourceKind::Group, group)) {
            return streams_settings(&config, own);
        }
        let mut usual = self.streams.borrow_mut();
        usual.get_or_insert_with(|| streams_settings(&config, &SortedMap::new())).clone()
    }
}

fn streams_settings(config: &Config, overrides: &SortedMap<String, String>) -> StreamsSettings {
    let own = StreamsGroupConfig::effective(config, overrides);
    let short = |ms: i64| i32::try_from(ms).unwrap_or(i32::MAX);
    StreamsSettings {
        session_timeout: millis(own.session_timeout_ms),
        heartbeat_interval_ms: short(own.heartbeat_interval_ms),
        assignment_interval_ms: own.assignment_interval_ms,
        initial_delay: millis(own.initial_rebalance_delay_ms),
        standbys: usize::try_from(own.num_standby_replicas).unwrap_or(0),
        rack_tags: own.rack_aware_assignment_tags,
        task_offset_interval_ms: short(own.task_offset_interval_ms),
        acceptable_recovery_lag: own.acceptable_recovery_lag,
        members_max: config.streams().max_size as usize,
    }
}

fn share_settings(config: &Config, overrides: &SortedMap<String, String>) -> ShareSettings {
    let (own, broker) = (ShareGroupConfig::effective(config, overrides), config.share());
    let (session_ms, heartbeat_ms) = (own.session_timeout_ms, own.heartbeat_interval_ms);
    ShareSettings {
        timings: timings(session_ms, heartbeat_ms, own.assignment_interval_ms),
        members_max: broker.max_size as usize,
        retry_max: millis(broker.initialize_retry_interval_ms),
    }
}

/// The timings of groups that have no configuration of their own.
pub(super) fn timings_of(config: &Config) -> GroupTimings {
    timings(
        config.group_consumer_session_timeout_ms,
        config.group_consumer_heartbeat_interval_ms,
        config.group_consumer_assignment_interval_ms,
    )
}

/// Converts the configuration for the group's state machine.
fn timings(session_ms: i64, heartbeat_ms: i64, assignment_interval_ms: i64) -> GroupTimings {
    GroupTimings {
        session_timeout: millis(session_ms),
        heartbeat_interval_ms: i32::try_from(heartbeat_ms).unwrap_or(i32::MAX),
        assignment_interval_ms,
    }
}

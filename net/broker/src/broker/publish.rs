//! Applies a new metadata image on one core.
//!
//! Core 0 sends every core the same `Change` and waits for all of them, so the steps of two
//! changes never interleave. First, new partitions are opened ([`OpenPartitions`]). Once they are
//! open on all cores, each core gives changed partitions their roles and swaps the image. So a
//! client that sees a topic in the new image can use it at once, on any core. Last, once all cores
//! have the image, partitions that were deleted or reassigned away are removed
//! ([`DeletePartitions`]).
//!
//! A failover may change more partitions than one step should visit. The others get their roles just after
//! the swap, and until then clients retry as they do for any broker that is behind. The swap cannot come last:
//! a partition that is reopened or arrives from another core meanwhile takes its role from the core's image.

use std::rc::Rc;
use std::sync::Arc;

use config::tier::METADATA_TOPIC;
use config::{Durability, TopicConfig};
use engine::error::{LogError, OpenError};
use engine::ids::{BrokerId, PartitionId, TopicId};
use engine::log::RemoteStart;
use engine::log::dir::LogDir;
use engine::partition::{Partition, PartitionSpec};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lean::{SortedMap, join_all};
use net_core::calls::broker::{
    ApplyChange, DeletePartitions, HoldingDir, Location, OpenPartitions, OpenedPartitions,
    PublishedMetadata, Removal,
};
use net_core::core::partitions::{OfflineCause, OwnedPartition, ReopenPolicy};
use net_core::core::walks::ITEMS_A_TURN;
use net_core::core::{Core, Serve};
use replication::controller::kept::Deleted;
use replication::controller::restore;
use replication::cores::PartitionKey;
use replication::fact::Fact;
use replication::features::SERVES_REGISTRY;
use replication::image::{
    self, ConfigResource, Delta, Image, PartitionChange, ResourceKind, Topic, directory,
};
use replication::names::SCHEMAS;

use super::copies::{Copies, NOT_IN_SNAPSHOT};
use super::{BrokerCore, availability, integrity, kept, mirrored, reopen, repair};

impl Serve<BrokerCore> for OpenPartitions {
    fn serve(
        core: Rc<BrokerCore>,
        Self(change): Self,
    ) -> impl Future<Output = OpenedPartitions> + 'static {
        lean::boxed(async move {
            let _turn = core.partitions.change_lock.lock().await;
            // Metadata still arrives during shutdown. A log opened now would write to a directory that
            // is marked as cleanly shut down, so the next start opens it instead.
            if core.partitions.are_closed.get() {
                return OpenedPartitions::default();
            }
            for &(key, location) in &change.placed {
                core.partitions.settle(key, location);
            }
            let opened = open_all(&core, &change.published, &change.placed).await;
            if opened.has_incomplete_log
                || !opened.offline.is_empty()
                || core.joined.get().is_none()
            {
                availability::report(&core).await;
            }
            opened
        })
    }
}

impl Serve<BrokerCore> for ApplyChange {
    fn serve(core: Rc<BrokerCore>, Self(change): Self) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            let changed = &change.delta.partitions_changed;
            let (first, later) = changed.split_at(changed.len().min(ITEMS_A_TURN));
            let (mut can_refill, mut pace) = (false, core.rt.pace());
            let image = &*change.published.image;
            first.iter().for_each(|moved| can_refill |= follow_change(&core, image, moved));
            core.rt.visited(first.len());
            core.publish(change.published.clone());
            if restore::is_changed_by(&change.delta) || change.delta.moves_producer_ids() {
                // The ids that this core holds may be those of a lost or mirrored cluster's producers.
                core.controller.producer_ids.discard();
            }
            for moved in later {
                pace.visit(1).await;
                can_refill |= follow_change(&core, image, moved);
            }
            if can_refill {
                let own = Rc::clone(&core);
                core.rt.spawn("refill", async move { reopen::retry(&own).await }).detach();
            }
            core.joined.get_or_init(|| core.rt.now());
            let changed = change.delta.brokers_changed.iter();
            for endpoint in changed.filter_map(|id| core.peers.broker_endpoint(*id)) {
                core.peers.close_idle_to_broker(&endpoint);
            }
            if !change.delta.brokers_changed.is_empty() {
                // Leaders should stop waiting for a fenced follower at once.
                core.isr.tick(&core).await;
            }
            reconfigure(&core, &change.delta, change.has_new_defaults).await;
            let mut created = change.delta.topics_created.iter();
            if created.any(|it| restore::origin_of(image, it.id).is_some())
                && let Some(coordinators) = core.coordinators()
            {
                coordinators.topic_undeleted().await;
            }
        })
    }
}

/// Gives a changed partition its role, if it is on this core. Returns whether its log is missing and can now
/// be fetched from another replica.
fn follow_change(core: &Rc<BrokerCore>, image: &Image, moved: &PartitionChange) -> bool {
    let key = PartitionKey { topic: moved.topic.id, partition: moved.partition };
    match core.partitions.owned(key) {
        // A new partition got its role when it was opened. But a join that has ended since then did
        // not find the partition in the old image, and so did not begin to fetch. For the partitions
        // of a new topic, `reconfigure` does this.
        Some(OwnedPartition::Open(partition)) if moved.old.is_some() || partition.is_tiered() => {
            take_role(core, image, key, &partition, &moved.new);
            coordinators_follow(core, &partition);
            false
        }
        Some(OwnedPartition::Offline { reopen: ReopenPolicy::Empty, .. }) => {
            moved.old.is_some() && moved.new.can_refill(core.node.id)
        }
        _ => false,
    }
}

impl Serve<BrokerCore> for DeletePartitions {
    fn serve(
        core: Rc<BrokerCore>,
        Self(change, removal): Self,
    ) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            let _turn = core.partitions.change_lock.lock().await;
            // Shutdown has yet to write the closed logs' last files, so their directories must stay. The next
            // start treats them like those of any change that the node has missed.
            if core.partitions.are_closed.get() {
                return;
            }
            let (mut pace, mut logs) = (core.rt.pace(), Vec::new());
            for topic in &change.delta.topics_deleted {
                if let Some(coordinators) = core.coordinators() {
                    coordinators.topic_deleted(topic).await;
                }
                let image = &change.published.image;
                // The note of the deletion is a proof, also in a fetched snapshot.
                let deleted = Deleted::of(image, topic.id);
                let removal = if deleted.is_some() { Removal::Delete } else { removal };
                let deleted = deleted.filter(|it| kept::is_wanted(image, it)).map(Rc::new);
                for (partition, _) in topic.partitions() {
                    let key = PartitionKey { topic: topic.id, partition };
                    let open =
                        core.partitions.open(key).ok().filter(|_| removal == Removal::Delete);
                    open.iter().for_each(|it| it.release_remote_segments());
                    match (deleted.clone(), open) {
                        (Some(deleted), Some(open)) => {
                            detach(&core, topic, key);
                            logs.push((deleted, open));
                        }
                        (Some(deleted), None) if kept::keep_offline(&core, &deleted, key).await => {
                            detach(&core, topic, key);
                        }
                        _ => delete(&core, topic, partition, removal).await,
                    }
                    pace.visit(1).await;
                }
            }
            kept::keep_open(&core, logs).await;
            for (topic, partition) in &change.left {
                delete(&core, topic, *partition, removal).await;
                pace.visit(1).await;
            }
        })
    }
}

/// Opens this core's partitions among `placed`, several at a time. New partitions are made durable
/// together, and only then served.
pub(super) async fn open_all(
    core: &Rc<BrokerCore>,
    published: &PublishedMetadata,
    placed: &[(PartitionKey, Location)],
) -> OpenedPartitions {
    let image = &published.image;
    let mut outcome = OpenedPartitions::default();
    let mut found = Vec::with_capacity(placed.len());
    let mut opening = FuturesUnordered::new();
    let mut configs = TopicConfigs::new(published);
    for &(key, location) in placed.iter().filter(|(_, location)| location.core == core.id()) {
        let Some(topic) = image.topics().get(key.topic) else { continue };
        let config = configs.of(topic);
        let topic = Arc::clone(topic);
        opening
            .push(async move { (key, open_log(core, image, key, location, topic, config).await) });
        if opening.len() == OPENING_MAX {
            found.extend(opening.next().await);
        }
        core.rt.yield_now().await;
    }
    while let Some(opened) = opening.next().await {
        found.push(opened);
    }
    let kept = join_all(core.dirs.iter().map(LogDir::keep_new)).await;
    for (key, opened) in found {
        let served = opened.and_then(|opened| serve_log(core, image, key, opened, &kept));
        outcome.offline.extend(served.is_err().then_some(key));
        let is_trusted = image
            .topics()
            .partition(key.topic, key.partition)
            .is_some_and(|it| it.replicas.len() > 1 && integrity::is_eligible(it, core.node.id));
        outcome.has_incomplete_log |= is_trusted && served.unwrap_or_else(|it| !it.is_untouched);
        core.rt.yield_now().await;
    }
    outcome
}

/// Computes a topic's configuration once for all its partitions, and once for all ordinary topics without
/// overrides.
pub(super) struct TopicConfigs<'a> {
    published: &'a PublishedMetadata,
    last: Option<(TopicId, Rc<TopicConfig>)>,
    default: Option<Rc<TopicConfig>>,
}

impl<'a> TopicConfigs<'a> {
    pub(super) fn new(published: &'a PublishedMetadata) -> Self {
        Self { published, last: None, default: None }
    }

    pub(super) fn of(&mut self, topic: &Topic) -> Rc<TopicConfig> {
        if let Some((_, config)) = self.last.as_ref().filter(|(id, _)| *id == topic.id) {
            return Rc::clone(config);
        }
        let (published, name) = (self.published, &*topic.name);
        let is_ordinary = TopicConfig::can_be_tiered(name)
            && ![METADATA_TOPIC, SCHEMAS].contains(&name)
            && published.image.configs().get(&ConfigResource::topic(name)).is_none();
        let compute = || Rc::new(effective(published, topic));
        let config = match is_ordinary {
            true => Rc::clone(self.default.get_or_insert_with(compute)),
            false => compute(),
        };
        self.last = Some((topic.id, Rc::clone(&config)));
        config
    }
}

/// A topic's effective configuration under the given metadata.
pub(crate) fn effective(published: &PublishedMetadata, topic: &Topic) -> TopicConfig {
    let overrides = published.image.configs().get(&ConfigResource::topic(&topic.name));
    let mut config = match overrides {
        Some(overrides) => TopicConfig::effective(&published.config, overrides),
        None => TopicConfig::effective(&published.config, &SortedMap::new()),
    };
    // Kafka accepts the key on internal topics, and ignores it.
    config.remote_storage_enable &= TopicConfig::can_be_tiered(&topic.name);
    if &*topic.name == METADATA_TOPIC {
        // Replicas drop their segment files when they read this topic's records.
        config.odradek_durability = Durability::Sync;
        // A record is needed for as long as its segment exists, so only the sweeper trims the topic.
        (config.retention_ms, config.retention_bytes) = (None, None);
        config.cleanup_policy.compact = false;
    } else if &*topic.name == SCHEMAS {
        // Producers keep using an id that a power loss has freed for another schema.
        config.odradek_durability = Durability::Sync;
        // The controller guards the topic's own policy, but not one that it inherits.
        if published.image.brokers().iter().any(|it| it.features.contains_key(SERVES_REGISTRY)) {
            (config.retention_ms, config.retention_bytes) = (None, None);
        }
    }
    config
}

/// Applies the current configuration and role to a partition. They may have changed while it was
/// being opened.
pub(super) fn catch_up(core: &Rc<BrokerCore>, key: PartitionKey) {
    let published = core.published();
    if let Some(OwnedPartition::Open(partition)) = core.partitions.owned(key)
        && let Some(topic) = published.image.topics().get(key.topic)
        && let Some(registered) = topic.partition(key.partition)
    {
        partition.set_config(&Rc::new(effective(&published, topic)));
        take_role(core, &published.image, key, &partition, registered);
        coordinators_follow(core, &partition);
    }
}

/// A partition that was opened and is not served yet.
struct OpenedLog {
    topic: Arc<Topic>,
    partition: Rc<Partition>,
    /// For a new partition, the index of the log directory that must make it durable before it is
    /// served.
    new_in: Option<usize>,
}

/// A partition could not be opened; the reason has been logged.
struct Offline {
    /// The partition's files are undamaged, but its topic is tiered and this node has no store.
    is_untouched: bool,
}

fn reject(
    core: &Core,
    key: PartitionKey,
    topic: &Topic,
    reason: &str,
    cause: OfflineCause,
    reopen: ReopenPolicy,
) -> Offline {
    let offline = OwnedPartition::Offline { reason: reason.into(), cause, reopen };
    if core.partitions.insert(key, offline).is_none() {
        logging::error!(
            topic = &*topic.name,
            partition = key.partition.0,
            "the partition is offline: {reason}"
        );
    }
    Offline { is_untouched: cause == OfflineCause::NoStore }
}

fn cause_of(core: &Core, dir: &LogDir, error: &OpenError) -> OfflineCause {
    match error {
        OpenError::Log(LogError::Failed { .. }) => OfflineCause::Stopped,
        _ => OfflineCause::in_dir(&core.rt, dir),
    }
}

fn reopen_after(error: &OpenError) -> ReopenPolicy {
    match error {
        OpenError::Missing { .. } => ReopenPolicy::Empty,
        OpenError::DirOffline { .. } => ReopenPolicy::Never,
        _ if error.lacks_room() => ReopenPolicy::WithRoom,
        _ => ReopenPolicy::Later,
    }
}

async fn open_log(
    core: &Rc<BrokerCore>,
    image: &Image,
    key: PartitionKey,
    location: Location,
    topic: Arc<Topic>,
    config: Rc<TopicConfig>,
) -> Result<OpenedLog, Offline> {
    let copies = Copies { core, topic: &topic, partition: key.partition };
    let settled = match location.holder {
        HoldingDir::Dir(dir) => {
            let settled = copies.settle_on(&core.dirs[dir]).await;
            let cause = OfflineCause::in_dir(&core.rt, &core.dirs[dir]);
            settled.map(|()| dir).map_err(|it| (it, cause, ReopenPolicy::Later))
        }
        HoldingDir::Missing(id) => {
            Err((copies.leave_without(id).await, OfflineCause::Other, ReopenPolicy::Empty))
        }
    };
    let dir = settled
        .map_err(|(reason, cause, reopen)| reject(core, key, &topic, &reason, cause, reopen))?;
    if config.remote_storage_enable && core.engine.tier().is_none() {
        core.dirs[dir].leave_untouched(&topic.name, key.topic, key.partition);
        return Err(reject(core, key, &topic, TIERED, OfflineCause::NoStore, ReopenPolicy::Never));
    }
    let failed = |error: OpenError, reopen| {
        let cause = cause_of(core, &core.dirs[dir], &error);
        reject(core, key, &topic, &error.to_string(), cause, reopen)
    };
    let spec = || PartitionSpec {
        topic: topic.name.to_string(),
        topic_id: topic.id,
        partition: key.partition,
        log_dir: Rc::clone(&core.dirs[dir]),
        config: Rc::clone(&config),
    };
    let opened = open_or_replace(core, image, key, &topic, spec).await;
    match opened.map_err(|error| failed(error.into(), ReopenPolicy::Later))? {
        Ok((partition, is_new)) => {
            if let Err(error) = check_tail(&partition, &topic, key, core.node.id).await {
                partition.give_up();
                return Err(failed(error.into(), ReopenPolicy::Never));
            }
            if let Err((reason, cause)) = begin_restored(core, &partition, image, key).await {
                partition.give_up();
                return Err(reject(core, key, &topic, &reason, cause, ReopenPolicy::Later));
            }
            Ok(OpenedLog { topic, partition, new_in: is_new.then_some(dir) })
        }
        Err(OpenError::Missing { path, end }) if &*topic.name == METADATA_TOPIC => {
            let reason = format!(
                "{} is gone or has no segments, although its log had reached at least offset {end}; put \
                 it back and restart the node, or run `odradek tier rebuild`",
                path.display()
            );
            Err(reject(core, key, &topic, &reason, OfflineCause::Other, ReopenPolicy::Empty))
        }
        Err(error) => Err(failed(error.clone(), reopen_after(&error))),
    }
}

/// Opens a log. If its directory is missing or is not this topic's, opens an empty one where that is
/// safe.
///
/// # Errors
/// Fails if a directory cannot be set aside.
async fn open_or_replace(
    core: &Core,
    image: &Image,
    key: PartitionKey,
    topic: &Topic,
    spec: impl Fn() -> PartitionSpec,
) -> Result<Result<(Rc<Partition>, bool), OpenError>, LogError> {
    let dir = spec().log_dir;
    if let Err(missing) = kept::inherit(core, image, &dir, topic, key.partition).await? {
        return Ok(Err(missing));
    }
    // The only replica keeps such records, because they may be the only copy.
    let is_replicated = topic.partition(key.partition).is_some_and(|it| it.replicas.len() > 1);
    if is_replicated && dir.is_unidentified(&topic.name, topic.id, key.partition.0).await {
        dir.set_aside(&topic.name, key.partition.0).await?;
    }
    let mut opened = Partition::open_one_of_many(&core.engine, spec()).await;
    let can_refill = topic.partition(key.partition).is_some_and(|it| it.can_refill(core.node.id));
    let is_stray = match &opened {
        // The directory belongs to an earlier topic of the same name, and was never deleted.
        Err(OpenError::OtherTopic { .. }) => true,
        // The topic id in `partition.metadata` is unreadable. The records can be fetched from the leader.
        Err(OpenError::Unreadable { path, .. }) => {
            can_refill && path.ends_with("partition.metadata")
        }
        _ => false,
    };
    if is_stray {
        dir.set_aside(&topic.name, key.partition.0).await?;
        opened = Partition::open_one_of_many(&core.engine, spec()).await;
    }
    // The log is missing: the partition was reassigned away and back, or its files were removed by hand.
    if let Err(OpenError::Missing { path, .. }) = &opened
        && can_refill
    {
        logging::warn!("{} is missing; fetching it again from the leader", path.display());
        dir.forget_missing((&topic.name, key.topic), key.partition).await?;
        opened = Partition::open_one_of_many(&core.engine, spec()).await;
    }
    Ok(opened)
}

/// Checks the end of a log for damage before an election or a follower relies on it.
async fn check_tail(
    partition: &Rc<Partition>,
    topic: &Topic,
    key: PartitionKey,
    me: BrokerId,
) -> Result<(), LogError> {
    let Some(state) = topic.partition(key.partition) else { return Ok(()) };
    partition.cut_doubtful_epoch(state.leader_epoch, state.can_refill(me)).await?;
    if state.replicas.len() > 1 {
        partition.check_uncommitted().await;
    }
    Ok(())
}

/// Lets a partition that was restored from the object store begin behind its remote segments.
async fn begin_restored(
    core: &Core,
    partition: &Rc<Partition>,
    image: &Image,
    key: PartitionKey,
) -> Result<(), (String, OfflineCause)> {
    let text = restore::start_of(image, key.topic, key.partition);
    let Some(text) = text.filter(|_| partition.is_tiered()) else { return Ok(()) };
    let malformed = || ("the restore gave it a malformed start".to_owned(), OfflineCause::Other);
    let start = RemoteStart::from_text(&text).ok_or_else(malformed)?;
    let begun = partition.begin_restored(&start).await;
    begun.map_err(|error| (error.to_string(), cause_of(core, &partition.log_dir(), &error.into())))
}

/// Starts serving a partition, unless it is new and its creation could not be synced to disk (see `kept`).
/// Returns whether its log may be incomplete.
fn serve_log(
    core: &Rc<BrokerCore>,
    opened_in: &Image,
    key: PartitionKey,
    opened: OpenedLog,
    kept: &[Result<(), LogError>],
) -> Result<bool, Offline> {
    let OpenedLog { topic, partition, new_in } = opened;
    if let Some(Err(error)) = new_in.map(|dir| &kept[dir]) {
        let error = OpenError::Log(error.clone());
        let cause = cause_of(core, &partition.log_dir(), &error);
        partition.give_up();
        return Err(reject(core, key, &topic, &error.to_string(), cause, reopen_after(&error)));
    }
    let image = core.image();
    let published = image.topics().partition(key.topic, key.partition);
    // The metadata may have changed while a log was reopened.
    let states =
        [topic.partition(key.partition).zip(Some(opened_in)), published.zip(Some(&*image))];
    let mut is_incomplete = false;
    if let Some((registered, image)) =
        states.into_iter().flatten().max_by_key(|it| it.0.partition_epoch)
    {
        repair::note_opened(core, key, &partition, registered);
        is_incomplete = integrity::judge(core, key, &partition, registered);
        take_role(core, image, key, &partition, registered);
    }
    if published.is_some_and(|it| !it.replicas.contains(&core.node.id)) {
        // A reassigned replica gets no leader change until all cores have opened their logs. If it joined the
        // ISR before that, the partition could not commit. So `ApplyChange` starts its fetching.
        core.followed.forget(core, key);
    }
    core.partitions.insert(key, OwnedPartition::Open(Rc::clone(&partition)));
    coordinators_follow(core, &partition);
    Ok(is_incomplete)
}

/// Makes the replica leader or follower, according to the metadata. `registered` must come from `image`, which may
/// not be the core's yet: a leader epoch and the state of its mirror belong together.
fn take_role(
    core: &Rc<BrokerCore>,
    image: &Image,
    key: PartitionKey,
    partition: &Rc<Partition>,
    registered: &image::Partition,
) {
    integrity::forget_if_in_sync(core, key, registered);
    if integrity::is_in_sync(registered, core.node.id) {
        core.node.checks.unproven.remove(key);
    }
    let mirror = mirrored::prepare(image, key, partition);
    if registered.leader == Some(core.node.id) {
        core.followed.forget(core, key);
        return core.isr.lead(core, key, partition, registered, mirror);
    }
    core.isr.forget(key);
    core.followed.follow(core, key, partition, registered);
    if registered.directory_of(core.node.id) == Some(directory::LOST) {
        // Stop fetching, or the leader would add this replica to the ISR again.
        core.followed.forget(core, key);
    }
}

/// Notifies the group and transaction coordinators of a partition's role, once it is in effect.
fn coordinators_follow(core: &Rc<BrokerCore>, partition: &Rc<Partition>) {
    core.notify_coordinators(|it| it.role_changed(partition));
    if !partition.is_settled() {
        let (later, partition) = (Rc::clone(core), Rc::clone(partition));
        let following = async move {
            partition.settled().await;
            later.notify_coordinators(|it| it.role_changed(&partition));
        };
        core.rt.spawn("coordinators follow a role", following).detach();
    }
}

/// Gives every partition of this core whose topic or broker defaults changed its new settings.
async fn reconfigure(core: &Rc<BrokerCore>, delta: &Delta, has_new_defaults: bool) {
    let image = core.image();
    let of_broker = |resource: &ConfigResource| {
        resource.kind == ResourceKind::Broker
            && !resource.is_of_mirrors()
            && !resource.is_of_shortfalls()
            && !resource.is_of_deletions()
    };
    let all =
        has_new_defaults || delta.configs_changed.iter().any(|change| of_broker(&change.resource));
    // The retention of `_schemas` also depends on whether another broker has the registry on.
    if !delta.brokers_changed.is_empty()
        && let Some(topic) = image.topics().named(SCHEMAS)
        && let Some(OwnedPartition::Open(partition)) =
            core.partitions.owned(PartitionKey { topic: topic.id, partition: PartitionId(0) })
    {
        partition.set_config(&Rc::new(effective(&core.published(), topic)));
    }
    if !all && delta.configs_changed.is_empty() {
        return;
    }
    let published = core.published();
    let mut configs = TopicConfigs::new(&published);
    let mut apply = |key: PartitionKey, partition: &Rc<Partition>| {
        let Some(topic) = image.topics().get(key.topic) else { return };
        partition.set_config(&configs.of(topic));
        if let Some(registered) = topic.partition(key.partition) {
            // `min.insync.replicas` is part of the role.
            take_role(core, &image, key, partition, registered);
        }
    };
    if all {
        return core.partitions.walk(&core.rt, &mut apply).await;
    }
    let resources = delta.configs_changed.iter().map(|change| &change.resource);
    let of_topics = resources.filter(|resource| resource.kind == ResourceKind::Topic);
    let mut pace = core.rt.pace();
    for topic in of_topics.filter_map(|resource| image.topics().named(&resource.name)) {
        for (partition, _) in topic.partitions() {
            let key = PartitionKey { topic: topic.id, partition };
            if let Ok(partition) = core.partitions.open(key) {
                apply(key, &partition);
            }
            pace.visit(1).await;
        }
    }
}

/// Takes a partition out of this core's tables.
fn detach(core: &Rc<BrokerCore>, topic: &Topic, key: PartitionKey) -> Option<OwnedPartition> {
    let partition = key.partition;
    core.partitions.unsettle(key);
    core.node.checks.unproven.remove(key);
    core.isr.forget(key);
    core.followed.forget(core, key);
    let owned = core.partitions.remove(key);
    if owned.is_some() {
        availability::forget(core, key);
        core.rt.report(|| Fact::Removed { topic: topic.name.to_string(), partition: partition.0 });
    }
    owned
}

async fn delete(core: &Rc<BrokerCore>, topic: &Topic, partition: PartitionId, removal: Removal) {
    let key = PartitionKey { topic: topic.id, partition };
    let location = core.partitions.location(key);
    let deleted = match (detach(core, topic, key), location) {
        (Some(OwnedPartition::Open(open)), _) if removal == Removal::Delete => open.delete().await,
        (Some(OwnedPartition::Open(open)), _) => open.set_aside().await.map(|to| {
            logging::warn!(to = %to.display(), "partition directory was set aside: {NOT_IN_SNAPSHOT}");
        }),
        (Some(OwnedPartition::Offline { .. }), Some(location)) => {
            Copies { core, topic, partition }.discard(location.holder, removal).await
        }
        _ => Ok(()),
    };
    if let Err(error) = deleted {
        let (topic, partition) = (&*topic.name, partition.0);
        logging::error!(
            topic,
            partition,
            "failed to delete partition, will retry at the next start: {error}"
        );
    }
}

/// Why a node without a store does not serve a tiered topic: as its leader, it could not read the older
/// records.
const TIERED: &str = "the topic has remote.storage.enable=true, but this node has no store; set \
    odradek.tier.url, or Kafka's rsm.config.* settings, and restart. The partition's files stay as they are";
/// Partitions opened at a time on one core: enough to keep the disk busy with recovery.
const OPENING_MAX: usize = 32;

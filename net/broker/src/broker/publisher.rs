//! The task that publishes the committed metadata image to every core. Changes that were committed
//! in the meantime are published in one step.
//!
//! Clients that wait for a change get their response once every core has it. Deleted partitions are
//! removed from disk after that and before the next step, so a new topic of the same name finds no
//! old directories. Leader changes do not wait for the disk: see [`Pending`].

use std::iter::repeat_n;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use futures_util::future::{Either, select};
use lean::{SortedMap, join_all};
use net_core::calls::broker::{
    ApplyChange, Change, DeletePartitions, OpenPartitions, PublishedMetadata, Removal,
};
use net_core::core::Layer;
use net_core::core::walks::{ITEMS_A_TURN, aside};
use net_metadata::boot_error::BootError;
use net_metadata::quorum::MetadataReplica;
use replication::controller::agreement::Agreement;
use replication::controller::kept::{Deleted, State};
use replication::cores::PartitionKey;
use replication::fact::Fact;
use replication::image::{self, ConfigResource, Delta, Image, Topic};
use wire::record::metadata::RemoveTopicRecord;

use super::location::Settled;
use super::{Broker, checkpoint_files, events, kept};

/// Publishes each new commit, until the node stops.
pub(super) async fn run(broker: Rc<Broker>, wanted: flume::Receiver<()>) {
    let ending = Ending(Rc::clone(&broker.replica));
    broker.is_past_start.set(true);
    while let Ok(()) = wanted.recv_async().await {
        if let Some(why) = broker.displaced() {
            broker.replica.stop_node(BootError::Cluster(why));
            break;
        }
        let callbacks = broker.replica.waiting.take();
        broker.publish(|| callbacks.into_iter().for_each(|finish| finish(Ok(())))).await;
        broker.replica.snapshot_if_due().await;
        if let Some(removal) = broker.removal() {
            broker.replica.stop_node(removal);
        }
    }
    drop(ending);
}

/// Fails the waiting requests when the publisher task ends.
struct Ending(Rc<MetadataReplica>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.waiting.close();
        self.0.fail();
    }
}

impl Broker {
    /// Publishes the committed metadata to every core, calls `respond` when all have it, and then removes
    /// deleted partitions from the disks.
    pub(super) async fn publish(&self, respond: impl FnOnce()) {
        let before = self.core.image();
        let image = self.replica.image();
        if before.provenance() == image.provenance() {
            return respond();
        }
        if before.provenance().epoch != image.provenance().epoch {
            // A new controller elects a replica from the ELR only after a heartbeat from its
            // broker.
            self.heartbeat_soon();
        }
        let mut pending = Pending::new(self, image.clone());
        let mut delta = self.delta_to(&image).await;
        if let Some(without) = without_replaced(&before, &image, &delta) {
            let removals = image::delta(&before, &without);
            self.put_into_effect(without, removals, &mut pending, || ()).await;
            delta = self.delta_to(&image).await;
        }
        let (changes, end) = (delta.partitions_changed.len(), image.provenance().end);
        self.put_into_effect(image, delta, &mut pending, respond).await;
        self.core.kept.settled_to.set(end.0);
        // This may be the last holder of the partitions' old states.
        aside(&self.core.rt, changes, move || drop(before)).await;
    }

    /// The change from the cores' image to `image`.
    async fn delta_to(&self, image: &Image) -> Delta {
        let (before, after) = (self.core.image(), image.clone());
        let records = after.provenance().end.0.abs_diff(before.provenance().end.0);
        let records = usize::try_from(records).unwrap_or(usize::MAX);
        aside(&self.core.rt, records, move || image::delta(&before, &after)).await
    }

    /// Moves all cores from their current metadata image to `image`.
    async fn put_into_effect(
        &self,
        image: Image,
        delta: Delta,
        pending: &mut Pending<'_>,
        respond: impl FnOnce(),
    ) {
        let has_skipped = self.replica.has_skipped_records(self.core.image().provenance().end);
        let removal = if has_skipped { Removal::SetAside } else { Removal::Delete };
        let has_new_defaults = self.hold_back(&image);
        let config = if !has_new_defaults && delta.configs_changed.is_empty() {
            self.core.published().config
        } else {
            self.dynamic_config(&image)
        };
        self.apply_cordon(&config);
        // A replica that left with an overtaking change is gone from the cores' image, but still has its log.
        let on_disk = self.overtaken.take().map(|before| image::delta(&before, &image));
        kept::note_heirs(&self.core, &image, on_disk.as_ref().unwrap_or(&delta));
        let Settled { placed, left } =
            self.locations.borrow_mut().settle(on_disk.as_ref().unwrap_or(&delta));
        let removes = !delta.topics_deleted.is_empty() || !left.is_empty();
        let moved = removes || !placed.is_empty();
        pending.has_moves = delta.topics_created.is_empty() && delta.topics_deleted.is_empty();
        let published = PublishedMetadata { image: Arc::new(image), config };
        let change = Arc::new(Change { published, delta, has_new_defaults, placed, left });
        if !change.placed.is_empty() {
            pending.during(self.prepare(&change)).await;
        }
        self.apply(&pending.rebased(&change)).await;
        respond();
        if removes {
            pending.during(self.remove(&change, removal)).await;
        }
        if moved {
            pending.during(self.note_changed_locations()).await;
        }
        self.overtaken.set(pending.is_overtaken.then(|| Image::clone(&change.published.image)));
        aside(&self.core.rt, change.delta.partitions_changed.len(), move || drop(change)).await;
    }

    /// Gives every core the new roles and the image.
    async fn apply(&self, change: &Arc<Change>) {
        let before = self.core.image();
        let apply = |core| self.core.call(core, ApplyChange(Arc::clone(change)));
        let calls: Vec<_> = self.core.mesh.cores().map(apply).collect();
        for (core, outcome) in join_all(calls).await.into_iter().enumerate() {
            if let Err(error) = outcome {
                logging::error!(core, "failed to apply the newest metadata on a core: {error}");
            }
        }
        self.follow_up(&change.delta).await;
        self.record_events(before, change).await;
        self.core.rt.report(|| Fact::Published(Image::clone(&change.published.image)));
    }

    async fn record_events(&self, before: Arc<Image>, change: &Arc<Change>) {
        // A new controller-only node gets the whole past of its cluster as its first change.
        if !self.is_past_start.get() || before.needs_bootstrap() {
            return;
        }
        let (change, controller) = (Arc::clone(change), self.replica.leader());
        let changes = change.delta.partitions_changed.len();
        let describe =
            move || events::between(&before, &change.published.image, &change.delta, controller);
        for event in aside(&self.core.rt, changes, describe).await {
            self.core.node.diagnostics.events.record(self.core.rt.wall_ms(), event);
        }
    }

    /// Deletes the partitions that this node no longer has.
    async fn remove(&self, change: &Arc<Change>, removal: Removal) {
        let _turn = self.deleting.lock().await;
        let delete = |core| self.core.call(core, DeletePartitions(Arc::clone(change), removal));
        // A stopped core cannot delete directories; the next start does it.
        drop(join_all(self.core.mesh.cores().map(delete).collect::<Vec<_>>()).await);
        checkpoint_files::note_removed(&self.core, change).await;
        kept::watch(&self.core);
    }

    /// Queues the directory assignments and log end reports that a published change may require.
    async fn follow_up(&self, delta: &Delta) {
        let note = |topic: &Topic, partition, now: Option<&image::Partition>| {
            let key = PartitionKey { topic: topic.id, partition };
            let own = now.filter(|it| it.replicas.contains(&self.core.node.id));
            if own.is_some() {
                self.assignments.push(key);
            }
            if self.leaderless.borrow_mut().update(key, own) {
                self.heartbeat_soon();
            }
        };
        let mut pace = self.core.rt.pace();
        for (topics, exist) in [(&delta.topics_deleted, false), (&delta.topics_created, true)] {
            for topic in topics {
                for (id, now) in topic.partitions() {
                    note(topic, id, exist.then_some(now));
                    pace.visit(1).await;
                }
            }
        }
        for change in &delta.partitions_changed {
            note(&change.topic, change.partition, Some(&change.new));
            pace.visit(1).await;
        }
    }

    /// Opens new partitions before any core shows them to clients.
    async fn prepare(&self, change: &Arc<Change>) {
        // At the start, the files must wait until the logs whose offsets they keep are open.
        let is_start = self.core.joined.get().is_none();
        if !is_start {
            checkpoint_files::forget_namesakes(&self.core, change).await;
        }
        let open = |core| self.core.call(core, OpenPartitions(Arc::clone(change)));
        let calls: Vec<_> = self.core.mesh.cores().map(open).collect();
        for (core, opened) in join_all(calls).await.into_iter().enumerate() {
            match opened {
                Ok(opened) => {
                    self.offline.set(self.offline.get() + opened.offline.len());
                    self.has_incomplete_log.update(|any| any || opened.has_incomplete_log);
                }
                Err(error) => {
                    logging::error!(core, "failed to open new partitions on a core: {error}")
                }
            }
        }
        if is_start {
            checkpoint_files::forget_namesakes(&self.core, change).await;
        }
    }

    /// Saves a small map of partitions to cores at once. A large one waits for [`Broker::save_changed_locations`],
    /// so that a new topic does not pay for all others.
    async fn note_changed_locations(&self) {
        self.has_unsaved_locations.set(true);
        if self.locations.borrow().partitions() <= ITEMS_A_TURN {
            self.save_locations().await;
        }
    }

    /// Saves the map of partitions to cores. Losing it affects only performance.
    pub(super) async fn save_locations(&self) {
        let _turn = self.saving.lock().await;
        self.has_unsaved_locations.set(false);
        let (file, bytes) = self.locations.borrow().file();
        if let Err(error) = self.core.rt.replace_file(&file, &bytes).await {
            self.has_unsaved_locations.set(true);
            let file = file.display();
            logging::warn!(%file, "failed to save the map of partitions to cores, will retry: {error}");
        }
    }

    /// Records the partitions' traffic in bytes per second, and saves the map if it has changed.
    pub(super) async fn save_changed_locations(&self, loads: &[(PartitionKey, u64)]) {
        for some in loads.chunks(ITEMS_A_TURN) {
            self.locations.borrow_mut().note_loads(some);
            self.core.rt.visited(some.len());
            self.core.rt.yield_now().await;
        }
        if self.has_unsaved_locations.get() || !loads.is_empty() {
            self.save_locations().await;
        }
    }

    /// Finds the defaults by which this broker would delete records that others keep. Returns whether they
    /// have changed.
    fn hold_back(&self, image: &Image) -> bool {
        let before = self.held_back_for.replace(image.clone());
        if std::ptr::eq(before.brokers(), image.brokers())
            && std::ptr::eq(before.configs(), image.configs())
        {
            return false;
        }
        let held = Agreement::of(image).held_back(self.core.node.id);
        if *self.held_back.borrow() == held {
            return false;
        }
        for (key, value) in &held {
            logging::warn!(
                "this broker applies {key}={value} instead of its own default, because another \
                 broker keeps more records; give all brokers the same value"
            );
        }
        self.held_back.replace(held);
        true
    }

    /// The node's configuration with the image's dynamic settings applied.
    pub(super) fn dynamic_config(&self, image: &Image) -> Config {
        let of = |resource: &ConfigResource| -> SortedMap<String, String> {
            image.configs().get(resource).map(|map| (**map).clone()).unwrap_or_default()
        };
        let mut cluster = self.held_back.borrow().clone();
        cluster.extend(of(&ConfigResource::cluster_default()));
        let broker = of(&ConfigResource::broker(self.core.node.id));
        let (config, errors) = self.core.node.config.with_dynamic(&cluster, &broker);
        for error in errors {
            logging::warn!("ignoring an invalid dynamic setting: {error}");
        }
        config
    }
}

/// The image `before` without the topics that were deleted and recreated under the same name, or undeleted,
/// in `after`; `None` if there are none. An old topic's partitions must be deleted before the new ones can use
/// their directories.
fn without_replaced(before: &Image, after: &Image, delta: &Delta) -> Option<Image> {
    let has_heir = |id| Deleted::of(after, id).is_some_and(|it| it.heir(after).is_some());
    let replaced = delta.topics_deleted.iter();
    let mut replaced = replaced
        .filter(|it| after.topics().named(&it.name).is_some() || has_heir(it.id))
        .peekable();
    replaced.peek()?;
    let mut without = before.clone();
    for topic in replaced {
        let removal = RemoveTopicRecord { topic_id: topic.id.0 };
        without.replay(&removal.into()).expect("the topic is in this image");
        if let Some(deleted) = Deleted::of(after, topic.id) {
            let state = if has_heir(topic.id) { State::Kept } else { deleted.state };
            without.replay(&deleted.record(state)).expect("any config fits");
        }
    }
    Some(without)
}

/// A metadata image that is being published. While it waits for a disk, newer leader and ISR changes are
/// published ahead of it; otherwise a failover would wait until a large topic is created or deleted. The end
/// of a reassignment counts as a leader change: nothing commits until the whole ISR has its leader epoch.
struct Pending<'a> {
    broker: &'a Broker,
    image: Image,
    /// Whether the cores were given leaders that may be newer than `image`.
    is_overtaken: bool,
    /// Whether the disk works for existing topics, as in a series of reassignments, which each end in a new
    /// leader epoch.
    has_moves: bool,
}

impl<'a> Pending<'a> {
    fn new(broker: &'a Broker, image: Image) -> Self {
        Self { broker, image, is_overtaken: false, has_moves: false }
    }

    /// Runs `slow`, and publishes the newest leaders to the cores while it waits.
    async fn during(&mut self, slow: impl Future<Output = ()>) {
        let (broker, mut slow, mut given) = (self.broker, pin!(slow), None);
        // Before the first image there is no leader to change, and tasks take that image as the sign that
        // the logs are open.
        if broker.core.joined.get().is_none() {
            return slow.await;
        }
        let mut quick = repeat_n(MOVE_TIMEOUT, if self.has_moves { MOVE_CHECKS_MAX } else { 0 });
        let mut timeout = || broker.core.rt.sleep(quick.next().unwrap_or(TIMEOUT));
        while let Either::Right(_) = select(slow.as_mut(), timeout()).await {
            let newest = broker.replica.image();
            if given == Some(newest.provenance()) || broker.displaced().is_some() {
                continue;
            }
            (given, self.is_overtaken) = (Some(newest.provenance()), true);
            // Apply the newest leaders to the pending image first, and take them from there: a replica that
            // the pending image deletes must not rejoin the ISR.
            let me = broker.core.node.id;
            let pending = self.image.with_leaders_of(&newest, me);
            let image = broker.core.image().with_leaders_of(&pending, me);
            let published = PublishedMetadata { image: Arc::new(image), ..broker.core.published() };
            broker.apply(&self.change_to(published, false)).await;
        }
    }

    /// Returns `change` with the newer leaders that the cores already have, so that they are not
    /// reverted.
    fn rebased(&self, change: &Arc<Change>) -> Arc<Change> {
        if !self.is_overtaken {
            return Arc::clone(change);
        }
        let core = &self.broker.core;
        let image = Arc::new(change.published.image.with_leaders_of(&core.image(), core.node.id));
        let published = PublishedMetadata { image, config: change.published.config.clone() };
        self.change_to(published, change.has_new_defaults)
    }

    fn change_to(&self, published: PublishedMetadata, has_new_defaults: bool) -> Arc<Change> {
        let delta = image::delta(&self.broker.core.image(), &published.image);
        Arc::new(Change {
            published,
            delta,
            has_new_defaults,
            placed: Vec::new(),
            left: Vec::new(),
        })
    }
}

/// How long leader changes wait for the disk: longer than a healthy disk takes for a few
/// partitions, and short compared with a failover.
const TIMEOUT: Duration = Duration::from_millis(20);
/// The same during reassignments, which producers should not notice: about the time of one commit.
const MOVE_TIMEOUT: Duration = Duration::from_millis(1);
/// How often that applies to one wait, so that a hung disk does not keep the core awake.
const MOVE_CHECKS_MAX: usize = 2_000;

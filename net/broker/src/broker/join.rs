//! Joins the cluster: the broker registers, opens its partitions and gets unfenced.
//!
//! A registration claims a clean shutdown only if there was one. Logs are opened after registering,
//! for two reasons: only metadata that includes the registration may delete anything, and
//! registering moves a crashed leader's partitions to other brokers at once. If recovery then finds
//! a log incomplete, the broker registers again without the claim. It stays fenced throughout, so
//! the controller learns of any loss before it can elect the broker.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Durability;
use engine::ids::PartitionId;
use futures_util::future::select;
use lean::SortedSet;
use net_core::calls::broker::PublishedMetadata;
use net_core::core::node::{endpoints, supported_features};
use net_metadata::boot_error::BootError;
use net_metadata::dirs::{Dirs, random_id};
use net_metadata::quorum::UnprovenReason;
use net_metadata::quorum::replay::RemovedTopics;
use replication::controller::brokers::RegisterBroker;
use replication::controller::kept::Deleted;
use replication::controller::{agreement, enforcement, node_users};
use replication::fact::Fact;
use replication::features::{
    GUARDED_TIERS, KEEPS_DELETED, SERVES_ALL_GROUPS, SERVES_MIRRORS, SERVES_REGISTRY, SERVES_TIERS,
    VALIDATES_SCHEMAS,
};
use replication::image::{self, Image, directory};
use wire::plant::PlantedBug;

use super::{Broker, copies, directories, epoch_file, kept, publish, unsupported};

impl Broker {
    /// Registers, publishes the metadata to every core, and has the controller unfence the broker.
    pub(super) async fn join(
        self: &Rc<Self>,
        dirs: &Dirs,
        removed: &RemovedTopics,
    ) -> Result<(), BootError> {
        if !dirs.offline.is_empty() {
            self.locations.borrow_mut().fail_unlisted();
        }
        let (core, id) = (&self.core, self.core.node.id);
        self.removal().map_or(Ok(()), Err)?;
        self.check_cluster(dirs).await.map_err(BootError::Cluster)?;
        let enforces = || enforcement::check_node(&core.node.config, &self.replica.image());
        enforces().map_err(BootError::Logins)?;
        self.enter(dirs, self.previous_epoch(dirs).await).await?;
        // The first ACL may have come just before the registration, which keeps later ones out.
        enforces().map_err(BootError::Logins)?;
        let since = self.replica.take_removed();
        kept::make_room_for_start(core).await;
        self.keep_deleted().await;
        self.clear_deleted(removed).await;
        self.clear_deleted(&since).await;
        self.park_namesakes().await;
        self.replica.begin_proofs();
        if core.rt.planted(PlantedBug::EarlyStrays) {
            self.park_strays().await;
        }
        self.publish(|| ()).await;
        self.park_strays().await;
        if self.has_incomplete_log.get() && !core.rt.planted(PlantedBug::CleanAfterLoss) {
            logging::warn!(
                "a log is incomplete or cannot be opened, so this broker withdraws its claim of a clean shutdown"
            );
            // Use a new incarnation id, or the controller would treat this registration as a retry of the
            // first.
            self.incarnation.set(random_id(&core.rt));
            self.enter(dirs, -1).await?;
            self.publish(|| ()).await;
        }
        self.unfence().await?;
        let serves = |image: &Image| image.brokers().get(id).is_some_and(|broker| !broker.fenced);
        self.wait_for("that it is unfenced", serves).await?;
        self.publish(|| ()).await;
        if let Some(why) = agreement::why_barred(&core.image(), id) {
            logging::warn!("{why}");
        }
        core.rt.spawn("directories", directories::run(Rc::clone(self))).detach();
        Ok(())
    }

    /// Registers, and waits until the metadata shows the registration.
    async fn enter(&self, dirs: &Dirs, previous_epoch: i64) -> Result<(), BootError> {
        let (core, id) = (&self.core, self.core.node.id);
        if !core.node.decides_alone() {
            let image = self.replica.image();
            epoch_file::announce(&core.rt, dirs, self.own(&image), self.incarnation.get()).await;
        }
        let epoch = self.register(&self.registration(dirs, previous_epoch)).await?;
        self.epoch.set(epoch);
        // Wait for metadata that includes the registration. Older metadata could make partitions on
        // disk look like strays.
        let is_registered =
            |image: &Image| image.brokers().get(id).is_some_and(|broker| broker.epoch == epoch);
        self.wait_for("its registration", is_registered).await?;
        if !is_registered(&self.replica.image()) {
            return Err(BootError::Stopped);
        }
        epoch_file::write(&core.rt, dirs, epoch).await;
        Ok(())
    }

    /// Rejects a cluster that uses features this broker lacks, and warns about an outdated or empty
    /// disk.
    async fn check_cluster(&self, dirs: &Dirs) -> Result<(), String> {
        if self.core.node.decides_alone() {
            return Ok(());
        }
        let image = self.replica.image();
        let registered = self.own(&image).map(|broker| broker.epoch);
        let noted = epoch_file::read(&self.core.rt, dirs, self.own(&image)).await;
        let is_restart = noted.is_some() && noted == registered;
        let is_other = !is_restart
            && registered.is_some_and(|epoch| epoch != clean_shutdown_epoch(stops(dirs), noted));
        if (is_other || registered.is_none() && noted.is_some()) && dirs.may_have_partitions() {
            // Directories without a common epoch may only have been used by Kafka, or added to `log.dirs`.
            let doubt =
                if noted.is_some() { UnprovenReason::Lost } else { UnprovenReason::Uncompared };
            self.replica.doubt_directories(doubt).await?;
        }
        if is_other {
            self.is_old_copy.set(noted.is_some());
            logging::warn!(
                registered,
                on_disk = noted,
                "the log directories are not those of this broker's last registration: they are empty, \
                 an older copy, or left by a crash. The broker fetches from the leaders before it is in \
                 sync again; if that is unexpected, check log.dirs and its mounts"
            );
        }
        unsupported::check_metadata(&image)
    }

    /// This broker's last registration in `image`.
    fn own<'a>(&self, image: &'a Image) -> Option<&'a image::Broker> {
        Some(image.brokers().get(self.core.node.id)?)
    }

    /// Also succeeds if the node is stopped during its startup.
    async fn wait_for(&self, what: &str, so: impl Fn(&Image) -> bool) -> Result<(), BootError> {
        let stopped = pin!(async {
            self.core.wait_for(|| self.core.gives_up()).await;
            true
        });
        let shown = pin!(self.replica.until(so, METADATA_TIMEOUT));
        match select(stopped, shown).await.factor_first().0 {
            true => Ok(()),
            false => Err(BootError::Cluster(format!(
                "the controller has registered this broker, but the metadata does not show {what}"
            ))),
        }
    }

    /// Heartbeats until the controller lets the broker serve.
    async fn unfence(&self) -> Result<(), BootError> {
        let deadline = self.core.rt.now() + METADATA_TIMEOUT;
        loop {
            // Send assignments first, so that replicas that cannot serve are not elected.
            let response = match self.send_assignments().await {
                Ok(()) => self.send_heartbeat(false).await,
                Err(failure) => Err(failure),
            };
            let why = match response {
                Ok(response) if !response.is_fenced => return Ok(()),
                // A shutdown was requested. The logs are open by now, so return normally and let the node
                // close them cleanly.
                _ if self.core.gives_up() => return Ok(()),
                Ok(_) => "this broker stays fenced".to_owned(),
                // The controllers may be electing a new leader.
                Err(failure) => failure.to_string(),
            };
            if self.has_own_controller() {
                return Err(BootError::Metadata(why));
            }
            if let Some(why) = self.displaced().or((self.core.rt.now() >= deadline).then_some(why))
            {
                return Err(BootError::Cluster(why));
            }
            self.core.rt.sleep(HEARTBEAT_PAUSE).await;
            self.publish(|| ()).await;
        }
    }

    fn registration(&self, dirs: &Dirs, previous_epoch: i64) -> RegisterBroker {
        let node = &self.core.node;
        let tiers = if node.config.tier().is_some() { GUARDED_TIERS } else { 0 };
        let own = [
            (SERVES_ALL_GROUPS, 1),
            (SERVES_TIERS, tiers),
            (VALIDATES_SCHEMAS, 1),
            (SERVES_MIRRORS, 1),
            (KEEPS_DELETED, 1),
        ];
        let own = own.into_iter().chain(node.config.has_registry().then_some((SERVES_REGISTRY, 1)));
        let own = own.map(|(name, max)| (name.to_owned(), image::LevelRange { min: 0, max }));
        let own = own.chain([agreement::listed_defaults(&node.config)]);
        let own = own.chain(node_users::listed_user(&node.config));
        let own = own.chain(node_users::listed_scram_users(&node.config));
        RegisterBroker {
            id: node.id,
            cluster_id: node.cluster_id.clone(),
            incarnation: self.incarnation.get(),
            endpoints: endpoints(&self.core.node.listeners),
            features: supported_features().into_iter().chain(own).collect(),
            rack: node.config.broker_rack.clone(),
            directories: dirs.contents.iter().filter_map(|dir| dir.meta.directory_id).collect(),
            previous_epoch,
        }
    }

    async fn previous_epoch(&self, dirs: &Dirs) -> i64 {
        // An offline directory may have lost records, so claim no clean shutdown. That claim would also keep
        // replicas in the ELR that may have the records of another history.
        if !dirs.offline.is_empty() || self.replica.has_lost_proof() {
            return -1;
        }
        let image = self.replica.image();
        let config = self.dynamic_config(&image);
        let published = PublishedMetadata { image: Arc::new(image), config };
        let mut configs = publish::TopicConfigs::new(&published);
        let mut topics = published.image.topics().by_id();
        let cached = topics.any(|it| configs.of(it).odradek_durability == Durability::WriteCache);
        let known = match self.core.node.decides_alone() {
            true => self.own(&published.image).map(|known| known.epoch),
            // The metadata came from other nodes, so it says nothing about these directories.
            false => epoch_file::read(&self.core.rt, dirs, self.own(&published.image)).await,
        };
        // After a crash, a log may have lost its last records without any sign of it. That matters only for
        // replicated partitions: if this replica were elected, the others would truncate those records.
        let mut own = published.image.topics().partitions_of(self.core.node.id);
        let is_replicated = own.any(|(.., partition)| partition.replicas.len() > 1)
            && !self.core.rt.planted(PlantedBug::CleanAfterLoss);
        clean_shutdown_epoch(stops(dirs), known.filter(|_| !cached && !is_replicated))
    }

    /// Keeps or removes the directories of the topics whose deletion the metadata remembers. That needs no
    /// record of the log, so it also reaches a broker that has fetched a snapshot.
    async fn keep_deleted(&self) {
        let image = self.replica.image();
        let names: SortedSet<_> = Deleted::all(&image).into_iter().map(|it| it.name).collect();
        let found = self.locations.borrow().found(|topic| names.contains(topic));
        for (dir, topic, partition) in found {
            let dir = &self.core.dirs[dir];
            if kept::settle_unopened(&self.core, &image, dir, (&topic, partition)).await {
                self.locations.borrow_mut().lose(&topic, partition);
            }
        }
        kept::watch(&self.core);
    }

    /// Finishes deletions of the previous process: directories of topics that the replayed log
    /// deletes, and directories renamed for deletion.
    async fn clear_deleted(&self, removed: &RemovedTopics) {
        self.core.dirs.iter().for_each(|dir| dir.delete_leftovers());
        let found = self.locations.borrow().found(|topic| removed.contains_key(topic));
        let image = self.replica.image();
        for (dir, topic, partition) in found {
            let log_dir = &self.core.dirs[dir];
            let Some(id) = log_dir.topic_of(&topic, partition).await else { continue };
            if !removed[&topic].contains(&id) || image.topics().get(id).is_some() {
                continue;
            }
            self.core.rt.report(|| Fact::Removed { topic: topic.to_string(), partition });
            match log_dir.discard(&topic, partition).await {
                Ok(()) => self.locations.borrow_mut().lose(&topic, partition),
                Err(error) => logging::error!(
                    topic,
                    partition,
                    "failed to remove the directory of a deleted partition: {error}"
                ),
            }
        }
    }

    /// Sets aside what an earlier topic of the same name has left outside of a replica's log directory. Otherwise
    /// the replica would seem to have moved there, and begin empty.
    async fn park_namesakes(&self) {
        let (image, found) = (self.replica.image(), self.locations.borrow().found(|_| true));
        for (dir, name, partition) in found {
            let Some(topic) = image.topics().named(&name) else { continue };
            let (log_dir, replica) =
                (&self.core.dirs[dir], topic.partition(PartitionId(partition)));
            let assigned = replica.and_then(|it| it.directory_of(self.core.node.id));
            let is_elsewhere = assigned.is_some_and(|id| {
                (id == directory::LOST || !directory::is_reserved(id))
                    && Some(id) != log_dir.contents().meta.directory_id
            });
            if is_elsewhere && copies::has_namesake(log_dir, topic, partition).await {
                self.locations.borrow_mut().lose(&name, partition);
                self.set_aside(dir, &name, partition).await;
            }
        }
    }

    /// Sets aside stray partition directories, which belong to no topic, as Kafka does. Nothing is
    /// deleted.
    async fn park_strays(&self) {
        let strays = self.locations.borrow_mut().forget();
        for (dir, topic, partition) in strays {
            self.core.rt.report(|| Fact::Removed { topic: topic.to_string(), partition });
            self.set_aside(dir, &topic, partition).await;
        }
    }

    async fn set_aside(&self, dir: usize, topic: &str, partition: i32) {
        if let Err(error) = self.core.dirs[dir].set_aside(topic, partition).await {
            logging::error!(
                topic,
                partition,
                "failed to set aside a stray partition directory: {error}"
            );
        }
    }
}

/// For each directory, the broker epoch in its clean shutdown marker.
fn stops(dirs: &Dirs) -> impl Iterator<Item = Option<i64>> {
    dirs.contents.iter().map(|dir| dir.clean.map(|clean| clean.broker_epoch))
}

/// The previous broker epoch if that process lost no acknowledged record, otherwise −1. It lost
/// none if it left a clean shutdown marker in every directory, or if it synced everything before
/// acknowledging (`synced`), however it stopped.
fn clean_shutdown_epoch(mut stops: impl Iterator<Item = Option<i64>>, synced: Option<i64>) -> i64 {
    let first = stops.next().flatten();
    first.filter(|_| stops.all(|other| other == first)).max(synced).unwrap_or(-1)
}

/// How long to wait for committed metadata to reach this broker.
const METADATA_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::clean_shutdown_epoch;

    #[test]
    fn a_broker_that_may_have_lost_records_claims_no_clean_shutdown() {
        let epoch =
            |stops: &[Option<i64>], synced| clean_shutdown_epoch(stops.iter().copied(), synced);
        assert_eq!(epoch(&[Some(7), Some(7)], None), 7, "stopped in order");
        assert_eq!(epoch(&[Some(7), None], None), -1, "one directory was not closed");
        assert_eq!(epoch(&[Some(7), Some(5)], None), -1);
        assert_eq!(epoch(&[None], Some(9)), 9, "killed, but everything was synced");
        assert_eq!(epoch(&[Some(7)], Some(9)), 9, "stopped in order, and killed in the next start");
        assert_eq!(epoch(&[None], None), -1);
    }
}

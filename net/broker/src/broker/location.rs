//! Assigns each partition of this node an owner core and a log directory (together a `Location`).
//!
//! Owner cores come from [`CoreMap`], which is saved in the metadata directory and stable across
//! restarts; only hot partitions [move](super::core_moves). If that file is damaged or of a newer format,
//! a new map is built and a warning is logged.
//!
//! A partition's directory is, in order of preference, the one that holds or held it, the
//! controller's assignment, or one that is [paired](pairing) with its core; the controller is notified. So
//! the partitions of a lost directory are reported missing and not recreated elsewhere, unless
//! another broker has their records to fetch. While the assigned directory is offline, no other copy may lead.
//!
//! On several NUMA nodes, a new partition gets a directory near its core. Partitions whose directories are given
//! [exchange their cores](replication::cores::near) before they are opened.

mod pairing;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use config::hardware::numa::Numa;
use engine::ids::{BrokerId, CoreId, PartitionId};
use engine::log::dir::DirContents;
use engine::rt::Rt;
use lean::{SortedMap, SortedSet};
use net_core::calls::broker::{HoldingDir, Location};
use net_metadata::dirs::{Dirs, METADATA_TOPIC};
use replication::cores::{CoreMap, PartitionKey, first_owner};
use replication::image::{self, Delta, PartitionChange, Topic, directory};
use wire::primitives::Uuid;

/// Chooses the owner core and log directory of each partition. Lives on core 0.
pub(crate) struct Locations {
    broker: BrokerId,
    map: CoreMap,
    file: PathBuf,
    /// Directory id and number of partitions, by index.
    dirs: Vec<(Uuid, usize)>,
    /// The NUMA node of each directory's drive, if it is known.
    numa_nodes: Vec<Option<usize>>,
    /// Indices of failed directories, which get no new partitions.
    failed: SortedSet<usize>,
    /// Indices of cordoned directories, which get new partitions only if no other can.
    cordoned: SortedSet<usize>,
    contents: Vec<Arc<DirContents>>,
    /// The directory index of each partition that was found on disk at startup and is not yet matched to a
    /// topic in the metadata.
    found: SortedMap<(String, i32), usize>,
    /// True until the partitions on disk have been matched to the metadata.
    is_starting: bool,
    /// The log directory of every partition that has been placed.
    settled: SortedMap<PartitionKey, HoldingDir>,
    /// Directories that a client requested for partitions that this node does not have yet.
    preferred: SortedMap<(String, i32), usize>,
}

/// What a change of the metadata means for the partitions of this node.
pub(crate) struct Settled {
    /// New partitions, with their owner core and log directory.
    pub placed: Vec<(PartitionKey, Location)>,
    /// Partitions that still exist but no longer have a replica on this node.
    pub left: Vec<(Arc<Topic>, PartitionId)>,
}

impl Locations {
    /// Loads the map of owner cores, and lists the partitions in each log directory.
    pub(crate) async fn load(
        rt: &Rt,
        broker: BrokerId,
        cores: usize,
        dirs: &Dirs,
        numa: &Numa,
    ) -> Self {
        let cores = u16::try_from(cores).expect("cores are numbered by a u16");
        let file = dirs.metadata_dir().path.join(FILE);
        let mut map = match rt.read_file(&file, FILE_MAX).await {
            Ok(bytes) => CoreMap::decode(&bytes).unwrap_or_else(|error| {
                let file = file.display();
                logging::warn!(%file, "cannot read the map of partitions to cores, so a new one is built: {error}");
                CoreMap::new(cores)
            }),
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    let file = file.display();
                    logging::warn!(%file, "cannot read the map of partitions to cores, so a new one is built: {error}");
                }
                CoreMap::new(cores)
            }
        };
        let moved = map.resize(cores).len();
        if moved > 0 {
            logging::info!(
                partitions = moved,
                cores,
                "moved partitions between cores because the number of cores changed"
            );
        }
        let evened = map.rebalance(EVENED_MAX).len();
        if evened > 0 {
            logging::info!(partitions = evened, "moved partitions to less loaded cores");
        }
        map.set_numa_nodes(&numa.cores);
        let mut found = SortedMap::new();
        for (index, dir) in dirs.contents.iter().enumerate() {
            for place in &dir.partitions {
                // A partition that exists in two directories is checked when it is opened (`copies`).
                found.entry(place.clone()).or_insert(index);
            }
        }
        let contents = dirs.contents.clone();
        let numa_nodes = contents.iter().map(|dir| numa.dirs.get(&dir.path).copied()).collect();
        let ids = dirs.contents.iter().map(|dir| dir.meta.directory_id.unwrap_or(Uuid::ZERO));
        let dirs = ids.map(|id| (id, 0)).collect();
        let settled = SortedMap::new();
        let (failed, cordoned, preferred) = Default::default();
        Self {
            broker,
            map,
            file,
            dirs,
            numa_nodes,
            failed,
            cordoned,
            contents,
            found,
            is_starting: true,
            settled,
            preferred,
        }
    }

    /// Places every partition that `delta` adds to this node, and releases those that it removes.
    pub(crate) fn settle(&mut self, delta: &Delta) -> Settled {
        for topic in &delta.topics_deleted {
            for (partition, _) in topic.partitions() {
                self.free(PartitionKey { topic: topic.id, partition });
            }
        }
        let me = self.broker;
        let has_replica = |partition: &image::Partition| partition.replicas.contains(&me);
        let removes_replica = |change: &&PartitionChange| {
            change.old.as_deref().is_some_and(has_replica) && !has_replica(&change.new)
        };
        let left = delta.partitions_changed.iter().filter(removes_replica);
        let left: Vec<_> =
            left.map(|change| (Arc::clone(&change.topic), change.partition)).collect();
        for (topic, partition) in &left {
            self.free(PartitionKey { topic: topic.id, partition: *partition });
            // If the partition is reassigned here later, it starts empty.
            self.contents.iter().for_each(|dir| dir.forget(topic.id, *partition));
        }
        let mut fresh = Vec::new();
        for topic in &delta.topics_created {
            fresh.extend(topic.partitions().map(|(partition, _)| (topic, partition)));
        }
        let grown = delta
            .partitions_changed
            .iter()
            .filter(|change| !change.old.as_deref().is_some_and(has_replica));
        fresh.extend(grown.map(|change| (&change.topic, change.partition)));
        fresh.retain(|(topic, partition)| {
            topic.partition(*partition).is_some_and(|partition| has_replica(partition))
        });
        let key = |topic: &Topic, partition| PartitionKey { topic: topic.id, partition };
        let keys: Vec<_> = fresh.iter().map(|(topic, partition)| key(topic, *partition)).collect();
        let cores = self.map.place(keys.iter().copied());
        let locations = fresh.iter().zip(keys).zip(cores).map(|((place, key), core)| {
            let holder = self.holder(place.0, place.1);
            self.settled.insert(key, holder);
            (key, Location { core, holder })
        });
        let mut placed: Vec<_> = locations.collect();
        self.bring_near(&mut placed);
        Settled { placed, left }
    }

    /// Exchanges the cores of partitions that are not open yet, so that more of them are near their drives.
    fn bring_near(&mut self, placed: &mut [(PartitionKey, Location)]) {
        if self.numa_nodes.iter().all(Option::is_none) {
            return;
        }
        let drives: Vec<_> = placed.iter().map(|(key, _)| (*key, self.numa_node(*key))).collect();
        self.map.bring_near(&drives);
        for (key, location) in placed {
            location.core = self.map.core_of(*key).expect("it was just placed");
        }
    }

    /// The NUMA node of a partition's drive, if it is known.
    pub(crate) fn numa_node(&self, key: PartitionKey) -> Option<usize> {
        let HoldingDir::Dir(dir) = self.settled.get(&key)? else { return None };
        self.numa_nodes[*dir]
    }

    fn free(&mut self, key: PartitionKey) {
        self.map.remove(key);
        if let Some(HoldingDir::Dir(dir)) = self.settled.remove(&key) {
            self.dirs[dir].1 -= 1;
        }
    }

    /// The partitions on disk that are not yet matched to the metadata, for the topic names that `of`
    /// accepts: `(index in log.dirs, topic, partition)`.
    pub(crate) fn found(&self, of: impl Fn(&str) -> bool) -> Vec<(usize, String, i32)> {
        let found = self.found.iter().filter(|((topic, _), _)| of(topic));
        found.map(|((topic, partition), dir)| (*dir, topic.clone(), *partition)).collect()
    }

    /// Records that a partition has moved to `dir`, and returns that directory's id.
    pub(crate) fn moved(&mut self, key: PartitionKey, dir: usize) -> Option<Uuid> {
        let before = self.settled.get_mut(&key)?;
        if let HoldingDir::Dir(before) = std::mem::replace(before, HoldingDir::Dir(dir)) {
            self.dirs[before].1 -= 1;
        }
        let (id, count) = &mut self.dirs[dir];
        *count += 1;
        Some(*id)
    }

    /// Records the preferred directory for a partition that this node may get later.
    pub(crate) fn prefer(&mut self, topic: String, partition: i32, dir: usize) {
        if self.preferred.len() < PREFERRED_MAX {
            self.preferred.insert((topic, partition), dir);
        }
    }

    /// Marks a directory as failed, so that it gets no new partitions.
    pub(crate) fn fail(&mut self, dir: usize) {
        self.failed.insert(dir);
    }

    /// Sets the cordoned directories, and returns whether they have changed.
    pub(crate) fn cordon(&mut self, dirs: SortedSet<usize>) -> bool {
        std::mem::replace(&mut self.cordoned, dirs) != self.cordoned
    }

    /// The ids of the cordoned directories.
    pub(crate) fn cordoned(&self) -> Vec<Uuid> {
        self.cordoned.iter().map(|dir| self.dirs[*dir].0).collect()
    }

    /// Whether a directory may get a new partition. The controller may have assigned one just before
    /// the last directory was cordoned, and that needs a directory too.
    fn is_open(&self, dir: usize) -> bool {
        let is_shut = |dir| self.failed.contains(&dir) || self.cordoned.contains(&dir);
        !is_shut(dir) || !self.failed.contains(&dir) && (0..self.dirs.len()).all(is_shut)
    }

    /// Records that a directory was offline at startup. It is not in `self.dirs`, so it is recorded as failed
    /// under the first unused index.
    pub(crate) fn fail_unlisted(&mut self) {
        self.fail(self.dirs.len());
    }

    /// Records that a partition is no longer on disk.
    pub(crate) fn lose(&mut self, topic: &str, partition: i32) {
        self.found.remove(&(topic.to_owned(), partition));
    }

    /// Drops the state of partitions that were deleted while this node was down, and returns the partition
    /// directories that belong to no topic: `(index in log.dirs, topic, partition)`.
    pub(crate) fn forget(&mut self) -> Vec<(usize, String, i32)> {
        self.is_starting = false;
        let settled = &self.settled;
        self.map.retain(|key| settled.contains_key(&key));
        let found = std::mem::take(&mut self.found);
        let unclaimed = found.into_iter().filter(|((topic, _), _)| topic != METADATA_TOPIC);
        unclaimed.map(|((topic, partition), dir)| (dir, topic, partition)).collect()
    }

    /// Records the partitions' traffic, in bytes per second.
    pub(crate) fn note_loads(&mut self, loads: &[(PartitionKey, u64)]) {
        loads.iter().for_each(|(key, load)| self.map.note_load(*key, *load));
    }

    /// Records that a partition has moved to another core.
    pub(crate) fn note_core(&mut self, key: PartitionKey, core: CoreId) {
        self.map.note_move(key, core);
    }

    /// How many partitions this node has.
    pub(crate) fn partitions(&self) -> usize {
        self.settled.len()
    }

    /// The path and contents of the file that stores the map of partitions to cores.
    pub(crate) fn file(&self) -> (PathBuf, Vec<u8>) {
        (self.file.clone(), self.map.encode())
    }

    /// The id of the directory that holds a partition, if it is here and has one.
    pub(crate) fn directory_id(&self, key: PartitionKey) -> Option<Uuid> {
        let HoldingDir::Dir(dir) = self.settled.get(&key)? else { return None };
        Some(self.dirs[*dir].0).filter(|id| !directory::is_reserved(*id))
    }

    pub(crate) fn is_in(&self, key: PartitionKey, dir: usize) -> bool {
        self.settled.get(&key) == Some(&HoldingDir::Dir(dir))
    }

    /// Chooses a new directory for a partition whose directory is gone and whose records another
    /// broker has, or an operator has given up.
    pub(crate) fn replace(&mut self, key: PartitionKey) -> Option<usize> {
        let dir = self.failed.is_empty().then(|| self.choose(key))?;
        self.moved(key, dir).map(|_| dir)
    }

    fn holder(&mut self, topic: &Topic, partition: PartitionId) -> HoldingDir {
        let key = PartitionKey { topic: topic.id, partition };
        let assigned = topic.partition(partition).and_then(|p| p.directory_of(self.broker));
        let assigned = assigned.filter(|id| *id == directory::LOST || !directory::is_reserved(*id));
        let preferred = self.preferred.remove(&(topic.name.to_string(), partition.0));
        let preferred = preferred.filter(|dir| self.is_open(*dir));
        let dir = match (self.known(topic, partition, assigned), assigned) {
            (Some(dir), Some(id)) if self.may_lead_with_old_copy(topic, partition, dir, id) => {
                if !self.failed.is_empty() {
                    return HoldingDir::Missing(id);
                }
                self.report_other_copy(topic, partition, dir, id);
                dir
            }
            (Some(dir), _) => dir,
            (None, Some(id)) => match self.dirs.iter().position(|(known, _)| *known == id) {
                Some(dir) => dir,
                None if self.is_replaced(topic, partition) => self.choose(key),
                None => return HoldingDir::Missing(id),
            },
            (None, None) if self.may_be_offline(topic, partition) => {
                return HoldingDir::Missing(directory::LOST);
            }
            (None, None) => preferred.unwrap_or_else(|| self.choose(key)),
        };
        self.dirs[dir].1 += 1;
        HoldingDir::Dir(dir)
    }

    /// Whether the replica's directory, `id`, is absent or unknown, so that the copy in `dir` may be what a move
    /// has failed to remove. That does no harm if it has to fetch from the leader first.
    fn may_lead_with_old_copy(
        &self,
        topic: &Topic,
        partition: PartitionId,
        dir: usize,
        id: Uuid,
    ) -> bool {
        let can_refill = topic.partition(partition).is_some_and(|it| it.can_refill(self.broker));
        // A replica that has resigned is assigned to the lost directory, wherever it is. After a move, the old
        // directory's checkpoint no longer lists it.
        let has_resigned = id == directory::LOST && self.contents[dir].knows(topic.id, partition.0);
        !can_refill && !has_resigned && self.dirs.iter().all(|(known, _)| *known != id)
    }

    /// Logs that such a copy is served from `dir`. As in Kafka, operators may move a stopped broker's partitions by
    /// hand.
    fn report_other_copy(&self, topic: &Topic, partition: PartitionId, dir: usize, id: Uuid) {
        let dir = &self.contents[dir];
        if dir.holds(&topic.name, partition.0) {
            let (cause, missing) = match id == directory::LOST {
                true => {
                    ("its log directory is unknown since it failed".to_owned(), "a longer copy")
                }
                false => (format!("no log directory has its directory.id {id}"), "that directory"),
            };
            logging::warn!(
                "{}-{partition} is served from {}, because {cause}. Unless you moved it there after a clean \
                 shutdown, this copy may lack records: stop the node, and put {missing} back",
                topic.name,
                dir.path.display()
            );
        }
    }

    /// Whether a partition whose log directory is gone may be recreated empty: its disk was replaced, and
    /// another broker has its records. False while any directory has failed, because that directory may come
    /// back with the records.
    fn is_replaced(&self, topic: &Topic, partition: PartitionId) -> bool {
        let can_refill = topic.partition(partition).is_some_and(|it| it.can_refill(self.broker));
        self.failed.is_empty() && can_refill
    }

    /// Whether the partition's only copy may be in a directory that was offline at startup,
    /// although the controller has no directory assignment for it.
    fn may_be_offline(&self, topic: &Topic, partition: PartitionId) -> bool {
        // Partitions that appear after startup are new, so they cannot be in an offline directory.
        let can_refill = topic.partition(partition).is_some_and(|it| it.can_refill(self.broker));
        self.is_starting && self.failed.contains(&self.dirs.len()) && !can_refill
    }

    /// The directory that holds or held the partition: if it is lost, the partition must not be
    /// created again elsewhere. Of several that hold it, the `assigned` one, or else one that has served it.
    fn known(
        &mut self,
        topic: &Topic,
        partition: PartitionId,
        assigned: Option<Uuid>,
    ) -> Option<usize> {
        let is_found = self.found.remove(&(topic.name.to_string(), partition.0)).is_some();
        let knows = |dir: &usize| self.contents[*dir].knows(topic.id, partition.0);
        let all = || 0..self.contents.len();
        let heir = all().find(|dir| self.contents[*dir].kept.awaits(topic.id, partition));
        if heir.is_some() && !all().any(|dir| knows(&dir)) {
            return heir;
        }
        let has_it = |dir: &usize| match is_found {
            true => self.contents[*dir].holds(&topic.name, partition.0),
            false => knows(dir),
        };
        let dirs = (0..self.contents.len()).filter(has_it);
        dirs.min_by_key(|dir| (Some(self.dirs[*dir].0) != assigned, !knows(dir)))
    }

    /// The directory for a new partition, which already has its core.
    fn choose(&self, key: PartitionKey) -> usize {
        let well = self.dirs.iter().enumerate().filter(|(index, _)| self.is_open(*index));
        let (indices, counts): (Vec<_>, Vec<_>) = well.map(|(at, (_, count))| (at, *count)).unzip();
        let first = first_owner(self.map.cores());
        let core = self.map.core_of(key).map_or(0, |core| core.index().saturating_sub(first));
        if indices.is_empty() {
            // All have failed, so the node is stopping, and the partition stays offline.
            return 0;
        }
        let near = self.choose_near(key, &indices, &counts);
        indices[near.unwrap_or_else(|| pairing::choose(core, self.map.cores() - first, &counts))]
    }

    /// The same among the directories on the NUMA node of the partition's core, as an index into `indices`.
    fn choose_near(&self, key: PartitionKey, indices: &[usize], counts: &[usize]) -> Option<usize> {
        let core = self.map.core_of(key)?;
        let node = self.map.numa_node(core)?;
        let near = (0..indices.len()).filter(|at| self.numa_nodes[indices[*at]] == Some(node));
        let (rank, cores) = self.map.rank_on_numa_node(core);
        pairing::choose_near(rank, cores, &near.collect::<Vec<_>>(), counts)
    }
}

/// The file that stores the map of partitions to cores. Kafka ignores it.
const FILE: &str = "odradek-cores";
/// Maximum number of preferred directories to remember: far more than one reassignment needs.
const PREFERRED_MAX: usize = 100_000;
/// Maximum number of partitions that one start moves to balance the cores.
const EVENED_MAX: usize = 64;
/// Maximum size of the map's file: enough for two million partitions.
const FILE_MAX: usize = 64 << 20;

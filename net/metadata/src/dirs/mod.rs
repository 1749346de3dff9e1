//! The log directories at startup: inspects them, locks them, and formats new ones.
//!
//! ```text
//! FoundDirs::inspect ─ the check of the metadata (crate::quorum::check) ─ FoundDirs::take ─▶ Dirs
//! ```
//!
//! Nothing is changed before `take`, not even a lock file is created, and all checks that can
//! reject the start come first. Formatting writes `meta.properties`, as Kafka's `kafka-storage
//! format` does. A directory with I/O errors is left out ([`Offline`]).

pub mod controllers;
pub mod metadata;
mod offline;
mod replay;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::Config;
use engine::dir_id::{MetadataPointer, id_from};
use engine::error::DirError;
use engine::ids::{Offset, PartitionId};
use engine::log::dir::{DirContents, DirState, DirUse, MetaProperties, Reserve};
use engine::log::journal::{DamagePolicy, LeftoverJournal, ReplayTotals};
use engine::rt::{FileLock, Rt};
use lean::join_all;
use wire::primitives::Uuid;

use self::offline::Offline;
use self::replay::Journals;
pub use self::replay::{Worker, Workers};
use crate::boot_error::BootError;

/// The log directories of a node. They stay locked until this is dropped.
pub struct Dirs {
    pub cluster_id: String,
    /// The contents of each directory, in the order of `log.dirs`, without those that are offline.
    pub contents: Vec<Arc<DirContents>>,
    /// The directory that holds the metadata log, or will. It is one of `contents`, unless it is separate.
    metadata: Arc<DirContents>,
    /// The directories of `log.dirs` that are offline, each with its error. Partitions that are in none of
    /// the others may be there.
    pub offline: Vec<(String, Arc<str>)>,
    _locks: Vec<FileLock>,
}

impl Dirs {
    /// Where the metadata log is.
    pub fn metadata_dir(&self) -> &Arc<DirContents> {
        &self.metadata
    }

    /// The index of the metadata log's directory in `contents`; `None` if it is separate.
    pub fn metadata_index(&self) -> Option<usize> {
        self.contents.iter().position(|dir| Arc::ptr_eq(dir, &self.metadata))
    }

    /// Whether a log directory has a partition besides the metadata log, or is offline.
    pub fn may_have_partitions(&self) -> bool {
        let mut partitions = self.contents.iter().flat_map(|dir| &dir.partitions);
        !self.offline.is_empty() || partitions.any(|(topic, _)| topic != METADATA_TOPIC)
    }

    /// The log directories, and then a separate metadata directory.
    pub fn all(&self) -> impl Iterator<Item = &Arc<DirContents>> {
        self.contents.iter().chain(self.metadata_index().is_none().then_some(&self.metadata))
    }
}

/// The directories as they were found, without any change yet.
pub struct FoundDirs {
    cluster_id: Option<String>,
    /// The directories, in the order of `log.dirs`, and then a separate metadata directory.
    roots: Vec<Root>,
    metadata: usize,
    offline: Offline,
    journals: Journals,
}

struct Root {
    /// Identifies the directory in `FoundDirs::journals`, also after others have gone offline.
    number: usize,
    on_journal_damage: DamagePolicy,
    path: PathBuf,
    usage: DirUse,
    state: DirState,
    pointer: Option<MetadataPointer>,
    /// The directory's contents, if it is formatted and has not changed since its journals were checked.
    contents: Option<DirContents>,
    /// A lock file that existed before.
    lock: Option<FileLock>,
}

impl FoundDirs {
    /// Inspects every configured directory, and locks those that already have a lock file, so that nothing is
    /// created.
    pub async fn inspect(rt: &Rt, config: &Config, workers: &Workers) -> Result<Self, BootError> {
        let (mut inspected, mut offline) = (Vec::new(), Offline::default());
        // Only a node with peers can refetch the records of a damaged journal.
        let on_journal_damage =
            if config.is_only_controller() { DamagePolicy::Fail } else { DamagePolicy::Salvage };
        for (index, path) in metadata::all_dirs(config).into_iter().enumerate() {
            let is_log_dir = index < config.log_dirs().len();
            let usage = if is_log_dir { DirUse::Partitions } else { DirUse::MetadataOnly };
            let state = DirContents::inspect_for(rt, &path, usage).await.map_err(BootError::from);
            if let Some(state) = offline.unless_failed(&path, state)? {
                let (number, contents, lock, pointer) = (0, None, None, None);
                inspected.push(Root {
                    number,
                    path,
                    usage,
                    state,
                    pointer,
                    contents,
                    lock,
                    on_journal_damage,
                });
            }
        }
        let cluster_id = agree(config, &inspected)?;
        let (mut read, mut by_dir) = (Vec::new(), Vec::new());
        for mut root in inspected {
            let journals = root.read(rt).await;
            if let Some(journals) = offline.unless_failed(&root.path, journals)? {
                read.push(Root { number: read.len(), ..root });
                by_dir.push(journals);
            }
        }
        // The caches and request buffers are still empty, so the journals may use their memory.
        let share = config.core_memory(workers.cores());
        let memory = share.cache * workers.cores() as u64 + config.node_memory().requests;
        let (journals, errors) = Journals::check(rt, workers, by_dir, memory).await;
        let mut roots = Vec::new();
        for root in read {
            let error = errors.iter().find(|(number, _)| *number == root.number);
            let checked = error.map_or(Ok(()), |(_, error)| Err(error.clone().into()));
            roots.extend(offline.unless_failed(&root.path, checked)?.map(|()| root));
        }
        let holder = metadata_root(&roots)?;
        let named = metadata::named_dir(config);
        named.iter().try_for_each(|path| offline.require(path))?;
        // Do not create a metadata log while a directory is offline. That directory may hold the real one,
        // and a new log would lose this node's votes or the whole cluster's metadata.
        if holder.is_none() || roots.iter().all(Root::is_separate) {
            offline.reject()?;
        }
        let named = roots.iter().position(|root| Some(&root.path) == named.as_ref());
        let metadata = named.or(holder).unwrap_or(0);
        metadata::check(config, &roots, &roots[metadata], holder.map(|index| &roots[index]))
            .map_err(BootError::Mismatch)?;
        Ok(Self { cluster_id, roots, metadata, offline, journals })
    }

    /// Whether the metadata log has a directory outside of `log.dirs`.
    pub(crate) fn has_separate_metadata(&self) -> bool {
        self.roots[self.metadata].is_separate()
    }

    fn log_dirs(&self) -> impl Iterator<Item = &Root> {
        self.roots.iter().filter(|root| !root.is_separate())
    }

    /// Whether no directory belongs to a cluster yet.
    pub fn is_new(&self) -> bool {
        self.roots.iter().all(|root| root.state == DirState::Empty)
    }

    /// The cluster id of the directories, or the one that `cluster.id` gives new ones.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Adopts the controllers' cluster id for new directories. Fails if `cluster.id` names another.
    pub fn join(&mut self, cluster_id: String) -> Result<(), BootError> {
        match &self.cluster_id {
            Some(own) if *own != cluster_id => Err(BootError::Mismatch(format!(
                "the controllers belong to cluster {cluster_id}, but cluster.id says {own}; \
                 correct it, or leave it out"
            ))),
            _ => {
                self.cluster_id = Some(cluster_id);
                Ok(())
            }
        }
    }

    /// Path of the directory that holds the metadata log, or will.
    pub(crate) fn metadata_root(&self) -> &Path {
        &self.roots[self.metadata].path
    }

    /// The id of the metadata log's directory; zero if it has none yet.
    pub fn metadata_directory(&self) -> Uuid {
        self.roots[self.metadata].id().unwrap_or(Uuid::ZERO)
    }

    /// Ids of the log directories, with random ones for new directories.
    pub fn directories(&self, rt: &Rt) -> Vec<Uuid> {
        self.log_dirs().map(|root| root.id().unwrap_or_else(|| random_id(rt))).collect()
    }

    /// The offset below which a log in the metadata directory is known to be synced. After a clean
    /// shutdown, all of it is.
    pub fn synced(&self, topic: &str, partition: PartitionId) -> Offset {
        let Some(contents) = &self.roots[self.metadata].contents else { return Offset::ZERO };
        if contents.clean.is_some() {
            return Offset(i64::MAX);
        }
        let noted = contents.recovery_points.get(&(topic.to_owned(), partition.0));
        noted.map_or(Offset::ZERO, |offset| Offset(*offset))
    }

    /// Rejects creating a new cluster where partitions exist, because they would be set aside as
    /// strays. An empty metadata log directory, left by an interrupted format, does not count as
    /// data.
    pub(crate) fn reject_orphans(&self) -> Result<(), BootError> {
        let is_data = |(topic, _): &(String, i32)| topic != METADATA_TOPIC;
        let with_data = self.log_dirs().find(|root| root.partitions().any(is_data));
        with_data.map_or(Ok(()), |root| {
            Err(BootError::Mismatch(format!(
                "{} holds partitions, but no log directory holds {METADATA_TOPIC}-0: restore it, \
                 or add the directory that has it to log.dirs, or set metadata.log.dir to it",
                root.path.display()
            )))
        })
    }

    /// Locks every directory, formats new ones, replays the journals, and prepares all of them for use.
    pub async fn take(
        mut self,
        rt: &Rt,
        config: &Config,
        workers: &Workers,
    ) -> Result<Dirs, BootError> {
        let has_journal = config.odradek_journal_bytes > 0;
        let metadata_path = self.metadata_root().to_owned();
        let is_first_start = metadata_root(&self.roots)?.is_none();
        let mut offline = self.offline;
        let mut is_usable = |path: &Path, outcome: Result<(), BootError>| {
            if is_first_start || path == metadata_path {
                return outcome.map(|()| true);
            }
            offline.unless_failed(path, outcome).map(|done| done.is_some())
        };
        let mut locked = Vec::new();
        for mut root in std::mem::take(&mut self.roots) {
            let outcome = root.lock(rt).await;
            locked.extend(is_usable(&root.path, outcome)?.then_some(root));
        }
        Reserve::of(rt, &metadata_path).release_for_start().await;
        let cluster_id = self.cluster_id.unwrap_or_else(|| random_id(rt).to_string());
        // Format a separate metadata directory first, because the other directories record its id.
        let mut pointer = None;
        if let Some(root) = locked.iter_mut().find(|root| root.is_separate()) {
            root.format(rt, &cluster_id, config.node_id).await?;
            pointer = root.id().map(|id| MetadataPointer { id, path: root.path.clone() });
        }
        let mut formatted = Vec::new();
        for mut root in locked {
            let outcome = match root.format(rt, &cluster_id, config.node_id).await {
                Ok(()) => metadata::point(rt, &root, pointer.as_ref()).await,
                failed => failed,
            };
            formatted.extend(is_usable(&root.path, outcome)?.then_some(root));
        }
        let read: Vec<_> = formatted.iter().filter_map(|root| root.contents.as_ref()).collect();
        DirContents::note_second_copies(&read);
        let is_checked =
            |number| formatted.iter().any(|root| root.number == number && root.contents.is_some());
        let replayed = self.journals.replay(rt, workers, is_checked, has_journal).await;
        let begun = formatted.iter_mut().map(|root| root.begin(rt, &replayed, has_journal));
        let begun = join_all(begun).await;
        let (mut contents, mut locks) = (Vec::new(), Vec::new());
        for (root, outcome) in formatted.into_iter().zip(begun) {
            if is_usable(&root.path, outcome)? {
                contents.extend(root.contents);
            }
            locks.extend(root.lock);
        }
        let separate = contents.pop_if(|_| pointer.is_some()).map(Arc::new);
        if contents.is_empty() {
            offline.reject()?;
        }
        DirContents::finish_moves(rt, &mut contents).await;
        let contents: Vec<_> = contents.into_iter().map(Arc::new).collect();
        let metadata = contents.iter().find(|dir| dir.path == metadata_path).cloned().or(separate);
        Ok(Dirs {
            cluster_id,
            contents,
            metadata: metadata.expect("its errors end the start"),
            offline: offline.report(),
            _locks: locks,
        })
    }
}

impl Root {
    fn is_separate(&self) -> bool {
        self.usage == DirUse::MetadataOnly
    }

    fn id(&self) -> Option<Uuid> {
        match &self.state {
            DirState::Formatted(meta) => meta.directory_id,
            DirState::Empty => None,
        }
    }

    fn partitions(&self) -> impl Iterator<Item = &(String, i32)> {
        self.contents.iter().flat_map(|contents| &contents.partitions)
    }

    /// Locks the directory if it already has a lock file, and reads it if it is formatted. Returns its journals.
    async fn read(&mut self, rt: &Rt) -> Result<Vec<LeftoverJournal>, BootError> {
        self.lock = DirContents::lock_again(rt, &self.path).await?;
        if self.state == DirState::Empty {
            return Ok(Vec::new());
        }
        self.pointer = MetadataPointer::read(rt, &self.path).await?;
        let contents = self.contents.insert(self.read_contents(rt).await?);
        Ok(LeftoverJournal::list(rt, contents).await?)
    }

    async fn read_contents(&self, rt: &Rt) -> Result<DirContents, DirError> {
        let mut contents = DirContents::read_for(rt, &self.path, self.usage).await?;
        contents.on_journal_damage = self.on_journal_damage;
        Ok(contents)
    }

    /// Prepares a locked and formatted directory for use by this process. `replayed` has the results for the
    /// journals that were checked when the directories were inspected.
    async fn begin(
        &mut self,
        rt: &Rt,
        replayed: &[(usize, Result<ReplayTotals, DirError>)],
        has_journal: bool,
    ) -> Result<(), BootError> {
        let mut dir = match self.contents.take() {
            Some(dir) => {
                let mut totals = ReplayTotals::default();
                for (_, result) in replayed.iter().filter(|(number, _)| *number == self.number) {
                    totals.add(result.clone()?);
                }
                dir.log_replay(totals);
                dir
            }
            None => {
                let dir = self.read_contents(rt).await?;
                dir.check_journals(rt).await?;
                dir.replay_journals(rt, has_journal).await?;
                dir
            }
        };
        if dir.clean.is_none() {
            // An interrupted first start may not have done this.
            DirContents::sync_name(rt, &dir.path).await.map_err(|error| DirError::Io {
                action: "sync the parent of",
                path: dir.path.clone(),
                message: error.to_string(),
            })?;
        }
        dir.begin(rt).await?;
        self.contents = Some(dir);
        Ok(())
    }

    /// Locks a directory that had no lock file. Another process may have changed it since it was
    /// inspected.
    async fn lock(&mut self, rt: &Rt) -> Result<(), BootError> {
        if self.lock.is_some() {
            return Ok(());
        }
        let path = &self.path;
        rt.create_dir_all(path).await.map_err(|error| DirError::Io {
            action: "create",
            path: path.clone(),
            message: error.to_string(),
        })?;
        self.lock = Some(DirContents::lock(rt, path).await?);
        if DirContents::inspect_for(rt, path, self.usage).await? != self.state {
            let path = path.display();
            return Err(BootError::Mismatch(format!(
                "{path} was changed by another process just now; start again"
            )));
        }
        self.contents = None;
        Ok(())
    }

    /// Formats a new directory for this node. Also gives an id to a directory from Kafka before
    /// 3.7, as current Kafka does.
    async fn format(&mut self, rt: &Rt, cluster_id: &str, node_id: i32) -> Result<(), BootError> {
        if self.id().is_some() {
            return Ok(());
        }
        if self.state == DirState::Empty {
            let path = self.path.display();
            logging::info!(%path, cluster_id, "formatting a new log directory");
        }
        let directory_id = Some(random_id(rt));
        let meta = MetaProperties { cluster_id: cluster_id.to_owned(), node_id, directory_id };
        DirContents::format(rt, &self.path, &meta).await?;
        self.state = DirState::Formatted(meta);
        self.contents = None;
        Ok(())
    }
}

/// The cluster that formatted directories and configuration agree on, if any names one.
fn agree(config: &Config, roots: &[Root]) -> Result<Option<String>, BootError> {
    let mut agreed: Option<(String, String)> =
        config.cluster_id.as_ref().map(|id| (id.clone(), "cluster.id".to_owned()));
    for Root { path, state, .. } in roots {
        let DirState::Formatted(meta) = state else { continue };
        let here = path.display().to_string();
        if meta.node_id != config.node_id {
            return Err(BootError::Mismatch(format!(
                "{here} belongs to node {} (meta.properties), this is node {}; start with --set node.id={0}, or with \
                 another directory",
                meta.node_id, config.node_id
            )));
        }
        match &agreed {
            Some((id, from)) if *id != meta.cluster_id => {
                return Err(BootError::Mismatch(format!(
                    "{here} belongs to cluster {} (meta.properties), but {from} says {id}; use the directories of one \
                     cluster only",
                    meta.cluster_id
                )));
            }
            Some(_) => {}
            None => agreed = Some((meta.cluster_id.clone(), here)),
        }
    }
    Ok(agreed.map(|(id, _)| id))
}

/// The directory with the metadata log, if any has one yet.
fn metadata_root(roots: &[Root]) -> Result<Option<usize>, BootError> {
    let is_metadata = |(topic, partition): &(String, i32)| {
        topic == METADATA_TOPIC && *partition == METADATA_PARTITION
    };
    let mut holders = (0..).zip(roots).filter(|(_, root)| root.partitions().any(is_metadata));
    match (holders.next(), holders.next()) {
        (Some((_, one)), Some((_, other))) => Err(BootError::Mismatch(format!(
            "{} and {} both hold a metadata log; keep one",
            one.path.display(),
            other.path.display()
        ))),
        (holder, _) => Ok(holder.map(|(index, _)| index)),
    }
}

/// A random id for a cluster, a directory or a process.
pub fn random_id(rt: &Rt) -> Uuid {
    id_from(|| {
        let mut bytes = [0; 16];
        rt.fill_random(&mut bytes);
        bytes
    })
}

/// The topic whose only partition is the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
const METADATA_PARTITION: i32 = 0;

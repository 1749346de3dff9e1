//! Startup and cleanup work for partitions that move between log directories.

use std::io;
use std::path::Path;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use super::super::checkpoint::Entry;
use super::super::dir_move::Note;
use super::super::journal::{replay_after_move, set_unreplayed_aside};
use super::super::names::partition_dir;
use super::super::open::{topic_id, try_topic_id};
use super::deleted::{deleted_path, rename_or_remove};
use super::{DirContents, LogDir, TopicPartition};
use crate::batch::header::HEADER_BYTES;
use crate::buf::BLOCK;
use crate::error::{DirError, LogError, OpenError};
use crate::ids::{PartitionId, TopicId};
use crate::log::{FileKind, Log};
use crate::rt::{OpenMode, Rt};

impl DirContents {
    /// Makes the replay keep the records of each partition that is in several of `dirs`, until one copy is opened.
    pub fn note_second_copies(dirs: &[&Self]) {
        for (index, dir) in dirs.iter().enumerate() {
            let others = || dirs.iter().enumerate().filter(|(other, _)| *other != index);
            let twice =
                dir.partitions.iter().filter(|it| others().any(|(_, dir)| dir.holds(&it.0, it.1)));
            let names = twice.map(|(topic, partition)| partition_dir(topic, *partition));
            dir.journal.replayed.note_second_copies(names.collect());
        }
    }

    /// Completes moves between `dirs` that a crash interrupted at their last step. If a partition
    /// exists in two directories, and one copy has a note that it came from the other, one of them
    /// is removed. Call it after the journals are replayed.
    pub fn finish_moves<'a>(rt: &'a Rt, dirs: &'a mut [Self]) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let id_of = |dir: &Self| dir.meta.directory_id.unwrap_or(Uuid::ZERO);
            let mut without_old_copies: Vec<Uuid> = dirs.iter().map(id_of).collect();
            let mut holders: SortedMap<TopicPartition, Vec<usize>> = SortedMap::new();
            for (index, dir) in dirs.iter().enumerate() {
                for name in &dir.partitions {
                    holders.entry(name.clone()).or_default().push(index);
                }
            }
            for (name, holders) in holders.into_iter().filter(|(_, holders)| holders.len() > 1) {
                // Without proof both copies stay, and the partition is offline until an operator chooses.
                let superseded =
                    superseded(rt, dirs, &name, &holders).await.unwrap_or_else(|error| {
                        tracing::error!(
                            "cannot tell which copy of {}-{} is the newer one: {error}",
                            name.0,
                            name.1
                        );
                        SortedSet::new()
                    });
                if superseded.len() == holders.len() {
                    continue;
                }
                for index in superseded {
                    let dir = &mut dirs[index];
                    dir.partitions.retain(|other| *other != name);
                    if let Err(error) = dir.mark_deleted(rt, &name).await {
                        tracing::error!(
                            "failed to remove the old directory of a moved partition, will retry at the next start: {error}"
                        );
                        without_old_copies.retain(|id| *id != id_of(dir));
                    }
                }
            }
            for dir in dirs.iter_mut() {
                dir.outdated.without_old_copies.clone_from(&without_old_copies);
            }
        })
    }

    /// Whether the log directory that a partition was moved from may still have its old copy, because it is
    /// offline or has failed to remove it. Only the note can then tell a later start which copy is the newer one.
    pub(crate) fn may_have_old_copy(&self, note: &Note) -> bool {
        !note.is_of_deletion() && !self.outdated.without_old_copies.contains(&Uuid(note.from))
    }

    /// Renames a partition's directory to mark it for removal.
    async fn mark_deleted(&mut self, rt: &Rt, name: &TopicPartition) -> Result<(), DirError> {
        let from = self.path.join(partition_dir(&name.0, name.1));
        let to = deleted_path(rt, &self.path, &name.0, name.1);
        let gone: io::Result<()> = async {
            rename_or_remove(rt, &from, &to).await?;
            rt.sync_dir(&self.path).await
        }
        .await;
        gone.map_err(|error| DirError::io("rename", &from, &error))?;
        tracing::info!(path = %from.display(), "removing the old copy of a partition that was moved to another log directory");
        self.deleted.push(to);
        Ok(())
    }
}

/// Of the directories that have this partition (`holders`), those whose copy is outdated because the
/// partition was moved to another of them.
async fn superseded(
    rt: &Rt,
    dirs: &[DirContents],
    name: &TopicPartition,
    holders: &[usize],
) -> Result<SortedSet<usize>, DirError> {
    let place = |index: usize| dirs[index].path.join(partition_dir(&name.0, name.1));
    let mut superseded = SortedSet::new();
    for &copy in holders {
        let path = place(copy);
        let note = Note::read(rt, &path).await;
        let note = note.map_err(|error| DirError::unreadable(&path, error.to_string()))?;
        let Some(note) = note else { continue };
        let is_source = |index: &&usize| dirs[**index].meta.directory_id == Some(Uuid(note.from));
        let Some(&source) = holders.iter().find(is_source) else { continue };
        // A crash during the removal of the old copy may leave its directory empty.
        let is_empty = rt.list_dir(&place(source)).await.is_ok_and(|listed| listed.is_empty());
        if !is_empty && try_topic_id(rt, &path).await? != try_topic_id(rt, &place(source)).await? {
            continue;
        }
        let stayed = place(source).join(Note::stayed(Uuid(note.id)));
        let stayed = rt.exists(&stayed).await;
        let stayed = stayed.map_err(|error| DirError::io("inspect", &place(source), &error))?;
        let outdated = if stayed { copy } else { source };
        let has_grown = has_grown(rt, &place(outdated), &note.entry).await;
        if !has_grown.map_err(|error| DirError::io("inspect", &place(outdated), &error))? {
            superseded.insert(outdated);
        }
    }
    Ok(superseded)
}

/// Whether the log at `place` goes on after `entry`. A start without the other directory in `log.dirs` serves this
/// copy, and only this copy has the records of that time.
async fn has_grown(rt: &Rt, place: &Path, entry: &Entry) -> io::Result<bool> {
    for listed in rt.list_dir(place).await? {
        let parsed = FileKind::parse(&listed.name.to_string_lossy());
        let Some((FileKind::Log, base)) = parsed else { continue };
        if base > entry.segment {
            return Ok(true);
        }
        if base == entry.segment && listed.len > entry.position {
            // The file may be preallocated.
            let at = usize::try_from(entry.position % BLOCK as u64).expect("inside a block");
            let file = rt.open(&place.join(&listed.name), OpenMode::Read).await?;
            let read = file.read_at(entry.position - at as u64, 2 * BLOCK).await?;
            if read.iter().skip(at).take(HEADER_BYTES).any(|byte| *byte != 0) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl LogDir {
    /// Replays the records that this directory's journal had for a partition which is now in `current`.
    /// That happens when an operator moves a partition by hand after a crash.
    ///
    /// # Errors
    /// Fails if they cannot be written. The partition must then not be opened.
    pub fn replay_into<'a>(
        &'a self,
        current: &'a Self,
        topic: &'a str,
        topic_id: TopicId,
        PartitionId(partition): PartitionId,
    ) -> LocalBoxFuture<'a, Result<(), OpenError>> {
        Box::pin(async move {
            let (from, to) = (&*self.contents, &*current.contents);
            match from.knows(topic_id, partition) && to.holds(topic, partition) {
                true => replay_after_move(&self.rt, (from, to), (topic_id.0, partition)).await,
                false => Ok(()),
            }
        })
    }

    /// Drops what this directory knows about a partition that is opened elsewhere, and sets aside the records that
    /// its journal had for it. A later start must not replay them.
    ///
    /// # Errors
    /// Fails if they cannot be set aside. The partition must then not be opened.
    pub fn disown(
        self: &Rc<Self>,
        topic_id: TopicId,
        partition: PartitionId,
    ) -> LocalBoxFuture<'_, Result<(), DirError>> {
        Box::pin(async move {
            set_unreplayed_aside(&self.rt, &self.contents, (topic_id.0, partition.0)).await?;
            self.forget(topic_id, partition);
            Ok(())
        })
    }

    /// Removes the directory of an unfinished copy, if it is there.
    ///
    /// # Errors
    /// Any file system error.
    pub fn discard_future<'a>(
        &'a self,
        path: &'a Path,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            match self.put_away(path, &self.deleted_path("moved", 0)).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(LogError::io("rename", path, &error))
                }
                _ => Ok(()),
            }
        })
    }

    /// The topic id of an incomplete copy, if it has one.
    pub fn topic_of_future<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, Option<TopicId>> {
        Box::pin(async move { topic_id(&self.rt, path).await })
    }

    /// Detaches a log that has moved to another directory. Its checkpoint entry stays until the
    /// move is recorded everywhere ([`LogDir::forget`]), so that a start without the other
    /// directory notices that the log is missing.
    pub(crate) fn leave(&self, log: &Log) {
        self.ledger.leave(log.key());
    }

    /// Drops the checkpoint entry of a moved log, once both the controller and this node have recorded its
    /// new log directory, or its new core has written a checkpoint.
    pub fn forget(self: &Rc<Self>, topic_id: TopicId, partition: PartitionId) {
        if self.ledger.forget((topic_id.0, partition.0)) {
            self.write_ledger_soon();
        }
    }
}

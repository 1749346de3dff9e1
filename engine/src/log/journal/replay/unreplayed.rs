//! Keeps the records of one log that the replay cannot write, so that the other logs can be served.
//!
//! They are copied into a journal file of their own. That file is replayed when the log is opened, and by each
//! later start. The log stays closed for as long as the file exists, so nothing can outdate its entries.
//!
//! A log with a second copy in another log directory gets such a file too, because that copy may be the one to stay.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use futures_util::future::LocalBoxFuture;
use lean::SortedSet;
use wire::primitives::Uuid;

use super::super::FRAME_BYTES;
use super::super::format::{
    self, Content, FRAME_HEAD_BYTES, FramePosition, FrameSum, HEAD_BYTES, Head, Target,
};
use super::compare::bases;
use super::write::Room;
use super::{LeftoverJournal, Patch};
use crate::buf::BLOCK;
use crate::error::{DirError, LogError, OpenError};
use crate::log::dir::DirContents;
use crate::log::open::fail_if_checkpointed;
use crate::log::{LogSpec, names};
use crate::rt::Rt;

/// What the replay of a directory's journals means for its logs. All cores share it.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The names of the files with unreplayed records that may exist.
    unreplayed: Mutex<SortedSet<String>>,
    /// The names of the partition directories that another log directory has too.
    second_copies: OnceLock<SortedSet<String>>,
    is_cut: AtomicBool,
}

impl Outcome {
    /// Whether a part of a journal was not replayed. Nothing shows whose records it had.
    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.load(Relaxed)
    }

    /// Call this before the replay.
    pub(crate) fn note_second_copies(&self, names: SortedSet<String>) {
        self.second_copies.get_or_init(|| names);
    }

    pub(super) fn has_second_copy(&self, name: &str) -> bool {
        self.second_copies.get().is_some_and(|names| names.contains(name))
    }

    pub(super) fn note_cut(&self) {
        self.is_cut.store(true, Relaxed);
    }

    pub(super) fn note_unreplayed(&self, name: &str) {
        self.unreplayed().insert(name.to_owned());
    }

    pub(crate) fn has_unreplayed(&self, (topic, partition): (Uuid, i32)) -> bool {
        let names = self.unreplayed();
        !names.is_empty() && names.contains(&file_name(topic, partition))
    }

    fn unreplayed(&self) -> MutexGuard<'_, SortedSet<String>> {
        self.unreplayed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LeftoverJournal {
    /// Copies the records of a log with an obstacle or a second copy into a file of their own.
    pub(super) async fn keep(&self, room: &Room<'_>, patch: &Patch) -> Result<(), DirError> {
        let name = file_name(patch.topic, patch.partition);
        let (path, directory) = (self.root.join(&name), self.directory.unwrap_or(Uuid::ZERO));
        let contents = encode(patch, directory, format::new_generation(room.rt()));
        let written = room.replace_file(&path, &contents).await;
        written.map_err(|error| DirError::io("write", &path, &error))?;
        self.shared.replayed.note_unreplayed(&name);
        if let Some(error) = &patch.obstacle {
            tracing::warn!(log = &*patch.name, kept = %path.display(), error = error.to_string(), "failed to replay the commit journal into a partition, will retry before the partition is opened");
        }
        Ok(())
    }
}

/// Replays the records that the start could not write to a log, if there are any.
///
/// # Errors
/// Fails if they still cannot be written. The log must then not be opened.
pub(in crate::log) fn replay_before_open<'a>(
    rt: &'a Rt,
    spec: &'a LogSpec,
) -> LocalBoxFuture<'a, Result<(), OpenError>> {
    Box::pin(async move {
        let (dir, log) = (spec.dir.contents(), (spec.topic_id.0, spec.partition));
        if !dir.journal.replayed.has_unreplayed(log) {
            return Ok(());
        }
        let is_missing = match bases(rt, &spec.path).await {
            Ok(bases) => bases.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_missing {
            // The files may come back.
            fail_if_checkpointed(spec)?;
        }
        replay_kept(rt, dir, log, !spec.entries.is_empty(), &dir.path).await
    })
}

/// Replays the records that `from` has kept for a log, because an operator has moved that log into `to`.
///
/// # Errors
/// As [`replay_before_open`].
pub(in crate::log) async fn replay_after_move(
    rt: &Rt,
    (from, to): (&DirContents, &DirContents),
    log: (Uuid, i32),
) -> Result<(), OpenError> {
    match from.journal.replayed.has_unreplayed(log) {
        true => replay_kept(rt, from, log, true, &to.path).await,
        false => Ok(()),
    }
}

/// Sets aside the records that `dir` has kept for a log, so that the log can be opened without them.
///
/// # Errors
/// Fails if their file cannot be renamed durably. The log must then not be opened.
pub(in crate::log) async fn set_unreplayed_aside(
    rt: &Rt,
    dir: &DirContents,
    log: (Uuid, i32),
) -> Result<(), DirError> {
    if !dir.journal.replayed.has_unreplayed(log) {
        return Ok(());
    }
    let name = file_name(log.0, log.1);
    let (journal, path) = (LeftoverJournal::of(dir, &name), dir.path.join(&name));
    if rt.exists(&path).await.map_err(|error| DirError::io("inspect", &path, &error))? {
        let kept = dir.path.join(names::aside(&name, &format!("unused-{}", rt.wall_ms())));
        journal.set_aside(rt, &kept).await?;
        tracing::warn!(kept = %kept.display(), "unreplayed records were set aside: the replica is in another log directory, and fetches them from its leader");
    } else {
        // An earlier attempt may have failed to sync the rename.
        journal.sync_root(rt).await?;
    }
    dir.journal.replayed.unreplayed().remove(&name);
    Ok(())
}

/// Replays the file that `dir` has for a log into the log directory `root`, and removes the file.
async fn replay_kept(
    rt: &Rt,
    dir: &DirContents,
    log: (Uuid, i32),
    is_known: bool,
    root: &Path,
) -> Result<(), OpenError> {
    let (name, known) = (file_name(log.0, log.1), is_known.then_some(log).into_iter().collect());
    let journal = LeftoverJournal { known: Arc::new(known), ..LeftoverJournal::of(dir, &name) };
    let path = dir.path.join(&name);
    if rt.exists(&path).await.map_err(|error| LogError::io("inspect", &path, &error))? {
        let mut checked = journal.read(rt, Some(root)).await.map_err(OpenError::of_dir)?;
        let patches = std::mem::take(&mut checked.patches);
        let left = Room::of(rt, root).write_all(patches).await.pop();
        left.and_then(|patch| patch.obstacle).map_or(Ok(()), Err)?;
        journal.finish(rt, &checked, false).await.map_err(OpenError::of_dir)?;
        dir.log_replay(checked.totals);
    } else {
        // An earlier attempt may have failed to sync the removal.
        journal.sync_root(rt).await.map_err(OpenError::of_dir)?;
    }
    dir.journal.replayed.unreplayed().remove(&name);
    Ok(())
}

/// Whether a file of this name in a log directory holds the unreplayed records of one log.
pub(in crate::log::journal) fn is_unreplayed(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(SUFFIX)
}

/// The topic id and the partition of the log whose unreplayed records a file of this name holds.
pub(in crate::log) fn unreplayed_log(name: &str) -> Option<(Uuid, i32)> {
    let (topic, partition) = name.strip_circumfix(PREFIX, SUFFIX)?.rsplit_once('-')?;
    Some((topic.parse().ok()?, partition.parse().ok()?))
}

fn file_name(topic: Uuid, partition: i32) -> String {
    format!("{PREFIX}{topic}-{partition}{SUFFIX}")
}

/// A journal file whose first half has the patch's bytes.
fn encode(patch: &Patch, directory: Uuid, generation: u64) -> Vec<u8> {
    let (name, topic_id, partition) = (&*patch.name, patch.topic, patch.partition);
    let data_at = FRAME_HEAD_BYTES + format::entry_bytes(name);
    let (mut file, mut number) = (vec![0; HEAD_BYTES], 0);
    for (&base, stretches) in &patch.stretches {
        for stretch in stretches {
            let mut position = stretch.position;
            for data in stretch.bytes.chunks(FRAME_BYTES - data_at) {
                let (start, len) = (file.len(), data_at + data.len());
                file.resize(start + len.next_multiple_of(BLOCK), 0);
                let (frame, target) =
                    (&mut file[start..], Target { name, topic_id, partition, base, position });
                target.encode(false, &mut frame[FRAME_HEAD_BYTES..]);
                format::set_data_bytes(&mut frame[FRAME_HEAD_BYTES..], data.len());
                frame[data_at..len].copy_from_slice(data);
                let place = FramePosition { generation, number, under_way: 0 };
                format::seal(frame, place, len - FRAME_HEAD_BYTES, 1, FrameSum::default());
                (position, number) = (position + data.len() as u64, number + 1);
            }
        }
    }
    let half = file.len();
    file.resize(2 * half, 0);
    // The second half is in use too, which shows that the last frame of the first one is complete.
    for (start, generation) in [(0, generation), (half, generation + 1)] {
        let half_bytes = half as u64;
        let head =
            Head { content: Content::Frames, is_filled: true, generation, directory, half_bytes };
        head.encode(&mut file[start..start + HEAD_BYTES]);
    }
    file
}

const PREFIX: &str = "odradek-unreplayed-";
const SUFFIX: &str = ".journal";

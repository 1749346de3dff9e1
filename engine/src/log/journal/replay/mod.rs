//! Replays the journals into the segment files after a crash, before any log is opened.
//!
//! Every byte in a journal was acknowledged, or was about to be, and its position in a file is
//! known. Rewriting bytes that are already in the file is harmless. An intact batch that differs is never
//! overwritten: another program wrote it, or the entry that cancels ours is lost.
//!
//! | problem | result |
//! |---|---|
//! | the journal is damaged, or a log has other batches | see [`DamagePolicy`] |
//! | one log cannot be identified, read or written | its records are kept until it is opened ([`unreplayed`]) |
//!
//! All journals are checked before any is replayed. The check keeps what it has read, so a journal is read
//! once. No log has different entries in two journals, so they can be replayed in any order, on any core.

mod compare;
mod file;
mod read;
mod unreplayed;
mod write;

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use self::compare::{Fit, Trust};
use self::read::Found;
pub(crate) use self::unreplayed::Outcome;
pub(super) use self::unreplayed::is_unreplayed;
pub(in crate::log) use self::unreplayed::{
    replay_after_move, replay_before_open, set_unreplayed_aside, unreplayed_log,
};
use self::write::Room;
use super::format::{Content, HEAD_BYTES, Head};
use super::wipe::write_zeros;
use super::{FILE, FRAME_BYTES, Shared};
use crate::error::{DirError, OpenError};
use crate::log::dir::DirContents;
use crate::log::names;
use crate::rt::{File, OpenMode, Rt};

/// A journal file that an earlier run left in a log directory. It may be passed between cores.
pub struct LeftoverJournal {
    root: PathBuf,
    name: String,
    file_bytes: u64,
    directory: Option<Uuid>,
    last_run: LastRun,
    on_damage: DamagePolicy,
    /// The logs that a checkpoint lists. Their directories may come back, if they are missing.
    known: Arc<SortedSet<(Uuid, i32)>>,
    shared: Arc<Shared>,
    /// What the check found, unless it has not run or its result was released.
    checked: Option<Checked>,
}

/// Totals of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayTotals {
    /// The number of journals that were not empty.
    pub(crate) journals: usize,
    /// The number of logs that had bytes in these journals.
    pub(crate) logs: usize,
    /// The number of those bytes.
    pub(crate) bytes: u64,
}

/// What a replay does about damage in a journal, or about a log that has other batches than the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagePolicy {
    /// The start fails: the journal may hold the only copy of acknowledged records.
    Fail,
    /// The intact part is replayed, and the journal is set aside. Other replicas have the rest.
    Salvage,
}

/// How the last use of the directory ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastRun {
    Crashed,
    /// Odradek shut down cleanly, which empties its journal.
    Ours,
    /// Another program shut down cleanly.
    Foreign,
}

/// Consecutive bytes of one segment.
struct Stretch {
    position: u64,
    bytes: Vec<u8>,
    /// How many of the first bytes the file has already.
    present: usize,
}

/// The bytes of one log, by segment base offset, in journal order.
type Stretches = SortedMap<i64, Vec<Stretch>>;
/// The bytes to replay, by partition directory, topic id and partition.
type Wanted = SortedMap<(String, Uuid, i32), Stretches>;

/// The bytes to write to one log.
struct Patch {
    /// The name of the partition's directory.
    name: String,
    topic: Uuid,
    partition: i32,
    stretches: Stretches,
    /// The base offset of the log's last segment, which alone may grow. `None` until the comparison has passed.
    last: Option<i64>,
    /// Why the bytes cannot be written now.
    obstacle: Option<OpenError>,
    /// Whether the bytes are kept even after they are written.
    has_second_copy: bool,
}

/// What remains to be done for a journal that may be replayed.
#[derive(Default)]
struct Checked {
    /// The heads to mark as empty, with their positions, oldest first.
    heads: Vec<(u64, Head)>,
    /// See [`Found::is_zero_at`].
    is_zero_at: SortedMap<u64, bool>,
    patches: Vec<Patch>,
    /// The first damage that was tolerated.
    damage: Option<String>,
    /// Whether the journal itself is damaged, so that lost entries may have cancelled the remaining entries.
    is_doubtful: bool,
    /// Whether the last frame is invalid, as after a crash during its write.
    is_torn: bool,
    /// Whether the file is not as a clean shutdown left it. It holds nothing that the logs need.
    is_outdated: bool,
    totals: ReplayTotals,
}

struct Damage {
    policy: DamagePolicy,
    /// The first damage that was tolerated.
    first: Option<String>,
}

impl Damage {
    /// Notes damage, or returns its `error` if the policy tolerates none.
    fn tolerate(&mut self, error: DirError, what: &str) -> Result<(), DirError> {
        if self.policy == DamagePolicy::Fail {
            return Err(error);
        }
        self.first.get_or_insert_with(|| what.to_owned());
        Ok(())
    }
}

impl LeftoverJournal {
    /// Lists the journals in a log directory. Earlier releases had one for each core.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub async fn list(rt: &Rt, dir: &DirContents) -> Result<Vec<Self>, DirError> {
        let root = &dir.path;
        let listed = rt.list_dir(root).await.map_err(|error| DirError::io("list", root, &error))?;
        let (known, mut all) = (Arc::new(dir.known_logs()), Vec::new());
        for entry in listed {
            let name = entry.name.to_string_lossy();
            if is_unreplayed(&name) {
                dir.journal.replayed.note_unreplayed(&name);
            }
            if super::is_journal(&name) {
                let known = Arc::clone(&known);
                all.push(Self { file_bytes: entry.len, known, ..Self::of(dir, &name) });
            }
        }
        Ok(all)
    }

    fn of(dir: &DirContents, name: &str) -> Self {
        Self {
            root: dir.path.clone(),
            name: name.to_owned(),
            file_bytes: 0,
            directory: dir.meta.directory_id,
            last_run: match (dir.clean.is_some(), dir.is_ours()) {
                (false, _) => LastRun::Crashed,
                (true, true) => LastRun::Ours,
                (true, false) => LastRun::Foreign,
            },
            on_damage: dir.on_journal_damage,
            known: Arc::default(),
            shared: Arc::clone(&dir.journal),
            checked: None,
        }
    }

    /// The size of the file, which is about the most that its check holds in memory.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// The records that the check has kept in memory for the replay.
    #[must_use]
    pub fn kept_bytes(&self) -> u64 {
        self.checked.iter().flat_map(|checked| &checked.patches).map(Patch::bytes).sum()
    }

    /// Frees what the check has kept. The replay then reads the journal again.
    pub fn release(&mut self) {
        self.checked = None;
    }

    /// Checks that the journal can be replayed, and changes nothing.
    ///
    /// # Errors
    /// Fails if the journal is damaged, is from a newer release or another directory, if another program
    /// has used the directory since, or if the journal cannot be read.
    pub fn check<'a>(&'a mut self, rt: &'a Rt) -> LocalBoxFuture<'a, Result<(), DirError>> {
        Box::pin(async move {
            self.checked = Some(self.read(rt, None).await?);
            Ok(())
        })
    }

    /// Replays the journal, and leaves it empty. Removes it unless it is the directory's journal and
    /// `is_enabled`.
    ///
    /// # Errors
    /// The errors of [`LeftoverJournal::check`], or the log directory cannot be written. The next attempt repeats the
    /// whole replay.
    pub fn replay(
        mut self,
        rt: &Rt,
        is_enabled: bool,
    ) -> LocalBoxFuture<'_, Result<ReplayTotals, DirError>> {
        Box::pin(async move {
            let mut checked = match self.checked.take() {
                Some(checked) => checked,
                None => self.read(rt, None).await?,
            };
            let room = Room::of(rt, &self.root);
            for patch in &mut checked.patches {
                patch.has_second_copy = self.shared.replayed.has_second_copy(&patch.name);
            }
            let left = room.write_all(std::mem::take(&mut checked.patches)).await;
            if is_unreplayed(&self.name) && !left.is_empty() {
                return Ok(ReplayTotals::default());
            }
            for patch in left.iter().filter(|_| !checked.is_doubtful) {
                self.keep(&room, patch).await?;
            }
            self.finish(rt, &checked, is_enabled).await?;
            room.leave_for_start().await;
            Ok(checked.totals)
        })
    }

    /// Reads the journal, and compares it with its logs. If the log is being opened in a log directory, its
    /// directory there counts as its own even without a topic id.
    fn read<'a>(
        &'a self,
        rt: &'a Rt,
        opening_in: Option<&'a Path>,
    ) -> LocalBoxFuture<'a, Result<Checked, DirError>> {
        Box::pin(async move {
            let was_emptied = self.last_run == LastRun::Ours && self.name == FILE;
            let policy = if was_emptied { DamagePolicy::Salvage } else { self.on_damage };
            let found = Found::read(rt, self.root.join(&self.name), policy).await?;
            found.check_owner(self.directory)?;
            let is_empty = found.is_empty();
            if was_emptied {
                let wiped =
                    found.heads.iter().filter(|(_, it)| it.content == Content::Zeros).count();
                let has_lost_head = (wiped, found.heads.len()) == (1, 1);
                // An earlier release leaves its old frames.
                let heads = if wiped == 2 { Vec::new() } else { found.heads };
                let is_outdated = !is_empty || has_lost_head;
                return Ok(Checked { heads, is_outdated, ..Checked::default() });
            }
            // A clean shutdown of ours leaves the records of a log that it never opened.
            let is_expected = self.last_run == LastRun::Ours && is_unreplayed(&self.name);
            if self.last_run != LastRun::Crashed && !is_expected {
                found.reject_records()?;
            }
            let Found { path, heads, is_zero_at, wanted, mut damage, is_torn } = found;
            let totals =
                ReplayTotals { journals: usize::from(!is_empty), ..ReplayTotals::default() };
            let is_doubtful = damage.first.is_some();
            let mut checked =
                Checked { heads, is_zero_at, is_doubtful, is_torn, totals, ..Checked::default() };
            let has_moved = opening_in.is_some_and(|root| root != self.root);
            let logs = wanted.into_iter().map(async |((name, topic, partition), stretches)| {
                let is_known = self.known.contains(&(topic, partition));
                let mut patch = Patch::new(name, (topic, partition), stretches);
                let trust =
                    Trust { is_known, is_opening: opening_in.is_some(), has_moved, is_doubtful };
                (
                    patch.bytes(),
                    patch.compare(rt, opening_in.unwrap_or(&self.root), trust).await,
                    patch,
                )
            });
            let mut logs = stream::iter(logs).buffered(LOGS_MAX);
            while let Some((bytes, fit, patch)) = logs.next().await {
                checked.add(patch, bytes, fit, &path, &mut damage)?;
            }
            Ok(Checked { damage: damage.first, ..checked })
        })
    }

    /// Ensures that the journal is never replayed again, and reports what it may have lost.
    async fn finish(&self, rt: &Rt, checked: &Checked, is_enabled: bool) -> Result<(), DirError> {
        let path = self.root.join(&self.name);
        if let Some(damage) = &checked.damage {
            self.shared.replayed.note_cut();
            // Report first, so that a crash cannot leave the loss unreported.
            let kept = self.aside(rt);
            tracing::error!(
                kept = %kept.display(),
                "the commit journal was replayed only in part: {damage}. Partitions will fetch missing \
                 records from their other replicas; a partition without other replicas may have lost the \
                 records of its last seconds"
            );
            return self.set_aside(rt, &kept).await;
        }
        if checked.is_outdated {
            let kept = self.aside(rt);
            tracing::warn!(kept = %kept.display(), "the commit journal has changed since the clean shutdown that emptied it, and is set aside; no record is lost");
            return self.set_aside(rt, &kept).await;
        }
        if checked.is_torn {
            self.shared.replayed.note_cut();
            tracing::warn!(path = %path.display(), "the last write to the commit journal is incomplete or damaged, and is not replayed. If a crash interrupted it, its records were never acknowledged");
        }
        // Removing the file needs no space, and no sector of its own.
        let stays = is_enabled && self.name == FILE;
        let is_emptied = empty(rt, &path, checked, stays).await.is_ok();
        if !(is_emptied && stays) {
            rt.remove_file(&path).await.map_err(|error| DirError::io("remove", &path, &error))?;
            self.sync_root(rt).await?;
        }
        Ok(())
    }

    fn aside(&self, rt: &Rt) -> PathBuf {
        self.root.join(names::aside(&self.name, &format!("damaged-{}", rt.wall_ms())))
    }

    /// Renames the journal to `kept`. A new one is created when it is needed.
    async fn set_aside(&self, rt: &Rt, kept: &Path) -> Result<(), DirError> {
        let path = self.root.join(&self.name);
        rt.rename(&path, kept).await.map_err(|error| DirError::io("rename", &path, &error))?;
        self.sync_root(rt).await
    }

    async fn sync_root(&self, rt: &Rt) -> Result<(), DirError> {
        rt.sync_dir(&self.root).await.map_err(|error| DirError::io("sync", &self.root, &error))
    }
}

impl Checked {
    /// Applies the result of the comparison of a log, for which the `journal` has `bytes`.
    fn add(
        &mut self,
        mut patch: Patch,
        bytes: u64,
        fit: Result<Fit, OpenError>,
        journal: &Path,
        damage: &mut Damage,
    ) -> Result<(), DirError> {
        match fit {
            Ok(Fit::Deleted) => return Ok(()),
            Ok(Fit::Conflict { segment, position }) => {
                let error = conflict(journal, &segment, position);
                let name = journal.file_name().unwrap_or_default().to_string_lossy();
                if damage.policy != DamagePolicy::Fail || !is_unreplayed(&name) {
                    return damage.tolerate(error, &format!("{} has other records", patch.name));
                }
                // The file is this log's alone, so the other logs can be served.
                patch.obstacle = Some(OpenError::of_dir(error));
            }
            // The journal is not at fault, and the log's recovery handles a lost segment.
            Ok(Fit::Short) => {
                let what = format!("a segment of {} is missing or cut short", patch.name);
                damage.first.get_or_insert(what);
            }
            Ok(Fit::Whole) => {}
            Err(error) => patch.obstacle = Some(error),
        }
        self.totals.logs += 1;
        self.totals.bytes += bytes;
        self.patches.push(patch);
        Ok(())
    }
}

impl Patch {
    fn new(name: String, (topic, partition): (Uuid, i32), stretches: Stretches) -> Self {
        Self {
            name,
            topic,
            partition,
            stretches,
            last: None,
            obstacle: None,
            has_second_copy: false,
        }
    }

    /// Whether the bytes are still needed after an attempt to write them.
    fn is_left(&self) -> bool {
        self.obstacle.is_some() || self.has_second_copy
    }

    fn bytes(&self) -> u64 {
        self.stretches.values().flatten().map(|stretch| stretch.bytes.len() as u64).sum()
    }
}

impl Stretch {
    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}

impl ReplayTotals {
    /// Adds the totals of another journal.
    pub fn add(&mut self, other: Self) {
        self.journals += other.journals;
        self.logs += other.logs;
        self.bytes += other.bytes;
    }
}

/// Marks the journal as empty, and wipes it if it `stays`. A head that already says so is written too: a killed
/// process may not have synced it.
async fn empty(rt: &Rt, path: &Path, checked: &Checked, stays: bool) -> io::Result<()> {
    let Checked { heads, is_zero_at, .. } = checked;
    if heads.is_empty() {
        return Ok(());
    }
    let file = rt.open(path, OpenMode::ReadWrite).await?;
    // The killed process may not have synced the newer head. If a power loss undid it, its half would be the
    // older one again, with entries that only the other half cancels.
    file.sync().await?;
    // The older half goes first, and is synced by itself. If a crash left only that half in use, the next
    // start would replay entries that the newer half cancels.
    for (start, head) in heads {
        let content = if head.is_in_use() { Content::Unused } else { head.content };
        write_head(rt, &file, *start, Head { content, ..*head }).await?;
    }
    // A file whose creation was interrupted has no frames.
    let wipes = stays && heads.len() == 2;
    for (start, head) in heads.iter().filter(|(_, head)| wipes && head.content != Content::Zeros) {
        let end = start + head.half_bytes;
        for at in (start + HEAD_BYTES as u64..end).step_by(STEP_BYTES) {
            let count = usize::try_from(end - at).unwrap_or(STEP_BYTES).min(STEP_BYTES);
            let is_zero = match is_zero_at.get(&at) {
                Some(is_zero) => *is_zero,
                None => read::is_zero(&file.read_at(at, count).await?),
            };
            if !is_zero {
                write_zeros(rt, &file, at..at + count as u64).await?;
            }
        }
        file.sync().await?;
        write_head(rt, &file, *start, Head { content: Content::Zeros, ..*head }).await?;
    }
    file.close().await
}

async fn write_head(rt: &Rt, file: &File, start: u64, head: Head) -> io::Result<()> {
    let mut block = rt.alloc(HEAD_BYTES);
    head.encode(&mut block);
    file.write_at(Rc::new(block), HEAD_BYTES, start).await?;
    file.sync().await
}

fn conflict(journal: &Path, segment: &Path, position: u64) -> DirError {
    DirError::unreadable(
        journal,
        format!(
            "holds records that were acknowledged before a crash, but {} has others in their \
             place at position {position}: another program wrote there, or the journal is damaged or \
             an older copy; move the journal away to continue with the records that the log has",
            segment.display()
        ),
    )
}

/// Bytes of one read or write; several frames.
const STEP_BYTES: usize = 4 * FRAME_BYTES;
/// The logs of one journal that are compared or written at a time.
const LOGS_MAX: usize = 16;

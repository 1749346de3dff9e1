//! Replays the journals into the segment files after a crash, before any log is opened.
//!
//! Every byte in a journal was acknowledged, or was about to be, and its position in a file is
//! known. Rewriting bytes that are already in the file is harmless. If the file has a different
//! complete batch at that position, another program wrote it. Startup then fails, because either
//! version may be the right one.
//!
//! All journals are checked before any is replayed. The check keeps what it has read, so a journal is read
//! once. No log has entries in two journals, so they can be replayed in any order, on any core.

mod read;
mod segments;

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use cold::BTreeMap;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use wire::primitives::Uuid;

use self::read::Found;
use self::segments::Patch;
use super::FRAME_BYTES;
use super::format::{HEAD_BYTES, Head};
use crate::error::DirError;
use crate::log::dir::DirContents;
use crate::log::names;
use crate::rt::{OpenMode, Rt};

/// A journal file that an earlier run left in a log directory. It may be passed between cores.
pub struct Leftover {
    root: PathBuf,
    name: String,
    file_bytes: u64,
    directory: Option<Uuid>,
    /// Whether the last program to use the directory shut down cleanly.
    had_clean_shutdown: bool,
    on_damage: OnDamage,
    /// What the check found, unless it has not run or its result was released.
    checked: Option<Checked>,
}

/// Totals of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// The number of journals that were not empty.
    pub(crate) journals: usize,
    /// The number of logs that had bytes in them.
    pub(crate) logs: usize,
    /// The number of those bytes.
    pub(crate) bytes: u64,
}

/// What a replay does about damage in a journal, or in a log that the journal has bytes for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// The start fails: the journal may hold the only copy of acknowledged records.
    Fail,
    /// The intact part is replayed, and the journal is set aside. Other replicas have the rest.
    Salvage,
}

/// The byte ranges to replay into one log, by segment base offset, in journal order.
type Stretches = BTreeMap<i64, Vec<(u64, Vec<u8>)>>;
/// The bytes to replay, by partition directory, topic id and partition.
type Wanted = BTreeMap<(String, Uuid, i32), Stretches>;

/// What remains to be done for a journal that may be replayed.
#[derive(Default)]
struct Checked {
    /// The halves that are in use, with their positions, oldest first.
    heads: Vec<(u64, Head)>,
    patches: Vec<Patch>,
    /// The first damage that was tolerated.
    damage: Option<String>,
    totals: Replayed,
}

struct Damage {
    policy: OnDamage,
    /// The first damage that was tolerated.
    first: Option<String>,
}

impl Damage {
    /// Ignores an error about damaged bytes, if the policy allows it.
    fn tolerate<T: Default>(
        &mut self,
        result: Result<T, DirError>,
        what: &str,
    ) -> Result<T, DirError> {
        match result {
            Err(DirError::Unreadable { .. }) if self.policy == OnDamage::Salvage => {
                self.first.get_or_insert_with(|| what.to_owned());
                Ok(T::default())
            }
            other => other,
        }
    }
}

impl Leftover {
    /// Lists the journals in a log directory. Earlier releases had one for each core.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub async fn list(rt: &Rt, dir: &DirContents) -> Result<Vec<Self>, DirError> {
        let root = &dir.path;
        let listed = rt.list_dir(root).await.map_err(|error| DirError::io("list", root, &error))?;
        let all = listed.iter().map(|entry| Self {
            root: root.clone(),
            name: entry.name.to_string_lossy().into_owned(),
            file_bytes: entry.len,
            directory: dir.meta.directory_id,
            had_clean_shutdown: dir.clean.is_some(),
            on_damage: dir.on_journal_damage,
            checked: None,
        });
        Ok(all.filter(|it| super::is_journal(&it.name)).collect())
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
    /// has used the directory since, or if a file cannot be read.
    pub fn check<'a>(&'a mut self, rt: &'a Rt) -> LocalBoxFuture<'a, Result<(), DirError>> {
        Box::pin(async move {
            self.checked = Some(self.read(rt).await?);
            Ok(())
        })
    }

    /// Replays the journal, and leaves it empty. Removes it unless it is the directory's journal and
    /// `is_enabled`.
    ///
    /// # Errors
    /// Those of [`Leftover::check`], or a file cannot be written. The next attempt repeats the whole replay.
    pub fn replay(
        mut self,
        rt: &Rt,
        is_enabled: bool,
    ) -> LocalBoxFuture<'_, Result<Replayed, DirError>> {
        Box::pin(async move {
            let path = self.root.join(&self.name);
            let checked = match self.checked.take() {
                Some(checked) => checked,
                None => self.read(rt).await?,
            };
            let writes = checked.patches.into_iter().map(|patch| patch.write(rt));
            stream::iter(writes).buffer_unordered(LOGS_MAX).try_collect::<()>().await?;
            if let Some(damage) = &checked.damage {
                set_aside(rt, &self.root, &path, damage).await?;
                return Ok(checked.totals);
            }
            let emptied = empty(rt, &path, &checked.heads).await;
            emptied.map_err(|error| DirError::io("empty", &path, &error))?;
            if !is_enabled || self.name != super::FILE {
                let removed = rt.remove_file(&path).await;
                removed.map_err(|error| DirError::io("remove", &path, &error))?;
            }
            Ok(checked.totals)
        })
    }

    /// Reads the journal, and compares it with its logs.
    async fn read(&self, rt: &Rt) -> Result<Checked, DirError> {
        let found = Found::read(rt, self.root.join(&self.name), self.on_damage).await?;
        let Some(found) = found else { return Ok(Checked::default()) };
        found.check(self.directory, self.had_clean_shutdown)?;
        let Found { path, heads, wanted, mut damage } = found;
        let (mut patches, mut totals) = (Vec::new(), Replayed { journals: 1, logs: 0, bytes: 0 });
        let logs = wanted.into_iter().map(async |((name, topic, _), stretches)| {
            let (place, mut patch) = (self.root.join(&name), Patch::default());
            let compared = patch.compare(rt, &place, topic, stretches, &path).await;
            (name, patch, compared)
        });
        let mut logs = stream::iter(logs).buffered(LOGS_MAX);
        while let Some((name, patch, compared)) = logs.next().await {
            let bytes = damage.tolerate(compared, &format!("the files of {name} do not fit it"))?;
            totals.logs += usize::from(bytes > 0);
            totals.bytes += bytes;
            patches.extend((patch.bytes() > 0).then_some(patch));
        }
        Ok(Checked { heads, patches, damage: damage.first, totals })
    }
}

impl Replayed {
    /// Adds the totals of another journal.
    pub fn add(&mut self, other: Self) {
        self.journals += other.journals;
        self.logs += other.logs;
        self.bytes += other.bytes;
    }
}

/// Marks the journal as empty.
async fn empty(rt: &Rt, path: &Path, heads: &[(u64, Head)]) -> io::Result<()> {
    if heads.is_empty() {
        return Ok(());
    }
    let file = rt.open(path, OpenMode::ReadWrite).await?;
    // The older half goes first, and is synced by itself. If a crash left only that half in use, the next
    // start would replay entries that the newer half cancels.
    for (start, head) in heads {
        let mut block = rt.alloc(HEAD_BYTES);
        Head { in_use: false, ..*head }.encode(&mut block);
        file.write_at(Rc::new(block), HEAD_BYTES, *start).await?;
        file.sync().await?;
    }
    file.close().await
}

/// Sets aside a journal that was only partly replayed. A new one is created when it is needed.
async fn set_aside(rt: &Rt, root: &Path, path: &Path, damage: &str) -> Result<(), DirError> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let kept = root.join(names::aside(&name, &format!("damaged-{}", rt.wall_ms())));
    rt.rename(path, &kept).await.map_err(|error| DirError::io("rename", path, &error))?;
    rt.sync_dir(root).await.map_err(|error| DirError::io("sync", root, &error))?;
    tracing::error!(
        kept = %kept.display(),
        "the commit journal was replayed only in part: {damage}. Partitions will fetch missing \
         records from their other replicas; a partition without other replicas may have lost the \
         records of its last seconds"
    );
    Ok(())
}

/// Bytes of one read or write; several frames.
const STEP_BYTES: usize = 4 * FRAME_BYTES;
/// The logs of one journal that are compared or written at a time.
const LOGS_MAX: usize = 16;

//! Replays the journals into the segment files after a crash, before any log is opened.
//!
//! Every byte in a journal was acknowledged, or was about to be, and its position in a file is
//! known. Rewriting bytes that are already in the file is harmless. If the file has a different
//! complete batch at that position, another program wrote it. Startup then fails, because either
//! version may be the right one.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use wire::primitives::Uuid;

use super::FRAME_BYTES;
use super::format::{self, BadHead, Entry, HEAD_BYTES, Head, Target};
use crate::batch::header::{BatchHeader, BatchView};
use crate::buf::BLOCK;
use crate::error::DirError;
use crate::log::open::try_topic_id;
use crate::log::{FileKind, names};
use crate::rt::{File, OpenMode, Rt};

/// Totals of a replay of a log directory's journals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replayed {
    /// The number of journals that were not empty.
    pub(crate) journals: usize,
    /// The number of logs that received bytes.
    pub(crate) logs: usize,
    /// The number of bytes replayed.
    pub(crate) bytes: u64,
}

/// The byte ranges to replay into one log, by segment base offset, in journal order.
type Stretches = BTreeMap<i64, Vec<(u64, Vec<u8>)>>;
/// The bytes to replay, by partition directory, topic id and partition.
type Wanted = BTreeMap<(String, Uuid, i32), Stretches>;

/// Checks that every core's journal in the log directory `root` can be replayed, and changes
/// nothing. `had_clean_shutdown` says that the last program to use the directory shut down cleanly.
///
/// # Errors
/// Fails if a journal is damaged, is from a newer release or another directory, if another program
/// has used the directory since, or if a file cannot be read.
pub(crate) async fn check(
    rt: &Rt,
    root: &Path,
    directory: Option<Uuid>,
    had_clean_shutdown: bool,
    on_damage: OnDamage,
) -> Result<(), DirError> {
    for path in journals(rt, root).await? {
        let Some(mut found) = Found::read(rt, path, on_damage).await? else { continue };
        found.check(directory, had_clean_shutdown)?;
        found.put(rt, root, Act::Compare).await?;
    }
    Ok(())
}

/// Replays every journal in the log directory `root` after they were [checked](check), and leaves
/// them empty. Removes journals that none of `cores` cores will use.
///
/// # Errors
/// Fails if a file cannot be read or written. The next attempt repeats the whole replay.
pub(crate) async fn replay(
    rt: &Rt,
    root: &Path,
    cores: usize,
    on_damage: OnDamage,
) -> Result<Replayed, DirError> {
    let mut replayed = Replayed::default();
    for path in journals(rt, root).await? {
        let core = path.file_name().and_then(|name| super::core_of(&name.to_string_lossy()));
        let spare = core.is_none_or(|core| usize::from(core) >= cores);
        if let Some(mut found) = Found::read(rt, path.clone(), on_damage).await? {
            let (logs, bytes) = found.put(rt, root, Act::Write).await?;
            replayed.journals += 1;
            replayed.logs += logs;
            replayed.bytes += bytes;
            if let Some(damage) = &found.damage.first {
                set_aside(rt, root, &path, damage).await?;
                continue;
            }
            found.empty(rt).await?;
        }
        if spare {
            let removed = rt.remove_file(&path).await;
            removed.map_err(|error| DirError::io("remove", &path, &error))?;
        }
    }
    Ok(replayed)
}

/// Sets aside a journal that was only partly replayed. The core creates a new one.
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

async fn journals(rt: &Rt, root: &Path) -> Result<Vec<PathBuf>, DirError> {
    let listed = rt.list_dir(root).await.map_err(|error| DirError::io("list", root, &error))?;
    let named =
        listed.iter().filter(|entry| super::core_of(&entry.name.to_string_lossy()).is_some());
    Ok(named.map(|entry| root.join(&entry.name)).collect())
}

/// Whether a replay writes the journaled bytes or only checks them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Act {
    /// Only checks that the bytes can be written.
    Compare,
    Write,
}

/// What a replay does about damage in a journal, or in a log that the journal has bytes for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// The start fails: the journal may hold the only copy of acknowledged records.
    Fail,
    /// The intact part is replayed, and the journal is set aside. Other replicas have the rest.
    Salvage,
}

/// A journal that has something to replay.
struct Found {
    path: PathBuf,
    heads: Vec<(u64, Head)>,
    wanted: Wanted,
    damage: Damage,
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

impl Found {
    async fn read(rt: &Rt, path: PathBuf, policy: OnDamage) -> Result<Option<Self>, DirError> {
        let failed = |error: io::Error| DirError::io("read", &path, &error);
        let file = rt.open(&path, OpenMode::Read).await.map_err(failed)?;
        let len = file.len().await.map_err(failed)?;
        let half = len / 2;
        if half < HEAD_BYTES as u64 || !half.is_multiple_of(BLOCK as u64) {
            // The file's creation never completed, so it holds no records.
            return Ok(None);
        }
        let (mut heads, mut damage) = (Vec::new(), Damage { policy, first: None });
        for start in [0, half] {
            let block = file.read_at(start, HEAD_BYTES).await.map_err(failed)?;
            match Head::decode(&block) {
                Ok(head) if head.half_bytes == half => heads.push((start, head)),
                Ok(_) => {
                    let error =
                        DirError::unreadable(&path, "of a different size than its header records");
                    damage.tolerate::<()>(Err(error), "it is cut short")?;
                }
                Err(BadHead::Damaged) if block.iter().all(|byte| *byte == 0) => {}
                Err(newer @ BadHead::Newer(_)) => {
                    return Err(DirError::unreadable(&path, newer.to_string()));
                }
                Err(BadHead::Damaged) => {
                    damage.tolerate(Err(damaged(&path)), "a head is damaged")?
                }
            }
        }
        heads.retain(|(_, head)| head.in_use);
        if heads.is_empty() && damage.first.is_none() {
            return Ok(None);
        }
        heads.sort_unstable_by_key(|(_, head)| head.generation);
        let mut wanted = Wanted::new();
        for (start, head) in &heads {
            // Stop at the first damage: later entries could leave a gap in a log, and the lost entries may
            // have cancelled others.
            if damage.first.is_none() {
                let read = read_half(&file, &path, *start, head, &mut wanted).await;
                damage.tolerate(read, "a frame is damaged")?;
            }
        }
        file.close().await.map_err(failed)?;
        Ok(Some(Self { path, heads, wanted, damage }))
    }

    fn check(&self, directory: Option<Uuid>, had_clean_shutdown: bool) -> Result<(), DirError> {
        let away = "move the file away to continue with the records that the logs have";
        let owner = self.heads.iter().find(|(_, head)| Some(head.directory) != directory);
        if let Some((_, head)) = owner {
            let reason = format!(
                "the commit journal of another log directory, directory.id {}; {away}",
                head.directory
            );
            return Err(DirError::unreadable(&self.path, reason));
        }
        if had_clean_shutdown && !self.wanted.is_empty() {
            let reason = format!(
                "holds records that were acknowledged before a crash, but another program used the \
                 directory since then; {away}"
            );
            return Err(DirError::unreadable(&self.path, reason));
        }
        Ok(())
    }

    /// Applies the journal's bytes to their logs. Returns the number of logs and of bytes.
    async fn put(&mut self, rt: &Rt, root: &Path, act: Act) -> Result<(usize, u64), DirError> {
        let (mut logs, mut bytes) = (0, 0);
        for ((name, topic, _), stretches) in &self.wanted {
            let put = put_log(rt, &root.join(name), *topic, stretches, &self.path, act).await;
            let put = self.damage.tolerate(put, &format!("the files of {name} do not fit it"))?;
            logs += usize::from(put > 0);
            bytes += put;
        }
        Ok((logs, bytes))
    }

    /// Marks the journal as empty.
    async fn empty(&self, rt: &Rt) -> Result<(), DirError> {
        let emptied: io::Result<()> = async {
            let file = rt.open(&self.path, OpenMode::ReadWrite).await?;
            for (start, head) in &self.heads {
                let mut block = rt.alloc(HEAD_BYTES);
                Head { in_use: false, ..*head }.encode(&mut block);
                file.write_at(Rc::new(block), HEAD_BYTES, *start).await?;
            }
            file.sync().await?;
            file.close().await
        }
        .await;
        emptied.map_err(|error| DirError::io("empty", &self.path, &error))
    }
}

/// Reads the frames of one half into `wanted`.
async fn read_half(
    file: &File,
    path: &Path,
    start: u64,
    head: &Head,
    wanted: &mut Wanted,
) -> Result<(), DirError> {
    let failed = |error: io::Error| DirError::io("read", path, &error);
    let (mut at, end) = (start + HEAD_BYTES as u64, start + head.half_bytes);
    let mut number = 0;
    while at < end {
        let count = usize::try_from(end - at).unwrap_or(STEP_BYTES).min(STEP_BYTES);
        let bytes = file.read_at(at, count).await.map_err(failed)?;
        let mut taken = 0;
        while let Some((entries, whole)) = format::open(&bytes[taken..], head.generation, number) {
            for entry in entries {
                take(wanted, entry);
            }
            taken += whole;
            number += 1;
        }
        // The buffer holds several frames, so if it does not start with a valid one, the half ends
        // here.
        if taken == 0 {
            break;
        }
        at += taken as u64;
    }
    // A crash can tear only a frame that was still being written. If a later frame shows that this one was
    // already durable, the cause is damage.
    while at < end {
        let count = usize::try_from(end - at).unwrap_or(STEP_BYTES).min(STEP_BYTES);
        let bytes = file.read_at(at, count).await.map_err(failed)?;
        for block in (0..bytes.len()).step_by(BLOCK) {
            if format::follows(&bytes[block..], head.generation, number) {
                return Err(damaged(path));
            }
        }
        let is_last = at + count as u64 == end;
        // A frame that reaches beyond the buffer is read whole the next time.
        at += (if is_last { count } else { count - FRAME_BYTES }) as u64;
    }
    Ok(())
}

fn take(wanted: &mut Wanted, entry: Entry<'_>) {
    let key = |target: Target<'_>| (target.name.to_owned(), target.topic_id, target.partition);
    match entry {
        Entry::Void(target) => drop(wanted.remove(&key(target))),
        Entry::Bytes(target, data) => {
            let stretches = wanted.entry(key(target)).or_default().entry(target.base).or_default();
            match stretches.last_mut() {
                Some((position, bytes)) if *position + bytes.len() as u64 == target.position => {
                    bytes.extend_from_slice(data);
                }
                _ => stretches.push((target.position, data.to_vec())),
            }
        }
    }
}

/// Applies journaled bytes to a log, if the log still exists. Returns the number of bytes.
async fn put_log(
    rt: &Rt,
    place: &Path,
    topic: Uuid,
    stretches: &Stretches,
    journal: &Path,
    act: Act,
) -> Result<u64, DirError> {
    if try_topic_id(rt, place).await?.is_none_or(|found| found.0 != topic) {
        // The topic was deleted, and possibly created again.
        return Ok(0);
    }
    let listed = rt.list_dir(place).await.map_err(|error| DirError::io("list", place, &error))?;
    let bases =
        listed.iter().filter_map(|entry| match FileKind::parse(&entry.name.to_string_lossy()) {
            Some((FileKind::Log, base)) => Some(base),
            _ => None,
        });
    let mut bases: Vec<i64> = bases.collect();
    bases.sort_unstable();
    let mut put = 0;
    for (base, stretches) in stretches.iter().filter(|(base, _)| bases.contains(base)) {
        let path = FileKind::Log.path(place, *base);
        let (verb, mode) = match act {
            Act::Compare => ("read", OpenMode::Read),
            Act::Write => ("write", OpenMode::ReadWrite),
        };
        let failed = |error: io::Error| DirError::io(verb, &path, &error);
        let file = rt.open(&path, mode).await.map_err(failed)?;
        let is_last = bases.last() == Some(base);
        for (position, bytes) in stretches {
            let target = SegmentFile { rt, file: &file, is_last, act };
            if !target.put(*position, bytes).await.map_err(failed)? {
                return Err(DirError::unreadable(
                    journal,
                    format!(
                        "holds records that were acknowledged before a crash, but {} has others \
                         in their place at position {position}: another program wrote there; \
                         move the journal away to continue with the records that the log has",
                        path.display()
                    ),
                ));
            }
            put += bytes.len() as u64;
        }
        if act == Act::Write {
            // After a failed sync, the file's length may also exist only in memory, so set it
            // again.
            let len = file.len().await.map_err(failed)?;
            file.truncate(len).await.map_err(failed)?;
            file.sync().await.map_err(failed)?;
        }
        file.close().await.map_err(failed)?;
    }
    Ok(put)
}

struct SegmentFile<'a> {
    rt: &'a Rt,
    file: &'a File,
    /// Whether this is the log's last segment.
    is_last: bool,
    act: Act,
}

impl SegmentFile<'_> {
    /// Writes `bytes` at `position`. Returns false if the file has conflicting data there.
    async fn put(&self, position: u64, bytes: &[u8]) -> io::Result<bool> {
        let len = self.file.len().await?;
        let start = position - position % BLOCK as u64;
        let end = position + bytes.len() as u64;
        let count = usize::try_from(end - start).map_err(io::Error::other)?.next_multiple_of(BLOCK);
        let mut there = vec![0; count];
        let mut at = 0;
        while at < count && start + (at as u64) < len {
            let read = self.file.read_at(start + at as u64, (count - at).min(STEP_BYTES)).await?;
            if read.is_empty() {
                break;
            }
            there[at..at + read.len()].copy_from_slice(&read);
            at += read.len();
        }
        let inside = usize::try_from(position - start).expect("less than a block");
        let is_there = end <= len && there[inside..inside + bytes.len()] == *bytes;
        // A segment with a successor was fully synced before the roll, so it must already have the
        // bytes.
        if !is_there && (!self.is_last || is_another(&there[inside..], bytes)) {
            return Ok(false);
        }
        // Always rewrite the last segment: after a failed sync its bytes may exist only in memory,
        // and a later sync would skip them.
        if self.act == Act::Compare || !self.is_last {
            return Ok(true);
        }
        there[inside..inside + bytes.len()].copy_from_slice(bytes);
        for (index, piece) in there.chunks(STEP_BYTES).enumerate() {
            let mut buf = self.rt.alloc(piece.len().next_power_of_two().max(BLOCK));
            buf[..piece.len()].copy_from_slice(piece);
            let at = start + (index * STEP_BYTES) as u64;
            self.file.write_at(Rc::new(buf), piece.len(), at).await?;
        }
        Ok(true)
    }
}

/// Whether the segment's bytes (`there`) start with a complete batch that differs from the journal's
/// (`ours`). Base offsets are not compared: no checksum covers them, and a torn write can leave zeros there.
fn is_another(there: &[u8], ours: &[u8]) -> bool {
    let (Ok(found), Ok(wanted)) = (BatchHeader::decode(there), BatchHeader::decode(ours)) else {
        return false;
    };
    let whole = there.get(..found.size()).and_then(|whole| BatchView::decode(whole).ok());
    whole.is_some_and(|batch| batch.checksum_holds())
        && (found.crc, found.size()) != (wanted.crc, wanted.size())
}

fn damaged(path: &Path) -> DirError {
    DirError::unreadable(
        path,
        "damaged, and may hold records that were acknowledged before a crash; restore it, or \
         move it away to continue without them",
    )
}

/// Bytes of one read or write; several frames.
const STEP_BYTES: usize = 4 * FRAME_BYTES;

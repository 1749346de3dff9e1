//! Reads a journal file in one pass, and sorts its entries by log.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;

use cold::Sort;
use futures_util::{StreamExt, stream};
use wire::primitives::Uuid;

use super::super::FRAME_BYTES;
use super::super::format::{self, BadHead, Entry, HEAD_BYTES, Head, Target};
use super::{Damage, OnDamage, STEP_BYTES, Wanted};
use crate::buf::BLOCK;
use crate::error::DirError;
use crate::rt::{File, OpenMode, Rt};

/// A journal that has something to replay.
pub(super) struct Found {
    pub(super) path: PathBuf,
    /// The halves that are in use, with their positions, oldest first.
    pub(super) heads: Vec<(u64, Head)>,
    pub(super) wanted: Wanted,
    pub(super) damage: Damage,
}

impl Found {
    pub(super) async fn read(
        rt: &Rt,
        path: PathBuf,
        policy: OnDamage,
    ) -> Result<Option<Self>, DirError> {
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
        heads.cold_sort_by_key(|(_, head)| head.generation);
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

    pub(super) fn check(
        &self,
        directory: Option<Uuid>,
        had_clean_shutdown: bool,
    ) -> Result<(), DirError> {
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
}

/// Reads the frames of one half into `wanted`.
async fn read_half(
    file: &File,
    path: &Path,
    start: u64,
    head: &Head,
    wanted: &mut Wanted,
) -> Result<(), DirError> {
    let end = start + head.half_bytes;
    let reads = (start + HEAD_BYTES as u64..end).step_by(STEP_BYTES).map(|at| {
        file.read_at(at, usize::try_from(end - at).unwrap_or(STEP_BYTES).min(STEP_BYTES))
    });
    let mut reads = pin!(stream::iter(reads).buffered(READS_MAX));
    let (mut bytes, mut number, mut has_ended) = (Vec::new(), 0, false);
    loop {
        let read = reads.next().await.transpose();
        let read = read.map_err(|error| DirError::io("read", path, &error))?;
        bytes.extend_from_slice(read.as_deref().unwrap_or_default());
        // A frame that may reach beyond the bytes read so far waits for the next read.
        let (mut at, undecided) = (0, if read.is_some() { FRAME_BYTES } else { 0 });
        while at + undecided < bytes.len() {
            let rest = &bytes[at..];
            if !has_ended
                && let Some((entries, whole)) = format::open(rest, head.generation, number)
            {
                entries.into_iter().for_each(|entry| take(wanted, entry));
                (at, number) = (at + whole, number + 1);
                continue;
            }
            // A crash can tear only a frame that was still being written. If a later frame shows that the
            // first invalid one was already durable, the cause is damage.
            if format::follows(rest, head.generation, number) {
                return Err(damaged(path));
            }
            (at, has_ended) = (at + BLOCK, true);
        }
        if read.is_none() {
            return Ok(());
        }
        bytes.drain(..at);
    }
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

fn damaged(path: &Path) -> DirError {
    DirError::unreadable(
        path,
        "damaged, and may hold records that were acknowledged before a crash; restore it, or \
         move it away to continue without them",
    )
}

/// Reads of one journal that are in flight at a time.
const READS_MAX: usize = 2;

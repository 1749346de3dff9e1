//! Reads a journal file in one pass, and sorts its entries by log.

use std::io;
use std::path::PathBuf;
use std::pin::pin;

use futures_util::{StreamExt, stream};
use lean::SortedMap;
use wire::primitives::Uuid;

use super::super::FRAME_BYTES;
use super::super::format::{self, BadHead, Entry, HEAD_BYTES, Head, Target};
use super::{Damage, DamagePolicy, STEP_BYTES, Stretch, Wanted};
use crate::buf::BLOCK;
use crate::error::DirError;
use crate::rt::{File, OpenMode, Rt};

/// The contents of a journal.
pub(super) struct Found {
    pub(super) path: PathBuf,
    /// The intact heads, with their positions, oldest first.
    pub(super) heads: Vec<(u64, Head)>,
    /// For each piece that was read, by its position: whether it has only zeros, and so needs no wipe.
    pub(super) is_zero_at: SortedMap<u64, bool>,
    pub(super) wanted: Wanted,
    pub(super) damage: Damage,
    /// Whether an invalid frame ends the newer half, which a crash explains as well as damage.
    pub(super) is_torn: bool,
}

impl Found {
    pub(super) async fn read(
        rt: &Rt,
        path: PathBuf,
        policy: DamagePolicy,
    ) -> Result<Self, DirError> {
        let damage = Damage { policy, first: None };
        let mut found = Self {
            path,
            heads: Vec::new(),
            is_zero_at: SortedMap::new(),
            wanted: Wanted::new(),
            damage,
            is_torn: false,
        };
        let file = rt.open(&found.path, OpenMode::Read).await.map_err(|e| found.failed(&e))?;
        found.read_heads(&file).await?;
        // Without both heads it is unknown which entries are the newest.
        if found.damage.first.is_none() {
            let used: Vec<_> = found.heads.iter().copied().filter(|it| it.1.is_in_use()).collect();
            for (index, (start, head)) in used.iter().enumerate() {
                found.read_half(&file, *start, head, index + 1 < used.len()).await?;
            }
        }
        file.close().await.map_err(|error| found.failed(&error))?;
        Ok(found)
    }

    /// Whether the journal is intact and not in use.
    pub(super) fn is_empty(&self) -> bool {
        self.damage.first.is_none() && self.heads.iter().all(|(_, head)| !head.is_in_use())
    }

    pub(super) fn check_owner(&self, directory: Option<Uuid>) -> Result<(), DirError> {
        let is_foreign = |head: &Head| head.is_in_use() && Some(head.directory) != directory;
        let Some((_, head)) = self.heads.iter().find(|(_, head)| is_foreign(head)) else {
            return Ok(());
        };
        let id = head.directory;
        let reason = format!(
            "the commit journal of another log directory, directory.id {id}; restore meta.properties \
             if that has changed, or {AWAY}"
        );
        Err(DirError::unreadable(&self.path, reason))
    }

    /// Fails if the journal has records, although the directory was shut down cleanly.
    pub(super) fn reject_records(&self) -> Result<(), DirError> {
        if self.wanted.is_empty() {
            return Ok(());
        }
        let reason = format!(
            "holds records that were acknowledged before a crash, but another program used the \
             directory since then; {AWAY}"
        );
        Err(DirError::unreadable(&self.path, reason))
    }

    async fn read_heads(&mut self, file: &File) -> Result<(), DirError> {
        let len = file.len().await.map_err(|error| self.failed(&error))?;
        let half = len / 2;
        let has_halves = half > 0 && half.is_multiple_of(BLOCK as u64);
        for start in [0, half].into_iter().take(if has_halves { 2 } else { 1 }) {
            let blocks = file.read_at(start, HEAD_BYTES + BLOCK).await;
            let blocks = blocks.map_err(|error| self.failed(&error))?;
            let (block, first_frame) = blocks.split_at(blocks.len().min(HEAD_BYTES));
            match Head::decode(block) {
                // The middle of such a file may lie inside a record.
                Ok(head) if head.half_bytes != half => {
                    let reason = format!("of a different size than its header records; {REMEDY}");
                    let error = DirError::unreadable(&self.path, reason);
                    return self.damage.tolerate(error, "it is cut short");
                }
                Ok(head) if format::is_newer(first_frame, head.generation) => {
                    self.damaged("a head is older than its frames")?;
                }
                Ok(head) => self.heads.push((start, head)),
                Err(newer @ BadHead::Newer(_)) => {
                    return Err(DirError::unreadable(&self.path, newer.to_string()));
                }
                Err(BadHead::Damaged) if is_zero(block) => {}
                Err(BadHead::Damaged) => self.damaged("a head is damaged")?,
            }
        }
        self.heads.sort_by_key(|(_, head)| head.generation);
        // Both heads are synced before the first frame, so only an interrupted creation leaves one zero.
        if self.heads.len() < 2 && (!self.is_empty() || self.has_frames(file, len).await?) {
            self.damaged("a head is missing")?;
        }
        Ok(())
    }

    /// Whether the file has anything but zeros and its intact heads.
    async fn has_frames(&self, file: &File, len: u64) -> Result<bool, DirError> {
        for start in (0..len).step_by(STEP_BYTES) {
            let read = file.read_at(start, STEP_BYTES).await.map_err(|e| self.failed(&e))?;
            let is_head = |at: u64| self.heads.iter().any(|(start, _)| *start == at);
            let mut blocks = (start..).step_by(BLOCK).zip(read.chunks(BLOCK));
            if blocks.any(|(at, block)| !is_head(at) && !is_zero(block)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the frames of one half. If it `is_older`, all of them were durable when the other half began.
    async fn read_half(
        &mut self,
        file: &File,
        start: u64,
        head: &Head,
        is_older: bool,
    ) -> Result<(), DirError> {
        let (end, generation) = (start + head.half_bytes, head.generation);
        let mut positions = (start + HEAD_BYTES as u64..end).step_by(STEP_BYTES);
        let reads = positions.clone().map(|at| {
            file.read_at(at, usize::try_from(end - at).unwrap_or(STEP_BYTES).min(STEP_BYTES))
        });
        let mut reads = pin!(stream::iter(reads).buffered(READS_MAX));
        let (mut bytes, mut number, mut has_ended) = (Vec::new(), 0, false);
        loop {
            let read = reads.next().await.transpose().map_err(|error| self.failed(&error))?;
            self.is_zero_at.extend(positions.next().zip(read.as_deref().map(is_zero)));
            bytes.extend_from_slice(read.as_deref().unwrap_or_default());
            // A frame that may reach beyond the bytes read so far waits for the next read.
            let (mut at, undecided) = (0, if read.is_some() { FRAME_BYTES } else { 0 });
            while at + undecided < bytes.len() {
                let rest = &bytes[at..];
                if !has_ended && let Some((entries, whole)) = format::open(rest, generation, number)
                {
                    entries.into_iter().for_each(|entry| self.take(entry));
                    (at, number) = (at + whole, number + 1);
                    continue;
                }
                // A crash can tear only a frame that was still being written. If a later frame or half
                // shows that the first invalid one was already durable, the cause is damage.
                let is_begun = format::is_begun(rest, generation, number);
                if (is_older && is_begun) || format::follows(rest, generation, number) {
                    self.damaged("a frame is damaged")?;
                }
                self.is_torn |= is_begun;
                let later = format::open_any(rest, generation);
                let (entries, whole) = later.unwrap_or((Vec::new(), BLOCK));
                entries.into_iter().for_each(|entry| self.cancel_by(entry));
                (at, has_ended) = (at + whole, true);
            }
            if read.is_none() {
                return Ok(());
            }
            bytes.drain(..at);
        }
    }

    fn take(&mut self, entry: Entry<'_>) {
        // Nothing else shows it if the older half has lost its last frame.
        self.cancel_by(entry);
        // Bytes after damage could leave a gap in their log.
        let (Entry::Bytes(target, data), None) = (entry, &self.damage.first) else { return };
        let stretches = self.wanted.entry(key(target)).or_default().entry(target.base).or_default();
        let position = target.position;
        match stretches.last_mut() {
            Some(last) if last.end() == position => last.bytes.extend_from_slice(data),
            _ => stretches.push(Stretch { position, bytes: data.to_vec(), present: 0 }),
        }
    }

    /// Drops a log's bytes if `entry` cancels them, or takes their place and so proves that a lost entry did.
    fn cancel_by(&mut self, entry: Entry<'_>) {
        let (Entry::Void(target) | Entry::Bytes(target, _)) = entry;
        let log = key(target);
        let last = self.wanted.get(&log).and_then(|segments| segments.last_key_value());
        let end = last.and_then(|(base, stretches)| Some((*base, stretches.last()?.end())));
        if matches!(entry, Entry::Void(_)) || Some((target.base, target.position)) < end {
            self.wanted.remove(&log);
        }
    }

    fn damaged(&mut self, what: &str) -> Result<(), DirError> {
        let reason = format!(
            "damaged ({what}), and may hold records that were acknowledged before a crash; {REMEDY}"
        );
        self.damage.tolerate(DirError::unreadable(&self.path, reason), what)
    }

    fn failed(&self, error: &io::Error) -> DirError {
        DirError::io("read", &self.path, error)
    }
}

fn key(target: Target<'_>) -> (String, Uuid, i32) {
    (target.name.to_owned(), target.topic_id, target.partition)
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    // Whole blocks are compared many times faster than single bytes.
    bytes.chunks(BLOCK).all(|block| *block == [0; BLOCK][..block.len()])
}

const AWAY: &str = "move the file away to continue with the records that the logs have";
const REMEDY: &str = "restore it, or move it away to continue without its records";
/// Reads of one journal that are in flight at a time.
const READS_MAX: usize = 2;

//! A file's bytes: the live image that the running system sees, the durable image that survives a
//! power loss, and the unsynced changes between them.
//!
//! The unit of storage is a block of 4096 bytes, shared between the two images until it differs;
//! the unit that a power cut tears is a sector of 512.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    rc::Rc,
};

use crate::rt::rng::Rng;

pub(super) const BLOCK: usize = 4096;
const SECTOR: usize = 512;

pub(super) type Block = [u8; BLOCK];

/// Contents of a file: blocks that are absent read as zeros. No block lies wholly at or beyond
/// `len`, and bytes beyond it are zero.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Image {
    len: u64,
    blocks: BTreeMap<u64, Rc<Block>>,
}

/// A file's two images and the operations that separate them, oldest first.
#[derive(Clone, Default)]
pub(super) struct Contents {
    live: Image,
    durable: Image,
    unsynced: VecDeque<Unsynced>,
    next_seq: u64,
    /// The content of blocks before their last write, for the planted bug `StaleReads`.
    before: BTreeMap<u64, Rc<Block>>,
}

#[derive(Clone)]
struct Unsynced {
    seq: u64,
    change: Change,
    /// Whether a failed sync dropped this change. As in the kernel, no later sync will write it.
    forgotten: bool,
}

#[derive(Clone)]
enum Change {
    Write(Vec<(u64, Rc<Block>)>),
    SetLen(u64),
}

/// How a power cut treats unsynced data. Drawn once per cut, so that losing all, keeping all and
/// mixtures are all common.
#[derive(Clone, Copy, Debug)]
pub(super) struct Odds {
    pub(super) keep: f64,
    pub(super) tear: f64,
}

impl Odds {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let keep = [0.0, 0.0, 0.5, 0.5, 0.9, 1.0][rng.index(6)];
        let tear = [0.0, 0.3, 1.0][rng.index(3)];
        Self { keep, tear }
    }
}

impl Contents {
    /// A file that has `image`, all of it synced.
    pub(super) fn of(image: &Image) -> Self {
        Self { live: image.clone(), durable: image.clone(), ..Self::default() }
    }

    pub(super) fn live(&self) -> Image {
        self.live.without_zeros()
    }

    pub(super) fn durable(&self) -> Image {
        self.durable.without_zeros()
    }

    pub(super) fn len(&self) -> u64 {
        self.live.len
    }

    pub(super) fn read(&self, pos: u64, buf: &mut [u8]) -> usize {
        self.live.read(pos, buf)
    }

    /// Reads with the planted bug `StaleReads`: every third block has its previous contents.
    pub(super) fn read_stale(&self, pos: u64, buf: &mut [u8]) -> usize {
        let len = self.live.read(pos, buf);
        let first = pos / BLOCK as u64;
        for (at, block) in (first..).zip(buf[..len].chunks_mut(BLOCK)) {
            if let Some(old) = self.before.get(&at).filter(|_| at % 3 == 0) {
                block.copy_from_slice(&old[..block.len()]);
            }
        }
        len
    }

    pub(super) fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    /// A completed write, anywhere and of any length; extends the file if it ends beyond.
    pub(super) fn write(&mut self, pos: u64, bytes: &[u8]) {
        let end = pos + bytes.len() as u64;
        let blocks = self.live.compose(pos, bytes);
        let grows = end > self.live.len;
        for (at, _) in &blocks {
            if let Some(block) = self.live.blocks.get(at) {
                self.before.insert(*at, Rc::clone(block));
            }
        }
        self.live.insert(&blocks);
        self.push(Change::Write(blocks));
        if grows {
            self.set_len(end);
        }
    }

    /// A failed write: the device took only some of its sectors.
    pub(super) fn write_partly(&mut self, pos: u64, bytes: &[u8], rng: &mut Rng) {
        let upto = rng.index(bytes.len() / SECTOR + 1) * SECTOR;
        if upto > 0 {
            self.write(pos, &bytes[..upto]);
        }
    }

    pub(super) fn set_len(&mut self, len: u64) {
        self.live.set_len(len);
        self.push(Change::SetLen(len));
    }

    /// A sequence number for a sync that begins now. The sync covers the changes completed so far.
    pub(super) fn sync_mark(&self) -> u64 {
        self.next_seq
    }

    /// Applies a successful sync that began at `mark`.
    pub(super) fn synced(&mut self, mark: u64) {
        let mut rest = VecDeque::new();
        for entry in self.unsynced.drain(..) {
            if entry.seq >= mark || entry.forgotten {
                rest.push_back(entry);
            } else {
                self.durable.apply(&entry.change);
            }
        }
        self.unsynced = rest;
    }

    /// Completes an `O_DSYNC` write whose sync began at `mark`. Its blocks and the file's length
    /// become durable, but no other writes. Returns false if a failed sync through another handle
    /// has lost some of these blocks, because the kernel reports that error once on each open
    /// handle.
    pub(super) fn synced_write(&mut self, mark: u64, pos: u64, len: usize) -> bool {
        let own = pos / BLOCK as u64..(pos + len as u64).div_ceil(BLOCK as u64);
        let is_lost = |at: u64| {
            let covered = self.unsynced.iter().rev().filter(|entry| entry.seq < mark);
            let newest = covered.into_iter().find(|entry| entry.change.writes(at));
            newest.is_some_and(|entry| entry.forgotten)
        };
        if own.clone().any(is_lost) {
            return false;
        }
        let mut rest: VecDeque<Unsynced> = VecDeque::new();
        for mut entry in self.unsynced.drain(..) {
            let covered = entry.seq < mark && !entry.forgotten;
            match &mut entry.change {
                Change::Write(blocks) if covered => {
                    let (now, later) = blocks.drain(..).partition(|(at, _)| own.contains(at));
                    self.durable.apply(&Change::Write(now));
                    *blocks = later;
                    if blocks.is_empty() {
                        continue;
                    }
                }
                Change::SetLen(len) if covered => {
                    if *len < self.durable.len {
                        rest.iter_mut().for_each(|earlier| earlier.change.cut(*len));
                    }
                    self.durable.apply(&entry.change);
                    continue;
                }
                Change::SetLen(_) | Change::Write(_) => {}
            }
            rest.push_back(entry);
        }
        self.unsynced = rest;
        true
    }

    /// A sync that began at `mark` failed: some of what it covered is never written.
    pub(super) fn sync_failed(&mut self, mark: u64, rng: &mut Rng) {
        for entry in &mut self.unsynced {
            entry.forgotten |= entry.seq < mark && rng.chance(0.5);
        }
    }

    /// Simulates a power loss: the synced data remains, plus a random part of the unsynced data.
    pub(super) fn lose_power(&mut self, odds: Odds, rng: &mut Rng) {
        // File lengths are metadata, which the file system journals in order, so a prefix of the length
        // changes survives.
        let lens = self.unsynced.iter().filter(|u| matches!(u.change, Change::SetLen(_))).count();
        let mut lens_kept = match () {
            () if odds.keep >= 1.0 => lens,
            () if odds.keep <= 0.0 => 0,
            () => rng.index(lens + 1),
        };
        // If a truncation is lost, later writes beyond its length are lost too: they went to new blocks that
        // now belong to no file.
        let mut unknown_from = u64::MAX;
        let mut len_then = self.durable.len;
        for entry in std::mem::take(&mut self.unsynced) {
            match &entry.change {
                Change::SetLen(len) if lens_kept > 0 && !entry.forgotten => {
                    lens_kept -= 1;
                    self.durable.apply(&entry.change);
                    len_then = *len;
                }
                Change::SetLen(len) => {
                    lens_kept = 0;
                    if *len < len_then {
                        unknown_from = unknown_from.min(*len);
                    }
                    len_then = *len;
                }
                Change::Write(blocks) => {
                    let known = blocks.iter().filter(|(at, _)| at * (BLOCK as u64) < unknown_from);
                    let kept = !entry.forgotten && rng.chance(odds.keep);
                    let torn = !entry.forgotten && rng.chance(odds.tear);
                    for (at, block) in known {
                        match (kept, torn) {
                            (true, false) => self.durable.put(*at, Rc::clone(block)),
                            (_, true) => self.durable.tear(*at, block, rng),
                            (false, false) => {}
                        }
                    }
                }
            }
        }
        self.durable.settle();
        self.live = self.durable.clone();
    }

    /// Changes a stored byte without the file system noticing, both on the simulated medium and in its cache.
    pub(super) fn corrupt(&mut self, pos: u64, change: impl Fn(u8) -> u8) {
        let (at, inside) = (pos / BLOCK as u64, pos as usize % BLOCK);
        for image in [&mut self.live, &mut self.durable] {
            if pos < image.len {
                let block = Rc::make_mut(image.blocks.entry(at).or_insert_with(zeros));
                block[inside] = change(block[inside]);
            }
        }
        for entry in &mut self.unsynced {
            if let Change::Write(blocks) = &mut entry.change {
                for (_, block) in blocks.iter_mut().filter(|(of, _)| *of == at) {
                    let block = Rc::make_mut(block);
                    block[inside] = change(block[inside]);
                }
            }
        }
    }

    fn push(&mut self, change: Change) {
        self.unsynced.push_back(Unsynced { seq: self.next_seq, change, forgotten: false });
        self.next_seq += 1;
    }
}

impl Change {
    /// Whether this change writes to block `at`.
    fn writes(&self, at: u64) -> bool {
        matches!(self, Self::Write(blocks) if blocks.iter().any(|(of, _)| *of == at))
    }

    /// Drops the written bytes after `len`, because the file was truncated there.
    fn cut(&mut self, len: u64) {
        let Self::Write(blocks) = self else { return };
        blocks.retain(|(at, _)| at * (BLOCK as u64) < len);
        for (at, block) in blocks {
            let inside = len - *at * BLOCK as u64;
            if inside < BLOCK as u64 {
                Rc::make_mut(block)[inside as usize..].fill(0);
            }
        }
    }
}

impl Image {
    /// The file's length in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.len
    }

    /// The stored blocks with their positions. All other bytes are zero.
    pub fn blocks(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.blocks.iter().map(|(at, block)| (at * BLOCK as u64, &block[..]))
    }

    /// Replaces the bytes at `pos`, as far as they lie within the file.
    pub fn overwrite(&mut self, pos: u64, bytes: &[u8]) {
        self.insert(&self.compose(pos, bytes));
        self.settle();
    }

    /// A copy that stores no block of zeros, so that equal files have equal images.
    fn without_zeros(&self) -> Self {
        let (mut copy, mut zero) = (Self { len: self.len, ..Self::default() }, None);
        for (at, block) in &self.blocks {
            if zero.is_some_and(|zero| Rc::ptr_eq(zero, block)) || **block == [0; BLOCK] {
                zero = Some(block);
            } else {
                copy.put(*at, Rc::clone(block));
            }
        }
        copy.settle();
        copy
    }

    /// Fills `buf` from `pos` on, and returns how many bytes the file has for it.
    pub fn read(&self, pos: u64, buf: &mut [u8]) -> usize {
        let len = self.len.saturating_sub(pos).min(buf.len() as u64) as usize;
        let mut done = 0;
        while done < len {
            let at = pos + done as u64;
            let inside = at as usize % BLOCK;
            let n = (BLOCK - inside).min(len - done);
            match self.blocks.get(&(at / BLOCK as u64)) {
                Some(block) => buf[done..done + n].copy_from_slice(&block[inside..inside + n]),
                None => buf[done..done + n].fill(0),
            }
            done += n;
        }
        len
    }

    /// The whole blocks that result from writing `bytes` at `pos`.
    fn compose(&self, pos: u64, bytes: &[u8]) -> Vec<(u64, Rc<Block>)> {
        let mut blocks: Vec<(u64, Rc<Block>)> = Vec::with_capacity(bytes.len() / BLOCK + 2);
        let mut done = 0;
        while done < bytes.len() {
            let at = pos + done as u64;
            let inside = at as usize % BLOCK;
            let n = (BLOCK - inside).min(bytes.len() - done);
            let index = at / BLOCK as u64;
            let part = &bytes[done..done + n];
            let block = match blocks.last() {
                // Share identical consecutive blocks, because a new journal is megabytes of zeros.
                Some((_, before)) if before[..] == *part => Rc::clone(before),
                _ if n == BLOCK => Rc::<[u8]>::from(part).try_into().expect("a whole block"),
                _ => {
                    let mut block = self.blocks.get(&index).cloned().unwrap_or_else(zeros);
                    Rc::make_mut(&mut block)[inside..inside + n].copy_from_slice(part);
                    block
                }
            };
            blocks.push((index, block));
            done += n;
        }
        blocks
    }

    fn insert(&mut self, blocks: &[(u64, Rc<Block>)]) {
        for (at, block) in blocks {
            self.put(*at, Rc::clone(block));
        }
    }

    fn put(&mut self, at: u64, block: Rc<Block>) {
        self.blocks.insert(at, block);
    }

    /// Simulates a torn write: each sector randomly takes its new content or keeps the old.
    fn tear(&mut self, at: u64, new: &Block, rng: &mut Rng) {
        let block = Rc::make_mut(self.blocks.entry(at).or_insert_with(zeros));
        for (old, new) in block.chunks_mut(SECTOR).zip(new.chunks(SECTOR)) {
            if rng.chance(0.5) {
                old.copy_from_slice(new);
            }
        }
    }

    /// Truncates the file, or extends it with zeros.
    pub fn set_len(&mut self, len: u64) {
        let shrinks = len < self.len;
        self.len = len;
        if shrinks {
            self.settle();
        }
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Write(blocks) => self.insert(blocks),
            Change::SetLen(len) => self.set_len(*len),
        }
    }

    /// Drops the blocks and bytes beyond the file's length.
    fn settle(&mut self) {
        let end = self.len.div_ceil(BLOCK as u64);
        if self.blocks.last_key_value().is_some_and(|(at, _)| *at >= end) {
            self.blocks.split_off(&end);
        }
        let inside = self.len as usize % BLOCK;
        if inside > 0
            && let Some(block) = self.blocks.get_mut(&(self.len / BLOCK as u64))
            && block[inside..] != [0_u8; BLOCK][inside..]
        {
            Rc::make_mut(block)[inside..].fill(0);
        }
    }
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes, {} unsynced", self.live.len, self.unsynced.len())
    }
}

fn zeros() -> Rc<Block> {
    Rc::new([0; BLOCK])
}

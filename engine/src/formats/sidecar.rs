//! The sidecar file `<base>.blocks.odradek`: block checksums that also cover what Kafka's batch CRC leaves
//! unprotected.
//!
//! A batch's own checksum does not cover its offset, length, leader epoch or position in the file.
//! The sidecar has a CRC-32C for every [`BLOCK_BYTES`] of the segment. A block is added once it is
//! full and will never be rewritten, and the last block when the segment is closed. Like the
//! indexes, the file lags behind the log and is written at each checkpoint.
//!
//! ```text
//! page of 4096 bytes, little-endian:
//!  0 "ODBK"   4 version u16   6 time index sum u16   8 generation u64   16 base offset i64
//! 24 page u32  28 count u32   32 covered u64 (bytes of the segment, through this page)
//! 40 crc32 of the page with this field zero u32   44 transaction index sum u32   48 count × u32
//! ```
//!
//! Pages are self-contained, so the intact pages of a torn file are still used. Pages from another
//! generation are ignored, because another program may have changed the segment.
//!
//! The last page has the [`IndexSums`]. Earlier releases wrote zeros there, which mean none, and ignore them.
//!
//! Version 1 had a CRC-32 per block, which needed a second pass over every byte. A CRC-32C can be
//! derived from the batch checksums instead. A segment keeps the version that it began with.

use crate::checksum::{CrcShift, CrcTrail, crc32c_append};

pub(crate) use crate::checksum::BLOCK_BYTES;

/// The checksums of one segment's blocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sidecar {
    code: Code,
    crcs: Vec<u32>,
    /// How many bytes of the segment `crcs` cover. This includes an incomplete last block only once the
    /// segment is closed.
    covered: u64,
    /// The running checksum of the incomplete block after `covered`. `None` if earlier bytes are
    /// missing.
    open: Option<OpenBlock>,
    /// The number of checksums that are already in the file.
    saved: usize,
    sums: IndexSums,
}

/// Checksums of the indexes whose damage no read would notice. Zero stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexSums {
    /// Of the aborted transactions at the time of writing, even if there were none.
    pub(crate) txns: u32,
    /// Of the time index when the segment was last closed.
    pub(crate) times: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct OpenBlock {
    crc: u32,
    bytes: u64,
}

/// The checksum algorithm for blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Code {
    /// Used in version 1.
    Crc32,
    #[default]
    Crc32c,
}

impl Code {
    fn append(self, crc: u32, bytes: &[u8]) -> u32 {
        match self {
            Self::Crc32 => {
                let mut hasher = crc32fast::Hasher::new_with_initial(crc);
                hasher.update(bytes);
                hasher.finalize()
            }
            Self::Crc32c => crc32c_append(crc, bytes),
        }
    }

    fn version(self) -> u16 {
        match self {
            Self::Crc32 => 1,
            Self::Crc32c => 2,
        }
    }
}

/// The generation and base offset that a page must have to be trusted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageOwner {
    pub(crate) generation: u64,
    pub(crate) base: i64,
}

/// The error for a block checksum file that a newer release wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("block checksums of version {found}, which a newer release of Odradek wrote")]
pub(crate) struct NewerSidecar {
    pub(crate) found: u16,
}

impl Sidecar {
    /// The block checksums of an empty segment.
    pub(crate) fn empty() -> Self {
        Self { open: Some(OpenBlock::default()), ..Self::default() }
    }

    /// The number of contiguous bytes added so far, which is the position that [`Sidecar::extend`]
    /// expects next.
    pub(crate) fn end(&self) -> u64 {
        self.covered + self.open.as_ref().map_or(0, |open| open.bytes)
    }

    /// Bytes whose checksums are known.
    pub(crate) fn covered(&self) -> u64 {
        self.covered
    }

    /// How many of a file's first `len` bytes [`Sidecar::first_bad`] can compare: only whole blocks count.
    pub(crate) fn checkable(&self, len: u64) -> u64 {
        if self.covered == len { len } else { self.covered.min(len) / BLOCK_BYTES * BLOCK_BYTES }
    }

    /// Adds the next bytes of the file to the checksums. Bytes after a gap are ignored.
    pub(crate) fn extend(&mut self, position: u64, bytes: &[u8]) {
        self.take(position, bytes, None);
    }

    /// Like `extend`, but reuses the CRC values in `trail`. They are recomputed if the position is
    /// not the expected one, or the segment has version 1.
    pub(crate) fn extend_along(&mut self, position: u64, bytes: &[u8], trail: &CrcTrail) {
        let fits = trail.position() == position && self.code == Code::Crc32c;
        self.take(position, bytes, fits.then_some(trail));
    }

    fn take(&mut self, position: u64, mut bytes: &[u8], trail: Option<&CrcTrail>) {
        if position != self.end() {
            return;
        }
        let Some(open) = &mut self.open else { return };
        let mut steps = trail.map(CrcTrail::steps);
        while !bytes.is_empty() {
            let room = usize::try_from(BLOCK_BYTES - open.bytes).expect("a block");
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            open.crc = match steps.as_mut().and_then(Iterator::next) {
                Some((before, after)) if now.len() >= FOLLOWED_MIN => {
                    CrcShift::of(now.len()).combine(open.crc ^ before, after)
                }
                _ => self.code.append(open.crc, now),
            };
            open.bytes += now.len() as u64;
            bytes = later;
            if open.bytes == BLOCK_BYTES {
                self.crcs.push(std::mem::take(open).crc);
                self.covered += BLOCK_BYTES;
            }
        }
    }

    /// Adds the checksum of the incomplete last block, because the segment is closed.
    pub(crate) fn close(&mut self) {
        if let Some(open) = self.open.take().filter(|open| open.bytes > 0) {
            self.crcs.push(open.crc);
            self.covered += open.bytes;
        }
    }

    /// Drops the checksums from the block that contains `end` on. Returns that block's start, where
    /// [`Sidecar::extend`] must continue.
    pub(crate) fn cut(&mut self, end: u64) -> u64 {
        let whole = usize::try_from((end / BLOCK_BYTES).min(self.covered / BLOCK_BYTES));
        self.crcs.truncate(whole.expect("fits into memory"));
        self.covered = self.crcs.len() as u64 * BLOCK_BYTES;
        self.saved = self.saved.min(self.crcs.len());
        self.open = Some(OpenBlock::default());
        self.covered
    }

    /// Marks the checksums of the incomplete last page as unsaved, before the file is truncated.
    /// Returns the file's new length.
    pub(crate) fn cut_to_page(&mut self) -> u64 {
        let pages = self.crcs.len() / PER_PAGE;
        self.saved = self.saved.min(pages * PER_PAGE);
        (pages * PAGE) as u64
    }

    /// The position of the first block in `bytes` whose checksum does not match. `start` is the
    /// block boundary at which `bytes` begin.
    pub(crate) fn first_bad(&self, start: u64, bytes: &[u8]) -> Option<u64> {
        let mut at = start;
        for block in bytes.chunks(BLOCK_BYTES as usize) {
            let index = usize::try_from(at / BLOCK_BYTES).expect("fits into memory");
            let covered = self.covered.saturating_sub(at).min(BLOCK_BYTES);
            let crc = self.crcs.get(index).filter(|_| covered == block.len() as u64);
            if crc.is_some_and(|crc| *crc != self.code.append(0, block)) {
                return Some(at);
            }
            at += block.len() as u64;
        }
        None
    }

    /// Pages that are not in the file yet, and where they go.
    pub(crate) fn pages_to_save(&self, owner: PageOwner) -> Option<(u64, Vec<u8>)> {
        if self.saved >= self.crcs.len() {
            return None;
        }
        let first = self.saved / PER_PAGE;
        let mut bytes = Vec::new();
        for (at, crcs) in self.crcs.chunks(PER_PAGE).enumerate().skip(first) {
            let through = ((at + 1) * PER_PAGE).min(self.crcs.len()) as u64 * BLOCK_BYTES;
            let sums = if through >= self.covered { self.sums } else { IndexSums::default() };
            encode(&mut bytes, owner, at, (self.code, crcs, sums), through.min(self.covered));
        }
        Some(((first * PAGE) as u64, bytes))
    }

    /// The number of checksums, to pass to [`Sidecar::set_saved`] once their pages are durable.
    pub(crate) fn count(&self) -> usize {
        self.crcs.len()
    }

    pub(crate) fn set_saved(&mut self, count: usize) {
        self.saved = count.min(self.crcs.len());
    }

    /// Whether the checksums are those of a closed segment of `len` bytes.
    pub(crate) fn is_closed_at(&self, len: u64) -> bool {
        self.open.is_none() && self.covered == len
    }

    /// Whether `other` has different checksums for the same bytes.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        (self.code, self.covered) == (other.code, other.covered) && self.crcs != other.crcs
    }

    pub(crate) fn sums(&self) -> IndexSums {
        self.sums
    }

    /// Replaces the sums. If they differ, the last page has to be saved again.
    pub(crate) fn set_sums(&mut self, sums: IndexSums) {
        if std::mem::replace(&mut self.sums, sums) != sums {
            self.saved = self.saved.min(self.crcs.len().saturating_sub(1));
        }
    }

    /// The position and length of the last page in the file of a closed segment of `len` bytes.
    pub(crate) fn last_page(len: u64) -> (u64, usize) {
        ((last_page_number(len) * PAGE) as u64, PAGE)
    }

    /// The sums in that page, if it is intact and was written when the segment was closed.
    pub(crate) fn sums_in(page: &[u8], owner: PageOwner, len: u64) -> Option<IndexSums> {
        let (.., covered, sums) =
            decode(page.get(..PAGE)?, owner, last_page_number(len)).ok()??;
        (covered == len).then_some(sums)
    }

    /// Parses a sidecar file, stopping at the first page that is damaged or does not belong to
    /// `owner`.
    pub(crate) fn decode(file: &[u8], owner: PageOwner) -> Result<Self, NewerSidecar> {
        let mut sidecar = Self::default();
        for (at, page) in file.as_chunks::<PAGE>().0.iter().enumerate() {
            let Some((code, crcs, covered, sums)) = decode(page, owner, at)? else { break };
            let before = sidecar.crcs.len() as u64 * BLOCK_BYTES;
            let most = before + crcs.len() as u64 * BLOCK_BYTES;
            if sidecar.covered != before
                || (at > 0 && sidecar.code != code)
                || covered <= most.saturating_sub(BLOCK_BYTES)
                || covered > most
            {
                break;
            }
            sidecar.code = code;
            sidecar.crcs.extend(crcs);
            (sidecar.covered, sidecar.sums) = (covered, sums);
        }
        sidecar.saved = sidecar.crcs.len();
        Ok(sidecar)
    }
}

fn last_page_number(len: u64) -> usize {
    usize::try_from(len.saturating_sub(1) / BLOCK_BYTES).expect("fits into memory") / PER_PAGE
}

fn encode(
    bytes: &mut Vec<u8>,
    owner: PageOwner,
    number: usize,
    (code, crcs, sums): (Code, &[u32], IndexSums),
    covered: u64,
) {
    let mut page = [0; PAGE];
    let count = u32::try_from(crcs.len()).expect("at most a page's");
    let number = u32::try_from(number).expect("segments are below 2 GiB");
    page[..4].copy_from_slice(MAGIC);
    page[4..6].copy_from_slice(&code.version().to_le_bytes());
    page[6..8].copy_from_slice(&sums.times.to_le_bytes());
    page[8..16].copy_from_slice(&owner.generation.to_le_bytes());
    page[16..24].copy_from_slice(&owner.base.to_le_bytes());
    page[24..28].copy_from_slice(&number.to_le_bytes());
    page[28..32].copy_from_slice(&count.to_le_bytes());
    page[32..40].copy_from_slice(&covered.to_le_bytes());
    page[44..48].copy_from_slice(&sums.txns.to_le_bytes());
    for (slot, crc) in page[HEAD..].as_chunks_mut().0.iter_mut().zip(crcs) {
        *slot = crc.to_le_bytes();
    }
    let crc = crc32fast::hash(&page);
    page[40..44].copy_from_slice(&crc.to_le_bytes());
    bytes.extend_from_slice(&page);
}

type Page = (Code, Vec<u32>, u64, IndexSums);

fn decode(page: &[u8], owner: PageOwner, number: usize) -> Result<Option<Page>, NewerSidecar> {
    let u32_at = |at: usize| u32::from_le_bytes(page[at..at + 4].try_into().expect("4 bytes"));
    let u64_at = |at: usize| u64::from_le_bytes(page[at..at + 8].try_into().expect("8 bytes"));
    let mut summed = page.to_vec();
    summed[40..44].fill(0);
    if &page[..4] != MAGIC || crc32fast::hash(&summed) != u32_at(40) {
        return Ok(None);
    }
    let code = match u16::from_le_bytes(page[4..6].try_into().expect("2 bytes")) {
        1 => Code::Crc32,
        2 => Code::Crc32c,
        found => return Err(NewerSidecar { found }),
    };
    let count = u32_at(28) as usize;
    let mine = u64_at(8) == owner.generation
        && u64_at(16) == owner.base as u64
        && u32_at(24) as usize == number
        && (1..=PER_PAGE).contains(&count);
    if !mine {
        return Ok(None);
    }
    let crcs = page[HEAD..].as_chunks().0.iter().take(count).map(|crc| u32::from_le_bytes(*crc));
    let sums = IndexSums { txns: u32_at(44), times: u16::from_le_bytes([page[6], page[7]]) };
    Ok(Some((code, crcs.collect(), u64_at(32), sums)))
}

const MAGIC: &[u8; 4] = b"ODBK";
const PAGE: usize = 4096;
const HEAD: usize = 48;
const PER_PAGE: usize = (PAGE - HEAD) / 4;
/// Below this many bytes, computing a CRC anew is faster than deriving it from the batch's checksum.
const FOLLOWED_MIN: usize = 512;
/// Maximum size of a sidecar file: that of a 2 GiB segment, plus a margin.
pub(crate) const FILE_MAX: usize = ((2 << 30) / BLOCK_BYTES as usize / PER_PAGE + 2) * PAGE;

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: PageOwner = PageOwner { generation: 99, base: 4711 };

    fn data(len: usize) -> Vec<u8> {
        (0..len as u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 21) as u8).collect()
    }

    fn of(bytes: &[u8], step: usize) -> Sidecar {
        let mut sidecar = Sidecar::empty();
        let mut at = 0;
        for piece in bytes.chunks(step) {
            sidecar.extend(at, piece);
            at += piece.len() as u64;
        }
        sidecar
    }

    #[test]
    fn finds_the_flipped_bit() {
        let mut bytes = data(100_000);
        let mut sidecar = of(&bytes, 777);
        assert_eq!((sidecar.covered(), sidecar.end()), (6 * BLOCK_BYTES, 100_000));
        assert_eq!(sidecar.first_bad(0, &bytes), None);
        bytes[99_999] ^= 1;
        assert_eq!(sidecar.first_bad(0, &bytes), None, "the last block is not full");
        bytes[99_999] ^= 1;
        sidecar.close();
        assert_eq!(sidecar.covered(), 100_000);
        bytes[99_999] ^= 1;
        assert_eq!(sidecar.first_bad(0, &bytes), Some(6 * BLOCK_BYTES));
        bytes[20_000] ^= 1;
        assert_eq!(sidecar.first_bad(BLOCK_BYTES, &bytes[16_384..]), Some(BLOCK_BYTES));
        assert_eq!(sidecar.first_bad(2 * BLOCK_BYTES, &bytes[32_768..90_000]), None);
    }

    #[test]
    fn follows_from_checksums_of_batches() {
        let bytes = data(300_000);
        let block = BLOCK_BYTES as usize;
        // Batch sizes that lie within a block, cross a boundary slightly or far, span many blocks,
        // or fill one exactly.
        let sizes = [61, 5_000, 16_000, 40_000, 10, 3_000, 100_000, block, 1, 70_000];
        let mut along = Sidecar::empty();
        let mut at = 0;
        for (seed, size) in (0..).zip(sizes) {
            let run = &bytes[at..at + size];
            along.extend_along(at as u64, run, &CrcTrail::follow(seed, run, at as u64));
            at += size;
        }
        let by_itself = of(&bytes[..at], 999);
        assert_eq!((&along.crcs, along.open), (&by_itself.crcs, by_itself.open));
        // The batch ends up at a different position than expected, as after a roll.
        let mut moved = Sidecar::empty();
        moved.extend_along(0, &bytes, &CrcTrail::follow(0, &bytes, 4711));
        assert_eq!(moved.crcs, of(&bytes, 999).crcs);
    }

    #[test]
    fn pages_round_trip_and_stand_for_themselves() {
        let bytes = data(PER_PAGE * BLOCK_BYTES as usize + 50_000);
        let mut sidecar = of(&bytes, 1 << 20);
        let (at, first) = sidecar.pages_to_save(OWNER).expect("all of it");
        assert_eq!((at, first.len()), (0, 2 * PAGE));
        sidecar.set_saved(sidecar.count());
        assert_eq!(sidecar.pages_to_save(OWNER), None);
        sidecar.close();
        let (at, tail) = sidecar.pages_to_save(OWNER).expect("the last block");
        assert_eq!((at, tail.len()), (PAGE as u64, PAGE));
        let file = [&first[..PAGE], &tail].concat();
        let read = Sidecar::decode(&file, OWNER).expect("known");
        assert_eq!((&read.crcs, read.covered), (&sidecar.crcs, sidecar.covered));
        let mut torn = file.clone();
        torn[PAGE + 2000] ^= 1;
        let read = Sidecar::decode(&torn, OWNER).expect("known");
        assert_eq!(read.covered, PER_PAGE as u64 * BLOCK_BYTES);
        let other = PageOwner { generation: 98, ..OWNER };
        assert_eq!(Sidecar::decode(&file, other).expect("known").covered, 0);
    }

    #[test]
    fn the_last_page_has_the_sums() {
        let (sums, full) = (IndexSums { txns: 7, times: 9 }, PER_PAGE * BLOCK_BYTES as usize);
        for len in [100, full, full + 1] {
            let (mut sidecar, len) = (of(&data(len), 1 << 20), len as u64);
            sidecar.close();
            sidecar.set_saved(sidecar.count());
            sidecar.set_sums(sums);
            let (at, page) = sidecar.pages_to_save(OWNER).expect("the sums have changed");
            assert_eq!((at, page.len()), Sidecar::last_page(len));
            assert_eq!(Sidecar::sums_in(&page, OWNER, len), Some(sums));
            assert_eq!(Sidecar::sums_in(&page, OWNER, len + 1), None);
        }
    }

    #[test]
    fn goes_on_after_a_cut() {
        let bytes = data(70_000);
        let mut sidecar = of(&bytes, 5000);
        assert_eq!(sidecar.cut(40_000), 2 * BLOCK_BYTES);
        sidecar.extend(50_000, &bytes[50_000..]);
        assert_eq!(sidecar.end(), 2 * BLOCK_BYTES, "not behind a gap");
        sidecar.extend(32_768, &bytes[32_768..]);
        assert_eq!(sidecar.crcs, of(&bytes, 70_000).crcs);
    }

    #[test]
    fn a_newer_page_is_not_passed_over() {
        let (_, mut page) = of(&data(20_000), 20_000).pages_to_save(OWNER).expect("one");
        page[4] = 3;
        page[40..44].fill(0);
        let crc = crc32fast::hash(&page);
        page[40..44].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(Sidecar::decode(&page, OWNER).expect_err("newer").found, 3);
    }

    #[test]
    fn the_released_format_is_still_read() {
        let bytes = data(50_000);
        let files = [
            (Code::Crc32, include_bytes!("../log/fixtures/blocks-v1.bin")),
            (Code::Crc32c, include_bytes!("../log/fixtures/blocks-v2.bin")),
        ];
        for (code, file) in files {
            let mut read = Sidecar::decode(file, OWNER).expect("known");
            assert_eq!((read.code, read.covered, read.sums), (code, 40_000, IndexSums::default()));
            assert_eq!(read.first_bad(0, &bytes[..40_000]), None);
            // A checksum file of version 1 stays in version 1 when it is extended, even with batches whose
            // CRC-32C is known.
            let from = read.cut(40_000);
            let more = &bytes[from as usize..];
            read.extend_along(from, more, &CrcTrail::follow(0, more, from));
            read.close();
            assert_eq!((read.covered, read.first_bad(0, &bytes)), (50_000, None));
            let (_, pages) = read.pages_to_save(OWNER).expect("a block more");
            assert_eq!(Sidecar::decode(&pages, OWNER).expect("known").crcs, read.crcs);
        }
    }
}

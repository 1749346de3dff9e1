//! The bytes of a journal: `odradek-core-<n>.journal`.
//!
//! ```text
//! file   half 0, half 1; each a head of 4096 bytes, then frames back to back, then what was there
//! head    0 "ODJH"  4 version u16  6 state u8 (0 empty, 1 in use, 2 empty and all zeros)
//!         7 u8 (1: every block of the file was written)  8 generation u64
//!        16 directory id (16)  32 bytes of the half u64  40 crc32 of 0..40 u32
//! frame   0 "ODJF"  4 under way u32  8 generation u64  16 number in its half u64
//!        24 payload bytes u32  28 entries u32  32 crc32 of 0..32 and the payload u32  36 zero (28)
//!        64 entries; padded with zeros to whole blocks of 4096 bytes
//! entry   0 kind u8 (1 bytes, 2 void)  1 bytes of the name u8  2 zero u16  4 partition i32
//!         8 topic id (16)  24 base offset of the segment i64  32 position in it u64
//!        40 data bytes u32  44 name of the partition's directory, then data
//! ```
//!
//! All numbers are little-endian. A frame is valid if its checksum is right, its generation matches
//! its half's head, and its number is the next one. Several frames are written at a time, and a
//! frame is acknowledged only when all earlier ones are durable, so the first invalid frame ends
//! the half. Each frame records how many frames before it were still in flight when it was sealed.
//! All earlier ones were durable, so if one of those is invalid now, the cause is damage and not a
//! crash.
//!
//! After the last frame come the payloads of stale or torn frames, in which a producer can place any bytes. Those
//! never pass for a frame, because each run begins with a random generation that no client learns.

use crc32fast::Hasher;
use wire::primitives::Uuid;

use crate::buf::BLOCK;
use crate::rt::Rt;

/// Size of the header at the start of each half of the journal file.
pub(super) const HEAD_BYTES: usize = BLOCK;
/// Size of a frame's header, which precedes its first entry.
pub(super) const FRAME_HEAD_BYTES: usize = 64;
/// Bytes of an entry without its name and data.
pub(super) const ENTRY_HEAD_BYTES: usize = 44;

/// The header at the start of each half of the journal file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) content: Content,
    /// Whether every block of the file has been written at least once. Earlier releases do not set
    /// this.
    pub(super) is_filled: bool,
    /// A counter that increases by one whenever either half of the journal is reused. It distinguishes
    /// current frames from stale ones, and from a record's value.
    pub(super) generation: u64,
    /// The log directory that the journal belongs to.
    pub(super) directory: Uuid,
    /// The size of each half of the journal file, including its header.
    pub(super) half_bytes: u64,
}

/// What follows a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Nothing that must be replayed, but old frames may be left.
    Unused = 0,
    /// Frames that must be replayed, if there are any.
    Frames = 1,
    /// Only zeros. Earlier releases take this for `Unused`, and replace the head before they write a frame.
    Zeros = 2,
}

/// Why the header of a journal half cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadHead {
    #[error(
        "of version {0}, which a newer release of Odradek wrote; use that release, and shut it \
         down cleanly before starting this one"
    )]
    Newer(u16),
    #[error("damaged")]
    Damaged,
}

/// The segment and position that an entry's bytes belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Target<'a> {
    /// The name of the partition's directory.
    pub(super) name: &'a str,
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
    /// Base offset of the segment.
    pub(super) base: i64,
    /// The position of the first byte in the segment.
    pub(super) position: u64,
}

/// One entry of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry<'a> {
    /// Bytes to write at the target.
    Bytes(Target<'a>, &'a [u8]),
    /// Cancels the partition's earlier entries, because its log was truncated and is being
    /// rewritten.
    Void(Target<'a>),
}

impl Head {
    pub(super) fn is_in_use(&self) -> bool {
        self.content == Content::Frames
    }

    pub(super) fn encode(&self, block: &mut [u8]) {
        block.fill(0);
        block[..4].copy_from_slice(HEAD_MAGIC);
        block[4..6].copy_from_slice(&VERSION.to_le_bytes());
        (block[6], block[7]) = (self.content as u8, u8::from(self.is_filled));
        block[8..16].copy_from_slice(&self.generation.to_le_bytes());
        block[16..32].copy_from_slice(&self.directory.0);
        block[32..40].copy_from_slice(&self.half_bytes.to_le_bytes());
        let crc = crc32fast::hash(&block[..40]);
        block[40..44].copy_from_slice(&crc.to_le_bytes());
    }

    pub(super) fn decode(block: &[u8]) -> Result<Self, BadHead> {
        let is_intact = block.len() >= 44
            && &block[..4] == HEAD_MAGIC
            && crc32fast::hash(&block[..40]) == u32_at(block, 40);
        if !is_intact {
            return Err(BadHead::Damaged);
        }
        match u16::from_le_bytes([block[4], block[5]]) {
            VERSION => {}
            newer => return Err(BadHead::Newer(newer)),
        }
        Ok(Self {
            content: match block[6] {
                1 => Content::Frames,
                2 => Content::Zeros,
                _ => Content::Unused,
            },
            is_filled: block[7] == 1,
            generation: u64_at(block, 8),
            directory: Uuid(block[16..32].try_into().expect("16 bytes")),
            half_bytes: u64_at(block, 32),
        })
    }
}

/// A frame's position in the sequence of frames.
#[derive(Clone, Copy, Debug)]
pub(super) struct FramePosition {
    /// The generation of the frame's half.
    pub(super) generation: u64,
    /// The frame's number within its half, starting at 0.
    pub(super) number: u64,
    /// The number of directly preceding frames that are not known to be durable.
    pub(super) under_way: usize,
}

/// The running checksum of a frame's entries. It is updated while they are still in the CPU cache,
/// to avoid loading them again at the end.
#[derive(Clone, Debug, Default)]
pub(super) struct FrameSum {
    hasher: Hasher,
    bytes: usize,
}

impl FrameSum {
    /// Adds the part of `payload` that is new since the last call. The payload must only grow.
    pub(super) fn follow(&mut self, payload: &[u8]) {
        self.hasher.update(&payload[self.bytes..]);
        self.bytes = payload.len();
    }

    /// Adds the bytes that `next` has summed, which directly follow those summed here.
    pub(super) fn append(&mut self, next: &Self) {
        self.hasher.combine(&next.hasher);
        self.bytes += next.bytes;
    }

    /// The checksum of `bytes`: the first 32 of the head, and then the whole payload.
    fn finish(mut self, bytes: &[u8]) -> u32 {
        if self.bytes == 0 {
            self.hasher.update(bytes);
            return self.hasher.finalize();
        }
        let (head, payload) = bytes.split_at(32);
        self.follow(payload);
        let mut hasher = Hasher::new();
        hasher.update(head);
        hasher.combine(&self.hasher);
        hasher.finalize()
    }
}

/// Writes the header of the frame at the start of `buf`, which completes the frame. The header is followed by
/// `entries` entries with `payload` bytes in total. `sum` is the checksum of a prefix of them.
pub(super) fn seal(
    buf: &mut [u8],
    position: FramePosition,
    payload: usize,
    entries: u32,
    sum: FrameSum,
) {
    let payload_bytes = u32::try_from(payload).expect("a frame is small");
    let under_way = u32::try_from(position.under_way).expect("a few frames");
    buf[..4].copy_from_slice(FRAME_MAGIC);
    buf[4..8].copy_from_slice(&under_way.to_le_bytes());
    buf[8..16].copy_from_slice(&position.generation.to_le_bytes());
    buf[16..24].copy_from_slice(&position.number.to_le_bytes());
    buf[24..28].copy_from_slice(&payload_bytes.to_le_bytes());
    buf[28..32].copy_from_slice(&entries.to_le_bytes());
    // A copy of these fields directly before the payload lets one pass sum both.
    buf.copy_within(..32, FRAME_HEAD_BYTES - 32);
    let crc = sum.finish(&buf[FRAME_HEAD_BYTES - 32..FRAME_HEAD_BYTES + payload]);
    buf[32..36].copy_from_slice(&crc.to_le_bytes());
    buf[36..FRAME_HEAD_BYTES].fill(0);
}

/// Parses the frame at the start of `bytes`. Returns its entries and padded length, or `None` if it
/// is invalid.
pub(super) fn open(bytes: &[u8], generation: u64, number: u64) -> Option<(Vec<Entry<'_>>, usize)> {
    let head = bytes.get(..FRAME_HEAD_BYTES)?;
    let named =
        &head[..4] == FRAME_MAGIC && u64_at(head, 8) == generation && u64_at(head, 16) == number;
    if !named {
        return None;
    }
    let payload = bytes.get(FRAME_HEAD_BYTES..)?.get(..u32_at(head, 24) as usize)?;
    if checksum(&head[..32], payload) != u32_at(head, 32) {
        return None;
    }
    let (mut rest, mut entries) = (payload, Vec::new());
    while !rest.is_empty() {
        let (entry, behind) = Entry::decode(rest)?;
        entries.push(entry);
        rest = behind;
    }
    let whole = (FRAME_HEAD_BYTES + payload.len()).next_multiple_of(BLOCK);
    (entries.len() == u32_at(head, 28) as usize).then_some((entries, whole))
}

/// Like [`open`], for a frame of any number.
pub(super) fn open_any(bytes: &[u8], generation: u64) -> Option<(Vec<Entry<'_>>, usize)> {
    open(bytes, generation, u64_at(bytes.get(..FRAME_HEAD_BYTES)?, 16))
}

/// Whether `bytes` begin with what is left of frame `number` of this generation, or of a later frame. One
/// field of its header may be damaged.
pub(super) fn is_begun(bytes: &[u8], generation: u64, number: u64) -> bool {
    let Some(head) = bytes.get(..FRAME_HEAD_BYTES) else { return false };
    let (has_magic, has_number) = (&head[..4] == FRAME_MAGIC, u64_at(head, 16) == number);
    if u64_at(head, 8) == generation {
        return has_magic || has_number;
    }
    // The generation is damaged, or the frame is from an earlier one. Only the checksum shows which.
    let mut named = [0; 32];
    named.copy_from_slice(&head[..32]);
    named[8..16].copy_from_slice(&generation.to_le_bytes());
    let payload = bytes[FRAME_HEAD_BYTES..].get(..u32_at(head, 24) as usize);
    has_magic && has_number && payload.is_some_and(|it| checksum(&named, it) == u32_at(head, 32))
}

/// Whether the first frame of a half is from its next use after the head of `generation`. A head is durable
/// before its frames are written, so a write of that head was lost.
pub(super) fn is_newer(first_frame: &[u8], generation: u64) -> bool {
    let Some(head) = first_frame.get(..FRAME_HEAD_BYTES) else { return false };
    &head[..4] == FRAME_MAGIC && matches!(u64_at(head, 8).wrapping_sub(generation), 1 | 2)
}

/// The generation with which a run begins. It leaves room to count up.
pub(super) fn new_generation(rt: &Rt) -> u64 {
    rt.random_u64() >> 1
}

/// Whether `bytes` begin with a valid later frame of this generation which proves that frame `number` had
/// been durable.
pub(super) fn follows(bytes: &[u8], generation: u64, number: u64) -> bool {
    let Some(head) = bytes.get(..FRAME_HEAD_BYTES) else { return false };
    let later = u64_at(head, 16);
    let durable = later.saturating_sub(u64::from(u32_at(head, 4)));
    &head[..4] == FRAME_MAGIC && durable > number && open(bytes, generation, later).is_some()
}

/// Bytes of an entry with its name, before its data.
pub(super) fn entry_bytes(name: &str) -> usize {
    ENTRY_HEAD_BYTES + name.len()
}

impl Target<'_> {
    /// Writes the part of an entry before its data. [`set_data_bytes`] fills in the data length
    /// later.
    pub(super) fn encode(&self, is_void: bool, at: &mut [u8]) {
        at[0] = if is_void { VOID } else { BYTES };
        at[1] = u8::try_from(self.name.len()).expect("a file name");
        at[2..4].fill(0);
        at[4..8].copy_from_slice(&self.partition.to_le_bytes());
        at[8..24].copy_from_slice(&self.topic_id.0);
        at[24..32].copy_from_slice(&self.base.to_le_bytes());
        at[32..40].copy_from_slice(&self.position.to_le_bytes());
        at[40..44].fill(0);
        at[ENTRY_HEAD_BYTES..][..self.name.len()].copy_from_slice(self.name.as_bytes());
    }
}

/// Sets the data length in the entry at the start of `entry`.
pub(super) fn set_data_bytes(entry: &mut [u8], count: usize) {
    let count = u32::try_from(count).expect("an entry is small");
    entry[40..44].copy_from_slice(&count.to_le_bytes());
}

impl<'a> Entry<'a> {
    fn decode(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let head = bytes.get(..ENTRY_HEAD_BYTES)?;
        let rest = &bytes[ENTRY_HEAD_BYTES..];
        let (name, rest) = rest.split_at_checked(usize::from(head[1]))?;
        let (data, rest) = rest.split_at_checked(u32_at(head, 40) as usize)?;
        let target = Target {
            name: std::str::from_utf8(name).ok()?,
            topic_id: Uuid(head[8..24].try_into().expect("16 bytes")),
            partition: i32::from_le_bytes(head[4..8].try_into().expect("4 bytes")),
            base: i64::from_le_bytes(head[24..32].try_into().expect("8 bytes")),
            position: u64_at(head, 32),
        };
        match head[0] {
            BYTES => Some((Self::Bytes(target, data), rest)),
            VOID => Some((Self::Void(target), rest)),
            _ => None,
        }
    }
}

fn checksum(head: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(head);
    hasher.update(payload);
    hasher.finalize()
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

const HEAD_MAGIC: &[u8; 4] = b"ODJH";
const FRAME_MAGIC: &[u8; 4] = b"ODJF";
const VERSION: u16 = 1;
const BYTES: u8 = 1;
const VOID: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Target<'_> =
        Target { name: "t-3", topic_id: Uuid([7; 16]), partition: 3, base: 40, position: 4_711 };

    const PLACE: FramePosition = FramePosition { generation: 9, number: 5, under_way: 1 };

    fn frame() -> Vec<u8> {
        frame_summed(false)
    }

    fn frame_summed(early: bool) -> Vec<u8> {
        let (mut buf, mut sum) = (vec![0; BLOCK], FrameSum::default());
        let mut at = FRAME_HEAD_BYTES;
        TARGET.encode(false, &mut buf[at..]);
        set_data_bytes(&mut buf[at..], 5);
        at += entry_bytes(TARGET.name);
        buf[at..at + 5].copy_from_slice(b"hello");
        at += 5;
        if early {
            sum.follow(&buf[FRAME_HEAD_BYTES..at]);
        }
        TARGET.encode(true, &mut buf[at..]);
        at += entry_bytes(TARGET.name);
        seal(&mut buf, PLACE, at - FRAME_HEAD_BYTES, 2, sum);
        buf
    }

    #[test]
    fn a_frame_is_the_same_whenever_its_entries_were_summed() {
        assert_eq!(frame_summed(true), frame_summed(false));
    }

    #[test]
    fn a_later_frame_tells_damage_from_a_crash() {
        let frame = frame();
        assert!(follows(&frame, 9, 3), "frame 3 was durable when frame 5 was sealed");
        assert!(!follows(&frame, 9, 4), "frame 4 was under way");
        assert!(!follows(&frame, 8, 3), "another generation");
    }

    #[test]
    fn a_damaged_frame_differs_from_a_stale_one() {
        let frame = frame();
        for at in 0..FRAME_HEAD_BYTES + 10 {
            let mut bad = frame.clone();
            bad[at] ^= 1;
            assert!(is_begun(&bad, 9, 5), "byte {at}");
        }
        assert!(!is_begun(&frame, 11, 5), "the half's last use had a frame of that number here");
        assert!(!is_begun(&[0; BLOCK], 9, 0));
    }

    #[test]
    fn a_frame_is_read_back_and_checked() {
        let frame = frame();
        let entries = vec![Entry::Bytes(TARGET, &b"hello"[..]), Entry::Void(TARGET)];
        assert_eq!(open(&frame, 9, 5), Some((entries, BLOCK)));
        assert_eq!(open(&frame, 8, 5), None, "another generation");
        assert_eq!(open(&frame, 9, 6), None, "another number");
        let sealed = FRAME_HEAD_BYTES + 2 * entry_bytes(TARGET.name) + 5;
        for at in (0..sealed).filter(|at| !(36..FRAME_HEAD_BYTES).contains(at)) {
            let mut bad = frame.clone();
            bad[at] ^= 0x20;
            assert_eq!(open(&bad, 9, 5), None, "byte {at}");
        }
        for len in 0..sealed {
            assert_eq!(open(&frame[..len], 9, 5), None, "{len} bytes");
        }
    }

    #[test]
    fn a_head_is_read_back_and_checked() {
        let (directory, half_bytes) = (Uuid([1; 16]), 8192);
        let mut block = vec![0xff; HEAD_BYTES];
        let contents = [Content::Unused, Content::Frames, Content::Zeros];
        for (content, is_filled) in contents.into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let head = Head { content, is_filled, generation: 5, directory, half_bytes };
            head.encode(&mut block);
            assert_eq!(Head::decode(&block), Ok(head));
        }
        for at in 0..44 {
            let mut bad = block.clone();
            bad[at] ^= 1;
            assert_eq!(Head::decode(&bad), Err(BadHead::Damaged), "byte {at}");
        }
        block[4] = 2;
        let crc = crc32fast::hash(&block[..40]);
        block[40..44].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(Head::decode(&block), Err(BadHead::Newer(2)));
    }
}

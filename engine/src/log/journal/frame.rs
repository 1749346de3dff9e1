//! A frame in memory.
//!
//! A buffer for the device cannot leave its core. So a core that expects to hand a frame over collects it on the
//! heap, and the writer gets that memory with its checksum. A wrong guess costs one copy.
//!
//! Direct I/O gathers only whole blocks, so the writer copies the entries of several cores together. But if the first
//! ones are long, it appends the others to them, and writes that memory.
//!
//! Under light load a frame is one block, which the next frame reuses together with its padding.

use std::num::NonZeroUsize;
use std::rc::Rc;

use super::format::{self, FRAME_HEAD_BYTES, FramePosition, FrameSum, Target};
use super::{FRAME_BYTES, FrameOwners};
use crate::buf::{BLOCK, Slice};
use crate::rt::{DmaBuf, Rt};

/// Entries that are written and synced together.
pub(super) struct Frame {
    memory: Memory,
    /// Bytes filled, including the space for the frame's head.
    pub(super) len: usize,
    pub(super) entries: u32,
    /// The running checksum of the first entries.
    sum: FrameSum,
    /// The start of an entry that is not complete yet.
    unfinished: Option<NonZeroUsize>,
    /// The appenders to notify when the frame is durable, with their end positions.
    pub(super) owners: FrameOwners,
}

/// The entries of a frame, on their way to another core.
pub(super) struct Handed {
    heap: Heap,
    entries: u32,
    sum: FrameSum,
}

/// The memory of one write.
pub(super) struct Blocks {
    /// The first blocks, if they are written from the heap.
    pub(super) front: Option<Slice>,
    pub(super) rest: Rc<DmaBuf>,
}

/// Memory that the device can write. It is shared only once its frame is sealed.
pub(super) struct Buffer {
    buf: Rc<DmaBuf>,
    /// Apart from the frame itself, all bytes from here on are zero.
    zero_from: usize,
}

enum Memory {
    Device(Buffer),
    Heap(Heap),
}

/// A frame's bytes, which are those of `bytes` from `start` on.
struct Heap {
    bytes: Vec<u8>,
    start: usize,
    /// Whether `start` is aligned for direct I/O. The longest frame then fits, so the bytes never move.
    is_aligned: bool,
}

impl Frame {
    /// A frame that this core expects to write.
    pub(super) fn new(rt: &Rt) -> Self {
        Self::empty(Memory::Device(Buffer::new(rt, FRAME_BYTES)))
    }

    /// Like [`Frame::new`], for about `bytes` with the head. Call [`Frame::reserve`] before adding to it.
    /// `spare` is what [`Frame::seal`] has left there.
    pub(super) fn sized(rt: &Rt, bytes: usize, spare: &mut Option<Buffer>) -> Self {
        // A frame that begins during a write will probably get more entries.
        if bytes > BLOCK || spare.as_ref().is_some_and(|it| Rc::strong_count(&it.buf) > 1) {
            return Self::new(rt);
        }
        Self::empty(Memory::Device(spare.take().unwrap_or_else(|| Buffer::new(rt, BLOCK))))
    }

    /// A frame that this core expects to hand over, with about `bytes`.
    pub(super) fn for_handover(bytes: usize) -> Self {
        Self::empty(Memory::Heap(Heap::new(bytes)))
    }

    /// A frame that begins with the entries of `first`.
    pub(super) fn starting_with(rt: &Rt, first: Handed) -> Self {
        if first.heap.is_written_in_place() {
            let Handed { heap, entries, sum } = first;
            let len = heap.frame().len();
            return Self { len, entries, sum, ..Self::empty(Memory::Heap(heap)) };
        }
        let mut frame = Self::new(rt);
        frame.merge(&first);
        frame
    }

    fn empty(memory: Memory) -> Self {
        let (sum, owners) = (FrameSum::default(), FrameOwners::new());
        Self { memory, len: FRAME_HEAD_BYTES, entries: 0, sum, unfinished: None, owners }
    }

    /// Makes room for `bytes` more.
    #[inline]
    pub(super) fn reserve(&mut self, rt: &Rt, bytes: usize) {
        if let Memory::Device(buffer) = &mut self.memory
            && self.len + bytes > buffer.buf.len()
        {
            buffer.grow(rt, self.len);
        }
    }

    pub(super) fn begin_entry(&mut self, target: Target<'_>, is_void: bool) {
        let at = self.len;
        if self.entries > 0 {
            self.sum_all();
        }
        self.set_end(at + format::entry_bytes(target.name));
        target.encode(is_void, &mut self.memory.bytes()[at..]);
        self.unfinished = NonZeroUsize::new(at);
    }

    #[inline(always)]
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        match &mut self.memory {
            Memory::Device(buffer) => {
                buffer.bytes()[self.len..][..bytes.len()].copy_from_slice(bytes)
            }
            Memory::Heap(heap) => heap.bytes.extend_from_slice(bytes),
        }
        self.len += bytes.len();
    }

    pub(super) fn finish_entry(&mut self) {
        let at = self.unfinished.take().expect("an entry is begun").get();
        // The heap would grow, but the writer never takes a longer piece, and a replay may miss a longer frame.
        assert!(self.len <= FRAME_BYTES, "an entry is longer than was reserved");
        let entry = &mut self.memory.bytes()[at..self.len];
        let count = entry.len() - format::ENTRY_HEAD_BYTES - usize::from(entry[1]);
        format::set_data_bytes(entry, count);
        self.entries += 1;
    }

    #[inline]
    pub(super) fn drop_unfinished(&mut self) {
        if let Some(at) = self.unfinished {
            self.drop_from(at.get());
        }
    }

    #[cold]
    fn drop_from(&mut self, at: usize) {
        if let Memory::Device(buffer) = &mut self.memory {
            buffer.zero_from = buffer.zero_from.max(self.len);
        }
        self.unfinished = None;
        self.set_end(at);
    }

    /// Prepares the entries for another core. All must be complete.
    pub(super) fn into_handed(mut self) -> Handed {
        if self.len - FRAME_HEAD_BYTES >= COMBINED_MIN {
            self.sum_all();
        }
        let heap = match self.memory {
            Memory::Heap(heap) => heap,
            Memory::Device(Buffer { buf, .. }) => {
                Heap { bytes: buf[..self.len].to_vec(), start: 0, is_aligned: false }
            }
        };
        Handed { heap, entries: self.entries, sum: self.sum }
    }

    /// Appends the entries of another frame.
    pub(super) fn merge(&mut self, other: &Handed) {
        if other.payload().len() >= COMBINED_MIN {
            self.sum_all();
            self.sum.append(&other.sum);
        }
        self.extend(other.payload());
        self.entries += other.entries;
    }

    /// Completes the frame, and returns its blocks. A buffer of one block is also left in `spare`.
    pub(super) fn seal(
        self,
        rt: &Rt,
        position: FramePosition,
        spare: &mut Option<Buffer>,
    ) -> Blocks {
        let whole = self.whole_len();
        let Self { mut memory, len, entries, sum, .. } = self;
        format::seal(memory.bytes(), position, len - FRAME_HEAD_BYTES, entries, sum);
        match memory {
            Memory::Device(mut buffer) => {
                let zero_from = buffer.zero_from.clamp(len, whole);
                buffer.bytes()[len..zero_from].fill(0);
                if buffer.buf.len() == BLOCK {
                    *spare = Some(Buffer { buf: Rc::clone(&buffer.buf), zero_from: len });
                } else {
                    buffer.bytes().truncate(whole);
                }
                Blocks { front: None, rest: buffer.buf }
            }
            Memory::Heap(heap) if heap.is_written_in_place() => {
                let (start, last) = (heap.start, heap.start + whole - BLOCK);
                let rest = rt.copied(&heap.bytes[last..]).0;
                Blocks {
                    front: Some(Slice::from_vec_in_place(heap.bytes).slice(start..last)),
                    rest,
                }
            }
            Memory::Heap(heap) => Blocks { front: None, rest: rt.copied(heap.frame()).0 },
        }
    }

    /// The frame's size on disk, padded to whole blocks.
    pub(super) fn whole_len(&self) -> usize {
        self.len.next_multiple_of(BLOCK)
    }

    fn sum_all(&mut self) {
        self.sum.follow(&self.memory.bytes()[FRAME_HEAD_BYTES..self.len]);
    }

    fn set_end(&mut self, len: usize) {
        self.len = len;
        if let Memory::Heap(heap) = &mut self.memory {
            heap.bytes.resize(heap.start + len, 0);
        }
    }
}

impl Handed {
    pub(super) fn payload(&self) -> &[u8] {
        &self.heap.frame()[FRAME_HEAD_BYTES..]
    }
}

impl Buffer {
    fn new(rt: &Rt, len: usize) -> Self {
        Self { buf: Rc::new(rt.alloc_once(len)), zero_from: len }
    }

    /// Moves the first `len` bytes to a buffer for the longest frame.
    #[cold]
    fn grow(&mut self, rt: &Rt, len: usize) {
        let old = std::mem::replace(self, Self::new(rt, FRAME_BYTES));
        self.bytes()[..len].copy_from_slice(&old.buf[..len]);
    }

    fn bytes(&mut self) -> &mut DmaBuf {
        Rc::get_mut(&mut self.buf).expect("no write refers to an unsealed frame")
    }
}

impl Memory {
    #[inline(always)]
    fn bytes(&mut self) -> &mut [u8] {
        match self {
            Self::Device(buffer) => &mut buffer.bytes()[..],
            Self::Heap(heap) => &mut heap.bytes[heap.start..],
        }
    }
}

impl Heap {
    /// The space for a head, with room for a few times the `expected` bytes, because growing would copy them.
    fn new(expected: usize) -> Self {
        let is_aligned = expected >= IN_PLACE_MIN;
        let room = if is_aligned { BLOCK + FRAME_BYTES } else { FRAME_HEAD_BYTES + 4 * expected };
        let mut bytes = Vec::<u8>::with_capacity(room);
        let start = if is_aligned { bytes.as_ptr().addr().wrapping_neg() % BLOCK } else { 0 };
        bytes.resize(start + FRAME_HEAD_BYTES, 0);
        Self { bytes, start, is_aligned }
    }

    fn is_written_in_place(&self) -> bool {
        self.is_aligned && self.frame().len() >= IN_PLACE_MIN
    }

    fn frame(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

/// Fewer bytes are copied, so that the kernel need not pin their pages.
const IN_PLACE_MIN: usize = 32 << 10;
/// The writer sums fewer bytes again, because combining two checksums has a fixed cost.
const COMBINED_MIN: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use wire::primitives::Uuid;

    use super::*;
    use crate::rt::sim::{SimOptions, World};

    const TARGET: Target<'_> =
        Target { name: "t-3", topic_id: Uuid([7; 16]), partition: 3, base: 40, position: 0 };
    const POSITION: FramePosition = FramePosition { generation: 9, number: 5, under_way: 1 };

    /// Adds entries of these sizes, each followed by a cancelled entry.
    fn filled(mut frame: Frame, sizes: &[usize]) -> Frame {
        for size in sizes {
            frame.begin_entry(TARGET, false);
            frame.extend(&vec![*size as u8; *size]);
            frame.finish_entry();
            frame.begin_entry(TARGET, false);
            frame.extend(b"cancelled");
            frame.drop_unfinished();
        }
        frame
    }

    fn written(rt: &Rt, frame: Frame) -> Vec<u8> {
        let Blocks { front, rest } = frame.seal(rt, POSITION, &mut None);
        [front.as_deref().unwrap_or_default(), &rest[..]].concat()
    }

    #[test]
    fn a_frame_is_the_same_wherever_its_entries_were_collected() {
        let world = World::new(1, SimOptions::default());
        let rt = world.client_rt();
        let mut sizes = [10, 40_000, 9_000, 300, 1, 70_000];
        for _ in 0..sizes.len() {
            sizes.rotate_left(1);
            let own = written(&rt, filled(Frame::new(&rt), &sizes));
            assert_eq!(format::open(&own, 9, 5).map(|it| it.0.len()), Some(sizes.len()));
            for expected in [None, Some(1), Some(100_000)] {
                let new = || expected.map_or_else(|| Frame::new(&rt), Frame::for_handover);
                assert!(written(&rt, filled(new(), &sizes)) == own, "{sizes:?}, {expected:?}");
                let mut pieces = sizes.chunks(2).map(|sizes| filled(new(), sizes).into_handed());
                let mut merged = Frame::starting_with(&rt, pieces.next().expect("three"));
                pieces.for_each(|piece| merged.merge(&piece));
                assert!(written(&rt, merged) == own, "{sizes:?}, {expected:?}");
            }
        }
    }

    #[test]
    fn a_reused_block_keeps_nothing_of_earlier_frames() {
        let world = World::new(1, SimOptions::default());
        let (rt, mut spare) = (world.client_rt(), None);
        for (number, size) in [3_000, 10, 500, 499, 1].into_iter().enumerate() {
            assert_eq!(spare.is_some(), number > 0);
            let frame = filled(Frame::sized(&rt, size, &mut spare), &[size]);
            assert!(spare.is_none());
            let block = frame.seal(&rt, POSITION, &mut spare).rest;
            assert!(block.to_vec() == written(&rt, filled(Frame::new(&rt), &[size])), "{size}");
            let mut during_write = Frame::sized(&rt, size, &mut spare);
            assert_ne!(during_write.memory.bytes().as_ptr(), block.as_ptr());
        }
    }

    #[test]
    fn a_frame_outgrows_its_block() {
        let world = World::new(1, SimOptions::default());
        let rt = world.client_rt();
        let mut frame = filled(Frame::sized(&rt, 1, &mut None), &[3_000]);
        frame.reserve(&rt, 2_000);
        let expected = written(&rt, filled(Frame::new(&rt), &[3_000, 1_900]));
        assert!(written(&rt, filled(frame, &[1_900])) == expected);
    }

    #[test]
    fn a_long_frame_is_written_from_where_it_was_collected() {
        let world = World::new(1, SimOptions::default());
        let (rt, mut first) = (world.client_rt(), Frame::for_handover(IN_PLACE_MIN));
        let start = first.memory.bytes().as_ptr();
        let mut frame = Frame::starting_with(&rt, filled(first, &[IN_PLACE_MIN]).into_handed());
        let room = FRAME_BYTES - frame.len - format::entry_bytes(TARGET.name);
        frame.merge(&filled(Frame::new(&rt), &[room]).into_handed());
        let front = frame.seal(&rt, POSITION, &mut None).front.expect("not copied");
        assert_eq!((front.as_ptr(), front.len()), (start, FRAME_BYTES - BLOCK));
        assert!(start.addr().is_multiple_of(BLOCK));
    }

    #[test]
    #[should_panic(expected = "longer than was reserved")]
    fn a_frame_on_the_heap_has_the_same_limit() {
        filled(Frame::for_handover(1), &[FRAME_BYTES]);
    }

    #[test]
    fn a_handover_moves_the_memory() {
        let mut frame = Frame::for_handover(1_000);
        let start = frame.memory.bytes().as_ptr();
        assert_eq!(filled(frame, &[1_000; 3]).into_handed().heap.frame().as_ptr(), start);
    }
}

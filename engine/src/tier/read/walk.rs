//! Steps through the batches in adjacent cached ranges, and checks what the store thread could not.

use std::ops::Range;

use smallvec::SmallVec;

use super::layout::{Expected, Layout, Place};
use super::size;
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::batch::legacy::{StoredSum, is_old, stored_header};
use crate::buf::Slice;

/// The bytes of one cached range.
#[derive(Clone)]
pub(super) struct Part {
    pub(super) start: u64,
    pub(super) bytes: Slice,
    /// The batches within these positions need no further check.
    pub(super) checked: Range<u64>,
}

pub(super) type Parts = SmallVec<Part, 4>;

/// Why there is no next batch.
pub(super) enum Stop {
    /// The segment ends here.
    End,
    /// The bytes up to this position are needed.
    Short(u64),
    Damaged(String),
}

pub(super) struct Walk<'a> {
    layout: &'a Layout,
    /// Adjacent, and the first contains the position at which the walk began.
    parts: Parts,
    /// The next batch.
    pub(super) place: Place,
}

impl Part {
    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl<'a> Walk<'a> {
    pub(super) fn new(layout: &'a Layout, parts: Parts, place: Place) -> Self {
        Self { layout, parts, place }
    }

    /// The position of the first byte that is not cached.
    pub(super) fn end(&self) -> u64 {
        self.parts.last().map_or(self.place.position, Part::end)
    }

    /// The header of the next batch, if all of that batch is here and intact.
    pub(super) fn peek(&self) -> Result<BatchHeader, Stop> {
        let at = self.place.position;
        if at >= self.layout.file_bytes {
            return Err(Stop::End);
        }
        let (header, head) = self.header_at(at)?;
        let end = at + header.size() as u64;
        if end > self.end() {
            return Err(Stop::Short(end));
        }
        let is_checked = |part: &Part| part.checked.start <= at && end <= part.checked.end;
        if !self.layout.has_sidecar() && !self.parts_from(at).first().is_some_and(is_checked) {
            let mut sum = StoredSum::new(&head);
            self.pieces(at + sum.covers_from() as u64..end).for_each(|(part, range)| {
                sum.add(&part.bytes[range]);
            });
            if sum.finish() != header.crc {
                return Err(damaged(at, "does not match its checksum"));
            }
        }
        self.check_offsets(&header, is_old(&head), end)?;
        Ok(header)
    }

    /// Steps over the batch that [`Walk::peek`] has returned.
    pub(super) fn pass(&mut self, header: &BatchHeader) {
        self.place = Place {
            position: self.place.position + header.size() as u64,
            expected: Expected::Base(header.next_offset().0),
        };
    }

    pub(super) fn slices(&self, range: Range<u64>) -> SmallVec<Slice, 4> {
        self.pieces(range).map(|(part, range)| part.bytes.slice(range)).collect()
    }

    /// No checksum of Kafka's covers a batch's offset or the offset index, and a wrong value in
    /// either would make a consumer skip records.
    fn check_offsets(&self, header: &BatchHeader, is_old: bool, end: u64) -> Result<(), Stop> {
        let (at, base, last) = (self.place.position, header.base_offset.0, header.last_offset().0);
        let (fits, is_confirmed) = match self.place.expected {
            Expected::Base(expected) => (base >= expected, base == expected),
            // An old compressed message has the offset of its last record, and the index its first.
            Expected::Indexed(indexed) => (base <= indexed || is_old, last == indexed),
        };
        if !fits || last < base || last > self.layout.last_offset {
            return Err(damaged(at, &format!("has the impossible offset {base}")));
        }
        // A topic that was once compacted has gaps. The next batch shows whether this one is real.
        let needs_next =
            !is_confirmed && !self.layout.has_sidecar() && end < self.layout.file_bytes;
        match needs_next && self.header_at(end)?.0.base_offset.0 <= last {
            true => Err(damaged(at, &format!("has offset {base}, which overlaps the next batch"))),
            false => Ok(()),
        }
    }

    fn header_at(&self, at: u64) -> Result<(BatchHeader, [u8; HEADER_BYTES]), Stop> {
        let end = (at + HEADER_BYTES as u64).min(self.layout.file_bytes);
        if end > self.end() {
            return Err(Stop::Short(end));
        }
        let (mut head, mut have) = ([0; HEADER_BYTES], 0);
        for (part, range) in self.pieces(at..end) {
            let bytes = &part.bytes[range];
            head[have..have + bytes.len()].copy_from_slice(bytes);
            have += bytes.len();
        }
        let header = stored_header(&head[..have]).ok().filter(|header| {
            header.base_offset.0 >> 62 == 0 && at + header.size() as u64 <= self.layout.file_bytes
        });
        Ok((header.ok_or_else(|| damaged(at, "has an impossible header"))?, head))
    }

    fn parts_from(&self, at: u64) -> &[Part] {
        &self.parts[self.parts.partition_point(|part| part.end() <= at)..]
    }

    /// The parts that overlap `range`, each with the overlap as a range of its bytes.
    fn pieces(&self, range: Range<u64>) -> impl Iterator<Item = (&Part, Range<usize>)> {
        let Range { start, end } = range;
        let parts =
            self.parts_from(start).iter().take_while(move |part| part.start.max(start) < end);
        parts.map(move |part| {
            (part, size(start.saturating_sub(part.start))..size(end.min(part.end()) - part.start))
        })
    }
}

fn damaged(at: u64, what: &str) -> Stop {
    Stop::Damaged(format!("the batch at byte {at} {what}"))
}

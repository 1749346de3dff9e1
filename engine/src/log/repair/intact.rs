//! Reads the intact batches of a segment that may be damaged, for state that cannot wait for the repair.

use std::io;
use std::ops::Range;

use super::super::scan::{Found, Scanner};
use super::super::segment::Segment;
use super::super::{FileKind, Log};
use super::raw::RawReader;
use super::walk::{Step, Walk};
use crate::error::LogError;
use crate::formats::sidecar::Sidecar;

impl Log {
    /// Calls `visit` with each intact batch from `position` on. The segment ends at offset `end`. New damage
    /// marks the segment, and the repair then rebuilds the indexes and the producer state.
    ///
    /// The batches after the damage count too: if the damaged records are discarded, no replay follows.
    /// Returns the offsets that were skipped.
    pub(in crate::log) async fn visit_intact_batches(
        &self,
        segment: &Segment,
        mut position: u64,
        end: i64,
        mut visit: impl FnMut(&Found),
    ) -> Result<Vec<Range<i64>>, LogError> {
        let (cx, size, mut next) = (&self.site.cx, segment.size(), segment.base);
        // `Scanner` is faster than `Walk`, but only the latter can tell a gap from a damaged offset.
        if position < size && !segment.health.has_holes() {
            let failed = |it: io::Error| LogError::io("read", &segment.path(FileKind::Log), &it);
            let mut scanner = Scanner::new(&cx.rt, segment.file(cx).await?, position, size);
            while let Ok(found) = scanner.next(|_| ()).await.map_err(failed)?
                && found.header.base_offset.0 == next
            {
                visit(&found);
                position = found.position + found.header.size() as u64;
                next = found.header.next_offset().0;
            }
        }
        let mut skipped = Vec::new();
        if position < size {
            let reader = RawReader::open(cx, segment, size, Sidecar::default(), None).await?;
            let mut walk = Walk::new(reader, self.epochs(Clone::clone), position, next..end);
            loop {
                match walk.next().await? {
                    Step::Batch(found) => visit(&found),
                    Step::Hole(hole) => {
                        let start = hole.bytes.start;
                        if segment.health.find_hole(|it| it.bytes.contains(&start)).is_none() {
                            self.note_new_damage(segment);
                        }
                        skipped.push(hole.offsets);
                    }
                    Step::End => break,
                }
            }
            next = walk.next_offset();
        }
        if next < end && self.repair.is_pending(segment) {
            skipped.push(next..end);
        }
        Ok(skipped)
    }
}

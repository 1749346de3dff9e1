//! Finds empty segments whose base offset lies inside the segment before them.

use std::io;
use std::rc::Rc;

use lean::SortedMap;

use super::Recovery;
use crate::error::{LogError, OpenError};
use crate::log::indexes::indexes_from_files;
use crate::log::scan::{Found, Scanner};
use crate::log::segment::Segment;
use crate::log::{FileKind, aside};

impl Recovery<'_> {
    /// Sets aside empty segments in the middle if the preceding segment extends past their base
    /// offset. The writer abandoned such a segment, and it would hide those records. Other empty
    /// segments are kept, because Apache Kafka's compaction leaves them.
    pub(super) async fn drop_misplaced(
        &mut self,
        segments: &mut SortedMap<i64, Rc<Segment>>,
    ) -> Result<(), OpenError> {
        let middle = segments.values().take(segments.len().saturating_sub(1)).cloned();
        let mut before: Option<Rc<Segment>> = None;
        let mut end_before = None;
        for segment in middle.collect::<Vec<_>>() {
            if segment.size() > 0 {
                (before, end_before) = (Some(segment), None);
                continue;
            }
            let Some(before) = &before else { continue };
            let end = match end_before {
                Some(end) => end,
                None => self.end_of(before).await?,
            };
            // Nothing else closes the file until the log is open, and there may be more segments than descriptors.
            before.close_file();
            end_before = Some(end);
            if end > segment.base {
                aside::keep_segment(self.site, &segment, &mut self.report).await?;
                segments.remove(&segment.base);
            }
        }
        Ok(())
    }

    /// The offset after the last complete batch of a segment.
    async fn end_of(&self, segment: &Segment) -> Result<i64, OpenError> {
        Ok(self
            .last_batch_of(segment)
            .await?
            .map_or(segment.base, |last| last.header.next_offset().0))
    }

    /// A segment's last complete batch.
    pub(super) async fn last_batch_of(
        &self,
        segment: &Segment,
    ) -> Result<Option<Found>, OpenError> {
        let path = segment.path(FileKind::Log);
        let file = segment.file(&self.site.cx).await?;
        let indexes = indexes_from_files(&self.site.cx, segment, i64::MAX).await?;
        let indexed = indexes.map_or(0, |indexes| indexes.offsets.last_position());
        // If the index does not match the segment, scan from the start instead.
        for from in [indexed, 0] {
            let (rt, from) = (&self.site.cx.rt, u64::from(from));
            let mut scanner = Scanner::new(rt, file.clone(), from, segment.size());
            let mut last = None;
            let failed = |error: io::Error| LogError::io("read", &path, &error);
            while let Ok(found) = scanner.next(|_| ()).await.map_err(failed)? {
                last = Some(found);
            }
            if last.is_some() {
                return Ok(last);
            }
        }
        Ok(None)
    }
}

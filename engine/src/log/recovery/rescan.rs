//! Reads the segments at the end of a log, truncates what follows their last valid batch, and syncs
//! the rest.

use std::io;
use std::rc::Rc;

use lean::SortedMap;
use wire::plant::PlantedBug;

use super::{Leftover, Recovery, Start};
use crate::buf::BLOCK;
use crate::error::{LogError, OpenError};
use crate::formats::index::Indexes;
use crate::log::FileKind;
use crate::log::aside::{self, Tail};
use crate::log::open::Listing;
use crate::log::segment::Segment;
use crate::rt::File;

impl Recovery<'_> {
    /// Reads everything from `start` on, and truncates the log at the first invalid data.
    pub(super) async fn rescan(
        &mut self,
        segments: &mut SortedMap<i64, Rc<Segment>>,
        start: Start,
        listing: &Listing,
    ) -> Result<(), OpenError> {
        (self.next, self.report.rescanned_from) = (start.offset, start.offset);
        let todo: Vec<_> = segments.range(start.base..).map(|(_, s)| Rc::clone(s)).collect();
        let (mut whole, mut tail, mut stored) = (true, Tail::None, Vec::new());
        for (index, segment) in todo.iter().enumerate() {
            // Nothing else closes the file until the log is open, and there may be more segments than descriptors.
            if let Some(before) = todo[..index].last() {
                before.close_file();
            }
            let first = segment.base == start.base;
            self.successor = todo.get(index + 1).map(|next| next.base);
            self.next_filled = todo[index + 1..].iter().find(|next| next.size() > 0).cloned();
            if !whole || (!first && segment.base < self.next) {
                whole &= segment.size() == 0;
                aside::keep_segment(self.site, segment, &mut self.report).await?;
                segments.remove(&segment.base);
                continue;
            }
            let mut position = 0;
            if first {
                position = start.position;
            } else {
                if tail == Tail::Zeros && self.next < segment.base {
                    self.miss(self.next, segment.base);
                }
                self.pass_gap(&todo[index - 1], segment.base);
            }
            if self.successor.is_some() && segment.size() > 0 {
                segment.load_sidecar(&self.site.cx).await?;
            }
            stored.push(segment.checksums());
            if segment.size() == 0 && self.spec.settled {
                self.begin_empty(segment, listing).await?;
                tail = Tail::None;
            } else {
                tail = self.rescan_segment(segment, position).await?;
            }
            let has_none = segment.txn_count() == 0 && !segment.health.has_holes();
            if has_none && listing.with_txns.contains(&segment.base) {
                // The file may list transactions whose markers were truncated.
                segment.set_txns_changed();
            }
            whole = matches!(tail, Tail::None | Tail::Zeros);
            self.reread.push(Rc::clone(segment));
        }
        // The last one is the active segment.
        self.reread.pop();
        self.reread.iter().zip(stored).for_each(|(segment, it)| segment.close_sidecar_beside(it));
        Ok(())
    }

    /// Goes on at `base`, where the segment after `before` begins. Only compaction explains a gap there.
    fn pass_gap(&mut self, before: &Segment, base: i64) {
        if self.next < base {
            let is_marked = self.repair.is_pending(before);
            let is_compacted = self.spec.config.cleanup_policy.compact;
            if !is_compacted {
                before.health.suspect();
            }
            // A mark would make a segment that Kafka has emptied count as lost.
            if is_marked || !is_compacted && (before.size() > 0 || self.spec.ours) {
                self.skip_to(before, base);
            }
        }
        self.next = base;
    }

    /// Initializes an empty segment without opening its file, because most partitions may be empty.
    async fn begin_empty(&mut self, segment: &Segment, listing: &Listing) -> Result<(), LogError> {
        self.epochs.truncate_end(segment.base);
        segment.set_indexes(Indexes::default());
        segment.start_txns();
        match listing.beside.contains(&(FileKind::Sidecar, segment.base)) {
            true => self.restart_sidecar(segment).await,
            false => {
                segment.start_sidecar();
                Ok(())
            }
        }
    }

    /// Reports records that were once synced and are now zeros.
    fn miss(&mut self, first: i64, behind: i64) {
        let log = &*self.site.name;
        tracing::error!(
            log,
            first,
            behind,
            "records are lost: the segment file contains zeros where they were"
        );
        self.site.cx.metrics.damage_found.inc();
        self.report.lost.push((first, behind));
    }

    /// Reads a segment from `start` on. Returns what happened to the bytes after its last batch.
    async fn rescan_segment(
        &mut self,
        segment: &Rc<Segment>,
        start: u64,
    ) -> Result<Tail, OpenError> {
        let path = segment.path(FileKind::Log);
        let failed = |error: io::Error| LogError::io("read", &path, &error);
        let file = segment.file(&self.site.cx).await?;
        let len = file.len().await.map_err(failed)?;
        let (mut start, mut read) = (start, self.scan(segment, &file, start, len).await?);
        if segment.size() == start && self.is_lost_at(segment, start) {
            // The index gave a position but no offset. Without a complete batch there, rescan from
            // the start to find the log end offset.
            start = 0;
            read = self.scan(segment, &file, 0, len).await?;
        }
        let (seen, why) = read;
        if self.site.cx.rt.planted(PlantedBug::LostTruncation) {
            segment.set_size(len);
        }
        let end = segment.size();
        self.report.rescanned_bytes += end - start;
        if self.next < self.producers_from {
            // Records that the producer snapshot covers were lost, so drop the aborted transactions whose
            // markers were among them.
            segment.truncate_txns(self.next);
        }
        let mut tail = Tail::None;
        if seen != end {
            segment.resume_sidecar(&self.site.cx, end).await?;
        }
        if len > end {
            segment.cut_sidecar_file(&self.site.cx, end).await?;
            tail = aside::cut(self.site, segment, end, len, &why, &mut self.report).await?;
        }
        if tail == Tail::InPlace {
            self.leftover = Some(Leftover { end, len, why });
        }
        self.harden(segment, &file, start, end).await?;
        segment.set_on_disk(end);
        Ok(tail)
    }

    /// Syncs records that recovery read, before they are served.
    ///
    /// A sync alone may not be enough. If a sync failed before the process ended, its data is still
    /// readable and counts as written, but no later sync writes it. So the data is rewritten, and
    /// the file length is set again.
    async fn harden(
        &self,
        segment: &Segment,
        file: &File,
        start: u64,
        end: u64,
    ) -> Result<(), LogError> {
        let path = segment.path(FileKind::Log);
        let hardened: io::Result<()> = async {
            if !self.spec.had_clean_shutdown {
                self.rewrite(file, start, end).await?;
                if self.leftover.is_none() {
                    file.truncate(end).await?;
                }
            }
            file.sync().await
        }
        .await;
        hardened.map_err(|error| LogError::io("make durable", &path, &error))
    }

    /// Rewrites the blocks of `start..end` unchanged. The file may be extended with zeros.
    async fn rewrite(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        let mut at = start - start % BLOCK as u64;
        while at < end {
            let valid = usize::try_from((end - at).min(REWRITE_BYTES)).expect("a piece");
            let len = valid.next_multiple_of(BLOCK);
            let read = file.read_at(at, len).await?;
            if read.len() < valid {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut piece = self.site.cx.rt.alloc(len);
            let (whole, padding) = piece.split_at_mut(read.len());
            whole.copy_from_slice(&read);
            padding.fill(0);
            file.write_at(Rc::new(piece), len, at).await?;
            at += len as u64;
        }
        Ok(())
    }
}

/// Bytes that are written again at a time.
const REWRITE_BYTES: u64 = 1 << 20;

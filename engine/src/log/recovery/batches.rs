//! Reads the batches of one segment, and decides for each whether it continues the log.

use std::rc::Rc;

use super::Recovery;
use crate::batch::header::BatchHeader;
use crate::error::{LogError, OpenError};
use crate::formats::index::Indexes;
use crate::log::FileKind;
use crate::log::UnconfirmedBatch;
use crate::log::relearn::replay;
use crate::log::repair::recover::{Stop, is_contradicted, is_doubtful_gap, skip_hole};
use crate::log::scan::{End, Found, Scanner};
use crate::log::segment::{Segment, TimestampOffset};
use crate::log::truncate::remove_if_there;
use crate::rt::File;

impl Recovery<'_> {
    /// Reads the batches in `start..len` for as long as they continue the log. Returns how far it
    /// read, and why it stopped.
    pub(super) async fn scan(
        &mut self,
        segment: &Rc<Segment>,
        file: &File,
        start: u64,
        len: u64,
    ) -> Result<(u64, String), OpenError> {
        let interval = self.spec.config.index_interval_bytes;
        let mut scanner = Scanner::new(&self.site.cx.rt, file.clone(), start, len);
        if start == 0 {
            self.epochs.truncate_end(segment.base);
            segment.set_indexes(Indexes::default());
            segment.set_newest(TimestampOffset::NONE);
            segment.set_last_batch(None);
        }
        if self.producers_from <= segment.base {
            segment.start_txns();
        } else if segment.txn_count() > 0 || !segment.has_txns() {
            segment.txns(&self.site.cx).await?;
            segment.truncate_txns(self.producers_from);
        }
        segment.set_size(start);
        match start {
            0 => self.restart_sidecar(segment).await?,
            _ => segment.resume_sidecar(&self.site.cx, start).await?,
        }
        let mut seen = start;
        loop {
            let next = scanner.next(|bytes| {
                segment.note_bytes(seen, bytes);
                seen += bytes.len() as u64;
            });
            let next = next
                .await
                .map_err(|error| LogError::io("read", &segment.path(FileKind::Log), &error))?;
            let is_zeros = matches!(next, Err(End::Zeros));
            let why = match next {
                Ok(found) if self.jumps_wrongly(segment, &found, &mut scanner).await? => {
                    "a batch has a wrong offset or leader epoch".to_owned()
                }
                Ok(found) => match self.take(segment, &found) {
                    Ok(()) => {
                        segment.note_batch(&found.header, found.position, interval);
                        continue;
                    }
                    Err(why) => why,
                },
                Err(End::OfFile) => return Ok((seen, String::new())),
                // Preallocated zeros are the usual end of the log after a crash.
                Err(end @ End::Zeros)
                    if self.successor.is_none() && !self.spec.had_clean_shutdown =>
                {
                    return Ok((seen, end.to_string()));
                }
                Err(end) => end.to_string(),
            };
            if !self.skip_hole(segment, len, &why, is_zeros).await? {
                return Ok((seen, why));
            }
            seen = segment.size();
            scanner = Scanner::new(&self.site.cx.rt, file.clone(), seen, len);
        }
    }

    /// Whether the offset at `position` is unknown, because reading started at a position from the
    /// index.
    pub(super) fn is_lost_at(&self, segment: &Segment, position: u64) -> bool {
        position > 0 && self.next == segment.base
    }

    /// Skips the damage at the segment's current end. Returns false if the log ends there instead.
    async fn skip_hole(
        &mut self,
        segment: &Segment,
        len: u64,
        why: &str,
        is_zeros: bool,
    ) -> Result<bool, LogError> {
        if self.is_lost_at(segment, segment.size()) {
            return Ok(false);
        }
        // Apache Kafka rolls without a sync, so in a log that may be Kafka's, invalid bytes end the log.
        // Zeros do not, because they may be preallocated. The gap after them shows a loss, except in a
        // compacted log or at a segment's start: there they must become a hole, or the log would seem
        // complete.
        let hides_loss =
            is_zeros && (self.spec.config.cleanup_policy.compact || segment.size() == 0);
        let goes_on = self.spec.ours || self.spec.had_clean_shutdown || hides_loss;
        let successor = self.successor.filter(|_| goes_on);
        let is_synced = self.spec.had_clean_shutdown || successor.is_some();
        let batch_bytes_max = self.spec.config.max_message_bytes;
        let stop = Stop { len, next: self.next, successor, is_synced, batch_bytes_max, why };
        let Some(next) = skip_hole(self.site, segment, stop).await? else { return Ok(false) };
        self.skip_to(segment, next);
        Ok(true)
    }

    /// Goes on at offset `next` without the batches before it, which `segment` should have had.
    pub(super) fn skip_to(&mut self, segment: &Segment, next: i64) {
        if next > self.producers_from.max(self.log_start(0, 0, None)) && !self.site.is_metadata() {
            self.repair.note_skipped(segment.base, &(self.next..next), &self.producers);
        }
        self.next = next;
    }

    /// Whether a batch's base offset or leader epoch jumps ahead because the field is damaged. No checksum
    /// covers these fields, and such a log would seem more complete than the intact replicas.
    async fn jumps_wrongly(
        &self,
        segment: &Segment,
        found: &Found,
        scanner: &mut Scanner,
    ) -> Result<bool, LogError> {
        let header = &found.header;
        let (base, epoch) = (header.base_offset.0, self.epochs.at(self.next).unwrap_or(-1));
        if header.leader_epoch.0 < -1 || base > segment.base && segment.relative(base).is_none() {
            return Ok(true);
        }
        let is_plain = base == self.next && header.leader_epoch.0 == epoch;
        if is_plain || header.leader_epoch.0 < 0 || self.is_lost_at(segment, found.position) {
            return Ok(false);
        }
        let after = scanner.peek().await;
        match after.map_err(|error| LogError::io("read", &segment.path(FileKind::Log), &error))? {
            Some(after) => Ok(self.is_contradicted(header, &after, epoch)),
            None if self.is_contradicted_later(header, epoch).await => Ok(true),
            None => Ok(match self.successor {
                Some(successor) => base > self.next && header.next_offset().0 > successor,
                None => {
                    let start = self.spec.entries.iter().map(|entry| entry.log_start).max();
                    let has_gaps = self.spec.config.cleanup_policy.compact
                        || self.spec.cleaned_through.is_some()
                        || self.mirrored.allows_gap_before(base);
                    // A log without a checkpoint entry may be Kafka's, whose gaps come from compaction. But the
                    // same bad disk may have destroyed the entry, so only Kafka's recovery point confirms that.
                    let is_confirmed = self.spec.recovery_point == Some(header.next_offset().0)
                        || self.listed.contains(&base);
                    self.spec.dir.is_ours()
                        && !is_confirmed
                        && is_doubtful_gap(has_gaps || !self.spec.ours, self.next, base)
                        && base > self.next.max(start.unwrap_or(0))
                }
            }),
        }
    }

    /// Whether the first batch of a later segment contradicts the last batch of this one. Otherwise the
    /// damaged epoch would count, and the intact batches after it would seem stale.
    async fn is_contradicted_later(&self, header: &BatchHeader, epoch: i32) -> bool {
        // A segment that cannot be read fails when its turn comes.
        let Some(later) = &self.next_filled else { return false };
        let Ok(file) = later.file(&self.site.cx).await else { return false };
        let first = Scanner::new(&self.site.cx.rt, file, 0, later.size()).peek().await;
        first.ok().flatten().is_some_and(|it| self.is_contradicted(header, &it, epoch))
    }

    /// Like [`is_contradicted`]. In a mirror's copy, a batch also continues the log across a gap.
    fn is_contradicted(&self, header: &BatchHeader, after: &BatchHeader, epoch: i32) -> bool {
        let continues_copy = after.base_offset >= header.next_offset()
            && self.mirrored.allows_gap_before(header.base_offset.0);
        is_contradicted(header, after, self.next, epoch)
            || continues_copy && (epoch..header.leader_epoch.0).contains(&after.leader_epoch.0)
    }

    /// Starts new block checksums for a segment that is rescanned from its beginning.
    pub(super) async fn restart_sidecar(&self, segment: &Segment) -> Result<(), LogError> {
        remove_if_there(&self.site.cx.rt, &segment.path(FileKind::Sidecar)).await?;
        segment.start_sidecar();
        Ok(())
    }

    /// Checks that a batch with a valid checksum continues the log, and applies it to the epochs
    /// and the producer state.
    fn take(&mut self, segment: &Segment, found: &Found) -> Result<(), String> {
        let header = &found.header;
        let (base, epoch) = (header.base_offset.0, header.leader_epoch.0);
        if base < self.next {
            return Err(format!("offset {base} after {}", self.next - 1));
        }
        if epoch >= 0
            && let Some(before) = self.epochs.at(base).filter(|before| epoch < *before)
        {
            return Err(format!("leader epoch {epoch} after {before}"));
        }
        if header.last_offset_delta < 0 || header.next_offset().0 <= base {
            return Err(format!("impossible last offset of batch {base}"));
        }
        // Ask the directory: the log's checkpoint may be damaged too.
        let is_new =
            self.epochs.assign(self.mirrored.listed_epoch(epoch), base) && self.spec.dir.is_ours();
        self.report.unconfirmed_epoch =
            is_new.then_some(UnconfirmedBatch { offset: base, epoch, crc: header.crc });
        self.next = header.next_offset().0;
        if base >= self.producers_from {
            let now = self.site.cx.rt.wall_ms();
            let log_start = self.log_start(0, 0, None);
            let aborted = replay(&mut self.producers, found, log_start, now);
            segment.note_aborted(&aborted);
        }
        Ok(())
    }
}

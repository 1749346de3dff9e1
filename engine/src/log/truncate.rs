//! Truncates the end of a log.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::appender::Appender;
use super::reader::{BatchPosition, Windows};
use super::segment::Segment;
use super::{FileKind, Log, aside};
use crate::batch::BatchHeader;
use crate::compress::Codec;
use crate::error::LogError;
use crate::ids::LeaderEpoch;

/// What happens to the segments after the truncation point.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Later<'a> {
    Removed,
    /// The segments are set aside, with this label in their names.
    SetAside(&'a str),
}

impl Log {
    /// Truncates the log to `end`, or to the start of the batch that contains `end`. The caller
    /// holds the append lock. The change is durable on return.
    ///
    /// Later segments are removed first, newest to oldest, so a crash in between leaves a longer
    /// prefix of the same log. A failure stops the log, because its content is then unknown.
    ///
    /// Epochs that begin at `end` or later are removed even if no record is truncated. Otherwise a
    /// leader that does not know such an epoch would make its follower truncate to the same offset
    /// forever.
    pub(crate) async fn truncate_to(self: &Rc<Self>, end: i64) -> Result<(), LogError> {
        self.truncate_keeping(end, i64::MIN).await
    }

    /// Like [`Log::truncate_to`], but a truncation below `committed` sets aside everything that it
    /// removes, and logs an error. If the disk has no room for that, the log is unchanged.
    pub(crate) async fn truncate_keeping(
        self: &Rc<Self>,
        end: i64,
        committed: i64,
    ) -> Result<(), LogError> {
        self.truncate(end, committed, None).await
    }

    /// As [`Log::truncate_to`], but sets aside all that it removes.
    pub(crate) async fn truncate_aside(self: &Rc<Self>, end: i64) -> Result<(), LogError> {
        self.truncate_aside_as(end, aside::TRUNCATED).await
    }

    /// As [`Log::truncate_aside`], with this label in the names of the files.
    pub(super) async fn truncate_aside_as(
        self: &Rc<Self>,
        end: i64,
        label: &str,
    ) -> Result<(), LogError> {
        self.truncate(end, i64::MIN, Some(label)).await
    }

    async fn truncate(
        self: &Rc<Self>,
        end: i64,
        committed: i64,
        keeps_all_as: Option<&str>,
    ) -> Result<(), LogError> {
        if end >= self.log_end() {
            self.forget_epochs_from(end);
            self.keep_epochs().await;
            return Ok(());
        }
        let is_counted = self.report_lost_remote(end.max(self.log_start()), committed);
        let (is_remote, end) = (end < self.local_start(), end.max(self.local_start()));
        self.clear_leftover().await?;
        self.appender().drain().await?;
        let floor = Rc::clone(&self.segments.starting_at(end)[0]);
        // Only the whole segment's checksum can confirm the aborted transactions. If they are damaged, the log
        // stays as it is until they are rebuilt.
        let _txns = floor.load_txns(&self.site.cx).await?;
        let in_hole = floor.health.truncation_in_hole(end);
        let place = match in_hole {
            Some(_) => None,
            None => self.retry_lookup(|log, windows: &Windows| log.look_up(end, windows)).await?,
        };
        let (position, new_end) = match &place {
            Some(place) if Rc::ptr_eq(&place.segment, &floor) => {
                (place.position, self.first_offset(place).await.min(end))
            }
            // `end` lies in a damaged range (a hole), or else in a gap left by compaction.
            _ => (in_hole.unwrap_or(floor.size()), end),
        };
        // Never reuse offsets below the log start offset.
        let new_end = new_end.max(self.local_start());
        let failed = |error| self.fail(&format!("cannot truncate: {error}"));
        let committed = committed.min(self.log_end());
        if new_end >= committed && keeps_all_as.is_none() {
            self.record_lower_end(new_end, is_remote).await;
            return self.cut_files(&floor, position, new_end).await.map_err(failed);
        }
        let label = keeps_all_as.unwrap_or(aside::TRUNCATED);
        if position < floor.size() {
            match aside::copy_truncated(&self.site, &floor, position, new_end, label).await {
                Err(error) if error.lacks_room() => return Err(error),
                copied => copied.map_err(failed)?,
            }
        }
        // Report before truncating, so that a crash cannot leave the loss unreported.
        if new_end < committed {
            self.site.cx.metrics.committed_truncations.add((!is_counted).into());
            self.report_lost_commits(new_end, committed);
        }
        self.record_lower_end(new_end, is_remote).await;
        self.cut(&floor, position, new_end, Later::SetAside(label)).await.map_err(failed)
    }

    /// Lowers the committed end in the checkpoint before a truncation to `end`. Otherwise a start after a crash
    /// would report the truncated records as lost. A log that is truncated into its remote part begins again at
    /// its log start offset.
    async fn record_lower_end(&self, end: i64, is_remote: bool) {
        let end = if is_remote { self.log_start() } else { end };
        // The metadata log's own high watermark does not show what the quorum has committed.
        if self.site.is_metadata() {
            return;
        }
        if self.high_watermark.get() > end {
            // This invalidates a checkpoint entry that is being captured, which would have the old high watermark.
            self.truncations.update(|count| count + 1);
        }
        // If a gap in the offsets precedes `end`, the log end offset after a restart may lie anywhere in that segment.
        // So the checkpoint gets the segment's base offset.
        let has_gaps = self.may_lack(end) || self.mirrored().allows_gap_before(end);
        let segment = self.segments.at(end - 1).filter(|_| has_gaps);
        let lowest = segment.map_or(end, |it| it.base.max(self.log_start()).min(end));
        self.site.dir().lower_committed_end(self, end, lowest).await;
    }

    /// Returns whether there was a loss.
    fn report_lost_remote(&self, end: i64, committed: i64) -> bool {
        let until = self.local_start().min(committed);
        if end < until {
            self.site.cx.metrics.committed_truncations.inc();
            tracing::error!(
                partition = &*self.site.name,
                "the leader lacks the committed offsets {end} to {}, which this replica has only in the object \
                 store. The cause is an unclean election or data loss on the leader. Their `.log` objects stay \
                 until retention passes them: read them with `odradek log dump`, and produce again what you need",
                until - 1,
            );
        }
        end < until
    }

    fn report_lost_commits(&self, end: i64, committed: i64) {
        tracing::error!(
            partition = &*self.site.name,
            "the leader lacks the committed offsets {end} to {}, so this replica truncates from {} to {end}. \
             The cause is an unclean election or data loss on the leader; check the leader's disk and log. The \
             records are kept in {}/*.truncated*.aside.odradek: read them \
             with `odradek log dump`, and produce again what you need",
            committed - 1,
            self.log_end(),
            self.site.path().display()
        );
    }

    /// The first offset of a batch. For a compressed message in an old format, the header has only
    /// the last offset.
    async fn first_offset(self: &Rc<Self>, place: &BatchPosition) -> i64 {
        let named = place.header.base_offset.0;
        let packed = place.header.attributes.codec() != Some(Codec::None);
        if !packed || place.header.leader_epoch != LeaderEpoch::NONE {
            return named;
        }
        let batch = self.whole_batch(place).await;
        let header = batch.ok().and_then(|batch| BatchHeader::decode(&batch).ok());
        header.map_or(named, |header| header.base_offset.0)
    }

    pub(super) async fn cut_files(
        self: &Rc<Self>,
        segment: &Rc<Segment>,
        position: u64,
        end: i64,
    ) -> Result<(), LogError> {
        self.cut(segment, position, end, Later::Removed).await
    }

    fn cut<'a>(
        self: &'a Rc<Self>,
        segment: &'a Rc<Segment>,
        position: u64,
        end: i64,
        fate: Later<'a>,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        let cut = async move {
            let (rt, place) = (self.site.cx.rt.clone(), self.site.path());
            let later: Vec<_> =
                self.segments.starting_at(segment.base).into_iter().skip(1).collect();
            self.mark_dirty_from(end).await?;
            self.cancel_journal_entries().await?;
            let files = self.side_files_lock.lock().await;
            segment.pin(&self.site.cx);
            if segment.cut_needs_pages(position, end) {
                self.unpage_indexes(segment).await?;
            }
            self.appender().stop_and_await_growth().await;
            for gone in later.iter().rev() {
                self.forget(gone);
                for path in gone.paths() {
                    match fate {
                        Later::SetAside(label)
                            if gone.size() > 0 && path == gone.path(FileKind::Log) =>
                        {
                            aside::rename_truncated(&self.site, gone, label).await?;
                        }
                        _ => remove_if_there(&rt, &path).await?,
                    }
                }
            }
            if !later.is_empty() {
                rt.sync_dir(&place).await.map_err(|e| LogError::io("sync", &place, &e))?;
            }
            segment.cut_sidecar_file(&self.site.cx, position).await?;
            let file = segment.file(&self.site.cx).await?;
            let path = segment.path(FileKind::Log);
            let failed = |error| LogError::io("truncate", &path, &error);
            file.truncate(position).await.map_err(failed)?;
            file.sync().await.map_err(failed)?;
            self.forget(segment);
            segment.set_size(position);
            segment.cut_indexes(position, end);
            segment.health.truncated(end);
            // Load the aborted transactions first, because a closed segment may not have them in memory.
            segment.load_txns(&self.site.cx).await?;
            segment.truncate_txns(end);
            segment.resume_sidecar(&self.site.cx, position).await?;
            self.rescan_newest(segment, end).await?;
            // Stale index entries after the new end would be mistaken for entries of new records.
            self.save_indexes(segment).await;
            let appender = self.make_appender(segment, end).await?;
            self.switch_to(segment, appender, end);
            self.check_segments("a truncation")?;
            self.rebuild_producers(end).await?;
            self.note_change();
            self.save_epochs().await;
            drop(files);
            // Roll if the segment has a hole (a range of offsets lost to damage). A hole may occupy no bytes, so
            // with records appended after it, the next start would mistake it for a gap that the leader has too.
            // At the end of a closed segment it is detected again.
            if segment.health.has_holes() && end > segment.base {
                self.create_with_room(&|| self.roll()).await?;
            }
            Ok::<_, LogError>(())
        };
        Box::pin(self.with_room(cut))
    }

    fn switch_to(&self, segment: &Rc<Segment>, appender: Rc<Appender>, end: i64) {
        self.segments.remove_after(segment);
        let mut state = self.state.borrow_mut();
        state.active = Rc::clone(segment);
        state.appender = appender;
        state.log_end = end;
        // The log start offset exceeds `end` only when the log is being restarted.
        state.log_start = state.log_start.min(end);
        state.epochs.truncate_end(end);
        // Lower the high watermark in the same step, so that truncated records are never read or
        // acknowledged.
        self.high_watermark.set(self.high_watermark.get().min(end));
        self.segments.forget_ends();
        self.truncations.set(self.truncations.get() + 1);
        self.compaction.note_truncation(end);
    }

    /// Drops all cached data of a segment whose bytes are changed or removed.
    pub(super) fn forget(&self, segment: &Segment) {
        self.site.tail.forget_from(segment.uid);
        self.site.cx.cold.forget(segment.uid);
    }
}

pub(super) async fn remove_if_there(
    rt: &crate::rt::Rt,
    path: &std::path::Path,
) -> Result<(), LogError> {
    match rt.remove_file(path).await {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(LogError::io("remove", path, &error))
        }
        _ => Ok(()),
    }
}

//! Rewrites a damaged segment and swaps it in with compaction's steps, so a crash leaves either the
//! old segment or the new one. The damaged bytes are set aside first.

use std::ops::Range;
use std::rc::Rc;

use smallvec::SmallVec;

use super::super::clean::sink::Sink;
use super::super::segment::Segment;
use super::super::{CompactionBounds, FileKind, aside};
use super::Repairer;
use super::epoch_starts::Correction;
use super::fetch::{OtherReplicas, Piece, RepairResponse, Wanted};
use super::health::Hole;
use super::markers::Loss;
use super::raw::RawReader;
use super::walk::{Step, Walk};
use crate::batch::header::{Attributes, BatchHeader, BatchView, HEADER_BYTES, seal};
use crate::error::LogError;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::producer::ProducerStates;

/// A segment that is being written in the place of `old`.
struct Rewrite<'a> {
    old: Rc<Segment>,
    sink: Sink<'a>,
    /// The offset after the last batch in the sink.
    next: i64,
    /// The producer state as of `next`, if records may be given up.
    producers: Option<ProducerStates>,
    /// The first fetched offset of a transaction in a hole.
    fetched_txn: Option<i64>,
    /// Leader epochs of the fetched batches, and where they start.
    epochs: Vec<(i32, i64)>,
    fetched_bytes: u64,
    /// Whether records were discarded, in which case the new segment does not count as a repair.
    has_lost: bool,
}

/// A segment whose `.cleaned` files are durable.
struct Staged {
    old: Rc<Segment>,
    fresh: Rc<Segment>,
    fetched_txn: Option<i64>,
    epochs: Vec<(i32, i64)>,
    fetched_bytes: u64,
    /// Whether records were discarded, in which case the new segment does not count as a repair.
    has_lost: bool,
}

impl Repairer<'_> {
    /// Fills the holes of one segment from any replicas that have their records.
    pub(super) async fn patch(
        &self,
        segment: &Rc<Segment>,
        replicas: &dyn OtherReplicas,
    ) -> Result<(), LogError> {
        match self.can_patch(segment, replicas).await {
            true => self.rewrite(segment, Some(replicas), None).await,
            false => Ok(()),
        }
    }

    /// Whether at least one hole of a segment can be filled.
    pub(super) async fn can_patch(&self, segment: &Segment, replicas: &dyn OtherReplicas) -> bool {
        for hole in segment.health.holes() {
            let wanted = self.wanted(hole.offsets.clone());
            let may_be_empty = self.may_be_empty(&hole);
            let keeps_gap = may_be_empty && self.log.repair.awaits_replay(segment.base);
            let helps = |piece: Piece| !keeps_gap || piece.batches().next().is_some();
            if wanted.offsets.is_empty()
                || wanted.fetch_from_any(replicas, may_be_empty).await.is_some_and(helps)
            {
                return true;
            }
        }
        false
    }

    /// Whether a hole may pass for a gap without any replica's word for it.
    fn may_be_empty(&self, hole: &Hole) -> bool {
        !hole.is_certain && !self.log.repair.marks.hides_outcome(&hole.offsets, hole.offsets.start)
    }

    /// Replaces the holes of one segment with empty batches, and with the markers that they had.
    pub(super) async fn discard_holes(&self, segment: &Rc<Segment>) -> Result<(), LogError> {
        self.rewrite(segment, None, None).await
    }

    pub(super) async fn rewrite(
        &self,
        segment: &Rc<Segment>,
        replicas: Option<&dyn OtherReplicas>,
        correction: Option<&Correction>,
    ) -> Result<(), LogError> {
        let truncations = self.log.truncations.get();
        self.close_segment(segment).await?;
        let swapped = async {
            let staged = self.stage_patched(segment, replicas, correction).await?;
            if staged.fetched_bytes > 0 {
                // The other replica may have kept records that compaction has removed here. A pass that skipped
                // them would remove their tombstones. The topic's policy can change, so it does not matter.
                let _segments = self.log.segments.lock.lock().await;
                self.log.mark_dirty_from(segment.base).await?;
            }
            self.swap_in(staged, truncations).await?;
            if let Some(Correction { offsets, epoch }) = correction {
                let log_end = self.log.log_end();
                self.log.state.borrow_mut().epochs.correct(offsets.clone(), epoch.0, log_end);
            }
            Ok(())
        };
        let swapped = swapped.await;
        self.clean_up(std::slice::from_ref(segment), &swapped).await;
        swapped
    }

    async fn stage_patched(
        &self,
        old: &Rc<Segment>,
        replicas: Option<&dyn OtherReplicas>,
        correction: Option<&Correction>,
    ) -> Result<Staged, LogError> {
        let (cx, holes) = (&self.log.site.cx, old.health.holes());
        let end = self.log.segments.next_base(old).ok_or(LogError::Retry)?;
        let mut rewrite = self.begin_rewrite(old).await?;
        if replicas.is_none() || holes.iter().any(|hole| self.may_be_empty(hole)) {
            rewrite.producers = Some(self.log.producers_at(old.base).await?);
        }
        old.load_sidecar(cx).await?;
        let reader =
            RawReader::open(cx, old, old.size(), old.checksums(), Some(self.throttle)).await?;
        let mut walk = Walk::new(reader, self.log.epochs(Clone::clone), 0, old.base..end);
        loop {
            self.log.check_open()?;
            let (hole, is_last) = match walk.next().await? {
                Step::Batch(found) => {
                    let bytes = found.position..found.position + found.header.size() as u64;
                    let (mut header, mut batch) = (found.header, walk.reader.copy(bytes).await?);
                    if let Some(it) =
                        correction.filter(|it| it.offsets.start == header.base_offset.0)
                    {
                        header.leader_epoch = it.epoch;
                        batch[..HEADER_BYTES].copy_from_slice(&header.encode());
                    }
                    rewrite.push(&header, &batch).await?;
                    continue;
                }
                Step::Hole(hole) => (Some(hole), false),
                Step::End => (holes.last().filter(|it| it.bytes.is_empty()).cloned(), true),
            };
            if let Some(hole) = hole {
                self.fill(&mut rewrite, &mut walk, &hole, replicas).await?;
            }
            if is_last {
                break;
            }
        }
        // Keep the old aborted transactions. The replay that follows adds any that the holes had
        // hidden.
        if let Ok(txns) = old.txns(cx).await {
            txns.borrow().entries().iter().for_each(|txn| rewrite.sink.note_aborted(*txn));
        } else {
            self.log.repair.marks.note_lost_txns(old.base, self.log.log_start());
            self.save_marks().await?;
        }
        rewrite.finish().await
    }

    /// Fills a hole with the replicas' records. Without replicas, the hole's records are discarded.
    async fn fill(
        &self,
        rewrite: &mut Rewrite<'_>,
        walk: &mut Walk<'_>,
        hole: &Hole,
        replicas: Option<&dyn OtherReplicas>,
    ) -> Result<(), LogError> {
        let mut wanted = self.wanted(hole.offsets.start.max(rewrite.next)..hole.offsets.end);
        while let Some(replicas) = replicas.filter(|_| !wanted.offsets.is_empty()) {
            self.log.check_open()?;
            let Some(piece) = wanted.fetch_from_any(replicas, self.may_be_empty(hole)).await else {
                // After some records, the next examination would take the rest for a gap of compaction.
                let would_pass =
                    rewrite.next > hole.offsets.start && self.log.config().cleanup_policy.compact;
                rewrite
                    .keep_hole(&Hole { is_certain: hole.is_certain || would_pass, ..hole.clone() });
                return Ok(());
            };
            rewrite.push_piece(&mut wanted, &piece, |_| ()).await?;
        }
        let rest = rewrite.next.max(hole.offsets.start)..hole.offsets.end;
        let is_before_batch = hole.is_certain && rest.end < self.log.end_of(&rewrite.old);
        if replicas.is_some_and(|it| it.count() > 0)
            && is_before_batch
            && self.log.mirrored().allows_gap_before(rest.end)
        {
            // All replicas have this gap, so it is one of the mirror's source.
            return Ok(());
        }
        if rest.end > rest.start.max(self.log.log_start()) {
            if (replicas.is_none() || self.may_be_empty(hole))
                && !self.push_markers(rewrite, walk, hole, replicas.is_none()).await?
            {
                rewrite.keep_hole(hole);
                return Ok(());
            }
            rewrite.has_lost = true;
            tracing::warn!(
                partition = &*self.log.site.name,
                first_offset = rest.start,
                last_offset = rest.end - 1,
                "no replica has records at these offsets; consumers skip them from now on"
            );
        }
        let rest = rewrite.next.max(rest.start)..rest.end;
        self.push_empty(rewrite, rest).await
    }

    /// Adds the markers that are lost with the rest of `hole`. Returns false if that takes a guess, unless an
    /// operator discards the records.
    async fn push_markers(
        &self,
        rewrite: &mut Rewrite<'_>,
        walk: &mut Walk<'_>,
        hole: &Hole,
        is_discard: bool,
    ) -> Result<bool, LogError> {
        let (segment, Some(producers)) = (&*rewrite.old, &rewrite.producers) else {
            return Ok(true);
        };
        // The producer state may lack a transaction that began in an earlier hole, and ended in this one.
        if !is_discard && self.log.repair.awaits_replay(segment.base) {
            return Ok(false);
        }
        let offsets = rewrite.next.max(hole.offsets.start)..hole.offsets.end;
        let has_index = match segment.txns(&self.log.site.cx).await {
            // A segment that is lost with its block checksums may have lost this index too.
            Ok(txns) => {
                hole.is_certain || segment.size() > 0 || !txns.borrow().entries().is_empty()
            }
            Err(LogError::Corrupt { .. }) => false,
            Err(error) => return Err(error),
        };
        if !has_index && producers.has_open_transactions() {
            self.log.repair.note_skipped(segment.base, &offsets, producers);
            if !is_discard {
                return Ok(false);
            }
        }
        let seen = match offsets == hole.offsets {
            true => walk.markers_in(hole).await?,
            false => None,
        };
        for marker in self.lost_markers(&Loss { segment, offsets, producers, seen }).await? {
            rewrite.push(&BatchHeader::decode(&marker).expect("just encoded"), &marker).await?;
        }
        Ok(true)
    }

    /// Replaces the segments of a compacted log that begin `below` an offset with those of one replica. Replicas
    /// compact at different times, so a mixture could keep a record whose tombstone the other replica has removed.
    /// Returns false if no replica can supply all of them.
    pub(super) async fn refetch_whole(
        &self,
        replicas: &dyn OtherReplicas,
        below: i64,
    ) -> Result<bool, LogError> {
        let damaged = self.segments_with_holes().pop();
        if damaged.is_none() && !self.log.repair.marks.must_refetch() {
            return Ok(true);
        }
        // A follower's active segment may hold records that its leader had already compacted.
        if !self.log.repair.marks.must_refetch() || self.log.active().health.has_holes() {
            if self.log.active().base < below {
                self.close_segment(&self.log.active()).await?;
            }
            self.log.repair.marks.set_must_refetch(true);
        }
        let through = damaged.map_or(i64::MIN, |it| it.base).max(self.log.high_watermark.get() - 1);
        if self.log.config().cleanup_policy.compact {
            self.patch_ahead_of_refetch(replicas).await?;
        }
        let mut old = self.log.segments.starting_at(self.log.log_start());
        old.pop();
        old.retain(|segment| segment.base <= through && segment.base < below);
        for replica in 0..replicas.count() {
            let swapped = self.refetch_from(&mut old, (replicas, replica)).await;
            self.clean_up(&old, &swapped).await;
            if swapped? {
                self.log.repair.marks.set_must_refetch(false);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Tries the holes of the `old` segments and their end. There a replica is most likely damaged or behind, and
    /// finding that out must not cost a full download.
    async fn may_supply(
        &self,
        old: &[Rc<Segment>],
        replicas: &dyn OtherReplicas,
        replica: usize,
    ) -> bool {
        for hole in old.iter().flat_map(|segment| segment.health.holes()) {
            let wanted = self.wanted(hole.offsets);
            if !wanted.offsets.is_empty() && wanted.fetch_from(replicas, replica).await.is_none() {
                return false;
            }
        }
        match old.last().and_then(|last| self.log.segments.next_base(last)) {
            Some(end) => {
                replicas.fetch(replica, Offset(end - 1), true).await != RepairResponse::NotReached
            }
            None => true,
        }
    }

    /// Refetches the `old` segments from one replica. Returns false if it cannot supply all of
    /// them. A replaced segment is removed from `old`, because its file stays open until the last reference is dropped.
    async fn refetch_from(
        &self,
        old: &mut SmallVec<Rc<Segment>, 2>,
        (replicas, replica): (&dyn OtherReplicas, usize),
    ) -> Result<bool, LogError> {
        let (cx, truncations) = (&self.log.site.cx, self.log.truncations.get());
        let Some(first) = old.first() else { return Ok(true) };
        if !self.may_supply(old, replicas, replica).await {
            return Ok(false);
        }
        let mut producers = ProducerStates::new(cx.producer_limits(), Offset(first.base));
        let (mut staged, mut first_removal) = (Vec::new(), None);
        for segment in old.iter() {
            if !self.log.segments.contains(first) {
                // Retention has deleted the first of the segments to replace, so the swap would fail.
                return Err(LogError::Retry);
            }
            let offsets =
                segment.base..self.log.segments.next_base(segment).ok_or(LogError::Retry)?;
            let mut rewrite = self.begin_rewrite(segment).await?;
            let (mut wanted, mut aborted) = (self.wanted(offsets.clone()), Vec::new());
            while !wanted.offsets.is_empty() {
                self.log.check_open()?;
                let Some(piece) = wanted.fetch_from(replicas, replica).await else {
                    return Ok(false);
                };
                let removal = replicas.compaction(replica).map(|it| it.last_removal);
                if *first_removal.get_or_insert(removal) != removal {
                    // The replica has removed tombstones or markers since the first fetch. The records that are already
                    // copied may include one whose tombstone or marker can no longer be fetched.
                    return Ok(false);
                }
                let (began, before) = (cx.rt.now(), rewrite.fetched_bytes);
                let replay = |batch: &BatchView<'_>| {
                    aborted.extend(producers.replay(batch, cx.rt.wall_ms()).unwrap_or_default());
                };
                rewrite.push_piece(&mut wanted, &piece, replay).await?;
                if rewrite.sink.segment.size() > SEGMENT_BYTES_MAX {
                    // That replica has yet to compact these offsets.
                    return Ok(false);
                }
                let bytes = usize::try_from(rewrite.fetched_bytes - before).unwrap_or(usize::MAX);
                self.throttle.pause(bytes, began).await;
            }
            aborted.into_iter().for_each(|txn| rewrite.sink.note_aborted(txn));
            let rest = rewrite.next..offsets.end;
            self.push_empty(&mut rewrite, rest).await?;
            staged.push(rewrite.finish().await?);
            self.log.repair.marks.insert(segment.base);
        }
        self.save_marks().await?;
        // That replica may have removed any tombstone or marker in these segments.
        let end = old.last().and_then(|last| self.log.segments.next_base(last)).unwrap_or(0);
        self.log
            .raise_compacted(CompactionBounds::anything_below(Offset(end)), truncations)
            .await?;
        self.log.compaction.start_over();
        self.log.save_compacted().await?;
        for staged in staged {
            self.swap_in(staged, truncations).await?;
            drop(old.remove(0));
            self.log.compaction.note_removal(cx.rt.now());
        }
        Ok(true)
    }

    async fn begin_rewrite(&self, old: &Rc<Segment>) -> Result<Rewrite<'_>, LogError> {
        let sink =
            Sink::begin(&self.log.site, old.base, self.log.config().index_interval_bytes).await?;
        let (old, next) = (Rc::clone(old), old.base);
        Ok(Rewrite {
            old,
            sink,
            next,
            producers: None,
            fetched_txn: None,
            epochs: Vec::new(),
            fetched_bytes: 0,
            has_lost: false,
        })
    }

    /// Adds an empty batch, like those that compaction leaves, to show that nothing is missing at
    /// `offsets`.
    async fn push_empty(&self, to: &mut Rewrite<'_>, offsets: Range<i64>) -> Result<(), LogError> {
        if offsets.is_empty() {
            return Ok(());
        }
        // Cover only the last offset, because a follower whose log ends inside a batch could not
        // append it.
        let first = offsets.end - 1;
        let epoch = self.log.epochs(|epochs| epochs.at(first));
        let header = BatchHeader {
            base_offset: Offset(first),
            length: EMPTY_LENGTH,
            leader_epoch: epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
            crc: 0,
            attributes: Attributes::default(),
            last_offset_delta: 0,
            base_timestamp: -1,
            // Without a timestamp, retention would count from now and hold back all later segments.
            max_timestamp: 0,
            producer_id: ProducerId(-1),
            producer_epoch: ProducerEpoch(-1),
            base_sequence: -1,
            records_count: 0,
        };
        let mut batch = header.encode();
        seal(&mut batch);
        to.push(&header, &batch).await
    }

    async fn swap_in(&self, staged: Staged, truncations: u64) -> Result<(), LogError> {
        let Staged { old, fresh, fetched_txn, epochs, fetched_bytes, has_lost } = staged;
        let cx = &self.log.site.cx;
        // Readers finish on the open file after its name belongs to the new segment.
        old.pin(cx);
        let file = old.file(cx).await?;
        old.load_sidecar(cx).await?;
        self.log.hold_indexes(&old).await?;
        drop(old.txns(cx).await);
        let holes = old.health.holes();
        for hole in holes.iter().filter(|hole| !hole.bytes.is_empty()) {
            let name = FileKind::Log.name(old.base);
            match aside::copy(&self.log.site, &file, hole.bytes.start, hole.bytes.end, &name).await
            {
                Ok(_) => cx.metrics.set_aside_bytes.add(hole.bytes.end - hole.bytes.start),
                Err(error) => {
                    let partition = &*self.log.site.name;
                    tracing::warn!(partition, %error, "failed to set the damaged bytes aside, the repair continues without a copy");
                }
            }
        }
        let marks = &self.log.repair.marks;
        if holes.iter().any(|hole| marks.is_skipped(&hole.offsets)) {
            // Until the replay, the index lacks the aborted transactions among the fetched records.
            fetched_txn.into_iter().for_each(|offset| marks.hold(offset));
            marks.insert(old.base);
            self.save_marks().await?;
        }
        self.log.learn_hidden_epochs(epochs, truncations).await?;
        self.log.leave_journal().await?;
        self.log.swap(&fresh, std::slice::from_ref(&old), truncations).await?;
        self.log.note_change();
        self.log.compaction.note_repair();
        cx.metrics.repaired_bytes.add(fetched_bytes);
        if !holes.is_empty() && !fresh.health.has_holes() && !has_lost {
            cx.metrics.segments_repaired.inc();
            self.log.repair.count_repair();
        }
        Ok(())
    }

    /// Removes the temporary files of segments that were not replaced.
    async fn clean_up<T>(&self, old: &[Rc<Segment>], result: &Result<T, LogError>) {
        // The next start finishes a swap that has failed half-way.
        if matches!(result, Err(LogError::Failed { .. })) {
            return;
        }
        for segment in old.iter().rev() {
            self.log.discard_cleaned(segment.base).await;
            if self.log.segments.contains(segment) && self.log.segments.next_base(segment).is_some()
            {
                segment.unpin(&self.log.site.cx);
            }
        }
    }
}

impl Rewrite<'_> {
    async fn push(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), LogError> {
        self.next = header.next_offset().0;
        if let (Some(producers), Ok(batch)) = (&mut self.producers, BatchView::decode(batch)) {
            // The state serves only to find the open transactions, which never expire.
            drop(producers.replay(&batch, 0));
            producers.on_high_watermark(Offset(self.next));
        }
        self.sink.push(batch).await
    }

    async fn push_piece(
        &mut self,
        wanted: &mut Wanted,
        piece: &Piece,
        mut see: impl FnMut(&BatchView<'_>),
    ) -> Result<(), LogError> {
        for (header, batch) in piece.batches() {
            if self.epochs.last().is_none_or(|(epoch, _)| *epoch < header.leader_epoch.0) {
                self.epochs.push((header.leader_epoch.0, header.base_offset.0));
            }
            BatchView::decode(batch).iter().for_each(&mut see);
            let offset = header.base_offset.0;
            if header.attributes.is_transactional()
                && self.old.health.find_hole(|hole| hole.offsets.contains(&offset)).is_some()
            {
                self.fetched_txn.get_or_insert(offset);
            }
            self.fetched_bytes += batch.len() as u64;
            self.push(header, batch).await?;
        }
        wanted.advance(piece);
        Ok(())
    }

    /// Leaves zeros for offsets that no replica could supply, so that any later examination finds the hole.
    fn keep_hole(&mut self, hole: &Hole) {
        let start = self.sink.segment.size();
        let bytes = if hole.is_certain { HEADER_BYTES } else { 0 };
        self.sink.push_zeros(bytes);
        if bytes > 0 {
            self.sink.segment.index_next_batch();
        }
        let (bytes, offsets) = (start..start + bytes as u64, self.next..hole.offsets.end);
        self.next = hole.offsets.end;
        let hole = Hole { bytes, offsets, is_certain: hole.is_certain, why: KEPT.into() };
        self.sink.segment.health.push_hole(hole);
    }

    async fn finish(self) -> Result<Staged, LogError> {
        let Self { old, sink, fetched_txn, epochs, fetched_bytes, has_lost, .. } = self;
        let fresh = sink.finish().await?;
        // More segments may be staged than there are descriptors, and nothing reads them before their swap.
        fresh.close_file();
        Ok(Staged { old, fresh, fetched_txn, epochs, fetched_bytes, has_lost })
    }
}

/// The length field of a batch without records.
const EMPTY_LENGTH: i32 = 49;
/// Indexes hold positions as 31 bits, and one more response must fit.
const SEGMENT_BYTES_MAX: u64 = (2 << 30) - (128 << 20);
/// The reason given for a hole that remains in a rewritten segment.
const KEPT: &str = "no other replica could supply the records";

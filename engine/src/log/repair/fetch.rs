//! Gets the batches of a range of offsets from other replicas, and checks that they belong into this log.

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};

use futures_util::future::LocalBoxFuture;

use super::super::CompactionReport;
use super::super::epochs::EpochCache;
use super::Repairer;
use crate::batch::header::BatchHeader;
use crate::batch::legacy::{stored_checksum_holds, stored_header};
use crate::ids::Offset;

/// The other replicas of a partition, numbered from 0 in order of preference.
pub trait OtherReplicas {
    /// The number of other replicas, reachable or not.
    fn count(&self) -> usize;

    /// Fetches batches from one of the other replicas, beginning with the one that holds `from`: up to its high
    /// watermark, or also beyond it if `uncommitted` allows.
    fn fetch(
        &self,
        replica: usize,
        from: Offset,
        uncommitted: bool,
    ) -> LocalBoxFuture<'_, RepairResponse>;

    /// Whether a replica's records may fill a hole whose leader epochs are unknown, although it does not know them to
    /// be committed. These replicas must have had every committed record between them, and all have to agree.
    fn vouches_for_unknown_epochs(&self, _replica: usize) -> bool {
        false
    }

    /// The state of compaction that a replica has reported in its last response. Apache Kafka does not report it.
    fn compaction(&self, _replica: usize) -> Option<CompactionReport> {
        None
    }

    /// Whether records count as lost only once the object store has been searched for them.
    fn waits_for_store(&self) -> bool {
        true
    }

    /// Why the object store could not be searched for records that were fetched in vain.
    fn store_failure(&self) -> Option<String> {
        None
    }
}

/// The response of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairResponse {
    /// Batches, of which the last may be cut short.
    Batches(Vec<u8>),
    /// The replica's log starts after the requested offset.
    Deleted,
    /// The replica's log, or the part of it that was requested, ends at or before that offset.
    NotReached,
    /// The replica is unreachable, or is damaged at that offset.
    Unavailable,
}

/// A range that is being fetched.
pub(super) struct Wanted {
    /// The offsets that are still missing.
    pub(super) offsets: Range<i64>,
    /// No batch may start below this offset. The log's start may lie inside of a batch.
    floor: i64,
    /// A batch of another epoch is from a log that has diverged from the local log.
    epochs: RangeInclusive<i32>,
    /// Where the log's leader epochs begin.
    starts: EpochCache,
    /// The holes of a range in which an epoch may have begun earlier than `starts` says. Empty for other ranges.
    hiding: Vec<Range<i64>>,
    /// The leader epoch and the offset of the intact batch that follows the last hole which may hide such a start.
    anchor: Option<(i32, i64)>,
}

/// Batches that continue a [`Wanted`] range.
pub(super) struct Piece {
    bytes: Vec<u8>,
    batches: Vec<(BatchHeader, Range<usize>)>,
    /// The replica has no records from the start of the range to this offset.
    first: i64,
    /// What is still missing begins here.
    next: i64,
}

impl Repairer<'_> {
    pub(super) fn wanted(&self, offsets: Range<i64>) -> Wanted {
        let start = offsets.start.max(self.log.local_start());
        let (starts, end) =
            (self.log.epochs(Clone::clone), self.log.end_with_hidden_start(offsets.end));
        let epochs = starts.at(start).unwrap_or(-1)..=starts.at(end).unwrap_or(i32::MAX);
        let later = starts.entries().iter().filter(|(_, at)| (start + 1..=end).contains(at));
        let anchor = later.copied().rfind(|(_, at)| self.log.hides_start(*at));
        let hiding = match anchor {
            Some(_) => self.log.segments.holes().into_iter().map(|hole| hole.offsets).collect(),
            None => Vec::new(),
        };
        Wanted { offsets: start..offsets.end, floor: offsets.start, epochs, starts, hiding, anchor }
    }
}

impl Wanted {
    /// Fetches the next piece from one replica, accepting any offset gaps that it has.
    pub(super) async fn fetch_from(
        &self,
        replicas: &dyn OtherReplicas,
        replica: usize,
    ) -> Option<Piece> {
        match self.fetch(replicas, replica, self.offsets.start).await {
            RepairResponse::Batches(bytes) => self.piece(bytes, true),
            _ => None,
        }
    }

    /// Fetches the next piece from any replica. A gap is accepted only if all replicas have it,
    /// because one may have lost the records without noticing. `may_be_empty` says that the range
    /// may never have held records.
    pub(super) async fn fetch_from_any(
        &self,
        replicas: &dyn OtherReplicas,
        may_be_empty: bool,
    ) -> Option<Piece> {
        let end = self.offsets.end;
        let empty = || Piece { bytes: Vec::new(), batches: Vec::new(), first: end, next: end };
        let (mut best, mut all_responded) = (may_be_empty.then(empty), true);
        // Each replica, and whether it has deleted the start of the range. Those are searched last.
        let mut queue: VecDeque<_> =
            (0..replicas.count()).map(|replica| (replica, false)).collect();
        while let Some((replica, has_deleted)) = queue.pop_front() {
            let fetched = match has_deleted {
                true => self.fetch_from_log_start(replicas, replica).await,
                false => self.fetch(replicas, replica, self.offsets.start).await,
            };
            let piece = match fetched {
                RepairResponse::Batches(bytes) => self.piece(bytes, false),
                RepairResponse::Deleted if may_be_empty => {
                    queue.extend((!has_deleted).then_some((replica, true)));
                    continue;
                }
                _ => None,
            };
            match piece {
                Some(piece) if piece.first <= self.offsets.start => return Some(piece),
                Some(piece) if best.as_ref().is_none_or(|best| piece.first < best.first) => {
                    best = Some(piece);
                }
                Some(_) => {}
                None => all_responded = false,
            }
        }
        best.filter(|_| all_responded)
    }

    /// Fetches from a replica that has deleted the start of the range. It may still have the rest,
    /// because replicas roll their segments at different offsets. Its log start offset is found by
    /// bisection: Kafka does not send it with OFFSET_OUT_OF_RANGE.
    async fn fetch_from_log_start(
        &self,
        replicas: &dyn OtherReplicas,
        replica: usize,
    ) -> RepairResponse {
        let (mut deleted, mut kept) = (self.offsets.start, self.offsets.end - 1);
        let mut earliest = self.fetch(replicas, replica, kept).await;
        while matches!(earliest, RepairResponse::Batches(_)) && deleted + 1 < kept {
            let middle = deleted.midpoint(kept);
            match self.fetch(replicas, replica, middle).await {
                RepairResponse::Deleted => deleted = middle,
                fetched => (earliest, kept) = (fetched, middle),
            }
        }
        earliest
    }

    async fn fetch(
        &self,
        replicas: &dyn OtherReplicas,
        replica: usize,
        from: i64,
    ) -> RepairResponse {
        // Offset and leader epoch identify a record on every replica, committed or not.
        let has_one_epoch = self.epochs.start() == self.epochs.end();
        let fetched = replicas.fetch(replica, Offset(from), has_one_epoch).await;
        let can_identify = self.hiding.is_empty() || replicas.vouches_for_unknown_epochs(replica);
        if has_one_epoch || fetched != RepairResponse::NotReached || !can_identify {
            return fetched;
        }
        // If this replica leads, the others cannot raise their high watermarks until it is repaired. The proof comes
        // before the batches, or it could vouch for a diverged tail that the source has replaced in between.
        let same_below = self.same_below(replicas, replica).await;
        let mut fetched = replicas.fetch(replica, Offset(from), true).await;
        if let RepairResponse::Batches(bytes) = &mut fetched {
            let agreed = self.count_agreed(replicas, replica, from, bytes).await;
            let fitting = headers(bytes).enumerate().take_while(|(index, header)| {
                let (base, epoch) = (header.base_offset.0, header.leader_epoch.0);
                match self.hiding.iter().any(|hole| hole.contains(&base)) {
                    // This log had every batch of the epoch that follows the hole.
                    true => base < same_below || *index < agreed || epoch == *self.epochs.end(),
                    false => self.starts.at(base) == Some(epoch),
                }
            });
            bytes.truncate(fitting.map(|(_, header)| header.size()).sum());
        }
        fetched
    }

    /// The offset below which `source` is proven to have the records that this log had. Two logs that have the same
    /// leader epoch at one offset are equal up to it, whatever a third one has.
    async fn same_below(&self, replicas: &dyn OtherReplicas, source: usize) -> i64 {
        let Some((epoch, offset)) = self.anchor else { return i64::MIN };
        match replicas.fetch(source, Offset(offset), true).await {
            RepairResponse::Batches(bytes)
                if headers(&bytes)
                    .next()
                    .is_some_and(|it| (it.leader_epoch.0, it.base_offset.0) == (epoch, offset)) =>
            {
                offset
            }
            _ => i64::MIN,
        }
    }

    /// How many of the `batches` that `source` has from offset `from` on are contradicted by no other replica that
    /// vouches. One that does not respond might contradict all: the source may have yet to truncate a diverged tail.
    async fn count_agreed(
        &self,
        replicas: &dyn OtherReplicas,
        source: usize,
        from: i64,
        batches: &[u8],
    ) -> usize {
        let (mut agreed, count) =
            (usize::MAX, if self.hiding.is_empty() { 0 } else { replicas.count() });
        for other in
            (0..count).filter(|it| *it != source && replicas.vouches_for_unknown_epochs(*it))
        {
            let identity = |it: BatchHeader| (it.base_offset, it.leader_epoch);
            agreed = agreed.min(match replicas.fetch(other, Offset(from), true).await {
                RepairResponse::Batches(theirs) => {
                    let pairs = headers(batches).map(identity).zip(headers(&theirs).map(identity));
                    pairs.take_while(|(one, other)| one == other).count()
                }
                RepairResponse::NotReached => usize::MAX,
                RepairResponse::Deleted | RepairResponse::Unavailable => 0,
            });
        }
        agreed
    }

    pub(super) fn advance(&mut self, piece: &Piece) {
        (self.floor, self.offsets.start) = (piece.next, piece.next);
    }

    /// The intact batches at the start of a response that fit the wanted range. `None` if they make
    /// no progress.
    fn piece(&self, bytes: Vec<u8>, spans_gaps: bool) -> Option<Piece> {
        let (mut batches, mut first) = (Vec::new(), None);
        let (mut at, mut floor, mut next) = (0, self.floor, self.offsets.start);
        while let Ok(header) = stored_header(&bytes[at..]) {
            let Some(batch) = bytes.get(at..at + header.size()) else { break };
            let (base, epoch) = (header.base_offset.0, header.leader_epoch.0);
            let is_gap = first.is_some() && base > next && !spans_gaps;
            if base < floor || is_gap || !stored_checksum_holds(batch, &header) {
                break;
            }
            if base >= self.offsets.end {
                next = self.offsets.end;
                break;
            }
            if header.next_offset().0 > self.offsets.end
                || epoch >= 0 && !self.epochs.contains(&epoch)
            {
                break;
            }
            first.get_or_insert(base);
            batches.push((header, at..at + header.size()));
            (at, floor) = (at + header.size(), header.next_offset().0);
            next = next.max(floor);
        }
        let first = first.unwrap_or(next);
        (next > self.offsets.start).then_some(Piece { bytes, batches, first, next })
    }
}

/// The headers of the whole batches at the start of a response.
fn headers(mut bytes: &[u8]) -> impl Iterator<Item = BatchHeader> {
    std::iter::from_fn(move || {
        let header = stored_header(bytes).ok()?;
        bytes = bytes.get(header.size()..)?;
        Some(header)
    })
}

impl Piece {
    pub(super) fn batches(&self) -> impl Iterator<Item = (&BatchHeader, &[u8])> {
        self.batches.iter().map(|(header, range)| (header, &self.bytes[range.clone()]))
    }
}

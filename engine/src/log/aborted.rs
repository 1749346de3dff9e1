//! Finds the aborted transactions that a `read_committed` consumer has to skip.
//!
//! A transaction is listed in the segment of its marker, which may come long after its records. So a search goes
//! on through later segments, until it reaches a point at which all transactions of the read have ended: an abort
//! marker, or the end of a segment.
//!
//! An index from Kafka has no checksum. The first read of transactional records that needs it has the segment examined,
//! and such reads fail with a retriable error until then. Other reads do without the index.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::Log;
use super::repair::TxnProof;
use super::segment::Segment;
use crate::batch::header::BatchHeader;
use crate::buf::Slice;
use crate::error::LogError;
use crate::ids::Offset;
use crate::producer::txn_index::AbortedTxn;

/// This says what the log knows of the transactions that are open at the end of a closed segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenAtEnd {
    open: Open,
    /// The log's [rewrites](Log::producer_rewrites) at that time.
    rewrites: u64,
}

#[derive(Clone, Copy, Debug)]
enum Open {
    /// The first offset of the oldest, or the segment's end without any.
    From(i64),
    /// The snapshot there has no producers. Apache Kafka also writes such snapshots when it finds none at its
    /// start, at the base offsets of its last two segments. So those two may still abort an earlier transaction.
    NoProducers,
    Unknown,
}

#[derive(Clone, Copy)]
enum Purpose<'a> {
    /// A read of these batches, if they are known.
    Read(Option<&'a [Slice]>),
    /// Work that compares the indexes with the markers itself.
    Rewrite,
}

/// Decides where a search for the transactions that began before `until` may end.
struct Stop {
    until: i64,
    /// The segments that remain to be searched, once that is known.
    left: Option<u8>,
}

impl Stop {
    fn is_reached(&mut self, open: Open) -> bool {
        self.left = match (open, self.left) {
            (Open::From(first), None) if first >= self.until => Some(0),
            (Open::NoProducers, None) => Some(2),
            (_, left) => left.map(|left| left - 1),
        };
        self.left == Some(0)
    }
}

impl Log {
    /// Aborted transactions with records in `from..until`.
    pub(crate) async fn aborted(&self, from: i64, until: i64) -> Result<Vec<AbortedTxn>, LogError> {
        self.aborted_in(from, until, None).await
    }

    /// Like [`Log::aborted`]. `batches` are those of that range, if the caller has them.
    pub(crate) async fn aborted_in(
        &self,
        from: i64,
        until: i64,
        batches: Option<&[Slice]>,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        self.search_aborted(from, until, Purpose::Read(batches)).await
    }

    /// Like [`Log::aborted`], but trusts no producer snapshot. It is for work that deletes or rewrites records.
    pub(super) async fn surely_aborted(
        &self,
        from: i64,
        until: i64,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        self.search_aborted(from, until, Purpose::Rewrite).await
    }

    fn search_aborted<'a>(
        &'a self,
        from: i64,
        until: i64,
        purpose: Purpose<'a>,
    ) -> LocalBoxFuture<'a, Result<Vec<AbortedTxn>, LogError>> {
        Box::pin(async move {
            let begin = || (Vec::new(), self.segments.at(from), Stop { until, left: None });
            let (mut found, mut next, mut stop) = begin();
            let stops_early = matches!(purpose, Purpose::Read(_));
            while let Some(segment) = next {
                if let Purpose::Read(batches) = purpose
                    && !self.has_txn_proof(&segment).await?
                {
                    return match batches.is_none_or(has_transactional) {
                        true => Err(request_txn_proof(&self.site.name, &segment)),
                        false => self.check_still_local(from).map(|()| Vec::new()),
                    };
                }
                let txns = segment.txns(&self.site.cx).await?;
                if txns.borrow().collect(Offset(from), Offset(until), &mut found)
                    || stops_early && stop.is_reached(self.learn_open(&segment, until).await)
                {
                    break;
                }
                next = self.segments.after(&segment);
                if !self.segments.contains(&segment) {
                    // Compaction may have merged the segment with later segments.
                    (found, next, stop) = begin();
                }
                self.site.cx.rt.yield_now().await;
            }
            self.check_still_local(from).map(|()| found)
        })
    }

    async fn has_txn_proof(&self, segment: &Rc<Segment>) -> Result<bool, LogError> {
        let check =
            || segment.has_confirmed_txns(&self.site.cx, !Rc::ptr_eq(segment, &self.active()));
        if segment.health.txn_proof() == TxnProof::Unknown {
            let mut is_present = check().await?;
            if !is_present {
                // A roll may still be writing the index's checksum.
                drop(self.side_files_lock.lock().await);
                is_present = check().await?;
            }
            segment.health.set_txn_proof(if is_present {
                TxnProof::Present
            } else {
                TxnProof::Missing
            });
        }
        Ok(segment.health.txn_proof() == TxnProof::Present)
    }

    /// Like `aborted_in`, but returns `None` unless all that it needs is in memory.
    pub(crate) fn aborted_now(
        &self,
        from: i64,
        until: i64,
        batches: Option<&[Slice]>,
    ) -> Option<Vec<AbortedTxn>> {
        let (mut found, mut next) = (Vec::new(), self.segments.at(from));
        let mut stop = Stop { until, left: None };
        while let Some(segment) = next {
            match segment.health.txn_proof() {
                TxnProof::Present => {}
                TxnProof::Unknown => return None,
                _ => return (!batches.is_none_or(has_transactional)).then(Vec::new),
            }
            let txns = segment.txns_now().filter(|_| !segment.health.withholds_txns())?;
            if txns.borrow().collect(Offset(from), Offset(until), &mut found)
                || stop.is_reached(self.open_at_end(&segment, until)?)
            {
                break;
            }
            next = self.segments.after(&segment);
        }
        Some(found)
    }

    /// Notes the open transactions of a segment that has just been closed at the log's end.
    pub(super) fn note_open_at_end(&self, segment: &Segment) {
        let from = self.producers(|it| it.first_open()).map_or(self.log_end(), |first| first.0);
        let open = Open::From(from);
        segment
            .open_at_end
            .set(self.producer_rewrites().map(|rewrites| OpenAtEnd { open, rewrites }));
    }

    /// What is open at the segment's end. It is `Unknown` also if the result cannot shorten a search up to
    /// `until`. `None` if the result has to be read.
    fn open_at_end(&self, segment: &Segment, until: i64) -> Option<Open> {
        let next = self.segments.next_base(segment).filter(|end| *end >= until);
        let (Some(next), Some(rewrites)) = (next, self.producer_rewrites()) else {
            return Some(Open::Unknown);
        };
        let known = segment.open_at_end.get().filter(|known| known.rewrites == rewrites);
        // The aborted transactions of the active segment are in memory, so no read would pay off.
        known.map(|known| known.open).or((next == self.active().base).then_some(Open::Unknown))
    }

    /// Like [`Log::open_at_end`], but reads the producer snapshot at the segment's end if need be.
    async fn learn_open(&self, segment: &Rc<Segment>, until: i64) -> Open {
        if let Some(open) = self.open_at_end(segment, until) {
            return open;
        }
        let (Some(end), Some(rewrites)) =
            (self.segments.next_base(segment), self.producer_rewrites())
        else {
            return Open::Unknown;
        };
        let open = match self.snapshot_at(end).await {
            Ok(Some(producers)) if producers.is_empty() => Open::NoProducers,
            Ok(Some(producers)) => Open::From(producers.first_open().map_or(end, |first| first.0)),
            // The search merely takes longer.
            Ok(None) | Err(_) => Open::Unknown,
        };
        if !self.segments.contains(segment) || self.segments.next_base(segment) != Some(end) {
            return Open::Unknown;
        }
        segment.open_at_end.set(Some(OpenAtEnd { open, rewrites }));
        self.open_at_end(segment, until).unwrap_or(Open::Unknown)
    }

    /// Counts the truncations and repairs, which can change the producer state at the end of a segment. `None`
    /// while a repair has yet to correct it.
    fn producer_rewrites(&self) -> Option<u64> {
        let count = self.truncations.get() + u64::from(self.repair.replayed());
        (!self.repair.has_marks()).then_some(count)
    }
}

/// Has the repair task examine the segment, once. Returns the error for reads until then.
fn request_txn_proof(partition: &str, segment: &Segment) -> LogError {
    if segment.health.txn_proof() != TxnProof::Requested {
        segment.health.set_txn_proof(TxnProof::Requested);
        segment.health.suspect();
        tracing::info!(
            partition,
            segment = segment.base,
            "checking an index of aborted transactions that has no checksum yet; read_committed consumers retry meanwhile"
        );
    }
    LogError::Retry
}

/// Whether any of these whole batches may belong to a transaction. A header may span several slices.
#[cold]
fn has_transactional(batches: &[Slice]) -> bool {
    let mut start = 0;
    for (at, slice) in batches.iter().enumerate() {
        while start < slice.len() {
            let later = batches[at + 1..].iter().map(|it| &it[..]);
            match BatchHeader::decode_spread(std::iter::once(&slice[start..]).chain(later)) {
                Ok(header) if !header.attributes.is_transactional() => start += header.size(),
                // The formats before 2 have no transactions, but later batches may.
                _ => return true,
            }
        }
        start -= slice.len();
    }
    false
}

//! Checks the index of aborted transactions against the markers, before compaction acts on it.
//!
//! An index from Kafka has no checksum, and a missing one looks like an empty one. With a wrong index, an aborted
//! record would replace its key's committed one, or a committed record would be removed. A pass reads most markers
//! anyway, and reads ahead only for the transactions that are open where it stops.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;

use super::super::Log;
use super::Throttle;
use crate::batch::ReadRange;
use crate::batch::control::EndTxnMarker;
use crate::batch::header::BatchView;
use crate::batch::legacy::stored_header;
use crate::error::LogError;
use crate::ids::ProducerId;

/// The outcomes, commit or abort, that a compaction pass has assumed from the index for the transactions whose markers
/// it has not reached yet.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// Batches below this offset are ignored, because the log may no longer know their transactions.
    log_start: i64,
    open: BTreeMap<ProducerId, Assumed>,
    /// The offsets of the first transaction for which the index is wrong. They reach from its first batch to its
    /// marker, or to the abort marker that the index claims.
    wrong: Option<RangeInclusive<i64>>,
}

#[derive(Debug)]
struct Assumed {
    first: i64,
    /// The offset of the abort marker, or `None` if the transaction counts as committed.
    aborted_at: Option<i64>,
    /// Whether the marker needs no further check, because the pass has read ahead for it.
    is_checked: bool,
}

impl Outcomes {
    pub(super) fn new(log_start: i64) -> Self {
        Self { log_start, ..Self::default() }
    }

    /// Notes the outcome that the index gives for a transactional batch, to compare it with the marker later.
    pub(super) fn assume(&mut self, batch: &BatchView<'_>, aborted_at: Option<i64>) {
        if batch.records_count == 0 || batch.last_offset().0 < self.log_start {
            return;
        }
        let first = batch.base_offset.0;
        let new = Assumed { first, aborted_at, is_checked: false };
        let txn = self.open.entry(batch.producer_id).or_insert(new);
        if txn.aborted_at != aborted_at {
            self.wrong
                .get_or_insert(txn.first..=txn.aborted_at.max(aborted_at).unwrap_or(0).max(first));
        }
    }

    /// Checks a marker that the pass has reached, and stops tracking the transaction that it ends.
    pub(super) fn end(&mut self, control: &BatchView<'_>) {
        if self.check(control) {
            self.open.remove(&control.producer_id);
        }
    }

    /// Compares a marker with the outcome that the index gave. Returns whether it ends a tracked transaction.
    fn check(&mut self, control: &BatchView<'_>) -> bool {
        let Some(txn) = self.open.get_mut(&control.producer_id) else { return false };
        let offset = control.base_offset.0;
        // If compaction has emptied the control batch, it no longer shows whether it was a commit or an abort.
        if control.records_count > 0 && !txn.is_checked {
            let Ok(Some(marker)) = EndTxnMarker::of_batch(control) else { return false };
            if txn.aborted_at != (!marker.commit).then_some(offset) {
                self.wrong.get_or_insert(txn.first..=txn.aborted_at.unwrap_or(0).max(offset));
            }
        }
        txn.is_checked = true;
        true
    }

    /// Verifies all outcomes that the pass has assumed so far. It reads ahead from offset `from` to find the markers of
    /// the transactions that are still open.
    ///
    /// # Errors
    /// `Corrupt` if an index is wrong. It is then rebuilt.
    pub(super) async fn confirm(
        &mut self,
        log: &Rc<Log>,
        mut from: i64,
        throttle: &Throttle,
        truncations: u64,
    ) -> Result<(), LogError> {
        let below = log.high_watermark.get();
        while self.wrong.is_none() && from < below && self.open.values().any(|it| !it.is_checked) {
            let began = log.site.cx.rt.now();
            let range = ReadRange { from, below, max_bytes: READ_BYTES, at_least_one: true };
            let read = log.read(range).await?;
            let mut bytes = Vec::with_capacity(read.bytes);
            read.slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
            let mut rest = &bytes[..];
            while let Ok(header) = stored_header(rest)
                && let Some((batch, after)) = rest.split_at_checked(header.size())
            {
                if header.attributes.is_control()
                    && let Ok(control) = BatchView::decode(batch)
                {
                    self.check(&control);
                }
                rest = after;
            }
            if read.until <= from {
                break;
            }
            from = read.until;
            throttle.pause(read.bytes, began).await;
        }
        match self.wrong.take() {
            Some(_) if truncations != log.truncations.get() => Err(LogError::Retry),
            Some(offsets) => Err(log.reject_txns(offsets)),
            None => {
                // If a transaction has no marker below the high watermark, the index is trusted. Consumers rely
                // on it in that case too.
                self.open.values_mut().for_each(|txn| txn.is_checked = true);
                Ok(())
            }
        }
    }
}

const READ_BYTES: u64 = 256 << 10;

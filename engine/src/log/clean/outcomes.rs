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

/// What a pass has taken from the index about the transactions whose markers it has not passed yet.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// Deleted records do not count, because the log may have forgotten their transactions.
    log_start: i64,
    open: BTreeMap<ProducerId, Assumed>,
    /// From the first batch of a transaction that the index has wrong, to its marker or its entry.
    wrong: Option<RangeInclusive<i64>>,
}

#[derive(Debug)]
struct Assumed {
    first: i64,
    /// The offset of the abort marker, or `None` if the transaction counts as committed.
    aborted_at: Option<i64>,
    /// Whether the pass has read ahead to the marker.
    is_checked: bool,
}

impl Outcomes {
    pub(super) fn new(log_start: i64) -> Self {
        Self { log_start, ..Self::default() }
    }

    /// Notes what the index says of a transactional batch.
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

    /// Ends the transaction of a control batch that the pass has reached.
    pub(super) fn end(&mut self, control: &BatchView<'_>) {
        if self.check(control) {
            self.open.remove(&control.producer_id);
        }
    }

    /// Compares a marker with what was assumed. Returns whether it ends an open transaction.
    fn check(&mut self, control: &BatchView<'_>) -> bool {
        let Some(txn) = self.open.get_mut(&control.producer_id) else { return false };
        let offset = control.base_offset.0;
        // A marker that compaction has emptied shows no outcome.
        if control.records_count > 0 && !txn.is_checked {
            let Ok(Some(marker)) = EndTxnMarker::of_batch(control) else { return false };
            if txn.aborted_at != (!marker.commit).then_some(offset) {
                self.wrong.get_or_insert(txn.first..=txn.aborted_at.unwrap_or(0).max(offset));
            }
        }
        txn.is_checked = true;
        true
    }

    /// Checks the outcomes so far, and reads from offset `from` on for the markers that are still to come.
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
                // Without any marker, consumers go by the index too.
                self.open.values_mut().for_each(|txn| txn.is_checked = true);
                Ok(())
            }
        }
    }
}

const READ_BYTES: u64 = 256 << 10;

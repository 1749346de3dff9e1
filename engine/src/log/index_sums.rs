//! Checks a segment's aborted transactions and time index before their first use.
//!
//! Kafka's formats have no checksums, and a segment without aborted transactions has no file for them. A wrong
//! offset index shows in the batch that it points to. These two would silently change the result, so the sidecar
//! has their checksums. A segment without them gets them in a scrub, or when a read first needs its aborted transactions.

use std::io;

use super::segment::{Segment, read_index_file};
use super::{FileKind, Log};
use crate::cx::EngineCx;
use crate::error::{LogError, is_bad_sector};
use crate::formats::sidecar::{BLOCK_BYTES, IndexSums, Sidecar};
use crate::ids::Offset;
use crate::producer::txn_index::{AbortedTxn, TxnIndex};
use crate::rt::OpenMode;

impl Segment {
    /// Brings the sums in `sidecar` up to date with the indexes that are in memory. A withheld or unconfirmed
    /// index gets none, because an upload would take that for proof.
    pub(super) fn update_sums(&self, sidecar: &mut Sidecar) {
        let (mut sums, is_closed) = (sidecar.sums(), sidecar.is_closed_at(self.size()));
        // For an active segment, its checkpoint entry already says that there are no aborted transactions.
        if let Some(txns) = self.txns_now()
            && !self.health.withholds_txns()
            && (sums.txns != 0 || !self.health.has_unconfirmed_txns())
            && (is_closed || sums.txns != 0 || self.txn_count() > 0)
        {
            sums.txns = txn_sums(txns.borrow().entries()).last().unwrap_or_default();
        }
        if is_closed {
            // An unchecked index is yet to be compared with the stored sum.
            let sum = self.with_indexes(|it| (!it.is_unchecked()).then(|| it.time_sum()));
            sums.times = sum.flatten().map_or(sums.times, Option::unwrap_or_default);
        }
        sidecar.set_sums(sums);
    }

    /// Whether Odradek has written the aborted transactions, or has compared them with the batches.
    pub(super) async fn has_confirmed_txns(
        &self,
        cx: &EngineCx,
        is_closed: bool,
    ) -> Result<bool, LogError> {
        if self.health.is_examined() {
            return Ok(true);
        }
        if is_closed {
            return Ok(self.closed_sums(cx).await?.txns != 0);
        }
        // An active segment may have no sum yet, but block checksums show that Odradek wrote or recovered it.
        self.load_sidecar(cx).await?;
        let covered = self.sidecar.borrow().as_ref().map_or(0, Sidecar::covered);
        Ok(covered / BLOCK_BYTES >= self.size() / BLOCK_BYTES
            && !self.health.has_unconfirmed_txns())
    }

    /// Reads the aborted transactions without a check. `None` if the file cannot be decoded.
    pub(super) async fn read_txns(&self, cx: &EngineCx) -> Result<Option<TxnIndex>, LogError> {
        let bytes = loop {
            let path = self.path(FileKind::TxnIndex);
            match read_index_file(cx, &path).await? {
                Some(bytes) => break bytes,
                // The directory was renamed, so the file may exist at the new path.
                None if self.has_moved(FileKind::TxnIndex, &path).await => {}
                None => break Vec::new(),
            }
        };
        Ok(TxnIndex::decode(&bytes, Offset(self.base)).ok())
    }

    /// Reads a closed segment's aborted transactions. `None` if their file is damaged or wrongly missing.
    pub(super) async fn read_checked_txns(
        &self,
        cx: &EngineCx,
    ) -> Result<Option<TxnIndex>, LogError> {
        let (txns, sum) = (self.read_txns(cx).await?, self.closed_sums(cx).await?.txns);
        Ok(txns.filter(|txns| sum == 0 || txn_sums(txns.entries()).last() == Some(sum)))
    }

    /// Whether the loaded sidecar confirms the first `count` of `txns`; `None` if it has no sum. The file of an
    /// active segment is written before the sum, so a crash may leave more entries than the sum covers.
    pub(super) fn confirms_txns(&self, txns: &[AbortedTxn], count: usize) -> Option<bool> {
        let sum = self.sidecar.borrow().as_ref()?.sums().txns;
        (sum != 0).then(|| txn_sums(txns).skip(count).any(|it| it == sum))
    }

    /// Whether a time index with this sum is not the one with which the segment was closed.
    pub(super) async fn contradicts_times(
        &self,
        cx: &EngineCx,
        found: Option<u16>,
    ) -> Result<bool, LogError> {
        let sum = self.closed_sums(cx).await?.times;
        Ok(sum != 0 && Some(sum) != found)
    }

    /// Reads only the sidecar's last page, because one request may need the indexes of all segments.
    async fn closed_sums(&self, cx: &EngineCx) -> Result<IndexSums, LogError> {
        let size = self.size();
        if let Some(sidecar) = &*self.sidecar.borrow() {
            let is_current = sidecar.is_closed_at(size);
            return Ok(if is_current { sidecar.sums() } else { IndexSums::default() });
        }
        let (position, len) = Sidecar::last_page(size);
        let sums = loop {
            let path = self.path(FileKind::Sidecar);
            let read =
                async { cx.rt.open(&path, OpenMode::Read).await?.read_at(position, len).await };
            match read.await {
                Ok(page) => break Sidecar::sums_in(&page, self.page_owner(), size),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if !self.has_moved(FileKind::Sidecar, &path).await {
                        break None;
                    }
                }
                Err(error) if is_bad_sector(&error) => break None,
                Err(error) => return Err(LogError::io("read", &path, &error)),
            }
        };
        Ok(sums.unwrap_or_default())
    }
}

impl Log {
    /// Saves the sums of a closed segment's indexes in memory, and any unsaved block checksums. The caller holds
    /// `side_files_lock`.
    pub(super) async fn save_sums(&self, segment: &Segment) -> Result<(), LogError> {
        segment.load_sidecar(&self.site.cx).await?;
        if let Some(pages) = segment.pages_to_save() {
            self.save_blocks(segment, pages).await;
        }
        Ok(())
    }
}

/// The sum of each prefix of `txns`, from the empty one on.
fn txn_sums(txns: &[AbortedTxn]) -> impl Iterator<Item = u32> {
    let sums = txns.iter().scan(crc32fast::Hasher::new(), |hasher, txn| {
        hasher.update(&txn.encode());
        Some(hasher.clone().finalize())
    });
    std::iter::once(0).chain(sums).map(|sum| sum.max(1))
}

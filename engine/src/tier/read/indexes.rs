//! Downloads a segment's manifest and its `.indexes` object.
//!
//! Kafka's indexes have no checksums, so a flipped bit could show an aborted transaction as
//! committed. We end the object with one, behind the sidecar, where the plug-in does not read:
//!
//! ```text
//! Kafka's indexes · the sidecar, in pages of 4096 bytes · "ODIX" · CRC-32C of all before, u32 big-endian
//! ```

use std::ops::Range;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use futures_util::future::join;

use super::size;
use crate::buf::Slice;
use crate::checksum::crc32c;
use crate::ids::Offset;
use crate::producer::txn_index::{AbortedTxn, TxnIndex};
use crate::rt::store::{StoreError, StoreErrorKind};
use crate::tier::Tier;
use crate::tier::manifest::Manifest;
use crate::tier::names::ObjectNames;

/// The manifest and the indexes of a remote segment.
pub struct SegmentIndexes {
    pub manifest: Manifest,
    bytes: Slice,
    pub(super) txns: TxnIndex,
}

/// Completes the `.indexes` object of an upload with its checksum.
pub fn append_indexes_checksum(object: &mut Vec<u8>) {
    object.extend_from_slice(MAGIC);
    let crc = crc32c(object);
    object.extend_from_slice(&crc.to_be_bytes());
}

impl SegmentIndexes {
    fn decode(names: &ObjectNames, manifest: &[u8], bytes: Slice) -> Result<Self, StoreError> {
        let manifest =
            Manifest::decode(manifest).map_err(|error| damaged(&names.manifest, error))?;
        let (end, len) = (manifest.indexes.end(), bytes.len());
        if end > len as u64 {
            let reason = format!("it has {len} bytes, but its manifest describes {end}");
            return Err(damaged(&names.indexes, reason));
        }
        // The length alone decides, so that damage to the magic cannot switch the check off.
        if (len - size(end)) % PAGE_BYTES == TRAILER_BYTES
            || bytes[..len.saturating_sub(4)].ends_with(MAGIC)
        {
            let (body, crc) = bytes.split_at(len - 4);
            if crc != crc32c(body).to_be_bytes() {
                return Err(damaged(&names.indexes, "it does not match its checksum"));
            }
        }
        let mut indexes = Self { manifest, bytes, txns: TxnIndex::default() };
        if let Some(range) = &indexes.manifest.indexes.transaction {
            let txns = TxnIndex::decode(indexes.part(range), Offset(0));
            indexes.txns = txns.map_err(|error| damaged(&names.indexes, error))?;
        }
        Ok(indexes)
    }

    /// The state of the producers at the segment's end, as a `.snapshot` file.
    #[must_use]
    pub fn producer_snapshot(&self) -> &[u8] {
        self.part(&self.manifest.indexes.producer_snapshot)
    }

    /// The leader epochs up to the segment's end, as a `leader-epoch-checkpoint` file.
    #[must_use]
    pub fn leader_epochs(&self) -> &[u8] {
        self.part(&self.manifest.indexes.leader_epoch)
    }

    /// The transactions that a marker in this segment aborted.
    #[must_use]
    pub fn aborted(&self) -> &[AbortedTxn] {
        self.txns.entries()
    }

    /// Our sidecar's file; empty if Kafka uploaded the segment.
    pub(super) fn sidecar(&self) -> &[u8] {
        &self.bytes[size(self.manifest.indexes.end())..]
    }

    pub(super) fn part(&self, range: &Range<u64>) -> &[u8] {
        self.bytes.get(size(range.start)..size(range.end)).unwrap_or_default()
    }
}

impl Tier {
    /// Downloads the manifest and the indexes of a segment, in one round trip as a rule. The result
    /// is not cached.
    ///
    /// # Errors
    /// When the store fails, or one of the two objects is missing or damaged.
    pub fn segment_indexes<'a>(
        &'a self,
        names: &'a ObjectNames,
    ) -> LocalBoxFuture<'a, Result<Rc<SegmentIndexes>, StoreError>> {
        Box::pin(async move {
            let expected = expected_bytes(128 << 20);
            let limit = super::Limits::of(self).reservation;
            let _memory =
                self.memory.reserve(crate::tier::Purpose::Read, expected.min(limit)).await;
            self.download_indexes(names, expected).await.map(Rc::new)
        })
    }

    /// Repeats the download once after damage, which may have happened on the way.
    pub(super) async fn download_indexes(
        &self,
        names: &ObjectNames,
        expected: usize,
    ) -> Result<SegmentIndexes, StoreError> {
        let download = async || {
            let manifest = self.download(&names.manifest, 0..Manifest::BYTES_MAX);
            let (manifest, bytes) =
                join(manifest, self.download_all(&names.indexes, expected)).await;
            SegmentIndexes::decode(names, &manifest?, bytes?)
        };
        match download().await {
            Err(error) if error.kind == StoreErrorKind::Damaged => download().await,
            outcome => outcome,
        }
    }

    /// Downloads an object that probably has fewer than `expected` bytes.
    async fn download_all(&self, key: &str, expected: usize) -> Result<Slice, StoreError> {
        let bytes = self.download(key, 0..expected as u64).await?;
        if bytes.len() < expected {
            return Ok(bytes);
        }
        drop(bytes);
        match self.retry(ATTEMPTS, async |store| store.head(key).await).await? {
            len @ ..=BYTES_MAX => {
                let is_large = len > expected as u64 + super::Limits::of(self).range;
                let _turn = if is_large { Some(self.reader.large_turn.lock().await) } else { None };
                self.download(key, 0..len).await
            }
            len => Err(damaged(key, format!("it has {len} bytes, and the limit is {BYTES_MAX}"))),
        }
    }

    async fn download(&self, key: &str, range: Range<u64>) -> Result<Slice, StoreError> {
        let bytes = self.retry(ATTEMPTS, async |store| store.get(key, range.clone()).await).await;
        bytes.map_err(|error| naming(key, error))
    }
}

/// An upper estimate for the `.indexes` of a segment: Kafka's two indexes take 20 bytes for each
/// `index.interval.bytes`, which is 4096 by default.
pub(super) fn expected_bytes(segment_bytes: u32) -> usize {
    segment_bytes as usize / 160 + (32 << 10)
}

pub(super) fn damaged(key: &str, reason: impl std::fmt::Display) -> StoreError {
    let message = format!("object {key} is damaged: {reason}");
    StoreError { kind: StoreErrorKind::Damaged, message }
}

/// Says which object an error is about, if it is about one.
pub(super) fn naming(key: &str, error: StoreError) -> StoreError {
    match error.kind {
        StoreErrorKind::NotFound => {
            StoreError { kind: error.kind, message: format!("object {key} is missing") }
        }
        StoreErrorKind::Damaged => damaged(key, error.message),
        _ => error,
    }
}

/// The attempts of one download. The client's next fetch starts another.
pub(super) const ATTEMPTS: u32 = 3;
/// The largest `.indexes` object. Kafka's default limit for one index is 10 MiB.
const BYTES_MAX: u64 = 128 << 20;
const MAGIC: &[u8; 4] = b"ODIX";
const TRAILER_BYTES: usize = 8;
const PAGE_BYTES: usize = 4096;

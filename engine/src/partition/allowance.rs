//! Keeps the decompression and recompression of clients' batches from holding a core.
//!
//! A request has an [`Allowance`] of work on the core, and its other batches are validated on the core's computing
//! threads. An append holds its log's append lock meanwhile, which keeps the order of appends.

use std::cell::{Cell, OnceCell};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, PoisonError};

use config::TopicConfig;

use super::Partition;
use crate::batch::Scratch;
use crate::batch::header::{ATTRIBUTES, BatchHeader};
use crate::batch::validate::{
    Origin, REQUEST_GROWTH_MAX, REQUEST_OPENED_BYTES, ValidateError, ValidateOptions,
    ValidatedBatches, validate,
};
use crate::buf::Slice;
use crate::compress::{Codec, Compression};
use crate::rt::Computation;

/// The work that the batches of one request have caused for one core.
#[derive(Debug, Default)]
pub struct Allowance {
    /// The work on the core itself. An item is about two microseconds.
    items: Cell<usize>,
    /// By how many bytes its batches have outgrown [`REQUEST_GROWTH_MAX`] on other threads.
    excess_bytes: OnceCell<Arc<AtomicI64>>,
}

impl Allowance {
    /// How many bytes a batch may expand to on the core. `None` if it belongs on another thread.
    pub(super) fn grant(&self, work: Work) -> Option<usize> {
        let items = REQUEST_ITEMS.saturating_sub(self.items.get()).max(HANDOVER_ITEMS);
        (work.items(0) <= items).then(|| (items - work.fixed) * work.bytes_per_item)
    }

    pub(super) fn spend(&self, items: usize) {
        self.items.update(|spent| spent + items);
    }
}

/// What decompressing or recompressing a batch costs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    /// The items that do not depend on the decompressed size.
    fixed: usize,
    bytes_per_item: usize,
    /// A guess of the decompressed size.
    likely_bytes: usize,
}

impl Work {
    /// Returns `None` if the batch is not compressed, and stays so.
    #[inline]
    pub(super) fn of(records: &[u8], origin: Origin, config: &TopicConfig) -> Option<Self> {
        let is_compressed = records.get(ATTRIBUTES + 1).is_some_and(|low| low & CODEC_BITS != 0);
        match config.compression_type {
            config::CompressionType::Producer if !is_compressed => None,
            _ => Self::estimate(records, origin, config),
        }
    }

    #[inline(never)]
    fn estimate(records: &[u8], origin: Origin, config: &TopicConfig) -> Option<Self> {
        let header = BatchHeader::decode(records).ok().filter(|_| origin == Origin::Client)?;
        let source = header.attributes.codec()?;
        let target = compression(config).map(Compression::codec).filter(|it| *it != source);
        let (setup, bytes_per_item) = match (source, target) {
            (_, Some(Codec::Gzip)) => (ENCODER_ITEMS, 64),
            (_, Some(Codec::Zstd)) => (ENCODER_ITEMS, 128),
            (_, Some(_)) => (ENCODER_ITEMS, 512),
            (Codec::Gzip, None) => (1, 1024),
            (Codec::Snappy | Codec::Zstd, None) => (1, 2048),
            (Codec::Lz4, None) => (1, 4096),
            (Codec::None, None) => return None,
        };
        let fixed = setup + usize::try_from(header.records_count).unwrap_or(0) / RECORDS_PER_ITEM;
        let (fixed, likely_bytes) = match source {
            Codec::None => (fixed + records.len() / bytes_per_item, 0),
            _ => (fixed, records.len() * USUAL_RATIO),
        };
        Some(Self { fixed, bytes_per_item, likely_bytes })
    }

    /// The cost if the batch expands to `bytes`. A decoder also works for input that expands to nothing.
    pub(super) fn items(self, bytes: usize) -> usize {
        self.fixed + bytes.max(self.likely_bytes).div_ceil(self.bytes_per_item)
    }
}

impl Partition {
    /// Waits until the core may do another piece of this work. Without the lock, all appends that had yielded
    /// would continue in the same step.
    pub(super) async fn take_turn(&self) {
        let _turn = self.cx.validation.turn.lock().await;
        self.cx.rt.yield_now().await;
    }

    /// Validates a batch on another thread. `options` must not ask for schema ids, which only the core knows.
    pub(super) async fn validate_aside(
        &self,
        records: Slice,
        options: ValidateOptions,
        allowance: &Allowance,
    ) -> Result<ValidatedBatches, ValidateError> {
        let excess = Arc::clone(allowance.excess_bytes.get_or_init(Arc::default));
        let work = move |scratch: &mut Scratch| {
            // The first batch always passes, so a producer that retries gets on.
            if excess.load(Ordering::Relaxed) >= REQUEST_OPENED_BYTES {
                return Err(ValidateError::OverAllowance);
            }
            let (validated, bytes) = scratch.measure(|it| validate(&records, &options, it));
            let usual = REQUEST_GROWTH_MAX * records.len() as i64;
            excess.fetch_add(bytes as i64 - usual, Ordering::Relaxed);
            validated
        };
        self.aside(work).await
    }

    /// Runs `work` on one of the core's computing threads. Jobs that wait hold no scratch memory, so there is at
    /// most one for each thread.
    pub(super) async fn aside<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Scratch) -> T + Send + 'static,
    ) -> T {
        let spare = Arc::clone(&self.cx.validation.spare);
        let job = move || {
            let spare = || spare.lock().unwrap_or_else(PoisonError::into_inner);
            let mut scratch = spare().pop().unwrap_or_default();
            let outcome = work(&mut scratch);
            spare().push(scratch);
            outcome
        };
        match self.cx.rt.compute(Computation::Records, job).await {
            Ok((outcome, _)) => outcome,
            // The append ends as it would if the core itself had panicked.
            Err(panicked) => std::panic::resume_unwind(Box::new(panicked.message)),
        }
    }
}

/// The compression that `compression.type` requires; `None` keeps the producer's.
pub(super) fn compression(config: &TopicConfig) -> Option<Compression> {
    let (codec, level) = match config.compression_type {
        config::CompressionType::Producer => return None,
        config::CompressionType::Uncompressed => (Codec::None, None),
        config::CompressionType::Gzip => (Codec::Gzip, Some(config.compression_gzip_level)),
        config::CompressionType::Snappy => (Codec::Snappy, None),
        config::CompressionType::Lz4 => (Codec::Lz4, Some(config.compression_lz4_level)),
        config::CompressionType::Zstd => (Codec::Zstd, Some(config.compression_zstd_level)),
    };
    let leveled = level.and_then(|level| Compression::with_level(codec, level).ok());
    Some(leveled.unwrap_or_else(|| Compression::new(codec)))
}

/// How much a compressed batch is assumed to grow when it is opened.
const USUAL_RATIO: usize = 4;
/// The cost of starting an encoder.
const ENCODER_ITEMS: usize = 16;
const RECORDS_PER_ITEM: usize = 512;
/// A request's allowance on the core, which is about a millisecond.
const REQUEST_ITEMS: usize = 512;
/// The way to another thread and back costs the core this much, so smaller batches never go there.
const HANDOVER_ITEMS: usize = 8;
/// The bits of the attributes' low byte that name the codec.
const CODEC_BITS: u8 = 7;

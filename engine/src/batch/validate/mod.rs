//! Validates batches before an append: a pure function from bytes and options to batches or an
//! error.
//!
//! ```text
//! bytes ─► frame (lengths, magic) ─► size, checksum, shape ─► records ─► as they are
//!                                                                    └─► re-sealed, recompressed
//! ```
//!
//! Records are stored as the producer sent them. As in Kafka, each record is checked, also in a compressed
//! batch, and the header's maximum timestamp is set to that of the records.
//!
//! A batch that is stored unchanged causes no allocation. A batch that is decompressed uses the
//! core's [`Scratch`], whose size [`ValidateOptions::opened_bytes_max`] bounds.

mod admit;
mod append;
mod error;
mod prefixes;
mod skim;
#[cfg(test)]
mod tests;

use smallvec::SmallVec;

pub use append::{AppendBatch, Placement};
pub use error::{
    InvalidBatch, RECORD_ERRORS_MAX, RecordError, RecordErrors, RejectedIds, RejectedRecord,
    RejectionReason, ValidateError,
};
pub(crate) use prefixes::{KnownPrefix, Prefixes};

use super::header::{BatchError, BatchView, Batches, TimestampType};
use super::scratch::Scratch;
use crate::checksum::CrcTrail;
use crate::compress::Compression;
use crate::ids::{LeaderEpoch, Offset};

/// The source of an append, which decides how much is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A Produce request: nothing is trusted, exactly one batch.
    Client,
    /// A group or transaction coordinator on this broker: may write control batches and needs no
    /// sequence.
    Coordinator,
    /// The metadata quorum's leader on this node: offsets and epoch are already in the batches.
    Controller,
    /// A follower's fetch: the leader has validated the batches and assigned their offsets.
    Replica,
}

/// The settings and state of a partition that validation depends on.
#[derive(Clone, Copy, Debug)]
pub struct ValidateOptions {
    /// The source of the append.
    pub origin: Origin,
    /// Unix ms.
    pub now: i64,
    /// The partition's leader epoch. A controller's batches must carry it. In a follower's fetch, a
    /// batch of a later epoch and all batches after it are left out (KAFKA-18723).
    pub leader_epoch: LeaderEpoch,
    /// `max.message.bytes`: largest batch from a producer, before and after recompression.
    pub message_bytes_max: usize,
    /// `segment.bytes`: a larger append fits into no segment.
    pub segment_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `compression.type` with its level; `None` stands for `producer`.
    pub compression: Option<Compression>,
    /// Whether `cleanup.policy` holds `compact`: every record needs a key.
    pub compacted: bool,
    /// Whether keys, and whether values, need a schema id that is known to be valid.
    pub schema_ids: [bool; 2],
    /// The maximum decompressed size of a batch.
    pub opened_bytes_max: usize,
    /// If set, a batch that expands to more, or that has to be rebuilt, is left to another thread with
    /// [`ValidateError::OverAllowance`].
    pub allowed_bytes: Option<usize>,
    /// `max.decompressed.message.bytes`: largest record in a client's compressed batch.
    pub record_bytes_max: usize,
    /// The expected position of the first batch in its segment file. If the batch is really appended there,
    /// the segment's block checksums can be derived from the batch's checksum without another pass.
    pub position: u64,
}

impl Default for ValidateOptions {
    /// A client's append to a topic with Kafka's defaults, at time 0.
    fn default() -> Self {
        Self {
            origin: Origin::Client,
            now: 0,
            leader_epoch: LeaderEpoch::NONE,
            message_bytes_max: 1_048_588,
            segment_bytes: 1 << 30,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: None,
            compacted: false,
            schema_ids: [false; 2],
            opened_bytes_max: OPENED_BYTES_MAX,
            allowed_bytes: None,
            record_bytes_max: RECORD_BYTES_UNLIMITED,
            position: 0,
        }
    }
}

/// The batches that passed validation. Their offsets are relative to the log end until they are
/// assigned.
#[derive(Debug, Default)]
pub struct ValidatedBatches {
    /// The batches in order: exactly one from a client, possibly none from a follower's fetch.
    pub batches: SmallVec<AppendBatch, 1>,
}

impl ValidatedBatches {
    /// Bytes to append.
    #[must_use]
    pub fn size(&self) -> usize {
        self.batches.iter().map(AppendBatch::size).sum()
    }

    /// The number of offsets that the batches use.
    #[must_use]
    pub fn offset_count(&self) -> i64 {
        self.batches.iter().map(|batch| i64::from(batch.header().last_offset_delta) + 1).sum()
    }

    /// Adds a batch whose records are stored as they lie at byte `start` of the request.
    fn push_as_is(
        &mut self,
        batch: &BatchView<'_>,
        start: usize,
        trail: CrcTrail,
    ) -> &mut AppendBatch {
        self.batches.push(AppendBatch::as_is(batch, start, trail));
        self.batches.last_mut().expect("pushed just now")
    }
}

/// Validates `bytes` and returns the batches to append.
///
/// # Errors
/// The first error, in the order in which Kafka checks. Nothing of `bytes` may be appended then.
pub fn validate(
    bytes: &[u8],
    options: &ValidateOptions,
    scratch: &mut Scratch,
) -> Result<ValidatedBatches, ValidateError> {
    let mut validated = ValidatedBatches::default();
    validate_into(bytes, options, &|_, _| None, scratch, &mut validated)?;
    Ok(validated)
}

/// Like [`validate`], but replaces the batches of `validated`, which is too large to return cheaply. After an
/// error, none of them may be appended.
pub(crate) fn validate_into(
    bytes: &[u8],
    options: &ValidateOptions,
    known_ids: KnownPrefix<'_>,
    scratch: &mut Scratch,
    validated: &mut ValidatedBatches,
) -> Result<(), ValidateError> {
    validated.batches.clear();
    let checked = match options.origin {
        Origin::Client => client(bytes, options, known_ids, scratch, validated),
        Origin::Coordinator => coordinator(bytes, options, known_ids, scratch, validated),
        Origin::Controller | Origin::Replica => placed(bytes, options, validated),
    };
    scratch.trim();
    checked?;
    let size = validated.size();
    if options.origin != Origin::Replica && size > options.segment_bytes {
        return Err(ValidateError::RecordListTooLarge { size, limit: options.segment_bytes });
    }
    Ok(())
}

fn client(
    bytes: &[u8],
    options: &ValidateOptions,
    known_ids: KnownPrefix<'_>,
    scratch: &mut Scratch,
    validated: &mut ValidatedBatches,
) -> Result<(), ValidateError> {
    let mut batches = Batches::new(bytes);
    let batch = match batches.next() {
        // Like Kafka, treat a truncated first batch as no batch. A retry cannot help: the client
        // announced fewer bytes than the batch has.
        None | Some(Err(BatchError::Truncated { .. })) => return Err(InvalidBatch::NoBatch.into()),
        Some(Err(BatchError::Magic { magic: magic @ 0..=1 })) => {
            return Err(InvalidBatch::OldMagic { magic }.into());
        }
        Some(batch) => batch?,
    };
    let rest = &bytes[batches.position()..];
    if !rest.is_empty() {
        // Kafka drops an incomplete batch at the end. We reject it rather than acknowledge half a
        // request.
        BatchView::decode(rest)?;
        return Err(InvalidBatch::SeveralBatches.into());
    }
    if batch.base_offset != Offset::ZERO {
        return Err(unless_corrupt(
            &batch,
            InvalidBatch::BaseOffset { base_offset: batch.base_offset }.into(),
        ));
    }
    let admitted = admit::admit(&batch, 0, options, known_ids, scratch, validated);
    admitted.map_err(|error| unless_corrupt(&batch, error))
}

fn coordinator(
    bytes: &[u8],
    options: &ValidateOptions,
    known_ids: KnownPrefix<'_>,
    scratch: &mut Scratch,
    validated: &mut ValidatedBatches,
) -> Result<(), ValidateError> {
    let mut batches = Batches::new(bytes);
    loop {
        let start = batches.position();
        let Some(batch) = batches.next() else { break };
        admit::admit(&batch?, start, options, known_ids, scratch, validated)?;
    }
    if validated.batches.is_empty() {
        return Err(InvalidBatch::NoBatch.into());
    }
    Ok(())
}

/// Validates batches that already have offsets and epochs: only lengths, checksums and order are
/// checked.
fn placed(
    bytes: &[u8],
    options: &ValidateOptions,
    validated: &mut ValidatedBatches,
) -> Result<(), ValidateError> {
    let replica = options.origin == Origin::Replica;
    let mut last: Option<Offset> = None;
    let mut batches = Batches::new(bytes);
    loop {
        let start = batches.position();
        let batch = match batches.next() {
            None => break,
            // A fetch response may end in the middle of a batch.
            Some(Err(BatchError::Truncated { .. })) if replica => break,
            Some(batch) => batch?,
        };
        if replica && batch.leader_epoch > options.leader_epoch {
            break;
        }
        if !replica && batch.leader_epoch != options.leader_epoch {
            let (found, expected) = (batch.leader_epoch, options.leader_epoch);
            return Err(InvalidBatch::LeaderEpoch { found, expected }.into());
        }
        if !replica {
            admit::check_size(&batch, options)?;
        }
        let trail = admit::check_checksum(&batch, options.position + start as u64)?;
        let (first, next) = (batch.base_offset, batch.last_offset());
        if next < first || last.is_some_and(|last| first <= last) {
            return Err(unless_corrupt(&batch, InvalidBatch::OffsetOrder { last, first }.into()));
        }
        last = Some(next);
        validated.push_as_is(&batch, start, trail);
    }
    if validated.batches.is_empty() && !replica {
        return Err(InvalidBatch::NoBatch.into());
    }
    Ok(())
}

/// Reports a checksum error instead of `error` if the batch is damaged, because the client then
/// retries.
fn unless_corrupt(batch: &BatchView<'_>, error: ValidateError) -> ValidateError {
    let too_large = matches!(error, ValidateError::MessageTooLarge { .. });
    if too_large { error } else { admit::check_checksum(batch, 0).err().unwrap_or(error) }
}

/// The maximum decompressed size of a batch in a topic whose `max.message.bytes` is
/// `message_bytes_max`.
#[must_use]
pub fn opened_bytes_max(message_bytes_max: usize) -> usize {
    let opened = message_bytes_max.saturating_mul(OPENED_PER_MESSAGE_BYTE);
    // The lengths inside a batch are `i32`.
    opened.clamp(OPENED_BYTES_MAX, i32::MAX as usize)
}

/// The default of `max.decompressed.message.bytes`: Java's largest array.
const RECORD_BYTES_UNLIMITED: usize = 2_147_483_639;
/// The lowest limit for a batch's decompressed size: 32 times the default `max.message.bytes`,
/// which covers text that compresses very well.
pub const OPENED_BYTES_MAX: usize = 32 << 20;
/// With a larger `max.message.bytes`, the decompressed size may be this multiple of it. A thread
/// briefly holds all of that in memory.
const OPENED_PER_MESSAGE_BYTE: usize = 8;
/// What the batches of one request may expand to on the other threads of one core, beside
/// [`REQUEST_GROWTH_MAX`] times their size.
pub(crate) const REQUEST_OPENED_BYTES: i64 = 256 << 20;
pub(crate) const REQUEST_GROWTH_MAX: i64 = 32;

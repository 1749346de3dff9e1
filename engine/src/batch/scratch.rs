//! Memory that a core reuses from batch to batch.

use super::header::BatchView;
use super::search::SearchError;
use crate::compress::{Codec, Codecs, DecompressError};

/// Reusable codec contexts and a buffer for the last decompressed batch. One per core.
#[derive(Debug, Default)]
pub struct Scratch {
    codecs: Codecs,
    opened: Vec<u8>,
    /// How much the last decompression has produced. A failure counts as its limit.
    last_bytes: usize,
}

impl Scratch {
    /// The codecs, for other work of this core.
    pub fn codecs(&mut self) -> &mut Codecs {
        &mut self.codecs
    }

    /// The uncompressed records of `batch`: its own payload, or the payload decompressed to at most
    /// `limit` bytes.
    ///
    /// # Errors
    /// If the payload cannot be decompressed, or its codec is unknown.
    pub fn open<'a>(
        &'a mut self,
        batch: &BatchView<'a>,
        limit: usize,
    ) -> Result<&'a [u8], SearchError> {
        let id = batch.attributes.codec_id();
        match batch.attributes.codec().ok_or(SearchError::Codec { id })? {
            Codec::None => Ok(batch.payload()),
            codec => Ok(self.decompress(codec, batch.payload(), limit)?.0),
        }
    }

    /// Frees the buffer if an unusually large batch has grown it.
    pub(crate) fn trim(&mut self) {
        if self.opened.capacity() > KEPT_BYTES_MAX {
            self.opened = Vec::new();
        }
    }

    /// Decompresses `payload` to at most `limit` bytes. Also returns the codecs, for recompressing
    /// it.
    pub(super) fn decompress(
        &mut self,
        codec: Codec,
        payload: &[u8],
        limit: usize,
    ) -> Result<(&[u8], &mut Codecs), DecompressError> {
        self.trim();
        let Self { codecs, opened, last_bytes } = self;
        *last_bytes = limit;
        *last_bytes = codecs.decompress_into(codec, payload, limit, opened)?;
        Ok((&opened[..*last_bytes], codecs))
    }

    /// Runs `work`, and also returns the bytes of the batch that it has decompressed, if any.
    pub(crate) fn measure<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> (T, usize) {
        self.last_bytes = 0;
        (work(self), self.last_bytes)
    }
}

/// Buffers up to this size are kept between batches: one ordinary batch, decompressed.
const KEPT_BYTES_MAX: usize = 2 << 20;

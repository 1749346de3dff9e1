//! How the bytes of a segment file map to the bytes of its object.
//!
//! The plug-in cuts a file into chunks of one size. Plain chunks are stored as they are, and a
//! compressed chunk is one zstd frame.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wire::cursor::Cursor;
use wire::writer::Writer;
use zstd::zstd_safe;

use super::record::FormatError;

/// The chunk index of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunks {
    chunk_bytes: u64,
    file_bytes: u64,
    /// Where each compressed chunk ends in the object.
    stored_ends: Option<Vec<u64>>,
}

impl Chunks {
    /// The index of an object that equals its file.
    #[must_use]
    pub fn plain(chunk_bytes: u64, file_bytes: u64) -> Self {
        Self { chunk_bytes: chunk_bytes.max(1), file_bytes, stored_ends: None }
    }

    /// The index of an object whose chunks were compressed to `stored_sizes`.
    ///
    /// # Panics
    /// Unless there is one size for each chunk.
    #[must_use]
    pub fn compressed(chunk_bytes: u64, file_bytes: u64, stored_sizes: Vec<u32>) -> Self {
        let plain = Self::plain(chunk_bytes, file_bytes);
        assert_eq!(stored_sizes.len() as u64, plain.count(), "one size for each chunk");
        let ends = stored_sizes.into_iter().scan(0, |end, size| {
            *end += u64::from(size);
            Some(*end)
        });
        Self { stored_ends: Some(ends.collect()), ..plain }
    }

    /// The size of every chunk but the last, before compression.
    #[must_use]
    pub fn chunk_bytes(&self) -> u64 {
        self.chunk_bytes
    }

    /// The size of the segment file.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// The size of the object.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.stored_start(self.count())
    }

    /// The memory that the index takes besides itself.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.stored_ends.as_ref().map_or(0, |ends| ends.capacity() * size_of::<u64>())
    }

    /// The whole chunks that hold `original`: their range in the file, and in the object. What lies
    /// behind the file's end is left out.
    #[must_use]
    pub fn covering(&self, original: Range<u64>) -> (Range<u64>, Range<u64>) {
        let end = original.end.min(self.file_bytes);
        let last = end.div_ceil(self.chunk_bytes);
        let first = if original.start < end { original.start / self.chunk_bytes } else { last };
        (self.start(first)..self.start(last), self.stored_start(first)..self.stored_start(last))
    }

    fn count(&self) -> u64 {
        self.file_bytes.div_ceil(self.chunk_bytes)
    }

    fn start(&self, chunk: u64) -> u64 {
        chunk.saturating_mul(self.chunk_bytes).min(self.file_bytes)
    }

    fn stored_start(&self, chunk: u64) -> u64 {
        match &self.stored_ends {
            Some(ends) if chunk > 0 => ends[chunk as usize - 1],
            _ => self.start(chunk),
        }
    }

    /// The value of the manifest's `chunkIndex`.
    pub(super) fn json(&self) -> String {
        let (chunk, file) = (self.chunk_bytes, self.file_bytes);
        let sizes = format!(r#""originalChunkSize":{chunk},"originalFileSize":{file}"#);
        if self.stored_ends.is_some() {
            let stored = STANDARD.encode(pack(&self.encode_sizes()));
            return format!(r#"{{"type":"variable",{sizes},"transformedChunks":"{stored}"}}"#);
        }
        let last = file - self.start(self.count().saturating_sub(1));
        let stored =
            format!(r#""transformedChunkSize":{chunk},"finalTransformedChunkSize":{last}"#);
        format!(r#"{{"type":"fixed",{sizes},{stored}}}"#)
    }

    /// The count; a base and a width; each size but the last above the base; the last size.
    fn encode_sizes(&self) -> Vec<u8> {
        let size = |chunk| (self.stored_start(chunk + 1) - self.stored_start(chunk)) as u32;
        let sizes: Vec<u32> = (0..self.count()).map(size).collect();
        let mut w = Writer::new();
        w.u32(sizes.len() as u32);
        let Some((last, others)) = sizes.split_last() else { return w.into_bytes() };
        if let Some((base, max)) = others.iter().min().zip(others.iter().max()) {
            let unused = ((max - base).leading_zeros() as usize / 8).min(3);
            w.u32(*base);
            w.i8(4 - unused as i8);
            others.iter().for_each(|size| w.bytes(&(size - base).to_be_bytes()[unused..]));
        }
        w.u32(*last);
        w.into_bytes()
    }

    /// This plain index, with the sizes in a manifest's `transformedChunks`.
    pub(super) fn with_sizes(&self, text: &str) -> Result<Self, FormatError> {
        let bad = |why: &str| FormatError(format!("transformedChunks {why}"));
        let (count, chunk) = (self.count(), self.chunk_bytes.min(self.file_bytes));
        if count > CHUNKS_MAX || chunk > PACKED_CHUNK_BYTES_MAX {
            return Err(FormatError(format!(
                "the segment has {count} compressed chunks of {chunk} bytes, but the limits are \
                 {CHUNKS_MAX} chunks and {PACKED_CHUNK_BYTES_MAX} bytes"
            )));
        }
        let packed = STANDARD.decode(text).map_err(|_| bad("is not base64"))?;
        let mut bytes = Vec::with_capacity(13 + 4 * count as usize);
        zstd_safe::decompress(&mut bytes, &packed).map_err(|_| bad("cannot be decompressed"))?;
        let cur = &mut Cursor::new(&bytes);
        if u64::from(cur.u32()?) != count {
            return Err(bad(&format!("does not have {count} sizes")));
        }
        let mut sizes = Vec::with_capacity(count as usize);
        if count > 1 {
            let (base, width) = (cur.u32()?, usize::from(cur.u8()?));
            if !(1..=4).contains(&width) {
                return Err(bad(&format!("has sizes of {width} bytes")));
            }
            for _ in 1..count {
                let above = cur.take(width)?.iter().fold(0, |n, byte| n << 8 | u32::from(*byte));
                sizes.push(base.saturating_add(above));
            }
        }
        if count > 0 {
            sizes.push(cur.u32()?);
        }
        // Readers allocate what they download.
        if sizes.iter().any(|size| u64::from(*size) > 2 * chunk + 1024) {
            return Err(bad("has a size that no chunk can have"));
        }
        Ok(Self::compressed(self.chunk_bytes, self.file_bytes, sizes))
    }
}

/// Compresses one chunk to a frame that states its size, as the plug-in requires.
#[must_use]
pub fn pack(chunk: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(chunk.len()));
    zstd_safe::compress(&mut frame, chunk, zstd_safe::CLEVEL_DEFAULT)
        .expect("the frame holds the worst case");
    frame
}

/// Decompresses consecutive chunks.
///
/// # Errors
/// Unless they hold exactly `original_bytes`.
pub fn unpack(stored: &[u8], original_bytes: usize) -> Result<Vec<u8>, String> {
    let mut original = Vec::with_capacity(original_bytes);
    match zstd_safe::decompress(&mut original, stored) {
        Ok(len) if len == original_bytes => Ok(original),
        Ok(len) => Err(format!("the chunks hold {len} bytes instead of {original_bytes}")),
        Err(code) => {
            Err(format!("a chunk cannot be decompressed: {}", zstd_safe::get_error_name(code)))
        }
    }
}

/// The largest segment in chunks of 8 KiB.
const CHUNKS_MAX: u64 = 1 << 18;

/// A reader holds at least one whole chunk in memory.
const PACKED_CHUNK_BYTES_MAX: u64 = 256 << 20;

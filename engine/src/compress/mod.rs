//! The five codecs of Kafka's record batches, as its own clients and librdkafka write them.
//!
//! Everything here works on whole payloads: a batch is bounded by `max.message.bytes`, and its
//! decompressed size by the caller's limit. Decompression grows its output in steps and stops at
//! the limit, so a bomb costs at most the limit plus a codec's fixed state (gzip 48 KiB, zstd 160 KiB).
//! Each decoder writes straight into the output, which also serves as its window.
//!
//! A [`Codecs`] keeps the reusable state; one per core is enough.

mod gzip;
mod lz4;
mod snappy;
mod zstd;

use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// How the records of a batch are compressed: bits 0–2 of its attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Codec {
    /// No compression.
    None = 0,
    /// Gzip (RFC 1952). A payload may consist of several concatenated gzip members.
    Gzip = 1,
    /// Raw, or in the framing of snappy-java ("Xerial").
    Snappy = 2,
    /// LZ4 frame.
    Lz4 = 3,
    /// Zstandard (KIP-110).
    Zstd = 4,
}

impl Codec {
    /// Every codec, in the order of their ids.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec with this id, if there is one.
    #[must_use]
    pub fn from_id(id: u8) -> Option<Self> {
        Self::ALL.get(usize::from(id)).copied()
    }

    /// The id in a batch's attributes.
    #[must_use]
    pub fn id(self) -> u8 {
        self as u8
    }

    /// The name that Kafka's `compression.type` uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Levels that Kafka's configuration accepts (KIP-390); `None` for codecs without levels.
    /// Gzip also takes −1, its default.
    #[must_use]
    pub fn levels(self) -> Option<RangeInclusive<i32>> {
        match self {
            Self::None | Self::Snappy => None,
            Self::Gzip => Some(1..=9),
            Self::Lz4 => Some(1..=17),
            Self::Zstd => Some(-131_072..=22),
        }
    }
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Codec {
    type Err = UnknownCodec;

    fn from_str(name: &str) -> Result<Self, UnknownCodec> {
        let codec = Self::ALL.into_iter().find(|codec| codec.name() == name);
        codec.ok_or_else(|| UnknownCodec(name.to_owned()))
    }
}

/// There is no codec of this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown compression {0:?}: none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCodec(pub String);

/// A codec and its compression level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compression {
    codec: Codec,
    /// `None` = the codec's default.
    level: Option<i32>,
}

impl Compression {
    /// `codec` at its default level.
    #[must_use]
    pub fn new(codec: Codec) -> Self {
        Self { codec, level: None }
    }

    /// `codec` at `level`. The lz4 encoder has only one level, and uses it for every value.
    ///
    /// # Errors
    /// If `level` is outside Kafka's range for the codec, or the codec has no levels.
    pub fn with_level(codec: Codec, level: i32) -> Result<Self, LevelError> {
        let default = codec == Codec::Gzip && level == -1;
        match codec.levels() {
            _ if default => Ok(Self::new(codec)),
            Some(range) if range.contains(&level) => Ok(Self { codec, level: Some(level) }),
            range => Err(LevelError { codec, level, range }),
        }
    }

    #[must_use]
    pub fn codec(self) -> Codec {
        self.codec
    }
}

/// A compression level outside the codec's range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{codec} does not support compression level {level} (range {range:?})")]
pub struct LevelError {
    pub codec: Codec,
    /// The requested level.
    pub level: i32,
    /// The valid levels; `None` if the codec has no levels.
    pub range: Option<RangeInclusive<i32>>,
}

/// Why a payload could not be decompressed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecompressError {
    /// The decompressed payload exceeds the caller's limit. Its full size is unknown.
    #[error("{codec} payload decompresses to more than {limit} bytes")]
    TooLarge {
        codec: Codec,
        /// The limit in bytes.
        limit: usize,
    },
    /// The payload is not valid for its codec.
    #[error("{codec} payload is corrupt: {reason}")]
    Broken {
        /// The codec that the batch declares.
        codec: Codec,
        /// The decoder's error.
        reason: io::Error,
    },
}

/// Reusable codec contexts, which are expensive to create. Owned by one core.
#[derive(Default)]
pub struct Codecs {
    gzip: gzip::Decoder,
    zstd: zstd::Contexts,
}

impl Codecs {
    /// Decompresses `payload` into `out`, replacing its contents, up to `limit` bytes.
    ///
    /// # Errors
    /// [`DecompressError`]; `out` is empty then.
    pub fn decompress(
        &mut self,
        codec: Codec,
        payload: &[u8],
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), DecompressError> {
        let len = self.decompress_into(codec, payload, limit, out);
        out.truncate(len.as_ref().map_or(0, |len| *len));
        len.map(drop)
    }

    /// Decompresses `payload` into the start of `buffer`, and returns the size. The buffer only grows, so one
    /// that is reused need not be zeroed again.
    pub(crate) fn decompress_into(
        &mut self,
        codec: Codec,
        payload: &[u8],
        limit: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<usize, DecompressError> {
        let out = &mut Output { buffer, len: 0, limit };
        let outcome = match codec {
            Codec::None => out.append(payload),
            Codec::Gzip => self.gzip.decompress(payload, out),
            Codec::Snappy => snappy::decompress(payload, out),
            Codec::Lz4 => lz4::decompress(payload, out),
            Codec::Zstd => self.zstd.decompress(payload, out),
        };
        outcome.map(|()| out.len).map_err(|failure| match failure {
            CodecError::TooLarge => DecompressError::TooLarge { codec, limit },
            CodecError::Broken(reason) => DecompressError::Broken { codec, reason },
        })
    }

    /// Appends the compressed form of `payload` to `out`.
    pub fn compress(&mut self, to: Compression, payload: &[u8], out: &mut Vec<u8>) {
        match to.codec {
            Codec::None => out.extend_from_slice(payload),
            Codec::Gzip => gzip::compress(to.level, payload, out),
            Codec::Snappy => snappy::compress(payload, out),
            Codec::Lz4 => lz4::compress(payload, out),
            Codec::Zstd => self.zstd.compress(to.level, payload, out),
        }
    }
}

/// Rejects the forms of a codec that we can decompress, but Kafka and its consumers cannot.
pub(crate) fn check_portable(codec: Codec, payload: &[u8]) -> Result<(), DecompressError> {
    let problem = match codec {
        Codec::Lz4 => lz4::unportable(payload),
        Codec::Zstd => zstd::unportable(payload),
        Codec::None | Codec::Gzip | Codec::Snappy => None,
    };
    problem
        .map_or(Ok(()), |why| Err(DecompressError::Broken { codec, reason: io::Error::other(why) }))
}

impl fmt::Debug for Codecs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codecs").finish_non_exhaustive()
    }
}

/// The error of a single codec. The caller adds the codec and the limit.
#[derive(Debug)]
enum CodecError {
    TooLarge,
    Broken(io::Error),
}

impl From<io::Error> for CodecError {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

fn broken(reason: &'static str) -> CodecError {
    CodecError::Broken(io::Error::new(io::ErrorKind::InvalidData, reason))
}

/// Where a decoder writes. The first `len` bytes of the buffer are its output so far.
struct Output<'a> {
    buffer: &'a mut Vec<u8>,
    len: usize,
    limit: usize,
}

impl Output<'_> {
    /// The room after the output. It has at least `wanted` bytes, unless the limit leaves fewer.
    fn room(&mut self, wanted: usize) -> &mut [u8] {
        let (had, end) = (self.buffer.len(), self.len.saturating_add(wanted).min(self.limit));
        if had < end {
            let grown = end.max(2 * had).max(FIRST_STEP_BYTES).min(self.limit);
            self.buffer.reserve_exact(grown - had);
            self.buffer.resize(grown, 0);
        }
        let end = self.buffer.len().min(self.limit);
        &mut self.buffer[self.len..end]
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), CodecError> {
        let room = self.room(bytes.len()).get_mut(..bytes.len()).ok_or(CodecError::TooLarge)?;
        room.copy_from_slice(bytes);
        self.len += bytes.len();
        Ok(())
    }

    /// Runs a decoder that cannot resume. It returns the size that it wrote, or `None` if the room is too
    /// small. The room then grows fourfold, so all tries together decode less than 2.5 times the limit.
    fn fill(
        &mut self,
        mut guess: usize,
        mut decode: impl FnMut(&mut [u8]) -> Result<Option<usize>, CodecError>,
    ) -> Result<(), CodecError> {
        let left = self.limit - self.len;
        loop {
            let room = self.room(guess.max(1));
            let size = room.len();
            match decode(room)? {
                Some(written) => {
                    self.len += written;
                    return Ok(());
                }
                None if size == left => return Err(CodecError::TooLarge),
                None => guess = size.saturating_mul(4),
            }
        }
    }
}

/// The first guess of the compression ratio, where a payload does not declare its size.
const GUESS: usize = 8;

/// The initial size of the output buffer: that of a typical producer batch.
const FIRST_STEP_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests;

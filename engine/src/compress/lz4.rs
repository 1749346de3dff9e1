//! LZ4 frames. Kafka's Java client accepts only independent blocks, which are decoded here without a copy.

use std::io::{self, Read, Write};

use lz4_flex::block::{DecompressError, decompress_into};
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use twox_hash::XxHash32;

use super::{CodecError, GUESS, Output, broken};

/// What is left of a frame with independent blocks.
struct Frame<'a> {
    flags: u8,
    block_bytes_max: usize,
    content_bytes: Option<u64>,
    rest: &'a [u8],
}

struct Block<'a> {
    bytes: &'a [u8],
    is_compressed: bool,
    checksum: Option<u32>,
}

impl<'a> Frame<'a> {
    /// `None` unless the payload begins with a header that Kafka accepts.
    fn open(payload: &'a [u8]) -> Option<Self> {
        let header = payload.strip_prefix(&MAGIC)?;
        let (&[flags, sizes], mut rest) = header.split_first_chunk()?;
        let optional = BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM;
        if flags & !optional != INDEPENDENT_V1 || !matches!(sizes, 0x40 | 0x50 | 0x60 | 0x70) {
            return None;
        }
        let mut content_bytes = None;
        if flags & CONTENT_SIZE != 0 {
            let (size, after) = rest.split_first_chunk()?;
            (content_bytes, rest) = (Some(u64::from_le_bytes(*size)), after);
        }
        let checksum = XxHash32::oneshot(0, &header[..header.len() - rest.len()]).to_le_bytes()[1];
        let rest = rest.strip_prefix(&[checksum])?;
        Some(Self { flags, block_bytes_max: 1 << (8 + 2 * (sizes >> 4)), content_bytes, rest })
    }

    /// `None` at the end mark.
    fn next_block(&mut self) -> Result<Option<Block<'a>>, CodecError> {
        let word = self.word()?;
        let (len, is_compressed) = ((word & !UNCOMPRESSED) as usize, word & UNCOMPRESSED == 0);
        if len == 0 {
            return Ok(None);
        }
        if len > self.block_bytes_max {
            return Err(broken("a block is larger than its frame allows"));
        }
        let bytes = self.rest.split_off(..len).ok_or_else(|| broken("truncated inside a block"))?;
        Ok(Some(Block { bytes, is_compressed, checksum: self.checksum(BLOCK_CHECKSUMS)? }))
    }

    fn checksum(&mut self, flag: u8) -> Result<Option<u32>, CodecError> {
        (self.flags & flag != 0).then(|| self.word()).transpose()
    }

    fn word(&mut self) -> Result<u32, CodecError> {
        let (word, rest) = self.rest.split_first_chunk().ok_or_else(|| broken("truncated"))?;
        self.rest = rest;
        Ok(u32::from_le_bytes(*word))
    }
}

pub(super) fn decompress(payload: &[u8], out: &mut Output<'_>) -> Result<(), CodecError> {
    let Some(mut frame) = Frame::open(payload) else { return decompress_other(payload, out) };
    while let Some(Block { bytes, is_compressed, checksum }) = frame.next_block()? {
        verify(bytes, checksum)?;
        if !is_compressed {
            out.append(bytes)?;
            continue;
        }
        let most = frame.block_bytes_max;
        out.fill((bytes.len() * GUESS).min(most), |room| {
            let size = room.len().min(most);
            match decompress_into(bytes, &mut room[..size]) {
                Ok(written) => Ok(Some(written)),
                Err(DecompressError::OutputTooSmall { .. }) if size < most => Ok(None),
                Err(error) => Err(io::Error::other(error).into()),
            }
        })?;
    }
    if frame.content_bytes.is_some_and(|declared| declared != out.len as u64) {
        return Err(broken("the frame declares another size"));
    }
    verify(&out.buffer[..out.len], frame.checksum(CONTENT_CHECKSUM)?)
}

fn verify(bytes: &[u8], checksum: Option<u32>) -> Result<(), CodecError> {
    match checksum.is_none_or(|stored| stored == XxHash32::oneshot(0, bytes)) {
        true => Ok(()),
        false => Err(broken("wrong checksum")),
    }
}

/// Reads the other kinds of frames, which a log may have from a broker that did not validate them.
#[cold]
fn decompress_other(payload: &[u8], out: &mut Output<'_>) -> Result<(), CodecError> {
    let (mut decoder, mut piece) = (FrameDecoder::new(payload), [0; 4096]);
    loop {
        match decoder.read(&mut piece)? {
            0 => return Ok(()),
            read => out.append(&piece[..read])?,
        }
    }
}

/// Why some of Kafka's consumers cannot read the payload, apart from damage that decompression finds.
pub(super) fn unportable(payload: &[u8]) -> Option<&'static str> {
    let Some(mut frame) = Frame::open(payload) else {
        return Some("it is no frame with independent blocks");
    };
    while frame.next_block().ok()?.is_some() {}
    frame.checksum(CONTENT_CHECKSUM).ok()?;
    (!frame.rest.is_empty()).then_some("bytes follow the end of the frame")
}

/// Appends one frame: 64 KiB independent blocks, no checksums (the batch has its own), no content
/// size. That is byte for byte the header that Kafka's own encoder writes.
pub(super) fn compress(payload: &[u8], out: &mut Vec<u8>) {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(info, out);
    encoder.write_all(payload).expect("a Vec takes every byte");
    // Otherwise the encoder puts the content size into the header of a frame with one block.
    encoder.flush().expect("a Vec takes every byte");
    encoder.finish().expect("a Vec takes every byte");
}

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4D, 0x18];
/// The flags of version 1 with independent blocks.
const INDEPENDENT_V1: u8 = 0x60;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
/// The bit of a block's size that marks it as stored.
const UNCOMPRESSED: u32 = 1 << 31;

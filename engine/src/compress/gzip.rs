//! Gzip (RFC 1952). The framing is read here, so that one inflater serves all batches.

use std::io::{self, Write};

use flate2::{Decompress, FlushDecompress, Status};

use super::{CodecError, GUESS, Output, broken};

/// The inflater, which is created at its first use and kept.
#[derive(Default)]
pub(super) struct Decoder(Option<Decompress>);

impl Decoder {
    /// A payload may have several members.
    pub(super) fn decompress(
        &mut self,
        mut payload: &[u8],
        out: &mut Output<'_>,
    ) -> Result<(), CodecError> {
        let inflater = self.0.get_or_insert_with(|| Decompress::new(false));
        loop {
            let start = out.len;
            let stream = after_header(payload).ok_or_else(|| broken("invalid header"))?;
            let (trailer, rest) = inflate(inflater, stream, out)?
                .split_first_chunk::<8>()
                .ok_or_else(|| broken("truncated inside the checksum"))?;
            let plain = &out.buffer[start..out.len];
            let expected = (plain.len() as u64) << 32 | u64::from(crc32fast::hash(plain));
            if u64::from_le_bytes(*trailer) != expected {
                return Err(broken("wrong checksum or size"));
            }
            if rest.is_empty() {
                return Ok(());
            }
            payload = rest;
        }
    }
}

/// Returns what follows the deflate stream.
fn inflate<'a>(
    inflater: &mut Decompress,
    mut stream: &'a [u8],
    out: &mut Output<'_>,
) -> Result<&'a [u8], CodecError> {
    inflater.reset(false);
    loop {
        let (read, written) = (inflater.total_in(), inflater.total_out());
        let room = out.room(stream.len().saturating_mul(GUESS).max(1));
        // With `Finish`, a stream that ends in one call is not copied into the inflater's window.
        let status = inflater.decompress(stream, room, FlushDecompress::Finish);
        let status = status.map_err(io::Error::from)?;
        let written = (inflater.total_out() - written) as usize;
        let is_full = written == room.len();
        stream = &stream[(inflater.total_in() - read) as usize..];
        out.len += written;
        match status {
            Status::StreamEnd => return Ok(stream),
            _ if !is_full => return Err(broken("truncated inside the data")),
            _ if out.len == out.limit => return Err(CodecError::TooLarge),
            _ => {}
        }
    }
}

/// Checks a member's header, and returns what follows it.
fn after_header(member: &[u8]) -> Option<&[u8]> {
    let (&[0x1f, 0x8b, DEFLATE, flags @ ..RESERVED, ..], mut rest) =
        member.split_first_chunk::<10>()?
    else {
        return None;
    };
    if flags & EXTRA != 0 {
        let (len, extra) = rest.split_first_chunk()?;
        rest = extra.get(usize::from(u16::from_le_bytes(*len))..)?;
    }
    for _ in [NAME, COMMENT].into_iter().filter(|text| flags & text != 0) {
        rest = &rest[rest.iter().position(|byte| *byte == 0)? + 1..];
    }
    if flags & HEADER_CRC != 0 {
        let computed = crc32fast::hash(&member[..member.len() - rest.len()]).to_le_bytes();
        rest = rest.strip_prefix(&computed[..2])?;
    }
    Some(rest)
}

pub(super) fn compress(level: Option<i32>, payload: &[u8], out: &mut Vec<u8>) {
    let level = level.and_then(|level| u32::try_from(level).ok());
    let level = level.map_or_else(Default::default, flate2::Compression::new);
    let mut encoder = flate2::write::GzEncoder::new(out, level);
    let written = encoder.write_all(payload).and_then(|()| encoder.try_finish());
    written.expect("a Vec takes every byte");
}

/// The only compression method.
const DEFLATE: u8 = 8;
const HEADER_CRC: u8 = 2;
const EXTRA: u8 = 4;
const NAME: u8 = 8;
const COMMENT: u8 = 16;
/// The lowest of the flags that must not be set.
const RESERVED: u8 = 32;

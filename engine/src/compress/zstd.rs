//! Zstandard, decompressed in one call. The output buffer then serves as the window, so a frame that declares
//! a window of 128 MiB (level 22 does) needs no more memory than its content.

use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode;
use zstd::zstd_safe::{self, CCtx, DCtx, ErrorCode};

use super::{CodecError, FIRST_STEP_BYTES};

/// The zstd contexts, created at first use and kept: 160 KiB to decompress, about 1 MiB to compress
/// at level 3.
#[derive(Default)]
pub(super) struct Contexts {
    decoder: Option<DCtx<'static>>,
    encoder: Option<CCtx<'static>>,
}

impl Contexts {
    pub(super) fn decompress(
        &mut self,
        payload: &[u8],
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        let decoder = self.decoder.get_or_insert_with(DCtx::create);
        // Streaming writers, such as Kafka's, omit the size. Then guess it, and quadruple the guess
        // while it is too small: all tries together decode at most 4/3 of the limit.
        let declared = zstd_safe::get_frame_content_size(payload).ok().flatten();
        let mut capacity = match declared.map(usize::try_from) {
            Some(Ok(declared)) if declared > limit => return Err(CodecError::TooLarge),
            // A false size in the header must not allocate memory that the frame cannot fill.
            Some(Ok(declared)) => declared.min(payload.len().saturating_mul(GUESS_MAX)),
            _ => payload.len().saturating_mul(GUESS),
        };
        loop {
            capacity = capacity.clamp(FIRST_STEP_BYTES.min(limit), limit);
            out.clear();
            out.reserve_exact(capacity);
            match decoder.decompress(out, payload) {
                Ok(len) if len > limit => return Err(CodecError::TooLarge),
                Ok(_) => return Ok(()),
                Err(code) if !is_too_small(code) => {
                    let reason = zstd_safe::get_error_name(code);
                    return Err(CodecError::Broken(std::io::Error::other(reason)));
                }
                Err(_) if out.capacity() >= limit => return Err(CodecError::TooLarge),
                Err(_) => capacity = out.capacity().saturating_mul(4),
            }
        }
    }

    pub(super) fn compress(&mut self, level: Option<i32>, payload: &[u8], out: &mut Vec<u8>) {
        let level = level.unwrap_or(zstd_safe::CLEVEL_DEFAULT);
        let mut frame = Vec::with_capacity(zstd_safe::compress_bound(payload.len()));
        let encoder = self.encoder.get_or_insert_with(CCtx::create);
        let written = encoder.compress(&mut frame, payload, level);
        written.expect("the frame holds the worst case");
        out.extend_from_slice(&frame);
        if encoder.sizeof() > KEPT_BYTES_MAX {
            self.encoder = None;
        }
    }
}

fn is_too_small(code: ErrorCode) -> bool {
    zstd_safe::is_error_kind(code, ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall)
}

/// The first guess of the compression ratio, for a frame that does not declare its size.
const GUESS: usize = 8;

/// The highest compression ratio for which a declared size is allocated at the first try.
const GUESS_MAX: usize = 64;

/// The largest compression context that is kept between batches. High levels build tables of tens of MiB.
const KEPT_BYTES_MAX: usize = 8 * 1024 * 1024;

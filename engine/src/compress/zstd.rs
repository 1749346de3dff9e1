//! Zstandard, decompressed in one call. The output buffer then serves as the window, so a frame that declares
//! a window of 128 MiB (level 22 does) needs no more memory than its content.

use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode;
use zstd::zstd_safe::{self, CCtx, DCtx, ErrorCode};

use super::{CodecError, GUESS, Output};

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
        out: &mut Output<'_>,
    ) -> Result<(), CodecError> {
        let decoder = self.decoder.get_or_insert_with(DCtx::create);
        // Streaming writers, such as Kafka's, omit the size.
        let declared = zstd_safe::get_frame_content_size(payload).ok().flatten();
        let guess = match declared.map(usize::try_from) {
            Some(Ok(declared)) if declared > out.limit => return Err(CodecError::TooLarge),
            // A false size in the header must not allocate memory that the frame cannot fill.
            Some(Ok(declared)) => declared.min(payload.len().saturating_mul(GUESS_MAX)),
            _ => payload.len().saturating_mul(GUESS),
        };
        out.fill(guess, |room| match decoder.decompress(room, payload) {
            Ok(written) => Ok(Some(written)),
            Err(code) if is_too_small(code) => Ok(None),
            Err(code) => Err(std::io::Error::other(zstd_safe::get_error_name(code)).into()),
        })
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

/// Why Kafka's consumers cannot read the payload, apart from damage that decompression finds. They stream,
/// and so need memory for the window that a frame declares.
pub(super) fn unportable(mut payload: &[u8]) -> Option<&'static str> {
    while !payload.is_empty() {
        if let [0x28, 0xB5, 0x2F, 0xFD, flags, window, ..] = *payload
            && flags & SINGLE_SEGMENT == 0
            && window > WINDOW_MAX
        {
            return Some("a frame declares a window of more than 128 MiB");
        }
        payload = payload.get(zstd_safe::find_frame_compressed_size(payload).ok()?..)?;
    }
    None
}

fn is_too_small(code: ErrorCode) -> bool {
    zstd_safe::is_error_kind(code, ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall)
}

/// The flag of a frame that declares no window.
const SINGLE_SEGMENT: u8 = 0x20;
/// How a frame's header writes 128 MiB, which is the limit of zstd's streaming decoder.
const WINDOW_MAX: u8 = 17 << 3;

/// The highest compression ratio for which a declared size is allocated at the first try.
const GUESS_MAX: usize = 64;

/// The largest compression context that is kept between batches. High levels build tables of tens of MiB.
const KEPT_BYTES_MAX: usize = 8 * 1024 * 1024;

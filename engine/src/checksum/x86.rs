//! CRC-32C of short inputs, and its arithmetic, with the instructions of x86-64.
//!
//! For every call, `crc_fast` copies its parameters and computes powers that our tables have. On a short
//! input that takes as long as the bytes do.

use std::arch::x86_64::{
    _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u32, _mm_crc32_u64, _mm_cvtsi32_si128,
    _mm_cvtsi128_si64,
};

use super::{HIGH, LOW};

/// As [`super::crc32c_append`]. `None` if the input is long, or the CPU lacks the instructions.
#[inline]
pub(super) fn append(seed: u32, bytes: &[u8]) -> Option<u32> {
    if !is_short(bytes.len()) || !is_supported() {
        return None;
    }
    // SAFETY: the CPU has the function's features.
    Some(!unsafe { advance(!seed, bytes) })
}

/// As [`super::multiply`]. `None` if the CPU lacks the instructions.
#[inline]
pub(super) fn multiply(a: u32, b: u32) -> Option<u32> {
    if !is_supported() {
        return None;
    }
    // SAFETY: the CPU has the function's features.
    Some(unsafe { product(a, b) })
}

#[inline]
fn is_short(len: usize) -> bool {
    len <= TINY_BYTES_MAX || (len <= SHORT_BYTES_MAX && !is_x86_feature_detected!("vpclmulqdq"))
}

#[inline]
fn is_supported() -> bool {
    is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq")
}

#[target_feature(enable = "sse4.2,pclmulqdq")]
fn advance(mut state: u32, mut bytes: &[u8]) -> u32 {
    if bytes.len() >= LANES_BYTES_MIN {
        // The CPU runs three of these instructions at once, if none needs another's result.
        let (steps, _) = bytes.as_chunks::<STEP_BYTES>();
        let count = steps.len() / 3;
        let (mut a, mut b, mut c) = (u64::from(state), 0, 0);
        for ((x, y), z) in steps[..count].iter().zip(&steps[count..]).zip(&steps[2 * count..]) {
            (a, b, c) = (words(a, x), words(b, y), words(c, z));
        }
        let lane_bytes = count * STEP_BYTES;
        let power = product(HIGH[lane_bytes / LOW.len()], LOW[lane_bytes % LOW.len()]);
        state = product(power, product(power, a as u32) ^ b as u32) ^ c as u32;
        bytes = &bytes[3 * lane_bytes..];
    }
    state = words(u64::from(state), bytes) as u32;
    for byte in bytes.as_chunks::<8>().1 {
        state = _mm_crc32_u8(state, *byte);
    }
    state
}

/// Advances `state` over the whole words of `bytes`.
#[inline]
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn words(mut state: u64, bytes: &[u8]) -> u64 {
    for word in bytes.as_chunks::<8>().0 {
        state = _mm_crc32_u64(state, u64::from_le_bytes(*word));
    }
    state
}

#[inline]
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn product(a: u32, b: u32) -> u32 {
    let (a, b) = (_mm_cvtsi32_si128(a.cast_signed()), _mm_cvtsi32_si128(b.cast_signed()));
    // After the shift, bit 63 is x⁰. The lower half has the terms from x³² on, which a CRC reduces.
    let wide = _mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(a, b)).cast_unsigned() << 1;
    _mm_crc32_u32(0, wide as u32) ^ (wide >> 32) as u32
}

/// For more bytes, what `crc_fast` pays for a call matters little.
const SHORT_BYTES_MAX: usize = 8192;
/// Up to here `crc_fast` uses no vectors either. With `vpclmulqdq` it needs no powers, so it gets the rest.
const TINY_BYTES_MAX: usize = 256;
/// For fewer bytes, joining three lanes takes longer than they save.
const LANES_BYTES_MIN: usize = 6 * STEP_BYTES;
/// A lane's bytes in one turn of the loop.
const STEP_BYTES: usize = 32;

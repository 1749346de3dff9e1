//! CRC-32C, as used in Kafka's formats, and arithmetic that combines checksums without rereading
//! the bytes.
//!
//! Blocks of segment files use the same CRC as batches. The price: damage within one block that
//! escapes one of the two checksums (one case in four billion) escapes the other too.

#[cfg(target_arch = "x86_64")]
mod x86;

use crc_fast::{CrcAlgorithm, Digest};
use smallvec::SmallVec;

/// CRC-32C (Castagnoli) of `bytes`, as record batches and producer snapshots carry it.
#[inline]
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc32c_append(0, bytes)
}

/// Extends `seed`, the CRC-32C of the preceding bytes, over `bytes`. A seed of 0 starts a new
/// checksum.
#[must_use]
pub fn crc32c_append(seed: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if let Some(crc) = x86::append(seed, bytes) {
        return crc;
    }
    append_any(seed, bytes)
}

/// Not inlined, so that short inputs do not pay for its stack frame.
#[inline(never)]
fn append_any(seed: u32, bytes: &[u8]) -> u32 {
    if seed == 0 {
        return crc_fast::crc32_iscsi(bytes);
    }
    // A `Digest` begins with a copy of its parameters, which a large batch would pay for each block.
    if cfg!(target_arch = "x86_64") && bytes.len() as u64 <= BLOCK_BYTES {
        return CrcShift::of(bytes.len()).combine(seed, crc_fast::crc32_iscsi(bytes));
    }
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!seed));
    digest.update(bytes);
    // The digest returns a `u64`, but the CRC has only 32 bits.
    digest.finalize() as u32
}

/// The effect that appending a known number of bytes has on the checksum of the bytes before them.
///
/// This lets a batch with a changed header get a new checksum without rereading its payload. For up to
/// 16 KiB, it is one product of two table entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrcShift {
    /// x^(8 · length) modulo the polynomial, bits reflected.
    power: u32,
}

impl CrcShift {
    /// The effect of appending `len` bytes on a checksum.
    #[must_use]
    pub fn of(len: usize) -> Self {
        match HIGH.get(len / LOW.len()) {
            Some(high) => Self { power: multiply(*high, LOW[len % LOW.len()]) },
            None => Self::of_any(len),
        }
    }

    const fn of_any(len: usize) -> Self {
        let mut power = X_TO_0;
        let (mut rest, mut exponent) = (len, 3_usize);
        while rest != 0 {
            if rest & 1 == 1 {
                power = multiply_bitwise(X_TO_2_TO[exponent % 31], power);
            }
            rest >>= 1;
            exponent += 1;
        }
        Self { power }
    }

    /// The CRC-32C of `a ++ b` from those of `a` and `b`, where `b` has this length.
    #[must_use]
    pub fn combine(self, a: u32, b: u32) -> u32 {
        multiply(self.power, a) ^ b
    }
}

/// The running CRC-32C of a sequence of bytes, recorded at its start, at each block boundary of the segment
/// file, and at its end.
///
/// Two of these values and [`CrcShift`] give the checksum of the bytes between them. So block
/// checksums are computed without rereading bytes that were just verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrcTrail {
    /// The file position at which the covered bytes begin.
    position: u64,
    sums: SmallVec<u32, 8>,
}

impl CrcTrail {
    /// Extends `seed` over `bytes`, which will be stored at `position` of their file.
    #[must_use]
    pub fn follow(seed: u32, mut bytes: &[u8], position: u64) -> Self {
        let (mut crc, before) = (seed, (position % BLOCK_BYTES) as usize);
        let mut room = BLOCK_BYTES as usize - before;
        let blocks = (before + bytes.len()).div_ceil(BLOCK_BYTES as usize);
        let mut sums = SmallVec::with_capacity(1 + blocks);
        sums.push(seed);
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            crc = crc32c_append(crc, now);
            sums.push(crc);
            (bytes, room) = (later, BLOCK_BYTES as usize);
        }
        Self { position, sums }
    }

    /// The running checksum after the last covered byte.
    #[must_use]
    pub fn end(&self) -> u32 {
        self.sums[self.sums.len() - 1]
    }

    /// The checksum of the covered bytes alone, without the seed. `behind` must have been created for their
    /// length.
    #[must_use]
    pub fn alone(&self, behind: CrcShift) -> u32 {
        behind.combine(self.sums[0], self.end())
    }

    /// The file position at which the covered bytes begin.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// For each block of the file that the bytes touch, the running checksum before and after the bytes in
    /// that block.
    pub fn steps(&self) -> impl Iterator<Item = (u32, u32)> {
        self.sums.array_windows().map(|&[before, after]| (before, after))
    }
}

/// The size of the blocks of a segment file that each have their own checksum in the sidecar.
pub const BLOCK_BYTES: u64 = 16 * 1024;

/// `a · b` modulo the polynomial of CRC-32C; bit 31 is x⁰.
fn multiply(a: u32, b: u32) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if let Some(product) = x86::multiply(a, b) {
        return product;
    }
    multiply_bitwise(a, b)
}

/// Like [`multiply`], on any CPU and at compile time.
const fn multiply_bitwise(a: u32, mut b: u32) -> u32 {
    let (mut product, mut bit) = (0, X_TO_0);
    while bit != 0 {
        if a & bit != 0 {
            product ^= b;
        }
        bit >>= 1;
        b = (b >> 1) ^ (POLYNOMIAL & (b & 1).wrapping_neg());
    }
    product
}

/// A lookup table for [`CrcShift`]: its `power` for each of the first `N` multiples of `step` bytes.
const fn powers_of<const N: usize>(step: usize) -> [u32; N] {
    let (mut powers, mut at) = ([X_TO_0; N], 0);
    while at < N {
        powers[at] = CrcShift::of_any(at * step).power;
        at += 1;
    }
    powers
}

/// The values of `CrcShift::power` for lengths of 0 to 127 bytes.
static LOW: [u32; 128] = powers_of(1);
/// The values of `CrcShift::power` for multiples of 128 bytes, up to 16 KiB.
static HIGH: [u32; 129] = powers_of(128);

const fn powers() -> [u32; 31] {
    let mut powers = [X_TO_0 >> 1; 31];
    let mut exponent = 1;
    while exponent < 31 {
        powers[exponent] = multiply_bitwise(powers[exponent - 1], powers[exponent - 1]);
        exponent += 1;
    }
    powers
}

/// Castagnoli's polynomial, bits reflected.
const POLYNOMIAL: u32 = 0x82F6_3B78;

const X_TO_0: u32 = 1 << 31;

/// x^(2^i). The polynomial is x + 1 times one of order 2³¹ − 1, so repeated squaring has a period
/// of 31.
const X_TO_2_TO: [u32; 31] = powers();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_polynomial_is_the_right_one() {
        // The standard check value of CRC-32C.
        assert_eq!(crc32c(b"123456789"), 0xE306_9283);
        assert_eq!(crc32c_append(crc32c(b"1234"), b"56789"), 0xE306_9283);
    }

    #[test]
    fn every_length_has_the_checksum_that_the_library_computes() {
        let bytes: Vec<u8> =
            (0..8_300u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        for end in 0..bytes.len() {
            let expected = crc_fast::crc32_iscsi(&bytes[..end]);
            let (a, b) = bytes[..end].split_at(end % 13);
            assert_eq!(crc32c(&bytes[..end]), expected, "{end}");
            assert_eq!(crc32c_append(crc32c(a), b), expected, "{end}");
        }
    }

    #[test]
    fn products_are_the_same_on_every_cpu() {
        let factors = || (0..32).map(|bit| 1 << bit).chain([0, u32::MAX]).chain(HIGH);
        for (a, b) in factors().flat_map(|a| factors().map(move |b| (a, b))) {
            assert_eq!(multiply(a, b), multiply_bitwise(a, b), "{a:#x} and {b:#x}");
        }
    }

    #[test]
    fn parts_combine() {
        let bytes: Vec<u8> =
            (0..100_000u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        for (cut, end) in [(0, 0), (0, 9), (4, 17), (40, 40), (40, 41), (40, 65_536), (99, 100_000)]
        {
            let (a, b) = bytes[..end].split_at(cut);
            let combined = CrcShift::of(b.len()).combine(crc32c(a), crc32c(b));
            assert_eq!(combined, crc32c(&bytes[..end]), "{cut} of {end}");
            assert_eq!(crc32c_append(crc32c(a), b), combined);
        }
        assert_eq!(CrcShift::of(usize::MAX), CrcShift { power: slow_power(usize::MAX) });
    }

    fn slow_power(len: usize) -> u32 {
        let (mut power, mut square, mut rest) = (X_TO_0, X_TO_2_TO[3], len);
        while rest != 0 {
            if rest & 1 == 1 {
                power = multiply(power, square);
            }
            square = multiply(square, square);
            rest >>= 1;
        }
        power
    }
}

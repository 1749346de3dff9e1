//! Checksums.

use std::hint::black_box;

use engine::checksum::{BLOCK_BYTES, CrcTrail, crc32c};

use super::Op;

/// The checksum of a batch.
#[must_use]
pub fn sum(len: usize) -> Op {
    let bytes = bytes(len);
    Op::new(move || {
        black_box(crc32c(black_box(&bytes)));
    })
    .over(len)
}

/// The checksum of a batch, with the intermediate values from which the file's block checksums are
/// derived.
#[must_use]
pub fn sum_along_blocks(len: usize) -> Op {
    let bytes = bytes(len);
    Op::new(move || {
        black_box(CrcTrail::follow(0, black_box(&bytes), BLOCK_BYTES / 2));
    })
    .over(len)
}

fn bytes(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at * 31 % 251) as u8).collect()
}

//! Validates batches as a partition's leader does.

use std::hint::black_box;

use engine::batch::validate::{ValidateOptions, validate};
use engine::batch::{BatchOptions, Scratch};
use engine::compress::{Codec, Compression};

use super::Op;
use crate::input;

/// Validates an uncompressed batch: its checksum and each record.
#[must_use]
pub fn validate_plain(count: usize, value_bytes: usize) -> Op {
    validating(input::batch(count, value_bytes), ValidateOptions::default())
}

/// Validates a compressed batch by decompressing it and checking each record.
#[must_use]
pub fn validate_opened(codec: Codec, count: usize, value_bytes: usize) -> Op {
    validating(compressed(codec, count, value_bytes), ValidateOptions::default())
}

fn compressed(codec: Codec, count: usize, value_bytes: usize) -> Vec<u8> {
    let compression = Compression::new(codec);
    let options = BatchOptions { compression, ..BatchOptions::default() };
    input::batch_with(options, count, value_bytes)
}

fn validating(bytes: Vec<u8>, options: ValidateOptions) -> Op {
    // Raise the size limit: the default is a few bytes too small for a batch with one mebibyte of records.
    let options = ValidateOptions { message_bytes_max: 2 << 20, ..options };
    let mut scratch = Scratch::default();
    let len = bytes.len();
    let run = move || {
        let validated = validate(black_box(&bytes), &options, &mut scratch);
        black_box(validated.expect("a good batch"));
    };
    Op::new(run).over(len)
}

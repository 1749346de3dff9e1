//! The values of records. Some hold what recovery searches for, and must never take for structure.

use engine::batch::header::HEADER_BYTES;
use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{LeaderEpoch, Offset};

use super::histories::Value;
use super::layout::{BLOCK, ENTRY_HEAD_BYTES, FRAME_HEAD_BYTES};

/// The value of the record with this index. Plain ones have equal lengths, so that one can take another's place.
pub(super) fn make(topic: &str, index: usize, kind: Value) -> Vec<u8> {
    let mut value = format!("record {index:03}").into_bytes();
    let (at, inner) = match kind {
        Value::Plain | Value::Keyed(_) => (PLAIN_BYTES, Vec::new()),
        Value::Long => (2 * MARGIN_BYTES, Vec::new()),
        Value::Batch => (MARGIN_BYTES, batch()),
        Value::Frame => {
            let entry = FRAME_HEAD_BYTES + ENTRY_HEAD_BYTES + topic.len() + "-0".len();
            (BLOCK - entry - HEADER_BYTES - RECORD_HEAD_BYTES, frame())
        }
    };
    value.resize(at, b'.');
    if !inner.is_empty() {
        value.extend(inner);
        value.resize(value.len() + MARGIN_BYTES, b'.');
    }
    value
}

fn batch() -> Vec<u8> {
    let (base_offset, leader_epoch) = (Offset(1_000), LeaderEpoch(0));
    let options = BatchOptions { base_offset, leader_epoch, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.push(&NewRecord { value: Some(b"only a part of a value"), ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

/// An empty frame, whose number claims that many frames before it were durable.
fn frame() -> Vec<u8> {
    let mut frame = b"ODJF\0\0\0\0".to_vec();
    for field in [GENERATION, 1_000, 0] {
        frame.extend(field.to_le_bytes());
    }
    frame.extend(crc32fast::hash(&frame).to_le_bytes());
    frame.resize(FRAME_HEAD_BYTES, 0);
    frame
}

/// The best guess that a producer has at the generation of a new journal's half.
const GENERATION: u64 = 2;
/// The prefix of a value that is unique.
pub(super) const KEY_BYTES: usize = 10;
/// Two such records fill a sector.
const PLAIN_BYTES: usize = 180;
/// More than two sectors.
const MARGIN_BYTES: usize = 1_100;
/// What precedes a value of a few KiB in its record: length, attributes, two deltas, the key, and two lengths.
const RECORD_HEAD_BYTES: usize = 2 + 3 + 1 + KEY_BYTES + 2;

//! Damage in batches whose records' values are themselves valid batches.

use std::ops::Range;

use config::TopicConfig;

use super::kit::*;
use super::repair::{Copies, file, ranges, repair, whole_log};
use super::restart::{on, world};
use crate::batch::{BatchBuilder, BatchOptions, Batches, NewRecord};
use crate::buf::Slice;
use crate::compress::{Codec, Codecs, Compression};
use crate::ids::{LeaderEpoch, Offset};
use crate::rt::sim::Crash;

fn config() -> TopicConfig {
    TopicConfig { retention_ms: None, ..TopicConfig::default() }
}

fn of_value(options: BatchOptions, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(options);
    builder.push(&NewRecord { timestamp: 5, value: Some(value), ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

/// A batch whose only value has a batch with offset `inner` in its third sector, and `after` more bytes.
fn nested(inner: i64, after: usize) -> Slice {
    let (base_offset, leader_epoch) = (Offset(inner), LeaderEpoch(0));
    let inner = of_value(BatchOptions { base_offset, leader_epoch, ..Default::default() }, b"in");
    let value = [vec![b'x'; 1_100], inner, vec![b'y'; after]].concat();
    Slice::from_vec(of_value(BatchOptions::default(), &value))
}

/// Writes `batches`, applies `damage` to the segment, and checks the log end offset and the damaged ranges
/// after a start and a scrub. `damage` also gets the position of each batch, and of the end.
fn check(
    batches: Vec<Slice>,
    is_clean: bool,
    damage: impl FnOnce(&mut Vec<u8>, &[usize]) + 'static,
    expected: (i64, &[(i64, i64)]),
) {
    let (world, node) = world(41);
    let log = on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        for batch in batches {
            produce(&partition, batch).await;
        }
        let log = whole_log(&partition).await;
        if is_clean {
            partition.close().await.expect("closes");
            kit.stop(1).await;
        }
        log
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    let expected = (expected.0, expected.1.to_vec());
    on(&world, node, async move |rt| {
        let mut positions = vec![0];
        for batch in Batches::new(&log) {
            positions.push(positions[positions.len() - 1] + batch.expect("whole").bytes().len());
        }
        let mut bytes = log.clone();
        bytes.resize(log.len() + if is_clean { 0 } else { 8_192 }, 0);
        damage(&mut bytes, &positions);
        rt.replace_file(&file(0, "log"), &bytes).await.expect("written");
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        // The second scrub has only the indexes that the first has rebuilt.
        for _ in 0..2 {
            repair(&rt, &partition, &Copies::of(&log, &[])).await;
            let found = (partition.offsets().log_end.0, ranges(&partition));
            assert_eq!(found, expected, "clean: {is_clean}");
        }
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert!(whole_log(&partition).await == log[..positions[expected.0 as usize]]);
    });
}

fn overwrite(bytes: &mut [u8], start: usize, range: Range<usize>, with: u8) {
    bytes[start + range.start..start + range.end].fill(with);
}

#[test]
fn a_torn_write_ends_the_log_whatever_its_values_hold() {
    for inner in [2, 1_000_000] {
        let batches = || vec![batch(0, 1, 10), nested(inner, 3_000)];
        check(batches(), false, |bytes, _| bytes[2_048..].fill(0), (1, &[]));
        for is_clean in [false, true] {
            // The file ends exactly where the inner batch does.
            let cut = |bytes: &mut Vec<u8>, at: &[usize]| bytes.truncate(at[2] - 3_001);
            check(batches(), is_clean, cut, (1, &[]));
        }
    }
}

#[test]
fn a_damaged_last_batch_is_not_searched_for_batches() {
    for is_clean in [false, true] {
        for (range, with) in [(0..61, 0), (0..61, 0xA5), (16..17, 3)] {
            let batches = vec![batch(0, 1, 10), nested(2, 0)];
            let damage =
                move |bytes: &mut Vec<u8>, at: &[usize]| overwrite(bytes, at[1], range, with);
            check(batches, is_clean, damage, (1, &[]));
        }
    }
}

#[test]
fn a_hole_ends_at_a_batch_and_not_inside_a_value() {
    // The whole header, the length, the last offset delta, and the value.
    for (range, with) in [(0..61, 0), (0..61, 0xA5), (8..12, 0x7F), (26..27, 9), (90..91, 0)] {
        let batches = vec![batch(0, 1, 10), nested(2, 9), nested(3, 9), batch(3, 1, 10)];
        let damage = move |bytes: &mut Vec<u8>, at: &[usize]| overwrite(bytes, at[1], range, with);
        check(batches, true, damage, (4, &[(1, 2)]));
    }
}

#[test]
fn a_flipped_bit_in_a_length_costs_one_batch_after_a_crash() {
    for bit in [0, 3, 6, 10, 12, 19, 24, 31] {
        let batches = vec![batch(1, 1, 10), nested(2, 9), batch(2, 1, 10)];
        let flip =
            move |bytes: &mut Vec<u8>, at: &[usize]| bytes[at[1] + 11 - bit / 8] ^= 1 << (bit % 8);
        check(batches, false, flip, (3, &[(1, 2)]));
    }
    let packed = BatchOptions { compression: Compression::new(Codec::Lz4), ..Default::default() };
    for (byte, mask) in [(11, 1), (8, 1)] {
        let middle = Slice::from_vec(of_value(packed, &[7; 100]));
        let batches = vec![batch(1, 1, 10), middle, batch(2, 1, 1_000)];
        check(batches, false, move |bytes, at| bytes[at[1] + byte] ^= mask, (3, &[(1, 2)]));
    }
}

#[test]
fn the_index_proves_the_batches_between_two_destroyed_headers() {
    let mut batches = vec![batch(0, 1, 10), nested(2, 5_000)];
    batches.extend([batch(2, 1, 10), batch(3, 1, 10), nested(5, 9), batch(5, 1, 10)]);
    let damage = |bytes: &mut Vec<u8>, at: &[usize]| {
        [1, 4].into_iter().for_each(|number| overwrite(bytes, at[number], 0..70, 0));
    };
    check(batches, true, damage, (6, &[(1, 2), (4, 5)]));
}

#[test]
fn the_leading_zeros_of_an_offset_at_the_end_of_a_sector_are_no_tear() {
    let batches = vec![batch(0, 1, 438), batch(1, 1, 10), batch(2, 1, 10)];
    let flip = |bytes: &mut Vec<u8>, at: &[usize]| {
        assert_eq!(at[1], 508);
        bytes[at[1] + 70] ^= 1;
    };
    check(batches, false, flip, (3, &[(1, 2)]));
}

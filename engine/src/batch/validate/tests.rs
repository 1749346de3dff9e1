use std::assert_matches;

use proptest::prelude::*;

use super::*;
use crate::batch::builder::{BatchBuilder, BatchOptions, NewRecord};
use crate::batch::control::EndTxnMarker;
use crate::batch::header::{BatchHeader, HEADER_BYTES, NO_TIMESTAMP, seal};
use crate::batch::records::Records;
use crate::compress::{Codec, Codecs};
use crate::ids::{ProducerEpoch, ProducerId};

const NOW: i64 = 1_700_000_000_000;

fn rules() -> ValidateOptions {
    ValidateOptions { now: NOW, ..ValidateOptions::default() }
}

fn batch_of(options: BatchOptions, times: &[i64]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(options);
    for (i, timestamp) in times.iter().enumerate() {
        let key = [b'k', i as u8];
        let key = (i % 3 != 2).then_some(key.as_slice());
        builder.push(&NewRecord {
            timestamp: *timestamp,
            key,
            value: Some(b"value"),
            headers: &[],
        });
    }
    builder.build(&mut Codecs::default())
}

fn batch(codec: Codec) -> Vec<u8> {
    let compression = Compression::new(codec);
    batch_of(BatchOptions { compression, ..BatchOptions::default() }, &[NOW, NOW + 5, NOW - 9])
}

fn check(bytes: &[u8], options: &ValidateOptions) -> Result<ValidatedBatches, ValidateError> {
    validate(bytes, options, &mut Scratch::default())
}

/// The batch as it is stored at offset 100 in epoch 4.
fn stored(bytes: &[u8], options: &ValidateOptions) -> Vec<u8> {
    let validated = check(bytes, options).expect("valid");
    assert_eq!(validated.batches.len(), 1);
    let batch = &validated.batches[0];
    let placement = Placement::At(Offset(100), LeaderEpoch(4));
    let copied = copy(batch, bytes, placement);
    let view = BatchView::decode(&copied).expect("a batch");
    assert!(view.checksum_holds());
    assert_eq!((view.base_offset, view.leader_epoch), (Offset(100), LeaderEpoch(4)));
    let expected = BatchHeader { crc: view.crc, ..batch.header_at(placement) };
    assert_eq!(*view.header(), expected);
    copied
}

fn copy(batch: &AppendBatch, source: &[u8], placement: Placement) -> Vec<u8> {
    let (head, payload) = batch.pieces(source, placement);
    let copied = [&head[..], payload].concat();
    assert_eq!(copied.len(), batch.size());
    copied
}

/// Overwrites one header field and recomputes the checksum.
fn forged(mut bytes: Vec<u8>, at: usize, field: &[u8]) -> Vec<u8> {
    bytes[at..at + field.len()].copy_from_slice(field);
    seal(&mut bytes);
    bytes
}

/// The header of [`batch`] with another payload, and a right checksum.
fn with_payload(codec: Codec, payload: &[u8]) -> Vec<u8> {
    let bytes = [&batch(codec)[..HEADER_BYTES], payload].concat();
    let length = i32::try_from(bytes.len() - 12).expect("small");
    forged(bytes, 8, &length.to_be_bytes())
}

fn times(bytes: &[u8]) -> Vec<i64> {
    let batch = BatchView::decode(bytes).expect("a batch");
    let mut scratch = Scratch::default();
    let payload = scratch.open(&batch, 1 << 20).expect("opens");
    let records = Records::new(payload, batch.records_count).expect("a count");
    records.map(|record| record.expect("a record").timestamp(&batch)).collect()
}

#[test]
fn a_valid_batch_is_stored_unchanged() {
    for codec in Codec::ALL {
        let bytes = batch(codec);
        let validated = check(&bytes, &rules()).expect("valid");
        assert_eq!(validated.batches[0].source_range(), Some(0..bytes.len()));
        assert_eq!((validated.size(), validated.offset_count()), (bytes.len(), 3));
        assert_eq!(stored(&bytes, &rules())[16..], bytes[16..], "{codec}");
    }
}

#[test]
fn the_limit_on_records_applies_to_each_record_of_a_compressed_batch() {
    let default = config::TopicConfig::default().max_decompressed_message_bytes;
    assert_eq!(default, RECORD_BYTES_UNLIMITED as u64);
    for codec in Codec::ALL {
        let limited = |record_bytes_max| {
            check(&batch(codec), &ValidateOptions { record_bytes_max, ..rules() })
        };
        // The largest record has six bytes of fields, two of key and five of value.
        assert!(limited(13).is_ok(), "{codec}");
        match limited(12) {
            Err(ValidateError::InvalidRecord(InvalidBatch::RecordTooLarge { size, limit })) => {
                assert!(codec != Codec::None);
                assert_eq!((size, limit), (13, 12));
            }
            other => assert!(codec == Codec::None && other.is_ok(), "{codec}: {other:?}"),
        }
    }
}

#[test]
fn any_damage_is_reported_as_corruption() {
    for codec in Codec::ALL {
        let bytes = batch(codec);
        // Recompression must not hide damage under a new checksum.
        for target in [None, Some(Codec::None), Some(Codec::Gzip)] {
            let compression = target.map(Compression::new);
            let options = ValidateOptions { compression, ..rules() };
            for at in 17..bytes.len() {
                let mut damaged = bytes.clone();
                damaged[at] ^= 0x10;
                let rejected = check(&damaged, &options);
                assert_matches!(
                    rejected,
                    Err(ValidateError::CorruptChecksum { .. }),
                    "{codec} {at}"
                );
            }
        }
    }
}

#[test]
fn a_request_holds_exactly_one_batch() {
    let one = batch(Codec::None);
    let reject = |bytes: &[u8]| check(bytes, &rules()).expect_err("rejected");
    assert_matches!(reject(&[]), ValidateError::InvalidRecord(InvalidBatch::NoBatch));
    assert_matches!(
        reject(&one.repeat(2)),
        ValidateError::InvalidRecord(InvalidBatch::SeveralBatches)
    );
    for rest in [&[0u8; 5][..], &one[..30], &[0; 100]] {
        let rejected = reject(&[&one, rest].concat());
        assert_matches!(rejected, ValidateError::CorruptMessage(_));
    }
    for cut in 1..one.len() {
        let rejected = reject(&one[..cut]);
        let nothing = matches!(rejected, ValidateError::InvalidRecord(InvalidBatch::NoBatch));
        assert!(nothing, "{cut}: {rejected}");
    }
}

#[test]
fn a_client_may_not_write_what_is_not_its_to_write() {
    let cases: [(usize, &[u8], &str); 8] = [
        (0, &7i64.to_be_bytes(), "The baseOffset of the record batch should be 0, but it is 7"),
        (23, &(-1i32).to_be_bytes(), "Batch has an invalid offset range: [0, -1]"),
        (57, &0i32.to_be_bytes(), "Invalid reported count for record batch: 0"),
        (57, &4i32.to_be_bytes(), "Inconsistent batch offset range [0, 2] and count of records 4"),
        (22, &[0x20], "Clients are not allowed to write control records"),
        (43, &9i64.to_be_bytes(), "Invalid sequence number -1 in record batch with producerId 9"),
        (22, &[5], "Unknown compression type id: 5"),
        (
            16,
            &[1],
            "Produce requests are only allowed to contain record batches with magic version 2, not 1",
        ),
    ];
    for (at, field, message) in cases {
        let rejected = check(&forged(batch(Codec::None), at, field), &rules());
        assert_eq!(rejected.expect_err("rejected").to_string(), message);
    }
}

#[test]
fn records_are_numbered_by_their_place() {
    let bytes = batch(Codec::None);
    // The second record: length, attributes, delta (one byte), offset delta.
    let second = HEADER_BYTES + usize::from(bytes[HEADER_BYTES] / 2) + 1;
    let misplaced = forged(bytes, second + 3, &[10]);
    assert_eq!(stored(&misplaced, &rules())[16..], batch(Codec::None)[16..]);

    let mut packed = Vec::new();
    let gzip = Compression::new(Codec::Gzip);
    Codecs::default().compress(gzip, &misplaced[HEADER_BYTES..], &mut packed);
    let packed = with_payload(Codec::Gzip, &packed);
    assert_eq!(stored(&packed, &rules())[16..], batch(Codec::Gzip)[16..]);
    let on_core = ValidateOptions { allowed_bytes: Some(1 << 20), ..rules() };
    assert_matches!(check(&packed, &on_core), Err(ValidateError::OverAllowance));
}

#[test]
fn create_time_is_held_to_the_topics_window() {
    let window =
        ValidateOptions { timestamp_before_max_ms: 1_000, timestamp_after_max_ms: 10, ..rules() };
    for codec in Codec::ALL {
        let compression = Compression::new(codec);
        let of = |times: &[i64]| {
            batch_of(BatchOptions { compression, ..BatchOptions::default() }, times)
        };
        for good in [&[NOW, NOW - 1_000][..], &[NO_TIMESTAMP], &[NOW + 10]] {
            check(&of(good), &window).expect("inside");
        }
        let all = check(&of(&[NOW + 11; 3]), &window).expect_err("outside");
        assert_eq!(all.record_errors("t", 0).len(), 3);
        for (bad, index, time) in [
            (&[NOW, NOW + 11][..], 1, NOW + 11),
            (&[NOW, NOW - 1_001, NOW], 1, NOW - 1_001),
            (&[NOW - 1_001, NOW], 0, NOW - 1_001),
            (&[i64::MAX], 0, i64::MAX),
            (&[i64::MIN], 0, i64::MIN),
        ] {
            let rejected = check(&of(bad), &window).expect_err("outside");
            assert_matches!(rejected, ValidateError::InvalidTimestamp(_));
            let errors = rejected.record_errors("t", 0);
            let message = format!(
                "Timestamp {time} of message with offset {index} is out of range. The timestamp \
                 should be within [{}, {}]",
                NOW - 1_000,
                NOW + 10
            );
            assert_eq!(errors, [RecordError { index, message }]);
        }
    }
    // By default there is no limit for old timestamps.
    check(&batch_of(BatchOptions::default(), &[0, 5, -7]), &rules()).expect("inside");
}

#[test]
fn the_stored_maximum_is_the_true_one() {
    for codec in Codec::ALL {
        let truth = batch(codec);
        for claimed in [NO_TIMESTAMP, -5, 0, NOW - 100, NOW, NOW + 50, i64::MAX] {
            let bytes = forged(truth.clone(), 35, &claimed.to_be_bytes());
            assert_eq!(stored(&bytes, &rules())[16..], truth[16..], "{codec} {claimed}");
        }
    }
}

#[test]
fn a_claim_of_append_time_hides_no_record() {
    for codec in Codec::ALL {
        let claimed = forged(batch(codec), 22, &[0x08 | codec.id()]);
        for maximum in [0, NOW - 1] {
            let stored = stored(&forged(claimed.clone(), 35, &i64::to_be_bytes(maximum)), &rules());
            assert_eq!(stored[16..], batch(codec)[16..], "{codec} {maximum}");
        }
    }
}

#[test]
fn append_time_replaces_the_producers() {
    let options = ValidateOptions { timestamp_type: TimestampType::LogAppendTime, ..rules() };
    for codec in Codec::ALL {
        for target in [None, Some(Codec::Zstd), Some(Codec::None)] {
            let options = ValidateOptions { compression: target.map(Compression::new), ..options };
            assert_eq!(times(&stored(&batch(codec), &options)), [NOW; 3]);
        }
        // A producer may not set LogAppendTime.
        let claimed = forged(batch(codec), 22, &[0x08 | codec.id()]);
        let rejected = check(&claimed, &options).expect_err("rejected");
        assert_matches!(rejected, ValidateError::InvalidTimestamp(_));
        // In a CreateTime topic the bit is cleared.
        let stored = stored(&claimed, &rules());
        assert_eq!(stored[22], codec.id());
    }
}

#[test]
fn compression_of_the_topic_replaces_the_producers() {
    let producer = BatchOptions {
        producer_id: ProducerId(5),
        producer_epoch: ProducerEpoch(1),
        base_sequence: 20,
        transactional: true,
        ..BatchOptions::default()
    };
    for source in Codec::ALL {
        for target in Codec::ALL {
            let compression = Compression::new(source);
            let bytes = batch_of(BatchOptions { compression, ..producer }, &[NOW, NOW + 9]);
            let options =
                ValidateOptions { compression: Some(Compression::new(target)), ..rules() };
            let stored = stored(&bytes, &options);
            let view = BatchView::decode(&stored).expect("a batch");
            assert_eq!(view.attributes.codec(), Some(target));
            assert!(view.attributes.is_transactional());
            assert_eq!((view.producer_id, view.base_sequence), (ProducerId(5), 20));
            assert_eq!(view.max_timestamp, NOW + 9);
            assert_eq!(times(&stored), [NOW, NOW + 9], "{source} to {target}");
            assert_eq!(source == target, stored[16..] == bytes[16..]);
        }
    }
}

#[test]
fn control_records_keep_their_form() {
    let marker = EndTxnMarker { commit: true, coordinator_epoch: 1, timestamp: NOW };
    let bytes = marker.to_batch(BatchOptions::default());
    let options = ValidateOptions {
        origin: Origin::Coordinator,
        compression: Some(Compression::new(Codec::Zstd)),
        compacted: true,
        ..rules()
    };
    assert_eq!(stored(&bytes, &options)[16..], bytes[16..]);
    let rejected = check(&bytes, &ValidateOptions { origin: Origin::Client, ..options });
    assert_matches!(rejected, Err(ValidateError::InvalidRecord(InvalidBatch::Control)));
}

#[test]
fn a_compacted_topic_takes_no_record_without_a_key() {
    for codec in Codec::ALL {
        let options = ValidateOptions { compacted: true, ..rules() };
        let rejected = check(&batch(codec), &options).expect_err("the third has no key");
        assert_eq!(
            rejected.record_errors("orders", 3),
            [RecordError {
                index: 2,
                message: "Compacted topic cannot accept message without key in topic partition \
                          orders-3"
                    .to_owned()
            }]
        );
        assert_eq!(
            rejected.describe("orders", 3),
            "One or more records have been rejected due to 1 record errors in total, and only \
             showing the first three errors at most: [RecordError(batchIndex=2, message='Compacted \
             topic cannot accept message without key in topic partition orders-3')]"
        );
        let compression = Compression::new(codec);
        let keyed = batch_of(BatchOptions { compression, ..BatchOptions::default() }, &[NOW; 2]);
        check(&keyed, &options).expect("every record has a key");
    }
}

#[test]
fn a_million_bad_records_are_counted_but_not_all_described() {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for _ in 0..50_000 {
        builder.push(&NewRecord::default());
    }
    let bytes = builder.build(&mut Codecs::default());
    let rejected = check(&bytes, &ValidateOptions { compacted: true, ..rules() });
    let Err(ValidateError::InvalidRecord(InvalidBatch::Records(errors))) = rejected else {
        panic!("rejected for its records")
    };
    assert_eq!((errors.total, errors.listed.len()), (50_000, RECORD_ERRORS_MAX));
}

#[test]
fn sizes_are_bounded_before_and_after() {
    let text: Vec<u8> =
        (0..40_000u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Compression::new(Codec::Gzip),
        ..BatchOptions::default()
    });
    let value = [text.as_slice(), &[0; 60_000]].concat();
    builder.push(&NewRecord { timestamp: NOW, value: Some(&value), ..NewRecord::default() });
    let bytes = builder.build(&mut Codecs::default());
    let limit = bytes.len();
    let options = ValidateOptions { message_bytes_max: limit, ..rules() };
    check(&bytes, &options).expect("at the limit");
    let short = ValidateOptions { message_bytes_max: limit - 1, ..options };
    assert_matches!(check(&bytes, &short), Err(ValidateError::MessageTooLarge { size, limit: l }) if size == limit && l == limit - 1);
    let unpacked = ValidateOptions { compression: Some(Compression::new(Codec::None)), ..options };
    assert_matches!(check(&bytes, &unpacked), Err(ValidateError::MessageTooLarge { size, .. }) if size > 100_000);
    let segment = ValidateOptions { segment_bytes: limit - 1, ..options };
    assert_matches!(check(&bytes, &segment), Err(ValidateError::RecordListTooLarge { .. }));
}

#[test]
fn a_bomb_is_too_large_and_is_opened_only_as_far_as_allowed() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let compression = Compression::new(codec);
        let mut builder =
            BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        let zeros = vec![0; 8 << 20];
        builder.push(&NewRecord { timestamp: NOW, value: Some(&zeros), ..NewRecord::default() });
        let bomb = builder.build(&mut Codecs::default());
        let options = ValidateOptions { opened_bytes_max: 1 << 20, ..rules() };
        let rejected = check(&bomb, &options).expect_err("rejected");
        assert_matches!(rejected, ValidateError::OpensTooLarge(_));
        let on_core = ValidateOptions { allowed_bytes: Some(1000), ..options };
        let (left, bytes) = Scratch::default().measure(|it| validate(&bomb, &on_core, it));
        assert_matches!((left, bytes), (Err(ValidateError::OverAllowance), 1000));
    }
}

#[test]
fn a_batch_has_as_many_records_as_it_claims() {
    for codec in Codec::ALL {
        for count in [i32::MAX, 1_000_000, 4, 2] {
            let lie = forged(batch(codec), 57, &count.to_be_bytes());
            let lie = forged(lie, 23, &(count - 1).to_be_bytes());
            let rejected = check(&lie, &rules());
            let structure =
                matches!(rejected, Err(ValidateError::InvalidRecord(InvalidBatch::Structure(_))));
            assert!(structure, "{codec}: {count} records: {rejected:?}");
        }
    }
}

#[test]
fn a_payload_that_is_cut_or_extended_under_a_right_checksum_is_the_clients_fault() {
    let mut scratch = Scratch::default();
    for codec in Codec::ALL {
        let whole = batch(codec);
        let payload = &whole[HEADER_BYTES..];
        let extended = [payload, &[1]].concat();
        for wrong in (0..payload.len()).map(|len| &payload[..len]).chain([&extended[..]]) {
            let rejected = validate(&with_payload(codec, wrong), &rules(), &mut scratch);
            let is_invalid = matches!(rejected, Err(ValidateError::InvalidRecord(_)));
            assert!(is_invalid, "{codec}, {} bytes: {rejected:?}", wrong.len());
            validate(&whole, &rules(), &mut scratch).expect("the decoder is as good as new");
        }
    }
}

#[test]
fn a_frame_that_kafkas_consumers_cannot_read_is_rejected() {
    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};

    let mut linked =
        FrameEncoder::with_frame_info(FrameInfo::new().block_mode(BlockMode::Linked), vec![]);
    let mut wide = zstd::stream::Encoder::new(vec![], 1).expect("an encoder");
    wide.window_log(28).expect("a window");
    for encoder in [&mut linked as &mut dyn std::io::Write, &mut wide] {
        encoder.write_all(&batch(Codec::None)[HEADER_BYTES..]).expect("written");
        encoder.flush().expect("written");
    }
    let (linked, wide) = (linked.finish().expect("a frame"), wide.finish().expect("a frame"));
    for bytes in [with_payload(Codec::Lz4, &linked), with_payload(Codec::Zstd, &wide)] {
        assert_eq!(times(&bytes).len(), 3, "a stored batch of this kind can still be read");
        let rejected = check(&bytes, &rules());
        assert_matches!(rejected, Err(ValidateError::InvalidRecord(InvalidBatch::Compressed(_))));
    }
}

fn placed_at(offset: i64, epoch: i32) -> Vec<u8> {
    let (base_offset, leader_epoch) = (Offset(offset), LeaderEpoch(epoch));
    batch_of(BatchOptions { base_offset, leader_epoch, ..BatchOptions::default() }, &[1, 2, 3])
}

#[test]
fn a_follower_takes_what_its_epoch_covers_up_to_a_cut() {
    let options =
        ValidateOptions { origin: Origin::Replica, leader_epoch: LeaderEpoch(5), ..rules() };
    let two = [placed_at(7, 4), placed_at(10, 5)].concat();
    let half = two.len() / 2;
    for tail in [&[][..], &placed_at(13, 5)[..40], &placed_at(13, 6)[..]] {
        let bytes = [&two, tail].concat();
        let validated = check(&bytes, &options).expect("valid");
        let ranges: Vec<_> = validated.batches.iter().map(AppendBatch::source_range).collect();
        assert_eq!(ranges, [Some(0..half), Some(half..two.len())]);
        assert_eq!(copy(&validated.batches[1], &bytes, Placement::AsIs), two[half..]);
    }
    assert!(check(&[], &options).expect("nothing").batches.is_empty());
    let backwards = [placed_at(10, 5), placed_at(12, 5)].concat();
    assert_matches!(
        check(&backwards, &options),
        Err(ValidateError::InvalidRecord(InvalidBatch::OffsetOrder { .. }))
    );
}

#[test]
fn a_controller_appends_in_its_own_epoch_only() {
    let options =
        ValidateOptions { origin: Origin::Controller, leader_epoch: LeaderEpoch(5), ..rules() };
    check(&[placed_at(7, 5), placed_at(10, 5)].concat(), &options).expect("valid");
    assert_matches!(
        check(&placed_at(7, 4), &options),
        Err(ValidateError::InvalidRecord(InvalidBatch::LeaderEpoch { .. }))
    );
}

#[test]
fn dead_formats_are_rejected_by_name() {
    for (magic, wanted) in [(0u8, true), (1, true), (3, false), (0xFF, false)] {
        let mut bytes = placed_at(7, 5);
        bytes[16] = magic;
        let options = ValidateOptions { origin: Origin::Replica, ..rules() };
        let rejected = check(&bytes, &options).expect_err("rejected");
        let old = matches!(rejected, ValidateError::UnsupportedForMessageFormat { .. });
        assert_eq!(old, wanted, "{rejected}");
    }
}

#[test]
fn a_coordinator_may_write_several_batches_and_needs_no_sequence() {
    let options = ValidateOptions { origin: Origin::Coordinator, ..rules() };
    let one = batch_of(
        BatchOptions { producer_id: ProducerId(3), ..BatchOptions::default() },
        &[NOW, NOW],
    );
    let validated = check(&one.repeat(3), &options).expect("valid");
    assert_eq!((validated.batches.len(), validated.offset_count()), (3, 6));
}

proptest! {
    #[test]
    fn damage_under_a_forged_checksum_never_panics(
        codec in 0u8..5,
        at in any::<prop::sample::Index>(),
        flip in 1u8..,
        compacted: bool,
        target in prop::option::of(0u8..5),
        origin in 0usize..4,
        append_time: bool,
    ) {
        let mut bytes = batch(Codec::from_id(codec).expect("a codec"));
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        seal(&mut bytes);
        let target = target.and_then(Codec::from_id).map(Compression::new);
        let origin =
            [Origin::Client, Origin::Coordinator, Origin::Controller, Origin::Replica][origin];
        let timestamp_type =
            if append_time { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
        let options = ValidateOptions {
            origin, compacted, timestamp_type, compression: target,
            opened_bytes_max: 1 << 16,
            ..rules()
        };
        if let Ok(validated) = check(&bytes, &options) {
            for batch in &validated.batches {
                let copied = copy(batch, &bytes, Placement::At(Offset(1), LeaderEpoch(0)));
                let stored = BatchView::decode(&copied).map(|stored| stored.checksum_holds());
                prop_assert_eq!(stored, Ok(true));
            }
        }
    }

    #[test]
    fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(check(&bytes, &rules()).is_err());
    }
}

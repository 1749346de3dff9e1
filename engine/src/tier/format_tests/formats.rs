//! Records, names and manifests, against what Kafka 4.3.1 wrote with the plug-in 1.0.0.

use proptest::prelude::*;

use crate::tier::manifest::{Chunks, Manifest, pack, unpack};
use crate::tier::names::{ObjectKind, ObjectNames, ParsedName};
use crate::tier::record::*;

const STARTED: &str = "010000 0274 59aa36e8f3e14356b9dff4d71a569e3f 00000000 00 \
    3147ab990dd14846b789eab1a74addf2 00 0000000000000000 00000000000003e2 00000001 \
    000001a2b0fc62eb 000001a2b0fc65fe 02 00000000 0000000000000000 00 000f5311 00 00 01000101";

const FINISHED: &str = "010100 0274 59aa36e8f3e14356b9dff4d71a569e3f 00000000 00 \
    3147ab990dd14846b789eab1a74addf2 00 00000001 000001a2b0fc6a42 00 01 00";

const MANIFEST: &str = concat!(
    r#"{"version":"1","chunkIndex":{"type":"fixed","originalChunkSize":262144,"#,
    r#""originalFileSize":1004305,"transformedChunkSize":262144,"#,
    r#""finalTransformedChunkSize":217873},"segmentIndexes":{"offset":{"position":0,"size":160},"#,
    r#""timestamp":{"position":160,"size":36},"producerSnapshot":{"position":196,"size":56},"#,
    r#""leaderEpoch":{"position":252,"size":8},"transaction":{"position":260,"size":34}},"#,
    r#""compression":false,"remoteLogSegmentMetadata":{"remoteLogSegmentId":{"topicIdPartition":"#,
    r#"{"topicId":"Wao26PPhQ1a53_TXGlaePw","topicPartition":{"topic":"t","partition":0}},"#,
    r#""id":"rQu1h0QMQvizsPjPNHIOdg"},"startOffset":995,"endOffset":1989,"#,
    r#""maxTimestampMs":1798265660495,"brokerId":1,"eventTimestampMs":1798265662087,"#,
    r#""segmentLeaderEpochs":{"0":995},"txnIdxEmpty":false}}"#
);

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.chars().filter_map(|it| it.to_digit(16)).collect();
    digits.chunks(2).map(|it| (it[0] * 16 + it[1]) as u8).collect()
}

fn record(text: &str) -> MetadataRecord {
    MetadataRecord::decode(&hex(text)).expect("decodes").expect("a known type")
}

fn started() -> (SegmentId, RemoteSegment) {
    let MetadataRecord::Segment { id, segment } = record(STARTED) else { panic!("an update") };
    (id, segment)
}

fn manifest() -> Manifest {
    Manifest::decode(MANIFEST.as_bytes()).expect("decodes")
}

#[test]
fn kafkas_records_are_read_and_written_byte_for_byte() {
    let (id, segment) = started();
    assert_eq!((id.topic.as_str(), id.partition), ("t", 0));
    assert_eq!(id.topic_id.to_string(), "Wao26PPhQ1a53_TXGlaePw");
    assert_eq!((segment.start, segment.end, segment.size), (0, 994, 1_004_305));
    assert_eq!((&segment.epochs[..], segment.has_no_txns), (&[(0, 0)][..], true));
    let finished = segment.update(&id, SegmentState::CopyFinished, 1, 0x01a2_b0fc_6a42);
    assert_eq!(record(FINISHED), finished);
    for text in [STARTED, FINISHED] {
        assert_eq!(record(text).encode(), hex(text));
    }
    assert_eq!(metadata_partition(id.topic_id, 0, 50), 32);
}

#[test]
fn the_upload_id_and_custom_bytes_survive() {
    let (id, mut segment) = started();
    segment.upload = Some("an-upload".into());
    segment.custom = Some(custom_bytes(300));
    assert_eq!(*custom_bytes(300), *hex("01 00 02 d804"));
    let record = MetadataRecord::Segment { id, segment };
    assert_eq!(MetadataRecord::decode(&record.encode()), Ok(Some(record)));
}

#[test]
fn malformed_records_are_rejected() {
    for bytes in [hex(STARTED), hex(FINISHED)] {
        for len in 0..bytes.len() {
            assert!(MetadataRecord::decode(&bytes[..len]).is_err(), "{len} bytes");
        }
    }
    let changes = [
        ("010000 0274", "010000 ffffffff0f74"),
        ("010000", "010001"),
        ("010000", "020000"),
        ("65fe 02", "65fe ffffffff0f"),
        ("02 00000000 0000000000000000 00", "01"),
        ("00000000000003e2", "ffffffffffffffff"),
        ("00000000000003e2", "7fffffffffffffff"),
        ("000f5311 00 00", "800f5311 00 00"),
        ("000f5311 00 00", "000f5311 ffffffff0f 00"),
        ("000f5311 00 00", "000f5311 00 04"),
        ("01000101", "ffffffff0f000101"),
        ("01000101", "0100010100"),
    ];
    for (old, new) in changes {
        assert!(MetadataRecord::decode(&hex(&STARTED.replace(old, new))).is_err(), "{new}");
    }
    assert_eq!(MetadataRecord::decode(&[1, 2, 0, 7]), Ok(None));
}

#[test]
fn names_are_the_plugins_and_can_be_parsed() {
    let (mut id, mut segment) = manifest().segment.expect("recorded");
    id.topic = "a-b.c".to_owned();
    let names = ObjectNames::of_id("p", &id, &segment);
    let stem = "pa-b.c-Wao26PPhQ1a53_TXGlaePw/0/00000000000000000995-rQu1h0QMQvizsPjPNHIOdg";
    assert_eq!(names.manifest, format!("{stem}.rsm-manifest"));
    for kind in ObjectKind::ALL {
        let parsed = ParsedName::of("p", names.key(kind)).expect("parses");
        assert_eq!(parsed, ParsedName { id: id.clone(), start: 995, kind });
        assert_eq!(parsed.key("p", kind), names.key(kind));
    }
    let changes = [("pa", "qa"), ("pa", "p/a"), ("/0/", "/00/"), ("/00", "/0"), (".log", ".tmp")];
    for (old, new) in changes.into_iter().chain([("Wa", "é"), ("pa-b.c-", "p")]) {
        assert_eq!(ParsedName::of("p", &names.log.replace(old, new)), None, "{new}");
    }
    segment.custom = Some(hex("02 01 03 03712f 02 02 026e").into());
    let renamed = ObjectNames::of_id("p", &id, &segment);
    assert_eq!((renamed.log.as_str(), renamed.indexes.as_str()), ("q/n.log", "q/n.indexes"));
    assert_eq!(renamed.manifest, names.manifest);
}

#[test]
fn the_plugins_manifest_is_read_and_written_byte_for_byte() {
    let manifest = manifest();
    assert_eq!(manifest.chunks, Chunks::plain(262_144, 1_004_305));
    assert_eq!((manifest.indexes.leader_epoch.clone(), manifest.indexes.end()), (252..260, 294));
    assert_eq!(String::from_utf8(manifest.encode()).expect("text"), MANIFEST);
    let tail = 786_432..1_004_305;
    assert_eq!(manifest.chunks.covering(800_000..u64::MAX), (tail.clone(), tail));
    assert!(manifest.chunks.covering(2_000_000..3_000_000).1.is_empty());
}

#[test]
fn compressed_sizes_have_the_plugins_layout() {
    use base64::Engine as _;
    let chunks = Chunks::compressed(100, 250, vec![10, 20, 30]);
    let sizes = pack(&hex("00000003 0000000a 01 00 0a 0000001e"));
    let sizes = base64::engine::general_purpose::STANDARD.encode(sizes);
    assert!(chunks.json().ends_with(&format!(r#""transformedChunks":"{sizes}"}}"#)));
    assert_eq!(chunks.covering(150..201), (100..250, 10..60));
    assert!(Chunks::plain(100, 350).with_sizes(&sizes).is_err());
    assert!(Chunks::plain(1, i32::MAX as u64).with_sizes(&sizes).is_err());
    assert!(Chunks::plain(1 << 29, 3 << 29).with_sizes(&sizes).is_err());
}

#[test]
fn unsupported_and_malformed_manifests_are_rejected_by_name() {
    let changes = [
        (r#""compression""#, r#""encryption":{"aad":""},"compression""#, "encrypted"),
        (r#"{"version""#, "PFA1", "Iceberg"),
        (r#""version":"1""#, r#""version":"2""#, "version"),
        (r#""compression":false"#, r#""compression":true"#, "does not fit"),
        (r#""originalChunkSize":262144"#, r#""originalChunkSize":0"#, "is 0"),
        ("217873", "217874", "stored in 1004306"),
        (r#""size":160"#, r#""size":18446744073709551615"#, "offset, size"),
        (r#""position":196"#, r#""position":-1"#, "producerSnapshot, position"),
    ];
    for (old, new, why) in changes {
        let error = Manifest::decode(MANIFEST.replace(old, new).as_bytes()).expect_err(new);
        assert!(error.0.contains(why), "{error}");
    }
    assert!(Manifest::decode("[".repeat(100_000).as_bytes()).is_err());
    let unusable = MANIFEST.replace("1989", "3");
    assert_eq!(Manifest::decode(unusable.as_bytes()).expect("readable").segment, None);
}

proptest! {
    #[test]
    fn any_range_of_a_compressed_segment_can_be_read(
        file in prop::collection::vec(0..4u8, 1..3000),
        chunk in 50..1500usize,
        from in 0..3000u64,
        len in 1..2000u64,
    ) {
        let frames: Vec<Vec<u8>> = file.chunks(chunk).map(pack).collect();
        let sizes = frames.iter().map(|it| it.len() as u32).collect();
        let chunks = Chunks::compressed(chunk as u64, file.len() as u64, sizes);
        let written = Manifest { chunks, is_compressed: true, ..manifest() };
        let chunks = Manifest::decode(&written.encode()).expect("decodes").chunks;
        prop_assert_eq!(&chunks, &written.chunks);
        let from = from % file.len() as u64;
        let (original, stored) = chunks.covering(from..from + len);
        prop_assert!(original.start <= from && original.end >= (from + len).min(file.len() as u64));
        let stored = &frames.concat()[stored.start as usize..stored.end as usize];
        let original = &file[original.start as usize..original.end as usize];
        prop_assert_eq!(unpack(stored, original.len()), Ok(original.to_vec()));
        prop_assert!(unpack(stored, original.len() - 1).is_err());
        prop_assert!(unpack(stored, original.len() + 1).is_err());
    }

    #[test]
    fn damaged_input_does_not_panic(at: prop::sample::Index, byte: u8) {
        for mut bytes in [hex(STARTED), hex(FINISHED), MANIFEST.as_bytes().to_vec()] {
            *at.get_mut(&mut bytes) = byte;
            if let Ok(Some(record)) = MetadataRecord::decode(&bytes) {
                prop_assert_eq!(MetadataRecord::decode(&record.encode()), Ok(Some(record)));
            }
            if let Ok(manifest) = Manifest::decode(&bytes) {
                prop_assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
            }
        }
    }
}

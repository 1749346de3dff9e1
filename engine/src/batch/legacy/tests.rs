use std::assert_matches;

use super::encoder::{Old, compressed, message};
use super::*;
use crate::batch::header::{BatchView, Batches};
use crate::batch::{Records, Scratch};

type Seen = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);

/// Offset, time, key and value of each record of batches in format 2.
fn seen(bytes: &[u8]) -> Vec<Seen> {
    let mut scratch = Scratch::default();
    let mut all = Vec::new();
    for batch in Batches::new(bytes) {
        let batch = batch.expect("whole");
        assert!(batch.checksum_holds());
        let payload = scratch.open(&batch, 1 << 20).expect("opens");
        for record in Records::new(payload, batch.records_count).expect("a count") {
            let record = record.expect("whole");
            let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
            let (offset, timestamp) = (record.offset(&batch).0, record.timestamp(&batch));
            all.push((offset, timestamp, owned(record.key), owned(record.value)));
        }
    }
    all
}

fn messages() -> [Old<'static>; 3] {
    [
        Old { offset: 40, timestamp: 700, key: Some(b"a"), value: Some(b"x") },
        // Compaction removed the record in between.
        Old { offset: 42, timestamp: 900, key: None, value: Some(b"") },
        Old { offset: 43, timestamp: 800, key: Some(b"b"), value: None },
    ]
}

fn expected(magic: u8) -> Vec<Seen> {
    let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    let time = |it: &Old<'_>| if magic == 0 { -1 } else { it.timestamp };
    messages().iter().map(|it| (it.offset, time(it), owned(it.key), owned(it.value))).collect()
}

#[test]
fn messages_become_records_with_the_same_offsets_times_keys_and_values() {
    let mut codecs = Codecs::default();
    for magic in [0, 1] {
        let plain: Vec<u8> = messages().iter().flat_map(|it| message(magic, 0, it)).collect();
        let upgraded = to_format_2(&plain, &mut codecs, 1 << 20).expect("sound");
        assert_eq!(seen(&upgraded), expected(magic), "format {magic}");
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4] {
            let compress = |bytes: &[u8]| {
                let mut out = Vec::new();
                Codecs::default().compress(Compression::new(codec), bytes, &mut out);
                if magic == 0 && codec == Codec::Lz4 {
                    // The wrong descriptor checksum that clients of that time wrote.
                    let mut hasher = XxHash32::with_seed(0);
                    hasher.write(&out[..6]);
                    out[6] = (hasher.finish() >> 8) as u8;
                }
                out
            };
            let packed = compressed(magic, codec.id(), &messages(), compress);
            let header = stored_header(&packed).expect("a header");
            assert_eq!((header.last_offset().0, header.size()), (43, packed.len()));
            let upgraded = to_format_2(&packed, &mut codecs, 1 << 20).expect("sound");
            assert_eq!(seen(&upgraded), expected(magic), "format {magic}, {codec}");
            let view = BatchView::decode(&upgraded).expect("a batch");
            assert_eq!(view.attributes.codec(), Some(codec));
            assert_eq!((view.base_offset.0, view.last_offset().0), (40, 43));
        }
    }
}

#[test]
fn the_broker_dates_all_records_of_a_message_with_append_time() {
    let mut codecs = Codecs::default();
    let compress = |bytes: &[u8]| {
        let mut out = Vec::new();
        Codecs::default().compress(Compression::new(Codec::Gzip), bytes, &mut out);
        out
    };
    let packed = compressed(1, Codec::Gzip.id() | APPEND_TIME, &messages(), compress);
    let upgraded = to_format_2(&packed, &mut codecs, 1 << 20).expect("sound");
    assert_eq!(seen(&upgraded).iter().map(|record| record.1).collect::<Vec<_>>(), [900; 3]);
}

#[test]
fn only_messages_of_old_formats_are_written_anew() {
    let mut codecs = Codecs::default();
    let old = message(1, 0, &messages()[0]);
    let new = to_format_2(&old, &mut codecs, 1 << 20).expect("sound").into_owned();
    assert_matches!(to_format_2(&new, &mut codecs, 1 << 20), Ok(Cow::Borrowed(_)));
    let mixed = [&new[..], &old, &new, &old[..30]].concat();
    let upgraded = to_format_2(&mixed, &mut codecs, 1 << 20).expect("sound");
    assert_eq!(*upgraded, [&new[..], &new, &new, &old[..30]].concat());
}

#[test]
fn damage_is_found_and_takes_no_memory() {
    let mut codecs = Codecs::default();
    let sound = message(1, 0, &messages()[0]);
    for at in 0..sound.len() {
        let mut damaged = sound.clone();
        damaged[at] ^= 0x55;
        let read = to_format_2(&damaged, &mut codecs, 1 << 20);
        // The checksum does not cover the offset. A damaged size or magic leaves no complete
        // message.
        let outside = at < CRC || at == MAGIC;
        assert!(outside || read.is_err(), "byte {at}");
    }
    assert!(old_header(&[0; 61]).is_none());
}

//! No input makes a decoder panic or allocate too much. Kafka's requests and responses allocate nothing,
//! and records only in proportion to their length.

// Tests fail by panicking, so their helper functions may unwrap too.
#![allow(clippy::unwrap_used)]

mod support;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use support::Rng;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::frame;
use wire::header::{RequestHeader, ResponseHeader};
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchTopic};
use wire::msg::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use wire::msg::{AnyRequest, AnyResponse};
use wire::primitives::Records;
use wire::record::control::{
    ControlRecord, EndTxnMarker, KRaftVersionRecord, LeaderChangeMessage, SnapshotFooterRecord,
    SnapshotHeaderRecord, VotersRecord,
};
use wire::record::group::GroupRecord;
use wire::record::metadata::MetadataRecord;
use wire::record::transaction::{TransactionLogValue, TransactionRecord};
use wire::schema::{Value, WireVersion};
use wire::writer::Writer;

/// Counts the bytes that the current thread allocates.
struct Counting;

thread_local! {
    static ALLOCATED_BYTES: Cell<usize> = const { Cell::new(0) };
}

// SAFETY: every call is forwarded to the system allocator; counting touches only a constant-initialized
// thread local without a destructor, which allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED_BYTES.set(ALLOCATED_BYTES.get() + layout.size());
        // SAFETY: the caller guarantees what the system allocator requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs `work`, and returns its result and the bytes that it allocated.
fn allocated<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = ALLOCATED_BYTES.get();
    let result = work();
    (result, ALLOCATED_BYTES.get() - before)
}

type Decode = Box<dyn Fn(&[u8]) -> bool>;

/// A decoder, and a valid input for it.
struct Target {
    name: String,
    valid: Vec<u8>,
    /// Returns whether the bytes were accepted. An accepted message is encoded again.
    decode: Decode,
}

/// All decoders, each with a valid input for every version.
fn targets() -> Vec<Target> {
    let mut targets = Vec::new();
    for api in AnyRequest::APIS.iter().copied() {
        for version in api.versions() {
            let at = WireVersion { version, flexible: api.is_flexible(version) };
            targets.push(Target {
                name: format!("{api} request v{version}"),
                valid: support::message(&AnyRequest::shape(api), at, 7),
                decode: Box::new(move |bytes| request(bytes, api, version)),
            });
            targets.push(Target {
                name: format!("{api} response v{version}"),
                valid: support::message(&AnyResponse::shape(api), at, 7),
                decode: Box::new(move |bytes| response(bytes, api, version)),
            });
        }
    }
    for record in MetadataRecord::samples() {
        for version in 0..=record.max_version() {
            let at = WireVersion { version, flexible: true };
            let mut valid = Writer::new();
            for number in [1, record.key() as u32, version as u32] {
                valid.uvarint(number);
            }
            valid.bytes(&support::message(&record.shape(), at, 7));
            targets.push(Target {
                name: format!("{} v{version}", record.name()),
                valid: valid.into_bytes(),
                decode: Box::new(metadata_record),
            });
        }
    }
    for record in support::group_records() {
        for version in 0..=record.versions {
            targets.push(Target {
                name: format!("{} v{version}", record.name),
                valid: record.value(version, 7),
                decode: Box::new(move |bytes| group_record(&record.key(7), bytes)),
            });
        }
        targets.push(Target {
            name: format!("{} key", record.name),
            valid: record.key(7),
            decode: Box::new(move |bytes| group_record(bytes, &record.value(record.versions, 7))),
        });
    }
    for version in 0..=1 {
        let at = WireVersion { version, flexible: version >= 1 };
        let value = support::message(&TransactionLogValue::SHAPE, at, 7);
        targets.push(Target {
            name: format!("TransactionLogValue v{version}"),
            valid: [&version.to_be_bytes()[..], &value].concat(),
            decode: Box::new(|bytes| transaction_record(b"\0\0\0\x01a", Some(bytes))),
        });
    }
    targets.push(Target {
        name: "TransactionLogKey".into(),
        valid: b"\0\0\0\x01a".to_vec(),
        decode: Box::new(|bytes| transaction_record(bytes, None)),
    });
    let kraft = [
        (1, EndTxnMarker::SHAPE, false),
        (2, LeaderChangeMessage::SHAPE, true),
        (3, SnapshotHeaderRecord::SHAPE, true),
        (4, SnapshotFooterRecord::SHAPE, true),
        (5, KRaftVersionRecord::SHAPE, true),
        (6, VotersRecord::SHAPE, true),
    ];
    for (control_type, shape, flexible) in kraft {
        let mut valid = vec![0, 0];
        valid.extend(support::message(&shape, WireVersion { version: 0, flexible }, 7));
        targets.push(Target {
            name: format!("control record {control_type}"),
            valid,
            decode: Box::new(move |bytes| control_record(bytes, control_type)),
        });
    }
    targets.push(Target {
        name: "request header".into(),
        valid: b"\0\x01\0\x0c\0\0\0\x05\0\x02me\x01\x00\x01x".to_vec(),
        decode: Box::new(|bytes| RequestHeader::decode(&mut Cursor::new(bytes)).is_ok()),
    });
    targets.push(Target {
        name: "response header".into(),
        valid: b"\0\0\0\x05\x01\x00\x01x".to_vec(),
        decode: Box::new(|bytes| {
            ResponseHeader::decode(&mut Cursor::new(bytes), ApiKey::Fetch, 12).is_ok()
        }),
    });
    targets
}

/// The allocation limit for a record. Two levels of arrays may preallocate 16 KiB each. Each input
/// byte may cost the largest ratio of an element's memory size to its wire size, doubled for vector
/// growth.
fn record_budget(len: usize) -> usize {
    2 * 16 * 1024 + 64 * len
}

/// Messages borrow from their frame. Only some of Odradek's own hold their data, because callers keep it.
fn message_budget(api: ApiKey, len: usize) -> usize {
    use ApiKey::{DescribeFacts, ManageTier, RestoreMetadata, ShareInspect};
    let holds_data = matches!(api, DescribeFacts | ShareInspect | ManageTier | RestoreMetadata)
        || matches!(api, ApiKey::AlterMirror | ApiKey::ReportMirror | ApiKey::CopyGroups);
    if holds_data { record_budget(len) } else { 0 }
}

fn request(bytes: &[u8], api: ApiKey, version: i16) -> bool {
    let (request, cost) = allocated(|| AnyRequest::decode(&mut Cursor::new(bytes), api, version));
    assert!(cost <= message_budget(api, bytes.len()), "{api} v{version}: {cost} bytes");
    let Ok(request) = request else { return false };
    let mut w = Writer::new();
    request.encode(&mut w, version).expect("what was decoded can be encoded");
    true
}

fn response(bytes: &[u8], api: ApiKey, version: i16) -> bool {
    let (response, cost) = allocated(|| AnyResponse::decode(&mut Cursor::new(bytes), api, version));
    assert!(cost <= message_budget(api, bytes.len()), "{api} v{version}: {cost} bytes");
    let Ok(response) = response else { return false };
    let mut w = Writer::new();
    response.encode(&mut w, version).expect("what was decoded can be encoded");
    true
}

fn metadata_record(bytes: &[u8]) -> bool {
    let (record, cost) = allocated(|| MetadataRecord::decode(bytes));
    assert!(cost <= record_budget(bytes.len()), "{cost} bytes for {}", bytes.len());
    let Ok((record, version)) = record else { return false };
    record.to_bytes(version).expect("what was decoded can be encoded");
    true
}

fn group_record(key: &[u8], value: &[u8]) -> bool {
    let (record, cost) = allocated(|| GroupRecord::decode(key, Some(value)));
    let len = key.len() + value.len();
    assert!(cost <= record_budget(len), "{cost} bytes for {len}");
    let Ok(record) = record else { return false };
    record.key().expect("what was decoded can be encoded");
    record.value().expect("what was decoded can be encoded");
    true
}

fn transaction_record(key: &[u8], value: Option<&[u8]>) -> bool {
    let (record, cost) = allocated(|| TransactionRecord::decode(key, value));
    let len = key.len() + value.map_or(0, <[u8]>::len);
    assert!(cost <= record_budget(len), "{cost} bytes for {len}");
    let Ok(record) = record else { return false };
    record.key().expect("what was decoded can be encoded");
    record.value(1).expect("what was decoded can be encoded");
    true
}

fn control_record(value: &[u8], control_type: u8) -> bool {
    let key = [0, 0, 0, control_type];
    let (record, cost) = allocated(|| ControlRecord::decode(&key, value));
    assert!(cost <= record_budget(value.len()), "{cost} bytes for {}", value.len());
    let Ok(record) = record else { return false };
    record.value().expect("what was decoded can be encoded");
    true
}

#[test]
fn every_target_accepts_its_own_bytes() {
    for target in targets() {
        assert!((target.decode)(&target.valid), "{}", target.name);
    }
}

#[test]
fn truncation_at_every_byte() {
    for target in targets() {
        for len in 0..target.valid.len() {
            let (_, cost) = allocated(|| frame::next(&target.valid[..len], usize::MAX));
            assert_eq!(cost, 0);
            (target.decode)(&target.valid[..len]);
        }
    }
}

#[test]
fn counts_and_lengths_that_lie() {
    // Extreme element counts, encoded as 32-bit, 16-bit and varint. They also serve as wrong tag counts and
    // sizes.
    let lies: [&[u8]; 8] = [
        b"\x7f\xff\xff\xff",
        b"\x80\0\0\0",
        b"\xff\xff\xff\xfe",
        b"\x7f\xff",
        b"\x80\0",
        b"\xff\xff\xff\xff\x0f",
        b"\xff\xff\xff\xff\x07",
        b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    ];
    // Many versions have the same fields, so the short form gives each of them a quarter of the lies.
    let stride = if std::env::var_os("ODRADEK_SLOW").is_some() { 1 } else { 4 };
    for (nth, target) in targets().into_iter().enumerate() {
        for at in 0..target.valid.len() {
            for lie in lies.into_iter().skip(nth / 2 % stride).step_by(stride) {
                // Try the false count both in place of the bytes and inserted before them.
                let (head, tail) = target.valid.split_at(at);
                let behind = tail.get(lie.len()..).unwrap_or_default();
                (target.decode)(&[head, lie, behind].concat());
                (target.decode)(&[head, lie, tail].concat());
            }
        }
    }
}

#[test]
fn random_bytes() {
    let mut rng = Rng(1);
    for target in targets() {
        for round in 0..200 {
            let len = rng.below(64) as usize;
            let mut bytes = rng.bytes(len);
            if round % 2 == 0 {
                // Small bytes get further into a decoder, as they are plausible counts and lengths.
                bytes.iter_mut().for_each(|byte| *byte %= 4);
            }
            (target.decode)(&bytes);
            // A valid message with a few corrupted bytes.
            let mut bytes = target.valid.clone();
            for _ in 0..=rng.below(3) {
                let at = rng.below(bytes.len().max(1) as u64) as usize;
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = rng.next() as u8;
                }
            }
            (target.decode)(&bytes);
        }
    }
}

/// A known way to kill a broker: a claim of two billion topics in a body of twelve bytes.
#[test]
fn a_produce_body_of_twelve_bytes() {
    let body = b"\xff\xff\0\x01\0\0\0\x0a\x7f\xff\xff\xff";
    assert!(!request(body, ApiKey::Produce, 3));
    let flexible = b"\0\0\x01\0\0\0\x0a\xff\xff\xff\xff\x0f";
    assert!(!request(flexible, ApiKey::Produce, 13));
}

#[test]
fn a_hundred_partitions_cost_no_allocation() {
    let (_, counted) = allocated(|| std::hint::black_box(vec![0u8; 100]));
    assert_eq!(counted, 100, "the counter counts");

    let partitions: Vec<_> = (0..100)
        .map(|index| PartitionProduceData { index, records: Some(Records::Inline(&[9; 80])) })
        .collect();
    let topics =
        [TopicProduceData { partition_data: (&partitions).into(), ..TopicProduceData::default() }];
    let produce = ProduceRequest { topic_data: (&topics).into(), ..Default::default() };
    let mut w = Writer::new();
    produce.encode(&mut w, 13).unwrap();
    let bytes = w.into_bytes();
    let (sum, cost): (usize, _) = allocated(|| {
        let request = ProduceRequest::decode(&mut Cursor::new(&bytes), 13).unwrap();
        let topics = request.topic_data.iter();
        topics
            .map(|t| t.partition_data.iter().map(|p| p.records.unwrap().len()).sum::<usize>())
            .sum()
    });
    assert_eq!((sum, cost), (8000, 0));

    let partitions: Vec<_> = (0..100)
        .map(|partition| FetchPartition { partition, ..FetchPartition::default() })
        .collect();
    let topics = [FetchTopic { partitions: (&partitions).into(), ..FetchTopic::default() }];
    let fetch = FetchRequest { topics: (&topics).into(), ..Default::default() };
    let mut w = Writer::new();
    fetch.encode(&mut w, 18).unwrap();
    let bytes = w.into_bytes();
    let (sum, cost): (i32, _) = allocated(|| {
        let request = FetchRequest::decode(&mut Cursor::new(&bytes), 18).unwrap();
        let topics = request.topics.iter();
        topics.map(|t| t.partitions.iter().map(|p| p.partition).sum::<i32>()).sum()
    });
    assert_eq!((sum, cost), (4950, 0));
}

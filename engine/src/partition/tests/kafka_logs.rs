//! Tests with logs as Apache Kafka leaves them, including content that Odradek never writes.

use std::path::Path;
use std::rc::Rc;

use config::{CleanupPolicy, TopicConfig};

use super::kit::*;
use super::restart::{on, world};
use crate::batch::legacy::encoder::{Old, compressed, message};
use crate::batch::legacy::to_format_2;
use crate::batch::{BatchView, Batches, Records, Scratch};
use crate::compress::{Codec, Codecs, Compression};
use crate::log::dir::CleanShutdown;
use crate::log::{Cleaner, CleanerLimits};
use crate::partition::*;
use crate::rt::Rt;

/// Creates a partition with these segments, as Kafka leaves it after a clean shutdown.
async fn leave(rt: &Rt, segments: &[(i64, Vec<u8>)]) {
    drop(Kit::start(rt).await);
    let dir = partition_dir();
    rt.create_dir_all(&dir).await.expect("made");
    let metadata = format!("version: 0\ntopic_id: {}", TOPIC.0);
    rt.write_file(&dir.join("partition.metadata"), metadata.as_bytes()).await.expect("written");
    for (base, bytes) in segments {
        let path = dir.join(format!("{base:020}.log"));
        rt.write_file(&path, bytes).await.expect("written");
    }
    CleanShutdown { broker_epoch: 1 }.write(rt, Path::new(ROOT)).await.expect("written");
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    Codecs::default().compress(Compression::new(Codec::Gzip), bytes, &mut out);
    out
}

/// Offset, key and value, in order.
type Seen = Vec<(i64, String, Option<String>)>;

async fn seen(partition: &Rc<Partition>) -> Seen {
    let (mut offset, mut all) = (partition.offsets().log_start.0, Seen::new());
    loop {
        let read = partition.read(from(offset, 100)).await.expect("readable");
        if read.bytes == 0 {
            return all;
        }
        let bytes = joined(&read);
        let bytes = to_format_2(&bytes, &mut Codecs::default(), 1 << 20).expect("sound");
        let mut scratch = Scratch::default();
        for batch in Batches::new(&bytes) {
            let batch = batch.expect("whole");
            let payload = scratch.open(&batch, 1 << 20).expect("opens");
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            for record in Records::new(payload, batch.records_count).expect("a count") {
                let record = record.expect("whole");
                let key = text(record.key.unwrap_or_default());
                all.push((record.offset(&batch).0, key, record.value.map(text)));
            }
            offset = batch.next_offset().0;
        }
    }
}

/// Segments in formats 0 and 1, single messages and compressed ones; the keys repeat.
fn old_segments() -> (Vec<(i64, Vec<u8>)>, Seen) {
    let (mut segments, mut expected) = (Vec::new(), Seen::new());
    for (segment, magic) in [(0, 0), (1, 1), (2, 1)] {
        let mut bytes = Vec::new();
        for group in 0..4 {
            let texts: Vec<_> = (0..5)
                .map(|index| {
                    let offset = segment * 20 + group * 5 + index;
                    (offset, format!("k{index}"), format!("v{offset}"))
                })
                .collect();
            let messages: Vec<_> = texts
                .iter()
                .map(|(offset, key, value)| Old {
                    offset: *offset,
                    timestamp: 1_000 + offset,
                    key: Some(key.as_bytes()),
                    value: Some(value.as_bytes()),
                })
                .collect();
            match group % 2 {
                0 => bytes.extend(messages.iter().flat_map(|it| message(magic, 0, it))),
                _ => bytes.extend(compressed(magic, Codec::Gzip.id(), &messages, gzip)),
            }
            expected.extend(texts.into_iter().map(|(at, key, value)| (at, key, Some(value))));
        }
        segments.push((segment * 20, bytes));
    }
    (segments, expected)
}

#[test]
fn record_formats_0_and_1_are_served_as_they_are() {
    let (world, node) = world(61);
    let (segments, expected) = old_segments();
    let written = segments.clone();
    let mut expected_after = expected.clone();
    on(&world, node, async move |rt| {
        leave(&rt, &segments).await;
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 1).await;
        assert_eq!(partition.recovery().aside, Vec::<std::path::PathBuf>::new());
        assert_eq!(seen(&partition).await, expected);
        let read = partition.read(from(0, 1 << 20)).await.expect("readable");
        assert_eq!(joined(&read), written[0].1, "byte by byte");
        // A read at an offset inside a compressed message returns the whole message.
        let read = partition.read(from(27, 1)).await.expect("readable");
        let upgraded = joined(&read);
        let upgraded = to_format_2(&upgraded, &mut Codecs::default(), 1 << 20).expect("sound");
        let found = BatchView::decode(&upgraded).expect("a batch");
        assert_eq!((found.base_offset.0, found.last_offset().0), (25, 29));
        let up_to = ReadBound::HighWatermark;
        for (at_ms, offset) in [(1_000, 20), (1_027, 27), (1_041, 41)] {
            let found = partition.list_offset(OffsetQuery::AtTime(at_ms), up_to).await;
            let found = found.expect("readable").expect("a record");
            assert_eq!((found.offset.0, found.timestamp_ms), (offset, 1_000 + offset));
        }
        let newest = partition.list_offset(OffsetQuery::MaxTimestamp, up_to).await;
        assert_eq!(newest.expect("readable").expect("a record").offset.0, 59);
        assert_eq!(produce(&partition, batch(1, 1, 10)).await.first.0, 60);
    });
    // After a crash the end of the log is read again.
    world.crash(node, crate::rt::sim::Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 2).await;
        let found = seen(&partition).await;
        expected_after.push(found[60].clone());
        assert_eq!(found, expected_after);
    });
}

#[test]
fn compaction_writes_old_formats_anew_and_keeps_the_newest_of_each_key() {
    let (world, node) = world(62);
    on(&world, node, async |rt| {
        let (segments, expected) = old_segments();
        leave(&rt, &segments).await;
        let config = TopicConfig {
            cleanup_policy: CleanupPolicy { compact: true, delete: false },
            min_cleanable_dirty_ratio: 0.0,
            ..TopicConfig::default()
        };
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config, 1).await;
        let limits = CleanerLimits { map_bytes: 0, bytes_per_second: 1e12 };
        let dirty_log = partition
            .dirty_log(rt.wall_ms())
            .await
            .expect("readable")
            .expect("two closed segments");
        partition
            .clean(&Cleaner::new(&rt, limits), dirty_log, rt.wall_ms())
            .await
            .expect("cleaned");
        let mut left = expected[35..].to_vec();
        // Compaction has cleaned the closed segments, without considering the active one.
        assert_eq!(seen(&partition).await, left);
        partition.close().await.expect("closes");
        kit.stop(2).await;
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 2).await;
        assert_eq!(seen(&partition).await, left);
        produce(&partition, batch(1, 1, 10)).await;
        left.push(seen(&partition).await.pop().expect("one more"));
        assert_eq!(seen(&partition).await, left);
    });
}

#[test]
fn empty_segments_left_by_kafkas_compaction_stay_and_are_not_damage() {
    let (world, node) = world(63);
    on(&world, node, async |rt| {
        let (segments, expected) = old_segments();
        let [first, second, third]: [_; 3] = segments.try_into().expect("three");
        let (empty, later) = ((20, Vec::new()), (30, Vec::new()));
        leave(&rt, &[first, empty, later, third]).await;
        let expected: Seen = [&expected[..20], &expected[40..]].concat();
        for epoch in 1..4 {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(TopicConfig::default(), epoch).await;
            assert_eq!(partition.recovery().aside, Vec::<std::path::PathBuf>::new());
            assert_eq!(seen(&partition).await, expected);
            partition.close().await.expect("closes");
            kit.stop(i64::from(epoch)).await;
        }
        assert!(rt.exists(&partition_dir().join("00000000000000000020.log")).await.expect("seen"));
        drop(second);
    });
}

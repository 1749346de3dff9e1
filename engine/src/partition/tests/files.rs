//! The files of a running broker, as Kafka's tools and backup scripts find them.

use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::journal::{crash, journaled};
use super::kit::*;
use super::restart::{on, world};
use crate::partition::*;
use crate::rt::sim::Crash;
use crate::rt::{OpenMode, Rt};

const LOG: &str = "00000000000000000000.log";

/// The tags of the batches in the first segment's file, which must hold nothing else.
async fn on_disk(rt: &Rt) -> Vec<u64> {
    let bytes = rt.read_file(&partition_dir().join(LOG), 1 << 24).await.expect("there");
    tags(&bytes).into_iter().map(|(.., tag)| tag).collect()
}

async fn log_bytes(rt: &Rt) -> u64 {
    let file = rt.open(&partition_dir().join(LOG), OpenMode::Read).await.expect("there");
    file.len().await.expect("known")
}

/// The names of the files that end in `suffix`, without the suffix.
async fn bases(rt: &Rt, suffix: &str) -> Vec<String> {
    let listed = rt.list_dir(&partition_dir()).await.expect("there");
    let names = listed.iter().map(|entry| entry.name.to_string_lossy().into_owned());
    names.filter_map(|name| name.strip_suffix(suffix).map(str::to_owned)).collect()
}

#[test]
fn a_file_ends_with_its_records_two_seconds_after_the_last_append() {
    for with_journal in [false, true] {
        for size in [10, 5_000, 300_000] {
            let (world, node) = world(51);
            on(&world, node, async move |rt| {
                let kit = if with_journal { journaled(&rt).await } else { Kit::start(&rt).await };
                let partition = kit.lead(TopicConfig::default(), 0).await;
                for round in 0..3 {
                    for tag in round * 5..round * 5 + 5 {
                        produce(&partition, batch(tag, 1, size)).await;
                    }
                    assert!(log_bytes(&rt).await > partition.size_bytes(), "room for more");
                    rt.sleep(Duration::from_secs(2)).await;
                    let all: Vec<u64> = (0..round * 5 + 5).collect();
                    assert_eq!(on_disk(&rt).await, all, "journal: {with_journal}, {size} bytes");
                }
            });
            for kind in [Crash::PowerLoss, Crash::Kill] {
                crash(&world, node, kind);
                on(&world, node, async move |rt| {
                    let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 1).await;
                    assert_eq!(read_all(&partition, 0).await.len(), 15, "{size} bytes");
                });
            }
        }
    }
}

#[test]
fn a_log_that_is_appended_to_all_the_time_is_not_cut() {
    let (world, node) = world(52);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(0, 1, 10)).await;
        for tag in 1..40 {
            rt.sleep(Duration::from_millis(300)).await;
            assert!(log_bytes(&rt).await > partition.size_bytes(), "after {tag} appends");
            produce(&partition, batch(tag, 1, 10)).await;
        }
    });
}

#[test]
fn a_fast_log_grows_in_large_steps() {
    let (world, node) = world(55);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        let (records, mut lengths) = (batch(0, 1, 1_000_000), Vec::new());
        for _ in 0..100 {
            produce(&partition, records.clone()).await;
            lengths.push(log_bytes(&rt).await);
        }
        lengths.dedup();
        let [.., before, last] = lengths[..] else { panic!("it grows") };
        assert_eq!(last - before, 32 << 20, "{lengths:?}");
    });
}

#[test]
fn every_segment_has_its_indexes_from_its_creation_on() {
    let (world, node) = world(53);
    let config = || TopicConfig { segment_bytes: 20_000, ..TopicConfig::default() };
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 0).await;
        for tag in 0..20 {
            let logs = bases(&rt, ".log").await;
            assert_eq!(bases(&rt, ".index").await, logs);
            assert_eq!(bases(&rt, ".timeindex").await, logs);
            produce(&partition, batch(tag, 1, 5_000)).await;
        }
        partition.close().await.expect("closes");
        let last = bases(&rt, ".log").await.pop().expect("several");
        // An earlier release did not write this file.
        rt.remove_file(&partition_dir().join(last + ".timeindex")).await.expect("there");
    });
    on(&world, node, async move |rt| {
        let _partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert_eq!(bases(&rt, ".timeindex").await, bases(&rt, ".log").await);
    });
}

#[test]
fn index_files_hold_whole_entries_only() {
    let (world, node) = world(54);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let config = TopicConfig { index_interval_bytes: 0, ..TopicConfig::default() };
        let partition = kit.lead(config, 0).await;
        for tag in 0..7 {
            produce(&partition, batch(tag, 1, 100)).await;
            kit.dir.checkpoint().await.expect("written");
            for (kind, entry) in [(".index", 8), (".timeindex", 12)] {
                let path = partition_dir().join(LOG.replace(".log", kind));
                let bytes = rt.read_file(&path, 1 << 20).await.expect("there");
                assert_eq!(bytes.len(), usize::try_from(tag).expect("small") * entry, "{kind}");
            }
        }
    });
}

#[test]
fn jitter_beyond_the_age_of_segments_does_not_close_each_at_once() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        on(&world, node, async move |rt| {
            let config = TopicConfig {
                segment_ms: 60_000,
                segment_jitter_ms: 3_600_000,
                ..TopicConfig::default()
            };
            let partition = Kit::start(&rt).await.lead(config, 0).await;
            for tag in 0..10 {
                produce(&partition, batch_at(tag, 1, 10, 1_000_000, None)).await;
            }
            assert_eq!(bases(&rt, ".log").await.len(), 1, "seed {seed}");
        });
    }
}

#[test]
fn a_producer_acknowledged_before_the_sync_finds_its_records() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
            let options = AppendOptions { acks: Acks::Leader, ..AppendOptions::default() };
            for tag in 0..3 {
                let end = i64::try_from(tag).expect("small") + 1;
                let append = partition.append_as_leader(batch(tag, 1, 10), options);
                append.await.expect("taken");
                assert!(partition.offsets().high_watermark.0 < end, "the sync has not ended");
                let found = match tag {
                    0 => {
                        let query = OffsetQuery::Latest;
                        let found = partition.list_offset(query, ReadBound::HighWatermark).await;
                        found.expect("readable").expect("always").offset.0
                    }
                    1 => {
                        let query = OffsetQuery::AtTime(1_001);
                        let found = partition.list_offset(query, ReadBound::LastStable).await;
                        found.expect("readable").expect("the record").offset.0 + 1
                    }
                    _ => partition.delete_records(crate::ids::Offset(end)).await.expect("seen").0,
                };
                assert_eq!(found, end, "seed {seed}");
            }
        });
    }
}

#[test]
fn what_a_batch_may_open_to_grows_with_the_topics_largest_batch() {
    let (world, node) = world(57);
    on(&world, node, async |rt| {
        let config = TopicConfig::default();
        let partition = Kit::start(&rt).await.lead(config.clone(), 0).await;
        let zeros = vec![0; 40 << 20];
        let compression = crate::compress::Compression::new(crate::compress::Codec::Lz4);
        let options = crate::batch::BatchOptions { compression, ..Default::default() };
        let mut builder = crate::batch::BatchBuilder::new(options);
        let record = crate::batch::NewRecord { value: Some(&zeros), ..Default::default() };
        builder.push(&record);
        let records = crate::buf::Slice::from_vec(builder.build(&mut Default::default()));
        let rejected = partition.append_as_leader(records.clone(), AppendOptions::default()).await;
        let rejected = rejected.expect_err("40 MiB").to_string();
        assert!(rejected.contains("max.message.bytes"), "{rejected}");
        partition.set_config(&Rc::new(TopicConfig { max_message_bytes: 8 << 20, ..config }));
        produce(&partition, records).await;
    });
}

//! When a log is compacted, how far, and what `cleanup.policy` removes.
//!
//! Each record's key is one letter and three records fill a segment, so the tests describe a log as a string
//! of keys.

use std::rc::Rc;

use config::{CleanupPolicy, TopicConfig};

use super::kit::*;
use crate::batch::{BatchBuilder, BatchOptions, Batches, NewRecord, Records};
use crate::buf::Slice;
use crate::compress::Codecs;
use crate::ids::Offset;
use crate::log::{Cleaner, CleanerLimits};
use crate::partition::*;
use crate::rt::{Rt, sim};

/// When the oldest records were written, Unix ms.
const START: i64 = 1_000_000_000;
const HOUR: i64 = 3_600_000;

fn policy(compact: bool, delete: bool) -> TopicConfig {
    TopicConfig {
        cleanup_policy: CleanupPolicy { compact, delete },
        segment_bytes: 10_000,
        min_cleanable_dirty_ratio: 0.0,
        retention_ms: None,
        ..TopicConfig::default()
    }
}

/// Appends a record for each key.
async fn put(partition: &Rc<Partition>, keys: &str, timestamp: i64) {
    for key in keys.bytes() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let (key, value) = (Some(&[key][..]), Some(&[7; 3_000][..]));
        builder.push(&NewRecord { timestamp, key, value, headers: &[] });
        produce(partition, Slice::from_vec(builder.build(&mut Codecs::default()))).await;
    }
}

/// The keys of all records in the log, in order.
async fn keys(partition: &Rc<Partition>) -> String {
    let (mut keys, mut next) = (String::new(), partition.offsets().log_start.0);
    loop {
        let read = partition.read(from(next, 100_000)).await.expect("readable");
        if read.bytes == 0 {
            return keys;
        }
        for batch in Batches::new(&joined(&read)) {
            let batch = batch.expect("whole batches");
            next = batch.next_offset().0;
            let records = Records::new(batch.payload(), batch.records_count).expect("a count");
            let key = |record: crate::batch::Record<'_>| char::from(record.key.expect("a key")[0]);
            keys.extend(records.map(|record| key(record.expect("whole"))));
        }
    }
}

/// Compacts the log if compaction is due.
async fn compact(rt: &Rt, partition: &Rc<Partition>, now_ms: i64) -> bool {
    let Some(dirty_log) = partition.dirty_log(now_ms).await.expect("looked at") else {
        return false;
    };
    let limits = CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 };
    partition.clean(&Cleaner::new(rt, limits), dirty_log, now_ms).await.expect("cleaned");
    true
}

#[test]
fn a_log_is_left_alone_until_enough_of_it_is_dirty() {
    sim::run(1, async |rt| {
        let config = TopicConfig { min_cleanable_dirty_ratio: 0.5, ..policy(true, false) };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        put(&partition, "abc", START).await;
        assert!(!compact(&rt, &partition, START).await, "all of it is the active segment");
        put(&partition, "defa", START).await;
        assert!(compact(&rt, &partition, START).await, "nothing was ever cleaned");
        put(&partition, "bcd", START).await;
        assert!(!compact(&rt, &partition, START).await, "one closed segment of three");
        put(&partition, "eab", START).await;
        assert!(!compact(&rt, &partition, START).await, "two of four");
        assert_eq!(keys(&partition).await, "abcdefabcdeab");
        put(&partition, "bbb", START).await;
        assert!(compact(&rt, &partition, START).await, "three of five");
        assert_eq!(keys(&partition).await, "fcdeabb");
    });
}

#[test]
fn young_records_are_not_compacted() {
    sim::run(2, async |rt| {
        let config = TopicConfig { min_compaction_lag_ms: HOUR, ..policy(true, false) };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        put(&partition, "aab", START).await;
        put(&partition, "aca", START + 1_000).await;
        put(&partition, "d", START + 1_000).await;
        assert!(!compact(&rt, &partition, START + HOUR - 1).await);
        assert!(compact(&rt, &partition, START + HOUR).await);
        assert_eq!(keys(&partition).await, "abacad", "the second segment is younger");
        assert!(!compact(&rt, &partition, START + HOUR + 999).await);
        assert!(compact(&rt, &partition, START + HOUR + 1_000).await);
        assert_eq!(keys(&partition).await, "bcad");
    });
}

#[test]
fn the_compaction_lag_of_records_without_a_time_counts_from_their_files_last_change() {
    sim::run(2, async |rt| {
        let config = TopicConfig { min_compaction_lag_ms: HOUR, ..policy(true, false) };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        put(&partition, "aab", -1).await;
        put(&partition, "d", -1).await;
        assert!(!compact(&rt, &partition, rt.wall_ms()).await);
        assert!(compact(&rt, &partition, rt.wall_ms() + HOUR).await);
        assert_eq!(keys(&partition).await, "abd");
    });
}

#[test]
fn old_records_are_compacted_however_clean_the_log_is() {
    sim::run(3, async |rt| {
        let config = TopicConfig {
            min_cleanable_dirty_ratio: 1.0,
            max_compaction_lag_ms: HOUR,
            ..policy(true, false)
        };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        put(&partition, "aabd", START).await;
        assert!(!compact(&rt, &partition, START + HOUR).await);
        assert!(compact(&rt, &partition, START + HOUR + 1).await);
        assert_eq!(keys(&partition).await, "abd");
        // No further record is needed to roll the active segment.
        put(&partition, "d", START + HOUR).await;
        assert!(!compact(&rt, &partition, START + 2 * HOUR).await);
        assert!(compact(&rt, &partition, START + 2 * HOUR + 1).await);
        assert_eq!(keys(&partition).await, "abd");
        assert!(!compact(&rt, &partition, START + 9 * HOUR).await, "nothing is dirty");
    });
}

#[test]
fn the_cleanup_policy_decides_what_is_removed() {
    // The expected keys after compaction, after retention, and after retention and DeleteRecords.
    let cases = [
        (policy(true, true), "baacaabd", "acaabd", "abd"),
        (policy(true, false), "baacaabd", "baacaabd", "abd"),
        (policy(false, true), "abaacaabd", "acaabd", "abd"),
        (policy(false, false), "abaacaabd", "abaacaabd", "abd"),
    ];
    let expiry = START + HOUR + 1;
    for (config, compacted, retained, deleted) in cases {
        let policy = config.cleanup_policy;
        let found = sim::run(4, async move |rt| {
            let config = TopicConfig { retention_ms: Some(HOUR), ..config };
            let partition = Kit::start(&rt).await.lead(config, 0).await;
            put(&partition, "aba", START).await;
            put(&partition, "aca", START + 1_000).await;
            assert_eq!(compact(&rt, &partition, START).await, policy.compact);
            put(&partition, "abd", START + 1_000).await;
            let mut found = vec![keys(&partition).await];
            partition.housekeep(expiry).await.expect("works");
            found.push(keys(&partition).await);
            partition.delete_records(Offset(6)).await.expect("deleted");
            partition.housekeep(expiry).await.expect("works");
            found.push(keys(&partition).await);
            found
        });
        assert_eq!(found, [compacted, retained, deleted], "{policy:?}");
    }
}

//! ListOffsets by timestamp in a log with a damaged segment.

use std::rc::Rc;

use super::kit::*;
use super::repair::{Copies, config, file, repair, size, unthrottled, whole_log};
use super::restart::{on, world};
use crate::partition::*;
use crate::rt::OpenMode;
use crate::rt::sim::{NodeId, World};

/// The only record with a timestamp far ahead of the others, which have 1 000 plus their offset.
const NEWEST: i64 = 30;

/// A stopped node with one log, and that log's bytes.
fn filled() -> (World, NodeId, Vec<u8>) {
    let (world, node) = world(31);
    let log = on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        for offset in 0..50 {
            let timestamp = if offset == NEWEST { 9_000 } else { 1_000 + offset };
            produce(&partition, batch_at(0, 1, 5_000, timestamp, None)).await;
        }
        let log = whole_log(&partition).await;
        partition.close().await.expect("closes");
        kit.stop(1).await;
        log
    });
    (world, node, log)
}

/// The results of a search before the damage, of one into it, and of one for the largest timestamp. `None` is an
/// error.
async fn results(partition: &Rc<Partition>) -> Vec<Option<i64>> {
    let mut results = Vec::new();
    for query in [OffsetQuery::AtTime(1_005), OffsetQuery::AtTime(1_045), OffsetQuery::MaxTimestamp]
    {
        let found = partition.list_offset(query, ReadBound::LogEnd).await;
        results.push(found.ok().map(|found| found.map_or(-1, |it| it.offset.0)));
    }
    results
}

#[test]
fn a_search_by_time_does_not_skip_damaged_records() {
    let size = size();
    for len in [0, 70, 3 * size, 3 * size + 70, 11 * size] {
        for has_indexes in [true, false] {
            let (world, node, log) = filled();
            on(&world, node, async move |rt| {
                let segment = rt.open(&file(19, "log"), OpenMode::ReadWrite).await.expect("there");
                segment.truncate(len).await.expect("cut");
                for suffix in ["index", "timeindex"].iter().filter(|_| !has_indexes) {
                    rt.remove_file(&file(19, suffix)).await.expect("there");
                }
                let partition = Kit::start(&rt).await.lead(config(), 1).await;
                let case = format!("cut to {len} bytes, with indexes: {has_indexes}");
                for _ in 0..2 {
                    assert_eq!(results(&partition).await, [Some(5), None, None], "{case}");
                    partition.examine(&unthrottled(&rt)).await.expect("examined");
                }
                repair(&rt, &partition, &Copies::intact(&log)).await;
                assert_eq!(results(&partition).await, [5, NEWEST, NEWEST].map(Some), "{case}");
            });
        }
    }
}

#[test]
fn indexes_that_a_fetch_rebuilds_from_a_damaged_segment_are_not_trusted_or_saved() {
    let size = size();
    for (len, compact) in [(70, false), (70, true), (3 * size, false), (3 * size, true)] {
        let (world, node, _) = filled();
        on(&world, node, async move |rt| {
            let segment = rt.open(&file(19, "log"), OpenMode::ReadWrite).await.expect("there");
            segment.truncate(len).await.expect("cut");
            rt.remove_file(&file(19, "timeindex")).await.expect("there");
            let mut config = config();
            config.cleanup_policy.compact = compact;
            let partition = Kit::start(&rt).await.lead(config, 1).await;
            let case = format!("cut to {len} bytes, compacted: {compact}");
            assert!(partition.read(from(NEWEST, 1)).await.is_err(), "{case}");
            assert_eq!(results(&partition).await, [Some(5), None, None], "{case}");
            assert!(!rt.exists(&file(19, "timeindex")).await.expect("seen"), "{case}");
        });
    }
}

#[test]
fn a_search_by_time_skips_records_that_the_operator_has_discarded() {
    let (world, node, log) = filled();
    on(&world, node, async move |rt| {
        let segment = rt.open(&file(19, "log"), OpenMode::ReadWrite).await.expect("there");
        segment.truncate(70).await.expect("cut");
        let (partition, nobody) =
            (Kit::start(&rt).await.lead(config(), 1).await, Copies::of(&log, &[]));
        repair(&rt, &partition, &nobody).await;
        assert_eq!(results(&partition).await, [Some(5), None, None]);
        partition.discard_damaged(&nobody, &unthrottled(&rt)).await.expect("discarded");
        assert_eq!(results(&partition).await, [5, 45, 49].map(Some));
    });
}

#[test]
fn a_search_by_time_does_not_trust_a_damaged_time_index() {
    // The file is cut to this length, and a bit flips in this byte.
    for (len, flip) in [(0, None), (24, None), (usize::MAX, Some(11))] {
        let (world, node, _) = filled();
        on(&world, node, async move |rt| {
            let mut bytes = rt.read_file(&file(19, "timeindex"), 1 << 20).await.expect("there");
            bytes.truncate(len);
            flip.into_iter().for_each(|at: usize| bytes[at] ^= 1);
            rt.replace_file(&file(19, "timeindex"), &bytes).await.expect("written");
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert_eq!(results(&partition).await, [5, NEWEST, NEWEST].map(Some), "{len}");
            assert_eq!(partition.repairs(), 1, "{len}");
        });
    }
}

#[test]
fn a_first_timestamp_of_zero_does_not_hide_the_later_ones() {
    let (world, node) = world(31);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        for offset in 0..25 {
            let timestamp = if offset < 3 { 0 } else { 1_000 + offset };
            produce(&partition, batch_at(0, 1, 5_000, timestamp, None)).await;
        }
        partition.close().await.expect("closes");
        kit.stop(1).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert_eq!(results(&partition).await, [5, -1, 24].map(Some));
        assert_eq!(partition.repairs(), 0);
    });
}

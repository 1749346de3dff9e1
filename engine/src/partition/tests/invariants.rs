//! A violated invariant takes its partition out of service, and nothing else.

use std::assert_matches;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::kit::*;
use super::restart::world;
use crate::error::{AppendError, LogError};
use crate::ids::{CoreId, LeaderEpoch, Offset};
use crate::log::Load;
use crate::partition::*;

/// Runs `bug` on one of two partitions, each of which has two acknowledged records.
fn assert_contained(expected: &'static str, bug: impl AsyncFnOnce(&Rc<Partition>) + 'static) {
    let (world, node) = world(1);
    let rt = world.rt(node, CoreId(0));
    let test = rt.clone().spawn("test", async move {
        let kit = Kit::start(&rt).await;
        let (broken, other) = (kit.lead_number(0, 0).await, kit.lead_number(1, 0).await);
        for partition in [&broken, &other] {
            produce(partition, batch(0, 1, 100)).await;
            produce(partition, batch(1, 1, 100)).await;
        }
        bug(&broken).await;

        let error = broken.failure().expect("out of service").to_string();
        assert!(error.starts_with("t-0 stopped serving") && error.contains(expected), "{error}");
        assert!(error.contains("This is a bug") && error.contains("A restart recovers"), "{error}");
        let rejected = broken.append_as_leader(batch(2, 1, 1), AppendOptions::default()).await;
        assert_matches!(rejected, Err(AppendError::Log(LogError::Failed { .. })));
        assert!(broken.read(from(0, 1)).await.is_err());
        assert_eq!(kit.cx.metrics.logs_failed.get(), 1);
        assert_eq!(produce(&other, batch(2, 1, 100)).await.first, Offset(2));
        assert_eq!(read_all(&other, 0).await.len(), 3);
        rt.sleep(Duration::from_secs(1)).await;

        let recovered = Kit::start(&rt).await.lead(TopicConfig::default(), 2).await;
        assert_eq!(read_all(&recovered, 0).await, [(0, 0, 0), (1, 1, 1)]);
        assert_eq!(produce(&recovered, batch(2, 1, 100)).await.first, Offset(2));
    });
    assert_eq!(world.block_on(Duration::from_mins(10), test), Some(Ok(())));
    assert_eq!(world.violations().len(), 1);
    assert_eq!(world.panics().len(), 1, "no task has panicked");
}

/// Appends a batch of `bytes` at `offset` to a log that has made room for a small one.
async fn append_unchecked(partition: &Partition, offset: i64, bytes: usize) {
    let load = Load { bytes: 200, max_timestamp_ms: 1, last_offset: offset };
    partition.log.prepare(load).await.expect("room");
    let mut batch = batch(9, 1, bytes).to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    let (head, payload) = batch.split_first_chunk().expect("a header");
    assert!(partition.log.append(head, payload, None).is_err());
}

#[test]
fn an_append_beyond_the_reserved_room_stops_only_its_partition() {
    assert_contained("the end of its active segment would move", async |partition| {
        append_unchecked(partition, 2, 1 << 20).await;
    });
}

#[test]
fn an_append_below_the_log_end_stops_only_its_partition() {
    assert_contained("below the log end offset 2", async |partition| {
        append_unchecked(partition, 1, 10).await;
    });
}

#[test]
fn a_truncation_of_the_file_that_cuts_off_records_stops_only_its_partition() {
    assert_contained("the file's end", async |partition| {
        assert!(partition.log.appender().was_cut(1).is_err());
    });
}

#[test]
fn a_high_watermark_beyond_the_log_end_stops_only_its_partition() {
    assert_contained("its positions are out of order", async |partition| {
        partition.log.high_watermark.set(3);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
    });
}

#[test]
fn a_segment_that_disagrees_with_its_appender_stops_only_its_partition() {
    assert_contained("but the log ends at byte 1 of segment 0", async |partition| {
        assert!(partition.log.check_segments("a step").is_ok());
        partition.log.segments.starting_at(0)[0].set_size(1);
        assert!(partition.log.check_segments("a step").is_err());
    });
}

#[test]
fn a_roll_that_would_replace_records_stops_only_its_partition() {
    assert_contained("a segment at offset 2 would follow the one at 2", async |partition| {
        partition.log.roll().await.expect("rolls");
        partition.log.segments.starting_at(2)[0].set_size(1);
        assert!(partition.log.roll().await.is_err());
    });
}

//! Append, acknowledge, read, close, open again.

use std::assert_matches;

use config::TopicConfig;
use futures_util::future::join_all;

use super::kit::*;
use crate::cx::EngineLimits;
use crate::error::AppendError;
use crate::ids::{LeaderEpoch, Offset};
use crate::partition::*;
use crate::rt::sim;

#[test]
fn what_is_acknowledged_is_read_back() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 4).await;
        let first = produce(&partition, batch(1, 3, 100)).await;
        assert_eq!((first.first, first.last), (Offset(0), Offset(2)));
        let second = produce(&partition, batch(2, 1, 10_000)).await;
        assert_eq!((second.first, second.last), (Offset(3), Offset(3)));
        let offsets = partition.offsets();
        assert_eq!(offsets.high_watermark, Offset(4));
        assert_eq!(offsets.synced, Offset(4));
        let read = partition.read(from(0, 1 << 20)).await.expect("readable");
        let bytes = joined(&read);
        assert_eq!(tags(&bytes), [(0, 2, 1), (3, 3, 2)]);
        assert_eq!(read.bytes, bytes.len());
        let epochs: Vec<_> = crate::batch::header::Batches::new(&bytes)
            .map(|b| b.expect("whole").leader_epoch)
            .collect();
        assert_eq!(epochs, [LeaderEpoch(4); 2]);
    });
}

#[test]
fn a_log_takes_its_first_batch_where_the_tails_have_no_room() {
    sim::run(1, async |rt| {
        let limits = EngineLimits { tail_bytes: 1, ..EngineLimits::default() };
        let kit = Kit::start_with(&rt, limits).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(7, 1, 100)).await;
        assert_eq!(read_all(&partition, 0).await, [(0, 0, 7)]);
    });
}

#[test]
fn appends_that_come_together_share_writes_and_syncs() {
    for seed in 1..=20 {
        sim::run(seed, async |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            produce(&partition, batch(0, 1, 100)).await;
            let metrics = &kit.cx.metrics;
            let alone = || metrics.sync_time.distribution().count();
            let before = (metrics.device_writes.get(), metrics.syncs.get(), alone());
            join_all((1..=100).map(|tag| produce(&partition, batch(tag, 1, 1_000)))).await;
            let writes = metrics.device_writes.get() - before.0;
            let (syncs, alone) = (metrics.syncs.get() - before.1, alone() - before.2);
            // The appends interleave with the log's writes and syncs, so the counts depend on the order in
            // which the disk completes them.
            assert!(writes <= 14 && alone <= 7, "{writes} writes, {alone} syncs beside them");
            // A large write includes its own sync.
            assert!((1..=writes).contains(&syncs), "{writes} writes, {syncs} syncs in all");
            assert_eq!(read_all(&partition, 0).await.len(), 101);
        });
    }
}

#[test]
fn what_is_appended_at_once_is_what_would_not_have_waited() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let config = TopicConfig { segment_bytes: 100_000, ..TopicConfig::default() };
        let partition = kit.lead(config, 4).await;
        let (mut at_once, mut waited) = (0, 0);
        let mut end = 0;
        for tag in 0..60 {
            let records = batch(tag, 2, 5_000);
            // Some appends must wait: the file has no space at first, and segments fill quickly.
            let appended = match partition.append_now(&records, AppendOptions::default()) {
                Some(appended) => {
                    at_once += 1;
                    appended.expect("appends")
                }
                None => {
                    assert_eq!(partition.offsets().log_end, Offset(end), "nothing has happened");
                    waited += 1;
                    produce(&partition, records).await
                }
            };
            assert_eq!((appended.first, appended.last), (Offset(end), Offset(end + 1)));
            end += 2;
        }
        assert!(at_once >= 30 && waited >= 5, "{at_once} at once, {waited} waited");
        let held = partition.log.append_lock.lock().await;
        assert!(partition.append_now(&batch(60, 1, 10), AppendOptions::default()).is_none());
        drop(held);
        let rejected = partition.append_now(&batch(60, 1, 10_000_000), AppendOptions::default());
        assert_matches!(rejected, Some(Err(AppendError::Batch(_))));
        partition
            .acked(partition.log_end_in(partition.leader_epoch()))
            .await
            .expect("acknowledged");
        let expected: Vec<_> = (0..60).map(|tag| (2 * tag, 2 * tag + 1, tag as u64)).collect();
        assert_eq!(read_all(&partition, 0).await, expected);
    });
}

#[test]
fn a_fetch_from_inside_a_batch_returns_the_batch() {
    sim::run(2, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(1, 5, 100)).await;
        produce(&partition, batch(2, 5, 100)).await;
        let read = partition.read(from(7, 1)).await.expect("readable");
        assert_eq!(tags(&joined(&read)), [(5, 9, 2)]);
        let read = partition.read(ReadSpec { at_least_one: false, ..from(7, 1) }).await;
        assert_eq!(read.expect("readable").bytes, 0);
        assert_eq!(partition.read(from(10, 1)).await.expect("readable").bytes, 0);
        assert!(partition.read(from(11, 1)).await.is_err());
        assert!(partition.read(from(-1, 1)).await.is_err());
    });
}

#[test]
fn a_closed_log_opens_as_it_was() {
    sim::run(3, async |rt| {
        let sizes = [100, 5_000, 70_000, 1_000_000, 1, 4096 - 61 - 20, 300_000];
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 1).await;
        let mut expected = Vec::new();
        for (tag, size) in sizes.into_iter().enumerate() {
            let appended = produce(&partition, batch(tag as u64, 1, size)).await;
            expected.push((appended.first.0, appended.last.0, tag as u64));
        }
        assert_eq!(read_all(&partition, 0).await, expected);
        let size = partition.size_bytes();
        partition.close().await.expect("closes");
        assert!(partition.read(from(0, 1)).await.is_err());

        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 2).await;
        assert_eq!(partition.size_bytes(), size);
        assert_eq!(partition.offsets().log_end, Offset(sizes.len() as i64));
        assert_eq!(read_all(&partition, 0).await, expected);
        assert_eq!(partition.recovery().cut_bytes, 0);
        produce(&partition, batch(99, 2, 10)).await;
        expected.push((7, 8, 99));
        assert_eq!(read_all(&partition, 0).await, expected);
    });
}

#[test]
fn segments_roll_and_reads_cross_them() {
    sim::run(4, async |rt| {
        let config = || TopicConfig { segment_bytes: 100_000, ..TopicConfig::default() };
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        let mut expected = Vec::new();
        for tag in 0..40 {
            let appended = produce(&partition, batch(tag, 2, 6_000)).await;
            expected.push((appended.first.0, appended.last.0, tag));
        }
        let files = rt.list_dir(&partition_dir()).await.expect("listable");
        let logs = files.iter().filter(|f| f.name.to_string_lossy().ends_with(".log")).count();
        assert_eq!(logs, 5);
        assert_eq!(read_all(&partition, 0).await, expected);
        assert_eq!(read_all(&partition, 35).await, expected[17..]);
        partition.close().await.expect("closes");
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 1).await;
        assert_eq!(read_all(&partition, 0).await, expected);
    });
}

#[test]
fn readers_wait_until_something_is_acknowledged() {
    sim::run(5, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        let waiting = partition.readable(Offset(0), ReadBound::HighWatermark);
        let reader = std::rc::Rc::clone(&partition);
        let task = rt.spawn("reader", async move {
            waiting.await;
            reader.read(from(0, 100)).await.expect("readable").bytes
        });
        assert_eq!(partition.available(Offset(0), ReadBound::HighWatermark), Ok(0));
        produce(&partition, batch(1, 1, 200)).await;
        assert!(task.await.expect("no panic") > 200);
        let (all, one) = (
            partition.available(Offset(0), ReadBound::HighWatermark).expect("in range"),
            batch(1, 1, 200).len(),
        );
        assert_eq!(all, one);
        let waiting = partition.readable(Offset(1), ReadBound::LogEnd);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        waiting.await;
    });
}

#[test]
fn a_reader_that_needs_few_bytes_counts_only_their_segments() {
    sim::run(6, async |rt| {
        let config = TopicConfig { segment_bytes: 1_000, ..TopicConfig::default() };
        let (kit, len) = (Kit::start(&rt).await, batch(1, 1, 700).len());
        let partition = kit.lead(config, 0).await;
        for tag in 0..20 {
            produce(&partition, batch(tag, 1, 700)).await;
        }
        let available = |enough| partition.available_up_to(Offset(0), ReadBound::LogEnd, enough);
        assert_eq!([0, len + 1, usize::MAX].map(available), [1, 2, 20].map(|it| Ok(it * len)));
    });
}

#[test]
fn appends_are_rejected_while_the_isr_is_too_small() {
    sim::run(6, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.open(TopicConfig::default()).await.expect("opens");
        let all = AppendOptions::default();
        let rejected = partition.append_as_leader(batch(1, 1, 1), all).await;
        assert_matches!(rejected, Err(crate::error::AppendError::NotLeader));
        let shortage = Some(IsrShortage { isr: 1, min: 2 });
        let acks = AckLimit { shortage, ..AckLimit::ALONE };
        let spec = LeaderSpec { epoch: LeaderEpoch(0), acks, mirror: None };
        partition.become_leader(spec).expect("a new epoch");
        let rejected = partition.append_as_leader(batch(1, 1, 1), all).await;
        let few = matches!(
            rejected,
            Err(crate::error::AppendError::NotEnoughReplicas { isr: 1, min: 2 })
        );
        assert!(few, "{rejected:?}");
        let one = AppendOptions { acks: Acks::Leader, ..all };
        let appended = partition.append_as_leader(batch(1, 1, 1), one).await.expect("acks=1");
        rt.sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(partition.offsets().synced, appended.last.plus(1));
        assert_eq!(partition.offsets().high_watermark, Offset(0), "frozen below min.insync");
        partition.set_ack_limit(LeaderEpoch(0), AckLimit::ALONE);
        assert_eq!(partition.offsets().high_watermark, Offset(1));
        produce(&partition, batch(2, 1, 1)).await;
    });
}

#[test]
fn a_wait_that_begins_after_a_reelection_does_not_acknowledge_another_record() {
    sim::run(12, async |rt| {
        let partition = Kit::start(&rt).await.open(TopicConfig::default()).await.expect("opens");
        let acks = AckLimit { high_watermark: Offset(0), shortage: None };
        partition
            .become_leader(LeaderSpec { epoch: LeaderEpoch(0), acks, mirror: None })
            .expect("a new epoch");
        let records = batch_at(1, 1, 1, 1_000, Some((7, 0, 0)));
        let append = || partition.append_as_leader(records.clone(), AppendOptions::default());
        let (first, retry) = (append().await.expect("appends"), append().await.expect("known"));
        assert!(retry.duplicate);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        partition.truncate_to(LeaderEpoch(1), Offset(0)).await.expect("truncated");
        partition.become_leader(alone(2)).expect("a new epoch");
        assert_eq!(produce(&partition, batch(2, 1, 1)).await.first, first.first);
        for end in [first.end(), retry.end(), partition.log_end_in(LeaderEpoch(0))] {
            assert_eq!(partition.acked(end).await, Err(crate::error::AckError::NotLeader));
        }
    });
}

#[test]
fn medium_batches_take_one_write_each_once_their_log_has_much_cached() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(0, 1, 66_000)).await;
        assert!(kit.cx.memory().tail_bytes <= 128 << 10, "a quiet log gets no larger chunk");
        for tag in 1..40 {
            produce(&partition, batch(tag, 1, 66_000)).await;
        }
        let before = kit.cx.metrics.device_writes.get();
        for tag in 40..60 {
            produce(&partition, batch(tag, 1, 66_000)).await;
        }
        assert_eq!(kit.cx.metrics.device_writes.get() - before, 20);
        assert_eq!(read_all(&partition, 0).await.len(), 60);
    });
}

#[test]
fn batches_that_span_chunks_leave_no_short_slice_inside_a_read() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        for tag in 0..15 {
            produce(&partition, batch(tag, 1, 66_000)).await;
        }
        let read = partition.read(from(0, 1 << 20)).await.expect("readable");
        let lens: Vec<_> = read.slices.iter().map(|slice| slice.len()).collect();
        assert_eq!(lens.len(), 8, "{lens:?}");
        assert!(lens.iter().all(|len| *len >= 64 << 10), "{lens:?}");
    });
}

#[test]
fn batches_that_nearly_fill_a_chunk_need_no_copy_in_a_repeated_read() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        for tag in 0..16 {
            produce(&partition, batch(tag, 1, 64_925)).await;
        }
        let read = partition.read(from(0, 1 << 20)).await.expect("readable");
        assert!(read.slices[0].len() < 64 << 10);
        for slice in read.slices.iter().rev().skip(1) {
            assert!((0..10).any(|_| slice.lend().is_some()), "{slice:?}");
        }
    });
}

#[test]
fn a_batch_that_fills_most_of_a_chunk_takes_one_write() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        for tag in 0..4 {
            produce(&partition, batch(tag, 1, 200_000)).await;
        }
        assert_eq!(kit.cx.metrics.device_writes.get(), 4);
        assert_eq!(read_all(&partition, 0).await.len(), 4);
    });
}

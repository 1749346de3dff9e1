//! Tests of a tiered partition's files and offsets. The catalog is fed by hand, so they need no store.

mod join;
mod waits;

use std::assert_matches;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;
use wire::primitives::Uuid;

use super::compaction_txns::{append, records};
use super::journal::crash;
use super::kit::*;
use super::many::most_deleted_files_open;
use super::repair::{Copies, file, repair, whole_log};
use super::restart::{on, world};
use crate::batch::BatchOptions;
use crate::error::{LogError, ReadError};
use crate::ids::{CoreId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp, NodeId, World};
use crate::tier::catalog::Position;
use crate::tier::record::{MetadataRecord, RemoteSegment, SegmentId, SegmentState};

const METADATA: TopicId = TopicId(Uuid([8; 16]));
const NOW: i64 = 10_000;

pub(super) fn tiered() -> TopicConfig {
    TopicConfig {
        remote_storage_enable: true,
        segment_bytes: 10_000,
        local_retention_bytes: 1,
        retention_ms: None,
        ..TopicConfig::default()
    }
}

/// Leads a log whose segments begin at 0, 2, 4, 6 and 8, and which ends at 10.
async fn five_segments(kit: &Kit, config: TopicConfig) -> Rc<Partition> {
    let partition = kit.lead(config, 0).await;
    for tag in 0..10 {
        produce(&partition, batch_at(tag, 1, 4_000, tag as i64, Some((7, 0, tag as i32)))).await;
    }
    partition
}

/// Tells the catalog of uploads: first offset, last offset, leader epoch, and whether it has finished.
pub(super) async fn announce(partition: &Partition, uploads: &[(i64, i64, i32, bool)]) {
    partition.unsubscribe();
    let subscription = partition.subscribe(Some(METADATA)).await.expect("a new one").id;
    let mut records = Vec::new();
    for &(start, end, epoch, is_finished) in uploads {
        let uuid = Uuid([(1 + start + 20 * i64::from(epoch)) as u8; 16]);
        let id = SegmentId { topic: "t".to_owned(), topic_id: TOPIC, partition: 0, id: uuid };
        let segment = RemoteSegment {
            id: uuid,
            start,
            end,
            broker: 1,
            max_timestamp_ms: end,
            event_ms: 0,
            epochs: [(epoch, start)].into(),
            size: 8_000,
            custom: None,
            state: SegmentState::CopyStarted,
            has_no_txns: true,
            upload: None,
        };
        let finished = segment.update(&id, SegmentState::CopyFinished, 1, 0);
        records.push(MetadataRecord::Segment { id, segment });
        records.extend(is_finished.then_some(finished));
    }
    let until = Position { topic: METADATA, next: 100 };
    let update =
        CatalogUpdate { subscription, is_from_start: true, records, until, is_at_end: true };
    assert!(partition.update_catalog(&update));
}

const THREE: [(i64, i64, i32, bool); 3] = [(0, 1, 0, true), (2, 3, 0, true), (4, 5, 0, true)];

fn starts(partition: &Partition) -> (i64, i64) {
    (partition.offsets().log_start.0, partition.local_start().0)
}

/// Runs `life`, and crashes the node `micros` after `life` has called its second argument.
fn crash_within<Fut: Future<Output = ()> + 'static>(
    (world, node): (&World, NodeId),
    (micros, kind): (u64, Crash),
    life: impl FnOnce(Rt, flume::Sender<()>) -> Fut,
) {
    let (rt, (begin, has_begun)) = (world.rt(node, CoreId(0)), flume::bounded(1));
    rt.spawn("life", life(rt.clone(), begin)).detach();
    drop(rt);
    assert!(world.run_until(Duration::from_secs(1000), || !has_begun.is_empty()));
    world.run_until(Duration::from_micros(micros), || false);
    crash(world, node, kind);
}

/// Moments from before the first write of an operation until after its last, with both kinds of crash.
fn moments() -> impl Iterator<Item = (u64, Crash)> {
    (0..120_u64).map(|step| (step * step * 20, [Crash::Kill, Crash::PowerLoss][step as usize % 2]))
}

#[test]
fn a_segment_is_dropped_only_if_a_finished_upload_of_this_history_has_it() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        let cases: [(&[_], i64); 5] = [
            (&[], 0),
            (&[(0, 1, 0, false)], 0),
            (&[(0, 1, 3, true)], 0),
            // Another replica rolled at other offsets, and there is a hole at offset 3.
            (&[(0, 2, 0, true), (4, 5, 0, true)], 2),
            (&THREE, 6),
        ];
        for (uploads, local_start) in cases {
            announce(&partition, uploads).await;
            partition.housekeep(NOW).await.expect("kept");
            assert_eq!(starts(&partition), (0, local_start), "{uploads:?}");
        }
        let read = partition.read(from(3, 1000)).await;
        assert_matches!(read, Err(ReadError::Remote(_)), "never out of range");
    });
}

#[test]
fn local_retention_closes_each_file_before_it_drops_the_next_segment() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        five_segments(&kit, tiered()).await.close().await.expect("closed");
        kit.stop(1).await;
    });
    // After a restart, the journal no longer refers to the segments.
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(tiered(), 1).await;
        announce(&partition, &THREE).await;
        let most = most_deleted_files_open(&partition, NOW).await;
        assert_eq!(starts(&partition), (0, 6));
        assert!(most <= 1, "{most} files");
    });
}

#[test]
fn retention_counts_each_offset_once_and_only_then_are_objects_deleted() {
    let (world, node) = world(2);
    on(&world, node, async |rt| {
        let config = TopicConfig { retention_bytes: Some(28_000), ..tiered() };
        let partition = five_segments(&Kit::start(&rt).await, config).await;
        announce(&partition, &[&THREE[..], &[(1, 3, 0, true)]].concat()).await;
        partition.apply_local_retention(NOW).await.expect("dropped");
        assert_eq!(starts(&partition), (0, 6));
        assert_eq!(partition.segments_to_delete(9).await.expect("listed").0.len(), 0);
        partition.housekeep(NOW).await.expect("kept");
        assert_eq!(starts(&partition), (2, 6));
        let (segments, log_start) = partition.segments_to_delete(9).await.expect("listed");
        let offsets: Vec<_> = segments.iter().map(|it| (it.start, it.end)).collect();
        assert_eq!((offsets, log_start), (vec![(0, 1)], Offset(2)));
    });
}

#[test]
fn a_crash_while_segments_are_dropped_keeps_the_log_start_and_the_epochs() {
    let mut outcomes = lean::SortedSet::new();
    for moment in moments() {
        let (world, node) = world(moment.0);
        crash_within((&world, node), moment, async |rt, begin| {
            let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
            announce(&partition, &THREE).await;
            begin.send(()).expect("the test waits");
            partition.housekeep(NOW).await.expect("kept");
        });
        outcomes.insert(on(&world, node, async |rt| {
            let partition = Kit::start(&rt).await.lead(tiered(), 1).await;
            let (log_start, local_start) = starts(&partition);
            assert_eq!((log_start, partition.catalog(|_, history, _| history[0])), (0, (0, 0)));
            assert_eq!(read_all(&partition, local_start).await.len() as i64, 10 - local_start);
            local_start
        }));
    }
    assert_eq!((outcomes.first(), outcomes.last()), (Some(&0), Some(&6)));
}

#[test]
fn a_first_epoch_that_begins_too_late_is_restored_from_the_catalog() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        announce(&partition, &THREE).await;
        partition.housekeep(NOW).await.expect("kept");
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 1).await;
        // What recovery finds in the segments if the epochs could not be saved.
        partition.log.replace_epochs(vec![(0, 6), (1, 10)]);
        announce(&partition, &THREE).await;
        assert_eq!(partition.catalog(|_, history, _| history.to_vec()), [(0, 0), (1, 10)]);
    });
}

#[test]
fn requests_for_the_end_offset_of_a_lost_leader_epoch_are_rejected_until_it_is_restored() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        announce(&partition, &THREE).await;
        partition.housekeep(NOW).await.expect("kept");
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 3).await;
        partition.log.replace_epochs(vec![(2, 6), (3, 10)]);
        let end_of = |epoch| partition.diverging_epoch(Offset(10), Some(LeaderEpoch(epoch)));
        assert!(matches!((end_of(0), end_of(2)), (Err(ReadError::Remote(_)), Ok(None))));
        let leaders = EpochEnd { epoch: LeaderEpoch(0), end: Offset(8) };
        assert_eq!(partition.common_end(leaders), Offset(0));
        announce(&partition, &[THREE[0], THREE[1], (4, 5, 1, true)]).await;
        assert_eq!(partition.common_end(leaders), Offset(4));
        assert_eq!(end_of(0).expect("known").map(|it| it.end), Some(Offset(4)));
    });
}

#[test]
fn a_full_disk_keeps_the_segments_whose_leader_epoch_is_not_saved() {
    let (world, node) = world(1);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        partition.apply_local_retention(NOW).await.expect("kept");
        partition.log.replace_epochs(vec![(0, 0), (1, 4)]);
        announce(&partition, &[THREE[0], THREE[1], (4, 5, 1, true)]).await;
        for (total_bytes, local_start) in [(0, 4), (1 << 40, 6)] {
            disk.set_disk(node, Path::new(ROOT), |disk| disk.total_bytes = total_bytes);
            partition.apply_local_retention(NOW).await.expect("kept");
            assert_eq!(starts(&partition), (0, local_start));
        }
    });
}

#[test]
fn a_lost_first_segment_is_not_taken_for_an_uploaded_one() {
    let (world, node) = world(3);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = five_segments(&kit, tiered()).await;
        announce(&partition, &THREE).await;
        partition.housekeep(NOW).await.expect("kept");
        partition.close().await.expect("closes");
        kit.stop(1).await;
        for file in rt.list_dir(&partition_dir()).await.expect("listable") {
            if file.name.to_string_lossy().starts_with("00000000000000000006.") {
                rt.remove_file(&partition_dir().join(file.name)).await.expect("there");
            }
        }
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 1).await;
        assert_eq!(starts(&partition), (0, 6));
        assert!(partition.read(from(6, 1000)).await.is_err(), "it waits for a repair");
    });
}

#[test]
fn a_start_leaves_the_files_of_dropped_segments_to_the_background() {
    let deleted_files = async |rt: &Rt| {
        let files = rt.list_dir(&partition_dir()).await.expect("there");
        files.iter().filter(|it| it.name.to_string_lossy().ends_with(".deleted")).count()
    };
    let (world, node) = world(1);
    let before = on(&world, node, async move |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        announce(&partition, &THREE).await;
        partition.housekeep(NOW).await.expect("kept");
        deleted_files(&rt).await
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(tiered(), 1).await;
        assert!(before >= 9 && deleted_files(&rt).await == before, "{before} files");
        kit.dir.remove_due().await;
        assert_eq!((deleted_files(&rt).await, starts(&partition)), (0, (0, 6)));
    });
}

#[test]
fn an_upload_is_paced_only_while_clients_use_the_drive_and_no_other_segment_waits() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        let are_paced = || {
            [4, 6].map(|base| partition.log.closed_segment(base).expect("closed").pace().is_some())
        };
        partition.note_clients(rt.now());
        assert_eq!(are_paced(), [false, true]);
        rt.sleep(Duration::from_secs(2)).await;
        assert_eq!(are_paced(), [false, false]);
    });
}

#[test]
fn a_segment_whose_first_record_is_dated_in_the_future_is_closed_in_time() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let config = TopicConfig { segment_ms: 60_000, ..tiered() };
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config, 0).await;
        let now_ms = rt.wall_ms();
        produce(&partition, batch_at(0, 1, 100, now_ms + 3_000_000, None)).await;
        for (later_ms, is_closed) in [(30_000, false), (90_000, true)] {
            partition.housekeep(now_ms + later_ms).await.expect("kept");
            assert_eq!(partition.log.closed_segment(0).is_some(), is_closed, "{later_ms} ms");
        }
    });
}

#[test]
fn an_open_transaction_outlives_the_segment_in_which_it_began() {
    let (world, node) = world(1);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(tiered(), 0).await;
        let snapshot = partition_dir().join(format!("{:020}.snapshot.tmp", 3));
        // The write fails at the roll, and at the first attempt to drop the segment.
        let fail_write = || disk.fail_next(node, &snapshot, DiskOp::Meta, libc::ENOSPC);
        fail_write();
        let options = BatchOptions {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            transactional: true,
            base_sequence: 0,
            ..BatchOptions::default()
        };
        append(&partition, records(options, &[(1, 1)]), Origin::Client).await.expect("taken");
        for tag in 1..6 {
            produce(&partition, batch_at(tag, 1, 4_000, 1, None)).await;
        }
        announce(&partition, &[(0, 2, 0, true)]).await;
        fail_write();
        for local_start in [0, 3] {
            partition.apply_local_retention(NOW).await.expect("kept");
            assert_eq!(starts(&partition), (0, local_start));
        }
        assert!(
            rt.read_file(&snapshot.with_extension(""), 1_000).await.is_ok_and(|it| it.len() > 20)
        );
    });
}

#[test]
fn a_full_disk_drops_a_segment_only_once_the_reserve_has_saved_its_producers() {
    for (has_reserve, local_start) in [(false, 4), (true, 6)] {
        let (world, node) = world(1);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = five_segments(&kit, tiered()).await;
            kit.dir.checkpoint().await.expect("written");
            let snapshot = partition_dir().join(format!("{:020}.snapshot", 6));
            rt.remove_file(&snapshot).await.expect("the roll wrote it");
            if has_reserve {
                kit.dir.tier_reserve().refill().await;
            }
            announce(&partition, &THREE).await;
            let space = rt.space(Path::new(ROOT)).await.expect("known");
            let used = space.total_bytes - space.free_bytes;
            disk.set_disk(node, Path::new(ROOT), |disk| disk.total_bytes = used);
            partition.apply_local_retention(NOW).await.expect("kept");
            assert_eq!(starts(&partition), (0, local_start));
            assert_eq!(rt.exists(&snapshot).await.expect("seen"), has_reserve);
        });
    }
}

#[test]
fn damage_that_a_replay_finds_holds_back_local_retention_and_later_uploads() {
    let (world, node) = world(1);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = five_segments(&kit, tiered()).await;
        kit.dir.checkpoint().await.expect("written");
        let log = whole_log(&partition).await;
        rt.remove_file(&file(6, "snapshot")).await.expect("the roll wrote it");
        disk.flip_bit(node, &file(4, "log"), 900, 1).expect("there");
        announce(&partition, &THREE).await;
        let upload = async || partition.log.closed_segment(6).expect("closed").files().await;

        partition.apply_local_retention(NOW).await.expect("kept");
        assert_eq!(starts(&partition), (0, 4));
        assert!(!rt.exists(&file(6, "snapshot")).await.expect("seen"));
        assert!(matches!(upload().await, Err(LogError::Corrupt { segment: 4, .. })));

        repair(&rt, &partition, &Copies::intact(&log)).await;
        partition.apply_local_retention(NOW).await.expect("dropped");
        assert_eq!(starts(&partition), (0, 6));
        assert!(upload().await.is_ok());
    });
}

#[test]
fn only_the_metadata_topic_can_append_on_a_full_disk() {
    let (world, node) = world(1);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let topic = config::tier::METADATA_TOPIC.to_owned();
        let spec = PartitionSpec { topic, topic_id: METADATA, ..kit.spec(TopicConfig::default()) };
        let metadata = Partition::open(&kit.cx, spec).await.expect("opens");
        metadata.become_leader(alone(0)).expect("a new epoch");
        let other = kit.lead(tiered(), 0).await;
        kit.dir.tier_reserve().refill().await;
        let space = rt.space(Path::new(ROOT)).await.expect("known");
        let used = space.total_bytes - space.free_bytes;
        disk.set_disk(node, Path::new(ROOT), |disk| disk.total_bytes = used);
        assert!(other.append_as_leader(batch(0, 1, 100), AppendOptions::default()).await.is_err());
        for tag in 0..100 {
            produce(&metadata, batch(tag, 1, 4_000)).await;
        }
    });
}

#[test]
fn a_start_on_a_full_disk_keeps_the_log_start_offset() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        announce(&partition, &THREE).await;
        partition.housekeep(NOW).await.expect("kept");
        partition.delete_records(Offset(3)).await.expect("deleted");
    });
    crash(&world, node, Crash::PowerLoss);
    let state = Path::new(ROOT).join("odradek.state.tmp");
    world.fail_next(node, &state, DiskOp::Meta, libc::ENOSPC);
    on(&world, node, async |rt| drop(Kit::start(&rt).await));
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 1).await;
        assert_eq!(starts(&partition), (3, 6));
    });
}

#[test]
fn records_that_were_deleted_on_a_full_disk_stay_deleted_after_a_crash() {
    for is_dropped in [false, true] {
        let (world, node) = world(1);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
            partition.log_dir().checkpoint().await.expect("there is room");
            disk.set_disk(node, Path::new(ROOT), |disk| disk.total_bytes = 0);
            partition.delete_records(Offset(5)).await.expect("deleted");
            if is_dropped {
                partition.housekeep(NOW).await.expect("kept");
                let second = partition_dir().join(format!("{:020}.log", 2));
                assert!(rt.read_file(&second, 100_000).await.is_err());
            }
        });
        crash(&world, node, Crash::PowerLoss);
        world.set_disk(node, Path::new(ROOT), |disk| disk.total_bytes = 1 << 40);
        on(&world, node, async |rt| {
            let partition = Kit::start(&rt).await.lead(tiered(), 1).await;
            assert_eq!(starts(&partition), (5, 5));
            assert_eq!(read_all(&partition, 5).await.len(), 5);
        });
    }
}

#[test]
fn a_log_that_restarts_below_its_old_start_keeps_its_new_records_in_a_crash() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        partition.delete_records(Offset(7)).await.expect("deleted");
        partition.housekeep(NOW).await.expect("kept");
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        partition.restart_at(LeaderEpoch(1), Offset(2)).await.expect("restarted");
        partition.become_leader(alone(2)).expect("a new epoch");
        partition.settled().await;
        produce(&partition, batch(0, 1, 100)).await;
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 3).await;
        assert_eq!(starts(&partition), (2, 2));
        assert_eq!(read_all(&partition, 2).await.len(), 1);
    });
}

#[test]
fn a_start_file_is_not_trusted_after_kafka_has_run() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        five_segments(&kit, tiered()).await.close().await.expect("closed");
        kit.stop(1).await;
        // As if the log had started there, and Kafka had restarted it at 0 before it was killed.
        rt.write_file(&partition_dir().join("log-start-7-8144c7d0.odradek"), &[])
            .await
            .expect("written");
        rt.remove_file(&Path::new(ROOT).join(".kafka_cleanshutdown")).await.expect("removed");
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 1).await;
        assert_eq!(read_all(&partition, 0).await.len(), 10);
    });
}

#[test]
fn a_read_that_retention_overtakes_is_out_of_range_and_skips_nothing() {
    let untiered =
        || TopicConfig { retention_bytes: Some(20_000), remote_storage_enable: false, ..tiered() };
    let mut overtaken = 0;
    for seed in 0..40 {
        let (world, node) = world(seed);
        on(&world, node, async move |rt| {
            drop(five_segments(&Kit::start(&rt).await, untiered()).await)
        });
        // So that the read has to wait for the disk.
        crash(&world, node, Crash::Kill);
        overtaken += on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(untiered(), 1).await;
            let retention = async {
                rt.sleep(Duration::from_micros(seed * 5)).await;
                partition.housekeep(NOW).await.expect("kept");
            };
            match futures_util::future::join(partition.read(from(1, 100_000)), retention).await.0 {
                Ok(read) => assert_eq!(tags(&joined(&read))[0].0, 1),
                Err(ReadError::OutOfRange { .. }) => return 1,
                Err(error) => panic!("{error}"),
            }
            0
        });
    }
    assert!(overtaken > 0);
}

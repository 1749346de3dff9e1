//! Tests that an event costs what it touches, however much else the core has.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::compaction_txns::{append, records};
use super::kit::*;
use super::restart::on;
use crate::batch::BatchOptions;
use crate::batch::control::EndTxnMarker;
use crate::buf::{BLOCK, Slice};
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::log::checkpoint::Checkpoint;
use crate::partition::{Origin, Partition, ReadBound, ReadSpec};
use crate::producer::{ProducerLimits, ProducerStates};
use crate::rt::sim::{CallFate, CallKind, Crash, NodeId, SimOptions, World};
use crate::rt::{OpenMode, Rt};

const CHECKPOINT: &str = "/data/odradek-core-0.checkpoint";

type Calls = Rc<RefCell<Vec<(CallKind, PathBuf)>>>;

/// A node, and the list of its file operations.
fn watched(seed: u64) -> (World, NodeId, Calls) {
    let (world, calls) = (World::new(seed, SimOptions::default()), Calls::default());
    let (node, noted) = (world.add_node(1), Rc::clone(&calls));
    world.intercept(node, move |call| {
        noted.borrow_mut().push((call.kind, call.path.to_owned()));
        CallFate::Runs
    });
    (world, node, calls)
}

async fn checkpoint_bytes(rt: &Rt) -> u64 {
    rt.open(Path::new(CHECKPOINT), OpenMode::Read).await.unwrap().len().await.unwrap()
}

/// The file operations and the checkpoint's bytes for a new log, a roll and DeleteRecords, beside this many
/// written partitions with producers.
fn costs_of_events(others: i32) -> (usize, u64) {
    let (world, node, calls) = watched(1);
    on(&world, node, async move |rt| {
        let (kit, mut all) = (Kit::start(&rt).await, Vec::new());
        for number in 1..=others {
            all.push(kit.lead_number(number, 0).await);
        }
        for (partition, producer) in all.iter().flat_map(|it| (0..3).map(move |id| (it, id))) {
            produce(partition, batch_at(0, 1, 9_000, 5, Some((producer, 0, 0)))).await;
        }
        rt.sleep(Duration::from_secs(20)).await;
        let before = checkpoint_bytes(&rt).await;
        calls.take();
        let partition = kit.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(0, 2, 100)).await;
        partition.log.roll().await.unwrap();
        rt.sleep(Duration::from_secs(5)).await;
        partition.delete_records(Offset(1)).await.unwrap();
        (calls.take().len(), checkpoint_bytes(&rt).await - before)
    })
}

#[test]
fn a_new_log_a_roll_and_a_deletion_of_records_write_nothing_of_other_logs() {
    assert_eq!(costs_of_events(200), costs_of_events(2));
}

#[test]
fn an_event_does_not_wait_for_the_checkpoint_of_all_logs() {
    let (world, node, calls) = watched(2);
    on(&world, node, async move |rt| {
        let (kit, mut all) = (Kit::start(&rt).await, Vec::new());
        for number in 1..=200 {
            all.push(kit.lead_number(number, 0).await);
            produce(&all[all.len() - 1], batch(0, 1, 20_000)).await;
        }
        let dir = Rc::clone(&kit.dir);
        let of_all = rt.spawn("checkpoint", async move { dir.checkpoint().await });
        calls.take();
        kit.lead(TopicConfig::default(), 0).await;
        let is_sidecar = |path: &PathBuf| path.to_string_lossy().ends_with(".blocks.odradek");
        let sidecars = || {
            let calls = calls.take().into_iter();
            calls.filter(|(kind, path)| *kind == CallKind::Write && is_sidecar(path)).count()
        };
        let first = sidecars();
        assert!(!of_all.is_finished());
        of_all.await.unwrap().unwrap();
        assert!(first < 200 && first + sidecars() == 200, "{first} came first");
    });
}

#[test]
fn the_checkpoint_file_stays_small_and_loses_no_event_while_it_is_compacted() {
    for seed in 0..12 {
        let (world, node, calls) = watched(seed);
        // The first compaction begins after 256 events.
        let events = if seed == 0 { 600 } else { 250 + seed as i64 };
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let _other = kit.lead_number(1, 0).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            produce(&partition, batch(0, 1_000, 8)).await;
            for offset in 1..=events {
                partition.log.intend_log_start(offset);
                partition.log.checkpoint().await.unwrap();
            }
            assert!(checkpoint_bytes(&rt).await < 5 << 18);
        });
        let renames = calls.take().into_iter().filter(|(kind, path)| {
            *kind == CallKind::Rename && path.to_string_lossy().contains(".checkpoint")
        });
        assert!(seed > 0 || renames.count() == 3);
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let file = rt.read_file(Path::new(CHECKPOINT), 2 << 20).await.unwrap();
            let entries = Checkpoint::decode(&file).unwrap().entries;
            assert_eq!(entries.iter().map(|it| it.log_start).collect::<Vec<_>>(), [events, 0]);
        });
    }
}

#[test]
fn damage_to_the_entries_of_a_clean_shutdown_is_not_taken_for_a_torn_write() {
    let (world, node, _) = watched(3);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(0, 3, 8)).await;
        partition.close().await.unwrap();
        kit.stop(1).await;
        let file = rt.read_file(Path::new(CHECKPOINT), 1 << 20).await.unwrap();
        assert_eq!((file[12], Checkpoint::decode(&file).unwrap().entries[0].offset), (2, 3));
        // The last block is an amendment without entries.
        for start in (0..file.len() - BLOCK).step_by(BLOCK) {
            let mut damaged = file.clone();
            damaged[start + 33] ^= 1;
            assert!(Checkpoint::decode(&damaged).is_err(), "{start}");
        }
    });
}

fn of_producer(id: i64) -> BatchOptions {
    let (producer_id, producer_epoch) = (ProducerId(id), ProducerEpoch(0));
    BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() }
}

async fn aborted_in_first_segment(partition: &Rc<Partition>) -> Vec<i64> {
    let read = ReadSpec { up_to: ReadBound::LastStable, ..from(0, 100_000) };
    partition.read(read).await.unwrap().aborted.iter().map(|txn| txn.first.0).collect()
}

/// The file operations of the first `read_committed` read after a start, in a log of this many segments. A
/// transaction begins in the first, and is aborted in the fourth while another one is open. The snapshots at
/// the offsets `emptied` lose their producers, as when Apache Kafka has started without any.
fn cost_of_committed_read(segments: u64, emptied: &'static [i64]) -> usize {
    let (world, node, calls) = watched(4);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        for segment in 0..segments {
            if let 0 | 1 = segment {
                let options = of_producer(segment as i64);
                let options = BatchOptions { transactional: true, base_sequence: 0, ..options };
                append(&partition, records(options, &[(1, 1)]), Origin::Client).await.unwrap();
            } else if let 3 | 4 = segment {
                let commit = segment == 4;
                let marker = EndTxnMarker { commit, coordinator_epoch: 0, timestamp: 5 };
                let marker = Slice::from_vec(marker.to_batch(of_producer(commit.into())));
                append(&partition, marker, Origin::Coordinator).await.unwrap();
            }
            produce(&partition, batch(segment, 1, 100)).await;
            partition.log.roll().await.unwrap();
        }
        assert_eq!(aborted_in_first_segment(&partition).await, [0]);
        partition.close().await.unwrap();
        kit.stop(1).await;
        let empty = ProducerStates::new(ProducerLimits::default(), Offset::ZERO).snapshot();
        for offset in emptied {
            let path = super::repair::file(*offset, "snapshot");
            assert!(rt.exists(&path).await.unwrap());
            rt.write_file(&path, &empty).await.unwrap();
        }
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 1).await;
        rt.sleep(Duration::from_secs(5)).await;
        calls.take();
        assert_eq!(aborted_in_first_segment(&partition).await, [0]);
        let behind = ReadSpec { up_to: ReadBound::LastStable, ..from(10, 1) };
        assert_eq!(partition.read(behind).await.unwrap().aborted, []);
        calls.take().len()
    })
}

#[test]
fn a_committed_read_stops_at_the_first_segment_without_open_transactions() {
    for emptied in [&[][..], &[4, 5]] {
        assert_eq!(cost_of_committed_read(100, emptied), cost_of_committed_read(10, emptied));
    }
}

#[test]
fn a_large_file_is_removed_in_steps_while_clients_use_the_drive() {
    for (has_clients, is_open, steps) in [(true, false, 3), (false, false, 0), (true, true, 0)] {
        let (world, node, calls) = watched(5);
        on(&world, node, async move |rt| {
            let (kit, path) = (Kit::start(&rt).await, Path::new(ROOT).join("0.log.deleted"));
            let file = rt.open(&path, OpenMode::Create).await.unwrap();
            file.truncate(40 << 20).await.unwrap();
            let _reader = is_open.then_some(file);
            if has_clients {
                kit.dir.contents().drive.note_clients(rt.now());
            }
            calls.take();
            kit.dir.delete_later(vec![path.clone()], Duration::ZERO);
            kit.dir.remove_due().await;
            let cuts = calls.take().into_iter().filter(|(kind, _)| *kind == CallKind::Truncate);
            assert_eq!((cuts.count(), rt.exists(&path).await.unwrap()), (steps, false));
        });
    }
}

#[test]
fn many_small_partitions_are_removed_one_by_one_while_clients_use_the_drive() {
    for (has_clients, steps) in [(true, 5), (false, 0)] {
        let (world, node, calls) = watched(6);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            for partition in 0..5 {
                let dir = kit.dir.deleted_path("t", partition);
                rt.create_dir_all(&dir).await.unwrap();
                for (name, len) in [("0.log", 2 << 20), ("0.index", 100)] {
                    let file = rt.open(&dir.join(name), OpenMode::Create).await.unwrap();
                    file.truncate(len).await.unwrap();
                }
                kit.dir.delete_later(vec![dir], Duration::ZERO);
            }
            if has_clients {
                kit.dir.contents().drive.note_clients(rt.now());
            }
            calls.take();
            kit.dir.remove_due().await;
            let calls = calls.take();
            let count = |wanted| calls.iter().filter(|(kind, _)| *kind == wanted).count();
            assert_eq!([count(CallKind::Truncate), count(CallKind::SyncDir)], [steps; 2]);
            let left = rt.list_dir(Path::new(ROOT)).await.unwrap();
            assert!(left.iter().all(|it| !it.name.to_string_lossy().ends_with("-delete")));
        });
    }
}

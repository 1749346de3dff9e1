//! Damage on disk that no batch's own checksum covers.

use std::path::PathBuf;
use std::time::Duration;

use config::TopicConfig;
use futures_util::future::join;

use super::kit::*;
use super::repair::{config, filled, flip, unthrottled};
use super::restart::{on, world};
use crate::batch::header::BatchHeader;
use crate::error::{LogError, ReadError};
use crate::ids::{LeaderEpoch, Offset};
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{Crash, NodeId, World};

/// Writes two closed segments and an active one, then shuts down cleanly if `is_clean`. Returns the
/// size of a batch.
fn fill(world: &World, node: NodeId, is_clean: bool) -> u64 {
    on(world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(small_segments(), 0).await;
        for tag in 0..50 {
            produce(&partition, batch(tag, 1, 5_000)).await;
        }
        if is_clean {
            partition.close().await.expect("closes");
            kit.stop(1).await;
        }
    });
    batch(0, 1, 5_000).len() as u64
}

fn small_segments() -> TopicConfig {
    TopicConfig { segment_bytes: 100_000, ..TopicConfig::default() }
}

fn first_segment() -> PathBuf {
    partition_dir().join("00000000000000000000.log")
}

/// Flips a bit of the leader epoch of batch `number`.
fn flip_epoch(world: &World, node: NodeId, number: u64, size: u64) {
    world.flip_bit(node, &first_segment(), number * size + 15, 0).expect("there");
}

async fn open(rt: &Rt) -> (Kit, std::rc::Rc<Partition>) {
    let kit = Kit::start(rt).await;
    let partition = kit.lead(small_segments(), 1).await;
    (kit, partition)
}

fn is_damage<T: std::fmt::Debug>(result: Result<T, ReadError>) -> bool {
    matches!(result, Err(ReadError::Log(LogError::Corrupt { .. })))
}

#[test]
fn a_flipped_epoch_is_not_served() {
    for is_clean in [true, false] {
        let (world, node) = world(11);
        let size = fill(&world, node, is_clean);
        world.crash(node, Crash::Kill);
        flip_epoch(&world, node, 3, size);
        world.restart(node);
        on(&world, node, async |rt| {
            let (kit, partition) = open(&rt).await;
            assert!(is_damage(partition.read(from(3, 100)).await));
            assert!(is_damage(partition.read(from(0, 100_000)).await));
            // Records elsewhere in the log are still readable.
            assert!(partition.read(from(30, 100)).await.expect("readable").bytes > 0);
            assert!(kit.cx.metrics.damage_found.get() > 0);
        });
    }
}

#[test]
fn a_flipped_epoch_costs_only_its_batch_whatever_survives_the_crash() {
    for each in [1, 3] {
        for damaged in 2..8 {
            for [has_checkpoint, has_checksums] in [[true; 2], [true, false], [false; 2]] {
                let served = served_after_flip(each, damaged, has_checkpoint, has_checksums);
                let intact = (0..9).filter(|it| *it != damaged).map(|it| (it, 0));
                let case = (each, damaged, has_checkpoint, has_checksums);
                assert_eq!(served, intact.collect::<Vec<_>>(), "{case:?}");
            }
        }
    }
}

/// Writes nine batches in segments of `each`, and raises the epoch of one. Returns the offsets and epochs
/// that are served after a restart. With a checkpoint, recovery reads all segments but the first.
fn served_after_flip(
    each: i64,
    damaged: i64,
    has_checkpoint: bool,
    has_checksums: bool,
) -> Vec<(i64, i32)> {
    let (size, (world, node)) = (batch(0, 1, 5_000).len() as i64, world(13));
    let segment_bytes = (each * size + 1).try_into().expect("small");
    let config = move || TopicConfig { segment_bytes, ..TopicConfig::default() };
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        for tag in 0..9 {
            produce(&partition, batch(tag, 1, 5_000)).await;
            if has_checkpoint && tag == 1 {
                kit.dir.checkpoint().await.expect("written");
            }
        }
    });
    world.crash(node, Crash::Kill);
    let base = damaged / each * each;
    let position = (damaged - base) * size + 13;
    let file = move |suffix: &str| partition_dir().join(format!("{base:020}.{suffix}"));
    world.flip_bit(node, &file("log"), position as u64, 0).expect("there");
    world.restart(node);
    on(&world, node, async move |rt| {
        if !has_checksums {
            drop(rt.remove_file(&file("blocks.odradek")).await);
        }
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        drop(partition.read(from(damaged, 100)).await);
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        let mut served = Vec::new();
        for offset in 0..9 {
            let Ok(read) = partition.read(from(offset, 100)).await else { continue };
            let header = BatchHeader::decode(&joined(&read)).expect("a batch");
            served.push((header.base_offset.0, header.leader_epoch.0));
        }
        served
    })
}

#[test]
fn a_scrub_finds_damage_in_unread_records() {
    let (world, node) = world(12);
    let size = fill(&world, node, true);
    flip_epoch(&world, node, 3, size);
    on(&world, node, async |rt| {
        let (kit, partition) = open(&rt).await;
        assert_eq!(kit.dir.scrub(&unthrottled(&rt)).await, 1);
        drop(partition);
    });
}

#[test]
fn a_scrub_skips_no_segment_that_is_rolled_or_whose_log_is_truncated_meanwhile() {
    for (rolls, damaged) in [(true, 40), (false, 3)] {
        for delay_us in (0..3_000).step_by(100) {
            let (world, node, _) = filled(config, true);
            flip(&world, node, damaged, 900);
            on(&world, node, async move |rt| {
                let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
                let (epoch, throttle) = (LeaderEpoch(1), unthrottled(&rt));
                partition.become_follower(FollowerSpec { epoch });
                let change = async {
                    rt.sleep(Duration::from_micros(delay_us)).await;
                    if rolls {
                        let _appends = partition.log.append_lock.lock().await;
                        partition.log.roll().await.expect("rolls");
                    } else {
                        partition.truncate_to(epoch, Offset(49)).await.expect("truncated");
                    }
                };
                join(change, partition.scrub(&throttle)).await.1.expect("scrubbed");
                assert!(partition.needs_repair(), "rolls: {rolls}, after {delay_us} us");
            });
        }
    }
}

#[test]
fn a_scrub_stays_due_while_its_findings_are_only_in_memory() {
    let (world, node, _) = filled(config, true);
    flip(&world, node, 40, 900);
    on(&world, node, async |rt| {
        let (kit, partition) = open(&rt).await;
        kit.dir.note_scrub_due().await.expect("written");
        assert_eq!(kit.dir.scrub(&unthrottled(&rt)).await, 1);
        assert!(partition.is_suspect() && kit.dir.is_scrub_due().await);
    });
}

#[test]
fn a_scrub_makes_the_checksums_that_are_missing() {
    let (world, node) = world(13);
    let size = fill(&world, node, true);
    let sidecar = partition_dir().join("00000000000000000000.blocks.odradek");
    on(&world, node, async move |rt| {
        rt.remove_file(&sidecar).await.expect("there");
        let (kit, partition) = open(&rt).await;
        assert_eq!(kit.dir.scrub(&unthrottled(&rt)).await, 0);
        assert!(rt.exists(&sidecar).await.expect("known"));
        partition.close().await.expect("closes");
        kit.stop(2).await;
    });
    flip_epoch(&world, node, 3, size);
    on(&world, node, async |rt| {
        let (_kit, partition) = open(&rt).await;
        assert!(is_damage(partition.read(from(3, 100)).await));
    });
}

#[test]
fn a_damaged_swap_segment_replaces_no_records_that_it_lacks() {
    // The batch whose offset is raised and by how much, and how many of the 19 batches are left.
    for (raised, by, count) in [(18, 1 << 20, 19), (18, 19, 19), (17, 32, 19), (0, 0, 10)] {
        let (world, node) = world(14);
        let size = fill(&world, node, true) as usize;
        on(&world, node, async move |rt| {
            let mut swap = rt.read_file(&first_segment(), 1 << 20).await.expect("there");
            swap.truncate(count * size);
            swap[raised * size..][..8].copy_from_slice(&(raised as i64 + by).to_be_bytes());
            let path = first_segment().with_extension("log.swap");
            rt.write_file(&path, &swap).await.expect("written");
            let (_kit, partition) = open(&rt).await;
            let tags = read_all(&partition, 0).await.into_iter().map(|(.., tag)| tag);
            assert!(tags.eq(0..50), "batch {raised} raised by {by}, {count} left");
        });
    }
}

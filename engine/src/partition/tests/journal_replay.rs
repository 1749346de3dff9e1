//! Tests of what a start replays from the journal, and what it rejects.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;
use wire::primitives::Uuid;

use super::journal::{FILE, crash, journaled, lead_journaled};
use super::journal_faults::unreplayed;
use super::kit::*;
use super::restart::{on, world};
use crate::error::DirError;
use crate::log::dir::{CleanShutdown, DirContents};
use crate::rt::sim::{Crash, DiskOp, NodeId, World};
use crate::rt::{OpenMode, Rt};

#[test]
fn a_journal_that_no_core_will_use_is_replayed_and_removed() {
    let (world, node) = world(12);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let path = Path::new(ROOT).join(FILE);
        assert!(rt.exists(&path).await.expect("known"), "the core had one");
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.replay_journals(&rt, false).await.expect("replayed");
        assert!(!rt.exists(&path).await.expect("known"), "and has none any more");
        let (_kit, partition) = lead_journaled(&rt, 1).await;
        assert_eq!(read_all(&partition, 0).await.len(), 3, "one of this run");
    });
}

/// Crashes a node with records in its journal, runs `change`, and replays the journal.
fn replay_after(seed: u64, change: impl AsyncFnOnce(&Rt) + 'static) -> Result<(), DirError> {
    let (world, node) = world(seed);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        for tag in 1..10 {
            produce(&partition, batch(tag, 1, 700)).await;
        }
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async move |rt| {
        change(&rt).await;
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.check_journals(&rt).await?;
        contents.replay_journals(&rt, true).await
    })
}

async fn overwrite(rt: &Rt, path: &Path, at: u64, bytes: &[u8]) {
    let file = rt.open(path, OpenMode::ReadWrite).await.expect("there");
    let start = at - at % 4096;
    let read = file.read_at(start, 8192).await.expect("readable");
    let mut buf = rt.alloc(8192);
    buf.fill(0);
    buf[..read.len()].copy_from_slice(&read);
    let inside = usize::try_from(at - start).expect("small");
    buf[inside..inside + bytes.len()].copy_from_slice(bytes);
    file.write_at(Rc::new(buf), 8192, start).await.expect("written");
    file.sync().await.expect("synced");
}

#[test]
fn a_directory_that_another_program_used_is_rejected() {
    let rejected = replay_after(6, async |rt: &Rt| {
        let clean = CleanShutdown { broker_epoch: 3 };
        clean.write(rt, Path::new(ROOT)).await.expect("written");
    });
    let reported = rejected.expect_err("rejected").to_string();
    assert!(reported.contains(FILE) && reported.contains("another program"), "{reported}");

    let rejected = replay_after(7, async |rt: &Rt| {
        let log = partition_dir().join("00000000000000000000.log");
        let file = rt.open(&log, OpenMode::Read).await.expect("there");
        let first = file.read_at(0, 4096).await.expect("readable");
        let size = 12 + u64::from(u32::from_be_bytes(first[8..12].try_into().expect("4 bytes")));
        overwrite(rt, &log, size, &batch_of_others()).await;
    });
    let reported = rejected.expect_err("rejected").to_string();
    assert!(reported.contains("has others in their place"), "{reported}");
}

#[test]
fn a_batch_whose_base_offset_was_torn_off_is_not_taken_for_another() {
    let replayed = replay_after(14, async |rt: &Rt| {
        let log = partition_dir().join("00000000000000000000.log");
        let file = rt.open(&log, OpenMode::Read).await.expect("there");
        let first = file.read_at(0, 4096).await.expect("readable");
        let size = 12 + u64::from(u32::from_be_bytes(first[8..12].try_into().expect("4 bytes")));
        let second = batch(1, 1, 700).to_vec();
        assert_eq!(second[..8], [0; 8], "as a write leaves it that was torn right behind");
        overwrite(rt, &log, size, &second).await;
    });
    replayed.expect("replayed");
}

/// A log's sync fails, the process is killed, its records are replayed, and then the power fails.
/// Partition 0's file was synced before the failure; for other partitions neither the bytes nor the
/// length were.
fn replay_after_a_failed_sync(seed: u64, number: i32) {
    let (world, node) = world(seed);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let (kit, first) = lead_journaled(&rt, 0).await;
        let partition = if number == 0 { first } else { kit.lead_number(number, 0).await };
        for tag in 1..10 {
            produce(&partition, batch(tag, 1, 700)).await;
        }
        let log = Path::new(ROOT).join(format!("t-{number}/00000000000000000000.log"));
        disk.fail_next(node, &log, DiskOp::Sync, libc::EIO);
        // After a while the journal syncs the logs that have data in it, which hits the injected fault.
        rt.sleep(Duration::from_secs(30)).await;
        assert_eq!(kit.cx.metrics.logs_failed.get(), 1);
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.check_journals(&rt).await.expect("as it was left");
        contents.replay_journals(&rt, true).await.expect("replayed");
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async move |rt| {
        let partition = journaled(&rt).await.lead_number(number, 1).await;
        let found = read_all(&partition, 0).await.len();
        assert_eq!(found, if number == 0 { 10 } else { 9 }, "seed {seed}, partition {number}");
    });
}

/// The journal has the last nine batches, which the log has not synced.
pub(super) fn lose_power_after_ten_batches() -> (World, NodeId) {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        for tag in 1..10 {
            produce(&partition, batch(tag, 1, 700)).await;
        }
    });
    crash(&world, node, Crash::PowerLoss);
    (world, node)
}

#[test]
fn a_failed_read_of_the_topic_id_keeps_the_records() {
    let (world, node) = lose_power_after_ten_batches();
    world.fail_next(node, &partition_dir().join("partition.metadata"), DiskOp::Read, libc::EIO);
    on(&world, node, async |rt| {
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.replay_journals(&rt, true).await.expect("only one log is affected");
        assert_eq!(unreplayed(&rt).await, 1);
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
        assert_eq!(read_all(&partition, 0).await.len(), 10);
    });
}

#[test]
fn other_records_in_the_place_of_unreplayed_ones_stop_only_their_log() {
    let (world, node) = lose_power_after_ten_batches();
    world.fail_next(node, &partition_dir().join("partition.metadata"), DiskOp::Read, libc::EIO);
    on(&world, node, async |rt| {
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.replay_journals(&rt, true).await.expect("only one log is affected");
        // An earlier release ignores the file, and gives its offsets to new records.
        let log = partition_dir().join("00000000000000000000.log");
        let file = rt.open(&log, OpenMode::Read).await.expect("there");
        let first = file.read_at(0, 4096).await.expect("readable");
        let size = 12 + u64::from(u32::from_be_bytes(first[8..12].try_into().expect("4 bytes")));
        overwrite(&rt, &log, size, &batch_of_others()).await;
        let opened = journaled(&rt).await.open(TopicConfig::default()).await;
        let error = opened.err().expect("the records differ").to_string();
        assert!(error.contains("has others in their place"), "{error}");
        assert_eq!(unreplayed(&rt).await, 1);
    });
}

#[test]
fn a_damaged_topic_id_keeps_the_records() {
    // The second flip makes it another valid id.
    for (at, words) in [(0, "restore the file"), (21, "belongs to topic id")] {
        keeps_the_records_after_a_flip(at, words);
    }
}

fn keeps_the_records_after_a_flip(at: u64, words: &'static str) {
    let (world, node) = lose_power_after_ten_batches();
    let flip = || world.flip_bit(node, &partition_dir().join("partition.metadata"), at, 0);
    flip().expect("the file exists");
    on(&world, node, async move |rt| {
        let opened = journaled(&rt).await.open(TopicConfig::default()).await;
        let error = opened.err().expect("the file is damaged");
        assert!(error.to_string().contains(words), "{error}");
    });
    flip().expect("the file exists");
    on(&world, node, async |rt| {
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
        assert_eq!(read_all(&partition, 0).await.len(), 10);
    });
}

#[test]
fn what_a_replay_finds_in_memory_alone_is_written_again() {
    for seed in 0..20 {
        replay_after_a_failed_sync(seed, 0);
        replay_after_a_failed_sync(seed, 1);
    }
}

/// A batch at offset 1, as another broker would have appended it.
fn batch_of_others() -> Vec<u8> {
    let mut bytes = batch(99, 1, 300).to_vec();
    bytes[..8].copy_from_slice(&1_i64.to_be_bytes());
    bytes
}

#[test]
fn a_journal_of_another_directory_is_rejected() {
    let rejected = replay_after(8, async |rt: &Rt| {
        let meta = Path::new(ROOT).join("meta.properties");
        let text = rt.read_file(&meta, 4096).await.expect("readable");
        let text = String::from_utf8(text).expect("text");
        let other = text.replace(&Uuid([9; 16]).to_string(), &Uuid([8; 16]).to_string());
        assert_ne!(other, text);
        rt.replace_file(&meta, other.as_bytes()).await.expect("written");
    });
    let reported = rejected.expect_err("rejected").to_string();
    assert!(reported.contains("another log directory"), "{reported}");
    assert!(reported.contains("restore meta.properties"), "{reported}");
}

#[test]
fn damage_before_intact_frames_is_rejected() {
    let path = Path::new(ROOT).join(FILE);
    let half = 4096 + 4 * (256 << 10);
    // Damage the header of the unused half, the header of the used half, and its first frame.
    for at in [0, half, half + 4096 + 100] {
        let path = path.clone();
        let replayed = replay_after(9, async move |rt: &Rt| {
            overwrite(rt, &path, at, b"????").await;
        });
        let reported = replayed.expect_err("rejected").to_string();
        assert!(reported.contains(FILE) && reported.contains("damaged"), "byte {at}: {reported}");
    }
}

//! Tests that a lack of descriptors, memory or space fails no log, and that the work goes on afterwards.

use std::assert_matches;
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use config::{CleanupPolicy, TopicConfig};
use futures_util::future::{join, join_all};

use super::journal::{FILE, crash, lead_journaled};
use super::kit::*;
use super::restart::on;
use crate::batch::{BatchBuilder, BatchOptions, NewRecord};
use crate::buf::Slice;
use crate::compress::Codecs;
use crate::cx::EngineLimits;
use crate::error::{AppendError, LogError, ReadError};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{Cleaner, CleanerLimits, FileKind};
use crate::partition::*;
use crate::rt::sim::{CallFate, CallKind, Crash, DiskOp, NodeId, SimOptions, World};
use crate::rt::{DirWatch, Rt};

/// A node's disk.
#[derive(Clone)]
struct Disk(Rc<World>, NodeId);

impl Disk {
    fn new() -> Self {
        let world = World::new(1, SimOptions::default());
        let node = world.add_node(1);
        Self(Rc::new(world), node)
    }

    fn run<F: Future<Output = ()> + 'static>(&self, test: impl FnOnce(Rt, Self) -> F) {
        on(&self.0, self.1, |rt| {
            rt.watch_dirs(DirWatch::new(vec![ROOT.into()], 2 * SECOND));
            test(rt, self.clone())
        });
    }

    /// Fails the next attempts, for about ten seconds.
    fn lacks(&self, path: &Path, op: DiskOp, errno: i32) {
        (0..50).for_each(|_| self.0.fail_next(self.1, path, op, errno));
    }

    fn recover(&self) {
        self.0.clear_faults(self.1);
    }
}

const SECOND: Duration = Duration::from_secs(1);

/// Runs `change` on a disk that has no space for three seconds, from the call number `first` on. Only calls that
/// may need space count. Returns `None` if there are not so many.
pub(super) async fn full_from<T>(
    (world, node): (&Rc<World>, NodeId),
    first: usize,
    change: impl Future<Output = T>,
) -> Option<T> {
    use CallKind::{Allocate, Remove, Rename, Truncate, Write};
    let (calls, until) = (Cell::new(0), Rc::new(Cell::new(None)));
    let (clock, end) = (Rc::downgrade(world), Rc::clone(&until));
    world.intercept(node, move |call| {
        if !call.creates && !matches!(call.kind, Allocate | Remove | Rename | Truncate | Write) {
            return CallFate::Runs;
        }
        let now = clock.upgrade().expect("it runs").now();
        if calls.replace(calls.get() + 1) == first {
            end.set(Some(now + 3 * SECOND));
        }
        match end.get().is_some_and(|end| now < end) {
            true => CallFate::Fails(libc::ENOSPC),
            false => CallFate::Runs,
        }
    });
    let done = change.await;
    world.intercept(node, |_| CallFate::Runs);
    until.get().map(|_| done)
}

/// A leader with the records 0 to 6, in three segments.
async fn three_segments(rt: &Rt) -> Rc<Partition> {
    let partition = Kit::start(rt).await.lead(short_segments(), 0).await;
    for tag in 0..7 {
        produce(&partition, batch(tag, 1, 5_000)).await;
    }
    rt.sleep(2 * SECOND).await;
    partition
}

fn is_timeout(error: &LogError) -> bool {
    matches!(error, LogError::Io { kind: std::io::ErrorKind::TimedOut, .. })
}

fn segment() -> PathBuf {
    partition_dir().join(FileKind::Log.name(0))
}

fn short_segments() -> TopicConfig {
    TopicConfig { segment_bytes: 16_000, retention_ms: None, ..TopicConfig::default() }
}

async fn assert_holds(partition: &Rc<Partition>, tags: &[u64]) {
    assert_eq!(partition.failure(), None);
    let found: Vec<_> = read_all(partition, 0).await.iter().map(|batch| batch.2).collect();
    assert_eq!(found, tags);
}

async fn truncate(partition: &Rc<Partition>, end: i64) {
    let _appends = partition.log.append_lock.lock().await;
    partition.log.truncate_to(end).await.expect("it waits");
}

async fn is_rejected(partition: &Rc<Partition>, size: usize) -> bool {
    is_rejected_as(partition, 9, size).await
}

async fn is_rejected_as(partition: &Rc<Partition>, tag: u64, size: usize) -> bool {
    let appended = partition.append_as_leader(batch(tag, 1, size), AppendOptions::default()).await;
    matches!(appended, Err(AppendError::Log(LogError::DiskFull { .. })))
}

#[test]
fn an_idle_cut_a_roll_and_a_truncation_wait_for_descriptors_and_memory() {
    for errno in [libc::EMFILE, libc::ENFILE, libc::ENOMEM] {
        Disk::new().run(async move |rt, disk| {
            let partition = Kit::start(&rt).await.lead(short_segments(), 0).await;
            produce(&partition, batch(0, 1, 5_000)).await;
            disk.lacks(&segment(), DiskOp::Meta, errno);
            rt.sleep(5 * SECOND).await;
            assert!(rt.is_stalled(Path::new(ROOT)));
            produce(&partition, batch(1, 1, 5_000)).await;
            assert!(!rt.is_stalled(Path::new(ROOT)));

            disk.lacks(&partition_dir().join(FileKind::Log.name(2)), DiskOp::Meta, errno);
            produce(&partition, batch(2, 1, 9_000)).await;
            assert_holds(&partition, &[0, 1, 2]).await;

            rt.sleep(5 * SECOND).await;
            disk.lacks(&segment(), DiskOp::Meta, errno);
            truncate(&partition, 1).await;
            assert_holds(&partition, &[0]).await;
        });
    }
}

#[test]
fn a_sync_is_repeated_only_if_it_has_not_begun() {
    Disk::new().run(async |rt, disk| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        disk.lacks(Path::new(ROOT), DiskOp::Sync, libc::EMFILE);
        rt.sync_dir(Path::new(ROOT)).await.expect("it waits");
        for errno in [libc::ENOMEM, libc::ENOSPC] {
            disk.0.fail_next(disk.1, Path::new(ROOT), DiskOp::Sync, errno);
            rt.sync_dir(Path::new(ROOT)).await.expect_err("it may have lost something");
        }
        disk.0.fail_next(disk.1, &segment(), DiskOp::Sync, libc::ENOSPC);
        let appended = partition.append_as_leader(batch(0, 1, 10), AppendOptions::default()).await;
        partition.acked(appended.expect("accepted").end()).await.expect_err("not synced");
        assert_matches!(partition.failure(), Some(LogError::Failed { .. }));
    });
}

#[test]
fn a_segment_write_waits_for_space_and_blocks_no_checkpoint() {
    // The larger append is written with `O_DSYNC`.
    for size in [100, 100_000] {
        let disk = Disk::new();
        disk.run(async move |rt, disk| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            produce(&partition, batch(0, 1, 100)).await;
            disk.lacks(&segment(), DiskOp::Write, libc::ENOSPC);
            let appended = partition.append_as_leader(batch(1, 1, size), AppendOptions::default());
            let appended = appended.await.expect("its space is allocated");
            rt.sleep(3 * SECOND).await;
            assert!(is_rejected(&partition, 100).await);
            kit.dir.checkpoint().await.expect("written");
            assert!(partition.is_stalled());
            assert_eq!(partition.offsets().high_watermark, Offset(1));

            disk.recover();
            partition.acked(appended.end()).await.expect("written at last");
            rt.sleep(SECOND).await;
            produce(&partition, batch(2, 1, 100)).await;
        });
        crash(&disk.0, disk.1, Crash::PowerLoss);
        disk.run(async |rt, _| {
            let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 1).await;
            assert_holds(&partition, &[0, 1, 2]).await;
        });
    }
}

#[test]
fn a_deletion_and_a_shutdown_end_a_write_that_waits() {
    for is_deleted in [true, false] {
        Disk::new().run(async move |rt, disk| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            disk.lacks(&segment(), DiskOp::Write, libc::ENOSPC);
            assert!(!is_rejected(&partition, 100).await);
            rt.sleep(2 * SECOND).await;
            assert!(partition.is_stalled());
            match is_deleted {
                true => partition.delete().await.expect("renamed"),
                false => rt.end_waits(),
            }
            rt.sleep(SECOND).await;
            assert!(!partition.is_stalled());
            assert_eq!(kit.cx.metrics.logs_failed.get(), u64::from(!is_deleted));
        });
    }
}

#[test]
fn the_journal_outlasts_a_full_disk() {
    Disk::new().run(async |rt, disk| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        rt.sleep(30 * SECOND).await;
        let commits = kit.cx.metrics.journal_commits.get();
        disk.lacks(&Path::new(ROOT).join(FILE), DiskOp::Write, libc::ENOSPC);
        produce(&partition, batch(1, 1, 100)).await;
        assert_eq!(kit.cx.metrics.journal_commits.get(), commits + 1);
        kit.dir.close_journal().await.expect("it has not failed");
    });
}

#[test]
fn a_file_that_cannot_be_shortened_without_space_fails_no_log() {
    Disk::new().run(async |rt, disk| {
        let partition = Kit::start(&rt).await.lead(short_segments(), 0).await;
        produce(&partition, batch(0, 1, 5_000)).await;
        produce(&partition, batch(1, 1, 5_000)).await;
        disk.lacks(&segment(), DiskOp::Meta, libc::ENOSPC);
        rt.sleep(3 * SECOND).await;
        assert!(is_rejected(&partition, 9_000).await, "the log cannot roll");
        truncate(&partition, 1).await;
        assert_holds(&partition, &[0]).await;
    });
}

#[test]
fn a_swap_of_compacted_segments_waits_for_space() {
    Disk::new().run(async |rt, disk| {
        let cleanup_policy = CleanupPolicy { compact: true, delete: false };
        let config = TopicConfig { cleanup_policy, ..short_segments() };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        for tag in 0..4_u8 {
            let (mut builder, value) = (BatchBuilder::new(BatchOptions::default()), [tag; 5_000]);
            builder.push(&NewRecord {
                key: Some(b"k"),
                value: Some(&value),
                ..NewRecord::default()
            });
            produce(&partition, Slice::from_vec(builder.build(&mut Codecs::default()))).await;
        }
        disk.lacks(&segment().with_extension("log.swap"), DiskOp::Meta, libc::ENOSPC);
        let cleaner = Cleaner::new(&rt, CleanerLimits { map_bytes: 0, bytes_per_second: 1e12 });
        let dirty = partition.dirty_log(rt.wall_ms()).await.expect("open").expect("dirty");
        let housekeep = async {
            rt.sleep(3 * SECOND).await;
            partition.housekeep(rt.wall_ms()).await.expect("skipped");
            assert!(partition.log.is_locked_by_stall());
        };
        let clean = partition.clean(&cleaner, dirty, rt.wall_ms());
        join(clean, housekeep).await.0.expect("it waits");
        let offsets: Vec<_> = read_all(&partition, 0).await.iter().map(|batch| batch.0).collect();
        assert_eq!(offsets, [2, 3]);
    });
}

#[test]
fn no_call_of_a_roll_a_truncation_or_a_restart_fails_a_log_for_lack_of_space() {
    let changes: [(&str, &[u64]); 3] =
        [("roll", &[0, 1, 2, 3, 4, 5, 6, 7]), ("truncation", &[0]), ("restart", &[])];
    for (name, tags) in changes {
        let change = async move |partition: &Rc<Partition>| match name {
            "roll" => !is_rejected_as(partition, 7, 12_000).await,
            "truncation" => partition.truncate_to(LeaderEpoch(1), Offset(1)).await.is_ok(),
            _ => partition.restart_at(LeaderEpoch(1), Offset(20)).await.is_ok(),
        };
        let is_hit = |first: &usize| {
            let (disk, first) = (Disk::new(), *first);
            let world = Rc::clone(&disk.0);
            let is_hit = on(&disk.0, disk.1, async move |rt| {
                let partition = three_segments(&rt).await;
                if name != "roll" {
                    partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
                }
                let is_done = full_from((&world, disk.1), first, change(&partition)).await;
                rt.sleep(SECOND).await;
                assert_eq!(partition.failure(), None, "{name}, call {first}");
                assert!(is_done != Some(false) || change(&partition).await, "{name}, call {first}");
                rt.sleep(SECOND).await;
                is_done.is_some()
            });
            crash(&disk.0, disk.1, Crash::PowerLoss);
            disk.run(async move |rt, _| {
                let partition = Kit::start(&rt).await.lead(short_segments(), 2).await;
                let found = read_all(&partition, partition.offsets().log_start.0).await;
                let found: Vec<_> = found.iter().map(|batch| batch.2).collect();
                assert_eq!(found, tags, "{name}, call {first}");
            });
            is_hit
        };
        assert!((0..).take_while(is_hit).count() > 3, "{name}");
    }
}

#[test]
fn requests_give_up_behind_a_roll_that_waits_and_only_one_append_remains() {
    Disk::new().run(async |rt, disk| {
        let partition = three_segments(&rt).await;
        partition.log.forget_cached_tail();
        disk.0.intercept(disk.1, |call| match call.kind {
            CallKind::Create => CallFate::Fails(libc::EMFILE),
            CallKind::Read => CallFate::Fails(libc::ENOMEM),
            _ => CallFate::Runs,
        });
        let append = |tag| {
            partition.append_unless_stalled(batch(tag, 1, 12_000), <_>::default(), Rc::default())
        };
        for appended in join_all((7..12).map(append)).await {
            assert_matches!(&appended, Err(AppendError::Log(it)) if is_timeout(it));
        }
        let read = partition.read_ready(from(0, 100)).await;
        assert_matches!(&read, Err(ReadError::Log(it)) if is_timeout(it));
        let found = partition.list_offset(OffsetQuery::AtTime(1_001), ReadBound::LogEnd).await;
        assert_matches!(&found, Err(ReadError::Log(it)) if is_timeout(it));
        partition.log_dir().checkpoint().await.expect("written without that log");
        assert_eq!(rt.stalled_dirs(), 1);

        disk.0.intercept(disk.1, |_| CallFate::Runs);
        produce(&partition, batch(12, 1, 100)).await;
        assert_holds(&partition, &[0, 1, 2, 3, 4, 5, 6, 7, 12]).await;
    });
}

#[test]
fn an_append_behind_a_write_that_waits_is_rejected_and_frees_the_lock() {
    // The write waits for the backlog of its own log, or for the memory that another log has.
    for (dirty_bytes, is_own) in [(1 << 30, true), (1 << 20, false)] {
        Disk::new().run(async move |rt, disk| {
            let limits = EngineLimits { dirty_bytes, ..EngineLimits::default() };
            let kit = Kit::start_with(&rt, limits).await;
            let config = TopicConfig { max_message_bytes: 16 << 20, ..TopicConfig::default() };
            let (stalled, other) = (kit.lead(config, 0).await, kit.lead_number(1, 0).await);
            disk.0.intercept(disk.1, |call| match call.kind {
                CallKind::Write if call.path == segment() => CallFate::Fails(libc::ENOSPC),
                _ => CallFate::Runs,
            });
            assert!(!is_rejected(&stalled, 9 << 20).await);
            assert!(is_rejected(if is_own { &stalled } else { &other }, 100).await);
            stalled.delete().await.expect("renamed");
            rt.sleep(SECOND).await;
            produce(&other, batch(0, 1, 100)).await;
        });
    }
}

#[test]
fn a_shutdown_waits_out_only_one_stall() {
    Disk::new().run(async |rt, disk| {
        let calls = Rc::new(Cell::new(0));
        let counted = Rc::clone(&calls);
        disk.0.intercept(disk.1, move |_| {
            counted.set(counted.get() + 1);
            CallFate::Fails(libc::EMFILE)
        });
        rt.end_waits();
        rt.list_dir(Path::new(ROOT)).await.expect_err("no descriptor");
        assert!(calls.take() > 5);
        rt.list_dir(Path::new(ROOT)).await.expect_err("no descriptor");
        assert_eq!(calls.get(), 1);
    });
}

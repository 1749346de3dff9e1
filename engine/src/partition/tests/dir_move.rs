//! Tests of moving a partition between two log directories, with crashes and concurrent operations.
//!
//! Invariants after any crash:
//! - exactly one directory has the partition, with all acknowledged records from the log start
//!   offset on;
//! - the producer can continue its sequence.

use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::TopicConfig;
use wire::primitives::Uuid;

use super::kit::*;
use super::restart::{live_a_while, on};
use super::shortage::full_from;
use crate::cx::{EngineCx, EngineLimits};
use crate::error::LogError;
use crate::ids::{CoreId, LeaderEpoch, Offset, PartitionId};
use crate::log::Throttle;
use crate::log::dir::{DirContents, DirState, LogDir, MetaProperties};
use crate::log::dir_move::Note;
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{CallFate, CallKind, Crash, DiskOp, DiskOptions, NodeId, SimOptions, World};
use crate::testing::{Choices, for_seeds, is_slow_run};

const ROOTS: [&str; 2] = ["/a", "/b"];

/// One core's engine with two log directories on two disks.
pub(super) struct Two {
    pub(super) cx: Rc<EngineCx>,
    pub(super) dirs: Vec<Rc<LogDir>>,
}

impl Two {
    pub(super) async fn start(rt: &Rt, journal: bool) -> Self {
        let mut contents = Vec::new();
        for (number, root) in (1..).zip(ROOTS.map(Path::new)) {
            if DirContents::inspect(rt, root).await.expect("readable") == DirState::Empty {
                let directory_id = Some(Uuid([number; 16]));
                let meta = MetaProperties { cluster_id: "c".to_owned(), node_id: 1, directory_id };
                DirContents::format(rt, root, &meta).await.expect("formatted");
            }
            let mut dir = DirContents::read(rt, root).await.expect("readable");
            dir.check_journals(rt).await.expect("understood");
            dir.replay_journals(rt, true).await.expect("replayed");
            dir.begin(rt).await.expect("begun");
            contents.push(dir);
        }
        DirContents::finish_moves(rt, &mut contents).await;
        let dirs = contents.into_iter().map(|dir| LogDir::attach(rt, &Arc::new(dir)));
        let dirs: Vec<_> = dirs.collect();
        if journal {
            dirs.iter().for_each(|dir| dir.set_journal(JOURNAL));
        }
        for dir in &dirs {
            dir.delete_leftovers();
            for (_, future) in &dir.contents().futures {
                dir.discard_future(future).await.expect("discarded");
            }
        }
        Self { cx: EngineCx::new(rt.clone(), EngineLimits::default()), dirs }
    }

    /// The directory that has the partition; the first if none has.
    fn holder(&self) -> usize {
        let holders: Vec<_> =
            (0..2).filter(|&dir| self.dirs[dir].contents().holds("t", 0)).collect();
        assert!(holders.len() < 2, "in both");
        holders.first().copied().unwrap_or(0)
    }

    pub(super) async fn lead(&self, config: TopicConfig, epoch: i32) -> Rc<Partition> {
        let spec = PartitionSpec {
            topic: "t".to_owned(),
            topic_id: TOPIC,
            partition: PartitionId(0),
            log_dir: Rc::clone(&self.dirs[self.holder()]),
            config: Rc::new(config),
        };
        let partition = Partition::open(&self.cx, spec).await.expect("opens");
        partition.become_leader(alone(epoch)).expect("a new epoch");
        partition
    }

    /// The directory that the partition is not in.
    fn other(&self, partition: &Partition) -> &Rc<LogDir> {
        let here = partition.log_dir();
        self.dirs.iter().find(|dir| !Rc::ptr_eq(dir, &here)).expect("there are two")
    }
}

fn config(seed: u64) -> TopicConfig {
    TopicConfig {
        segment_bytes: [4_000, 60_000, 1 << 20][(seed % 3) as usize],
        index_interval_bytes: [1, 4096][(seed / 3 % 2) as usize],
        file_delete_delay_ms: [0, 60_000][(seed / 2 % 2) as usize],
        retention_ms: None,
        ..TopicConfig::default()
    }
}

pub(super) fn world(seed: u64) -> (World, NodeId) {
    let world = World::new(seed, SimOptions::default());
    let node = world.add_node(1);
    world.add_disk(node, Path::new("/b"), DiskOptions::default());
    (world, node)
}

/// The expected contents of the log.
#[derive(Default)]
struct Model {
    seed: u64,
    /// First offset, last offset and tag of each batch.
    written: Vec<(i64, i64, u64)>,
    /// Records below this offset survive a power loss.
    safe: i64,
    log_start: i64,
    epoch: i32,
    tag: u64,
    moves: u64,
}

type Shared = Rc<RefCell<Model>>;

async fn append(partition: &Rc<Partition>, model: &Shared, random: &mut Choices) {
    let tag = {
        let mut model = model.borrow_mut();
        model.tag += 1;
        model.tag
    };
    let (count, size) = (1 + random.below(3) as usize, 8 + random.below(900) as usize);
    // All records are one producer's, so its sequence is the offset.
    let sequence = i32::try_from(partition.offsets().log_end.0).expect("small");
    let records = batch_at(tag, count, size, 5, Some((7, 0, sequence)));
    let appended = partition.append_as_leader(records, AppendOptions::default()).await;
    let appended = appended.expect("taken");
    assert!(!appended.duplicate);
    model.borrow_mut().written.push((appended.first.0, appended.last.0, tag));
    if !random.one_in(4) {
        partition.acked(appended.end()).await.expect("acknowledged");
        let mut model = model.borrow_mut();
        model.safe = model.safe.max(appended.last.0 + 1);
    }
}

async fn check(partition: &Rc<Partition>, model: &Shared) {
    let start = partition.offsets().log_start.0;
    assert!(start >= model.borrow().log_start, "{start} comes back");
    let found = read_all(partition, start).await;
    let model = model.borrow();
    let there: Vec<_> = model.written.iter().filter(|batch| batch.1 >= start).copied().collect();
    assert!(there.starts_with(&found), "other records: {found:?} of {there:?}");
    assert!(found.last().map_or(start, |last| last.1 + 1) >= model.safe, "lost records");
    assert!(found.is_empty() || !partition.producers().is_empty(), "forgot the producer");
}

async fn move_dir(
    two: &Two,
    partition: &Rc<Partition>,
    model: &Shared,
    rate: f64,
) -> Option<Result<DirMoveOutcome, LogError>> {
    let target = two.other(partition);
    let it = partition.begin_move(target).await.expect("begins")?;
    let future = partition.future().expect("it moves");
    assert!(Rc::ptr_eq(&future.log_dir, target));
    let outcome = it.run(&Throttle::new(&two.cx.rt, rate)).await;
    if let Ok(DirMoveOutcome::Moved { from }) = &outcome {
        model.borrow_mut().moves += 1;
        assert!(Rc::ptr_eq(target, &partition.log_dir()));
        if model.borrow().moves.is_multiple_of(2) {
            from.forget(TOPIC, PartitionId(0));
        }
    }
    Some(outcome)
}

/// One run of the node, until it is crashed or finishes.
async fn live(rt: Rt, model: Shared, seed: u64, steps: u64) {
    let mut random = Choices(seed);
    let (journal, config) = (model.borrow().seed % 2 == 1, config(model.borrow().seed));
    let two = Two::start(&rt, journal).await;
    model.borrow_mut().epoch += 1;
    let epoch = model.borrow().epoch;
    let partition = two.lead(config, epoch).await;
    {
        let end = partition.offsets().log_end.0;
        let mut model = model.borrow_mut();
        assert!(end >= model.safe, "lost acknowledged records");
        // Drop from the model the batches that the log lost at its end.
        model.written.retain(|batch| batch.1 < end);
        model.safe = end;
    }
    check(&partition, &model).await;
    for _ in 0..steps {
        step(&rt, &two, &partition, &model, &mut random).await;
    }
    check(&partition, &model).await;
    if random.one_in(2) {
        partition.close().await.expect("closes");
        for dir in &two.dirs {
            dir.close_journal().await.expect("empty");
            dir.checkpoint_last().await.expect("written");
            dir.contents().end(&rt, &dir.positions(), i64::from(epoch)).await.expect("ended");
        }
        model.borrow_mut().safe = partition.offsets().log_end.0;
    }
}

async fn step(rt: &Rt, two: &Two, partition: &Rc<Partition>, model: &Shared, random: &mut Choices) {
    match random.below(100) {
        0..60 => append(partition, model, random).await,
        60..80 => {
            let rate = [1e12, 2e6, 1e5][random.below(3) as usize];
            let moving = move_dir(two, partition, model, rate);
            let meanwhile = async {
                let mut random = Choices(random.below(u64::MAX));
                for _ in 0..random.below(12) {
                    beside(rt, two, partition, model, &mut random).await;
                }
            };
            let (moved, ()) = futures_util::future::join(moving, meanwhile).await;
            drop(moved.expect("nothing else moves").expect("moves or is cancelled"));
        }
        80..85 => check(partition, model).await,
        _ => beside(rt, two, partition, model, random).await,
    }
}

/// Random operations that run while the partition moves.
async fn beside(
    rt: &Rt,
    two: &Two,
    partition: &Rc<Partition>,
    model: &Shared,
    random: &mut Choices,
) {
    match random.below(40) {
        0..4 => partition.log_dir().checkpoint().await.expect("written"),
        4..8 => rt.sleep(Duration::from_millis(random.below(300))).await,
        8..12 => {
            partition.housekeep(rt.wall_ms()).await.expect("kept");
            for dir in &two.dirs {
                dir.remove_due().await;
            }
        }
        12..15 => {
            for dir in &two.dirs {
                let positions = dir.positions();
                dir.contents().write_positions(rt, &positions).await.expect("written");
            }
        }
        15 => {
            // A move may hold the append lock, and a new leadership waits for that.
            partition.settled().await;
            let offsets = partition.offsets();
            let span = (offsets.high_watermark.0 - offsets.log_start.0) as u64;
            let before = offsets.log_start.0 + random.below(span / 2 + 1) as i64;
            partition.delete_records(Offset(before)).await.expect("deleted");
            model.borrow_mut().log_start = partition.offsets().log_start.0;
        }
        16 => {
            let offsets = partition.offsets();
            let end = offsets.log_end.0 - random.below(4) as i64;
            // Acknowledged records are removed on purpose here.
            model.borrow_mut().safe = 0;
            let (log_start, epoch) = (offsets.log_start.0, model.borrow().epoch);
            model.borrow_mut().epoch = epoch + 2;
            let follows = LeaderEpoch(epoch + 1);
            partition.become_follower(FollowerSpec { epoch: follows });
            partition.truncate_to(follows, Offset(end.max(log_start))).await.expect("cut");
            partition.become_leader(alone(epoch + 2)).expect("a new epoch");
            let end = partition.offsets().log_end.0;
            let mut model = model.borrow_mut();
            model.written.retain(|batch| batch.1 < end);
            model.safe = end;
        }
        17 => partition.call_off_move().await,
        _ => append(partition, model, random).await,
    }
}

fn run(seed: u64) -> u64 {
    let (world, node) = world(seed);
    let model = Shared::default();
    model.borrow_mut().seed = seed;
    let mut random = Choices(seed);
    for _ in 0..4 {
        let shared = Rc::clone(&model);
        live_a_while(&world, node, &mut random, 200_000, |rt, seed| live(rt, shared, seed, 60));
        world.crash(node, if random.one_in(3) { Crash::Kill } else { Crash::PowerLoss });
        world.restart(node);
    }
    let last = Rc::clone(&model);
    on(&world, node, async move |rt| live(rt, last, seed, 0).await);
    model.borrow().moves
}

#[test]
fn nothing_is_lost_on_the_way() {
    let moves: Vec<u64> = for_seeds(if is_slow_run() { 24 } else { 5 }, run);
    let (lives, moves) = (moves.len() as u64, moves.iter().sum::<u64>());
    let least = if is_slow_run() { lives } else { 1 };
    assert!(moves >= least, "{moves} moves in {lives} seeds show nothing");
}

/// Fills a log of several segments and moves it, while appends continue.
async fn fill_and_move(rt: Rt, model: Shared) {
    let seed = model.borrow().seed;
    let two = Two::start(&rt, seed % 2 == 1).await;
    model.borrow_mut().epoch += 1;
    let partition = two.lead(config(seed), 1).await;
    let mut random = Choices(seed);
    while partition.size_bytes() < 12_000 {
        append(&partition, &model, &mut random).await;
    }
    let before = partition.offsets().high_watermark.0 / 3;
    partition.delete_records(Offset(before)).await.expect("deleted");
    model.borrow_mut().log_start = before;
    let moving = move_dir(&two, &partition, &model, 1e12);
    let appends = async {
        for _ in 0..4 {
            append(&partition, &model, &mut random).await;
        }
    };
    let (moved, ()) = futures_util::future::join(moving, appends).await;
    assert!(matches!(moved, Some(Ok(DirMoveOutcome::Moved { .. }))));
    for _ in 0..3 {
        append(&partition, &model, &mut random).await;
    }
}

/// Crashes the node after `polls` steps. Returns false if the move had finished by then.
fn cut_off(seed: u64, polls: u64, how: Crash) -> bool {
    let (world, node) = world(seed);
    let model = Shared::default();
    model.borrow_mut().seed = seed;
    let shared = Rc::clone(&model);
    let rt = world.rt(node, CoreId(0));
    let ended = Rc::new(Cell::new(false));
    let (end, task) = (Rc::clone(&ended), rt.clone());
    rt.spawn("move", async move {
        fill_and_move(task, shared).await;
        end.set(true);
    })
    .detach();
    drop(rt);
    world.run_until(Duration::from_secs(100_000), || world.polls() >= polls || ended.get());
    let over = ended.get();
    world.crash(node, how);
    world.restart(node);
    let again = Rc::clone(&model);
    on(&world, node, async move |rt| live(rt, again, seed, 3).await);
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async move |rt| live(rt, model, seed, 0).await);
    !over
}

#[test]
fn an_end_at_any_step_of_a_move_loses_nothing() {
    for (seed, how) in [(0, Crash::PowerLoss), (3, Crash::PowerLoss), (1, Crash::Kill)] {
        let mut polls = 0;
        while cut_off(seed, polls, how) {
            polls += 3;
        }
        assert!(polls > 200, "{polls} steps of seed {seed} show little");
    }
}

/// A partition with some records, in the first directory.
async fn some(two: &Two, model: &Shared, config: TopicConfig) -> Rc<Partition> {
    let partition = two.lead(config, 1).await;
    let mut random = Choices(5);
    for _ in 0..20 {
        append(&partition, model, &mut random).await;
    }
    partition
}

/// Makes a move fail with `fault`, and checks that the log keeps serving from its old directory,
/// also after a power loss.
fn stays(fault: impl Fn(&World, NodeId) + 'static) {
    let (world, node) = world(1);
    let (world, model) = (Rc::new(world), Shared::default());
    let (fails, shared) = (Rc::clone(&world), Rc::clone(&model));
    on(&world, node, async move |rt| {
        let two = Two::start(&rt, false).await;
        let partition = some(&two, &shared, TopicConfig::default()).await;
        let it = partition.begin_move(two.other(&partition)).await.expect("begins");
        fault(&fails, node);
        let failed = it.expect("there is a way").run(&Throttle::new(&rt, 1e12)).await;
        assert_matches!(failed.err(), Some(LogError::Io { .. }));
        assert!(partition.future().is_none());
        let mut random = Choices(6);
        for _ in 0..5 {
            append(&partition, &shared, &mut random).await;
        }
        let last = partition.offsets().log_end.0 - 1;
        partition
            .acked(partition.log_end_in(partition.leader_epoch()))
            .await
            .expect("acknowledged");
        shared.borrow_mut().safe = last + 1;
    });
    world.crash(node, Crash::PowerLoss);
    world.revive_disk(node, Path::new("/b"));
    world.set_disk(node, Path::new("/b"), |disk| *disk = DiskOptions::default());
    world.restart(node);
    on(&world, node, async move |rt| {
        let two = Two::start(&rt, false).await;
        assert_eq!(two.holder(), 0);
        let partition = two.lead(TopicConfig::default(), 2).await;
        check(&partition, &model).await;
        // The failed attempt leaves nothing that blocks the next one.
        let moved = move_dir(&two, &partition, &model, 1e12).await;
        assert!(matches!(moved, Some(Ok(DirMoveOutcome::Moved { .. }))));
        check(&partition, &model).await;
    });
}

#[test]
fn a_log_stays_where_it_is_if_the_copy_cannot_be_written() {
    for op in [DiskOp::Write, DiskOp::Sync, DiskOp::Meta] {
        stays(move |world, node| world.fail_next(node, Path::new("/b"), op, libc::EIO));
    }
}

#[test]
fn a_log_stays_where_it_is_if_the_other_disk_is_full() {
    stays(|world, node| world.set_disk(node, Path::new("/b"), |disk| disk.total_bytes = 10));
}

#[test]
fn a_failed_move_is_undone_when_the_first_disk_has_room() {
    stays(|world, node| {
        let faults = [
            (CallKind::Rename, "-future", libc::EIO),
            (CallKind::WriteFile, ".odradek.tmp", libc::ENOSPC),
        ];
        let next = Cell::new(0);
        world.intercept(node, move |call| match faults.get(next.get()) {
            Some((kind, name, errno))
                if call.kind == *kind && call.path.to_string_lossy().ends_with(name) =>
            {
                next.set(next.get() + 1);
                CallFate::Fails(*errno)
            }
            _ => CallFate::Runs,
        });
    });
}

/// Moves a partition from `/a` to `/b`, where its old copy cannot be renamed, and then cuts the power.
fn leave_an_old_copy() -> (Rc<World>, NodeId, Shared) {
    let (world, node) = world(1);
    let (world, model) = (Rc::new(world), Shared::default());
    let (fails, shared) = (Rc::clone(&world), Rc::clone(&model));
    on(&world, node, async move |rt| {
        let two = Two::start(&rt, false).await;
        let partition = some(&two, &shared, TopicConfig::default()).await;
        let has_failed = Cell::new(false);
        fails.intercept(node, move |call| {
            let is_old_copy = call.kind == CallKind::Rename && call.path == Path::new("/a/t-0");
            match is_old_copy && !has_failed.replace(true) {
                true => CallFate::Fails(libc::EIO),
                false => CallFate::Runs,
            }
        });
        move_dir(&two, &partition, &shared, 1e12).await.expect("moves").expect("moves");
        assert!(rt.exists(Path::new("/a/t-0")).await.expect("looked at"));
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    (world, node, model)
}

#[test]
fn the_next_start_removes_an_old_copy_that_the_move_could_not() {
    let (world, node, model) = leave_an_old_copy();
    on(&world, node, async move |rt| {
        let two = Two::start(&rt, false).await;
        assert_eq!(two.holder(), 1);
        check(&two.lead(TopicConfig::default(), 2).await, &model).await;
    });
}

#[test]
fn an_old_copy_that_was_written_to_again_is_not_removed() {
    let (world, node, _) = leave_an_old_copy();
    on(&world, node, async |rt| {
        let (new, away) = (Path::new("/b/t-0"), Path::new("/b/away-0"));
        rt.rename(new, away).await.expect("renamed");
        let old = Two::start(&rt, false).await.lead(TopicConfig::default(), 2).await;
        produce(&old, batch(999, 1, 100)).await;
        rt.rename(away, new).await.expect("renamed");
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async |rt| {
        let two = Two::start(&rt, false).await;
        assert!(two.dirs.iter().all(|dir| dir.contents().holds("t", 0)));
    });
}

#[test]
fn an_abandoned_copy_that_was_written_to_is_not_removed() {
    let (world, node, _) = leave_an_old_copy();
    on(&world, node, async |rt| {
        let (source, away) = (Path::new("/a/t-0"), Path::new("/a/away-0"));
        let note = Note::read(&rt, Path::new("/b/t-0")).await.expect("readable").expect("kept");
        rt.replace_file(&source.join(Note::stayed(Uuid(note.id))), b"").await.expect("written");
        rt.rename(source, away).await.expect("renamed");
        let copy = Two::start(&rt, false).await.lead(TopicConfig::default(), 2).await;
        produce(&copy, batch(999, 1, 100)).await;
        // A start without the whole of `/a` keeps the note.
        let kept = Path::new("/b/t-0").join(Note::FILE);
        rt.replace_file(&kept, &note.encode()).await.expect("written");
        rt.rename(away, source).await.expect("renamed");
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async |rt| {
        let two = Two::start(&rt, false).await;
        assert!(two.dirs.iter().all(|dir| dir.contents().holds("t", 0)));
    });
}

#[test]
fn a_log_stays_where_it_is_if_the_other_disk_dies() {
    stays(|world, node| world.kill_disk(node, Path::new("/b")));
}

/// Fails an operation on the target disk `micros` microseconds into a move. Returns whether the
/// partition moved.
fn fails_at(seed: u64, op: DiskOp, micros: u64) -> bool {
    let (world, node) = world(seed);
    let (world, model) = (Rc::new(world), Shared::default());
    model.borrow_mut().seed = seed;
    let (fails, shared) = (Rc::clone(&world), Rc::clone(&model));
    let moved = on(&world, node, async move |rt| {
        let two = Two::start(&rt, seed % 2 == 1).await;
        let partition = some(&two, &shared, config(seed)).await;
        let fault = async {
            rt.sleep(Duration::from_micros(micros)).await;
            fails.fail_next(node, Path::new("/b"), op, libc::EIO);
        };
        let it = partition.begin_move(two.other(&partition)).await.expect("begins");
        let run = async { it.expect("a way").run(&Throttle::new(&rt, 1e12)).await };
        let (ended, ()) = futures_util::future::join(run, fault).await;
        fails.clear_faults(node);
        let moved = match ended {
            Ok(DirMoveOutcome::Moved { .. }) => true,
            Err(LogError::Io { .. }) => false,
            Err(error) => panic!("{error}"),
            Ok(_) => panic!("nobody cancelled it"),
        };
        let mut random = Choices(seed);
        for _ in 0..5 {
            append(&partition, &shared, &mut random).await;
        }
        let last = partition.offsets().log_end.0 - 1;
        partition
            .acked(partition.log_end_in(partition.leader_epoch()))
            .await
            .expect("acknowledged");
        shared.borrow_mut().safe = last + 1;
        moved
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async move |rt| {
        let two = Two::start(&rt, false).await;
        assert_eq!(two.holder(), usize::from(moved), "{op:?} after {micros} us");
        let partition = two.lead(config(seed), 2).await;
        check(&partition, &model).await;
    });
    moved
}

#[test]
fn a_failure_at_any_moment_leaves_one_log() {
    for op in [DiskOp::Sync, DiskOp::Meta, DiskOp::Write] {
        let moved = (0..120).filter(|step| fails_at(step % 4, op, step * 40)).count();
        assert!((1..119).contains(&moved), "{moved} of 120 moves with {op:?} show little");
    }
}

#[test]
fn no_call_of_a_move_fails_the_log_for_lack_of_space() {
    let is_hit = |first: &usize| {
        let ((world, node), first) = (world(2), *first);
        let (world, model) = (Rc::new(world), Shared::default());
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let two = Two::start(&rt, false).await;
            let partition = some(&two, &model, TopicConfig::default()).await;
            let it = partition.begin_move(two.other(&partition)).await.expect("begins");
            let (it, throttle) = (it.expect("a way"), Throttle::new(&rt, 1e12));
            let ended = full_from((&disk, node), first, it.run(&throttle)).await;
            assert_eq!(partition.failure(), None, "call {first}");
            check(&partition, &model).await;
            ended.is_some()
        })
    };
    assert!((0..).take_while(is_hit).count() > 10);
}

#[test]
fn files_that_were_set_aside_move_at_the_rate_while_appends_go_on() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let (two, model) = (Two::start(&rt, false).await, Shared::default());
        let partition = some(&two, &model, TopicConfig::default()).await;
        let path = |root, label| Path::new(root).join(format!("t-0/0.log.{label}.aside.odradek"));
        let large = vec![7; (8 << 20) + 5];
        for (label, bytes) in [("gone", &b"1"[..]), ("grown", &b"2"[..]), ("large", &large[..])] {
            rt.write_file(&path("/a", label), bytes).await.expect("written");
        }
        let meanwhile = async {
            rt.sleep(Duration::from_secs(4)).await;
            append(&partition, &model, &mut Choices(1)).await;
            assert!(partition.future().is_some(), "the move has ignored its rate");
            rt.remove_file(&path("/a", "gone")).await.expect("removed");
            for label in ["grown", "new"] {
                rt.write_file(&path("/a", label), b"34").await.expect("written");
            }
        };
        let moving = move_dir(&two, &partition, &model, 1e6);
        let (moved, ()) = futures_util::future::join(moving, meanwhile).await;
        assert!(matches!(moved, Some(Ok(DirMoveOutcome::Moved { .. }))));
        for (label, bytes) in [("grown", &b"34"[..]), ("new", &b"34"[..]), ("large", &large[..])] {
            let found = rt.read_file(&path("/b", label), 9 << 20).await.expect(label);
            assert!(found == bytes, "{label} has {} bytes", found.len());
        }
        assert!(!rt.exists(&path("/b", "gone")).await.expect("looked at"));
        check(&partition, &model).await;
    });
}

#[test]
fn a_file_that_is_renamed_during_its_copy_moves_at_the_rate_too() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let (two, model) = (Two::start(&rt, false).await, Shared::default());
        let partition = some(&two, &model, TopicConfig::default()).await;
        let path = |root, label| Path::new(root).join(format!("t-0/0.log.{label}.aside.odradek"));
        rt.write_file(&path("/a", "old"), &vec![7; 8 << 20]).await.expect("written");
        let meanwhile = async {
            rt.sleep(Duration::from_secs(4)).await;
            rt.rename(&path("/a", "old"), &path("/a", "new")).await.expect("renamed");
            rt.sleep(Duration::from_secs(9)).await;
            assert!(partition.future().is_some(), "the switch has copied the file");
        };
        let moving = move_dir(&two, &partition, &model, 1e6);
        let (moved, ()) = futures_util::future::join(moving, meanwhile).await;
        assert!(matches!(moved, Some(Ok(DirMoveOutcome::Moved { .. }))));
        assert_eq!(rt.read_file(&path("/b", "new"), 9 << 20).await.expect("moved").len(), 8 << 20);
    });
}

#[test]
fn a_switch_that_is_repeated_leaves_no_truncated_segment_in_the_copy() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let (two, model) = (Two::start(&rt, false).await, Shared::default());
        let partition = some(&two, &model, config(0)).await;
        // The switch copies such files in this order, and begins again if one has vanished.
        let (first, second) = (Path::new("/a/t-0/first"), Path::new("/a/t-0/second"));
        rt.write_file(first, &vec![7; 8 << 20]).await.expect("written");
        rt.write_file(second, b"1").await.expect("written");
        let it = partition.begin_move(&two.dirs[1]).await.expect("begins").expect("another one");
        let listed = rt.list_dir(Path::new("/b")).await.expect("listed");
        let copy = listed.iter().find(|it| it.name.to_string_lossy().ends_with("-future"));
        let begun = Path::new("/b").join(&copy.expect("a copy").name).join("first");
        let meanwhile = async {
            while !rt.exists(&begun).await.expect("looked at") {
                rt.sleep(Duration::from_micros(50)).await;
            }
            rt.remove_file(second).await.expect("removed");
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
            partition.truncate_to(LeaderEpoch(2), Offset(0)).await.expect("truncated");
            assert!(partition.future().is_some(), "the first switch has succeeded");
        };
        let throttle = Throttle::new(&rt, 1e9);
        let (moved, ()) = futures_util::future::join(it.run(&throttle), meanwhile).await;
        assert!(matches!(moved, Ok(DirMoveOutcome::Moved { .. })));
        let listed = rt.list_dir(Path::new("/b/t-0")).await.expect("listed");
        let is_segment = |name: &Path| name.extension().is_some_and(|it| it == "log");
        assert_eq!(listed.iter().filter(|it| is_segment(Path::new(&it.name))).count(), 1);
    });
}

#[test]
fn outdated_segments_whose_deletion_is_scheduled_do_not_survive_a_move() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let (two, model) = (Two::start(&rt, false).await, Shared::default());
        let partition = some(&two, &model, TopicConfig::default()).await;
        // The log no longer looks for a file once it has scheduled the deletion.
        let path = |root| Path::new(root).join("t-0/0.log.outdated-1-9.aside.odradek");
        rt.write_file(&path("/a"), b"deleted records").await.expect("written");
        let moved = move_dir(&two, &partition, &model, 1e9).await;
        assert!(matches!(moved, Some(Ok(DirMoveOutcome::Moved { .. }))));
        partition.housekeep(0).await.expect("done");
        partition.log_dir().remove_due().await;
        assert!(!rt.exists(&path("/b")).await.expect("looked at"));
    });
}

#[test]
fn a_deleted_partition_takes_its_copy_along() {
    let (world, node) = world(2);
    on(&world, node, async |rt| {
        let two = Two::start(&rt, false).await;
        let config = TopicConfig { file_delete_delay_ms: 0, ..TopicConfig::default() };
        let partition = some(&two, &Shared::default(), config).await;
        let it = partition.begin_move(&two.dirs[1]).await.expect("begins").expect("a way");
        partition.delete().await.expect("deleted");
        assert!(matches!(it.run(&Throttle::new(&rt, 1e12)).await, Ok(DirMoveOutcome::Cancelled)));
        for (dir, root) in two.dirs.iter().zip(ROOTS) {
            rt.sleep(Duration::from_secs(1)).await;
            dir.remove_due().await;
            let left = rt.list_dir(Path::new(root)).await.expect("listed");
            assert!(!left.iter().any(|entry| entry.is_dir), "{left:?}");
        }
    });
}

#[test]
fn a_move_is_begun_once_and_cancelled_by_the_way_back() {
    let (world, node) = world(3);
    on(&world, node, async |rt| {
        let (two, model) = (Two::start(&rt, false).await, Shared::default());
        let partition = some(&two, &model, TopicConfig::default()).await;
        let it = partition.begin_move(&two.dirs[1]).await.expect("begins").expect("a way");
        assert!(partition.begin_move(&two.dirs[1]).await.expect("known").is_none());
        let future = partition.future().expect("it moves");
        assert_eq!((future.size_bytes, future.log_end), (0, Offset(0)));
        assert!(partition.begin_move(&two.dirs[0]).await.expect("back").is_none());
        assert!(partition.future().is_none());
        assert!(matches!(it.run(&Throttle::new(&rt, 1e12)).await, Ok(DirMoveOutcome::Cancelled)));
        check(&partition, &model).await;
        let again = move_dir(&two, &partition, &model, 1e12).await;
        assert!(matches!(again, Some(Ok(DirMoveOutcome::Moved { .. }))));
        check(&partition, &model).await;
    });
}

#[test]
fn without_its_new_directory_a_log_that_moved_is_missed() {
    let (world, node) = world(4);
    let model = Shared::default();
    let shared = Rc::clone(&model);
    on(&world, node, async move |rt| {
        let two = Two::start(&rt, false).await;
        let partition = some(&two, &shared, TopicConfig::default()).await;
        move_dir(&two, &partition, &shared, 1e12).await.expect("moves").expect("moves");
        // The controller has not been notified of the move yet.
        two.dirs[0].checkpoint().await.expect("written");
        assert!(!rt.exists(Path::new("/a/t-0")).await.expect("looked at"));
        rt.rename(Path::new("/b/t-0"), Path::new("/b/lost+found")).await.expect("renamed");
        rt.sync_dir(Path::new("/b")).await.expect("synced");
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async |rt| {
        let two = Two::start(&rt, false).await;
        let spec = PartitionSpec {
            topic: "t".to_owned(),
            topic_id: TOPIC,
            partition: PartitionId(0),
            log_dir: Rc::clone(&two.dirs[0]),
            config: Rc::new(TopicConfig::default()),
        };
        assert!(two.dirs[0].contents().knows(TOPIC, 0));
        let rejected = Partition::open(&two.cx, spec).await.err();
        assert_matches!(rejected, Some(crate::error::OpenError::Missing { .. }));
    });
}

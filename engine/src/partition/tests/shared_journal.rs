//! Tests of a journal that several cores share, and of crashes while it is emptied.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use wire::primitives::Uuid;

use super::journal::{crash, journaled};
use super::kit::*;
use super::restart::on;
use crate::cx::{EngineCx, EngineLimits, LogMetrics};
use crate::ids::{CoreId, LeaderEpoch, Offset};
use crate::log::dir::{DirContents, LogDir, MetaProperties};
use crate::log::journal::may_hold_records;
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::real::{self, CoreSpec};
use crate::rt::sim::{Crash, DiskOp, NodeId, SimOptions, World};

const FILE: &str = "/data/odradek-core-0.journal";
const SECOND: Duration = Duration::from_secs(1);

/// A node whose cores use one log directory.
struct Node {
    world: World,
    id: NodeId,
    /// The tags of each log's acknowledged batches.
    acked: Rc<RefCell<Vec<Vec<u64>>>>,
}

/// A core with its logs.
struct Core {
    kit: Kit,
    logs: Vec<(usize, Rc<Partition>)>,
    acked: Rc<RefCell<Vec<Vec<u64>>>>,
}

impl Node {
    fn new(seed: u64, logs: usize) -> Self {
        let world = World::new(seed, SimOptions { polls_max: 5_000_000, ..SimOptions::default() });
        let id = world.add_node(8);
        Self { world, id, acked: Rc::new(RefCell::new(vec![Vec::new(); logs])) }
    }

    /// Replays the journal, deals the logs out to `cores` cores, and checks that they have all that was
    /// acknowledged.
    fn start(&self, cores: u16, epoch: i32, limits: EngineLimits) -> Vec<Rc<Core>> {
        let contents = on(&self.world, self.id, async |rt| {
            drop(Kit::start(&rt).await);
            let mut contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
            contents.begin(&rt).await.expect("begun");
            Arc::new(contents)
        });
        let start = |core: u16| {
            let rt = self.world.rt(self.id, CoreId(core));
            let (dir, acked) = (LogDir::attach(&rt, &contents), Rc::clone(&self.acked));
            dir.set_journal(JOURNAL);
            let kit = Kit { cx: EngineCx::new(rt.clone(), limits), dir };
            self.finish(vec![rt.spawn("start", async move {
                let (mut logs, count) = (Vec::new(), acked.borrow().len());
                for log in (usize::from(core)..count).step_by(usize::from(cores)) {
                    let partition = kit.lead_number(log as i32, epoch).await;
                    let found: Vec<_> =
                        read_all(&partition, 0).await.iter().map(|it| it.2).collect();
                    let promised = std::mem::replace(&mut acked.borrow_mut()[log], found.clone());
                    assert!(found.starts_with(&promised), "log {log}: {found:?} of {promised:?}");
                    logs.push((log, partition));
                }
                Rc::new(Core { kit, logs, acked })
            })])
        };
        (0..cores).flat_map(start).collect()
    }

    /// Starts cores that have all joined the journal, which is filled.
    fn warm(&self, cores: u16) -> Vec<Rc<Core>> {
        let cores = self.start(cores, 0, EngineLimits::default());
        for _ in 0..3 {
            self.each(&cores, async |core| core.append_to_all(10).await);
            self.world.run_for(SECOND);
        }
        cores
    }

    /// Runs `work` on all these cores at once, to its end.
    fn each<F: Future<Output = ()> + 'static>(
        &self,
        cores: &[Rc<Core>],
        work: impl Fn(Rc<Core>) -> F,
    ) {
        let tasks = cores.iter().map(|core| core.kit.cx.rt.spawn("work", work(Rc::clone(core))));
        self.finish(tasks.collect());
    }

    fn finish<T: 'static>(&self, tasks: Vec<crate::rt::JoinHandle<T>>) -> Vec<T> {
        let ended = self.world.block_on(60 * SECOND, join_all(tasks)).expect("it ends");
        ended.into_iter().map(|result| result.expect("no panic")).collect()
    }

    fn crash_and_check(&self, kind: Crash) {
        crash(&self.world, self.id, kind);
        self.start(1, 1_000, EngineLimits::default());
        assert_eq!(self.world.panics(), []);
    }

    /// Runs until the disk has completed `steps` more changes. Returns false if `is_done` before that.
    fn run_steps(&self, steps: u64, is_done: impl Fn() -> bool) -> bool {
        let ops = [DiskOp::Write, DiskOp::Sync, DiskOp::Meta];
        let count = || ops.iter().map(|op| self.world.disk_ops(self.id, *op)).sum::<u64>();
        let end = count() + steps;
        self.world.run_until(60 * SECOND, || count() >= end || is_done());
        !is_done()
    }
}

impl Core {
    async fn append(&self, (log, partition): &(usize, Rc<Partition>), size: usize) {
        let tag = self.kit.cx.rt.random_u64() >> 40;
        produce(partition, batch(tag, 1, size)).await;
        self.acked.borrow_mut()[*log].push(tag);
    }

    async fn append_to_all(&self, size: usize) {
        join_all(self.logs.iter().map(|log| self.append(log, size))).await;
    }

    /// Replaces the last two batches of a log by one that is too large for the journal.
    async fn rewrite(&self, log: &(usize, Rc<Partition>)) {
        let (partition, epoch) = (&log.1, log.1.leader_epoch().0);
        let keep = self.acked.borrow()[log.0].len().saturating_sub(2);
        self.acked.borrow_mut()[log.0].truncate(keep);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(epoch + 1) });
        partition.truncate_to(partition.leader_epoch(), Offset(keep as i64)).await.expect("cut");
        partition.become_leader(alone(epoch + 2)).expect("a new epoch");
        self.append(log, 70_000).await;
    }

    async fn load(self: Rc<Self>) {
        let (core, rt) = (&self, &self.kit.cx.rt);
        let loads = self.logs.iter().map(async |log| {
            loop {
                match rt.random_u64() % 32 {
                    0 => core.rewrite(log).await,
                    pick => core.append(log, [40, 3_000, 9_000, 40_000][pick as usize % 4]).await,
                }
            }
        });
        join_all(loads).await;
    }
}

fn sum(cores: &[Rc<Core>], metric: impl Fn(&LogMetrics) -> u64) -> u64 {
    cores.iter().map(|core| metric(&core.kit.cx.metrics)).sum()
}

#[test]
fn a_crash_at_any_time_loses_nothing_on_any_number_of_cores() {
    let mut handovers = 0;
    for seed in 0..12 {
        let node = Node::new(seed, 8);
        // With little memory, cores also write their logs out before a half is full.
        let dirty_bytes = if seed % 2 == 0 { 100 << 10 } else { 32 << 20 };
        for (life, kind) in (0..).zip([Crash::PowerLoss, Crash::Kill, Crash::PowerLoss]) {
            let count = [4, 8, 2, 3][(seed as usize + life as usize) % 4];
            let cores =
                node.start(count, life * 200, EngineLimits { dirty_bytes, ..Default::default() });
            for core in &cores {
                core.kit.cx.rt.spawn("load", Rc::clone(core).load()).detach();
            }
            node.world.run_for(Duration::from_micros(4_000 + node.world.random_u64() % 40_000));
            handovers += sum(&cores, |metrics| metrics.journal_handovers.get());
            crash(&node.world, node.id, kind);
            // The next start is cut short too.
            node.world.start_core(node.id, CoreId(0), async |rt: Rt| drop(Kit::start(&rt).await));
            node.run_steps(node.world.random_u64() % 150, || false);
            crash(&node.world, node.id, kind);
        }
        node.crash_and_check(Crash::PowerLoss);
    }
    assert!(handovers > 1_000, "{handovers}");
}

#[test]
fn cores_share_syncs_only_if_they_append_at_the_same_time() {
    let node = Node::new(1, 8);
    let cores = node.warm(8);
    let counts = || {
        let commits = sum(&cores, |metrics| metrics.journal_commits.get());
        let handovers = sum(&cores, |metrics| metrics.journal_handovers.get());
        [commits, sum(&cores, |metrics| metrics.syncs.get()), handovers]
    };
    let since = |before: [u64; 3]| std::array::from_fn(|at| counts()[at] - before[at]);
    let before = counts();
    for core in cores.chunks(1) {
        node.each(core, async |core| core.append_to_all(100).await);
    }
    assert_eq!(since(before), [8, 8, 0], "each core writes for itself");
    let before = counts();
    node.each(&cores, async |core| core.append_to_all(100).await);
    assert_eq!(since(before), [8, 2, 7], "the first core writes for itself, then for all others");
}

#[test]
fn a_failed_write_acknowledges_nothing_on_any_core() {
    for (seed, op) in (0..8).zip([DiskOp::Write, DiskOp::Sync].into_iter().cycle()) {
        let node = Node::new(seed, 4);
        let cores = node.warm(4);
        let commits = || sum(&cores, |metrics| metrics.journal_commits.get());
        let before = commits();
        for core in &cores {
            let own = Rc::clone(core);
            core.kit.cx.rt.spawn("work", async move { own.append_to_all(100).await }).detach();
        }
        // The first frame has one core's append. The second one fails, and has the appends of the other cores.
        assert!(node.world.run_until(SECOND, || commits() > before));
        node.world.fail_next(node.id, Path::new(FILE), op, libc::EIO);
        let all_acked = || node.acked.borrow().iter().all(|tags| tags.len() == 4);
        assert!(node.world.run_until(SECOND, all_acked), "they are synced in their own files");
        assert_eq!(commits(), before + 1);
        node.each(&cores, async |core| assert!(core.kit.dir.close_journal().await.is_err()));
        node.crash_and_check(Crash::PowerLoss);
    }
}

#[test]
fn a_half_is_not_reused_before_every_core_has_synced_its_logs() {
    for resumes in [false, true] {
        let node = Node::new(2, 2);
        let cores = node.warm(2);
        node.each(&cores[1..], async |core| core.append_to_all(100).await);
        node.world.pause(node.id, CoreId(1), SECOND / 2);
        let (busy, rounds) = (Rc::clone(&cores[0]), Rc::new(Cell::new(0)));
        let done = Rc::clone(&rounds);
        let load = async move {
            while done.get() < 100 {
                busy.append_to_all(40_000).await;
                done.update(|done| done + 1);
            }
        };
        cores[0].kit.cx.rt.spawn("load", load).detach();
        node.world.run_for(if resumes { SECOND } else { SECOND / 4 });
        assert_eq!(rounds.get() == 100, resumes, "{} appends", rounds.get());
        node.crash_and_check(Crash::PowerLoss);
    }
}

#[test]
fn the_last_core_that_closes_the_journal_empties_it() {
    let node = Node::new(3, 3);
    let cores = node.warm(3);
    let holds_records = || {
        let read = async |rt: Rt| rt.read_file(Path::new(FILE), 1 << 24).await.expect("there");
        may_hold_records(std::io::Cursor::new(on(&node.world, node.id, read))).expect("readable")
    };
    let close = async |core: Rc<Core>| core.kit.dir.close_journal().await.expect("closed");
    node.each(&cores[..2], close);
    node.each(&cores, async |core| core.append_to_all(100).await);
    assert!(holds_records());
    node.each(&cores[2..], close);
    assert!(!holds_records());
    node.each(&cores, close);
    node.crash_and_check(Crash::PowerLoss);
}

#[test]
fn a_core_that_has_closed_the_journal_still_cancels_its_entries() {
    let node = Node::new(4, 2);
    let cores = node.warm(2);
    node.each(&cores[1..], async |core| {
        core.kit.dir.close_journal().await.expect("closed");
        core.rewrite(&core.logs[0]).await;
    });
    node.crash_and_check(Crash::PowerLoss);
}

#[test]
fn cores_close_the_journal_in_any_order_while_they_stall_append_and_truncate() {
    for seed in 0..24 {
        let node = Node::new(seed, 6);
        let dirty_bytes = if seed % 2 == 0 { 100 << 10 } else { 32 << 20 };
        let cores = node.start(3, 0, EngineLimits { dirty_bytes, ..Default::default() });
        for core in &cores {
            core.kit.cx.rt.spawn("load", Rc::clone(core).load()).detach();
        }
        let some_time = || Duration::from_micros(node.world.random_u64() % 6_000);
        let mut closing = Vec::new();
        for turn in 0..3 {
            node.world.pause(node.id, CoreId((node.world.random_u64() % 3) as u16), some_time());
            node.world.run_for(some_time());
            let Kit { cx, dir } = &cores[(seed as usize + turn) % 3].kit;
            let dir = Rc::clone(dir);
            closing.push(cx.rt.spawn("close", async move { dir.close_journal().await }));
        }
        node.finish(closing).into_iter().for_each(|closed| closed.expect("closed"));
        let file =
            on(&node.world, node.id, async |rt| rt.read_file(Path::new(FILE), 1 << 24).await);
        let holds_records = |file| may_hold_records(std::io::Cursor::new(file)).expect("readable");
        assert!(!file.is_ok_and(holds_records), "seed {seed}");
        node.crash_and_check(Crash::PowerLoss);
    }
}

#[test]
fn a_failed_log_does_not_keep_a_core_busy_while_memory_is_short() {
    let node = Node::new(7, 6);
    let cores = node.start(2, 0, EngineLimits { dirty_bytes: 100 << 10, ..Default::default() });
    for _ in 0..3 {
        node.each(&cores, async |core| core.append_to_all(10).await);
        node.world.run_for(SECOND);
    }
    node.world.fail_always(node.id, &partition_dir(), DiskOp::Write);
    node.each(&cores[..1], async |core| {
        core.append(&core.logs[0], 30_000).await;
        core.append(&core.logs[1], 30_000).await;
    });
    node.world.run_for(SECOND);
    assert_eq!(sum(&cores, |metrics| metrics.logs_failed.get()), 1);
    // A large append holds memory that the journal cannot free.
    let (core, Kit { cx, dir }) = (Rc::clone(&cores[0]), &cores[0].kit);
    let large = cx.rt.spawn("work", async move { core.append(&core.logs[2], 70_000).await });
    assert!(node.world.run_until(SECOND, || cx.dirty.is_half_full()));
    let before = node.world.polls();
    dir.journal().clean_soon();
    node.finish(vec![large]);
    let polls = node.world.polls() - before;
    assert!(polls < 50, "{polls} polls");
    node.world.clear_faults(node.id);
    node.crash_and_check(Crash::PowerLoss);
}

#[test]
fn appends_to_a_full_half_do_not_wait_for_the_pace_at_which_the_other_is_cleaned() {
    let node = Node::new(5, 401);
    let cores = node.warm(1);
    // Small frames fill one half to its end, and large ones leave a quarter of the next unused.
    for size in [100, 100, 100, 100, 100, 100, 100, 100, 100, 100, 100, 100, 3_000, 3_000] {
        let began = node.world.now();
        node.each(&cores, |core| async move { core.append_to_all(size).await });
        let took = node.world.now() - began;
        assert!(took < SECOND, "appends of {size} bytes took {took:?} of simulated time");
    }
}

/// A node whose journal is blocked: its first log has failed, with a record that only the journal has.
fn with_a_failed_log(seed: u64, cores: u16) -> (Node, Vec<Rc<Core>>) {
    let node = Node::new(seed, 2 * usize::from(cores));
    let cores = node.warm(cores);
    // The logs have just become idle, and write their files.
    node.world.run_for(SECOND / 10);
    node.world.fail_always(node.id, &partition_dir(), DiskOp::Write);
    node.each(&cores, async |core| core.append_to_all(100).await);
    node.world.run_for(15 * SECOND);
    assert_eq!(sum(&cores, |metrics| metrics.logs_failed.get()), 1);
    (node, cores)
}

#[test]
fn a_failed_log_does_not_keep_other_logs_from_being_truncated() {
    for (seed, cores) in (0..6).zip([1, 2, 4].into_iter().cycle()) {
        let (node, cores) = with_a_failed_log(seed, cores);
        // More bytes than the journal holds.
        node.each(&cores, async |core| {
            for _ in 0..40 {
                core.append(&core.logs[1], 30_000).await;
                core.rewrite(&core.logs[1]).await;
            }
        });
        let commits = sum(&cores, |metrics| metrics.journal_commits.get());
        node.each(&cores, async |core| core.append(&core.logs[1], 100).await);
        assert_eq!(sum(&cores, |metrics| metrics.journal_commits.get()), commits);
        node.each(&cores[..1], async |core| assert!(core.kit.dir.close_journal().await.is_err()));
        node.world.clear_faults(node.id);
        node.crash_and_check(Crash::PowerLoss);
    }
}

#[test]
fn appends_leave_the_journal_to_cancelling_entries_as_soon_as_a_log_fails() {
    let node = Node::new(8, 4);
    let cores = node.warm(2);
    node.each(&cores, async |core| core.append_to_all(100).await);
    node.each(&cores[..1], async |core| core.logs[0].1.fail("its disk failed"));
    // More bytes than the journal holds, without a pause in which a half would be cleaned.
    let commits = sum(&cores, |metrics| metrics.journal_commits.get());
    node.each(&cores, async |core| {
        for _ in 0..80 {
            core.append(&core.logs[1], 30_000).await;
        }
        core.rewrite(&core.logs[1]).await;
    });
    // A core notices the failure with its next frame.
    assert!(sum(&cores, |metrics| metrics.journal_commits.get()) <= commits + 2);
    node.crash_and_check(Crash::PowerLoss);
}

#[test]
fn a_blocked_journal_is_not_emptied_by_the_cores_that_close_it() {
    let (node, cores) = with_a_failed_log(3, 3);
    node.each(&cores, async |core| drop(core.kit.dir.close_journal().await));
    node.world.clear_faults(node.id);
    node.crash_and_check(Crash::PowerLoss);
}

/// A node whose older journal half has entries that only the newer half cancels.
fn with_cancelled_entries(seed: u64, switches: usize) -> (Node, Vec<Rc<Core>>) {
    let node = Node::new(seed, 1);
    let cores = node.warm(1);
    for _ in 0..switches {
        node.each(&cores, async |core| {
            core.append_to_all(100).await;
            core.append_to_all(100).await;
            core.kit.dir.journal().clean_soon();
        });
        node.world.run_for(SECOND);
    }
    node.each(&cores, async |core| core.rewrite(&core.logs[0]).await);
    (node, cores)
}

#[test]
fn cancelled_entries_stay_cancelled_after_a_crash_while_the_journal_is_emptied() {
    // The newer half is the first or the second of the file.
    for (switches, by_replay) in [(1, false), (2, false), (1, true), (2, true)] {
        for step in 0.. {
            let (node, cores) = with_cancelled_entries(step, switches);
            let (dir, done) = (Rc::clone(&cores[0].kit.dir), Rc::new(Cell::new(false)));
            if by_replay {
                crash(&node.world, node.id, Crash::Kill);
            }
            let ends = Rc::clone(&done);
            node.world.start_core(node.id, CoreId(0), async move |rt: Rt| {
                match by_replay {
                    true => {
                        let contents = DirContents::read(&rt, Path::new(ROOT)).await;
                        contents.expect("readable").replay_journals(&rt, true).await.expect("done");
                    }
                    false => dir.close_journal().await.expect("closed"),
                }
                ends.set(true);
            });
            let is_cut_short = node.run_steps(step, || done.get());
            node.crash_and_check(if step % 2 == 0 { Crash::PowerLoss } else { Crash::Kill });
            if !is_cut_short {
                break;
            }
        }
    }
}

#[test]
fn the_journals_of_an_earlier_release_are_replayed_and_only_one_is_kept() {
    let node = Node::new(5, 3);
    let acked = Rc::clone(&node.acked);
    on(&node.world, node.id, async move |rt| {
        let mut kits = Vec::new();
        for _ in 0..3 {
            kits.push(journaled(&rt).await);
        }
        // Each has a journal of its own, as the cores of earlier releases had.
        for (log, kit) in kits.iter().enumerate().rev() {
            let partition = kit.lead_number(log as i32, 0).await;
            for tag in 0..10 {
                produce(&partition, batch(tag, 1, 700)).await;
                acked.borrow_mut()[log].push(tag);
            }
            assert!(kit.cx.metrics.journal_commits.get() >= 9);
            let name = FILE.replace('0', &log.to_string());
            rt.rename(Path::new(FILE), Path::new(&name)).await.expect("renamed");
        }
        rt.sync_dir(Path::new(ROOT)).await.expect("synced");
    });
    node.crash_and_check(Crash::PowerLoss);
    let names = on(&node.world, node.id, async |rt| rt.list_dir(Path::new(ROOT)).await);
    let names = names.expect("listed").into_iter().map(|entry| entry.name);
    let journals: Vec<_> = names.filter(|it| it.to_string_lossy().ends_with(".journal")).collect();
    assert_eq!(journals, ["odradek-core-0.journal"]);
}

#[test]
fn a_full_journal_is_read_once() {
    let node = Node::new(6, 4);
    let cores = node.warm(2);
    for _ in 0..30 {
        node.each(&cores, async |core| core.append_to_all(20_000).await);
    }
    crash(&node.world, node.id, Crash::Kill);
    let contents =
        on(&node.world, node.id, async |rt| DirContents::read(&rt, Path::new(ROOT)).await);
    let before = node.world.disk_read_bytes(node.id);
    let (journal_bytes, compared) = on(&node.world, node.id, async move |rt| {
        let listed =
            crate::log::journal::LeftoverJournal::list(&rt, &contents.expect("readable")).await;
        let mut journal = listed.expect("listed").pop().expect("a journal");
        journal.check(&rt).await.expect("intact");
        let (bytes, kept) = (journal.file_bytes(), journal.kept_bytes());
        assert!(kept > bytes / 3, "{kept} of {bytes}");
        journal.replay(&rt, true).await.expect("replayed");
        (bytes, kept)
    });
    // The segments are read once too, where the journal has bytes for them.
    let read = node.world.disk_read_bytes(node.id) - before - compared;
    assert!(read * 10 <= journal_bytes * 11, "{read} bytes for a journal of {journal_bytes}");
    node.crash_and_check(Crash::PowerLoss);
}

/// The simulator has one thread, so only real cores can show a lost wake-up between them.
#[test]
fn real_cores_share_the_journal_and_close_it() {
    const CORES: usize = 4;
    let root = tempfile::tempdir().expect("a directory");
    let ((share, shared), (report, reports)) = (flume::bounded(CORES), flume::bounded(CORES));
    let life = |core: usize| {
        let (path, report) = (root.path().to_owned(), report.clone());
        let (share, shared) = (share.clone(), shared.clone());
        let life = move |rt: Rt| async move {
            if core == 0 {
                let directory_id = Some(Uuid([9; 16]));
                let meta = MetaProperties { cluster_id: "c".to_owned(), node_id: 1, directory_id };
                DirContents::format(&rt, &path, &meta).await.expect("formatted");
                let contents = Arc::new(DirContents::read(&rt, &path).await.expect("readable"));
                (0..CORES).for_each(|_| share.try_send(Arc::clone(&contents)).expect("room"));
            }
            drop(share);
            let dir = LogDir::attach(&rt, &shared.recv_async().await.expect("shared"));
            dir.set_journal(JOURNAL);
            let kit = Kit { cx: EngineCx::new(rt, EngineLimits::default()), dir };
            let partition = kit.lead_number(core as i32, 0).await;
            let mut appends = 0;
            // Enough to switch halves several times.
            while kit.cx.metrics.journal_commits.get() < 300 {
                // Long frames are written from the memory of the core that collected them.
                let size = if appends % 8 == 7 { 40_000 } else { 5_000 };
                produce(&partition, batch(appends, 1, size)).await;
                appends += 1;
            }
            kit.dir.close_journal().await.expect("closed");
            assert_eq!(read_all(&partition, 0).await.len() as u64, appends);
            partition.close().await.expect("closes");
            report.try_send(kit.cx.metrics.journal_handovers.get()).expect("room");
            // As in a node, no core ends before all have closed the journal.
            drop(shared.recv_async().await);
        };
        (CoreSpec::default(), life)
    };
    let running = real::start((0..CORES).map(life).collect()).expect("the cores start");
    let handovers: u64 = (0..CORES).map(|_| reports.recv_timeout(60 * SECOND).expect("done")).sum();
    drop(share);
    running.join().expect("no core panics");
    assert!(handovers > 0);
    let journal = std::fs::File::open(root.path().join("odradek-core-0.journal"));
    assert!(!journal.is_ok_and(|file| may_hold_records(file).expect("readable")));
}

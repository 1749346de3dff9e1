//! Tests of the journal's checkpoint, which writes and syncs the logs and then reuses or empties
//! the journal. The power may fail after every step.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;

use super::journal::{crash, journaled};
use super::kit::*;
use super::restart::on;
use crate::ids::CoreId;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp, NodeId, SimOptions, World};
use crate::testing::is_slow_run;

/// One run of a node that makes checkpoints. The same seed gives the same run.
struct Life {
    world: World,
    node: NodeId,
    reported: Rc<Reported>,
    /// The number of disk operations before the first checkpoint.
    before: u64,
}

#[derive(Default)]
struct Reported {
    /// The number of acknowledged batches of each log.
    acked: RefCell<Vec<usize>>,
    /// Set when the first checkpoint begins.
    began: Cell<bool>,
    /// Set when the node has shut down cleanly.
    ended: Cell<bool>,
}

impl Life {
    /// Runs the node until the first checkpoint begins.
    fn begin(seed: u64, logs: usize) -> Self {
        let world = World::new(seed, SimOptions::default());
        let node = world.add_node(1);
        let reported = Rc::new(Reported::default());
        reported.acked.borrow_mut().resize(logs, 0);
        let reporter = Rc::clone(&reported);
        world.start_core(node, CoreId(0), async move |rt| live(rt, &reporter).await);
        assert!(world.run_until(Duration::from_secs(60), || reported.began.get()), "seed {seed}");
        let before = changes(&world, node);
        Self { world, node, reported, before }
    }

    /// The number of disk operations since the first checkpoint began.
    fn steps(&self) -> u64 {
        changes(&self.world, self.node) - self.before
    }

    /// Runs until `until` is true. Returns false if that never happens.
    fn go_on(&self, until: impl Fn() -> bool) -> bool {
        self.world.run_until(Duration::from_secs(60), until)
    }
}

/// The number of disk operations so far that matter in a power loss.
fn changes(world: &World, node: NodeId) -> u64 {
    [DiskOp::Write, DiskOp::Sync, DiskOp::Meta].map(|op| world.disk_ops(node, op)).iter().sum()
}

async fn live(rt: Rt, reported: &Reported) {
    let kit = journaled(&rt).await;
    let logs = reported.acked.borrow().len();
    let partitions = join_all((0..logs).map(|log| kit.lead_number(log as i32, 0))).await;
    let append = async |log: usize, size: usize| {
        let tag = reported.acked.borrow()[log];
        produce(&partitions[log], batch(tag as u64, 1, size)).await;
        reported.acked.borrow_mut()[log] += 1;
    };
    // The first append creates the journal.
    append(0, 10).await;
    rt.sleep(Duration::from_secs(1)).await;
    for _ in 0..CHECKPOINTS {
        join_all((0..logs).map(|log| append(log, 100))).await;
        append(0, LARGE).await;
        assert!(kit.dir.journal_used_bytes() > LARGE as u64, "it is in the journal");
        reported.began.set(true);
        kit.dir.journal().clean_soon();
        // More appends arrive during the checkpoint.
        join_all((0..logs).map(|log| append(log, 3_000))).await;
        while kit.dir.journal_used_bytes() > LARGE as u64 {
            rt.sleep(Duration::from_micros(100)).await;
        }
    }
    for partition in &partitions {
        partition.close().await.expect("closes");
    }
    kit.stop(1).await;
    reported.ended.set(true);
}

#[test]
fn a_power_cut_behind_any_step_of_a_checkpoint_loses_nothing() {
    let (stride, fates) = if is_slow_run() { (1, FATES) } else { (3, 1) };
    // A few logs are synced one by one, many logs together.
    for (seed, logs) in [(1, 3), (2, 9)] {
        let whole = Life::begin(seed, logs);
        assert!(whole.go_on(|| whole.reported.ended.get()), "seed {seed}: it ends");
        let steps = whole.steps();
        for step in (0..steps).step_by(stride) {
            for fate in 0..fates {
                let life = Life::begin(seed, logs);
                let came = life.go_on(|| life.steps() == step) && !life.reported.ended.get();
                assert!(came, "seed {seed}: the power goes behind step {step} of {steps}");
                // Advance the random generator, so that unsynced bytes are lost, kept or torn differently in
                // each run.
                for _ in 0..fate {
                    let _ = life.world.random_u64();
                }
                let Life { world, node, reported, .. } = life;
                crash(&world, node, Crash::PowerLoss);
                let found = on(&world, node, async move |rt| {
                    let kit = journaled(&rt).await;
                    let read = async |log| read_all(&kit.lead_number(log as i32, 1).await, 0).await;
                    join_all((0..logs).map(read)).await
                });
                for (log, (found, acked)) in found.iter().zip(reported.acked.take()).enumerate() {
                    let case = format!("seed {seed}, step {step}, fate {fate}, log {log}");
                    let tags = found.iter().map(|(.., tag)| *tag);
                    assert!(tags.eq(0..found.len() as u64), "{case}: {found:?}");
                    assert!(found.len() >= acked, "{case}: {} of {acked}", found.len());
                }
            }
        }
    }
}

/// Enough checkpoints that each half of the journal is reused.
const CHECKPOINTS: usize = 3;
/// Larger than all appends that arrive during a checkpoint.
const LARGE: usize = 60_000;
/// How many power losses are tried after each step.
const FATES: usize = 4;

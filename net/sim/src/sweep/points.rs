//! Records the crash points of a history: each state of the disks of broker 1 that a crash could leave.

use std::cell::RefCell;
use std::rc::Rc;

use engine::rt::sim::{BucketCopy, Crash, DiskOp, FileTree};

use super::ledger::Ledger;
use super::stage::{Setup, Stage, VICTIM};

/// The files of broker 1 after a crash.
pub(super) struct Point {
    pub(super) files: FileTree,
    /// The files at the point before, after the same kind of crash.
    pub(super) before: FileTree,
    /// Whether all files are to be damaged, and not only what has changed.
    pub(super) damages_all: bool,
    pub(super) moment: Moment,
}

/// The rest of the world, at the last moment at which a crash leaves those files. By then the most has been
/// acknowledged.
pub(super) struct Moment {
    pub(super) others: Vec<FileTree>,
    pub(super) bucket: BucketCopy,
    pub(super) ledger: Ledger,
    pub(super) cores: usize,
    pub(super) wall_ms: i64,
}

#[derive(Default)]
struct Recorder {
    points: Vec<Point>,
    /// The present files and those before them, for each of [`CRASHES`].
    states: [(FileTree, FileTree); 2],
    /// The number of file operations at the last check.
    operations: u64,
    damages_all: [bool; 2],
}

/// Runs a history without faults, and returns its crash points. No two have equal files.
pub(super) fn record(setup: Setup<'_>) -> Result<Vec<Point>, String> {
    let mut stage = Stage::new(setup, 1, None);
    stage.start_others();
    stage.play(setup.history.prelude)?;
    let states = CRASHES.map(|kind| stage.world.files(VICTIM, kind)).map(|it| (it.clone(), it));
    let recorder = Rc::new(RefCell::new(Recorder { states, ..Recorder::default() }));
    let shared = Rc::clone(&recorder);
    stage.watcher = Some(Box::new(move |stage, all| shared.borrow_mut().watch(stage, all)));
    stage.play(setup.history.steps)?;
    let mut recorder = recorder.take();
    (0..CRASHES.len()).for_each(|kind| recorder.keep(&stage, kind));
    stage.without_panic(Ok(())).map(|()| recorder.points)
}

impl Recorder {
    fn watch(&mut self, stage: &Stage<'_>, damages_all: bool) {
        let changing = [DiskOp::Write, DiskOp::Sync, DiskOp::Meta];
        let operations = changing.iter().map(|op| stage.world.disk_ops(VICTIM, *op)).sum();
        if std::mem::replace(&mut self.operations, operations) != operations {
            for (kind, crash) in CRASHES.into_iter().enumerate() {
                let files = stage.world.files(VICTIM, crash);
                if !are_equal(&files, &self.states[kind].0) {
                    self.keep(stage, kind);
                    self.states[kind].1 = std::mem::replace(&mut self.states[kind].0, files);
                }
            }
        }
        // The files that a killed process leaves are the most complete ones.
        self.damages_all[0] |= damages_all;
    }

    /// Adds the state that ends now as a crash point.
    fn keep(&mut self, stage: &Stage<'_>, kind: usize) {
        let others = stage.nodes[1..].iter();
        let moment = Moment {
            others: others.map(|node| stage.world.files(node.machine, Crash::Kill)).collect(),
            bucket: stage.world.bucket().copy(),
            ledger: stage.ledger.clone(),
            cores: stage.cores,
            wall_ms: stage.world.client_rt().wall_ms(),
        };
        let (files, before) = self.states[kind].clone();
        let damages_all = std::mem::take(&mut self.damages_all[kind]);
        match self.points.iter_mut().find(|known| are_equal(&known.files, &files)) {
            Some(known) => {
                known.damages_all |= damages_all;
                known.moment = moment;
            }
            None => self.points.push(Point { files, before, damages_all, moment }),
        }
    }
}

/// Whether names and contents are equal.
fn are_equal(one: &FileTree, other: &FileTree) -> bool {
    let mut files = one.files.iter().zip(other.files.iter());
    one.dirs == other.dirs
        && one.files.len() == other.files.len()
        && files.all(|(a, b)| a.0 == b.0 && a.1.image == b.1.image)
}

const CRASHES: [Crash; 2] = [Crash::Kill, Crash::PowerLoss];

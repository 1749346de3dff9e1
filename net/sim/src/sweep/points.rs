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
    /// The first moment with these files. What is unsynced in them is so only then.
    pub(super) first: Moment,
    /// The last moment with these files, by which the most has been acknowledged.
    pub(super) last: Moment,
}

/// The rest of the world at a crash.
#[derive(Clone)]
pub(super) struct Moment {
    pub(super) others: Vec<FileTree>,
    pub(super) bucket: BucketCopy,
    pub(super) ledger: Ledger,
    pub(super) cores: usize,
    pub(super) wall_ms: i64,
}

struct Recorder {
    points: Vec<Point>,
    /// The present point for each of [`CRASHES`].
    present: [Point; 2],
    /// The number of file operations at the last check.
    operations: u64,
}

/// Runs a history without faults, and returns its crash points. No two have equal files.
pub(super) fn record(setup: Setup<'_>) -> Result<Vec<Point>, String> {
    let mut stage = Stage::new(setup, 1, None);
    stage.start_others();
    stage.play(setup.history.prelude)?;
    let files = CRASHES.map(|kind| stage.world.files(VICTIM, kind));
    let present = files.map(|files| Point::new(files.clone(), files, Moment::of(&stage)));
    let recorder = Rc::new(RefCell::new(Recorder { points: Vec::new(), present, operations: 0 }));
    let shared = Rc::clone(&recorder);
    stage.watcher = Some(Box::new(move |stage, all| shared.borrow_mut().watch(stage, all)));
    stage.play(setup.history.steps)?;
    let mut recorder = recorder.borrow_mut();
    for kind in 0..CRASHES.len() {
        recorder.advance(&stage, kind, FileTree::default());
    }
    stage.without_panic(Ok(())).map(|()| std::mem::take(&mut recorder.points))
}

impl Recorder {
    fn watch(&mut self, stage: &Stage<'_>, damages_all: bool) {
        let changing = [DiskOp::Write, DiskOp::Sync, DiskOp::Meta];
        let operations = changing.iter().map(|op| stage.world.disk_ops(VICTIM, *op)).sum();
        if std::mem::replace(&mut self.operations, operations) != operations {
            for (kind, crash) in CRASHES.into_iter().enumerate() {
                let files = stage.world.files(VICTIM, crash);
                if !are_equal(&files, &self.present[kind].files) {
                    self.advance(stage, kind, files);
                }
            }
        }
        // The files that a killed process leaves are the most complete ones.
        self.present[0].damages_all |= damages_all;
    }

    /// Ends the present point, and begins one with `files`.
    fn advance(&mut self, stage: &Stage<'_>, kind: usize, files: FileTree) {
        let now = Moment::of(stage);
        let next = Point::new(files, self.present[kind].files.clone(), now.clone());
        let ended = Point { last: now, ..std::mem::replace(&mut self.present[kind], next) };
        let Some(known) = self.points.iter_mut().find(|it| are_equal(&it.files, &ended.files))
        else {
            return self.points.push(ended);
        };
        known.damages_all |= ended.damages_all;
        known.last = ended.last;
        // Only the files of a killed process say what was unsynced.
        if CRASHES[kind] == Crash::Kill && known.files.files.values().all(|it| it.synced.is_none())
        {
            (known.files, known.first) = (ended.files, ended.first);
        }
    }
}

impl Point {
    fn new(files: FileTree, before: FileTree, now: Moment) -> Self {
        Self { files, before, damages_all: false, first: now.clone(), last: now }
    }
}

impl Moment {
    fn of(stage: &Stage<'_>) -> Self {
        let others = stage.nodes[1..].iter();
        Self {
            others: others.map(|node| stage.world.files(node.machine, Crash::Kill)).collect(),
            bucket: stage.world.bucket().copy(),
            ledger: stage.ledger.clone(),
            cores: stage.cores,
            wall_ms: stage.world.client_rt().wall_ms(),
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

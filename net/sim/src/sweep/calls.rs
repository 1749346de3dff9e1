//! The sweep of every failed call. A history runs until the n-th file operation of broker 1, which fails.
//!
//! ```text
//! history ─ fault ─ the rest of it, if possible ─ judge ─ [restart ─ judge] ─ fault ends ─ power loss ─ judge
//! ```

use std::cell::Cell;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::time::Duration;

use engine::rt::Instant;
use engine::rt::sim::{CallFate, CallKind, Crash, DiskOptions, World};

use super::Cases;
use super::histories::MAIN;
use super::judge::Demands;
use super::stage::{Call, DIRS, METADATA, Phase, REMOTE_METADATA, Setup, Stage, VICTIM, topic_of};

/// The cases of one history.
pub(super) struct Calls {
    /// The calls without a fault.
    calls: Vec<Call>,
    /// The first case has no fault.
    cases: Vec<Option<(usize, Fault)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Fault {
    name: &'static str,
    cause: Cause,
    extent: Extent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Io,
    Hang,
    Space,
    Inodes,
    Descriptors,
}

/// Which later calls fail too.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Once,
    /// The calls on the same file, for good. If the first call changes the file, reads still work.
    File,
    /// The calls on the same disk, for good.
    Disk,
    /// All that need the same resource, for [`SHORTAGE`].
    Shortage,
}

const FAULTS: [Fault; 11] = [
    Fault { name: "io-error-once", cause: Cause::Io, extent: Extent::Once },
    Fault { name: "io-error-file", cause: Cause::Io, extent: Extent::File },
    Fault { name: "io-error-disk", cause: Cause::Io, extent: Extent::Disk },
    Fault { name: "hang-once", cause: Cause::Hang, extent: Extent::Once },
    Fault { name: "hang-disk", cause: Cause::Hang, extent: Extent::Disk },
    Fault { name: "no-space-once", cause: Cause::Space, extent: Extent::Once },
    Fault { name: "no-space", cause: Cause::Space, extent: Extent::Shortage },
    Fault { name: "no-inode-once", cause: Cause::Inodes, extent: Extent::Once },
    Fault { name: "no-inode", cause: Cause::Inodes, extent: Extent::Shortage },
    Fault { name: "no-descriptor-once", cause: Cause::Descriptors, extent: Extent::Once },
    Fault { name: "no-descriptor", cause: Cause::Descriptors, extent: Extent::Shortage },
];

impl Calls {
    pub(super) fn of(setup: Setup<'_>) -> Result<Self, String> {
        let mut stage = prepare(setup)?;
        let first = stage.disk.calls.borrow().len();
        stage.play(setup.history.steps)?;
        let (calls, mut cases) = (stage.disk.calls.take(), vec![None]);
        for (number, call) in calls.iter().enumerate().skip(first) {
            let faults = FAULTS.iter().filter(|fault| fault.cause.can_hit(call));
            cases.extend(faults.map(|fault| Some((number, *fault))));
        }
        Ok(Self { calls, cases })
    }
}

impl Cases for Calls {
    fn len(&self) -> usize {
        self.cases.len()
    }

    fn name(&self, index: usize) -> String {
        let Some((number, fault)) = self.cases[index] else { return "none".to_owned() };
        let Call { kind, path, .. } = &self.calls[number];
        format!("{number}-{kind:?}{}/{}", path.display(), fault.name)
    }

    fn run(&self, setup: Setup<'_>, index: usize) -> Result<(), String> {
        let mut stage = prepare(setup)?;
        let verdict = match self.cases[index] {
            Some((number, fault)) => with_fault(&mut stage, number, &self.calls[number], fault),
            None => without_fault(&mut stage),
        };
        stage.without_panic(verdict)
    }
}

fn prepare(setup: Setup<'_>) -> Result<Stage<'_>, String> {
    let mut stage = Stage::new(setup, 1, None);
    stage.start_others();
    stage.play(setup.history.prelude).map(|()| stage)
}

fn without_fault(stage: &mut Stage<'_>) -> Result<(), String> {
    stage.play(stage.setup.history.steps)?;
    stage.judge(&Demands::default())?;
    if let Some(line) = stage.setup.lines.find(&|line| line.is_error) {
        return Err(format!("{} logs an error without a fault:{}", line.node, line.text));
    }
    stage.stop()
}

fn with_fault(
    stage: &mut Stage<'_>,
    number: usize,
    hit: &Call,
    fault: Fault,
) -> Result<(), String> {
    let began = Rc::new(Cell::new(None));
    let (world, lines) = (Rc::downgrade(&stage.world), stage.setup.lines.clone());
    let (first, since) = (hit.clone(), Rc::clone(&began));
    *stage.disk.fault.borrow_mut() = Some(Box::new(move |before, call| {
        if before < number {
            return CallFate::Runs;
        }
        let fate = fault.fate(&world, &since, &first, call);
        lines.say(&|| format!("{:>12} {:?} {}: {fate:?}", before, call.kind, call.path.display()));
        fate
    }));
    // The fault may keep a step from succeeding. What has to work is for the judge to say.
    if let Err(why) = stage.play(stage.setup.history.steps) {
        stage.say(&|| why.clone());
    }
    stage.world.heal_all();
    let began = began.get().ok_or("the history has not reached the call")?;
    if matches!(fault.cause, Cause::Io | Cause::Hang) {
        judge_failure(stage, number, fault)?;
    } else {
        let world = Rc::clone(&stage.world);
        stage
            .pass(SHORTAGE, &mut || fault.extent == Extent::Once || world.now() > began + SHORTAGE);
        judge_shortage(stage, fault).map_err(|why| format!("after the shortage: {why}"))?;
    }
    stage.crash(Crash::PowerLoss);
    stage.disk.fault.take();
    let verdict = stage.start().and_then(|()| stage.judge(&fault.afterwards()));
    verdict.map_err(|why| format!("after the fault has ended and the power was lost: {why}"))
}

/// After a shortage the node has to work without a restart. Only a start or a shutdown may fail.
fn judge_shortage(stage: &mut Stage<'_>, fault: Fault) -> Result<(), String> {
    let (phase, why) = (stage.disk.phase.get(), stage.nodes[0].why_ended());
    let must_start = fault.name == "no-space" && !stage.setup.history.prelude.is_empty();
    match (phase, why) {
        (Phase::Serving, Some(why)) => return Err(format!("broker 1 has exited: {why}")),
        (Phase::Starting, Some(why)) if must_start => {
            return Err(format!("broker 1 does not start on a full disk: {why}"));
        }
        (Phase::Starting, Some(_)) | (Phase::Stopping, _) => stage.start()?,
        _ => {}
    }
    stage.judge(&fault.afterwards())?;
    stage.stop()
}

/// A failure has to stay within its partition or its disk, also if the node is restarted meanwhile.
fn judge_failure(stage: &mut Stage<'_>, number: usize, fault: Fault) -> Result<(), String> {
    judge_degraded(stage, number, fault).map_err(|why| format!("during the fault: {why}"))?;
    if fault.extent == Extent::Once {
        return Ok(());
    }
    stage.crash(Crash::Kill);
    if let Err(why) = stage.start() {
        stage.say(&|| why.clone());
    }
    let verdict = judge_degraded(stage, number, fault);
    verdict.map_err(|why| format!("after a restart during the fault: {why}"))
}

fn judge_degraded(stage: &mut Stage<'_>, number: usize, fault: Fault) -> Result<(), String> {
    let calls = stage.disk.calls.borrow()[number..].to_vec();
    let (hit, has_met_start) = (&calls[0], calls.iter().any(|call| call.phase != Phase::Serving));
    let (disk, topic) = (disk_of(&hit.path), topic_of(&hit.path));
    // A node cannot tell whether a file that it needs at its start, or a call that hangs, is the only bad one.
    let fails_disk = fault.extent == Extent::Disk
        || fault.cause == Cause::Hang
        || topic == Some(METADATA)
        || topic.is_none() && (has_met_start || hit.path == disk);
    let fails_node = fails_disk && disk == Path::new(DIRS[0]);
    if stage.disk.phase.get() == Phase::Stopping && !fails_node {
        stage.start()?;
    }
    if !fails_node && !stage.nodes[0].is_ready() {
        let why = stage.nodes[0].why_ended().unwrap_or_else(|| "it is still starting".to_owned());
        return Err(format!("broker 1 does not serve: {why}"));
    }
    let mut offline = Vec::new();
    if stage.setup.replicas == 1 {
        if stage.nodes[0].has_ended() || stage.disk.phase.get() != Phase::Serving && fails_node {
            return Ok(());
        }
        let dirs = stage.files().dirs;
        let on_disk = dirs.iter().filter(|dir| fails_disk && dir.starts_with(disk));
        offline.extend(on_disk.filter_map(|dir| topic_of(dir)).chain(topic).map(str::to_owned));
        if fails_node {
            offline.extend(stage.ledger.topics.keys().map(|it| (*it).to_owned()));
        }
        // A new partition is served only once a checkpoint lists it.
        if topic.is_none() && hit.path.to_string_lossy().contains(".checkpoint") {
            let topics = stage.ledger.topics.keys();
            let new = topics.filter(|it| stage.ledger.acknowledged(it).is_empty());
            offline.extend(new.map(|it| (*it).to_owned()));
            // A log that a mirror cuts also waits for a checkpoint, because the old one could fit later records.
            let waits = stage.setup.lines.find(&|it| it.text.contains("apply the mirror's cut"));
            offline.extend(waits.map(|_| MAIN.to_owned()));
        }
        if topic == Some(REMOTE_METADATA) {
            offline.push(MAIN.to_owned());
        }
    }
    stage.judge(&Demands { is_degraded: true, offline, ..Demands::default() })
}

impl Fault {
    fn afterwards(self) -> Demands {
        let was_full = (self.cause, self.extent) == (Cause::Space, Extent::Shortage);
        Demands { was_full, ..Demands::default() }
    }

    /// What becomes of `call`, which is `first` or comes after it.
    fn fate(
        self,
        world: &Weak<World>,
        began: &Cell<Option<Instant>>,
        first: &Call,
        call: &Call,
    ) -> CallFate {
        let Some(world) = world.upgrade() else { return CallFate::Runs };
        let (is_first, disk) = (began.get().is_none(), disk_of(&first.path));
        let since = began.get().unwrap_or_else(|| world.now());
        began.set(Some(since));
        if (self.cause, self.extent) == (Cause::Space, Extent::Shortage) {
            // The disk itself decides, so that overwriting works and the reserve helps.
            if is_first {
                fill(&world, disk);
            }
            return CallFate::Runs;
        }
        let is_on_disk = call.path.starts_with(disk);
        let fails = match self.extent {
            Extent::Once => is_first,
            Extent::File => call.path == first.path && (changes(call) || !changes(first)),
            Extent::Disk => is_on_disk,
            Extent::Shortage => {
                world.now() < since + SHORTAGE && (is_on_disk || self.cause == Cause::Descriptors)
            }
        };
        match self.cause {
            _ if !fails || !self.cause.can_hit(call) => CallFate::Runs,
            Cause::Io => CallFate::Fails(EIO),
            Cause::Hang => CallFate::Hangs,
            Cause::Space | Cause::Inodes => CallFate::Fails(ENOSPC),
            Cause::Descriptors => CallFate::Fails(EMFILE),
        }
    }
}

impl Cause {
    fn can_hit(self, call: &Call) -> bool {
        match self {
            Self::Io | Self::Hang => true,
            // Where blocks are copied on write, even an overwrite needs space.
            Self::Space => {
                matches!(call.kind, CallKind::Write | CallKind::Allocate | CallKind::Rename)
            }
            Self::Inodes => call.creates,
            Self::Descriptors => call.kind.needs_descriptor(),
        }
    }
}

/// Fills a disk for the time of a shortage.
fn fill(world: &Rc<World>, disk: &Path) {
    world.fill_disk(VICTIM, disk);
    let (rt, weak, disk) = (world.client_rt(), Rc::downgrade(world), disk.to_owned());
    let free = async move {
        rt.sleep(SHORTAGE).await;
        if let Some(world) = weak.upgrade() {
            world.set_disk(VICTIM, &disk, |it| it.total_bytes = DiskOptions::default().total_bytes);
        }
    };
    world.client_rt().spawn("shortage", free).detach();
}

fn changes(call: &Call) -> bool {
    use CallKind::{Close, Inspect, List, Open, Read, ReadFile, Stat};
    !matches!(call.kind, Open | Read | ReadFile | Stat | Close | List | Inspect)
}

fn disk_of(path: &Path) -> &'static Path {
    Path::new(DIRS[usize::from(path.starts_with(DIRS[1]))])
}

/// Longer than a request's timeout, and than the time after which a log is idle.
const SHORTAGE: Duration = Duration::from_secs(3);
const EIO: i32 = 5;
const EMFILE: i32 = 24;
const ENOSPC: i32 = 28;

//! The sweep of every damage. All nodes crash at a crash point, one file of broker 1 is damaged, and all start
//! again.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use engine::rt::sim::{Backup, Crash, FileTree, Image, NodeId, StoredFile};

use super::judge::{Demands, Loss};
use super::layout::{Unit, units};
use super::points::{Point, record};
use super::stage::{DIRS, METADATA, Setup, Stage, VICTIM, topic_of};
use super::{Cases, hash};

/// The cases of one history.
pub(super) struct Damages {
    points: Vec<Point>,
    cases: Vec<Case>,
}

struct Case {
    point: usize,
    damage: Option<(PathBuf, Damage)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Damage {
    /// The lowest bit of this byte.
    Flip(u64),
    /// The sector at this position.
    Zeroed(u64),
    /// A power loss keeps none of the unsynced sectors from this position on. Like the next, this is no fault of the
    /// disk, and nothing may be lost.
    TornFrom(u64),
    /// A power loss keeps all unsynced sectors but this one.
    TornAt(u64),
    Cut(u64),
    /// The file as it was at this earlier crash point.
    Older(usize),
    Missing,
}

impl Damages {
    pub(super) fn of(setup: Setup<'_>) -> Result<Self, String> {
        let (points, mut cases) = (record(setup)?, Vec::new());
        for (point, at) in points.iter().enumerate() {
            cases.push(Case { point, damage: None });
            for (path, file) in &at.files.files {
                let before = at.before.files.get(path).filter(|_| !at.damages_all);
                if before.is_some_and(|it| it.image == file.image) {
                    continue;
                }
                let mut all = within(&name_of(path), file, before.map(|it| &it.image));
                all.extend(
                    older(&points[..point], path, &file.image).into_iter().map(Damage::Older),
                );
                all.push(Damage::Missing);
                cases.extend(
                    all.into_iter().map(|it| Case { point, damage: Some((path.clone(), it)) }),
                );
            }
        }
        Ok(Self { points, cases })
    }

    fn damaged(&self, case: &Case) -> FileTree {
        let mut tree = self.points[case.point].files.clone();
        let Some((path, damage)) = &case.damage else { return tree };
        let mut file = tree.files.remove(path).expect("the file was listed");
        let (image, synced) = (&mut file.image, file.synced.unwrap_or_default());
        match *damage {
            Damage::Flip(at) => image.overwrite(at, &[bytes(image, at..at + 1)[0] ^ 1]),
            Damage::Zeroed(at) => image.overwrite(at, &bytes(&Image::default(), at..at + SECTOR)),
            Damage::TornFrom(from) => {
                for at in sectors(image, &synced).into_iter().filter(|at| *at >= from) {
                    image.overwrite(at, &bytes(&synced, at..at + SECTOR));
                }
            }
            Damage::TornAt(at) => image.overwrite(at, &bytes(&synced, at..at + SECTOR)),
            Damage::Cut(len) => image.set_len(len),
            Damage::Older(point) => {
                let old = self.points[point].files.files.get(path).expect("it was found there");
                image.clone_from(&old.image);
            }
            Damage::Missing => return tree,
        }
        tree.files.insert(path.clone(), StoredFile { synced: None, ..file });
        tree
    }

    /// What the only replica may lose. Damage to a file without records may lose nothing.
    fn loss(&self, point: &Point, path: &Path, damage: Damage) -> Option<Loss> {
        let (name, image) = (name_of(path), &point.files.files.get(path)?.image);
        let owner = topic_of(path);
        let holds_records = name.contains(".log") || name.ends_with(".journal");
        let is_identity = is_identity(path);
        if !holds_records && !is_identity {
            return None;
        }
        let units = units(&name, image);
        let at = match damage {
            Damage::TornFrom(_) | Damage::TornAt(_) => return None,
            Damage::Flip(at) | Damage::Zeroed(at) | Damage::Cut(at) => at,
            Damage::Older(_) | Damage::Missing => 0,
        };
        let base = name.split('.').next().and_then(|digits| digits.parse().ok());
        let harmed = units.iter().find(|unit| unit.bytes.end > at).and_then(|unit| unit.offset);
        let topic = owner.filter(|it| !it.starts_with("__")).map(str::to_owned);
        let from = topic.as_ref().and(harmed.or(base)).unwrap_or(0);
        let file =
            owner.filter(|it| it.starts_with("__")).map_or(name.as_str(), |it| it).to_owned();
        let is_hidden = holds_records && is_hidden(point, path, &units, damage);
        let is_segment =
            |it: &&PathBuf| it.parent() == path.parent() && it.extension() == path.extension();
        let is_only = owner.is_some() && point.files.files.keys().filter(is_segment).count() == 1;
        let may_be_offline = is_identity || is_only && damage == Damage::Missing;
        Some(Loss { topic, from, file, is_hidden, may_be_offline })
    }
}

impl Cases for Damages {
    fn len(&self) -> usize {
        self.cases.len()
    }

    fn name(&self, index: usize) -> String {
        match &self.cases[index] {
            Case { point, damage: None } => format!("{point}/crash"),
            Case { point, damage: Some((path, it)) } => format!("{point}{}/{it}", path.display()),
        }
    }

    fn run(&self, setup: Setup<'_>, index: usize) -> Result<(), String> {
        let case = &self.cases[index];
        let (point, seed) = (&self.points[case.point], hash(0, &self.name(index)));
        let is_torn = case.damage.as_ref().is_some_and(|(_, damage)| damage.is_torn());
        let moment = if is_torn { &point.first } else { &point.last };
        let mut stage = Stage::new(setup, seed, Some(moment.wall_ms + DOWNTIME_MS));
        let empty = stage.world.back_up(VICTIM);
        let trees = [self.damaged(case)];
        for (machine, files) in (1..).map(NodeId).zip(trees.iter().chain(&moment.others)) {
            stage.world.load_files(machine, files).expect("the disk is empty");
        }
        stage.world.bucket().load(moment.bucket.clone());
        (stage.ledger, stage.cores) = (moment.ledger.clone(), moment.cores);
        stage.start_others();
        let damage = case.damage.as_ref().filter(|_| setup.replicas == 1);
        let loss = damage.and_then(|(path, damage)| self.loss(point, path, *damage));
        let is_degraded = case.damage.as_ref().is_some_and(|(path, _)| is_undecidable(point, path));
        let verdict = match stage.start() {
            Ok(()) => stage.judge(&Demands { is_degraded, loss, ..Demands::default() }),
            Err(why) => judge_exit(&mut stage, case, &empty, why),
        };
        stage.without_panic(verdict)
    }
}

/// Whether the file says which topic a directory belongs to, or which of two copies is valid.
fn is_identity(path: &Path) -> bool {
    path.ends_with("partition.metadata") || path.ends_with("moved.odradek")
}

/// Whether a move has left two copies, and without this file nothing proves which may be deleted. That replica
/// waits for the operator.
fn is_undecidable(point: &Point, path: &Path) -> bool {
    let Some(name) = path.parent().and_then(Path::file_name) else { return false };
    let holds = |dir: &&str| point.files.dirs.iter().any(|it| *it == Path::new(dir).join(name));
    is_identity(path) && DIRS.iter().all(holds)
}

/// A node may exit at its start only where the manual says so, and has to name what is damaged.
fn judge_exit(
    stage: &mut Stage<'_>,
    case: &Case,
    empty: &Backup,
    why: String,
) -> Result<(), String> {
    let Some((path, damage)) = &case.damage else { return Err(why) };
    let (name, is_alone) = (name_of(path), stage.setup.replicas == 1);
    let is_metadata = topic_of(path) == Some(METADATA)
        || matches!(name.as_str(), "bootstrap.checkpoint" | "odradek-metadata-end");
    let may_exit =
        name == "meta.properties" || is_alone && (is_metadata || name.ends_with(".journal"));
    let is_named = why.contains(&name) || is_metadata && why.contains("metadata");
    if !may_exit || !is_named || damage.is_torn() {
        return Err(why);
    }
    if is_alone {
        return Ok(());
    }
    // The manual's remedy.
    stage.crash(Crash::Kill);
    stage.world.restore(VICTIM, empty);
    stage.start()?;
    stage.judge(&Demands::default())
}

/// Whether the damage only takes back the last writes to a journal or to the newest segment, as a crash before
/// those writes would have. The manual lists these losses.
fn is_hidden(point: &Point, path: &Path, units: &[Unit], damage: Damage) -> bool {
    let paths = || point.files.files.keys();
    if paths().any(|it| it.ends_with(".kafka_cleanshutdown")) {
        return false;
    }
    if name_of(path).ends_with(".journal") {
        let image = &point.files.files.get(path).expect("the file was listed").image;
        let half = |at: u64| at / (image.size() / 2).max(1);
        return match damage {
            Damage::Flip(at) | Damage::Zeroed(at) => {
                // The first unit of a half is its head.
                let frames = units.iter().filter(|it| half(it.bytes.start) == half(at)).skip(1);
                frames.last().is_some_and(|last| at >= last.bytes.start)
            }
            Damage::Cut(len) => len == 0,
            _ => true,
        };
    }
    let is_later = |it: &PathBuf| {
        it.parent() == path.parent() && it.extension() == path.extension() && it > path
    };
    let is_newest = !paths().any(is_later);
    is_newest
        && match damage {
            Damage::Cut(len) => {
                // The replay completes a batch of the journal, which moves the cut to the start of a later one.
                let is_restored = |it: &Unit| is_in_journal(point, path, it);
                units.iter().any(|it| it.bytes.start == len)
                    || units.iter().any(|it| it.bytes.contains(&len) && is_restored(it))
                        && !units.last().is_some_and(is_restored)
            }
            Damage::Zeroed(at) => {
                let ends_there = units.last().is_some_and(|it| it.bytes.end <= at + SECTOR);
                ends_there && units.iter().any(|it| it.bytes.start == at)
            }
            Damage::Older(_) | Damage::Missing => true,
            _ => false,
        }
}

/// Whether a journal has a copy of this batch of a segment.
fn is_in_journal(point: &Point, segment: &Path, batch: &Unit) -> bool {
    let files = &point.files.files;
    let batch = bytes(&files.get(segment).expect("the file was listed").image, batch.bytes.clone());
    files.keys().filter(|path| name_of(path).ends_with(".journal")).any(|path| {
        let image = &files.get(path).expect("the file was listed").image;
        let mut frames = units(&name_of(path), image).into_iter().map(|it| bytes(image, it.bytes));
        frames.any(|frame| frame.windows(batch.len()).any(|it| it == batch))
    })
}

/// The damages within the parts of a file that differ from `before`.
fn within(name: &str, file: &StoredFile, before: Option<&Image>) -> Vec<Damage> {
    let (image, nothing, mut all) = (&file.image, Image::default(), Vec::new());
    let before = before.unwrap_or(&nothing);
    for Unit { bytes: range, targets, .. } in units(name, image) {
        if bytes(image, range.clone()) != bytes(before, range.clone()) {
            all.extend(targets.into_iter().filter(|at| *at < image.size()).map(Damage::Flip));
            all.extend([range.start, range.start.midpoint(range.end)].map(Damage::Cut));
        }
    }
    let has_bytes = |at: &u64| bytes(image, *at..at + SECTOR).iter().any(|byte| *byte != 0);
    all.extend(sectors(image, before).into_iter().filter(has_bytes).map(Damage::Zeroed));
    let unsynced = file.synced.as_ref().map(|synced| sectors(image, synced)).unwrap_or_default();
    all.extend(unsynced.iter().copied().map(Damage::TornFrom));
    // Without its last sector, both ways of tearing leave the same bytes.
    all.extend(unsynced.iter().rev().skip(1).copied().map(Damage::TornAt));
    all
}

/// The crash points with the oldest and the newest different version of a file.
fn older(points: &[Point], path: &Path, image: &Image) -> Vec<usize> {
    let version = |point: usize| points[point].files.files.get(path).map(|it| &it.image);
    let differs = |point: &usize| version(*point).is_some_and(|it| it != image);
    let mut found: Vec<usize> = (0..points.len()).find(differs).into_iter().collect();
    found.extend((0..points.len()).rfind(differs));
    found.dedup_by_key(|point| version(*point));
    found
}

/// The positions of the sectors of `image` that differ in `other`.
fn sectors(image: &Image, other: &Image) -> Vec<u64> {
    let starts = image.blocks().flat_map(|(at, block)| (at..at + block.len() as u64).step_by(512));
    let differs = |at: &u64| bytes(image, *at..at + SECTOR) != bytes(other, *at..at + SECTOR);
    starts.filter(|at| *at < image.size()).filter(differs).collect()
}

/// These bytes of a file, with zeros beyond its end.
fn bytes(image: &Image, range: Range<u64>) -> Vec<u8> {
    let mut bytes = vec![0; usize::try_from(range.end - range.start).expect("a small range")];
    image.read(range.start, &mut bytes);
    bytes
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl Damage {
    fn is_torn(self) -> bool {
        matches!(self, Self::TornFrom(_) | Self::TornAt(_))
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flip(at) => write!(f, "flip-{at}"),
            Self::Zeroed(at) => write!(f, "zeroed-{at}"),
            Self::TornFrom(at) => write!(f, "torn-from-{at}"),
            Self::TornAt(at) => write!(f, "torn-at-{at}"),
            Self::Cut(len) => write!(f, "cut-{len}"),
            Self::Older(point) => write!(f, "older-{point}"),
            Self::Missing => f.write_str("missing"),
        }
    }
}

const SECTOR: u64 = 512;
const DOWNTIME_MS: i64 = 1_000;

//! Directory trees: the live one that the running system sees, and the durable one that survives a
//! power loss.
//!
//! A change of names is durable once a directory it touches was synced. What was not synced may
//! survive a power cut or not, but in an order that a journaling file system could leave: a change
//! never survives without the earlier ones in the same directories, and a rename is atomic.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::{OsStr, OsString},
    io,
    path::{Component, Path, PathBuf},
};

use crate::rt::rng::Rng;

/// Number of a file or directory; never reused.
pub(super) type Ino = u64;

pub(super) const ROOT: Ino = 0;

/// The live and the durable tree.
#[derive(Clone)]
pub(super) struct Names {
    live: Tree,
    durable: Tree,
    /// The unsynced changes with their sequence numbers, oldest first.
    unsynced: Vec<(u64, Change)>,
    next_seq: u64,
}

#[derive(Clone, Default)]
struct Tree {
    /// Entries by directory.
    dirs: BTreeMap<Ino, BTreeMap<OsString, Ino>>,
    /// The number of entries that name each file or directory, if there are any.
    links: BTreeMap<Ino, u32>,
}

#[derive(Clone, Debug)]
enum Change {
    Link { dir: Ino, name: OsString, ino: Ino, is_dir: bool },
    Unlink { dir: Ino, name: OsString },
    Rename { from: (Ino, OsString), to: (Ino, OsString), ino: Ino },
}

impl Names {
    pub(super) fn new() -> Self {
        let root = Tree { dirs: BTreeMap::from([(ROOT, BTreeMap::new())]), ..Tree::default() };
        Self { live: root.clone(), durable: root, unsynced: Vec::new(), next_seq: 0 }
    }

    /// What is at `path`, if anything.
    pub(super) fn find(&self, path: &Path) -> io::Result<Option<Ino>> {
        let mut at = ROOT;
        for name in components(path) {
            let Some(entries) = self.live.dirs.get(&at) else {
                return Err(io::Error::from(io::ErrorKind::NotADirectory));
            };
            match entries.get(name) {
                Some(ino) => at = *ino,
                None => return Ok(None),
            }
        }
        Ok(Some(at))
    }

    pub(super) fn get(&self, path: &Path) -> io::Result<Ino> {
        self.find(path)?.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))
    }

    /// The directory that holds `path`, and the name in it.
    pub(super) fn place<'a>(&self, path: &'a Path) -> io::Result<(Ino, &'a OsStr)> {
        let name = path.file_name().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
        let dir = self.get(path.parent().unwrap_or(Path::new("")))?;
        if !self.is_dir(dir) {
            return Err(io::Error::from(io::ErrorKind::NotADirectory));
        }
        Ok((dir, name))
    }

    pub(super) fn is_dir(&self, ino: Ino) -> bool {
        self.live.dirs.contains_key(&ino)
    }

    pub(super) fn entries(&self, dir: Ino) -> io::Result<&BTreeMap<OsString, Ino>> {
        self.live.dirs.get(&dir).ok_or_else(|| io::Error::from(io::ErrorKind::NotADirectory))
    }

    pub(super) fn link(&mut self, dir: Ino, name: &OsStr, ino: Ino, is_dir: bool) {
        self.change(Change::Link { dir, name: name.to_owned(), ino, is_dir });
    }

    pub(super) fn unlink(&mut self, dir: Ino, name: &OsStr) {
        self.change(Change::Unlink { dir, name: name.to_owned() });
    }

    pub(super) fn rename(&mut self, from: (Ino, &OsStr), to: (Ino, &OsStr), ino: Ino) {
        let (from, to) = ((from.0, from.1.to_owned()), (to.0, to.1.to_owned()));
        self.change(Change::Rename { from, to, ino });
    }

    /// A sequence number for a directory sync that begins now. The sync covers the changes made so far.
    pub(super) fn sync_mark(&self) -> u64 {
        self.next_seq
    }

    /// Makes durable the changes before `mark` that touch `dir`, and those that they depend on.
    pub(super) fn synced(&mut self, dir: Ino, mark: u64) {
        let mut wanted = BTreeSet::new();
        let mut dirs = BTreeSet::from([dir]);
        // Go from newest to oldest: a durable rename also needs the older changes in its other
        // directory.
        for (seq, change) in self.unsynced.iter().rev().filter(|(seq, _)| *seq < mark) {
            if change.dirs().any(|d| dirs.contains(&d)) {
                wanted.insert(*seq);
                dirs.extend(change.dirs());
            }
        }
        for (seq, change) in std::mem::take(&mut self.unsynced) {
            if wanted.contains(&seq) {
                self.durable.apply(&change);
            } else {
                self.unsynced.push((seq, change));
            }
        }
    }

    /// Makes all changes durable.
    pub(super) fn synced_all(&mut self) {
        for (_, change) in std::mem::take(&mut self.unsynced) {
            self.durable.apply(&change);
        }
    }

    /// Simulates a power loss: each unsynced change survives with probability `keep`, unless one
    /// that it depends on was lost.
    pub(super) fn lose_power(&mut self, keep: f64, rng: &mut Rng) {
        let mut broken = BTreeSet::new();
        for (_, change) in std::mem::take(&mut self.unsynced) {
            if rng.chance(keep) && !change.dirs().any(|d| broken.contains(&d)) {
                self.durable.apply(&change);
            } else {
                broken.extend(change.dirs());
            }
        }
        self.durable.drop_unreachable();
        self.live = self.durable.clone();
    }

    /// All paths of the live or the durable tree, parents first, and whether each is a directory.
    pub(super) fn paths(&self, is_live: bool) -> Vec<(PathBuf, Ino, bool)> {
        let tree = if is_live { &self.live } else { &self.durable };
        let (mut all, mut next) = (vec![(PathBuf::from("/"), ROOT, true)], 0);
        while let Some((dir, ino, _)) = all.get(next).cloned() {
            for (name, ino) in tree.dirs.get(&ino).into_iter().flatten() {
                all.push((dir.join(name), *ino, tree.dirs.contains_key(ino)));
            }
            next += 1;
        }
        all
    }

    /// Whether a file has a name now, or could have one after a crash.
    pub(super) fn is_reachable(&self, file: Ino) -> bool {
        let names_it = |(_, change): &(u64, Change)| match change {
            Change::Link { ino, .. } | Change::Rename { ino, .. } => *ino == file,
            Change::Unlink { .. } => false,
        };
        self.live.links.contains_key(&file)
            || self.durable.links.contains_key(&file)
            || self.unsynced.iter().any(names_it)
    }

    fn change(&mut self, change: Change) {
        self.live.apply(&change);
        self.unsynced.push((self.next_seq, change));
        self.next_seq += 1;
    }
}

impl Tree {
    fn apply(&mut self, change: &Change) {
        match change {
            Change::Link { dir, name, ino, is_dir } => {
                self.insert(*dir, name, *ino);
                if *is_dir {
                    self.dir(*ino);
                }
            }
            Change::Unlink { dir, name } => {
                if let Some(ino) = self.remove(*dir, name) {
                    self.remove_dir(ino);
                }
            }
            Change::Rename { from, to, ino } => {
                self.remove(from.0, &from.1);
                self.insert(to.0, &to.1, *ino);
            }
        }
    }

    fn insert(&mut self, dir: Ino, name: &OsStr, ino: Ino) {
        *self.links.entry(ino).or_default() += 1;
        if let Some(replaced) = self.dir(dir).insert(name.to_owned(), ino) {
            self.drop_link(replaced);
        }
    }

    fn remove(&mut self, dir: Ino, name: &OsStr) -> Option<Ino> {
        self.dir(dir).remove(name).inspect(|ino| self.drop_link(*ino))
    }

    fn remove_dir(&mut self, dir: Ino) {
        for ino in self.dirs.remove(&dir).into_iter().flat_map(BTreeMap::into_values) {
            self.drop_link(ino);
        }
    }

    fn drop_link(&mut self, ino: Ino) {
        if let Some(count) = self.links.remove(&ino).filter(|count| *count > 1) {
            self.links.insert(ino, count - 1);
        }
    }

    /// The entries of a directory. One may gain durable entries before its own name is durable.
    fn dir(&mut self, ino: Ino) -> &mut BTreeMap<OsString, Ino> {
        self.dirs.entry(ino).or_default()
    }

    fn drop_unreachable(&mut self) {
        let mut reached = BTreeSet::from([ROOT]);
        let mut queue = vec![ROOT];
        while let Some(dir) = queue.pop() {
            for ino in self.dirs.get(&dir).into_iter().flat_map(BTreeMap::values) {
                if reached.insert(*ino) {
                    queue.push(*ino);
                }
            }
        }
        let lost: Vec<Ino> = self.dirs.keys().copied().filter(|it| !reached.contains(it)).collect();
        lost.into_iter().for_each(|dir| self.remove_dir(dir));
    }
}

impl Change {
    fn dirs(&self) -> impl Iterator<Item = Ino> + use<> {
        let (a, b) = match self {
            Self::Link { dir, .. } | Self::Unlink { dir, .. } => (*dir, None),
            Self::Rename { from, to, .. } => (from.0, (from.0 != to.0).then_some(to.0)),
        };
        std::iter::once(a).chain(b)
    }
}

/// The path's names; a relative path starts at the root too.
pub(super) fn components(path: &Path) -> impl Iterator<Item = &OsStr> {
    path.components().filter_map(|c| match c {
        Component::Normal(name) => Some(name),
        _ => None,
    })
}

//! Damages the files of a stopped node, in the ways that disks, file systems and people do.

use std::fs;
use std::path::{Path, PathBuf};

use crate::kill_nine::Random;

/// Damages a data directory in a random way, and returns a description. `old` is an earlier copy of
/// its partitions.
pub(crate) fn damage(data: &Path, old: Option<&Path>, random: &mut Random) -> String {
    let partitions = partition_dirs(data);
    match random.below(10) {
        kind @ 0..=4 => {
            let is_last = random.below(2) == 0;
            for dir in &partitions {
                let mut logs = files(dir);
                logs.retain(|file| file.extension().is_some_and(|it| it == "log"));
                let log = if is_last { logs.last() } else { pick(&logs, random) };
                log.into_iter().for_each(|log| damage_file(log, kind, random));
            }
            let which = if is_last { "the last" } else { "a" };
            format!("{which} segment of each partition {}", KINDS[kind as usize])
        }
        5..=7 => {
            let dirs =
                [pick(&partitions, random).cloned(), Some(data.join(METADATA)), Some(data.into())];
            let chosen = dirs.iter().flatten().flat_map(|dir| [dir, dir]).filter_map(|dir| {
                let (file, kind) = (pick(&files(dir), random)?.clone(), random.below(5));
                damage_file(&file, kind, random);
                let name = file.strip_prefix(data).expect("inside").display().to_string();
                Some(format!("{name} {}", KINDS[kind as usize]))
            });
            chosen.collect::<Vec<_>>().join(", ")
        }
        8 if old.is_some() => {
            partitions.iter().for_each(|dir| fs::remove_dir_all(dir).expect("removable"));
            copy_partitions(old.expect("checked"), data);
            "all partitions are in an earlier state".to_owned()
        }
        _ => {
            let dirs = [partitions, vec![data.join(METADATA)]].concat();
            let gone: Vec<_> = dirs.iter().filter(|_| random.below(2) == 0).collect();
            gone.iter().for_each(|dir| fs::remove_dir_all(dir).expect("removable"));
            format!("{} of {} directories are gone", gone.len(), dirs.len())
        }
    }
}

/// Copies the partitions' directories. The metadata log is left out, because restoring an old copy would make
/// a voter forget its votes, which Raft cannot survive.
pub(crate) fn copy_partitions(from: &Path, to: &Path) {
    for dir in partition_dirs(from) {
        let copy = to.join(dir.file_name().expect("a name"));
        fs::create_dir_all(&copy).expect("writable");
        for file in files(&dir) {
            fs::copy(&file, copy.join(file.file_name().expect("a name"))).expect("copied");
        }
    }
}

/// Flips a bit in the first byte of `text`, in whichever segment of `dir` has it.
pub(crate) fn flip_text(dir: &Path, text: &str) {
    let logs = files(dir).into_iter().filter(|it| it.extension().is_some_and(|it| it == "log"));
    for log in logs {
        let mut bytes = fs::read(&log).expect("readable");
        if let Some(at) = bytes.windows(text.len()).position(|it| it == text.as_bytes()) {
            bytes[at] ^= 1;
            return fs::write(log, bytes).expect("writable");
        }
    }
    panic!("no segment in {} has {text}", dir.display());
}

fn damage_file(path: &Path, kind: u64, random: &mut Random) {
    let mut bytes = fs::read(path).expect("readable");
    // A segment or journal may end in zeros, where damage would harm nothing.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if used == 0 || kind == 4 {
        return fs::remove_file(path).expect("removable");
    }
    let at = usize::try_from(random.below(used as u64)).expect("an index");
    let block = at / 4096 * 4096..(at / 4096 * 4096 + 4096).min(bytes.len());
    match kind {
        0 => bytes[at] ^= 1 << random.below(8),
        1 => bytes.truncate(at),
        2 => bytes[block].fill(0),
        _ => bytes[block].fill_with(|| random.below(256) as u8),
    }
    fs::write(path, bytes).expect("writable");
}

fn pick<'a>(paths: &'a [PathBuf], random: &mut Random) -> Option<&'a PathBuf> {
    paths.get(usize::try_from(random.below(paths.len().max(1) as u64)).expect("an index"))
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a directory");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("readable").path()).collect();
    paths.sort();
    paths
}

/// The files that may be damaged. `meta.properties` is spared, because only an operator can restore
/// the directory's identity.
fn files(dir: &Path) -> Vec<PathBuf> {
    let is_spared = |name: &str| name.contains(".aside.") || name.ends_with("meta.properties");
    let mut files = entries(dir);
    files.retain(|path| path.is_file() && !is_spared(&path.to_string_lossy()));
    files
}

pub(crate) fn partition_dirs(data: &Path) -> Vec<PathBuf> {
    let is_partition =
        |name: &str| name.rsplit('-').next().is_some_and(|it| it.parse::<u32>().is_ok());
    let mut dirs = entries(data);
    dirs.retain(|it| it.is_dir() && !it.ends_with(METADATA) && is_partition(&it.to_string_lossy()));
    dirs
}

const KINDS: [&str; 5] = [
    "has a flipped bit",
    "is cut short",
    "has a block of zeros",
    "has a block of noise",
    "is gone",
];
const METADATA: &str = "__cluster_metadata-0";

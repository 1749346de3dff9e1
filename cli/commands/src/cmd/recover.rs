//! `odradek quorum recover`: recovers from the permanent loss of a majority of the controllers. The
//! remaining stopped node becomes the only voter, with the metadata that it has.
//!
//! The command writes a snapshot at the log end that names only this voter, and raises the epoch so
//! that the other nodes give up what this one lacks. It sets a damaged end
//! of the log aside, and deletes the files that would make the node wait for other voters.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Error, Result, bail, ensure};
use engine::dir_id::MetadataPointer;
use engine::ids::{BrokerId, Offset};
use engine::log::dir::MetaProperties;
use engine::rt::FileLock;
use operations::recover::{LOG, Metadata, QUORUM_STATE, WAIT_FILES};

/// The result of a recovery.
pub(crate) struct Recovered {
    /// The only voter from now on.
    pub(crate) node: i32,
    /// The end offset of the recovered metadata.
    pub(crate) end: i64,
    /// The snapshot file that names the new voter set.
    pub(crate) file: PathBuf,
    /// The original segments, from the first damaged batch on, which were set aside.
    pub(crate) set_aside: Vec<PathBuf>,
}

/// Makes the node of this log directory the only voter.
pub(crate) fn run(root: &Path) -> Result<Recovered> {
    let holds_log = root.join(LOG).is_dir();
    let (shown, strays) = (root.display(), stray_advice(root));
    let pointer =
        config::input::read_settings(root.join(MetadataPointer::FILE)).ok().filter(|_| !holds_log);
    if let Some(pointer) = pointer.as_deref().and_then(MetadataPointer::decode) {
        bail!("{shown} has no {LOG}: name the node's metadata.log.dir, {}", pointer.path.display());
    }
    ensure!(holds_log, "{shown} has no {LOG}: name the log directory that does{strays}");
    let _lock = match FileLock::take(&root.join(".lock")) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            bail!("{shown} is in use: stop the node first")
        }
        lock => lock.with_context(|| format!("cannot lock {shown}"))?,
    };
    let file = root.join(MetaProperties::FILE);
    let meta = MetaProperties::decode(&file, &config::input::read_settings(&file)?)?;
    let directory = meta.directory_id.with_context(|| {
        format!("{} has no directory.id: start the node once with a majority", file.display())
    })?;
    let dir = root.join(LOG);
    let mut names: Vec<String> = Vec::new();
    for entry in fs::read_dir(&dir)? {
        names.extend(entry?.file_name().into_string());
    }
    let metadata = Metadata::read(&dir, names, &|path| {
        config::input::read(path, config::input::DATA_BYTES_MAX)
    })
    .map_err(Error::msg)?;
    let end = metadata.end;
    ensure!(end > Offset::ZERO, "{} holds no metadata{strays}", dir.display());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
    let snapshot = metadata.snapshot(BrokerId(meta.node_id), directory, now_ms);
    let (id, bytes) = snapshot.map_err(Error::msg)?;
    let state = config::input::read_text(dir.join(QUORUM_STATE)).unwrap_or_default();
    let state = metadata.election_state(&state).map_err(Error::msg)?;
    // The epoch permits other nodes to give up metadata, so it must not outlive a crash without the snapshot.
    let file = replace(&dir, &id.to_string(), &bytes)?;
    replace(&dir, QUORUM_STATE, state.as_bytes())?;
    let set_aside = cut(&dir, &metadata.unread, now_ms)?;
    forget_other_voters(root)?;
    Ok(Recovered { node: meta.node_id, end: end.0, file, set_aside })
}

/// Writes a file atomically and durably, and returns its path.
fn replace(dir: &Path, name: &str, bytes: &[u8]) -> Result<PathBuf> {
    let (file, part) = (dir.join(name), dir.join(format!("{name}.part")));
    let mut written = File::create(&part)?;
    written.write_all(bytes)?;
    written.sync_all()?;
    fs::rename(&part, &file)?;
    File::open(dir)?.sync_all()?;
    Ok(file)
}

/// Truncates the log at the first damaged batch, and keeps the original segments under other names.
/// The node would not start with the damage.
fn cut(dir: &Path, unread: &[(String, usize)], now_ms: i64) -> Result<Vec<PathBuf>> {
    let mut set_aside = Vec::new();
    for (index, (name, at)) in unread.iter().enumerate().rev() {
        let (path, kept) = (dir.join(name), dir.join(format!("{name}.{now_ms}.aside.odradek")));
        if index == 0 {
            fs::copy(&path, &kept).with_context(|| kept.display().to_string())?;
            File::open(&kept)?.sync_all()?;
            File::open(dir)?.sync_all()?;
            let segment = File::options().write(true).open(&path)?;
            segment.set_len(*at as u64)?;
            segment.sync_all()?;
        } else {
            fs::rename(&path, &kept).with_context(|| kept.display().to_string())?;
        }
        set_aside.push(kept);
    }
    Ok(set_aside)
}

/// Deletes the files that would make the node treat a shorter log as damaged and wait to fetch it
/// from a leader.
fn forget_other_voters(root: &Path) -> Result<()> {
    for path in WAIT_FILES.map(|name| root.join(name)) {
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error).with_context(|| format!("cannot remove {}", path.display()));
        }
    }
    Ok(File::open(root)?.sync_all()?)
}

/// Advice to append to an error if an earlier start set metadata logs aside. Empty if it did not.
fn stray_advice(root: &Path) -> String {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.retain(|name| name.starts_with(&format!("{LOG}.")) && name.ends_with("-stray"));
    if names.is_empty() {
        return String::new();
    }
    names.sort_unstable();
    format!(
        ". A start has set a damaged metadata log aside as {}. To recover what lies before the damage, move \
         {LOG} out of the log directory if it is there, rename the most recent of these to {LOG}, and run this \
         command again before you start the node",
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use engine::ids::LeaderEpoch;
    use replication::quorum::{DataVersion, ElectionState};
    use replication::record::{self, BatchCoordinates, ControlRecord};
    use wire::record::control::KRaftVersionRecord;

    use super::*;

    const SEGMENT: &str = "00000000000000000000.log";

    fn directory(log: &[u8]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("a directory");
        let meta = "version=1\nnode.id=1\ncluster.id=AAAAAAAAAAAAAAAAAAAAAg\ndirectory.id=zOCx0bKmQ0eY3Jt1dKqL9w\n";
        fs::write(root.path().join(MetaProperties::FILE), meta).expect("writable");
        fs::create_dir(root.path().join(LOG)).expect("writable");
        fs::write(root.path().join(LOG).join(SEGMENT), log).expect("writable");
        for name in WAIT_FILES {
            fs::write(root.path().join(name), "L").expect("writable");
        }
        root
    }

    fn batch(base: i64) -> Vec<u8> {
        let place = BatchCoordinates { base: Offset(base), epoch: LeaderEpoch(1), timestamp_ms: 1 };
        let record = ControlRecord::KRaftVersion(KRaftVersionRecord { k_raft_version: 1 });
        record::control_batch(place, &[record]).expect("a batch")
    }

    #[test]
    fn a_damaged_last_batch_is_set_aside_and_nothing_waits_for_other_voters() {
        let mut log = [batch(0), batch(1)].concat();
        log[batch(0).len() + 65] ^= 4;
        let root = directory(&log);
        let recovered = run(root.path()).expect("recovered");
        assert_eq!(recovered.end, 1);
        assert_eq!(fs::read(root.path().join(LOG).join(SEGMENT)).expect("there"), batch(0));
        assert_eq!(fs::read(&recovered.set_aside[0]).expect("kept"), log);
        assert_eq!(WAIT_FILES.map(|name| root.path().join(name).exists()), [false; 2]);
    }

    #[test]
    fn the_epoch_shows_the_recovery() {
        let root = directory(&batch(0));
        let path = root.path().join(LOG).join(QUORUM_STATE);
        let before =
            ElectionState { epoch: 7, leader: Some(BrokerId(2)), voted: None, voters: vec![] };
        fs::write(&path, before.encode(DataVersion::V1)).expect("writable");
        run(root.path()).expect("recovered");
        let after = ElectionState::decode(&fs::read_to_string(&path).expect("there")).ok();
        assert_eq!(after, ElectionState::after_recovery(7));
    }

    #[test]
    fn the_directory_of_a_running_node_is_rejected() {
        let root = directory(&batch(0));
        let _held = FileLock::take(&root.path().join(".lock")).expect("as a node locks it");
        let error = run(root.path()).err().expect("locked").to_string();
        assert!(error.contains("stop the node first"), "{error}");
        assert_eq!(WAIT_FILES.map(|name| root.path().join(name).exists()), [true; 2]);
    }

    #[test]
    fn an_empty_log_names_the_one_that_was_set_aside() {
        let (root, stray) = (directory(&[]), format!("{LOG}.0a1b-stray"));
        fs::create_dir(root.path().join(&stray)).expect("writable");
        let error = run(root.path()).err().expect("nothing to recover").to_string();
        assert!(error.contains(&stray) && error.contains("rename"), "{error}");
        assert_eq!(WAIT_FILES.map(|name| root.path().join(name).exists()), [true; 2]);
    }
}

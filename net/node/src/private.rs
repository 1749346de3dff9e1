//! Keeps the machine's other users away from the records and the users' keys.
//!
//! It changes the real file system, so a simulated node does not use it.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::{fs, io, thread};

use config::Config;
use config::tier::StoreConfig;
use net_metadata::dirs::metadata;

/// Makes all that this process creates private to its user and its group. A stricter umask stays.
pub(super) fn restrict_umask() {
    // SAFETY: the call takes and returns plain bits, and cannot fail.
    unsafe { libc::umask(libc::umask(0o077) | OTHERS) };
}

/// Returns what makes the existing directories private. Run it once the node has accepted them as its own, so that
/// a mistyped path changes nothing.
pub(super) fn of_existing(config: &Config) -> impl FnOnce() + Send + use<> {
    let mut dirs: Vec<_> = metadata::all_dirs(config).into_iter().map(|it| (it, true)).collect();
    // A store may have millions of objects, and other programs' files.
    if let Some(StoreConfig::Directory(root)) = config.tier().map(|it| &it.store) {
        dirs.push((root.clone(), false));
    }
    move || dirs.into_iter().for_each(|(dir, is_log_dir)| begin(dir, is_log_dir))
}

/// Each directory has a thread, because its disk may hang.
fn begin(dir: PathBuf, is_log_dir: bool) {
    let work = move || {
        if is_log_dir && !dir.join("meta.properties").is_file() {
            return;
        }
        let depth = if is_log_dir { DEPTH } else { 0 };
        if let Err(error) = restrict(&dir, depth) {
            logging::warn!(
                "other users of this machine may read {0}, whose permissions cannot be changed \
                 ({error}); run `chmod -R o-rwx {0}`",
                dir.display()
            );
        }
    };
    if let Err(error) = thread::Builder::new().name("permissions".to_owned()).spawn(work) {
        logging::warn!(%error, "cannot make a data directory private; the next start tries again");
    }
}

/// Takes all rights from other users. A directory comes after its entries, so one that is private needs no visit,
/// and the next start continues an interrupted walk.
fn restrict(path: &Path, depth: usize) -> io::Result<()> {
    let found = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?,
    };
    if found.mode() & OTHERS == 0 {
        return Ok(());
    }
    let mut entries = Ok(());
    if found.is_dir() && depth > 0 {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            // The link of a partition may lead to another disk, but no other link is the node's.
            let is_link = entry.file_type().is_ok_and(|it| it.is_symlink());
            if !is_link || entry.path().join("partition.metadata").is_file() {
                entries = entries.and(restrict(&entry.path(), depth - 1));
            }
        }
    }
    // A sticky directory, such as /tmp, is shared on purpose. A volume's root often belongs to another user. It
    // reveals only names once its entries are private.
    if found.mode() & STICKY != 0 {
        return entries;
    }
    match fs::set_permissions(path, fs::Permissions::from_mode(found.mode() & !OTHERS)) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(_) if found.is_dir() && depth > 0 => entries,
        Err(error) => Err(error),
    }
}

const OTHERS: u32 = 0o007;
const STICKY: u32 = 0o1000;
/// A log directory holds partitions, which hold files.
const DEPTH: usize = 2;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn existing_files_become_private_but_not_what_a_foreign_link_names() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        let dirs = ["data", "data/t-0", "moved", "foreign"];
        let files =
            ["data/odradek.state", "data/t-0/0.log", "moved/partition.metadata", "foreign/page"];
        dirs.iter().for_each(|it| fs::create_dir(at(it)).unwrap());
        files.iter().for_each(|it| fs::write(at(it), "x").unwrap());
        for (names, mode) in [(dirs, 0o2775), (files, 0o644)] {
            for name in names {
                fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
            }
        }
        symlink(at("moved"), at("data/t-1")).unwrap();
        symlink(at("foreign"), at("data/notes")).unwrap();
        restrict(&at("data"), DEPTH).unwrap();
        let mode = |name| fs::metadata(at(name)).unwrap().mode() & 0o7777;
        assert_eq!(dirs.map(mode), [0o2770, 0o2770, 0o2770, 0o2775]);
        assert_eq!(files.map(mode), [0o640, 0o640, 0o640, 0o644]);
    }
}

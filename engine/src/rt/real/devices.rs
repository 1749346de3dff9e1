//! Syncs of whole file systems, for files that need not all be on one. A partition's directory may be a
//! symbolic link to another disk, or a mount point.
//!
//! `syncfs` alone proves nothing: XFS only forces its own log there, and sends the drive no flush if that is clean,
//! as after an overwrite. So each one is followed by the sync of one file, which always flushes the drive.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use super::Core;
use crate::rt::File;
use crate::rt::file::FileForm;
use crate::rt::many::if_there;

impl Core {
    /// Syncs the file system of `dir`, and each of `files` that is not on it.
    pub(in crate::rt) async fn sync_files(
        self: &Rc<Self>,
        dir: &Path,
        files: &[File],
    ) -> io::Result<()> {
        let steps = self.steps(dir);
        let device = self.in_pool(dir, |dir| Ok(fs::metadata(dir)?.dev())).await?;
        self.sync_file_system(dir).await?;
        let devices = files.iter().map(device_of).collect::<io::Result<Vec<_>>>()?;
        for index in own_syncs(&devices, device) {
            files[index].sync().await?;
            steps.note();
        }
        Ok(())
    }

    /// Syncs the file systems of `root` and of `dirs`, each once. Missing directories are skipped.
    pub(in crate::rt) async fn sync_file_systems(
        self: &Rc<Self>,
        root: &Path,
        dirs: Vec<PathBuf>,
    ) -> io::Result<()> {
        for dir in self.in_pool(root, move |root| one_for_each_device(root, dirs)).await? {
            self.sync_file_system(&dir).await?;
            self.in_pool(root, move |_| flush_drive(&dir)).await?;
        }
        Ok(())
    }
}

fn device_of(file: &File) -> io::Result<Option<u64>> {
    match &file.0 {
        FileForm::Real(file) => file.device().map(Some),
        FileForm::Sim(_) => Ok(None),
    }
}

/// The files that need a sync of their own after the file system `synced` has had one: those on other devices,
/// and the first on that one.
fn own_syncs(devices: &[Option<u64>], synced: u64) -> Vec<usize> {
    let first = devices.iter().position(|it| *it == Some(synced));
    (0..devices.len()).filter(|it| devices[*it] != Some(synced) || Some(*it) == first).collect()
}

/// Syncs any file in `dir`. A log directory and a partition's directory always have one.
fn flush_drive(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // A file that has gone since, or that is another user's, is passed over.
        if entry.file_type().is_ok_and(|it| it.is_file())
            && let Ok(file) = fs::File::open(entry.path())
        {
            return file.sync_data();
        }
    }
    fs::File::open(dir)?.sync_all()
}

/// `root`, and the first of `dirs` on each other device.
fn one_for_each_device(root: &Path, dirs: Vec<PathBuf>) -> io::Result<Vec<PathBuf>> {
    let mut found = vec![(fs::metadata(root)?.dev(), root.to_owned())];
    for dir in dirs {
        if let Some(metadata) = if_there(fs::metadata(&dir))?
            && found.iter().all(|(device, _)| *device != metadata.dev())
        {
            found.push((metadata.dev(), dir));
        }
    }
    Ok(found.into_iter().map(|(_, dir)| dir).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::rt::real::{CoreSpec, start};
    use crate::rt::{OpenMode, Rt};

    #[test]
    fn one_file_is_synced_after_its_file_system_to_flush_the_drive() {
        assert_eq!(own_syncs(&[Some(7), Some(7), Some(7)], 7), [0]);
        assert_eq!(own_syncs(&[Some(8), Some(7), Some(8), Some(7)], 7), [0, 1, 2]);
    }

    #[test]
    fn a_link_to_another_file_system_needs_a_sync_of_its_own() {
        let (root, other) =
            (tempfile::tempdir().unwrap(), tempfile::tempdir_in("/dev/shm").unwrap());
        let [plain, gone, linked, again] = ["a", "b", "c", "d"].map(|name| root.path().join(name));
        fs::create_dir(&plain).unwrap();
        symlink(other.path(), &linked).unwrap();
        symlink(other.path(), &again).unwrap();
        let dirs = vec![plain.clone(), gone, linked.clone(), again];
        assert_eq!(one_for_each_device(root.path(), dirs).unwrap(), [root.path(), &linked]);

        let (device, (report, reports)) = (fs::metadata(&plain).unwrap().dev(), flume::bounded(2));
        let life = move |rt: Rt| async move {
            for dir in [&plain, &linked] {
                let file = rt.open(&dir.join("f"), OpenMode::Create).await.unwrap();
                report.try_send(device_of(&file).unwrap() != Some(device)).unwrap();
                rt.sync_files(&plain, &[file]).await.unwrap();
            }
        };
        start(vec![(CoreSpec::default(), life)]).unwrap().join().unwrap();
        assert_eq!(reports.drain().collect::<Vec<_>>(), [false, true]);
    }
}

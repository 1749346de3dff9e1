//! A small file system that a test can fill.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted tmpfs.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// `None` without the right to mount.
    pub(crate) fn mount(at: &Path, mib: u32) -> Option<Self> {
        let size = format!("size={mib}m");
        let mount =
            Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at).output();
        mount.is_ok_and(|it| it.status.success()).then(|| Self(at.to_owned()))
    }

    /// Takes all that is free, as another program might.
    pub(crate) fn fill(&self) {
        let file = File::options().append(true).create(true).open(self.0.join("filler"));
        let mut file = file.expect("a file needs no block");
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    /// Gives back what [`Self::fill`] took.
    pub(crate) fn free(&self) {
        std::fs::remove_file(self.0.join("filler")).expect("it was filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

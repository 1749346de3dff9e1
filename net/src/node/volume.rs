//! Explains why a data directory cannot be written: the volume is read-only, or another user's.
//!
//! It reads the real file system, so a simulated node does not use it.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::Config;

use crate::boot_error::BootError;
use crate::dirs::{METADATA_TOPIC, metadata};

/// Fails if the node cannot start for lack of access. A directory that the node may do without is
/// only logged.
pub(super) fn check(config: &Config) -> Result<(), BootError> {
    let (dirs, named) = (metadata::all_dirs(config), metadata::named_dir(config));
    let log_dirs = &dirs[..config.log_dirs().len()];
    let is_usable = |dir: &PathBuf| obstacle(dir).is_none();
    let has_log = |dir: &PathBuf| is_usable(dir) && log_in(dir).is_dir();
    for dir in &dirs {
        let Some(why) = obstacle(dir) else { continue };
        if named.as_ref() == Some(dir)
            || !dirs.iter().any(has_log)
            || !log_dirs.iter().any(is_usable)
        {
            return Err(BootError::Mismatch(why));
        }
        logging::error!("{why}");
    }
    Ok(())
}

/// Explains a start that has failed on a file inside a directory, as after one run as root.
pub(super) fn explain(config: &Config, error: BootError) -> BootError {
    // These errors keep only the text of their cause.
    let text = error.to_string();
    if !text.contains(&io::Error::from_raw_os_error(libc::EACCES).to_string()) {
        return error;
    }
    let found = metadata::all_dirs(config).into_iter().find_map(|dir| {
        let entries = [log_in(&dir), dir.clone()].into_iter().flat_map(fs::read_dir).flatten();
        let paths = entries.flatten().map(|entry| entry.path());
        paths
            .filter(|path| text.contains(&*path.to_string_lossy()))
            .find_map(|it| denial(&dir, &it))
    });
    found.map_or(error, BootError::Mismatch)
}

/// Why this process cannot create or write the directory, as one line with the remedy.
#[must_use]
pub fn obstacle(dir: &Path) -> Option<String> {
    denial(dir, dir.ancestors().find(|path| path.exists())?)
}

/// Checks `path`, which is `dir`, something in it, or the nearest parent that is visible.
fn denial(dir: &Path, path: &Path) -> Option<String> {
    let found = fs::metadata(path).ok()?;
    let is_inside = path.starts_with(dir);
    let read = if is_inside { libc::R_OK } else { 0 };
    let search = if found.is_dir() { libc::X_OK } else { 0 };
    let denied = access(path, read | libc::W_OK | search).err()?.kind();
    // SAFETY: these calls take no arguments and cannot fail.
    let (uid, gid) = unsafe { (libc::geteuid(), libc::getegid()) };
    let (dir, owner, group, mode) =
        (dir.display(), found.uid(), found.gid(), found.mode() & 0o7777);
    let remedy = match denied {
        io::ErrorKind::ReadOnlyFilesystem => format!(
            "the file system is read-only, so mount a writable volume there, or under systemd \
             add ReadWritePaths={dir}"
        ),
        io::ErrorKind::PermissionDenied if !is_inside => {
            format!("run `install -d -o {uid} -g {gid} {dir}`, and let this user enter its parents")
        }
        io::ErrorKind::PermissionDenied if owner != uid => format!(
            "run `chown -R {uid}:{gid} {dir}`, or in Kubernetes set securityContext.fsGroup={gid}"
        ),
        io::ErrorKind::PermissionDenied => {
            format!("run `chmod -R u+rwX {dir}`, and with SELinux check the volume's label")
        }
        _ => return None,
    };
    Some(format!(
        "cannot write to the data directory {dir}: {} has owner {owner}:{group} and mode \
         {mode:o}, and this process runs as uid {uid}; {remedy}",
        path.display()
    ))
}

/// Lets the kernel decide, because groups, ACLs, capabilities and mounts all count.
fn access(path: &Path, mode: i32) -> io::Result<()> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: the path is a C string that outlives the call.
    if unsafe { libc::faccessat(libc::AT_FDCWD, path.as_ptr(), mode, libc::AT_EACCESS) } == 0 {
        return Ok(());
    }
    match io::Error::last_os_error() {
        // The seccomp filters of older container engines reject the call itself.
        error if error.raw_os_error() == Some(libc::EPERM) => Ok(()),
        error => Err(error),
    }
}

fn log_in(dir: &Path) -> PathBuf {
    dir.join(format!("{METADATA_TOPIC}-0"))
}

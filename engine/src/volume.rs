//! Explains why a data directory cannot be written: the volume is read-only, or another user's.
//!
//! It reads the real file system, so a simulated node does not use it.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

/// Why this process cannot create or write the directory, as one line with the remedy.
#[must_use]
pub fn obstacle(dir: &Path) -> Option<String> {
    denial(dir, dir.ancestors().find(|path| path.exists())?)
}

/// Checks `path`, which is `dir`, something in it, or the nearest parent that is visible.
#[must_use]
pub fn denial(dir: &Path, path: &Path) -> Option<String> {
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

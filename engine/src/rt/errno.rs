//! What the errors of the operating system mean for a log.

use std::io;

/// The OS error message. If the process is out of file descriptors, adds the limit and how to raise
/// it.
pub(crate) fn words(error: &io::Error) -> String {
    match is_out_of_files(error) {
        true => format!(
            "{error}: this process may have {} files open; raise the hard limit with `ulimit -Hn`, \
             LimitNOFILE= in the systemd unit, or --ulimit nofile=",
            super::real::open_files_max()
        ),
        false => error.to_string(),
    }
}

/// Whether the error means "too many open files".
pub(crate) fn is_out_of_files(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Whether the error means a lack of descriptors or of kernel memory, which passes without any deletion.
pub(crate) fn is_short(error: &io::Error) -> bool {
    is_out_of_files(error) || error.raw_os_error() == Some(libc::ENOMEM)
}

/// Whether the error means that the disk or the disk quota has no space or no inode left.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    is_full_kind(error.kind())
}

/// Whether a read failed because the medium or the file system is damaged there.
pub(crate) fn is_bad_sector(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EIO | libc::EBADMSG | libc::ENODATA | libc::EILSEQ))
}

pub(crate) fn is_full_kind(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

//! Keeps glommio from reading the kernel's description of a block device.
//!
//! At the first file on a device, glommio reads `/sys/dev/block/MAJOR:0/queue`, whatever the device's minor number
//! is. That entry may be another drive, or a partition, which has no queue; glommio then panics. If the entry does
//! not exist, as for btrfs, it still uses direct I/O, and never polls. That suits every device, because the runtime
//! aligns its reads and writes itself.

use std::cell::Cell;
use std::ffi::{CStr, c_char};

thread_local! {
    /// Other threads, such as those of `odradek check`, must see the devices.
    static RUNS_GLOMMIO: Cell<bool> = const { Cell::new(false) };
}

unsafe extern "C" {
    fn __real_realpath(path: *const c_char, resolved: *mut c_char) -> *mut c_char;
}

pub(crate) fn hide_from_this_thread() {
    RUNS_GLOMMIO.set(true);
}

/// `realpath(3)`, with which glommio begins its lookup.
///
/// # Safety
/// As for `realpath`.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_realpath(path: *const c_char, resolved: *mut c_char) -> *mut c_char {
    // SAFETY: the caller passes a C string or null, and `errno` belongs to this thread.
    unsafe {
        if RUNS_GLOMMIO.get()
            && !path.is_null()
            && CStr::from_ptr(path).to_bytes().starts_with(b"/sys/dev/block/")
        {
            *libc::__errno_location() = libc::ENOENT;
            return std::ptr::null_mut();
        }
        __real_realpath(path, resolved)
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, io, thread};

    #[test]
    fn only_glommio_finds_no_block_device() {
        let resolve = |path| fs::canonicalize(path).map(drop).map_err(|error| error.kind());
        glommio::LocalExecutor::default().run(async move {
            assert_eq!(resolve("/sys/dev/block/."), Err(io::ErrorKind::NotFound));
            assert_eq!(resolve("/sys/dev"), Ok(()));
            assert_eq!(thread::spawn(move || resolve("/sys/dev/block/.")).join().unwrap(), Ok(()));
        });
    }
}

//! Lets a core check its queue one last time before it sleeps, without interrupting every other
//! processor.
//!
//! ```text
//! core that sleeps                 whoever has work for it
//! says that it sleeps              puts the work into its queue
//! ── barrier ──                    ── barrier ──
//! looks into its queue             wakes it, if it sleeps
//! ```
//!
//! At least one side sees what the other did. glommio assumes that the waking side checks with a plain read,
//! so the sleeping side has the kernel run a barrier on all of the process's processors (`membarrier(2)`).
//! That cost 15 % of the time of two processors whose cores wake and sleep for each record. But the waking
//! side really checks with an atomic exchange, which is a barrier on x86-64, so a local fence on the sleeping
//! side is enough. On other architectures the call is left unchanged.

use std::ffi::{c_int, c_long};
use std::sync::atomic::{Ordering, fence};

unsafe extern "C" {
    fn __real_syscall(number: c_long, ...) -> c_long;
}

/// Wraps `syscall(2)` for the whole program. Only glommio uses this kind of `membarrier`.
///
/// # Safety
/// The same as for the system call. As in the C library, omitted arguments are passed on with
/// arbitrary values, which the kernel ignores.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_syscall(
    number: c_long,
    first: c_long,
    second: c_long,
    third: c_long,
    fourth: c_long,
    fifth: c_long,
    sixth: c_long,
) -> c_long {
    if number == libc::SYS_membarrier && [BARRIER, ANNOUNCE].contains(&(first as c_int)) {
        fence(Ordering::SeqCst);
        return 0;
    }
    // SAFETY: the caller upholds the system call's contract.
    unsafe { __real_syscall(number, first, second, third, fourth, fifth, sixth) }
}

/// `MEMBARRIER_CMD_PRIVATE_EXPEDITED` of `linux/membarrier.h`.
const BARRIER: c_int = 1 << 3;
/// `MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED`: registers for such barriers, which takes the kernel
/// some milliseconds.
const ANNOUNCE: c_int = 1 << 4;

#[cfg(test)]
mod tests {
    use std::ffi::c_long;

    /// Other system calls get all six arguments through the wrapper, and their errors are returned.
    #[test]
    fn other_calls_are_what_they_were() {
        let map = |offset: c_long| {
            let [none, bytes, no_file]: [c_long; 3] = [0, 4096, -1];
            let access = c_long::from(libc::PROT_READ);
            let kind = c_long::from(libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
            // SAFETY: this maps new memory that nothing else refers to.
            unsafe { libc::syscall(libc::SYS_mmap, none, bytes, access, kind, no_file, offset) }
        };
        assert!(map(0) > 0);
        assert_eq!(map(1), -1, "the last argument is no multiple of a page");
        let error = std::io::Error::last_os_error().raw_os_error();
        assert_eq!(error, Some(libc::EINVAL));
    }
}

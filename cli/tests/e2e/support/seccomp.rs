//! A seccomp filter that blocks io_uring, as the default profiles of Docker and containerd do.

use std::{io, sync::Once, thread};

use libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, c_long, c_ulong, sock_filter,
};

/// Runs `test` on a thread for which the system call `call` fails with `errno`. Threads and processes
/// that it starts inherit that.
pub(crate) fn with_blocked(call: c_long, errno: i32, test: impl FnOnce() + Send) {
    // The filter for all tests cannot be installed once a thread has its own.
    block_for_all_if_set();
    thread::scope(|scope| {
        scope.spawn(|| {
            block(call, errno, 0);
            test();
        });
    });
}

/// Blocks io_uring for all tests if `ODRADEK_TEST_NO_IO_URING` is set.
pub(crate) fn block_for_all_if_set() {
    static ONCE: Once = Once::new();
    if is_blocked_for_all() {
        ONCE.call_once(|| {
            block(libc::SYS_io_uring_setup, libc::EPERM, libc::SECCOMP_FILTER_FLAG_TSYNC)
        });
    }
}

pub(crate) fn is_blocked_for_all() -> bool {
    std::env::var_os("ODRADEK_TEST_NO_IO_URING").is_some()
}

fn block(call: c_long, errno: i32, flags: c_ulong) {
    let step = |code: u32, jf, k| sock_filter { code: code as u16, jt: 0, jf, k };
    let mut steps = [
        // The call's number is the first word of `seccomp_data`.
        step(BPF_LD | BPF_W | BPF_ABS, 0, 0),
        step(BPF_JMP | BPF_JEQ | BPF_K, 1, call as u32),
        step(BPF_RET | BPF_K, 0, libc::SECCOMP_RET_ERRNO | errno as u32),
        step(BPF_RET | BPF_K, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // SAFETY: the kernel only reads the program, which outlives the call.
    let result = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize);
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    assert_eq!(result, 0, "seccomp: {}", io::Error::last_os_error());
}

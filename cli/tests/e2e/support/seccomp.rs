//! Seccomp filters: one that blocks io_uring, as the default profiles of Docker and containerd do, and one for browsers.

use std::{io, sync::Once, thread};

use libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, c_long, c_ulong, sock_filter,
};

/// Runs `test` on a thread for which the system call `call` fails with `errno`. Threads and processes
/// that it starts inherit that.
pub(crate) fn with_blocked(call: c_long, errno: i32, test: impl FnOnce() + Send) {
    with_filter(&filter(call, None, errno), test);
}

/// Runs `test` so that the programs that it starts notice no change of the machine's network. Chromium would end
/// its requests with `ERR_NETWORK_CHANGED` whenever another test adds or removes a device.
pub(crate) fn without_netlink<T: Send>(test: impl FnOnce() -> T + Send) -> T {
    with_filter(&filter(libc::SYS_socket, Some(libc::AF_NETLINK), libc::EAFNOSUPPORT), test)
}

fn with_filter<T: Send>(steps: &[sock_filter], test: impl FnOnce() -> T + Send) -> T {
    // The filter for all tests cannot be installed once a thread has its own.
    block_for_all_if_set();
    thread::scope(|scope| {
        let filtered = scope.spawn(|| {
            install(steps, 0);
            test()
        });
        filtered.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Blocks io_uring for all tests if `ODRADEK_TEST_NO_IO_URING` is set.
pub(crate) fn block_for_all_if_set() {
    static ONCE: Once = Once::new();
    if is_blocked_for_all() {
        ONCE.call_once(|| {
            let steps = filter(libc::SYS_io_uring_setup, None, libc::EPERM);
            install(&steps, libc::SECCOMP_FILTER_FLAG_TSYNC);
        });
    }
}

pub(crate) fn is_blocked_for_all() -> bool {
    std::env::var_os("ODRADEK_TEST_NO_IO_URING").is_some()
}

/// A filter that fails `call` with `errno`. With a `first` argument, it fails only the calls that have it.
fn filter(call: c_long, first: Option<i32>, errno: i32) -> Vec<sock_filter> {
    let step = |code: u32, jf, k| sock_filter { code: code as u16, jt: 0, jf, k };
    let require = |offset, value, skipped| {
        [step(BPF_LD | BPF_W | BPF_ABS, 0, offset), step(BPF_JMP | BPF_JEQ | BPF_K, skipped, value)]
    };
    // In `seccomp_data`, the call's number is at byte 0, and its first argument at byte 16.
    let mut steps = require(0, call as u32, if first.is_some() { 3 } else { 1 }).to_vec();
    steps.extend(first.into_iter().flat_map(|first| require(16, first as u32, 1)));
    steps.push(step(BPF_RET | BPF_K, 0, libc::SECCOMP_RET_ERRNO | errno as u32));
    steps.push(step(BPF_RET | BPF_K, 0, libc::SECCOMP_RET_ALLOW));
    steps
}

fn install(steps: &[sock_filter], flags: c_ulong) {
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_ptr().cast_mut() };
    // SAFETY: the kernel only reads the program, which outlives the call.
    let result = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize);
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    assert_eq!(result, 0, "seccomp: {}", io::Error::last_os_error());
}

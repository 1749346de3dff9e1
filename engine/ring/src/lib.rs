//! A shim between glommio and the kernel that removes system calls and interrupts that a core does
//! not need.
//!
//! glommio 0.9 has no settings for this, so the linker redirects its calls here. The build script
//! of each package that links the engine sets that up with `link.rs`. Without it, linking fails on
//! `__real_io_uring_submit` and others.
//!
//! - **Interrupts.** By default the kernel interrupts a core's thread for each completion that
//!   arises on another processor. That costs 10 % of a busy broker's time, and as much again for
//!   the sender of the data. A core polls its rings before it sleeps anyway, so it opts out of
//!   these interrupts (`IORING_SETUP_COOP_TASKRUN`, Linux 5.19).
//! - **Timers.** Whenever a core polls for work, glommio sets two preemption timers and cancels the
//!   previous ones, and it sets two more before sleeping. That took 7 of the 9 system calls of a
//!   core that wakes and sleeps again. Our tasks yield voluntarily (`Rt::yield_now`), and the sleep
//!   timeout is passed to the call that sleeps. So these timers are never submitted to the kernel.
//! - **Sleep.** A core sleeps on one ring, which polls the other. This poll (the watch) is kept
//!   across sleeps. The kernel counts a sleep with any request in flight as a wait for a disk, so an
//!   idle node would show 100 % of `iowait` and of I/O pressure. A core opts out of that (Linux 6.15).
//! - **The tasks' timers.** See `alarm`.
//! - **Barriers.** See `barrier`.
//! - **Copies.** See `gather`.
//! - **Block devices.** See `devices`.
//!
//! `filter` holds the decisions and the knowledge of glommio's behaviour. This file holds the
//! wrapped calls.
//!
//! To rule this crate out when a core hangs, build without it:
//! `ODRADEK_PLAIN_GLOMMIO=1 cargo build --release`. The crate is then empty, and the broker uses more CPU.

#![cfg(not(plain_glommio))]
#![allow(unsafe_code)]

mod alarm;
#[cfg(target_arch = "x86_64")]
mod barrier;
mod devices;
mod filter;
mod gather;
mod layout;

use std::cell::{Cell, RefCell, UnsafeCell};
use std::ffi::{c_int, c_uint, c_void};
use std::sync::atomic::Ordering;
use std::{io, mem, slice};

// Links glommio, whose C library defines the calls that are wrapped here.
use glommio as _;

pub use self::alarm::{set_alarm, wake_on_alarm};
use self::filter::{Rings, WATCH};
pub use self::gather::GatherWrite;
use self::layout::{Cqe, GetEvents, Params, Sqe, Timespec, Uring};

thread_local! {
    /// This thread's rings. A core creates and uses them only on its own thread.
    static RINGS: RefCell<Rings> = const { RefCell::new(Rings::new()) };
    /// At least the number of synthesized completions that wait in `RINGS`, which is slower to reach.
    /// See [`with_unseen`].
    static UNSEEN: [Cell<u64>; 8] = const { [const { Cell::new(0) }; 8] };
    /// The flags of `io_uring_enter`, as far as this kernel knows them.
    static ENTER_FLAGS: Cell<c_uint> = const { Cell::new(layout::ENTER_GETEVENTS | layout::ENTER_EXT_ARG) };
    /// The synthesized completion that glommio is currently reading.
    static SYNTHESIZED: UnsafeCell<Cqe> = const { UnsafeCell::new(Cqe::NONE) };
}

unsafe extern "C" {
    fn __real_io_uring_submit(ring: *mut Uring) -> c_int;
    fn __real_io_uring_wait_cqes(
        ring: *mut Uring,
        cqe: *mut *mut Cqe,
        count: c_uint,
        time: *const Timespec,
        signals: *const c_void,
    ) -> c_int;
    fn __real_rust_io_uring_cqe_seen(ring: *mut Uring, cqe: *mut Cqe);
    fn __real_rust_io_uring_peek_cqe(ring: *mut Uring, cqe: *mut *mut Cqe) -> c_int;
    fn __io_uring_flush_sq(ring: *mut Uring) -> c_int;
    fn io_uring_get_sqe(ring: *mut Uring) -> *mut Sqe;
}

/// Whether [`set_alarm`] works for this thread's executor. Before Linux 5.11, its sleep is left to glommio.
#[must_use]
pub fn has_alarm() -> bool {
    RINGS.with_borrow(Rings::len) >= 2
}

/// `io_uring_setup(2)`: returns a descriptor, or −1 and `errno`.
///
/// # Safety
/// `params` points to the call's `io_uring_params`.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap___sys_io_uring_setup(entries: c_uint, params: *mut Params) -> c_int {
    devices::hide_from_this_thread();
    // SAFETY: the caller guarantees the pointer, and only glommio's thread has it so far.
    let requested = unsafe { (*params).flags };
    let set_up = |flags: c_uint| {
        // SAFETY: as above, and the kernel gets the same kind of call as without the wrapper.
        unsafe {
            (*params).flags = flags;
            libc::syscall(libc::SYS_io_uring_setup, entries, params) as c_int
        }
    };
    let mut ring = set_up(requested | layout::SETUP_COOP_TASKRUN | layout::SETUP_TASKRUN_FLAG);
    if ring < 0 && io::Error::last_os_error().raw_os_error() == Some(libc::EINVAL) {
        // An older kernel, or a polled ring, does not support these flags.
        ring = set_up(requested);
    }
    // SAFETY: as above.
    let features = unsafe { (*params).features };
    let is_polled = requested & layout::SETUP_IOPOLL != 0;
    if ring >= 0 && !is_polled && features & layout::FEATURE_EXT_ARG != 0 {
        RINGS.with_borrow_mut(|rings| rings.add(ring));
        if features & layout::FEATURE_NO_IOWAIT != 0 {
            ENTER_FLAGS.set(ENTER_FLAGS.get() | layout::ENTER_NO_IOWAIT);
        }
    }
    ring
}

/// Submits the queue to the kernel: returns how many completions glommio has to expect for it, or a
/// negative error number.
///
/// # Safety
/// `ring` is a ring of liburing's, which this thread alone uses.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_io_uring_submit(ring: *mut Uring) -> c_int {
    // SAFETY: guaranteed by the caller. The kernel reads entries only once they are submitted,
    // which has not happened yet, and a timer's timespec lives as long as its entry.
    let (has_removed, completed, left) = unsafe {
        let (fd, sq) = ((*ring).ring_fd, &mut (*ring).sq);
        let entries = slice::from_raw_parts_mut(sq.sqes, *sq.kring_entries as usize);
        let requested = sq.sqe_head..sq.sqe_tail;
        gather::extend_writes(entries, requested.clone());
        let time = |at: u64| *(at as *const Timespec);
        let (left, completed) =
            RINGS.with_borrow_mut(|rings| rings.filter(fd, entries, requested, time));
        let has_removed = mem::replace(&mut sq.sqe_tail, left) != left;
        with_unseen(fd, |unseen| unseen.set(unseen.get() + u64::from(completed)));
        (has_removed, completed as c_int, left.wrapping_sub(*sq.khead))
    };
    if has_removed && RINGS.with_borrow(Rings::has_timeout) {
        alarm::fire_if_due();
    }
    if has_removed && left == 0 {
        return completed;
    }
    // SAFETY: guaranteed by the caller.
    match unsafe { __real_io_uring_submit(ring) } {
        taken if taken >= 0 => taken + completed,
        // Count the entries that we completed ourselves as submitted. The rest stay in the queue.
        _ if has_removed => completed,
        error => error,
    }
}

/// Peeks at the next completion: sets `cqe` to it, or to null.
///
/// # Safety
/// As for [`__wrap_io_uring_submit`]; `cqe` can be written to.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_rust_io_uring_peek_cqe(ring: *mut Uring, cqe: *mut *mut Cqe) -> c_int {
    // SAFETY: guaranteed by the caller.
    unsafe {
        // Most calls find nothing.
        if with_unseen((*ring).ring_fd, Cell::get) == 0 && is_drained(ring) {
            cqe.write(std::ptr::null_mut());
            return -libc::EAGAIN;
        }
        peek(ring, cqe)
    }
}

/// Whether the kernel has no completion for the ring. A flag means that it may hold some back.
///
/// # Safety
/// As for [`__wrap_io_uring_submit`].
#[inline]
unsafe fn is_drained(ring: *mut Uring) -> bool {
    // SAFETY: the kernel's positions and flags are mapped while the ring lives.
    unsafe {
        (*ring).sq.kflags.read_volatile() == 0
            && (*(*ring).cq.ktail).load(Ordering::Acquire) == *(*ring).cq.khead
    }
}

/// Peeks at a ring that may have a completion.
///
/// # Safety
/// As for [`__wrap_rust_io_uring_peek_cqe`].
#[inline(never)]
unsafe fn peek(ring: *mut Uring, cqe: *mut *mut Cqe) -> c_int {
    // SAFETY: guaranteed by the caller. The previous synthesized completion is no longer in use,
    // and a kernel completion stays valid until it is marked as seen.
    unsafe {
        let fd = (*ring).ring_fd;
        let mut looked = false;
        loop {
            if let Some(synthesized) = RINGS.with_borrow_mut(|rings| rings.next_completion(fd)) {
                with_unseen(fd, |unseen| unseen.set(unseen.get() - 1));
                synthesized_slot().write(synthesized);
                cqe.write(synthesized_slot());
                return 0;
            }
            if is_drained(ring) {
                cqe.write(std::ptr::null_mut());
                return -libc::EAGAIN;
            }
            let result = __real_rust_io_uring_peek_cqe(ring, cqe);
            let found = *cqe;
            if found.is_null() {
                // Completions may be deferred until this thread enters the kernel.
                let waits = (*ring).sq.kflags.read_volatile() & layout::SQ_TASKRUN != 0;
                if looked || !waits {
                    return result;
                }
                looked = true;
                enter(fd, 0, 0, None);
            } else if (*found).user_data == WATCH {
                __real_rust_io_uring_cqe_seen(ring, found);
                RINGS.with_borrow_mut(|rings| rings.watch_ended(fd));
            } else {
                return result;
            }
        }
    }
}

/// Marks a completion as consumed.
///
/// # Safety
/// As for [`__wrap_io_uring_submit`]; `cqe` comes from [`__wrap_rust_io_uring_peek_cqe`].
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_rust_io_uring_cqe_seen(ring: *mut Uring, cqe: *mut Cqe) {
    if cqe != synthesized_slot() {
        // SAFETY: guaranteed by the caller.
        unsafe { __real_rust_io_uring_cqe_seen(ring, cqe) }
    }
}

/// Sleeps until the ring has a completion. It then returns `EINTR`, which makes glommio poll the
/// ring itself.
///
/// # Safety
/// As for [`__wrap_io_uring_submit`].
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_io_uring_wait_cqes(
    ring: *mut Uring,
    cqe: *mut *mut Cqe,
    count: c_uint,
    time: *const Timespec,
    signals: *const c_void,
) -> c_int {
    // SAFETY: guaranteed by the caller.
    let fd = unsafe { (*ring).ring_fd };
    let Some(sleep) = RINGS.with_borrow_mut(|rings| rings.sleep(fd)) else {
        // SAFETY: liburing gets the caller's arguments unchanged.
        return unsafe { __real_io_uring_wait_cqes(ring, cqe, count, time, signals) };
    };
    let requested = match sleep.watch {
        None => 0,
        // SAFETY: guaranteed by the caller, and an entry that liburing hands out may be filled.
        Some(watch) => unsafe {
            let entry = io_uring_get_sqe(ring);
            assert!(!entry.is_null(), "a core that goes to sleep has asked for all it wants");
            entry.write(watch);
            __io_uring_flush_sq(ring)
        },
    };
    match enter(fd, requested as c_uint, count, alarm::limit_sleep(sleep.max).as_ref()) {
        Some(error) if error != libc::ETIME => -error,
        _ => -libc::EINTR,
    }
}

/// Calls `io_uring_enter(2)` to get completions. Returns the error number if it fails.
fn enter(ring: c_int, submit: c_uint, count: c_uint, max: Option<&Timespec>) -> Option<c_int> {
    let argument = GetEvents::within(max);
    let flags = ENTER_FLAGS.get();
    let size = size_of::<GetEvents>();
    // SAFETY: the kernel reads the argument, and what it points to, before it returns.
    let result = unsafe {
        libc::syscall(
            libc::SYS_io_uring_enter,
            ring,
            submit,
            count,
            flags,
            &raw const argument,
            size,
        )
    };
    (result < 0).then(|| io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO))
}

/// Calls `f` with a ring's counter in `UNSEEN`. Rings that share a counter are only peeked at more often.
#[inline]
fn with_unseen<T>(fd: c_int, f: impl FnOnce(&Cell<u64>) -> T) -> T {
    UNSEEN.with(|all| f(&all[fd as usize % all.len()]))
}

fn synthesized_slot() -> *mut Cqe {
    SYNTHESIZED.with(UnsafeCell::get)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rings_of_a_glommio_executor_are_led_here() {
        let executor = glommio::LocalExecutorBuilder::default();
        let core = executor.make().expect("the machine has io_uring");
        let rings = core.run(async { RINGS.with_borrow(Rings::len) });
        assert!(rings >= 2, "the main ring and the one for latency: {rings}");
    }

    /// The kernel shows `iowait` only for the whole machine, so this reads the arguments of the call that sleeps.
    #[test]
    fn a_sleeping_core_does_not_count_as_waiting_for_a_disk() {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
        let version: Vec<u32> = release.split(['.', '-']).map_while(|it| it.parse().ok()).collect();
        let own = std::fs::canonicalize("/proc/thread-self").unwrap().join("syscall");
        let flags_of_sleep = move || {
            let call = std::fs::read_to_string(&own).unwrap();
            let [number, _, _, count, flags, ..] = call.split(' ').collect::<Vec<_>>()[..] else {
                return None;
            };
            let sleeps = number == libc::SYS_io_uring_enter.to_string() && count != "0x0";
            sleeps.then(|| c_uint::from_str_radix(&flags[2..], 16).unwrap())
        };
        let core =
            glommio::LocalExecutorBuilder::default().make().expect("the machine has io_uring");
        let watcher =
            std::thread::spawn(move || std::iter::repeat_with(flags_of_sleep).flatten().next());
        core.run(async {
            while !watcher.is_finished() {
                glommio::timer::sleep(std::time::Duration::from_millis(10)).await;
            }
        });
        let flags = watcher.join().unwrap().unwrap();
        assert!(flags & layout::ENTER_NO_IOWAIT != 0 || version[..] < [6, 15][..], "{flags:#x}");
    }

    #[test]
    fn every_synthesized_completion_is_counted() {
        let core =
            glommio::LocalExecutorBuilder::default().make().expect("the machine has io_uring");
        core.run(async {
            for _ in 0..10 {
                glommio::timer::sleep(std::time::Duration::from_millis(1)).await;
                let counted: u64 = UNSEEN.with(|all| all.iter().map(Cell::get).sum());
                assert_eq!(counted, RINGS.with_borrow(Rings::unseen));
            }
        });
    }
}

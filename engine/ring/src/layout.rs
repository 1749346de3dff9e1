//! The kernel's and liburing's structures, as glommio 0.9.0 is built with them.

use std::ffi::{c_int, c_uint, c_void};
use std::ptr;
use std::sync::atomic::AtomicU32;

/// `IORING_SETUP_IOPOLL`: completions are polled for.
pub(super) const SETUP_IOPOLL: c_uint = 1 << 0;
/// `IORING_SETUP_COOP_TASKRUN`: no interrupts for completions.
pub(super) const SETUP_COOP_TASKRUN: c_uint = 1 << 8;
/// `IORING_SETUP_TASKRUN_FLAG`: pending completions are signalled by [`SQ_TASKRUN`] instead.
pub(super) const SETUP_TASKRUN_FLAG: c_uint = 1 << 9;
/// `IORING_SQ_TASKRUN`.
pub(super) const SQ_TASKRUN: c_uint = 1 << 2;
/// `IORING_FEAT_EXT_ARG`: `io_uring_enter` accepts a timeout (Linux 5.11).
pub(super) const FEATURE_EXT_ARG: c_uint = 1 << 8;
/// `IORING_FEAT_NO_IOWAIT`: `io_uring_enter` accepts [`ENTER_NO_IOWAIT`] (Linux 6.15).
pub(super) const FEATURE_NO_IOWAIT: c_uint = 1 << 17;
/// `IORING_ENTER_GETEVENTS`.
pub(super) const ENTER_GETEVENTS: c_uint = 1 << 0;
/// `IORING_ENTER_EXT_ARG`: the argument is a [`GetEvents`].
pub(super) const ENTER_EXT_ARG: c_uint = 1 << 3;
/// `IORING_ENTER_NO_IOWAIT`: the sleep does not count as a wait for a disk.
pub(super) const ENTER_NO_IOWAIT: c_uint = 1 << 7;

/// `IORING_OP_WRITEV`.
pub(super) const OP_WRITEV: u8 = 2;
/// `IORING_OP_WRITE_FIXED`: a write of registered memory.
pub(super) const OP_WRITE_FIXED: u8 = 5;
/// `IORING_OP_POLL_ADD`.
pub(super) const OP_POLL_ADD: u8 = 6;
/// `IORING_OP_TIMEOUT`.
pub(super) const OP_TIMEOUT: u8 = 11;
/// `IORING_OP_ASYNC_CANCEL`.
pub(super) const OP_ASYNC_CANCEL: u8 = 14;
/// `IORING_OP_WRITE`.
pub(super) const OP_WRITE: u8 = 23;
/// `IOSQE_IO_LINK`: the next entry waits for this one.
pub(super) const SQE_IO_LINK: u8 = 1 << 2;

/// The beginning of `struct io_uring_params`.
#[repr(C)]
pub(super) struct Params {
    sq_entries: c_uint,
    cq_entries: c_uint,
    pub(super) flags: c_uint,
    sq_thread_cpu: c_uint,
    sq_thread_idle: c_uint,
    pub(super) features: c_uint,
}

/// `struct io_uring_sqe`: a submission queue entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Sqe {
    pub(super) opcode: u8,
    pub(super) flags: u8,
    pub(super) ioprio: u16,
    pub(super) fd: c_int,
    pub(super) off: u64,
    /// Operand: the bytes to write, a timer's time, or the user data of the operation to cancel.
    pub(super) addr: u64,
    pub(super) len: u32,
    pub(super) op_flags: u32,
    /// Identifies the operation, and is returned in its completion.
    pub(super) user_data: u64,
    pub(super) rest: [u64; 3],
}

/// `struct io_uring_cqe`: a completion queue entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Cqe {
    pub(super) user_data: u64,
    /// The result, or a negated error number.
    pub(super) res: i32,
    pub(super) flags: u32,
}

impl Cqe {
    /// An empty placeholder completion.
    pub(super) const NONE: Self = Self { user_data: 0, res: 0, flags: 0 };
}

/// `struct __kernel_timespec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct Timespec {
    pub(super) seconds: i64,
    pub(super) nanos: i64,
}

/// `struct io_uring_getevents_arg`.
#[repr(C)]
pub(super) struct GetEvents {
    signals: u64,
    signals_size: u32,
    pad: u32,
    time: *const Timespec,
}

impl GetEvents {
    /// Arguments for waiting at most `time`.
    pub(super) fn within(time: Option<&Timespec>) -> Self {
        let time = time.map_or(ptr::null(), ptr::from_ref);
        Self { signals: 0, signals_size: 0, pad: 0, time }
    }
}

/// liburing's `struct io_uring`.
#[repr(C)]
pub(super) struct Uring {
    pub(super) sq: Sq,
    pub(super) cq: Cq,
    flags: c_uint,
    pub(super) ring_fd: c_int,
}

/// liburing's `struct io_uring_sq`: the submission queue. Its positions never wrap.
#[repr(C)]
pub(super) struct Sq {
    /// The position up to which the kernel has consumed entries.
    pub(super) khead: *const c_uint,
    ktail: *mut c_uint,
    kring_mask: *const c_uint,
    pub(super) kring_entries: *const c_uint,
    pub(super) kflags: *const c_uint,
    kdropped: *const c_uint,
    array: *mut c_uint,
    pub(super) sqes: *mut Sqe,
    /// The position up to which entries have been submitted to the kernel.
    pub(super) sqe_head: c_uint,
    /// The position up to which entries are filled in.
    pub(super) sqe_tail: c_uint,
    ring_sz: usize,
    ring_ptr: *mut c_void,
    pad: [c_uint; 4],
}

/// liburing's `struct io_uring_cq`.
#[repr(C)]
pub(super) struct Cq {
    /// The position up to which this thread has consumed completions.
    pub(super) khead: *const c_uint,
    /// The position up to which the kernel has written completions.
    pub(super) ktail: *const AtomicU32,
    pointers: [*mut c_void; 5],
    ring_sz: usize,
    ring_ptr: *mut c_void,
    pad: [c_uint; 4],
}

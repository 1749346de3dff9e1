//! Zero-copy sends, which pass memory to a socket by reference.
//!
//! ```text
//! pages ── vmsplice ──▶ pipe ── splice ──▶ socket
//! ```
//!
//! This saves one copy for readers of cached records, because the network card reads the cache
//! directly. The kernel does not report when it has finished with the pages, which is the reason
//! for [`LentBytes`](crate::rt::LentBytes)'s contract.
//!
//! The few bytes around the records go through the pipe too, so that they need no system calls of their
//! own. Their buffer is reused at once, so they are first copied to memory that keeps the same contract.

use std::{
    cell::{Cell, OnceCell, RefCell},
    fs::File,
    io, mem,
    os::fd::{BorrowedFd, OwnedFd, RawFd},
};

use rustix::io::Errno;
use rustix::pipe::{
    IoSliceRaw, PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice, vmsplice,
};
use smallvec::SmallVec;

use super::unsent::{PIPE_BYTES, STAGED_BYTES_MAX};
use crate::rt::{DmaBuf, OutgoingPiece, dma::DmaPool};

/// A core's pipe for zero-copy sends, if one is usable. It is empty between calls, so that all
/// connections can share it.
pub(super) struct Lender {
    pipe: OnceCell<Option<Pipe>>,
    /// The pool whose buffers are lent to sockets.
    pool: DmaPool,
}

pub(super) struct Pipe {
    reader: OwnedFd,
    writer: OwnedFd,
    /// `/dev/null`, for draining the bytes that a socket had no room for.
    sink: File,
    /// Whether draining failed. The pipe is then unusable, because its bytes would go to another
    /// connection.
    is_clogged: Cell<bool>,
    staging: RefCell<Staging>,
}

/// Memory for the copied pieces of zero-copy sends. Sockets refer to it, so each byte is written only once.
struct Staging {
    buf: DmaBuf,
    used: usize,
    pool: DmaPool,
}

/// The outcome of one attempt to send. The socket is full if it has taken less than it was offered.
pub(super) struct Attempt {
    pub(super) offered: usize,
    pub(super) sent: usize,
}

impl Lender {
    pub(super) fn new(pool: DmaPool) -> Self {
        Self { pipe: OnceCell::new(), pool }
    }

    /// The pipe for zero-copy sends, if the system allows them.
    pub(super) fn pipe(&self) -> Option<&Pipe> {
        let opened = self.pipe.get_or_init(|| match self.open() {
            Ok(pipe) => Some(pipe),
            Err(error) => {
                tracing::info!(
                    "zero-copy sends are unavailable, so fetch responses will be copied: {error}"
                );
                None
            }
        });
        opened.as_ref().filter(|pipe| !pipe.is_clogged.get())
    }

    fn open(&self) -> io::Result<Pipe> {
        self.pool.check_lending(rustix::param::page_size())?;
        Pipe::open(self.pool.clone())
    }
}

impl Pipe {
    /// Opens a pipe and tests that splicing works, which some sandboxes forbid.
    fn open(pool: DmaPool) -> io::Result<Self> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        fcntl_setpipe_size(&writer, PIPE_BYTES)?;
        let sink = File::options().write(true).open("/dev/null")?;
        let staging = RefCell::new(Staging::new(pool));
        let pipe = Self { reader, writer, sink, is_clogged: Cell::new(false), staging };
        let filled = pipe.fill(std::iter::once(OutgoingPiece::Copied(b"?")))?;
        pipe.empty(filled)?;
        Ok(pipe)
    }

    /// Sends as much of `run` as the pipe and the socket have room for. `unsent_bytes` includes what
    /// follows the run, for which the kernel may wait before it sends a partial TCP segment.
    ///
    /// The run's copied pieces must not exceed [`STAGED_BYTES_MAX`] in all.
    pub(super) fn send<'a>(
        &self,
        socket: RawFd,
        run: impl Iterator<Item = OutgoingPiece<'a>>,
        unsent_bytes: usize,
    ) -> io::Result<Attempt> {
        let offered = self.fill(run)?;
        // SAFETY: the caller's stream owns the descriptor and outlives the call.
        let socket = unsafe { BorrowedFd::borrow_raw(socket) };
        let more = if offered < unsent_bytes { SpliceFlags::MORE } else { SpliceFlags::empty() };
        let sent = splice(&self.reader, None, socket, None, offered, SpliceFlags::NONBLOCK | more);
        self.empty(offered - sent.unwrap_or(0))?;
        match sent {
            Ok(sent) => Ok(Attempt { offered, sent }),
            Err(Errno::AGAIN | Errno::INTR) => Ok(Attempt { offered, sent: 0 }),
            Err(error) => Err(error.into()),
        }
    }

    fn fill<'a>(&self, run: impl Iterator<Item = OutgoingPiece<'a>>) -> io::Result<usize> {
        let mut staging = self.staging.borrow_mut();
        if staging.used + STAGED_BYTES_MAX > STAGING_BYTES {
            let pool = staging.pool.clone();
            *staging = Staging::new(pool);
        }
        let Staging { buf, used, .. } = &mut *staging;
        let mut room: &mut [u8] = &mut buf[*used..];
        let mut vectors = SmallVec::<IoSliceRaw<'_>, 64>::new();
        for piece in run {
            let bytes: &[u8] = match piece {
                OutgoingPiece::Lent(lent) => lent.taken(),
                OutgoingPiece::Copied(bytes) => {
                    let (copy, later) = mem::take(&mut room).split_at_mut(bytes.len());
                    copy.copy_from_slice(bytes);
                    *used += bytes.len();
                    room = later;
                    &*copy
                }
            };
            vectors.push(IoSliceRaw::from_slice(bytes));
        }
        // SAFETY: this is the pipe's end for writing, so the bytes are only read.
        let filled = unsafe { vmsplice(&self.writer, &vectors, SpliceFlags::NONBLOCK) };
        Ok(filled?)
    }

    fn empty(&self, mut bytes: usize) -> io::Result<()> {
        self.is_clogged.set(true);
        while bytes > 0 {
            match splice(&self.reader, None, &self.sink, None, bytes, SpliceFlags::NONBLOCK)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                gone => bytes -= gone,
            }
        }
        self.is_clogged.set(false);
        Ok(())
    }
}

impl Staging {
    fn new(pool: DmaPool) -> Self {
        let buf = pool.get(STAGING_BYTES);
        buf.set_lent();
        Self { buf, used: 0, pool }
    }
}

/// The size of a staging buffer: enough for hundreds of responses before its pages are replaced.
const STAGING_BYTES: usize = 128 << 10;

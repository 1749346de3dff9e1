//! Zero-copy sends, which pass memory to a socket by reference.
//!
//! ```text
//! pages ── vmsplice ──▶ pipe ── splice ──▶ socket
//! ```
//!
//! This saves one copy for readers of cached records, because the network card reads the cache
//! directly. The kernel does not report when it has finished with the pages, which is the reason
//! for [`Lent`]'s contract.

use std::{
    cell::{Cell, OnceCell},
    fs::File,
    io,
    os::fd::{BorrowedFd, OwnedFd, RawFd},
    slice,
};

use rustix::io::Errno;
use rustix::pipe::{
    IoSliceRaw, PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice, vmsplice,
};

use crate::rt::{Lent, dma::DmaPool};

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
        self.pool.check_lending()?;
        Pipe::open()
    }
}

impl Pipe {
    /// Opens a pipe and tests that splicing works, which some sandboxes forbid.
    fn open() -> io::Result<Self> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        fcntl_setpipe_size(&writer, PIPE_BYTES)?;
        let sink = File::options().write(true).open("/dev/null")?;
        let pipe = Self { reader, writer, sink, is_clogged: Cell::new(false) };
        let filled = pipe.fill(b"?")?;
        pipe.empty(filled)?;
        Ok(pipe)
    }

    /// Sends as much of `lent` as the socket has room for, or returns `None` if it is full. With
    /// `more`, the kernel may wait for further bytes before it sends a partial TCP segment.
    pub(super) fn send(
        &self,
        socket: RawFd,
        lent: Lent<'_>,
        more: bool,
    ) -> io::Result<Option<usize>> {
        let filled = self.fill(lent.taken())?;
        // SAFETY: the caller's stream owns the descriptor and outlives the call.
        let socket = unsafe { BorrowedFd::borrow_raw(socket) };
        let more = if more { SpliceFlags::MORE } else { SpliceFlags::empty() };
        let sent = splice(&self.reader, None, socket, None, filled, SpliceFlags::NONBLOCK | more);
        self.empty(filled - sent.unwrap_or(0))?;
        match sent {
            Ok(sent) => Ok(Some(sent)),
            Err(Errno::AGAIN | Errno::INTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn fill(&self, bytes: &[u8]) -> io::Result<usize> {
        let vector = IoSliceRaw::from_slice(bytes);
        // SAFETY: this is the pipe's end for writing, so the bytes are only read.
        let filled =
            unsafe { vmsplice(&self.writer, slice::from_ref(&vector), SpliceFlags::NONBLOCK) };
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

/// The pipe's capacity: enough for 512 KiB that start anywhere in a page.
const PIPE_BYTES: usize = 1 << 20;

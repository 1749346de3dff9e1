//! TCP for the real runtime. The backend accepts, receives and waits for readiness. Sends use
//! `sendmsg`, because glommio has no vectored write, or [`Lender`] for zero copy. Only when the
//! socket is full does the backend send a piece itself, because glommio cannot wait for room
//! without sending.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    future::poll_fn,
    io, mem,
    net::{Shutdown, SocketAddr},
    os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd},
    rc::Rc,
    task::{Context, Poll, Waker},
};

use smallvec::SmallVec;
use socket2::{Domain, Protocol, SockRef, Socket, Type};

use super::{
    Core,
    lend::{Attempt, Lender},
    op::Counted,
    socket::{Bound, Connected},
    unsent::{IOV_MAX, Unsent},
};
use crate::rt::OutgoingPiece;

/// A bound socket, which listens once it is open.
pub(in crate::rt) struct Listener {
    accepting: Rc<Accepting>,
    local: SocketAddr,
    /// The core and backlog size to use when the listener is opened. `None` afterwards.
    closed: Cell<Option<(Rc<Core>, i32)>>,
}

/// A listening socket and the task that accepts from it. That task is never cancelled: glommio
/// would lose a connection that arrives meanwhile.
pub(super) struct Accepting {
    tcp: Bound,
    /// The socket's descriptor, which `tcp` owns.
    fd: RawFd,
    state: RefCell<Accepted>,
}

#[derive(Default)]
struct Accepted {
    /// Accepted connections that `accept` has not returned yet, possibly followed by an error.
    queue: VecDeque<io::Result<(Handoff, SocketAddr)>>,
    /// Whether the last accept failed. No more are attempted until the queue is empty.
    failed: bool,
    down: bool,
    /// The task that waits for a connection.
    taker: Option<Waker>,
    /// The accepting task, waiting for room.
    acceptor: Option<Waker>,
}

/// A connection that is being handed from one core to another.
pub(in crate::rt) struct Handoff {
    fd: OwnedFd,
    local: SocketAddr,
    peer: SocketAddr,
}

/// A connected socket.
pub(in crate::rt) struct Stream {
    /// Owns the descriptor. Borrowed only inside a poll.
    tcp: RefCell<Connected>,
    fd: RawFd,
    lender: Rc<Lender>,
    local: SocketAddr,
    peer: SocketAddr,
    /// The current value of SO_RCVLOWAT.
    low_water: Cell<usize>,
    down: Cell<bool>,
    /// Whether the connection was moved into a handoff, so that dropping must not close it.
    moved: bool,
}

impl Core {
    pub(in crate::rt) fn bind(
        self: &Rc<Self>,
        addr: SocketAddr,
        backlog: u32,
    ) -> io::Result<Listener> {
        let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
        // Without SO_REUSEPORT: a port that another process listens on must be an error.
        socket.set_reuse_address(true)?;
        socket.bind(&addr.into())?;
        let local = address(socket.local_addr()?)?;
        let fd = socket.as_raw_fd();
        let tcp = Bound::new(&self.driver, socket)?;
        let accepting = Rc::new(Accepting { tcp, fd, state: RefCell::default() });
        self.register(&accepting);
        let backlog = i32::try_from(backlog.max(1)).unwrap_or(i32::MAX);
        let closed = Cell::new(Some((Rc::clone(self), backlog)));
        Ok(Listener { accepting, local, closed })
    }

    pub(in crate::rt) async fn connect(&self, addr: SocketAddr) -> io::Result<Stream> {
        let tcp = Connected::connect(&self.driver, addr).await?;
        Stream::new(tcp, None, Rc::clone(self.lender()))
    }

    pub(in crate::rt) fn adopt(&self, handoff: Handoff) -> io::Result<Stream> {
        let Handoff { fd, local, peer } = handoff;
        let tcp = Connected::adopt(&self.driver, fd)?;
        Stream::new(tcp, Some((local, peer)), Rc::clone(self.lender()))
    }
}

impl Listener {
    /// Starts listening, unless the socket already listens.
    pub(in crate::rt) fn open(&self) -> io::Result<()> {
        let Some((core, backlog)) = self.closed.take() else { return Ok(()) };
        // SAFETY: the descriptor is open while `accepting` lives, which outlives this borrow.
        let fd = unsafe { BorrowedFd::borrow_raw(self.accepting.fd) };
        SockRef::from(&fd).listen(backlog)?;
        let counted = Counted::new(&core);
        let task = Rc::clone(&self.accepting);
        core.spawn(async move {
            task.run().await;
            drop(counted);
        });
        Ok(())
    }

    pub(in crate::rt) fn local_addr(&self) -> SocketAddr {
        self.local
    }

    pub(in crate::rt) async fn accept(&self) -> io::Result<(Handoff, SocketAddr)> {
        poll_fn(|cx| self.accepting.poll_take(cx)).await
    }

    pub(in crate::rt) fn shutdown(&self) {
        self.accepting.shutdown();
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl Accepting {
    /// Accepts until the socket is shut down.
    async fn run(&self) {
        while poll_fn(|cx| self.poll_room(cx)).await {
            let taker = match self.tcp.accept().await {
                Ok(socket) => match handoff(socket) {
                    Ok(accepted) => self.put(Ok(accepted)),
                    // The peer has already disconnected, so it has no address. Skip it.
                    Err(_) => None,
                },
                // The peer gave up before it was accepted.
                Err(e) if is_peers_fault(&e) => None,
                Err(e) => self.put(Err(e)),
            };
            if let Some(taker) = taker {
                taker.wake();
            }
        }
    }

    /// Waits for room in the queue of accepted connections. Returns false once the socket is shut
    /// down.
    fn poll_room(&self, cx: &Context<'_>) -> Poll<bool> {
        let mut state = self.state.borrow_mut();
        if state.down {
            return Poll::Ready(false);
        }
        let room = if state.failed { 1 } else { ACCEPTED_MAX };
        if state.queue.len() < room {
            state.failed = false;
            return Poll::Ready(true);
        }
        state.acceptor = Some(cx.waker().clone());
        Poll::Pending
    }

    fn put(&self, accepted: io::Result<(Handoff, SocketAddr)>) -> Option<Waker> {
        let mut state = self.state.borrow_mut();
        if state.down {
            return None;
        }
        state.failed = accepted.is_err();
        state.queue.push_back(accepted);
        state.taker.take()
    }

    fn poll_take(&self, cx: &Context<'_>) -> Poll<io::Result<(Handoff, SocketAddr)>> {
        let mut state = self.state.borrow_mut();
        if state.down {
            return Poll::Ready(Err(io::Error::from(io::ErrorKind::InvalidInput)));
        }
        let Some(accepted) = state.queue.pop_front() else {
            state.taker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let acceptor = state.acceptor.take();
        drop(state);
        if let Some(acceptor) = acceptor {
            acceptor.wake();
        }
        Poll::Ready(accepted)
    }

    /// Ends listening, also for an accept that is under way.
    pub(super) fn shutdown(&self) {
        let mut state = self.state.borrow_mut();
        if mem::replace(&mut state.down, true) {
            return;
        }
        let wakers = [state.taker.take(), state.acceptor.take()];
        let unwanted = mem::take(&mut state.queue);
        drop(state);
        drop(unwanted);
        // SAFETY: the descriptor is open while `self.tcp` lives, which outlives this borrow.
        let fd = unsafe { BorrowedFd::borrow_raw(self.fd) };
        if let Err(e) = SockRef::from(&fd).shutdown(Shutdown::Both)
            && e.kind() != io::ErrorKind::NotConnected
        {
            tracing::warn!(error = %e, "failed to shut down a listening socket");
        }
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

fn handoff(socket: Socket) -> io::Result<(Handoff, SocketAddr)> {
    let peer = address(socket.peer_addr()?)?;
    let local = address(socket.local_addr()?)?;
    Ok((Handoff { fd: socket.into(), local, peer }, peer))
}

impl Stream {
    fn new(
        tcp: Connected,
        addresses: Option<(SocketAddr, SocketAddr)>,
        lender: Rc<Lender>,
    ) -> io::Result<Self> {
        let (local, peer) = {
            // SAFETY: the descriptor is open while `tcp` lives, which outlives this borrow.
            let fd = unsafe { BorrowedFd::borrow_raw(tcp.as_raw_fd()) };
            let socket = SockRef::from(&fd);
            socket.set_tcp_nodelay(true)?;
            // The socket itself must be non-blocking, because splice has no flag that makes it so.
            socket.set_nonblocking(true)?;
            match addresses {
                Some(both) => both,
                None => (address(socket.local_addr()?)?, address(socket.peer_addr()?)?),
            }
        };
        Ok(Self {
            fd: tcp.as_raw_fd(),
            tcp: RefCell::new(tcp),
            lender,
            local,
            peer,
            low_water: Cell::new(1),
            down: Cell::new(false),
            moved: false,
        })
    }

    pub(in crate::rt) fn local_addr(&self) -> SocketAddr {
        self.local
    }

    pub(in crate::rt) fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    /// Receives with one system call if data has arrived, and with none while it has not. The
    /// backend registers for readiness as soon as a receive has drained the socket, and the next
    /// receive waits for that.
    pub(in crate::rt) async fn recv(&self, buf: &mut [u8], expect: usize) -> io::Result<usize> {
        poll_fn(|cx| self.poll_recv(cx, buf, expect)).await
    }

    #[inline]
    pub(in crate::rt) fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buf: &mut [u8],
        expect: usize,
    ) -> Poll<io::Result<usize>> {
        if buf.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let received = self.tcp.borrow_mut().poll_read(cx, buf);
        if received.is_pending() {
            self.set_low_water(expect.min(buf.len()));
        }
        received
    }

    /// Sets SO_RCVLOWAT so that the kernel wakes us only once `wanted` bytes have arrived, if that
    /// is worth a system call.
    fn set_low_water(&self, wanted: usize) {
        let low_water = match wanted {
            ..LOW_WATER_FROM => 1,
            _ => wanted.min(LOW_WATER_MAX),
        };
        if low_water == self.low_water.get() {
            return;
        }
        let value = libc::c_int::try_from(low_water).unwrap_or(1);
        // SAFETY: the option takes a C int, which is passed with its size.
        let result = unsafe {
            let size = libc::socklen_t::try_from(size_of_val(&value)).expect("an int is small");
            libc::setsockopt(
                self.fd,
                libc::SOL_SOCKET,
                libc::SO_RCVLOWAT,
                (&raw const value).cast(),
                size,
            )
        };
        // This is only a hint: a failure just causes more wake-ups.
        if result == 0 && low_water < self.low_water.replace(low_water) {
            self.tcp.borrow().low_water_lowered();
        }
    }

    pub(in crate::rt) async fn send_outgoing(
        &self,
        pieces: &[OutgoingPiece<'_>],
    ) -> io::Result<()> {
        if !pieces.iter().any(OutgoingPiece::is_lent) {
            return self.send(pieces.iter().map(OutgoingPiece::bytes)).await;
        }
        let mut rest = Unsent::new(pieces);
        loop {
            self.send_until_full(&mut rest)?;
            let Some(first) = rest.pieces().next() else { return Ok(()) };
            let bytes = first.bytes();
            let sent = self.send_piece(&bytes[..bytes.len().min(WAIT_BYTES)]).await?;
            rest.advance(sent);
        }
    }

    pub(in crate::rt) fn try_send_outgoing(
        &self,
        pieces: &[OutgoingPiece<'_>],
    ) -> io::Result<usize> {
        let mut rest = Unsent::new(pieces);
        let bytes = rest.bytes();
        self.send_until_full(&mut rest)?;
        Ok(bytes - rest.bytes())
    }

    /// Sends what fits into the socket now. Lent bytes are copied if zero-copy sends are unavailable.
    fn send_until_full(&self, rest: &mut Unsent<'_>) -> io::Result<()> {
        while rest.bytes() > 0 {
            let run = rest.next_run();
            let pieces = rest.pieces().take(run.pieces);
            let pipe = if run.is_lent { self.lender.pipe() } else { None };
            let Attempt { offered, sent } = match pipe {
                Some(pipe) => pipe.send(self.fd, pieces, rest.bytes())?,
                None => {
                    let copied = vectors(pieces.map(|piece| piece.bytes()));
                    let offered: usize = copied.iter().map(|vector| vector.iov_len).sum();
                    let sent = self.send_now(&copied, offered < rest.bytes())?;
                    Attempt { offered, sent: sent.unwrap_or(0) }
                }
            };
            rest.advance(sent);
            if sent < offered {
                break;
            }
        }
        Ok(())
    }

    /// Sends copies of all `bufs`.
    pub(in crate::rt) async fn send<'a>(
        &self,
        bufs: impl IntoIterator<Item = &'a [u8]>,
    ) -> io::Result<()> {
        let mut rest = vectors(bufs);
        let mut first = 0;
        while first < rest.len() {
            let sent = match self.send_now(&rest[first..], false)? {
                Some(sent) => sent,
                None => {
                    let libc::iovec { iov_base, iov_len } = rest[first];
                    // SAFETY: the vector was made from a slice that is borrowed meanwhile.
                    let piece = unsafe { std::slice::from_raw_parts(iov_base.cast(), iov_len) };
                    self.send_piece(piece).await?
                }
            };
            first += advance(&mut rest[first..], sent);
        }
        Ok(())
    }

    pub(in crate::rt) fn try_send(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        // SAFETY: on Unix, `IoSlice` is guaranteed to have the layout of `iovec`.
        let rest =
            unsafe { std::slice::from_raw_parts(bufs.as_ptr().cast::<libc::iovec>(), bufs.len()) };
        Ok(self.send_now(rest, false)?.unwrap_or(0))
    }

    /// Sends what fits into the socket now. Returns `None` if nothing fits. With `more`, the kernel may
    /// wait for further bytes before it sends a partial TCP segment.
    fn send_now(&self, rest: &[libc::iovec], more: bool) -> io::Result<Option<usize>> {
        let count = rest.len().min(IOV_MAX);
        loop {
            // SAFETY: `msghdr` is plain data for which all zeros is a value. The vectors point to
            // the caller's slices, which the kernel only reads, before it returns.
            let sent = unsafe {
                let mut message = std::mem::zeroed::<libc::msghdr>();
                message.msg_iov = rest.as_ptr().cast_mut();
                message.msg_iovlen = count;
                let more = if more { libc::MSG_MORE } else { 0 };
                let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL | more;
                libc::sendmsg(self.fd, &raw const message, flags)
            };
            if let Ok(sent) = usize::try_from(sent) {
                return Ok(Some(sent));
            }
            let e = io::Error::last_os_error();
            match e.kind() {
                io::ErrorKind::WouldBlock => return Ok(None),
                io::ErrorKind::Interrupted => {}
                _ => return Err(e),
            }
        }
    }

    /// Waits for room, and sends what then fits of one slice.
    async fn send_piece(&self, piece: &[u8]) -> io::Result<usize> {
        poll_fn(|cx| self.tcp.borrow_mut().poll_write(cx, piece)).await
    }

    pub(in crate::rt) fn shutdown(&self) {
        if !self.down.replace(true) {
            // SAFETY: the descriptor is open while `self.tcp` lives. An error means that the
            // connection is gone already.
            unsafe { libc::shutdown(self.fd, libc::SHUT_RDWR) };
        }
    }

    /// Hands the connection over with a duplicated descriptor, because the reactor may still poll
    /// the original.
    pub(in crate::rt) fn into_handoff(mut self) -> io::Result<Handoff> {
        self.set_low_water(1);
        // SAFETY: the descriptor is open while `self.tcp` lives, which outlives this borrow.
        let fd = unsafe { BorrowedFd::borrow_raw(self.fd) }.try_clone_to_owned()?;
        self.moved = true;
        Ok(Handoff { fd, local: self.local, peer: self.peer })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // Shut down now so that the peer notices: the reactor may keep the socket open until its
        // next turn.
        if !self.moved {
            self.shutdown();
        }
    }
}

#[inline]
fn vectors<'a>(bufs: impl IntoIterator<Item = &'a [u8]>) -> SmallVec<libc::iovec, 8> {
    let bufs = bufs.into_iter().filter(|b| !b.is_empty());
    bufs.map(|b| libc::iovec { iov_base: b.as_ptr().cast_mut().cast(), iov_len: b.len() }).collect()
}

/// Removes `sent` bytes from the front of `rest`. Returns the number of fully sent vectors.
fn advance(rest: &mut [libc::iovec], mut sent: usize) -> usize {
    let mut done = 0;
    for vector in rest {
        if sent < vector.iov_len {
            vector.iov_base = vector.iov_base.cast::<u8>().wrapping_add(sent).cast();
            vector.iov_len -= sent;
            break;
        }
        sent -= vector.iov_len;
        done += 1;
    }
    done
}

fn address(addr: socket2::SockAddr) -> io::Result<SocketAddr> {
    addr.as_socket().ok_or_else(|| io::Error::from(io::ErrorKind::AddrNotAvailable))
}

fn is_peers_fault(e: &io::Error) -> bool {
    matches!(
        e.raw_os_error(),
        Some(libc::ECONNABORTED | libc::EINTR | libc::EPROTO | libc::ENETDOWN | libc::EHOSTUNREACH)
    )
}

/// For fewer bytes than this, setting SO_RCVLOWAT saves too few wake-ups to matter.
const LOW_WATER_FROM: usize = 64 << 10;

/// The maximum SO_RCVLOWAT. With more, the kernel's buffer could fill up before we empty it.
const LOW_WATER_MAX: usize = 256 << 10;

/// When a zero-copy send finds the socket full, this many bytes are sent by copy in order to wait
/// for room.
const WAIT_BYTES: usize = 4 << 10;

/// Connections accepted ahead of their use; more wait in the kernel's backlog.
const ACCEPTED_MAX: usize = 64;

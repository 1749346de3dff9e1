//! Non-blocking TCP sockets whose tasks wait in epoll.

use std::{
    future::poll_fn,
    io::{self, Read as _},
    net::SocketAddr,
    os::fd::{AsFd, AsRawFd, RawFd},
    rc::Rc,
    task::{Context, Poll},
};

use socket2::{Domain, Protocol, Socket, Type};

use super::Executor;

/// A socket that is registered with a core's epoll instance. One task may read and one may write.
pub(in crate::rt::real) struct PolledSocket {
    socket: Socket,
    executor: Rc<Executor>,
    key: usize,
}

impl PolledSocket {
    pub(in crate::rt::real) fn new(executor: &Rc<Executor>, socket: Socket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let key = executor.poller.register(socket.as_fd())?;
        Ok(Self { socket, executor: Rc::clone(executor), key })
    }

    pub(in crate::rt::real) async fn connect(
        executor: &Rc<Executor>,
        addr: SocketAddr,
    ) -> io::Result<Self> {
        let kind = Type::STREAM.nonblocking();
        let socket = Socket::new(Domain::for_address(addr), kind, Some(Protocol::TCP))?;
        // Connect before registering, because epoll reports an unconnected socket as closed.
        match socket.connect(&addr.into()) {
            Err(e) if e.raw_os_error() != Some(libc::EINPROGRESS) => return Err(e),
            _ => {}
        }
        let connecting = Self::new(executor, socket)?;
        poll_fn(|cx| connecting.poll_connected(cx)).await?;
        Ok(connecting)
    }

    fn poll_connected(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        if let Some(error) = self.socket.take_error()? {
            return Poll::Ready(Err(error));
        }
        let mut readiness = self.executor.poller.readiness(self.key);
        match self.socket.peer_addr() {
            Err(e) if e.kind() == io::ErrorKind::NotConnected && !readiness.is_closed => {
                readiness.writer = Some(cx.waker().clone());
                Poll::Pending
            }
            result => Poll::Ready(result.map(drop)),
        }
    }

    pub(in crate::rt::real) fn poll_accept(&self, cx: &Context<'_>) -> Poll<io::Result<Socket>> {
        let accepted = attempt(|| self.socket.accept());
        if accepted.is_pending() {
            self.executor.poller.readiness(self.key).reader = Some(cx.waker().clone());
        }
        accepted.map_ok(|(socket, _)| socket)
    }

    /// Receives with one system call if data has arrived, and with none while it has not.
    pub(in crate::rt::real) fn poll_read(
        &self,
        cx: &Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut readiness = self.executor.poller.readiness(self.key);
        if !readiness.is_drained
            && let Poll::Ready(len) = attempt(|| (&self.socket).read(buf))?
        {
            // After a short read, more data causes a new event. An end of stream that arrived with
            // this data does not.
            readiness.is_drained = len > 0 && len < buf.len() && !readiness.is_closed;
            return Poll::Ready(Ok(len));
        }
        readiness.is_drained = true;
        readiness.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Makes a waiting receive check the socket again, although no event has come.
    pub(in crate::rt::real) fn retry_read(&self) {
        let mut readiness = self.executor.poller.readiness(self.key);
        readiness.is_drained = false;
        let reader = readiness.reader.take();
        drop(readiness);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    pub(in crate::rt::real) fn poll_write(
        &self,
        cx: &Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let sent = attempt(|| self.socket.send_with_flags(buf, libc::MSG_NOSIGNAL));
        if sent.is_pending() {
            self.executor.poller.readiness(self.key).writer = Some(cx.waker().clone());
        }
        sent
    }
}

impl AsRawFd for PolledSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

impl Drop for PolledSocket {
    fn drop(&mut self) {
        self.executor.poller.deregister(self.socket.as_fd(), self.key);
    }
}

/// Makes a non-blocking call. `Pending` means that it would block.
fn attempt<T>(mut call: impl FnMut() -> io::Result<T>) -> Poll<io::Result<T>> {
    loop {
        match call() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
            result => return Poll::Ready(result),
        }
    }
}

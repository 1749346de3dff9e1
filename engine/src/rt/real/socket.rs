//! The socket calls that wait, on either backend. All others are plain system calls, in `net`.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    os::fd::{AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd, RawFd},
    pin::Pin,
    task::{Context, Poll},
};

use futures_io::{AsyncRead, AsyncWrite};
use glommio::net::{TcpListener, TcpStream};
use socket2::Socket;

use super::{driver::Driver, epoll::PolledSocket, file::cause};

/// A bound socket.
pub(super) enum Bound {
    IoUring(TcpListener),
    Epoll(PolledSocket),
}

/// A connected socket.
pub(super) enum Connected {
    IoUring(TcpStream),
    Epoll(PolledSocket),
}

impl Bound {
    pub(super) fn new(driver: &Driver, socket: Socket) -> io::Result<Self> {
        Ok(match driver {
            Driver::IoUring => {
                // SAFETY: the descriptor is a bound socket that nothing else owns any more.
                Self::IoUring(unsafe { TcpListener::from_raw_fd(socket.into_raw_fd()) })
            }
            Driver::Epoll(executor) => Self::Epoll(PolledSocket::new(executor, socket)?),
        })
    }

    pub(super) async fn accept(&self) -> io::Result<Socket> {
        match self {
            Self::IoUring(tcp) => {
                let stream = tcp.shared_accept().await.map_err(cause)?.bind_to_executor();
                // SAFETY: the descriptor is open while `stream` lives, which outlives this borrow.
                let fd = unsafe { BorrowedFd::borrow_raw(stream.as_raw_fd()) };
                // Duplicate the descriptor, because glommio returns it only as a stream bound to
                // this core.
                fd.try_clone_to_owned().map(Socket::from)
            }
            Self::Epoll(socket) => poll_fn(|cx| socket.poll_accept(cx)).await,
        }
    }
}

impl Connected {
    pub(super) async fn connect(driver: &Driver, addr: SocketAddr) -> io::Result<Self> {
        Ok(match driver {
            Driver::IoUring => Self::IoUring(TcpStream::connect(addr).await?),
            Driver::Epoll(executor) => Self::Epoll(PolledSocket::connect(executor, addr).await?),
        })
    }

    pub(super) fn adopt(driver: &Driver, fd: OwnedFd) -> io::Result<Self> {
        Ok(match driver {
            // SAFETY: the descriptor is a connected socket, which the stream owns from now on.
            Driver::IoUring => Self::IoUring(unsafe { TcpStream::from_raw_fd(fd.into_raw_fd()) }),
            Driver::Epoll(executor) => Self::Epoll(PolledSocket::new(executor, fd.into())?),
        })
    }

    #[inline]
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::IoUring(tcp) => Pin::new(tcp).poll_read(cx, buf),
            Self::Epoll(socket) => socket.poll_read(cx, buf),
        }
    }

    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::IoUring(tcp) => Pin::new(tcp).poll_write(cx, buf),
            Self::Epoll(socket) => socket.poll_write(cx, buf),
        }
    }

    /// Call this after lowering SO_RCVLOWAT. Kernels before 4.18, which have no io_uring, report no event
    /// for bytes that were too few until then.
    pub(super) fn low_water_lowered(&self) {
        if let Self::Epoll(socket) = self {
            socket.retry_read();
        }
    }
}

impl AsRawFd for Connected {
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Self::IoUring(tcp) => tcp.as_raw_fd(),
            Self::Epoll(socket) => socket.as_raw_fd(),
        }
    }
}

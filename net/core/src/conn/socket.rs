//! The socket of a connection, with TLS or without.
//!
//! After the handshake, only responses cause writes: TLS's own messages, such as key updates, wait
//! in its buffer for the next response. That keeps receiving cancel-safe.

mod session;

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use engine::rt::{OutgoingPiece, Stream, StreamHandoff};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use security::client::server_name;
use security::tls::rustls::pki_types::CertificateDer;
use security::tls::rustls::{AlertDescription, ClientConfig, Error, ServerConfig};
use smallvec::SmallVec;

use self::session::{OVERHEAD_BYTES, RECORD_BYTES, front};
use crate::calls::connections::TlsSession;

/// A connected socket; clones share it.
#[derive(Clone)]
pub enum Socket {
    Plain(Stream),
    Tls(Rc<TlsSocket>),
}

/// A socket whose TLS handshake is complete.
pub struct TlsSocket {
    stream: Stream,
    session: RefCell<TlsSession>,
    buffer: TlsBuffer,
}

/// The memory that TLS records pass through; clones share it. Nothing stays in it beyond one poll, so one
/// buffer serves all connections of a core, and a slow connection holds none of it.
#[derive(Clone, Default)]
pub struct TlsBuffer(Rc<RefCell<Vec<u8>>>);

/// Why a TLS handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum TlsHandshakeError {
    #[error("disconnected during the TLS handshake")]
    Closed,
    #[error("sent a request without TLS; set security.protocol to {0} in the client")]
    Plaintext(&'static str),
    #[error("sent an HTTP request; this port speaks the Kafka protocol over TLS")]
    Http,
    #[error(
        "does not trust this broker's certificate ({0:?}); give the client its CA as \
         ssl.truststore.location or ssl.ca.location, and connect to a name that the certificate has"
    )]
    Untrusted(AlertDescription),
    #[error("failed the TLS handshake: {}", security::tls::explain(.0))]
    Rejected(Error),
    #[error("had an I/O error during the TLS handshake: {0}")]
    Broken(#[from] io::Error),
}

impl Socket {
    /// As [`Stream::recv`].
    pub async fn recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.recv(buf).await,
            Self::Tls(secured) => secured.recv(buf).await,
        }
    }

    /// As [`Stream::recv_hint`].
    pub(crate) async fn recv_hint(&self, buf: &mut [u8], expect: usize) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.recv_hint(buf, expect).await,
            Self::Tls(secured) => secured.recv(buf).await,
        }
    }

    /// As [`Stream::poll_recv`].
    #[inline]
    pub(super) fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buf: &mut [u8],
        expect: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(stream) => stream.poll_recv(cx, buf, expect),
            Self::Tls(secured) => secured.poll_recv(cx, buf),
        }
    }

    /// Whether [`Self::rest`] has memory to release.
    pub(super) fn has_spare_memory(&self) -> bool {
        matches!(self, Self::Tls(secured) if secured.session.borrow().buffer_bytes() > IDLE_BYTES_MAX)
    }

    /// Releases the buffers of an idle connection.
    pub(super) fn rest(&self) {
        if let Self::Tls(secured) = self {
            secured.session.borrow_mut().rest();
        }
    }

    /// Sends these bytes.
    pub async fn send(&self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.send(&[bytes]).await,
            Self::Tls(secured) => secured.send(&[OutgoingPiece::Copied(bytes)]).await,
        }
    }

    /// As [`Stream::send_outgoing`].
    pub(super) async fn send_outgoing(&self, pieces: &[OutgoingPiece<'_>]) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.send_outgoing(pieces).await,
            Self::Tls(secured) => secured.send(pieces).await,
        }
    }

    /// As [`Stream::shutdown`].
    pub(super) async fn shutdown(&self) {
        match self {
            Self::Plain(stream) => stream.shutdown().await,
            Self::Tls(secured) => {
                secured.say_goodbye();
                secured.stream.shutdown().await;
            }
        }
    }

    /// As [`Stream::into_handoff`], with the state of TLS.
    pub(super) fn into_handoff(self) -> io::Result<(StreamHandoff, Option<Box<TlsSession>>)> {
        let secured = match self {
            Self::Plain(stream) => return Ok((stream.into_handoff()?, None)),
            Self::Tls(secured) => Rc::into_inner(secured),
        };
        let TlsSocket { stream, session, .. } = secured
            .ok_or_else(|| io::Error::other("the socket is still in use on its old core"))?;
        Ok((stream.into_handoff()?, Some(Box::new(session.into_inner()))))
    }

    /// Rebuilds the socket from what [`Self::into_handoff`] returned on another core.
    pub(super) fn resume(stream: Stream, tls: Option<Box<TlsSession>>, buffer: &TlsBuffer) -> Self {
        match tls {
            None => Self::Plain(stream),
            Some(session) => Self::Tls(Rc::new(TlsSocket::new(stream, *session, buffer.clone()))),
        }
    }
}

impl TlsSocket {
    /// Performs the server side of the TLS handshake. `protocol` is the `security.protocol` that
    /// clients need, for error messages.
    pub async fn accept(
        stream: Stream,
        config: Arc<ServerConfig>,
        protocol: &'static str,
        buffer: TlsBuffer,
    ) -> Result<Self, TlsHandshakeError> {
        Self::accept_in_turn(stream, config, protocol, buffer, &at_once).await
    }

    /// Like [`TlsSocket::accept`]. It awaits `turn` when the client's hello has arrived, because signing the
    /// response to that is costly.
    pub(super) async fn accept_in_turn<'t>(
        stream: Stream,
        config: Arc<ServerConfig>,
        protocol: &'static str,
        buffer: TlsBuffer,
        turn: &dyn Fn() -> LocalBoxFuture<'t, ()>,
    ) -> Result<Self, TlsHandshakeError> {
        let secured = Self::new(
            stream,
            TlsSession::server(config).map_err(TlsHandshakeError::Rejected)?,
            buffer,
        );
        let check = |first: &[u8]| match first {
            [0, ..] => Err(TlsHandshakeError::Plaintext(protocol)),
            head if head.starts_with(b"GET ") => Err(TlsHandshakeError::Http),
            _ => Ok(()),
        };
        secured.shake(check, turn).await?;
        Ok(secured)
    }

    /// Performs the client side of the TLS handshake with `host`.
    pub async fn connect(
        stream: Stream,
        config: Arc<ClientConfig>,
        host: &str,
    ) -> Result<Self, String> {
        let name = server_name(host).map_err(|error| error.to_string())?;
        let session = TlsSession::client(config, name).map_err(|error| error.to_string())?;
        let secured = Self::new(stream, session, TlsBuffer::default());
        let outcome = secured.shake(|_| Ok(()), &at_once).await;
        match outcome {
            Ok(()) => Ok(secured),
            Err(TlsHandshakeError::Untrusted(alert)) => {
                Err(format!("it rejects the certificate of this node ({alert:?})"))
            }
            Err(TlsHandshakeError::Closed) => {
                Err("it closed the connection during the TLS handshake".into())
            }
            Err(why) => Err(format!("no TLS: {why}")),
        }
    }

    fn new(stream: Stream, session: TlsSession, buffer: TlsBuffer) -> Self {
        Self { stream, session: RefCell::new(session), buffer }
    }

    /// The certificates that the client has sent, its own first.
    pub(super) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let session = self.session.borrow();
        let chain = session.state().peer_certificates().unwrap_or_default();
        chain.iter().map(|certificate| certificate.clone().into_owned()).collect()
    }

    /// Runs the TLS handshake. `check` inspects the first bytes received.
    async fn shake<'t>(
        &self,
        check: impl FnOnce(&[u8]) -> Result<(), TlsHandshakeError>,
        turn: &dyn Fn() -> LocalBoxFuture<'t, ()>,
    ) -> Result<(), TlsHandshakeError> {
        let (mut check, mut has_sent) = (Some(check), false);
        loop {
            // After a failure this sends the alert, so that the peer learns the reason.
            let output = self.session.borrow_mut().take_output();
            has_sent |= !output.is_empty();
            self.send_records(output).await?;
            match self.session.borrow().pending.failure.clone() {
                Some(Error::AlertReceived(alert)) => {
                    return Err(TlsHandshakeError::Untrusted(alert));
                }
                Some(error) => return Err(TlsHandshakeError::Rejected(error)),
                None => {}
            }
            if !self.session.borrow().state().is_handshaking() {
                return Ok(());
            }
            // The core's buffer must not be held during the wait for a turn.
            let receive = poll_fn(|cx| self.poll_records(cx, 0, |_, records| records.to_vec()));
            let mut records = receive.await?.ok_or(TlsHandshakeError::Closed)?;
            check.take().map_or(Ok(()), |check| check(&records))?;
            // A handshake that has begun is finished first, so that its client does not time out.
            if !has_sent {
                turn().await;
            }
            self.session.borrow_mut().decrypt(&mut records, &mut []);
        }
    }

    async fn recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        poll_fn(|cx| self.poll_recv(cx, buf)).await
    }

    fn poll_recv(&self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let room = buf.len();
        loop {
            if let Some(len) = self.session.borrow_mut().read(buf)? {
                return Poll::Ready(Ok(len));
            }
            let polled =
                self.poll_records(cx, room, |session, records| session.decrypt(records, buf));
            match ready!(polled)? {
                None => return Poll::Ready(Ok(0)),
                Some(0) => {}
                Some(len) => return Poll::Ready(Ok(len)),
            }
        }
    }

    /// Receives once, and passes the bytes to `decrypt`. `None` means that the peer has disconnected.
    /// It receives little more than `room` bytes, because the session must keep the surplus.
    fn poll_records<T>(
        &self,
        cx: &mut Context<'_>,
        room: usize,
        decrypt: impl FnOnce(&mut TlsSession, &mut [u8]) -> T,
    ) -> Poll<io::Result<Option<T>>> {
        let (mut session, mut buffer) = (self.session.borrow_mut(), self.buffer.0.borrow_mut());
        let gap = session.partial.len();
        let size = room.clamp(RECORD_BYTES, RECEIVE_BYTES_MAX).max(gap) + OVERHEAD_BYTES;
        let records = front(&mut buffer, size);
        // The stream keeps the waker, so the receive need not outlive this poll.
        let polled = pin!(self.stream.recv(&mut records[gap..])).poll(cx);
        Poll::Ready(Ok(match ready!(polled)? {
            0 => None,
            len => Some(decrypt(&mut session, &mut records[..gap + len])),
        }))
    }

    async fn send(&self, pieces: &[OutgoingPiece<'_>]) -> io::Result<()> {
        let mut slices = SmallVec::<IoSlice<'_>, 8>::new();
        slices.extend(
            pieces.iter().map(OutgoingPiece::bytes).filter(|it| !it.is_empty()).map(IoSlice::new),
        );
        let mut rest = slices.as_mut_slice();
        while !rest.is_empty() {
            let (taken, unsent) = self.send_at_once(rest)?;
            IoSlice::advance_slices(&mut rest, taken);
            self.send_records(unsent).await?;
        }
        Ok(())
    }

    /// Encrypts the first bytes of `pieces`, and sends them without waiting. Returns their number, and a
    /// copy of what the socket has no room for, because nothing may stay borrowed during a wait.
    fn send_at_once(&self, pieces: &[IoSlice<'_>]) -> io::Result<(usize, Vec<u8>)> {
        let mut buffer = self.buffer.0.borrow_mut();
        let (taken, records) = self.session.borrow_mut().encrypt(pieces, &mut buffer)?;
        let sent = self.stream.try_send(&[IoSlice::new(records)])?;
        Ok((taken, records[sent..].to_vec()))
    }

    async fn send_records(&self, records: Vec<u8>) -> io::Result<()> {
        if records.is_empty() { Ok(()) } else { self.stream.send(&[&records]).await }
    }

    /// Sends `close_notify` or the alert about a failure, if the socket accepts it without waiting.
    fn say_goodbye(&self) {
        let mut session = self.session.borrow_mut();
        session.close();
        let _ = self.send_records(session.take_output()).now_or_never();
    }
}

fn at_once() -> LocalBoxFuture<'static, ()> {
    Box::pin(async {})
}

/// An idle connection is not woken to release this little.
const IDLE_BYTES_MAX: usize = 1 << 10;
/// Bytes to receive at a time: few enough to be still in the processor's cache when they are decrypted.
const RECEIVE_BYTES_MAX: usize = 256 << 10;

#[cfg(test)]
mod tests;

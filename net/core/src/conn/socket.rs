//! The socket of a connection, with TLS or without.
//!
//! After the handshake, only responses cause writes: TLS's own messages, such as key updates, wait
//! in its buffer for the next response. That keeps receiving cancel-safe.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::rc::Rc;
use std::sync::Arc;

use engine::rt::{Outgoing, Stream, StreamHandoff};
use futures_util::FutureExt;
use security::client::server_name;
use security::tls::rustls::pki_types::CertificateDer;
use security::tls::rustls::{
    AlertDescription, ClientConfig, ClientConnection, Connection, Error, ServerConfig,
    ServerConnection,
};

use crate::calls::connections::TlsSession;

/// A connected socket; clones share it.
#[derive(Clone)]
pub enum Socket {
    Plain(Stream),
    Tls(Rc<Secured>),
}

/// A socket whose TLS handshake is complete.
pub struct Secured {
    stream: Stream,
    session: RefCell<TlsSession>,
}

/// A session's receive buffer while a receive waits, because the session must not stay borrowed meanwhile.
/// It returns on drop, so a cancelled receive keeps it too.
struct Receiving<'a> {
    session: &'a RefCell<TlsSession>,
    buffer: Vec<u8>,
    filled: usize,
}

/// Why a TLS handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum NoTls {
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
    Refused(Error),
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

    /// Whether [`Self::rest`] has memory to release.
    pub(super) fn has_spare_memory(&self) -> bool {
        matches!(self, Self::Tls(secured) if secured.session.borrow().received.len() > CHUNK_MIN)
    }

    /// Releases the receive buffer of an idle connection.
    pub(super) fn rest(&self) {
        if let Self::Tls(secured) = self
            && let session = &mut *secured.session.borrow_mut()
            && session.unread.is_empty()
        {
            (session.received, session.unread) = (Vec::new(), 0..0);
        }
    }

    /// Sends these bytes.
    pub async fn send(&self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.send(&[bytes]).await,
            Self::Tls(secured) => secured.send(&[Outgoing::Copied(bytes)]).await,
        }
    }

    /// As [`Stream::send_outgoing`].
    pub(super) async fn send_outgoing(&self, pieces: &[Outgoing<'_>]) -> io::Result<()> {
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
        let Secured { stream, session, .. } = secured
            .ok_or_else(|| io::Error::other("the socket is still in use on its old core"))?;
        Ok((stream.into_handoff()?, Some(Box::new(session.into_inner()))))
    }

    /// Rebuilds the socket from what [`Self::into_handoff`] returned on another core.
    pub(super) fn resume(stream: Stream, tls: Option<Box<TlsSession>>) -> Self {
        match tls {
            None => Self::Plain(stream),
            Some(session) => Self::Tls(Rc::new(Secured::with(stream, *session))),
        }
    }
}

impl Secured {
    /// Performs the server side of the TLS handshake. `protocol` is the `security.protocol` that
    /// clients need, for error messages.
    pub async fn accept(
        stream: Stream,
        config: Arc<ServerConfig>,
        protocol: &'static str,
    ) -> Result<Self, NoTls> {
        let mut tls = Connection::from(ServerConnection::new(config).map_err(NoTls::Refused)?);
        shake(&stream, &mut tls, |first| match first {
            [0, ..] => Err(NoTls::Plaintext(protocol)),
            head if head.starts_with(b"GET ") => Err(NoTls::Http),
            _ => Ok(()),
        })
        .await?;
        Ok(Self::new(stream, tls))
    }

    /// Performs the client side of the TLS handshake with `host`.
    pub async fn connect(
        stream: Stream,
        config: Arc<ClientConfig>,
        host: &str,
    ) -> Result<Self, String> {
        let name = server_name(host).map_err(|error| error.to_string())?;
        let tls = ClientConnection::new(config, name).map_err(|error| error.to_string())?;
        let mut tls = Connection::from(tls);
        match shake(&stream, &mut tls, |_| Ok(())).await {
            Ok(()) => Ok(Self::new(stream, tls)),
            Err(NoTls::Untrusted(alert)) => {
                Err(format!("it rejects the certificate of this node ({alert:?})"))
            }
            Err(NoTls::Closed) => Err("it closed the connection during the TLS handshake".into()),
            Err(why) => Err(format!("no TLS: {why}")),
        }
    }

    fn new(stream: Stream, mut tls: Connection) -> Self {
        tls.set_buffer_limit(Some(SEND_BYTES));
        Self::with(stream, TlsSession { tls, received: Vec::new(), unread: 0..0 })
    }

    fn with(stream: Stream, session: TlsSession) -> Self {
        Self { stream, session: RefCell::new(session) }
    }

    /// The client's own certificate, if it has one.
    pub(super) fn certificate(&self) -> Option<CertificateDer<'static>> {
        let session = self.session.borrow();
        session.tls.peer_certificates()?.first().map(|certificate| certificate.clone().into_owned())
    }

    async fn recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(len) = self.session.borrow_mut().read(buf)? {
                return Ok(len);
            }
            let mut receiving = Receiving::begin(&self.session);
            receiving.filled = self.stream.recv(&mut receiving.buffer).await?;
            if receiving.filled == 0 {
                return Ok(0);
            }
        }
    }

    async fn send(&self, pieces: &[Outgoing<'_>]) -> io::Result<()> {
        for piece in pieces {
            let mut rest = piece.bytes();
            while !rest.is_empty() {
                let taken = self.session.borrow_mut().tls.writer().write(rest)?;
                rest = &rest[taken..];
                if !rest.is_empty() {
                    self.flush().await?;
                }
            }
        }
        self.flush().await
    }

    /// Sends the encrypted records from the buffers of rustls. Only bytes that the socket has no
    /// room for are copied, because the session must not stay borrowed while this waits.
    async fn flush(&self) -> io::Result<()> {
        let mut left = Vec::new();
        {
            let tls = &mut self.session.borrow_mut().tls;
            while tls.wants_write() && tls.write_tls(&mut AtOnce(&self.stream))? > 0 {}
            while tls.wants_write() {
                tls.write_tls(&mut left)?;
            }
        }
        if left.is_empty() { Ok(()) } else { self.stream.send(&[&left]).await }
    }

    /// Sends TLS `close_notify`, if the socket accepts it without waiting.
    fn say_goodbye(&self) {
        let mut sealed = Vec::new();
        let mut session = self.session.borrow_mut();
        session.tls.send_close_notify();
        if session.tls.write_tls(&mut sealed).is_ok() {
            let _ = self.stream.send(&[&sealed]).now_or_never();
        }
    }
}

/// Runs the TLS handshake. The callback inspects the first bytes received.
async fn shake(
    stream: &Stream,
    tls: &mut Connection,
    look: impl FnOnce(&[u8]) -> Result<(), NoTls>,
) -> Result<(), NoTls> {
    let mut chunk = vec![0; HANDSHAKE_CHUNK];
    let mut look = Some(look);
    loop {
        send_tls_output(stream, tls).await?;
        if !tls.is_handshaking() {
            return Ok(());
        }
        let len = stream.recv(&mut chunk).await?;
        if let Some(look) = look.take() {
            look(&chunk[..len])?;
        }
        if len == 0 {
            return Err(NoTls::Closed);
        }
        let mut received = &chunk[..len];
        let mut outcome = Ok(());
        while !received.is_empty() && outcome.is_ok() {
            tls.read_tls(&mut received)?;
            outcome = tls.process_new_packets().map(drop);
        }
        if let Err(error) = outcome {
            // Send the alert, so that the peer learns the reason.
            send_tls_output(stream, tls).await?;
            return Err(match error {
                Error::AlertReceived(alert) => NoTls::Untrusted(alert),
                error => NoTls::Refused(error),
            });
        }
    }
}

/// Sends the pending TLS messages.
async fn send_tls_output(stream: &Stream, tls: &mut Connection) -> io::Result<()> {
    let mut output = Vec::new();
    while tls.wants_write() {
        tls.write_tls(&mut output)?;
    }
    if output.is_empty() { Ok(()) } else { stream.send(&[&output]).await }
}

impl TlsSession {
    /// Reads plaintext from the bytes received so far. `Some(0)` is the end of the stream; `None`
    /// means that more bytes are needed.
    fn read(&mut self, buf: &mut [u8]) -> io::Result<Option<usize>> {
        loop {
            match self.tls.reader().read(buf) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                outcome => return outcome.map(Some),
            }
            let mut rest = &self.received[self.unread.clone()];
            if rest.is_empty() {
                return Ok(None);
            }
            self.unread.start += self.tls.read_tls(&mut rest)?;
            self.tls.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl<'a> Receiving<'a> {
    /// Takes the buffer, all of which is decrypted. It grows if the last receive has filled it.
    fn begin(session: &'a RefCell<TlsSession>) -> Self {
        let TlsSession { received, unread, .. } = &mut *session.borrow_mut();
        let mut buffer = std::mem::take(received);
        if std::mem::take(unread).end == buffer.len() && buffer.len() < CHUNK_MAX {
            buffer = vec![0; (4 * buffer.len()).max(CHUNK_MIN)];
        }
        Self { session, buffer, filled: 0 }
    }
}

impl Drop for Receiving<'_> {
    fn drop(&mut self) {
        let mut session = self.session.borrow_mut();
        (session.received, session.unread) = (std::mem::take(&mut self.buffer), 0..self.filled);
    }
}

/// A writer that writes only what the socket accepts without waiting.
struct AtOnce<'a>(&'a Stream);

impl Write for AtOnce<'_> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.0.try_send(&[IoSlice::new(buf)])
    }

    fn write_vectored(&mut self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_send(bufs)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The receive buffer for handshakes; a client's messages usually fit.
const HANDSHAKE_CHUNK: usize = 4 << 10;
/// The receive buffer of a new or idle connection.
const CHUNK_MIN: usize = 1 << 10;
/// The receive buffer under load: four TLS records.
const CHUNK_MAX: usize = 64 << 10;
/// Encrypted bytes to send at a time: few enough to be still in the processor's cache when the
/// kernel copies them.
const SEND_BYTES: usize = 128 << 10;

#[cfg(test)]
mod tests;

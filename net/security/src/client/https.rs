//! Connects `ureq` through our own TLS code, so that an identity provider's certificate is verified
//! like a broker's: with the same stores, rules and error messages.

use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::ClientConfig;
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};

use super::TlsStream;

/// Opens the connections of one request and its redirects.
#[derive(Debug)]
pub(super) struct Connections {
    tls: Option<Arc<ClientConfig>>,
    /// Set once a connection has used TLS; all later ones must use it too.
    is_secure: AtomicBool,
}

impl Connections {
    pub(super) fn new(tls: Option<Arc<ClientConfig>>) -> Self {
        Self { tls, is_secure: AtomicBool::new(false) }
    }
}

impl Connector for Connections {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Self::Out>, Error> {
        let was_secure = self.is_secure.fetch_or(details.needs_tls(), Ordering::Relaxed);
        if was_secure && !details.needs_tls() {
            return Err(Error::RequireHttpsOnly(details.uri.to_string()));
        }
        let socket = TcpConnector::default().connect(details, None::<()>)?;
        let socket = socket.ok_or(Error::ConnectionFailed)?.boxed();
        if !details.needs_tls() {
            return Ok(Some(socket));
        }
        let config = self.tls.as_ref().ok_or(Error::Tls("there is no trust store for https"))?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let mut socket = TransportAdapter::new(socket, Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        let stream = TlsStream::open(socket, host, config)?;
        let limits = details.config;
        let buffers = LazyBuffers::new(limits.input_buffer_size(), limits.output_buffer_size());
        Ok(Some(Secured { stream, buffers }.boxed()))
    }
}

struct Secured {
    stream: TlsStream<TransportAdapter>,
    buffers: LazyBuffers,
}

impl Transport for Secured {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.below_mut().set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.below_mut().set_timeout(timeout);
        let len = match self.stream.read(self.buffers.input_append_buf()) {
            // Many servers close without a TLS close_notify, so treat that as the end of the data. This is
            // safe: a truncated document is not valid JSON.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => 0,
            read => read?,
        };
        self.buffers.input_appended(len);
        Ok(len > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.below_mut().get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for Secured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secured").finish_non_exhaustive()
    }
}

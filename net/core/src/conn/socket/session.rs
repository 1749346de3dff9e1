//! The TLS state of one connection, without I/O.
//!
//! Every complete record is decrypted as soon as it is received. So between receives a session holds
//! only an incomplete record, and the plaintext that the last caller had no room for.

use std::io::{self, BufRead, Read};
use std::sync::Arc;

use security::tls::rustls::pki_types::ServerName;
use security::tls::rustls::{
    ClientConfig, ClientConnection, CommonState, Connection, Error, InvalidMessage, ServerConfig,
    ServerConnection,
};

use crate::calls::connections::{TlsPending, TlsSession};

impl TlsSession {
    pub(super) fn server(config: Arc<ServerConfig>) -> Result<Self, Error> {
        Ok(Self::new(ServerConnection::new(config)?.into()))
    }

    pub(super) fn client(
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> Result<Self, Error> {
        Ok(Self::new(ClientConnection::new(config, name)?.into()))
    }

    fn new(mut tls: Connection) -> Self {
        tls.set_buffer_limit(Some(SEND_BYTES));
        Self { tls, pending: TlsPending::default() }
    }

    /// Reads what earlier receives have left: plaintext first, and then the end of the stream
    /// (`Some(0)`) or the failure. `None` means that more bytes are needed.
    pub(super) fn read(&mut self, buf: &mut [u8]) -> io::Result<Option<usize>> {
        if !self.pending.plaintext.is_empty() || buf.is_empty() {
            return self.pending.plaintext.read(buf).map(Some);
        }
        self.check()?;
        Ok(self.pending.is_closed.then_some(0))
    }

    /// Decrypts the received bytes into `buf`, and returns how much of it they fill.
    pub(super) fn decrypt(&mut self, mut records: &[u8], buf: &mut [u8]) -> usize {
        let Self { tls, pending } = self;
        let mut filled = 0;
        while !records.is_empty() && pending.failure.is_none() && !pending.is_closed {
            pending.failure = match tls.read_tls(&mut records) {
                Ok(_) => tls.process_new_packets().err(),
                Err(_) => Some(InvalidMessage::HandshakePayloadTooLarge.into()),
            };
            let mut reader = tls.reader();
            while let Ok(plaintext) = reader.fill_buf() {
                let len = plaintext.len();
                if len == 0 {
                    pending.is_closed = true;
                    break;
                }
                filled += pending.deliver(plaintext, &mut buf[filled..]);
                reader.consume(len);
            }
        }
        filled
    }

    /// Queues `close_notify`, unless the alert about a failure stands in its place.
    pub(super) fn close(&mut self) {
        self.tls.send_close_notify();
    }

    /// Takes the records that wait to be sent.
    pub(super) fn take_output(&mut self) -> Vec<u8> {
        let mut output = Vec::new();
        while self.tls.wants_write() {
            self.tls.write_tls(&mut output).expect("a vector accepts all bytes");
        }
        output
    }

    /// Releases the memory that holds no bytes.
    pub(super) fn rest(&mut self) {
        self.pending.plaintext.shrink_to_fit();
    }

    /// The memory of the session's own receive buffers.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.pending.plaintext.capacity()
    }

    pub(super) fn state(&self) -> &CommonState {
        &self.tls
    }

    fn check(&self) -> io::Result<()> {
        match &self.pending.failure {
            None => Ok(()),
            Some(error) => Err(io::Error::other(error.clone())),
        }
    }
}

impl TlsPending {
    /// Copies `plaintext` into `room`, and keeps what does not fit. Returns the number of bytes copied.
    fn deliver(&mut self, plaintext: &[u8], room: &mut [u8]) -> usize {
        let (now, later) = plaintext.split_at(plaintext.len().min(room.len()));
        room[..now.len()].copy_from_slice(now);
        if !later.is_empty() {
            self.plaintext.extend(later);
        }
        now.len()
    }
}

/// The first `len` bytes of `buffer`, which grows by pages if it is shorter.
pub(super) fn front(buffer: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if buffer.len() < len {
        let size = len.next_multiple_of(4 << 10);
        buffer.reserve_exact(size - buffer.len());
        buffer.resize(size, 0);
    }
    &mut buffer[..len]
}

/// The most plaintext that one TLS record holds.
pub(super) const RECORD_BYTES: usize = 16 << 10;
/// Room for what TLS adds to the plaintext of one call: up to 29 bytes for each record, and key updates.
pub(super) const OVERHEAD_BYTES: usize = 1 << 10;
/// Bytes to encrypt at a time: few enough to be still in the processor's cache when the kernel copies
/// them.
const SEND_BYTES: usize = 128 << 10;

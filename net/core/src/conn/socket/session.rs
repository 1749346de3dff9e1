//! The TLS state of one connection, without I/O.
//!
//! Every complete record is decrypted as soon as it is received. So between receives a session holds
//! only an incomplete record, and the plaintext that the last caller had no room for.
//!
//! rustls decrypts in our buffer. Version 0.23 still passes each record through a vector of its own, in
//! both directions.

use std::io::{self, ErrorKind, IoSlice, Read};
use std::mem;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use security::tls::rustls::client::UnbufferedClientConnection;
use security::tls::rustls::pki_types::ServerName;
use security::tls::rustls::server::UnbufferedServerConnection;
use security::tls::rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use security::tls::rustls::{ClientConfig, CommonState, Error, InvalidMessage, ServerConfig};

use crate::calls::connections::{TlsPending, TlsSession, TlsSide};

/// One call to rustls, and the memory for its result.
struct Job<'a> {
    goal: Goal<'a>,
    room: &'a mut [u8],
    filled: usize,
}

#[derive(Clone, Copy)]
enum Goal<'a> {
    Decrypt,
    Encrypt(&'a [u8]),
    Close,
}

/// Whether rustls has more to do, with the number of received bytes that it has finished with.
type Step = ControlFlow<usize, usize>;

impl TlsSession {
    pub(super) fn server(config: Arc<ServerConfig>) -> Result<Self, Error> {
        Ok(Self::new(TlsSide::Server(UnbufferedServerConnection::new(config)?)))
    }

    pub(super) fn client(
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> Result<Self, Error> {
        let mut session =
            Self::new(TlsSide::Client(UnbufferedClientConnection::new(config, name)?));
        session.collect_output();
        Ok(session)
    }

    fn new(tls: TlsSide) -> Self {
        Self { tls, partial: Vec::new(), pending: TlsPending::default() }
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

    /// Decrypts the received bytes into `buf`, and returns how much of it they fill. In `records` they
    /// follow a gap of the length of `partial`.
    pub(super) fn decrypt(&mut self, records: &mut [u8], buf: &mut [u8]) -> usize {
        let (gap, received) = records.split_at_mut(self.partial.len());
        // Copy the shorter part, or a record that trickles in would be copied again for each packet.
        if received.len() < gap.len() {
            self.partial.reserve_exact(received.len());
            self.partial.extend_from_slice(received);
            return self.run_on_partial(Goal::Decrypt, buf);
        }
        gap.copy_from_slice(&self.partial);
        let mut job = Job { goal: Goal::Decrypt, room: buf, filled: 0 };
        let used = self.run(records, &mut job);
        self.partial.clear();
        self.partial.reserve_exact(records.len() - used);
        self.partial.extend_from_slice(&records[used..]);
        job.filled
    }

    /// Encrypts about [`SEND_BYTES`] of `pieces`, none of which is empty, into `buffer`. Returns the number
    /// of bytes taken, and the records to send.
    pub(super) fn encrypt<'b>(
        &mut self,
        mut pieces: &[IoSlice<'_>],
        buffer: &'b mut Vec<u8>,
    ) -> io::Result<(usize, &'b [u8])> {
        self.check()?;
        let output = self.take_output();
        let (mut taken, mut end) = (0, output.len());
        front(buffer, end).copy_from_slice(&output);
        while taken < SEND_BYTES && !pieces.is_empty() {
            let (count, joined_len) = joinable(pieces).unwrap_or((1, 0));
            // A piece that is cut here ends the loop.
            let len_max = (SEND_BYTES - taken).next_multiple_of(RECORD_BYTES);
            let len = pieces[0].len().min(len_max).max(joined_len);
            let room_len = len + OVERHEAD_BYTES;
            let free = &mut front(buffer, end + room_len + joined_len)[end..];
            let (room, joined) = free.split_at_mut(room_len);
            let plaintext = match count {
                1 => &pieces[0][..len],
                _ => join(&pieces[..count], joined),
            };
            let written = self.run_on_partial(Goal::Encrypt(plaintext), room);
            self.check()?;
            if written == 0 {
                // Both ends have sent `close_notify`.
                return Err(ErrorKind::BrokenPipe.into());
            }
            taken += len;
            end += written;
            pieces = &pieces[count..];
        }
        Ok((taken, &buffer[..end]))
    }

    /// Queues `close_notify`, unless the alert about a failure stands in its place.
    pub(super) fn close(&mut self) {
        let mut room = [0; OVERHEAD_BYTES];
        let len = self.run_on_partial(Goal::Close, &mut room);
        self.pending.output.extend_from_slice(&room[..len]);
    }

    /// Takes the records that wait to be sent.
    pub(super) fn take_output(&mut self) -> Vec<u8> {
        mem::take(&mut self.pending.output)
    }

    /// Releases the memory that holds no bytes.
    pub(super) fn rest(&mut self) {
        self.pending.plaintext.shrink_to_fit();
        self.partial.shrink_to_fit();
    }

    /// The memory of the session's own receive buffers.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.pending.plaintext.capacity() + self.partial.capacity()
    }

    pub(super) fn state(&self) -> &CommonState {
        match &self.tls {
            TlsSide::Client(tls) => tls,
            TlsSide::Server(tls) => tls,
        }
    }

    /// Returns how much of `room` is filled.
    fn run_on_partial(&mut self, goal: Goal<'_>, room: &mut [u8]) -> usize {
        let mut job = Job { goal, room, filled: 0 };
        let mut partial = mem::take(&mut self.partial);
        let used = self.run(&mut partial, &mut job);
        partial.drain(..used);
        self.partial = partial;
        job.filled
    }

    /// Processes all complete records, and then the job's goal. Returns how many bytes of `records` are no
    /// longer needed.
    fn run(&mut self, records: &mut [u8], job: &mut Job<'_>) -> usize {
        let mut used = 0;
        // rustls does not remember every failure, and would go on decrypting.
        while self.pending.failure.is_none() {
            match self.step(&mut records[used..], job) {
                Ok(Continue(len)) => used += len,
                Ok(Break(_)) if self.pending.is_closed => break,
                Ok(Break(len)) if records.len() - used - len < PARTIAL_BYTES_MAX => {
                    return used + len;
                }
                Ok(Break(_)) => {
                    self.pending.failure = Some(InvalidMessage::HandshakePayloadTooLarge.into())
                }
                Err(error) => {
                    self.pending.failure = Some(error);
                    self.collect_output();
                }
            }
        }
        records.len()
    }

    /// Collects a ClientHello or an alert. rustls hands out queued records before it reads any input.
    fn collect_output(&mut self) {
        let mut job = Job { goal: Goal::Decrypt, room: &mut [], filled: 0 };
        while self.state().wants_write() && matches!(self.step(&mut [], &mut job), Ok(Continue(_)))
        {
        }
    }

    fn step(&mut self, records: &mut [u8], job: &mut Job<'_>) -> Result<Step, Error> {
        match &mut self.tls {
            TlsSide::Client(tls) => self.pending.handle(tls.process_tls_records(records), job),
            TlsSide::Server(tls) => self.pending.handle(tls.process_tls_records(records), job),
        }
    }

    fn check(&self) -> io::Result<()> {
        match &self.pending.failure {
            None => Ok(()),
            Some(error) => Err(io::Error::other(error.clone())),
        }
    }
}

impl TlsPending {
    fn handle<Side>(
        &mut self,
        status: UnbufferedStatus<'_, '_, Side>,
        job: &mut Job<'_>,
    ) -> Result<Step, Error> {
        let mut used = status.discard;
        match status.state? {
            ConnectionState::ReadTraffic(mut traffic) => {
                assert!(matches!(job.goal, Goal::Decrypt), "a receive leaves no complete record");
                while let Some(record) = traffic.next_record() {
                    let record = record?;
                    used += record.discard;
                    job.filled += self.deliver(record.payload, &mut job.room[job.filled..]);
                }
            }
            ConnectionState::EncodeTlsData(mut record) => {
                // Only this error has the record's size.
                if let Err(EncodeError::InsufficientSize(size)) = record.encode(&mut []) {
                    let at = self.output.len();
                    self.output.resize(at + size.required_size, 0);
                    record.encode(&mut self.output[at..]).expect("it has the required size");
                }
            }
            ConnectionState::TransmitTlsData(transmit) => transmit.done(),
            ConnectionState::PeerClosed => self.is_closed = true,
            ConnectionState::WriteTraffic(mut traffic) => {
                let written = match job.goal {
                    Goal::Decrypt => Ok(0),
                    Goal::Encrypt(plaintext) => traffic.encrypt(plaintext, job.room),
                    Goal::Close => traffic.queue_close_notify(job.room),
                };
                job.filled += written.map_err(|error| Error::General(error.to_string()))?;
                return Ok(Break(used));
            }
            ConnectionState::BlockedHandshake | ConnectionState::Closed => return Ok(Break(used)),
            // Early data is never enabled.
            state => return Err(Error::General(format!("unexpected TLS state {state:?}"))),
        }
        Ok(Continue(used))
    }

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

/// The number and total length of the small pieces at the start that fit one record, if there are several.
fn joinable(pieces: &[IoSlice<'_>]) -> Option<(usize, usize)> {
    let (mut count, mut len) = (0, 0);
    for piece in pieces {
        if piece.len() > JOINED_BYTES_MAX || len + piece.len() > RECORD_BYTES {
            break;
        }
        count += 1;
        len += piece.len();
    }
    (count > 1).then_some((count, len))
}

fn join<'a>(pieces: &[IoSlice<'_>], room: &'a mut [u8]) -> &'a [u8] {
    let mut len = 0;
    for piece in pieces {
        room[len..][..piece.len()].copy_from_slice(piece);
        len += piece.len();
    }
    &room[..len]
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
/// The largest piece that is copied to share a record. Each record costs both ends an allocation and a tag.
const JOINED_BYTES_MAX: usize = 1 << 10;
/// The limit on an incomplete handshake message with its records' headers, as in rustls's own buffer.
const PARTIAL_BYTES_MAX: usize = 64 << 10;

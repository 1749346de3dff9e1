//! The result of a handler: a response, no response, or closing the connection.

use engine::buf::Slice;
use engine::rt::{OutgoingPiece, ZeroCopyLoan};
use smallvec::SmallVec;
use wire::writer::EncodedMessage;

use crate::conn::budget::Ticket;

/// The outcome of one request, seen from its connection.
#[derive(Debug)]
pub enum Reply {
    /// A frame to send.
    Send(Response),
    /// A frame to send, after which the connection is closed.
    Last(Response, RequestError),
    /// No response is expected (Produce with acks=0).
    Silent,
    /// The connection is closed once the earlier responses are sent.
    Close(RequestError),
    /// The handler panicked with this message; the connection is closed.
    Panicked(String),
}

/// Why a request is rejected by closing the connection, as Kafka does.
#[derive(Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The header or the body does not match the request's API key and version.
    #[error("sent a request that cannot be read: {0}")]
    Malformed(#[from] wire::error::DecodeError),
    /// Longer than any request of its kind needs to be.
    #[error("sent a {api} of {len} bytes; at most {max} are allowed")]
    TooLong { api: &'static str, len: usize, max: usize },
    /// An API that this listener does not serve.
    #[error("sent a request with API key {0}, which this listener does not serve")]
    UnknownApi(i16),
    /// A version outside the advertised range.
    #[error("sent {api} version {version}; the supported versions are {min} to {max}")]
    UnsupportedVersion { api: &'static str, version: i16, min: i16, max: i16 },
    /// The client sent a request before it authenticated.
    #[error(
        "sent a {api} before it logged in; set security.protocol to {protocol} in the client, and \
         sasl.mechanism to one of {offered}"
    )]
    Unauthenticated { api: &'static str, protocol: &'static str, offered: String },
    /// The client's session expired, and it did not re-authenticate.
    #[error(
        "did not log in again before its login ended (connections.max.reauth.ms, or its token); newer clients do"
    )]
    Expired,
    /// The client's session has ended with its credential.
    #[error("was logged in as {user:?}, but {why}; it must log in again")]
    Withdrawn { user: String, why: crate::calls::login::Withdrawal },
    /// The client chose a SASL mechanism that the listener does not offer.
    #[error("requested SASL mechanism {requested:?}; this listener offers {offered}{}", if .requested == "GSSAPI" { KERBEROS } else { "" })]
    UnknownMechanism { requested: String, offered: String },
    /// Authentication failed.
    #[error("could not log in{} by {mechanism}: {why}", as_user(.user))]
    LoginFailed { user: String, mechanism: &'static str, why: String },
    /// A Produce with acks=0 failed. It gets no response, so only closing the connection notifies the client.
    #[error("sent a Produce with acks=0 that failed: {0}")]
    Unacknowledged(String),
    /// The client [takes this broker for another](super::misdirected), as it seems.
    #[error(
        "keeps sending requests that are for another broker, so its DNS may still have this address for that \
         broker's name; it will resolve the name again. That is normal for a moment after brokers have changed \
         addresses"
    )]
    Misdirected,
    /// A request could not be forwarded to the controller on another node.
    #[error("sent a request for the controller, which did not respond: {0}")]
    NotForwarded(String),
    /// A change was not made, because it could not be recorded.
    #[error("sent a change, but {0}")]
    Unaudited(crate::core::audit::AuditLogFull),
    /// The response cannot be encoded in its version: a bug in this program.
    #[error("sent a request whose response could not be encoded: {0}")]
    Unencodable(#[from] wire::error::EncodeError),
}

/// A login may fail before its user is known.
fn as_user(user: &str) -> String {
    if user.is_empty() { String::new() } else { format!(" as {user:?}") }
}

/// An encoded response, and the record bytes to insert into it when it is sent. It is boxed because it passes
/// through every future of its request; [`Writers`](super::writers::Writers) reuses the box.
#[derive(Debug, Default)]
pub struct Response(Box<Body>);

#[derive(Debug, Default)]
struct Body {
    encoded: EncodedMessage,
    records: Records,
    /// The reservation of working memory for the response, released once it is sent.
    claimed: Option<Ticket>,
    /// The reservation for the cache memory that the response's records occupy until it is sent.
    pinned: Option<Ticket>,
}

/// The record bytes of one response, as runs of cache slices. The encoded response has a
/// placeholder (a token) where each run belongs.
#[derive(Debug, Default)]
pub struct Records {
    slices: SmallVec<Slice, 2>,
    /// Where each run ends in `slices`.
    ends: SmallVec<usize, 1>,
}

impl Reply {
    /// The encoded fields of the response, if there is one.
    pub fn fields(&self) -> Option<&EncodedMessage> {
        match self {
            Self::Send(response) | Self::Last(response, _) => Some(&response.0.encoded),
            _ => None,
        }
    }

    /// The same response, after which the connection is closed.
    pub fn and_close(self, error: RequestError) -> Self {
        match self {
            Self::Send(response) => Self::Last(response, error),
            other => other,
        }
    }
}

impl Response {
    /// A response from its encoded fields, and the `records` that their placeholders refer to.
    pub fn new(encoded: EncodedMessage, records: Records) -> Self {
        Self(Box::new(Body { encoded, records, claimed: None, pinned: None }))
    }

    #[inline]
    pub(super) fn encoded(&mut self) -> &mut EncodedMessage {
        &mut self.0.encoded
    }

    /// Sets the records that the placeholders refer to, and keeps the reservation for their cache memory.
    #[inline]
    pub fn set_records(&mut self, records: Records, pinned: Option<Ticket>) {
        (self.0.records, self.0.pinned) = (records, pinned);
    }

    /// Keeps this memory reservation until the response is sent, resized to what the response uses.
    #[inline]
    pub fn charged(mut self, mut claimed: Option<Ticket>) -> Self {
        if let Some(ticket) = &mut claimed {
            ticket.resize(self.0.encoded.head.capacity());
        }
        self.0.claimed = claimed;
        self
    }

    /// Bytes on the wire, the length prefix included.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.encoded.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The response's bytes in order, without copying any. Each call counts the long slices as sent
    /// once more, which decides when they switch to zero-copy sends (`Slice::lend`).
    #[inline]
    pub fn pieces(&self) -> impl Iterator<Item = OutgoingPiece<'_>> {
        self.pieces_under(None)
    }

    /// As [`Self::pieces`]. With a loan, long slices need no copy even for their first reader.
    #[inline]
    pub(super) fn pieces_under<'a>(
        &'a self,
        loan: Option<&'a ZeroCopyLoan>,
    ) -> impl Iterator<Item = OutgoingPiece<'a>> {
        let Body { encoded, records, .. } = &*self.0;
        let (mut splices, mut start) = (encoded.splices.iter(), 0);
        let mut run = std::slice::Iter::<Slice>::default();
        std::iter::from_fn(move || {
            loop {
                if let Some(slice) = run.next() {
                    let lent = loan.map_or_else(|| slice.lend(), |loan| slice.lend_under(loan));
                    return Some(lent.map_or(OutgoingPiece::Copied(slice), OutgoingPiece::Lent));
                }
                let end = match splices.next() {
                    Some(splice) => {
                        run = records.run(splice.token).iter();
                        splice.at
                    }
                    None if start < encoded.head.len() => encoded.head.len(),
                    None => return None,
                };
                let head = &encoded.head[std::mem::replace(&mut start, end)..end];
                if !head.is_empty() {
                    return Some(OutgoingPiece::Copied(head));
                }
            }
        })
    }

    /// Releases the records and reservations of a sent response.
    #[inline]
    pub(super) fn release(&mut self) {
        if !self.0.records.ends.is_empty() {
            self.0.records = Records::default();
        }
        (self.0.claimed, self.0.pinned) = (None, None);
    }
}

impl Records {
    /// Adds a run of record slices. Returns the token that stands for it in the encoded response,
    /// and its length in bytes.
    pub fn push(&mut self, run: impl IntoIterator<Item = Slice>) -> (u32, u32) {
        let start = self.slices.len();
        self.slices.extend(run);
        self.ends.push(self.slices.len());
        let len: usize = self.slices[start..].iter().map(|slice| slice.len()).sum();
        let token = self.ends.len() - 1;
        (
            u32::try_from(token).expect("a response has fewer runs than bytes"),
            u32::try_from(len).expect("a read is bounded by an i32 of bytes"),
        )
    }

    /// Bytes of all slices.
    pub fn len(&self) -> usize {
        self.slices.iter().map(|slice| slice.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether each token stands for the same memory in both.
    pub fn is_same(&self, other: &Self) -> bool {
        let memory = |slice: &Slice| <[u8]>::as_ptr_range(slice);
        self.ends == other.ends
            && self.slices.iter().map(memory).eq(other.slices.iter().map(memory))
    }

    /// Bytes of cache that the slices keep in memory.
    #[inline]
    pub fn pinned_bytes(&self) -> usize {
        self.slices.iter().map(Slice::region_bytes).sum()
    }

    /// Makes `memory` match what the slices pin. They are copied if that is more than its budget can give.
    #[inline]
    pub fn fit_into(&mut self, memory: &mut Ticket) {
        self.relieve(2 * memory.bytes());
        if !memory.try_grow(self.pinned_bytes()) {
            self.copy_out();
            memory.resize(self.pinned_bytes());
        }
    }

    #[cold]
    fn copy_out(&mut self) {
        for slice in self.slices.iter_mut().filter(|it| it.len() < it.region_bytes()) {
            *slice = Slice::from_vec(slice.to_vec());
        }
    }

    /// If the slices pin more than `bytes_max` of cache, copies those that pin much more than their
    /// own length.
    fn relieve(&mut self, bytes_max: usize) {
        if self.pinned_bytes() > bytes_max {
            copy_small_slices(&mut self.slices);
        }
    }

    #[inline]
    fn run(&self, token: u32) -> &[Slice] {
        let token = token as usize;
        let start = token.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.slices[start..self.ends[token]]
    }
}

/// Copies the slices that pin much more of the cache than their own length.
pub fn copy_small_slices(slices: &mut [Slice]) {
    for slice in slices.iter_mut().filter(|it| it.len() <= it.region_bytes() / WORTH_COPYING) {
        *slice = Slice::from_vec(slice.to_vec());
    }
}

/// A slice is copied if the cache region that it pins is this many times its length.
const WORTH_COPYING: usize = 4;

const KERBEROS: &str =
    ". Kerberos is the default of most clients; set sasl.mechanism in the client";

#[cfg(test)]
mod tests {
    use wire::writer::Writer;

    use super::*;

    #[test]
    fn pieces_interleave_head_and_records() {
        let mut records = Records::default();
        let (first, len) =
            records.push([Slice::from_vec(b"ab".to_vec()), Slice::from_vec(b"c".to_vec())]);
        assert_eq!(len, 3);
        let (second, _) = records.push([Slice::from_vec(b"xyz".to_vec())]);
        let mut writer = Writer::new();
        writer.bytes(b"<");
        writer.splice(first, 3);
        writer.bytes(b"|");
        writer.splice(second, 3);
        writer.bytes(b">");
        let response = Response::new(writer.finish(), records);
        let pieces: Vec<_> = response.pieces().map(|piece| piece.bytes()).collect();
        assert_eq!(pieces.concat(), b"<abc|xyz>");
        assert_eq!(response.len(), 9);
    }

    #[test]
    fn short_slices_of_long_regions_are_copied_when_they_keep_too_much() {
        let region = Slice::from_vec(vec![7; 1000]);
        let mut records = Records::default();
        let (token, _) = records.push([region.slice(..10), region.slice(10..800)]);
        assert_eq!(records.pinned_bytes(), 2000);
        records.relieve(2000);
        assert_eq!(records.pinned_bytes(), 2000);
        records.relieve(1999);
        assert_eq!(records.pinned_bytes(), 1010);
        let bytes: Vec<u8> = records.run(token).iter().flat_map(|slice| slice.to_vec()).collect();
        assert_eq!(bytes, vec![7; 800]);
    }
}

//! Memory accounting for requests. Besides its frame, a request needs memory in proportion to its
//! array elements. That memory is reserved before processing and held until the response is sent.
//!
//! An array element takes a few bytes on the wire, but hundreds while it is processed. Without a
//! limit, a frame of 100 MiB could need gigabytes.

use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error::{DecodeError, DecodeFault};
use wire::schema::{self, Message};

use super::Cx;
use crate::conn::budget::Working;
use crate::conn::read::Frame;
use crate::conn::reply::RequestError;

impl Cx {
    /// Decodes the request body and waits until the memory to process it is reserved. Bytes after
    /// the known fields are ignored, as in Kafka.
    pub async fn decode<'a, M: Message<'a>>(&self, frame: &'a Frame) -> Result<M, RequestError> {
        let (len, max) = (frame.bytes.len(), BYTES_MAX);
        let copied = self.copied_bytes(frame);
        if copied > max {
            return Err(RequestError::TooLong { api: self.row.key.name(), len, max });
        }
        let counted = |elements_max| -> Result<(M, usize), DecodeError> {
            let mut cur = Cursor::with_elements_max(&frame.bytes, elements_max);
            let message = schema::decode(&mut cur, self.version)?;
            Ok((message, elements_max - cur.elements_left()))
        };
        let decoded = counted(ELEMENTS_MAX).or_else(|error| match error.fault {
            DecodeFault::TooMany { .. } => counted(self.elements_max()),
            _ => Err(error),
        });
        let (message, elements) = decoded?;
        self.claim_bytes(elements * ELEMENT_BYTES + COPIES * copied).await;
        Ok(message)
    }

    /// Reserves what [`Cx::decode`] would for a request with this many elements. Returns false if that would
    /// wait or might fail.
    #[inline]
    pub(super) fn try_claim(&self, frame: &Frame, elements: usize) -> bool {
        let copied = self.copied_bytes(frame);
        if copied > BYTES_MAX || elements > ELEMENTS_MAX {
            return false;
        }
        let bytes = elements * ELEMENT_BYTES + COPIES * copied;
        let Some(ticket) = self.working().try_acquire(bytes) else { return false };
        self.claimed.set(Some(ticket));
        true
    }

    #[inline]
    fn working(&self) -> &Working {
        match self.row.key {
            ApiKey::Produce => &self.core.conns.working_produce,
            _ => &self.core.conns.working,
        }
    }

    /// Produce does not copy its records out of the request buffer; other APIs copy names and values.
    #[inline]
    fn copied_bytes(&self, frame: &Frame) -> usize {
        if self.row.key == ApiKey::Produce { 0 } else { frame.bytes.len() }
    }

    /// Waits to reserve memory for a response with this many elements, replacing the earlier
    /// reservation. For requests whose response has more elements than the request.
    pub async fn claim(&self, elements: usize) {
        self.claim_bytes(elements * ELEMENT_BYTES).await;
    }

    /// Like [`Cx::claim`], for a response of a known size.
    pub async fn claim_bytes(&self, bytes: usize) {
        // Release the old reservation first: a waiting request must not hold memory that others in
        // the queue wait for.
        drop(self.claimed.take());
        let working = self.working();
        let ticket = match working.try_acquire(bytes) {
            Some(ticket) => ticket,
            None => working.acquire(bytes).await,
        };
        self.claimed.replace(Some(ticket));
    }

    /// The limit on array elements in a request. It is high enough to name every existing partition
    /// with its replicas, and some that do not exist.
    fn elements_max(&self) -> usize {
        let image = self.image();
        let partitions = image.topics().iter().map(|topic| topic.partition_count()).sum::<usize>();
        ELEMENTS_MAX.max(ELEMENTS_PER_PARTITION * partitions)
    }
}

/// Size limit for all requests except Produce. The names and configs of [`ELEMENTS_MAX`] elements
/// take far less.
const BYTES_MAX: usize = 16 << 20;
/// Array elements that a request may always have, however few partitions exist.
const ELEMENTS_MAX: usize = 50_000;
/// Array elements allowed per existing partition: an assignment's topic, partition and replicas.
const ELEMENTS_PER_PARTITION: usize = 5;
/// Memory that one element needs until the response is sent. The largest, a partition of a Fetch,
/// takes 0.6 KiB.
const ELEMENT_BYTES: usize = 640;
/// How many copies of a request's names and values exist at the same time, besides its frame.
const COPIES: usize = 3;

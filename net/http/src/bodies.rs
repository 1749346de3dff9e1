//! Reads bodies, and limits their memory.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Body, Bytes, Incoming};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::service::BoxFuture;

/// A port's memory for the bodies of requests and responses.
#[derive(Debug)]
pub struct Bodies {
    bytes: Arc<Semaphore>,
    free_bytes: usize,
}

impl Bodies {
    /// The first `free_bytes` of each body are not counted, so that large bodies cannot keep anybody from
    /// a small one, or hide that a change was made.
    #[must_use]
    pub fn new(free_bytes: usize) -> Self {
        Self { bytes: Arc::new(Semaphore::new(BYTES_MAX)), free_bytes }
    }

    /// `None` if other bodies have the memory.
    #[must_use]
    pub fn claim(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes.saturating_sub(self.free_bytes)).ok()?;
        Arc::clone(&self.bytes).try_acquire_many_owned(bytes).ok()
    }

    /// Counts a response's body until it is sent. `None` as for [`Self::claim`].
    #[must_use]
    pub fn hold(&self, bytes: Vec<u8>) -> Option<Bytes> {
        if bytes.len() <= self.free_bytes {
            return Some(bytes.into());
        }
        Some(Bytes::from_owner(Held { _memory: self.claim(bytes.len())?, bytes }))
    }
}

struct Held {
    bytes: Vec<u8>,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// `None` for a body in chunks.
#[must_use]
pub fn announced_length(body: &Incoming) -> Option<usize> {
    body.size_hint().exact().map(|it| usize::try_from(it).unwrap_or(usize::MAX))
}

/// `None` if the body is longer than `bytes_max`, breaks off, or takes longer than [`BODY_TIMEOUT`].
pub fn read_body(body: &mut Incoming, bytes_max: usize) -> BoxFuture<'_, Option<Vec<u8>>> {
    receive(body, bytes_max, true)
}

/// Skips the body of a rejected request. Otherwise the close would reset the connection, and a client that
/// is still sending would lose the response.
pub async fn discard_body(body: &mut Incoming) {
    receive(body, DISCARDED_BYTES_MAX, false).await;
}

fn receive(body: &mut Incoming, bytes_max: usize, keeps: bool) -> BoxFuture<'_, Option<Vec<u8>>> {
    let announced = announced_length(body).unwrap_or(0);
    let receiving = async move {
        if announced > bytes_max {
            return None;
        }
        let mut bytes = Vec::<u8>::with_capacity(if keeps { announced } else { 0 });
        let mut left = bytes_max;
        while let Some(frame) = body.frame().await {
            let data = frame.ok()?.into_data().unwrap_or_default();
            left = left.checked_sub(data.len())?;
            if keeps {
                bytes.extend_from_slice(&data);
            }
        }
        Some(bytes)
    };
    Box::pin(async move { timeout(BODY_TIMEOUT, receiving).await.ok().flatten() })
}

pub const BODY_TIMEOUT: Duration = Duration::from_secs(15);
const BYTES_MAX: usize = 64 << 20;
const DISCARDED_BYTES_MAX: usize = 32 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_count_until_they_are_sent_and_small_ones_are_free() {
        let bodies = Bodies::new(10);
        let _request = bodies.claim(BYTES_MAX).expect("it leaves 10 bytes");
        let response = bodies.hold(vec![0; 20]).expect("it takes them");
        assert!(bodies.hold(vec![0; 11]).is_none() && bodies.claim(11).is_none());
        assert!(bodies.hold(vec![0; 10]).is_some() && bodies.claim(10).is_some());
        drop(response);
        assert!(bodies.claim(20).is_some());
    }
}

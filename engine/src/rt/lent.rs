//! Bytes for zero-copy sends.

use std::sync::atomic::{AtomicBool, Ordering};

/// Bytes that a socket may refer to instead of copying them. The reference lasts until the peer has
/// read them, which may outlive the send call, the connection, and the last
/// [`Slice`](crate::buf::Slice) of them.
#[derive(Clone, Copy)]
pub struct Lent<'a> {
    bytes: &'a [u8],
    mark: &'a AtomicBool,
}

impl<'a> Lent<'a> {
    /// # Safety
    /// Once `mark` is set, nothing may write to the pages of `bytes`. Their memory must get new
    /// pages before it is reused.
    pub(super) unsafe fn new(bytes: &'a [u8], mark: &'a AtomicBool) -> Self {
        Self { bytes, mark }
    }

    /// The bytes, for reading or copying only.
    pub(super) fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The bytes, for a socket that refers to them from now on.
    pub(super) fn taken(self) -> &'a [u8] {
        self.mark.store(true, Ordering::Relaxed);
        self.bytes
    }

    /// The first `len` bytes, and the rest.
    ///
    /// # Panics
    /// If there are fewer than `len` bytes.
    #[must_use]
    pub fn split_at(self, len: usize) -> (Self, Self) {
        let (front, rest) = self.bytes.split_at(len);
        (Self { bytes: front, ..self }, Self { bytes: rest, ..self })
    }
}

//! Reuses the buffers that responses are encoded into.

use std::cell::RefCell;

use wire::writer::{Encoded, Writer};

/// A pool of buffers for encoding responses.
#[derive(Debug, Default)]
pub struct Writers {
    spent: RefCell<Vec<Encoded>>,
}

impl Writers {
    /// An empty writer, with the memory of an earlier one if there is any.
    pub fn take(&self) -> Writer {
        self.spent.borrow_mut().pop().map_or_else(Writer::new, Writer::recycle)
    }

    /// Returns the buffer of a sent response to the pool.
    pub fn give_back(&self, encoded: Encoded) {
        let mut spent = self.spent.borrow_mut();
        if spent.len() < WRITERS_KEPT && encoded.head.capacity() <= WRITER_BYTES_KEPT {
            spent.push(encoded);
        }
    }
}

const WRITERS_KEPT: usize = 64;
const WRITER_BYTES_KEPT: usize = 64 << 10;

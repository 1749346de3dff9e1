//! Reuses the buffers that responses are encoded into.

use std::cell::RefCell;

use wire::error::EncodeError;
use wire::writer::Writer;

use super::reply::Response;

/// A pool of buffers for encoding responses.
#[derive(Debug, Default)]
pub struct Writers {
    spent: RefCell<Vec<Response>>,
}

impl Writers {
    /// A frame of what `encode` writes, in the memory of an earlier response if there is any.
    #[inline]
    pub fn frame(
        &self,
        encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<Response, EncodeError> {
        let mut response = self.spent.borrow_mut().pop().unwrap_or_default();
        let mut writer = Writer::recycle(std::mem::take(response.encoded()));
        let frame = writer.begin_frame();
        encode(&mut writer)?;
        writer.end_frame(frame)?;
        *response.encoded() = writer.finish();
        Ok(response)
    }

    /// Returns the buffer of a sent response to the pool.
    #[inline]
    pub fn give_back(&self, mut response: Response) {
        response.release();
        let mut spent = self.spent.borrow_mut();
        if spent.len() < WRITERS_KEPT && response.encoded().head.capacity() <= WRITER_BYTES_KEPT {
            spent.push(response);
        }
    }
}

const WRITERS_KEPT: usize = 64;
const WRITER_BYTES_KEPT: usize = 64 << 10;

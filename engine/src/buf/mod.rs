//! Memory that crosses cores without being copied.
//!
//! A region (an append chunk, a window of a cold file, a socket frame) belongs to the pool of the
//! core that allocated it. [`Slice`]s of it may move to any core. Each holds one reference to the
//! region's token, and the owner reuses the memory only once the token is unshared again. There is
//! no return queue and no lock: whenever the owner needs memory, it checks the tokens of the
//! regions that it has released ([`LeasePool::reap`]).
//!
//! Bytes that are sent many times are not copied into sockets either: the sockets refer to the
//! pages ([`Slice::lend`]), which are replaced before the memory is reused. That is not needed
//! if the bytes are known to have been read ([`Slice::lend_under`]).
//!
//! [`LeasePool::reap`]: lease::LeasePool::reap

mod chunk;
mod frame;
mod lease;
mod records;

pub use crate::rt::slice::Slice;
pub use chunk::{Chunk, ChunkPool};
pub use frame::{FrameBuf, FramePool};
pub use lease::PoolUsage;
pub use records::{ReceivedRecords, RecordsBuf};

pub(crate) use chunk::BLOCK;

//! The backend for machines and containers that do not allow io_uring.
//!
//! Each core is still one thread that owns its partitions. It waits for sockets and timers in
//! epoll, and helper threads make its file calls, because epoll cannot wait for a disk. The calls
//! are the ones that io_uring would make, so durability is the same.

mod executor;
mod file;
mod poller;
mod socket;

pub(super) use executor::Executor;
pub(super) use file::PooledFile;
pub(super) use socket::PolledSocket;

//! The real runtime: one thread per core, each with its own executor.
//!
//! All file I/O and all waiting for sockets goes through glommio, or through `epoll` where io_uring is
//! not allowed. `driver`, `socket` and `file` branch between the two, and the rest serves both.
//!
//! glommio 0.9.0 has bugs that could each bring a broker down. The table shows where each is worked around:
//!
//! | fault | met by |
//! |---|---|
//! | the executor sleeps with tasks ready | `core::heartbeat`, a preempt timer of 10 ms |
//! | yielding does not look at the rings | `Core::yield_now` |
//! | a task's panic ends the thread | the fence in `task`, around every task |
//! | a panic in the blocking pool ends its thread | `Core::blocking` |
//! | a cancelled task leaks | tasks are always detached |
//! | a dropped accept loses connections; `TcpListener` shares ports | `net::Accepting` |
//! | polls the disk when the first file it sees is empty | `Core::disable_polling` |
//! | panics if minor number 0 of a file's device is a partition | `engine/ring` hides the devices |
//! | a dropped open loses its descriptor | `op` |
//! | reads past the end, short writes, sizes by path | `file::OpenFile` |
//! | writes whole buffers only | `dma`, `file::OpenFile::copy` |
//! | a truncation in its pool hits whoever has the descriptor by then | `file::OpenFile::truncate` |
//! | sends one slice at a time; no FIN before the next turn | `net::Stream` |
//! | a spawned task runs inside its spawner | `Driver::spawn` |
//! | each poll of a timer sets it again, and each turn splits the tree of timers | `timer` |
//! | the first sleep is slow | `start::Launch::live` |
//! | ends the process on an old kernel | `check` |
//! | interrupts, timers and barriers that a core can do without | the crate `engine/ring` |

mod check;
mod core;
mod cpus;
mod devices;
mod driver;
pub(super) mod epoll;
pub(super) mod file;
mod gather;
mod lend;
mod many;
pub(super) mod net;
mod op;
mod pages;
mod pool;
mod resolver;
mod socket;
mod start;
#[cfg(test)]
mod tests;
mod threads;
pub(super) mod timer;
mod unsent;

// Links the shim between glommio and the kernel, to which the linker redirects glommio's calls.
use odradek_ring as _;

pub(super) use self::core::Core;
pub use check::{StartError, open_files_max, raise_open_files};
pub use cpus::{confine_kernel_threads, leave_cpus};
pub use driver::Backend;
pub use pages::SmallPages;
pub use pool::BlockingPool;
pub use start::{CoreExit, CoreSpec, Executors, RunningCores, start};

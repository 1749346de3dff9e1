//! The runtime abstraction: all access to clocks, randomness, files, sockets and other cores goes
//! through [`Rt`].
//!
//! ```text
//!                      Rt · File · Stream · Timer · JoinHandle · MeshPort
//!                         one branch per call, decided at run time
//!                 real::  ────────────┴────────────  sim::
//!        one executor per core, on           many nodes × cores on one thread,
//!        io_uring (glommio) or on epoll      virtual time, faulty disks and links
//! ```
//!
//! An `Rt` belongs to one core of one node and is passed explicitly; there is no ambient executor.
//! Nothing here is `Send` unless it says so: what crosses cores is a [`MeshPort`] message, a
//! [`StreamHandoff`] or an [`InboxSender`]. Same seed, same simulated history: see [`sim::World`].

use std::{future::Future, io, net::SocketAddr, path::Path, rc::Rc, time::Duration};

use futures_util::future::{LocalBoxFuture, try_join_all};
use wire::plant::PlantedBug;

use crate::ids::CoreId;

mod compute;
mod dma;
pub(crate) mod errno;
mod file;
mod hangs;
mod hash;
mod in_place;
mod inbox;
mod instant;
mod lent;
mod many;
mod mesh;
mod names;
pub mod real;
mod rng;
mod shortage;
mod shorten;
pub mod sim;
pub(crate) mod slice;
mod steps;
pub mod store;
mod stream;
mod sync_times;
mod task;
#[cfg(test)]
mod tests;
mod timer;
mod usage;

pub use compute::{Computation, Pace};
pub use dma::{DMA_ALIGN, DmaBuf};
pub use file::{DirEntry, File, FileLock, OpenMode, Space};
pub use hangs::{DirWatch, Hang};
pub use hash::{HashState, Map, Set, WideHash};
pub use in_place::{Arguments, pin_in_place};
pub use inbox::{Inbox, InboxClosed, InboxSender, inbox};
pub use instant::Instant;
pub use lent::{LentBytes, ZeroCopyLoan};
pub use many::DirFiles;
pub use mesh::{MeshClosed, MeshPort, TrySendError, mesh};
#[cfg(test)]
pub(crate) use rng::split_mix;
pub use shortage::ShortageBackoff;
pub use steps::{LongSteps, Visits};
pub use stream::{Listener, OutgoingPiece, Stream, StreamHandoff};
pub use task::{BlockingPanicked, JoinHandle, TaskPanicked};
pub use timer::Timer;
pub use usage::DirUsage;

/// One core's runtime. Cheap to clone; stays on its core.
#[derive(Clone)]
pub struct Rt(RtForm);

#[derive(Clone)]
enum RtForm {
    Real(Rc<real::Core>),
    Sim(Rc<sim::Core>),
}

/// The [report](Rt::report) that the named function has returned the same result as the general code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ComparisonReport(pub &'static str);

/// Core, time and randomness.
impl Rt {
    /// The core this runtime belongs to.
    #[must_use]
    pub fn core(&self) -> CoreId {
        match &self.0 {
            RtForm::Real(core) => core.id(),
            RtForm::Sim(core) => core.id(),
        }
    }

    /// The kernel interface that this core uses. The simulator has none.
    #[must_use]
    pub fn backend(&self) -> Option<real::Backend> {
        match &self.0 {
            RtForm::Real(core) => Some(core.backend()),
            RtForm::Sim(_) => None,
        }
    }

    /// Monotonic time, common to all cores of the node.
    #[must_use]
    pub fn now(&self) -> Instant {
        match &self.0 {
            RtForm::Real(core) => core.now(),
            RtForm::Sim(core) => core.now(),
        }
    }

    /// A much cheaper version of [`Rt::now`] that advances only with the kernel's tick, every few
    /// milliseconds. Most short spans then measure as zero and a few as a whole tick, so their sum is right
    /// on average.
    #[must_use]
    pub fn coarse_now(&self) -> Instant {
        match &self.0 {
            RtForm::Real(core) => core.coarse_now(),
            RtForm::Sim(core) => core.now(),
        }
    }

    /// Wall clock in milliseconds since the Unix epoch; it may jump either way.
    #[must_use]
    pub fn wall_ms(&self) -> i64 {
        match &self.0 {
            RtForm::Real(core) => core.wall_ms(),
            RtForm::Sim(core) => core.wall_ms(),
        }
    }

    /// CPU time that the core's thread has used. It is always zero in the simulator.
    #[must_use]
    pub fn busy(&self) -> Duration {
        match &self.0 {
            RtForm::Real(core) => core.busy(),
            RtForm::Sim(_) => Duration::ZERO,
        }
    }

    /// Unpredictable bits, good enough for ids and secrets on a real node.
    #[must_use]
    pub fn random_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill_random(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// Fills `bytes` as [`Rt::random_u64`] does.
    pub fn fill_random(&self, bytes: &mut [u8]) {
        match &self.0 {
            RtForm::Real(core) => core.fill_random(bytes),
            RtForm::Sim(core) => core.fill_random(bytes),
        }
    }

    /// The node's hasher state, for [`Map`] and [`Set`]; the same on all of its cores.
    #[must_use]
    pub fn hash_state(&self) -> HashState {
        match &self.0 {
            RtForm::Real(core) => core.hash_state(),
            RtForm::Sim(core) => core.hash_state(),
        }
    }

    /// Resolves after `duration`. Dropping the timer cancels it.
    pub fn sleep(&self, duration: Duration) -> Timer {
        self.sleep_until(self.now() + duration)
    }

    /// Resolves at `deadline`, at once if it has passed.
    pub fn sleep_until(&self, deadline: Instant) -> Timer {
        match &self.0 {
            RtForm::Real(core) => core.timer(deadline),
            RtForm::Sim(core) => Timer::sim(core.timer(deadline)),
        }
    }
}

/// Tasks.
impl Rt {
    /// Runs `f` as a task of this core. Dropping the handle detaches it. A panic is caught, logged
    /// with `name` and returned through the handle; it never reaches the executor.
    ///
    /// The task starts when the present one waits or ends, not before.
    pub fn spawn<T: 'static>(
        &self,
        name: &'static str,
        f: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        self.spawn_boxed(name, Box::pin(f))
    }

    fn spawn_boxed<T: 'static>(&self, name: &'static str, f: task::Body<T>) -> JoinHandle<T> {
        match &self.0 {
            RtForm::Real(core) => {
                let (handle, task) =
                    JoinHandle::pair(name, f, None, steps::Meter::Real(Rc::clone(&core.steps)));
                core.spawn(task);
                handle
            }
            RtForm::Sim(core) => {
                let meter = steps::Meter::Sim(Rc::clone(core.visits()));
                let (handle, task) = JoinHandle::pair(name, f, Some(core.witness()), meter);
                core.spawn(task);
                handle
            }
        }
    }

    /// Whether a simulation has planted this bug; never on a real node.
    #[inline]
    #[must_use]
    pub fn planted(&self, plant: PlantedBug) -> bool {
        match &self.0 {
            RtForm::Real(_) => false,
            RtForm::Sim(core) => core.planted(plant),
        }
    }

    /// Whether this core is simulated. It is for checks that are too slow for a real node, and must decide
    /// nothing else.
    #[inline]
    #[must_use]
    pub fn is_simulated(&self) -> bool {
        matches!(self.0, RtForm::Sim(_))
    }

    /// Reports an internal event, which no client could observe, to the simulator's invariant checks. A real
    /// node never calls `fact`.
    #[inline]
    pub fn report<T: 'static>(&self, fact: impl FnOnce() -> T) {
        if let RtForm::Sim(core) = &self.0 {
            core.report(|| Box::new(fact()));
        }
    }

    /// Tells the simulator that an invariant is violated, or that a panic was caught. A node survives that, so a
    /// run would not fail otherwise.
    pub fn report_violation(&self, message: &str) {
        if let RtForm::Sim(core) = &self.0 {
            core.witness()(&TaskPanicked { name: sim::INVARIANT, message: message.to_owned() });
        }
    }

    /// Yields if this core has not polled its sockets and disks for more than 500 µs, and otherwise
    /// returns immediately. Every loop that can stay ready calls it per request or per 64 KiB of
    /// work. In the simulator every call is a scheduling point.
    pub async fn yield_now(&self) {
        match &self.0 {
            RtForm::Real(core) => core.yield_now().await,
            RtForm::Sim(_) => self.pass().await,
        }
    }

    /// Hints that a task which was just spawned will read or write a file.
    pub(crate) fn expect_io(&self) {
        if let RtForm::Real(core) = &self.0 {
            core.expect_io();
        }
    }

    /// Submits pending disk operations, or returns immediately if there are none. Call it before long
    /// computations, because operations reach the disk only when this core polls its io_uring queues.
    pub async fn begin_io(&self) {
        match &self.0 {
            RtForm::Real(core) => core.begin_io().await,
            RtForm::Sim(_) => self.pass().await,
        }
    }

    /// Yields to the tasks that are ready now.
    pub async fn pass(&self) {
        task::yield_once().await;
    }

    /// Runs `f` on a thread where blocking is allowed. It is for system calls and short computations:
    /// there are two such threads per core. File operations and [`Rt::compute`] have threads of their own.
    ///
    /// # Errors
    /// When `f` panicked.
    pub async fn blocking<R: Send + 'static>(
        &self,
        f: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, BlockingPanicked> {
        match &self.0 {
            RtForm::Real(core) => core.blocking(f).await,
            RtForm::Sim(core) => core.blocking(f).await,
        }
    }
}

/// Steps: a step is one poll of a task.
impl Rt {
    /// Tells the simulator that the current step has visited this many partitions, ACLs or the like, so that
    /// a test can assert the cost without a clock. A real node ignores it.
    #[inline]
    pub fn visited(&self, items: usize) {
        if let RtForm::Sim(core) = &self.0 {
            core.visits().add(items);
        }
    }

    /// Like [`sim::World::take_visits`], for a test that has no world at hand. A real node has no visits.
    #[must_use]
    pub fn take_visits(&self) -> Visits {
        match &self.0 {
            RtForm::Real(_) => Visits::default(),
            RtForm::Sim(core) => core.visits().take(),
        }
    }

    /// The long steps of this core. The simulator has no processor time to measure.
    #[must_use]
    pub fn long_steps(&self) -> Option<LongSteps> {
        match &self.0 {
            RtForm::Real(core) => Some(core.steps.long_steps()),
            RtForm::Sim(_) => None,
        }
    }

    /// From now on, logs a step of this core that takes more processor time than `limit`.
    pub fn warn_of_steps_above(&self, limit: Option<Duration>) {
        if let RtForm::Real(core) = &self.0 {
            core.steps.warn_above(limit);
        }
    }
}

/// Files and directories. Names become durable with [`Rt::sync_dir`], contents with
/// [`File::sync`]. In a directory that [hangs](DirWatch), every operation fails with `TimedOut`. Without
/// a free descriptor or kernel memory, it [waits](ShortageBackoff).
impl Rt {
    /// A buffer of `len` bytes for direct I/O, with unspecified contents (zero or recycled).
    ///
    /// # Panics
    /// When `len` is not a positive multiple of 4096.
    #[must_use]
    pub fn alloc(&self, len: usize) -> DmaBuf {
        match &self.0 {
            RtForm::Real(core) => core.alloc(len),
            RtForm::Sim(core) => core.alloc(len),
        }
    }

    /// Like [`Rt::alloc`], for nothing but the records of a topic: see [`ZeroCopyLoan::settle`].
    pub(crate) fn alloc_loanable(&self, len: usize) -> DmaBuf {
        match &self.0 {
            RtForm::Real(core) => core.alloc_loanable(len),
            // Simulated sockets copy all bytes.
            RtForm::Sim(core) => core.alloc(len),
        }
    }

    /// Like [`Rt::alloc`], for a single write. Once [truncated](DmaBuf::truncate) to its content,
    /// the buffer is written without a copy. A few megabytes of such buffers are cheap; more are
    /// slow to allocate.
    ///
    /// # Panics
    /// When `len` is not a power of two of at least 4096.
    #[must_use]
    pub fn alloc_once(&self, len: usize) -> DmaBuf {
        assert!(len.is_power_of_two() && len >= DMA_ALIGN, "a buffer of {len} bytes for a write");
        match &self.0 {
            RtForm::Real(core) => core.alloc_once(len),
            RtForm::Sim(core) => core.alloc(len),
        }
    }

    /// The process's limit on open files, shared by all cores.
    #[must_use]
    pub fn open_files_max(&self) -> u64 {
        match &self.0 {
            RtForm::Real(_) => real::open_files_max(),
            RtForm::Sim(_) => 1 << 20,
        }
    }

    /// Copies `bytes` into a buffer for one [`File::write_at`], padded with zeros to whole blocks.
    /// Also returns the padded length.
    #[must_use]
    pub fn copied(&self, bytes: &[u8]) -> (Rc<DmaBuf>, usize) {
        let copy = match &self.0 {
            RtForm::Real(core) => core.copied(bytes),
            RtForm::Sim(core) => core.copied(bytes),
        };
        let len = copy.len();
        (Rc::new(copy), len)
    }

    /// Opens a file for direct I/O.
    ///
    /// # Errors
    /// Any file system error.
    pub fn open<'a>(
        &'a self,
        path: &'a Path,
        mode: OpenMode,
    ) -> LocalBoxFuture<'a, io::Result<File>> {
        self.repeated(path, move || self.open_once(path, mode))
    }

    /// Like [`Rt::open`], but does not wait out a shortage.
    pub(crate) fn try_open<'a>(
        &'a self,
        path: &'a Path,
        mode: OpenMode,
    ) -> LocalBoxFuture<'a, io::Result<File>> {
        self.watched(path, self.open_once(path, mode))
    }

    async fn open_once(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let form = match &self.0 {
            RtForm::Real(core) => file::FileForm::Real(Rc::new(core.open(path, mode).await?)),
            RtForm::Sim(core) => file::FileForm::Sim(Rc::new(core.open(path, mode).await?)),
        };
        Ok(File(form, self.watch().of(path), mode))
    }

    /// Creates a directory and its missing parents.
    ///
    /// # Errors
    /// Any file system error. An existing directory is not an error.
    pub fn create_dir_all<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.create_dir_all(path).await,
                RtForm::Sim(core) => core.create_dir_all(path).await,
            }
        })
    }

    /// Renames a file or directory; an existing file at `to` is replaced atomically.
    ///
    /// # Errors
    /// Any file system error.
    pub fn rename<'a>(
        &'a self,
        from: &'a Path,
        to: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated_change(from, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.rename(from, to).await,
                RtForm::Sim(core) => core.rename(from, to).await,
            }
        })
    }

    /// Removes a file's name; open files stay readable.
    ///
    /// # Errors
    /// Any file system error.
    pub fn remove_file<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated_change(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.remove_file(path).await,
                RtForm::Sim(core) => core.remove_file(path).await,
            }
        })
    }

    /// Removes a directory with all it holds. Not atomic: a crash may leave part of it.
    ///
    /// # Errors
    /// Any file system error.
    pub fn remove_dir_all<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.remove_dir_all(path).await,
                RtForm::Sim(core) => core.remove_dir_all(path).await,
            }
        })
    }

    /// The directory's entries, ordered by name.
    ///
    /// # Errors
    /// Any file system error.
    pub fn list_dir<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<Vec<DirEntry>>> {
        self.repeated(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.list_dir(path).await,
                RtForm::Sim(core) => core.list_dir(path).await,
            }
        })
    }

    /// Makes the names in a directory durable: creations, renames and removals that completed
    /// before this call. Says nothing about the name of the directory itself in its parent.
    ///
    /// # Errors
    /// Any file system error.
    pub fn sync_dir<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated_sync(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.sync_dir(path).await,
                RtForm::Sim(core) => core.sync_dir(path).await,
            }
        })
    }

    /// Makes the name of the directory `path` durable, by a sync of its `parent`.
    ///
    /// # Errors
    /// Any file system error.
    pub fn sync_parent<'a>(
        &'a self,
        path: &'a Path,
        parent: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        // The parent of a log directory is not watched, but may be on the same disk.
        self.repeated_sync(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.sync_dir(parent).await,
                RtForm::Sim(core) => core.sync_dir(parent).await,
            }
        })
    }

    /// Makes all completed writes to `files` durable, with one sync of the file system that holds
    /// `dir` (syncfs) and one flush of its drive. This also syncs everything else on that file system, including
    /// other programs' data. A file on another one is synced by itself.
    ///
    /// # Errors
    /// As for [`File::sync`]. None of the files may then be considered durable.
    pub fn sync_files<'a>(
        &'a self,
        dir: &'a Path,
        files: &'a [File],
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated_sync(dir, move || async move {
            match &self.0 {
                RtForm::Real(core) if core.trusts_syncfs => core.sync_files(dir, files).await,
                RtForm::Real(_) => try_join_all(files.iter().map(File::sync)).await.map(drop),
                RtForm::Sim(core) => core.sync_files(dir, files).await,
            }
        })
    }

    /// True if there is a file or directory at `path`.
    ///
    /// # Errors
    /// Fails if existence cannot be determined. "Not found" is `Ok(false)`.
    pub fn exists<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<bool>> {
        self.repeated(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.exists(path).await,
                RtForm::Sim(core) => core.exists(path).await,
            }
        })
    }

    /// Reads a small file whole.
    ///
    /// # Errors
    /// `FileTooLarge` if the file is longer than `max_len` bytes, or any file system error.
    pub fn read_file<'a>(
        &'a self,
        path: &'a Path,
        max_len: usize,
    ) -> LocalBoxFuture<'a, io::Result<Vec<u8>>> {
        Box::pin(async move { self.read_file_then(path, max_len, std::convert::identity).await })
    }

    /// Like [`Rt::read_file`], but passes the contents to `decode` on the thread that has read them. That
    /// thread reuses their memory at once; it would keep what the core frees for it until its next job.
    ///
    /// # Errors
    /// The errors of [`Rt::read_file`].
    pub async fn read_file_then<R: Send + 'static>(
        &self,
        path: &Path,
        max_len: usize,
        decode: impl FnOnce(Vec<u8>) -> R + Copy + Send + 'static,
    ) -> io::Result<R> {
        let read = move || async move {
            match &self.0 {
                RtForm::Real(core) => core.read_file_then(path, max_len, decode).await,
                RtForm::Sim(core) => core.read_file(path, max_len).await.map(decode),
            }
        };
        self.repeated(path, read).await
    }

    /// Writes a small file in place, creating or truncating it, and syncs its contents. A crash
    /// may leave any mixture; see [`Rt::replace_file`].
    ///
    /// # Errors
    /// Any file system error.
    pub fn write_file<'a>(
        &'a self,
        path: &'a Path,
        contents: &'a [u8],
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.write_file(path, contents).await,
                RtForm::Sim(core) => core.write_file(path, contents).await,
            }
        })
    }

    /// Replaces a small file atomically and durably: after a crash it has the old or the new
    /// contents, and the new ones once this returned. Uses the name `<path>.tmp` meanwhile.
    ///
    /// # Errors
    /// Any file system error. The old file is then untouched, unless only the sync of the directory
    /// failed.
    pub fn replace_file<'a>(
        &'a self,
        path: &'a Path,
        contents: &'a [u8],
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let mut temporary = path.as_os_str().to_owned();
            temporary.push(".tmp");
            let temporary = Path::new(&temporary);
            if let Err(error) = self.write_file(temporary, contents).await {
                // On a full disk, the part that was written would keep the last free space.
                drop(self.remove_file(temporary).await);
                return Err(error);
            }
            self.rename(temporary, path).await?;
            let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
            self.sync_dir(parent.unwrap_or(Path::new("."))).await
        })
    }

    /// Room on the file system that holds `path`.
    ///
    /// # Errors
    /// Any file system error.
    pub fn space<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<Space>> {
        self.repeated(path, move || async move {
            match &self.0 {
                RtForm::Real(core) => core.space(path).await,
                RtForm::Sim(core) => core.space(path).await,
            }
        })
    }

    /// Locks a file, creating it if need be, against other processes and other callers.
    ///
    /// # Errors
    /// `WouldBlock` if the lock is already held, or any file system error.
    pub fn lock_file<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<FileLock>> {
        self.repeated(path, move || async move {
            let form = match &self.0 {
                RtForm::Real(core) => {
                    file::FileLockForm::Real(Rc::new(core.lock_file(path).await?))
                }
                RtForm::Sim(core) => file::FileLockForm::Sim(core.lock_file(path)?),
            };
            Ok(FileLock(form, self.watch().of(path)))
        })
    }
}

/// Sockets.
impl Rt {
    /// Listens on `addr`; port 0 chooses a free one.
    ///
    /// # Errors
    /// `AddrInUse` if the port is taken, even by another process, or any other system error.
    pub fn listen(
        &self,
        addr: SocketAddr,
        backlog: u32,
    ) -> LocalBoxFuture<'_, io::Result<Listener>> {
        Box::pin(async move {
            let listener = self.bind(addr, backlog)?;
            listener.open()?;
            Ok(listener)
        })
    }

    /// Binds a port. Connections are refused until [`Listener::open`].
    ///
    /// # Errors
    /// The errors of [`Rt::listen`].
    pub fn bind(&self, addr: SocketAddr, backlog: u32) -> io::Result<Listener> {
        let form = match &self.0 {
            RtForm::Real(core) => stream::ListenerForm::Real(Rc::new(core.bind(addr, backlog)?)),
            RtForm::Sim(core) => stream::ListenerForm::Sim(Rc::new(core.bind(addr, backlog)?)),
        };
        Ok(Listener(form))
    }

    /// The addresses of a host, at least one. Lookups do not use the threads of [`Rt::blocking`]. While the name
    /// service hangs or fails, the node's last good result is returned. Cancel-safe.
    ///
    /// # Errors
    /// When no lookup of this name has succeeded yet.
    pub fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> LocalBoxFuture<'a, Result<Vec<SocketAddr>, String>> {
        Box::pin(async move {
            if let Ok(ip) = host.parse() {
                return Ok(vec![SocketAddr::new(ip, port)]);
            }
            let found = match &self.0 {
                RtForm::Real(core) => {
                    let resolver = core.resolver();
                    resolver.names.resolve(self, host, |lookup| resolver.start(lookup)).await
                }
                RtForm::Sim(core) => {
                    core.names().resolve(self, host, |lookup| core.look_up(lookup)).await
                }
            };
            let mut addresses = found.map_err(|error| format!("cannot resolve {host}: {error}"))?;
            addresses.iter_mut().for_each(|address| address.set_port(port));
            Ok(addresses)
        })
    }

    /// Connects to `addr`.
    ///
    /// # Errors
    /// `ConnectionRefused`, `TimedOut` or any other system error.
    pub fn connect(&self, addr: SocketAddr) -> LocalBoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            match &self.0 {
                RtForm::Real(core) => {
                    core.connect(addr).await.map(|s| Stream(stream::StreamForm::Real(Rc::new(s))))
                }
                RtForm::Sim(core) => {
                    core.connect(addr).await.map(|s| Stream(stream::StreamForm::Sim(Rc::new(s))))
                }
            }
        })
    }
}

impl std::fmt::Debug for Rt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            RtForm::Real(core) => write!(f, "Rt(core {})", core.id()),
            RtForm::Sim(core) => write!(f, "Rt(simulated {}, core {})", core.node(), core.id()),
        }
    }
}

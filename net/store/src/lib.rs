//! The client of the object store that tiered storage uses.
//!
//! Cores send requests through [`engine::rt::store`]. The threads of this crate carry them out, so that TLS,
//! hashing and unpacking stay off the cores. Each request is one attempt, because the engine retries.

mod directory;
mod s3;

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use config::tier::{StoreConfig, TierConfig};
use engine::rt::store::{Intake, Reply, Request, StorePort, queues};
use rustix::thread::{sched_getaffinity, sched_setaffinity};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use self::directory::Directory;
use self::s3::S3;

/// Starts the store threads, and returns a port for each core. The threads avoid the `pinned` CPUs if there
/// are others, and end when all ports are dropped. No request is sent yet.
///
/// # Errors
/// If the trusted certificates cannot be read, or a thread cannot be started.
pub fn start(
    config: &TierConfig,
    cores: usize,
    pinned: &[usize],
) -> Result<Vec<StorePort>, String> {
    let wanted = if config.threads == 0 { cores.div_ceil(4) } else { config.threads };
    let threads = wanted.min(cores);
    let mut ports = Vec::with_capacity(cores);
    for thread in 0..threads {
        let backend = match &config.store {
            StoreConfig::Directory(root) => Backend::Directory(Arc::new(Directory::new(root))),
            StoreConfig::S3(s3) => Backend::S3(Arc::new(S3::new(s3)?)),
        };
        let served = cores / threads + usize::from(thread < cores % threads);
        let started = spawn(thread, backend, served, pinned.to_vec());
        ports.extend(started.map_err(|it| format!("cannot start a thread for the store: {it}"))?);
    }
    Ok(ports)
}

enum Backend {
    Directory(Arc<Directory>),
    S3(Arc<S3>),
}

fn spawn(
    index: usize,
    backend: Backend,
    cores: usize,
    pinned: Vec<usize>,
) -> io::Result<Vec<StorePort>> {
    let (ports, intake) = queues(cores)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("store-io")
        .build()?;
    std::thread::Builder::new().name(format!("store-{index}")).spawn(move || {
        avoid(&pinned);
        if let (0, Backend::Directory(directory)) = (index, &backend) {
            let directory = Arc::clone(directory);
            drop(runtime.spawn_blocking(move || directory.delete_stale_uploads()));
        }
        if let Err(error) = runtime.block_on(serve(&intake, &backend)) {
            let what = "a thread for the object store has failed; restart the node";
            tracing::error!(target: "net::tier", %error, "{what}");
        }
    })?;
    Ok(ports)
}

/// Moves this thread, and those that it will start, away from the cores' CPUs.
fn avoid(pinned: &[usize]) {
    let Ok(mut cpus) = sched_getaffinity(None) else { return };
    pinned.iter().for_each(|cpu| cpus.unset(*cpu));
    if cpus.count() > 0 {
        // A failure costs only speed.
        let _ = sched_setaffinity(None, &cpus);
    }
}

async fn serve(intake: &Intake, backend: &Backend) -> io::Result<()> {
    // SAFETY: `intake` owns the descriptor, and the borrow keeps it open for as long as `event` lives.
    let event = unsafe { AsyncFd::register_with_interest(intake.as_fd(), Interest::READABLE) };
    let event = event.map_err(|error| error.into_parts().1)?;
    while !intake.is_abandoned() {
        while let Some((request, reply)) = intake.pop() {
            backend.begin(request, reply);
        }
        if intake.may_sleep() {
            event.readable().await?.clear_ready();
        } else {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

impl Backend {
    fn begin(&self, request: Request, reply: Reply) {
        match self {
            Self::Directory(directory) => {
                let directory = Arc::clone(directory);
                drop(tokio::task::spawn_blocking(move || reply.send(directory.call(request))));
            }
            Self::S3(s3) => {
                let s3 = Arc::clone(s3);
                drop(tokio::spawn(async move { reply.send(s3.call(request).await) }));
            }
        }
    }
}

/// For each store thread. They do a directory's file calls, and resolve host names.
const BLOCKING_THREADS_MAX: usize = 16;

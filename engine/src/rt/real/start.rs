//! Starting and watching the cores of a real node.

use std::{
    fmt,
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    rc::Rc,
    sync::Arc,
    thread,
    time::Duration,
};

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement, PoolPlacement, timer};

use super::{
    Core,
    check::{self, StartError},
    core::{Common, fill_from_kernel},
};
use crate::{
    ids::CoreId,
    rt::{JoinHandle, Rt, RtForm, task::panic_message},
};

/// How to run one core.
#[derive(Clone, Debug)]
pub struct CoreSpec {
    /// The CPU to pin its thread to; `None` leaves that to the scheduler.
    pub cpu: Option<usize>,
    /// Maximum bytes of idle direct I/O buffers kept for reuse. They are returned to the system
    /// within ten seconds of inactivity.
    pub dma_idle_bytes_max: usize,
    /// How long to poll for work before sleeping. It halves the latency between cores but costs CPU
    /// while idle, so use it only for pinned cores that have their CPU to themselves.
    pub spin: Option<Duration>,
}

impl Default for CoreSpec {
    fn default() -> Self {
        Self { cpu: None, dma_idle_bytes_max: 64 << 20, spin: None }
    }
}

/// How a core ended.
#[derive(Debug)]
pub struct CoreExit {
    /// The core that ended.
    pub core: CoreId,
    /// `Ok` when its main future returned, else the panic's message.
    pub result: Result<(), String>,
}

/// The threads of a running node.
pub struct RunningCores {
    threads: Vec<thread::JoinHandle<()>>,
    exits: flume::Receiver<CoreExit>,
}

/// Starts one executor per entry and runs its function on it. Returns once all are up.
///
/// # Errors
/// The reason why the cores cannot start, with the remedy. Cores that have already started keep
/// running, because the process is expected to exit.
pub fn start<F, Fut>(cores: Vec<(CoreSpec, F)>) -> Result<RunningCores, StartError>
where
    F: FnOnce(Rt) -> Fut + Send + 'static,
    Fut: Future<Output = ()> + 'static,
{
    let boxed = |main: F| -> Main { Box::new(move |rt| Box::pin(main(rt))) };
    start_boxed(cores.into_iter().map(|(spec, main)| (spec, boxed(main))).collect())
}

/// What a core runs.
type Main = Box<dyn FnOnce(Rt) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

fn start_boxed(cores: Vec<(CoreSpec, Main)>) -> Result<RunningCores, StartError> {
    check::environment()?;
    let mut seed = [0; 8];
    fill_from_kernel(&mut seed);
    let common = Common {
        epoch: std::time::Instant::now(),
        hash_seed: u64::from_le_bytes(seed),
        resolver: Arc::default(),
    };
    let count = cores.len();
    let (exit, exits) = flume::bounded(count.max(1));
    let (up, ups) = flume::bounded(count.max(1));
    let mut threads = Vec::with_capacity(count);
    for (id, (spec, main)) in cores.into_iter().enumerate() {
        let id = CoreId(u16::try_from(id).expect("core ids are 16 bits"));
        let (common, exit, up) = (common.clone(), exit.clone(), up.clone());
        let life = move || {
            let result =
                catch_unwind(AssertUnwindSafe(|| live(id, count, &spec, &common, main, up)));
            let result = result.unwrap_or_else(|payload| Err(panic_message(payload.as_ref())));
            // The send fails if nothing watches the cores any more, which is harmless.
            drop(exit.send(CoreExit { core: id, result }));
        };
        let thread = thread::Builder::new().name(format!("core-{id}")).spawn(life);
        threads.push(thread.map_err(check::from_io)?);
    }
    drop((exit, up));
    for _ in 0..count {
        ups.recv().unwrap_or_else(|_| {
            Err(StartError::Other("a core's thread exited during startup".into()))
        })?;
    }
    Ok(RunningCores { threads, exits })
}

impl RunningCores {
    /// Waits until a core ends and returns how. `None` once all have ended.
    pub fn next_exit(&self) -> Option<CoreExit> {
        self.exits.recv().ok()
    }

    /// Waits until all cores have ended.
    ///
    /// # Errors
    /// The cores that panicked, except those that [`RunningCores::next_exit`] has already returned.
    pub fn join(self) -> Result<(), Vec<CoreExit>> {
        let failed: Vec<_> = self.exits.iter().filter(|exit| exit.result.is_err()).collect();
        for thread in self.threads {
            // The thread's panics have already been caught and reported.
            drop(thread.join());
        }
        if failed.is_empty() { Ok(()) } else { Err(failed) }
    }
}

impl fmt::Debug for RunningCores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RunningCores({})", self.threads.len())
    }
}

/// A core's thread from beginning to end.
fn live(
    id: CoreId,
    cores: usize,
    spec: &CoreSpec,
    common: &Common,
    main: Main,
    up: flume::Sender<Result<(), StartError>>,
) -> Result<(), String> {
    let executor = match executor(spec, cores) {
        Ok(executor) => executor,
        Err(e) => {
            let message = e.to_string();
            drop(up.send(Err(e)));
            return Err(message);
        }
    };
    let (common, idle_bytes_max) = (common.clone(), spec.dma_idle_bytes_max);
    executor.run(async move {
        let core = Core::start(id, &common, idle_bytes_max);
        // Sleep once now: glommio registers for `membarrier` at the first sleep of a process, which takes
        // milliseconds.
        timer::sleep(Duration::from_micros(1)).await;
        let rt = Rt(RtForm::Real(Rc::clone(&core)));
        let main = async move {
            drop(up.send(Ok(())));
            drop(up);
            main(rt).await;
        };
        let (handle, task) = JoinHandle::pair("main", Box::pin(main), None);
        task.await;
        let result = handle.await.map_err(|panicked| panicked.message);
        core.settle().await;
        result
    })
}

/// The memory that glommio registers with the kernel for one of `cores` cores, which makes it resident
/// from the start. It serves reads and writes of partial buffers, and the heap serves what does not fit.
fn registered_bytes(cores: usize) -> usize {
    // The smaller size still holds all the frames that a journal can have queued and in flight.
    if cores <= 32 { 8 << 20 } else { 4 << 20 }
}

fn executor(spec: &CoreSpec, cores: usize) -> Result<LocalExecutor, StartError> {
    let placement = spec.cpu.map_or(Placement::Unbound, Placement::Fixed);
    let builder = LocalExecutorBuilder::new(placement)
        .io_memory(registered_bytes(cores))
        // A shorter timer would trigger glommio's lost wake-up bug (see `heartbeat`) more often.
        .preempt_timer(Duration::from_millis(10))
        .blocking_thread_pool_placement(PoolPlacement::Unbound(2));
    let builder = match spec.spin {
        Some(spin) => builder.spin_before_park(spin),
        None => builder,
    };
    builder.make().map_err(|e| check::from_glommio(e, spec.cpu))
}

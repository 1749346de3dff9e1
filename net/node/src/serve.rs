//! Runs a node on real threads, which is the only difference from a simulated one.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use config::Config;
use engine::rt::real::{Backend, CoreSpec, Executors, SmallPages, StartError};
use logging::Loggers;
use net_core::core::audit::AuditLog;
use net_metrics::{NodeChannel, Port};
use registry_service::port::{self as registry_port, RegistryPortError};

use crate::adopt::Adoption;
use crate::audit_writer::AuditWriter;
use crate::boot::{BootError, CoreStart, ExitCode, ReadyNode};
use crate::notify::{self, Notifier, Stage};
pub use crate::placement::PlacementError;
use crate::{boot, limits, monitor, placement, private, report, side, volume};

/// Why a node did not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The machine lacks something that the cores need.
    #[error(transparent)]
    Machine(#[from] StartError),
    /// The cores cannot be pinned to CPUs as configured.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// A problem with the data directories, the listeners or the cluster.
    #[error(transparent)]
    Boot(#[from] BootError),
    /// The admin port or the schema registry's cannot be bound.
    #[error("cannot listen: {0}")]
    Port(String),
    /// The schema registry cannot be served safely with these settings.
    #[error("{0}")]
    Registry(String),
    /// The thread of the schema registry's port could not be started.
    #[error("cannot start the schema registry: {0}")]
    RegistryThread(std::io::Error),
    /// The audit log cannot be opened.
    #[error(
        "cannot open odradek.audit.log = {0}: {1}; name a file in a folder that exists, and in \
         which this user may write"
    )]
    Audit(String, std::io::Error),
    /// The client of the object store cannot be set up.
    #[error("cannot start tiered storage: {0}")]
    Store(String),
    /// The thread for signals could not be started.
    #[error("cannot watch for signals: {0}")]
    Side(std::io::Error),
    /// A core stopped unexpectedly.
    #[error("core {core} failed: {message}")]
    Core {
        /// The core's id.
        core: u16,
        /// The panic's message.
        message: String,
    },
}

impl ServeError {
    /// The exit code for this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Machine(_) | Self::Placement(PlacementError::Offline { .. }) => ExitCode::Machine,
            Self::Placement(_) | Self::Registry(_) | Self::Audit(..) | Self::Store(_) => {
                ExitCode::Usage
            }
            Self::Boot(error) => error.exit_code(),
            Self::Port(_) => ExitCode::Bind,
            Self::Side(_) | Self::RegistryThread(_) | Self::Core { .. } => ExitCode::Failed,
        }
    }
}

/// Keeps the process off `cores.reserved.cpus`. Call it before any thread is started, because threads
/// inherit their CPUs from the one that starts them.
///
/// # Errors
/// If no CPU would remain.
pub fn leave_reserved_cpus(config: &Config) -> Result<(), ServeError> {
    Ok(placement::leave_reserved(config)?)
}

/// Runs a node until a signal stops it. This thread calls `starting` before the cores run, and core 0
/// calls `ready` once, when the node serves. Administrators can change log levels through `loggers`.
///
/// # Errors
/// If the node cannot start or stop cleanly. The error names the remedy.
pub fn serve(
    config: &Config,
    loggers: Arc<dyn Loggers>,
    starting: impl FnOnce(NodeChannel, AuditLog),
    ready: impl FnOnce(ReadyNode) + Send + 'static,
) -> Result<(), ServeError> {
    private::restrict_umask();
    volume::check(config)?;
    let available = thread::available_parallelism().map_or(1, usize::from);
    let cpus = placement::cpus_of_cores(config, Path::new("/"))?;
    let cores = core_count(config, &cpus, available);
    let config = &limits::fit_memory(config, cores, Path::new("/"));
    report::starting(config, cores, &cpus, available);
    // Bind the HTTP ports before anything is written, like the Kafka listeners.
    let admin =
        net_metrics::bind(config, monitor::certificates(config)?).map_err(ServeError::Port)?;
    let registry = registry_port::bind(config).map_err(|unusable| match unusable {
        RegistryPortError::Address(why) => ServeError::Port(why),
        RegistryPortError::Settings(why) => ServeError::Registry(why),
    })?;
    let (registry, opener) = registry.unzip();
    placement::send_interrupts(config, Path::new("/"));
    let address = admin.as_ref().and_then(Port::address);
    let small_pages = SmallPages::for_start();
    let (notifier, stages) = Notifier::new();
    let on_ready = notifier.clone();
    let make_private = private::of_existing(config);
    let ready = move |node: ReadyNode| {
        make_private();
        let registry = opener.zip(node.node.upgrade()).map(|(opener, node)| opener.open(node));
        ready(ReadyNode { admin: address, registry, ..node });
        drop(small_pages);
        on_ready.enter(Stage::Ready);
    };
    let (mut starts, handle) = boot::core_starts_with(config.clone(), cores, Some(loggers), ready);
    starts[0].set_numa(placement::numa(config, &cpus[..cores.min(cpus.len())], Path::new("/")));
    let (reports, audit_log) = (handle.admin.clone(), handle.audit.clone());
    let audit = AuditWriter::open(&config.odradek_audit_log, &handle.audit);
    let audit =
        audit.map_err(|error| ServeError::Audit(config.odradek_audit_log.clone(), error))?;
    if let Some(port) = registry {
        port.start(handle.registry.clone()).map_err(ServeError::RegistryThread)?;
    }
    side::start(handle, admin, notifier.clone()).map_err(ServeError::Side)?;
    // The caller may start threads here, such as the console's.
    starting(reports.clone(), audit_log);
    let notifying = notify::start(stages, reports);
    let outcome = run_cores(config, starts, &cpus);
    drop(audit);
    notifier.enter(Stage::Ended);
    // A quick shutdown must not overtake its own notification.
    drop(notifying.map(thread::JoinHandle::join));
    outcome.inspect(|()| report::stopped())
}

/// How many cores run: on `cpus` if they are pinned, and else on the `available` CPUs.
pub(super) fn core_count(config: &Config, cpus: &[usize], available: usize) -> usize {
    match config.cores_count as usize {
        _ if cpus.is_empty() => config.core_count(available),
        0 => cpus.len(),
        count => count.min(cpus.len()),
    }
}

/// Starts a node to adopt partitions, and runs it until that is done.
pub(crate) fn run_adoption(config: &Config, adoption: Adoption) -> Result<(), ServeError> {
    run_once(config, |cores| boot::core_starts_to_adopt(config.clone(), cores, adoption))
}

/// Runs a node that ends by itself, without its HTTP ports. `starts` gets the number of cores.
pub(crate) fn run_once(
    config: &Config,
    starts: impl FnOnce(usize) -> Vec<CoreStart>,
) -> Result<(), ServeError> {
    leave_reserved_cpus(config)?;
    private::restrict_umask();
    volume::check(config)?;
    let available = thread::available_parallelism().map_or(1, usize::from);
    run_cores(config, starts(config.core_count(available)), config.cpus())
}

fn run_cores(
    config: &Config,
    mut starts: Vec<CoreStart>,
    cpus: &[usize],
) -> Result<(), ServeError> {
    let cores = starts.len();
    if let Some(tier) = config.tier() {
        let ports =
            store::start(tier, cores, &cpus[..cores.min(cpus.len())]).map_err(ServeError::Store)?;
        starts.iter_mut().zip(ports).for_each(|(start, port)| start.store = Some(port));
    }
    let specs: Vec<_> =
        (0..cores).map(|core| spec(config, cores, cpus.get(core).copied())).collect();
    let executors = Executors::start(config.odradek_io, &specs)?;
    report::io_backend(&executors);
    let confines =
        matches!(executors.backend(), Backend::IoUring) && !config.reserved_cpus().is_empty();
    let (outcome, outcomes) = mpsc::channel();
    let running = executors.run(starts.into_iter().map(|start| {
        let outcome = outcome.clone();
        move |rt| async move {
            if confines {
                placement::confine_workers();
            }
            // The receiver lives until every core has ended.
            drop(outcome.send(boot::run(rt, start).await));
        }
    }));
    drop(outcome);
    while let Some(exit) = running.next_exit() {
        if let Err(message) = exit.result {
            // Return without waiting for the other cores, which would wait for the panicked one forever.
            // Acknowledged data is already on disk.
            return Err(ServeError::Core { core: exit.core.0, message });
        }
    }
    // The threads are not joined: one whose io_uring waits for a hung disk does not end.
    outcomes.into_iter().collect::<Result<(), _>>().map_err(|it| volume::explain(config, it).into())
}

pub(super) fn spec(config: &Config, cores: usize, cpu: Option<usize>) -> CoreSpec {
    let spin = config.cores_spin_us;
    CoreSpec {
        cpu,
        dma_idle_bytes_max: usize::try_from(config.core_memory(cores).io).unwrap_or(usize::MAX),
        spin: (spin > 0 && cpu.is_some()).then(|| Duration::from_micros(u64::from(spin))),
    }
}

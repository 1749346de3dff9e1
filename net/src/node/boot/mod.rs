//! Startup and clean shutdown of a node.
//!
//! ```text
//! core 0   bind ─ dirs: read ─ check ─ lock, format ─ Begin ─▶ all ─ metadata log ─ publish ─ ready ─ accept
//! others   check and replay journals ─ wait for Begin ─ receive from the mesh ─ open their partitions ─ serve
//! stop     stop listening ─ drain ─ leave the cluster ─ close partitions, metadata log ─ End ─▶ all
//! ```
//!
//! Everything runs on the runtime abstraction, so a simulated node starts and stops as a real one
//! does; only the threads differ ([`crate::node::serve`]). Anything that prevents the start is
//! detected before the disk is changed, and reported with its remedy.

mod acls;
mod apply;
mod arrive;
mod callers;
mod cluster_id;
pub(crate) mod stop;

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16};
use std::time::Duration;

use admin::{NodeChannel, ReportRequest};
use config::Config;
use config::client::ClientSecurity;
use config::listener::Advertised;
use engine::ids::{BrokerId, CoreId};
use engine::rt::{Inbox, InboxSender, Listener, MeshPort, Rt, inbox, mesh};
use futures_util::future::LocalBoxFuture;
use futures_util::future::{Either, select};

use crate::api;
use crate::api::ApiCore;
pub use crate::boot_error::{AdoptError, BootError, ExitCode};
use crate::broker::Broker;
use crate::broker::{availability, background, checkpoint_files, core_moves, moves, replicas};
use crate::conn::{self, listen};
use crate::controller::term::Terms;
use crate::controller::{ActiveController, check, member};
use crate::core::busyness::Busyness;
use crate::core::certificates::{self, Certificates, Outgoing};
use crate::core::node::{Listening, Node};
use crate::core::token_keys::TokenKeys;
use crate::core::{Core, Notice};
pub use crate::dirs::controllers::CONTROLLERS_FILE;
use crate::dirs::{Dirs, Found, Worker, Workers, controllers, random_id};
use crate::loggers::Loggers;
use crate::mesh::Msg;
use crate::node::adopt;
use crate::node::adopt::Adoption;
use crate::node::dispatch;
use crate::node::monitor;
use crate::quorum::MetadataReplica;
use crate::quorum::replay::Checked;

/// A command to a running node from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Control {
    /// Shut down cleanly: finish requests in flight and close all files.
    Stop,
}

/// Reported once a node serves: its addresses, and how long startup took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ready {
    /// The cluster's id.
    pub cluster_id: String,
    /// Names of the clients' listeners with the addresses that they are bound to.
    pub listeners: Vec<(String, SocketAddr)>,
    /// The address of the admin port, if there is one.
    pub admin: Option<SocketAddr>,
    /// Partitions served, and partitions that could not be opened.
    pub partitions: (usize, usize),
    /// The time from the start of core 0 until the node was ready.
    pub took: Duration,
}

/// What one core starts with. Created before the cores start, and moved to its core.
pub struct CoreStart {
    port: MeshPort<Msg<Core>>,
    role: Role,
}

enum Role {
    /// What only core 0 starts with.
    First {
        config: Config,
        purpose: Purpose,
        /// Requests from the admin port.
        admin_requests: Inbox<ReportRequest>,
        workers: Workers,
    },
    Other(Worker),
}

/// What a node is started for.
enum Purpose {
    /// To serve until a shutdown is requested.
    Serve {
        control: Inbox<Control>,
        /// The requests of [`Handle::move_partition`].
        core_moves: Inbox<u64>,
        loggers: Option<Arc<dyn Loggers>>,
        ready: Box<dyn FnOnce(Ready) + Send>,
        /// A test's hook into the node.
        #[cfg(test)]
        probe: Option<Probe>,
    },
    /// To adopt partitions, without any listener.
    Adopt(Adoption),
}

impl Purpose {
    fn loggers(&self) -> Option<Arc<dyn Loggers>> {
        match self {
            Self::Serve { loggers, .. } => loggers.clone(),
            Self::Adopt(_) => None,
        }
    }

    /// Returns when a shutdown is requested.
    async fn stop_requested(&self) {
        match self {
            Self::Serve { control, .. } if control.recv().await.is_some() => {}
            _ => std::future::pending().await,
        }
    }
}

/// A test hook that runs on core 0 once the node serves.
#[cfg(test)]
pub(crate) type Probe = Box<dyn FnOnce(Rc<ApiCore>) + Send>;

/// A handle for stopping a running node and requesting its health report, from any thread.
#[derive(Clone, Debug)]
pub struct Handle {
    control: InboxSender<Control>,
    core_moves: InboxSender<u64>,
    pub(crate) admin: NodeChannel,
}

impl Handle {
    /// Requests a clean shutdown. Repeated calls have no further effect.
    pub fn stop(&self) {
        // A full channel already has the request, and a closed one means that the node stopped.
        drop(self.control.try_send(Control::Stop));
    }

    /// Requests a move of a partition to another core, whatever the load: a simulation has too little. `draw`
    /// selects both. Ignored while an earlier request waits.
    pub fn move_partition(&self, draw: u64) {
        drop(self.core_moves.try_send(draw));
    }
}

/// What each core of a node with `cores` cores starts with. `ready` is called when it serves.
#[must_use]
pub fn core_starts(
    config: Config,
    cores: usize,
    ready: impl FnOnce(Ready) + Send + 'static,
) -> (Vec<CoreStart>, Handle) {
    core_starts_with(config, cores, None, ready)
}

/// As [`core_starts`], for a process that lets the node change its log levels.
#[must_use]
pub fn core_starts_with(
    config: Config,
    cores: usize,
    loggers: Option<Arc<dyn Loggers>>,
    ready: impl FnOnce(Ready) + Send + 'static,
) -> (Vec<CoreStart>, Handle) {
    let (sender, control) = inbox(CONTROL_CAPACITY);
    let (mover, core_moves) = inbox(1);
    let purpose = Purpose::Serve {
        control,
        core_moves,
        loggers,
        ready: Box::new(ready),
        #[cfg(test)]
        probe: None,
    };
    with_handle(config, cores, purpose, sender, mover)
}

/// As [`core_starts_with`], with a hook for tests.
#[cfg(test)]
pub(crate) fn core_starts_probed(
    config: Config,
    cores: usize,
    loggers: Option<Arc<dyn Loggers>>,
    ready: impl FnOnce(Ready) + Send + 'static,
    probe: Option<Probe>,
) -> (Vec<CoreStart>, Handle) {
    let (sender, control) = inbox(CONTROL_CAPACITY);
    let (mover, core_moves) = inbox(1);
    let purpose = Purpose::Serve { control, core_moves, loggers, ready: Box::new(ready), probe };
    with_handle(config, cores, purpose, sender, mover)
}

fn with_handle(
    config: Config,
    cores: usize,
    purpose: Purpose,
    control: InboxSender<Control>,
    core_moves: InboxSender<u64>,
) -> (Vec<CoreStart>, Handle) {
    let (sender, admin_requests) = inbox(ADMIN_REQUESTS_CAPACITY);
    (
        core_starts_for(config, cores, purpose, admin_requests),
        Handle { control, core_moves, admin: NodeChannel(sender) },
    )
}

/// As [`core_starts`], for a node that adopts partitions and then exits.
pub(crate) fn core_starts_to_adopt(
    config: Config,
    cores: usize,
    adoption: Adoption,
) -> Vec<CoreStart> {
    // There is no admin port, so the sender is dropped.
    let (_, admin_requests) = inbox(ADMIN_REQUESTS_CAPACITY);
    core_starts_for(config, cores, Purpose::Adopt(adoption), admin_requests)
}

fn core_starts_for(
    config: Config,
    cores: usize,
    purpose: Purpose,
    admin_requests: Inbox<ReportRequest>,
) -> Vec<CoreStart> {
    let (workers, others) = Workers::new(cores);
    let first = Role::First { config, purpose, admin_requests, workers };
    let roles = std::iter::once(first).chain(others.into_iter().map(Role::Other));
    let ports = mesh(cores, MESH_CAPACITY);
    ports.into_iter().zip(roles).map(|(port, role)| CoreStart { port, role }).collect()
}

/// Runs one core from startup to shutdown.
///
/// # Errors
/// On core 0, if the node did not start or did not shut down cleanly. The other cores stop with it.
pub fn run(rt: Rt, start: CoreStart) -> LocalBoxFuture<'static, Result<(), BootError>> {
    // Boxed, or every crate that awaits it would compile the whole node's async code again.
    Box::pin(run_core(rt, start))
}

async fn run_core(rt: Rt, start: CoreStart) -> Result<(), BootError> {
    let CoreStart { port, role } = start;
    match role {
        Role::Other(worker) => {
            worker.serve(&rt).await;
            follow(rt, port).await
        }
        Role::First { config, purpose, admin_requests, workers } => {
            let port = Rc::new(port);
            let others = 1..port.cores();
            let outcome = lead(rt, &port, config, purpose, admin_requests, workers).await;
            for core in others {
                let core = CoreId(u16::try_from(core).expect("cores are numbered by a u16"));
                // Ignore a core that has already stopped.
                let _ = port.send(core, Msg::End).await;
            }
            outcome
        }
    }
}

/// Runs a core other than core 0.
async fn follow(rt: Rt, port: MeshPort<Msg<Core>>) -> Result<(), BootError> {
    let Some((_, Msg::Notice(Notice::Begin(node)))) = port.recv().await else { return Ok(()) };
    let core = ApiCore::new(Core::new(rt, node, Rc::new(port)));
    start_tasks(&core);
    dispatch::run(core).await;
    Ok(())
}

/// The components that exist once per node, and run on core 0.
pub(crate) struct Roles {
    pub(crate) replica: Rc<MetadataReplica>,
    pub(crate) broker: Rc<Broker>,
}

impl Roles {
    /// Opens the metadata log, leads or follows it, and joins the cluster as a broker. When this
    /// returns, every core serves its partitions.
    async fn begin(core: &Rc<ApiCore>, dirs: &Dirs, checked: Checked) -> Result<Self, BootError> {
        let incarnation = random_id(&core.rt);
        let (replica, removed, wanted) =
            MetadataReplica::start(&core.quorum, dirs, checked).await?;
        core.quorum.replica.begin(&replica);
        let roles = core.node.config.roles();
        let mut terms = match roles.controller {
            true => Some(Terms::new(&core.controller, &replica, dirs, incarnation).await?),
            false => None,
        };
        let mut first = None;
        if replica.is_alone()
            && let Some(terms) = &terms
        {
            first = Some(ActiveController::become_active(terms).await?);
        } else {
            replica.follow_others();
            // Run the controller now: this node may be elected, and its broker needs a leader.
            if let Some(terms) = terms.take() {
                core.rt.spawn("controller", terms.serve(None)).detach();
            }
        }
        if !roles.broker {
            let broker =
                Broker::start_controller_only(&core.broker, &replica, dirs, wanted, incarnation)
                    .await;
            if let Some(terms) = terms {
                first.iter().for_each(ActiveController::start_timers);
                core.rt.spawn("controller", terms.serve(first)).detach();
            }
            return Ok(Self { replica, broker });
        }
        if first.is_none() {
            replica.catch_up().await?;
        }
        let starting = Broker::start(&core.broker, &replica, dirs, &removed, wanted, incarnation);
        let broker = match select(pin!(starting), pin!(replica.failed())).await {
            Either::Left((broker, _)) => broker?,
            Either::Right((why, _)) => return Err(why),
        };
        if let Some(terms) = terms {
            first.iter().for_each(ActiveController::start_timers);
            core.rt.spawn("controller", terms.serve(first)).detach();
        }
        Ok(Self { replica, broker })
    }
}

/// Runs core 0.
async fn lead(
    rt: Rt,
    port: &Rc<MeshPort<Msg<Core>>>,
    config: Config,
    purpose: Purpose,
    admin_requests: Inbox<ReportRequest>,
    workers: Workers,
) -> Result<(), BootError> {
    let started = rt.now();
    // Bind first, so that a start that fails on a busy port has formatted nothing.
    let listeners = match &purpose {
        Purpose::Serve { .. } => bind(&rt, &config).await?,
        Purpose::Adopt(_) => Vec::new(),
    };
    let prepared = prepare(&rt, config, &purpose, &listeners, workers).await;
    let Some((node, dirs, checked)) = unless_stopped(prepared)? else { return Ok(()) };
    begin_others(port, &node).await;
    let core = ApiCore::new(Core::new(rt.clone(), node, Rc::clone(port)));
    start_tasks(&core);
    rt.spawn("mesh", dispatch::run(Rc::clone(&core))).detach();
    // Serve the admin port during log recovery too.
    let serving = Rc::new(Cell::new(false));
    rt.spawn(
        "admin",
        monitor::serve_reports(Rc::clone(&core), admin_requests, Rc::clone(&serving)),
    )
    .detach();
    // Open the controller listeners first: a broker can join only after an election.
    open(&core.node.config, &listeners[core.node.listeners.len().min(listeners.len())..])?;
    accept_controllers(&core, &listeners);
    let (begun, is_to_stop) = begin_unless_stopped(&core, &dirs, checked, &purpose).await;
    let Some(roles) = unless_stopped(begun)? else { return Ok(()) };
    acls::mark_when_loaded(&roles.replica);
    open(&core.node.config, &listeners)?;
    crate::node::report::unapplied(&core.config(), &core.image());
    let done = match purpose {
        Purpose::Serve {
            control,
            core_moves,
            loggers: _,
            ready,
            #[cfg(test)]
            probe,
        } => {
            #[cfg(test)]
            probe.into_iter().for_each(|probe| probe(Rc::clone(&core)));
            moves::resume(&core.broker).await;
            serving.set(true);
            ready(readiness(&core, &roles, &listeners, rt.now().since(started)));
            match is_to_stop {
                true => Ok(()),
                false => serve(&core, &roles, &listeners, control, core_moves).await,
            }
        }
        Purpose::Adopt(adoption) => {
            adopt::run(&core, &roles, &dirs, adoption).await.map_err(BootError::from)
        }
    };
    let stopped = stop::clean_shutdown(&core, &roles, &listeners).await;
    // Release the directory locks last.
    drop(dirs);
    done?;
    stopped
}

/// `None` if a shutdown was requested before any controller responded.
fn unless_stopped<T>(outcome: Result<T, BootError>) -> Result<Option<T>, BootError> {
    match outcome {
        Err(BootError::Stopped) => {
            tracing::info!("stopped during startup, before any controller responded");
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}

/// Starts the node's roles. Also returns whether a shutdown was requested meanwhile, in which case
/// the node stops waiting for other nodes.
async fn begin_unless_stopped(
    core: &Rc<ApiCore>,
    dirs: &Dirs,
    checked: Checked,
    purpose: &Purpose,
) -> (Result<Roles, BootError>, bool) {
    let beginning = pin!(Roles::begin(core, dirs, checked));
    match select(beginning, pin!(purpose.stop_requested())).await {
        Either::Left((begun, _)) => (begun, false),
        Either::Right(((), beginning)) => {
            core.give_up();
            (beginning.await, true)
        }
    }
}

/// Locks the log directories, and builds the state that all cores share.
async fn prepare(
    rt: &Rt,
    config: Config,
    purpose: &Purpose,
    listeners: &[Listener],
    workers: Workers,
) -> Result<(Arc<Node>, Dirs, Checked), BootError> {
    let config = arrive::arrive(rt, config, purpose, listeners).await?;
    let (clients, controllers) = listeners.split_at(listeners.len().min(config.listeners().len()));
    let listening =
        listening(rt, &config, config.listeners(), config.advertised(), clients).await?;
    let (own, advertised) = (config.controller_listeners(), config.controller_advertised());
    let controller_listeners = self::listening(rt, &config, own, advertised, controllers).await?;
    let to_brokers = outgoing(rt, config.to_brokers(), "other brokers").await?;
    let to_controllers = outgoing(rt, config.to_controllers(), "controllers").await?;
    let (dirs, checked) =
        take_directories(rt, &config, purpose, &listening, &to_controllers, &workers).await?;
    let node = Arc::new(Node {
        id: BrokerId(config.node_id),
        cluster_id: dirs.cluster_id.clone(),
        apis: api::KEYS,
        kraft_version: AtomicI16::new(checked.kraft_version),
        decides_alone: AtomicBool::new(checked.is_alone),
        session_has_expired: AtomicBool::new(false),
        cores: workers.cores(),
        busyness: Busyness::new(workers.cores()),
        listeners: listening,
        controller_listeners,
        loggers: purpose.loggers(),
        dirs: dirs.contents.clone(),
        metadata_dir: dirs.metadata,
        to_brokers,
        to_controllers,
        accounts: Default::default(),
        probes: Default::default(),
        config,
    });
    Ok((node, dirs, checked))
}

/// Runs all checks that could prevent this start, and then locks and formats the log directories.
async fn take_directories(
    rt: &Rt,
    config: &Config,
    purpose: &Purpose,
    listening: &[Listening],
    to_controllers: &Arc<Outgoing>,
    workers: &Workers,
) -> Result<(Dirs, Checked), BootError> {
    let mut found = Found::inspect(rt, config, workers).await?;
    let checked = check::check(rt, config, listening, &found).await?;
    let is_voter = config.roles().controller && !config.voters().is_empty();
    if !checked.is_alone && found.is_new() && (!is_voter || found.cluster_id().is_none()) {
        let requesting = pin!(cluster_id::cluster_id(rt, config, to_controllers, is_voter));
        match select(requesting, pin!(purpose.stop_requested())).await {
            Either::Left((cluster_id, _)) => found.join(cluster_id?)?,
            Either::Right(_) => return Err(BootError::Stopped),
        }
    }
    // All checks have passed, and nothing on disk has been changed yet.
    let dirs = found.take(rt, config, workers).await?;
    // Before there is a metadata log, or the next start could take this node for a lone one.
    let others = config.bootstrap_servers();
    let has_joined = config.is_joinable() && !config.is_only_controller();
    if has_joined && controllers::read(rt, config.log_dirs()).await.is_none() {
        controllers::write(rt, &dirs.contents, others).await.map_err(BootError::Metadata)?;
    }
    Ok((dirs, checked))
}

/// Starts the other cores.
async fn begin_others(port: &MeshPort<Msg<Core>>, node: &Arc<Node>) {
    crate::node::report::identity(node);
    for core in 1..node.cores {
        let core = CoreId(u16::try_from(core).expect("cores are numbered by a u16"));
        let _ = port.send(core, Msg::Notice(Notice::Begin(Arc::clone(node)))).await;
    }
}

fn accept_controllers(core: &Rc<ApiCore>, listeners: &[Listener]) {
    for (index, listener) in listeners.iter().enumerate().skip(core.node.listeners.len()) {
        let accept = listen::accept(Rc::clone(core), listener.clone(), index);
        core.rt.spawn("accept", accept).detach();
    }
}

fn readiness(core: &Core, roles: &Roles, listeners: &[Listener], took: Duration) -> Ready {
    let bound = |(listening, listener): (&Listening, &Listener)| {
        (listening.name.clone(), listener.local_addr())
    };
    // A controller-only node has no client listeners.
    let own = match &core.node.listeners[..] {
        [] => &core.node.controller_listeners,
        own => own,
    };
    Ready {
        cluster_id: core.node.cluster_id.clone(),
        listeners: own.iter().zip(listeners).map(bound).collect(),
        // The admin port runs outside the cores; `serve` fills in its address.
        admin: None,
        partitions: roles.broker.partitions(),
        took,
    }
}

/// Accepts connections until a shutdown is requested, or the metadata role fails.
async fn serve(
    core: &Rc<ApiCore>,
    roles: &Roles,
    listeners: &[Listener],
    control: Inbox<Control>,
    move_requests: Inbox<u64>,
) -> Result<(), BootError> {
    let (stop, stopped) = flume::bounded(0);
    let moving = core_moves::run(Rc::clone(&core.broker), move_requests, stopped.clone());
    let mover = core.rt.spawn("moves between cores", moving);
    let keeper =
        core.rt.spawn("positions", checkpoint_files::keep(Rc::clone(&core.broker), stopped));
    for (index, listener) in listeners.iter().enumerate().take(core.node.listeners.len()) {
        let accept = listen::accept(Rc::clone(core), listener.clone(), index);
        core.rt.spawn("accept", accept).detach();
    }
    if core.node.config.is_joinable() {
        let keeping = member::run(Rc::clone(&core.controller), Rc::clone(&roles.replica));
        core.rt.spawn("member", keeping).detach();
    }
    if core.node.has_certificates() {
        core.rt.spawn("certificates", renew(Rc::clone(core))).detach();
    }
    let stop_requested = async {
        // The senders are dropped only if the signal thread is gone. Nothing can request a shutdown
        // then, so the node keeps running.
        if control.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    };
    let served = match select(pin!(stop_requested), pin!(roles.replica.failed())).await {
        Either::Left(_) => Ok(()),
        Either::Right((why @ BootError::Removed(_), _)) => {
            tracing::info!("stopping: {why}");
            Ok(())
        }
        Either::Right((why, _)) => {
            tracing::error!("stopping: {why}");
            Err(why)
        }
    };
    drop(stop);
    // A panic in that task was logged, and shutdown rewrites the files that it was writing.
    drop(keeper.await);
    drop(mover.await);
    served
}

/// Reloads changed certificates until the node stops.
async fn renew(core: Rc<ApiCore>) {
    while !core.is_draining() {
        let (node, config, now) = (Arc::clone(&core.node), core.published().config, core.rt.now());
        // Ignore a panic during the reload: it was logged, and the old certificates stay in use.
        drop(core.rt.blocking(move || node.renew_certificates(&config, now)).await);
        core.rt.sleep(certificates::REFRESH).await;
    }
}

fn start_tasks(core: &Rc<ApiCore>) {
    core.rt.spawn("sweep", conn::sweep(Rc::clone(&core.conns))).detach();
    let deadlines = Rc::clone(&core.deadlines).watch(core.rt.clone());
    core.rt.spawn("deadlines", deadlines).detach();
    core.rt.spawn("housekeeping", background::housekeep(Rc::clone(&core.broker))).detach();
    core.rt.spawn("compaction", background::compact(Rc::clone(&core.broker))).detach();
    core.rt.spawn("availability", availability::watch(Rc::clone(&core.broker))).detach();
    core.rt.spawn("in-sync sets", replicas::run(Rc::clone(&core.broker))).detach();
    core.rt.spawn("meter", api::describe_facts::meter::run(Rc::clone(core))).detach();
    crate::broker::repair::start(&core.broker);
}

/// Loads the credentials that this node presents to other nodes.
async fn outgoing(
    rt: &Rt,
    settings: &ClientSecurity,
    to: &'static str,
) -> Result<Arc<Outgoing>, BootError> {
    let settings = settings.clone();
    let loaded = rt.blocking(move || Outgoing::load(&settings)).await;
    let loaded = loaded.unwrap_or_else(|panicked| Err(panicked.to_string()));
    let failed = |reason| BootError::Tls { listener: format!("connections to {to}"), reason };
    Ok(Arc::new(loaded.map_err(failed)?))
}

/// Binds every listener, so that a busy port is found before anything is written.
async fn bind(rt: &Rt, config: &Config) -> Result<Vec<Listener>, BootError> {
    let mut bound = Vec::new();
    for listener in config.listeners().iter().chain(config.controller_listeners()) {
        let failed = |reason: String| BootError::Bind { listener: listener.to_string(), reason };
        let addresses = rt.resolve(listener.bind_host(), listener.port).await.map_err(failed)?;
        let addr = addresses[0];
        let backlog = config.socket_listen_backlog_size;
        let socket = listen_on(rt, addr, backlog).await;
        bound.push(socket.map_err(|error| failed(error.to_string()))?);
    }
    // In a cluster, the port refuses connections until this node serves. Clients then go to other
    // brokers, and the controller sees that the previous process has exited.
    if config.is_only_controller() && !config.is_joinable() {
        open(config, &bound)?;
    }
    Ok(bound)
}

/// Makes bound listeners accept connections.
fn open(config: &Config, bound: &[Listener]) -> Result<(), BootError> {
    for listener in bound {
        listener.open().map_err(|error| {
            let port = listener.local_addr().port();
            let mut all = config.listeners().iter().chain(config.controller_listeners());
            let named = all.find(|known| known.port == port).map(ToString::to_string);
            let listener = named.unwrap_or_else(|| listener.local_addr().to_string());
            BootError::Bind { listener, reason: error.to_string() }
        })?;
    }
    Ok(())
}

/// Binds an address, with retries: the kernel tears io_uring down after the process exits, so a
/// node that was just killed may hold its port for a few more milliseconds.
async fn listen_on(rt: &Rt, addr: SocketAddr, backlog: u32) -> io::Result<Listener> {
    let give_up = rt.now() + BIND_TIMEOUT;
    loop {
        match rt.bind(addr, backlog) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && rt.now() < give_up => {
                rt.sleep(BIND_RETRY).await;
            }
            outcome => return outcome,
        }
    }
}

/// Loads the listeners' certificates and keys. Ports are the bound ones, or the configured ones if
/// nothing was bound.
async fn listening(
    rt: &Rt,
    config: &Config,
    configured: &[config::listener::Listener],
    advertised: &[Advertised],
    bound: &[Listener],
) -> Result<Vec<Listening>, BootError> {
    let (mut certificates, mut token_keys) = (Vec::new(), Vec::new());
    for listener in configured {
        token_keys.push(keys_of_tokens(rt, config, &listener.name).await?);
        certificates.push(match config.tls(&listener.name).cloned() {
            None => None,
            Some(tls) => {
                let name = listener.name.clone();
                let loaded = rt.blocking(move || Certificates::load(&name, &tls)).await;
                let loaded = loaded.unwrap_or_else(|panicked| Err(panicked.to_string()));
                let failed = |reason| BootError::Tls { listener: listener.name.clone(), reason };
                Some(Arc::new(loaded.map_err(failed)?))
            }
        });
    }
    let secured = certificates.into_iter().zip(token_keys);
    let all = configured.iter().zip(advertised).zip(secured).enumerate();
    let listening = all.map(|(index, ((listener, advertised), (tls, token_keys)))| Listening {
        name: listener.name.clone(),
        security: listener.security,
        tls,
        logins: config.logins(&listener.name).cloned().map(Arc::new),
        token_keys,
        advertised_host: advertised.host.clone(),
        advertised_port: advertised
            .port_or(bound.get(index).map_or(listener.port, |bound| bound.local_addr().port())),
    });
    Ok(listening.collect())
}

/// Loads a listener's OAuth signing keys, if it offers OAUTHBEARER.
async fn keys_of_tokens(
    rt: &Rt,
    config: &Config,
    listener: &str,
) -> Result<Option<Arc<TokenKeys>>, BootError> {
    let oauth = config.logins(listener).and_then(|logins| logins.oauth.clone());
    let Some(oauth) = oauth else { return Ok(None) };
    let (name, now) = (listener.to_owned(), rt.now());
    let loaded = rt.blocking(move || TokenKeys::load(&name, &oauth, now)).await;
    let loaded = loaded.unwrap_or_else(|panicked| Err(panicked.to_string()));
    let failed = |reason| BootError::TokenKeys { listener: listener.to_owned(), reason };
    Ok(Some(Arc::new(loaded.map_err(failed)?)))
}

const BIND_TIMEOUT: Duration = Duration::from_secs(2);
const BIND_RETRY: Duration = Duration::from_millis(10);
/// Capacity of the control channel. Further shutdown requests can be dropped: one is enough.
const CONTROL_CAPACITY: usize = 4;
/// The admin port sends one request at a time, but may abandon one after a timeout.
const ADMIN_REQUESTS_CAPACITY: usize = 2;
/// Capacity of the channel between two cores: enough for the messages between two polls of a busy core.
const MESH_CAPACITY: usize = 1024;

#[cfg(test)]
mod tests;

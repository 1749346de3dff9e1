//! Startup and clean shutdown of a node.
//!
//! ```text
//! core 0   bind ─ dirs: read ─ check ─ lock, format ─ Begin ─▶ all ─ metadata log ─ publish ─ ready ─ accept
//! others   check and replay journals ─ wait for Begin ─ receive from the mesh ─ open their partitions ─ serve
//! stop     stop listening ─ drain ─ leave the cluster ─ close partitions, metadata log ─ End ─▶ all
//! ```
//!
//! Everything runs on the runtime abstraction, so a simulated node starts and stops as a real one
//! does; only the threads differ ([`crate::serve`]). Anything that prevents the start is
//! detected before the disk is changed, and reported with its remedy.

mod acls;
mod apply;
mod arrive;
mod callers;
mod cluster_id;
mod founding;
mod handle;
mod listeners;
mod prepare;
mod roles;
pub(crate) mod stop;

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use api_data::{ApiCore, receive};
use config::Config;
use engine::ids::CoreId;
use engine::rt::store::Store;
use engine::rt::{Inbox, Listener, MeshPort, Rt};
use engine::tier::Tier;
use futures_util::future::{Either, LocalBoxFuture, select};
use net_broker::broker::{
    availability, background, checkpoint_files, core_moves, dir_move, replicas,
};
use net_core::conn;
use net_core::core::node::{BoundListener, Node};
use net_core::core::{Core, Notice, certificates};
use net_core::mesh::Msg;
pub use net_metadata::boot_error::{AdoptError, BootError, ExitCode};
use net_metadata::controller::member;
pub use net_metadata::dirs::controllers::{CONTROLLERS_FILE, decode as decode_controllers};
use net_metadata::dirs::{Dirs, Workers};
use net_metadata::quorum::replay::CheckedMetadata;
use net_metrics::NodeRequest;
use registry_service::{Denial, Registry};

pub(crate) use self::handle::core_starts_to_adopt;
pub use self::handle::{
    Control, CoreStart, Handle, MemoryProbe, ReadyNode, core_starts, core_starts_with,
};
#[cfg(test)]
pub(crate) use self::handle::{Probe, core_starts_probed};
use self::handle::{Purpose, Role};
use self::listeners::{bind, open};
use self::prepare::prepare;
pub(crate) use self::roles::Roles;
use crate::dispatch::CONTROL_PLANE;
use crate::{adopt, monitor};

/// Runs one core from startup to shutdown.
///
/// # Errors
/// On core 0, if the node did not start or did not shut down cleanly. The other cores stop with it.
pub fn run(rt: Rt, start: CoreStart) -> LocalBoxFuture<'static, Result<(), BootError>> {
    // The future is boxed, or every crate that awaits it would compile the whole node's async code again.
    Box::pin(run_core(rt, start))
}

async fn run_core(rt: Rt, start: CoreStart) -> Result<(), BootError> {
    let CoreStart { port, role, watch, registry, store } = start;
    rt.watch_dirs(watch);
    let store = store.map(Store::real).or_else(|| rt.simulated_store());
    let threads = Threads { store, registry };
    match role {
        Role::Other(worker) => {
            worker.serve(&rt).await;
            follow(rt, port, threads).await
        }
        Role::First { config, purpose, admin_requests, workers } => {
            let port = Rc::new(port);
            let others = 1..port.cores();
            let outcome = lead(rt, &port, threads, config, purpose, admin_requests, workers).await;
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
async fn follow(rt: Rt, port: MeshPort<Msg<Core>>, threads: Threads) -> Result<(), BootError> {
    let Some((_, Msg::Notice(Notice::Begin(node)))) = port.recv().await else { return Ok(()) };
    let core = threads.attach(Core::new(rt, node, Rc::new(port)));
    start_tasks(&core);
    receive::from_mesh(core).await;
    Ok(())
}

/// A core's ways to the threads that work for it.
struct Threads {
    store: Option<Store>,
    registry: Registry,
}

impl Threads {
    fn attach(self, core: Rc<Core>) -> Rc<ApiCore> {
        let step_max = net_core::core::deadlines::millis(core.node.config.odradek_step_warn_ms);
        core.rt.warn_of_steps_above(Some(step_max).filter(|max| !max.is_zero()));
        ApiCore::new(with_tier(core, self.store), self.registry, CONTROL_PLANE)
    }
}

/// Gives a core its tiered storage, if the node has it. Core 0 tries the store in the background.
fn with_tier(core: Rc<Core>, store: Option<Store>) -> Rc<Core> {
    if let Some((config, store)) = core.node.config.tier().zip(store) {
        let tier = Tier::new(core.rt.clone(), store, config.clone());
        core.engine.set_tier(Rc::clone(&tier));
        if core.id() == CoreId(0) {
            core.rt.spawn("object store", async move { tier.try_store().await }).detach();
        }
    }
    core
}

/// Runs core 0.
async fn lead(
    rt: Rt,
    port: &Rc<MeshPort<Msg<Core>>>,
    threads: Threads,
    config: Config,
    purpose: Purpose,
    admin_requests: Inbox<NodeRequest>,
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
    let core = threads.attach(Core::new(rt.clone(), node, Rc::clone(port)));
    start_tasks(&core);
    rt.spawn("mesh", receive::from_mesh(Rc::clone(&core))).detach();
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
    crate::principals::warn_of_mistakes(&core.config(), &core.image());
    crate::report::shared_addresses(core.node.id, &core.image());
    let done = match purpose {
        Purpose::Serve {
            control,
            core_moves,
            loggers: _,
            audit: _,
            numa: _,
            ready,
            #[cfg(test)]
            probe,
        } => {
            #[cfg(test)]
            probe.into_iter().for_each(|probe| probe(Rc::clone(&core)));
            dir_move::resume(&core.broker).await;
            let registry = open_registry(&core, &roles);
            serving.set(true);
            ready(readiness(&core, &roles, &listeners, rt.now().since(started)));
            match is_to_stop {
                true => Ok(()),
                false => serve(&core, &roles, &listeners, control, core_moves, registry).await,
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
            logging::info!("stopped during startup, before any controller responded");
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
    checked: CheckedMetadata,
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

/// Starts the other cores.
async fn begin_others(port: &MeshPort<Msg<Core>>, node: &Arc<Node>) {
    crate::report::identity(node);
    for core in 1..node.cores {
        let core = CoreId(u16::try_from(core).expect("cores are numbered by a u16"));
        let _ = port.send(core, Msg::Notice(Notice::Begin(Arc::clone(node)))).await;
    }
}

fn accept_controllers(core: &Rc<ApiCore>, listeners: &[Listener]) {
    for (index, listener) in listeners.iter().enumerate().skip(core.node.listeners.len()) {
        let accept = receive::from_listener(Rc::clone(core), listener.clone(), index);
        core.rt.spawn("accept", accept).detach();
    }
}

fn readiness(core: &Core, roles: &Roles, listeners: &[Listener], took: Duration) -> ReadyNode {
    let bound = |(listening, listener): (&BoundListener, &Listener)| {
        (listening.name.clone(), listener.local_addr())
    };
    // A controller-only node has no client listeners.
    let own = match &core.node.listeners[..] {
        [] => &core.node.controller_listeners,
        own => own,
    };
    ReadyNode {
        cluster_id: core.node.cluster_id.clone(),
        listeners: own.iter().zip(listeners).map(bound).collect(),
        certificates: own
            .iter()
            .filter_map(|it| Some((it.name.clone(), it.tls.clone()?)))
            .collect(),
        // The HTTP ports run outside the cores; `serve` fills in their addresses.
        admin: None,
        registry: None,
        node: Arc::downgrade(&core.node),
        partitions: roles.broker.partitions(),
        took,
    }
}

/// Returns the future that starts the schema registry when it is needed, and never ends.
fn open_registry(core: &Rc<ApiCore>, roles: &Roles) -> LocalBoxFuture<'static, ()> {
    let own = Rc::clone(core);
    let count = move |it: &Denial| {
        let client = (&*it.caller.principal.name, it.caller.host);
        own.denials.count(own.rt.wall_ms(), client, Some((it.operation, it.kind)), &it.name);
    };
    registry_service::open(&core.broker, &roles.replica, &core.registry, Box::new(count))
}

/// Accepts connections until a shutdown is requested, or the metadata role fails.
async fn serve(
    core: &Rc<ApiCore>,
    roles: &Roles,
    listeners: &[Listener],
    control: Inbox<Control>,
    move_requests: Inbox<core_moves::ForcedMove>,
    registry: LocalBoxFuture<'static, ()>,
) -> Result<(), BootError> {
    let (stop, stopped) = flume::bounded(0);
    let moving = core_moves::run(Rc::clone(&core.broker), move_requests, stopped.clone());
    let mover = core.rt.spawn("moves between cores", moving);
    let keeper =
        core.rt.spawn("positions", checkpoint_files::keep(Rc::clone(&core.broker), stopped));
    for (index, listener) in listeners.iter().enumerate().take(core.node.listeners.len()) {
        let accept = receive::from_listener(Rc::clone(core), listener.clone(), index);
        core.rt.spawn("accept", accept).detach();
    }
    if core.node.config.is_joinable() {
        let keeping = member::run(Rc::clone(&core.controller), Rc::clone(&roles.replica));
        core.rt.spawn("member", keeping).detach();
        if core.node.config.is_only_controller() && !core.node.config.odradek_cluster {
            let check = arrive::stop_if_second(Rc::clone(core), Rc::clone(&roles.replica));
            core.rt.spawn("second cluster", check).detach();
        }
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
    let stop_requested = pin!(stop_requested);
    let served = match select(select(stop_requested, registry), pin!(roles.replica.failed())).await
    {
        Either::Left(_) => Ok(()),
        Either::Right((why @ BootError::Removed(_), _)) => {
            logging::info!("stopping: {why}");
            Ok(())
        }
        Either::Right((why, _)) => {
            logging::error!("stopping: {why}");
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
        let hosts = member_hosts(&core);
        // Ignore a panic during the reload: it was logged, and the old certificates stay in use.
        drop(core.rt.blocking(move || node.renew_certificates(&config, &hosts, now)).await);
        core.rt.sleep(certificates::REFRESH).await;
    }
}

/// The hosts of the registered brokers, and those at which this node expects controllers.
fn member_hosts(core: &ApiCore) -> Vec<String> {
    let image = core.image();
    let brokers = image.brokers().iter().flat_map(|it| &it.endpoints);
    let controllers = core.quorum.replica.get().map(|it| it.controllers()).unwrap_or_default();
    brokers.map(|it| it.host.to_string()).chain(controllers.into_iter().map(|it| it.host)).collect()
}

fn start_tasks(core: &Rc<ApiCore>) {
    core.rt.spawn("sweep", conn::sweep(Rc::clone(&core.conns))).detach();
    let deadlines = Rc::clone(&core.deadlines).watch(core.rt.clone());
    core.rt.spawn("deadlines", deadlines).detach();
    core.rt.spawn("housekeeping", background::housekeep(Rc::clone(&core.broker))).detach();
    core.rt.spawn("compaction", background::compact(Rc::clone(&core.broker))).detach();
    core.rt.spawn("availability", availability::watch(Rc::clone(&core.broker))).detach();
    core.rt.spawn("in-sync sets", replicas::run(Rc::clone(&core.broker))).detach();
    let following = replicas::follow::full_disk::follow_log_starts(Rc::clone(&core.broker));
    core.rt.spawn("log starts on a full disk", following).detach();
    core.rt.spawn("meter", api_data::facts::meter::run(Rc::clone(core))).detach();
    core.rt.spawn("tiered storage", net_tier::run(Rc::clone(&core.tier))).detach();
    core.rt.spawn("mirrors", net_mirror::run(Rc::clone(&core.mirror))).detach();
    net_broker::broker::repair::start(&core.broker);
}

#[cfg(test)]
mod tests;

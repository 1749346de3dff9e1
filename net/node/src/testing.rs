//! Test fixtures: nodes on simulated cores, and a client that sends raw requests.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api_data::{ApiCore, receive};
use config::Config;
use engine::ids::CoreId;
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use engine::rt::{Rt, mesh};
use lean::SortedMap;
use logging::{Loggers, Severity};
use net_core::conn;
use net_core::core::Core;
pub(crate) use net_core::testing::{Client, frame};
use net_core::testing::{bare_node, frame_bytes};
use net_metrics::Report;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

use crate::boot;
use crate::boot::{BootError, Handle, Probe, ReadyNode};
use crate::dispatch::CONTROL_PLANE;

/// A node without logs or metadata, which serves ApiVersions and other requests that need neither.
pub(crate) struct Shell {
    pub(crate) world: World,
    pub(crate) cores: Vec<Rc<ApiCore>>,
    pub(crate) addr: SocketAddr,
}

impl Shell {
    /// Starts a node with the settings given as `KEY=VALUE`.
    pub(crate) fn start(seed: u64, cores: usize, settings: &[&str]) -> Self {
        let world = World::new(seed, SimOptions::default());
        let sim_node = world.add_node(cores);
        let node = bare_node(cores, settings, api_data::KEYS);
        let cores: Vec<_> = mesh(cores, 64)
            .into_iter()
            .map(|port| {
                let rt = world.rt(sim_node, port.core());
                ApiCore::new(
                    Core::new(rt, Arc::clone(&node), Rc::new(port)),
                    Default::default(),
                    CONTROL_PLANE,
                )
            })
            .collect();
        for core in &cores {
            core.rt.spawn("mesh", receive::from_mesh(Rc::clone(core))).detach();
            core.rt.spawn("sweep", conn::sweep(Rc::clone(&core.conns))).detach();
        }
        let addr = SocketAddr::new(world.ip(sim_node), 9092);
        let shell = Self { world, cores, addr };
        let core = Rc::clone(&shell.cores[0]);
        let up = Rc::new(Cell::new(false));
        let is_up = Rc::clone(&up);
        shell.world.start_core(sim_node, CoreId(0), move |rt| async move {
            let listener = rt.listen(addr, 16_384).await.expect("the port is free");
            is_up.set(true);
            receive::from_listener(core, listener, 0).await;
        });
        assert!(shell.world.run_until(Duration::from_secs(1), || up.get()), "it listens");
        shell
    }

    /// Runs a client against the node, for at most `limit` of virtual time.
    pub(crate) fn run<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        limit: Duration,
        client: impl FnOnce(Rt, SocketAddr) -> F,
    ) -> T {
        let rt = self.world.client_rt();
        let task = client(rt, self.addr);
        self.world.block_on(limit, task).expect("the client ends in time")
    }

    /// Connections over all cores.
    pub(crate) fn connections(&self) -> usize {
        self.cores.iter().map(|core| core.conns.watches.borrow().len()).sum()
    }

    /// Bytes that requests and responses use over all cores.
    pub(crate) fn frame_bytes(&self) -> usize {
        self.cores.iter().map(|core| frame_bytes(&core.conns)).sum()
    }
}

/// A whole node on simulated cores and disks.
pub(crate) struct Whole {
    pub(crate) world: World,
    pub(crate) node: NodeId,
    pub(crate) addr: SocketAddr,
    /// The cores that the next start uses, at most those of the machine.
    pub(crate) cores: usize,
    /// The topology that the next start finds.
    pub(crate) numa: config::hardware::numa::Numa,
    settings: Vec<String>,
    outcomes: Rc<RefCell<Vec<Result<(), BootError>>>>,
    handle: Option<Handle>,
    /// The readiness report of the last start.
    ready: Arc<Mutex<Option<ReadyNode>>>,
    /// The hook to run at the next start.
    probe: Option<Probe>,
    /// The log levels that the node can change.
    pub(crate) loggers: Arc<Levels>,
}

/// Log levels that are only stored, and control no output.
#[derive(Debug, Default)]
pub(crate) struct Levels(Mutex<SortedMap<String, Severity>>);

impl Loggers for Levels {
    fn level(&self, logger: &str) -> Severity {
        let set = self.0.lock().expect("not poisoned");
        set.get(logger).copied().unwrap_or(Severity::Info)
    }

    fn set(&self, changes: &[(&str, Option<Severity>)]) {
        let mut set = self.0.lock().expect("not poisoned");
        for (logger, level) in changes {
            match level {
                Some(level) => drop(set.insert((*logger).to_owned(), *level)),
                None => drop(set.remove(*logger)),
            }
        }
    }
}

impl Whole {
    /// Starts a node on an empty disk, with the settings given as `KEY=VALUE`.
    pub(crate) fn start(seed: u64, cores: usize, settings: &[&str]) -> Self {
        let mut whole = Self::new(seed, cores, settings);
        whole.boot();
        whole
    }

    /// A node with an empty disk that was not started yet.
    pub(crate) fn new(seed: u64, cores: usize, settings: &[&str]) -> Self {
        let world = World::new(seed, SimOptions::default());
        let node = world.add_node(cores);
        let addr = SocketAddr::new(world.ip(node), 9092);
        Self {
            world,
            node,
            addr,
            cores,
            numa: Default::default(),
            settings: settings.iter().map(|set| (*set).to_owned()).collect(),
            outcomes: Rc::default(),
            handle: None,
            ready: Arc::default(),
            probe: None,
            loggers: Arc::default(),
        }
    }

    /// Changes settings, for the next start.
    pub(crate) fn set(&mut self, settings: &[&str]) {
        self.settings.extend(settings.iter().map(|set| (*set).to_owned()));
    }

    /// Starts the cores and waits until the node serves.
    pub(crate) fn boot(&mut self) {
        assert!(self.try_boot(), "the node did not start: {:?}", self.outcomes.borrow());
    }

    /// Starts the cores. Returns whether the node became ready.
    pub(crate) fn try_boot(&mut self) -> bool {
        self.boot_for(u64::MAX)
    }

    /// Starts the cores and runs them for at most `polls` steps. Returns whether the node became
    /// ready.
    pub(crate) fn boot_for(&mut self, polls: u64) -> bool {
        let listeners = format!("listeners=PLAINTEXT://{}", self.addr);
        let builder = Config::builder().set("log.dirs=/data").set(&listeners);
        let builder = self.settings.iter().fold(builder, |builder, set| builder.set(set));
        let config = builder.build().expect("a test sets what is valid");
        self.ready = Arc::default();
        let ready = Arc::clone(&self.ready);
        let on_ready = move |is: ReadyNode| *ready.lock().expect("one thread") = Some(is);
        let probe = self.probe.take();
        let loggers = Arc::clone(&self.loggers) as Arc<dyn Loggers>;
        let (mut starts, handle) =
            boot::core_starts_probed(config, self.cores, Some(loggers), on_ready, probe);
        starts[0].set_numa(self.numa.clone());
        self.handle = Some(handle);
        self.outcomes.borrow_mut().clear();
        for (core, start) in (0..).map(CoreId).zip(starts) {
            let outcomes = Rc::clone(&self.outcomes);
            self.world.start_core(self.node, core, move |rt| async move {
                let outcome = boot::run(rt, start).await;
                outcomes.borrow_mut().push(outcome);
            });
        }
        let most = self.world.polls().saturating_add(polls);
        let (outcomes, cores) = (&self.outcomes, self.cores);
        let ended = || outcomes.borrow().len() == cores;
        let over = || self.ready().is_some() || ended() || self.world.polls() >= most;
        self.world.run_until(Duration::from_secs(60), over);
        self.ready().is_some()
    }

    /// The errors with which cores stopped.
    pub(crate) fn why(&self) -> String {
        let outcomes = self.outcomes.borrow();
        let errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        errors.map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }

    /// Runs a function inside the node while it serves. Returns the slot that receives the result.
    pub(crate) fn probe<T: Send + 'static, F: Future<Output = T> + 'static>(
        &mut self,
        task: impl FnOnce(Rc<ApiCore>) -> F + Send + 'static,
    ) -> Arc<Mutex<Option<T>>> {
        let found = Arc::<Mutex<Option<T>>>::default();
        let sink = Arc::clone(&found);
        self.probe = Some(Box::new(move |core| {
            let rt = core.rt.clone();
            let task = task(core);
            let run = async move { *sink.lock().expect("one thread") = Some(task.await) };
            rt.spawn("probe", run).detach();
        }));
        found
    }

    /// Waits for the result of a [probe](Self::probe).
    pub(crate) fn taken<T>(&self, found: &Mutex<Option<T>>) -> T {
        let is_there = || found.lock().expect("one thread").is_some();
        assert!(self.world.run_until(Duration::from_secs(60), is_there), "it ends");
        found.lock().expect("one thread").take().expect("it is there")
    }

    /// The handle of the running node.
    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone().expect("it runs")
    }

    /// Whether every core has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.outcomes.borrow().len() == self.cores
    }

    /// The node's readiness report, if it became ready.
    pub(crate) fn ready(&self) -> Option<ReadyNode> {
        self.ready.lock().expect("one thread").clone()
    }

    /// Crashes the node; it can be started again at once.
    pub(crate) fn crash(&self, kind: Crash) {
        self.world.crash(self.node, kind);
        self.world.restart(self.node);
    }

    /// Runs a task on the node's machine, whether or not the node serves.
    pub(crate) fn on_node<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        task: impl FnOnce(Rt) -> F,
    ) -> T {
        let task = task(self.world.rt(self.node, CoreId(0)));
        self.world.block_on(Duration::from_mins(10), task).expect("it ends in time")
    }

    /// Shuts the node down cleanly, and returns the result of each core.
    pub(crate) fn stop(&mut self) -> Vec<Result<(), BootError>> {
        self.handle.take().expect("it runs").stop();
        let (outcomes, cores) = (Rc::clone(&self.outcomes), self.cores);
        let stopped = || outcomes.borrow().len() == cores;
        assert!(self.world.run_until(Duration::from_secs(60), stopped), "it stops");
        self.outcomes.take()
    }

    /// Requests a report from the node, as its admin port does.
    pub(crate) fn call(&self, counts: bool) -> Option<Report> {
        let report = self.handle.as_ref()?.admin.call(counts)?;
        self.world.run_until(Duration::from_secs(60), || !report.is_empty());
        report.try_recv().ok()
    }

    /// Has the node take a sample for its history, as its side thread does.
    pub(crate) fn sample(&self) {
        let done = self.handle().admin.sample().expect("the node runs");
        self.world.run_until(Duration::from_secs(60), || done.is_disconnected());
    }

    /// Runs a client against the node.
    pub(crate) fn run<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        client: impl FnOnce(Rt, SocketAddr) -> F,
    ) -> T {
        let task = client(self.world.client_rt(), self.addr);
        self.world.block_on(Duration::from_mins(10), task).expect("the client ends in time")
    }
}

/// The logged lines that matter to a test.
#[derive(Clone)]
pub(crate) struct Lines {
    level: Level,
    /// A line is kept if it contains this.
    holding: &'static str,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Lines {
    /// Captures lines of any level that contain `text`.
    pub(crate) fn of(text: &'static str) -> Self {
        // `tracing` caches whether a line is wanted. While only one subscriber exists, it asks that of
        // whichever thread logs the line first, and another test's thread has none.
        let keeps_nothing = Self { level: Level::ERROR, holding: "\0", lines: Arc::default() };
        drop(tracing::subscriber::set_global_default(keeps_nothing));
        Self { level: Level::TRACE, holding: text, lines: Arc::default() }
    }

    /// Captures everything that is logged as an error, which includes panics.
    pub(crate) fn of_errors() -> Self {
        Self { level: Level::ERROR, ..Self::of("") }
    }

    /// The lines so far.
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.lines.lock().expect("one thread"))
    }
}

impl Subscriber for Lines {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        if line.0.contains(self.holding) {
            self.lines.lock().expect("one thread").push(line.0);
        }
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.0.push_str(&format!("{field}={value:?} "));
    }
}

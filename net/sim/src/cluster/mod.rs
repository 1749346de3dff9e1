//! One simulated run of a cluster: brokers, controllers, clients, faults, and the final check of
//! the invariants.
//!
//! ```text
//! start ─ clients at work ─ faults, at times one within another ─ clients done ─ all healed and in sync ─ audit
//!       ─ all lose power ─ start ─ in sync ─ groups settle ─ audit ─ at times a fault that never heals
//! ```

mod damage;
mod inject;
mod leaders;
mod members;
mod permanent;
mod resolver;
pub(crate) mod settings;
mod tier;
mod voters;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use lean::{SortedMap, SortedSet};
use replication::fact::Fact;
use wire::plant::PlantedBug;

use self::members::Loss;
use self::settings::Layout;
use crate::faults::{self, Fault};
use crate::history::{History, Step};
use crate::invariants;
use crate::node::{Node, draw_cores};
use crate::options::{Options, Outcome};
use crate::rng::Rng;
use crate::tier::Tiering;
use crate::workload::member::{SimGroups, settle};
use crate::workload::{Client, Scene, transactions};

/// Runs one seed.
pub(crate) fn run(seed: u64, options: Options) -> Outcome {
    Run::new(seed, options).finish()
}

struct Run {
    seed: u64,
    plant: Option<PlantedBug>,
    rng: Rng,
    world: Rc<World>,
    nodes: Vec<Node>,
    scene: Rc<Scene>,
    crews: SimGroups,
    tiering: Option<Tiering>,
    clients: NodeId,
    faults: SortedMap<Fault, u32>,
    layout: Layout,
    loss: Loss,
    /// Indexes of the nodes whose disks have failed or filled up. Only these may exit by
    /// themselves.
    bad_disks: SortedSet<usize>,
    /// The number of faults that are active now.
    under_way: u32,
    /// A fault that is added to the plan for every seed.
    forced: Option<Fault>,
    /// If set, replaces every fault of the plan.
    only: Option<Fault>,
}

impl Run {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = Rng::new(seed);
        let of_world = SimOptions {
            plant: options.plant,
            polls_max: u64::from(options.operations) * POLLS_PER_OPERATION_MAX + POLLS_MAX,
            ..SimOptions::default()
        };
        let world = Rc::new(World::new(seed, of_world));
        // The clients run on the world's first machine.
        let rt = world.client_rt();
        let mut crews = SimGroups::draw(seed, options.groups);
        let mut common = settings::common(&mut rng, options);
        common.extend(crews.settings());
        let mut tiering = options.is_tiered.then(|| Tiering::new(&world, seed, options.plant));
        common.extend(tiering.iter_mut().flat_map(|it| it.settings(options.nodes)));
        let layout = Layout::draw(&mut rng, options);
        let nodes = layout.nodes().map(|_| Node::new(Rc::clone(&world), seed, common.clone()));
        let mut nodes: Vec<Node> = nodes.collect();
        settings::introduce(&mut nodes, &layout);
        if seed > PLANT_SEEDS && seed.is_multiple_of(3) {
            for node in &mut nodes {
                node.gathers = true;
                node.set(["cores.moves.interval.ms=1000".to_owned()]);
            }
        }
        if !seed.is_multiple_of(4) {
            resolver::use_names(&mut nodes, &layout);
        }
        let history = History { trace: options.trace, several: true, ..History::default() };
        let addrs = nodes[layout.brokers.clone()].iter().map(|node| node.addr).collect();
        let scene = Scene::new(rt, addrs, options.operations, history);
        let observer = Rc::clone(&scene);
        // The clients have machine 0, so a node's machine number equals its `node.id`.
        world.observe(move |machine, fact| {
            let (node, mut history) = (BrokerId(machine.0.into()), observer.history.borrow_mut());
            history.deliveries.observe(node, &fact);
            history.steps.push(Step::Reported(node, fact));
        });
        tiering.iter().for_each(|it| it.observe(&scene));
        Self {
            seed,
            plant: options.plant,
            rng,
            world,
            nodes,
            scene,
            crews,
            tiering,
            clients: NodeId(0),
            faults: SortedMap::new(),
            layout,
            loss: Loss::default(),
            bad_disks: SortedSet::new(),
            under_way: 0,
            forced: (options.plant == Some(PlantedBug::LateEpoch)).then_some(Fault::LeaderReturns),
            only: options.fault,
        }
    }

    fn finish(mut self) -> Outcome {
        let mut plan = faults::plan_for_cluster(&mut self.rng, self.scene.operations_max);
        plan.extend(self.forced.map(|fault| (self.scene.operations_max / 3, fault)));
        plan.sort();
        self.start_all();
        self.come_up();
        if self.rng.one_in(3) {
            self.call(|mut client| async move { client.upgrade_quorum().await });
        }
        let scene = Rc::clone(&self.scene);
        // Start counting now: requests that only waited for the cluster are not part of the
        // workload.
        scene.begin_count();
        scene.populate(&mut self.rng);
        self.crews.start(&scene);
        transactions::start(&scene, self.seed);
        let brokers = self.brokers();
        if let Some(tiering) = &mut self.tiering {
            tiering.start(&scene, brokers);
        }
        for (at, fault) in plan {
            self.work_until(|| scene.operations.get() >= at || scene.busy.get() == 0);
            self.inject(self.only.unwrap_or(fault));
        }
        self.work_until(|| scene.busy.get() == 0);
        self.heal();
        self.come_up();
        self.scene.history.borrow_mut().calm_since = Some(self.scene.now());
        self.audit();
        self.audit_tiering();
        for place in 0..self.nodes.len() {
            self.crash(place, Crash::PowerLoss);
        }
        self.start_all();
        self.come_up();
        self.call(|client| async move {
            let scene = Rc::clone(&client.scene);
            settle(scene).await;
        });
        self.audit();
        self.settle_tiering();
        match self.rng.below(8) {
            // Only one fault exposes each of these planted bugs, so always inject it.
            _ if self.plant == Some(PlantedBug::EndlessSessions) => self.cut_off_for_good(),
            _ if self.plant == Some(PlantedBug::UnreportedFailure) => {
                self.end_with(Fault::BrokenDisk)
            }
            0 => self.cut_off_for_good(),
            1 | 2 => self.end_with(Fault::BrokenDisk),
            3 => self.end_with(Fault::LostBroker),
            _ => {}
        }
        self.outcome()
    }

    fn outcome(mut self) -> Outcome {
        self.tiering.iter_mut().for_each(|it| it.finish(&self.scene));
        self.scene.close();
        let panics = self.world.panics();
        let mut history = self.scene.history.borrow_mut();
        let of_nodes = panics.iter().filter(|(node, _)| *node != self.clients);
        history.panics = of_nodes.map(|(node, panic)| format!("{node}: {panic}")).collect();
        let mut epochs = SortedMap::new();
        for (place, epoch) in history.leaders.keys() {
            epochs.entry(*place).or_insert(*epoch);
        }
        let changes = history.leaders.keys().filter(|(place, epoch)| epochs[place] < *epoch);
        let role_changes = u32::try_from(changes.count()).unwrap_or(u32::MAX);
        let is_move = |step: &&Step| matches!(step, Step::Reported(_, Fact::MovedBetweenCores));
        let is_spread = |step: &&Step| matches!(step, Step::Reported(_, Fact::SpreadTopics));
        Outcome {
            seed: self.seed,
            hash: self.world.trace_hash(),
            operations: self.scene.operations.get(),
            faults: self.faults,
            role_changes,
            core_moves: history.steps.iter().filter(is_move).count(),
            spreads: history.steps.iter().filter(is_spread).count(),
            tiered: history.tier.counts.clone(),
            actions: SortedMap::new(),
            full_budgets: SortedSet::new(),
            polls: self.world.polls(),
            virtual_time: self.scene.now(),
            violations: invariants::check(&history),
        }
    }

    // Starts all nodes. A node's `place` is its index: `node.id` minus one.

    fn start_all(&mut self) {
        for place in 0..self.nodes.len() {
            self.start(place);
        }
    }

    /// Starts a node unless it is running.
    fn start(&mut self, place: usize) {
        if self.nodes[place].is_begun() {
            return;
        }
        // A controller does its work on one core.
        let cores = draw_cores(&mut self.rng);
        let cores = if self.layout.brokers.contains(&place) { cores } else { 1 };
        self.scene.say(|| {
            format!("node {} starts on {}", place + 1, lean::count(cores, "core", "cores"))
        });
        self.nodes[place].start(cores);
    }

    fn crash(&mut self, place: usize, kind: Crash) {
        if self.nodes[place].is_begun() {
            self.scene.say(|| format!("node {} goes down: {kind:?}", place + 1));
            self.nodes[place].crash(kind);
        }
    }

    /// Waits, after the faults have ended, until all nodes serve and are in sync. A node may still
    /// exit once because of an earlier fault.
    fn come_up(&mut self) {
        let voters = self.layout.controllers.len();
        self.call(|mut client| async move {
            client.wait_for_voters(voters).await;
            client.wait_until_converged().await;
        });
        // Wait for the nodes directly, because clients cannot tell that a controller is still starting.
        self.world.run_until(START_MAX, || self.nodes.iter().all(Node::is_ready));
        for (id, node) in (1..).zip(&self.nodes).filter(|(_, node)| !node.is_ready()) {
            let why = node.why_ended().unwrap_or_else(|| "it takes too long".to_owned());
            self.scene.violate("alive", format!("node {id} does not start: {why}"));
        }
    }

    /// Lets the clients work until `done`.
    fn work_until(&mut self, done: impl FnMut() -> bool) {
        if !self.pass(RUN_MAX, done) {
            let operations = self.scene.operations.get();
            let message = format!("the clients stand still after {operations} operations");
            self.scene.violate("alive", message);
        }
    }

    /// Lets time pass until `done` or for `longest`, and returns whether `done` was reached. Nodes
    /// that exit by themselves are restarted, as a service manager would do.
    fn pass(&mut self, longest: Duration, mut done: impl FnMut() -> bool) -> bool {
        let limit = self.scene.now() + longest;
        let ended = |node: &Node| node.is_begun() && node.has_ended();
        loop {
            let nodes = &self.nodes;
            let mut over = false;
            let left = limit.saturating_sub(self.scene.now());
            self.world.run_until(left, || {
                nodes.iter().for_each(|node| node.keep_moving(self.scene.operations.get()));
                over = done();
                over || nodes.iter().any(ended)
            });
            if over || self.scene.now() >= limit {
                return over;
            }
            if !nodes.iter().any(ended) {
                // Advance the clock explicitly: all nodes are down and no client waits, so no event would
                // advance it.
                self.world.run_for(limit - self.scene.now());
            }
            for place in 0..self.nodes.len() {
                if ended(&self.nodes[place]) {
                    let why = self.nodes[place].why_ended().unwrap_or_default();
                    let message = format!("node {} ended: {why}", place + 1);
                    match self.bad_disks.contains(&place) || self.nodes[place].has_given_up() {
                        true => self.scene.say(|| message),
                        false => self.scene.violate("alive", message),
                    }
                    self.crash(place, Crash::Kill);
                    self.world.run_for(SERVICE_DELAY);
                    self.start(place);
                }
            }
        }
    }

    fn audit(&mut self) {
        let is_outdated = {
            let history = self.scene.history.borrow();
            !history.violations.is_empty() && !history.audits.is_empty()
        };
        if is_outdated {
            let text = "an audit is skipped after that, so records that were written since the last one count as missing";
            self.scene.violate("note", text.to_owned());
        }
        self.call(|mut client| async move {
            client.audit().await;
            client.audit_copies().await;
            client.audit_offsets().await;
            client.audit_ledger().await;
            client.audit_share_group().await;
        });
    }

    /// Runs `what` with a new client and waits for it. A timeout is a violation.
    fn call<F: Future<Output = ()> + 'static>(&mut self, what: impl FnOnce(Client) -> F) {
        // The run has already failed, and on a broken cluster every further step would wait for its
        // timeout.
        if !self.scene.history.borrow().violations.is_empty() {
            return;
        }
        let task = what(Client::new(&self.scene, self.rng.fork()));
        let done = Rc::new(Cell::new(false));
        let done_in_task = Rc::clone(&done);
        let task = async move {
            task.await;
            done_in_task.set(true);
        };
        self.scene.rt.spawn("client", task).detach();
        if !self.pass(AUDIT_MAX, || done.get()) {
            self.scene.violate("alive", "the audit does not end".to_owned());
        }
    }
}

/// The seeds up to this one are known to find the planted bugs. They gather no topics, which would change their runs.
const PLANT_SEEDS: u64 = 100;
/// Timeout for the workload. Clients normally need seconds, even with the waits for faults to pass.
const RUN_MAX: Duration = Duration::from_mins(15);
const AUDIT_MAX: Duration = Duration::from_mins(10);
const START_MAX: Duration = Duration::from_secs(30);
/// The delay before the simulated service manager restarts a node.
const SERVICE_DELAY: Duration = Duration::from_millis(20);
/// The budget of task polls per operation. A run normally needs a few thousand.
const POLLS_PER_OPERATION_MAX: u64 = 300_000;
/// The base budget of task polls, added to that of [`POLLS_PER_OPERATION_MAX`].
const POLLS_MAX: u64 = 150_000_000;

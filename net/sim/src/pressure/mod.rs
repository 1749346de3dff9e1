//! One simulated run under pressure: three brokers with little memory, more clients than fit, and nodes and
//! disks that stall. Clients and nodes share one listener without logins.
//!
//! ```text
//! start ─ topics ─┬─ light clients ─ crowds and a stall ─ all leave ─ in sync ─ memory is read ─┬─ audit
//!                 └────────────────────────────── once or twice ────────────────────────────────┘
//! ```

mod meter;
mod plan;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, CoreId, LeaderEpoch};
use engine::rt::sim::{DiskOptions, SimOptions, World};
use lean::SortedMap;
use replication::fact::Fact;

use self::meter::Meter;
use self::plan::{Episode, Hindrance, Plan};
use crate::cluster::settings;
use crate::faults;
use crate::history::pressure::Stall;
use crate::history::{History, Step};
use crate::invariants;
use crate::node::Node;
use crate::options::{Options, Outcome};
use crate::rng::Rng;
use crate::workload::crowd::{self, Crowd, Layout, Load};
use crate::workload::{Client, Scene};

/// Runs one seed.
pub(crate) fn run(seed: u64, options: Options) -> Outcome {
    let mut run = Run::new(seed, options);
    if let Some(layout) = run.set_up() {
        for (number, episode) in run.plan.episodes.clone().iter().enumerate() {
            run.play(episode, &Rc::new(Load { number, layout, is_over: Cell::new(false) }));
        }
        run.call(|mut client| async move { client.audit_sample().await });
    }
    run.outcome(seed)
}

struct Run {
    rng: Rng,
    plan: Plan,
    world: Rc<World>,
    nodes: Vec<Node>,
    scene: Rc<Scene>,
    meter: Meter,
    counts: SortedMap<&'static str, u64>,
}

impl Run {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = Rng::new(seed);
        let plan = Plan::draw(&mut rng);
        let of_world =
            SimOptions { plant: options.plant, polls_max: POLLS_MAX, ..Default::default() };
        let world = Rc::new(World::new(seed, of_world));
        // The clients have machine 0, so a node's machine number equals its `node.id`.
        let rt = world.client_rt();
        let all = BROKERS + plan.controllers;
        let node = |_| Node::new(Rc::clone(&world), seed, plan.settings.clone());
        let mut nodes: Vec<Node> = (0..all).map(node).collect();
        let controllers = if plan.controllers == 0 { 0..BROKERS } else { BROKERS..all };
        settings::introduce(&mut nodes, &settings::Layout { brokers: 0..BROKERS, controllers });
        let history = History { trace: options.trace, several: true, ..History::default() };
        let addrs = nodes[..BROKERS].iter().map(|node| node.addr).collect();
        let scene = Scene::new(rt, addrs, u32::MAX, history);
        observe(&world, &scene);
        let meter = Meter::new(&world);
        Self { rng, plan, world, nodes, scene, meter, counts: SortedMap::new() }
    }

    /// Starts the nodes and creates the topics. Returns `None` if that fails.
    fn set_up(&mut self) -> Option<Layout> {
        let Plan { cores, settings, .. } = &self.plan;
        self.scene.say(|| format!("the brokers have {cores:?} cores, and {settings:?}"));
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.start(cores.get(index).copied().unwrap_or(1));
        }
        if !self.world.run_until(STEP_MAX, || self.nodes.iter().all(Node::is_ready)) {
            self.scene.violate("alive", "the nodes do not start".to_owned());
        }
        // If it can be, the follower that stalls is the active controller too.
        let victim = if self.active_controller() == BrokerId(2) { 2 } else { 3 };
        let (layout, targets) = (Layout { victim, width: self.plan.width }, self.plan.targets());
        self.scene.say(|| format!("{layout:?}"));
        // Only what happens to a cluster that has formed is judged.
        self.forget_start();
        self.call(|mut client| async move {
            client.wait_until_converged().await;
            client.create_targets(layout, &targets).await;
        });
        (!self.has_failed()).then_some(layout)
    }

    fn forget_start(&self) {
        let pressure = &mut self.scene.history.borrow_mut().pressure;
        pressure.elections.clear();
        pressure.images.drain(..pressure.images.len().saturating_sub(1));
    }

    fn play(&mut self, episode: &Episode, load: &Rc<Load>) {
        if self.has_failed() {
            return;
        }
        let (staying, passing): (Vec<Crowd>, Vec<Crowd>) =
            episode.crowds.iter().partition(|crowd| crowd.kind.stays());
        self.start(&staying, load);
        self.pass(WARM_UP, || false);
        let mut stall = None;
        for is_stall in [episode.is_stall_first, !episode.is_stall_first] {
            match is_stall {
                true => stall = episode.stall.map(|(how, time)| self.stall(how, time, load.layout)),
                false => self.start(&passing, load),
            }
            self.pass(episode.gap, || false);
        }
        if let Some(stall) = stall {
            self.pass(stall.ended.saturating_sub(self.scene.now()), || false);
            self.set_disk(stall.node, DiskOptions::default());
            self.scene.say(|| format!("node {} is healthy again", stall.node));
        }
        let scene = Rc::clone(&self.scene);
        let stay: usize = staying.iter().map(|crowd| crowd.clients).sum();
        self.pass(STEP_MAX, || scene.busy.get() <= stay);
        load.is_over.set(true);
        if !self.pass(STEP_MAX, || scene.busy.get() == 0) {
            scene.violate("progress", format!("{} clients never finish", scene.busy.get()));
        }
        scene.say(|| "the clients have gone".to_owned());
        if !self.has_failed() {
            self.call(|mut client| async move { client.wait_until_converged().await });
            self.world.run_for(COOL_DOWN);
            self.meter.expect_idleness();
            self.world.run_for(REPORT_GAP);
            let clients = episode.crowds.iter().map(|crowd| crowd.clients).sum();
            self.meter.finish_load(clients, &mut scene.history.borrow_mut().pressure);
        }
    }

    fn start(&mut self, crowds: &[Crowd], load: &Rc<Load>) {
        for &crowd in crowds {
            self.scene.say(|| format!("{crowd:?}"));
            *self.counts.entry(crowd.kind.name()).or_default() += crowd.clients as u64;
            for _ in 0..crowd.clients {
                let load = Rc::clone(load);
                self.scene.start(&mut self.rng, |client| crowd::visit(client, load, crowd));
            }
        }
    }

    /// Begins a stall. A pause ends by itself, but the caller must restore a disk.
    fn stall(&mut self, how: Hindrance, time: Duration, layout: Layout) -> Stall {
        let (active, follower) = (self.active_controller(), BrokerId(layout.victim));
        let (node, latency, what) = match how {
            Hindrance::ControllerPause if active == follower || active.0 > BROKERS as i32 => {
                (active, None, "pauses of the active controller")
            }
            Hindrance::FollowerPause | Hindrance::ControllerPause => {
                (follower, None, "pauses of a follower")
            }
            Hindrance::FollowerDisk(latency) => {
                (follower, Some(latency), "slow disks of a follower")
            }
            Hindrance::LeaderDisk(latency) => {
                (BrokerId(1), Some(latency), "slow disks of a leader")
            }
        };
        *self.counts.entry(what).or_default() += 1;
        if let Some(latency_max) = latency {
            let latency_min = latency_max / 4;
            let slow =
                DiskOptions { latency_min, latency_max, hiccup_one_in: 0, ..Default::default() };
            self.set_disk(node, slow);
        } else {
            let of = self.node(node);
            (0..of.cores()).for_each(|core| self.world.pause(of.machine, CoreId(core), time));
        }
        let (began, is_pause) = (self.scene.now(), latency.is_none());
        let stall = Stall {
            node,
            is_pause,
            is_active_controller: node == active,
            began,
            ended: began + time,
        };
        self.scene.say(|| format!("{how:?}: {stall:?}"));
        let mut history = self.scene.history.borrow_mut();
        history.pressure.stalls.push(stall);
        (history.outdated, history.whole) = (true, false);
        stall
    }

    fn set_disk(&self, node: BrokerId, options: DiskOptions) {
        self.world.set_disk(self.node(node).machine, faults::data_dir(), |disk| *disk = options);
    }

    fn node(&self, id: BrokerId) -> &Node {
        &self.nodes[usize::try_from(id.0 - 1).expect("ids begin at 1")]
    }

    fn active_controller(&self) -> BrokerId {
        self.scene.history.borrow().active_controller().unwrap_or(BrokerId(1))
    }

    /// Lets time pass until `done` or for `longest`, and returns whether `done` was reached.
    fn pass(&mut self, longest: Duration, done: impl Fn() -> bool) -> bool {
        let limit = self.scene.now() + longest;
        while self.scene.now() < limit {
            let is_done = self.world.run_until(SAMPLE_GAP.min(limit - self.scene.now()), &done);
            self.meter.sample();
            if is_done {
                return true;
            }
            if self.plan.has_moves && self.rng.one_in(MOVE_ONE_IN) {
                self.nodes[0].move_partition();
            }
        }
        false
    }

    /// Runs `what` with a new client and waits for it, unless the run has failed.
    fn call<F: Future<Output = ()> + 'static>(&mut self, what: impl FnOnce(Client) -> F) {
        if self.has_failed() {
            return;
        }
        let task = what(Client::new(&self.scene, self.rng.fork()));
        if self.world.block_on(STEP_MAX, task).is_none() {
            self.scene.violate("alive", "a check of the cluster does not end".to_owned());
        }
    }

    /// On a cluster that stands still, every further step would wait for its timeout.
    fn has_failed(&self) -> bool {
        invariants::is_violated_under_pressure(&self.scene.history.borrow())
    }

    fn outcome(self, seed: u64) -> Outcome {
        for (id, node) in (1..).zip(&self.nodes).filter(|(_, node)| node.has_ended()) {
            let why = node.why_ended().unwrap_or_default();
            self.scene.violate("alive", format!("node {id} ended: {why}"));
        }
        let has_failed = self.has_failed();
        let mut history = self.scene.history.borrow_mut();
        let panics = self.world.panics();
        let of_nodes = panics.iter().filter(|(node, _)| node.0 != 0);
        history.panics = of_nodes.map(|(node, panic)| format!("{node}: {panic}")).collect();
        if has_failed {
            // There was no audit, so no listed topic needs one.
            history.events.clear();
        }
        let is_move = |step: &&Step| matches!(step, Step::Reported(_, Fact::MovedBetweenCores));
        Outcome {
            seed,
            hash: self.world.trace_hash(),
            operations: self.scene.operations.get(),
            faults: SortedMap::new(),
            role_changes: 0,
            core_moves: history.steps.iter().filter(is_move).count(),
            spreads: 0,
            tiered: SortedMap::new(),
            actions: self.counts,
            full_budgets: self.meter.filled(),
            polls: self.world.polls(),
            virtual_time: self.scene.now(),
            violations: invariants::check(&history),
        }
    }
}

/// Adds what the nodes report to the history, and the times of elections and metadata changes.
fn observe(world: &World, scene: &Rc<Scene>) {
    let (scene, epoch) = (Rc::clone(scene), Cell::new(LeaderEpoch(-1)));
    world.observe(move |machine, fact| {
        let (node, now) = (BrokerId(machine.0.into()), scene.now());
        let mut history = scene.history.borrow_mut();
        let pressure = &mut history.pressure;
        match &fact {
            Fact::LedQuorum(led) if *led > epoch.get() => {
                epoch.set(*led);
                pressure.elections.push((now, node));
            }
            Fact::Applied(image) => {
                let newest = pressure.images.last().map(|(_, it)| it.provenance().end);
                if newest < Some(image.provenance().end) {
                    pressure.images.push((now, image.clone()));
                }
            }
            _ => {}
        }
        history.steps.push(Step::Reported(node, fact));
    });
}

const BROKERS: usize = 3;
/// The time that the light clients have for themselves, in which members join their groups.
const WARM_UP: Duration = Duration::from_millis(200);
/// Time for the cores to notice closed connections, and to end their long polls.
const COOL_DOWN: Duration = Duration::from_millis(2_500);
/// Every core reports its memory within this time.
const REPORT_GAP: Duration = Duration::from_millis(1_100);
const SAMPLE_GAP: Duration = Duration::from_millis(5);
/// A partition moves after one in this many samples.
const MOVE_ONE_IN: u64 = 20;
const STEP_MAX: Duration = Duration::from_mins(5);
const POLLS_MAX: u64 = 200_000_000;

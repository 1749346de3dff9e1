//! One run with an operator, who starts a cluster as the manual says, runs it, and makes mistakes.
//!
//! ```text
//! found ─ episode ─ episode ─ … ─ at times a lost quorum, or a restore from the bucket
//!
//! episode:  a few actions ─ all nodes run again ─ inspect ─ remedies ─ healthy ─ read everything ─ back up
//! ```
//!
//! An action is a fault, an operation of the manual, or a slip; `actions` has the table. Each episode begins
//! with a healthy cluster, so the simulator knows whose disks a slip may hit. A run ends at its first violation.

mod actions;
mod client;
mod commands;
mod disasters;
mod inspect;
mod machines;
mod manual;
mod remedies;
mod requests;
mod site;
mod slips;
#[cfg(test)]
mod tests;
mod truth;
mod undelete;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::{SimOptions, World};
use lean::{SortedMap, SortedSet};
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use self::actions::Action;
use self::machines::{Machine, Standing};
use self::site::{Command, Layout, Roles, Site};
use self::truth::Truth;
use crate::history::History;
use crate::history::operator::{Observation, PartitionName};
use crate::invariants;
use crate::node::Node;
use crate::options::{Operator, Options, Outcome};
use crate::rng::Rng;

/// Runs one seed.
pub(crate) fn run(seed: u64, options: Options) -> Outcome {
    let mut run = Run::new(seed, options);
    run.play();
    run.outcome(seed)
}

struct Run {
    rng: Rng,
    world: Rc<World>,
    site: Site,
    has_slips: bool,
    /// The process of each machine. A machine is named by its index in these two lists.
    nodes: Vec<Node>,
    machines: Vec<Machine>,
    truth: Rc<RefCell<Truth>>,
    history: History,
    actions: Vec<Action>,
    episode: Episode,
    counts: SortedMap<&'static str, u64>,
    acknowledged: u32,
    topics_made: u32,
    /// The highest `node.id` that the operator has given out.
    highest_id: i32,
    /// The topics that the operator has deleted, and may want back.
    deleted: Vec<undelete::Deletion>,
}

/// What has happened since the cluster was last healthy.
#[derive(Default)]
struct Episode {
    has_cuts: bool,
    has_slip: bool,
    /// Whether a node has joined or left, or the voters were changed.
    changes_members: bool,
    swapped: Option<(usize, usize)>,
    /// The id of the broker that is being drained.
    cordoned: Option<i32>,
    /// The machines that were emptied as a remedy.
    rejoined: SortedSet<usize>,
    /// The partitions for whose records nothing is promised.
    unprotected: SortedSet<PartitionName>,
    /// The topics that all members had at the beginning.
    known_topics: SortedMap<String, Uuid>,
}

impl Run {
    fn new(seed: u64, options: Options) -> Self {
        let (mut rng, has_slips) = (Rng::new(seed), options.operator == Some(Operator::Careless));
        let of_world =
            SimOptions { plant: options.plant, polls_max: POLLS_MAX, ..SimOptions::default() };
        let world = Rc::new(World::new(seed, of_world));
        // The client runs on the world's first machine.
        drop(world.client_rt());
        Self {
            site: Site::draw(&mut rng, has_slips),
            actions: match options.plant {
                // Only one fault exposes this bug: any other shows in the state of a node too.
                Some(PlantedBug::FullIsr) => vec![actions::CUT_LINK],
                _ => actions::draw(&mut rng, has_slips),
            },
            nodes: (0..MACHINES).map(|_| Node::new(Rc::clone(&world), seed, Vec::new())).collect(),
            machines: (0..MACHINES).map(|_| Machine::default()).collect(),
            truth: Truth::observe(&world),
            history: History { trace: options.trace, several: true, ..History::default() },
            episode: Episode::default(),
            counts: SortedMap::new(),
            acknowledged: 0,
            topics_made: 0,
            highest_id: 0,
            deleted: Vec::new(),
            has_slips,
            rng,
            world,
        }
    }

    fn play(&mut self) -> Option<()> {
        self.found()?;
        for _ in 0..EPISODES {
            if self.members().len() < self.site.size && !self.rng.one_in(4) {
                self.grow();
            } else {
                self.disturb();
            }
            self.recover()?;
            if self.undelete_topic().is_some() {
                self.recover()?;
            }
        }
        match self.rng.below(4) {
            0 => self.restore_from_store().map(|()| self.count("restores from the store")),
            1 if self.has_slips => self.recover_quorum().map(|()| self.count("quorums recovered")),
            _ => None,
        }
    }

    /// Starts the first nodes.
    fn found(&mut self) -> Option<()> {
        self.say(|| self.site.describe());
        for (machine, command) in self.first_commands().into_iter().enumerate() {
            self.highest_id = command.id.unwrap_or(0);
            self.machines[machine].command = Command { rack: self.draw_rack(), ..command };
            self.set_standing(machine, Standing::Member);
        }
        self.start_all();
        self.wait_until(Duration::from_secs(20), &|run| run.is_undisturbed());
        self.inspect_controllers(true);
        // Two clusters would differ in all of them, which says nothing more.
        self.truth.borrow_mut().applied.clear();
        self.has_held().then_some(())?;
        self.episode.changes_members = true;
        self.await_health(Duration::from_secs(10)).ok();
        self.create_topic();
        self.create_topic();
        self.work(Duration::from_secs(2));
        self.recover()
    }

    fn first_commands(&mut self) -> Vec<Command> {
        let listed =
            |voters, roles, id| Command { id: Some(id), voters, roles, ..Command::default() };
        match self.site.layout {
            Layout::Growing => {
                let joining = Command { join: vec![0], ..Command::default() };
                let mut all = vec![Command { cluster: true, ..Command::default() }];
                all.resize(*self.rng.pick(&[1, 1, 3]), joining);
                all
            }
            Layout::OneCommand => {
                let mut join: Vec<usize> =
                    (0..if self.has_slips { self.site.size } else { 3 }).collect();
                let count = join.len();
                join.sort_by_cached_key(|_| self.rng.next());
                join.truncate(3);
                vec![Command { cluster: true, join, ..Command::default() }; count]
            }
            Layout::LoneVoter => vec![listed(1, Roles::Both, 1)],
            Layout::StaticVoters => (1..=3).map(|id| listed(3, Roles::Both, id)).collect(),
            Layout::Dedicated => {
                let roles = |id| if id <= 3 { Roles::Controller } else { Roles::Broker };
                (1..).take(self.site.size).map(|id| listed(3, roles(id), id)).collect()
            }
        }
    }

    /// Starts the members that are down, in any order.
    fn start_all(&mut self) {
        let mut down = self.members_that(|_, node| !node.is_begun());
        down.sort_by_cached_key(|_| self.rng.next());
        for machine in down {
            self.start(machine);
            let pause = *self.rng.pick(&[0, 0, 20, 1_000, 4_000]);
            self.wait(Duration::from_millis(pause));
        }
    }

    fn grow(&mut self) {
        while self.join().is_some() {
            self.count("joins");
            if self.rng.one_in(4) {
                break;
            }
        }
        self.work(Duration::from_secs(3));
        if !self.rng.one_in(4) {
            self.await_health(Duration::from_secs(5)).ok();
            self.add_replicas();
        }
    }

    fn disturb(&mut self) {
        for _ in 0..self.rng.between(1, 4) {
            self.act();
            let pause = *self.rng.pick(&[0, 20, 1_000, 4_000]);
            self.work(Duration::from_millis(pause));
        }
        if !self.is_undisturbed() && self.rng.one_in(2) {
            self.work(SETTLING);
            self.inspect_status();
        }
    }

    /// Ends an episode. Returns `None` if an invariant is violated.
    fn recover(&mut self) -> Option<()> {
        self.say(|| "the faults end".to_owned());
        self.world.heal_all();
        self.episode.has_cuts = false;
        self.start_all();
        // The last change reaches all nodes.
        self.wait(Duration::from_millis(200));
        if self.episode.has_slip {
            self.work(SETTLING);
            self.await_health(SETTLING).ok();
            self.inspect_controllers(false);
            self.inspect_topics(&self.episode.known_topics.clone());
            self.inspect_ids();
            self.inspect_status();
            self.has_held().then_some(())?;
        }
        if let Err(why) = self.repair() {
            self.violate(format!("the cluster does not recover: {why}"));
            return None;
        }
        for machine in self.members() {
            self.set_standing(machine, Standing::Member);
        }
        let known_topics = self.history.operator.topics.clone();
        self.inspect_topics(&known_topics);
        self.read_all();
        self.inspect_deletions();
        self.inspect_status();
        self.episode = Episode { known_topics, ..Episode::default() };
        for machine in self.members() {
            let backup = (self.now(), self.files(machine));
            self.machines[machine].backups.push(backup);
        }
        self.has_held().then_some(())
    }

    /// Whether all invariants have held so far.
    fn has_held(&mut self) -> bool {
        self.history.steps.append(&mut self.truth.borrow_mut().applied);
        let panics = self.world.panics();
        self.history.panics = panics.iter().map(|(node, it)| format!("{node}: {it}")).collect();
        invariants::check(&self.history).is_empty()
    }

    fn outcome(mut self, seed: u64) -> Outcome {
        self.has_held();
        let mut violations = invariants::check(&self.history);
        let slips = &self.history.operator.slips;
        let last = slips[slips.len().saturating_sub(SLIPS_NAMED)..].iter();
        let last: Vec<_> = last.map(|(at, what)| format!("at {at:.1?} {what}")).collect();
        for violation in violations.iter_mut().filter(|_| !last.is_empty()) {
            violation.message += &format!(" (the last slips: {})", last.join("; "));
        }
        Outcome {
            seed,
            hash: self.world.trace_hash(),
            operations: self.acknowledged,
            faults: SortedMap::new(),
            role_changes: 0,
            core_moves: 0,
            spreads: 0,
            tiered: SortedMap::new(),
            full_budgets: SortedSet::new(),
            polls: self.world.polls(),
            virtual_time: self.now(),
            actions: self.counts,
            violations,
        }
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.world.now().as_nanos())
    }

    fn say(&self, line: impl FnOnce() -> String) {
        self.history.say(self.now(), line);
    }

    fn observe(&mut self, observation: Observation) {
        self.history.operator.observations.push(observation);
    }

    /// Records that the cluster does not serve although it has to.
    fn violate(&mut self, message: String) {
        self.history.violate(self.now(), "alive", message);
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn draw<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| self.rng.pick(items).clone())
    }
}

const MACHINES: usize = 7;
const EPISODES: usize = 4;
/// The nodes' `broker.session.timeout.ms` and `replica.lag.time.max.ms`.
const SESSION: Duration = Duration::from_secs(2);
/// How long a fault lasts before `status` is judged: a session, and the election of a controller.
const SETTLING: Duration = Duration::from_secs(5);
const SLIPS_NAMED: usize = 3;
/// The budget of task polls.
const POLLS_MAX: u64 = 50_000_000;

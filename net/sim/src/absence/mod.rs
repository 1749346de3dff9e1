//! One run in which replicas of compacted partitions stay away for longer than `delete.retention.ms`.
//!
//! ```text
//! start ─ episode ─ … ─ a replica stays away for good
//!
//! episode:  a replica goes away ─ writes, and a fault ─ it returns ─ writes, and a fault ─ in sync ─ compare
//! ```
//!
//! Four brokers and one controller run with tiny segments, so that they compact many times a second. One client
//! writes and deletes keys, ends transactions both ways, and deletes groups. A run ends at its first violation.

mod client;
mod faults;
mod inspect;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, PartitionId};
use engine::rt::sim::{SimOptions, World};
use lean::{SortedMap, SortedSet};
use replication::fact::Fact;
use replication::image::{Image, Partition};

use self::client::Client;
use crate::cluster::settings::{Layout, introduce};
use crate::history::History;
use crate::invariants;
use crate::node::Node;
use crate::options::{Options, Outcome};
use crate::requests::{Hosts, Terminal};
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
    /// The brokers, and then the controller. A node's index is its id minus one.
    nodes: Vec<Node>,
    seen: Rc<Seen>,
    history: History,
    client: Client,
    /// `delete.retention.ms` of all topics.
    retention: Duration,
    /// Whether the topic's policy is `compact,delete`.
    has_size_limit: bool,
    /// Whether acknowledged records may be gone, because of that policy or an unclean election.
    may_lack_records: bool,
    counts: SortedMap<&'static str, u64>,
}

/// What the nodes have reported.
#[derive(Default)]
struct Seen {
    newest_image: RefCell<Option<Image>>,
    new_copies: Cell<u64>,
}

impl Run {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = Rng::new(seed);
        let of_world =
            SimOptions { plant: options.plant, polls_max: POLLS_MAX, ..SimOptions::default() };
        let world = Rc::new(World::new(seed, of_world));
        // The client runs on the world's first machine.
        drop(world.client_rt());
        let retention = Duration::from_millis(*rng.pick(&[0, 1, 200, 200, 600]));
        let settings = settings(&mut rng, retention);
        let mut nodes: Vec<_> =
            (0..=BROKERS).map(|_| Node::new(Rc::clone(&world), seed, settings.clone())).collect();
        introduce(&mut nodes, &Layout { brokers: 0..BROKERS, controllers: BROKERS..BROKERS + 1 });
        for node in &mut nodes[..BROKERS] {
            node.set([format!("log.dirs={}", DIRS.join(","))]);
        }
        let seen = Rc::new(Seen::default());
        let observer = Rc::clone(&seen);
        world.observe(move |_, fact| observer.note(fact));
        let has_size_limit = rng.one_in(5);
        Self {
            history: History { trace: options.trace, several: true, ..History::default() },
            client: Client::default(),
            may_lack_records: has_size_limit,
            counts: SortedMap::new(),
            rng,
            world,
            nodes,
            seen,
            retention,
            has_size_limit,
        }
    }

    fn play(&mut self) -> Option<()> {
        self.heal();
        self.demand("the nodes do not start", |run| run.nodes.iter().all(Node::is_ready))?;
        self.demand("the topics are not created", Self::create_topics)?;
        self.await_full_isrs()?;
        for _ in 0..EPISODES {
            self.work(Duration::from_millis(500));
            let absent = self.send_away();
            let absence = self.draw_absence();
            self.work(absence);
            self.disturb_absence(absent);
            self.work(absence);
            self.bring_back(absent);
            self.heal_nodes();
            self.await_full_isrs()?;
            self.heal();
            self.compare_replicas()?;
        }
        // A clock that is a day ahead sets delete horizons that are a day away.
        (!self.counts.contains_key(CLOCK_JUMPS)).then_some(())?;
        self.check_removal_goes_on()
    }

    /// Half the time of an absence. Compaction needs three passes to remove a marker.
    fn draw_absence(&mut self) -> Duration {
        match self.rng.one_in(5) {
            true => Duration::from_millis(self.rng.below(300)),
            false => self.retention / 2 + Duration::from_millis(self.rng.between(500, 900)),
        }
    }

    /// Waits until all replicas are in sync. The client goes on, and so does compaction.
    fn await_full_isrs(&mut self) -> Option<()> {
        // A broker that has just crashed is in the ISR until the controller notices.
        self.work(Duration::from_millis(300));
        self.demand("not all replicas get in sync", |run| {
            run.act();
            let is_full = |it: Partition| {
                it.leader.is_some() && it.isr.len() == it.replicas.len() && !it.is_reassigning()
            };
            run.nodes.iter().all(Node::is_ready)
                && TOPICS.iter().all(|topic| run.state(topic).is_some_and(is_full))
        })
    }

    /// Repeats `attempt` until it succeeds. If that takes too long, the run has failed.
    fn demand(
        &mut self,
        otherwise: &str,
        mut attempt: impl FnMut(&mut Self) -> bool,
    ) -> Option<()> {
        let deadline = self.now() + RECOVERY_MAX;
        while !attempt(self) {
            if self.now() > deadline {
                let states = TOPICS.map(|it| self.state(it).map(|it| (it.leader, it.isr)));
                let (now, message) =
                    (self.now(), format!("{otherwise}; leaders and ISRs: {states:?}"));
                self.history.violate(now, "alive", message);
                return None;
            }
            self.world.run_for(PAUSE);
        }
        Some(())
    }

    /// Lets the client work for this long.
    fn work(&mut self, time: Duration) {
        let end = self.now() + time;
        while self.now() < end {
            self.act();
            self.world.run_for(PAUSE);
        }
    }

    /// The state of a topic's only partition in the newest metadata.
    fn state(&self, topic: &str) -> Option<Partition> {
        let image = self.seen.newest_image.borrow();
        let found = image.as_ref()?.topics().named(topic)?.partition(PartitionId(0))?;
        Some(Partition::clone(found))
    }

    fn leader(&self, topic: &str) -> Option<SocketAddr> {
        Some(self.nodes[index_of(self.state(topic)?.leader?)].addr)
    }

    fn terminal(&self) -> Terminal<'_> {
        Terminal { world: &self.world, hosts: Hosts::new() }
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.world.now().as_nanos())
    }

    fn say(&self, line: impl FnOnce() -> String) {
        self.history.say(self.now(), line);
    }

    fn count(&mut self, what: &'static str) {
        self.say(|| what.to_owned());
        *self.counts.entry(what).or_default() += 1;
    }

    fn outcome(mut self, seed: u64) -> Outcome {
        let panics = self.world.panics();
        self.history.panics = panics.iter().map(|(node, it)| format!("{node}: {it}")).collect();
        self.counts.insert("logs that were copied again", self.seen.new_copies.get());
        Outcome {
            seed,
            hash: self.world.trace_hash(),
            operations: self.client.successes,
            faults: SortedMap::new(),
            role_changes: 0,
            core_moves: 0,
            spreads: 0,
            tiered: SortedMap::new(),
            full_budgets: SortedSet::new(),
            polls: self.world.polls(),
            virtual_time: self.now(),
            violations: invariants::check(&self.history),
            actions: self.counts,
        }
    }
}

impl Seen {
    fn note(&self, fact: Fact) {
        match fact {
            Fact::Applied(image) => {
                let mut newest = self.newest_image.borrow_mut();
                if newest.as_ref().is_none_or(|it| it.provenance().end < image.provenance().end) {
                    *newest = Some(image);
                }
            }
            Fact::CopiesAgain => self.new_copies.update(|count| count + 1),
            _ => {}
        }
    }
}

fn settings(rng: &mut Rng, retention: Duration) -> Vec<String> {
    let fixed = [
        "cluster.id=AAAAAAAAAAAAAAAAAAAAAg",
        "controller.listener.names=CONTROLLER",
        "auto.create.topics.enable=false",
        "metadata.max.idle.interval.ms=20000",
        "offsets.topic.num.partitions=1",
        "offsets.topic.replication.factor=3",
        "transaction.state.log.num.partitions=1",
        "transaction.state.log.replication.factor=3",
        "transaction.state.log.min.isr=2",
        "min.insync.replicas=2",
        "broker.session.timeout.ms=1000",
        "broker.heartbeat.interval.ms=200",
        "replica.lag.time.max.ms=2000",
        "replica.fetch.backoff.ms=200",
        // Lets the client read from followers.
        "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
        "log.segment.bytes=1048576",
        "log.roll.ms=200",
        // So that the week counts for which a cluster is switched off.
        "odradek.clock.jump.wait.ms=2000",
        "log.cleaner.backoff.ms=100",
        "log.cleaner.min.cleanable.ratio=0",
        "log.retention.check.interval.ms=1000",
        "log.segment.delete.delay.ms=100",
    ];
    let drawn = [
        format!("log.cleaner.delete.retention.ms={}", retention.as_millis()),
        format!("odradek.journal.bytes={}", rng.pick(&[0, 0, 1])),
        format!("replica.fetch.max.bytes={}", rng.pick(&[200, 400, 1 << 20])),
    ];
    fixed.into_iter().map(str::to_owned).chain(drawn).collect()
}

fn index_of(broker: BrokerId) -> usize {
    usize::try_from(broker.0 - 1).expect("ids begin at 1")
}

fn id_of(index: usize) -> BrokerId {
    BrokerId(i32::try_from(index + 1).expect("few nodes"))
}

const BROKERS: usize = 4;
const DIRS: [&str; 2] = ["/data/a", "/data/b"];
const TABLE: &str = "table";
const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
/// Each has one partition with three replicas.
const TOPICS: [&str; 3] = [TABLE, OFFSETS, TRANSACTIONS];
const CLOCK_JUMPS: &str = "clocks that jump";
const EPISODES: usize = 2;
/// The client's pause between two requests.
const PAUSE: Duration = Duration::from_millis(30);
const RECOVERY_MAX: Duration = Duration::from_secs(60);
/// The budget of task polls.
const POLLS_MAX: u64 = 100_000_000;

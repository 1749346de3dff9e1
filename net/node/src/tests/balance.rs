//! The controller's own moves and elections, in a cluster of three voters and a fourth broker.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::time::Duration;

use api_data::ApiCore;
use config::Config;
use engine::ids::{BrokerId, CoreId, PartitionId};
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use replication::controller::create::{CreateTopics, NewTopic};
use replication::controller::notes::Note;
use replication::controller::{Controller, Decision, OperationContext};
use replication::image::{Image, Partition};
use wire::error_code::ErrorCode;

use super::{fetch, produce};
use crate::boot::{self, Handle};
use crate::testing::Client;

thread_local! {
    /// Core 0 of each node that is ready. The simulated nodes run on the test's thread.
    static CORES: RefCell<[Weak<ApiCore>; 4]> = RefCell::default();
}

/// Nodes 0 to 2 vote, and have the topic `t` with three replicas.
struct Cluster {
    world: World,
    machines: Vec<NodeId>,
    handles: Vec<Handle>,
    settings: &'static [&'static str],
    /// The acknowledged records: partition, offset and the start of the value.
    written: Vec<(i32, i64, String)>,
}

impl Cluster {
    fn start(seed: u64, settings: &'static [&'static str]) -> Self {
        CORES.take();
        let world = World::new(seed, SimOptions::default());
        let machines = (0..4).map(|_| world.add_node(1)).collect();
        let mut cluster =
            Self { world, machines, handles: Vec::new(), settings, written: Vec::new() };
        (0..3).for_each(|node| cluster.boot(node));
        cluster.expect("three brokers serve", || (0..3).all(|node| core(node).is_some()));
        let configs = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
        let (name, partitions) = ("t".to_owned(), PARTITIONS);
        cluster.create(NewTopic {
            name,
            partitions,
            replication_factor: 3,
            configs,
            ..NewTopic::default()
        });
        cluster
    }

    fn boot(&mut self, node: usize) {
        let ip = |node: usize| self.world.ip(self.machines[node]);
        let voters: Vec<_> = (0..3).map(|it| format!("{it}@{}:9093", ip(it))).collect();
        let (roles, controller) = match node {
            3 => ("broker", String::new()),
            _ => ("broker,controller", format!(",CONTROLLER://{}:9093", ip(node))),
        };
        let builder = Config::builder()
            .set("log.dirs=/data")
            .set("cluster.id=AAAAAAAAAAAAAAAAAAAAAg")
            .set("controller.listener.names=CONTROLLER")
            .set("odradek.journal.bytes=0")
            // The tests' records are years older than the simulated clock.
            .set("log.retention.ms=-1")
            .set(&format!("node.id={node}"))
            .set(&format!("process.roles={roles}"))
            .set(&format!("listeners=PLAINTEXT://{}:9092{controller}", ip(node)))
            .set(&format!("controller.quorum.voters={}", voters.join(",")));
        let config =
            self.settings.iter().fold(builder, |all, it| all.set(it)).build().expect("valid");
        let probe =
            move |core: Rc<ApiCore>| CORES.with_borrow_mut(|all| all[node] = Rc::downgrade(&core));
        let (starts, handle) =
            boot::core_starts_probed(config, 1, None, |_| (), Some(Box::new(probe)));
        self.handles.push(handle);
        for start in starts {
            self.world.start_core(self.machines[node], CoreId(0), move |rt| async move {
                boot::run(rt, start).await.expect("the node does not stop by itself");
            });
        }
    }

    fn restart(&mut self, node: usize, crash: Crash, down: Duration) {
        CORES.with_borrow_mut(|all| all[node] = Weak::new());
        self.world.crash(self.machines[node], crash);
        self.world.restart(self.machines[node]);
        self.world.run_for(down);
        self.boot(node);
        self.expect("the node serves again", || core(node).is_some() && active().is_some());
    }

    #[track_caller]
    fn expect(&self, what: &str, so: impl Fn() -> bool) {
        let is_so = (0..3_000).any(|_| {
            self.world.run_for(SECOND / 10);
            so()
        });
        assert!(
            is_so,
            "{what}: {:?} {:?}",
            partitions(),
            image().configs().iter().collect::<Vec<_>>()
        );
    }

    fn propose(
        &self,
        decide: impl FnOnce(&mut Controller, &mut OperationContext<'_>) -> Decision<()> + 'static,
    ) {
        let core = active().and_then(core).expect("a controller");
        let task =
            async move { core.controller.active.get().expect("active").propose(decide).await };
        self.world.block_on(60 * SECOND, task).expect("in time").expect("committed");
    }

    fn create(&self, topic: NewTopic) {
        let request = CreateTopics { topics: vec![topic], validate_only: false };
        self.propose(move |it, turn| it.create_topics(turn, &request).map(drop));
        self.world.run_for(SECOND);
    }

    fn at_leader<T: 'static>(
        &self,
        partition: i32,
        task: impl AsyncFnOnce(Client) -> T + 'static,
    ) -> Option<T> {
        let leader = image().topics().named("t")?.partition(PartitionId(partition))?.leader?;
        let addr = SocketAddr::new(self.world.ip(self.machines[leader.0 as usize]), 9092);
        let rt = self.world.client_rt();
        self.world
            .block_on(60 * SECOND, async move { task(Client::connect(&rt, addr).await).await })
    }

    /// Tries to write one record to each partition.
    fn write(&mut self, bytes: usize) {
        for partition in 0..PARTITIONS {
            let name = format!("record {}.", self.written.len());
            let value = name.clone() + &"x".repeat(bytes);
            let task =
                async move |mut client| produce(&mut client, "t", partition, &[&value]).await;
            if let Some((ErrorCode::NONE, offset)) = self.at_leader(partition, task) {
                self.written.push((partition, offset, name));
            }
        }
    }

    fn assert_nothing_is_lost(&self) {
        for (partition, offset, name) in self.written.clone() {
            let task = async move |mut client| fetch(&mut client, "t", partition, offset, 0).await;
            let (code, _, bytes) = self.at_leader(partition, task).expect("a leader");
            let start = String::from_utf8_lossy(&bytes[..bytes.len().min(100)]);
            assert!(
                code.is_ok() && start.contains(&name),
                "{name} t-{partition}@{offset}: {code:?}"
            );
        }
    }
}

fn core(node: usize) -> Option<Rc<ApiCore>> {
    CORES.with_borrow(|all| all[node].upgrade())
}

/// The node with the active controller.
fn active() -> Option<usize> {
    let decides = |core: Rc<ApiCore>| core.controller.active.get().is_some_and(|it| it.decides());
    (0..3).find(|node| core(*node).is_some_and(decides))
}

/// The newest metadata on any node.
fn image() -> Image {
    let images = (0..4).filter_map(core).map(|core| Image::clone(&core.image()));
    images.max_by_key(|it| it.provenance().end).unwrap_or_default()
}

fn partitions() -> Vec<Partition> {
    image().topics().partitions().map(|(.., it)| Partition::clone(it)).collect()
}

/// The configs of moves and throttles, and the note of a share.
fn leftovers() -> usize {
    let image = image();
    let keys = image.configs().iter().flat_map(|(_, configs)| configs.keys());
    keys.filter(|key| ["throttled", "balance", "share"].iter().any(|it| key.contains(it))).count()
}

fn is_at_rest() -> bool {
    let is_well =
        |it: &Partition| it.isr.len() == 3 && it.replicas.len() == 3 && it.has_preferred_leader();
    partitions().iter().all(is_well) && leftovers() == 0
}

#[test]
fn a_joined_broker_gets_its_share_despite_crashes_and_the_cluster_comes_to_rest() {
    for seed in 0..if std::env::var_os("ODRADEK_SLOW").is_some() { 3 } else { 1 } {
        let settings =
            &["odradek.balance.bytes.per.second=8192", "odradek.balance.interval.ms=2000"];
        share_under_crashes(Cluster::start(seed, settings), seed as usize);
    }
}

#[test]
fn continuous_balancing_comes_to_rest_despite_crashes() {
    let settings = &[
        "odradek.balance.bytes.per.second=8192",
        "odradek.balance.interval.ms=2000",
        "odradek.balance.enable=true",
    ];
    share_under_crashes(Cluster::start(7, settings), 1);
}

fn share_under_crashes(mut cluster: Cluster, turn: usize) {
    let assignments = (0..4).map(|id| (PartitionId(id), vec![BrokerId(0)])).collect();
    let (name, internal) = ("__consumer_offsets".to_owned(), true);
    cluster.create(NewTopic {
        name,
        partitions: -1,
        replication_factor: -1,
        assignments,
        internal,
        ..NewTopic::default()
    });
    cluster.write(30_000);
    cluster.propose(|it, _| it.set_note(Note::Joinable, true));
    if !cluster.settings.contains(&"odradek.balance.enable=true") {
        cluster.propose(|it, _| it.set_note(Note::AwaitsShare(BrokerId(3)), true));
    }
    cluster.boot(3);
    let is_copying =
        || partitions().iter().any(|it| it.adding.contains(&BrokerId(3))) && leftovers() > 2;
    cluster.expect("the fourth broker copies, throttled", is_copying);
    for round in turn..turn + 6 {
        // The first crash is that of the controller that has begun the moves.
        let node = if (round - turn).is_multiple_of(2) {
            active().expect("it serves")
        } else {
            (round / 2 + 3) % 4
        };
        let crash = if round % 3 == 0 { Crash::PowerLoss } else { Crash::Kill };
        cluster.restart(node, crash, SECOND * (round as u32 * 7 % 12));
        cluster.write(100);
        cluster.world.run_for(SECOND * (round as u32 * 3 % 5));
    }
    let holds = |id| partitions().iter().filter(|it| it.replicas.contains(&BrokerId(id))).count();
    let leads = |id| partitions().iter().filter(|it| it.leader == Some(BrokerId(id))).count();
    // 28 partitions of three replicas on four brokers.
    let is_even = || (0..4).all(|id| holds(id).abs_diff(21) <= 2 && leads(id).abs_diff(7) <= 1);
    cluster
        .expect("the brokers are even, and nothing is left behind", || is_at_rest() && is_even());
    // The last moves of a plan may still follow, because the brokers are nearly even before them.
    cluster.world.run_for(10 * SECOND);
    let rested = partitions();
    cluster.world.run_for(40 * SECOND);
    assert!(partitions() == rested && is_at_rest() && is_even());
    assert!(cluster.written.len() > 4 * PARTITIONS as usize, "{}", cluster.written.len());
    cluster.assert_nothing_is_lost();
}

#[test]
fn leaders_return_within_seconds_unless_kafkas_keys_say_otherwise() {
    let cases: [(&[&str], usize); 3] = [
        (&[], 8),
        (&["auto.leader.rebalance.enable=false"], 0),
        (&["leader.imbalance.check.interval.seconds=300"], 0),
    ];
    for (settings, expected) in cases {
        let mut cluster = Cluster::start(1, settings);
        let leads = || partitions().iter().filter(|it| it.leader == Some(BrokerId(1))).count();
        cluster.restart(1, Crash::Kill, SECOND);
        cluster.expect("it is in sync", || partitions().iter().all(|it| it.isr.len() == 3));
        assert_eq!(leads(), 0);
        cluster.world.run_for(8 * SECOND);
        assert_eq!(leads(), expected, "{settings:?}");
    }
}

const PARTITIONS: i32 = 24;
const SECOND: Duration = Duration::from_secs(1);

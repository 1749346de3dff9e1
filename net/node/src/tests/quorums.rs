//! Tests with several controllers: they elect a leader, survive its loss, and keep what was
//! committed.

use std::assert_matches;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::Config;
use engine::ids::CoreId;
use engine::rt::Rt;
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use wire::api_key::ApiKey;
use wire::msg::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};

use super::controllers::Remote;
use crate::boot;
use crate::boot::{BootError, Handle};
use crate::testing::Client;

mod faults;

const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAg";

/// How a node ended, once it has.
type Outcome = Rc<RefCell<Option<Result<(), BootError>>>>;

/// Controllers without brokers, one core each.
struct Controllers {
    world: World,
    nodes: Vec<NodeId>,
    handles: Vec<Option<Handle>>,
    outcomes: Vec<Outcome>,
    /// The port of each controller. `controller.quorum.voters` keeps the original one.
    ports: Vec<u16>,
    settings: &'static [&'static str],
}

impl Controllers {
    fn start(seed: u64, count: usize) -> Self {
        Self::start_with(seed, count, &[])
    }

    fn start_with(seed: u64, count: usize, settings: &'static [&'static str]) -> Self {
        let world = World::new(seed, SimOptions::default());
        let nodes = (0..count).map(|_| world.add_node(1)).collect();
        let handles = (0..count).map(|_| None).collect();
        let outcomes = (0..count).map(|_| Rc::default()).collect();
        let mut controllers =
            Self { world, nodes, handles, outcomes, ports: vec![9093; count], settings };
        (0..count).for_each(|node| controllers.boot(node));
        controllers
    }

    fn addr(&self, node: usize) -> SocketAddr {
        SocketAddr::new(self.world.ip(self.nodes[node]), self.ports[node])
    }

    fn boot(&mut self, node: usize) {
        let voters =
            (0..self.nodes.len()).map(|node| format!("{}@{}:9093", node + 1, self.addr(node).ip()));
        let voters = voters.collect::<Vec<_>>().join(",");
        let config = Config::builder()
            .set("log.dirs=/data")
            .set("process.roles=controller")
            .set(&format!("node.id={}", node + 1))
            .set(&format!("cluster.id={CLUSTER}"))
            .set(&format!("listeners=CONTROLLER://{}", self.addr(node)))
            .set("controller.listener.names=CONTROLLER")
            .set(&format!("controller.quorum.voters={voters}"));
        let config =
            self.settings.iter().fold(config, |it, set| it.set(set)).build().expect("valid");
        let (starts, handle) = boot::core_starts(config, 1, |_| ());
        self.handles[node] = Some(handle);
        let outcome = Rc::clone(&self.outcomes[node]);
        drop(outcome.take());
        for start in starts {
            let outcome = Rc::clone(&outcome);
            self.world.start_core(self.nodes[node], CoreId(0), move |rt| async move {
                let ended = boot::run(rt, start).await;
                *outcome.borrow_mut() = Some(ended);
            });
        }
    }

    fn kill(&mut self, node: usize) {
        self.world.crash(self.nodes[node], Crash::Kill);
        self.world.restart(self.nodes[node]);
        self.handles[node] = None;
    }

    fn run<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        task: impl FnOnce(Rt, Vec<SocketAddr>) -> F,
    ) -> T {
        let addrs = (0..self.nodes.len()).map(|node| self.addr(node)).collect();
        let task = task(self.world.client_rt(), addrs);
        self.world
            .block_on(Duration::from_secs(120), task)
            .unwrap_or_else(|| panic!("the client does not end; the nodes: {:?}", self.outcomes))
    }

    /// Waits until a running controller reports that it is active. Returns it, and how long that
    /// took.
    fn leader(&self) -> (usize, Duration) {
        self.run(|rt, addrs| async move {
            let since = rt.now();
            loop {
                for (node, addr) in addrs.iter().enumerate() {
                    if reported_leader(&rt, *addr).await == Some(node) {
                        return (node, rt.now().since(since));
                    }
                }
                rt.sleep(Duration::from_millis(5)).await;
            }
        })
    }
}

/// The leader according to this controller.
async fn reported_leader(rt: &Rt, addr: SocketAddr) -> Option<usize> {
    let stream = rt.connect(addr).await.ok()?;
    drop(stream);
    let mut client = Client::connect(rt, addr).await;
    let request = DescribeClusterRequest { endpoint_type: 2, ..DescribeClusterRequest::default() };
    let response = client.call(ApiKey::DescribeCluster, 1, &request, |cur| {
        DescribeClusterResponse::decode(cur, 1).expect("a response").controller_id
    });
    response.await.and_then(|id| usize::try_from(id - 1).ok())
}

#[test]
fn three_controllers_elect_one_and_another_when_it_is_killed() {
    let mut controllers = Controllers::start(1, 3);
    let (first, _) = controllers.leader();
    let epoch = controllers.run(move |rt, addrs| async move {
        let mut broker = Remote::register(&rt, addrs[first], CLUSTER, 9).await;
        assert!(broker.beat(broker.epoch).await);
        broker.epoch
    });
    for _ in 0..3 {
        let (leader, _) = controllers.leader();
        controllers.kill(leader);
        let (next, took) = controllers.leader();
        assert!(next != leader && took < Duration::from_secs(3), "{took:?}");
        // The old leader returns as a follower, and the new one knows what was committed.
        controllers.boot(leader);
        controllers.run(move |rt, addrs| async move {
            let mut broker = Remote::known(&rt, addrs[next], epoch).await;
            while !broker.beat(i64::MAX).await {
                rt.sleep(Duration::from_millis(10)).await;
            }
            rt.sleep(Duration::from_secs(3)).await;
        });
    }
}

#[test]
fn a_killed_controller_is_soon_replaced_also_if_it_is_started_again_at_once() {
    for seed in 0..4 {
        let mut controllers = Controllers::start(seed, 3);
        for at_once in [true, false, true, false] {
            let (leader, _) = controllers.leader();
            controllers.world.run_for(Duration::from_secs(3));
            controllers.kill(leader);
            // After an immediate restart, no node sees the leader's port refuse a connection.
            if at_once {
                controllers.boot(leader);
            }
            let (_, took) = controllers.leader();
            assert!(took < Duration::from_millis(300), "{took:?} with seed {seed}");
            if !at_once {
                controllers.boot(leader);
            }
        }
    }
}

#[test]
fn a_leader_that_was_cut_off_follows_the_next() {
    let controllers = Controllers::start(2, 3);
    let (first, _) = controllers.leader();
    let cut_off = controllers.nodes[first];
    for other in controllers.nodes.iter().filter(|node| **node != cut_off) {
        controllers.world.cut(cut_off, *other);
    }
    // Slow down the isolated leader's disk, so that it has lost leadership by the time its next
    // periodic no-op record is written.
    let set_latency = |latency| {
        controllers.world.set_disk(cut_off, Path::new("/data"), |disk| {
            (disk.latency_min, disk.latency_max) = (latency, latency);
        });
    };
    set_latency(Duration::from_secs(4));
    controllers.world.run_for(Duration::from_secs(10));
    set_latency(Duration::from_micros(100));
    controllers.world.heal_all();
    controllers.world.run_for(Duration::from_secs(5));
    let ended = &controllers.outcomes[first];
    assert!(ended.borrow().is_none(), "it has ended: {ended:?}");
    let (next, _) = controllers.leader();
    let outcome =
        controllers.run(move |rt, addrs| async move { reported_leader(&rt, addrs[first]).await });
    assert_eq!(outcome, Some(next));
}

#[test]
fn a_node_that_waits_for_a_quorum_can_be_shut_down() {
    let world = World::new(4, SimOptions::default());
    let node = world.add_node(1);
    let ip = world.ip(node);
    let config = Config::builder()
        .set("log.dirs=/data")
        .set("process.roles=broker,controller")
        .set("node.id=1")
        .set(&format!("cluster.id={CLUSTER}"))
        .set(&format!("listeners=PLAINTEXT://{ip}:9092,CONTROLLER://{ip}:9093"))
        .set("controller.listener.names=CONTROLLER")
        .set(&format!("controller.quorum.voters=1@{ip}:9093,2@10.77.0.98:9093,3@10.77.0.99:9093"))
        .build()
        .expect("valid");
    let (mut starts, handle) = boot::core_starts(config, 1, |_| ());
    let outcome = Outcome::default();
    let (start, result) = (starts.remove(0), Rc::clone(&outcome));
    world.start_core(node, CoreId(0), move |rt| async move {
        let ended = boot::run(rt, start).await;
        *result.borrow_mut() = Some(ended);
    });
    world.run_for(Duration::from_secs(5));
    assert!(outcome.borrow().is_none(), "it waits: {outcome:?}");
    handle.stop();
    world.run_for(Duration::from_secs(1));
    assert_matches!(*outcome.borrow(), Some(Ok(())), "{outcome:?}");
}

//! A leader or coordinator that may have been replaced gives only retriable errors.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use config::Config;
use engine::ids::CoreId;
use engine::rt::Rt;
use engine::rt::sim::NodeId;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};

use super::controllers::Remote;
use super::groups::{committed, listed};
use super::replicas::{create, create_named, led_here, replica};
use super::{fetch, sequences};
use crate::coordinator::CONSUMER_OFFSETS;
use crate::node::boot;
use crate::node::boot::Handle;
use crate::testing::{Client, Whole};

const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAg";

/// The only controller, on a machine of its own.
pub(super) struct Controller {
    pub(super) machine: NodeId,
    addr: SocketAddr,
    _handle: Handle,
}

/// Starts a controller, and broker 1 with a session of three seconds.
pub(super) fn broker_and_controller(seed: u64) -> (Whole, Controller) {
    let mut broker = Whole::new(seed, 1, &["process.roles=broker", "node.id=1"]);
    let machine = broker.world.add_node(1);
    let addr = SocketAddr::new(broker.world.ip(machine), 9093);
    let common: [&str; 7] = [
        &format!("cluster.id={CLUSTER}"),
        &format!("controller.quorum.voters=9@{addr}"),
        "controller.listener.names=CONTROLLER",
        "broker.session.timeout.ms=3000",
        "broker.heartbeat.interval.ms=500",
        "transaction.state.log.replication.factor=1",
        "transaction.state.log.num.partitions=1",
    ];
    let listeners = format!("listeners=CONTROLLER://{addr}");
    let own = ["log.dirs=/data", "process.roles=controller", "node.id=9", &listeners];
    let config = common.iter().chain(&own).fold(Config::builder(), |config, set| config.set(set));
    let (starts, handle) = boot::core_starts(config.build().expect("valid"), 1, |_| ());
    for start in starts {
        broker.world.start_core(machine, CoreId(0), move |rt| async move {
            boot::run(rt, start).await.expect("the controller runs");
        });
    }
    broker.set(&common);
    broker.boot();
    (broker, Controller { machine, addr, _handle: handle })
}

/// The end offset of `leader_epoch` in `t-0`.
async fn epoch_end(client: &mut Client, leader_epoch: i32) -> (ErrorCode, i64) {
    let part = OffsetForLeaderPartition { leader_epoch, ..OffsetForLeaderPartition::default() };
    let topic = OffsetForLeaderTopic { topic: "t", partitions: vec![part].into() };
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic].into() };
    let response = client.call(ApiKey::OffsetForLeaderEpoch, 4, &request, |cur| {
        let response = OffsetForLeaderEpochResponse::decode(cur, 4).expect("a response");
        let topic = response.topics.first().expect("one topic");
        let part = topic.partitions.first().expect("one partition");
        (ErrorCode(part.error_code), part.end_offset)
    });
    response.await.expect("a response")
}

/// Broker 2 joins, and follows `t` and the offsets for as long as `follows` is set.
async fn follow(rt: Rt, addr: SocketAddr, controller: SocketAddr, follows: Rc<Cell<bool>>) {
    let mut other = Remote::register(&rt, controller, CLUSTER, 9).await;
    assert!(other.beat(other.epoch).await);
    let (mut client, mut replicas) = (Client::connect(&rt, addr).await, Vec::new());
    for name in ["t", CONSUMER_OFFSETS] {
        let topic = create_named(&mut client, name, &[1, 2], &[]).await;
        replicas.push(replica(&rt, addr, other.epoch, topic).await);
    }
    let clock = rt.clone();
    let following = async move {
        loop {
            other.beat(other.epoch).await;
            for replica in replicas.iter_mut().filter(|_| follows.get()) {
                replica.fetch(0, -1).await;
            }
            clock.sleep(Duration::from_millis(200)).await;
        }
    };
    rt.spawn("follower", following).detach();
}

#[test]
fn a_leader_without_a_session_serves_only_while_its_followers_fetch() {
    let (broker, controller) = broker_and_controller(1);
    let follows = Rc::new(Cell::new(true));
    broker.run(|rt, addr| follow(rt, addr, controller.addr, Rc::clone(&follows)));
    broker.world.cut(broker.node, controller.machine);
    let codes = || {
        broker.run(|rt, addr| async move {
            rt.sleep(Duration::from_secs(5)).await;
            let client = &mut Client::connect(&rt, addr).await;
            [
                fetch(client, "t", 0, 0, 0).await.0,
                fetch(client, "t", 0, 1_400, 0).await.0,
                epoch_end(client, 0).await.0,
                committed(client, "g").await.err().unwrap_or(ErrorCode::NONE),
                listed(client).await.err().unwrap_or(ErrorCode::NONE),
                epoch_end(client, 1).await.0,
                sequences::send(client, 7, 1_400).await.0,
            ]
        })
    };
    let (ok, other_leader) = (ErrorCode::NONE, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let serving = codes();
    assert_eq!(serving[2..6], [ok, ok, ok, ErrorCode::UNKNOWN_LEADER_EPOCH]);
    assert_eq!(serving[0], ok);
    follows.set(false);
    let mut cut_off = [other_leader; 7];
    cut_off[3..5].fill(ErrorCode::NOT_COORDINATOR);
    assert_eq!(codes(), cut_off);
    follows.set(true);
    assert_eq!(codes()[..6], serving[..6]);
}

#[test]
fn a_later_epoch_is_retried_until_the_leader_has_kept_its_session() {
    led_here(2, &[], &[]).0.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        for _ in 0..3 {
            assert_eq!(epoch_end(&mut client, 5).await.0, ErrorCode::UNKNOWN_LEADER_EPOCH);
            assert_eq!(epoch_end(&mut client, 0).await, (ErrorCode::NONE, 0));
            rt.sleep(Duration::from_secs(4)).await;
        }
        assert_eq!(epoch_end(&mut client, 5).await, (ErrorCode::NONE, -1), "of another topic");
    });
    Whole::start(3, 1, &[]).run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        create(&mut client, &[1], &[]).await;
        assert_eq!(epoch_end(&mut client, 5).await, (ErrorCode::NONE, -1), "nobody else can lead");
    });
}

//! Nodes that stop responding without dying: a process that hangs, and a node that loses its
//! network. The other nodes wait for its sessions to expire and take over.

use std::time::Duration;

use crate::kill_nine::{Load, verify};
use crate::quorum::{LIMIT, longest_silence};
use crate::replicas::{create, in_sync};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::needs::skip_without_devices;
use crate::support::network::Network;

const TOPIC: &str = "kept";
const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAw";
/// Short client timeouts, so that the producer does not wait long for a silent node.
const LOAD: [(&str, &str); 3] =
    [("batch.size", "16384"), ("socket.timeout.ms", "500"), ("request.timeout.ms", "500")];

/// Starts three combined broker and controller nodes on these addresses.
fn start(addresses: &[String; 3], start: impl Fn(u8, &[&str]) -> Broker + Sync) -> Vec<Broker> {
    let voters = (1..).zip(addresses).map(|(id, address)| format!("{id}@{address}:9093"));
    let voters = voters.collect::<Vec<_>>().join(",");
    let start = &start;
    std::thread::scope(|scope| {
        let node = |(id, address): (u8, &String)| {
            let settings = [
                format!("node.id={id}"),
                format!("cluster.id={CLUSTER}"),
                format!("listeners=PLAINTEXT://{address}:9092,CONTROLLER://{address}:9093"),
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("controller.quorum.voters={voters}"),
                // A third of Kafka's default, so that the test is quick.
                "broker.session.timeout.ms=3000".to_owned(),
                "broker.heartbeat.interval.ms=500".to_owned(),
            ];
            scope.spawn(move || start(id, &settings.each_ref().map(String::as_str)))
        };
        let starting: Vec<_> = (1..).zip(addresses).map(node).collect();
        starting.into_iter().map(|node| node.join().expect("it starts")).collect()
    })
}

/// Silences each node in turn under load; nothing that was acknowledged may be lost.
fn assert_others_go_on(addresses: &[String; 3], silence: impl Fn(u8, bool)) {
    let all = addresses.each_ref().map(|address| format!("{address}:9092")).join(",");
    create(&all, TOPIC, 3);
    let mut load = Load::with(&all, TOPIC, &LOAD);
    load.run_for(Duration::from_millis(200));
    for node in 1..=3 {
        silence(node, true);
        let pause = longest_silence(&mut load, 3_000);
        println!("node {node}: nothing was acknowledged for {pause:?}");
        silence(node, false);
        // The node that was silent serves stale metadata, with full ISRs, until it has caught up.
        let other = format!("{}:9092", addresses[usize::from(node) % 3]);
        eventually("it has caught up", LIMIT, || {
            load.run_for(Duration::from_millis(20));
            in_sync(&other, TOPIC, 3);
            Some(())
        });
    }
    load.finish();
    verify(&all, TOPIC, &load);
}

#[test]
fn nodes_that_hang_are_replaced_and_come_back() {
    let addresses = [21, 22, 23].map(|host| format!("127.0.0.{host}"));
    let nodes = start(&addresses, |_, settings| Broker::own(settings));
    assert_others_go_on(&addresses, |node, hangs| {
        let signal = if hangs { libc::SIGSTOP } else { libc::SIGCONT };
        nodes[usize::from(node) - 1].signal(signal);
    });
}

#[test]
fn nodes_without_a_network_are_replaced_and_come_back() {
    // Without permission to create namespaces, only the simulator tests network partitions.
    let Some(network) = Network::new(3) else { return skip_without_devices() };
    let addresses = [1, 2, 3].map(|node| network.address(node));
    let _nodes =
        start(&addresses, |node, settings| Broker::inside(&network.namespace(node), settings));
    assert_others_go_on(&addresses, |node, is_cut| network.connect(node, !is_cut));
}

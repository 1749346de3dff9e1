//! A rolling restart and a rolling upgrade by the manual's steps, under three kinds of clients.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use super::application::{Application, Client, Load};
use super::{Cluster, is_wanted};
use crate::quorum::{CLUSTER, Voters};
use crate::support::broker::{Broker, binary};
use crate::support::client::LIMIT;
use crate::support::eventually;

const CLIENTS: [Client; 3] = [Client::Librdkafka, Client::Java, Client::Kafkajs];

#[test]
fn no_error_reaches_an_application_in_a_restart() {
    if is_wanted() {
        roll(&mut Cluster::of(3), &[binary()]);
    }
}

#[test]
fn no_error_reaches_an_application_in_an_upgrade() {
    if !is_wanted() {
        return;
    }
    let old = std::env::var_os("ODRADEK_OLD_BIN").map(PathBuf::from);
    let old = old.expect("ODRADEK_OLD_BIN names the binary of the previous release");
    let old_version = std::env::var("ODRADEK_OLD_VERSION").unwrap_or_else(|_| "0.3.0".into());
    let voters = Voters::new();
    let start = |index: usize| {
        let mut settings = voters.settings(index);
        settings.push(format!("cluster.id={CLUSTER}"));
        settings.push("offsets.topic.replication.factor=3".to_owned());
        Broker::of_release(&old, &settings.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let nodes = thread::scope(|scope| {
        let starting = [0, 1, 2].map(|index| scope.spawn(move || start(index)));
        starting.map(|node| node.join().expect("it starts"))
    });
    let mut cluster = Cluster { nodes: nodes.into() };
    let all_show = |cluster: &Cluster, version: &str| {
        let status = cluster.status();
        (0..3).all(|index| status["nodes"][index]["version"] == version)
    };
    eventually("three nodes of the previous release run", LIMIT, || {
        all_show(&cluster, &old_version).then_some(())
    });
    roll(&mut cluster, &[binary(), &old, binary()]);
    assert!(all_show(&cluster, env!("CARGO_PKG_VERSION")), "{}", cluster.status());
}

/// Restarts all nodes with each of these programs in turn, under the same applications.
fn roll(cluster: &mut Cluster, programs: &[&Path]) {
    cluster.wait_for_redundancy();
    let (servers, partitions) = (cluster.servers(), Load::LIGHT.partitions);
    let mut applications = CLIENTS.map(|client| {
        let replicas = "--replication-factor 3 --config min.insync.replicas=2";
        cluster
            .run(&format!("topic create {} --partitions {partitions} {replicas}", client.name()));
        Application::start(client, &servers, Load::LIGHT)
    });
    let began = Instant::now();
    for program in programs {
        let began = Instant::now();
        // Without a wait between the steps, as a script would do it.
        for id in 1..=3 {
            cluster.run(&format!("node may-stop {id} --wait"));
            let node = &mut cluster.nodes[id - 1];
            assert!(node.stop().success(), "{}", node.log());
            node.install(program);
            node.restart();
            cluster.run("status --wait");
            assert!(cluster.nodes[id - 1].runs(program));
        }
        println!("three nodes restarted with {} in {:.1?}", program.display(), began.elapsed());
        cluster.wait_for_leaders();
        applications.iter().for_each(Application::goes_on);
    }
    let period = began..Instant::now();
    for application in &mut applications {
        application.finish(&servers);
        let [producer, consumer] = application.pauses(&period);
        println!("    longest pause: producer {producer:.0?}, consumer {consumer:.0?}");
    }
}

//! One node with topics and groups becomes three under load, and then each node in turn is killed.

use std::thread;
use std::time::{Duration, Instant};

use super::application::{Application, Client, Load};
use super::{Cluster, is_wanted};
use crate::kill_brokers::{percentiles, rounds};

const CLIENTS: [Client; 3] = [Client::QuickLibrdkafka, Client::Librdkafka, Client::Java];
/// How long a killed node stays away after the clients have resumed. Pauses that begin later than
/// the kill, such as that of a commit, fall into this time.
const AWAY: Duration = Duration::from_secs(2);

#[test]
fn one_node_becomes_three_of_which_any_may_die() {
    if !is_wanted() {
        return;
    }
    let mut cluster = Cluster::of(1);
    // The clients know only the first node, as those of a single node do.
    let (first, partitions) = (cluster.servers(), Load::LIGHT.partitions);
    let mut applications = CLIENTS.map(|client| {
        cluster.run(&format!("topic create {} --partitions {partitions}", client.name()));
        Application::start(client, &first, Load::LIGHT)
    });
    let began = Instant::now();
    cluster.join();
    cluster.join();
    for client in CLIENTS {
        cluster.run(&format!("topic alter {} --replication-factor 3", client.name()));
    }
    cluster.wait_for_redundancy();
    println!("one node became three in {:.1?}", began.elapsed());

    let mut periods = Vec::new();
    for index in (0..rounds().unwrap_or(1)).flat_map(|_| 0..3) {
        // Leaders return by themselves too, but ever later to a node that keeps failing.
        cluster.run("topic elect --all");
        cluster.wait_for_leaders();
        applications.iter().for_each(Application::goes_on);
        let node = cluster.status()["nodes"][index].take();
        assert!(node["leaders"].as_u64() > Some(0), "{node}");
        let killed = Instant::now();
        cluster.nodes[index].kill();
        applications.iter().for_each(Application::goes_on);
        thread::sleep(AWAY);
        applications.iter().for_each(Application::goes_on);
        let period = killed..Instant::now();
        let pauses = applications.each_ref().map(|it| it.pauses(&period));
        println!("node {} ({}, leads {}): {pauses:.0?}", node["id"], node["vote"], node["leaders"]);
        periods.push(period);
        cluster.nodes[index].restart();
        cluster.wait_for_redundancy();
    }
    for application in &mut applications {
        application.finish(&cluster.servers());
        for (index, role) in ["producer", "consumer"].into_iter().enumerate() {
            let pauses = periods.iter().map(|period| application.pauses(period)[index]);
            println!("    pause of the {role}: {}", percentiles(pauses.collect()));
        }
    }
}

//! `kill -9` of the active controller under load: how long failover takes, and what producers
//! notice.
//!
//! ```sh
//! ODRADEK_KILL_ROUNDS=100 cargo test -p odradek --test e2e kill_controllers -- --nocapture --test-threads 1
//! ```

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use crate::kill_brokers::{Load, PARTITIONS, TOPIC, number, percentiles, rounds, verify};
use crate::kill_nine::Random;
use crate::quorum::{CLUSTER, LIMIT, Voters, voters};
use crate::support::broker::{Broker, free_port};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::needs::is_left_to_slow_run;
use crate::support::raw::{self, Bytes, Met};

/// Its short form is `the_active_controller_is_killed_while_it_leads_partitions`.
#[test]
fn the_active_one_of_three_separate_controllers_is_killed() {
    if rounds().is_none() && is_left_to_slow_run() {
        return;
    }
    let quorum = Voters::new();
    let start = |role: &str, id: usize, listener: String| {
        Broker::own(&[
            &format!("process.roles={role}"),
            &format!("node.id={id}"),
            &format!("cluster.id={CLUSTER}"),
            &format!("listeners={listener}"),
            "controller.listener.names=CONTROLLER",
            &format!("controller.quorum.voters={}", quorum.list),
        ])
    };
    let controller =
        |(id, (_, port))| start("controller", id, format!("CONTROLLER://127.0.0.1:{port}"));
    let controllers = (1..).zip(quorum.ports).map(controller).collect();
    let broker = |id| start("broker", id, format!("PLAINTEXT://127.0.0.1:{}", free_port()));
    let mut cluster = Cluster { controllers, brokers: (4..=6).map(broker).collect() };
    kill_the_active_controller(&mut cluster, |cluster| &mut cluster.controllers);
}

#[test]
fn the_active_controller_is_killed_while_it_leads_partitions() {
    let mut cluster = Cluster { brokers: Voters::new().start(0..3), controllers: Vec::new() };
    kill_the_active_controller(&mut cluster, |cluster| &mut cluster.brokers);
}

/// Kills the active controller repeatedly. `voting` selects the voters, which are nodes 1 to 3.
fn kill_the_active_controller(cluster: &mut Cluster, voting: fn(&mut Cluster) -> &mut Vec<Broker>) {
    let kills = rounds().unwrap_or(2);
    let mut random = Random(number("ODRADEK_KILL_SEED").unwrap_or(0x9e37_79b9_7f4a_7c15) | 1);
    cluster.create_topic(TOPIC, i32::try_from(PARTITIONS).expect("few"), &[]);
    let load = Load::start(&cluster.addresses(), Random(random.below(u64::MAX) | 1));
    let (mut vacancies, mut pauses) = (Vec::new(), Vec::new());
    for kill in 1..=kills {
        eventually("every partition is written to", LIMIT, || load.pause());
        let active = usize::try_from(voters(cluster.brokers[0].address())[0] - 1).expect("an id");
        let survivor = cluster.brokers[(active + 1) % 3].socket_address();
        let killed = Instant::now();
        voting(cluster)[active].kill();
        load.killed();
        let vacancy = thread::scope(|scope| {
            let changed = scope.spawn(|| {
                create_topic(survivor, &format!("after-{kill}"));
                killed.elapsed()
            });
            // Half of the killed controllers are restarted at once.
            thread::sleep(Duration::from_millis(random.below(2) * random.below(1_000)));
            voting(cluster)[active].restart();
            changed.join().expect("the topic is created")
        });
        cluster.in_sync(TOPIC);
        thread::sleep(Duration::from_millis(200 + random.below(400)));
        let pause = eventually("every partition is written to", LIMIT, || load.pause());
        println!("kill {kill}: node {}: no controller for {vacancy:.0?}, {pause}", active + 1);
        vacancies.push(vacancy);
        pauses.push(pause.length);
    }
    let sent = load.finish();
    verify(cluster, &sent);
    println!(
        "{} records over {kills} kills: none lost, doubled or reordered; time until a topic is created: {}; \
         longest time without an acknowledgement in any partition: {}",
        sent.iter().sum::<u64>(),
        percentiles(vacancies),
        percentiles(pauses)
    );
}

/// Sends one CreateTopics and no retry: the broker has to find the next controller by itself.
fn create_topic(broker: SocketAddr, name: &str) {
    let topic = Bytes::new().i32(1).string(name).i32(1).i16(1).i32(0).i32(0);
    let request = topic.i32(30_000).i8(0).request(19, 2, false);
    let Met::Responded(response) = raw::meet(broker, &request, LIMIT) else {
        panic!("no response about {name}");
    };
    // Correlation id, throttle time, count and name come before the error code.
    let (code, message) = response[14 + name.len()..].split_at(2);
    assert_eq!(code, [0, 0], "{name}: {}", String::from_utf8_lossy(message));
}

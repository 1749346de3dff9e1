//! Addresses that change hands, names that resolve late, and proxies. No node takes the one at an address for
//! the one that it means.

use engine::rt::Stream;
use futures_util::future::{join, select};

use super::*;
use crate::testing::Lines;

const THREE: &str = "odradek.join=a0:9092,a1:9092,a2:9092";

impl Machines {
    fn point(&self, name: &str, machine: usize) {
        self.world.set_host(name, &[self.addr(machine).ip()]);
    }

    fn boot_as(&self, name: &str, machine: usize, settings: &[&str]) {
        let advertised = format!("advertised.listeners=PLAINTEXT://{name}:9092");
        self.boot(machine, &[&[&*advertised], settings].concat());
    }

    /// Three voters that know each other only by their names, `a0` to `a2`.
    fn named(seed: u64) -> Self {
        let machines = Self::new(seed);
        for machine in 0..3 {
            machines.point(&format!("a{machine}"), machine);
            machines.boot_as(&format!("a{machine}"), machine, &[CLUSTER, THREE]);
        }
        machines.until_voters(&[1, 2, 3]);
        machines
    }

    /// Begins the cluster `b` on the fourth machine.
    fn begin_other(&self) {
        self.point("b0", 3);
        self.boot_as("b0", 3, &[CLUSTER]);
        self.until("the other cluster serves", || id(3).is_some());
    }

    fn has_no_errors(&self) -> bool {
        self.errors.lock().expect("one thread").is_empty()
    }
}

fn cluster_of(machine: usize) -> Option<String> {
    SERVING.with_borrow(|all| all[machine].as_ref().map(|core| core.node.cluster_id.clone()))
}

#[test]
fn nodes_that_return_at_each_others_addresses_serve_once_their_names_are_right() {
    let lines = Lines::of("keeps looking for the right one");
    let _logging = tracing::subscriber::set_default(lines.clone());
    let machines = Machines::named(1);
    (0..3).for_each(|machine| machines.kill(machine));
    let disks = [0, 1, 2].map(|machine| machines.world.back_up(machines.nodes[machine]));
    for (name, disk) in disks.iter().enumerate() {
        let machine = (name + 1) % 3;
        machines.world.crash(machines.nodes[machine], Crash::Kill);
        machines.world.restore(machines.nodes[machine], disk);
        machines.world.restart(machines.nodes[machine]);
        machines.boot_as(&format!("a{name}"), machine, &[CLUSTER, THREE]);
    }
    machines.pass(Duration::from_secs(10));
    (0..3).for_each(|name| machines.point(&format!("a{name}"), (name + 1) % 3));
    machines.pass(Duration::from_secs(5));
    assert!(serving().len() == 3 && machines.has_no_errors());
    // Each node reports at most the two ports of the two others.
    let logged = lines.take();
    assert!((1..=12).contains(&logged.len()), "{logged:?}");
}

#[test]
fn a_new_node_ignores_the_calls_for_the_former_node_at_its_address() {
    for settings in [&[CLUSTER][..], &[CLUSTER, "odradek.join=b0:9092"]] {
        let lines = Lines::of("empty its log directories");
        let _logging = tracing::subscriber::set_default(lines.clone());
        let mut machines = Machines::named(1);
        // The machine of `a2` gets an empty disk and another name, but the old name still leads there.
        machines.kill(2);
        machines.disks[2] += 1;
        machines.point("b0", 2);
        // At its second start the node has data.
        for _ in 0..2 {
            machines.boot_as("b0", 2, settings);
            machines.until("it serves", || id(2).is_some());
            machines.pass(Duration::from_secs(10));
            assert!(cluster_of(2) != cluster_of(0) && machines.has_no_errors());
            machines.kill(2);
        }
        assert_eq!(lines.take(), [""; 0]);
    }
}

#[test]
fn a_node_with_join_addresses_follows_no_caller() {
    let mut machines = Machines::named(1);
    machines.replace_disk(
        2,
        &[CLUSTER, "advertised.listeners=PLAINTEXT://a2:9092", "odradek.join=b0:9092"],
    );
    machines.pass(Duration::from_secs(10));
    assert_eq!(id(2), None);
    machines.begin_other();
    machines.until("it joins", || id(2).is_some());
    assert_eq!(cluster_of(2), cluster_of(3));
}

#[test]
fn a_join_address_that_resolves_late_leads_into_no_other_cluster() {
    let machines = Machines::cluster(1, 1);
    machines.begin_other();
    machines.point("b1", 1);
    machines.point("b0", 0);
    machines.boot_as("b1", 1, &["odradek.join=b0:9092"]);
    machines.pass(Duration::from_secs(30));
    assert_eq!(id(1), None);
    machines.point("b0", 3);
    machines.until("it joins", || id(1).is_some());
    assert_eq!(cluster_of(1), cluster_of(3));

    machines.point("b2", 2);
    machines.point("balancer", 3);
    machines.boot_as("b2", 2, &["odradek.join=balancer:9092"]);
    machines.until("any other alias counts at once", || id(2).is_some());
}

#[test]
fn a_port_of_another_node_does_not_prove_that_a_broker_has_ended() {
    let lines = Lines::of("its process has ended");
    let _logging = tracing::subscriber::set_default(lines.clone());
    let machines = Machines::cluster(1, 1);
    machines.begin_other();
    machines.point("a1", 3);
    machines.boot_as("a1", 1, &[&machines.join(0)]);
    machines.until("it serves", || id(1).is_some());
    machines.pass(Duration::from_secs(2));
    machines.kill(3);
    machines.world.reset_connections(machines.nodes[0], machines.nodes[1]);
    machines.pass(Duration::from_secs(5));
    assert_eq!(lines.take(), [""; 0]);

    machines.point("a1", 1);
    machines.pass(Duration::from_secs(5));
    machines.kill(1);
    machines.pass(Duration::from_secs(1));
    assert_eq!(lines.take().len(), 1, "its own port does");
}

#[test]
fn nodes_that_all_have_new_addresses_find_each_other_at_the_join_addresses() {
    let machines = Machines::cluster(1, 4);
    machines.until("three vote", || quorum().is_some_and(|it| it.voters.len() == 3));
    machines.pass(Duration::from_secs(5));
    (0..4).for_each(|machine| machines.kill(machine));
    let moved = |machine: usize| SocketAddr::new(machines.addr(machine).ip(), 9192);
    let join = format!("odradek.join={}", [0, 1, 2, 3].map(|it| moved(it).to_string()).join(","));
    for machine in 0..4 {
        machines.boot(machine, &[&join, &format!("listeners=PLAINTEXT://{}", moved(machine))]);
    }
    machines.until("all serve", || serving().len() == 4);
}

async fn copy(from: &Stream, to: &Stream) {
    let mut bytes = [0; 4096];
    while let Ok(count @ 1..) = from.recv(&mut bytes).await
        && to.send(&[&bytes[..count]]).await.is_ok()
    {}
}

/// Accepts each connection before it connects onwards, and closes it if that fails.
async fn proxy(rt: &engine::rt::Rt, at: SocketAddr, to: SocketAddr) {
    let listener = rt.listen(at, 16).await.expect("the port is free");
    while let Ok((handoff, _)) = listener.accept().await {
        let (client, own) = (Stream::adopt(rt, handoff).expect("usable"), rt.clone());
        let forward = async move {
            if let Ok(server) = own.connect(to).await {
                select(Box::pin(copy(&client, &server)), Box::pin(copy(&server, &client))).await;
            }
        };
        rt.spawn("proxy", forward).detach();
    }
}

#[test]
fn a_cluster_begins_behind_a_proxy_that_accepts_first() {
    let machines = Machines::new(1);
    let (outside, inside) = (machines.addr(3), machines.addr(0));
    let next = |it: SocketAddr| SocketAddr::new(it.ip(), it.port() + 1);
    machines.world.start_core(machines.nodes[3], CoreId(0), move |rt| async move {
        join(proxy(&rt, outside, inside), proxy(&rt, next(outside), next(inside))).await;
    });
    machines.pass(Duration::from_secs(1));
    let advertised = format!("advertised.listeners=PLAINTEXT://{outside}");
    machines.boot(0, &[CLUSTER, &machines.join(3), &advertised]);
    machines.until("it begins a cluster", || id(0).is_some());
}

#[test]
fn a_silent_voter_is_not_called_at_the_proxy_that_only_its_broker_advertises() {
    let machines = Machines::cluster(1, 2);
    let (own, proxy) = (machines.addr(2).ip(), machines.addr(4).ip());
    let listeners = |broker| format!("listeners=PLAINTEXT://{broker}:9092,CONTROLLER://{own}:9093");
    let advertised = format!("advertised.{}", listeners(proxy));
    let names = "controller.listener.names=CONTROLLER";
    machines.boot(2, &[&machines.join(0), &listeners(own), &advertised, names]);
    machines.until_voters(&[1, 2, 3]);
    let calls = Rc::new(std::cell::Cell::new(0));
    let counted = Rc::clone(&calls);
    machines.world.start_core(machines.nodes[4], CoreId(0), move |rt| async move {
        let other = rt.listen(SocketAddr::new(proxy, 9093), 16).await.expect("the port is free");
        while other.accept().await.is_ok() {
            counted.update(|it| it + 1);
        }
    });
    machines.kill(2);
    machines.pass(Duration::from_secs(10));
    assert_eq!(calls.get(), 0, "another listener would get the controller's password");
}

//! Three nodes whose brokers and controllers log in to each other with Kerberos.

use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::{AUTHORIZER, LIMIT, OWN_HOSTS, jaas, node_on, with_keytab, with_tickets};
use crate::admin_port::scrape;
use crate::kill_nine::{Load, verify};
use crate::quorum::{CLUSTER, longest_silence};
use crate::replicas::{create, in_sync};
use crate::support::broker::{Broker, free_port, home};
use crate::support::eventually;
use crate::support::kdc::{Kdc, SERVICE};
use crate::support::needs::is_left_to_slow_run;

/// The ports of three combined nodes, by index.
pub(super) struct Ports {
    /// Without logins, only for the librdkafka in this process, which has no GSSAPI.
    pub(super) open: [u16; 3],
    brokers: [u16; 3],
    controllers: [u16; 3],
}

impl Ports {
    pub(super) fn new() -> Self {
        let three = || [(); 3].map(|()| free_port());
        Self { open: three(), brokers: three(), controllers: three() }
    }

    /// The settings of a node, the same for Kafka and Odradek.
    pub(super) fn settings(&self, kdc: &Kdc, index: usize) -> Vec<String> {
        let listeners = |host: &str| {
            format!(
                "listeners=OPEN://127.0.0.1:{},BROKER://{host}:{},CONTROLLER://{host}:{}",
                self.open[index], self.brokers[index], self.controllers[index]
            )
        };
        let voters = [0, 1, 2].map(|at| format!("{}@localhost:{}", at + 1, self.controllers[at]));
        let login = jaas(SERVICE, &kdc.keytab(SERVICE));
        let own = [
            format!("node.id={}", index + 1),
            listeners("127.0.0.1"),
            format!("advertised.{}", listeners("localhost")),
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("listener.name.broker.gssapi.sasl.jaas.config={login}"),
            format!("listener.name.controller.gssapi.sasl.jaas.config={login}"),
        ];
        own.into_iter().chain(COMMON.map(str::to_owned)).collect()
    }

    /// Starts one Odradek node.
    pub(super) fn start(&self, kdc: &Kdc, index: usize, home: TempDir, more: &[&str]) -> Broker {
        let mut settings = self.settings(kdc, index);
        settings.push(format!("cluster.id={CLUSTER}"));
        settings.extend(more.iter().map(|&it| it.to_owned()));
        node_on(kdc, home, &settings)
    }

    /// The bootstrap addresses for clients with Kerberos.
    pub(super) fn servers(&self) -> String {
        self.brokers.map(|port| format!("localhost:{port}")).join(",")
    }

    pub(super) fn open_servers(&self) -> String {
        self.open.map(|port| format!("127.0.0.1:{port}")).join(",")
    }
}

/// Starts three nodes by index, together, because none serves without a quorum.
pub(super) fn together<T: Send>(start: impl Fn(usize) -> T + Sync) -> [T; 3] {
    let start = &start;
    thread::scope(|scope| {
        let starting = [0, 1, 2].map(|index| scope.spawn(move || start(index)));
        starting.map(|node| node.join().expect("it starts"))
    })
}

#[test]
fn nodes_and_clients_with_tickets_go_on_while_the_kdc_hangs_or_is_down() {
    let Some(mut kdc) = Kdc::start(&["alice"]) else { return };
    let ports = Ports::new();
    let nodes = together(|at| ports.start(&kdc, at, home(), &["connections.max.reauth.ms=3000"]));
    let open = ports.open_servers();
    create(&open, "kept", 3);
    let mut load = Load::new(&open, "kept", "16384");
    longest_silence(&mut load, 100);
    let mut go_on = |kdc: &Kdc, topic: &str| {
        // No client logs in meanwhile, so these logins are those of the other nodes.
        for (node, before) in nodes.iter().zip(nodes.each_ref().map(logins)) {
            eventually("nodes log in again", LIMIT, || (logins(node) >= before + 2).then_some(()));
        }
        create(&open, topic, 3);
        with_tickets(kdc, "alice", &ports.servers(), &["produce", topic]).expect_success();
        longest_silence(&mut load, 100);
        in_sync(&open, "kept", 3);
    };
    kdc.hang();
    go_on(&kdc, "hanging");
    kdc.kill();
    go_on(&kdc, "down");
    load.finish();
    verify(&open, "kept", &load);
}

#[test]
fn tickets_serve_while_their_renewal_hangs_and_are_replaced_before_they_expire() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(mut kdc) = Kdc::start(&[]) else { return };
    let (ports, half_life) = (Ports::new(), Duration::from_secs(60));
    kdc.limit_tickets(SERVICE, 2 * half_life.as_secs());
    let nodes = together(|at| ports.start(&kdc, at, home(), &["connections.max.reauth.ms=3000"]));
    let write = |topic: &str| {
        let open = ports.open_servers();
        create(&open, topic, 3);
        let mut load = Load::new(&open, topic, "16384");
        longest_silence(&mut load, 100);
        load.finish();
        in_sync(&open, topic, 3);
    };
    let failed_logins = || nodes.each_ref().map(|it| it.log().matches("cannot log in at").count());
    write("first");
    let before = failed_logins();
    kdc.hang();
    thread::sleep(half_life);
    write("hanging");
    kdc.kill();
    kdc.restart();
    thread::sleep(half_life);
    write("renewed");
    assert_eq!(failed_logins(), before);
}

#[test]
fn a_restarted_node_rejoins_after_the_service_key_is_replaced() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let ports = Ports::new();
    let mut nodes = together(|at| ports.start(&kdc, at, home(), &[]));
    let open = ports.open_servers();
    create(&open, "kept", 3);
    let mut load = Load::new(&open, "kept", "16384");
    longest_silence(&mut load, 100);
    kdc.replace_key(SERVICE);
    assert!(nodes[0].stop().success());
    longest_silence(&mut load, 100);
    nodes[0].restart();
    in_sync(&open, "kept", 3);
    // The restarted node leads some of these partitions. Its followers got their tickets for the old
    // key, and no record is acknowledged until they fetch.
    let run = |arguments: &[&str]| with_keytab(&kdc, "alice", &ports.servers(), arguments);
    create(&open, "after", 3);
    let alter =
        ["kafka-configs", "--alter", "--topic", "after", "--add-config", "min.insync.replicas=3"];
    run(&alter).expect_success();
    let mut after = Load::new(&open, "after", "16384");
    longest_silence(&mut after, 100);
    for (topic, mut load) in [("kept", load), ("after", after)] {
        load.finish();
        in_sync(&open, topic, 3);
        verify(&open, topic, &load);
    }
}

/// How many logins a node has accepted.
fn logins(node: &Broker) -> u64 {
    let series = scrape(node.admin());
    let counts = series.iter().filter(|(name, _)| name.starts_with("odradek_net_logins_total"));
    counts.map(|(_, count)| *count as u64).sum()
}

/// All three keys for mechanisms are left at their default, which is GSSAPI.
const COMMON: [&str; 7] = [
    "listener.security.protocol.map=OPEN:PLAINTEXT,BROKER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "inter.broker.listener.name=BROKER",
    "controller.listener.names=CONTROLLER",
    "sasl.kerberos.service.name=kafka",
    AUTHORIZER,
    OWN_HOSTS,
    "super.users=User:cluster-node;User:alice;User:ANONYMOUS",
];

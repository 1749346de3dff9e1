//! A cluster with Kerberos migrates from Apache Kafka node by node, under load, with the same settings.
//!
//! Only `.ci/search MINUTES kerberos` runs it. The parts `migration` select tests by the word "migration", so
//! no name here has it.

use std::fs::{self, File};
use std::process::Stdio;

use lean::SortedMap;

use super::cluster::{Ports, together};
use super::{LIMIT, kcat, keytab_config, with_keytab};
use crate::kill_brokers::long_rounds;
use crate::kill_nine::{Load, verify};
use crate::migration::{TOPIC, migrate, script};
use crate::quorum::{CLUSTER, longest_silence};
use crate::replicas::create;
use crate::support::broker::home;
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::kdc::Kdc;
use crate::support::process::{self, Running};

const ORDERS: &str = "orders";

/// Kafka's VerifiableProducer, which logs in as `shop` and writes the numbers from 0 on.
struct Producer {
    running: Running,
    events: String,
}

impl Producer {
    fn start(java: &Java, kdc: &Kdc, servers: &str) -> Self {
        // By default, this program does not retry.
        let login = fs::read_to_string(keytab_config(kdc, "shop")).expect("it was written");
        let text = format!("{login}retries=2147483647\nenable.idempotence=true\n");
        let (config, events) = (kdc.write("producer.properties", &text), kdc.path("events"));
        let mut command = java.command("org.apache.kafka.tools.VerifiableProducer", "error");
        command.args(["--bootstrap-server", servers, "--command-config", &config]);
        command.args(["--topic", ORDERS, "--throughput", "200"]);
        command.stdin(Stdio::null()).stdout(File::create(&events).expect("a writable home"));
        Self { running: Running::start(command), events }
    }

    /// The number of acknowledged records. No record may have failed.
    fn acked(&self) -> usize {
        let events = fs::read_to_string(&self.events).expect("its output");
        assert_eq!(events.lines().find(|line| line.contains("producer_send_error")), None);
        events.matches("producer_send_success").count()
    }

    fn assert_progresses(&self) {
        let until = self.acked() + 200;
        eventually("Java produces", LIMIT, || (self.acked() >= until).then_some(()));
    }

    /// Stops the producer, and returns the number of acknowledged records.
    fn finish(mut self) -> usize {
        self.assert_progresses();
        process::signal(&self.running.0, libc::SIGTERM);
        process::wait(&mut self.running.0, LIMIT).expect("it flushes and exits");
        // A record that the producer sends while it closes may fail. That is the last one.
        let events = fs::read_to_string(&self.events).expect("its output");
        events.matches("producer_send_success").count()
    }
}

#[test]
fn three_kafka_nodes_are_replaced_one_by_one_and_nothing_is_lost() {
    if long_rounds().is_none() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let Some(kdc) = Kdc::start(&["alice", "shop"]) else { return };
    let (java, ports) = (java.with_option(kdc.java_option()), Ports::new());
    let kafkas = together(|at| {
        let (dir, settings) = (home(), ports.settings(&kdc, at));
        (Kafka::vote(&java, dir.path(), ports.open[at], &settings, CLUSTER, 3), dir)
    });
    let mut kafkas: SortedMap<usize, _> = kafkas.into_iter().enumerate().collect();
    let (open, servers) = (ports.open_servers(), ports.servers());
    let allow = ["acl", "allow", "shop", "produce", &format!("topic:{ORDERS}")];
    with_keytab(&kdc, "alice", &servers, &allow).expect_success();
    create(&open, TOPIC, 3);
    create(&open, ORDERS, 3);
    let mut load = Load::new(&open, TOPIC, "16384");
    longest_silence(&mut load, 100);
    let producer = Producer::start(&java, &kdc, &servers);

    let mut command = script(&servers);
    command.envs(kdc.variables("nobody"));
    command.env("ODRADEK_COMMAND_CONFIG", keytab_config(&kdc, "alice"));
    let mut ours = Vec::new();
    migrate(command, &open, &mut load, |at, load| {
        producer.assert_progresses();
        let (kafka, dir) = kafkas.remove(&at).expect("it runs");
        kafka.stop();
        longest_silence(load, 100);
        ours.push(ports.start(&kdc, at, dir, &[]));
    });

    let acked = producer.finish();
    load.finish();
    verify(&open, TOPIC, &load);
    let read = kcat(&kdc, "alice", &servers, &["-C", "-t", ORDERS, "-e", "-q"]);
    let read = process::run(read, b"", LIMIT).expect_success();
    let mut numbers: Vec<usize> = read.lines().map(|it| it.parse().expect("a number")).collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..acked), "{} records, {acked} acked", numbers.len());
    with_keytab(&kdc, "shop", &servers, &["produce", TOPIC]).expect_failure();
    for node in &ours {
        assert!(!node.log().contains("could not log in"), "{}", node.log());
    }
    println!("{acked} records were written with Kerberos, none lost, none twice");
}

//! Runs the commands of the manual's page on balancing, while a producer writes.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rdkafka::consumer::Consumer;
use rdkafka::{Message, Offset, TopicPartitionList};
use serde_json::Value;

use crate::support::broker::{Broker, binary, free_port};
use crate::support::client::{self, Producer, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::process::{self, Finished};

const PAGE: &str = include_str!("../../manual/balance.md");
const PARTITIONS: i32 = 40;
const TIMEOUT: Duration = Duration::from_secs(120);

fn odradek(address: &str, line: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(line.split_whitespace()).args(["--bootstrap-server", address]);
    process::run(command, b"", TIMEOUT)
}

/// Runs a command that the page shows.
fn of_page(address: &str, line: &str) -> Finished {
    let shown = |it: &str| it.split('#').next().map(str::trim) == Some(&format!("odradek {line}"));
    assert!(PAGE.lines().any(shown), "the page has no `odradek {line}`");
    odradek(address, line)
}

fn plan(address: &str) -> Value {
    serde_json::from_str(&of_page(address, "balance --json").expect_success()).expect("JSON")
}

/// Whether all brokers are within a tenth of even, or within one partition of it.
fn is_even(plan: &Value, when: &str) -> bool {
    let brokers = plan["brokers"].as_array().expect("a list");
    ["leaders", "replicas", "bytes"].iter().all(|measure| {
        let held = || brokers.iter().map(|it| it[when][measure].as_f64().expect("a number"));
        let even = held().sum::<f64>() / brokers.len() as f64;
        held().all(|it| (it - even).abs() <= (even / 10.0).max(1.0))
    })
}

fn add_broker(cluster: &mut Cluster, id: usize) {
    let own = [format!("node.id={id}"), format!("listeners=PLAINTEXT://127.0.0.1:{}", free_port())];
    let others = cluster.brokers[0].settings().iter().chain(&own);
    let broker = Broker::own(&others.map(String::as_str).collect::<Vec<_>>());
    cluster.brokers.push(broker);
}

/// Writes numbered records until `is_over` is set. Returns how many were acknowledged.
fn write(address: &str, is_over: &AtomicBool) -> usize {
    let producer = Producer::new(address, &[("enable.idempotence", "true")]);
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        let record = Record::of(count.to_string()).to(count as i32 % PARTITIONS);
        producer.send("t", &record, count).expect("queued");
        producer.poll(Duration::from_millis(25));
        count += 1;
    }
    producer.flush(TIMEOUT).expect("all records came to an end");
    assert_eq!(producer.delivered().iter().filter(|(_, end)| end.is_ok()).count(), count);
    count
}

/// Ends the producer also if the test fails.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn new_brokers_take_their_share_under_load() {
    let mut cluster = Cluster::start(&["broker.rack=one", "odradek.journal.bytes=4194304"]);
    cluster.create_topic("t", PARTITIONS, &[]);
    let address = cluster.addresses();
    let filling =
        (0..PARTITIONS).map(|at| Record::of(vec![b'x'; 100_000 + at as usize * 3_000]).to(at));
    client::produce(&address, &[], "t", &filling.collect::<Vec<_>>());
    let is_over = AtomicBool::new(false);
    let count = thread::scope(|scope| {
        let writer = scope.spawn(|| write(&address, &is_over));
        let over = Over(&is_over);
        add_broker(&mut cluster, 4);
        by_command(&address);
        add_broker(&mut cluster, 5);
        continuously(&address);
        drop(over);
        writer.join().expect("no record has failed")
    });

    let consumer = client::consumer(&address, &[]);
    let mut all = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        all.add_partition_offset("t", partition, Offset::Beginning).expect("a valid offset");
    }
    consumer.assign(&all).expect("assigned");
    let read = client::take(&consumer, count + PARTITIONS as usize);
    assert_eq!(read.iter().map(|it| it.payload()).collect::<BTreeSet<_>>().len(), read.len());
}

fn by_command(address: &str) {
    let before = eventually("the fourth broker is planned for", TIMEOUT, || {
        Some(plan(address)).filter(|it| it["brokers"][3]["after"]["replicas"].as_u64() > Some(0))
    });
    assert!(!is_even(&before, "now") && is_even(&before, "after"), "{before}");
    let necessary = before["brokers"][0]["now"]["bytes"].as_f64().expect("a number") * 0.75;
    assert!(before["bytes"].as_f64() <= Some(1.2 * necessary), "{before}");
    let shown = of_page(address, "balance").expect_success();
    assert!(shown.contains("evens out") && shown.contains("Nothing was changed."), "{shown}");
    assert_eq!(plan(address)["brokers"][3]["now"]["replicas"], 0);

    let own = "config alter --broker 4 --set leader.replication.throttled.rate=987654321";
    odradek(address, own).expect_success();
    let only_own_rate_is_set = || {
        let shown = odradek(address, "config describe --broker 4").expect_success();
        (shown.matches("throttled.rate").count() == 1 && shown.contains("987654321")).then_some(())
    };
    eventually("the operator's rate is set", TIMEOUT, only_own_rate_is_set);
    of_page(address, "balance --execute --throttle 100MiB").expect_success();
    eventually("the operator's rate is back", TIMEOUT, only_own_rate_is_set);
    eventually("the brokers are even", TIMEOUT, || is_even(&plan(address), "now").then_some(()));
    let shown = of_page(address, "balance").expect_success();
    assert!(shown.contains("The brokers are even."), "{shown}");
}

fn continuously(address: &str) {
    eventually("the fifth broker is planned for", TIMEOUT, || {
        (plan(address)["brokers"][4]["after"]["replicas"].as_u64() > Some(0)).then_some(())
    });
    // So slow that the moves are still under way when they are listed.
    odradek(address, "balance --continuous on --throttle 1KiB").expect_success();
    let list = || of_page(address, "move list").expect_success();
    eventually("the controller moves", TIMEOUT, || list().contains("throttled").then_some(()));
    let rejected = of_page(address, "balance --execute --throttle 100MiB").expect_failure();
    assert!(rejected.contains("another plan is under way"), "{rejected}");

    odradek(address, "balance --continuous on --throttle 100MiB").expect_success();
    of_page(address, "balance --continuous on").expect_success();
    eventually("the brokers are even, and no throttle is left", TIMEOUT, || {
        (is_even(&plan(address), "now") && list() == "No move is under way.\n").then_some(())
    });
    of_page(address, "balance --continuous off").expect_success();
}

#[test]
fn an_old_plan_does_not_change_a_replication_factor() {
    let settings = ["replica.fetch.response.max.bytes=1024", "odradek.journal.bytes=4194304"];
    let cluster = Cluster::start(&settings);
    let address = cluster.addresses();
    let run = |line: &str| odradek(&address, line);
    let create = |topic: &str, replicas: &str| {
        run(&format!("kafka-topics --create --topic {topic} --replica-assignment {replicas}"))
    };
    // More throttled copies than broker 3 writes at a time, so that the move of `later` waits.
    create("bulk", &["1:2"; 24].join(",")).expect_success();
    create("later", "1:2").expect_success();
    let filling = (0..24).map(|at| Record::of(vec![b'x'; 100_000]).to(at));
    client::produce(&address, &[], "bulk", &filling.collect::<Vec<_>>());
    let output = thread::scope(|scope| {
        let drain = scope.spawn(|| run("node drain 1 --throttle 1KiB"));
        let moves = || run("move list").out.contains("bulk-").then_some(());
        eventually("the drain has begun", TIMEOUT, moves);
        run("topic delete later").expect_success();
        create("later", "2").expect_success();
        run("topic delete bulk").expect_success();
        drain.join().expect("the drain ends").expect_failure()
    });
    assert!(output.contains("the replication factor of later-0 has changed"), "{output}");
}

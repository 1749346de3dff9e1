//! Damage on one replica's disk loses no data, and damage on all replicas is reported.
//!
//! ```sh
//! ODRADEK_KILL_ROUNDS=100 cargo test -p odradek --test e2e damaged_disks::nothing -- --nocapture
//! ```

use std::process::Command;
use std::thread;
use std::time::Duration;

use rdkafka::topic_partition_list::Offset;

use crate::kill_brokers::{Load, PARTITIONS, TOPIC, number, rounds, stop_and_compare, verify};
use crate::kill_nine::Random;
use crate::quorum::Voters;
use crate::support::broker::{self, Broker};
use crate::support::client::{self, LIMIT, Record};
use crate::support::cluster::Cluster;
use crate::support::damage::{copy_partitions, damage, flip_text, partition_dirs};
use crate::support::eventually;
use crate::support::process::{self, Finished};

#[test]
fn nothing_acknowledged_is_lost_when_all_nodes_are_killed_and_one_is_damaged() {
    let rounds = rounds().unwrap_or(1);
    let mut random = Random(number("ODRADEK_KILL_SEED").unwrap_or(0x51ed_270b_4a2c_9d31) | 1);
    let settings = ["odradek.journal.bytes=8388608", "odradek.scrub.bytes.per.second=1000000000"];
    let brokers = Voters::new().start_with(0..3, &settings);
    let mut cluster = Cluster { brokers, controllers: Vec::new() };
    // Roll segments less often in a long run. Each round waits for a scrub of all segments, while more are
    // rolled; with one every three seconds, the rounds would take exponentially longer.
    let segment_ms = (300 * rounds.max(10)).to_string();
    let partitions = i32::try_from(PARTITIONS).expect("few");
    cluster.create_topic(TOPIC, partitions, &[("segment.ms", &segment_ms)]);
    let load = Load::start(&cluster.addresses(), Random(random.below(u64::MAX) | 1));
    let mut copy: Option<(usize, tempfile::TempDir)> = None;
    for round in 1..=rounds {
        eventually("every partition is written to", LIMIT, || load.pause());
        thread::sleep(Duration::from_millis(random.below(800)));
        cluster.brokers.iter().for_each(|node| node.signal(libc::SIGKILL));
        cluster.brokers.iter_mut().for_each(Broker::kill);
        load.killed();
        let victim = usize::try_from(random.below(3)).expect("few");
        let data = cluster.brokers[victim].data();
        let old = copy.as_ref().filter(|(of, _)| *of == victim).map(|(_, home)| home.path());
        let how = damage(&data, old, &mut random);
        println!("round {round}: on node {}, {how}", victim + 1);
        if round % 10 == 1 {
            let (other, home) = ((victim + 1) % 3, broker::home());
            copy_partitions(&cluster.brokers[other].data(), home.path());
            copy = Some((other, home));
        }
        restart_all(&mut cluster, &mut random);
        cluster.in_sync(TOPIC);
        wait_for_repairs(&cluster.brokers[victim]);
    }
    let sent = load.finish();
    verify(&cluster, &sent);
    stop_and_compare(&mut cluster);
    cluster.brokers.iter().for_each(verify_files);
    let records: u64 = sent.iter().sum();
    println!(
        "{records} records over {rounds} damaged disks: none lost, and all replicas are equal"
    );
}

#[test]
fn replicas_repair_each_other_and_report_what_is_damaged_everywhere() {
    let mut cluster = Cluster::start(&[]);
    cluster.create_topic("t", 1, &[]);
    let value = |number: usize| format!("record-{number:02}");
    for number in 0..10 {
        client::produce(&cluster.addresses(), &[], "t", &[Record::of(value(number))]);
    }
    for (broker, own) in cluster.brokers.iter_mut().zip([2, 4, 6]) {
        assert!(broker.stop().success());
        [own, 7]
            .into_iter()
            .for_each(|number| flip_text(&broker.data().join("t-0"), &value(number)));
    }
    restart_all(&mut cluster, &mut Random(1));
    cluster.in_sync("t");
    let address = &cluster.brokers[0].address().to_owned();
    let scrubbed = scrub(address, &["t"]);
    assert_eq!(scrubbed.out.matches("damaged at offsets 7-7\n").count(), 3, "{}", scrubbed.out);
    assert!(scrubbed.expect_failure().contains("--discard-damaged"));
    for (from, numbers) in [(0, 0..7), (8, 8..10)] {
        let read =
            client::consume(&cluster.addresses(), "t", 0, Offset::Offset(from), numbers.len());
        let expected: Vec<_> = numbers.map(|number| value(number).into_bytes()).collect();
        assert_eq!(client::payloads(&read), expected);
    }
    assert!(cluster.brokers[0].log().contains("offsets 7 to 7 are damaged and not served"));
    let discard = ["t", "--partition", "0", "--discard-damaged"];
    assert!(cluster.brokers[2].stop().success());
    assert!(scrub(address, &discard).expect_failure().contains("nothing was discarded"));
    cluster.brokers[2].restart();
    cluster.in_sync("t");
    let said = scrub(address, &discard).expect_success();
    assert!(said.contains("Offsets 7-7 of t-0 were damaged"), "{said}");
    let read = client::consume(&cluster.addresses(), "t", 0, Offset::Beginning, 9);
    assert_eq!(client::payloads(&read)[6..8], [b"record-06", b"record-08"]);
    assert!(scrub(address, &[]).expect_success().contains("0 repaired, 0 damaged"));
    assert!(scrub(address, &["other"]).expect_failure().contains("there is no topic other"));
    for broker in &mut cluster.brokers {
        assert!(broker.stop().success());
        verify_files(broker);
    }
}

/// Restarts all nodes in a random order, because the order decides which of them leads.
fn restart_all(cluster: &mut Cluster, random: &mut Random) {
    thread::scope(|scope| {
        for node in &mut cluster.brokers {
            let delay = Duration::from_millis(random.below(2) * random.below(1_000));
            scope.spawn(move || {
                thread::sleep(delay);
                node.restart();
            });
        }
    });
}

/// Waits for the scrub that follows a crash, on both cores, and for the repairs that it leads to.
fn wait_for_repairs(node: &Broker) {
    eventually("the node has repaired itself", LIMIT, || {
        let log = node.log();
        let since_start = &log[log.rfind(STARTED).expect("a line of the start")..];
        let is_scrubbed = since_start.matches("scrubbed this core's partitions").count() >= 2;
        let status = is_scrubbed.then(|| scrub(node.address(), &["--status"]))?;
        (status.status.success() && !status.out.contains("being scrubbed")).then_some(())
    });
}

fn scrub(address: &str, args: &[&str]) -> Finished {
    let mut command = Command::new(broker::binary());
    command.args(["scrub", "--bootstrap-server", address]).args(args);
    process::run(command, b"", LIMIT)
}

fn verify_files(node: &Broker) {
    let mut command = Command::new(broker::binary());
    command.args(["log", "verify"]).args(partition_dirs(&node.data()));
    process::run(command, b"", LIMIT * 10).expect_success();
}

/// A log message that appears once per start.
const STARTED: &str = "metrics and health";

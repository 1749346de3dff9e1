//! A running cluster of three Apache Kafka nodes moves over to ours, node by node and under load, and back:
//! the way that `config/MIGRATION.md` describes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use tempfile::TempDir;

use crate::kill_nine::{Load, verify};
use crate::quorum::{CLUSTER, Voters, longest_silence};
use crate::replicas::{create, in_sync};
use crate::support::broker::{Broker, binary, data_of, home};
use crate::support::client::{self, LIMIT};
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::{eventually, skip};

const TOPIC: &str = "moved";

fn member(address: &str) -> BaseConsumer {
    client::consumer(address, &[("group.id", "movers")])
}

fn position(offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(TOPIC, 0, offset).expect("a valid offset");
    list
}

/// Runs `config/migrate.sh` under load. Its command for a node asks this test to `replace` the node at that place.
fn migrate(all: &str, load: &mut Load, mut replace: impl FnMut(usize, &mut Load)) {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../config/migrate.sh"));
    command.args([all, "1,2,3", "sh", "-c", "echo $0 && read replaced"]);
    command.env("ODRADEK", binary()).env("PATIENCE", "60");
    let mut script = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("bash");
    let mut answers = script.stdin.take().expect("piped");
    let mut places = Vec::new();
    for id in BufReader::new(script.stdout.take().expect("piped")).lines() {
        let place = id.expect("text").parse::<usize>().expect("a node's id") - 1;
        replace(place, load);
        places.push(place);
        writeln!(answers).expect("the script waits");
        longest_silence(load, 100);
    }
    assert!(script.wait().expect("a child of ours").success());
    places.sort_unstable();
    assert_eq!(places, [0, 1, 2]);
    in_sync(all, TOPIC, 3);
}

#[test]
fn three_kafka_nodes_are_replaced_one_by_one_and_come_back() {
    let Some(java) = Java::get() else { return skip("java is missing") };
    let voters = Voters::new();
    let homes: [TempDir; 3] = [(); 3].map(|()| home());
    let kafka = |place: usize, home: &TempDir, brokers| {
        let settings = voters.settings(place);
        Kafka::vote(java, home.path(), voters.ports[place].0, &settings, CLUSTER, brokers)
    };
    let kafkas: Vec<Kafka> = thread::scope(|scope| {
        let nodes = homes.iter().enumerate();
        let nodes: Vec<_> =
            nodes.map(|(place, home)| scope.spawn(move || kafka(place, home, 3))).collect();
        nodes.into_iter().map(|node| node.join().expect("it starts")).collect()
    });
    let all = voters.bootstrap();
    create(&all, TOPIC, 3);
    eventually("the group's coordinator knows the topic", LIMIT, || {
        member(&all).commit(&position(Offset::Offset(7)), CommitMode::Sync).ok()
    });
    let features = || {
        let server = ["--bootstrap-server", &all, "describe"];
        java.run("org.apache.kafka.tools.FeatureCommand", &server)
    };
    let finalized = |told: String| -> Vec<String> {
        let level = |line: &str| {
            let (_, rest) = line.split_once("FinalizedVersionLevel: ")?;
            rest.split_whitespace().next().map(str::to_owned)
        };
        told.lines().filter_map(level).collect()
    };
    let levels = finalized(features());
    let mut load = Load::new(&all, TOPIC, "16384");
    load.run_for(Duration::from_millis(100));

    let mut kafkas: BTreeMap<_, _> = kafkas.into_iter().zip(homes).enumerate().collect();
    let mut ours = BTreeMap::new();
    migrate(&all, &mut load, |place, load| {
        let (kafka, home) = kafkas.remove(&place).expect("it runs");
        kafka.stop();
        longest_silence(load, 100);
        if place == 1 {
            // This one gets an empty disk, and everything from the others.
            fs::remove_dir_all(data_of(&home)).expect("a directory");
        }
        let cluster = format!("cluster.id={CLUSTER}");
        let settings = voters.settings(place);
        let settings: Vec<&str> = settings.iter().map(String::as_str).chain([&*cluster]).collect();
        ours.insert(place, Broker::on(home, &settings));
    });
    assert!(levels.len() > 5, "{levels:?}");
    assert_eq!(finalized(features()), levels, "nobody has raised a feature");

    migrate(&all, &mut load, |place, load| {
        let home = ours.remove(&place).expect("it runs").stop_for_home();
        longest_silence(load, 100);
        kafkas.insert(place, (kafka(place, &home, 3), home));
    });
    load.finish();
    verify(&all, TOPIC, &load);
    let committed = member(&all).committed_offsets(position(Offset::Invalid), LIMIT);
    assert_eq!(committed.expect("an answer").elements()[0].offset(), Offset::Offset(7));
}

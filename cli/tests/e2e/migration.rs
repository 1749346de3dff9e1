//! A running cluster of three Apache Kafka nodes migrates to Odradek and back, node by node and
//! under load, as `cli/manual/migrate.md` describes.
//!
//! `.ci/release slow-e2e` migrates there and back once. A long run repeats that, with more producers, topic
//! creation and deletion, and load on every CPU:
//!
//! ```sh
//! ODRADEK_KILL_ROUNDS=10 cargo test -p odradek --test e2e migration -- --nocapture
//! ```
//!
//! A failed run keeps the nodes' data and logs, and prints producer id, epoch and sequence of every duplicate.

mod evidence;
mod stress;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use lean::SortedMap;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use tempfile::TempDir;

use self::evidence::Evidence;
use crate::kill_brokers::rounds;
use crate::kill_nine::{Load, verify};
use crate::quorum::{CLUSTER, Voters, longest_silence};
use crate::replicas::{create, in_sync};
use crate::support::broker::{Broker, binary, data_of, home};
use crate::support::client::{self, LIMIT};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::needs::is_left_to_slow_run;

pub(crate) const TOPIC: &str = "moved";

fn member(address: &str) -> BaseConsumer {
    client::consumer(address, &[("group.id", "movers")])
}

fn position(offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(TOPIC, 0, offset).expect("a valid offset");
    list
}

/// `config/migrate.sh` for the cluster at `servers`, not yet started.
pub(crate) fn script(servers: &str) -> Command {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../config/migrate.sh"));
    command.args([servers, "1,2,3", "sh", "-c", "echo $0 && read replaced"]);
    command.env("ODRADEK", binary()).env("PATIENCE", "60");
    command
}

/// Runs a [`script`] under load. Its per-node command calls back `replace` with the node's index.
pub(crate) fn migrate(
    mut command: Command,
    all: &str,
    load: &mut Load,
    mut replace: impl FnMut(usize, &mut Load),
) {
    let mut script = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("bash");
    let mut responses = script.stdin.take().expect("piped");
    let mut places = Vec::new();
    for id in BufReader::new(script.stdout.take().expect("piped")).lines() {
        let place = id.expect("text").parse::<usize>().expect("a node's id") - 1;
        replace(place, load);
        places.push(place);
        writeln!(responses).expect("the script waits");
        longest_silence(load, 100);
    }
    assert!(script.wait().expect("a child of ours").success());
    places.sort_unstable();
    assert_eq!(places, [0, 1, 2]);
    in_sync(all, TOPIC, 3);
}

/// Three nodes by index, each running either Kafka or Odradek.
struct Nodes {
    java: &'static Java,
    voters: Voters,
    kafkas: SortedMap<usize, (Kafka, TempDir)>,
    ours: SortedMap<usize, Broker>,
}

impl Nodes {
    /// Starts three Kafka nodes.
    fn start(java: &'static Java, homes: [TempDir; 3]) -> Self {
        let (kafkas, ours) = Default::default();
        let mut nodes = Self { java, voters: Voters::new(), kafkas, ours };
        let kafkas: Vec<Kafka> = thread::scope(|scope| {
            let (voters, homes) = (&nodes.voters, homes.iter().enumerate());
            let starting =
                homes.map(|(at, home)| scope.spawn(move || kafka(java, voters, at, home)));
            let starting: Vec<_> = starting.collect();
            starting.into_iter().map(|node| node.join().expect("it starts")).collect()
        });
        nodes.kafkas = kafkas.into_iter().zip(homes).enumerate().collect();
        nodes
    }

    fn migrate_to_ours(&mut self, load: &mut Load, round: usize) {
        let all = self.voters.bootstrap();
        migrate(script(&all), &all, load, |place, load| {
            let (kafka, home) = self.kafkas.remove(&place).expect("it runs");
            assert_runs(&kafka);
            kafka.stop();
            // Keep Kafka's log, which its next start would overwrite.
            let (log, kept) = ("kafka.log", format!("kafka-before-round-{round}.log"));
            fs::rename(home.path().join(log), home.path().join(kept)).expect("its log");
            longest_silence(load, 100);
            if place == 1 && round % 2 == 1 {
                // This node starts on an empty disk and replicates everything from the others.
                fs::remove_dir_all(data_of(&home)).expect("a directory");
            }
            let cluster = format!("cluster.id={CLUSTER}");
            let settings = self.voters.settings(place);
            let settings: Vec<&str> =
                settings.iter().map(String::as_str).chain([&*cluster]).collect();
            self.ours.insert(place, Broker::on(home, &settings));
        });
    }

    fn migrate_to_kafka(&mut self, load: &mut Load) {
        let all = self.voters.bootstrap();
        migrate(script(&all), &all, load, |place, load| {
            let mut broker = self.ours.remove(&place).expect("it runs");
            assert!(broker.is_running(), "node {} has stopped by itself", place + 1);
            let home = broker.stop_for_home();
            longest_silence(load, 100);
            self.kafkas.insert(place, (kafka(self.java, &self.voters, place, &home), home));
        });
        self.kafkas.values().for_each(|(kafka, _)| assert_runs(kafka));
    }

    /// The finalized level of each feature.
    fn feature_levels(&self) -> Vec<String> {
        let server = ["--bootstrap-server", &self.voters.bootstrap(), "describe"];
        let level = |line: &str| {
            let (_, rest) = line.split_once("FinalizedVersionLevel: ")?;
            rest.split_whitespace().next().map(str::to_owned)
        };
        let features = self.java.run("org.apache.kafka.tools.FeatureCommand", &server);
        features.lines().filter_map(level).collect()
    }
}

fn kafka(java: &Java, voters: &Voters, place: usize, home: &TempDir) -> Kafka {
    Kafka::vote(java, home.path(), voters.ports[place].0, &voters.settings(place), CLUSTER, 3)
}

fn assert_runs(kafka: &Kafka) {
    let listens = TcpStream::connect(kafka.address()).is_ok();
    assert!(listens, "a Kafka node has stopped by itself:\n{}", kafka.output());
}

/// This test's short forms are the tests in `exchange`, and the mixed quorum in `older_clusters`.
#[test]
fn three_kafka_nodes_are_replaced_one_by_one_and_come_back() {
    if rounds().is_none() && is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let mut homes: [TempDir; 3] = [(); 3].map(|()| home());
    let evidence = Evidence::of(&mut homes);
    let mut nodes = Nodes::start(java, homes);
    let all = nodes.voters.bootstrap();
    create(&all, TOPIC, 3);
    eventually("the group's coordinator knows the topic", LIMIT, || {
        member(&all).commit(&position(Offset::Offset(7)), CommitMode::Sync).ok()
    });
    let levels = nodes.feature_levels();
    assert!(levels.len() > 5, "{levels:?}");
    let mut load = Load::new(&all, TOPIC, "16384");
    load.run_for(Duration::from_millis(100));

    let mut there_and_back = |round| {
        nodes.migrate_to_ours(&mut load, round);
        assert_eq!(nodes.feature_levels(), levels, "nobody has raised a feature");
        nodes.migrate_to_kafka(&mut load);
        let (duplicates, records) = evidence.duplicates();
        assert!(duplicates.is_empty(), "round {round}: {} duplicates", duplicates.len());
        assert!(records >= load.acked(), "only {records} records were found in the files");
        println!("round {round}: {records} records in all replicas, none twice");
    };
    match rounds() {
        Some(rounds) => stress::beside(&all, || (1..=rounds as usize).for_each(there_and_back)),
        None => there_and_back(1),
    }
    load.finish();
    verify(&all, TOPIC, &load);
    let committed = member(&all).committed_offsets(position(Offset::Invalid), LIMIT);
    assert_eq!(committed.expect("a response").elements()[0].offset(), Offset::Offset(7));
}

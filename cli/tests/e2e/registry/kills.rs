//! `kill -9` of nodes while clients register schemas at all three. `ODRADEK_KILL_ROUNDS` sets the number
//! of kills: `.ci/search MINUTES registry`.

use std::assert_matches;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer;
use rdkafka::{Message, Offset};
use serde_json::{Value, json};

use super::connection::{Connection, get, post};
use crate::kill_brokers::{number, percentiles, rounds};
use crate::kill_nine::Random;
use crate::quorum::Voters;
use crate::support::broker::{Broker, free_port};
use crate::support::client::{self, LIMIT};
use crate::support::cluster::Cluster;
use crate::support::eventually;

const TOPIC: &str = "_schemas";

#[derive(Debug, PartialEq, Eq, Hash)]
struct Version {
    subject: String,
    number: u64,
    id: u64,
    schema: String,
}

impl Version {
    fn of(entry: &Value) -> Self {
        let text = |key: &str| entry[key].as_str().expect(key).to_owned();
        let [number, id] = ["version", "id"].map(|key| entry[key].as_u64().expect(key));
        Self { subject: text("subject"), number, id, schema: text("schema") }
    }

    /// Makes one attempt. All these schemas are compatible with each other.
    fn register(node: &mut Connection, subject: &str, doc: &str) -> Option<Self> {
        let schema = format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#);
        let request = post(&format!("/subjects/{subject}/versions"), &json!({"schema": schema}));
        let version = Self::of(&node.attempt(&request)?.json());
        assert_eq!((&*version.subject, &version.schema), (subject, &schema));
        Some(version)
    }

    /// Checks the version in one of three ways, each of which must catch up by itself. `None` as for
    /// [`Connection::attempt`].
    fn find(&self, node: &mut Connection, way: u64) -> Option<()> {
        let Self { subject, number, id, schema } = self;
        let request = match way {
            0 => get(&format!("/schemas/ids/{id}")),
            1 => get(&format!("/subjects/{subject}/versions/{number}")),
            _ => post(&format!("/subjects/{subject}"), &json!({"schema": schema})),
        };
        let found = node.attempt(&request)?.json();
        match way {
            0 => assert_eq!(found["schema"], *schema, "id {id} at {}", node.address),
            _ => assert_eq!(Self::of(&found), *self, "at {}", node.address),
        }
        Some(())
    }
}

/// A client that registers at one node, and looks each version up at another.
struct Writer {
    /// The thread ends when this is dropped, so also when the test fails.
    acknowledged: Arc<AtomicU64>,
    thread: JoinHandle<Vec<Version>>,
}

impl Writer {
    /// All writers compete for the same subjects, and every other schema is sent by two of them.
    fn start(nodes: &[Broker], home: usize, tickets: Arc<AtomicU64>) -> Self {
        let [mut own, mut others @ ..] = [0, 1, 2].map(|n| Connection::to(&nodes[(home + n) % 3]));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let counter = Arc::downgrade(&acknowledged);
        let thread = thread::spawn(move || {
            let mut versions = Vec::new();
            while let Some(counter) = counter.upgrade() {
                thread::sleep(Duration::from_millis(5));
                let n = tickets.fetch_add(2, Ordering::Relaxed) / 3;
                let subject = format!("s{}-value", n / 20);
                let Some(version) = Version::register(&mut own, &subject, &n.to_string()) else {
                    thread::sleep(Duration::from_millis(50));
                    continue;
                };
                eventually("another node responds", LIMIT, || {
                    others.reverse();
                    version.find(&mut others[0], n % 3)
                });
                versions.push(version);
                counter.fetch_add(1, Ordering::Relaxed);
            }
            versions
        });
        Self { acknowledged, thread }
    }

    fn count(&self) -> u64 {
        assert!(!self.thread.is_finished(), "a writer has failed");
        self.acknowledged.load(Ordering::Relaxed)
    }

    fn stop(self) -> Vec<Version> {
        drop(self.acknowledged);
        self.thread.join().expect("the writer's checks pass")
    }
}

/// Waits until every writer has made a whole registration, except those at the node that is `down`.
fn wait_for_writes(writers: &[Writer], down: Option<usize>) {
    let before: Vec<u64> = writers.iter().map(Writer::count).collect();
    for (index, writer) in writers.iter().enumerate().filter(|it| Some(it.0 % 3) != down) {
        eventually("each running node registers", LIMIT, || {
            (writer.count() >= before[index] + 2).then_some(())
        });
    }
}

/// Three nodes that all vote, and the version whose registration has created the topic.
fn start() -> (Cluster, Version) {
    let quorum = Voters::new();
    let node = |index: usize| {
        // Each has a port of its own, which stays over restarts.
        let listener = format!("odradek.registry.listener=127.0.0.1:{}", free_port());
        quorum.start_with(index..index + 1, &[&listener])
    };
    // None is ready before two run.
    let brokers: Vec<Broker> = thread::scope(|scope| {
        let starting = [0, 1, 2].map(|index| scope.spawn(move || node(index)));
        starting.into_iter().flat_map(|it| it.join().expect("it starts")).collect()
    });
    let cluster = Cluster { brokers, controllers: Vec::new() };
    let mut node = Connection::to(&cluster.brokers[0]);
    let first = eventually("a registration", LIMIT, || Version::register(&mut node, "a", "first"));
    cluster.in_sync(TOPIC);
    (cluster, first)
}

/// The index of the node that leads the topic.
fn leader(cluster: &Cluster) -> usize {
    let probe = client::consumer(&cluster.addresses(), &[]);
    eventually("a leader", LIMIT, || {
        let metadata = probe.fetch_metadata(Some(TOPIC), LIMIT).ok()?;
        usize::try_from(metadata.topics().first()?.partitions().first()?.leader() - 1).ok()
    })
}

/// The versions in the topic, also those without an acknowledgement. A node's table could hide a conflict.
fn stored(cluster: &Cluster) -> HashSet<Version> {
    let reader = client::consumer(&cluster.addresses(), &[]);
    let (_, end) = client::watermarks(&reader, TOPIC, 0);
    client::assign(&reader, TOPIC, 0, Offset::Beginning);
    let mut versions = HashSet::new();
    loop {
        let record = client::take(&reader, 1).remove(0);
        if record.key().is_some_and(|key| key.starts_with(br#"{"keytype":"SCHEMA""#)) {
            let entry: Value =
                serde_json::from_slice(record.payload().expect("a value")).expect("JSON");
            assert!(versions.insert(Version::of(&entry)), "written twice: {entry}");
        }
        if record.offset() + 1 >= end {
            return versions;
        }
    }
}

fn verify(cluster: &Cluster, acknowledged: &HashSet<Version>) {
    let stored = stored(cluster);
    let lost: Vec<_> = acknowledged.difference(&stored).collect();
    assert!(lost.is_empty(), "acknowledged, but not in the topic: {lost:?}");
    let (mut ids, mut schemas, mut numbers) = (HashMap::new(), HashMap::new(), HashMap::new());
    for it in &stored {
        assert_eq!(ids.insert(it.id, it), None, "the same id as {it:?}");
        assert_eq!(schemas.insert(&it.schema, it), None, "the same schema as {it:?}");
        assert_eq!(
            numbers.insert((&it.subject, it.number), it),
            None,
            "the same version as {it:?}"
        );
    }
    for mut node in cluster.brokers.iter().map(Connection::to) {
        for version in &stored {
            eventually("the node responds", LIMIT, || {
                version.find(&mut node, 0)?;
                version.find(&mut node, 1)
            });
        }
    }
}

#[test]
fn no_id_is_given_twice_and_no_version_is_lost() {
    let kills = rounds().unwrap_or(3);
    let mut random = Random(number("ODRADEK_KILL_SEED").unwrap_or(0x9e37_79b9_7f4a_7c15) | 1);
    let (mut cluster, first) = start();
    let tickets = Arc::new(AtomicU64::new(0));
    let writers: Vec<_> =
        (0..6).map(|n| Writer::start(&cluster.brokers, n % 3, Arc::clone(&tickets))).collect();
    wait_for_writes(&writers, None);
    let mut pauses = Vec::new();
    for kill in 0..kills {
        // Two kills in three hit the leader.
        let distance = if kill % 3 == 2 { 1 + random.below(2) as usize } else { 0 };
        let victim = (leader(&cluster) + distance) % 3;
        thread::sleep(Duration::from_millis(random.below(200)));
        println!("kill {}: node {}, the leader: {}", kill + 1, victim + 1, distance == 0);
        let killed = Instant::now();
        cluster.brokers[victim].kill();
        // Every other node stays down until the rest write without it.
        if kill.is_multiple_of(2) {
            wait_for_writes(&writers, Some(victim));
            pauses.push(killed.elapsed());
        }
        cluster.brokers[victim].restart();
        wait_for_writes(&writers, None);
        cluster.in_sync(TOPIC);
    }
    let acknowledged: HashSet<_> =
        writers.into_iter().flat_map(Writer::stop).chain([first]).collect();
    verify(&cluster, &acknowledged);
    println!(
        "{} acknowledged versions over {kills} kills: none lost, and no id given twice; from a kill \
         until all clients of the other nodes had registered again: {}",
        acknowledged.len(),
        percentiles(pauses)
    );
}

#[test]
fn known_ids_are_served_without_a_leader() {
    let (mut cluster, first) = start();
    let leader = leader(&cluster);
    let mut survivor = Connection::to(&cluster.brokers[(leader + 1) % 3]);
    eventually("it knows the id", LIMIT, || first.find(&mut survivor, 0));
    // The leader dies last, so that no quorum is left to elect another.
    cluster.brokers[(leader + 2) % 3].kill();
    cluster.brokers[leader].kill();
    first.find(&mut survivor, 0).expect("served at the first attempt");
    // The node cannot know that this id does not exist, and clients do not retry a 404.
    let unknown = survivor.send(&get("/schemas/ids/1000")).expect("a response").json();
    assert_matches!(unknown["error_code"].as_u64(), Some(50002 | 50004), "{unknown}");
    first.find(&mut survivor, 0).expect("served after a failed catch-up too");
}

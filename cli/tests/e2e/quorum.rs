//! Combined broker and controller nodes, as in most small clusters: any one of them may fail.

use std::fs;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

use rdkafka::topic_partition_list::Offset;

use crate::kill_nine::{Load, verify};
use crate::replicas::{create, in_sync};
use crate::support::broker::{self, Broker, free_port};
use crate::support::client::{self, Record};
use crate::support::java::Java;
use crate::support::needs::is_left_to_slow_run;
use crate::support::{eventually, process};

pub(crate) const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAg";
pub(crate) const LIMIT: Duration = Duration::from_secs(40);

/// The ports and the voter list of a three-node quorum, by node index.
pub(crate) struct Voters {
    pub(crate) ports: [(u16, u16); 3],
    pub(crate) list: String,
}

impl Voters {
    pub(crate) fn new() -> Self {
        let ports = [(); 3].map(|()| (free_port(), free_port()));
        let voters = (1..).zip(ports).map(|(id, (_, port))| format!("{id}@127.0.0.1:{port}"));
        Self { ports, list: voters.collect::<Vec<_>>().join(",") }
    }

    pub(crate) fn settings(&self, place: usize) -> Vec<String> {
        let (port, controller) = self.ports[place];
        vec![
            format!("node.id={}", place + 1),
            format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("controller.quorum.voters={}", self.list),
        ]
    }

    /// Starts Odradek nodes at these indexes. None serves before two voters have elected a
    /// controller.
    pub(crate) fn start(&self, places: Range<usize>) -> Vec<Broker> {
        self.start_with(places, &[])
    }

    pub(crate) fn start_with(&self, places: Range<usize>, more: &[&str]) -> Vec<Broker> {
        let start = |place| {
            let mut settings =
                [self.settings(place), vec![format!("cluster.id={CLUSTER}")]].concat();
            settings.extend(more.iter().map(|setting| (*setting).to_owned()));
            std::thread::spawn(move || {
                Broker::own(&settings.iter().map(String::as_str).collect::<Vec<_>>())
            })
        };
        let starting: Vec<_> = places.map(start).collect();
        starting.into_iter().map(|node| node.join().expect("it starts")).collect()
    }

    /// The bootstrap addresses for clients.
    pub(crate) fn bootstrap(&self) -> String {
        self.ports.map(|(port, _)| format!("127.0.0.1:{port}")).join(",")
    }
}

/// Keeps writing until `count` more records are acknowledged. Returns the longest gap between
/// acknowledgements.
pub(crate) fn longest_silence(load: &mut Load, count: usize) -> Duration {
    let (until, mut longest) = (load.acked() + count, Duration::ZERO);
    let (mut last, mut since) = (load.acked(), Instant::now());
    let deadline = since + LIMIT;
    while load.acked() < until {
        load.run_for(Duration::from_millis(2));
        longest = longest.max(since.elapsed());
        if load.acked() > last {
            (last, since) = (load.acked(), Instant::now());
        }
        assert!(Instant::now() < deadline, "{last} records are acknowledged, and no more");
    }
    longest
}

#[test]
fn each_of_three_combined_nodes_is_killed_and_nothing_is_lost() {
    let voters = Voters::new();
    let (mut nodes, all) = (voters.start(0..3), voters.bootstrap());
    create(&all, "kept", 3);
    let mut load = Load::new(&all, "kept", "16384");
    load.run_for(Duration::from_millis(200));
    for (number, node) in (1..).zip(&mut nodes) {
        node.kill();
        let silence = longest_silence(&mut load, 3_000);
        println!("node {number}: nothing was acknowledged for {silence:?}");
        node.restart();
        eventually("it has caught up", LIMIT, || {
            load.run_for(Duration::from_millis(20));
            in_sync(&all, "kept", 3);
            Some(())
        });
    }
    load.finish();
    verify(&all, "kept", &load);
}

/// Starts another combined node, which discovers the cluster through the controller at `first`.
pub(crate) fn join(id: i32, first: &str, settings: &[&str]) -> Broker {
    let (port, controller) = (free_port(), free_port());
    let own = [
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("node.id={id}"),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
        format!("controller.quorum.bootstrap.servers={first}"),
    ];
    let own: Vec<&str> = own.iter().map(String::as_str).chain(settings.iter().copied()).collect();
    Broker::own(&own)
}

fn odradek(arguments: &[&str]) -> String {
    let mut command = Command::new(broker::binary());
    command.args(arguments);
    process::run(command, b"", LIMIT).expect_success()
}

/// Ids of the voters, the leader first. Waits for the end of an election.
pub(crate) fn voters(address: &str) -> Vec<i32> {
    let said = eventually("the quorum has a leader", LIMIT, || {
        let mut command = Command::new(broker::binary());
        command.args(["quorum", "describe", "--bootstrap-server", address]);
        let described = process::run(command, b"", LIMIT);
        (!described.err.contains("has no leader")).then(|| described.expect_success())
    });
    let rows = said.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let mut voters: Vec<_> = rows.filter(|row| row[1] != "observer").collect();
    voters.sort_by_key(|row| row[1] != "leader");
    voters.iter().map(|row| row[0].parse().expect("an id")).collect()
}

#[test]
fn a_node_becomes_the_first_of_three_and_one_returns_without_its_disk() {
    let Some(java) = Java::get() else { return };
    let (mut first, controller) = Broker::with_controller(&[]);
    client::create_topic(first.address(), "old", 1, &[]);
    client::produce(first.address(), &[], "old", &[Record::of("kept")]);
    let second = join(2, &controller, &[]);
    let mut third = join(3, &controller, &["controller.quorum.auto.join.enable=true"]);
    // Kafka's tool identifies the new controller from its configuration and directory.
    let properties = second.data().join("../controller.properties");
    let settings = second.settings().join("\n");
    let roles = "process.roles=broker,controller";
    let dirs = format!("log.dirs={}", second.data().display());
    fs::write(&properties, [&*settings, roles, &dirs].join("\n")).expect("a writable home");
    let tool = |arguments: &[&str]| {
        let arguments = [&["--bootstrap-server", first.address()], arguments].concat();
        java.finish("org.apache.kafka.tools.MetadataQuorumCommand", &arguments, b"")
    };
    eventually("the new controller has registered", LIMIT, || {
        let config = ["--command-config", properties.to_str().expect("a plain path")];
        let added = tool(&[&config[..], &["add-controller"]].concat());
        // The third node may be joining just now, and the voters change one at a time.
        let is_busy = added.err.contains("an earlier change of the voters");
        (!is_busy && added.expect_success().contains("Added")).then_some(())
    });
    // The third node joins the voters automatically.
    let all_vote = |address: &str| {
        eventually("all three vote", LIMIT, || (voters(address).len() == 3).then_some(()));
    };
    all_vote(first.address());

    third.kill();
    fs::remove_dir_all(third.data()).expect("a directory");
    third.restart();
    // The old voter set still has this node's former directory id, so wait for the new one.
    let meta = fs::read_to_string(third.data().join("meta.properties")).expect("it has started");
    let directory = meta.lines().find_map(|line| line.strip_prefix("directory.id="));
    let directory = directory.expect("a formatted directory");
    eventually("it votes with its new disk", LIMIT, || {
        let output = tool(&["describe", "--replication"]).expect_success();
        output.lines().any(|row| row.contains(directory) && row.contains("Follower")).then_some(())
    });
    all_vote(second.address());

    let survivors = [second.address(), third.address()].join(",");
    create(&survivors, "new", 2);
    first.kill();
    eventually("another leads", LIMIT, || (voters(second.address())[0] != 1).then_some(()));
    odradek(&["quorum", "remove", "1", "--bootstrap-server", second.address()]);
    assert_eq!(voters(second.address()).len(), 2);
    first.restart();
    assert!(first.log().contains("it would begin a second cluster"), "{}", first.log());
    let read = client::consume(second.address(), "old", 0, Offset::Beginning, 1);
    assert_eq!(client::payloads(&read), [b"kept"]);
}

/// Its short form is `a_node_becomes_the_first_of_three_and_one_returns_without_its_disk`.
#[test]
fn the_last_of_three_controllers_is_made_the_only_voter() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let three = Voters::new();
    let mut nodes = three.start(0..3);
    create(&three.bootstrap(), "kept", 3);
    client::produce(&three.bootstrap(), &[], "kept", &[Record::of("old").to(0)]);
    // Stop all nodes at once, so that none is fenced in between.
    nodes.iter().for_each(|node| node.signal(libc::SIGSTOP));
    nodes.iter_mut().for_each(Broker::kill);
    let last = &mut nodes[0];
    let data = last.data().display().to_string();
    odradek(&["quorum", "recover", "--data", &data, "--others-are-lost"]);
    last.restart();
    assert_eq!(voters(last.address()), [1]);
    // Wait until the lost brokers are fenced. The surviving node left the ISRs when it restarted, because
    // their sessions had not expired yet.
    eventually("the lost brokers are fenced", LIMIT, || {
        (last.log().matches("fenced: ").count() >= 2).then_some(())
    });
    let elect = ["--election-type", "unclean", "--all-topic-partitions"];
    let elect = [&["--bootstrap-server", last.address()][..], &elect].concat();
    java.run("org.apache.kafka.tools.LeaderElectionCommand", &elect);
    in_sync(last.address(), "kept", 1);
    client::produce(last.address(), &[], "kept", &[Record::of("new").to(0)]);
    let read = client::consume(last.address(), "kept", 0, Offset::Beginning, 2);
    assert_eq!(client::payloads(&read), [b"old", b"new"]);

    let controller = format!("127.0.0.1:{}", three.ports[0].1);
    // A single voter is joined only when three controllers are registered, and the lost ones may have died
    // before they registered.
    let _new = [4, 5].map(|id| join(id, &controller, &["controller.quorum.auto.join.enable=true"]));
    eventually("new nodes vote", LIMIT, || (voters(last.address()).len() == 3).then_some(()));
}

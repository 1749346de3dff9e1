//! Runs the commands of `cli/manual/maintain.md` on five nodes under load, and shrinks them to two.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use lean::SortedSet;
use rdkafka::consumer::Consumer;
use rdkafka::error::RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::Offset;
use tempfile::NamedTempFile;

use crate::kill_nine::{Load, verify};
use crate::quorum::{self, Voters};
use crate::support::applied::await_same_metadata;
use crate::support::broker::{self, Broker};
use crate::support::client::{self, LIMIT, Record};
use crate::support::eventually;
use crate::support::needs::is_slow_run;
use crate::support::process::{self, Finished, Running};

const PAGE: &str = include_str!("../../manual/maintain.md");

/// The page's command lines that change the nodes' addresses. These nodes keep theirs, so `growing` runs those lines.
pub(crate) fn lines_with_new_addresses() -> impl Iterator<Item = &'static str> {
    lines().filter(|line| line.contains("10.0.1."))
}

fn lines() -> impl Iterator<Item = &'static str> {
    PAGE.lines().filter(|line| line.starts_with("odradek "))
}

/// Nodes 1 to 5, of which the first three vote.
struct Cluster {
    nodes: Vec<Broker>,
    /// The command lines of the page that have not been run yet.
    unused: SortedSet<&'static str>,
}

/// A command that runs beside the test.
struct Background {
    running: Running,
    output: NamedTempFile,
}

impl Background {
    fn output(&self) -> String {
        fs::read_to_string(self.output.path()).expect("a temporary file")
    }

    fn wait_for(&self, text: &str) {
        eventually(text, LIMIT, || self.output().contains(text).then_some(()));
    }

    /// The exit code and the output.
    fn end(mut self) -> (Option<i32>, String) {
        let status = process::wait(&mut self.running.0, LIMIT);
        (status.and_then(|status| status.code()), self.output())
    }
}

impl Cluster {
    fn start() -> Self {
        let settings = [
            "offsets.topic.num.partitions=2",
            "offsets.topic.replication.factor=3",
            "group.initial.rebalance.delay.ms=0",
            "odradek.journal.bytes=4194304",
        ];
        let voters = Voters::new();
        let mut nodes = voters.start_with(0..3, &settings);
        let controllers = voters.ports.map(|(_, port)| format!("127.0.0.1:{port}")).join(",");
        nodes.extend([4, 5].map(|id| quorum::join(id, &controllers, &settings)));
        let unused = lines().filter(|line| lines_with_new_addresses().all(|it| it != *line));
        Self { nodes, unused: unused.collect() }
    }

    fn node(&mut self, id: i32) -> &mut Broker {
        &mut self.nodes[usize::try_from(id - 1).expect("an id")]
    }

    fn running(&mut self) -> Vec<i32> {
        (1..=5).filter(|id| self.node(*id).is_running()).collect()
    }

    fn servers(&self) -> String {
        self.nodes.iter().map(Broker::address).collect::<Vec<_>>().join(",")
    }

    /// The address of a running node, for clients that take a refused connection for an error.
    fn any(&mut self) -> String {
        let id = self.running()[0];
        self.node(id).address().to_owned()
    }

    /// The ids of the voters, the leader first.
    fn voters(&self) -> Vec<i32> {
        quorum::voters(&self.servers())
    }

    /// Returns once all nodes know what the earlier commands have changed, because a command may read
    /// the metadata of any of them.
    fn command(&self, line: &str) -> Command {
        await_same_metadata(&self.servers());
        let mut command = Command::new(broker::binary());
        command.args(line.split(' ').skip(1)).args(["--bootstrap-server", &self.servers()]);
        command
    }

    fn run(&self, line: &str) -> Finished {
        process::run(self.command(line), b"", LIMIT)
    }

    /// A command line of the page, with a word of it replaced.
    fn line(&mut self, line: &str, word: &str, by: impl ToString) -> String {
        assert!(PAGE.lines().any(|known| known == line), "the page lacks `{line}`");
        self.unused.remove(line);
        line.replacen(word, &by.to_string(), 1)
    }

    fn run_line(&mut self, line: &str) -> Finished {
        let line = self.line(line, "", "");
        self.run(&line)
    }

    fn spawn(&self, line: &str) -> Background {
        let output = NamedTempFile::new().expect("a temporary file");
        let file = || File::options().append(true).open(output.path()).expect("it exists");
        let mut command = self.command(line);
        command.stdout(file()).stderr(file());
        Background { running: Running::start(command), output }
    }

    fn rejects(&self, line: &str, why: &str) {
        let output = self.run(line).expect_failure();
        assert!(output.contains(why), "`{line}` lacks {why:?}:\n{output}");
    }

    fn create(&self, topic: &str, assignment: &str) {
        let create = "odradek kafka-topics --create --topic";
        self.run(&format!("{create} {topic} --replica-assignment {assignment}")).expect_success();
    }

    /// Waits until no replica is on these nodes, and no throttle or cordon is set. Nothing may move.
    fn assert_at_rest(&mut self, empty: &[i32]) {
        eventually("the cluster is at rest", LIMIT, || {
            let mut shown = self.run("odradek topic describe").expect_success();
            for id in self.running() {
                let describe = format!("odradek config describe --broker {id}");
                shown += &self.run(&describe).expect_success();
            }
            let lists = shown.split('\t').filter_map(|field| field.strip_prefix("Replicas: "));
            let mut replicas = lists.flat_map(|list| list.split(',')).flat_map(str::parse::<i32>);
            let is_clear = !shown.contains("throttled") && !shown.contains("cordoned");
            (is_clear && replicas.all(|id| !empty.contains(&id))).then_some(())
        });
        assert_eq!(self.run("odradek move list").expect_success(), "No move is under way.\n");
    }
}

/// A librdkafka producer and a member of a group, which run until they are finished.
struct Clients {
    is_done: Arc<AtomicBool>,
    thread: JoinHandle<Load>,
}

impl Clients {
    fn start(servers: String) -> Self {
        let is_done = Arc::new(AtomicBool::new(false));
        let is_requested = Arc::clone(&is_done);
        let thread = thread::spawn(move || {
            let mut load = Load::new(&servers, "orders", "16384");
            let settings = [("group.id", "shop"), ("auto.offset.reset", "earliest")];
            let consumer = client::consumer(&servers, &settings);
            consumer.subscribe(&["orders"]).expect("a subscription");
            let mut read = SortedSet::new();
            let mut read_on = || {
                while let Some(message) = consumer.poll(Duration::ZERO) {
                    match message.map_err(|error| error.rdkafka_error_code()) {
                        Ok(message) => drop(read.insert((message.partition(), message.offset()))),
                        // librdkafka reports each closed connection, and opens another by itself.
                        Err(Some(BrokerTransportFailure | AllBrokersDown)) => {}
                        Err(code) => panic!("the consumer got {code:?}"),
                    }
                }
                read.len()
            };
            while !is_requested.load(Ordering::Relaxed) {
                load.run_for(Duration::from_millis(1));
                read_on();
                thread::sleep(Duration::from_millis(200));
            }
            load.finish();
            eventually("all is read", LIMIT, || (read_on() == load.acked()).then_some(()));
            load
        });
        Self { is_done, thread }
    }

    fn finish(self) -> Load {
        self.is_done.store(true, Ordering::Relaxed);
        self.thread.join().expect("no error reaches a client")
    }
}

#[test]
fn five_nodes_are_drained_removed_and_restarted_under_load() {
    let mut cluster = Cluster::start();
    change_features(&mut cluster);
    cluster.create("orders", "1,2,3,4,5,1");
    let clients = Clients::start(cluster.servers());
    let raise = "odradek topic alter orders --replication-factor 3 --config min.insync.replicas=2";
    cluster.run_line(raise).expect_success();
    crate::replicas::in_sync(&cluster.servers(), "orders", 3);
    cluster.rejects("odradek topic alter orders --replication-factor 6", "needs 6 brokers");
    cluster.rejects("odradek topic alter orders --replication-factor 1", "min.insync.replicas=2");

    if is_slow_run() {
        run_the_rest_of_the_page(&mut cluster);
    } else {
        cluster.run("odradek node remove 5 --yes").expect_success();
        assert!(cluster.node(5).ended().success(), "a removed node stops by itself");
        cluster.assert_at_rest(&[5]);
    }
    let load = clients.finish();
    verify(&cluster.any(), "orders", &load);
}

fn run_the_rest_of_the_page(cluster: &mut Cluster) {
    // At the throttle below, a replica of this topic takes two minutes.
    let voter = cluster.voters()[1];
    cluster.create("bulk", &format!("{voter}:4"));
    let records = vec![Record::of(vec![7; 500_000]); 16];
    client::produce(&cluster.servers(), &[], "bulk", &records);
    cancel_drains(cluster, voter);
    remove_a_voter_over_a_failover(cluster, voter);
    remove_a_dead_node(cluster, voter);
    restart_in_turn(cluster);
    remove_the_active_controller(cluster);

    assert_eq!(client::consume(&cluster.any(), "bulk", 0, Offset::Beginning, 16).len(), 16);
    assert_eq!(cluster.unused, SortedSet::new(), "every command of the page is run");
}

fn change_features(cluster: &mut Cluster) {
    cluster.rejects("odradek node remove 2 --yes", "odradek feature upgrade kraft.version=1");
    eventually("all voters have reported their levels", LIMIT, || {
        cluster.run_line("odradek feature upgrade kraft.version=1").status.success().then_some(())
    });
    let shows = |cluster: &mut Cluster, level: &str| {
        eventually(level, LIMIT, || {
            let levels = cluster.run_line("odradek feature describe").expect_success();
            levels.contains(level).then_some(())
        });
    };
    cluster.run_line("odradek feature upgrade metadata.version=4.4-IV0").expect_success();
    shows(cluster, "31 (4.4-IV0)");
    cluster.rejects("odradek feature upgrade metadata.version=30", "odradek feature downgrade");
    cluster.run_line("odradek feature downgrade metadata.version=4.3-IV0").expect_success();
    shows(cluster, "30 (4.3-IV0)");
    cluster.rejects("odradek feature downgrade metadata.version=4.2", "might delete metadata");
}

/// Starts a drain that its throttle holds up.
fn slow_drain(cluster: &mut Cluster, id: i32) -> Background {
    let line = cluster.line("odradek node drain 4 --throttle 50MiB", "4", id);
    let drain = cluster.spawn(&line.replace("50MiB", "64KiB"));
    eventually("the drain moves bulk-0", LIMIT, || {
        let moves = cluster.run_line("odradek move list").expect_success();
        moves.lines().any(|it| it.starts_with("bulk-0") && it.ends_with("throttled")).then_some(())
    });
    drain
}

fn cancel_drains(cluster: &mut Cluster, id: i32) {
    cluster.rejects("odradek node remove 9 --yes", "the cluster has no node 9");
    cluster.rejects("odradek node remove 9", "confirm the removal with --yes");
    cluster.rejects(&format!("odradek node remove {id}"), "confirm the removal with --yes");

    let drain = slow_drain(cluster, id);
    cluster.rejects("odradek topic create wide --replication-factor 5", "cordoned");
    cluster.rejects("odradek node remove 5 --yes", "another plan is under way");
    process::signal(&drain.running.0, libc::SIGINT);
    let (code, output) = drain.end();
    assert!(code == Some(1) && output.contains("is in service again"), "{code:?}: {output}");
    eventually("the cordon is lifted", LIMIT, || {
        let create = "odradek topic create wide --replication-factor 5";
        cluster.run(create).status.success().then_some(())
    });
    cluster.rejects(&format!("odradek node drain {id}"), "wide-0 needs 5 brokers");
    cluster.run("odradek topic delete wide").expect_success();
    cluster.assert_at_rest(&[]);

    drop(slow_drain(cluster, id));
    let cancelled = cluster.run_line("odradek move cancel").expect_success();
    assert!(cancelled.contains("Cancelled the move of bulk-0."), "{cancelled}");
    drop(slow_drain(cluster, id));
    let undrain = cluster.line("odradek node undrain 4", "4", id);
    cluster.run(&undrain).expect_success();

    let cordon = "odradek config alter --broker 2 --set cordoned.log.dirs=/disk2";
    assert!(cluster.run_line(cordon).expect_failure().contains("must be entries of log.dirs"));
    let data = cluster.node(2).data();
    let cordon = cluster.line(cordon, "/disk2", data.display());
    cluster.run(&cordon).expect_success();
    cluster.run_line("odradek config alter --broker 2 --delete cordoned.log.dirs").expect_success();
    cluster.assert_at_rest(&[]);
}

fn remove_a_voter_over_a_failover(cluster: &mut Cluster, id: i32) {
    // The removal takes over the moves of a command that was killed.
    drop(slow_drain(cluster, id));
    let removal = cluster.spawn(&format!("odradek node remove {id} --yes --throttle 64KiB"));
    removal.wait_for("; throttled to 64.0 KiB/s");
    let active = cluster.voters()[0];
    cluster.node(active).kill();
    cluster.node(active).restart();
    for broker in 1..=5 {
        let rates = "--delete leader.replication.throttled.rate --delete \
                     follower.replication.throttled.rate";
        eventually("the throttle is lifted", LIMIT, || {
            let lifted = cluster.run(&format!("odradek config alter --broker {broker} {rates}"));
            (lifted.status.success() || !cluster.node(broker).is_running()).then_some(())
        });
    }
    let (code, output) = removal.end();
    assert!(code == Some(0) && output.contains("Its vote goes to node 4."), "{code:?}: {output}");
    assert!(cluster.node(id).ended().success(), "a removed node stops by itself");
    let voters = cluster.voters();
    assert!(voters.len() == 3 && voters.contains(&4) && !voters.contains(&id), "{voters:?}");
    cluster.assert_at_rest(&[id]);

    let again = cluster.run(&format!("odradek node remove {id} --yes")).expect_success();
    assert!(again.contains("has been removed already"), "{again}");
    let mut serve = Command::new(broker::binary());
    serve.arg("serve").arg("--data").arg(cluster.node(id).data());
    let own = ["odradek.admin.listener=127.0.0.1:0".to_owned(), "cores.count=2".to_owned()];
    serve.args(cluster.node(id).settings().iter().chain(&own).flat_map(|set| ["--set", set]));
    let Finished { status, err, .. } = process::run(serve, b"", LIMIT);
    assert!(status.code() == Some(3) && err.contains("was removed from the cluster"), "{err}");
}

fn remove_a_dead_node(cluster: &mut Cluster, removed: i32) {
    cluster.create("notes", "4,5");
    client::produce(&cluster.servers(), &[], "notes", &[Record::of("lost").to(0)]);
    client::produce(&cluster.servers(), &[], "notes", &[Record::of("kept").to(1)]);
    eventually("all replicas are in sync", LIMIT, || {
        let lacking = "odradek kafka-topics --describe --under-replicated-partitions";
        cluster.run(lacking).expect_success().is_empty().then_some(())
    });
    cluster.node(4).kill();
    eventually("node 4 is fenced", LIMIT, || {
        let offline = cluster.run("odradek kafka-topics --describe --unavailable-partitions");
        (offline.out.lines().count() == 1 && offline.out.contains("notes")).then_some(())
    });
    let remove = cluster.line("odradek node remove 4", "4", "4 --yes");
    cluster.rejects(&remove, "notes-0 has no leader");
    let failed = cluster.run_line("odradek topic elect notes --unclean").expect_failure();
    assert!(failed.contains("notes-0 was last in sync on broker 4"), "{failed}");
    let elected = cluster.run_line("odradek topic elect notes --unclean --replicas-are-lost");
    assert!(elected.err.contains("all records of notes-0 are lost"), "{}", elected.err);
    assert!(elected.expect_success().contains("notes-1 has a leader already"));
    let written = client::produce(&cluster.servers(), &[], "notes", &[Record::of("new").to(0)]);
    assert_eq!(written, [(0, 0)]);
    let read = client::consume(&cluster.any(), "notes", 1, Offset::Beginning, 1);
    assert_eq!(client::payloads(&read), [b"kept"]);

    let output = cluster.run(&remove).expect_success();
    assert!(output.contains("Its vote goes to node 5."), "{output}");
    assert_eq!(SortedSet::from_iter(cluster.voters()), SortedSet::from_iter(cluster.running()));
    cluster.assert_at_rest(&[removed, 4]);
    cluster.run("odradek topic delete notes").expect_success();
}

fn restart_in_turn(cluster: &mut Cluster) {
    for id in cluster.running() {
        let may_stop = cluster.line("odradek node may-stop 2 --wait", "2", id);
        cluster.run(&may_stop).expect_success();
        assert!(cluster.node(id).stop().success());
        cluster.node(id).restart();
        cluster.run_line("odradek status --wait").expect_success();
    }
    cluster.run_line("odradek topic elect --all").expect_success();
}

fn remove_the_active_controller(cluster: &mut Cluster) {
    let active = cluster.voters()[0];
    let remove = format!("odradek node remove {active} --yes");
    cluster.rejects(&remove, "needs 3 brokers");
    let lower = "odradek topic alter orders --replication-factor 2 --config min.insync.replicas=1";
    cluster.run_line(lower).expect_success();
    let output = cluster.run(&remove).expect_success();
    assert!(output.contains("The quorum shrinks from 3 voters to 2."), "{output}");
    assert!(output.contains("factor of __consumer_offsets falls to 2."), "{output}");
    assert!(cluster.node(active).ended().success());
    assert_eq!(SortedSet::from_iter(cluster.voters()), SortedSet::from_iter(cluster.running()));
    cluster.assert_at_rest(&[active]);
}

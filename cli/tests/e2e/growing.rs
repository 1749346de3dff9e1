//! Runs the commands of the manual's page on clusters: one node grows into three, disks and nodes
//! are replaced, and `odradek dev` runs a cluster in one terminal.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::maintain::lines_with_new_addresses;
use crate::support::broker::{self, Broker, binary};
use crate::support::eventually;
use crate::support::needs::is_left_to_slow_run;
use crate::support::process::{self, Finished, Running};

const PAGE: &str = include_str!("../../manual/cluster.md");
const LIMIT: Duration = Duration::from_secs(90);

/// The page's machines 10.0.0.N, as loopback addresses of this one.
struct Site {
    home: TempDir,
    port: u16,
}

/// A program that runs in the background, with both its outputs in one file.
struct Background {
    process: Running,
    output: PathBuf,
}

impl Site {
    fn new() -> Self {
        // A node uses the next port too, so that must not be given to anything else.
        let port = broker::free_port_pair();
        Self { home: broker::home(), port }
    }

    fn address(&self, machine: usize) -> String {
        format!("127.0.53.{machine}:{}", self.port)
    }

    fn data(&self, machine: usize) -> PathBuf {
        self.home.path().join(format!("data{machine}"))
    }

    /// The arguments of the commands in a section of the page.
    fn commands(&self, heading: &str) -> Vec<Vec<String>> {
        let section = PAGE.split("\n## ").find(|it| it.starts_with(&format!("{heading}\n")));
        let lines = section.expect(heading).lines().filter_map(|it| it.strip_prefix("odradek "));
        let here = |line: &str| {
            let listens = |machine: &usize| line.contains(&format!("--listen 10.0.0.{machine}"));
            let data = self.data((1..=4).find(listens).unwrap_or(0));
            let line =
                line.replace(":9092", &format!(":{}", self.port)).replace("10.0.0.", "127.0.53.");
            let word = |it: &str| it.replace("/var/lib/odradek", &data.display().to_string());
            line.split(' ').map(word).collect()
        };
        lines.map(here).collect()
    }

    fn spawn(&self, arguments: &[impl AsRef<str>]) -> Background {
        let (_, output) = tempfile::NamedTempFile::new_in(&self.home)
            .and_then(|it| Ok(it.keep()?))
            .expect("a file");
        let file = || File::options().append(true).open(&output).expect("just made");
        let mut command = odradek(arguments);
        // Few partitions in the internal topic, because this is a debug build.
        for set in ["cores.count=1", "offsets.topic.num.partitions=3"] {
            command.args(["--set", set]);
        }
        // `dev` puts the ports for metrics beside those of its nodes.
        if arguments[0].as_ref() != "dev" {
            command.args(["--set", "odradek.admin.listener="]);
        }
        command.current_dir(&self.home).stdin(Stdio::piped()).stdout(file()).stderr(file());
        Background { process: Running::start(command), output }
    }

    /// Runs the page's `odradek init`, and returns its exit code.
    fn init(&self) -> Option<i32> {
        let at_once = ["--set", "odradek.cluster.listen.ms=0"].map(str::to_owned);
        let mut init = self.spawn(&[&self.commands("Start")[0][..], &at_once].concat());
        process::wait(&mut init.process.0, LIMIT)?.code()
    }

    fn serve(&self, arguments: &[impl AsRef<str>]) -> Background {
        let node = self.spawn(arguments);
        node.prints("odradek ready on", 1);
        node
    }
}

impl Background {
    fn said(&self) -> String {
        fs::read_to_string(&self.output).unwrap_or_default()
    }

    fn prints(&self, text: &str, times: usize) {
        eventually(text, LIMIT, || (self.said().matches(text).count() >= times).then_some(()));
    }

    fn type_in(&mut self, line: &str) {
        writeln!(self.process.0.stdin.as_mut().expect("piped"), "{line}").expect("it reads");
    }

    fn stop(mut self) {
        process::signal(&self.process.0, libc::SIGTERM);
        let status = process::wait(&mut self.process.0, LIMIT);
        assert!(status.is_some_and(|status| status.success()), "{status:?}");
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.output.display(), self.said());
        }
    }
}

fn odradek(arguments: &[impl AsRef<str>]) -> Command {
    let mut command = Command::new(binary());
    command.args(arguments.iter().map(AsRef::as_ref));
    command
}

fn run(arguments: &[impl AsRef<str>]) -> Finished {
    process::run(odradek(arguments), b"", LIMIT)
}

/// Runs a command against a server.
fn at(server: &str, line: &str, input: &str) -> Finished {
    let arguments: Vec<_> = line.split(' ').chain(["--bootstrap-server", server]).collect();
    process::run(odradek(&arguments), input.as_bytes(), LIMIT)
}

/// Waits until three nodes vote, each with the disk that it has now. They must not be behind, because
/// the leader lists a voter before the others have the record that adds it.
fn all_vote(server: &str, directories: &[PathBuf; 3]) {
    let ids = directories.each_ref().map(|data| {
        let meta = fs::read_to_string(data.join("meta.properties")).expect("it has started");
        meta.lines().find_map(|line| line.strip_prefix("directory.id=")).expect("an id").to_owned()
    });
    eventually("three nodes vote", LIMIT, || {
        let said = at(server, "quorum describe", "").out;
        let is_current =
            |row: &str| !row.contains("observer") && row.split_whitespace().nth(2) == Some("0");
        let votes = |id: &String| said.lines().any(|row| row.contains(id) && is_current(row));
        ids.iter().all(votes).then_some(())
    });
}

/// Waits until every partition of a topic has three replicas in sync.
fn in_sync(server: &str, topic: &str) {
    eventually(topic, LIMIT, || {
        let said = at(server, &format!("kafka-topics --describe --topic {topic}"), "").out;
        let isrs: Vec<_> =
            said.lines().filter_map(|row| row.split("Isr: ").nth(1)?.split('\t').next()).collect();
        (!isrs.is_empty() && isrs.iter().all(|isr| isr.split(',').count() == 3)).then_some(())
    });
}

#[test]
fn one_node_becomes_three_and_survives_new_disks() {
    let site = Site::new();
    let (one, two) = (site.address(1), site.address(2));
    let (start, grow) = (site.commands("Start").remove(1), site.commands("Grow"));
    let without_join = &start[..start.len() - 2];
    let lone = site.serve(without_join);
    at(&one, "topic create orders --partitions 2", "").expect_success();
    at(&one, "produce orders", "before\n").expect_success();
    let read = "consume orders --group g --from-beginning --exit-at-end";
    assert_eq!(at(&one, read, "").expect_success(), "before\n");
    let too_early = run(&grow[0]);
    assert_eq!(too_early.status.code(), Some(2));
    assert!(too_early.err.contains("run `odradek init` there") && !site.data(2).exists());
    lone.stop();

    assert_eq!(site.init(), Some(0));
    let first = site.serve(&start);
    let (second, third) = (site.serve(&grow[0]), site.serve(&grow[1]));
    all_vote(&one, &[1, 2, 3].map(|machine| site.data(machine)));
    for command in &grow[2..] {
        run(command).expect_success();
    }
    ["orders", "__consumer_offsets"].iter().for_each(|topic| in_sync(&one, topic));
    for topic in ["orders", "__consumer_offsets"] {
        let describe = format!("config describe --topic {topic} min.insync.replicas");
        eventually("the minimum is two", LIMIT, || {
            at(&one, &describe, "").out.contains("min.insync.replicas  2").then_some(())
        });
    }

    drop(first);
    at(&two, "produce orders", "meanwhile\n").expect_success();
    assert_eq!(at(&two, read, "").expect_success(), "meanwhile\n");
    fs::remove_dir_all(site.data(1)).expect("it is there");
    // The harder case: the node's command has `--cluster` in place of `--join`.
    let mut replace = [without_join, &["--cluster".to_owned()]].concat();
    // The others must call in time on a busy machine too.
    replace.extend(["--set", "odradek.cluster.listen.ms=60000"].map(str::to_owned));
    let first = site.serve(&replace);
    all_vote(&two, &[1, 2, 3].map(|machine| site.data(machine)));
    ["orders", "__consumer_offsets"].iter().for_each(|topic| in_sync(&one, topic));

    drop(third);
    fs::remove_dir_all(site.data(3)).expect("it is there");
    let stray = site.serve(&grow[1][..grow[1].len() - 2]);
    eventually("the active controller reports the stray node", LIMIT, || {
        (first.said() + &second.said()).contains("belongs to another cluster").then_some(())
    });
    drop(stray);
    let fourth = site.serve(&site.commands("Replace a node")[0]);
    all_vote(&one, &[1, 2, 4].map(|machine| site.data(machine)));
    ["orders", "__consumer_offsets"].iter().for_each(|topic| in_sync(&one, topic));

    drop((second, fourth));
    let described = eventually("the leader is missed", LIMIT, || {
        Some(at(&one, "quorum describe", "")).filter(|it| it.err.contains("has no leader"))
    });
    assert!(described.err.contains("1 of 3 can vote") && described.status.code() == Some(1));
    assert_eq!(described.out.matches("refuses connections").count(), 2, "{}", described.out);
    // Node 2 needs no --join any more.
    let _second = site.serve(&grow[0][..grow[0].len() - 2]);
    in_order(&one, "before\nmeanwhile\n");
    drop(first);
}

#[test]
fn a_first_node_that_has_lost_its_disk_begins_no_second_cluster() {
    let site = Site::new();
    let start = site.commands("Start").remove(1);
    assert_eq!([site.init(), site.init()], [Some(0), Some(3)]);
    // The slip of a script that runs `init` on every machine, and then starts them together.
    let on_second = |it: &String| it.replace("data1", "data2").replace(".53.1:", ".53.2:");
    let mut init: Vec<_> = site.commands("Start")[0].iter().map(on_second).collect();
    init.extend(["--set", "odradek.cluster.listen.ms=0"].map(str::to_owned));
    site.spawn(&init).prints("Began the new cluster", 1);
    let both = [&start, &site.commands("Grow")[0]].map(|command| site.spawn(command));
    eventually("one of the two clusters stops", LIMIT, || {
        both.iter().any(|it| it.said().contains("clusters cannot be merged")).then_some(())
    });
    drop(both);
    fs::remove_dir_all(site.data(1)).expect("it is there");
    let emptied = site.spawn(&start);
    emptied.prints("waiting to join the cluster", 1);
    let said = emptied.said();
    assert!(!said.contains("odradek ready on"), "{said}");
    assert!(!site.data(1).join("meta.properties").exists());
}

/// Waits until the topic `orders` has exactly these lines, when they are sorted.
fn in_order(server: &str, expected: &str) {
    eventually("all records are read", LIMIT, || {
        let read = at(server, "consume orders --from-beginning --exit-at-end", "").out;
        let mut lines: Vec<_> = read.split_inclusive('\n').collect();
        lines.sort_unstable();
        (lines.concat() == expected).then_some(())
    });
}

#[test]
fn all_nodes_move_to_new_addresses_at_once() {
    if is_left_to_slow_run() {
        return;
    }
    let site = Site::new();
    let (start, grow) = (site.commands("Start").remove(1), site.commands("Grow"));
    assert_eq!(site.init(), Some(0));
    let nodes = [&start, &grow[0], &grow[1]].map(|command| site.serve(command));
    let (old, directories) = (site.address(1), [1, 2, 3].map(|machine| site.data(machine)));
    all_vote(&old, &directories);
    at(&old, "topic create orders --replication-factor 3", "").expect_success();
    at(&old, "produce orders", "before\n").expect_success();
    nodes.into_iter().for_each(Background::stop);

    let lines: Vec<_> = lines_with_new_addresses().collect();
    let [serve, status] = lines[..] else { panic!("the page has two such commands: {lines:?}") };
    let on = |machine: usize, line: &str| -> Vec<String> {
        let line = line.replace("--listen 10.0.1.1", &format!("--listen 10.0.1.{machine}"));
        let line =
            line.replace(":9092", &format!(":{}", site.port)).replace("10.0.1.", "127.0.57.");
        let data = site.data(machine).display().to_string();
        line.split(' ').skip(1).map(|word| word.replace("/var/lib/odradek", &data)).collect()
    };
    // No node is ready before a majority runs.
    let nodes = [1, 2, 3].map(|machine| site.spawn(&on(machine, serve)));
    nodes.iter().for_each(|node| node.prints("odradek ready on", 1));
    run(&on(1, status)).expect_success();
    let new = format!("127.0.57.1:{}", site.port);
    all_vote(&new, &directories);
    at(&new, "produce orders", "after\n").expect_success();
    in_order(&new, "after\nbefore\n");
}

#[test]
fn dev_runs_a_cluster_and_ends_all_its_nodes() {
    let site = Site::new();
    let mut command = site.commands("Try a cluster on one machine").remove(0);
    command.extend(["--listen", "127.0.54.1:0"].map(str::to_owned));
    let mut dev = site.serve(&command);
    dev.prints("Type kill N", 1);
    let said = dev.said();
    let servers = said.split("ODRADEK_BOOTSTRAP_SERVER=").nth(1).and_then(|it| it.lines().next());
    let servers = servers.expect("it says how to reach it");
    let listening = || servers.split(',').filter(|it| TcpStream::connect(it).is_ok()).count();
    at(servers, "topic create orders --partitions 3", "").expect_success();
    at(servers, "produce orders", "1\n").expect_success();
    dev.type_in("kill 1");
    dev.prints("Node 1 is killed", 1);
    at(servers, "produce orders", "2\n").expect_success();
    dev.type_in("kill 7\nstart 1");
    dev.prints("The nodes are 1 to 3.", 1);
    dev.prints("Node 1 is ready.", 1);
    let metrics = said.split("metrics http://").nth(1).and_then(|it| it.split('/').next());
    assert!(TcpStream::connect(metrics.expect("it is printed")).is_ok(), "the port stays");
    in_sync(servers, "orders");
    let (data, first) = (site.home.path().join("dev-data/node1"), servers.split(',').next());
    let check = format!(
        "check --data {} --listen {} --set odradek.admin.listener= --set odradek.console.listener=",
        data.display(),
        first.expect("it has an address")
    );
    let checked = run(&check.split(' ').collect::<Vec<_>>()).out;
    assert!(checked.contains("which is running") && checked.contains("\n0 problems"), "{checked}");
    dev.stop();
    assert_eq!(listening(), 0);
    let log = fs::read_to_string(data.with_extension("log")).expect("written");
    assert!(log.trim_end().ends_with("the node has shut down cleanly"), "{log}");

    let dev = site.serve(&command);
    in_order(servers, "1\n2\n");
    drop(dev);
    eventually("the nodes end with a killed dev", LIMIT, || (listening() == 0).then_some(()));
}

#[test]
fn dev_starts_without_a_node_that_was_removed() {
    let site = Site::new();
    let command = ["dev", "--nodes", "2", "--listen", "127.0.55.1:0"];
    let dev = site.serve(&command);
    let address = fs::read_to_string(site.home.path().join("dev-data/address")).expect("written");
    let server = address.trim();
    at(server, "node remove 2 --yes", "").expect_success();
    dev.stop();
    let dev = site.serve(&command);
    dev.prints("Node 2 was removed from the cluster, and stays off.", 1);
    dev.prints("For a schema registry, add --registry.", 1);
    let said = at(server, "quorum describe", "").expect_success();
    assert!(!said.contains("observer"), "{said}");
    dev.stop();
}

#[test]
fn dev_gives_each_node_a_registry() {
    let (site, port) = (Site::new(), broker::free_port_pair());
    let [first, second] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
    let line = format!("dev --nodes 2 --listen 127.0.56.1:0 --console= --registry {first}");
    let mut dev = site.serve(&line.split(' ').collect::<Vec<_>>());
    dev.prints(&format!("odradek registry on http://{first},http://{second}\n"), 1);
    dev.type_in("restart 2");
    dev.prints(&format!("Node 2 serves schemas on http://{second}\n"), 1);
    assert!(TcpStream::connect(&second).is_ok() && !dev.said().contains("add --registry"));
    dev.stop();
}

#[test]
fn a_vote_that_is_lost_with_a_disk_is_reported_and_given_back() {
    let (first, controller) = Broker::with_controller(&[]);
    let server = first.address();
    at(server, "topic create single --replication-factor 1", "").expect_success();
    let ports = [(); 2].map(|()| (broker::free_port(), broker::free_port()));
    let start = |id: usize| {
        let (port, next) = ports[id - 2];
        Broker::own(&[
            &format!("node.id={id}"),
            &format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{next}"),
            "controller.listener.names=CONTROLLER",
            &format!("controller.quorum.bootstrap.servers={controller}"),
        ])
    };
    let (second, third) = (start(2), start(3));
    let said = at(server, "quorum add 2 3", "").expect_success();
    assert!(said.contains("one copy, and fail with its broker: single."), "{said}");
    drop(third);
    let third = start(3);
    eventually("the node and the leader warn", LIMIT, || {
        let leader_warns = (first.log() + &second.log()).contains("controller 3 has lost its vote");
        (leader_warns && third.log().contains("this controller has lost its vote")).then_some(())
    });
    assert!(at(server, "quorum add 3", "").expect_success().contains("votes again"));
    all_vote(server, &[first.data(), second.data(), third.data()]);
}

#[test]
fn a_running_cluster_is_secured_in_three_rounds() {
    let site = Site::new();
    let (start, grow) = (site.commands("Start").remove(1), site.commands("Grow"));
    assert_eq!(site.init(), Some(0));
    let mut nodes = Vec::from([&start, &grow[0], &grow[1]].map(|command| site.serve(command)));
    let one = site.address(1);
    all_vote(&one, &[1, 2, 3].map(|machine| site.data(machine)));
    at(&one, "topic create orders", "").expect_success();
    at(&one, "produce orders", "plain\n").expect_success();
    let (dir, port) = (site.home.path().join("secure").display().to_string(), Site::new().port);
    run(&["secure", "init", &dir, "--adopt", &one, "--port", &port.to_string()]).expect_success();
    for (round, id) in (1..=3).flat_map(|round| (1..=3).map(move |id| (round, id))) {
        nodes.remove(0).stop();
        let file = format!("{dir}/round-{round}/node-{id}.properties");
        nodes.push(site.serve(&["serve", "--config", &file]));
    }
    assert!(TcpStream::connect(&one).is_err());
    let read =
        format!("consume orders --from-beginning -n 1 --command-config {dir}/admin.properties");
    assert_eq!(at(&format!("127.0.53.1:{port}"), &read, "").expect_success(), "plain\n");
}

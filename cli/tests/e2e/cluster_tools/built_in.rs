//! The built-in `kafka-storage`, `kafka-server-start`, `kafka-cluster` and `kafka-broker-api-versions`.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::quorum::CLUSTER;
use crate::replicas::join;
use crate::support::broker::{Broker, binary, free_port, home};
use crate::support::client::LIMIT;
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::needs::is_left_to_slow_run;
use crate::support::process::{self, Finished, Running};

/// The first word is the name by which the binary is called, as through a link.
fn command(line: &str) -> Command {
    let (mut command, mut words) = (Command::new(binary()), line.split_whitespace());
    command.arg0(words.next().expect("a name")).args(words);
    command
}

fn run(line: &str) -> Finished {
    process::run(command(line), b"", LIMIT)
}

/// A node that is set up as Kafka's are, with a separate metadata directory.
struct Node {
    home: TempDir,
    address: String,
    controller: String,
}

impl Node {
    fn new() -> Self {
        let [address, controller] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        Self { home: home(), address, controller }
    }

    fn configure(&self, id: i32, more: &str) {
        let Self { home, address, controller } = self;
        let text = format!(
            "node.id={id}\nprocess.roles=broker,controller\nlog.dirs=data\nmetadata.log.dir=meta\n\
             listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
             controller.listener.names=CONTROLLER\n{more}\n"
        );
        fs::write(home.path().join("server.properties"), text).expect("a writable home");
    }

    fn storage(&self, line: &str) -> Finished {
        let mut command = command(&format!("kafka-storage.sh {line} -c server.properties"));
        command.current_dir(self.home.path());
        process::run(command, b"", LIMIT)
    }

    fn format(&self, options: &str) -> Finished {
        self.storage(&format!("format -t {CLUSTER} {options}"))
    }

    fn start(&self) -> Running {
        let mut command = command(
            "kafka-server-start.sh server.properties --override cores.count=1 \
             --override odradek.admin.listener= --override broker.rack=east",
        );
        command.current_dir(self.home.path()).stdout(Stdio::null()).stderr(Stdio::null());
        Running::start(command)
    }

    /// The output of a command, once the node serves.
    fn query(&self, line: &str) -> String {
        let line = format!("{line} --bootstrap-server {}", self.address);
        eventually(&line, LIMIT, || Some(run(&line)).filter(|it| it.status.success())).out
    }

    fn level(&self, feature: &str) -> String {
        let table = self.query("odradek feature describe");
        let row = table.lines().find_map(|line| line.strip_prefix(feature));
        row.and_then(|row| row.split_whitespace().next()).expect(feature).to_owned()
    }
}

#[test]
fn a_node_starts_with_the_users_and_levels_that_were_formatted() {
    let node = Node::new();
    node.configure(1, &format!("controller.quorum.bootstrap.servers={}", node.controller));
    assert!(node.format("").expect_failure().contains("you must specify one of"));
    assert!(node.format("-N").expect_failure().contains("no cluster to join"));
    let info = node.storage("info");
    assert_eq!((info.status.code(), info.out.matches("does not exist").count()), (Some(1), 2));
    let options = "--standalone -r 4.0 -f group.version=0 -S SCRAM-SHA-512=[name=anna,password=x]";
    assert!(
        node.format(options).expect_success().ends_with("meta with metadata.version 4.0-IV3.\n")
    );
    assert!(node.storage("info").expect_success().contains(&format!("{{cluster.id={CLUSTER}, ")));
    assert!(node.format("-s").expect_failure().contains("is already formatted"));
    assert!(node.storage("format -s -g -t other").expect_failure().contains("Invalid cluster.id"));

    let running = node.start();
    assert_eq!(node.query("kafka-cluster cluster-id"), format!("Cluster ID: {CLUSTER}\n"));
    assert!(node.query("odradek user list").contains("anna"));
    let levels = ["metadata.version", "group.version", "kraft.version"].map(|it| node.level(it));
    assert_eq!(levels, ["25", "0", "1"]);
    assert!(node.query("odradek status --json").contains("/meta\""));
    drop(running);

    // Start scripts format at every start, also when the metadata disk is not mounted.
    assert!(node.format("-s -g").expect_success().contains("are already formatted"));
    fs::remove_dir_all(node.home.path().join("meta")).expect("a directory");
    assert!(node.format("-s -g").expect_failure().contains("would begin a new cluster"));
}

#[test]
fn a_lone_voter_may_be_formatted_as_a_static_one() {
    let node = Node::new();
    node.configure(1, &format!("controller.quorum.voters=1@{}", node.controller));
    assert!(node.format("--standalone").expect_failure().contains("controller.quorum.voters"));
    node.format("--feature kraft.version=0").expect_success();
    let _running = node.start();
    assert_eq!(node.level("kraft.version"), "0");
}

#[test]
fn initial_controllers_form_a_quorum_that_others_join() {
    let nodes = [(); 3].map(|()| Node::new());
    let [first, second] = [0, 1].map(|at| &nodes[at].controller);
    let [a, b] = [(); 2].map(|()| run("odradek kafka-storage random-uuid").expect_success());
    let initial = format!("--initial-controllers 1@{first}:{},2@{second}:{}", a.trim(), b.trim());
    for (id, node) in (1..).zip(&nodes) {
        node.configure(id, &format!("controller.quorum.bootstrap.servers={first},{second}"));
        node.format(if id < 3 { &initial } else { "--no-initial-controllers" }).expect_success();
    }
    let _running = nodes.each_ref().map(Node::start);
    eventually("all brokers serve", LIMIT, || {
        (nodes[2].query("kafka-cluster list-endpoints").matches("east unfenced").count() == 3)
            .then_some(())
    });
    // At most one of the two controllers is the active controller.
    for controller in [first, second] {
        let error = run(&format!("kafka-cluster unregister -C {controller} -i 9")).expect_failure();
        assert!(error.contains("BrokerIdNotRegisteredException"), "{error}");
    }

    let late = Node::new();
    late.configure(4, &format!("controller.quorum.bootstrap.servers={first},{second}"));
    late.format("--standalone").expect_success();
    assert_eq!(process::wait(&mut late.start().0, LIMIT).expect("it ends").code(), Some(3));
    fs::remove_file(late.home.path().join("meta/meta.properties")).expect("formatted");
    late.format("-N -g").expect_success();
    let _joined = late.start();
    assert_eq!(late.query("kafka-cluster list-endpoints").matches("unfenced").count(), 4);
}

#[test]
fn a_stopped_broker_is_listed_until_it_is_unregistered() {
    let (first, controller) = Broker::with_controller(&[]);
    assert!(join(&first, &controller, 2).stop().success());
    let tool = |line: &str| {
        run(&format!("kafka-cluster.sh {line} -b {}", first.address())).expect_success()
    };
    let shows = |count: usize| {
        eventually("the list changes", LIMIT, || {
            let list = tool("list-endpoints --include-fenced-brokers");
            (list.matches(" fenced ").count() == count).then_some(())
        });
    };
    shows(1);
    assert_eq!(tool("list-endpoints").lines().count(), 2);
    assert_eq!(tool("unregister --id 2"), "Broker 2 is no longer registered.\n");
    shows(0);
}

/// Its short form is `walkthrough::both_print_the_same_of_everything_else`.
#[test]
fn the_output_is_that_of_kafkas_scripts() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::newest() else { return };
    let (broker, controller) = Broker::with_controller(&[]);
    let server = format!("--bootstrap-server {}", broker.address());
    for (script, class, arguments) in [
        ("kafka-cluster", "ClusterTool", format!("list-endpoints {server}")),
        ("kafka-cluster", "ClusterTool", format!("list-endpoints -C {controller}")),
        ("kafka-broker-api-versions", "BrokerApiVersionsCommand", server),
    ] {
        let words: Vec<_> = arguments.split(' ').collect();
        let theirs = java.run(&format!("org.apache.kafka.tools.{class}"), &words);
        let ours = run(&format!("{script}.sh {arguments}")).expect_success();
        assert_eq!(ours, theirs);
    }
}

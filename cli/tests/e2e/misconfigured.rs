//! Mistakes in a cluster's setup: each is reported on the node where the operator can fix it.

use std::assert_matches;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rdkafka::admin::{NewTopic, TopicReplication};
use tempfile::TempDir;

use crate::join_cluster::rejection;
use crate::quorum::Voters;
use crate::replicas::{create, in_sync, join};
use crate::support::broker::{Broker, data_of, free_port, home, serve};
use crate::support::client::{self, LIMIT, Record};
use crate::support::process::Running;
use crate::support::raw::{self, Bytes, Met};
use crate::support::{eventually, process};

fn copy(from: &Path, to: &Path) {
    let mut command = Command::new("cp");
    command.arg("-a").arg(from).arg(to);
    process::run(command, b"", LIMIT).expect_success();
}

#[test]
fn two_brokers_never_serve_under_one_id() {
    let (first, controller) = Broker::with_controller(&[]);
    let mut second = join(&first, &controller, 2);
    let error = rejection(&home(), &controller, &["initial.broker.registration.timeout.ms=5000"]);
    assert!(error.contains("give this broker a node.id of its own"), "{error}");
    assert!(second.is_running());

    let cloned = home();
    second.kill();
    copy(&second.data(), &data_of(&cloned));
    second.restart();
    let error = rejection(&cloned, &controller, &[]);
    assert!(error.contains(&format!("node 2 already runs at {}", second.address())), "{error}");
    assert!(second.is_running());

    // While the original hangs, the controller takes the same directory ids for a restart.
    second.signal(libc::SIGSTOP);
    let servers = format!("controller.quorum.bootstrap.servers={controller}");
    let clone = Broker::on(cloned, &["node.id=2", "process.roles=broker", &servers]);
    second.signal(libc::SIGCONT);
    assert_eq!(second.ended().code(), Some(1));
    let expected = format!("another process has registered as broker 2, at {}", clone.address());
    assert!(second.log().contains(&expected), "{}", second.log());
}

#[test]
fn a_broker_with_an_old_disk_says_so_and_catches_up() {
    let (first, controller) = Broker::with_controller(&[]);
    let mut second = join(&first, &controller, 2);
    create(first.address(), "kept", 2);
    let backup = home();
    second.kill();
    copy(&second.data(), &data_of(&backup));
    second.restart();
    client::produce(first.address(), &[], "kept", &[Record::of("newer").to(0)]);
    second.kill();
    let warning = "not those of this broker's last registration";
    assert!(!second.log().contains(warning), "{}", second.log());
    fs::remove_dir_all(second.data()).expect("a directory");
    copy(&data_of(&backup), &second.data());
    second.restart();
    assert!(second.log().contains(warning), "{}", second.log());
    in_sync(second.address(), "kept", 2);
    assert!(second.stop().success(), "{}", second.log());
    let segment = fs::read(second.data().join("kept-0/00000000000000000000.log"));
    assert!(segment.expect("a replica").windows(5).any(|bytes| bytes == b"newer"));
}

#[test]
fn a_broker_that_followers_cannot_reach_names_its_address() {
    let (first, controller) = Broker::with_controller(&[]);
    let nowhere = format!("127.0.0.1:{}", free_port());
    let second = Broker::own(&[
        "node.id=2",
        "process.roles=broker",
        "replica.lag.time.max.ms=1000",
        &format!("controller.quorum.bootstrap.servers={controller}"),
        &format!("advertised.listeners=PLAINTEXT://{nowhere}"),
    ]);
    let topic = NewTopic::new("led-by-2", 1, TopicReplication::Variable(&[&[2, 1]]));
    let at_first = client::options().broker_id(1);
    let made = client::block_on(client::admin(first.address()).create_topics([&topic], &at_first));
    assert_eq!(made.expect("a response"), [Ok("led-by-2".to_owned())]);
    let remedy = format!("it can reach {nowhere}, or correct advertised.listeners here");
    eventually("the leader warns", LIMIT, || second.log().contains(&remedy).then_some(()));
}

#[test]
fn a_broker_that_the_authorizer_locks_out_names_the_remedy() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (first, controller) = Broker::with_controller(&[authorizer]);
    let id = format!("cluster.id={}", first.cluster_id());
    let error =
        rejection(&home(), &controller, &[&id, "initial.broker.registration.timeout.ms=2000"]);
    assert!(error.contains("super.users"), "{error}");
    let log = first.log();
    assert!(log.contains("super.users") && log.contains("ANONYMOUS"), "{log}");
}

#[test]
fn clients_that_use_up_max_connections_do_not_keep_a_broker_out() {
    let (first, controller) = Broker::with_controller(&["max.connections=1"]);
    let versions = Bytes::new().request(18, 0, false);
    let mut only = raw::connect(first.socket_address());
    only.write_all(&versions).expect("an open connection");
    assert_matches!(raw::read_frame(&mut only, LIMIT), Met::Responded(_));
    let more = raw::meet(first.socket_address(), &versions, Duration::from_millis(500));
    assert!(!matches!(more, Met::Responded(_)), "a second client is served");
    assert!(join(&first, &controller, 2).is_running());
}

/// One of three new controllers, which may never become ready.
struct Waiting(Running, TempDir);

impl Waiting {
    fn start(voters: &Voters, place: usize, more: &[&str]) -> Self {
        let home = home();
        let mut command = serve(&data_of(&home), "127.0.0.1:0");
        for setting in voters.settings(place).iter().map(String::as_str).chain(more.iter().copied())
        {
            command.args(["--set", setting]);
        }
        command.stderr(fs::File::create(home.path().join("log")).expect("a writable home"));
        Self(Running::start(command), home)
    }

    fn logs(&self, words: &str) {
        let log = || fs::read_to_string(self.1.path().join("log")).expect("it was created");
        eventually(words, LIMIT, || log().contains(words).then_some(()));
    }
}

#[test]
fn a_cluster_that_cannot_form_names_the_cause() {
    let voters = Voters::new();
    let [(a, _), (b, _), (_, other)] = voters.ports;
    let client_ports = format!("controller.quorum.voters=1@127.0.0.1:{a},2@127.0.0.1:{b}");
    let first = Waiting::start(&voters, 0, &["cluster.id=shop", &client_ports]);
    let servers = format!("controller.quorum.bootstrap.servers=127.0.0.1:{other}");
    let second =
        Waiting::start(&voters, 1, &["cluster.id=shop", "controller.quorum.voters=", &servers]);
    second.logs("no controller is set up to begin it");
    first.logs("which is not its controller listener");
    first.logs("the first election waits for all 2");
}

#[test]
fn only_the_new_voter_with_the_wrong_cluster_id_ends() {
    let voters = Voters::new();
    let start = |place, id: &str| Waiting::start(&voters, place, &[&format!("cluster.id={id}")]);
    let (mut wrong, first) = (start(2, "typo"), start(0, "shop"));
    first.logs("belongs to another cluster");
    let _second = start(1, "shop");
    assert_eq!(process::wait(&mut wrong.0.0, LIMIT).expect("it ends").code(), Some(3));
    let settings = [voters.settings(2), vec!["cluster.id=shop".to_owned()]].concat();
    // The first election needs all three.
    assert!(Broker::own(&settings.iter().map(String::as_str).collect::<Vec<_>>()).is_running());
}

#[test]
fn brokers_that_advertise_one_address_name_the_key() {
    let (first, controller) = Broker::with_controller(&[]);
    let second = Broker::own(&[
        "node.id=2",
        "process.roles=broker",
        &format!("controller.quorum.bootstrap.servers={controller}"),
        &format!("advertised.listeners=PLAINTEXT://{}", first.address()),
    ]);
    let (log, shared) =
        (second.log(), format!("broker 1 advertises PLAINTEXT://{}", first.address()));
    assert!(log.contains(&shared) && log.contains("advertised.listeners"), "{log}");
}

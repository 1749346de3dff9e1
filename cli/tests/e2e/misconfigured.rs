//! Mistakes in a cluster's setup: each is reported on the node where the operator can fix it.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rdkafka::admin::{NewTopic, TopicReplication};

use crate::join_cluster::refusal;
use crate::replicas::{create, in_sync, join};
use crate::support::broker::{Broker, data_of, free_port, home};
use crate::support::client::{self, LIMIT, Record};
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
    let told = refusal(&home(), &controller, &["initial.broker.registration.timeout.ms=5000"]);
    assert!(told.contains("give this broker a node.id of its own"), "{told}");
    assert!(second.is_running());

    // A cloned machine has the same directory ids, so the controller sees it as a restart.
    let cloned = home();
    second.kill();
    copy(&second.data(), &data_of(&cloned));
    second.restart();
    let servers = format!("controller.quorum.bootstrap.servers={controller}");
    let clone = Broker::on(cloned, &["node.id=2", "process.roles=broker", &servers]);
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
    assert_eq!(made.expect("an answer"), [Ok("led-by-2".to_owned())]);
    let remedy = format!("it can reach {nowhere}, or correct advertised.listeners here");
    eventually("the leader warns", LIMIT, || second.log().contains(&remedy).then_some(()));
}

#[test]
fn a_broker_that_the_authorizer_locks_out_names_the_remedy() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (first, controller) = Broker::with_controller(&[authorizer]);
    let id = format!("cluster.id={}", first.cluster_id());
    let told = refusal(&home(), &controller, &[&id, "initial.broker.registration.timeout.ms=2000"]);
    assert!(told.contains("super.users"), "{told}");
    let log = first.log();
    assert!(log.contains("super.users") && log.contains("ANONYMOUS"), "{log}");
}

#[test]
fn clients_that_use_up_max_connections_do_not_keep_a_broker_out() {
    let (first, controller) = Broker::with_controller(&["max.connections=1"]);
    let versions = Bytes::new().request(18, 0, false);
    let mut only = raw::connect(first.socket_address());
    only.write_all(&versions).expect("an open connection");
    assert!(matches!(raw::read_frame(&mut only, LIMIT), Met::Answered(_)));
    let more = raw::meet(first.socket_address(), &versions, Duration::from_millis(500));
    assert!(!matches!(more, Met::Answered(_)), "a second client is served");
    assert!(join(&first, &controller, 2).is_running());
}

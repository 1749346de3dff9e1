//! Files, times, addresses and separators as people really type and save them. Each either works as
//! intended or is rejected with a message that names the cause.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::broker::{Broker, binary, data_of, home};
use crate::support::client::{Record, create_topic, produce};
use crate::support::process::{self, Finished};

fn run(broker: &Broker, arguments: &[&str], input: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(arguments).env("ODRADEK_BOOTSTRAP_SERVER", broker.address());
    process::run(command, input.as_bytes(), Duration::from_secs(60))
}

#[test]
fn lines_that_consume_prints_go_back_in() {
    let broker = Broker::start();
    create_topic(broker.address(), "users", 1, &[]);
    let produced = run(
        &broker,
        &["produce", "users", "-K", "\\t", "--null-marker", "NUL"],
        "anna\tparis\nben\tNUL\n",
    );
    produced.expect_success();
    let read = |format: &[&str]| {
        let what = ["consume", "users", "--from-beginning", "--exit-at-end"];
        run(&broker, &[&what, format].concat(), "").expect_success()
    };
    assert_eq!(read(&["--format", "%k\\t%v\\n"]), "anna\tparis\nben\t\n");
    let tombstone = read(&["--json"]).lines().nth(1).map(str::to_owned).expect("two records");
    assert!(tombstone.contains("\"value\":null"), "{tombstone}");
    let rejected = run(&broker, &["produce", "users", "-K", "\\q"], "a\n").expect_failure();
    assert!(rejected.contains("\\q is not one of \\n \\t"), "{rejected}");
}

#[test]
fn servers_may_be_named_with_their_listener() {
    let broker = Broker::start();
    let server = format!("PLAINTEXT://{}", broker.address());
    for command in [&["topic", "list"][..], &["kafka-topics", "--list"]] {
        run(&broker, &[command, &["--bootstrap-server", &server]].concat(), "").expect_success();
    }
    let list = ["topic", "list", "--bootstrap-server"];
    let rejected =
        run(&broker, &[&list[..], &["kafka.invalid:9092"]].concat(), "").expect_failure();
    assert!(rejected.contains("the host name kafka.invalid cannot be resolved"), "{rejected}");
    let rejected = run(&broker, &[&list[..], &["localhost"]].concat(), "").expect_failure();
    assert!(rejected.contains("localhost: the port is missing; write HOST:PORT"), "{rejected}");
}

#[test]
fn plans_and_times_are_not_guessed() {
    let broker = Broker::start();
    create_topic(broker.address(), "orders", 2, &[]);
    let records: Vec<Record> = (0..60).map(|n: i32| Record::of(n.to_string()).to(n % 2)).collect();
    produce(broker.address(), &[], "orders", &records);
    let home = home();
    let plan = home.path().join("plan.csv");
    let path = plan.display().to_string();
    let reset = |how: &[&str]| run(&broker, &[&["group", "reset", "readers"], how].concat(), "");
    let from_file = |text: &str| {
        fs::write(&plan, text).expect("a writable home");
        reset(&["--from-file", &path, "--dry-run"])
    };
    let moved =
        from_file("topic,partition,offset\norders,0,\"15\"\norders,1,20\n").expect_success();
    let offsets = moved.lines().skip(1).filter_map(|row| row.split_whitespace().last());
    assert_eq!(offsets.collect::<Vec<_>>(), ["15", "20"], "{moved}");
    let rejected = from_file("billing,orders,0,15\n").expect_failure();
    assert!(rejected.contains("no rows for the group readers, but for billing"), "{rejected}");

    let at = ["--topic", "orders"];
    for (how, why) in [
        (["--to-datetime", "2026-11-31T00:00:00"], "1..=30"),
        (["--to-timestamp", "1796860800"], "as 1796860800000"),
    ] {
        let rejected = reset(&[&at, &how[..]].concat()).expect_failure();
        assert!(rejected.contains(why), "{rejected}");
    }
}

/// The broker advertises a host name that the client cannot resolve.
#[test]
fn an_address_that_is_unknown_here_is_reported_at_once() {
    let broker = Broker::own(&["advertised.listeners=PLAINTEXT://kafka.invalid:9092"]);
    run(&broker, &["topic", "create", "t"], "").expect_success();
    let mut command = Command::new(binary());
    command.args(["produce", "t", "--bootstrap-server", broker.address()]);
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("a binary");
    let mut input = child.stdin.take().expect("piped");
    input.write_all(b"x\n").expect("it reads");
    let mut said = String::new();
    let mut err = BufReader::new(child.stderr.take().expect("piped"));
    err.read_line(&mut said).expect("a line");
    child.kill().expect("it goes on trying");
    child.wait().expect("a child of ours");
    for part in ["not delivered yet", "kafka.invalid:9092, as its advertised.listeners says"] {
        assert!(said.contains(part), "{part} is not in {said}");
    }
}

/// Uses the `server.properties` that ships with Kafka, changing only the ports and the directory.
#[test]
fn kafkas_server_properties_start_a_node() {
    let home = home();
    let file = home.path().join("server.properties");
    let text = format!(
        "\u{feff}# f\u{fc}r den Laden\r\n\
         process.roles=broker,controller\r\nnode.id=1\r\n\
         controller.quorum.bootstrap.servers=localhost:9093\r\n\
         listeners=PLAINTEXT://127.0.0.1:0,\\\r\n    CONTROLLER://:9093\r\n\
         advertised.listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://localhost:9093\r\n\
         inter.broker.listener.name=PLAINTEXT\r\ncontroller.listener.names=CONTROLLER\r\n\
         num.io.threads=8\r\nnum.partitions=1\r\nlog.dirs={}\r\n",
        data_of(&home).display()
    );
    fs::write(&file, text).expect("a writable home");
    let mut command = Command::new(binary());
    command.arg("serve").arg("--config").arg(&file);
    command.args(["--set", "odradek.admin.listener=", "--set", "cores.count=1"]);
    command.env("KAFKA_NUM_PARTITIONS", "3").env("KAFKA_HEAP_OPTS", "-Xmx1g");
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("a binary");
    let mut ready = String::new();
    let mut out = BufReader::new(child.stdout.take().expect("piped"));
    out.read_line(&mut ready).expect("a line");
    let port = ready.trim().rsplit_once(':').map(|(_, port)| port.to_owned());
    let server = format!("127.0.0.1:{}", port.expect("odradek ready on ADDRESS"));
    let mut create = Command::new(binary());
    create.args(["topic", "create", "t", "--bootstrap-server", &server]);
    process::run(create, b"", Duration::from_secs(60)).expect_success();
    process::signal(&child, libc::SIGTERM);
    let status = process::wait(&mut child, Duration::from_secs(20)).expect("it stops");
    assert_eq!(status.code(), Some(0), "{status}");
    assert!(data_of(&home).join("t-2").is_dir(), "the environment wins over the file");
    let mut log = String::new();
    child.stderr.take().expect("piped").read_to_string(&mut log).expect("text");
    assert!(log.contains("num.io.threads") && log.contains("change nothing here"), "{log}");
}

#[test]
fn a_tombstone_reaches_its_key_in_any_partition_of_a_compacted_topic() {
    let broker = Broker::start();
    for (policy, expected) in [("compact", 3), ("delete", 1)] {
        create_topic(broker.address(), policy, 3, &[("cleanup.policy", policy)]);
        run(&broker, &["produce", policy, "-K:", "--null-marker", "NULL"], "anna:NULL\n")
            .expect_success();
        let consume = ["consume", policy, "--from-beginning", "--exit-at-end", "--format", "%p\\n"];
        let read = run(&broker, &consume, "").expect_success();
        let partitions: std::collections::BTreeSet<_> = read.lines().collect();
        assert_eq!((partitions.len(), read.lines().count()), (expected, expected), "{read}");
    }
}

//! Startup and shutdown: the ready line, startup time, idle cost, and failed starts that change
//! nothing.

mod service;

use std::assert_matches;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::support::broker::{self, Broker, data_of, serve};
use crate::support::client::{Record, create_topic, produce};
use crate::support::directory::{contents, differences};
use crate::support::eventually;
use crate::support::process::{self, run};
use crate::support::raw::{self, Bytes, Met, responses_unread};

/// A stopped broker's home that holds a topic with records.
fn used_home() -> TempDir {
    let broker = Broker::own(&[]);
    create_topic(broker.address(), "kept", 2, &[]);
    produce(broker.address(), &[], "kept", &[Record::of("x").to(1)]);
    broker.stop_for_home()
}

/// Asserts that a start on `data` fails with these words in its error, and leaves every byte
/// unchanged.
fn assert_rejected(data: &Path, arguments: &[&str], words: &[&str]) {
    let before = contents(data);
    let mut command = serve(data, "127.0.0.1:0");
    command.args(arguments);
    let said = run(command, b"", Duration::from_secs(30)).expect_failure();
    for word in words {
        assert!(said.contains(word), "{word:?} is not in:\n{said}");
    }
    assert!(!said.contains("panicked"), "{said}");
    assert_eq!(differences(&before, &contents(data)), Vec::<String>::new());
}

#[test]
fn the_first_response_comes_quickly() {
    // Take the best of several starts, because other tests share the CPUs.
    let best = (0..5).map(|_| {
        let home = broker::home();
        let started = Instant::now();
        let broker = Broker::on(home, &[]);
        let metadata = Bytes::new().i32(-1).request(3, 1, false);
        let response = raw::meet(broker.socket_address(), &metadata, raw::LIMIT);
        assert_matches!(response, Met::Responded(_));
        started.elapsed()
    });
    let best = best.min().expect("five");
    // The goal is 100 ms on a dedicated machine. Here the time is only printed.
    println!("start to first Metadata response: {best:?}");
}

#[test]
fn idling_costs_next_to_nothing() {
    let broker = Broker::own(&[]);
    // The goals on an otherwise idle machine are 1 and 2 % of a core. Here the shares are only printed.
    let measure = || {
        // A thread that polls instead of sleeping is always ready to run, however busy the machine is.
        eventually("all threads sleep", raw::LIMIT, || broker.is_asleep().then_some(()));
        let (before, started) = (broker.processor_time(), Instant::now());
        thread::sleep(Duration::from_secs(2));
        (broker.processor_time() - before).as_secs_f64() / started.elapsed().as_secs_f64()
    };
    thread::sleep(Duration::from_secs(1));
    let alone = measure();
    let memory = broker.memory_allocated() >> 20;
    let connections: Vec<_> = (0..1000)
        .map(|_| {
            let mut stream = raw::connect(broker.socket_address());
            let versions = Bytes::new().request(18, 0, false);
            std::io::Write::write_all(&mut stream, &versions).expect("an open connection");
            assert_matches!(raw::read_frame(&mut stream, raw::LIMIT), Met::Responded(_));
            stream
        })
        .collect();
    let connected = measure();
    drop(connections);
    println!("idle: {alone:.3} of a core, {connected:.3} with 1000 connections, {memory} MiB");
    // With the 20 MiB of resident code of an idle release build, that is 64 MiB in all.
    assert!(memory <= 44, "{memory} MiB");
}

#[test]
fn many_idle_cores_take_little_memory() {
    let broker = Broker::own(&["cores.count=64"]);
    // Every periodic task of the first seconds has run by then.
    thread::sleep(Duration::from_secs(2));
    let memory = broker.memory_allocated() >> 20;
    println!("idle with 64 cores: {memory} MiB");
    // With the 23 MiB of resident code of a release build, that is 400 MiB in all.
    assert!(memory <= 377, "{memory} MiB");
}

#[test]
fn a_signal_stops_cleanly_also_when_it_comes_twice_at_once() {
    for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
        let home = broker::home();
        let mut child = serve(&data_of(&home), "127.0.0.1:0")
            .stdout(std::process::Stdio::piped())
            .spawn()
            .expect("a binary that can be run");
        let mut line = String::new();
        let mut out = std::io::BufReader::new(child.stdout.take().expect("piped"));
        std::io::BufRead::read_line(&mut out, &mut line).expect("a line");
        assert!(line.starts_with("odradek ready on 127.0.0.1:"), "{line}");
        process::signal(&child, signal);
        // `timeout` signals the process and then its group.
        process::signal(&child, if signal == libc::SIGINT { libc::SIGTERM } else { libc::SIGINT });
        let status = process::wait(&mut child, Duration::from_secs(60)).expect("it stops");
        assert_eq!(status.code(), Some(0), "{status}");
    }
}

#[test]
fn a_broker_that_waits_for_its_cluster_stops_on_request() {
    let nobody = broker::free_port();
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{nobody}");
    for settings in [&[][..], &["cluster.id=AAAAAAAAAAAAAAAAAAAAAg"]] {
        let home = broker::home();
        let log = home.path().join("log");
        let mut command = serve(&data_of(&home), "127.0.0.1:0");
        let cluster = ["node.id=2", "process.roles=broker", "controller.listener.names=C", &voters];
        for setting in cluster.iter().chain(settings) {
            command.args(["--set", setting]);
        }
        let mut child =
            command.stderr(fs::File::create(&log).expect("a log")).spawn().expect("a binary");
        let said = || fs::read_to_string(&log).unwrap_or_default();
        eventually("it waits", Duration::from_secs(60), || {
            said().contains("waiting").then_some(())
        });
        process::signal(&child, libc::SIGTERM);
        let status = process::wait(&mut child, Duration::from_secs(60)).expect("it stops");
        assert_eq!(status.code(), Some(0), "{}", said());
    }
}

#[test]
fn a_stop_in_order_has_nothing_to_warn_of() {
    let mut broker = Broker::own(&[]);
    create_topic(broker.address(), "t", 1, &[]);
    produce(broker.address(), &[], "t", &[Record::of("x").to(0)]);
    assert!(broker.stop().success());
    let log = broker.log();
    let (_, stop) = log.split_once("stopping;").expect("it says that it stops");
    assert!(!stop.contains("WARN") && !stop.contains("ERROR"), "{stop}");
}

/// Logging fails if the terminal was closed or the disk is full.
#[test]
fn a_log_that_cannot_be_written_ends_nobody() {
    let home = broker::home();
    let full = || fs::File::options().write(true).open("/dev/full").expect("Linux has it");
    let mut command = serve(&data_of(&home), "127.0.0.1:0");
    let mut child =
        command.stdout(std::process::Stdio::piped()).stderr(full()).spawn().expect("a binary");
    let mut line = String::new();
    let mut out = std::io::BufReader::new(child.stdout.take().expect("piped"));
    std::io::BufRead::read_line(&mut out, &mut line).expect("a line");
    let address = line.trim().strip_prefix("odradek ready on ").expect("it starts");
    create_topic(address, "kept", 1, &[]);
    assert_eq!(produce(address, &[], "kept", &[Record::of("x").to(0)]), [(0, 0)]);
    // Startup and shutdown both log, and both must still succeed.
    process::signal(&child, libc::SIGTERM);
    let status = process::wait(&mut child, Duration::from_secs(60)).expect("it stops");
    assert_eq!(status.code(), Some(0), "{status}");
    // A failed start also keeps its exit code.
    let mut command = serve(&data_of(&home), "127.0.0.1:0");
    command.args(["--set", "no.such.key=1"]).stderr(full());
    assert_eq!(command.status().expect("a binary").code(), Some(2));
}

#[test]
fn a_second_signal_stops_at_once() {
    let mut broker = Broker::own(&["odradek.drain.timeout.ms=600000"]);
    let _unread = responses_unread(&broker, "kept");
    broker.signal(libc::SIGTERM);
    eventually("the stop has begun", Duration::from_secs(60), || {
        broker.log().contains("a second signal stops at once").then_some(())
    });
    assert!(broker.is_running(), "{}", broker.log());
    // Wait before the second signal: one that came sooner would count as the same shutdown request.
    thread::sleep(Duration::from_millis(600));
    broker.signal(libc::SIGINT);
    assert_eq!(broker.ended().code(), Some(128 + libc::SIGINT));
    // Like any crash, the forced exit lost nothing.
    broker.restart();
    assert_eq!(produce(broker.address(), &[], "kept", &[Record::of("x").to(0)]), [(0, 8)]);
}

#[test]
fn a_restart_keeps_topics_and_records() {
    let home = used_home();
    let broker = Broker::on(home, &[]);
    let written = produce(broker.address(), &[], "kept", &[Record::of("y").to(1)]);
    assert_eq!(written, [(1, 1)]);
}

#[test]
fn a_locked_directory_is_rejected() {
    let broker = Broker::own(&[]);
    create_topic(broker.address(), "kept", 1, &[]);
    // Do not compare the directory's files here: the running broker keeps writing to them.
    let mut command = serve(&broker.data(), "127.0.0.1:0");
    command.args(["--set", "node.id=1"]);
    let said = run(command, b"", Duration::from_secs(30)).expect_failure();
    assert!(said.contains("lock") && said.contains(&broker.data().display().to_string()), "{said}");
    produce(broker.address(), &[], "kept", &[Record::of("still served").to(0)]);
}

#[test]
fn a_busy_port_is_rejected() {
    let home = used_home();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("a bound socket").to_string();
    let before = contents(&data_of(&home));
    let command = serve(&data_of(&home), &address);
    let said = run(command, b"", Duration::from_secs(30)).expect_failure();
    assert!(said.contains(&address), "{said}");
    assert_eq!(differences(&before, &contents(&data_of(&home))), Vec::<String>::new());
    // On a fresh directory, too, nothing is created before the port is bound.
    let fresh = broker::home();
    run(serve(&data_of(&fresh), &address), b"", Duration::from_secs(30)).expect_failure();
    assert!(!data_of(&fresh).join("meta.properties").exists());
}

#[test]
fn wrong_settings_are_rejected_by_name() {
    let home = used_home();
    let data = data_of(&home);
    for (setting, words) in [
        ("no.such.key=1", &["no.such.key"][..]),
        ("log.retention.ms=soon", &["log.retention.ms", "soon"]),
        ("log.cleanup.policy=shrink", &["log.cleanup.policy"]),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", &["advertised.listeners", "0.0.0.0"]),
        ("cores.numa.node=1000", &["cores.numa.node", "1000", "NUMA nodes"]),
    ] {
        assert_rejected(&data, &["--set", setting], words);
    }
    let file = home.path().join("config.toml");
    fs::write(&file, "[no]\nsuch.key = 1\n").expect("a writable home");
    assert_rejected(&data, &["--config", &file.display().to_string()], &["no.such.key"]);
    fs::write(&file, "not toml at all [").expect("a writable home");
    assert_rejected(&data, &["--config", &file.display().to_string()], &["config.toml"]);
    assert_rejected(&data, &["--config", "/nowhere/config.toml"], &["/nowhere/config.toml"]);
    // After all those failures, a correct start still works.
    let broker = Broker::on(home, &[]);
    produce(broker.address(), &[], "kept", &[Record::of("z").to(0)]);
}

#[test]
fn another_nodes_directory_is_rejected() {
    let home = used_home();
    let data = data_of(&home);
    assert_rejected(&data, &["--set", "node.id=77"], &["node.id", "77", "meta.properties"]);
    let cluster = "cluster.id=MkU3OEVBNTcwNTJENDM2Qk";
    assert_rejected(&data, &["--set", cluster], &["cluster.id", "MkU3OEVBNTcwNTJENDM2Qk"]);
}

#[test]
fn damaged_or_newer_meta_properties_are_rejected() {
    let home = used_home();
    let data = data_of(&home);
    let file = data.join("meta.properties");
    let good = fs::read_to_string(&file).expect("a used directory");
    let newer = good.replace("version=1", "version=2");
    assert_ne!(good, newer);
    for damaged in [
        "",
        "\u{0}\u{0}\u{0}",
        "version=1\n",
        "version=1\ncluster.id=short\nnode.id=x\n",
        newer.as_str(),
    ] {
        fs::write(&file, damaged).expect("a writable home");
        assert_rejected(&data, &[], &["meta.properties"]);
    }
    fs::write(&file, good).expect("a writable home");
    drop(Broker::on(home, &[]));
}

#[test]
fn a_foreign_directory_is_rejected() {
    let home = broker::home();
    let data = data_of(&home);
    fs::create_dir_all(data.join("photos")).expect("a writable home");
    fs::write(data.join("photos/cat.jpg"), b"not a log").expect("a writable home");
    assert_rejected(&data, &[], &["photos"]);
}

#[test]
fn connections_leave_descriptors_for_the_logs() {
    let home = broker::home();
    let log = fs::File::create(home.path().join("log")).expect("a writable home");
    let mut command = serve(&data_of(&home), "127.0.0.1:0");
    command.args(["--set", "socket.listen.backlog.size=1024"]);
    command.stdout(std::process::Stdio::piped()).stderr(log);
    process::limit_open_files(&mut command, 300);
    let mut child = command.spawn().expect("a binary that can be run");
    let mut line = String::new();
    let mut out = std::io::BufReader::new(child.stdout.take().expect("piped"));
    std::io::BufRead::read_line(&mut out, &mut line).expect("a line");
    let address = line.trim().strip_prefix("odradek ready on ").expect("the ready line");
    let connect = |_| std::net::TcpStream::connect(address).expect("it listens");
    let mut crowd: Vec<_> = (0..300).map(connect).collect();
    crowd[299].set_read_timeout(Some(Duration::from_secs(10))).expect("a socket");
    let last = std::io::Read::read(&mut crowd[299], &mut [0]);
    process::signal(&child, libc::SIGTERM);
    let status = process::wait(&mut child, Duration::from_secs(60)).expect("it stops");
    let log = fs::read_to_string(home.path().join("log")).unwrap_or_default();
    assert_eq!((last.ok(), status.code()), (Some(0), Some(0)), "{log}");
    assert!(log.contains("the limit of 300 open files allows"), "{log}");
}

#[test]
fn more_partitions_than_open_files_are_served_and_stop_cleanly() {
    const PARTITIONS: i32 = 400;
    let home = broker::home();
    let log = fs::File::create(home.path().join("log")).expect("a writable home");
    let mut command = serve(&data_of(&home), "127.0.0.1:0");
    command.stdout(std::process::Stdio::piped()).stderr(log);
    process::limit_open_files(&mut command, 300);
    let mut child = command.spawn().expect("a binary that can be run");
    let mut line = String::new();
    let mut out = std::io::BufReader::new(child.stdout.take().expect("piped"));
    std::io::BufRead::read_line(&mut out, &mut line).expect("a line");
    let address = line.trim().strip_prefix("odradek ready on ").expect("the ready line");
    create_topic(address, "wide", PARTITIONS, &[]);
    let records: Vec<_> = (0..PARTITIONS).map(|number| Record::of("x").to(number)).collect();
    assert_eq!(produce(address, &[], "wide", &records).len(), records.len());
    process::signal(&child, libc::SIGTERM);
    let status = process::wait(&mut child, Duration::from_secs(60)).expect("it stops");
    let log = fs::read_to_string(home.path().join("log")).unwrap_or_default();
    assert_eq!(status.code(), Some(0), "{log}");
}

#[test]
fn other_users_can_read_neither_new_nor_existing_files() {
    let open_files = |data: &Path| {
        let found = Command::new("find").arg(data).args(["-perm", "/o=rwx"]).output().unwrap();
        String::from_utf8(found.stdout).unwrap()
    };
    let home = used_home();
    let data = data_of(&home);
    assert_eq!(open_files(&data.join("kept-1")), "");
    assert!(Command::new("chmod").args(["-R", "o+rX"]).arg(&data).status().unwrap().success());
    assert!(open_files(&data).contains("00000000000000000000.log"));
    let _broker = Broker::on(home, &[]);
    eventually("all files are private", Duration::from_secs(60), || {
        open_files(&data).is_empty().then_some(())
    });
}

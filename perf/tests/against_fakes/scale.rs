//! `perf scale` with bad input, and with brokers that never become ready.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use perf::Scaling;
use rustix::process::{Pid, Signal, kill_process};

/// The command, run in `folder`, whose broker is a shell script.
fn scale(folder: &Path, script: &str) -> Command {
    let broker = folder.join("broker");
    // A child writes the file. One that this process had open for writing could be inherited by
    // another test's child, and then could not be executed.
    let written = Command::new("sh")
        .args(["-c", "printf '#!/bin/sh\\n%s\\n' \"$1\" > \"$0\""])
        .args([broker.as_os_str(), script.as_ref()])
        .status();
    assert!(written.expect("a shell").success());
    fs::set_permissions(&broker, Permissions::from_mode(0o755)).expect("our own file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_odradek-perf"));
    command.current_dir(folder).args(["scale", "--quiet", "--odradek"]).arg(broker);
    command
}

fn directories(folder: &Path) -> usize {
    fs::read_dir(folder.join("perf-data")).expect("it was created").count()
}

#[test]
fn bad_input_is_rejected_before_a_broker_starts() {
    let folder = tempfile::tempdir().expect("a folder");
    for (words, part) in [
        (["--cores", "0"], "1..=1024"),
        (["--cores", "1,2000"], "1..=1024"),
        (["--cores", "many"], "--cores"),
        (["--threads", "0"], "--threads"),
        (["--load", "burst,brust"], "--load takes burst, wide, tail, replicated"),
        (["--load", "fetch-hot"], "[[produce]]"),
        (["--duration", "1s"], "at least 2s"),
        (["--start", "kafka"], "perf compare"),
        (["--start", "odradek:cores.count=4"], "--cores"),
        (["--html", "missing/report.html"], "create it first"),
    ] {
        let output = scale(folder.path(), "touch started").args(words).output().expect("it runs");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(part), "{words:?}: {error}");
        assert!(!folder.path().join("started").exists(), "{words:?}");
    }
}

#[test]
fn a_broker_that_fails_is_reported_for_each_core_count_and_leaves_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = scale(folder.path(), "echo no room for \"$@\"; exit 3");
    command.args(["--load", "tail", "--cores", "1000,1", "--json", "scale.json"]);
    let output = command.output().expect("it runs");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stdout).contains("FAULT  tail, 1 core: "));
    let json = fs::read(folder.path().join("scale.json")).expect("written");
    let scaling: Scaling = serde_json::from_slice(&json).expect("JSON of the result");
    let [small, large] = &scaling.loads[0].failed[..] else { panic!("{scaling:?}") };
    assert!(small.contains("no room") && small.contains("cores.count=1 "), "{small}");
    assert!(large.contains("cores.count=1000 "), "{large}");
    assert_eq!(directories(folder.path()), 0);
}

#[test]
fn a_signal_ends_all_nodes_and_removes_their_data() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = scale(folder.path(), "echo $$ >> pids; exec sleep 60");
    let mut harness =
        command.args(["--load", "replicated"]).stdout(Stdio::null()).spawn().expect("it starts");
    let pids = || fs::read_to_string(folder.path().join("pids")).unwrap_or_default();
    let deadline = Instant::now() + Duration::from_secs(30);
    while pids().lines().count() < 4 && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(10));
    }
    let before = directories(folder.path());
    // Not SIGINT, which is ignored if the tests run in the background.
    kill_process(Pid::from_child(&harness), Signal::TERM).expect("our own child");
    assert_eq!(harness.wait().expect("it ends").signal(), Some(Signal::TERM.as_raw()));
    assert_eq!((pids().lines().count(), before, directories(folder.path())), (4, 1, 0));
    for pid in pids().lines() {
        assert!(!Path::new("/proc").join(pid).exists(), "process {pid} is left");
    }
}

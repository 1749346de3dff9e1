//! The commands as users type them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::fake::{FakeBroker, Lie};
use clap::Parser;
use perf::Comparison;
use rustix::process::{Resource, Rlimit, Uid, geteuid, getrlimit, setrlimit};
use rustix::thread::set_thread_res_uid;

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: perf::Command,
}

const WORKLOAD: &str = r#"
about = "a little of everything"
warmup = "0s"
duration = "300ms"
drain = "3s"
[topic]
partitions = 2
prefill = "100KB"
prefill-batch = "4KiB"
[[produce]]
depth = 2
batch = "4KiB"
[[consume]]
from = "end"
end-to-end = true
max-wait = "20ms"
"#;

pub(crate) fn execute(words: &[&str]) -> Result<(), String> {
    let cli = Cli::try_parse_from([&["perf"][..], words].concat()).map_err(|e| e.to_string())?;
    perf::execute(cli.command).map_err(|e| format!("{e:#}"))
}

fn workload(folder: &Path) -> String {
    let path = folder.join("little.toml");
    fs::write(&path, WORKLOAD).expect("a writable folder");
    path.display().to_string()
}

#[test]
fn two_brokers_are_compared_in_turn() {
    let folder = tempfile::tempdir().expect("a folder");
    let at = |name: &str| folder.path().join(name).display().to_string();
    let quick = FakeBroker::start(Lie::None, |_| Duration::ZERO);
    let slow = FakeBroker::start(Lie::None, |_| Duration::from_millis(20));
    let (html, json, data) = (at("report.html"), at("report.json"), at("data"));
    let brokers = [format!("quick={}", quick.address), format!("slow={}", slow.address)];
    let compared = execute(&[
        "compare",
        &workload(folder.path()),
        "--rounds",
        "2",
        "--quiet",
        "--bootstrap",
        &brokers[0],
        "--bootstrap",
        &brokers[1],
        "--html",
        &html,
        "--json",
        &json,
        "--data",
        &data,
    ]);
    compared.expect("two honest brokers");
    let comparison: Comparison =
        serde_json::from_slice(&fs::read(json).expect("written")).expect("JSON of the result");
    assert_eq!(comparison.brokers, ["quick", "slow"]);
    let rounds = &comparison.workloads[0].rounds;
    assert_eq!(rounds.len(), 2);
    for round in rounds {
        let brokers: Vec<_> = round.iter().map(|run| run.broker.as_str()).collect();
        assert_eq!(brokers, ["quick", "slow"]);
        assert!(round.iter().all(|run| run.loads[0].requests > 0 && run.prefill_s > 0.0));
        assert!(round[1].loads[0].latency.min >= 20_000_000);
    }
    let page = fs::read_to_string(html).expect("written");
    assert!(page.contains("quick against slow") && page.contains("<polyline"), "{page}");
}

#[test]
fn a_lying_broker_fails_the_command_and_its_histograms_are_kept() {
    let folder = tempfile::tempdir().expect("a folder");
    let at = |name: &str| folder.path().join(name).display().to_string();
    let broker = FakeBroker::start(Lie::Repeat, |_| Duration::ZERO);
    let (file, log) = (workload(folder.path()), at("log.hlog"));
    let ran = execute(&["run", &file, "--quiet", "--bootstrap", &broker.address, "--hlog", &log]);
    assert!(ran.expect_err("records came twice").contains("fault"));
    assert!(fs::read_to_string(&log).expect("written").contains("Tag=produce,"));
    execute(&["merge", &log, &log]).expect("a sound log");
}

#[test]
fn a_run_that_cannot_be_cold_is_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).expect("our own folder");
    let path = folder.path().join("cold.toml");
    fs::write(&path, WORKLOAD.replace("[topic]", "[topic]\ncold = true")).expect("writable");
    let broker = FakeBroker::start(Lie::None, |_| Duration::ZERO);
    let run = || {
        // Only root may drop the page cache, so this thread gives up root for the test.
        if geteuid().is_root() {
            let nobody = Uid::from_raw(65_534);
            set_thread_res_uid(nobody, nobody, nobody).expect("root may become anyone");
        }
        let file = path.display().to_string();
        execute(&["run", &file, "--quiet", "--bootstrap", &broker.address])
    };
    let ran = thread::scope(|scope| scope.spawn(run).join()).expect("it does not panic");
    let error = ran.expect_err("what was written is still in the page cache");
    assert!(error.contains("needs root"), "{error}");
}

#[test]
fn as_many_files_are_open_as_may_be_and_no_more() {
    let limit = getrlimit(Resource::Nofile);
    let hard = limit.maximum.expect("the kernel has a limit of its own");
    let below = Rlimit { current: Some(hard - 1), ..limit };
    setrlimit(Resource::Nofile, below).expect("lower than before");
    execute(&["list"]).expect("a list");
    assert_eq!(getrlimit(Resource::Nofile).current, Some(hard));

    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("many.toml");
    let many = "about = \"too many\"\n[[produce]]\ndepth = 1\nconnections = 4000000000\n";
    fs::write(&path, many).expect("a writable folder");
    let error = execute(&["run", &path.display().to_string()]).expect_err("too many");
    for part in ["4000000064 open files", &format!("{hard} are allowed"), "ulimit -n"] {
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_workload_that_is_not_there_is_named() {
    let error = execute(&["run", "no-such-thing"]).expect_err("it is not there");
    assert!(error.contains("no-such-thing") && error.contains("perf list"), "{error}");
    assert!(execute(&["run", "produce-1m", "--bootstrap", "127.0.0.1:1"]).is_err());
    execute(&["list"]).expect("a list");
    execute(&["show", "soak"]).expect("a file");
}

#[test]
fn a_secured_workload_is_not_measured_in_plaintext() {
    let broker = FakeBroker::start(Lie::None, |_| Duration::ZERO);
    for (name, needs) in [("produce-tls", "TLS:"), ("produce-secured", "TLS and a login:")] {
        let error = execute(&["run", name, "--bootstrap", &broker.address]).expect_err(name);
        assert!(error.contains(needs), "{error}");
    }
}

#[test]
fn a_report_without_a_directory_fails_before_the_measurement() {
    let folder = tempfile::tempdir().expect("a folder");
    let broker = FakeBroker::start(Lie::None, |_| Duration::ZERO);
    let (file, data) = (workload(folder.path()), folder.path().display().to_string());
    let (report, named) = (format!("{data}/missing/report"), format!("fake={}", broker.address));
    for ran in [
        execute(&["run", &file, "-b", &broker.address, "--hlog", &report]),
        execute(&["compare", &file, "-b", &named, "--data", &data, "--html", &report]),
        execute(&["table", "--only", "none", "-b", &named, "--data", &data, "--markdown", &report]),
    ] {
        let error = ran.expect_err("it cannot be written");
        assert!(error.contains("its directory does not exist"), "{error}");
    }
}

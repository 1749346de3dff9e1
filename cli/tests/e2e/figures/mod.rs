//! The figures on operating a cluster in `perf/CLUSTERS.md`, measured on real processes.
//!
//! Most of these tests assert counts and only print times. Each takes minutes and needs the machine for
//! itself, so they run only if `ODRADEK_FIGURES` is set, as `.ci/measure` does:
//!
//! ```sh
//! .ci/measure restart grow share overload-clients addresses
//! .ci/release upgrade
//! ```

mod addresses;
mod application;
mod grow;
mod history;
mod librdkafka;
mod paused;
mod rolling;
mod share;

use std::process::Command;
use std::time::Duration;

use rdkafka::consumer::Consumer;
use serde_json::Value;

use crate::support::broker::{Broker, binary};
use crate::support::client::{self, LIMIT};
use crate::support::needs::leave_to_long_checks;
use crate::support::{eventually, process};

pub(crate) fn is_wanted() -> bool {
    let is_wanted = std::env::var_os("ODRADEK_FIGURES").is_some();
    if !is_wanted {
        leave_to_long_checks();
    }
    is_wanted
}

struct Cluster {
    /// By id, from 1.
    nodes: Vec<Broker>,
}

impl Cluster {
    /// Starts a node with `--cluster`, and the others with `--join`.
    fn of(count: usize) -> Self {
        let mut cluster = Self { nodes: vec![Broker::with_options(&["--cluster"])] };
        (1..count).for_each(|_| cluster.join());
        cluster
    }

    fn join(&mut self) {
        self.nodes.push(Broker::with_options(&["--join", self.nodes[0].address()]));
    }

    fn servers(&self) -> String {
        self.nodes.iter().map(Broker::address).collect::<Vec<_>>().join(",")
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).args(["--bootstrap-server", &self.servers()]);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    fn run(&self, line: &str) -> String {
        process::run(self.command(line), b"", LIMIT).expect_success()
    }

    fn status(&self) -> Value {
        let shown = process::run(self.command("status --json"), b"", LIMIT).out;
        serde_json::from_str(&shown).expect("JSON")
    }

    /// Waits until three nodes vote, and each of them may fail.
    fn wait_for_redundancy(&self) {
        eventually("any node may stop", LIMIT, || {
            std::thread::sleep(Duration::from_millis(200));
            let status = self.status();
            let nodes = status["nodes"].as_array()?;
            let may_stop = nodes.len() == 3 && nodes.iter().all(|it| it["may_stop"] == true);
            (may_stop && status["verdict"] == "well" && status["partitions"]["moving"] == 0)
                .then_some(())
        });
    }

    /// Waits until every partition is led by its preferred replica.
    fn wait_for_leaders(&self) {
        let probe = client::consumer(&self.servers(), &[]);
        eventually("the leaders have returned", LIMIT, || {
            std::thread::sleep(Duration::from_millis(200));
            let metadata = probe.fetch_metadata(None, LIMIT).ok()?;
            let mut partitions = metadata.topics().iter().flat_map(|it| it.partitions());
            partitions.all(|it| it.replicas().first() == Some(&it.leader())).then_some(())
        });
    }
}

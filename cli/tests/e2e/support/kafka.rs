//! An Apache Kafka node, to exchange data directories with.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use rdkafka::producer::{BaseProducer, Producer as _};

use super::broker::free_port;
use super::java::Java;
use super::{client, eventually, process};

pub(crate) const START_LIMIT: Duration = Duration::from_secs(120);
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// A broker and controller in one JVM; dropping it kills it.
pub(crate) struct Kafka {
    child: Child,
    address: String,
    /// The controller's address; empty for a broker-only node.
    controller: String,
    log: PathBuf,
}

impl Kafka {
    /// Boots on `data`, formatting it first when it has no `meta.properties`.
    ///
    /// `settings` are lines of `server.properties` in addition to a single node's minimum.
    pub(crate) fn boot(java: &Java, home: &Path, data: &Path, settings: &[&str]) -> Self {
        Self::boot_formatted(java, home, data, settings, &[])
    }

    /// Like `boot`, with more `options` for `kafka-storage format`.
    pub(crate) fn boot_formatted(
        java: &Java,
        home: &Path,
        data: &Path,
        settings: &[&str],
        options: &[&str],
    ) -> Self {
        let (port, controller_port) = (free_port(), free_port());
        let properties = home.join("server.properties");
        let lines = [
            "process.roles=broker,controller".to_owned(),
            "node.id=1".to_owned(),
            format!(
                "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}"
            ),
            format!(
                "advertised.listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}"
            ),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("controller.quorum.bootstrap.servers=127.0.0.1:{controller_port}"),
            format!("log.dirs={}", data.display()),
            "offsets.topic.replication.factor=1".to_owned(),
            "transaction.state.log.replication.factor=1".to_owned(),
            "transaction.state.log.min.isr=1".to_owned(),
        ];
        let text = lines.join("\n") + "\n" + &settings.join("\n") + "\n";
        fs::write(&properties, text).expect("a writable home");
        if !data.join("meta.properties").exists() {
            let id = java.run("kafka.tools.StorageTool", &["random-uuid"]);
            format(java, &properties, id.trim(), &[&["--standalone"], options].concat());
        }
        let mut kafka = Self::start(java, home, port, 1);
        kafka.controller = format!("127.0.0.1:{controller_port}");
        kafka
    }

    /// Starts a broker-only node in the cluster of these voters, and waits until it reports the
    /// expected number of brokers.
    pub(crate) fn join(
        java: &Java,
        home: &Path,
        node_id: i32,
        voters: &str,
        cluster_id: &str,
        brokers: usize,
    ) -> Self {
        Self::join_with(java, home, (node_id, free_port()), (voters, cluster_id), brokers, &[])
    }

    /// Like `join`, on a given port and with more `settings`.
    pub(crate) fn join_with(
        java: &Java,
        home: &Path,
        (node_id, port): (i32, u16),
        (voters, cluster_id): (&str, &str),
        brokers: usize,
        settings: &[&str],
    ) -> Self {
        let properties = home.join("server.properties");
        let data = home.join("data");
        let lines = [
            "process.roles=broker".to_owned(),
            format!("node.id={node_id}"),
            format!("listeners=PLAINTEXT://127.0.0.1:{port}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("controller.quorum.voters={voters}"),
            format!("log.dirs={}", data.display()),
        ];
        fs::write(&properties, lines.join("\n") + "\n" + &settings.join("\n"))
            .expect("a writable home");
        if !data.join("meta.properties").exists() {
            format(java, &properties, cluster_id, &[]);
        }
        Self::start(java, home, port, brokers)
    }

    /// Starts a combined node as one of several voters, on existing or new data, and waits until it
    /// reports the expected number of brokers. `settings` give its id and the voters.
    pub(crate) fn vote(
        java: &Java,
        home: &Path,
        port: u16,
        settings: &[String],
        cluster_id: &str,
        brokers: usize,
    ) -> Self {
        Self::format_voter(java, home, settings, cluster_id, &[]);
        Self::start(java, home, port, brokers)
    }

    /// Writes the settings of a combined voter node, and formats its directory with `options` if it
    /// is new.
    pub(crate) fn format_voter(
        java: &Java,
        home: &Path,
        settings: &[String],
        cluster_id: &str,
        options: &[&str],
    ) {
        let properties = home.join("server.properties");
        let data = home.join("data");
        let own = format!("process.roles=broker,controller\nlog.dirs={}\n", data.display());
        fs::write(&properties, own + &settings.join("\n")).expect("a writable home");
        if !data.join("meta.properties").exists() {
            format(java, &properties, cluster_id, options);
        }
    }

    /// Starts the node in `home`, and waits until it reports `brokers` brokers.
    fn start(java: &Java, home: &Path, port: u16, brokers: usize) -> Self {
        let log = home.join("kafka.log");
        let file = File::create(&log).expect("a writable home");
        let child = java
            .command("kafka.Kafka", "warn")
            .arg(home.join("server.properties"))
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("a second handle"))
            .stderr(file)
            .spawn()
            .expect("java");
        let mut kafka =
            Self { child, address: format!("127.0.0.1:{port}"), controller: String::new(), log };
        eventually("Kafka serves", START_LIMIT, || {
            if let Some(status) = kafka.child.try_wait().expect("a child of ours") {
                panic!("Kafka ended: {status}\n{}", kafka.output());
            }
            // A consumer would sometimes find the time to have `__consumer_offsets` created.
            let config = client::config(&kafka.address, &[("log_level", "0")]);
            let probe: BaseProducer = config.create().expect("a valid producer configuration");
            let metadata = probe.client().fetch_metadata(None, Duration::from_secs(2)).ok()?;
            (metadata.brokers().len() == brokers).then_some(())
        });
        kafka
    }

    /// The address of this node's controller.
    pub(crate) fn controller(&self) -> &str {
        &self.controller
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Sends SIGTERM and waits for the clean shutdown, which closes Kafka's files.
    pub(crate) fn stop(mut self) {
        process::signal(&self.child, libc::SIGTERM);
        let status = process::wait(&mut self.child, STOP_LIMIT);
        assert!(status.is_some(), "Kafka does not stop\n{}", self.output());
    }

    /// Kills the node with SIGKILL.
    pub(crate) fn kill(self) {
        drop(self);
    }

    /// Kills the only node of a cluster with SIGKILL, and starts it again on the same data and ports.
    pub(crate) fn kill_and_restart(&mut self, java: &Java) {
        self.child.kill().and_then(|()| self.child.wait()).expect("a child of ours");
        let home = self.log.parent().expect("the log lies in the home");
        let port = self.address.parse::<SocketAddr>().expect("an address").port();
        let mut next = Self::start(java, home, port, 1);
        std::mem::swap(&mut self.child, &mut next.child);
    }

    pub(crate) fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

fn format(java: &Java, properties: &Path, cluster_id: &str, options: &[&str]) {
    let properties = properties.display().to_string();
    let format = ["format", "-t", cluster_id, "-c", &properties];
    java.run("kafka.tools.StorageTool", &[&format, options].concat());
}

impl Drop for Kafka {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let output = self.output();
            let newest: Vec<_> = output.lines().rev().take(40).collect();
            println!("--- Kafka's log, newest first\n{}", newest.join("\n"));
        }
    }
}

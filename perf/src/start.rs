//! Brokers that the harness starts itself, each on a free port and in a fresh directory.

mod cleanup;
mod kafka;
mod lookout;
mod memory;
mod node;
mod secured;
mod settings;
mod store;
mod tls;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;

use self::cleanup::Scratch;
pub(crate) use self::cleanup::{Farewell, ignore_broken_pipes};
pub(crate) use self::lookout::Lookout;
pub(crate) use self::memory::MemoryLimit;
pub(crate) use self::node::{CLUSTER, CONTROLLER_ID, NodeView};
use self::node::{Node, Role};
pub(crate) use self::settings::without_secrets;
pub(crate) use self::tls::Tls;
use crate::access::Access;
use crate::cost::Sample;

/// A broker to start: `odradek`, `kafka`, `kafka@RELEASE`, `NAME=PROGRAM` for another Odradek binary, or
/// the name of a configuration file for Odradek. Settings and further files may follow a colon:
/// `kafka:flush.messages=1,@more.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartSpec {
    /// The broker's label in reports.
    pub label: String,
    /// The program to run.
    pub program: Program,
    /// The broker's settings, as `KEY=VALUE`.
    pub settings: Vec<String>,
}

/// Which program to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Program {
    /// An Odradek binary. If no path is given, see [`own_program`].
    Odradek(Option<PathBuf>),
    /// This release of Apache Kafka, fetched by Maven.
    Kafka(String),
}

/// The directory, binary and certificate for starting brokers.
#[derive(Clone, Debug)]
pub(crate) struct Places {
    /// Holds a directory for each broker, and Kafka's jars.
    pub(crate) home: PathBuf,
    /// The Odradek binary for specs that name none.
    pub(crate) odradek: Option<PathBuf>,
    /// The certificate, if the brokers use TLS.
    pub(crate) tls: Option<Tls>,
    /// If set, each node runs in a control group of its own.
    pub(crate) limit: Option<MemoryLimit>,
}

impl Places {
    /// The security settings for connecting to the started brokers.
    pub(crate) fn access(&self) -> Access {
        self.tls.as_ref().map(|tls| tls.access.clone()).unwrap_or_default()
    }

    /// The security protocol of the brokers' client listeners.
    fn protocol(&self) -> &'static str {
        match &self.tls {
            None => "PLAINTEXT",
            Some(Tls { admin: None, .. }) => "SSL",
            Some(_) => "SASL_SSL",
        }
    }
}

/// A running broker or cluster. Dropping it kills its processes and removes its data.
#[derive(Debug)]
pub(crate) struct Broker {
    /// The controller of a cluster comes first. This field precedes `home`, so that the processes
    /// are gone before their data is removed.
    nodes: Vec<Node>,
    /// The bootstrap address, `HOST:PORT`; for a cluster, the addresses of all brokers.
    pub(crate) address: String,
    spec: StartSpec,
    home: Scratch,
    places: Places,
    /// The security settings for clients.
    pub(crate) access: Access,
    /// Seconds from process start to the first response.
    pub(crate) start_s: f64,
}

impl Program {
    /// The name of the software, regardless of its label in reports.
    pub(crate) fn software(&self) -> &'static str {
        match self {
            Self::Odradek(_) => ODRADEK,
            Self::Kafka(_) => KAFKA,
        }
    }

    /// Whether the program is JIT-compiled, and so is slow at first.
    pub(crate) fn runs_on_a_jvm(&self) -> bool {
        matches!(self, Self::Kafka(_))
    }
}

impl StartSpec {
    /// Settings that Kafka has for topics only: they are given to the workload's topic.
    pub(crate) fn topic_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.settings.iter().filter_map(|setting| setting.split_once('='));
        pairs.filter(|(key, _)| TOPIC_KEYS.contains(key))
    }

    fn broker_settings(&self) -> Vec<String> {
        let of_topics = |setting: &String| {
            setting.split_once('=').is_some_and(|(key, _)| TOPIC_KEYS.contains(&key))
        };
        self.settings.iter().filter(|setting| !of_topics(setting)).cloned().collect()
    }
}

impl FromStr for StartSpec {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (name, own) = text.split_once(':').unwrap_or((text, ""));
        let mut settings = Vec::new();
        let (name, program) = match name.split_once('=') {
            Some((name, path)) => (name, Program::Odradek(Some(path.into()))),
            None if name == ODRADEK => (name, Program::Odradek(None)),
            None if name == KAFKA => (name, Program::Kafka(kafka::VERSION.to_owned())),
            None if name.starts_with("kafka@") => (name, Program::Kafka(kafka::release(name)?)),
            None if settings::is_file(name) => {
                settings = settings::read(Path::new(name))?;
                (name, Program::Odradek(None))
            }
            None => bail!(
                "{name} is none of odradek, kafka, NAME=PROGRAM, FILE.toml and FILE.properties"
            ),
        };
        settings.extend(settings::parse(own)?);
        let label = if own.is_empty() {
            name.to_owned()
        } else {
            format!("{name}:{}", without_secrets(own))
        };
        Ok(Self { label, program, settings })
    }
}

impl Broker {
    /// Starts `brokers` brokers in a fresh directory. `settings` are appended to the spec's.
    pub(crate) fn start(
        spec: &StartSpec,
        brokers: u32,
        settings: &[String],
        places: &Places,
    ) -> Result<Self> {
        Self::start_each(spec, brokers, settings, places, &|_| Vec::new())
    }

    /// Like [`Self::start`], with further settings for each node. `own` receives the index of a
    /// broker, or `None` for a cluster's controller.
    pub(crate) fn start_each(
        spec: &StartSpec,
        brokers: u32,
        settings: &[String],
        places: &Places,
        own: &dyn Fn(Option<usize>) -> Vec<String>,
    ) -> Result<Self> {
        Self::prepare(spec, settings, places)?.launch(brokers, own)
    }

    fn launch(self, brokers: u32, own: &dyn Fn(Option<usize>) -> Vec<String>) -> Result<Self> {
        let (mut broker, started) = (self, Instant::now());
        for note in settings::fit_replicas(&mut broker.spec.settings, brokers.max(1)) {
            eprintln!("{note}");
        }
        let start = |role, index| {
            let mut spec = broker.spec.clone();
            spec.settings.extend(own(index));
            Node::start(role, spec, broker.home.path(), &broker.places)
        };
        let nodes = match brokers {
            0 | 1 => vec![start(Role::Alone, Some(0))?],
            count => {
                let controller = start(Role::Controller, None)?;
                let role = |index| Role::Broker(index + 1, controller.address.clone());
                let others = (0..count as usize).map(|index| start(role(index), Some(index)));
                let others = others.collect::<Result<Vec<_>>>()?;
                std::iter::once(controller).chain(others).collect()
            }
        };
        broker.nodes = nodes;
        let addresses = broker.brokers().map(|node| node.address.clone());
        broker.address = addresses.collect::<Vec<_>>().join(",");
        broker.wait_ready(started)?;
        broker.authorize_load()?;
        Ok(broker)
    }

    /// Starts three controllers without brokers, and does not wait for their election.
    pub(crate) fn start_quorum(
        spec: &StartSpec,
        settings: &[String],
        places: &Places,
    ) -> Result<Self> {
        let mut quorum = Self::prepare(spec, settings, places)?;
        let all = [free_address()?, free_address()?, free_address()?];
        for place in 0..all.len() {
            let role = Role::Voter(place, all.to_vec());
            quorum.nodes.push(Node::start(role, quorum.spec.clone(), quorum.home.path(), places)?);
        }
        quorum.address = all.join(",");
        Ok(quorum)
    }

    /// Creates the directory, without starting any nodes.
    fn prepare(spec: &StartSpec, settings: &[String], places: &Places) -> Result<Self> {
        let name = spec.label.split(':').next().and_then(|name| name.rsplit('/').next());
        let name = name.unwrap_or("broker");
        let name = format!("{name}-{}-{}", std::process::id(), free_port()?);
        let home = places.home.join(name);
        let home = Scratch::create(&home).with_context(|| home.display().to_string())?;
        let mut spec = spec.clone();
        spec.settings = spec.broker_settings();
        spec.settings.extend_from_slice(settings);
        if let Some(tls) = &places.tls {
            spec.settings.push(format!("security.inter.broker.protocol={}", places.protocol()));
            spec.settings.extend_from_slice(&tls.settings);
        }
        let (nodes, address, access) = (Vec::new(), String::new(), places.access());
        let places = places.clone();
        Ok(Self { nodes, address, spec, home, places, access, start_s: 0.0 })
    }

    /// Sends a signal to one node and waits for it to exit. Controllers have the lowest indexes.
    pub(crate) fn end_node(&self, place: usize, signal: Signal) -> Result<()> {
        self.nodes[place].end(signal)
    }

    /// Sends a signal to one node, and does not wait.
    pub(crate) fn signal_node(&self, place: usize, signal: Signal) -> Result<()> {
        self.nodes[place].signal(signal)
    }

    /// Describes the nodes that have ended.
    pub(crate) fn endings(&self) -> impl Iterator<Item = String> {
        self.nodes.iter().filter_map(Node::ending)
    }

    /// The peak resident memory of each node; `None` for one that has ended.
    pub(crate) fn peak_memory(&self) -> Vec<Option<u64>> {
        // A process that has ended stays in /proc until it is waited for, without any memory.
        let peak = |node: &Node| Some(Sample::of(node.pid()).ok()?.rss_peak).filter(|it| *it > 0);
        self.nodes.iter().map(peak).collect()
    }

    /// Starts one node again, and does not wait for it.
    pub(crate) fn start_node(&mut self, place: usize) -> Result<()> {
        self.nodes[place].start_again(&self.places)
    }

    /// The process id of one node.
    pub(crate) fn pid(&self, place: usize) -> u32 {
        self.nodes[place].pid()
    }

    fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_broker())
    }

    /// The brokers' process ids, without a cluster's dedicated controller.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.brokers().map(Node::pid).collect()
    }

    /// How many times the first warm-up is needed. The JVMs of a cluster share the CPUs, and each compiles for itself.
    pub(crate) fn first_warmups(&self) -> u32 {
        if self.spec.program.runs_on_a_jvm() { self.nodes.len() as u32 } else { 1 }
    }

    /// The addresses of the brokers' admin listeners.
    pub(crate) fn admin_addresses(&self) -> Result<Vec<String>> {
        self.brokers().map(Node::admin_address).collect()
    }

    /// Describes each of Odradek's nodes, also a controller.
    pub(crate) fn views(&self) -> Result<Vec<NodeView>> {
        self.nodes.iter().map(Node::view).collect()
    }

    /// Shuts all nodes down cleanly and restarts them on the same data.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.start_again()
    }

    /// Shuts all nodes down cleanly, the controller last, and returns how long that took.
    pub(crate) fn stop(&self) -> Result<Duration> {
        let requested = Instant::now();
        self.nodes.iter().rev().try_for_each(|node| node.end(Signal::TERM))?;
        Ok(requested.elapsed())
    }

    /// Kills all nodes and restarts them on the same data.
    pub(crate) fn crash(&mut self) -> Result<()> {
        self.nodes.iter().rev().try_for_each(|node| node.end(Signal::KILL))?;
        self.start_again()
    }

    /// Restarts the stopped nodes on the same data, and waits until they are ready.
    pub(crate) fn start_again(&mut self) -> Result<()> {
        let started = Instant::now();
        self.nodes.iter_mut().try_for_each(|node| node.start_again(&self.places))?;
        self.wait_ready(started)
    }

    fn wait_ready(&mut self, started: Instant) -> Result<()> {
        let count = self.brokers().count();
        for node in self.brokers() {
            node.wait_ready(count, &self.spec.label, &self.access, &self.nodes)?;
        }
        self.start_s = started.elapsed().as_secs_f64();
        Ok(())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // An instrumented broker writes its profile when it exits, so it must not be killed.
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
            let _ = self.stop();
        }
    }
}

/// The default Odradek binary: the running program, or the `odradek` next to it if this is the
/// standalone harness.
pub(crate) fn own_program() -> Result<PathBuf> {
    serving(&std::env::current_exe().context("the running program")?)
}

fn serving(running: &Path) -> Result<PathBuf> {
    if running.file_name().is_none_or(|name| name != HARNESS) {
        return Ok(running.to_owned());
    }
    let beside = running.with_file_name(ODRADEK);
    ensure!(
        beside.is_file(),
        "this program has no broker in it, and there is none at {}: put an odradek there, name one \
         with --odradek PROGRAM, or run `odradek perf`",
        beside.display()
    );
    Ok(beside)
}

fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

/// A port that was free a moment ago.
fn free_port() -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").context("a free port")?;
    Ok(listener.local_addr()?.port())
}

/// The software names that the goals compare.
pub(crate) const ODRADEK: &str = "odradek";
pub(crate) const KAFKA: &str = "kafka";

/// The file name of the standalone harness.
const HARNESS: &str = "odradek-perf";

/// Topic-level keys, which have no effect in a Kafka broker's configuration file.
const TOPIC_KEYS: &[&str] = &[
    "cleanup.policy",
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "max.message.bytes",
    "odradek.durability",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn brokers_are_named_with_their_settings() {
        let spec: StartSpec = "kafka:flush.messages=1,num.io.threads=4".parse().expect("sound");
        assert_eq!(spec.program, Program::Kafka(kafka::VERSION.to_owned()));
        let release = |text: &str| text.parse::<StartSpec>().ok().map(|spec| spec.program);
        assert_eq!(release("kafka@4.4.0:a=b"), Some(Program::Kafka("4.4.0".to_owned())));
        assert_eq!(release("kafka@../4"), None);
        assert_eq!(spec.settings, ["flush.messages=1", "num.io.threads=4"]);
        assert_eq!(spec.label, "kafka:flush.messages=1,num.io.threads=4");
        assert_eq!(spec.topic_settings().collect::<Vec<_>>(), [("flush.messages", "1")]);
        assert_eq!(spec.broker_settings(), ["num.io.threads=4"]);
        let spec: StartSpec = "before=/opt/odradek".parse().expect("sound");
        assert_eq!(spec.label, "before");
        assert_eq!(spec.program, Program::Odradek(Some("/opt/odradek".into())));
        let spec: StartSpec = "odradek:cores.cpus=0,1".parse().expect("sound");
        assert_eq!(spec.settings, ["cores.cpus=0,1"]);
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("tuned.toml");
        fs::write(&file, "cores.count = 2").expect("a writable folder");
        let spec: StartSpec = format!("{}:a=b", file.display()).parse().expect("sound");
        assert_eq!(spec.program, Program::Odradek(None));
        assert_eq!(spec.settings, ["cores.count=2", "a=b"]);
        let spec: StartSpec = "odradek:odradek.admin.token=hunter2".parse().expect("sound");
        assert!(!spec.label.contains("hunter2") && spec.settings[0].ends_with("=hunter2"));
        assert!("zebra".parse::<StartSpec>().is_err());
        assert!("kafka:flush".parse::<StartSpec>().is_err());
    }

    #[test]
    fn the_harness_alone_starts_the_broker_beside_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let (broker, harness) = (folder.path().join(ODRADEK), folder.path().join(HARNESS));
        assert_eq!(serving(&broker).expect("it serves itself"), broker);
        let error = serving(&harness).expect_err("there is no broker").to_string();
        let place = broker.display().to_string();
        assert!(error.contains(&place) && error.contains("--odradek"), "{error}");
        fs::write(&broker, "").expect("a writable folder");
        assert_eq!(serving(&harness).expect("now there is one"), broker);
    }
}

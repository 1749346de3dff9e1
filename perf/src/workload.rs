//! Workload definitions, read from TOML files or from those of the OpenMessaging Benchmark.
//!
//! A workload has one topic and any number of loads, which all run at the same time: `[[produce]]`
//! and `[[consume]]` sets of connections, and `[[group]]`s of members. `README.md` beside this crate
//! describes every key.

mod background;
mod group;
mod omb;
mod queue;
mod transact;
mod variant;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

pub use self::background::{Churn, DedicatedTopic, IdlePartitions};
pub use self::group::{Group, MeasuredOperation, Protocol};
pub(crate) use self::omb::Generator;
pub use self::omb::{Clients, Payload};
pub use self::queue::{AcknowledgeMode, Queue};
pub use self::transact::TransactionLoad;
use crate::batch::{BATCH_OVERHEAD, RECORD_OVERHEAD};
pub use crate::codec::Codec;
use crate::stamp::{SCHEMA_ID_BYTES, STAMP_BYTES};
use crate::units::{Bytes, Span};

/// A whole workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Workload {
    /// The file name without its extension.
    #[serde(skip_deserializing, default)]
    pub name: String,
    /// A one-line description.
    pub about: String,
    /// How long the loads run before the measurement starts.
    #[serde(default = "default_warmup")]
    pub warmup: Span,
    /// The duration of the measurement.
    #[serde(default = "default_duration")]
    pub duration: Span,
    /// The extra time that groups may take until every member has its partitions. Heartbeats and
    /// commits are measured only after that.
    #[serde(default = "default_settle")]
    pub settle: Span,
    /// How long to wait for responses after the last request was sent.
    #[serde(default = "default_drain")]
    pub drain: Span,
    /// How much of the log is read back and verified afterwards.
    #[serde(default)]
    pub truth: Verification,
    /// Extra settings for brokers that this program starts: a list of `KEY=VALUE` for `odradek` and
    /// one for `kafka`.
    #[serde(default)]
    pub brokers: BTreeMap<String, Vec<String>>,
    /// The number of brokers to start. More than one get a dedicated controller.
    #[serde(default = "one")]
    pub nodes: u32,
    /// The security that brokers are started with, and that running brokers must have.
    #[serde(default)]
    pub security: Option<SecurityMode>,
    /// The number of partitions that the other numbers are meant for. With it, [`Self::resize`] can
    /// scale the workload.
    #[serde(default)]
    pub size: Option<u32>,
    /// The topic that the loads use.
    #[serde(default)]
    pub topic: Topic,
    /// Partitions of other topics, which no load uses.
    #[serde(default)]
    pub idle: IdlePartitions,
    /// Topics that come and go.
    #[serde(default)]
    pub churn: Option<Churn>,
    /// Loads that write.
    #[serde(default)]
    pub produce: Vec<ProduceLoad>,
    /// Loads that read.
    #[serde(default)]
    pub consume: Vec<ConsumeLoad>,
    /// Consumer groups.
    #[serde(default)]
    pub group: Vec<Group>,
    /// Transactional producers.
    #[serde(default)]
    pub transact: Vec<TransactionLoad>,
    /// Share consumers.
    #[serde(default)]
    pub queue: Vec<Queue>,
    /// Set for a file of the OpenMessaging Benchmark. A load's `connections` are then its clients for
    /// each topic, and each client connects to the leaders of all its partitions.
    #[serde(skip)]
    pub clients: Option<Clients>,
}

/// How brokers are secured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SecurityMode {
    /// TLS.
    Tls,
    /// TLS, SASL, ACLs, and quotas that are too high to throttle.
    Full,
}

/// The settings of the verification after the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Verification {
    /// The number of bytes to read back; 0 for none. If the log is larger, the beginning and mostly
    /// the end of each partition are read.
    pub read_back: Bytes,
}

/// The topic, which is created for the run and deleted after it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Topic {
    /// Number of partitions.
    #[serde(default = "one")]
    pub partitions: u32,
    /// The replication factor; −1 for the broker's default.
    #[serde(default = "broker_default")]
    pub replication: i16,
    /// Topic configuration.
    #[serde(default)]
    pub config: BTreeMap<String, String>,
    /// The amount of data written before the loads start, over all partitions.
    #[serde(default)]
    pub prefill: Bytes,
    /// The batch size of the prefill.
    #[serde(default = "prefill_batch")]
    pub prefill_batch: Bytes,
    /// The length of a value in the prefill.
    #[serde(default = "record_bytes")]
    pub prefill_record: Bytes,
    /// Whether to drop written records from all caches before the loads start: the page cache is
    /// dropped (needs root), and a broker that this program started is restarted.
    #[serde(default)]
    pub cold: bool,
    /// How the topic uses tiered storage. Brokers that this program starts get a directory as their store.
    #[serde(default)]
    pub tier: Option<Tier>,
}

/// How a workload uses tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tier {
    /// Segments are uploaded while the loads run.
    On,
    /// The topic is tiered, but every request to the store fails.
    Down,
    /// The measurement is the upload of the prefill. There are no loads.
    Upload,
    /// The loads start when the prefill is only in the store.
    Replay,
}

/// How a produce load builds its requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Prebuilt frames that are patched in place, so the load uses almost no CPU.
    #[default]
    Raw,
    /// As an application does: records are encoded, keyed, batched and compressed.
    Client,
    /// As `Client`, and batched as Kafka's Java producer does: each producer connects to every
    /// leader, and a request has the batches of many partitions.
    Java,
}

/// The distribution of an open-loop load's send times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Arrival {
    /// At equal intervals.
    #[default]
    Even,
    /// At random intervals, as from many independent senders.
    Poisson,
}

/// The `acks` setting of a produce load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acks {
    /// All in-sync replicas acknowledge.
    #[default]
    #[serde(rename = "all")]
    All,
    /// Only the leader acknowledges.
    #[serde(rename = "1")]
    Leader,
}

/// A produce load: a set of connections that write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ProduceLoad {
    /// The load's name in reports.
    #[serde(default = "produce_name")]
    pub name: String,
    /// How requests are built.
    #[serde(default)]
    pub kind: Kind,
    /// Number of connections.
    #[serde(default = "one")]
    pub connections: u32,
    /// Requests in flight on each connection in a closed loop. With `rate`, their maximum.
    #[serde(default)]
    pub depth: Option<u32>,
    /// The open-loop rate over all connections: requests (raw) or records (client) per second.
    #[serde(default)]
    pub rate: Option<f64>,
    /// The distribution of send times in an open loop.
    #[serde(default)]
    pub arrival: Arrival,
    /// Length of a record's value.
    #[serde(default = "record_bytes")]
    pub record: Bytes,
    /// The batch size. A batch has as many records as fit, but at least one.
    #[serde(default)]
    pub batch: Bytes,
    /// For raw loads: the number of partitions that one request writes to.
    #[serde(default = "one")]
    pub partitions_per_request: u32,
    /// For raw loads: whether each value begins with the id of a schema that is registered for the topic.
    #[serde(default)]
    pub framed: bool,
    /// The `acks` setting of the requests.
    #[serde(default)]
    pub acks: Acks,
    /// Whether batches carry a producer id and sequence numbers.
    #[serde(default)]
    pub idempotent: bool,
    /// For client loads: the compression codec.
    #[serde(default)]
    pub compression: Codec,
    /// For `client` loads: whether values are pieces of JSON events.
    #[serde(default)]
    pub json: bool,
    /// For client loads: the number of distinct keys; 0 for records without a key.
    #[serde(default)]
    pub keys: u64,
    /// For client loads: how long a batch waits for more records.
    #[serde(default = "default_linger")]
    pub linger: Span,
    /// For Java loads: a topic to write to in place of the workload's.
    #[serde(default)]
    pub topic: Option<DedicatedTopic>,
}

/// Where a consumer starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StartPosition {
    /// At the oldest record.
    #[default]
    Start,
    /// After the newest record of the prefill.
    End,
}

/// A consume load: a set of connections that read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ConsumeLoad {
    /// The load's name in reports.
    #[serde(default = "consume_name")]
    pub name: String,
    /// Number of connections.
    #[serde(default = "one")]
    pub connections: u32,
    /// Fetches in flight on each connection, each for its own partitions.
    #[serde(default = "one")]
    pub depth: u32,
    /// Where to start.
    #[serde(default)]
    pub from: StartPosition,
    /// Whether a reader that reached the end of the prefill starts again.
    #[serde(default)]
    pub repeat: bool,
    /// The maximum bytes per partition in one response.
    #[serde(default = "fetch_bytes")]
    pub fetch: Bytes,
    /// The number of partitions in one fetch; 0 for all that are assigned to it.
    #[serde(default)]
    pub partitions_per_request: u32,
    /// How long the broker may wait for the first byte.
    #[serde(default = "max_wait")]
    pub max_wait: Span,
    /// Whether every connection reads all partitions, as consumers in separate groups would.
    #[serde(default)]
    pub each_reads_all: bool,
    /// Whether to measure the time from a record's scheduled send to its arrival, and verify its
    /// order and content. Otherwise the duration of each fetch is measured.
    #[serde(default)]
    pub end_to_end: bool,
    /// Whether to fetch with `read_committed` isolation.
    #[serde(default)]
    pub committed: bool,
    /// Whether to use fetch sessions (KIP-227), as Java's consumer does.
    #[serde(default)]
    pub session: bool,
    /// The read rate limit in bytes per second on each connection; 0 for no limit.
    #[serde(default)]
    pub throttle: Bytes,
    /// The time over which the first fetches are spread, so that long polls do not end together.
    #[serde(default)]
    pub stagger: Span,
    /// How far the reader stays behind the producers; 0 to read as soon as possible.
    #[serde(default)]
    pub lag: Span,
}

impl Workload {
    /// Whether the warm-up may be extended. It may not if records must be read from a cold cache, which works
    /// only once, or if the workload measures something at its start, such as the first join.
    pub(crate) fn may_warm_up(&self) -> bool {
        !self.topic.cold && self.warmup.ns() > 0
    }

    /// Whether the workload only reads the prefill once, so that the measurement ends when that is
    /// done.
    pub(crate) fn reads_what_is_there(&self) -> bool {
        let once = |load: &ConsumeLoad| {
            load.from == StartPosition::Start && !load.repeat && !load.end_to_end
        };
        let writes =
            !(self.produce.is_empty() && self.group.is_empty() && self.transact.is_empty());
        !writes && !self.topic.prefill.is_empty() && self.consume.iter().all(once)
    }

    /// Whether Odradek acknowledges the topic's records before it has synced them.
    pub(crate) fn uses_write_cache(&self) -> bool {
        self.brokers.values().flatten().any(|setting| setting == "odradek.durability=write-cache")
    }

    /// Loads a built-in workload by name, or a workload file.
    pub fn load(name_or_path: &str) -> Result<Self> {
        Self::load_with(name_or_path, None)
    }

    /// Like [`Self::load`], with a driver file of the OpenMessaging Benchmark.
    pub(crate) fn load_with(name_or_path: &str, driver: Option<&Path>) -> Result<Self> {
        let path = Path::new(name_or_path);
        let ending = path.extension().unwrap_or_default();
        if ending.eq_ignore_ascii_case("yaml") || ending.eq_ignore_ascii_case("yml") {
            return omb::load(path, driver);
        }
        ensure!(driver.is_none(), "--driver is only for .yaml workloads, not for {name_or_path}");
        if let Some(text) = builtin(name_or_path) {
            return Self::parse(name_or_path, text);
        }
        ensure!(
            path.exists(),
            "{name_or_path} is neither a workload of this program (perf list) nor a file"
        );
        let text = config::input::read_text(path)
            .with_context(|| format!("{name_or_path} cannot be read"))?;
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        Self::parse(&name, &text)
    }

    /// Parses and validates the text of a workload file.
    pub fn parse(name: &str, text: &str) -> Result<Self> {
        // TOML's errors quote their line.
        let short = |error| anyhow::Error::msg(config::text::shortened(format!("{error:#}")));
        let mut workload =
            variant::read(text).map_err(short).with_context(|| format!("workload {name}"))?;
        name.clone_into(&mut workload.name);
        workload.check().with_context(|| format!("workload {name}"))?;
        Ok(workload)
    }

    /// Validates the workload.
    pub fn check(&self) -> Result<()> {
        match self.topic.tier {
            Some(Tier::Upload) => ensure!(self.loads() == 0, "tier = \"upload\" allows no load"),
            _ => ensure!(self.loads() > 0, "the workload has no load"),
        }
        if matches!(self.topic.tier, Some(Tier::Upload | Tier::Replay)) {
            ensure!(!self.topic.prefill.is_empty(), "this `tier` needs a prefill");
        }
        ensure!(self.topic.partitions > 0, "the topic must have at least one partition");
        ensure!(self.duration.ns() > 0, "the duration must be above 0");
        ensure!(self.size != Some(0), "the size is 0: it must be at least 1");
        self.idle.check().context("[idle]")?;
        self.churn.map_or(Ok(()), Churn::check).context("[churn]")?;
        for load in &self.produce {
            load.check().with_context(|| format!("produce load {}", load.name))?;
        }
        for load in &self.consume {
            ensure!(load.connections > 0 && load.depth > 0, "{}: no connection", load.name);
            ensure!(load.fetch.0 >= 1024, "{}: fetch must be at least 1KiB", load.name);
            let is_plain =
                !(load.session || load.end_to_end || load.repeat) && load.throttle.is_empty();
            ensure!(
                load.lag.ns() == 0 || is_plain,
                "{}: `lag` sets the reader's pace, so leave out `session`, `end-to-end`, `repeat` \
                 and `throttle`",
                load.name
            );
        }
        for load in &self.group {
            load.check(self).with_context(|| format!("group load {}", load.name))?;
        }
        for load in &self.transact {
            load.check(&self.topic).with_context(|| format!("transact load {}", load.name))?;
        }
        for load in &self.queue {
            load.check().with_context(|| format!("queue load {}", load.name))?;
        }
        ensure!(
            self.topic.prefill_record.len() >= STAMP_BYTES,
            "prefill-record must be at least {STAMP_BYTES} bytes, the size of a stamp"
        );
        Ok(())
    }

    /// The records per second that the producers are offered, if all of them are of a kind that falls
    /// behind silently, because it waits for room in its buffer.
    pub(crate) fn offered_per_s(&self) -> Option<f64> {
        let buffers = |load: &ProduceLoad| self.clients.is_some() || load.kind == Kind::Java;
        let rates = self.produce.iter().map(|load| load.rate.filter(|_| buffers(load)));
        rates.sum::<Option<f64>>().filter(|rate| *rate > 0.0)
    }

    /// The records per second that all producers are offered, if each has a rate.
    pub(crate) fn records_per_s(&self) -> Option<f64> {
        let sum: f64 = self.produce.iter().map(ProduceLoad::records_per_s).sum::<Option<f64>>()?;
        (sum > 0.0 && self.transact.is_empty()).then_some(sum)
    }

    /// The number of topics, which are all alike.
    pub(crate) fn topics(&self) -> u32 {
        self.clients.as_ref().map_or(1, |clients| clients.topics)
    }

    /// The number of loads in the workload.
    pub(crate) fn loads(&self) -> usize {
        self.produce.len()
            + self.consume.len()
            + self.group.len()
            + self.transact.len()
            + self.queue.len()
    }

    /// The total number of connections, provided that no load has fewer connections than there are
    /// brokers.
    pub(crate) fn connections(&self) -> u64 {
        let produce = self.produce.iter().map(|load| u64::from(load.connections));
        let consume = self.consume.iter().map(|load| u64::from(load.connections));
        let members =
            self.group.iter().map(|load| u64::from(load.groups) * u64::from(load.members));
        let transact = self.transact.iter().map(|load| u64::from(load.producers));
        let queue = self.queue.iter().map(|load| u64::from(load.consumers));
        produce.chain(consume).chain(members).chain(transact).chain(queue).sum::<u64>()
            * u64::from(self.topics())
    }
}

impl ProduceLoad {
    fn check(&self) -> Result<()> {
        ensure!(self.connections > 0, "there is no connection");
        ensure!(self.depth != Some(0), "a depth of 0 sends nothing");
        ensure!(self.rate.is_none_or(|rate| rate > 0.0), "the rate must be above 0");
        ensure!(self.kind != Kind::Java || self.rate.is_some(), "a java load needs a `rate`");
        if let Some(topic) = &self.topic {
            ensure!(self.kind == Kind::Java, "only java loads have a topic of their own");
            ensure!(topic.partitions > 0, "its topic must have at least one partition");
        }
        if self.rate.is_none() && self.depth.is_none() {
            bail!("set how much to send: a depth (closed loop) or a rate (open loop)");
        }
        ensure!(
            self.record.len() >= STAMP_BYTES,
            "a record holds {STAMP_BYTES} bytes of stamp, so it must be at least that long"
        );
        ensure!(self.partitions_per_request > 0, "partitions-per-request must be at least 1");
        if self.framed {
            let least = SCHEMA_ID_BYTES + STAMP_BYTES;
            ensure!(self.kind == Kind::Raw, "only raw loads are framed");
            ensure!(self.record.len() >= least, "a framed record needs at least {least} bytes");
        }
        ensure!(!self.json || self.kind == Kind::Client, "only client loads have json");
        if self.kind == Kind::Raw {
            ensure!(self.compression == Codec::None, "only client and java loads compress");
            ensure!(self.keys == 0, "only client and java loads have keys");
        }
        Ok(())
    }

    /// The number of records in a full batch.
    #[must_use]
    pub fn records_per_batch(&self) -> usize {
        let room = self.batch.len().saturating_sub(BATCH_OVERHEAD);
        (room / (self.record.len() + RECORD_OVERHEAD)).max(1)
    }

    /// The records in each unit of `rate`, which counts requests for a raw load.
    pub(crate) fn records_per_arrival(&self) -> f64 {
        match self.kind {
            Kind::Raw => self.records_per_batch() as f64 * f64::from(self.partitions_per_request),
            Kind::Client | Kind::Java => 1.0,
        }
    }

    /// The `rate` in records.
    pub(crate) fn records_per_s(&self) -> Option<f64> {
        Some(self.rate? * self.records_per_arrival())
    }

    /// The `acks` of the request.
    #[must_use]
    pub fn acks_code(&self) -> i16 {
        match self.acks {
            Acks::All => -1,
            Acks::Leader => 1,
        }
    }
}

impl Default for ProduceLoad {
    fn default() -> Self {
        toml::from_str("").expect("every key has a default")
    }
}

impl Default for ConsumeLoad {
    fn default() -> Self {
        toml::from_str("").expect("every key has a default")
    }
}

impl Default for Topic {
    fn default() -> Self {
        Self {
            partitions: 1,
            replication: broker_default(),
            config: BTreeMap::new(),
            prefill: Bytes(0),
            prefill_batch: prefill_batch(),
            prefill_record: record_bytes(),
            cold: false,
            tier: None,
        }
    }
}

impl Default for Verification {
    fn default() -> Self {
        Self { read_back: Bytes(8 << 30) }
    }
}

/// The name and text of each built-in workload.
pub const BUILTIN: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/workloads.rs"));

fn builtin(name: &str) -> Option<&'static str> {
    BUILTIN.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

fn one() -> u32 {
    1
}

fn broker_default() -> i16 {
    -1
}

fn default_warmup() -> Span {
    Span(std::time::Duration::from_secs(3))
}

fn default_duration() -> Span {
    Span(std::time::Duration::from_secs(10))
}

fn default_settle() -> Span {
    Span(std::time::Duration::from_secs(60))
}

fn default_drain() -> Span {
    Span(std::time::Duration::from_secs(30))
}

fn default_linger() -> Span {
    Span(std::time::Duration::from_millis(5))
}

fn max_wait() -> Span {
    Span(std::time::Duration::from_millis(500))
}

fn prefill_batch() -> Bytes {
    Bytes(64 << 10)
}

fn record_bytes() -> Bytes {
    Bytes(1 << 10)
}

fn fetch_bytes() -> Bytes {
    Bytes(1 << 20)
}

fn produce_name() -> String {
    "produce".to_owned()
}

fn consume_name() -> String {
    "consume".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_that_comes_along_is_sound() {
        assert!(BUILTIN.len() > 5);
        for (name, text) in BUILTIN {
            let workload = Workload::parse(name, text).unwrap_or_else(|e| panic!("{e:#}"));
            assert!(!workload.about.is_empty(), "{name}");
        }
    }

    #[test]
    fn what_comes_first_is_measured_first() {
        let warms = |name| Workload::load(name).expect("it comes along").may_warm_up();
        assert!(warms("produce-1m"));
        for name in ["first-writes", "group-join", "fetch-cold"] {
            assert!(!warms(name), "{name}");
        }
    }

    #[test]
    fn a_misspelt_key_is_named() {
        let text = "about = \"x\"\n[[produce]]\nconections = 4\n";
        let error = format!("{:#}", Workload::parse("x", text).expect_err("misspelt"));
        assert!(error.contains("conections"), "{error}");
    }

    /// The keys of a workload table, taken from serde's error for an unknown key.
    fn keys<T: serde::de::DeserializeOwned>() -> Vec<String> {
        let error = toml::from_str::<T>("stranger = 1").err().expect("there is no such key");
        let (_, expected) = error.message().split_once("expected").expect("it says what there is");
        expected.split('`').skip(1).step_by(2).map(str::to_owned).collect()
    }

    #[test]
    fn the_readme_tells_of_every_key() {
        let readme = include_str!("../README.md");
        let (_, readme) = readme.split_once("## Workloads").expect("a chapter");
        let parts = [
            ("A workload is", [keys::<Workload>(), keys::<Verification>()].concat()),
            ("`[topic]`", keys::<Topic>()),
            ("`[idle]`", keys::<IdlePartitions>()),
            ("`[churn]`", keys::<Churn>()),
            ("`[[produce]]`", keys::<ProduceLoad>()),
            ("`[[consume]]`", keys::<ConsumeLoad>()),
            ("`[[group]]`", keys::<Group>()),
            ("`[[transact]]`", keys::<TransactionLoad>()),
            ("`[[queue]]`", keys::<Queue>()),
        ];
        for (part, keys) in parts {
            assert!(!keys.is_empty(), "{part}");
            let (_, text) = readme.split_once(&format!("\n{part}")).expect(part);
            let rows = text.lines().skip_while(|line| !line.starts_with('|'));
            let rows = rows.take_while(|line| line.starts_with('|'));
            let names = rows.filter_map(|row| row.split('|').nth(1)).collect::<String>();
            let is_key = |c: char| c.is_alphanumeric() || c == '-';
            let names: Vec<&str> = names.split(|c| !is_key(c)).collect();
            // Skip the keys that name tables, which are checked separately.
            let own = |key: &&String| {
                !["topic", "idle", "churn", "produce", "consume", "group", "transact", "queue"]
                    .contains(&key.as_str())
            };
            for key in keys.iter().filter(own) {
                assert!(names.contains(&key.as_str()), "{part}: {key} is not in the README");
            }
        }
    }

    #[test]
    fn what_cannot_run_is_rejected() {
        for (text, word) in [
            ("about = \"x\"", "no load"),
            ("about = \"x\"\n[topic]\ntier = \"upload\"", "prefill"),
            ("about = \"x\"\n[topic]\ntier = \"upload\"\n[[consume]]", "allows no load"),
            ("about = \"x\"\n[[produce]]\n", "depth"),
            ("about = \"x\"\n[[produce]]\nrate = 0.0", "rate"),
            ("about = \"x\"\n[[produce]]\ndepth = 1\nrecord = 10", "stamp"),
            ("about = \"x\"\n[[produce]]\ndepth = 1\nkeys = 5", "client"),
            ("about = \"x\"\n[[produce]]\ndepth = 1\nrecord = 36\nframed = true", "37 bytes"),
            ("about = \"x\"\n[[consume]]\nfetch = \"12 miles\"", "miles"),
            ("about = \"x\"\n[[group]]\nmembers = 2", "partitions"),
            ("about = \"x\"\n[[group]]\nmeasure = \"commit\"", "how often"),
            ("about = \"x\"\n[[group]]\noffsets-of = \"y\"", "no consume load"),
            ("about = \"x\"\n[[produce]]\nkind = \"java\"\ndepth = 1", "needs a `rate`"),
            ("about = \"x\"\n[[produce]]\ndepth = 1\ntopic = {}", "only java"),
            ("about = \"x\"\n[[consume]]\nlag = \"1s\"\nsession = true", "leave out"),
            ("like = \"old\"", "built-in"),
            ("like = \"aged\"\nsize = 0", "size"),
            ("like = \"aged\"\nidle = { per-topic = 0 }", "per-topic"),
            ("like = \"aged\"\nidle = { partitons = 1 }", "partitons"),
            ("like = \"aged\"\nchurn = { every = \"0s\" }", "every"),
        ] {
            let error = format!("{:#}", Workload::parse("x", text).expect_err(text));
            assert!(error.contains(word), "{text}: {error}");
        }
    }

    #[test]
    fn a_batch_holds_what_fits() {
        let text = "about = \"x\"\n[[produce]]\ndepth = 1\nrecord = \"1000\"\nbatch = \"64KiB\"";
        let workload = Workload::parse("x", text).expect("sound");
        let records = workload.produce[0].records_per_batch();
        assert!((63..=65).contains(&records), "{records}");
    }
}

//! Reads the workload files of the OpenMessaging Benchmark. `OPENMESSAGING.md` beside this crate
//! describes every key.

mod driver;
mod keys;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use self::driver::Driver;
use self::keys::{Keys, is_blank};
use super::{ConsumeLoad, ProduceLoad, Topic, Workload};
use crate::stamp::STAMP_BYTES;
use crate::units::{Bytes, Span};

/// What the benchmark's clients need beyond the keys of a TOML workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clients {
    /// The number of topics. The rate is that of all together.
    pub topics: u32,
    /// The records' values.
    pub payload: Payload,
    /// Whether keys are used in turn, and not at random.
    pub keys_in_turn: bool,
    /// A producer's `max.request.size`.
    pub request: Bytes,
    /// A producer's `buffer.memory`.
    pub buffer: Bytes,
}

/// The values of records, before a stamp replaces their first bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// One value for all records.
    Fixed(Vec<u8>),
    /// Values that begin with random bytes and end with zeros.
    Random {
        /// The number of different values.
        count: u64,
        /// The length of the random part.
        random_bytes: usize,
    },
}

/// One of several load generators, written as `2/3`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Generator {
    /// From 1.
    number: u32,
    count: u32,
}

impl Generator {
    /// Reduces a workload to this generator's share. Each generator has topics of its own, so that it
    /// can verify them, and so that end-to-end latency needs only one clock.
    pub(crate) fn divide(self, workload: &mut Workload) -> Result<()> {
        let Self { number, count } = self;
        let share = |key: &str, all: u32| {
            ensure!(all >= count, "{key} is {all}, too few for {count} generators: use fewer");
            anyhow::Ok(all / count + u32::from(number <= all % count))
        };
        let clients =
            workload.clients.as_mut().context("--generator is only for .yaml workloads")?;
        let produce = &mut workload.produce[0];
        let producers = clients.topics * produce.connections;
        if clients.topics > 1 {
            clients.topics = share("topics", clients.topics)?;
        } else {
            workload.topic.partitions = share("partitionsPerTopic", workload.topic.partitions)?;
            produce.connections = share("producersPerTopic", produce.connections)?;
            for load in &mut workload.consume {
                load.connections = share("consumerPerSubscription", load.connections)?;
            }
        }
        let own = f64::from(clients.topics * produce.connections);
        produce.rate = produce.rate.map(|rate| rate * own / f64::from(producers));
        workload.name += &format!("-{number}-of-{count}");
        Ok(())
    }
}

impl FromStr for Generator {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (number, count) =
            text.split_once('/').context("write it as NUMBER/COUNT, such as 2/3")?;
        let (number, count): (u32, u32) = (number.parse()?, count.parse()?);
        ensure!((1..=count).contains(&number), "the number {number} is not from 1 to {count}");
        Ok(Self { number, count })
    }
}

/// Loads a workload file, with the settings of a driver file.
pub(super) fn load(path: &Path, driver: Option<&Path>) -> Result<Workload> {
    let driver = match driver {
        Some(it) => {
            Driver::parse(&read_text(it)?).with_context(|| format!("driver {}", it.display()))?
        }
        None => Driver::parse("")?,
    };
    parse(path, &read_text(path)?, driver).with_context(|| format!("workload {}", path.display()))
}

fn parse(path: &Path, text: &str, driver: Driver) -> Result<Workload> {
    let Driver { topic, produce, consume, request, buffer } = driver;
    let mut keys = Keys::parse(text)?;
    ensure!(
        keys.text("driverClass").is_none(),
        "it has a driverClass, so it is a driver's file: give it with --driver, and name one of the \
         files in the benchmark's folder workloads"
    );
    let mut workload: Workload = toml::from_str("about = ''").expect("the others have defaults");
    workload.name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let name = keys.text("name").unwrap_or_else(|| workload.name.clone());
    workload.about = format!("{name} (without consumer groups and offset commits)");
    let minutes = |count: u64| Span(Duration::from_secs(count * 60));
    workload.warmup = minutes(keys.number("warmupDurationMinutes", 0..=MINUTES_MAX, Some(1)));
    workload.duration = minutes(keys.number("testDurationMinutes", 1..=MINUTES_MAX, None));
    workload.nodes = u32::try_from(topic.replication).unwrap_or(1);
    let topics = keys.number("topics", 1..=TOPICS_MAX, None);
    let partitions = keys.number("partitionsPerTopic", 1..=PARTITIONS_MAX / topics, None);
    workload.topic = Topic { partitions, ..topic };

    let record = Bytes(keys.number("messageSize", STAMP_BYTES as u64..=request.0, None));
    let (key_count, keys_in_turn) = keys.choice("keyDistributor", DISTRIBUTORS).unwrap_or_default();
    let clients_max = CLIENTS_MAX / topics;
    let connections = keys.number("producersPerTopic", 1..=clients_max, None);
    let rate = Some(rate(&mut keys));
    workload.produce = vec![ProduceLoad { connections, rate, record, keys: key_count, ..produce }];
    let payload = payload(&mut keys, path, record);
    workload.clients = Some(Clients { topics, payload, keys_in_turn, request, buffer });

    let subscriptions = keys.number("subscriptionsPerTopic", 0..=clients_max, Some(0));
    let consumers_max = clients_max / subscriptions.max(1);
    let connections = keys.number("consumerPerSubscription", 0..=consumers_max, Some(0));
    for number in (1..=subscriptions).filter(|_| connections > 0) {
        let name = format!("subscription-{number}");
        workload.consume.push(ConsumeLoad { name, connections, ..consume.clone() });
    }
    if keys.number("consumerBacklogSizeGB", 0..=u64::MAX, Some(0)) > 0 {
        let why =
            "must be 0, because consumers cannot pause: the workload catch-up reads a backlog";
        keys.reject("consumerBacklogSizeGB", why);
    }
    // This key has no effect without a backlog.
    keys.text("backlogDrainRatio");
    // These only say how often the benchmark reports. A report here has every second.
    keys.ignore_all(&["sampleRateMillis", "logIntervalMillis"]);
    keys.finish()?;
    workload.check()?;
    Ok(workload)
}

fn rate(keys: &mut Keys) -> f64 {
    let rate = keys.number("producerRate", 0..=u32::MAX, Some(0));
    if rate == 0 {
        let why = "must be above 0, because a run keeps its rate: `perf saturate` searches for \
                   the highest rate from the one that you set";
        keys.reject("producerRate", why);
    }
    f64::from(rate)
}

fn payload(keys: &mut Keys, workload: &Path, record: Bytes) -> Payload {
    let file = keys.text("payloadFile");
    let ratio = keys.number("randomBytesRatio", 0.0..=1.0, Some(0.0_f64));
    if keys.flag("useRandomizedPayloads") == Some(true) {
        let count = keys.number("randomizedPayloadPoolSize", 1..=POOL_BYTES_MAX / record.0, None);
        return Payload::Random { count, random_bytes: (record.0 as f64 * ratio) as usize };
    }
    keys.text("randomizedPayloadPoolSize");
    Payload::Fixed(payload_file(file, workload, record).unwrap_or_else(|error| {
        keys.reject("payloadFile", &format!("{error:#}"));
        Vec::new()
    }))
}

fn payload_file(name: Option<String>, workload: &Path, record: Bytes) -> Result<Vec<u8>> {
    let name = name.context("is missing: set it, or useRandomizedPayloads")?;
    // The benchmark runs in the folder above its workloads.
    let above = workload.with_file_name("..").join(&name);
    let path = [Path::new(&name), above.as_path()].into_iter().find(|path| path.is_file());
    let path = path.with_context(|| {
        format!("{name} is neither in the current folder nor in the one above the workload's")
    })?;
    let bytes = config::input::read(path, SIZE_MAX).with_context(|| unreadable(path))?;
    let (found, wanted) = (bytes.len(), record.len());
    ensure!(found == wanted, "{name} has {found} bytes, but messageSize is {wanted}");
    Ok(bytes)
}

fn read_text(path: &Path) -> Result<String> {
    let text = config::input::read_text(path).with_context(|| unreadable(path))?;
    // In YAML, a carriage return alone ends a line too.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Every key of a driver has a default, so an empty one would silently measure another load.
    ensure!(!text.lines().all(is_blank), "{} has no keys: name another file", path.display());
    Ok(text)
}

fn unreadable(path: &Path) -> String {
    format!("{} cannot be read", path.display())
}

/// For each `keyDistributor`: the number of keys, and whether they are used in turn.
const DISTRIBUTORS: &[(&str, (u64, bool))] = &[
    ("NO_KEY", (0, false)),
    ("KEY_ROUND_ROBIN", (10_000, true)),
    ("RANDOM_NANO", (10_000, false)),
];
/// The most producers, and the most consumers. Each has a histogram, and is polled in every turn of
/// its thread.
const CLIENTS_MAX: u32 = 2_000;
/// The benchmark's workloads with many topics have four producers for each.
const TOPICS_MAX: u32 = CLIENTS_MAX / 4;
const PARTITIONS_MAX: u32 = 100_000;
/// A run keeps a histogram for each second. The benchmark's longest workloads take this long.
const MINUTES_MAX: u64 = 240;
/// Kafka's default of `socket.request.max.bytes`.
const SIZE_MAX: u64 = 100 << 20;
const POOL_BYTES_MAX: u64 = 1 << 30;

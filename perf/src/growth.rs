//! Runs a workload for a long time with short expiries, and looks for what keeps growing in Odradek's nodes.

mod gauges;
mod trend;

use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use self::gauges::{GAUGES, Probe};
use self::trend::Trend;
use crate::columns;
use crate::compare::CompareOptions;
use crate::progress::Progress;
use crate::result::RunResult;
use crate::run::{Moment, RunOptions, run_observed};
use crate::start::{Broker, ODRADEK, StartSpec};
use crate::units::digits;
use crate::workload::Workload;

/// A run, and the course of each figure of each node.
pub(crate) struct Growth {
    pub(crate) run: RunResult,
    rows: Vec<Row>,
}

struct Row {
    node: String,
    figure: &'static str,
    is_time: bool,
    samples: Vec<f64>,
    trend: Trend,
}

/// The samples of one node: by time, and then by gauge.
type Samples = Vec<Vec<f64>>;

/// Starts a cluster, runs the workload on it, and judges its nodes.
pub(crate) fn measure(
    workload: &Workload,
    spec: &StartSpec,
    options: &CompareOptions,
) -> Result<Growth> {
    let places = options.places.secured(workload.security)?;
    let nodes = options.nodes.unwrap_or(workload.nodes);
    let broker = Broker::start(spec, nodes, &settings(workload, spec), &places)?;
    let mut probes: Vec<Probe> = broker.views()?.into_iter().map(Probe::new).collect();
    let mut workload = workload.clone();
    let of_topic = spec.topic_settings().map(|(key, value)| (key.to_owned(), value.to_owned()));
    workload.topic.config.extend(of_topic);
    let run_options = RunOptions {
        bootstrap: broker.address.clone(),
        access: broker.access.clone(),
        label: spec.label.clone(),
        pids: broker.pids(),
        threads: options.threads,
        // The whole cluster is removed.
        keep: true,
        ..RunOptions::default()
    };
    let (interval, progress) = (workload.duration.0 / SAMPLES, Progress::new(options.progress));
    progress.say(&format!("{}: creating its topics, and warming up", workload.name));
    let (sender, moments) = mpsc::channel();
    let (run, samples) = thread::scope(|scope| {
        let (probes, progress) = (&mut probes, &progress);
        let sampler = scope.spawn(move || sample(probes, &moments, interval, progress));
        // A sampler that has failed takes no more moments, and returns its error below.
        let mut observe = move |moment| _ = sender.send(moment);
        let run = run_observed(&workload, &run_options, &mut || Ok(Vec::new()), &mut observe);
        drop(observe);
        (run, sampler.join().expect("it does not panic"))
    });
    progress.end();
    let endings: Vec<String> = broker.endings().collect();
    ensure!(endings.is_empty(), "{}", endings.join("\n"));
    Ok(Growth { run: run?, rows: rows(&probes, &samples?)? })
}

/// The workload's settings and [`SHORT_EXPIRIES`], without those that the user has set.
fn settings(workload: &Workload, spec: &StartSpec) -> Vec<String> {
    let mut settings = spec.settings.clone();
    let of_workload = workload.brokers.get(ODRADEK).into_iter().flatten().map(String::as_str);
    for setting in of_workload.chain(SHORT_EXPIRIES) {
        let key = setting.split('=').next();
        if !settings.iter().any(|earlier| earlier.split('=').next() == key) {
            settings.push(setting.to_owned());
        }
    }
    settings.split_off(spec.settings.len())
}

/// Reads all nodes at each `interval` of the measurement window.
fn sample(
    probes: &mut [Probe],
    moments: &Receiver<Moment>,
    interval: Duration,
    progress: &Progress,
) -> Result<Vec<Samples>> {
    let mut samples = vec![Samples::new(); probes.len()];
    if !moments.iter().any(|moment| moment == Moment::WindowStart) {
        return Ok(samples);
    }
    let began = Instant::now();
    for number in 0..SAMPLES {
        let wait = (began + interval * number).saturating_duration_since(Instant::now());
        if moments.recv_timeout(wait) != Err(RecvTimeoutError::Timeout) {
            break;
        }
        let mut sums = [0.0; GAUGES.len()];
        for (probe, samples) in probes.iter_mut().zip(&mut samples) {
            let values = probe.read()?;
            sums.iter_mut().zip(&values).for_each(|(sum, value)| *sum += value);
            samples.push(values);
        }
        let sums = GAUGES.iter().zip(sums).map(|(it, sum)| format!("{} {}", digits(sum), it.name));
        let sums = sums.collect::<Vec<_>>().join(", ");
        progress.say(&format!("sample {} of {SAMPLES}, all nodes: {sums}", number + 1));
    }
    Ok(samples)
}

fn rows(probes: &[Probe], samples: &[Samples]) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (at, gauge) in GAUGES.iter().enumerate() {
        for (probe, samples) in probes.iter().zip(samples) {
            let samples: Vec<f64> = samples.iter().map(|values| values[at]).collect();
            let trend = Trend::of(&samples, gauge.tolerance).with_context(|| {
                let count = samples.len();
                format!("only {count} of {SAMPLES} samples were taken: give a longer --duration")
            })?;
            let (node, is_time) = (probe.node.name.clone(), gauge.is_time);
            rows.push(Row { node, figure: gauge.name, is_time, samples, trend });
        }
    }
    Ok(rows)
}

impl Growth {
    /// One line for each figure that keeps growing, with all its samples.
    pub(crate) fn growing(&self) -> Vec<String> {
        let describe = |row: &Row| {
            let samples: Vec<_> = row.samples.iter().map(|value| digits(*value)).collect();
            format!("{} of {}: {}", row.figure, row.node, samples.join(", "))
        };
        self.rows.iter().filter(|row| row.trend.keeps_growing()).map(describe).collect()
    }

    /// The number of figures that keep growing, without the times.
    pub(crate) fn leaks(&self) -> usize {
        self.rows.iter().filter(|row| !row.is_time && row.trend.keeps_growing()).count()
    }

    pub(crate) fn table(&self) -> String {
        let cells = |row: &Row| {
            let mut cells = vec![row.figure.to_owned(), row.node.clone()];
            cells.extend(row.trend.levels.map(digits));
            let verdict = if row.trend.keeps_growing() { "keeps growing" } else { "steady" };
            cells.extend([digits(row.trend.allowed), verdict.to_owned()]);
            cells
        };
        let head = ["figure", "node", "2nd quarter", "3rd", "4th", "rise allowed", ""];
        columns::render(&head, &self.rows.iter().map(cells).collect::<Vec<_>>())
    }
}

const SAMPLES: u32 = 60;
/// A node serves the same page of metrics for a second, so samples must be that far apart.
pub(crate) const DURATION_MIN: Duration = Duration::from_secs(SAMPLES as u64);

/// With these, everything that a node keeps for a time, or up to a size, reaches its level within about
/// two minutes.
const SHORT_EXPIRIES: [&str; 16] = [
    "log.retention.check.interval.ms=5000",
    "log.segment.delete.delay.ms=5000",
    "producer.id.expiration.ms=30000",
    "producer.id.expiration.check.interval.ms=5000",
    "offsets.retention.minutes=1",
    "offsets.retention.check.interval.ms=5000",
    // A partition gets its files when a group first uses it. With 50, that would go on for many minutes.
    "offsets.topic.num.partitions=3",
    // `__consumer_offsets` is compacted only when its segments roll.
    "log.roll.ms=30000",
    "log.cleaner.delete.retention.ms=30000",
    "log.cleaner.backoff.ms=5000",
    "metadata.log.max.snapshot.interval.ms=30000",
    "metadata.log.segment.ms=30000",
    "metadata.max.retention.ms=60000",
    "odradek.cache.bytes=16777216",
    // The metrics are read there, and several clusters may share the machine.
    "odradek.admin.listener=127.0.0.1:0",
    "odradek.console.listener=",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_users_settings_come_before_the_workloads_and_those_before_the_short_expiries() {
        let text = "about = \"x\"\n[[consume]]\n[brokers]\n\
                    odradek = [\"log.roll.ms=1\", \"offsets.retention.minutes=2\"]";
        let workload = Workload::parse("x", text).expect("sound");
        let spec = "odradek:log.roll.ms=3".parse().expect("sound");
        let settings = settings(&workload, &spec);
        let of = |key| settings.iter().filter(|it| it.starts_with(key)).collect::<Vec<_>>();
        assert!(of("log.roll.ms=").is_empty(), "the broker gets it from --start");
        assert_eq!(of("offsets.retention.minutes="), ["offsets.retention.minutes=2"]);
        assert_eq!(settings.len(), SHORT_EXPIRIES.len() - 1);
    }
}

//! Runs the same loads on several brokers in alternation (A B A B), so that background noise
//! affects all alike, and each round yields its own ratio.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::access::Access;
use crate::control::Control;
use crate::disk_idle;
use crate::limit::{self, Ceiling, DiskProbe, Limit, Limits};
use crate::machine::Machine;
use crate::progress::Progress;
use crate::result::RunResult;
use crate::run::{Background, Moment, RunOptions, run_observed};
use crate::start::{Broker, KAFKA, Lookout, Places, StartSpec};
use crate::units::Span;
use crate::workload::{Tier, Workload};

/// The results of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    /// The command line that reproduces the comparison.
    pub command: String,
    /// The machine that the comparison ran on.
    pub machine: Machine,
    /// The start time in Unix seconds.
    pub at: u64,
    /// The brokers' labels. Ratios compare the first with each of the others.
    pub brokers: Vec<String>,
    /// The kind of each broker: `odradek`, `kafka`, or the name of a broker that was already
    /// running.
    pub software: Vec<String>,
    /// The machine's hardware limits, if they were measured.
    pub limits: Vec<Limit>,
    /// The results of each workload.
    pub workloads: Vec<ComparedWorkload>,
}

/// One workload on all brokers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComparedWorkload {
    /// The name of the workload.
    pub workload: String,
    /// The workload's one-line description.
    pub about: String,
    /// The best figures that the hardware allows for this workload, if known.
    pub ceiling: Option<Ceiling>,
    /// The disk's rate of large synced writes when the ceiling was measured.
    pub first_disk_mb_s: Option<f64>,
    /// The results, indexed by round and then by broker.
    pub rounds: Vec<Vec<RunResult>>,
    /// The error that ended the workload early, if any.
    pub failed: Option<String>,
}

/// How to compare.
#[derive(Clone, Debug)]
pub(crate) struct CompareOptions {
    pub(crate) brokers: Vec<Contestant>,
    /// The number of brokers to start for each compared program, overriding the workload.
    pub(crate) nodes: Option<u32>,
    pub(crate) rounds: usize,
    pub(crate) threads: usize,
    pub(crate) progress: bool,
    /// The binary, directory and TLS files for the brokers that are started.
    pub(crate) places: Places,
    /// The security settings for brokers that are already running.
    pub(crate) access: Access,
    /// The machine's hardware limits, if they were measured.
    pub(crate) limits: Vec<Limit>,
    /// The workloads for which Kafka is not started. Its results in them are empty.
    pub(crate) without_kafka: Vec<&'static str>,
}

/// A broker in a comparison.
#[derive(Clone, Debug)]
pub(crate) enum Contestant {
    /// A broker that is started fresh for each workload.
    Start(StartSpec),
    /// A broker that is already running, with its label and address.
    Running(String, String),
}

/// A compared broker while a workload runs on it.
enum Live {
    Started(Box<Broker>, StartSpec),
    Running(String, String),
}

impl Live {
    fn label(&self) -> &str {
        match self {
            Self::Started(_, spec) => &spec.label,
            Self::Running(label, _) => label,
        }
    }

    fn first_warmup(&self) -> Duration {
        match self {
            Self::Started(_, spec) => first_warmup(Some(spec)),
            Self::Running(..) => first_warmup(None),
        }
    }

    fn first_warmups(&self) -> u32 {
        match self {
            Self::Started(broker, _) => broker.first_warmups(),
            Self::Running(..) => 1,
        }
    }
}

impl Contestant {
    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Start(spec) => &spec.label,
            Self::Running(label, _) => label,
        }
    }

    /// The kind of broker. For one that is already running, only its label is known.
    fn software(&self) -> &str {
        match self {
            Self::Start(spec) => spec.program.software(),
            Self::Running(label, _) => label,
        }
    }
}

impl CompareOptions {
    /// The brokers to start, for a measurement that must stop them. Fails if any is external.
    pub(crate) fn started(&self) -> Result<Vec<&StartSpec>> {
        let specs = self.brokers.iter().map(|broker| match broker {
            Contestant::Start(spec) => Some(spec),
            Contestant::Running(..) => None,
        });
        specs.collect::<Option<_>>().context(
            "only a broker that is started here can be stopped: give --start, not --bootstrap",
        )
    }

    /// Measures the machine's limits for these workloads. Measures nothing if a broker is external,
    /// because it may run on other hardware.
    pub(crate) fn measure_limits(&mut self, workloads: &[Workload], span: Duration) -> Limits {
        if !self.brokers.iter().all(|broker| matches!(broker, Contestant::Start(_))) {
            return Limits::default();
        }
        let limits = limit::measure_for(workloads, self.threads, &self.places.home, span);
        self.limits.clone_from(&limits.found);
        limits
    }
}

impl Comparison {
    /// An empty comparison of these brokers.
    pub(crate) fn of(options: &CompareOptions) -> Self {
        Self {
            brokers: options.brokers.iter().map(|b| b.label().to_owned()).collect(),
            software: options.brokers.iter().map(|b| b.software().to_owned()).collect(),
            limits: options.limits.clone(),
            ..Self::default()
        }
    }
}

/// Runs every workload on every broker, round by round. If a workload fails, records the error and
/// continues with the next.
pub(crate) fn compare(
    workloads: &[Workload],
    options: &CompareOptions,
    mut done: impl FnMut(&ComparedWorkload),
) -> Result<Comparison> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut comparison = Comparison {
        machine: Machine::here(&options.places.home),
        at: since.as_secs(),
        ..Comparison::of(options)
    };
    for workload in workloads {
        let mut compared = ComparedWorkload {
            workload: workload.name.clone(),
            about: workload.about.clone(),
            ceiling: limit::ceiling(&options.limits, workload),
            ..ComparedWorkload::default()
        };
        if let Err(e) = rounds(workload, options, &mut compared) {
            compared.failed = Some(format!("{e:#}"));
        }
        done(&compared);
        comparison.workloads.push(compared);
    }
    Ok(comparison)
}

fn rounds(
    workload: &Workload,
    options: &CompareOptions,
    compared: &mut ComparedWorkload,
) -> Result<()> {
    let places = options.places.secured(workload.security)?;
    let mut live = Vec::new();
    let is_without_kafka = options.without_kafka.contains(&workload.name.as_str());
    for contestant in &options.brokers {
        live.push(match contestant {
            _ if is_without_kafka && contestant.software() == KAFKA => None,
            Contestant::Running(label, address) => {
                Some(Live::Running(label.clone(), address.clone()))
            }
            Contestant::Start(spec) => {
                let broker = start(workload, spec, options, &places);
                let broker = broker.with_context(|| format!("starting {}", spec.label))?;
                Some(Live::Started(Box::new(broker), spec.clone()))
            }
        });
    }
    let probe = DiskProbe::create(&options.places.home, &options.limits)?;
    compared.first_disk_mb_s = probe.as_ref().map(|probe| probe.first_mb_s);
    let disk_rate = || probe.as_ref().map(DiskProbe::mb_s);
    for round in 0..options.rounds {
        let mut results = Vec::new();
        for live in &mut live {
            let Some(live) = live else {
                results.push(RunResult::default());
                continue;
            };
            let turn = format!("{}, round {} of {}", live.label(), round + 1, options.rounds);
            Progress::new(options.progress).of_turn(&turn).say("waiting for the disk to be idle");
            // The previous broker's writes must reach the disk first, so that they do not slow this
            // one.
            rustix::fs::sync();
            let disk_rested = match live {
                Live::Started(..) => Some(disk_idle::wait(&options.places.home)?),
                Live::Running(..) => None,
            };
            let (before, mut after) = (disk_rate().transpose()?, None);
            let result = one(workload, live, (round, &turn), options, &mut |moment| {
                // Any later, a throttled disk might have recovered.
                if moment == Moment::Drained {
                    after = disk_rate();
                }
            })?;
            let disk_mb_s = before.zip(after.transpose()?).map(<[f64; 2]>::from);
            results.push(RunResult { disk_rested, disk_mb_s, ..result });
        }
        compared.rounds.push(results);
    }
    Ok(())
}

/// Starts a workload's brokers, with its idle partitions. These stay for all rounds, because deleting
/// them would keep one broker busy during the next one's turn.
fn start(
    workload: &Workload,
    spec: &StartSpec,
    options: &CompareOptions,
    places: &Places,
) -> Result<Broker> {
    let settings = workload.brokers.get(spec.program.software()).cloned().unwrap_or_default();
    let nodes = options.nodes.unwrap_or(workload.nodes);
    let progress = Progress::new(options.progress).of_turn(&spec.label);
    progress.say("starting");
    let mut broker = match workload.topic.tier {
        None => Broker::start(spec, nodes, &settings, places)?,
        Some(tier) => Broker::start_tiered(spec, nodes, &settings, places, tier)?,
    };
    Lookout::default().during(&mut broker, |broker| {
        let mut control = Control::open(&broker.address, &broker.access)?;
        Background::default().create_idle(&mut control, workload, "perf", &progress)
    })?;
    Ok(broker)
}

fn one(
    workload: &Workload,
    live: &mut Live,
    (round, turn): (usize, &str),
    options: &CompareOptions,
    observe: &mut dyn FnMut(Moment),
) -> Result<RunResult> {
    let mut workload = workload.clone();
    if round == 0 && workload.topic.tier == Some(Tier::Upload) {
        // A whole upload is the warm-up. It also creates the metadata topic.
        one(&workload, live, (1, turn), options, &mut |_| {})?;
    } else if round == 0 && workload.may_warm_up() {
        for unmeasured in warm_up(&mut workload, live.first_warmup(), live.first_warmups()) {
            one(&unmeasured, live, (1, turn), options, &mut |_| {})?;
        }
    }
    let mut run_options = RunOptions {
        threads: options.threads,
        progress: options.progress,
        turn: turn.to_owned(),
        observes: true,
        ..RunOptions::default()
    };
    match live {
        Live::Running(label, address) => {
            run_options.label = label.clone();
            run_options.bootstrap = address.clone();
            run_options.access = options.access.clone();
            (run_options.retries, run_options.cleans_up_on_signal) = (true, true);
            run_observed(&workload, &run_options, &mut || Ok(Vec::new()), observe)
        }
        Live::Started(broker, spec) => {
            run_options.label = spec.label.clone();
            run_options.bootstrap = broker.address.clone();
            run_options.access = broker.access.clone();
            run_options.pids = broker.pids();
            let topic = spec.topic_settings().map(|(k, v)| (k.to_owned(), v.to_owned()));
            workload.topic.config.extend(topic);
            // The broker has had the idle partitions since it started.
            workload.idle.partitions = 0;
            let lookout = Lookout::default();
            run_options.abort = lookout.alarm.clone();
            lookout.during(broker, |broker| {
                let mut restart = || lookout.restart(broker).map(|()| broker.pids());
                run_observed(&workload, &run_options, &mut restart, observe)
            })
        }
    }
    .with_context(|| format!("{} on {}", workload.name, run_options.label))
}

/// Plans a broker's extra warm-up before its first round, which is `count` times `length`. The caller runs the
/// returned workloads first, and ignores their results. They are separate runs because the disk may not hold
/// the records of one long run. The last part is added to the warm-up of `workload`, unless that would use
/// up its prefill.
fn warm_up(workload: &mut Workload, length: Duration, count: u32) -> Vec<Workload> {
    if workload.reads_what_is_there() {
        // A run fails if the records run out in its warm-up, but only ends early if they do so later.
        return vec![Workload { duration: Span(length), ..workload.clone() }; count as usize];
    }
    workload.warmup.0 += length;
    let unmeasured = Workload { duration: Span(Duration::from_secs(1)), ..workload.clone() };
    vec![unmeasured; count as usize - 1]
}

/// The extra warm-up time for a broker's first round.
pub(crate) fn first_warmup(started: Option<&StartSpec>) -> Duration {
    match started.is_some_and(|spec| spec.program.runs_on_a_jvm()) {
        true => FIRST_WARMUP_OF_A_JVM,
        false => FIRST_WARMUP,
    }
}

/// A disk below this share of its usual rate is throttled. Short measurements of a virtual disk vary
/// too much for a closer bound.
const THROTTLED_SHARE: f64 = 0.5;
const FIRST_WARMUP: Duration = Duration::from_secs(4);
/// The JVM warms up slowly. On a slow CPU, Apache Kafka 4.3 needed 362 µs of CPU per `produce-4k-1`
/// request after 16 s, and 136 to 174 µs after 54 s. Whether it keeps getting faster is not known.
const FIRST_WARMUP_OF_A_JVM: Duration = Duration::from_secs(45);

/// The median, minimum and maximum of some values.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// The spread of the finite values; `None` if there are none.
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().filter(|v| v.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let middle = values.len() / 2;
        let median = match values.len() % 2 {
            1 => values[middle],
            _ => f64::midpoint(values[middle - 1], values[middle]),
        };
        Some(Self { median, min, max })
    }
}

impl ComparedWorkload {
    /// A figure of one broker over the rounds.
    pub(crate) fn figure(
        &self,
        broker: usize,
        of: impl Fn(&RunResult) -> Option<f64>,
    ) -> Option<Spread> {
        Spread::of(self.rounds.iter().filter_map(|round| of(round.get(broker)?)))
    }

    /// The ratio of a figure of broker `a` to that of broker `b`, round by round.
    pub(crate) fn ratio(
        &self,
        (a, b): (usize, usize),
        of: impl Fn(&RunResult) -> Option<f64>,
    ) -> Option<Spread> {
        let ratios = self.rounds.iter().filter_map(|round| {
            let (a, b) = (of(round.get(a)?)?, of(round.get(b)?)?);
            (b > 0.0).then_some(a / b)
        });
        Spread::of(ratios)
    }

    /// Whether the disk was much slower beside some run than at first, or than beside most runs.
    pub(crate) fn is_throttled(&self) -> bool {
        disk_rates(self.rounds.iter().flatten()).is_some_and(|rates| {
            rates.min < THROTTLED_SHARE * rates.median.max(self.first_disk_mb_s.unwrap_or(0.0))
        })
    }

    /// Whether the workload ended early, or a run on this broker had faults, retried or fell behind its rate.
    pub(crate) fn is_faulty_on(&self, broker: usize) -> bool {
        let mut runs = self.rounds.iter().filter_map(|round| round.get(broker));
        self.failed.is_some()
            || runs.any(|run| {
                !run.faults().is_empty() || run.shortfall().is_some() || run.retries() > 0
            })
    }

    /// All faults of all runs.
    pub(crate) fn faults(&self) -> Vec<String> {
        let runs = self.rounds.iter().flatten();
        let of_runs = runs.flat_map(|run| {
            run.faults()
                .into_iter()
                .map(|fault| format!("{} on {}: {fault}", run.workload, run.broker))
        });
        let failed = self.failed.iter().map(|why| format!("{}: {why}", self.workload));
        of_runs.chain(failed).collect()
    }
}

/// The disk's rates beside these runs.
pub(crate) fn disk_rates<'a>(runs: impl Iterator<Item = &'a RunResult>) -> Option<Spread> {
    Spread::of(runs.filter_map(|run| run.disk_mb_s).flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_warm_up_leaves_a_queue_its_records() {
        let length = Duration::from_secs(45);
        for (name, added, turns) in
            [("produce-1m", length, 3), ("queue-batch-50", Duration::ZERO, 4)]
        {
            let mut workload = Workload::load(name).expect("it is built in");
            let before = workload.warmup.0;
            assert_eq!(warm_up(&mut workload, length, 4).len(), turns, "{name}");
            assert_eq!(workload.warmup.0 - before, added, "{name}");
        }
    }

    #[test]
    fn the_median_stands_between_the_extremes() {
        let spread = Spread::of([3.0, 1.0, 2.0, f64::NAN]).expect("three numbers");
        assert_eq!((spread.median, spread.min, spread.max), (2.0, 1.0, 3.0));
        assert_eq!(Spread::of([1.0, 4.0]).expect("two").median, 2.5);
        assert_eq!(Spread::of([]), None);
    }

    #[test]
    fn ratios_are_taken_within_a_round() {
        let run = |seconds| RunResult { seconds, ..RunResult::default() };
        let compared = ComparedWorkload {
            rounds: vec![vec![run(2.0), run(1.0)], vec![run(9.0), run(3.0)]],
            ..ComparedWorkload::default()
        };
        let ratio = compared.ratio((0, 1), |run| Some(run.seconds)).expect("two rounds");
        assert_eq!((ratio.min, ratio.median, ratio.max), (2.0, 2.5, 3.0));
    }
}

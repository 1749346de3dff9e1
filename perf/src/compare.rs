//! Several brokers under the same loads, in turn: A B A B, so that what else the machine does
//! falls on all alike, and each round gives a ratio of its own.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::access::Access;
use crate::limit::{self, Ceiling, Limit, Limits};
use crate::machine::Machine;
use crate::rest;
use crate::result::RunResult;
use crate::run::{RunOptions, run};
use crate::start::{Broker, Places, StartSpec};
use crate::workload::Workload;

/// All that a comparison found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    /// The command that prints it again.
    pub command: String,
    /// Where it ran.
    pub machine: Machine,
    /// Unix seconds.
    pub at: u64,
    /// The brokers, in order; ratios are of the first to each other.
    pub brokers: Vec<String>,
    /// The kind of each: `odradek`, `kafka`, or the name of a broker that was running already.
    pub software: Vec<String>,
    /// What the machine itself can do, where that was measured.
    pub limits: Vec<Limit>,
    /// By workload.
    pub workloads: Vec<Compared>,
}

/// One workload on all brokers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Compared {
    /// Name of the workload, and its line for people.
    pub workload: String,
    /// See `workload`.
    pub about: String,
    /// What the machine would let a broker reach, where that is known.
    pub ceiling: Option<Ceiling>,
    /// By round, by broker.
    pub rounds: Vec<Vec<RunResult>>,
    /// Why there is less than there should be.
    pub failed: Option<String>,
}

/// How to compare.
#[derive(Clone, Debug)]
pub(crate) struct CompareOptions {
    pub(crate) brokers: Vec<Contestant>,
    /// Brokers to start for each contestant, where the workload is not to say it.
    pub(crate) nodes: Option<u32>,
    pub(crate) rounds: usize,
    pub(crate) threads: usize,
    pub(crate) progress: bool,
    /// What is started, and where.
    pub(crate) places: Places,
    /// How brokers that run already are reached.
    pub(crate) access: Access,
    /// What the machine can do, where that was measured.
    pub(crate) limits: Vec<Limit>,
}

/// Who takes part.
#[derive(Clone, Debug)]
pub(crate) enum Contestant {
    /// Started here, fresh for each workload.
    Start(StartSpec),
    /// Runs already: label and address.
    Running(String, String),
}

/// A contestant while a workload runs.
enum Live {
    Started(Box<Broker>, StartSpec),
    Running(String, String),
}

impl Live {
    fn first_warmup(&self) -> Duration {
        match self {
            Self::Started(_, spec) => first_warmup(Some(spec)),
            Self::Running(..) => first_warmup(None),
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

    /// Its kind; for a running broker only the name is known.
    fn software(&self) -> &str {
        match self {
            Self::Start(spec) => spec.program.software(),
            Self::Running(label, _) => label,
        }
    }
}

impl CompareOptions {
    /// The brokers, for a measurement that stops them.
    pub(crate) fn started(&self) -> Result<Vec<&StartSpec>> {
        let specs = self.brokers.iter().map(|broker| match broker {
            Contestant::Start(spec) => Some(spec),
            Contestant::Running(..) => None,
        });
        specs.collect::<Option<_>>().context(
            "only a broker that is started here can be stopped: give --start, not --bootstrap",
        )
    }

    /// Finds out what the machine can do under these workloads. Where brokers are elsewhere, its
    /// limits are not theirs, and nothing is measured.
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
    /// Of these brokers, with nothing measured yet.
    pub(crate) fn of(options: &CompareOptions) -> Self {
        Self {
            brokers: options.brokers.iter().map(|b| b.label().to_owned()).collect(),
            software: options.brokers.iter().map(|b| b.software().to_owned()).collect(),
            limits: options.limits.clone(),
            ..Self::default()
        }
    }
}

/// Runs every workload on every broker, round by round; a workload that fails is noted, and the
/// next one goes on.
pub(crate) fn compare(
    workloads: &[Workload],
    options: &CompareOptions,
    mut done: impl FnMut(&Compared),
) -> Result<Comparison> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut comparison = Comparison {
        machine: Machine::here(&options.places.home),
        at: since.as_secs(),
        ..Comparison::of(options)
    };
    for workload in workloads {
        let mut compared = Compared {
            workload: workload.name.clone(),
            about: workload.about.clone(),
            ceiling: limit::ceiling(&options.limits, workload),
            ..Compared::default()
        };
        if let Err(e) = rounds(workload, options, &mut compared) {
            compared.failed = Some(format!("{e:#}"));
        }
        done(&compared);
        comparison.workloads.push(compared);
    }
    Ok(comparison)
}

fn rounds(workload: &Workload, options: &CompareOptions, compared: &mut Compared) -> Result<()> {
    let mut live = Vec::new();
    for contestant in &options.brokers {
        live.push(match contestant {
            Contestant::Running(label, address) => Live::Running(label.clone(), address.clone()),
            Contestant::Start(spec) => {
                let settings = workload.brokers.get(spec.program.software());
                let settings = settings.cloned().unwrap_or_default();
                let nodes = options.nodes.unwrap_or(workload.nodes);
                let broker = Broker::start(spec, nodes, &settings, &options.places)
                    .with_context(|| format!("starting {}", spec.label))?;
                Live::Started(Box::new(broker), spec.clone())
            }
        });
    }
    for round in 0..options.rounds {
        let mut results = Vec::new();
        for live in &mut live {
            // What the last one wrote must not be written, or digested by the disk, at this one's cost.
            rustix::fs::sync();
            let disk_rested = match live {
                Live::Started(..) => Some(rest::wait(&options.places.home)?),
                Live::Running(..) => None,
            };
            results.push(RunResult { disk_rested, ..one(workload, live, round, options)? });
        }
        compared.rounds.push(results);
    }
    Ok(())
}

fn one(
    workload: &Workload,
    live: &mut Live,
    round: usize,
    options: &CompareOptions,
) -> Result<RunResult> {
    let mut workload = workload.clone();
    if round == 0 && workload.may_warm_up() {
        workload.warmup.0 += live.first_warmup();
    }
    let mut run_options = RunOptions {
        threads: options.threads,
        progress: options.progress,
        ..RunOptions::default()
    };
    match live {
        Live::Running(label, address) => {
            run_options.label = label.clone();
            run_options.bootstrap = address.clone();
            run_options.access = options.access.clone();
            run(&workload, &run_options, &mut || Ok(Vec::new()))
        }
        Live::Started(broker, spec) => {
            run_options.label = spec.label.clone();
            run_options.bootstrap = broker.address.clone();
            run_options.access = broker.access.clone();
            run_options.pids = broker.pids();
            let topic = spec.topic_settings().map(|(k, v)| (k.to_owned(), v.to_owned()));
            workload.topic.config.extend(topic);
            run(&workload, &run_options, &mut || {
                broker.restart()?;
                Ok(broker.pids())
            })
        }
    }
    .with_context(|| format!("{} on {}", workload.name, run_options.label))
}

/// How much longer than usual a broker that was just started warms up.
pub(crate) fn first_warmup(started: Option<&StartSpec>) -> Duration {
    match started.is_some_and(|spec| spec.program.runs_on_a_jvm()) {
        true => FIRST_WARMUP_OF_A_JVM,
        false => FIRST_WARMUP,
    }
}

const FIRST_WARMUP: Duration = Duration::from_secs(4);
/// On a slow processor Apache Kafka 4.3 took 362 µs of it for a request of `produce-4k-1` after 16 s, and
/// 136 to 174 after 54. Whether it goes on getting faster is not known.
const FIRST_WARMUP_OF_A_JVM: Duration = Duration::from_secs(45);

/// The median, and the smallest and largest.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// Of numbers; none of none.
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

impl Compared {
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

#[cfg(test)]
mod tests {
    use super::*;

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
        let compared = Compared {
            rounds: vec![vec![run(2.0), run(1.0)], vec![run(9.0), run(3.0)]],
            ..Compared::default()
        };
        let ratio = compared.ratio((0, 1), |run| Some(run.seconds)).expect("two rounds");
        assert_eq!((ratio.min, ratio.median, ratio.max), (2.0, 2.5, 3.0));
    }
}

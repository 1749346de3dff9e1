//! Offers a cluster of three brokers more than it can serve, and checks that it only slows down.

mod acks;
mod bystander;
mod cases;
mod goals;
mod loads;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use self::cases::Trial;
pub(crate) use self::goals::{Column, table};
use self::goals::{Figure, Round};
use crate::compare::first_warmup;
use crate::progress::Progress;
use crate::start::{Broker, MemoryLimit, Places, StartSpec};

/// A part of the measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Twice and ten times the highest rate, beside another client's small requests.
    Rate,
    /// A follower pauses for 2 s, and for 6 s.
    Pause,
    /// Consumers wait on quiet partitions, while another topic is written.
    Idle,
    /// Many partitions, on nodes with 512 MiB each.
    Memory,
}

/// What to measure.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) cases: Vec<Case>,
    pub(crate) rounds: usize,
    pub(crate) connections: u32,
    pub(crate) depth: usize,
    pub(crate) consumers: u32,
    /// Those of [`Case::Memory`].
    pub(crate) partitions: u32,
    /// How long each step is measured.
    pub(crate) duration: Duration,
    pub(crate) warmup: Option<Duration>,
    pub(crate) threads: usize,
    pub(crate) places: Places,
    /// Without it, [`Case::Memory`] only compares the nodes' resident memory with the limit.
    pub(crate) limit: Option<MemoryLimit>,
    pub(crate) progress: bool,
}

/// A broker program, with the cores of each broker if it is Odradek.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject<'a> {
    pub(crate) spec: &'a StartSpec,
    pub(crate) cores: Option<u32>,
}

impl<'a> Subject<'a> {
    /// Kafka once, and Odradek with each of these core counts.
    pub(crate) fn all(spec: &'a StartSpec, cores: &[u32]) -> Result<Vec<Self>> {
        ensure!(!sets(spec, CORES), "{} sets {CORES}: give --cores instead", spec.label);
        Ok(match spec.program.runs_on_a_jvm() {
            true => vec![Self { spec, cores: None }],
            false => cores.iter().map(|&cores| Self { spec, cores: Some(cores) }).collect(),
        })
    }

    fn label(&self) -> String {
        match self.cores {
            None => self.spec.label.clone(),
            Some(1) => format!("{}, 1 core", self.spec.label),
            Some(cores) => format!("{}, {cores} cores", self.spec.label),
        }
    }

    /// Starts a controller and three brokers. The user's settings take precedence over `settings`.
    fn start(&self, settings: &[(&str, &str)], places: &Places) -> Result<Broker> {
        let own = if self.cores.is_some() { OF_ODRADEK } else { OF_KAFKA };
        let all = [RETENTION_CHECK, own].into_iter().chain(settings.iter().copied());
        let all = all.filter(|(key, _)| !sets(self.spec, key));
        let all: Vec<_> = all.map(|(key, value)| format!("{key}={value}")).collect();
        let cores = |broker: Option<usize>| {
            let cores = self.cores.map(|cores| if broker.is_some() { cores } else { 1 });
            cores.map(|cores| format!("{CORES}={cores}")).into_iter().collect()
        };
        Broker::start_each(self.spec, 3, &all, places, &cores).context("starting the cluster")
    }
}

fn sets(spec: &StartSpec, key: &str) -> bool {
    spec.settings.iter().any(|setting| setting.split_once('=').is_some_and(|it| it.0 == key))
}

/// Runs all rounds on one subject, each on fresh clusters. A failure ends only its cluster's cases.
pub(crate) fn measure(plan: &Plan, subject: Subject<'_>) -> Column {
    let progress = Progress::new(plan.progress);
    let (label, must_meet_goals) = (subject.label(), subject.cores.is_some());
    let mut column = Column { label, must_meet_goals, ..Column::default() };
    for number in 1..=plan.rounds {
        let say = |step: &str| progress.say(&format!("{}, round {number}: {step}", column.label));
        let mut round = Round::default();
        let outcomes = [
            with_defaults(plan, subject, &say, &mut round),
            with_little_memory(plan, subject, &say, &mut round),
        ];
        round.failures.extend(outcomes.into_iter().flat_map(Result::err).map(|e| format!("{e:#}")));
        column.rounds.push(round);
    }
    progress.end();
    if plan.cases.contains(&Case::Memory) {
        column.note = match (subject.cores, &plan.limit) {
            (None, _) => Some("the case `memory` was left out, because Kafka's heap has 1 GiB"),
            (Some(_), None) => Some(
                "without --control-group, nothing limited the nodes in the case `memory`. They had \
                 the defaults of a group of 512 MiB, so judge by their peak resident memory",
            ),
            (Some(_), Some(_)) => None,
        };
    }
    column
}

fn with_defaults(
    plan: &Plan,
    subject: Subject<'_>,
    say: &dyn Fn(&str),
    round: &mut Round,
) -> Result<()> {
    let has = |case| plan.cases.contains(&case);
    let floods = has(Case::Rate) || has(Case::Pause);
    if !floods && !has(Case::Idle) {
        return Ok(());
    }
    say("starting");
    let cluster = subject.start(&[], &plan.places)?;
    let mut warmup =
        plan.warmup.unwrap_or(cluster.first_warmups() * first_warmup(Some(subject.spec)));
    let mut trial = Trial::new(plan, subject.spec, &cluster, say, round)?;
    let mut outcome = if floods { trial.flood(std::mem::take(&mut warmup)) } else { Ok(()) };
    if has(Case::Idle) {
        outcome = outcome.and_then(|()| trial.idle(warmup));
    }
    round.failures.extend(cluster.endings());
    say("removing the data");
    outcome
}

fn with_little_memory(
    plan: &Plan,
    subject: Subject<'_>,
    say: &dyn Fn(&str),
    round: &mut Round,
) -> Result<()> {
    if !plan.cases.contains(&Case::Memory) || subject.cores.is_none() {
        return Ok(());
    }
    say("starting with little memory");
    // In a control group, a node has to find its default by itself: half of the limit.
    let default = (NODE_BYTES / 2).to_string();
    let settings = [("cores.memory.bytes", default.as_str())];
    let settings = if plan.limit.is_some() { &[][..] } else { &settings };
    let places = Places { limit: plan.limit.clone(), ..plan.places.clone() };
    let cluster = subject.start(settings, &places)?;
    let outcome = Trial::new(plan, subject.spec, &cluster, say, round)?.many_partitions();
    // Also after a failure, which a kill may have caused.
    let peaks = cluster.peak_memory();
    round.set(Figure::Killed, peaks.iter().filter(|peak| peak.is_none()).count() as f64);
    round.failures.extend(cluster.endings());
    if let Some(peak) = peaks.into_iter().flatten().max() {
        round.set(Figure::PeakMemory, peak as f64);
    }
    say("removing the data");
    outcome
}

/// The memory of each node in [`Case::Memory`].
pub(crate) const NODE_BYTES: u64 = 512 << 20;
const CORES: &str = "cores.count";
/// With these, retention keeps the disk from filling.
const RETENTION_CHECK: (&str, &str) = ("log.retention.check.interval.ms", "2000");
const OF_KAFKA: (&str, &str) = ("log.initial.task.delay.ms", "2000");
/// The nodes cannot share the console's port.
const OF_ODRADEK: (&str, &str) = ("odradek.console.listener", "");

//! The project's performance goals, mostly as ratios to Apache Kafka on the same machine.

use crate::compare::{Compared, Comparison, Spread};
use crate::figure::Figure;
use crate::limit::Ceiling;
use crate::start::{KAFKA, ODRADEK};
use crate::workload::Workload;

/// One row of the goals table: a bound on one of Odradek's figures in one workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    pub(crate) workload: &'static str,
    pub(crate) figure: Figure,
    bound: Bound,
}

/// The bound of a goal. It is a minimum if higher is better for the figure, otherwise a maximum.
///
/// Whatever its bound, a goal is also met within [`NEAR_LIMIT`] of the machine's limit.
#[derive(Clone, Copy, Debug)]
enum Bound {
    /// A bound on Odradek's figure divided by Kafka's.
    Ratio(f64),
    /// A bound on Odradek's figure divided by the machine's limit.
    Share(f64),
    /// A bound on the ratio to Kafka, or alternatively on the share of the machine's limit.
    RatioOrShare(f64, f64),
    /// A bound on Odradek's figure divided by its own in another workload.
    Within(&'static str, f64),
    /// An absolute bound on Odradek's figure.
    Itself(f64),
}

/// All goals, in the table's order.
pub(crate) const GOALS: &[Goal] = &[
    share("produce-1m", Figure::MegabytesPerS, 0.9),
    goal("produce-1m", Figure::CpuPerGb, 1.0 / 4.0),
    goal("produce-64k", Figure::RequestsPerS, 1.5),
    goal("produce-64k", Figure::CpuPerRequest, 1.0 / 5.0),
    goal("produce-16k", Figure::RequestsPerS, 3.0),
    goal("produce-16k", Figure::CpuPerRequest, 1.0 / 5.0),
    goal("produce-4k-1", Figure::RequestsPerS, 3.0),
    goal("produce-4k-1", Figure::CpuPerRequest, 1.0 / 4.0),
    goal("produce-4k-10", Figure::RequestsPerS, 3.0),
    goal("produce-4k-10", Figure::CpuPerRequest, 1.0 / 4.0),
    goal("produce-4k-100", Figure::RequestsPerS, 3.0),
    goal("produce-4k-100", Figure::CpuPerRequest, 1.0 / 5.0),
    goal("produce-4k-1000", Figure::RequestsPerS, 5.0),
    goal("produce-4k-1000", Figure::CpuPerRequest, 1.0 / 8.0),
    within("produce-4k-1000", "produce-4k-1", Figure::CpuPerRequest, 1.5),
    goal("produce-100b", Figure::RequestsPerS, 8.0),
    goal("produce-100b", Figure::CpuPerRequest, 1.0 / 12.0),
    goal("spread-100", Figure::RequestsPerS, 2.0),
    goal("spread-100", Figure::CpuPerRequest, 1.0 / 3.0),
    Goal { workload: "spread-100", figure: Figure::P999, bound: Bound::Itself(50e6) },
    within("first-writes", "spread-100", Figure::RequestsPerS, 0.5),
    goal("fetch-hot", Figure::MegabytesPerS, 3.0),
    goal("fetch-hot", Figure::CpuPerGb, 1.0 / 4.0),
    goal("fetch-large", Figure::MegabytesPerS, 1.2),
    goal("fetch-cold", Figure::MegabytesPerS, 3.0),
    goal("fetch-cold", Figure::CpuPerGb, 1.0 / 2.0),
    goal("end-to-end", Figure::P50, 1.0),
    tail_latency("end-to-end", Figure::P99),
    tail_latency("end-to-end", Figure::P999),
    goal("end-to-end", Figure::CpuPerRecord, 1.0 / 6.0),
    tail_latency("end-to-end-100", Figure::P99),
    tail_latency("end-to-end-100", Figure::P999),
    goal("end-to-end-100", Figure::CpuPerRecord, 1.0 / 8.0),
    goal("replicated-4k", Figure::RequestsPerS, 3.0),
    share("replicated-4k", Figure::RequestsPerS, 0.6),
    goal("replicated-4k", Figure::CpuPerRequest, 1.0 / 3.0),
    Goal { workload: "replicated-4k", figure: Figure::CpuPerRequest, bound: Bound::Itself(61.0) },
    goal("replicated-64k", Figure::MegabytesPerS, 1.0),
    goal("replicated-64k", Figure::CpuPerGb, 1.0 / 2.0),
    goal("replicated-1m", Figure::MegabytesPerS, 1.0),
    goal("replicated-1m", Figure::CpuPerGb, 1.0 / 2.0),
    goal("replicated-end-to-end", Figure::P99, 1.0 / 2.0),
    goal("write-cache-1m", Figure::MegabytesPerS, 1.5),
    goal("write-cache-64k", Figure::RequestsPerS, 2.0),
    goal("write-cache-4k-100", Figure::RequestsPerS, 4.0),
    goal("produce-fsync", Figure::RequestsPerS, 8.0),
    goal("produce-fsync-64k", Figure::RequestsPerS, 6.0),
    goal("produce-fsync-4k-100", Figure::RequestsPerS, 20.0),
    within("compaction", "compaction-idle", Figure::P99, 1.2),
    goal("tier-upload", Figure::MegabytesPerS, 2.0),
    goal("tier-upload", Figure::CpuPerGb, 1.0 / 2.0),
    goal("tier-replay", Figure::MegabytesPerS, 2.0),
    goal("tier-replay", Figure::CpuPerGb, 1.0 / 2.0),
    within("tier-produce", "tier-produce-off", Figure::P99, 1.2),
    within("tier-produce-down", "tier-produce-off", Figure::P99, 1.2),
    goal("group-commit", Figure::RequestsPerS, 5.0),
    goal("group-commit-fsync", Figure::RequestsPerS, 5.0),
    goal("group-commit-async", Figure::RequestsPerS, 5.0),
    goal("group-heartbeat", Figure::CpuPerRequest, 0.5),
    goal("group-rebalance", Figure::P99, 1.0),
    goal("transactions-1", Figure::RequestsPerS, 3.0),
    goal("transactions-1", Figure::CpuPerRequest, 1.0 / 3.0),
    goal("transactions-100", Figure::RequestsPerS, 3.0),
    goal("transactions-100", Figure::CpuPerRequest, 1.0 / 3.0),
    goal(ANY_LOAD, Figure::RssPeak, 1.0 / 3.0),
    goal(LIFE, Figure::StartS, 1.0 / 30.0),
    goal(LIFE, Figure::IdleRss, 1.0 / 6.0),
    goal(LIFE, Figure::CrashRestartS, 1.0 / 10.0),
];

/// A figure that differs by at most this share from the machine's limit meets its goal.
const NEAR_LIMIT: f64 = 0.1;

/// The pseudo-workload that measures start and restart.
pub(crate) const LIFE: &str = "start-and-restart";

/// A pseudo-workload that stands for a broker's highest figure over all workloads of the table. Workloads
/// that give the broker more than the default memory are left out.
const ANY_LOAD: &str = "any load";

const fn goal(workload: &'static str, figure: Figure, ratio: f64) -> Goal {
    Goal { workload, figure, bound: Bound::Ratio(ratio) }
}

const fn share(workload: &'static str, figure: Figure, share: f64) -> Goal {
    Goal { workload, figure, bound: Bound::Share(share) }
}

/// A goal for a high percentile of latency, whose limit is that percentile of one synced write.
const fn tail_latency(workload: &'static str, figure: Figure) -> Goal {
    Goal { workload, figure, bound: Bound::RatioOrShare(1.0 / 5.0, 1.5) }
}

const fn within(workload: &'static str, against: &'static str, figure: Figure, ratio: f64) -> Goal {
    Goal { workload, figure, bound: Bound::Within(against, ratio) }
}

/// A goal compared with the measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdict {
    pub(crate) goal: Goal,
    pub(crate) ours: Spread,
    /// Kafka's figure, or Odradek's in the reference workload that the goal names.
    other: Spread,
    pub(crate) ratio: Spread,
    /// The best figure that the hardware allows, if known.
    pub(crate) limit: Option<f64>,
    pub(crate) outcome: Outcome,
    /// Whether the disk was throttled in a workload that the figures come from.
    pub(crate) is_throttled: bool,
}

/// Whether a goal is met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Met,
    /// The bound is missed, but the machine allows little more, so the goal counts as met.
    AtLimit,
    Missed,
    /// A broker failed or returned wrong data, so the figures prove nothing.
    Faulty,
    /// The figure is a rate, and the disk was throttled.
    NotJudged,
}

/// The verdicts of a comparison on all goals.
#[derive(Debug)]
pub(crate) struct Judgement<'a> {
    /// The labels of the two compared brokers.
    pub(crate) ours: &'a str,
    pub(crate) theirs: &'a str,
    /// The verdict of every measured goal, in the table's order.
    pub(crate) verdicts: Vec<Verdict>,
}

impl Judgement<'_> {
    /// How many goals are met.
    pub(crate) fn met(&self) -> usize {
        self.verdicts.iter().filter(|verdict| verdict.outcome.is_met()).count()
    }

    /// What follows the count of met goals if some were not judged; otherwise empty.
    pub(crate) fn not_judged(&self) -> String {
        match self.verdicts.iter().filter(|it| it.outcome == Outcome::NotJudged).count() {
            0 => String::new(),
            count => format!(", and {count} not judged because the disk was throttled"),
        }
    }
}

impl Verdict {
    /// The figure's name, with its reference workload if it has one.
    pub(crate) fn name(&self) -> String {
        let figure = self.goal.figure;
        match self.goal.against() {
            None => figure.name().to_owned(),
            Some(load) => {
                format!("{} against {} in {load}", figure.name(), figure.show(self.other.median))
            }
        }
    }

    /// The mark of a row whose disk was throttled; otherwise empty.
    pub(crate) fn disk_mark(&self) -> &'static str {
        if self.is_throttled { " (disk throttled)" } else { "" }
    }

    /// Kafka's figure; `None` if the goal compares Odradek with itself.
    pub(crate) fn theirs(&self) -> Option<f64> {
        self.goal.against().is_none().then_some(self.other.median)
    }
}

impl Goal {
    /// Judges the goal by the results of the brokers with indexes `ours` and `theirs`. Returns
    /// `None` if it was not measured.
    fn judge(self, comparison: &Comparison, (ours, theirs): (usize, usize)) -> Option<Verdict> {
        if self.workload == ANY_LOAD {
            return self.judge_most(comparison, (ours, theirs));
        }
        let find = |name| comparison.workloads.iter().find(|c| c.workload == name);
        let compared = find(self.workload)?;
        let of = |run: &_| self.figure.of(run);
        let value = compared.figure(ours, of)?;
        let (other, ratio) = match self.against().map(find) {
            None => (compared.figure(theirs, of)?, compared.ratio((ours, theirs), of)?),
            Some(other) => {
                let other = other?.figure(ours, of)?;
                (other, Spread::of([value.median / other.median])?)
            }
        };
        let loads = [Some(compared), self.against().and_then(find)].into_iter().flatten();
        Some(self.verdict((value, other, ratio), compared.ceiling.as_ref(), loads))
    }

    /// Judges an [`ANY_LOAD`] goal by each broker's highest figure. All workloads of the table must
    /// have been run.
    fn judge_most(
        self,
        comparison: &Comparison,
        (ours, theirs): (usize, usize),
    ) -> Option<Verdict> {
        let find = |name| comparison.workloads.iter().find(|c| c.workload == name);
        let loads = workloads().into_iter().filter(|name| has_usual_memory(name)).map(find);
        let loads: Vec<&Compared> = loads.collect::<Option<_>>()?;
        let figure = |load: &Compared, broker| load.figure(broker, |run| self.figure.of(run));
        let most = |broker| {
            let figures = loads.iter().filter_map(|load| figure(load, broker));
            figures.max_by(|a, b| a.median.total_cmp(&b.median))
        };
        let (value, other) = (most(ours)?, most(theirs)?);
        let ratio = Spread::of([value.median / other.median])?;
        // Ignore workloads that could not run, for example for lack of permissions.
        let measured = loads.iter().copied().filter(|load| figure(load, ours).is_some());
        Some(self.verdict((value, other, ratio), None, measured))
    }

    /// The verdict on figures that were measured in `loads`.
    fn verdict<'a>(
        self,
        (ours, other, ratio): (Spread, Spread, Spread),
        ceiling: Option<&Ceiling>,
        loads: impl Iterator<Item = &'a Compared>,
    ) -> Verdict {
        let limit = ceiling.and_then(|ceiling| ceiling.of(self.figure));
        let loads: Vec<&Compared> = loads.collect();
        let is_throttled = loads.iter().any(|load| load.is_throttled());
        let outcome = match self.is_met(ours, ratio, limit) {
            _ if loads.iter().any(|load| !load.faults().is_empty()) => Outcome::Faulty,
            _ if is_throttled && self.figure.higher_is_better() => Outcome::NotJudged,
            true => Outcome::Met,
            false if ceiling.is_some_and(|it| self.is_at_limit(ours, it)) => Outcome::AtLimit,
            false => Outcome::Missed,
        };
        Verdict { goal: self, ours, other, ratio, limit, outcome, is_throttled }
    }

    fn is_met(self, value: Spread, ratio: Spread, limit: Option<f64>) -> bool {
        let has_share = |share| limit.is_some_and(|limit| self.keeps(value.median / limit, share));
        match self.bound {
            Bound::Ratio(bound) | Bound::Within(_, bound) => self.keeps(ratio.median, bound),
            Bound::Share(share) => has_share(share),
            Bound::RatioOrShare(bound, share) => {
                self.keeps(ratio.median, bound) || has_share(share)
            }
            Bound::Itself(bound) => self.keeps(value.median, bound),
        }
    }

    /// A limit that the broker beats by more than noise is no limit, and excuses nothing.
    fn is_at_limit(self, value: Spread, ceiling: &Ceiling) -> bool {
        let limit = ceiling.of(self.figure).filter(|_| !ceiling.is_of_one_stream(self.figure));
        let near = 1.0 - NEAR_LIMIT..=1.0 + NEAR_LIMIT;
        limit.is_some_and(|limit| near.contains(&(value.median / limit)))
    }

    /// The share of the limit from which on a figure is at the limit.
    fn near_limit(self) -> f64 {
        if self.figure.higher_is_better() { 1.0 - NEAR_LIMIT } else { 1.0 + NEAR_LIMIT }
    }

    fn keeps(self, value: f64, bound: f64) -> bool {
        if self.figure.higher_is_better() { value >= bound } else { value <= bound }
    }

    /// The reference workload, if the goal compares Odradek with itself.
    fn against(self) -> Option<&'static str> {
        match self.bound {
            Bound::Within(other, _) => Some(other),
            _ => None,
        }
    }

    /// The bound on the ratio, and the bound on the share of the machine's limit.
    pub(crate) fn bounds(self) -> (Option<f64>, f64) {
        match self.bound {
            Bound::Ratio(ratio) | Bound::Within(_, ratio) => (Some(ratio), self.near_limit()),
            Bound::Share(share) => (None, share),
            Bound::RatioOrShare(ratio, share) => (Some(ratio), share),
            Bound::Itself(_) => (None, self.near_limit()),
        }
    }

    /// The bound, formatted for display.
    pub(crate) fn bound(self) -> String {
        let sign = if self.figure.higher_is_better() { "≥" } else { "≤" };
        let show = |ratio: f64| match ratio < 0.5 {
            true => format!("1/{}", (1.0 / ratio).round()),
            false => ratio.to_string(),
        };
        match self.bound {
            Bound::Itself(bound) => format!("{sign} {}", self.figure.show(bound)),
            Bound::Share(share) => format!("{sign} {share} × the limit"),
            Bound::RatioOrShare(ratio, share) => {
                format!("{sign} {}, or {share} × the limit", show(ratio))
            }
            Bound::Ratio(ratio) | Bound::Within(_, ratio) => format!("{sign} {}", show(ratio)),
        }
    }
}

impl Outcome {
    pub(crate) fn is_met(self) -> bool {
        matches!(self, Self::Met | Self::AtLimit)
    }

    /// The outcome as shown in the table.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Met => "met",
            Self::AtLimit => "met at the limit",
            Self::Missed => "not met",
            Self::Faulty => "faults",
            Self::NotJudged => "not judged",
        }
    }
}

/// The workloads of the table, each once, in order: those with a goal, and those that a goal refers
/// to.
pub(crate) fn workloads() -> Vec<&'static str> {
    let mut names: Vec<&str> = Vec::new();
    for name in GOALS.iter().flat_map(|goal| [Some(goal.workload), goal.against()]).flatten() {
        if name != ANY_LOAD && !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Whether a workload runs on a single broker with the default cache size.
fn has_usual_memory(workload: &str) -> bool {
    Workload::load(workload).is_ok_and(|workload| {
        workload.nodes == 1
            && !workload
                .brokers
                .values()
                .flatten()
                .any(|setting| setting.starts_with("odradek.cache"))
    })
}

/// Judges a comparison of Odradek with Apache Kafka by the goals. Returns `None` if other brokers
/// were compared, or if no workload of the table was measured.
pub(crate) fn judge(comparison: &Comparison) -> Option<Judgement<'_>> {
    let find = |name| comparison.software.iter().position(|software| software == name);
    let (ours, theirs) = (find(ODRADEK)?, find(KAFKA)?);
    let verdicts = GOALS.iter().filter_map(|goal| goal.judge(comparison, (ours, theirs)));
    let verdicts: Vec<_> = verdicts.collect();
    (!verdicts.is_empty()).then(|| Judgement {
        ours: &comparison.brokers[ours],
        theirs: &comparison.brokers[theirs],
        verdicts,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cost::Cost;
    use crate::measure::Percentiles;
    use crate::report::{html, markdown, table};
    use crate::result::{LoadResult, RunResult};
    use crate::verify::Tally;

    #[test]
    fn every_goal_has_its_workload() {
        for name in workloads().into_iter().filter(|name| *name != LIFE) {
            Workload::load(name).expect("a workload of the table");
        }
    }

    #[test]
    fn the_table_measures_what_a_goal_is_held_against() {
        let names = workloads();
        for goal in GOALS.iter().filter(|goal| goal.workload != ANY_LOAD) {
            let other = goal.against().unwrap_or(goal.workload);
            assert_eq!(names.iter().filter(|name| **name == other).count(), 1, "{other}");
        }
    }

    /// A comparison of one workload on two brokers, each labelled with its kind.
    fn compared(workload: &str, software: [&str; 2], loads: [LoadResult; 2]) -> Comparison {
        let run = |load| RunResult { seconds: 1.0, loads: vec![load], ..RunResult::default() };
        let brokers = software.map(str::to_owned).to_vec();
        let workloads = vec![Compared {
            workload: workload.to_owned(),
            rounds: vec![loads.map(run).to_vec()],
            ..Compared::default()
        }];
        Comparison { software: brokers.clone(), brokers, workloads, ..Comparison::default() }
    }

    /// A result of `requests` requests, and as many megabytes, per second.
    fn rate(requests: u64) -> LoadResult {
        LoadResult { requests, bytes: requests * 1_000_000, ..LoadResult::default() }
    }

    fn outcome(comparison: &Comparison) -> Outcome {
        judge(comparison).expect("they are Odradek and Kafka").verdicts[0].outcome
    }

    const BOTH: [&str; 2] = [ODRADEK, KAFKA];

    #[test]
    fn goals_are_for_odradek_against_kafka_whoever_comes_first() {
        let of = |software, rates: [u64; 2]| compared("produce-64k", software, rates.map(rate));
        let (ahead, behind) = (of(BOTH, [500, 100]), of([KAFKA, ODRADEK], [100, 140]));
        for (comparison, ratio, met) in [(&ahead, 5.0, 1), (&behind, 1.4, 0)] {
            let judged = judge(comparison).expect("they are Odradek and Kafka");
            assert_eq!((judged.ours, judged.theirs), (ODRADEK, KAFKA));
            assert_eq!((judged.verdicts[0].ratio.median, judged.met()), (ratio, met));
        }
        assert!(judge(&of([ODRADEK, ODRADEK], [500, 100])).is_none());
        assert!(judge(&of([KAFKA, "other"], [500, 100])).is_none());
    }

    #[test]
    fn a_broker_that_lies_meets_no_goal() {
        let mut comparison = compared("produce-64k", BOTH, [500, 100].map(rate));
        assert_eq!(outcome(&comparison), Outcome::Met);
        comparison.workloads[0].rounds[0][0].truth = Some(Tally { lost: 1, ..Tally::default() });
        assert_eq!(outcome(&comparison), Outcome::Faulty);
        assert_eq!(judge(&comparison).expect("as before").met(), 0);
    }

    #[test]
    fn a_throttled_disk_is_marked_and_judges_no_rate() {
        let mut comparison = compared("produce-64k", BOTH, [500, 100].map(rate));
        for (first, last, expected) in [
            (900.0, 500.0, Outcome::Met),
            (2_000.0, 900.0, Outcome::NotJudged),
            (250.0, 250.0, Outcome::NotJudged),
        ] {
            let load = &mut comparison.workloads[0];
            load.first_disk_mb_s = Some(first);
            for (run, (after, cpu_s)) in load.rounds[0].iter_mut().zip([(900.0, 1.0), (last, 2.0)])
            {
                run.disk_mb_s = Some([900.0, after]);
                run.broker_cost = Some(Cost { cpu_s, ..Cost::default() });
            }
            assert_eq!(outcome(&comparison), expected, "{first} MB/s, then {last}");
        }
        let judged = judge(&comparison).expect("they are Odradek and Kafka");
        assert_eq!(
            (judged.verdicts[1].outcome, judged.met()),
            (Outcome::Met, 1),
            "CPU time counts"
        );
        let text = table::goals(&judged) + &table::compared(&comparison, &comparison.workloads[0]);
        for report in [text, markdown::page(&comparison, &judged), html::page(&comparison)] {
            assert_eq!(report.matches("(disk throttled)").count(), 2, "{report}");
            assert!(report.contains("and 1 not judged") && report.contains("250–900"), "{report}");
        }
    }

    #[test]
    fn a_bound_may_be_an_absolute_one() {
        for (ms, theirs, expected) in [(49, 50, Outcome::Met), (51, 5_000, Outcome::Missed)] {
            let load = |ms: u64| {
                let latency = Percentiles { count: 1, p999: ms * 1_000_000, ..Default::default() };
                LoadResult { latency, ..LoadResult::default() }
            };
            let comparison = compared("spread-100", BOTH, [ms, theirs].map(load));
            assert_eq!(outcome(&comparison), expected, "{ms} ms");
        }
    }

    #[test]
    fn what_is_held_against_another_load_of_ours_says_nothing_of_theirs() {
        let mut comparison = compared("spread-100", BOTH, [400, 100].map(rate));
        comparison.workloads.extend(compared("first-writes", BOTH, [300, 77].map(rate)).workloads);
        let text = table::goals(&judge(&comparison).expect("they are Odradek and Kafka"));
        let row = text.lines().find(|line| line.starts_with("first-writes")).expect("a goal");
        let row = row.split_whitespace().collect::<Vec<_>>().join(" ");
        let expected = "first-writes requests/s against 400 in spread-100 300 0.75 ≥ 0.5 met";
        assert_eq!(row, expected);
    }

    #[test]
    fn memory_is_the_most_of_all_loads_with_the_usual_cache() {
        let load = |(at, name): (u64, &str)| {
            // Memory grows along the table, and is highest in the load with a larger cache.
            let ours = if name == "fetch-large" { 8_000 } else { 100 + at };
            let mut compared = compared(name, BOTH, [1, 1].map(rate));
            for (run, mb) in compared.workloads[0].rounds[0].iter_mut().zip([ours, 1_000 - at]) {
                run.broker_cost = Some(Cost { rss_peak: mb * 1_000_000, ..Cost::default() });
            }
            compared
        };
        let mut table = (0..).zip(workloads()).map(load);
        let mut comparison = table.next().expect("the first load");
        let memory = |comparison: &Comparison| {
            let verdicts = judge(comparison).expect("they are Odradek and Kafka").verdicts;
            let memory = verdicts.into_iter().find(|it| it.goal.workload == ANY_LOAD)?;
            Some((memory.ours.median, memory.other.median, memory.outcome))
        };
        assert_eq!(memory(&comparison), None, "not all were measured");
        comparison.workloads.extend(table.flat_map(|load| load.workloads));
        let last_load = workloads().len() as f64 - 2.0;
        assert_eq!(memory(&comparison), Some((100.0 + last_load, 1_000.0, Outcome::Met)));
        comparison.workloads[1].rounds[0][0].truth = Some(Tally { lost: 1, ..Tally::default() });
        let faulty = Some((100.0 + last_load, 1_000.0, Outcome::Faulty));
        assert_eq!(memory(&comparison), faulty, "a load that lost records hides no memory");
        comparison.workloads[1].rounds.clear();
        comparison.workloads[1].failed = Some("needs root".to_owned());
        assert_eq!(memory(&comparison), Some((100.0 + last_load, 1_000.0, Outcome::Met)));
    }

    #[test]
    fn who_reads_as_fast_as_the_disk_need_not_be_three_times_as_fast() {
        let mut comparison = compared("fetch-cold", BOTH, [950, 900].map(rate));
        assert_eq!(outcome(&comparison), Outcome::Missed);
        for (mb_s, expected) in [(1_000.0, Outcome::AtLimit), (1_100.0, Outcome::Missed)] {
            let ceiling = Ceiling { mb_s: Some(mb_s), ..Ceiling::default() };
            comparison.workloads[0].ceiling = Some(ceiling);
            assert_eq!(outcome(&comparison), expected, "of {mb_s} MB/s");
            assert_eq!(judge(&comparison).expect("as before").met(), usize::from(mb_s == 1_000.0));
        }
    }

    #[test]
    fn a_limit_that_a_broker_can_beat_excuses_nothing() {
        let mut comparison = compared("fetch-hot", BOTH, [2_759, 2_162].map(rate));
        for (what, mb_s, expected) in [
            ("disk read, 1MiB", 2_700.0, Outcome::AtLimit),
            ("disk read, 1MiB", 1_942.0, Outcome::Missed),
            ("loopback stream, 1MiB writes", 2_800.0, Outcome::Missed),
        ] {
            let ceiling = Ceiling { what: what.to_owned(), mb_s: Some(mb_s), ..Ceiling::default() };
            comparison.workloads[0].ceiling = Some(ceiling);
            assert_eq!(outcome(&comparison), expected, "{what}: {mb_s} MB/s");
        }
    }

    #[test]
    fn a_share_of_the_limit_is_not_met_by_being_faster_than_kafka() {
        let mut comparison = compared("produce-1m", BOTH, [900, 10].map(rate));
        for (mb_s, expected) in
            [(None, Outcome::Missed), (Some(1_001.0), Outcome::Missed), (Some(999.0), Outcome::Met)]
        {
            comparison.workloads[0].ceiling = Some(Ceiling { mb_s, ..Ceiling::default() });
            assert_eq!(outcome(&comparison), expected, "of {mb_s:?} MB/s");
        }
    }

    #[test]
    fn a_latency_near_the_limit_meets_its_goal() {
        let load = |ns| {
            let latency = Percentiles { count: 1, p50: ns, p99: ns, ..Percentiles::default() };
            LoadResult { latency, ..LoadResult::default() }
        };
        for (ns, expected) in [
            (109, [Outcome::AtLimit, Outcome::Met]),
            (149, [Outcome::Missed, Outcome::Met]),
            (151, [Outcome::Missed, Outcome::Missed]),
        ] {
            let mut comparison = compared("end-to-end", BOTH, [ns, 50].map(load));
            let ceiling = Ceiling { p50_ns: Some(100), p99_ns: Some(100), ..Ceiling::default() };
            comparison.workloads[0].ceiling = Some(ceiling);
            let verdicts = judge(&comparison).expect("they are Odradek and Kafka").verdicts;
            assert_eq!([verdicts[0].outcome, verdicts[1].outcome], expected, "{ns} ns");
        }
    }

    #[test]
    fn bounds_read_as_in_the_table() {
        let bound = |workload, figure| {
            let found = GOALS.iter().find(|it| it.workload == workload && it.figure == figure);
            found.expect("a goal").bound()
        };
        assert_eq!(bound("produce-1m", Figure::MegabytesPerS), "≥ 0.9 × the limit");
        assert_eq!(bound("produce-1m", Figure::CpuPerGb), "≤ 1/4");
        assert_eq!(bound("fetch-cold", Figure::CpuPerGb), "≤ 0.5");
        assert_eq!(bound("spread-100", Figure::P999), "≤ 50ms");
        assert_eq!(bound("fetch-cold", Figure::MegabytesPerS), "≥ 3");
        assert_eq!(bound("end-to-end", Figure::P999), "≤ 1/5, or 1.5 × the limit");
    }
}

//! Tables of plain text.

use hdrhistogram::Histogram;

use super::cluster::{self, Table};
use super::verdict;
use crate::columns::render;
use crate::compare::{ComparedWorkload, Comparison, Spread, disk_rates};
use crate::figure::Figure;
use crate::goals::{self, Judgement, Verdict};
use crate::measure::Percentiles;
use crate::result::{Direction, LoadResult, Pause, RunResult};
use crate::units::{counted, digits, nanos};
use crate::verify::Tally;

/// The summary of one run, for standard output.
pub(crate) fn run(result: &RunResult) -> String {
    let verdict = result.verdict.as_ref().map(|it| format!("{}\n{}\n\n", it.outcome, it.reason));
    let mut out = format!(
        "{}{} on {}: {}\n{} s measured\n\n",
        verdict.unwrap_or_default(),
        result.workload,
        result.broker,
        result.about,
        digits(result.seconds)
    );
    out += &spaced(load_rows(result));
    out += &costs(result);
    out.extend(cluster::nodes(&result.observed).map(spaced));
    out.extend(cluster::drives(&result.observed).map(spaced));
    for line in cluster::notes(&result.observed).into_iter().chain(findings(result)) {
        out += &format!("{line}\n");
    }
    for fault in result.faults() {
        out += &format!("FAULT  {fault}\n");
    }
    out
}

/// A table with an empty line after it.
fn spaced((head, rows): Table) -> String {
    render(&head.iter().map(String::as_str).collect::<Vec<_>>(), &rows) + "\n"
}

/// A row for each load of a run.
pub(super) fn load_rows(result: &RunResult) -> Table {
    let head =
        ["load", "requests/s", "records/s", "MB/s", "p50", "p90", "p99", "p99.9", "max", "errors"];
    let rows = result.loads.iter().map(|load| load_row(load, result.seconds));
    (head.map(str::to_owned).into(), rows.collect())
}

/// Sentences about a run's rate, its retries and its verification.
pub(super) fn findings(result: &RunResult) -> Vec<String> {
    let mut lines: Vec<_> = result.shortfall().iter().map(|it| it.trim_end().to_owned()).collect();
    if let Some(stolen) = result.stolen.filter(|stolen| *stolen >= STOLEN_MIN) {
        lines.push(format!(
            "The host took {} % of the CPUs' time away: the figures are not this machine's best.",
            digits(stolen * 100.0)
        ));
    }
    lines.extend(result.loads.iter().filter_map(retries));
    for load in &result.loads {
        let (of, name) = (load.seen.as_ref(), &load.name);
        let by = if name == "consume" { String::new() } else { format!(" of the load {name}") };
        lines.extend(of.map(|seen| verified(seen, "consumed record", &by)));
    }
    if let Some(tally) = &result.truth {
        let part = match (tally.complete, tally.records_checked < tally.records) {
            (true, _) => "",
            (false, true) => " from both ends of each partition",
            (false, false) => ", but older ones were already deleted",
        };
        lines.push(verified(tally, "stored record", &format!(" by reading them back{part}")));
    }
    lines
}

/// What a load had to try again, and how long it paused.
fn retries(load: &LoadResult) -> Option<String> {
    let each = load.retries.iter().map(|(what, count)| format!("{count} × {what}"));
    let mut line =
        format!("The load {} retried after {}.", load.name, each.collect::<Vec<_>>().join(", "));
    line.extend(load.longest_pause.map(|Pause { length_ns, at_s }| match at_s < 0.0 {
        true => format!(" Its longest pause, of {}, began in the warm-up.", nanos(length_ns)),
        false => format!(" Its longest pause, of {}, began after {at_s:.1} s.", nanos(length_ns)),
    }));
    (!load.retries.is_empty()).then_some(line)
}

/// How many records were checked, and the faults found.
fn verified(tally: &Tally, noun: &str, how: &str) -> String {
    let Tally { lost, duplicated, reordered, corrupted, resent, .. } = tally;
    let part = match tally.records_checked >= tally.records {
        true => "all".to_owned(),
        false => format!("{} of", digits(tally.records_checked as f64)),
    };
    let resent = (*resent > 0).then(|| {
        format!(" Retries without idempotence repeated or delayed {resent}, as they would for any client.")
    });
    format!(
        "Verified {part} {}{how}: {lost} lost, {duplicated} duplicated, {reordered} reordered, \
         {corrupted} corrupted.{}",
        counted(tally.records, noun),
        resent.unwrap_or_default()
    )
}

fn load_row(load: &LoadResult, seconds: f64) -> Vec<String> {
    let (requests, records, mb) = load.rates(seconds);
    let latency = &load.latency;
    let errors = load.errors.values().sum::<u64>() + load.outstanding;
    let mut row = vec![load_name(load), digits(requests), digits(records), digits(mb)];
    row.extend([latency.p50, latency.p90, latency.p99, latency.p999, latency.max].map(|ns| {
        match latency.count {
            0 => "-".to_owned(),
            _ => nanos(ns),
        }
    }));
    row.push(errors.to_string());
    row
}

/// The load's name, marked if its latency is end to end.
fn load_name(load: &LoadResult) -> String {
    match (load.direction, load.end_to_end) {
        (Direction::Consume, true) => format!("{} (end to end)", load.name),
        _ => load.name.clone(),
    }
}

/// The header and rows of a workload's figures on all brokers. If the workload has a ceiling, adds
/// it and each broker's share of it.
pub(crate) fn figures(
    comparison: &Comparison,
    compared: &ComparedWorkload,
) -> (Vec<String>, Vec<Vec<String>>) {
    let brokers = &comparison.brokers;
    let others = 1..brokers.len();
    let first = brokers.first().map_or("", String::as_str);
    let mut head = vec!["figure".to_owned()];
    head.extend(brokers.iter().cloned());
    head.extend(others.clone().map(|other| format!("{first} / {}", brokers[other])));
    if compared.ceiling.is_some() {
        head.push("limit".to_owned());
        head.extend(brokers.iter().map(|broker| format!("{broker} / limit")));
    }
    let row = |figure: &Figure| {
        let of = |run: &RunResult| figure.of(run);
        let mut row = vec![figure.name().to_owned()];
        let values: Vec<_> = (0..brokers.len()).map(|at| compared.figure(at, of)).collect();
        values.iter().any(Option::is_some).then(|| {
            let show =
                |value: &Option<Spread>| value.map_or("-".to_owned(), |v| figure.show(v.median));
            row.extend(values.iter().map(show));
            let ratio = |other| compared.ratio((0, other), of).map_or("-".to_owned(), spread);
            row.extend(others.clone().map(ratio));
            if let Some(limit) = compared.ceiling.as_ref().and_then(|ceiling| ceiling.of(*figure)) {
                row.push(figure.show(limit));
                row.extend(values.iter().map(|value| share(value.map(|v| v.median), limit)));
            }
            row
        })
    };
    let first = compared.rounds.first().and_then(|round| round.first());
    let usual = first.map_or(Figure::USUAL.to_vec(), Figure::of_run);
    let figures = usual.iter().chain(Figure::OF_LIFE);
    let mut rows: Vec<_> = figures.filter_map(row).collect();
    rows.extend(pause(comparison, compared));
    rows.extend(in_kernel(comparison, compared));
    rows.extend(checked(comparison, compared));
    rows.extend(stolen(comparison, compared));
    rows.extend(restless(comparison, compared));
    rows.iter_mut().for_each(|row| row.resize(head.len(), String::new()));
    (head, rows)
}

/// The header and rows of each load's median results on each broker. `None` for a single load,
/// which the figures already describe.
pub(crate) fn loads(
    comparison: &Comparison,
    compared: &ComparedWorkload,
) -> Option<(Vec<String>, Vec<Vec<String>>)> {
    let loads = &compared.rounds.first()?.first()?.loads;
    let names = ["load", "broker"].into_iter().chain(LOAD_COLUMNS.map(|(name, ..)| name));
    let head = names.map(str::to_owned).collect();
    let mut rows = Vec::new();
    for (number, load) in loads.iter().enumerate() {
        for (broker, label) in comparison.brokers.iter().enumerate() {
            let name = if broker == 0 { load_name(load) } else { String::new() };
            let cells = LOAD_COLUMNS.map(|(_, pick, show)| {
                let of = |run: &RunResult| pick(run.loads.get(number)?, run.seconds);
                compared.figure(broker, of).map_or("-".to_owned(), |spread| show(spread.median))
            });
            rows.push([name, label.clone()].into_iter().chain(cells).collect());
        }
    }
    (loads.len() > 1).then_some((head, rows))
}

/// A column of the loads table: its name, its value for a load and a duration, and its formatter.
type LoadColumn = (&'static str, fn(&LoadResult, f64) -> Option<f64>, fn(f64) -> String);

const LOAD_COLUMNS: [LoadColumn; 6] = [
    ("requests/s", |load, seconds| Some(load.rates(seconds).0), digits),
    ("records/s", |load, seconds| Some(load.rates(seconds).1), digits),
    ("MB/s", |load, seconds| Some(load.rates(seconds).2), digits),
    ("p50", |load, _| some_latency(load).map(|of| of.p50 as f64), |ns| nanos(ns as u64)),
    ("p99", |load, _| some_latency(load).map(|of| of.p99 as f64), |ns| nanos(ns as u64)),
    ("p99.9", |load, _| some_latency(load).map(|of| of.p999 as f64), |ns| nanos(ns as u64)),
];

fn some_latency(load: &LoadResult) -> Option<&Percentiles> {
    Some(&load.latency).filter(|latency| latency.count > 0)
}

/// A figure as a share of its limit.
fn share(value: Option<f64>, limit: f64) -> String {
    value.map_or("-".to_owned(), |value| digits(value / limit))
}

/// A row with the CPU steal time, if it was significant, because it makes a run less reliable.
fn stolen(comparison: &Comparison, compared: &ComparedWorkload) -> Option<Vec<String>> {
    let most = |number| compared.figure(number, |run| run.stolen).map(|share| share.max);
    let shares: Vec<_> = (0..comparison.brokers.len()).map(most).collect();
    let some = shares.iter().flatten().any(|share| *share >= STOLEN_MIN);
    some.then(|| percent_row("stolen CPU, at most", &shares))
}

/// A row with each broker's longest pause in any round.
fn pause(comparison: &Comparison, compared: &ComparedWorkload) -> Option<Vec<String>> {
    let of = |run: &RunResult| Some(run.longest_pause()?.length_ns as f64);
    let all: Vec<_> = (0..comparison.brokers.len()).map(|at| compared.figure(at, of)).collect();
    let cells = all.iter().map(|it| it.map_or("-".to_owned(), |it| nanos(it.max as u64)));
    let row = std::iter::once("longest pause".to_owned()).chain(cells).collect();
    all.iter().any(Option::is_some).then_some(row)
}

/// A row with the kernel's share of each broker's CPU time.
fn in_kernel(comparison: &Comparison, compared: &ComparedWorkload) -> Option<Vec<String>> {
    let share = |number| compared.figure(number, |run| run.broker_cost?.kernel_share());
    let shares: Vec<_> =
        (0..comparison.brokers.len()).map(|number| share(number).map(|of| of.median)).collect();
    shares.iter().any(Option::is_some).then(|| percent_row("CPU in the kernel", &shares))
}

/// A row that marks the brokers whose runs began while the disk was still busy, if there were any.
fn restless(comparison: &Comparison, compared: &ComparedWorkload) -> Option<Vec<String>> {
    let was_busy = |number| {
        let mut runs = compared.rounds.iter().filter_map(|round| round.get(number));
        runs.any(|run: &RunResult| run.disk_rested == Some(false))
    };
    let busy: Vec<bool> = (0..comparison.brokers.len()).map(was_busy).collect();
    busy.contains(&true).then(|| {
        let cells = busy.iter().map(|busy| if *busy { "yes" } else { "no" }.to_owned());
        std::iter::once("disk busy before".to_owned()).chain(cells).collect()
    })
}

/// A row with the share of records that was verified, in the round where it was lowest.
fn checked(comparison: &Comparison, compared: &ComparedWorkload) -> Option<Vec<String>> {
    let least = |number| compared.figure(number, RunResult::checked).map(|share| share.min);
    let shares: Vec<_> = (0..comparison.brokers.len()).map(least).collect();
    shares.iter().any(Option::is_some).then(|| percent_row("records checked", &shares))
}

fn percent_row(name: &str, shares: &[Option<f64>]) -> Vec<String> {
    let show = |share: f64| format!("{} %", digits(share * 100.0));
    let cells = shares.iter().map(|share| share.map_or("-".to_owned(), show));
    std::iter::once(name.to_owned()).chain(cells).collect()
}

/// The disk's lowest and highest rate in each round, if it was measured.
pub(super) fn disk(compared: &ComparedWorkload) -> Option<String> {
    let first = digits(compared.first_disk_mb_s?);
    let rounds = compared.rounds.iter().filter_map(|round| disk_rates(round.iter()));
    let rounds: Vec<_> =
        rounds.map(|it| format!("{}–{}", digits(it.min), digits(it.max))).collect();
    let mark = if compared.is_throttled() { ": throttled" } else { "" };
    (!rounds.is_empty())
        .then(|| format!("{} MB/s, against {first} at first{mark}", rounds.join(", ")))
}

pub(super) const LIMIT_MEANS: &str = "The limit is what this machine's disk or network reached \
    without a broker, in the test named above. A column \"/ limit\" divides a broker's figure by it.";
pub(super) const THROTTLED_MEANS: &str = "The disk was throttled: in a short test between the runs, it \
    wrote less than half as fast as usual, as cloud disks do after a burst. Rates may show the disk \
    and not the broker, so repeat the comparison later.";

/// Steal time below this share is not reported.
pub(super) const STOLEN_MIN: f64 = 0.01;

/// The report of one workload in a comparison, for standard output.
pub(crate) fn compared(comparison: &Comparison, compared: &ComparedWorkload) -> String {
    let (head, rows) = figures(comparison, compared);
    let head: Vec<&str> = head.iter().map(String::as_str).collect();
    let rounds = counted(compared.rounds.len(), "round");
    let verdict = verdict::compared(&comparison.brokers, compared);
    let mut out = verdict.map(|sentences| sentences.join("\n") + "\n\n").unwrap_or_default();
    out += &format!("{}: {} ({rounds})\n\n", compared.workload, compared.about);
    if !rows.is_empty() {
        out += &render(&head, &rows);
        out.extend(compared.ceiling.as_ref().map(ToString::to_string));
        if compared.ceiling.is_some() {
            out += &format!("{LIMIT_MEANS}\n");
        }
    }
    if let Some(disk) = disk(compared) {
        out += &format!("disk in each round: {disk}\n");
        if compared.is_throttled() {
            out += &format!("{THROTTLED_MEANS}\n");
        }
    }
    if let Some((head, rows)) = loads(comparison, compared) {
        let head: Vec<&str> = head.iter().map(String::as_str).collect();
        out += &format!("\n{}", render(&head, &rows));
    }
    out.extend(compared.rounds.iter().flatten().filter_map(RunResult::shortfall));
    for run in compared.rounds.iter().flatten() {
        out.extend(
            run.loads.iter().filter_map(retries).map(|it| format!("{}: {it}\n", run.broker)),
        );
    }
    for fault in compared.faults() {
        out += &format!("FAULT  {fault}\n");
    }
    out
}

/// For each broker, the ratios between two measured workloads that a goal compares; empty if there are none.
pub(crate) fn pairs(comparison: &Comparison) -> String {
    let find = |name| comparison.workloads.iter().find(|it| it.workload == name);
    let row = |goal: &goals::Goal| {
        let (own, other) = (find(goal.workload)?, find(goal.against()?)?);
        let cell = |broker| {
            let median = |load: &ComparedWorkload| {
                Some(load.figure(broker, |run| goal.figure.of(run))?.median)
            };
            let value = median(own).zip(median(other)).map(|(own, other)| own / other);
            value.map_or("-".to_owned(), |value| beside(value, goal.bounds().0))
        };
        let mut row = vec![format!("{} / {}", own.workload, other.workload)];
        row.push(goal.figure.name().to_owned());
        row.extend((0..comparison.brokers.len()).map(cell));
        row.push(goal.bound());
        Some(row)
    };
    let rows: Vec<_> = goals::GOALS.iter().filter_map(row).collect();
    let brokers = comparison.brokers.iter().map(String::as_str);
    let head: Vec<_> = ["loads", "figure"].into_iter().chain(brokers).chain(["goal"]).collect();
    if rows.is_empty() { String::new() } else { render(&head, &rows) }
}

/// The table of all measured goals.
pub(crate) fn goals(judged: &Judgement<'_>) -> String {
    let mut last = "";
    let rows: Vec<_> = judged
        .verdicts
        .iter()
        .map(|v| {
            let load = if v.goal.workload == last { "" } else { v.goal.workload };
            last = v.goal.workload;
            vec![
                load.to_owned(),
                v.name(),
                v.goal.figure.show(v.ours.median),
                v.theirs().map_or(String::new(), |theirs| v.goal.figure.show(theirs)),
                goal_ratio(v),
                v.limit.map_or(String::new(), |limit| v.goal.figure.show(limit)),
                goal_share(v),
                v.goal.bound(),
                v.outcome.name().to_owned() + v.disk_mark(),
            ]
        })
        .collect();
    let of_limit = format!("{} / limit", judged.ours);
    let head =
        ["load", "figure", judged.ours, judged.theirs, "ratio", "limit", &of_limit, "goal", ""];
    let table = render(&head, &rows);
    format!(
        "{table}\n{} of {} goals met{}\n",
        judged.met(),
        judged.verdicts.len(),
        judged.not_judged()
    )
}

/// Formats a goal's measured ratio.
pub(crate) fn goal_ratio(verdict: &Verdict) -> String {
    with_extremes(beside(verdict.ratio.median, verdict.goal.bounds().0), verdict.ratio)
}

/// Odradek's figure as a share of the machine's limit, if that is known.
pub(crate) fn goal_share(verdict: &Verdict) -> String {
    let share = verdict.limit.map(|limit| verdict.ours.median / limit);
    share.map_or(String::new(), |share| beside(share, Some(verdict.goal.bounds().1)))
}

/// Formats a ratio with enough digits to show on which side of its bound it is.
fn beside(value: f64, bound: Option<f64>) -> String {
    let usual = ratio(value);
    let Some(bound) = bound else { return usual };
    let tells = |text: &String| {
        // A value with thousands separators does not parse, but is not near any bound.
        let shown = text.parse::<f64>().ok();
        shown.is_none_or(|shown| shown.total_cmp(&bound) == value.total_cmp(&bound))
    };
    let longer = (3..=6).map(|places| format!("{value:.places$}"));
    std::iter::once(usual.clone()).chain(longer).find(tells).unwrap_or(usual)
}

/// Formats a ratio with its range over the rounds.
fn spread(of: Spread) -> String {
    with_extremes(ratio(of.median), of)
}

fn with_extremes(median: String, of: Spread) -> String {
    match of.min == of.max {
        true => median,
        false => format!("{median} ({}–{})", ratio(of.min), ratio(of.max)),
    }
}

fn ratio(value: f64) -> String {
    match value {
        value if value < 0.1 => format!("{value:.3}"),
        value => digits(value),
    }
}

/// The columns of [`latency_row`].
pub(crate) const LATENCY_HEAD: &[&str] =
    &["load", "count", "mean", "p50", "p90", "p99", "p99.9", "p99.99", "max"];

/// A table row with the percentiles of a latency histogram.
pub(crate) fn latency_row(name: &str, histogram: &Histogram<u64>) -> Vec<String> {
    let of = Percentiles::of(histogram);
    let mut row = vec![name.to_owned(), digits(of.count as f64), nanos(of.mean as u64)];
    row.extend([of.p50, of.p90, of.p99, of.p999, of.p9999, of.max].map(nanos));
    row
}

fn costs(result: &RunResult) -> String {
    let head = [
        "process",
        "cores",
        "s/GB",
        "us/request",
        "us/record",
        "RSS MB",
        "peak MB",
        "switches/s",
        Figure::DiskPerByte.name(),
    ];
    let mut rows = Vec::new();
    if let (Some(cost), Some(cpu)) = (&result.broker_cost, result.cpu()) {
        let switches = (cost.switches_voluntary + cost.switches_involuntary) as f64;
        rows.push(vec![
            "broker".to_owned(),
            digits(cost.cores),
            digits(cpu.s_per_gb),
            digits(cpu.us_per_request),
            digits(cpu.us_per_record),
            digits(cost.rss as f64 / 1e6),
            digits(cost.rss_peak as f64 / 1e6),
            digits(switches / result.seconds),
            digits(cpu.disk_per_byte),
        ]);
    }
    let load = &result.load_cost;
    let requests = result.loads.iter().map(|load| load.requests).sum::<u64>();
    let bytes = result.loads.iter().map(|load| load.bytes).sum::<u64>();
    rows.push(vec![
        "load".to_owned(),
        digits(load.cores),
        if bytes == 0 { String::new() } else { digits(load.cpu_s * 1e9 / bytes as f64) },
        digits(load.cpu_s * 1e6 / (requests.max(1)) as f64),
        String::new(),
        digits(load.rss as f64 / 1e6),
        digits(load.rss_peak as f64 / 1e6),
        String::new(),
        String::new(),
    ]);
    format!("{}\n", render(&head, &rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_near_its_goal_shows_whether_it_is_met() {
        for (ratio, bound, shown) in [
            (0.204, 1.0 / 5.0, "0.204"),
            (0.1996, 1.0 / 5.0, "0.1996"),
            (0.2, 1.0 / 5.0, "0.2"),
            (0.264, 1.0 / 5.0, "0.26"),
            (0.0334, 1.0 / 30.0, "0.0334"),
            (3.998, 4.0, "3.998"),
            (1234.5, 4.0, "1 235"),
        ] {
            assert_eq!(beside(ratio, Some(bound)), shown);
        }
        assert_eq!(beside(0.204, None), "0.2");
    }
}

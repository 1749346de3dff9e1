//! `odradek perf saturate`: its options, and what it prints.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Args;

use super::shape::{DEFAULT_WORKLOAD, ShapeArgs};
use super::{ClusterArgs, MeasureArgs, OutputArgs, single};
use crate::figure::main_load;
use crate::report::html::{self, Step};
use crate::report::table;
use crate::result::{Bottleneck, RunResult};
use crate::saturate::{Bound, search};
use crate::units::{Span, digits, nanos};
use crate::verdict::limit_of;
use crate::workload::Workload;

/// `odradek perf saturate`.
#[derive(Debug, Args)]
#[command(mut_arg("rate", |arg| arg.help("Records per second at which the search starts [default: 10000]")))]
pub struct SaturateArgs {
    /// Name of a workload with a rate, or a file; the search starts at that rate.
    #[arg(default_value = DEFAULT_WORKLOAD)]
    workload: String,
    /// For a .yaml workload of the OpenMessaging Benchmark: a file of its Kafka driver.
    #[arg(long, value_name = "FILE")]
    driver: Option<PathBuf>,
    /// The latency that 99 % of the records must stay below, such as `20ms`.
    #[arg(long, value_name = "TIME", conflicts_with = "bound")]
    p99: Option<Span>,
    /// A bound on any percentile, such as `p99.9<50ms`.
    #[arg(long, default_value = "p99<10ms")]
    bound: Bound,
    #[command(flatten)]
    measure: MeasureArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    shape: ShapeArgs,
}

pub(super) fn run(args: &SaturateArgs) -> Result<()> {
    let mut workload = Workload::load_with(&args.workload, args.driver.as_deref())?;
    args.measure.apply(&mut workload);
    args.shape.apply(&mut workload)?;
    args.output.check(None)?;
    let bound = args.p99.map_or(args.bound, Bound::p99);
    let records = workload.produce.first().map_or(1.0, |load| load.records_per_arrival());
    let (unit, missed) = wording(io::stdout().is_terminal(), records);
    let (mut lowest_miss, mut steps) = (None, Vec::new());
    let best =
        search(&workload, &args.cluster.options(&args.measure)?, bound, |rate, run, kept| {
            let latency = main_load(run).map(|load| load.latency).unwrap_or_default();
            let latency = [latency.p50, latency.p99, latency.p999];
            let [p50, p99, p999] = latency.map(nanos);
            let (shown, outcome) = (digits(rate * unit), if kept { "kept" } else { missed });
            println!("{shown:>12}/s  p50 {p50:>8}  p99 {p99:>8}  p99.9 {p999:>8}  {outcome}");
            let miss = (!kept).then(|| why_missed(run, bound));
            // Each rate that the search tries is below those that have missed.
            if let Some(why) = &miss {
                let rate = digits(rate * records);
                lowest_miss = Some(format!("At {rate} records a second, {why}"));
            }
            steps.push(Step { records_per_s: rate * records, latency, miss });
        })?;
    let lowest_miss = lowest_miss.unwrap_or_else(|| "No higher rate was tried.".to_owned());
    let Some((rate, mut result)) = best else {
        bail!("no tested rate met the latency bound {bound}. {lowest_miss}");
    };
    println!("\nhighest rate: {}/s\n", digits(rate * unit));
    let rate = digits(rate * records);
    result.about = format!("the fastest run of the search, which began with {}", result.about);
    if let Some(verdict) = &mut result.verdict {
        verdict.outcome = format!("The highest rate with {bound} is {rate} records a second.");
        verdict.reason = lowest_miss;
    }
    print!("{}", table::run(&result));
    args.output.write_with(&single(result), &|it| html::page_with(it, &steps))
}

/// The factor for the printed rates, and the word for a rate that does not count. A script gets rates in
/// the unit of the workload's `rate`, so that it can write them into that file.
fn wording(is_terminal: bool, records_per_arrival: f64) -> (f64, &'static str) {
    if is_terminal { (records_per_arrival, "missed") } else { (1.0, "broken") }
}

/// The rest of a sentence that says why a run does not count.
fn why_missed(run: &RunResult, bound: Bound) -> String {
    if let Some(fault) = run.faults().first() {
        return format!("the run had a fault: {fault}.");
    }
    let (kind, reason) = limit_of(run);
    let mut reason = reason.chars();
    let reason: String =
        reason.next().into_iter().flat_map(char::to_lowercase).chain(reason).collect();
    let missed = match bound.measured(run) {
        Some(ns) if !bound.allows(ns) => format!("the latency rose to {}", nanos(ns)),
        _ => "the producers fell behind".to_owned(),
    };
    match kind {
        Bottleneck::Unknown => format!("{missed}, but {reason}."),
        _ => format!("{missed}, and {reason}."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_gets_the_unit_of_the_workload_and_the_word_of_the_manual() {
        assert_eq!(wording(false, 4.0), (1.0, "broken"));
        assert_eq!(wording(true, 4.0), (4.0, "missed"));
    }
}

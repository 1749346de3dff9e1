//! `odradek sim`: runs many seeds in parallel, traces a single one, or sweeps the faults of a disk.

use std::fmt;
use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Result, bail};
use sim::{Operator, Options, Outcome, Summary, Sweep, SweepKind, campaign, replay_command};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::args::SimArgs;

/// Runs the seeds.
pub(crate) fn run(args: &SimArgs) -> Result<()> {
    if !cfg!(debug_assertions) {
        eprintln!(
            "warning: this binary has no debug assertions, so the simulator misses the faults that only \
             they show; build it with `cargo build --profile checked`"
        );
    }
    let trace = args.trace.then_some(print_line as fn(&str));
    if let Some(kind) = args.sweep.sweep {
        return sweep(args, kind, trace);
    }
    if args.trace {
        log_among_lines();
    }
    let operator = if args.no_slips { Operator::Careful } else { Operator::Careless };
    let options = Options {
        operator: args.operator.then_some(operator),
        controllers: args.controllers,
        fault: args.fault,
        groups: args.groups,
        is_tiered: args.tiered,
        is_under_pressure: args.pressure,
        has_pods: args.network,
        has_absences: args.absences,
        has_mirror: args.mirror,
        trace,
        ..Options::new(args.nodes, args.operations)
    };
    let started = Instant::now();
    let done = AtomicU64::new(0);
    let progress = std::io::stderr().is_terminal() && args.count > 1;
    let summary = campaign(args.seed, args.count, options, |outcome| {
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        if !outcome.violations.is_empty() {
            report(outcome, options);
        } else if args.count == 1 {
            println!("hash {:016x}, {:?} of virtual time", outcome.hash, outcome.virtual_time);
        }
        if progress && done.is_multiple_of(50) {
            eprint!("\r{done} of {}", lean::count(args.count, "seed", "seeds"));
        }
    });
    if progress {
        eprintln!();
    }
    summarize(&summary, started.elapsed().as_secs_f64());
    match summary.failed.len() {
        0 => Ok(()),
        failed => bail!("{failed} of {} failed", lean::count(summary.seeds, "seed", "seeds")),
    }
}

fn sweep(args: &SimArgs, kind: SweepKind, trace: Option<fn(&str)>) -> Result<()> {
    let sweep = Sweep {
        kind,
        only: args.sweep.case.clone(),
        skip: args.sweep.skip.clone(),
        part: args.sweep.part.unwrap_or((1, 1)),
        sample: args.sweep.sample,
        seed: args.seed,
        is_dry_run: args.sweep.list,
        trace,
    };
    let (started, tried, failed) = (Instant::now(), AtomicU64::new(0), AtomicU64::new(0));
    sweep.run(&|name, failure| {
        tried.fetch_add(1, Ordering::Relaxed);
        if let Some(what) = failure {
            failed.fetch_add(1, Ordering::Relaxed);
            println!("{name} failed: {what}");
        } else if sweep.is_dry_run {
            println!("{name}");
        }
    });
    let (tried, failed) = (tried.into_inner(), failed.into_inner());
    if tried == 0 {
        bail!("no case is selected; --list without --case and --skip prints all names");
    }
    if !sweep.is_dry_run {
        let seconds = started.elapsed().as_secs_f64();
        println!("{} of {tried} cases passed, {seconds:.1} s", tried - failed);
    }
    if failed > 0 {
        let tried = lean::count(tried, "case", "cases");
        bail!("{failed} of {tried} failed; see one with --case NAME --trace");
    }
    Ok(())
}

fn report(outcome: &Outcome, options: Options) {
    println!(
        "seed {} failed; see it with\n  {}",
        outcome.seed,
        replay_command(outcome.seed, options)
    );
    for violation in &outcome.violations {
        println!("  {violation}");
    }
}

fn summarize(summary: &Summary, seconds: f64) {
    let passed = summary.seeds - summary.failed.len() as u64;
    println!(
        "{passed} of {} seeds passed, {} operations, {seconds:.1} s, {:.1} seeds/s",
        summary.seeds,
        summary.operations,
        summary.seeds as f64 / seconds.max(1e-9),
    );
    // Runs with an operator, with pods, with absences, with a mirror or under pressure count other things.
    if summary.actions.is_empty() {
        println!("{:>9} with role changes", summary.role_changes);
        println!("{:>9} moves of partitions between cores", summary.core_moves);
    }
    for (fault, times) in &summary.faults {
        println!("{times:>9} {fault}");
    }
    for (what, times) in summary.tiered.iter().chain(&summary.actions) {
        println!("{times:>9} {what}");
    }
    for (budget, seeds) in &summary.full_budgets {
        println!("{seeds:>9} seeds in which requests waited for the budget {budget}");
    }
}

/// Sends the nodes' log lines to standard output, interleaved with the trace.
fn log_among_lines() {
    let requested = std::env::var("ODRADEK_LOG").unwrap_or_else(|_| "info".to_owned());
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(requested))
        .with_writer(std::io::stdout)
        .with_ansi(false)
        .with_timer(Present)
        .init();
}

/// Prefixes each log line with the virtual time and the node.
struct Present;

impl FormatTime for Present {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        match sim::present() {
            Some((now, node)) => write!(line, "{:>12.6} {node}", now.as_secs_f64()),
            None => write!(line, "{:>12}", "-"),
        }
    }
}

fn print_line(line: &str) {
    println!("{line}");
}

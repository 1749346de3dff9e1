//! `odradek perf growth`: its options, and what it prints.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;

use super::{BrokerArgs, MeasureArgs, SizeArgs};
use crate::compare::Contestant;
use crate::growth::{DURATION_MIN, measure};
use crate::machine::Machine;
use crate::report::table;
use crate::start::ODRADEK;
use crate::units::Span;
use crate::workload::Workload;

/// `odradek perf growth`.
#[derive(Debug, Args)]
#[command(mut_arg("duration", |arg| arg.help("Duration of the measurement [default: 45m]")))]
pub struct GrowthArgs {
    /// Name of a workload (see `perf list`), or a file.
    #[arg(default_value = "aged")]
    workload: String,
    #[command(flatten)]
    size: SizeArgs,
    #[command(flatten)]
    measure: MeasureArgs,
    #[command(flatten)]
    brokers: BrokerArgs,
}

pub(super) fn run(mut args: GrowthArgs) -> Result<()> {
    let mut workload = Workload { duration: DURATION, ..Workload::load(&args.workload)? };
    args.size.apply(std::slice::from_mut(&mut workload))?;
    args.measure.apply(&mut workload);
    ensure!(
        workload.duration.0 >= DURATION_MIN,
        "--duration is {}, but the samples need at least {}",
        workload.duration,
        Span(DURATION_MIN)
    );
    ensure!(args.brokers.rounds.is_none(), "perf growth has one round: leave --rounds out");
    ensure!(
        workload.topic.tier.is_none() && !workload.topic.cold,
        "perf growth cannot run {}, because its topic is tiered or cold: choose another workload",
        workload.name
    );
    if args.brokers.start.is_empty() {
        args.brokers.start.push(ODRADEK.parse()?);
    }
    let options = args.brokers.options(args.measure.threads, !args.measure.quiet)?;
    let spec = match &options.brokers[..] {
        [Contestant::Start(spec)] if spec.program.software() == ODRADEK => spec,
        _ => bail!(
            "perf growth reads the files and metrics of one Odradek cluster that it starts: give \
             at most one --start, which is not Kafka, and no --bootstrap"
        ),
    };
    println!("{}\n{}\n", super::command_line(), Machine::here(&options.places.home).line());
    let growth = measure(&workload, spec, &options)?;
    println!("{}\n{}", table::run(&growth.run), growth.table());
    let growing = growth.growing();
    for line in &growing {
        println!("GROWS  {line}");
    }
    let leaks = growth.leaks();
    ensure!(leaks == 0, "figures that keep growing: {leaks}, see above");
    super::verdict(growth.run.faults().len())?;
    if growing.is_empty() {
        println!("Nothing keeps growing.");
    } else {
        println!("Only CPU time keeps growing, which also depends on the machine's other work.");
    }
    Ok(())
}

const DURATION: Span = Span(Duration::from_mins(45));

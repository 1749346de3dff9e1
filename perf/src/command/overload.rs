//! `odradek perf overload`: its options, and what it prints.

use std::path::PathBuf;
use std::slice;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};

use super::BrokerArgs;
use crate::machine::Machine;
use crate::open_files;
use crate::overload::{Case, Column, NODE_BYTES, Plan, Subject, measure, table};
use crate::scale::CORES_MAX;
use crate::start::MemoryLimit;
use crate::units::Span;

/// `odradek perf overload`.
#[derive(Debug, Args)]
pub struct OverloadArgs {
    /// The cases to run.
    #[arg(long, value_name = "CASES", value_delimiter = ',')]
    #[arg(default_value = "rate,pause,idle,memory")]
    case: Vec<Case>,
    /// Core counts of Odradek's brokers. They may exceed the machine's CPUs.
    #[arg(long, value_name = "COUNTS", value_delimiter = ',', default_value = "1,16,64")]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(CORES_MAX)))]
    cores: Vec<u32>,
    /// Number of producer connections, over all three brokers.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(3..))]
    connections: u32,
    /// The most requests in flight on each producer connection.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u16).range(1..))]
    depth: u16,
    /// Number of consumers in the case `idle`.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(3..))]
    consumers: u32,
    /// Number of partitions in the case `memory`.
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u32).range(3..))]
    partitions: u32,
    /// A control group in which the case `memory` may create one for each node [default: none; the
    /// nodes get the settings of such a group, and no limit].
    #[arg(long, value_name = "DIR")]
    control_group: Option<PathBuf>,
    /// How long each step is measured.
    #[arg(long, value_name = "TIME", default_value = "4s")]
    duration: Span,
    /// Duration of the warm-up in each round [default: 4s, and 3m for Kafka].
    #[arg(long, value_name = "TIME")]
    warmup: Option<Span>,
    /// Number of threads that generate the load.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    threads: u16,
    /// Do not show progress on standard error.
    #[arg(long, short)]
    quiet: bool,
    #[command(flatten)]
    brokers: BrokerArgs,
}

pub(super) fn run(args: &OverloadArgs) -> Result<()> {
    ensure!(args.brokers.nodes.is_none(), "perf overload starts three brokers: leave --nodes out");
    ensure!(args.brokers.rounds != Some(0), "--rounds must be above 0");
    ensure!(args.duration.ns() > 0, "--duration must be above 0");
    let consumers = if args.case.contains(&Case::Idle) { args.consumers } else { 0 };
    open_files::check(args.connections.max(consumers).into())?;
    let limit = args.control_group.as_ref().map(|parent| MemoryLimit::below(parent, NODE_BYTES));
    let limit = limit.transpose()?;
    let options = args.brokers.options(args.threads.into(), !args.quiet)?;
    let mut subjects = Vec::new();
    for spec in options.started()? {
        subjects.extend(Subject::all(spec, &args.cores)?);
    }
    let plan = Plan {
        cases: args.case.clone(),
        rounds: options.rounds,
        connections: args.connections,
        depth: args.depth.into(),
        consumers: args.consumers,
        partitions: args.partitions,
        duration: args.duration.0,
        warmup: args.warmup.map(|warmup| warmup.0),
        threads: options.threads,
        places: options.places.clone(),
        limit,
        progress: options.progress,
    };
    println!("{}\n{}\n", super::command_line(), Machine::here(&plan.places.home).line());
    let mut columns = Vec::new();
    for subject in subjects {
        let column = measure(&plan, subject);
        // At once, so that an interrupted run leaves what it has measured.
        println!("{}{}", table(slice::from_ref(&column)), column.remarks());
        columns.push(column);
    }
    if columns.len() > 1 {
        print!("{}", table(&columns));
    }
    let faults: usize = columns.iter().map(Column::faults).sum();
    ensure!(faults == 0, "missed goals for counts, and failed measurements: {faults}, see above");
    let slow: usize = columns.iter().map(Column::slow_figures).sum();
    if slow > 0 {
        println!("Missed goals for times and rates, which depend on the machine: {slow}.");
    } else if columns.iter().any(|column| column.must_meet_goals) {
        println!("Odradek has missed no goal.");
    }
    Ok(())
}

//! The command line: the commands that need the broker, the simulator or a crate of their own, around
//! those of the crate [`commands`].

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use commands::args::{ConsoleArgs, DevArgs, ServeArgs};
use tune::TuneArgs;

use crate::check::CheckArgs;
use crate::init::InitArgs;

/// One core, one executor: an event-streaming broker that speaks Kafka's protocol.
#[derive(Debug, Parser)]
#[command(
    name = "odradek",
    version = env!("ODRADEK_VERSION"),
    max_term_width = 100,
    arg_required_else_help = true,
    after_help = scripts::HELP
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a broker.
    Serve(ServeArgs),
    /// Begin a cluster in this node's directories, once. All its nodes then start with `serve --join`.
    Init(InitArgs),
    /// Check a node's configuration, and whether this machine is ready for it, without starting the node.
    Check(CheckArgs),
    /// Run a cluster in this terminal, and kill and restart its nodes to watch failovers.
    Dev(DevArgs),
    /// Serve the web console alone, for a cluster of Odradek or of Apache Kafka.
    Console(ConsoleArgs),
    #[command(flatten)]
    Tool(commands::args::Command),
    /// Print the reference of all metrics.
    #[command(subcommand)]
    Metrics(MetricsCommand),
    /// Run brokers in a simulator, and check for violations of their guarantees.
    Sim(SimArgs),
    /// Benchmark Odradek or other brokers, and verify that they keep every acknowledged record.
    #[command(subcommand)]
    Perf(perf::Command),
    /// Inspect and measure this machine, and write a configuration that fits its CPUs, memory and drives.
    Tune(TuneArgs),
    /// Print a completion script for a shell.
    Completions {
        /// The shell to complete for.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command.
    Manpages {
        /// The directory for the pages; it is created if it is missing.
        dir: PathBuf,
    },
}

/// `odradek sim`.
#[derive(Debug, Args)]
pub(crate) struct SimArgs {
    /// First seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Number of consecutive seeds to run.
    #[arg(long, default_value_t = 1)]
    pub(crate) count: u64,
    /// Number of brokers; a single broker gets different faults than a cluster.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=5))]
    pub(crate) nodes: u16,
    /// Number of dedicated controllers; 0 makes every broker a controller [default: 0, 1 or 3, by
    /// seed].
    #[arg(long, requires = "nodes", value_parser = clap::value_parser!(u16).range(..=5))]
    pub(crate) controllers: Option<u16>,
    /// Inject this cluster fault instead of those that the seeds choose; use its name from the
    /// summary.
    #[arg(long, requires = "nodes", value_name = "NAME", value_parser = fault)]
    pub(crate) fault: Option<sim::Fault>,
    /// Type of the groups whose members take part: consumer, share or streams.
    #[arg(long, value_name = "TYPE", default_value = "consumer", value_parser = group_type)]
    pub(crate) groups: sim::GroupType,
    /// Use tiered storage, with a simulated bucket that has faults of its own.
    #[arg(long)]
    pub(crate) tiered: bool,
    /// Let an operator start and run a cluster by the manual, and make mistakes.
    #[arg(long, conflicts_with_all = ["nodes", "groups", "tiered", "operations"])]
    pub(crate) operator: bool,
    /// Let the operator make no mistakes.
    #[arg(long, requires = "operator")]
    pub(crate) no_slips: bool,
    /// Give three brokers little memory and more clients than fit, and let followers, controllers and disks stall.
    #[arg(long, conflicts_with_all = ["nodes", "groups", "tiered", "operations", "operator"])]
    pub(crate) pressure: bool,
    /// Run the nodes as pods, whose addresses change and whose names resolve late, with proxies and closed ports.
    #[arg(long, conflicts_with_all = ["nodes", "groups", "tiered", "operations", "operator", "pressure"])]
    pub(crate) network: bool,
    /// Keep replicas of compacted topics away until the others have removed tombstones and markers, and compare them.
    #[arg(long, conflicts_with_all = ["nodes", "groups", "tiered", "operations", "operator", "pressure", "network"])]
    pub(crate) absences: bool,
    /// Let one cluster mirror another over a faulty link, with failovers, failbacks and switches.
    #[arg(long, conflicts_with_all = ["nodes", "groups", "tiered", "operations", "operator", "pressure", "network", "absences"])]
    pub(crate) mirror: bool,
    /// Number of completed requests in each run.
    #[arg(long, default_value_t = 500)]
    pub(crate) operations: u32,
    /// Print every step; works only with a single seed, or with the cases of a sweep.
    #[arg(long, conflicts_with = "count")]
    pub(crate) trace: bool,
    #[command(flatten)]
    pub(crate) sweep: SweepArgs,
}

/// `odradek sim --sweep`.
#[derive(Debug, Args)]
pub(crate) struct SweepArgs {
    /// Instead of running seeds, try every `damage` to a file, or let all `calls` to a disk fail in turn.
    #[arg(
        long,
        value_name = "KIND",
        value_parser = sweep_kind,
        conflicts_with_all = ["count", "nodes", "groups", "tiered", "operations", "operator", "pressure", "network", "absences", "mirror"]
    )]
    pub(crate) sweep: Option<sim::SweepKind>,
    /// Try only these cases: HISTORY, HISTORY/REPLICAS or a case's name, with `*` for any text; may be repeated.
    #[arg(long, requires = "sweep", value_name = "PATTERN")]
    pub(crate) case: Vec<String>,
    /// Do not try these cases; may be repeated.
    #[arg(long, requires = "sweep", value_name = "PATTERN")]
    pub(crate) skip: Vec<String>,
    /// Try only one of several equal parts of the cases, such as 2/4.
    #[arg(long, requires = "sweep", value_name = "N/PARTS", value_parser = part)]
    pub(crate) part: Option<(u64, u64)>,
    /// Try only this many cases for each history and number of replicas; --seed chooses them.
    #[arg(long, requires = "sweep", value_name = "COUNT")]
    pub(crate) sample: Option<usize>,
    /// Print the names of the cases instead of trying them.
    #[arg(long, requires = "sweep")]
    pub(crate) list: bool,
}

fn sweep_kind(name: &str) -> Result<sim::SweepKind, String> {
    match name {
        "damage" => Ok(sim::SweepKind::Damage),
        "calls" => Ok(sim::SweepKind::Calls),
        _ => Err("the sweeps are: damage, calls".to_owned()),
    }
}

fn part(text: &str) -> Result<(u64, u64), String> {
    let numbers = text.split_once('/').and_then(|(n, all)| n.parse().ok().zip(all.parse().ok()));
    let part = numbers.filter(|(n, all)| (1..=*all).contains(n));
    part.ok_or_else(|| "write N/PARTS, with N from 1 to PARTS, such as 2/4".to_owned())
}

fn group_type(name: &str) -> Result<sim::GroupType, String> {
    let all = sim::GroupType::ALL;
    let found = all.into_iter().find(|it| it.to_string() == name);
    found.ok_or_else(|| format!("the types are: {}", all.map(|it| it.to_string()).join(", ")))
}

fn fault(name: &str) -> Result<sim::Fault, String> {
    let all = sim::Fault::OF_CLUSTERS;
    let found = all.into_iter().find(|fault| fault.to_string() == name);
    found
        .ok_or_else(|| format!("the faults are: {}", all.map(|fault| fault.to_string()).join(", ")))
}

#[derive(Debug, Subcommand)]
pub(crate) enum MetricsCommand {
    /// Print every metric with its type, labels and meaning.
    Reference {
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    /// The commands at the leaves of the tree, each with its whole name.
    fn leaves(command: &clap::Command, name: &str) -> Vec<(String, clap::Command)> {
        if !command.has_subcommands() {
            return vec![(name.to_owned(), command.clone())];
        }
        let below = command.get_subcommands();
        below.flat_map(|it| leaves(it, &format!("{name} {}", it.get_name()))).collect()
    }

    #[test]
    fn every_command_that_lists_or_describes_has_json() {
        let mut checked = 0;
        for (name, command) in leaves(&Cli::command(), "odradek") {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let shows = ["list", "describe", "show", "status", "reference", "dump", "verify"]
                .contains(&command.get_name())
                || ["List ", "Describe ", "Show "].iter().any(|verb| about.starts_with(*verb));
            if shows {
                let has_json = command.get_arguments().any(|it| it.get_long() == Some("json"));
                assert!(has_json, "{name} lacks --json");
                checked += 1;
            }
        }
        assert!(checked >= 25, "{checked}");
    }

    #[test]
    fn both_alter_commands_take_the_options_of_the_other() {
        let parsed =
            |line: &str| format!("{:?}", Cli::try_parse_from(line.split(' ')).expect(line));
        for command in ["odradek topic alter t", "odradek config alter --topic t"] {
            assert_eq!(
                parsed(&format!("{command} --set a=1 --delete b")),
                parsed(&format!("{command} --config a=1 --delete-config b"))
            );
        }
    }
}

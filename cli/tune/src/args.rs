//! The options.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

#[derive(Debug, Args)]
pub struct TuneArgs {
    /// The data directories that the broker will use, one for each drive; may be repeated or
    /// separated by commas.
    #[arg(long, value_name = "DIR", default_value = "./data", value_delimiter = ',')]
    pub data: Vec<PathBuf>,
    /// Write the configuration into this new file.
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Write a shell script into this new file that routes interrupts and sets RPS and XPS. The
    /// configuration then leaves the interrupts to the script.
    #[arg(long, value_name = "FILE")]
    pub(crate) script: Option<PathBuf>,
    /// The network interfaces that the broker will use; a bond, VLAN or bridge stands for its
    /// cards. May be repeated or separated by commas [default: all cards that are up].
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) interface: Vec<String>,
    /// Keep these CPUs and their SMT siblings free of the broker, such as `0-1,32`.
    #[arg(long, value_name = "CPUS", value_parser = cpu_list)]
    pub(crate) reserved_cpus: Option<CpuList>,
    /// The CPUs that handle interrupts [default: one physical core in 16, on each NUMA node].
    #[arg(long, value_name = "CPUS", value_parser = cpu_list)]
    pub(crate) interrupt_cpus: Option<CpuList>,
    /// Configure a broker that uses only the CPUs, memory and drives of this NUMA node.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) numa_node: Option<usize>,
    /// The `broker.rack` that all brokers of this machine share [default: the host name].
    #[arg(long, value_name = "NAME", requires = "numa_node")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) rack: Option<String>,
    /// Do not measure disk, loopback and memory.
    #[arg(long)]
    pub(crate) no_measure: bool,
    /// Duration of each measurement.
    #[arg(long, value_name = "TIME", default_value = "1s")]
    pub(crate) duration: perf::units::Span,
}

/// At least one CPU number, in ascending order.
#[derive(Clone, Debug)]
pub(crate) struct CpuList(pub(crate) Vec<usize>);

fn cpu_list(text: &str) -> Result<CpuList, &'static str> {
    let mut cpus = ::config::cpus::parse(text).filter(|cpus| !cpus.is_empty()).ok_or(
        "expected CPU numbers from 0 to 4095, each once; write numbers and ranges, as in 0-3,8",
    )?;
    cpus.sort_unstable();
    Ok(CpuList(cpus))
}

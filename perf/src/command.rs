//! The command line, shared by `odradek perf` and the standalone `odradek-perf`.

mod builtin;
mod growth;
mod overload;
mod saturate;
mod scale;
mod shape;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use security::client::Options;

pub use self::growth::GrowthArgs;
pub use self::overload::OverloadArgs;
pub use self::saturate::SaturateArgs;
pub use self::scale::ScaleArgs;
use self::shape::{DEFAULT_WORKLOAD, ShapeArgs};
use crate::access::Access;
use crate::catch_up;
use crate::columns;
use crate::compare::{CompareOptions, ComparedWorkload, Comparison, Contestant, compare};
use crate::connect;
use crate::goals::{self, LIFE};
use crate::limit;
use crate::machine::Machine;
use crate::measure::hlog;
use crate::open_files;
use crate::partitions;
use crate::quorum;
use crate::report::{html, markdown, table};
use crate::result::RunResult;
use crate::run::{RunOptions, run};
use crate::start::{
    Places, Program, StartSpec, Tls, ignore_broken_pipes, own_program, without_secrets,
};
use crate::startup;
use crate::units::{Bytes, Span, counted};
use crate::workload::{Generator, Workload};

/// `odradek perf`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Put a load on a running cluster, and report its latency, its longest pause and any loss.
    Run(RunArgs),
    /// Run workloads on several brokers in turn, and print ratios with their spread.
    Compare(CompareArgs),
    /// Compare Odradek with Apache Kafka on all of this project's performance goals.
    Table(TableArgs),
    /// Find the highest rate at which latency stays under a bound.
    Saturate(SaturateArgs),
    /// Measure how the cost of a request changes with the number of Odradek's cores.
    Scale(ScaleArgs),
    /// Measure how long brokers take to create many partitions, to stop and to start with them.
    Partitions(PartitionsArgs),
    /// Measure three controllers with many partitions: creation, failover, restart, fencing a
    /// broker.
    Quorum(PartitionsArgs),
    /// Measure how fast a restarted broker catches up, and the latency of other clients meanwhile.
    CatchUp(CatchUpArgs),
    /// Offer three brokers more than they can serve, and check that they only slow down.
    Overload(OverloadArgs),
    /// Run a workload for long, and fail if the nodes' memory, descriptors, files, metric series or
    /// CPU time keep growing.
    Growth(GrowthArgs),
    /// Measure how many new connections brokers accept per second, including any TLS and SASL.
    Connect(ConnectArgs),
    /// Measure the limits of the disk, the loopback interface and memory.
    Limit(LimitArgs),
    /// Merge histogram logs from several processes or machines.
    Merge {
        /// Files that `perf run --hlog` wrote.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// List the built-in workloads.
    List {
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print a built-in workload's file, as a starting point for your own.
    Show {
        /// Name of the workload.
        workload: String,
        /// Print the keys of the file as one line of JSON.
        #[arg(long)]
        json: bool,
    },
}

/// `odradek perf run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// Name of a workload (see `perf list`), or a file.
    #[arg(default_value = DEFAULT_WORKLOAD)]
    workload: String,
    /// For a .yaml workload of the OpenMessaging Benchmark: a file of its Kafka driver.
    #[arg(long, value_name = "FILE")]
    driver: Option<PathBuf>,
    /// For a .yaml workload: run the share of one of several load generators, such as `2/3`.
    #[arg(long, value_name = "NUMBER/COUNT", requires = "start_at")]
    generator: Option<Generator>,
    /// Begin the load at this time, in seconds since 1970.
    #[arg(long, value_name = "SECONDS")]
    start_at: Option<u64>,
    /// Process id of a broker, to measure its resource usage; repeat for each broker [default: the
    /// local processes that listen on the brokers' addresses].
    #[arg(long)]
    pid: Vec<u32>,
    #[command(flatten)]
    size: SizeArgs,
    #[command(flatten)]
    measure: MeasureArgs,
    /// Write the histograms here, in HdrHistogram's log format.
    #[arg(long, value_name = "FILE")]
    hlog: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    /// Keep the topic and its records after the run.
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    shape: ShapeArgs,
}

/// `odradek perf compare`.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// Names of workloads (see `perf list`), or files.
    #[arg(default_value = DEFAULT_WORKLOAD)]
    workloads: Vec<String>,
    /// For a .yaml workload of the OpenMessaging Benchmark: a file of its Kafka driver.
    #[arg(long, value_name = "FILE")]
    driver: Option<PathBuf>,
    #[command(flatten)]
    side_by_side: SideBySideArgs,
    #[command(flatten)]
    shape: ShapeArgs,
}

/// `odradek perf table`.
#[derive(Debug, Args)]
pub struct TableArgs {
    /// Shorter measurements and a smaller log to recover; one round, except with --rounds or
    /// --markdown.
    #[arg(long)]
    quick: bool,
    /// Only workloads whose names contain this; may be repeated.
    #[arg(long, value_name = "PART")]
    only: Vec<String>,
    /// Write the table of goals here, as a Markdown page.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    #[command(flatten)]
    side_by_side: SideBySideArgs,
}

/// The options shared by the commands that compare brokers.
#[derive(Debug, Args)]
struct SideBySideArgs {
    #[command(flatten)]
    brokers: BrokerArgs,
    #[command(flatten)]
    size: SizeArgs,
    #[command(flatten)]
    measure: MeasureArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// A cluster that is already running.
#[derive(Debug, Args)]
struct ClusterArgs {
    /// Broker to connect to first.
    #[arg(
        long,
        short,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        env = "ODRADEK_BOOTSTRAP_SERVER",
        default_value = "127.0.0.1:9092"
    )]
    bootstrap: String,
    /// Count every error and broken connection as a fault, instead of trying again as clients do.
    #[arg(long)]
    no_retries: bool,
    #[command(flatten)]
    security: Options,
}

impl ClusterArgs {
    fn options(&self, measure: &MeasureArgs) -> Result<RunOptions> {
        Ok(RunOptions {
            bootstrap: self.bootstrap.clone(),
            access: Access::read(&self.security)?,
            threads: measure.threads,
            progress: !measure.quiet,
            retries: !self.no_retries,
            observes: true,
            cleans_up_on_signal: true,
            ..RunOptions::default()
        })
    }
}

/// `odradek perf partitions` and `odradek perf quorum`.
#[derive(Debug, Args)]
pub struct PartitionsArgs {
    /// How many partitions; may be repeated.
    #[arg(long, value_name = "PARTITIONS", default_values_t = [1_000, 10_000, 30_000])]
    count: Vec<u32>,
    #[command(flatten)]
    brokers: BrokerArgs,
}

/// `odradek perf catch-up`.
#[derive(Debug, Args)]
pub struct CatchUpArgs {
    /// Amount written while the broker is down; the disk needs room for three copies.
    #[arg(long, value_name = "SIZE", default_value = "10GB")]
    backlog: Bytes,
    /// How long latency is measured, both before and after the broker restarts.
    #[arg(long, value_name = "TIME", default_value = "15s")]
    duration: Span,
    #[command(flatten)]
    brokers: BrokerArgs,
}

/// `odradek perf connect`.
#[derive(Debug, Args)]
pub struct ConnectArgs {
    #[command(flatten)]
    brokers: BrokerArgs,
    #[command(flatten)]
    measure: MeasureArgs,
}

/// `odradek perf limit`.
#[derive(Debug, Args)]
pub struct LimitArgs {
    /// Workloads, by name or file, whose requests are used to measure the disk and the loopback
    /// interface [default: those with the smallest requests].
    workloads: Vec<String>,
    /// A directory on the disk to measure.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Duration of each measurement.
    #[arg(long, value_name = "TIME", default_value = "2s")]
    duration: Span,
    /// Write the result here, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// The brokers to measure.
#[derive(Debug, Args)]
pub struct BrokerArgs {
    /// A broker to start fresh for each workload: `odradek`, `kafka` (fetched by Maven), a
    /// configuration file such as `tuned.toml`, or `NAME=PROGRAM` for another Odradek binary. Append
    /// settings or files as in `odradek:cores.cpus=0,1` and `kafka:@server.properties`.
    /// May be repeated; ratios compare the first broker with the others.
    #[arg(long, value_name = "BROKER")]
    start: Vec<StartSpec>,
    /// A broker that is already running, as `NAME=HOST:PORT`; may be repeated.
    #[arg(long, short, visible_alias = "bootstrap-server", value_name = "NAME=HOST:PORT")]
    bootstrap: Vec<String>,
    /// Start a cluster of this many brokers, plus a controller, for each --start [default: from the
    /// workload].
    #[arg(long, value_name = "BROKERS")]
    nodes: Option<u32>,
    /// Number of runs per broker [default: 3].
    #[arg(long)]
    rounds: Option<usize>,
    /// The binary that `--start odradek` runs [default: this one, or for odradek-perf the `odradek`
    /// next to it].
    #[arg(long, value_name = "PROGRAM")]
    odradek: Option<PathBuf>,
    /// Directory for the started brokers' data and Kafka's jars; its disk is the one measured.
    #[arg(long, value_name = "DIR", default_value = "perf-data")]
    data: PathBuf,
    /// Use TLS for the started brokers and their loads, with a generated certificate.
    #[arg(long)]
    tls: bool,
    #[command(flatten)]
    security: Options,
}

/// The output files.
#[derive(Debug, Args)]
pub struct OutputArgs {
    /// Write all results here, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write a report here, as a self-contained HTML page with plots.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// The options shared by all measurements.
#[derive(Clone, Debug, Args)]
pub struct MeasureArgs {
    /// Duration of the measurement, such as `10s` [default: from the workload].
    #[arg(long, value_name = "TIME")]
    duration: Option<Span>,
    /// Duration of the warm-up before the measurement.
    #[arg(long, value_name = "TIME")]
    warmup: Option<Span>,
    /// Number of threads that generate the load.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Do not show progress on standard error.
    #[arg(long, short)]
    quiet: bool,
}

impl MeasureArgs {
    /// Overrides a workload's durations with those from the command line.
    fn apply(&self, workload: &mut Workload) {
        workload.duration = self.duration.unwrap_or(workload.duration);
        workload.warmup = self.warmup.unwrap_or(workload.warmup);
    }
}

/// The option that scales workloads.
#[derive(Debug, Args)]
struct SizeArgs {
    /// Scale a workload that has a size, such as `aged`, to this many partitions. Its rates and
    /// clients change in proportion [default: from the workload].
    #[arg(long, value_name = "PARTITIONS")]
    size: Option<u32>,
}

impl SizeArgs {
    /// Scales the workloads that have a size. Fails if none has.
    fn apply(&self, workloads: &mut [Workload]) -> Result<()> {
        let Some(size) = self.size else { return Ok(()) };
        let any_has = workloads.iter().any(|workload| workload.size.is_some());
        let mut chosen = workloads.iter_mut().filter(|it| it.size.is_some() || !any_has);
        chosen.try_for_each(|workload| workload.resize(size))
    }
}

/// Runs a command.
pub fn execute(command: Command) -> Result<()> {
    open_files::raise();
    ignore_broken_pipes();
    match command {
        Command::Run(args) => run_one(&args),
        Command::Compare(args) => compare_all(&args),
        Command::Table(args) => print_table(&args),
        Command::Saturate(args) => saturate::run(&args),
        Command::Scale(args) => scale::run(&args),
        Command::Overload(args) => overload::run(&args),
        Command::Growth(args) => growth::run(args),
        Command::Partitions(args) => {
            print!("{}", partitions::measure(&args.brokers.options(1, false)?, &args.count)?);
            Ok(())
        }
        Command::Quorum(args) => {
            print!("{}", quorum::measure(&args.brokers.options(1, false)?, &args.count)?);
            Ok(())
        }
        Command::CatchUp(CatchUpArgs { backlog, duration, brokers }) => {
            print!("{}", catch_up::measure(&brokers.options(1, false)?, backlog, duration)?);
            Ok(())
        }
        Command::Connect(args) => {
            let options = args.brokers.options(args.measure.threads, !args.measure.quiet)?;
            let (warmup, span) = (args.measure.warmup, args.measure.duration);
            let span = span.map_or(CONNECT_SPAN, |span| span.0);
            print!("{}", connect::measure(&options, warmup.map(|warmup| warmup.0), span)?);
            Ok(())
        }
        Command::Limit(args) => limits(&args),
        Command::Merge { files } => merge(&files),
        Command::List { json } => builtin::list(json).map(|text| print!("{text}")),
        Command::Show { workload, json } => {
            builtin::show(&workload, json).map(|text| print!("{text}"))
        }
    }
}

fn merge(files: &[PathBuf]) -> Result<()> {
    let texts: Result<Vec<_>> = files
        .iter()
        .map(|path| {
            config::input::read(path, config::input::DATA_BYTES_MAX)
                .with_context(|| path.display().to_string())
        })
        .collect();
    let texts = texts?;
    for warning in hlog::warnings(files, &texts)? {
        eprintln!("warning: {warning}");
    }
    let merged = hlog::merge(texts)?;
    let rows: Vec<_> = merged.iter().map(|(name, sum)| table::latency_row(name, sum)).collect();
    print!("{}", columns::render(table::LATENCY_HEAD, &rows));
    Ok(())
}

fn run_one(args: &RunArgs) -> Result<()> {
    let mut workload = Workload::load_with(&args.workload, args.driver.as_deref())?;
    if let Some(generator) = args.generator {
        generator.divide(&mut workload)?;
    }
    args.output.check(args.hlog.as_deref())?;
    args.size.apply(std::slice::from_mut(&mut workload))?;
    args.measure.apply(&mut workload);
    args.shape.apply(&mut workload)?;
    let options = RunOptions {
        pids: args.pid.clone(),
        keep: args.keep,
        hlog: args.hlog.clone(),
        start_at: args.start_at,
        ..args.cluster.options(&args.measure)?
    };
    let result = run(&workload, &options, &mut || Ok(Vec::new()))?;
    print!("{}", table::run(&result));
    if workload.topic.cold {
        println!(
            "The page cache was dropped, but the broker ran on with what it caches itself: \
             `perf compare {} --start odradek` starts it again before it reads.",
            args.workload
        );
    }
    let faults = result.faults().len();
    args.output.write(&single(result))?;
    verdict(faults)
}

/// One run as a comparison, which is what the JSON and HTML reports hold.
fn single(result: RunResult) -> Comparison {
    Comparison {
        command: command_line(),
        machine: Machine::here(Path::new(".")),
        at: result.started_ms / 1000,
        brokers: vec![result.broker.clone()],
        workloads: vec![ComparedWorkload {
            workload: result.workload.clone(),
            about: result.about.clone(),
            rounds: vec![vec![result]],
            ..ComparedWorkload::default()
        }],
        ..Comparison::default()
    }
}

/// Creates the directory of `--data`. The top of a drive usually belongs to root.
fn create_data(data: &Path) -> Result<()> {
    std::fs::create_dir_all(data).map_err(|error| {
        let data = data.display();
        anyhow::anyhow!(
            "cannot create the directory {data}: {error}; name another with --data, or run \
             `sudo install -d -o \"$USER\" {data}`"
        )
    })
}

fn compare_all(args: &CompareArgs) -> Result<()> {
    let workloads: Result<Vec<Workload>> = args
        .workloads
        .iter()
        .map(|name| {
            let mut workload = Workload::load_with(name, args.driver.as_deref())?;
            args.side_by_side.measure.apply(&mut workload);
            Ok(workload)
        })
        .collect();
    let mut workloads = workloads?;
    args.side_by_side.size.apply(&mut workloads)?;
    workloads.iter_mut().try_for_each(|workload| args.shape.apply(workload))?;
    let mut options = args.side_by_side.options()?;
    args.side_by_side.output.check(None)?;
    options.measure_limits(&workloads, LIMIT_SPAN_SHORT);
    let shown = Comparison::of(&options);
    let mut comparison = compare(&workloads, &options, |done| {
        println!("{}", table::compared(&shown, done));
    })?;
    comparison.command = command_line();
    print!("{}", table::pairs(&comparison));
    finish(&comparison, &args.side_by_side.output)
}

fn print_table(args: &TableArgs) -> Result<()> {
    let rounds = args.rounds();
    let without_kafka = goals::without_kafka();
    let mut options = CompareOptions { rounds, without_kafka, ..args.side_by_side.options()? };
    args.side_by_side.output.check(args.markdown.as_deref())?;
    let wanted =
        |name: &&str| args.only.is_empty() || args.only.iter().any(|part| name.contains(part));
    let names: Vec<&str> = goals::workloads().into_iter().filter(wanted).collect();
    let mut workloads = Vec::new();
    for name in names.iter().filter(|name| **name != LIFE) {
        let mut workload = Workload::load(name)?;
        // A shorter run would end before its first segments expire.
        if args.quick && !workload.topic.config.contains_key("retention.ms") {
            workload.duration = workload.duration.min(QUICK_DURATION);
            workload.truth.read_back = workload.truth.read_back.min(QUICK_READ_BACK);
            if workload.may_warm_up() {
                workload.warmup = QUICK_WARMUP;
                workload.topic.prefill = workload.topic.prefill.min(QUICK_PREFILL);
            }
        }
        args.side_by_side.measure.apply(&mut workload);
        workloads.push(workload);
    }
    args.side_by_side.size.apply(&mut workloads)?;
    let limits = options.measure_limits(&workloads, LIMIT_SPAN);
    if !limits.found.is_empty() {
        println!("{limits}");
    }
    let shown = Comparison::of(&options);
    let mut comparison = compare(&workloads, &options, |done| {
        println!("{}", table::compared(&shown, done));
    })?;
    if names.contains(&LIFE) {
        let log = if args.quick { QUICK_LOG } else { FULL_LOG };
        let life = startup::measure(&options, log);
        println!("{}", table::compared(&shown, &life));
        comparison.workloads.push(life);
    }
    comparison.command = command_line();
    match goals::judge(&comparison) {
        Some(judged) => {
            println!("{}", table::goals(&judged));
            if let Some(path) = &args.markdown {
                write(path, markdown::page(&comparison, &judged).into_bytes())?;
            }
        }
        None => println!("The goals are for Odradek beside Apache Kafka: none is judged here."),
    }
    finish(&comparison, &args.side_by_side.output)
}

fn limits(args: &LimitArgs) -> Result<()> {
    let workloads = args.workloads.iter().map(|name| Workload::load(name));
    let limits = match workloads.collect::<Result<Vec<_>>>()? {
        none if none.is_empty() => limit::measure(&args.dir, args.duration.0),
        workloads => limit::measure_for(&workloads, 1, &args.dir, args.duration.0),
    };
    print!("{limits}");
    if let Some(path) = &args.json {
        write(path, serde_json::to_vec_pretty(&limits.found)?)?;
    }
    ensure!(limits.missing.is_empty(), "not everything could be measured, see above");
    Ok(())
}

impl TableArgs {
    fn rounds(&self) -> usize {
        let default = if self.quick && self.markdown.is_none() { 1 } else { ROUNDS };
        self.side_by_side.brokers.rounds.unwrap_or(default).max(1)
    }
}

impl SideBySideArgs {
    fn options(&self) -> Result<CompareOptions> {
        self.brokers.options(self.measure.threads, !self.measure.quiet)
    }
}

impl BrokerArgs {
    fn options(&self, threads: usize, progress: bool) -> Result<CompareOptions> {
        let mut brokers: Vec<_> = self.start.iter().cloned().map(Contestant::Start).collect();
        for running in &self.bootstrap {
            let (name, address) = running.split_once('=').unwrap_or((running, running));
            brokers.push(Contestant::Running(name.to_owned(), address.to_owned()));
        }
        if brokers.is_empty() {
            for name in ["odradek", "kafka"] {
                brokers.push(Contestant::Start(name.parse()?));
            }
        }
        let nameless = |broker: &Contestant| match broker {
            Contestant::Start(spec) => spec.program == Program::Odradek(None),
            Contestant::Running(..) => false,
        };
        let odradek = match &self.odradek {
            None if brokers.iter().any(nameless) => Some(own_program()?),
            named => named.clone(),
        };
        create_data(&self.data)?;
        let home = std::fs::canonicalize(&self.data)?;
        let tls = self.tls.then(|| Tls::make(&home)).transpose()?;
        // Load credentials only for running brokers, so that no unneeded password is required.
        let access = match self.bootstrap.is_empty() {
            true => Access::default(),
            false => Access::read(&self.security)?,
        };
        Ok(CompareOptions {
            brokers,
            nodes: self.nodes,
            rounds: self.rounds.unwrap_or(ROUNDS).max(1),
            threads,
            progress,
            places: Places { home, odradek, tls, limit: None },
            access,
            limits: Vec::new(),
            without_kafka: Vec::new(),
        })
    }
}

impl OutputArgs {
    /// Checks the directories of the JSON report, the HTML report and the file `other`.
    fn check(&self, other: Option<&Path>) -> Result<()> {
        let paths = [self.json.as_deref(), self.html.as_deref(), other];
        paths.into_iter().flatten().try_for_each(check_directory)
    }

    fn write(&self, comparison: &Comparison) -> Result<()> {
        self.write_with(comparison, &html::page)
    }

    fn write_with(
        &self,
        comparison: &Comparison,
        page: &dyn Fn(&Comparison) -> String,
    ) -> Result<()> {
        if let Some(path) = &self.json {
            write(path, serde_json::to_vec_pretty(comparison)?)?;
        }
        if let Some(path) = &self.html {
            write(path, page(comparison).into_bytes())?;
        }
        Ok(())
    }
}

fn finish(comparison: &Comparison, output: &OutputArgs) -> Result<()> {
    output.write(comparison)?;
    verdict(comparison.workloads.iter().map(|compared| compared.faults().len()).sum())
}

fn verdict(faults: usize) -> Result<()> {
    match faults {
        0 => Ok(()),
        count => bail!("{}, see above", counted(count, "fault")),
    }
}

/// Fails now, and not after minutes of measuring, if a report's directory is missing.
fn check_directory(report: &Path) -> Result<()> {
    let directory = report.parent().filter(|parent| !parent.as_os_str().is_empty());
    ensure!(
        directory.is_none_or(Path::is_dir),
        "{} cannot be written, because its directory does not exist: create it first",
        report.display()
    );
    Ok(())
}

fn write(path: &Path, bytes: Vec<u8>) -> Result<()> {
    std::fs::write(path, bytes).with_context(|| path.display().to_string())
}

/// The command line, with the program's file name only, and without secrets.
fn command_line() -> String {
    let mut words = std::env::args();
    let program = words.next().unwrap_or_default();
    let name = Path::new(&program).file_name().unwrap_or_default().to_string_lossy().into_owned();
    std::iter::once(name)
        .chain(words.map(|word| without_secrets(&word)))
        .collect::<Vec<_>>()
        .join(" ")
}

/// The fewest rounds whose median one disturbed round cannot decide.
const ROUNDS: usize = 3;
const CONNECT_SPAN: Duration = Duration::from_secs(10);
const LIMIT_SPAN: Duration = Duration::from_secs(1);
/// A shorter limit measurement, for comparisons that are themselves short.
const LIMIT_SPAN_SHORT: Duration = Duration::from_millis(300);
const QUICK_WARMUP: Span = Span(Duration::from_secs(8));
const QUICK_DURATION: Span = Span(Duration::from_secs(5));
const QUICK_READ_BACK: Bytes = Bytes(1 << 30);
const QUICK_PREFILL: Bytes = Bytes(2 << 30);
const QUICK_LOG: Bytes = Bytes(2 << 30);
const FULL_LOG: Bytes = Bytes(16 << 30);

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::TableArgs;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        table: TableArgs,
    }

    #[test]
    fn a_published_table_has_three_rounds_by_default() {
        for (line, rounds) in [
            ("table", 3),
            ("table --rounds 1", 1),
            ("table --quick", 1),
            ("table --quick --rounds 2", 2),
            ("table --quick --markdown page", 3),
            ("table --rounds 2 --markdown page", 2),
        ] {
            let cli = Cli::try_parse_from(line.split(' ')).expect("valid options");
            assert_eq!(cli.table.rounds(), rounds, "{line}");
        }
    }

    #[test]
    fn a_data_directory_that_cannot_be_created_has_a_remedy() {
        let error = super::create_data("/dev/null/perf".as_ref()).expect_err("below a file");
        assert!(error.to_string().contains("install -d -o \"$USER\" /dev/null/perf"), "{error}");
    }
}

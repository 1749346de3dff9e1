//! `odradek consume`: prints the records of a topic.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};

use crate::args::ConsumeArgs;
use crate::client::cluster::Cluster;
use crate::client::conn::is_broken;
use crate::client::fetcher::{Fetcher, NoPosition, OutputGone, Reset};
use crate::client::interrupt::Interrupt;
use crate::client::member::{MemberOptions, Protocol, Strategy, Wanted};
use crate::client::offsets::{EARLIEST, LATEST, all_at};
use crate::client::partitions::TopicPartition;
use crate::client::reader::{GroupReader, ReadOptions};
use crate::client::share::reader::{ShareOptions, ShareReader};
use crate::format::{Format, RecordView};

/// Prints records until the limit, the end (with `--exit-at-end`) or a signal.
pub(crate) fn run(args: &ConsumeArgs) -> Result<ExitCode> {
    let format = if args.json {
        Format::Json
    } else {
        Format::parse(args.format.as_deref().unwrap_or("%v\\n"))?
    };
    let interrupt = Interrupt::watch();
    let reset = if args.from_beginning { Reset::Earliest } else { Reset::Latest };
    let mut limits = Limits { records: args.max_messages, idle: None, ends: None };
    let source = match (&args.group, &args.share_group) {
        (_, Some(group)) => Source::Share(Box::new(join_share_group(args, group)?)),
        (Some(group), None) => {
            if args.exit_at_end {
                limits.ends = Some(Ends::default());
            }
            Source::Group(Box::new(join(args, group, reset)?))
        }
        (None, None) => {
            let mut fetcher = Fetcher::new(args.bootstrap.connect()?, reset);
            let ends = seek(args, &mut fetcher)?;
            limits.ends = args.exit_at_end.then_some(Ends { known: ends });
            Source::Alone(Box::new(fetcher))
        }
    };
    let read = read(source, limits, &interrupt, |out, record| format.write(out, record))?;
    Ok(read.exit_code())
}

/// A standalone consumer or a group member.
pub(crate) enum Source {
    Alone(Box<Fetcher>),
    Group(Box<GroupReader>),
    Share(Box<ShareReader>),
}

/// The conditions that stop the consumer.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// Stop after this many records.
    pub(crate) records: Option<u64>,
    /// Stop after this long without a record.
    pub(crate) idle: Option<Duration>,
    /// Stop at the end offsets that the partitions had when they were first seen.
    pub(crate) ends: Option<Ends>,
}

/// The end offset that each partition had when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    known: BTreeMap<TopicPartition, i64>,
}

/// The number of records read, and why reading stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) records: u64,
    pub(crate) stop: Stop,
}

/// Why reading ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    /// A limit was reached, or the output was closed.
    Done,
    /// No record arrived within the idle timeout.
    Idle,
    /// This signal interrupted the command.
    Signal(i32),
}

impl Read {
    /// 128 plus the signal's number if a signal ended the command, as in shells.
    pub(crate) fn exit_code(self) -> ExitCode {
        match self.stop {
            Stop::Done | Stop::Idle => ExitCode::SUCCESS,
            Stop::Signal(signal) => ExitCode::from(128 + signal as u8),
        }
    }
}

/// Passes records to `write` until a limit is reached or a signal arrives. Then leaves the group,
/// if there is one.
pub(crate) fn read(
    mut source: Source,
    mut limits: Limits,
    interrupt: &Interrupt,
    mut write: impl FnMut(&mut dyn Write, &RecordView<'_>) -> io::Result<()>,
) -> Result<Read> {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let mut records = 0;
    let mut last = Instant::now();
    let stop = loop {
        if let Some(signal) = interrupt.asked() {
            break Ok(Stop::Signal(signal));
        }
        if limits.records.is_some_and(|most| records >= most) {
            break Ok(Stop::Done);
        }
        match source.is_at_end(limits.ends.as_mut()) {
            Ok(true) => break Ok(Stop::Done),
            Ok(false) => {}
            Err(error) => break Err(error),
        }
        let left = limits.idle.map(|idle| idle.saturating_sub(last.elapsed()));
        if left.is_some_and(|left| left.is_zero()) {
            break Ok(Stop::Idle);
        }
        let wait = left.map_or(WAIT, |left| left.min(WAIT)).as_millis() as i32;
        let polled = source.poll(wait.max(1), |record| {
            // Records past the end offsets noted at the start are left for the next run.
            if limits.ends.as_ref().is_some_and(|ends| ends.is_past(record)) {
                return Ok(ControlFlow::Continue(()));
            }
            write(&mut out, record).map_err(output_error)?;
            (records, last) = (records + 1, Instant::now());
            let full = limits.records.is_some_and(|most| records >= most);
            Ok(if full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        // Flush before the next poll commits the offsets of these records.
        let flushed = out.flush().map_err(output_error);
        if let Err(error) = polled.map(|_| ()).and(flushed) {
            break Err(error);
        }
        if let Source::Share(reader) = &mut source {
            reader.confirm();
        }
    };
    let stop = match stop {
        Err(error) if error.is::<OutputGone>() => Ok(Stop::Done),
        // Only kafka-console-consumer allows `auto.offset.reset=none`; it then exits cleanly.
        Err(error) if error.is::<NoPosition>() => {
            eprintln!("{error}");
            Ok(Stop::Done)
        }
        stop => stop,
    };
    // Records that could not be printed are not committed, so the group reads them again.
    let left = source.leave(stop.is_ok());
    let stop = stop?;
    left?;
    Ok(Read { records, stop })
}

impl Source {
    fn poll(
        &mut self,
        wait_ms: i32,
        visit: impl FnMut(&RecordView<'_>) -> Result<ControlFlow<()>>,
    ) -> Result<ControlFlow<()>> {
        match self {
            Self::Alone(fetcher) => fetcher.poll(wait_ms, visit),
            Self::Group(reader) => reader.poll(wait_ms, visit),
            Self::Share(reader) => reader.poll(wait_ms, visit),
        }
    }

    /// Whether every partition being read has reached its end offset.
    fn is_at_end(&mut self, ends: Option<&mut Ends>) -> Result<bool> {
        match self {
            Self::Share(reader) => reader.is_at_end(),
            Self::Alone(fetcher) => Ok(ends.is_some_and(|it| it.are_reached(fetcher.positions()))),
            Self::Group(reader) => {
                let Some(ends) = ends.filter(|_| reader.has_settled()) else { return Ok(false) };
                let new = reader.positions().keys().filter(|at| !ends.known.contains_key(at));
                let new: Vec<_> = new.cloned().collect();
                match all_at(reader.cluster(), &new, LATEST) {
                    // Not fatal: the fetcher also waits for the broker to come back.
                    Err(error) if is_broken(&error) => return Ok(false),
                    found => ends.known.extend(found?),
                }
                Ok(ends.are_reached(reader.positions()))
            }
        }
    }

    fn leave(self, commit: bool) -> Result<()> {
        match self {
            Self::Alone(_) => Ok(()),
            Self::Group(reader) => reader.leave(commit),
            Self::Share(reader) => reader.leave(),
        }
    }
}

impl Ends {
    fn are_reached(&self, positions: &BTreeMap<TopicPartition, i64>) -> bool {
        positions.iter().all(|(at, position)| *position >= self.known[at])
    }

    fn is_past(&self, record: &RecordView<'_>) -> bool {
        let at = TopicPartition::new(record.topic, record.partition);
        self.known.get(&at).is_some_and(|&end| record.offset >= end)
    }
}

fn join(args: &ConsumeArgs, group: &str, reset: Reset) -> Result<GroupReader> {
    let alone = [
        ("--partition", !args.partition.is_empty()),
        ("--offset", args.offset.is_some()),
        ("--timestamp", args.timestamp.is_some()),
    ];
    if let Some((flag, _)) = alone.iter().find(|(_, given)| *given) {
        bail!("{flag} cannot be used with --group: the group decides the partitions and offsets");
    }
    let member = member_options(args, group, args.group_protocol.into())?;
    // Check that the topic exists: a group member would wait silently for a misspelt topic.
    Cluster::connect(member.access.clone())?.find(&args.topic)?;
    let commit_every = Some(Duration::from_millis(args.commit_interval_ms));
    GroupReader::join(member, ReadOptions { reset, commit_every, read_committed: false })
}

fn join_share_group(args: &ConsumeArgs, group: &str) -> Result<ShareReader> {
    let options = ShareOptions {
        acknowledge: args.acknowledge as u8,
        records: args.max_messages,
        from_beginning: args.from_beginning,
        has_end: args.exit_at_end,
    };
    ShareReader::join(member_options(args, group, Protocol::Share)?, &args.topic, options)
}

fn member_options(args: &ConsumeArgs, group: &str, protocol: Protocol) -> Result<MemberOptions> {
    let session = Duration::from_millis(args.session_timeout_ms.into());
    Ok(MemberOptions {
        access: args.bootstrap.access()?,
        group: group.to_owned(),
        protocol,
        wanted: Wanted::Topics(vec![args.topic.clone()]),
        instance_id: args.group_instance_id.clone(),
        session_timeout: session,
        rebalance_timeout: REBALANCE_TIMEOUT,
        heartbeat_interval: (session / 3).min(HEARTBEAT_INTERVAL),
        strategies: Strategy::DEFAULT.to_vec(),
        assignor: None,
    })
}

/// Seeks each partition to its start offset, and returns the current end offsets.
fn seek(args: &ConsumeArgs, fetcher: &mut Fetcher) -> Result<BTreeMap<TopicPartition, i64>> {
    let topic = match args.partition.is_empty() {
        true => fetcher.cluster().topic(&args.topic, false)?,
        // Other partitions may be offline.
        false => fetcher.cluster().find(&args.topic)?,
    };
    let partitions: Vec<_> = if args.partition.is_empty() {
        topic.every().collect()
    } else {
        let chosen = args.partition.iter().map(|&index| match topic.partition(index) {
            Some(_) => Ok(TopicPartition::new(&*args.topic, index)),
            None => bail!(
                "partition {index} does not exist: topic {} has partitions 0 to {}",
                args.topic,
                topic.partitions.len() - 1
            ),
        });
        chosen.collect::<Result<_>>()?
    };
    let mut at = |time| all_at(fetcher.cluster(), &partitions, time);
    let ends = at(LATEST)?;
    let mut starts = match (args.offset, args.timestamp) {
        (Some(offset), _) if offset >= 0 => ends.keys().map(|it| (it.clone(), offset)).collect(),
        (Some(back), _) => {
            let mut starts = at(EARLIEST)?;
            starts.iter_mut().for_each(|(it, first)| *first = (ends[it] + back).max(*first));
            starts
        }
        (None, Some(ms)) => at(ms)?,
        (None, None) if args.from_beginning => at(EARLIEST)?,
        (None, None) => ends.clone(),
    };
    for (it, start) in &mut starts {
        // No record is at or after the timestamp.
        if *start < 0 {
            *start = ends[it];
        }
        fetcher.seek(it.clone(), *start);
    }
    Ok(ends)
}

/// A broken pipe means that the process reading our output has seen enough. Other errors are converted to
/// plain text, or they would be mistaken for a broken broker connection and retried.
fn output_error(error: io::Error) -> anyhow::Error {
    match error.kind() {
        io::ErrorKind::BrokenPipe => OutputGone.into(),
        io::ErrorKind::InvalidData => anyhow!("{error}"),
        _ => anyhow!("can't write the output: {error}"),
    }
}

/// How long one Fetch waits for new records.
const WAIT: Duration = Duration::from_millis(500);

/// The defaults of Kafka's clients.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

//! `odradek consume`: prints the records of a topic.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use client::cluster::Cluster;
use client::conn::Access;
use client::consume::{EndOffsets, Limits, Source, read};
use client::fetcher::{Fetcher, Reset};
use client::format::Format;
use client::interrupt::Interrupt;
use client::member::{MemberOptions, MemberSubscription, Protocol, Strategy};
use client::offsets::{EARLIEST, LATEST, all_at};
use client::partitions::TopicPartition;
use client::reader::{GroupReader, ReadOptions};
use client::share::reader::{ShareOptions, ShareReader};
use lean::SortedMap;

use crate::args::{ConsumeArgs, IsolationLevel};

/// Prints records until the limit, the end (with `--exit-at-end`) or a signal.
pub(crate) fn run(args: &ConsumeArgs) -> Result<ExitCode> {
    let format = if args.json {
        Format::Json
    } else {
        Format::parse(args.format.as_deref().unwrap_or("%v\\n"))?
    };
    let interrupt = Interrupt::watch();
    let access = args.bootstrap.access()?;
    // Before the group is joined, so that a wrong registry costs no rebalance and no delivery.
    let mut printer = args.decoding.printer(&args.bootstrap, &access)?;
    let reset = if args.from_beginning { Reset::Earliest } else { Reset::Latest };
    let mut limits = Limits { records: args.max_messages, idle: None, ends: None };
    let source = match (&args.group, &args.share_group) {
        (_, Some(group)) => Source::Share(Box::new(join_share_group(args, access, group)?)),
        (Some(group), None) => {
            if args.exit_at_end {
                limits.ends = Some(EndOffsets::default());
            }
            Source::Group(Box::new(join(args, access, group, reset)?))
        }
        (None, None) => {
            let mut cluster = Cluster::connect(access)?;
            cluster.read_committed = reads_committed(args);
            let mut fetcher = Fetcher::new(cluster, reset);
            fetcher.read_committed(reads_committed(args));
            let ends = seek(args, &mut fetcher)?;
            limits.ends = args.exit_at_end.then_some(EndOffsets { known: ends });
            Source::Alone(Box::new(fetcher))
        }
    };
    let read = read(source, limits, &interrupt, &mut |out, record| match &mut printer {
        Some(printer) => printer.write(&format, out, record),
        None => format.write(out, record),
    })?;
    if let Some(printer) = printer.filter(|_| interrupt.requested().is_none()) {
        printer.finish()?;
    }
    Ok(read.exit_code())
}

fn reads_committed(args: &ConsumeArgs) -> bool {
    args.isolation_level == IsolationLevel::Committed
}

fn join(args: &ConsumeArgs, access: Access, group: &str, reset: Reset) -> Result<GroupReader> {
    let alone = [
        ("--partition", !args.partition.is_empty()),
        ("--offset", args.offset.is_some()),
        ("--timestamp", args.timestamp.is_some()),
    ];
    if let Some((flag, _)) = alone.iter().find(|(_, given)| *given) {
        bail!("{flag} cannot be used with --group: the group decides the partitions and offsets");
    }
    let member = member_options(args, access, group, args.group_protocol.into());
    // Check that the topic exists: a group member would wait silently for a misspelt topic.
    Cluster::connect(member.access.clone())?.find(&args.topic)?;
    let commit_every = Some(Duration::from_millis(args.commit_interval_ms));
    GroupReader::join(
        member,
        ReadOptions { reset, commit_every, read_committed: reads_committed(args) },
    )
}

fn join_share_group(args: &ConsumeArgs, access: Access, group: &str) -> Result<ShareReader> {
    let options = ShareOptions {
        acknowledge: args.acknowledge as u8,
        records: args.max_messages,
        from_beginning: args.from_beginning,
        has_end: args.exit_at_end,
    };
    ShareReader::join(member_options(args, access, group, Protocol::Share), &args.topic, options)
}

fn member_options(
    args: &ConsumeArgs,
    access: Access,
    group: &str,
    protocol: Protocol,
) -> MemberOptions {
    let session = Duration::from_millis(args.session_timeout_ms.into());
    MemberOptions {
        access,
        group: group.to_owned(),
        protocol,
        wanted: MemberSubscription::Topics(vec![args.topic.clone()]),
        instance_id: args.group_instance_id.clone(),
        session_timeout: session,
        rebalance_timeout: REBALANCE_TIMEOUT,
        heartbeat_interval: (session / 3).min(HEARTBEAT_INTERVAL),
        strategies: Strategy::DEFAULT.to_vec(),
        assignor: None,
    }
}

/// Seeks each partition to its start offset, and returns the current end offsets.
fn seek(args: &ConsumeArgs, fetcher: &mut Fetcher) -> Result<SortedMap<TopicPartition, i64>> {
    let mut topic = fetcher.cluster().find(&args.topic)?;
    // Partitions that were not chosen may be offline.
    if args.partition.is_empty() {
        topic = fetcher.cluster().topic(&args.topic, false)?;
    }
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
    let end = ends.values().copied().max().unwrap_or(0);
    // In all other cases a Fetch is sent, and the fetcher reports what is out of range.
    if let Some(offset) = args.offset.filter(|offset| args.exit_at_end && *offset > end) {
        let kind = if reads_committed(args) { "last stable offset" } else { "end offset" };
        bail!(
            "offset {offset} is beyond the end: the highest {kind} is {end}; a negative --offset \
             counts back from the end"
        );
    }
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

/// The defaults of Kafka's clients.
const REBALANCE_TIMEOUT: Duration = Duration::from_mins(5);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

//! The parts that the previews of several verbs share.

use std::ops::Range;

use anyhow::{Context, Result};
use client::log_comparison::Compared;
use client::partitions::TopicPartition;
use lean::SortedMap;
use operations::mirrors::failback::Shown;
use operations::mirrors::{Lag, MirrorSummary, TopicSummary};
use operations::words::{count, span};

use crate::cmd::table;

/// The topics that `--topic` names, or else all.
pub(super) fn chosen<'a>(
    mirror: &'a MirrorSummary,
    names: &[String],
) -> Result<Vec<&'a TopicSummary>> {
    if names.is_empty() {
        return Ok(mirror.topics.iter().collect());
    }
    let missing = |name| {
        format!("the mirror {} has no topic {name:?}; see odradek mirror describe", mirror.name)
    };
    names.iter().map(|name| mirror.topic(name).with_context(|| missing(name))).collect()
}

pub(super) fn records(number: i64) -> String {
    count(number, "record", "records")
}

pub(super) fn topics(number: usize) -> String {
    count(number, "topic", "topics")
}

/// A lag in records. If it is unknown, with the cause, and with the last figure and its age.
pub(super) fn behind(lag: &Lag) -> String {
    let Some(why) = lag.unknown else { return records(lag.records().unwrap_or(0)) };
    let Some(last) = lag.last else {
        return format!("unknown, because {why}; there is no earlier figure");
    };
    let gaps = match lag.unmeasured {
        0 => String::new(),
        some => format!(", without {}", count(some, "partition", "partitions")),
    };
    format!(
        "unknown, because {why}; it was {} {} ago{gaps}",
        records(last.records),
        span(last.age_ms)
    )
}

/// The offsets that only the first cluster has.
pub(super) fn tails(compared: &SortedMap<TopicPartition, Compared>) -> Shown {
    let longer = compared.iter().filter(|(_, it)| it.only_here() > 0);
    longer.map(|(at, it)| (at.clone(), it.here.1 - it.only_here()..it.here.1)).collect()
}

/// Prints and returns the offsets that lie below the source's log start offsets. A copy adopts those start offsets, so
/// it deletes these records without comparing them with the source.
pub(super) fn print_expired(compared: &SortedMap<TopicPartition, Compared>) -> Shown {
    let below = compared.iter().map(|(at, it)| (at.clone(), it.here.0..it.here.1.min(it.there.0)));
    let below: Shown = below.filter(|it| !it.1.is_empty()).collect();
    if !below.is_empty() {
        println!(
            "The source's logs begin after these offsets. Their records here are deleted and not set aside, \
             even if they were never copied:"
        );
        print_offsets(&below);
    }
    below
}

/// Prints a table of offsets, and returns their number.
pub(super) fn print_offsets(offsets: &Shown) -> i64 {
    let row = |(at, it): (&TopicPartition, &Range<i64>)| {
        let (partition, range) =
            (at.partition.to_string(), format!("{} to {}", it.start, it.end - 1));
        vec![at.topic.clone(), partition, range, (it.end - it.start).to_string()]
    };
    if !offsets.is_empty() {
        table::print(
            &["TOPIC", "PARTITION", "OFFSETS", "RECORDS"],
            offsets.iter().map(row).collect(),
        );
    }
    offsets.values().map(|it| it.end - it.start).sum()
}

/// The words for what the command does, or would do with `--execute`.
pub(super) fn mood(execute: bool, does: &'static str, would: &'static str) -> &'static str {
    if execute { does } else { would }
}

/// Ends a preview, and returns whether the command ends with it.
pub(super) fn is_all(execute: bool, verb: &str) -> bool {
    if !execute {
        println!("Nothing was changed. To {verb}, repeat the command with --execute.");
    }
    !execute
}

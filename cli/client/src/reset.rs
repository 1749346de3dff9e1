//! Plans an offset reset with Kafka's strategies. Planning changes nothing.

use anyhow::{Context, Result, bail};
use lean::{SortedMap, SortedSet};
use operations::words::count;

use crate::cause::Cause;
use crate::groups::{Committer, Groups};
use crate::offsets::{EARLIEST, LATEST, all_at, look_up};
use crate::partitions::TopicPartition;

/// Offsets by partition.
pub type Offsets = SortedMap<TopicPartition, i64>;

/// The partitions to reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The partitions for which the group has committed offsets.
    Committed,
    /// Topics, or some of a topic's partitions as `TOPIC:0,1`.
    Topics(Vec<String>),
}

/// The target of a reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    Earliest,
    Latest,
    /// The committed offset, or the log end if there is none.
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// The first record at or after this time (Unix milliseconds); the log end if there is none.
    Time(i64),
    /// The offsets from a file; see [`crate::plan_file`].
    These(Offsets),
}

/// The planned offsets, with warnings for the user.
#[derive(Debug, Default)]
pub struct Plan {
    pub offsets: Offsets,
    /// Warnings about out-of-range offsets, and about partitions with no record at or after the
    /// time.
    pub notes: Vec<Note>,
}

/// Why a planned offset differs from the requested one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// The requested offset is above the log end offset, which is used instead.
    AboveEnd(TopicPartition, i64),
    /// The requested offset is below the log start offset, which is used instead.
    BelowStart(TopicPartition, i64),
    /// No record is at or after the requested time, so the log end offset is used.
    NoRecordAtTime(TopicPartition),
}

/// A shift needs a committed offset to start from.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Cannot shift offset for partition {0} since there is no current committed offset")]
pub struct NoCommittedOffset(TopicPartition);

/// Whether a group in this state has no members, so that its offsets may be reset.
pub fn is_inactive(state: &str) -> bool {
    matches!(state, "Empty" | "Dead")
}

/// Plans a group's new offsets.
pub fn plan(groups: &mut Groups, group: &str, scope: &Scope, target: &Target) -> Result<Plan> {
    if let Target::These(offsets) = target {
        return within(groups, offsets.clone());
    }
    let partitions = in_scope(groups, group, scope)?;
    match target {
        Target::Earliest => at_once(all_at(groups.cluster(), &partitions, EARLIEST)?),
        Target::Latest => at_once(all_at(groups.cluster(), &partitions, LATEST)?),
        Target::Current => {
            let now = groups.offsets(group)?;
            let mut offsets = all_at(groups.cluster(), &partitions, LATEST)?;
            for (at, offset) in &mut offsets {
                if let Some(committed) = now.get(at) {
                    *offset = committed.offset;
                }
            }
            at_once(offsets)
        }
        Target::Offset(offset) => {
            within(groups, partitions.into_iter().map(|at| (at, *offset)).collect())
        }
        Target::ShiftBy(by) => {
            let now = groups.offsets(group)?;
            let shifted = partitions.into_iter().map(|at| match now.get(&at) {
                Some(committed) => Ok((at, committed.offset.saturating_add(*by))),
                None => Err(NoCommittedOffset(at)),
            });
            let shifted = shifted.collect::<Result<_, _>>()?;
            within(groups, shifted)
        }
        Target::Time(ms) => at_time(groups, &partitions, *ms),
        Target::These(_) => unreachable!("returned above"),
    }
}

/// All partitions of the topics, or the ones named as `TOPIC:0,1`.
pub fn partitions_of(groups: &mut Groups, topics: &[String]) -> Result<SortedSet<TopicPartition>> {
    let mut partitions = SortedSet::new();
    for text in topics {
        let (name, only) = topic_and_partitions(text)?;
        let topic = groups.cluster().find(name)?;
        match only {
            None => partitions.extend(topic.every()),
            Some(only) => {
                let unknown = only.iter().filter(|&&id| topic.partition(id).is_none());
                let unknown: Vec<_> =
                    unknown.map(|id| TopicPartition::new(name, *id).to_string()).collect();
                if !unknown.is_empty() {
                    bail!("The partitions \"{}\" do not exist", unknown.join(", "));
                }
                partitions.extend(only.into_iter().map(|id| TopicPartition::new(name, id)));
            }
        }
    }
    Ok(partitions)
}

/// Parses `TOPIC` or `TOPIC:0,1`.
fn topic_and_partitions(text: &str) -> Result<(&str, Option<Vec<i32>>)> {
    let Some((topic, list)) = text.split_once(':') else { return Ok((text, None)) };
    let partitions: Result<_, _> = list.split(',').map(|one| one.trim().parse()).collect();
    let partitions = partitions.with_context(|| format!("{text} is not TOPIC:PARTITION,…"))?;
    Ok((topic, Some(partitions)))
}

fn in_scope(groups: &mut Groups, group: &str, scope: &Scope) -> Result<SortedSet<TopicPartition>> {
    match scope {
        Scope::Committed => Ok(groups.offsets(group)?.into_keys().collect()),
        Scope::Topics(topics) => partitions_of(groups, topics),
    }
}

fn at_once(offsets: Offsets) -> Result<Plan> {
    Ok(Plan { offsets, notes: Vec::new() })
}

/// Moves offsets outside a partition's range to its nearer end.
fn within(groups: &mut Groups, wanted: Offsets) -> Result<Plan> {
    let first = all_at(groups.cluster(), wanted.keys(), EARLIEST)?;
    let ends = all_at(groups.cluster(), wanted.keys(), LATEST)?;
    let mut plan = Plan::default();
    for (at, offset) in wanted {
        let (first, end) = (first[&at], ends[&at]);
        if offset > end {
            plan.notes.push(Note::AboveEnd(at.clone(), offset));
        } else if offset < first {
            plan.notes.push(Note::BelowStart(at.clone(), offset));
        }
        plan.offsets.insert(at, offset.clamp(first, end));
    }
    Ok(plan)
}

fn at_time(groups: &mut Groups, partitions: &SortedSet<TopicPartition>, ms: i64) -> Result<Plan> {
    let wanted = partitions.iter().map(|at| (at.clone(), ms)).collect();
    let found = look_up(groups.cluster(), &wanted)?;
    let ends = all_at(groups.cluster(), partitions, LATEST)?;
    let mut plan = Plan::default();
    for (at, found) in found {
        let offset = match found {
            Ok(found) if found.offset >= 0 => found.offset,
            Ok(_) => {
                plan.notes.push(Note::NoRecordAtTime(at.clone()));
                ends[&at]
            }
            Err(rejection) => return Err(rejection).with_context(|| at.to_string()),
        };
        plan.offsets.insert(at, offset);
    }
    Ok(plan)
}

pub fn commit(groups: &mut Groups, name: &str, offsets: &Offsets) -> Result<()> {
    let outcomes = groups.commit(name, &Committer::ADMINISTRATOR, offsets, &|_, _| None)?;
    let errors = || outcomes.iter().filter(|(_, code)| !code.is_ok());
    let failed: Vec<_> = errors().map(|(at, code)| format!("{at}: {}", code.name())).collect();
    if let Some((_, code)) = errors().next() {
        bail!(Cause::of_code(*code).error(format!(
            "group {name}: {} not reset: {}",
            count(failed.len(), "partition was", "partitions were"),
            failed.join(", ")
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_may_be_named() {
        assert_eq!(topic_and_partitions("t").expect("a topic"), ("t", None));
        assert_eq!(topic_and_partitions("t:0, 2").expect("two"), ("t", Some(vec![0, 2])));
        assert!(topic_and_partitions("t:x").is_err());
    }
}

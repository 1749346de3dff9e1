//! How far a group has come in each of its partitions.

use anyhow::Result;
use cold::BTreeMap;
use wire::error_code::ErrorCode;

use crate::groups::{Group, Groups, Kind};
use crate::offsets::{LATEST, look_up};
use crate::partitions::TopicPartition;

/// A group's progress in one partition.
#[derive(Debug, Clone)]
pub struct Progress {
    pub at: TopicPartition,
    /// The committed offset and its leader epoch, if any.
    pub committed: Option<(i64, i32)>,
    /// The end offset; `None` if the partition was deleted or has no leader.
    pub end: Option<i64>,
    /// The unfinished records of a share group, which may have finished some above its start offset.
    backlog: Option<i64>,
    /// The partition exists, but its leader gave no end offset.
    pub is_offline: bool,
    /// The assigned member, as an index into [`Group::members`].
    pub member: Option<usize>,
}

impl Progress {
    /// The lag in records; `None` if the committed offset or the end offset is unknown.
    pub fn lag(&self) -> Option<i64> {
        self.backlog.or_else(|| Some(self.end? - self.committed?.0))
    }
}

/// The progress in every partition that is assigned or has a committed offset, sorted.
pub fn progress(groups: &mut Groups, name: &str, group: &Group) -> Result<Vec<Progress>> {
    let committed = groups.offsets(name)?;
    let starts = if group.kind == Kind::Share { groups.starts(name)? } else { BTreeMap::new() };
    let mut members = BTreeMap::new();
    for (index, member) in group.members.iter().enumerate() {
        members.extend(member.has.iter().map(|at| (at.clone(), index)));
    }
    let partitions = committed.keys().chain(members.keys());
    let wanted: BTreeMap<_, _> = partitions.map(|at| (at.clone(), LATEST)).collect();
    let ends = look_up(groups.cluster(), &wanted)?.into_iter();
    let rows = ends.map(|(at, end)| Progress {
        committed: committed.get(&at).map(|it| (it.offset, it.leader_epoch)),
        backlog: starts.get(&at).and_then(|start| start.backlog),
        is_offline: end.as_ref().is_err_and(|it| it.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        end: end.ok().map(|found| found.offset),
        member: members.get(&at).copied(),
        at,
    });
    Ok(rows.collect())
}

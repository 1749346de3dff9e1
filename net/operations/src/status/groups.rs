//! The groups that are furthest behind, from their coordinators' commits and the leaders' offsets.

use std::cmp::Reverse;

use wire::msg::describe_facts::{GroupFacts, MemberFacts, POSITIONS_MAX, Position};

use super::{Level, Problem};
use crate::lag::{self, Lag, PartitionLag};
use crate::survey::{Ages, Survey};
use crate::words::{quoted, some, span};

/// How far a group is behind.
#[derive(Debug, Clone)]
pub(super) struct GroupLag {
    pub(super) name: String,
    pub(super) state: String,
    pub(super) members: usize,
    pub(super) records: i64,
    /// Partitions that lack an end offset or a first commit, and which `records` leaves out.
    pub(super) unknown: usize,
    /// The age of the oldest unread record, among the partitions that are furthest behind.
    pub(super) age_ms: Option<i64>,
    /// `growing`, `shrinking` or `steady`.
    pub(super) trend: Option<&'static str>,
    /// The members that have stopped committing, or sending heartbeats.
    pub(super) stalled: Vec<String>,
}

/// A group's commits with the leaders' side of them.
struct Behind<'a> {
    group: &'a GroupFacts,
    /// The partitions that are furthest behind.
    lagging: Vec<PartitionLag>,
    records: i64,
    unknown: usize,
    /// The records per second that the group's partitions get.
    produced: Option<f64>,
}

fn behind(survey: &Survey) -> Vec<Behind<'_>> {
    let groups = survey.nodes.values().flatten().flat_map(|facts| &facts.groups);
    let mut all: Vec<_> = groups.map(|group| measure(survey, group)).collect();
    all.sort_by_key(|it| (Reverse(it.records), Reverse(it.unknown), &it.group.name));
    all
}

fn measure<'a>(survey: &Survey, group: &'a GroupFacts) -> Behind<'a> {
    let partitions = lag::of_group(survey, group);
    let Lag { records, unknown, .. } = Lag::of(&partitions);
    let lagging = lag::furthest(&partitions, PARTITIONS_TIMED).into_iter().cloned().collect();
    let produced = lag::produced(survey, &partitions);
    Behind { group, lagging, records: records.unwrap_or(0), unknown, produced }
}

/// The offsets whose ages are needed, each with its leader's address: those of the groups that are shown,
/// and of those whose members may have stopped committing.
pub fn positions(survey: &Survey) -> Vec<(String, Position)> {
    let is_timed = |(rank, it): &(usize, Behind<'_>)| {
        *rank < SHOWN_MAX || it.group.members.iter().any(|it| it.commit_age_ms >= STALL_MS)
    };
    let timed = behind(survey).into_iter().enumerate().filter(is_timed);
    let lagging = timed.flat_map(|(_, it)| it.lagging).take(POSITIONS_MAX);
    let leader =
        |it: &PartitionLag| survey.partition(&it.at.topic, it.at.partition).map(|it| it.leader);
    lagging.filter_map(|it| Some((survey.address(leader(&it)?)?, it.position()?))).collect()
}

/// All groups, the furthest behind first.
pub(super) fn furthest_behind(survey: &Survey, ages: &Ages) -> Vec<GroupLag> {
    let lags = behind(survey).into_iter().map(|it| {
        let oldest = |member: Option<usize>| {
            let own = it.lagging.iter().filter(|it| member.is_none() || it.member == member);
            own.filter_map(|it| it.age_in(ages)).max()
        };
        let stalled = it.group.members.iter().enumerate().filter_map(|(index, member)| {
            let (what, ms) = stall(member, oldest(Some(index)))?;
            Some(format!("{} at {} (last {what} {} ago)", member.client_id, member.host, span(ms)))
        });
        let trend = it.produced.and_then(|produced| trend(produced, it.group.records_per_s));
        GroupLag {
            name: it.group.name.clone(),
            state: it.group.state.clone(),
            members: it.group.members.len(),
            records: it.records,
            unknown: it.unknown,
            age_ms: oldest(None),
            trend: trend.filter(|trend| is_credible(trend, !it.group.members.is_empty())),
            stalled: stalled.collect(),
        }
    });
    lags.collect()
}

/// What a member has stopped sending, `heartbeat` or `commit`, and for how many milliseconds.
/// `oldest_ms` is the age of the oldest unread record in its partitions.
pub fn stall(member: &MemberFacts, oldest_ms: Option<i64>) -> Option<(&'static str, i64)> {
    // Some clients commit only after they have read something, so an old commit alone is normal.
    let has_work = oldest_ms.is_some_and(|age| age >= STALL_MS);
    match (member.heartbeat_age_ms, member.commit_age_ms) {
        (ms @ SILENCE_MS.., _) => Some(("heartbeat", ms)),
        (_, ms @ STALL_MS..) if has_work => Some(("commit", ms)),
        _ => None,
    }
}

/// Commits come in steps, so the two rates must differ by a fifth to count as different.
pub fn trend(produced: f64, consumed: f64) -> Option<&'static str> {
    match consumed {
        ..0.0 => None,
        _ if produced > consumed * 1.2 => Some("growing"),
        _ if consumed > produced * 1.2 => Some("shrinking"),
        _ => Some("steady"),
    }
}

/// Offsets that advance without members may have been reset, which predicts nothing.
pub fn is_credible(trend: &str, has_members: bool) -> bool {
    has_members || trend != "shrinking"
}

impl GroupLag {
    pub(super) fn problem(&self) -> Option<Problem> {
        let text = format!("members of group {} have stalled: {}", self.name, some(&self.stalled));
        let name = quoted(&self.name);
        let fix =
            format!("restart those consumers; see odradek group describe --seconds -- {name}");
        (!self.stalled.is_empty()).then(|| Problem {
            group: Some(self.name.clone()),
            ..Level::Warning.problem("stalled-members", text, fix)
        })
    }
}

pub(super) const SHOWN_MAX: usize = 5;
/// For how many partitions of a group the age is requested. Each costs the leader one read.
pub const PARTITIONS_TIMED: usize = 16;
/// Six of the default intervals between automatic commits.
const STALL_MS: i64 = 30_000;
/// Three of the default intervals between heartbeats.
const SILENCE_MS: i64 = 15_000;

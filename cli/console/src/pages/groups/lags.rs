//! All groups with their lag. It comes from the snapshot where the nodes report it, and from Kafka's
//! own requests elsewhere.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use client::cluster::Cluster;
use client::conn::{Access, Conn};
use client::facts;
use client::gaps::Gaps;
use client::groups::{Overview, ShareProgress, coordinated};
use client::offsets::{LATEST, look_up};
use client::partitions::TopicPartition;
use client::times::now_ms;
use lean::{SortedMap, SortedSet};
use operations::lag::{self, Lag, PartitionLag};
use operations::status::groups::{PARTITIONS_TIMED, is_credible, trend};
use operations::survey::Survey;
use operations::words::count;
use wire::msg::describe_facts::{DescribeFactsRequest, GroupFacts, Position, section};

use super::history::History;
use crate::snapshot::Snapshot;
use crate::view::{Cell, cell};
use crate::viewer::{Source, Viewer};

pub(super) struct Lags {
    /// The furthest behind first.
    pub(super) groups: Vec<GroupLag>,
    gaps: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct GroupLag {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) state: String,
    pub(super) members: Option<usize>,
    /// The partitions that have an offset or a member, sorted.
    pub(super) partitions: Vec<PartitionLag>,
    pub(super) lag: Lag,
    /// `growing`, `shrinking` or `steady`, with the records per second by which the lag shrinks.
    pub(super) trend: Option<(&'static str, f64)>,
}

impl GroupLag {
    fn lacks_ends(&self) -> bool {
        self.partitions.iter().any(PartitionLag::lacks_end)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        let topics = self.partitions.chunk_by(|a, b| a.at.topic == b.at.topic);
        topics.map(|partitions| partitions[0].at.topic.as_str())
    }
}

impl Lags {
    pub(super) fn find(&self, name: &str) -> Option<&GroupLag> {
        self.groups.iter().find(|it| it.name == name)
    }
}

impl Source for Lags {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let entry = viewer.cached::<Snapshot>()?;
        if let Some(error) = entry.error {
            return Err(anyhow!(error));
        }
        let (snapshot, access, mut gaps) = (&*entry.value, viewer.access(), Gaps::default());
        let listed = list(snapshot, &access, &mut gaps);
        let mut groups: Vec<_> = listed.into_iter().map(|it| measure(snapshot, it)).collect();
        let ended = add_ends(snapshot, &access, &mut groups);
        gaps.keep(ended.map_err(|error| error.context("The end offsets are missing")));
        for group in &mut groups {
            group.lag = Lag::of(&group.partitions);
        }
        groups.sort_by(|a, b| b.lag.records.cmp(&a.lag.records).then_with(|| a.name.cmp(&b.name)));
        let mut partitions: Vec<_> = groups.iter_mut().map(|it| &mut it.partitions[..]).collect();
        add_ages(&snapshot.survey, &access, &mut partitions, PARTITIONS_TIMED);
        let (history, now) = (viewer.kept.get::<History>(), now_ms());
        for group in &mut groups {
            group.lag = Lag::of(&group.partitions);
            let records = group.lag.records.filter(|_| !group.lacks_ends());
            let trend = match records {
                None => None,
                Some(0) => (group.lag.unknown == 0).then_some(("steady", 0.0)),
                Some(records) => group.trend.or_else(|| history.trend(&group.name, now, records)),
            };
            group.trend = trend.filter(|it| is_credible(it.0, group.members != Some(0)));
        }
        // A sample that lacks some groups would look like a drop in the lag.
        if gaps.list().is_empty() {
            let lags: Vec<_> = groups.iter().map(|it| (it.name.as_str(), it.lag)).collect();
            history.record(now, &lags);
        }
        let unknown = groups.iter().filter(|it| it.lacks_ends()).count();
        if unknown > 0 {
            gaps.add(format!(
                "The lag of {} is incomplete, because a leader gave no end offset.",
                count(unknown, "group", "groups")
            ));
        }
        Ok(Self { groups, gaps: [snapshot.gaps(), gaps.list().to_vec()].concat() })
    }

    fn elements(&self) -> usize {
        self.groups.iter().map(|it| it.partitions.len()).sum()
    }

    fn gaps(&self) -> Vec<String> {
        self.gaps.clone()
    }
}

pub(super) fn records_cell(lag: Lag) -> Cell {
    match lag.unknown > 0 && lag.records.is_some() {
        true => cell::count(lag.records).note("or more"),
        false => cell::count(lag.records),
    }
}

/// A group as its coordinator has listed it, with that node's facts about it.
type Found<'a> = (Overview, Option<&'a GroupFacts>);

/// Lists the groups of all brokers at once.
fn list<'a>(snapshot: &'a Snapshot, access: &Access, gaps: &mut Gaps) -> Vec<Found<'a>> {
    let survey = &snapshot.survey;
    let brokers = survey.cluster.nodes.iter().filter(|it| it.is_broker && !it.is_fenced);
    let mut missing: SortedMap<_, _> =
        brokers.map(|it| (it.id, "it does not respond".to_owned())).collect();
    let targets = missing.keys().filter(|id| !snapshot.is_silent(**id)).filter_map(|&id| {
        let facts = survey.facts(id).filter(|it| it.has(section::GROUPS) && !it.is_partial);
        Some(((id, facts.map(|it| names_of(&it.groups))), survey.address(id)?))
    });
    let targets: Vec<_> = targets.collect();
    let request =
        |conn: &mut Conn, key: &(i32, Option<SortedSet<String>>)| permitted(conn, key.1.as_ref());
    let mut found = SortedMap::new();
    for ((id, _), outcome) in facts::in_parallel(access, targets, Instant::now() + TIMEOUT, request)
    {
        let listed = match outcome {
            Ok(listed) => listed,
            Err(error) => {
                missing.insert(id, format!("{error:#}"));
                continue;
            }
        };
        missing.remove(&id);
        for group in listed {
            let facts = facts_of(survey, id, &group.listed.group);
            found.insert(group.listed.group.clone(), (group, facts));
        }
    }
    for (id, why) in missing {
        gaps.add(format!("The groups of broker {id} are missing: {why}"));
    }
    let mut coordinators = survey.partitions().filter(|(topic, _)| topic.name == OFFSETS_TOPIC);
    if coordinators.any(|(_, partition)| partition.leader < 0) {
        gaps.add(format!("Groups are missing, because partitions of {OFFSETS_TOPIC} are offline."));
    }
    found.into_values().collect()
}

/// A broker's groups that the user may describe. `known` has the groups in the snapshot, if it is complete.
///
/// ListGroups names every group to a user with DESCRIBE on the cluster, so one that the snapshot lacks
/// is either new or hidden. Fresh facts show which, while describing it could be logged as a denial.
fn permitted(conn: &mut Conn, known: Option<&SortedSet<String>>) -> Result<Vec<Overview>> {
    let Some(known) = known else { return coordinated(conn, true) };
    let mut groups = coordinated(conn, false)?;
    if groups.iter().all(|it| known.contains(&it.listed.group)) {
        return Ok(groups);
    }
    let request = DescribeFactsRequest {
        sections: section::GROUPS,
        timeout_ms: FACTS_TIMEOUT_MS,
        ..Default::default()
    };
    let fresh = facts::describe(conn, &request)?;
    if fresh.is_partial {
        return coordinated(conn, true);
    }
    let visible = names_of(&fresh.groups);
    groups.retain(|it| visible.contains(&it.listed.group));
    Ok(groups)
}

fn names_of(groups: &[GroupFacts]) -> SortedSet<String> {
    groups.iter().map(|it| it.name.clone()).collect()
}

/// What a coordinator has reported of a group.
pub(super) fn facts_of<'a>(survey: &'a Survey, node: i32, name: &str) -> Option<&'a GroupFacts> {
    let groups = &survey.facts(node)?.groups;
    groups.get(groups.binary_search_by(|it| it.name.as_str().cmp(name)).ok()?)
}

/// A group's lag, as far as the snapshot has the end offsets.
fn measure(snapshot: &Snapshot, (overview, facts): Found<'_>) -> GroupLag {
    let (Overview { listed, members, starts }, survey) = (overview, &snapshot.survey);
    let of_start = |(at, ShareProgress { offset, backlog }): (TopicPartition, ShareProgress)| {
        let offset = offset.filter(|it| *it >= 0);
        PartitionLag { at, offset, backlog, ..Default::default() }.surveyed(survey)
    };
    let mut partitions = match facts {
        Some(facts) => lag::of_group(survey, facts),
        None => starts.into_iter().flatten().filter_map(of_start).collect(),
    };
    // A share group has no backlog in a partition until it has fetched from it.
    partitions.retain(|it| it.offset.is_some() || !listed.kind.eq_ignore_ascii_case("share"));
    let rates = lag::produced(survey, &partitions).zip(facts.map(|it| it.records_per_s));
    GroupLag {
        name: listed.group,
        kind: listed.kind.to_ascii_lowercase(),
        state: listed.state,
        members: members.or(facts.map(|it| it.members.len())),
        partitions,
        lag: Lag::default(),
        trend: rates.and_then(|(added, read)| Some((trend(added, read)?, read - added))),
    }
}

/// Requests the end offsets that the snapshot lacks, with one request to each leader.
fn add_ends(snapshot: &Snapshot, access: &Access, groups: &mut [GroupLag]) -> Result<()> {
    let is_led = |at: &TopicPartition| {
        let partition = snapshot.survey.partition(&at.topic, at.partition);
        partition.is_some_and(|it| it.leader >= 0 && !snapshot.is_silent(it.leader))
    };
    let open = groups.iter().flat_map(|it| &it.partitions).filter(|it| it.end.is_none());
    let open: SortedSet<_> = open.map(|it| &it.at).filter(|at| is_led(at)).collect();
    let wanted: SortedMap<_, _> = open.into_iter().map(|at| (at.clone(), LATEST)).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let ends = look_up(&mut Cluster::connect_briefly(access.clone())?, &wanted)?;
    for it in groups.iter_mut().flat_map(|it| &mut it.partitions) {
        if let Some(Ok(end)) = ends.get(&it.at) {
            it.end = Some(end.offset);
        }
    }
    Ok(())
}

/// Requests the age of the oldest unread record, for up to `each` partitions of each group.
pub(super) fn add_ages(
    survey: &Survey,
    access: &Access,
    groups: &mut [&mut [PartitionLag]],
    each: usize,
) {
    let address = |at: &TopicPartition| {
        let leader = survey.partition(&at.topic, at.partition)?.leader;
        survey.facts(leader).filter(|it| it.has(section::NODE))?;
        survey.address(leader)
    };
    let wanted = timed(groups, each).into_iter().filter_map(|(at, offset)| {
        Some((address(at)?, Position { topic: at.topic.clone(), partition: at.partition, offset }))
    });
    let ages = facts::ages(access, wanted.collect(), AGES_TIMEOUT);
    for it in groups.iter_mut().flat_map(|it| it.iter_mut()) {
        it.age_ms = it.age_in(&ages);
    }
}

/// The offsets whose age is worth a read. Every group gets that of its partition with the highest lag
/// before any group gets a second.
fn timed<'a>(
    groups: &'a [&mut [PartitionLag]],
    each: usize,
) -> SortedSet<(&'a TopicPartition, i64)> {
    let mut ranked = Vec::new();
    for partitions in groups {
        ranked.extend(lag::furthest(partitions, each).into_iter().enumerate());
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut timed = SortedSet::new();
    for (_, it) in ranked {
        if timed.len() < AGES_MAX {
            timed.extend(it.offset.map(|offset| (&it.at, offset)));
        }
    }
    timed
}

const TIMEOUT: Duration = Duration::from_secs(3);
const FACTS_TIMEOUT_MS: i32 = 2_000;
const AGES_TIMEOUT: Duration = Duration::from_secs(1);
/// Each costs a leader one read.
const AGES_MAX: usize = 512;
const OFFSETS_TOPIC: &str = "__consumer_offsets";

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Partition `index` of topic `t`, with a committed offset.
    pub(in crate::pages::groups) fn behind(
        index: i32,
        records: Option<i64>,
        age_ms: Option<i64>,
    ) -> PartitionLag {
        let at = TopicPartition::new("t", index);
        PartitionLag { at, offset: Some(0), end: records, age_ms, ..Default::default() }
    }

    #[test]
    fn what_is_not_known_is_not_shown_as_zero() {
        let (done, offline) = (behind(0, Some(0), Some(0)), behind(1, None, None));
        let lag = Lag::of([&done, &offline, &behind(2, Some(5), None)]);
        assert_eq!(lag, Lag { records: Some(5), unknown: 1, age_ms: None });
        assert_eq!(Lag::of([&offline]), Lag { records: None, unknown: 1, age_ms: None });
        let uncommitted = PartitionLag { offset: None, end: Some(9), ..offline };
        assert_eq!(
            Lag::of([&done, &uncommitted]),
            Lag { records: Some(0), unknown: 1, age_ms: None }
        );
        assert_eq!(Lag::of([&done]), Lag { records: Some(0), unknown: 0, age_ms: Some(0) });
    }

    #[test]
    fn a_large_group_leaves_ages_for_the_others() {
        let mut large: Vec<_> = (0..1_000).map(|index| behind(index, Some(9), None)).collect();
        let mut small = [behind(2_000, Some(1), None), behind(2_001, Some(0), None)];
        let groups = [&mut large[..], &mut small[..]];
        let timed = timed(&groups, usize::MAX);
        let of_small = timed.iter().map(|it| it.0.partition).filter(|index| *index >= 2_000);
        assert_eq!((timed.len(), of_small.collect::<Vec<_>>()), (AGES_MAX, vec![2_000]));
    }
}

//! The lag of groups, in records and in seconds.

use std::io::{self, IsTerminal};
use std::time::Duration;

use anyhow::Result;
use client::cluster::Cluster;
use client::facts;
use client::gaps::Gaps;
use client::groups::{self, Group, Groups};
use client::lag::{Progress, progress};
use client::partitions::in_short;
use cold::BTreeMap;
use operations::words::printable;
use wire::msg::describe_facts::Position;

use super::or_dash;
use crate::cmd::table::print;

/// Whether to add the column SECONDS. Scripts that do not ask for it keep their columns.
pub(super) fn shows_seconds(is_requested: bool) -> bool {
    is_requested || io::stdout().is_terminal()
}

/// A group and its progress. What is missing of them is recorded in `gaps`.
pub(super) fn known_progress(
    groups: &mut Groups,
    name: &str,
    gaps: &mut Gaps,
) -> Option<(Group, Vec<Progress>)> {
    let group = gaps.keep(groups.describe_any(name))?;
    let rows = gaps.keep(progress(groups, name, &group)).unwrap_or_default();
    let unknown: Vec<_> = rows.iter().filter(|it| it.is_offline).map(|it| it.at.clone()).collect();
    if !unknown.is_empty() {
        let unknown = in_short(&unknown);
        gaps.add(format!("group {name}: no leader gave the end of {unknown}; see odradek status"));
    }
    Some((group, rows))
}

/// For each row, the age in seconds of the oldest record that the group has not committed. Only
/// leaders that serve DescribeFacts can tell.
pub(super) fn seconds(cluster: &mut Cluster, rows: &[&Progress]) -> Vec<Option<i64>> {
    let lagging = || rows.iter().filter(|it| it.lag().is_some_and(|lag| lag > 0));
    let topics = cluster.topics().unwrap_or_default();
    let wanted = lagging().filter_map(|row| {
        let topic = &topics[topics.binary_search_by(|it| it.name.cmp(&row.at.topic)).ok()?];
        let address = cluster.address(topic.partition(row.at.partition)?.leader)?.to_owned();
        let (topic, partition) = (row.at.topic.clone(), row.at.partition);
        Some((address, Position { topic, partition, offset: row.committed?.0 }))
    });
    let ages = facts::ages(cluster.access(), wanted.collect(), AGES_TIMEOUT);
    let age = |row: &&Progress| match row.lag()? {
        ..=0 => Some(0),
        _ => Some(ages.get(&(row.at.topic.clone(), row.at.partition, row.committed?.0))? / 1000),
    };
    rows.iter().map(age).collect()
}

/// `odradek group lag`.
pub(super) fn run(groups: &mut Groups, names: Vec<String>, with_seconds: bool) -> Result<()> {
    let mut gaps = Gaps::default();
    let names = match names.is_empty() {
        false => names,
        true => {
            let listed = groups::list_known(groups.cluster(), &[], &[], &mut gaps)?;
            listed.into_iter().map(|it| it.group).collect()
        }
    };
    let mut all = Vec::new();
    for (place, name) in names.iter().enumerate() {
        let rows = known_progress(groups, name, &mut gaps).map(|(_, rows)| rows);
        all.extend(rows.into_iter().flatten().map(|row| (place, row)));
    }
    let ages = match with_seconds {
        true => seconds(groups.cluster(), &all.iter().map(|(_, row)| row).collect::<Vec<_>>()),
        false => vec![None; all.len()],
    };
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for ((place, row), age) in all.iter().zip(ages) {
        topics.entry((*place, &row.at.topic)).or_default().push((row.lag(), age));
    }
    let head = ["GROUP", "TOPIC", "PARTITIONS", "UNKNOWN", "LAG", "SECONDS"];
    let head = &head[..head.len() - usize::from(!with_seconds)];
    let rows = topics.into_iter().map(|((place, topic), partitions)| {
        let known = || partitions.iter().filter_map(|(lag, age)| Some(((*lag)?, *age)));
        let ages: Option<Vec<i64>> = known().map(|(_, age)| age).collect();
        let cells = [
            printable(&names[place]),
            topic.clone(),
            partitions.len().to_string(),
            (partitions.len() - known().count()).to_string(),
            known().map(|(lag, _)| lag).sum::<i64>().to_string(),
            or_dash(ages.and_then(|ages| ages.into_iter().max())),
        ];
        cells[..head.len()].to_vec()
    });
    print(head, rows.collect());
    gaps.finish()
}

const AGES_TIMEOUT: Duration = Duration::from_secs(5);

//! `odradek queue describe`: the backlog, and the records that were delivered but are not finished.

use anyhow::Result;
use client::gaps::Gaps;
use client::groups::{Group, Groups};
use client::offsets::{LATEST, look_up};
use client::partitions::TopicPartition;
use client::queue::{share_group, state_name};
use client::share::inspect;
use operations::words::{count, printable};
use serde_json::{Value, json};
use wire::msg::share_inspect::{UnfinishedRange, state};

use super::{print_columns, selected};
use crate::args::Queue;

pub(super) fn run(queue: &Queue, as_json: bool) -> Result<()> {
    let (mut groups, mut gaps) = (Groups::of(queue.bootstrap.connect_briefly()?), Gaps::default());
    let group = share_group(&mut groups, &queue.group)?;
    let starts = selected(&mut groups, queue)?;
    let ends = look_up(groups.cluster(), &starts.keys().map(|at| (at.clone(), LATEST)).collect())?;
    let (mut partitions, mut records) = (Vec::new(), Vec::new());
    for (at, start) in &starts {
        let listed = gaps.keep(inspect::list(groups.cluster(), &queue.group, at));
        match &listed {
            Some(None) => gaps.add(inspect::unsupported(at)),
            Some(Some(it)) if it.is_truncated => {
                gaps.add(format!("{at}: only the first {} ranges are listed", it.ranges.len()));
            }
            _ => {}
        }
        let ranges = listed.flatten().map(|it| it.ranges);
        let held = ranges.as_ref().map(|ranges| {
            let held = ranges.iter().filter(|it| it.state == state::ACQUIRED);
            held.map(|it| it.last_offset - it.first_offset + 1).sum::<i64>()
        });
        let end = ends.get(at).and_then(|end| Some(end.as_ref().ok()?.offset));
        if end.is_none() {
            gaps.add(format!("{at}: the end offset is unknown; see odradek status"));
        }
        partitions.push(json!({
            "topic": at.topic, "partition": at.partition, "start": start.offset, "end": end,
            "backlog": end.and(start.backlog), "held": held,
        }));
        records.extend(ranges.iter().flatten().map(|range| range_row(&group, at, range)));
    }
    if as_json {
        let (state, members) = (&group.state, group.members.len());
        let all = json!({
            "group": queue.group, "state": state, "members": members,
            "partitions": partitions, "records": records,
        });
        println!("{all:#}");
        return gaps.finish();
    }
    let members = count(group.members.len(), "member", "members");
    println!("{} is {}: share group of {members}", printable(&queue.group), group.state);
    print_columns(&["topic", "partition", "start", "end", "backlog", "held"], &partitions);
    if !records.is_empty() {
        println!();
        print_columns(&RANGE_COLUMNS, &records);
    }
    gaps.finish()
}

fn range_row(group: &Group, at: &TopicPartition, range: &UnfinishedRange) -> Value {
    let member = group.members.iter().find(|it| Some(&it.id) == range.member_id.as_ref());
    let seconds = |ms: i64| (ms >= 0).then_some(ms / 1000);
    json!({
        "topic": at.topic, "partition": at.partition,
        "first": range.first_offset, "last": range.last_offset,
        "state": state_name(range.state), "deliveries": range.delivery_count,
        "age_s": seconds(range.age_ms), "left_s": seconds(range.remaining_ms),
        "member": range.member_id,
        "client": member.map(|it| &it.client), "host": member.map(|it| &it.host),
    })
}

const RANGE_COLUMNS: [&str; 11] = [
    "topic",
    "partition",
    "first",
    "last",
    "state",
    "deliveries",
    "age_s",
    "left_s",
    "member",
    "client",
    "host",
];

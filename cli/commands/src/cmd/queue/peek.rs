//! `odradek queue peek`: prints unfinished records without acquiring them.

use std::ops::ControlFlow;

use anyhow::Result;
use client::fetcher::{Fetcher, Reset};
use client::format::{RecordView, record_json};
use client::gaps::Gaps;
use client::groups::Groups;
use client::queue::{read, share_group, state_name};
use client::share::inspect;
use serde_json::Value;
use wire::msg::share_inspect::{UnfinishedRange, state};

use super::{print_columns, selected};
use crate::args::Queue;

pub(super) fn run(queue: &Queue, records_max: usize, as_json: bool) -> Result<()> {
    let (mut groups, mut gaps) = (Groups::of(queue.bootstrap.connect_briefly()?), Gaps::default());
    share_group(&mut groups, &queue.group)?;
    let mut fetcher = Fetcher::new(queue.bootstrap.connect()?, Reset::Earliest);
    let mut rows = Vec::new();
    for (at, start) in selected(&mut groups, queue)? {
        let Some(start) = start.offset.filter(|_| records_max > 0) else { continue };
        let Some(listed) = gaps.keep(inspect::list(groups.cluster(), &queue.group, &at)) else {
            continue;
        };
        let rest = |first_offset, state| UnfinishedRange {
            first_offset,
            last_offset: i64::MAX - 1,
            state,
            member_id: None,
            ..Default::default()
        };
        let unfinished = match listed {
            None => vec![rest(start, UNKNOWN)],
            Some(it) if it.is_truncated => it.ranges,
            Some(it) => [it.ranges, vec![rest(it.next_offset, state::AVAILABLE)]].concat(),
        };
        let offsets: Vec<_> =
            unfinished.iter().map(|it| it.first_offset..it.last_offset + 1).collect();
        let mut left = records_max;
        gaps.keep(read::ranges(&mut fetcher, &at, &offsets, &mut |record| {
            let range = &unfinished[offsets.partition_point(|it| it.end <= record.offset)];
            match as_json {
                true => println!("{}", row(record, range)),
                false => rows.push(shortened(row(record, range), record)),
            }
            left -= 1;
            Ok(if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        }));
    }
    if !as_json {
        let fields =
            ["topic", "partition", "offset", "state", "deliveries", "member", "key", "value"];
        print_columns(&fields, &rows);
    }
    gaps.finish()
}

fn row(record: &RecordView<'_>, range: &UnfinishedRange) -> Value {
    let mut row = record_json(record);
    row["state"] = state_name(range.state).into();
    row["deliveries"] = (range.state != UNKNOWN).then_some(range.delivery_count).into();
    row["member"] = range.member_id.clone().into();
    row
}

/// Keeps only the beginning of the key and the value, for a table.
fn shortened(mut row: Value, record: &RecordView<'_>) -> Value {
    let short = |bytes: &[u8]| match bytes.split_at_checked(SHOWN_BYTES) {
        Some((first, [_, ..])) => format!("{}…", String::from_utf8_lossy(first)),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    row["key"] = record.key.map(short).into();
    row["value"] = record.value.map(short).into();
    row["headers"] = Value::Null;
    row
}

/// The state of records whose leader cannot list them.
const UNKNOWN: i8 = -1;
const SHOWN_BYTES: usize = 60;

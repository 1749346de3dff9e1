//! `odradek topic list --deleted`.

use anyhow::Result;
use client::cluster::Cluster;
use client::times::now_ms;
use operations::words::{printable, size, span};
use serde_json::{Value, json};
use wire::msg::manage_tier::DeletedTopic;

use crate::cmd::table::{or_dash, print, print_json};
use crate::cmd::tier::{fail_for, list_deleted};

pub(super) fn list(cluster: &mut Cluster, as_json: bool) -> Result<()> {
    let report = list_deleted(cluster)?;
    if as_json {
        print_json(report.deleted.iter().map(to_json));
    } else if report.deleted.is_empty() {
        eprintln!("No deleted topic is kept.");
    } else {
        let head =
            ["TOPIC", "ID", "PARTITIONS", "AGE", "KEPT-FOR", "ON-DISKS", "IN-STORE", "STATE"];
        print(&head, report.deleted.iter().map(row).collect());
    }
    for it in &report.findings {
        let label = if it.is_problem { "problem" } else { "note" };
        eprintln!("{label}: {}", printable(&it.message));
    }
    fail_for(&report.findings)
}

fn row(it: &DeletedTopic) -> Vec<String> {
    vec![
        printable(&it.name),
        it.topic_id.to_string(),
        or_dash(Some(it.partitions).filter(|it| *it > 0)),
        or_dash(known(it.deleted_ms).map(|at| span(now_ms().saturating_sub(at).max(0)))),
        or_dash(known(it.due_ms).map(|at| span(at.saturating_sub(now_ms()).max(0)))),
        size(it.local_bytes),
        size(it.remote_bytes),
        if it.obstacle.is_empty() { "whole".to_owned() } else { printable(&it.obstacle) },
    ]
}

fn to_json(it: &DeletedTopic) -> Value {
    json!({
        "name": it.name, "id": it.topic_id.to_string(),
        "partition_count": Some(it.partitions).filter(|it| *it > 0),
        "deleted_ms": known(it.deleted_ms), "kept_until_ms": known(it.due_ms),
        "local_bytes": it.local_bytes, "remote_bytes": it.remote_bytes,
        "is_whole": it.obstacle.is_empty(), "obstacle": Some(&it.obstacle).filter(|it| !it.is_empty()),
    })
}

fn known(time_ms: i64) -> Option<i64> {
    (time_ms >= 0).then_some(time_ms)
}

//! `odradek tier`: shows and checks the object store, and restores a cluster from it. A broker does the
//! work, so this program needs no access to the store.

mod status;

use std::io::{self, IsTerminal};

use anyhow::{Context, Result, bail};
use client::cluster::Cluster;
use client::conn::{Conn, check_code};
use client::executor::{confirm, is_interactive};
use client::times::now_ms;
use operations::words::{count, printable, size, span};
use serde_json::{Map, Value, json};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, TierFinding, action};
use wire::primitives::Uuid;

use super::table::print;
use crate::args::{PurgeArgs, RestoreArgs, TierCommand, TierJob, UndeleteArgs};

pub(crate) fn run(command: TierCommand) -> Result<()> {
    let plain = |action| ManageTierRequest { action, ..ManageTierRequest::default() };
    match command {
        TierCommand::Status { nodes, json } => status::run(&nodes, json),
        TierCommand::Check { job, delete_unknown } => carry_out(
            &job,
            ManageTierRequest { deletes_unknown: delete_unknown, ..plain(action::CHECK) },
        ),
        TierCommand::Backup(job) => carry_out(&job, plain(action::BACKUP)),
        TierCommand::Restore(args) => carry_out(&args.job, restore(&args)),
        TierCommand::Confirm(job) => carry_out(&job, plain(action::CONFIRM)),
        TierCommand::Resume(job) => carry_out(&job, plain(action::RESUME)),
        TierCommand::Undelete(args) => undelete(&UndeleteArgs { keep_everything: true, ..args }),
        TierCommand::Purge(args) => purge(&args),
        TierCommand::Rebuild { job, dry_run: is_dry_run } => {
            carry_out(&job, ManageTierRequest { is_dry_run, ..plain(action::REBUILD) })
        }
    }
}

fn restore(args: &RestoreArgs) -> ManageTierRequest {
    ManageTierRequest {
        action: action::RESTORE,
        source: args.from.clone().unwrap_or_default(),
        is_dry_run: args.dry_run,
        is_drill: args.drill,
        with_unlisted: args.unlisted,
        keeps_gaps: args.keep_gaps,
        keeps_everything: args.keep_everything,
        replication_factor: args.replication_factor.unwrap_or(-1),
        ..ManageTierRequest::default()
    }
}

pub(super) fn undelete(args: &UndeleteArgs) -> Result<()> {
    let request = ManageTierRequest {
        action: action::UNDELETE,
        topic: Some(args.topic.clone()),
        source: args.id.clone().unwrap_or_default(),
        new_name: args.new_name.clone(),
        is_dry_run: args.dry_run,
        keeps_gaps: args.keep_gaps,
        keeps_everything: args.keep_everything,
        is_from_store: args.from_store,
        replication_factor: args.replication_factor.unwrap_or(-1),
        ..ManageTierRequest::default()
    };
    carry_out(&args.job, request)
}

pub(super) fn purge(args: &PurgeArgs) -> Result<()> {
    let (cluster, mut topic) = (&mut args.job.bootstrap.connect()?, args.topic.clone());
    let request = |topic: &str, is_dry_run| {
        let (action, topic) = (action::PURGE, Some(topic.to_owned()));
        ManageTierRequest { action, topic, is_dry_run, ..ManageTierRequest::default() }
    };
    if !args.yes && !args.dry_run && is_interactive() {
        // The id makes sure that the answer is about this topic, and not a namesake that is deleted meanwhile.
        let deleted = list_deleted(cluster).map(|it| it.deleted).unwrap_or_default();
        let mut what = "Its records are".to_owned();
        let named =
            deleted.iter().filter(|it| it.name == topic || it.topic_id.to_string() == topic);
        if let [only] = named.collect::<Vec<_>>()[..] {
            topic = only.topic_id.to_string();
            let (name, local, remote) =
                (printable(&only.name), size(only.local_bytes), size(only.remote_bytes));
            what = format!(
                "The records of {name} with id {topic}, {local} on the disks and {remote} in the store, are"
            );
        }
        // A purge that would be rejected gets no question.
        await_job(cluster, request(&topic, true))?;
        let question = format!("Purge topic {}? {what} then deleted for good.", args.topic);
        confirm(&question, "the purge")?;
    }
    present(&args.job, &await_job(cluster, request(&topic, args.dry_run))?)
}

pub(super) fn list_deleted(cluster: &mut Cluster) -> Result<ManageTierResponse> {
    send(cluster.any(), &ManageTierRequest { action: action::LIST_DELETED, ..Default::default() })
}

fn carry_out(job: &TierJob, request: ManageTierRequest) -> Result<()> {
    present(job, &await_job(&mut job.bootstrap.connect()?, request)?)
}

fn await_job(cluster: &mut Cluster, request: ManageTierRequest) -> Result<ManageTierResponse> {
    let request = ManageTierRequest { job_id: Uuid(security::client::random_bytes()), ..request };
    let mut shown = String::new();
    // Each response takes up to a second.
    loop {
        let report = send(cluster.any(), &request)?;
        if report.is_done {
            return Ok(report);
        }
        // A log file gets each step once, without the changes of its numbers.
        let is_terminal = io::stderr().is_terminal();
        let step = report.summary.replace(|it: char| it.is_ascii_digit() && !is_terminal, "");
        if step != shown {
            eprintln!("{}", printable(&report.summary));
            shown = step;
        }
    }
}

fn present(job: &TierJob, report: &ManageTierResponse) -> Result<()> {
    match job.json {
        true => println!("{}", to_json(report)),
        false => show(report),
    }
    fail_for(&report.findings)
}

fn send(conn: &mut Conn, request: &ManageTierRequest) -> Result<ManageTierResponse> {
    conn.version::<ManageTierRequest>()
        .context("this is Apache Kafka or a controller; connect to a broker of Odradek")?;
    let report: ManageTierResponse = conn.call(request)?;
    match report.error_message.as_deref() {
        // The broker has no more specific code for a job that fails.
        Some(why) if report.error_code == wire::error_code::ErrorCode::INVALID_REQUEST.0 => {
            bail!("{}", printable(why))
        }
        message => check_code(report.error_code, message)?,
    }
    Ok(report)
}

fn figure(report: &ManageTierResponse, name: &str) -> Option<i64> {
    report.counts.iter().find(|it| it.name == name).map(|it| it.value)
}

fn show(report: &ManageTierResponse) {
    if !report.topics.is_empty() {
        let rows = report.topics.iter().map(|it| {
            let replicas = Some(it.replication_factor).filter(|it| *it > 0);
            vec![
                printable(&it.name),
                it.partitions.to_string(),
                replicas.map_or("default".to_owned(), |it| it.to_string()),
                it.segments.to_string(),
                size(it.bytes),
                it.offsets.to_string(),
            ]
        });
        print(&["TOPIC", "PARTITIONS", "REPLICAS", "SEGMENTS", "SIZE", "RECORDS"], rows.collect());
        println!();
    }
    show_findings(&report.findings);
    for it in &report.counts {
        let listed =
            report.findings.iter().filter(|finding| finding.kind == it.name).count() as i64;
        if (1..it.value).contains(&listed) {
            let (more, kind) = (it.value - listed, printable(&it.name));
            let verb = if more == 1 { "is" } else { "are" };
            println!("{more} more of the kind {kind} {verb} not shown.");
        }
    }
    if let Some(written_ms) = figure(report, "backup_time_ms") {
        let [groups, settings] = ["groups", "settings"].map(|it| figure(report, it).unwrap_or(0));
        let age = span(now_ms().saturating_sub(written_ms).max(0));
        println!(
            "The backup is {age} old. Groups with offsets: {groups}; configs, ACLs and quotas: {settings}."
        );
    }
    println!("{}", printable(&report.summary));
}

fn show_findings(findings: &[TierFinding]) {
    for (is_problem, label) in [(false, "note"), (true, "problem")] {
        for finding in findings.iter().filter(|it| it.is_problem == is_problem) {
            println!("{label}: {}", printable(&finding.message));
        }
    }
}

pub(super) fn fail_for(findings: &[TierFinding]) -> Result<()> {
    match findings.iter().filter(|it| it.is_problem).count() {
        0 => Ok(()),
        problems => bail!("{} reported", count(problems, "problem is", "problems are")),
    }
}

fn to_json(report: &ManageTierResponse) -> Value {
    let counts: Map<_, _> =
        report.counts.iter().map(|it| (it.name.clone(), it.value.into())).collect();
    let topics = report.topics.iter().map(|it| {
        json!({
            "name": it.name, "partitions": it.partitions,
            "replication_factor": Some(it.replication_factor).filter(|it| *it > 0),
            "segments": it.segments, "bytes": it.bytes, "offsets": it.offsets,
        })
    });
    json!({
        "summary": report.summary, "counts": counts, "topics": topics.collect::<Value>(),
        "findings": findings_json(&report.findings),
    })
}

fn findings_json(findings: &[TierFinding]) -> Value {
    findings
        .iter()
        .map(|it| json!({ "kind": it.kind, "is_problem": it.is_problem, "message": it.message }))
        .collect()
}

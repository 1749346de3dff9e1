//! Runs the jobs of `odradek tier`, and the undeletes and purges of topics, on core 0, one at a time. A job outlives the request that began it.

use std::rc::Rc;
use std::time::Duration;

use engine::tier::Tier;
use engine::tier::record::METADATA_TOPIC;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use net_core::calls::Failure;
use net_core::calls::broker::RecreateLog;
use net_core::calls::tier::{ManageTier, TierManaged};
use net_core::core::audit::{Actor, Line, Outcome, PendingLine, Resource};
use net_core::core::{Layer, Serve};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::manage_tier::{ManageTierRequest, action};

use super::manage::{Job, Running, Task, describe};
use super::report::Report;
use super::{TierCore, backup, check, deleted, purge, restore};

impl Serve<TierCore> for ManageTier {
    fn serve(
        core: Rc<TierCore>,
        Self(request, by): Self,
    ) -> impl Future<Output = TierManaged> + 'static {
        lean::boxed(async move {
            let log = &core.node.diagnostics.audit;
            let failed = |reason: String| Failure::new(ErrorCode::INVALID_REQUEST, reason);
            let not_started = |reason: String| {
                let line = audit_line(&request, by.clone());
                let outcome = Outcome::Failed("NOT_STARTED");
                line.into_iter().for_each(|it| log.write(&Line { outcome, ..it }));
                failed(reason)
            };
            let (tier, report) = (core.tier().ok(), &Report::default());
            let task = Task { core: &core, tier: tier.as_deref(), request: &request, report };
            match request.action {
                part if action::is_part(part) => {
                    return deleted::serve_part(&core, &request).await.map(Box::new);
                }
                action::LIST_DELETED => {
                    return deleted::list(task).await.map(Box::new).map_err(failed);
                }
                action::UNDELETE | action::PURGE => {}
                other => {
                    let job = task.with_store().map_err(not_started)?;
                    if other == action::DESCRIBE {
                        describe(job).await;
                        return Ok(Box::new(report.response()));
                    }
                }
            }
            let latest = core.managed.0.borrow().clone();
            let running = match latest {
                Some(it) if it.request.job_id == request.job_id => it,
                Some(it) if it.repeated_by.contains(&request.job_id) => it,
                Some(mut it) if it.is_running() && it.can_serve(&request) => {
                    it.repeated_by.push(request.job_id);
                    core.managed.0.replace(Some(it.clone()));
                    it
                }
                Some(it) if it.is_running() => {
                    let doing = it.report.response().summary;
                    return Err(not_started(format!(
                        "this broker is busy with an earlier command: {doing}"
                    )));
                }
                _ => {
                    let pending = audit_line(&request, by).map(|line| log.begin(line)).transpose();
                    start(&core, tier, request, pending.map_err(|full| failed(full.to_string()))?)
                }
            };
            match select(running.ended, core.rt.sleep(POLL_WAIT)).await {
                Either::Left((Ok(Err(reason)), _)) => Err(failed(reason)),
                Either::Left((Err(_), _)) => {
                    Err(failed("the job has failed; see the log".to_owned()))
                }
                _ => Ok(Box::new(running.report.response())),
            }
        })
    }
}

/// The line of a job, unless the audit log is off or the job only reads. Polls get no line.
fn audit_line(request: &ManageTierRequest, by: Option<Actor>) -> Option<Line> {
    let name = match request.action {
        action::CHECK if request.deletes_unknown => "delete_unknown",
        action::DESCRIBE | action::CHECK => return None,
        action::BACKUP => "backup",
        action::RESTORE => "restore",
        action::CONFIRM => "confirm",
        action::RESUME => "resume",
        action::PURGE => "purge",
        action::REBUILD => "rebuild",
        action::UNDELETE => "undelete",
        _ => "unknown",
    };
    let mut job = Resource::new("tier", &request.source).text("action", name);
    for (key, topic) in [("topic", &request.topic), ("new_name", &request.new_name)] {
        job = topic.iter().fold(job, |job, topic| job.text(key, topic));
    }
    // The other jobs ignore the field.
    let has_dry_run = matches!(name, "restore" | "undelete" | "purge" | "rebuild");
    let is_dry_run = request.is_dry_run && has_dry_run;
    Some(Line { is_dry_run, ..Line::new(by?, "ManageTier", vec![job]) })
}

fn start(
    core: &Rc<TierCore>,
    tier: Option<Rc<Tier>>,
    request: Box<ManageTierRequest>,
    mut audited: Option<PendingLine>,
) -> Running {
    let (end, ended) = oneshot::channel();
    let (request, ended) = (Rc::<ManageTierRequest>::from(request), ended.shared());
    let running = Running {
        request: Rc::clone(&request),
        repeated_by: Vec::new(),
        report: Rc::default(),
        ended,
    };
    let (own, report) = (Rc::clone(core), Rc::clone(&running.report));
    let working = async move {
        if let Some(line) = &mut audited
            && let Err(full) = line.record(&own.rt).await
        {
            return drop(end.send(Err(full.to_string())));
        }
        let task = Task { core: &own, tier: tier.as_deref(), request: &request, report: &report };
        let summary = carry_out(task).await;
        // The command may have ended, and would then never show this.
        if let Err(reason) = &summary {
            logging::warn!("a job of `odradek tier` or `odradek topic` has failed: {reason}");
        }
        if let Some(mut line) = audited {
            // A job that fails may have done a part of its work. These two note when that begins.
            let is_rejected =
                matches!(request.action, action::UNDELETE | action::PURGE) && !report.has_changes();
            let is_unchanged = is_rejected || line.line().is_dry_run;
            let failure = if is_unchanged { Outcome::Failed } else { Outcome::Unknown };
            line.end(if summary.is_ok() { Outcome::Ok } else { failure("JOB_FAILED") });
        }
        drop(end.send(summary.map(|summary| report.finish(summary))));
    };
    core.rt.spawn("job of tiered storage", working).detach();
    core.managed.0.replace(Some(running.clone()));
    running
}

async fn carry_out(task: Task<'_>) -> Result<String, String> {
    let job = task.with_store();
    match task.request.action {
        action::CHECK => check::run(job?).await,
        action::BACKUP => backup::on_request(job?).await,
        action::RESTORE => restore::run(job?).await,
        action::CONFIRM => restore::confirm(job?).await,
        action::RESUME => restore::resume(job?).await,
        action::PURGE => purge::run(task).await,
        action::REBUILD => rebuild(job?).await,
        action::UNDELETE => restore::undelete(task).await,
        other => Err(format!("action {other} is unknown")),
    }
}

/// First starts the partitions of the metadata topic again whose only replica this broker has lost. No election
/// can do that without another broker.
async fn rebuild(job: Job<'_>) -> Result<String, String> {
    let Job { core, request, report, .. } = job;
    core.check_fence().await?;
    let (image, is_dry_run, mut has_lost) = (core.image(), request.is_dry_run, false);
    if let Some(topic) = image.topics().named(METADATA_TOPIC) {
        for (partition, _) in topic.partitions().filter(|(_, it)| it.replicas == [core.node.id]) {
            let key = PartitionKey { topic: topic.id, partition };
            let Some(location) = core.partitions.location(key) else { continue };
            let recreated = core.broker.call(location.core, RecreateLog { key, is_dry_run }).await;
            if recreated.map_err(|error| error.to_string())? {
                let text = format!("the only replica of {METADATA_TOPIC}-{} is lost", partition.0);
                report.note("lost_partition", text + ", so it begins again as an empty log");
                has_lost = true;
                if !is_dry_run {
                    core.feeds.restart(key);
                }
            }
        }
    }
    if has_lost && is_dry_run {
        return Ok("Would write the records of those partitions. Nothing was changed.".to_owned());
    }
    restore::rebuild(job).await
}

/// How long a request waits for its job.
const POLL_WAIT: Duration = Duration::from_secs(1);

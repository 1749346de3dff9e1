//! Drain, uncordon, balance and cancel. Each runs its command's code as a job of the user.
//!
//! A preview is made from the snapshot. The job plans again, as the command would.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result, anyhow, ensure};
use client::acls::may_move_replicas;
use client::cause::Cause;
use client::cluster::Cluster;
use client::executor::{self, Operator};
use client::{balance, drain as draining, model, throttles};
use engine::ids::BrokerId;
use maud::html;
use operations::drain::{DrainRequest, check_broker, with_remedy};
use operations::plan::{self, Move};
use replication::balance as balancer;

use super::job::{Job, Jobs, Slot, Task};
use super::preview;
use crate::action::{self, Done, Plan};
use crate::failure::{missing_right, unavailable};
use crate::request::Request;
use crate::response::Response;
use crate::snapshot::Snapshot;
use crate::url::Url;
use crate::view::{Form, Page};

pub(crate) fn drain(request: &Request<'_>, id: &str) -> Result<Response> {
    let snapshot = request.snapshot()?;
    snapshot.status()?;
    let node = super::node_id(&snapshot, id)?;
    let form = || {
        throttle_form(request).checkbox("allow_fewer_racks", "Allow partitions to span fewer racks")
    };
    let about = html! { "Cordons the broker, so that it gets no new replicas, and moves its replicas to the others." };
    let page = heading(format!("Drain node {node}"), Some(node)).about(about);
    action::run(request, page, &Url::node(node), form(), || {
        let (survey, id) = (&snapshot.survey, node.to_string());
        check_broker(survey, node).map_err(Error::msg)?;
        let allow_fewer_racks = request.params.flag("allow_fewer_racks");
        let order = DrainRequest { node, throttle: throttle(request)?, allow_fewer_racks };
        let model = model_to_plan(request, &snapshot)?;
        let plan = balancer::drain(&model, BrokerId(node), order.racks())
            .map_err(|why| anyhow!(with_remedy(&why)))?;
        let planned: Vec<_> = plan.moves.iter().map(Move::from).collect();
        let pauses = plan::pauses(&planned, &|topic| plan::min_isr(survey, topic));
        let mut words = vec!["node", "drain", &id];
        words.extend(allow_fewer_racks.then_some("--allow-fewer-racks"));
        let task = task(request, format!("Drain node {node}"), with_throttle(request, words));
        let task = Task { drains: Some(node), ..task };
        let change = Plan::new(task.command.clone(), move || {
            start(request, &request.shared::<Jobs>().plan, task, move |cluster, job| {
                draining::carry_out(cluster, order, job)?;
                Ok(format!("Node {node} is cordoned and has no replicas."))
            })
        });
        let change = change.preview(preview::of(request, &model, &plan).html(options(form())));
        Ok(match &pauses[..] {
            [] => change.confirmed_by("Drain"),
            [only] => change.destructive("Drain", format!("Writes will pause: {only}")),
            [first, rest @ ..] => {
                let danger =
                    format!("Writes to {} topics will pause. For example, {first}", rest.len() + 1);
                change.destructive("Drain", danger)
            }
        })
    })
}

pub(crate) fn balance(request: &Request<'_>) -> Result<Response> {
    let about = html! { "Evens out leaders, replicas, bytes and traffic over the brokers that are not cordoned." };
    let page = heading("Balance the brokers".to_owned(), None).about(about);
    action::run(request, page, &Url::of(&["nodes"]), throttle_form(request), || {
        let (rate, snapshot) = (throttle(request)?, request.snapshot()?);
        let model = model_to_plan(request, &snapshot)?;
        let plan = balancer::balance(&model);
        let words = with_throttle(request, vec!["balance", "--execute"]);
        let task = task(request, "Balance the brokers".to_owned(), words);
        let change = Plan::new(task.command.clone(), move || {
            start(request, &request.shared::<Jobs>().plan, task, move |cluster, job| {
                balance::carry_out(cluster, rate, job)?;
                Ok("The balance has ended. No move of its plan is left.".to_owned())
            })
        });
        let preview = preview::of(request, &model, &plan).html(options(throttle_form(request)));
        Ok(change.preview(preview).confirmed_by("Balance"))
    })
}

pub(crate) fn uncordon(request: &Request<'_>, id: &str) -> Result<Response> {
    let snapshot = request.snapshot()?;
    snapshot.status()?;
    let node = super::node_id(&snapshot, id)?;
    let about = html! {
        "Ends its drain, and lets it get new replicas. Replicas that have moved stay away until the next balance."
    };
    let page = heading(format!("Uncordon node {node}"), Some(node)).about(about);
    action::run(request, page, &Url::node(node), Form::new(request, "Uncordon"), || {
        check_broker(&snapshot.survey, node).map_err(Error::msg)?;
        let id = node.to_string();
        let task = task(request, format!("Uncordon node {node}"), vec!["node", "undrain", &id]);
        let change = Plan::new(task.command.clone(), move || {
            let jobs = request.shared::<Jobs>();
            let running = jobs.plan.running().filter(|it| it.task.drains == Some(node));
            start_undo(request, task, move |cluster, job| {
                await_end(running)?;
                draining::undo(cluster, node, &|line| job.note(line))?;
                Ok(format!("Node {node} is in service."))
            })
        });
        Ok(change.confirmed_by("Uncordon"))
    })
}

pub(crate) fn cancel(request: &Request<'_>) -> Result<Response> {
    let about = html! {
        "Ends the console's drain or balance, cancels every move under way, also those of other tools, and clears their throttles."
    };
    let page = heading("Cancel all moves".to_owned(), None).about(about);
    action::run(request, page, &Url::of(&["moves"]), Form::new(request, "Cancel the moves"), || {
        let task = task(request, "Cancel all moves".to_owned(), vec!["move", "cancel"]);
        let change = Plan::new(task.command.clone(), move || {
            let running = request.shared::<Jobs>().plan.running();
            start_undo(request, task, move |cluster, job| {
                await_end(running)?;
                executor::cancel_chosen(cluster, None, &[], &|line| job.note(line))?;
                Ok("The moves are cancelled, and their throttles are cleared.".to_owned())
            })
        });
        let danger = "What unfinished moves have copied is discarded. Finished moves stay, and no record is lost.";
        Ok(change.destructive("Cancel the moves", danger))
    })
}

fn heading(title: String, node: Option<i32>) -> Page {
    let page = Page::new(title).crumb("Nodes", Url::of(&["nodes"]));
    match node {
        Some(id) => page.crumb(&format!("Node {id}"), Url::node(id)),
        None => page.crumb("Moves", Url::of(&["moves"])),
    }
}

fn throttle_form<'a>(request: &'a Request<'a>) -> Form<'a> {
    Form::new(request, "Preview")
        .text("throttle", "Throttle per broker and second, such as 100MiB (optional)")
}

/// The form inside a preview, which leads to another preview.
fn options(form: Form<'_>) -> maud::Html {
    form.hidden("preview", true).for_query()
}

fn throttle(request: &Request<'_>) -> Result<Option<u64>> {
    let rate = request.params.get("throttle").map(throttles::rate).transpose();
    rate.map_err(|why| anyhow!("throttle: {why:.200}"))
}

fn with_throttle<'a>(request: &'a Request<'_>, mut words: Vec<&'a str>) -> Vec<&'a str> {
    words.extend(request.params.get("throttle").into_iter().flat_map(|rate| ["--throttle", rate]));
    words
}

fn task(request: &Request<'_>, title: String, words: Vec<&str>) -> Task {
    let user = request.viewer.user().map(str::to_owned);
    Task { title, command: request.command(words), user, drains: None }
}

/// The model for a preview, unless no plan could start now.
fn model_to_plan(request: &Request<'_>, snapshot: &Snapshot) -> Result<balancer::Cluster> {
    snapshot.status()?;
    let jobs = request.shared::<Jobs>();
    if let Some(job) = jobs.plan.running().or_else(|| jobs.undo.running()) {
        return Err(job.in_the_way());
    }
    if !snapshot.survey.has_controller {
        return Err(unavailable("No move can start, because there is no active controller"));
    }
    model::of_survey(&snapshot.survey)
}

/// A job is cancelled by a flag, which no broker checks. So the ACLs are checked first.
pub(super) fn check_rights(request: &Request<'_>) -> Result<()> {
    match may_move_replicas(&mut request.cluster()?)? {
        true => Ok(()),
        false => Err(missing_right("Moves need ALTER and ALTER_CONFIGS on the cluster")),
    }
}

fn start_undo(
    request: &Request<'_>,
    task: Task,
    work: impl FnOnce(&mut Cluster, &Job) -> Result<String> + Send + 'static,
) -> Result<Done> {
    start(request, &request.shared::<Jobs>().undo, task, work)
}

/// Starts a job, and waits a moment, so that an early error or a quick result is the response.
fn start(
    request: &Request<'_>,
    slot: &Slot,
    task: Task,
    work: impl FnOnce(&mut Cluster, &Job) -> Result<String> + Send + 'static,
) -> Result<Done> {
    check_rights(request)?;
    let access = request.access();
    let job = slot.start(task, move |job| {
        let mut cluster = Cluster::connect(access)?;
        cluster.is_quiet = true;
        work(&mut cluster, job)
    })?;
    let (message, is_running) = match job.wait(START_WAIT, |it| it.step.is_some()).outcome {
        Some(Ok(message)) => (message, false),
        Some(Err(error)) => return Err(error.into()),
        None => (format!("Started: {}.", job.task.title), true),
    };
    Ok(Done::new(message, Url::of(&["moves"])).with("is_running", is_running))
}

/// Cancels a job, and waits until it has cleaned up after itself.
fn await_end(job: Option<Arc<Job>>) -> Result<()> {
    let Some(job) = job else { return Ok(()) };
    job.cancel();
    ensure!(
        job.wait(END_WAIT, |_| false).outcome.is_some(),
        Cause::Unavailable.error(format!(
            "the job has not ended within {} s, because the cluster does not respond. It starts no \
         further moves; cancel again when the cluster is back",
            END_WAIT.as_secs()
        ))
    );
    Ok(())
}

const START_WAIT: Duration = Duration::from_secs(3);
const END_WAIT: Duration = Duration::from_secs(180);

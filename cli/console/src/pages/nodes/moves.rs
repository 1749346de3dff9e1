//! The console's jobs, and all replicas that are being copied, whichever tool began that.

use anyhow::Result;
use client::executor::Operator;
use client::times::now_ms;
use maud::{Html, html};
use operations::status::screen::lowest_throttle;
use operations::words::span;
use serde_json::{Value, json};
use wire::msg::describe_facts::section;

use super::changes::check_rights;
use super::job::{Job, Jobs};
use super::load::sum;
use crate::failure::Failure;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Page, Table, Tone, cell, command_line};

/// How much of a job a viewer sees.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Numbers,
    /// The viewer also sees who began the job, and the command line.
    User,
    /// The viewer also sees the job's progress line, notes and error, which can name any topic.
    All,
}

pub(crate) fn moves(request: &Request<'_>) -> Result<Response> {
    let snapshot = request.snapshot()?;
    let (survey, copies) = (&snapshot.survey, snapshot.status()?.copies());
    let (jobs, throttle) = (request.shared::<Jobs>(), lowest_throttle(survey));
    let mut page = super::tabs("Moves").refresh_every(2);
    if jobs.plan.running().is_some() || !copies.is_empty() || throttle.is_some() {
        page = page.button("Cancel all moves", Url::of(&["moves", "cancel"]));
    }
    // Kafka gives its metadata to every user, but facts only with DESCRIBE on the cluster.
    let may_see = survey.nodes.values().any(|it| it.is_ok());
    let plan = jobs.plan.last().filter(|_| may_see);
    let is_newer = |undo: &Job| plan.as_ref().is_none_or(|it| it.began_ms <= undo.began_ms);
    let undo = jobs.undo.last().filter(|it| may_see && is_newer(it));
    // As with events, only a user who may alter the cluster learns the names of others.
    let is_own = |job: &Job| job.task.user.as_deref() == request.viewer.user();
    let may_alter = plan.iter().chain(&undo).any(|it| !is_own(it)) && check_rights(request).is_ok();
    // Kafka's brokers do not report whether they hide a topic.
    let sees_all_topics = survey.cluster.hidden_topics == 0
        && survey.nodes.values().flatten().all(|it| it.has(section::NODE));
    for (key, job) in [("cancellation", undo.as_deref()), ("job", plan.as_deref())] {
        let detail = match may_alter {
            _ if job.is_some_and(is_own) => Detail::All,
            true if sees_all_topics => Detail::All,
            true => Detail::User,
            false => Detail::Numbers,
        };
        page = with_job(page, key, job, detail);
    }
    let (left, rate) = (
        copies.iter().filter_map(|it| it.bytes_left),
        copies.iter().filter_map(|it| it.bytes_per_s),
    );
    let page = page.figures([
        ("copying", "Replicas being copied", cell::len(copies.len())),
        ("left_bytes", "Left of these", cell::bytes(sum(left))),
        ("rate_bytes_per_s", "Rate", cell::bytes_per_s(sum(rate))),
        ("throttle_bytes_per_s", "Throttle for each broker", cell::bytes_per_s(throttle)),
    ]);
    let table = Table::new("copies", "Replicas being copied", copies)
        .column("topic", "Topic", |it| cell::topic(&it.topic))
        .number("partition", "Partition", |it| cell::plain(i64::from(it.partition)))
        .column("node", "To node", |it| cell::node(it.broker))
        .column("kind", "Kind", |it| cell::text(it.kind))
        .column("copied_percent", "Copied", |it| {
            let whole =
                snapshot.survey.leader_replica(&it.topic, it.partition).map(|it| it.size_bytes);
            cell::maybe(percent(it.bytes_left, whole), |it| Cell::new(it, bar(it)))
        })
        .number("left_bytes", "Left", |it| cell::bytes(it.bytes_left))
        .number("rate_bytes_per_s", "Rate", |it| cell::bytes_per_s(it.bytes_per_s))
        .number("left_ms", "Time left", |it| cell::duration(it.ms_left))
        .column("state", "State", |it| {
            let is_stuck = matches!(
                it.cause,
                "broker down" | "not fetching" | "no leader" | "tiered storage fails"
            );
            cell::text(it.cause).badge(if is_stuck { Tone::Bad } else { Tone::Plain })
        })
        .filtered_by(|it| it.topic.clone())
        .empty(html! {
            "Nothing is being copied. "
            a href=(Url::of(&["moves", "balance"]).with("preview", true)) { "Preview a balance" }
            ", or drain a broker from its page."
        });
    Ok(page.table(request, table).command(request.command(["move", "list"])).into())
}

fn percent(left: Option<i64>, whole: Option<i64>) -> Option<usize> {
    let (left, whole) = (left?, whole.filter(|it| *it > 0)?);
    Some((100.0 - left as f64 * 100.0 / whole as f64) as usize)
}

fn bar(percent: usize) -> Html {
    html! { progress max="100" value=(percent) aria-label="Copied" { (percent) " %" } }
}

fn with_job(page: Page, key: &str, job: Option<&Job>, detail: Detail) -> Page {
    let Some(job) = job else { return page.json(key, Value::Null) };
    let (state, task) = (job.state(), &job.task);
    let names_user = detail != Detail::Numbers;
    let user = task.user.as_deref().filter(|_| names_user);
    let command = names_user.then_some(task.command.as_str());
    let (name, tone) = match (&state.outcome, job.has_cancelled()) {
        (None, false) => ("running", Tone::Plain),
        (None, true) => ("cancelling", Tone::Warn),
        (Some(Ok(_)), _) => ("done", Tone::Good),
        (Some(Err(_)), true) => ("cancelled", Tone::Warn),
        (Some(Err(_)), false) => ("failed", Tone::Bad),
    };
    let (percent, text) = match (&state.outcome, &state.step) {
        (Some(Ok(text) | Err(Failure(_, text))), _) => (None, text.as_str()),
        (None, Some(step)) => (Some(step.percent), step.line.as_str()),
        (None, None) => (None, "Preparing…"),
    };
    let (text, notes) = match (detail, percent) {
        (Detail::All, _) => (text.to_owned(), state.notes.clone()),
        (_, Some(percent)) => (format!("{percent} % copied."), Vec::new()),
        (_, None) => ("The user who began this job sees its details.".to_owned(), Vec::new()),
    };
    let html = html! {
        .job {
            p {
                span.badge.(tone.class()) { (name) } " "
                span.faint {
                    "began " (span(now_ms() - job.began_ms)) " ago"
                    @if let Some(user) = user { " as " (cell::shown(user)) }
                }
            }
            @if let Some(percent) = percent { (bar(percent)) }
            p { (cell::shown(&text)) }
            @for note in &notes { p.faint { (cell::shown(note)) } }
            @if percent.is_some() { p.faint { (IF_STOPPED) } }
            @if let Some(command) = command { (command_line(command)) }
        }
    };
    let json = json!({
        "title": task.title, "state": name, "user": user, "began_ms": job.began_ms,
        "percent": percent, "text": text, "notes": notes, "command": command,
    });
    page.card(key, &task.title, Cell::new(json, html))
}

const IF_STOPPED: &str = "You may close this page. If the console's process stops, the moves under \
    way finish, but no others start, and the cordon and the throttle stay. Then start the job again \
    to go on, or cancel the moves and uncordon the node.";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::job::{Slot, Task};
    use super::*;

    #[test]
    fn the_texts_of_a_job_are_only_for_a_viewer_of_all_topics() {
        let (title, user) = ("Drain node 2".to_owned(), Some("admin".to_owned()));
        let task = Task { title, command: String::new(), user, drains: None };
        let job = Slot::default().start(task, |job| {
            job.note("salaries-0 waits");
            anyhow::bail!("salaries-1 has no leader")
        });
        let job = job.expect("started");
        job.wait(Duration::from_secs(60), |_| false);
        let named = [Detail::Numbers, Detail::User, Detail::All].map(|detail| {
            let page = with_job(Page::new("Moves"), "job", Some(&*job), detail);
            let text = page.json["job"].to_string();
            (text.matches("admin").count(), text.matches("salaries").count())
        });
        assert_eq!(named, [(0, 0), (1, 0), (1, 2)]);
    }
}

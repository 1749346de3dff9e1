//! The steps of every change: a form, a preview with the command line, and the change itself.
//!
//! | request | result |
//! |---|---|
//! | GET | the form; the preview if the form has no field, or with `preview=true` |
//! | POST | the change; the preview if it needs a confirmation, or with `preview=true` |
//! | POST with `confirm=true` | the change |
//!
//! The route has checked the parameters by then, and has turned `dry_run` into `preview`.

use anyhow::Result;
use maud::html;
use serde_json::Value;

use crate::failure::{forbidden, status_of};
use crate::params::table_of;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Form, Page};
use crate::viewer::Outcome;

/// A change that has been checked, but not made.
pub(super) struct Plan<'a> {
    command: String,
    preview: Page,
    /// The label of the button that confirms the change, if it needs that.
    confirmation: Option<String>,
    /// What cannot be undone.
    danger: Option<String>,
    pinned: Vec<(&'static str, String)>,
    apply: Box<dyn FnOnce() -> Result<Done> + 'a>,
}

/// A change that has been made.
pub(super) struct Done {
    message: String,
    next: Url,
    fields: Vec<(&'static str, Value)>,
}

impl Done {
    /// `next` is the page that shows the message.
    pub(super) fn new(message: impl Into<String>, next: Url) -> Self {
        Self { message: message.into(), next, fields: Vec::new() }
    }

    /// Adds a field to the JSON response.
    pub(super) fn with(mut self, key: &'static str, value: impl Into<Value>) -> Self {
        self.fields.push((key, value.into()));
        self
    }
}

impl<'a> Plan<'a> {
    pub(super) fn new(command: String, apply: impl FnOnce() -> Result<Done> + 'a) -> Self {
        let (preview, apply) = (Page::new(""), Box::new(apply));
        Self { command, preview, confirmation: None, danger: None, pinned: Vec::new(), apply }
    }

    /// The parts of this page are shown above the command line.
    pub(super) fn preview(self, preview: Page) -> Self {
        Self { preview, ..self }
    }

    /// Shows the preview first, with this label on its button.
    pub(super) fn confirmed_by(self, label: impl Into<String>) -> Self {
        Self { confirmation: Some(label.into()), ..self }
    }

    /// Like [`Plan::confirmed_by`], and shows `danger` as a warning above the button.
    pub(super) fn destructive(self, label: impl Into<String>, danger: impl Into<String>) -> Self {
        Self { danger: Some(danger.into()), ..self.confirmed_by(label) }
    }

    /// Sends a parameter with the confirmation, so that the change can check that it is still the one
    /// of the preview.
    pub(super) fn pin(mut self, key: &'static str, value: impl Into<String>) -> Self {
        self.pinned.push((key, value.into()));
        self
    }
}

/// Responds to any step of a change. `page` has its title and breadcrumbs, and `back` is where
/// Cancel leads. `plan` reads the parameters and must change nothing.
pub(super) fn run<'a>(
    request: &'a Request<'_>,
    page: Page,
    back: &Url,
    form: Form<'_>,
    plan: impl FnOnce() -> Result<Plan<'a>>,
) -> Result<Response> {
    let only_previews = request.params.strict_flag("preview")? || !request.is_post;
    if !request.is_post && form.has_fields() && !request.params.flag("preview") {
        return Ok(page.html(form.for_change(back)).into());
    }
    // After an error, a browser gets the form again, with the user's input.
    let failed = |page: Page, error: anyhow::Error| match form.has_fields() && !request.wants_json {
        true => Ok(page.failed(status_of(&error), &error).html(form.for_change(back)).into()),
        false => Err(error),
    };
    let plan = match plan() {
        Ok(plan) => plan,
        Err(error) => return failed(page, error),
    };
    if only_previews || plan.confirmation.is_some() && !request.params.flag("confirm") {
        return Ok(preview(request, page, back, form.label(), plan).into());
    }
    if !request.may_change() {
        return failed(page, forbidden(request.why_no_change()));
    }
    let applied = (plan.apply)();
    // The parameters stay out of the log, because they may hold a record or a password.
    let path = format!("{:.1000}", request.path_url().to_string());
    let (peer, user) = (request.peer, request.viewer.user().unwrap_or("ANONYMOUS"));
    let result = if applied.is_ok() { "was made" } else { "failed" };
    tracing::info!(target: "console", %peer, ?user, %path, "a change at the console {result}");
    // A change that has failed may have been made in part.
    request.viewer.invalidate();
    let Done { message, next, fields } = match applied {
        Ok(done) => done,
        Err(error) => return failed(page, error),
    };
    let outcome = Outcome { message, command: plan.command };
    if !request.wants_json {
        return Ok(Response::Redirect(next.with("done", request.viewer.keep_outcome(outcome))));
    }
    let page = page.json("done", true).json("message", outcome.message);
    let next = format!("{}{next}", request.console.settings.proxy.prefix);
    let page = page.json("command", outcome.command).json("next", next);
    Ok(fields.into_iter().fold(page, |page, (key, value)| page.json(key, value)).into())
}

fn preview(request: &Request<'_>, page: Page, back: &Url, label: &str, plan: Plan<'_>) -> Page {
    let is_own = |key: &str| {
        matches!(key, "preview" | "confirm" | "done")
            || table_of(key).is_some()
            || plan.pinned.iter().any(|it| it.0 == key)
    };
    let kept = request.params.iter().filter(|(key, _)| !is_own(key));
    let pinned = plan.pinned.iter().map(|(key, value)| (*key, &**value));
    let buttons = html! {
        form.confirm method="post" action=(request.path_url()) {
            @if let Some(danger) = &plan.danger { p.notice.bad role="alert" { (danger) } }
            @if !request.may_change() { p.notice { (request.why_no_change()) } }
            @for (key, value) in kept.chain(pinned.clone()) {
                input type="hidden" name=(key) value=(value);
            }
            .buttons {
                button.primary.danger[plan.danger.is_some()] name="confirm" value="true"
                    disabled[!request.may_change()] {
                    (plan.confirmation.as_deref().unwrap_or(label))
                }
                a.button href=(back) { "Cancel" }
            }
        }
    };
    let page = pinned.fold(page, |page, (key, value)| page.json(key, value));
    let page = page.json("done", false).json("warning", plan.danger.clone());
    page.append(plan.preview).command(plan.command).html(buttons)
}

//! The audit log's lines for the registry's changes and denials.

use std::sync::{Mutex, PoisonError};

use net_core::core::Core;
use net_core::core::audit::{Actor, AuditLog, AuditLogFull, Line, Outcome, PendingLine, Resource};
use registry_rules::{Request, Response};

/// The line of a call that has not ended. Its caller may hang up while core 0 makes the change, so whoever has
/// the response first writes the line.
#[derive(Default)]
pub(super) struct AuditedCall(Mutex<Option<PendingLine>>);

impl AuditedCall {
    /// A call that is no change gets no line.
    pub(super) fn begin(
        log: &AuditLog,
        actor: Option<&Actor>,
        request: &Request,
    ) -> Result<Self, AuditLogFull> {
        let Some(actor) = actor else { return Ok(Self::default()) };
        let Some(change) = registry_rules::change(request) else { return Ok(Self::default()) };
        let mut resource = match &change.subject {
            Some(subject) => with_route(Resource::new("subject", subject), request),
            None => with_route(Resource::new("registry", ""), request),
        };
        if change.is_permanent {
            resource = resource.value("permanent", &true);
        }
        let pending = log.begin(Line::new(actor.clone(), REQUEST, vec![resource]))?;
        Ok(Self(Mutex::new(Some(pending))))
    }

    /// Call this when the call has turned out to be allowed, and to need a write.
    pub(super) async fn record(&self, core: &Core) -> Result<(), Response> {
        let line = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_mut()
            .map(|it| it.line().clone());
        let Some(line) = line else { return Ok(()) };
        core.node.diagnostics.audit.record(&core.rt, &line).await.map_err(|full| unrecorded(&full))
    }

    pub(super) fn end(&self, response: &Response) {
        let pending = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(mut pending) = pending else { return };
        let id = response.body.strip_prefix("{\"id\":").and_then(|it| it.split([',', '}']).next());
        let id = id.and_then(|it| it.parse::<i32>().ok());
        let resources = &mut pending.line().resources;
        let resource = resources.pop().map(|it| it.value("status", &response.status));
        resources.extend(resource.map(|it| id.iter().fold(it, |it, id| it.value("id", id))));
        pending.end(match response.status {
            200 => Outcome::Ok,
            403 => Outcome::Denied(""),
            400..500 => Outcome::Failed(""),
            _ => Outcome::Unknown(""),
        });
    }
}

pub(super) fn unrecorded(full: &AuditLogFull) -> Response {
    Response::error(503, &format!("Nothing was changed: {full}"))
}

/// Counts the denial of a call that is no change.
pub(super) fn count_denial(log: &AuditLog, actor: Actor, request: &Request) {
    if registry_rules::change(request).is_none() {
        let line =
            Line::new(actor, REQUEST, vec![with_route(Resource::new("registry", ""), request)]);
        log.count(&Line { outcome: Outcome::Denied(""), ..line });
    }
}

/// The query is left out, because a client may put anything there.
fn with_route(resource: Resource, request: &Request) -> Resource {
    let path = request.target.split('?').next().unwrap_or_default();
    resource.text("method", &request.method).text("path", path)
}

const REQUEST: &str = "SchemaRegistry";

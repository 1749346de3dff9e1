//! Records in the active controller's audit log which ACLs a mirror adds and deletes.

use net_core::calls::metadata::ProposeError;
use net_core::core::audit::{Actor, Line, PendingLine, Resource};
use replication::controller::mirror::MirrorReport;
use wire::mirror::SourceAcl;

use super::ActiveController;

/// Call this before the report is applied. Returns `None` if it needs no line.
pub(super) async fn record(
    active: &ActiveController,
    report: &MirrorReport,
) -> Result<Option<PendingLine>, ProposeError> {
    let log = &active.core.node.diagnostics.audit;
    if report.acls.is_none() || !log.is_on() {
        return Ok(None);
    }
    let own = report.clone();
    let changes = active.propose_only(move |controller, turn| controller.preview_acls(turn, &own));
    let resource = |(is_added, it): (bool, SourceAcl)| {
        let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
        let acl = Resource::acl("acl", [&it.resource_name, &it.principal, &it.host], codes);
        acl.text("action", if is_added { "create" } else { "delete" })
            .text("mirror", &report.mirror)
    };
    let resources: Vec<_> = changes.await?.into_iter().map(resource).collect();
    if resources.is_empty() {
        return Ok(None);
    }
    let recorded = async {
        let mut pending = log.begin(Line::new(Actor::nobody(), "CopyAcls", resources))?;
        pending.record(&active.core.rt).await.map(|()| Some(pending))
    };
    recorded.await.map_err(|full| ProposeError::Unreachable(full.to_string()))
}

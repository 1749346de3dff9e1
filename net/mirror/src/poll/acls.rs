//! Reports the source's ACLs to the controller, if the mirror copies any.

use std::time::Duration;

use engine::rt::Instant;
use replication::mirror::poll::acls::Denials;
use replication::mirror::poll::problems::Findings;
use wire::error_code::ErrorCode;
use wire::mirror_facts::problem;
use wire::msg::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use wire::msg::report_mirror::{ReportMirrorRequest, SourceAcl};

use super::Poller;
use super::listing::{Listing, check};
use crate::source::{Source, SourceError};

/// The ACLs that the controller has last accepted, and when.
#[derive(Default)]
pub(super) struct Acls(Option<(Vec<SourceAcl>, Instant)>);

impl Acls {
    /// After any failure the copies stay as they are. Returns whether this cluster has the denials that it should
    /// have. Otherwise a new topic might be open to users whom the source keeps out.
    pub(super) async fn poll(
        &mut self,
        poller: &Poller,
        source: &Source,
        listing: &Listing,
        findings: &mut Findings,
    ) -> bool {
        if !poller.filters.copies_acls() {
            return true;
        }
        let acls = match read(poller, source, findings).await {
            Ok(acls) => acls,
            Err(error) => {
                let remedy = match error {
                    SourceError::Rejected(ErrorCode::SECURITY_DISABLED) => {
                        "; it has no authorizer, so remove acls.include"
                    }
                    _ if error.cause() == problem::DENIED => "; allow DESCRIBE on its cluster",
                    _ => "",
                };
                findings.add(
                    error.cause(),
                    "",
                    &format!("the ACLs are not copied: {error}{remedy}"),
                );
                return error == SourceError::Rejected(ErrorCode::SECURITY_DISABLED);
            }
        };
        let Some(acls) = acls else {
            let message = format!(
                "the ACLs are not copied, because more than {ACLS_MAX} match or are denials; narrow the \
                 mirror's acls.include"
            );
            findings.add(problem::OTHER, "", &message);
            return false;
        };
        let now = poller.core.rt.now();
        if self.0.as_ref().is_some_and(|(sent, at)| *sent == acls && now.since(*at) < RESEND_AFTER)
        {
            return true;
        }
        let report = ReportMirrorRequest { acls: Some(acls.clone()), ..Default::default() };
        let rejected = poller.report(listing, report, findings).await;
        for it in rejected.iter().flatten() {
            findings.add(problem::OTHER, "", &it.error_message);
        }
        let has_denials =
            rejected.as_ref().is_some_and(|all| all.iter().all(|it| !it.name.is_empty()));
        // After a rejection they are sent again, so that the problem is shown while it lasts.
        self.0 = rejected.filter(Vec::is_empty).map(|_| (acls, now));
        has_denials
    }
}

/// The ACLs to copy, sorted; `None` if they and the other denials are more than [`ACLS_MAX`].
async fn read(
    poller: &Poller,
    source: &Source,
    findings: &mut Findings,
) -> Result<Option<Vec<SourceAcl>>, SourceError> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let frame = source.call(None, &request).await?;
    let response: DescribeAclsResponse<'_> = frame.read()?;
    check(response.error_code)?;
    let (mut acls, mut pace) = (Vec::new(), poller.core.rt.pace());
    let (mut denials, mut kept) = (Denials::default(), 0);
    for resource in &response.resources {
        let all = resource.acls.iter().map(|it| SourceAcl {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_owned(),
            pattern_type: resource.pattern_type,
            principal: it.principal.to_owned(),
            host: it.host.to_owned(),
            operation: it.operation,
            permission_type: it.permission_type,
        });
        for acl in all {
            if poller.filters.copies_acl(&acl) {
                acls.push(acl);
                kept += 1;
            } else if denials.note(acl) {
                kept += 1;
            }
            if kept > ACLS_MAX {
                return Ok(None);
            }
        }
        pace.visit(1 + resource.acls.len()).await;
    }
    for acl in std::mem::take(&mut acls) {
        match denials.limiting(&acl) {
            None => acls.push(acl),
            Some(denial) => {
                let message = format!(
                    "the permissions on {:.255} that the source limits by a denial on {:.255} are not \
                     copied; add the denial's name to the mirror's acls.include",
                    acl.resource_name, denial.resource_name
                );
                findings.add(problem::OTHER, "", &message);
            }
        }
        pace.visit(1).await;
    }
    acls.sort_by(|a, b| order(a).cmp(&order(b)));
    Ok(Some(acls))
}

fn order(acl: &SourceAcl) -> ([&str; 3], [i8; 4]) {
    let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
    ([&acl.resource_name, &acl.principal, &acl.host], codes)
}

/// The value of a filter that matches everything.
const ANY: i8 = 1;
const ACLS_MAX: usize = 50_000;
/// Restores a copy that was deleted here.
const RESEND_AFTER: Duration = Duration::from_mins(5);

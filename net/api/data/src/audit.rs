//! What handlers need for the audit log, and the lines of denials and of offset commits.

use net_core::core::audit::{Actor, AuditLog, AuditLogFull, Line, Outcome, Resource, UNRECORDED};
use net_core::error_codes::audit_outcome;
use wire::error_code::ErrorCode;
use wire::msg::offset_commit::OffsetCommitRequest;
use wire::primitives::Uuid;

use super::authz::{CLUSTER, Operation, ResourceKind};
use super::facts::denials::acl_name;
use super::permission::Rule;
use super::{Changes, Cx};

impl Cx {
    /// The node's audit log.
    #[inline]
    pub fn audit(&self) -> &AuditLog {
        &self.core.node.diagnostics.audit
    }

    /// The client, for a line of the audit log.
    #[cold]
    pub fn actor(&self) -> Actor {
        Actor::of(&self.conn.identity.borrow(), &self.client_id)
    }

    /// Like [`Cx::actor`], but `None` while the audit log is off.
    pub fn audited_actor(&self) -> Option<Actor> {
        self.audit().is_on().then(|| self.actor())
    }

    /// The name of a topic that a request gives by name or by id. An unknown id stands for itself.
    #[cold]
    pub fn audited_topic(&self, name: &str, id: Uuid) -> String {
        let image = self.image();
        match image.topics().get(engine::ids::TopicId(id)) {
            _ if !name.is_empty() || id.is_zero() => name.to_owned(),
            Some(topic) => topic.name.to_string(),
            None => id.to_string(),
        }
    }

    /// Whether the client has the request's permission on any resource at all. Other clients can change nothing,
    /// so their requests are not recorded beforehand, which would let them fill the audit log's disk.
    #[cold]
    pub fn may_attempt(&self) -> bool {
        let on_cluster = |operation| self.may(operation, ResourceKind::Cluster, CLUSTER);
        let anywhere = |operation| {
            let kinds = [ResourceKind::Topic, ResourceKind::Group];
            on_cluster(operation) || kinds.into_iter().any(|kind| self.may_any(operation, kind))
        };
        match (self.rule(), self.row.permission.per_resource) {
            (Rule::Cluster(first, second), _) => {
                on_cluster(first) || second.is_some_and(on_cluster)
            }
            // READ implies DESCRIBE.
            (Rule::PerResource, Some((Operation::Describe, _))) => anywhere(Operation::Read),
            (Rule::PerResource, Some((operation, _))) => anywhere(operation),
            _ => true,
        }
    }

    /// Counts a denial, unless the request gets a line of its own.
    #[cold]
    #[inline(never)]
    pub fn audit_denial(&self, operation: Operation, kind: ResourceKind, name: &str) {
        if !self.audit().is_on() || self.row.changes == Changes::Always {
            return;
        }
        let resource = Resource::new(&acl_name(kind).to_ascii_lowercase(), name);
        let resources = vec![resource.text("operation", &acl_name(operation))];
        let line = Line::new(self.actor(), self.row.key.name(), resources);
        self.audit().count(&Line { outcome: Outcome::Denied(""), ..line });
    }
}

/// Records a commit that comes from no member before it is made, unless the client has made many just now.
#[cold]
pub(super) async fn begin_commit(
    cx: &Cx,
    request: &OffsetCommitRequest<'_>,
) -> Result<(), AuditLogFull> {
    if !cx.audit().lists_frequent(&commit_summary(cx, request, Outcome::Begun)) {
        return Ok(());
    }
    let line = Line::new(cx.actor(), cx.row.key.name(), offsets(cx, request));
    let recorded = cx.audit().record(&cx.core.rt, &line).await;
    recorded.inspect_err(|_| cx.audit().write(&Line { outcome: UNRECORDED, ..line }))
}

/// Writes the line of a commit that comes from no member. `codes` has the outcome of each partition.
#[cold]
pub(super) fn commit(cx: &Cx, request: &OffsetCommitRequest<'_>, codes: &[ErrorCode]) {
    let resources = offsets(cx, request).into_iter().zip(codes);
    let resources = resources.map(|(it, code)| it.ended(audit_outcome(*code))).collect();
    let line = Line { outcome: Outcome::Ok, ..Line::new(cx.actor(), cx.row.key.name(), resources) };
    // A denial has been counted with the permission that was missing.
    let outcome = line.overall();
    if !matches!(outcome, Outcome::Denied(_)) {
        cx.audit().write_frequent(&line, &commit_summary(cx, request, outcome));
    }
}

fn commit_summary(cx: &Cx, request: &OffsetCommitRequest<'_>, outcome: Outcome) -> Line {
    let group = Resource::new("group", request.group_id);
    Line { outcome, ..Line::new(cx.actor(), cx.row.key.name(), vec![group]) }
}

fn offsets(cx: &Cx, request: &OffsetCommitRequest<'_>) -> Vec<Resource> {
    let mut resources = Vec::new();
    for topic in &request.topics {
        let name = cx.audited_topic(topic.name, topic.topic_id);
        for partition in &topic.partitions {
            let resource = Resource::new("group", request.group_id).text("topic", &name);
            let resource = resource.value("partition", &partition.partition_index);
            resources.push(resource.value("offset", &partition.committed_offset));
        }
    }
    resources
}

//! What handlers need for the audit log, and the lines of denials and of offset commits.

use net_core::core::audit::{Actor, AuditLog, Line, Outcome, Resource};
use net_core::error_codes::audit_outcome;
use wire::error_code::ErrorCode;
use wire::msg::offset_commit::OffsetCommitRequest;
use wire::primitives::Uuid;

use super::authz::{Operation, ResourceKind};
use super::facts::denials::acl_name;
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

/// Writes the line of a commit that comes from no member. `codes` has the outcome of each partition.
#[cold]
pub(super) fn commit(cx: &Cx, request: &OffsetCommitRequest<'_>, codes: &[ErrorCode]) {
    let group = || Resource::new("group", request.group_id);
    let (mut resources, mut codes) = (Vec::new(), codes.iter());
    for topic in &request.topics {
        let name = cx.audited_topic(topic.name, topic.topic_id);
        for (partition, code) in topic.partitions.iter().zip(&mut codes) {
            let resource =
                group().text("topic", &name).value("partition", &partition.partition_index);
            let resource = resource.value("offset", &partition.committed_offset);
            resources.push(resource.ended(audit_outcome(*code)));
        }
    }
    let line = Line { outcome: Outcome::Ok, ..Line::new(cx.actor(), cx.row.key.name(), resources) };
    // A denial has been counted with the permission that was missing.
    let outcome = line.overall();
    if !matches!(outcome, Outcome::Denied(_)) {
        let summary = Line::new(line.actor.clone(), line.request, vec![group()]);
        cx.audit().write_frequent(&line, &Line { outcome, ..summary });
    }
}

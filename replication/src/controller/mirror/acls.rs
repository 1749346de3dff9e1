//! Copies a source's ACLs. The id of a copy begins like the mirror's id, so no list of the copies is needed.

use lean::SortedSet;
use wire::mirror::SourceAcl;
use wire::record::metadata::{
    AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord,
};

use super::forbidden;
use super::report::{Effects, MirrorReport};
use crate::controller::acls::{DENY, LITERAL, NewAcl};
use crate::controller::{Controller, Decision, OperationContext, Rejection};
use crate::image::Acl;
use crate::mirror::{Mirror, MirrorFilters, TopicState};

impl Controller {
    /// The ACLs that a report with nothing but ACLs would add (`true`) and delete. It changes nothing.
    pub fn preview_acls(
        &mut self,
        turn: &mut OperationContext<'_>,
        report: &MirrorReport,
    ) -> Decision<Vec<(bool, SourceAcl)>> {
        let records = self.read_report(turn, report).map(|it| it.0.records).unwrap_or_default();
        let changes = records.into_iter().filter_map(|record| match record {
            MetadataRecord::AccessControlEntry(it) => Some((true, recorded_acl(it))),
            MetadataRecord::RemoveAccessControlEntry(it) => {
                Some((false, source_acl(self.image.acls().get(it.id)?)))
            }
            _ => None,
        });
        Decision::unchanged(changes.collect())
    }

    /// Adds the ACLs that are missing, and deletes the mirror's own copies that the source lacks. An ACL that
    /// the mirror does not follow any more stays as it is.
    pub(super) fn copy_acls(
        &self,
        turn: &mut OperationContext<'_>,
        mirror: &Mirror,
        filters: &MirrorFilters,
        source: &[SourceAcl],
        effects: &mut Effects,
    ) {
        let follows = |acl: &SourceAcl| filters.copies_acl(acl) && !self.is_on_stopped_topic(acl);
        let wanted = source.iter().filter(|it| follows(it)).map(new_acl).collect();
        let added = self.missing_acls(&wanted, effects);
        let own = self.image.acls().iter().filter(|it| it.id.0[..MARK] == mirror.id.0[..MARK]);
        // A permission that the source has revoked ends even if no ACL can be copied.
        for acl in own.filter(|it| added.is_ok() || it.permission_type != DENY) {
            let copy = source_acl(acl);
            if follows(&copy) && !wanted.contains(&new_acl(&copy)) {
                effects.records.push(RemoveAccessControlEntryRecord { id: acl.id }.into());
            }
        }
        let added = match added {
            Ok(added) => added,
            Err(rejection) => return effects.rejected.push((String::new(), rejection)),
        };
        effects.records.extend(added.into_iter().map(|acl| {
            let mut id = turn.random.uuid();
            id.0[..MARK].copy_from_slice(&mirror.id.0[..MARK]);
            MetadataRecord::from(AccessControlEntryRecord { id, ..acl.record() })
        }));
    }

    /// Without one of the source's denials, the other ACLs would allow more here than there. So none is copied then.
    fn missing_acls<'a>(
        &self,
        wanted: &'a SortedSet<NewAcl>,
        effects: &mut Effects,
    ) -> Result<Vec<&'a NewAcl>, Rejection> {
        if wanted.len() > ACLS_MAX {
            return forbidden(format!(
                "No ACL is copied, because the source has {}, and the limit is {ACLS_MAX}. Narrow the \
                 mirror's acls.include.",
                wanted.len()
            ));
        }
        let (mut missing, mut skipped) = (Vec::new(), None);
        for acl in wanted.iter().filter(|it| !self.image.acls().hold(it)) {
            let Err(Rejection { kind, message }) = self.check_acl(acl, false) else {
                missing.push(acl);
                continue;
            };
            let (what, why) = (
                format!("{} on {}", acl.principal, acl.resource_name),
                message.unwrap_or_default(),
            );
            if acl.permission_type == DENY {
                let text = format!(
                    "No ACL is copied, because the denial for {what} is invalid here: {why}"
                );
                return Err(Rejection::new(kind, text));
            }
            let text = format!("The ACL of {what} is not copied: {why}");
            skipped = Some((acl.resource_name.clone(), Rejection::new(kind, text)));
        }
        effects.rejected.extend(skipped);
        Ok(missing)
    }

    /// After the failover of a single topic, its ACLs are this cluster's own.
    fn is_on_stopped_topic(&self, acl: &SourceAcl) -> bool {
        let topic = self.image.topics().named(&acl.resource_name);
        let topic = topic.filter(|_| acl.resource_type == TOPIC && acl.pattern_type == LITERAL);
        let entry = topic.and_then(|it| self.image.mirrored_topic(it.id));
        entry.is_some_and(|it| matches!(it.state, TopicState::Stopping | TopicState::Stopped))
    }
}

fn new_acl(acl: &SourceAcl) -> NewAcl {
    let SourceAcl {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    } = acl.clone();
    NewAcl {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    }
}

fn recorded_acl(record: AccessControlEntryRecord) -> SourceAcl {
    SourceAcl {
        resource_type: record.resource_type,
        resource_name: record.resource_name,
        pattern_type: record.pattern_type,
        principal: record.principal,
        host: record.host,
        operation: record.operation,
        permission_type: record.permission_type,
    }
}

fn source_acl(acl: &Acl) -> SourceAcl {
    SourceAcl {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.to_string(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

/// Kafka's code of the resource type.
const TOPIC: i8 = 2;
/// The bytes of the mirror's id that mark a copy. They have 60 random bits.
const MARK: usize = 8;
const ACLS_MAX: usize = 100_000;

//! CreateAcls and DeleteAcls.

use std::sync::Arc;

use lean::SortedSet;
use wire::record::metadata::{
    AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord,
};

use super::{Controller, Decision, ErrorKind, OperationContext, Rejection, STRING_LEN_MAX};
pub use crate::image::security::NewAcl;
use crate::image::{Acl, Acls, Hosts};

/// A CreateAcls request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateAcls(pub Vec<NewAcl>);

/// A DeleteAcls request: removes the ACLs that match any of these filters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteAcls(pub Vec<AclFilter>);

/// A filter for ACLs. `None`, or 1 in a numeric field, matches anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// As in [`NewAcl`].
    pub resource_type: i8,
    /// As in [`NewAcl`].
    pub resource_name: Option<String>,
    /// As in [`NewAcl`]; 2 (MATCH) selects every pattern that applies to the name.
    pub pattern_type: i8,
    /// As in [`NewAcl`].
    pub principal: Option<String>,
    /// As in [`NewAcl`].
    pub host: Option<String>,
    /// As in [`NewAcl`].
    pub operation: i8,
    /// As in [`NewAcl`].
    pub permission_type: i8,
}

/// The result of adding one ACL.
pub type AclCreated = Result<(), Rejection>;
/// The ACLs that one filter removed.
pub type AclsDeleted = Result<Vec<Arc<Acl>>, Rejection>;

impl AclFilter {
    /// Whether the ACL matches this filter.
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let number = |wanted: i8, is: i8| wanted == ANY || wanted == is;
        let text = |wanted: &Option<String>, is: &str| wanted.as_ref().is_none_or(|it| *it == *is);
        number(self.resource_type, acl.resource_type)
            && self.matches_pattern(acl)
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
            && number(self.operation, acl.operation)
            && number(self.permission_type, acl.permission_type)
    }

    /// The ACLs among which all [matches](Self::matches) are, in no particular order. They are few if the
    /// filter names a resource or a principal.
    pub fn candidates<'a>(&'a self, acls: &'a Acls) -> impl Iterator<Item = &'a Arc<Acl>> {
        acls.candidates(self.resource_name.as_deref(), self.principal.as_deref())
    }

    fn matches_pattern(&self, acl: &Acl) -> bool {
        if !matches!(self.pattern_type, ANY | MATCH) && self.pattern_type != acl.pattern_type {
            return false;
        }
        let Some(name) = &self.resource_name else { return true };
        if **name == *acl.resource_name {
            return true;
        }
        self.pattern_type == MATCH
            && match acl.pattern_type {
                PREFIXED => name.starts_with(&*acl.resource_name),
                _ => *acl.resource_name == *"*",
            }
    }

    /// Validates the filter.
    ///
    /// # Errors
    /// If a numeric code is unknown.
    pub fn check(&self) -> Result<(), Rejection> {
        let numbers = [
            ("resource type", self.resource_type, RESOURCE_TYPE_MAX),
            ("pattern type", self.pattern_type, PREFIXED),
            ("operation", self.operation, OPERATION_MAX),
            ("permission type", self.permission_type, ALLOW),
        ];
        match numbers.iter().find(|(_, is, max)| !(ANY..=*max).contains(is)) {
            Some((what, is, _)) => invalid(format!("The filter has the unknown {what} {is}")),
            None => Ok(()),
        }
    }
}

impl Controller {
    /// Adds ACLs. An ACL that already exists is not written again.
    pub fn create_acls(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &CreateAcls,
    ) -> Decision<Vec<AclCreated>> {
        self.add_acls(turn, request, false)
    }

    /// An ACL that `was_stored` in a backup keeps its effect, even if the rules for groups would reject it.
    pub(super) fn add_acls(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &CreateAcls,
        was_stored: bool,
    ) -> Decision<Vec<AclCreated>> {
        let (mut records, mut seen) = (Vec::new(), SortedSet::new());
        let outcomes = request.0.iter().map(|acl| {
            self.check_acl(acl, was_stored)?;
            if seen.insert(acl) && !self.image.acls().hold(acl) {
                let record = AccessControlEntryRecord { id: turn.random.uuid(), ..acl.record() };
                records.push(MetadataRecord::from(record));
            }
            Ok(())
        });
        let outcomes = outcomes.collect();
        self.decide(records, outcomes)
    }

    pub(super) fn check_acl(&self, acl: &NewAcl, was_stored: bool) -> Result<(), Rejection> {
        acl.check()?;
        super::enforcement::check_first_acl(&self.image)?;
        if !was_stored && !self.image.acls().hold(acl) {
            acl.check_group()?;
        }
        let has_networks = self.metadata_version().has_acl_networks();
        if matches!(Hosts::read(&acl.host), Hosts::Network(..)) && !has_networks {
            return Err(Rejection::new(
                ErrorKind::UnsupportedVersion,
                format!(
                    "The host {} is a network, which needs metadata.version 32 (4.4-IV1)",
                    acl.host
                ),
            ));
        }
        Ok(())
    }

    /// Removes the ACLs that match the filters. An ACL that matches several is listed in each
    /// result.
    pub fn delete_acls(&mut self, request: &DeleteAcls) -> Decision<Vec<AclsDeleted>> {
        let mut gone = SortedSet::new();
        let outcomes: Vec<AclsDeleted> = request
            .0
            .iter()
            .map(|filter| {
                filter.check()?;
                let found = filter.candidates(self.image.acls()).filter(|acl| filter.matches(acl));
                let mut found: Vec<_> = found.cloned().collect();
                found.sort_by_key(|acl| acl.id);
                gone.extend(found.iter().map(|acl| acl.id));
                Ok(found)
            })
            .collect();
        let records = gone.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into());
        self.decide(records.collect(), outcomes)
    }
}

impl NewAcl {
    /// The ACL's record, without an id.
    pub(super) fn record(&self) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: wire::primitives::Uuid::ZERO,
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
        }
    }

    fn check(&self) -> Result<(), Rejection> {
        let known = (2..=RESOURCE_TYPE_MAX).contains(&self.resource_type)
            && matches!(self.pattern_type, LITERAL | PREFIXED)
            && (2..=OPERATION_MAX).contains(&self.operation)
            && matches!(self.permission_type, DENY | ALLOW);
        let texts = [&self.resource_name, &self.principal, &self.host];
        match () {
            () if !known => invalid(
                "An ACL needs a specific resource type, pattern type, operation and permission type",
            ),
            () if self.resource_name.is_empty() => invalid("Resource name should not be empty"),
            () if self.resource_type == CLUSTER && self.resource_name != CLUSTER_NAME => {
                invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"))
            }
            () if !self.principal.contains(':') => {
                let principal = &self.principal;
                invalid(format!("Could not parse principal from `{principal}`; write User:name"))
            }
            () if Hosts::read(&self.host) == Hosts::None => invalid(format!(
                "The host {} is not an IP address or a network, so the ACL would never match; \
                 write * for all hosts",
                self.host
            )),
            () if texts.iter().any(|text| text.len() > STRING_LEN_MAX) => {
                invalid("The resource name, principal or host of the ACL is too long")
            }
            () => Ok(()),
        }
    }

    /// Groups only allow. So a login whose groups are unknown has fewer rights, and never more.
    fn check_group(&self) -> Result<(), Rejection> {
        match self.principal.strip_prefix("Group:") {
            Some(_) if self.permission_type == DENY => invalid(
                "An ACL for a group can only allow, because a login that lacks its groups would escape \
                 a denial; deny the users, or allow the group less",
            ),
            Some("*") => invalid("There is no Group:*; write User:* for all users"),
            Some(name) if !(1..=GROUP_LEN_MAX).contains(&name.len()) => invalid(format!(
                "The name of the group has {} bytes, but it must have 1 to {GROUP_LEN_MAX}",
                name.len()
            )),
            _ => Ok(()),
        }
    }
}

fn invalid<T>(text: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection::new(ErrorKind::InvalidRequest, text))
}

const ANY: i8 = 1;
const MATCH: i8 = 2;
pub(super) const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
pub(super) const DENY: i8 = 2;
const ALLOW: i8 = 3;
const CLUSTER: i8 = 4;
const CLUSTER_NAME: &str = "kafka-cluster";
/// Logins leave out groups with longer names.
const GROUP_LEN_MAX: usize = 1_024;
/// The highest resource type code: USER.
const RESOURCE_TYPE_MAX: i8 = 7;
/// The highest operation code: TWO_PHASE_COMMIT.
const OPERATION_MAX: i8 = 15;

#[cfg(test)]
mod tests;

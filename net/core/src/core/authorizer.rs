//! Authorization as in Kafka's StandardAuthorizer: super users may do everything, other principals
//! what the ACLs allow. Without `authorizer.class.name` everything is allowed.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;

use config::Settings;
use replication::image::{AccessRequest, Acls, Image, Verdict};

use super::token_groups::is_long;
use crate::calls::acls::OwnLog;
use crate::calls::connections::Principal;

/// An operation on a resource; Kafka's `AclOperation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
}

impl Operation {
    /// Whether the operation changes the cluster, as opposed to producing, consuming or describing.
    pub const fn changes(self) -> bool {
        matches!(
            self,
            Self::Create | Self::Delete | Self::Alter | Self::AlterConfigs | Self::CreateTokens
        )
    }
}

/// The type of a resource; Kafka's `ResourceType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ResourceKind {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    /// The owner of delegation tokens.
    User = 7,
}

/// The name of the one resource of kind [`ResourceKind::Cluster`].
pub const CLUSTER: &str = "kafka-cluster";

/// One core's authorizer.
#[derive(Debug, Default)]
pub struct Authorizer {
    /// `None` if no authorizer is configured, so that everything is allowed.
    rules: Option<Rules>,
    /// See [`Self::generation`].
    generation: Cell<u64>,
    /// See [`Self::credential_changes`].
    credential_changes: Cell<u64>,
    /// Whether this core knows that the node has loaded the ACLs. Core 0 knows it first.
    is_loaded: Cell<bool>,
    /// On core 0 until the ACLs are loaded: the metadata in the node's log at startup, committed or
    /// not.
    replayed: RefCell<Option<Image>>,
    /// On core 0: whether the metadata log may lack any ACL.
    own_log: Cell<OwnLog>,
}

/// Caches the last permission granted to a connection. A producer or consumer needs the same one
/// for every request.
#[derive(Debug, Default)]
pub struct LastGrant {
    /// The operation and resource kind, with the [`Authorizer::generation`] in which they were
    /// granted.
    what: Option<(u64, Operation, ResourceKind)>,
    name: String,
    named_groups: NamedGroups,
}

/// Caches which of a connection's groups the ACLs name. A token may have thousands, of which few matter.
#[derive(Debug, Default)]
pub struct NamedGroups {
    /// The [`Authorizer::generation`] of `names`.
    generation: Option<u64>,
    /// `None` if they are too many for each connection to keep a copy.
    names: Option<Vec<String>>,
}

#[derive(Debug)]
struct Rules {
    super_users: Vec<Principal>,
    /// Whether resources without ACLs are open to everyone.
    open: bool,
}

/// The principal and address from which a request comes.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    pub principal: &'a Principal,
    /// The principal's groups, sorted.
    pub groups: &'a [String],
    pub host: IpAddr,
}

impl Authorizer {
    /// The authorizer for these settings.
    pub fn new(settings: &Settings) -> Self {
        let rules = (!settings.authorizer_class_name.is_empty()).then(|| Rules {
            super_users: super_users(settings).map(Principal::user).collect(),
            open: settings.allow_everyone_if_no_acl_found,
        });
        Self { rules, ..Self::default() }
    }

    /// Stores the image that the node replayed from its own metadata log, whose ACLs apply until the current
    /// ones are loaded.
    pub fn set_replayed(&self, image: &Image, log: OwnLog) {
        self.replayed.replace(Some(image.clone()));
        self.own_log.set(log);
    }

    /// Records that the node's metadata log has caught up with a leader. The quorum may need this node
    /// from now on, even before its ACLs are loaded.
    pub fn set_caught_up(&self) {
        self.own_log.set(OwnLog::Kept);
    }

    /// Records that the published metadata now has the cluster's current ACLs.
    pub fn set_loaded(&self) {
        self.is_loaded.set(true);
        self.replayed.take();
    }

    /// See [`Self::set_loaded`].
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.get()
    }

    /// See [`Self::set_replayed`].
    pub fn replayed(&self) -> Option<Image> {
        self.replayed.borrow().clone()
    }

    /// See [`Self::set_replayed`].
    pub fn own_log(&self) -> OwnLog {
        self.own_log.get()
    }

    /// Whether an ACL allows the operation, ignoring `allow.everyone.if.no.acl.found`.
    pub fn allows_explicitly(
        acls: &Acls,
        requester: Requester<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> bool {
        matches!(acls.decide(&access(requester, operation, kind, name)), Verdict::Allowed)
    }

    /// Whether the ACLs do not matter for this principal.
    pub fn allows_everything(&self, principal: &Principal) -> bool {
        self.rules.as_ref().is_none_or(|rules| rules.super_users.contains(principal))
    }

    /// Invalidates cached permissions if the new image may give anybody other rights.
    pub fn published(&self, old: &Image, new: &Image) {
        let has_other_credentials =
            !std::ptr::eq(old.scram(), new.scram()) || !std::ptr::eq(old.tokens(), new.tokens());
        self.credential_changes.update(|it| it + u64::from(has_other_credentials));
        let has_switched_registry = !std::ptr::eq(old.brokers(), new.brokers())
            && old.brokers().have_registry() != new.brokers().have_registry();
        if has_other_credentials || has_switched_registry || !std::ptr::eq(old.acls(), new.acls()) {
            self.generation.set(self.generation.get() + 1);
        }
    }

    /// Grows whenever something that was allowed may no longer be.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.get()
    }

    /// Grows whenever a SCRAM user or a delegation token changes.
    pub(crate) fn credential_changes(&self) -> u64 {
        self.credential_changes.get()
    }

    /// Calls `decide`, unless `last` already caches this permission and the ACLs have not changed since.
    pub fn remembering(
        &self,
        last: &mut LastGrant,
        (operation, kind, name): (Operation, ResourceKind, &str),
        decide: impl FnOnce(&mut NamedGroups) -> bool,
    ) -> bool {
        let what = Some((self.generation.get(), operation, kind));
        if last.what == what && last.name == name {
            return true;
        }
        let allowed = decide(&mut last.named_groups);
        if allowed && self.is_on() && name.len() <= NAME_LEN_KEPT {
            last.what = what;
            name.clone_into(&mut last.name);
        }
        allowed
    }

    /// Those of a connection's `groups` that the current `acls` name. They are worked out once for each
    /// change of the ACLs. If they are many, this returns all of `groups`.
    pub fn named_groups<'a>(
        &self,
        cached: &'a mut NamedGroups,
        acls: &Acls,
        groups: &'a [String],
    ) -> &'a [String] {
        let generation = Some(self.generation.get());
        if !groups.is_empty() && cached.generation != generation {
            let names = Some(acls.named_groups(groups)).filter(|names| !is_long(names));
            *cached = NamedGroups { generation, names };
        }
        cached.names.as_deref().unwrap_or(groups)
    }

    /// Whether an authorizer is configured.
    pub fn is_on(&self) -> bool {
        self.rules.is_some()
    }

    /// Whether the principal may do `operation` to the resource.
    pub fn allows(
        &self,
        acls: &Acls,
        requester: Requester<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> bool {
        let Some(rules) = &self.rules else { return true };
        if rules.super_users.contains(requester.principal) {
            return true;
        }
        match acls.decide(&access(requester, operation, kind, name)) {
            Verdict::Allowed => true,
            Verdict::Denied | Verdict::Silent => false,
            Verdict::Unruled => rules.open,
        }
    }

    /// Whether the principal may do `operation` to some resource of the kind.
    pub fn allows_any(
        &self,
        acls: &Acls,
        requester: Requester<'_>,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        let Some(rules) = &self.rules else { return true };
        rules.super_users.contains(requester.principal)
            || rules.open
            || acls.allow_any(&access(requester, operation, kind, ""))
    }
}

/// The names in `super.users`.
pub(super) fn super_users(settings: &Settings) -> impl Iterator<Item = &str> {
    settings.super_users.split(';').filter_map(|user| user.trim().strip_prefix("User:"))
}

fn access<'a>(
    requester: Requester<'a>,
    operation: Operation,
    kind: ResourceKind,
    resource_name: &'a str,
) -> AccessRequest<'a> {
    AccessRequest {
        user: &requester.principal.name,
        groups: requester.groups,
        host: requester.host,
        operation: operation as i8,
        resource_type: kind as i8,
        resource_name,
    }
}

/// The longest resource name that a connection caches: the limit for topics. Group names may be
/// longer.
const NAME_LEN_KEPT: usize = 249;

#[cfg(test)]
mod tests {
    use config::Config;

    use super::*;

    #[test]
    fn a_granted_permission_is_cached_until_the_acls_change() {
        let class = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let authorizer = Authorizer::new(&Config::builder().set(class).build().expect("valid"));
        let mut last = LastGrant::default();
        let mut allows = |access, verdict| authorizer.remembering(&mut last, access, |_| verdict);
        let write = (Operation::Write, ResourceKind::Topic, "t");
        assert!(!allows(write, false));
        assert!(allows(write, true), "a denial is not remembered");
        assert!(!allows((Operation::Read, ResourceKind::Topic, "t"), false));
        assert!(!allows((Operation::Write, ResourceKind::Group, "t"), false));
        assert!(!allows((Operation::Write, ResourceKind::Topic, "u"), false));
        let image = Image::default();
        authorizer.published(&image, &image);
        assert!(allows(write, false), "the ACLs are the same");
        authorizer.published(&image, &Image::default());
        assert!(!allows(write, false));
    }

    #[test]
    fn only_users_and_tokens_count_as_changes_of_credentials() {
        use wire::record::metadata::{MetadataRecord, TopicRecord, UserScramCredentialRecord};

        let (authorizer, mut image) = (Authorizer::default(), Image::default());
        let mut changes_after = |record: MetadataRecord| {
            let before = image.clone();
            image.replay(&record).expect("a valid record");
            authorizer.published(&before, &image);
            authorizer.credential_changes()
        };
        let topic = TopicRecord { name: "t".to_owned(), topic_id: wire::primitives::Uuid([7; 16]) };
        assert_eq!(changes_after(topic.into()), 0);
        let user = UserScramCredentialRecord { mechanism: 1, ..Default::default() };
        assert_eq!(changes_after(user.into()), 1);
    }
}

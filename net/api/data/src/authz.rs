//! Authorization of requests: all calls to the authorizer are here.
//!
//! The dispatcher checks permissions on the cluster (`gate` in `net/api/control`). Permissions on topics,
//! groups and transactional ids are checked for each resource: a denied one gets its own error code, and the
//! rest of the request is served.

use config::logins::MechanismKind;
use engine::ids::TopicId;
use net_core::calls::acls::OwnLog;
use net_core::conn::withdrawal;
use net_core::core::authorizer::{Authorizer, Requester};
pub use net_core::core::authorizer::{CLUSTER, Operation, ResourceKind};
use net_core::error_codes::Failure;
use replication::image::{Acls, ConfigResource, ResourceKind as ConfigKind};
use replication::names::SCHEMAS;
use wire::error_code::ErrorCode;

use super::Cx;
use super::permission::Rule;

impl Cx {
    /// Whether the request's principal may do `operation` on the resource. Logs denials, and
    /// allowed operations that change something.
    pub fn allows(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let allowed = self.may(operation, kind, name);
        if allowed && operation.changes() {
            self.note(operation, kind, name);
        }
        if !allowed {
            self.log_denial(operation, kind, name);
        }
        allowed
    }

    /// Counts and logs a denial with the principal and the client's address.
    pub fn log_denial(&self, operation: Operation, kind: ResourceKind, name: &str) {
        self.audit_denial(operation, kind, name);
        let identity = self.conn.identity.borrow();
        let client = (&*identity.principal.name, identity.peer.ip());
        self.core.denials.count(self.core.rt.wall_ms(), client, Some((operation, kind)), name);
        if let Some(suppressed) = self.core.log_limits.denials.pass(self.core.rt.now()) {
            let (principal, peer, api) = (&identity.principal, identity.peer, self.row.key.name());
            let name = &name[..name.floor_char_boundary(NAME_LEN_SHOWN)];
            let groups = self.groups_for_denial();
            logging::info!(%principal, %peer, api, suppressed, "denied: {operation:?} on {kind:?} {name:?}{groups}");
            if operation == Operation::ClusterAction {
                logging::warn!(
                    "denied {api}, a request between nodes. If {peer} is a node of this cluster, \
                     the ACLs lock it out: add {principal} to super.users on every node"
                );
            }
        }
    }

    /// The login's groups, or why its token gave none, which is the usual cause of a denial.
    fn groups_for_denial(&self) -> String {
        let identity = self.conn.identity.borrow();
        let session = identity.login.as_ref().and_then(|it| it.session);
        let has_token = session.is_some_and(|it| it.mechanism == MechanismKind::OAuthBearer);
        if !has_token || !identity.groups.names().is_empty() {
            return identity.groups.for_denial();
        }
        let oauth = self.listener().logins.as_ref().and_then(|it| it.oauth.as_ref());
        match oauth.and_then(|it| it.groups_claim.as_ref()) {
            Some(claim) => format!("; the token lacks the claim {claim:?}, or has no group in it"),
            None if self.core.with_image(|image| image.acls().has_groups()) => {
                "; the login has no groups, because odradek.oauth.groups.claim is not set"
                    .to_owned()
            }
            None => String::new(),
        }
    }

    /// Logs an allowed change with the principal and the client's address.
    pub fn note(&self, operation: Operation, kind: ResourceKind, name: &str) {
        if let Some(suppressed) = self.core.log_limits.changes.pass(self.core.rt.now()) {
            let identity = self.conn.identity.borrow();
            let (principal, peer, api) = (&identity.principal, identity.peer, self.row.key.name());
            let name = &name[..name.floor_char_boundary(NAME_LEN_SHOWN)];
            logging::info!(%principal, %peer, api, suppressed, "allowed: {operation:?} on {kind:?} {name:?}");
        }
    }

    /// Whether the principal may do `operation` on the resource. Logs nothing: use it where a
    /// denied resource is just omitted from the response.
    pub fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        if !self.core.authorizer.is_on() {
            return true;
        }
        let (authorizer, last) = (&self.core.authorizer, &mut self.conn.last_grant.borrow_mut());
        authorizer.remembering(last, (operation, kind, name), |named| {
            self.evaluate(|acls, requester| {
                let groups = authorizer.named_groups(named, acls, requester.groups);
                let requester = Requester { groups, ..requester };
                let allows = |(operation, kind, name): (Operation, ResourceKind, &str)| {
                    authorizer.allows(acls, requester, operation, kind, name)
                };
                allows((operation, kind, name))
                    && (!self.is_only_for_nodes(operation, kind, name)
                        || allows((Operation::ClusterAction, ResourceKind::Cluster, CLUSTER)))
            })
        })
    }

    /// Whether this would change the registry's topic, and so get around the ACLs of every subject.
    fn is_only_for_nodes(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Write};
        kind == ResourceKind::Topic
            && matches!(operation, Write | Delete | Alter | AlterConfigs)
            && self.is_registrys_topic(name)
    }

    /// Whether only a node may make a topic of this name, whatever the principal may create. Automatic creation
    /// needs no such check, because the client then chooses neither the topic's shape nor its records.
    pub fn is_reserved_topic(&self, name: &str) -> bool {
        let is_reserved = self.is_registrys_topic(name) && !self.is_node();
        if is_reserved {
            self.log_denial(Operation::Create, ResourceKind::Topic, name);
        }
        is_reserved
    }

    /// Whether this is `_schemas`, and no other registry than the brokers' may write it.
    #[inline]
    pub(crate) fn is_registrys_topic(&self, name: &str) -> bool {
        name == SCHEMAS && self.core.with_image(|image| image.brokers().have_registry())
    }

    /// Whether records may leave now, for a request that was authorized in this [`Authorizer::generation`]. Every
    /// response with records asks this last, because a long poll can outlast an ACL or the session.
    /// `is_permitted` checks the ACLs again, which is needed only after a change.
    #[inline]
    pub(crate) fn may_still_read(&self, since: u64, is_permitted: impl FnOnce() -> bool) -> bool {
        let ends = self.conn.identity.borrow().login.as_ref().and_then(|it| it.session?.ends);
        ends.is_none_or(|ends| self.core.rt.now() < ends)
            && (self.core.authorizer.generation() == since
                || withdrawal::of(&self.core, &self.conn).is_none() && is_permitted())
    }

    /// Whether the principal may read each of these topics. A denial is logged by the client's next request.
    #[cold]
    pub(crate) fn may_read_all(&self, topics: &mut dyn Iterator<Item = TopicId>) -> bool {
        let (image, mut last) = (self.image(), None);
        topics.filter(|id| last.replace(*id) != Some(*id)).all(|id| {
            let topic = image.topics().get(id);
            topic.is_some_and(|it| self.may(Operation::Read, ResourceKind::Topic, &it.name))
        })
    }

    /// Whether the principal may do `operation` to some resource of the kind.
    pub fn may_any(&self, operation: Operation, kind: ResourceKind) -> bool {
        self.evaluate(|acls, requester| {
            self.core.authorizer.allows_any(acls, requester, operation, kind)
        })
    }

    /// Whether the principal has CLUSTER_ACTION, which requests between nodes need. A denial is not
    /// logged.
    pub fn is_node(&self) -> bool {
        self.may(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER)
    }

    /// Whether the principal has CLUSTER_ACTION according to `acls`, instead of the loaded ACLs.
    ///
    /// If the metadata log may lack ACLs, `allow.everyone.if.no.acl.found` does not apply. The voters of a
    /// new cluster must reach each other, so with an empty log it still applies to the node's own login.
    pub fn is_node_by(&self, acls: &Acls, log: OwnLog) -> bool {
        let (operation, kind) = (Operation::ClusterAction, ResourceKind::Cluster);
        self.evaluate(|_, requester| {
            let is_own = || self.core.node.own_principal().as_ref() == Some(requester.principal);
            match log == OwnLog::Kept || log == OwnLog::Empty && is_own() {
                true => self.core.authorizer.allows(acls, requester, operation, kind, CLUSTER),
                false => Authorizer::allows_explicitly(acls, requester, operation, kind, CLUSTER),
            }
        })
    }

    /// The permission rule that the API table sets for this request.
    pub fn rule(&self) -> Rule {
        self.row.permission.rule(self.conn.for_controllers, self.version)
    }

    /// Changes when the client logs in again with other groups.
    pub(crate) fn groups_fingerprint(&self) -> u64 {
        self.conn.identity.borrow().groups.fingerprint()
    }

    fn evaluate(&self, decide: impl FnOnce(&Acls, Requester<'_>) -> bool) -> bool {
        let identity = self.conn.identity.borrow();
        let requester = Requester {
            principal: &identity.principal,
            groups: identity.groups.names(),
            host: identity.peer.ip().to_canonical(),
        };
        self.core.with_image(|image| decide(image.acls(), requester))
    }

    /// Fails if no authorizer is configured. ACLs would have no effect then, so they may be neither
    /// described nor changed.
    pub fn has_authorizer(&self) -> Result<(), Failure> {
        if !self.core.authorizer.is_on() {
            let text = "No Authorizer is configured; set authorizer.class.name on the broker";
            return Err(Failure::new(ErrorCode::SECURITY_DISABLED, text));
        }
        Ok(())
    }

    /// Checks the topic permission that the API table requires for this API.
    pub fn permits_topic(&self, name: &str) -> Result<(), ErrorCode> {
        match self.permits(name) {
            true => Ok(()),
            false => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        }
    }

    /// Checks the group permission that the API table requires for this API.
    pub fn permits_group(&self, name: &str) -> Result<(), ErrorCode> {
        match self.permits(name) {
            true => Ok(()),
            false => Err(ErrorCode::GROUP_AUTHORIZATION_FAILED),
        }
    }

    /// Checks that the principal may do `operation` on the configs of a resource.
    pub fn permits_config(
        &self,
        operation: Operation,
        resource: &ConfigResource,
    ) -> Result<(), ErrorCode> {
        let name = &*resource.name;
        let (kind, name, code) = match resource.kind {
            ConfigKind::Topic => (ResourceKind::Topic, name, ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            ConfigKind::Group => (ResourceKind::Group, name, ErrorCode::GROUP_AUTHORIZATION_FAILED),
            _ => (ResourceKind::Cluster, CLUSTER, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        };
        if self.allows(operation, kind, name) { Ok(()) } else { Err(code) }
    }

    /// Whether the principal has the permission on resource `name` that the API table requires.
    pub fn permits(&self, name: &str) -> bool {
        let needed = self.row.permission.per_resource;
        needed.is_some_and(|(operation, kind)| self.allows(operation, kind, name))
    }

    /// The operations that the principal may do to a resource, as the bit set of Metadata and
    /// DescribeCluster: bit `n` stands for operation `n`.
    pub fn allowed_operations(&self, kind: ResourceKind, name: &str) -> i32 {
        let all: &[Operation] = match kind {
            ResourceKind::Topic => &[
                Operation::Read,
                Operation::Write,
                Operation::Create,
                Operation::Delete,
                Operation::Alter,
                Operation::Describe,
                Operation::DescribeConfigs,
                Operation::AlterConfigs,
            ],
            ResourceKind::Group => &[
                Operation::Read,
                Operation::Delete,
                Operation::Describe,
                Operation::DescribeConfigs,
                Operation::AlterConfigs,
            ],
            ResourceKind::TransactionalId => &[Operation::Write, Operation::Describe],
            ResourceKind::DelegationToken => &[Operation::Describe],
            ResourceKind::User => &[Operation::CreateTokens, Operation::DescribeTokens],
            ResourceKind::Cluster => &[
                Operation::Create,
                Operation::Alter,
                Operation::Describe,
                Operation::ClusterAction,
                Operation::DescribeConfigs,
                Operation::AlterConfigs,
                Operation::IdempotentWrite,
            ],
        };
        let allowed = all.iter().filter(|&&operation| self.may(operation, kind, name));
        allowed.fold(0, |bits, &operation| bits | 1 << operation as i8)
    }
}

/// Resource names come from clients, so log lines truncate them to this length.
const NAME_LEN_SHOWN: usize = 200;

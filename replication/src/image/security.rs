//! Access control entries, SCRAM credentials and delegation tokens.

use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use wire::primitives::Uuid;

use super::access::AccessIndex;

/// Access control entries by id.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    by_id: RedBlackTreeMapSync<Uuid, Arc<Acl>>,
    /// The same ACLs, indexed for authorization.
    pub(super) index: AccessIndex,
    /// The ACLs' ids by principal, for filters that name no resource.
    by_principal: RedBlackTreeSetSync<(Arc<str>, Uuid)>,
}

/// One ACL. The numeric codes are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    /// The id by which the ACL is removed.
    pub id: Uuid,
    /// 2 topic, 3 group, 4 cluster, 5 transactional id, 6 delegation token, 7 user.
    pub resource_type: i8,
    /// Name, or prefix.
    pub resource_name: Arc<str>,
    /// 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// The principal, as `Type:name`.
    pub principal: Arc<str>,
    /// An IP address, a network, or `*`.
    pub host: Arc<str>,
    /// Kafka's operation code: 2 all, 3 read, 4 write, and so on.
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission_type: i8,
}

/// An ACL to add. The numeric codes are Kafka's, as in [`Acl`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NewAcl {
    /// Kafka's code of the resource type.
    pub resource_type: i8,
    /// Name, prefix or `*`.
    pub resource_name: String,
    /// 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// `User:name`.
    pub principal: String,
    /// An IP address, a network, or `*`.
    pub host: String,
    /// Kafka's code of the operation that is allowed or denied.
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission_type: i8,
}

impl Acls {
    pub(crate) fn get(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.by_id.get(&id)
    }

    /// All entries in order of id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.by_id.values()
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_id.size()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entries that may concern this resource name and this principal, in no particular order.
    pub(crate) fn candidates<'a>(
        &'a self,
        name: Option<&'a str>,
        principal: Option<&'a str>,
    ) -> Box<dyn Iterator<Item = &'a Arc<Acl>> + 'a> {
        let entry = |id: Uuid| self.by_id.get(&id);
        match (name, principal) {
            (Some(name), _) => Box::new(self.index.ids_near(name, principal).filter_map(entry)),
            (None, Some(principal)) => {
                let with = |id| (Arc::<str>::from(principal), Uuid([id; 16]));
                let ids = self.by_principal.range(with(0)..=with(u8::MAX));
                Box::new(ids.map(|(_, id)| *id).filter_map(entry))
            }
            (None, None) => Box::new(self.iter()),
        }
    }

    /// Whether an identical ACL already exists.
    #[must_use]
    pub(crate) fn hold(&self, acl: &NewAcl) -> bool {
        let pattern = (acl.resource_type, acl.pattern_type);
        let ids = self.index.ids(pattern, &acl.resource_name, &acl.principal);
        ids.into_iter().filter_map(|id| self.by_id.get(&id)).any(|known| {
            *known.principal == *acl.principal
                && *known.host == *acl.host
                && known.operation == acl.operation
                && known.permission_type == acl.permission_type
        })
    }

    pub(super) fn add(&mut self, acl: Acl) {
        self.remove(&acl.id);
        self.index.add(&acl);
        self.by_principal.insert_mut((Arc::clone(&acl.principal), acl.id));
        self.by_id.insert_mut(acl.id, Arc::new(acl));
    }

    pub(super) fn remove(&mut self, id: &Uuid) {
        if let Some(acl) = self.by_id.get(id).cloned() {
            self.index.remove(&acl);
            self.by_principal.remove_mut(&(Arc::clone(&acl.principal), acl.id));
            self.by_id.remove_mut(id);
        }
    }
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        // Images share their ACLs until one changes.
        std::ptr::eq(self, other) || self.by_id == other.by_id
    }
}

/// SCRAM credentials by mechanism and user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScramCredentials {
    pub(super) by_user: RedBlackTreeMapSync<(i8, Arc<str>), Arc<ScramCredential>>,
}

/// What a server keeps to verify one user's password (RFC 5802). Not printed in logs: with these
/// keys an attacker can test passwords offline.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Random salt.
    pub salt: Vec<u8>,
    /// H(ClientKey).
    pub stored_key: Vec<u8>,
    /// HMAC of the salted password.
    pub server_key: Vec<u8>,
    /// Rounds of PBKDF2.
    pub iterations: i32,
}

impl std::fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

impl ScramCredentials {
    /// A user's credential for one mechanism (1 SHA-256, 2 SHA-512).
    #[must_use]
    pub fn get(&self, mechanism: i8, user: &str) -> Option<&Arc<ScramCredential>> {
        self.by_user.get(&(mechanism, user.into()))
    }

    /// Whether the user has a credential for any mechanism.
    #[must_use]
    pub fn has_user(&self, user: &str) -> bool {
        self.get(1, user).is_some() || self.get(2, user).is_some()
    }

    /// All credentials, by mechanism and user.
    pub fn iter(&self) -> impl Iterator<Item = (i8, &Arc<str>, &Arc<ScramCredential>)> {
        self.by_user.iter().map(|((mechanism, user), credential)| (*mechanism, user, credential))
    }
}

/// Delegation tokens by id (KIP-48).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelegationTokens {
    pub(super) by_id: RedBlackTreeMapSync<Arc<str>, Arc<DelegationToken>>,
}

/// One delegation token. Its HMAC is derived from the id and the cluster's secret, and is not
/// stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    /// The token id: 22 random characters.
    pub id: Arc<str>,
    /// The principal that the token's bearer acts as, as `User:name`.
    pub owner: Arc<str>,
    /// The principal that requested the token.
    pub requester: Arc<str>,
    /// The principals that may renew the token.
    pub renewers: Vec<Arc<str>>,
    /// When the token was issued, in Unix ms.
    pub issued_ms: i64,
    /// The time beyond which the token cannot be renewed, in Unix ms.
    pub max_ms: i64,
    /// When the token expires unless it is renewed, in Unix ms.
    pub expires_ms: i64,
}

impl DelegationTokens {
    /// The token of that id.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.by_id.get(id)
    }

    /// All tokens in order of id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.by_id.values()
    }
}

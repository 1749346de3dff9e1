//! Authorization by ACLs, as in Kafka's StandardAuthorizer.
//!
//! An ACL applies to a resource if it has its type and its name, the name `*`, or a prefix of the
//! name as a prefixed pattern. One ACL that denies wins over all that allow. ACLs are indexed by
//! resource and by user or group, so their number does not affect the cost of a check.

use std::net::IpAddr;
use std::sync::Arc;

use lean::SortedMap;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};
use wire::primitives::Uuid;

use super::security::{Acl, Acls};
use crate::names;

/// An authorization check: a user, an operation and a resource. The numeric codes are Kafka's.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    /// Name of the user, without `User:`.
    pub user: &'a str,
    /// The user's groups, sorted and without `Group:`. Those that no ACL names may be left out.
    pub groups: &'a [String],
    /// The address that the user's connection comes from.
    pub host: IpAddr,
    /// Kafka's operation code: 3 read, 4 write, and so on.
    pub operation: i8,
    /// Kafka's resource type code: 2 topic, 3 group, and so on.
    pub resource_type: i8,
    pub resource_name: &'a str,
}

/// The result of an ACL check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An ACL denies the operation.
    Denied,
    /// An ACL allows the operation, and none denies it.
    Allowed,
    /// The resource has ACLs, but none matches this user, host and operation.
    Silent,
    /// The resource has no ACLs at all.
    Unruled,
}

/// The ACLs, indexed by resource pattern and user.
#[derive(Clone, Debug, Default)]
pub(super) struct AccessIndex {
    /// The patterns by resource type and pattern type. There are few keys, so the lookup is cheap.
    patterns: SortedMap<(i8, i8), Patterns>,
    /// The number of ACLs that name each group.
    groups: RedBlackTreeMapSync<Arc<str>, usize>,
}

#[derive(Clone, Debug, Default)]
struct Patterns {
    /// The ACLs by the pattern's name.
    by_name: HashTrieMapSync<Arc<str>, Holders>,
    /// The number of names of each length. Prefixes of a name are looked up only at these lengths,
    /// which are few.
    lengths: SortedMap<usize, usize>,
}

/// The ACLs of one pattern. Users and groups are kept apart, because a user may have any name.
#[derive(Clone, Debug, Default)]
struct Holders {
    /// The name `*` means all users.
    users: ByName,
    groups: ByName,
}

type ByName = RedBlackTreeMapSync<Arc<str>, Arc<Vec<Entry>>>;

#[derive(Clone, Debug)]
struct Entry {
    id: Uuid,
    host: Hosts,
    operation: i8,
    allows: bool,
}

/// The addresses that an ACL applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hosts {
    All,
    One(IpAddr),
    /// A network, by its address and the length of its prefix (KIP-1276).
    Network(IpAddr, u8),
    /// The host is not an address. Kafka accepts such an ACL, and it never matches.
    None,
}

impl Hosts {
    pub(crate) fn read(text: &str) -> Self {
        match text.parse::<IpAddr>() {
            _ if text == "*" => Self::All,
            Ok(ip) => Self::One(ip.to_canonical()),
            Err(_) => Self::network(text).unwrap_or(Self::None),
        }
    }

    fn network(text: &str) -> Option<Self> {
        let (ip, bits) = text.split_once('/')?;
        let (ip, bits): (IpAddr, u8) = (ip.parse().ok()?, bits.parse().ok()?);
        let bits_max = if ip.is_ipv4() { 32 } else { 128 };
        (bits <= bits_max).then_some(Self::Network(ip, bits))
    }

    fn hold(self, host: IpAddr) -> bool {
        match self {
            Self::All => true,
            Self::One(ip) => ip == host,
            Self::Network(ip, bits) => prefix(ip, bits) == prefix(host, bits),
            Self::None => false,
        }
    }
}

/// The address family and the first `bits` of an address. Addresses of different families never
/// compare equal.
fn prefix(ip: IpAddr, bits: u8) -> (bool, u128) {
    let (is_v4, all, len) = match ip {
        IpAddr::V4(ip) => (true, u128::from(ip.to_bits()), 32),
        IpAddr::V6(ip) => (false, ip.to_bits(), 128),
    };
    (is_v4, all.checked_shr(len - u32::from(bits)).unwrap_or(0))
}

impl Holders {
    fn is_empty(&self) -> bool {
        self.users.is_empty() && self.groups.is_empty()
    }

    fn get(&self, principal: &str) -> Option<&Arc<Vec<Entry>>> {
        match group_of(principal) {
            Some(group) => self.groups.get(group),
            None => self.users.get(user_of(principal)),
        }
    }

    fn set(&mut self, principal: &str, entries: Vec<Entry>) {
        let (by_name, name) = match group_of(principal) {
            Some(group) => (&mut self.groups, group),
            None => (&mut self.users, user_of(principal)),
        };
        match entries.is_empty() {
            true => drop(by_name.remove_mut(name)),
            false => by_name.insert_mut(name.into(), Arc::new(entries)),
        }
    }

    /// Whether an ACL here allows the operation, and whether one denies it.
    fn judge(&self, question: &AccessRequest<'_>) -> (bool, bool) {
        let (mut allowed, mut denied) = (false, false);
        let mut weigh = |entries: &Arc<Vec<Entry>>| {
            for entry in entries.iter().filter(|it| it.host.hold(question.host)) {
                allowed |= entry.allows && implies(entry.operation, question.operation);
                denied |= !entry.allows && matches_operation(entry.operation, question.operation);
            }
        };
        self.users.get(question.user).into_iter().for_each(&mut weigh);
        self.users.get(ANY).into_iter().for_each(&mut weigh);
        // Either side may have thousands of groups, so the shorter one is walked.
        if question.groups.len() <= self.groups.size() {
            question.groups.iter().filter_map(|it| self.groups.get(it.as_str())).for_each(weigh);
        } else if !self.groups.is_empty() {
            let own = self.groups.iter().filter(|(group, _)| is_among(group, question.groups));
            own.for_each(|(_, entries)| weigh(entries));
        }
        (allowed, denied)
    }
}

impl Patterns {
    fn get(&self, name: &str) -> Option<&Holders> {
        self.by_name.get(name)
    }

    /// Replaces the ACLs for a pattern name, and updates the length counts.
    fn set(&mut self, name: &Arc<str>, holders: Holders) {
        let was_there = self.by_name.contains_key(&**name);
        let count = self.lengths.entry(name.len()).or_default();
        match (was_there, holders.is_empty()) {
            (false, false) => *count += 1,
            (true, true) => *count -= 1,
            _ => {}
        }
        if *count == 0 {
            self.lengths.remove(&name.len());
        }
        match holders.is_empty() {
            true => drop(self.by_name.remove_mut(&**name)),
            false => self.by_name.insert_mut(Arc::clone(name), holders),
        }
    }
}

impl AccessIndex {
    pub(super) fn add(&mut self, acl: &Acl) {
        let patterns = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        let mut holders = patterns.get(&acl.resource_name).cloned().unwrap_or_default();
        let mut entries = holders.get(&acl.principal).map_or_else(Vec::new, |it| Vec::clone(it));
        let group = group_of(&acl.principal);
        entries.push(Entry {
            id: acl.id,
            // An ACL of another principal type never matches, but its resource still counts as
            // having ACLs, as in Kafka.
            host: if acl.principal.starts_with(USER) || group.is_some() {
                Hosts::read(&acl.host)
            } else {
                Hosts::None
            },
            operation: acl.operation,
            allows: acl.permission_type == ALLOW,
        });
        holders.set(&acl.principal, entries);
        patterns.set(&acl.resource_name, holders);
        if let Some(group) = group {
            let count = self.groups.get(group).map_or(1, |count| count + 1);
            self.groups.insert_mut(group.into(), count);
        }
    }

    pub(super) fn remove(&mut self, acl: &Acl) {
        let Some(patterns) = self.patterns.get_mut(&(acl.resource_type, acl.pattern_type)) else {
            return;
        };
        let mut holders = patterns.get(&acl.resource_name).cloned().unwrap_or_default();
        let mut entries = holders.get(&acl.principal).map_or_else(Vec::new, |it| Vec::clone(it));
        entries.retain(|entry| entry.id != acl.id);
        holders.set(&acl.principal, entries);
        patterns.set(&acl.resource_name, holders);
        if let Some(group) = group_of(&acl.principal) {
            match self.groups.get(group).copied() {
                Some(count @ 2..) => self.groups.insert_mut(group.into(), count - 1),
                _ => drop(self.groups.remove_mut(group)),
            }
        }
    }

    /// The ids of the principal's ACLs with this pattern.
    pub(super) fn ids(&self, pattern: (i8, i8), name: &str, principal: &str) -> Vec<Uuid> {
        let holders = self.patterns.get(&pattern).and_then(|patterns| patterns.get(name));
        let entries = holders.and_then(|holders| holders.get(principal));
        entries.map_or_else(Vec::new, |entries| entries.iter().map(|entry| entry.id).collect())
    }

    /// The ids of the ACLs of any resource type whose pattern is `name`, `*` or a prefix of `name`. With a
    /// principal, those of others are left out.
    pub(super) fn ids_near<'a>(
        &'a self,
        name: &'a str,
        principal: Option<&'a str>,
    ) -> impl Iterator<Item = Uuid> + 'a {
        let resources = self.patterns.iter().flat_map(move |((_, pattern_type), patterns)| {
            let other_names: Vec<_> = match *pattern_type {
                PREFIXED => {
                    patterns.lengths.range(..name.len()).map(|(len, _)| name.get(..*len)).collect()
                }
                _ => vec![(name != ANY).then_some(ANY)],
            };
            other_names.into_iter().flatten().chain([name]).filter_map(|name| patterns.get(name))
        });
        let entries = resources.flat_map(move |holders| {
            let of_one = principal.and_then(|principal| holders.get(principal));
            let of_all =
                principal.is_none().then(|| holders.users.values().chain(holders.groups.values()));
            of_all.into_iter().flatten().chain(of_one)
        });
        entries.flat_map(|entries| entries.iter().map(|entry| entry.id))
    }

    /// Calls `look` with the ACLs of every pattern that applies to the resource.
    fn of(&self, resource_type: i8, name: &str, mut look: impl FnMut(&Holders)) {
        if let Some(literal) = self.patterns.get(&(resource_type, LITERAL)) {
            literal.get(name).into_iter().for_each(&mut look);
            if name != ANY {
                literal.get(ANY).into_iter().for_each(&mut look);
            }
        }
        let Some(prefixed) = self.patterns.get(&(resource_type, PREFIXED)) else { return };
        let lengths = prefixed.lengths.range(..=name.len()).map(|(len, _)| *len);
        let prefixes = lengths.filter_map(|len| name.get(..len));
        prefixes.filter_map(|prefix| prefixed.get(prefix)).for_each(look);
    }
}

impl Acls {
    /// Checks an operation against the ACLs.
    #[must_use]
    pub fn decide(&self, question: &AccessRequest<'_>) -> Verdict {
        let (mut is_ruled, mut allowed, mut denied) = (false, false, false);
        self.index.of(question.resource_type, question.resource_name, |holders| {
            let (allows, denies) = holders.judge(question);
            (is_ruled, allowed, denied) = (true, allowed | allows, denied | denies);
        });
        match (is_ruled, allowed, denied) {
            (_, _, true) => Verdict::Denied,
            (_, true, false) => Verdict::Allowed,
            (true, ..) => Verdict::Silent,
            (false, ..) => Verdict::Unruled,
        }
    }

    /// Whether the user may do the operation to any resource of the type; the resource name is
    /// ignored. Scans the patterns until one allows it.
    #[must_use]
    pub fn allow_any(&self, question: &AccessRequest<'_>) -> bool {
        let patterns = [LITERAL, PREFIXED].into_iter().filter_map(|pattern_type| {
            self.index.patterns.get(&(question.resource_type, pattern_type))
        });
        let allows = |resource_name: &str| {
            self.decide(&AccessRequest { resource_name, ..*question }) == Verdict::Allowed
        };
        // A denial of the name that equals an allowed prefix leaves the longer names allowed.
        patterns.flat_map(|patterns| patterns.by_name.iter()).any(|(name, holders)| {
            holders.judge(question).0 && (allows(name) || allows(&format!("{name}\0")))
        })
    }

    /// Whether any ACL names a group.
    #[must_use]
    pub fn has_groups(&self) -> bool {
        !self.index.groups.is_empty()
    }

    /// Those of the sorted `groups` that some ACL names.
    #[must_use]
    pub fn named_groups(&self, groups: &[String]) -> Vec<String> {
        let named = &self.index.groups;
        match groups.len() <= named.size() {
            true => groups.iter().filter(|it| named.contains_key(it.as_str())).cloned().collect(),
            false => {
                named.keys().filter(|it| is_among(it, groups)).map(|it| (**it).to_owned()).collect()
            }
        }
    }
}

fn is_among(group: &str, sorted: &[String]) -> bool {
    sorted.binary_search_by(|it| it.as_str().cmp(group)).is_ok()
}

/// The group that a principal names, if it names one. There is no `Group:*`.
fn group_of(principal: &str) -> Option<&str> {
    principal.strip_prefix(GROUP).filter(|name| !matches!(*name, "" | ANY))
}

/// The user name of a principal. ACLs for other principal types are kept under the empty name. They are made
/// to match no host, because a client certificate without a subject also has the empty name.
fn user_of(principal: &str) -> &str {
    principal.strip_prefix(USER).unwrap_or("")
}

/// Whether an ACL with this resource name and pattern type can never match a legal topic name.
#[must_use]
pub fn matches_no_topic(pattern_type: i8, name: &str) -> bool {
    match (pattern_type, name) {
        (LITERAL, ANY) | (PREFIXED, "." | "..") => false,
        _ => names::rejection(name).is_some(),
    }
}

fn matches_operation(entry: i8, requested: i8) -> bool {
    entry == ALL || entry == requested
}

/// Whether permission for the operation `entry` implies permission for `requested`.
fn implies(entry: i8, requested: i8) -> bool {
    const DESCRIBE: i8 = 8;
    const DESCRIBE_CONFIGS: i8 = 10;
    const ALTER_CONFIGS: i8 = 11;
    matches_operation(entry, requested)
        // READ, WRITE, DELETE and ALTER imply DESCRIBE.
        || requested == DESCRIBE && matches!(entry, 3 | 4 | 6 | 7)
        || requested == DESCRIBE_CONFIGS && entry == ALTER_CONFIGS
}

/// The wildcard name, of a literal pattern or of a user.
const ANY: &str = "*";
const USER: &str = "User:";
const GROUP: &str = "Group:";
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const ALLOW: i8 = 3;

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    const TOPIC: i8 = 2;
    const READ: i8 = 3;
    const WRITE: i8 = 4;
    const DESCRIBE: i8 = 8;
    const DENY: i8 = 2;

    fn id(n: usize) -> Uuid {
        Uuid(u128::try_from(n).expect("small").to_be_bytes())
    }

    /// Builds ACLs from tuples of permission, operation, pattern, user and host.
    fn acls(entries: &[(i8, i8, &str, &str, &str)]) -> Acls {
        let mut acls = Acls::default();
        for (n, (permission_type, operation, pattern, user, host)) in entries.iter().enumerate() {
            let prefix = pattern.strip_suffix('…');
            acls.add(Acl {
                id: id(n),
                resource_type: TOPIC,
                resource_name: prefix.unwrap_or(pattern).into(),
                pattern_type: if prefix.is_some() { PREFIXED } else { LITERAL },
                principal: format!("User:{user}").into(),
                host: (*host).into(),
                operation: *operation,
                permission_type: *permission_type,
            });
        }
        acls
    }

    fn access<'a>(user: &'a str, operation: i8, resource_name: &'a str) -> AccessRequest<'a> {
        let host = IpAddr::from([10, 0, 0, 1]);
        AccessRequest { user, groups: &[], host, operation, resource_type: TOPIC, resource_name }
    }

    #[test]
    fn patterns_count_for_the_names_that_they_cover() {
        let acls = acls(&[
            (ALLOW, READ, "orders", "a", "*"),
            (ALLOW, READ, "or…", "b", "*"),
            (ALLOW, READ, "orders-eu…", "c", "*"),
            (ALLOW, READ, "orders-e", "x", "*"),
            (ALLOW, READ, "ora…", "x", "*"),
            (ALLOW, READ, "*…", "d", "*"),
        ]);
        for (user, name, verdict) in [
            ("a", "orders", Verdict::Allowed),
            ("a", "orders-eu", Verdict::Silent),
            ("b", "orders", Verdict::Allowed),
            ("b", "orders-eu-1", Verdict::Allowed),
            ("b", "o", Verdict::Unruled),
            ("c", "orders-eu-1", Verdict::Allowed),
            ("c", "orders-us", Verdict::Silent),
            ("d", "anything", Verdict::Unruled),
            ("d", "*x", Verdict::Allowed),
        ] {
            assert_eq!(acls.decide(&access(user, READ, name)), verdict, "{user} {name}");
        }
    }

    #[test]
    fn entries_of_other_principal_types_match_nobody() {
        let mut acls = acls(&[(ALLOW, READ, "t", "a", "*")]);
        let entry = Acl::clone(acls.iter().next().expect("one"));
        acls.add(Acl { principal: "Role:ops".into(), ..entry });
        for user in ["", "ops", "Role:ops"] {
            assert_eq!(acls.decide(&access(user, READ, "t")), Verdict::Silent, "{user}");
            assert!(!acls.allow_any(&access(user, READ, "")), "{user}");
        }
        acls.remove(&id(0));
        assert_eq!(acls.decide(&access("", READ, "t")), Verdict::Unruled);
    }

    #[test]
    fn the_acls_of_a_group_apply_to_its_members_only() {
        let mut acls = acls(&[(ALLOW, WRITE, "t", "ops", "*"), (DENY, READ, "t", "b", "*")]);
        let model = Acl::clone(acls.iter().next().expect("one"));
        for (n, principal, permission_type) in
            [(2, "Group:ops", ALLOW), (3, "Group:temps", DENY), (4, "Group:*", ALLOW)]
        {
            let (principal, model) = (principal.into(), model.clone());
            acls.add(Acl { id: id(n), principal, permission_type, operation: READ, ..model });
        }
        // A few groups and many take different ways through the index.
        for others in [0, 1000] {
            let with = |own: &[&str]| -> Vec<String> {
                let others = (0..others).map(|n| format!("z{n:04}"));
                own.iter().map(|it| (*it).to_owned()).chain(others).collect()
            };
            for (user, own, operation, verdict) in [
                ("a", &["ops"][..], READ, Verdict::Allowed),
                ("Group:ops", &[], READ, Verdict::Silent),
                ("ops", &[], READ, Verdict::Silent),
                ("a", &["ops"], DESCRIBE, Verdict::Allowed),
                ("a", &["ops"], WRITE, Verdict::Silent),
                ("a", &["*", "Ops"], READ, Verdict::Silent),
                ("a", &["ops", "temps"], READ, Verdict::Denied),
                ("b", &["ops"], READ, Verdict::Denied),
            ] {
                let groups = &with(own);
                let question = AccessRequest { groups, ..access(user, operation, "t") };
                assert_eq!(acls.decide(&question), verdict, "{user} {own:?} {operation}");
                assert_eq!(acls.allow_any(&question), verdict == Verdict::Allowed);
            }
            assert_eq!(acls.named_groups(&with(&["*", "ops"])), ["ops"]);
        }
        assert_eq!(acls.candidates(Some("t"), None).count(), 5);
        assert_eq!(acls.candidates(Some("t"), Some("Group:ops")).count(), 1);
        acls.remove(&id(2));
        assert!(acls.has_groups() && acls.named_groups(&["ops".to_owned()]).is_empty());
        acls.remove(&id(3));
        assert!(!acls.has_groups());
    }

    #[test]
    fn hosts_may_be_networks() {
        let held = |network: &str, host: &str| {
            let hosts = Hosts::read(network);
            assert_ne!(hosts, Hosts::None, "{network}");
            hosts.hold(host.parse().expect("an address"))
        };
        assert!(held("10.0.0.0/8", "10.200.3.4") && !held("10.0.0.0/8", "11.0.0.1"));
        assert!(held("10.1.2.3/32", "10.1.2.3") && !held("10.1.2.3/32", "10.1.2.2"));
        assert!(held("0.0.0.0/0", "1.2.3.4") && !held("0.0.0.0/0", "2001:db8::1"));
        assert!(held("2001:db8::/32", "2001:db8:1::9") && !held("2001:db8::/32", "2001:db9::"));
        assert!(held("::/0", "::1") && !held("::/0", "1.2.3.4"));
        for wrong in ["10.0.0.0/33", "10.0.0/8", "10.0.0.0/", "/8", "::/129", "example.org/8"] {
            assert_eq!(Hosts::read(wrong), Hosts::None, "{wrong}");
        }
    }

    #[test]
    fn denials_win_and_imply_nothing() {
        let acls = acls(&[
            (ALLOW, ALL, "*", "*", "*"),
            (DENY, READ, "secret…", "a", "*"),
            (DENY, ALL, "t", "a", "10.0.0.1"),
            (DENY, ALL, "t", "b", "10.0.0.2"),
            (DENY, ALL, "t", "b", "example.org"),
        ]);
        let decide = |user, operation, name| acls.decide(&access(user, operation, name));
        assert_eq!(decide("a", READ, "secret-1"), Verdict::Denied);
        assert_eq!(decide("a", DESCRIBE, "secret-1"), Verdict::Allowed);
        assert_eq!(decide("b", READ, "secret-1"), Verdict::Allowed);
        assert_eq!(decide("a", WRITE, "t"), Verdict::Denied);
        assert_eq!(decide("b", WRITE, "t"), Verdict::Allowed);
    }

    #[test]
    fn permissions_imply_those_to_describe() {
        const ALTER_CONFIGS: i8 = 11;
        let of = |operation| acls(&[(ALLOW, operation, "t", "a", "*")]);
        for (given, requested, verdict) in [
            (READ, DESCRIBE, Verdict::Allowed),
            (7, DESCRIBE, Verdict::Allowed),
            (5, DESCRIBE, Verdict::Silent),
            (ALTER_CONFIGS, 10, Verdict::Allowed),
            (ALTER_CONFIGS, DESCRIBE, Verdict::Silent),
            (DESCRIBE, READ, Verdict::Silent),
        ] {
            assert_eq!(
                of(given).decide(&access("a", requested, "t")),
                verdict,
                "{given} {requested}"
            );
        }
    }

    #[test]
    fn any_topic_is_one_that_is_not_denied() {
        let may_write = |entries: &[_]| acls(entries).allow_any(&access("a", WRITE, ""));
        assert!(!may_write(&[(ALLOW, READ, "t", "a", "*")]));
        assert!(may_write(&[(ALLOW, WRITE, "t…", "*", "*")]));
        let denied = (DENY, WRITE, "t…", "a", "*");
        assert!(!may_write(&[(ALLOW, WRITE, "t1", "a", "*"), denied]));
        assert!(may_write(&[(ALLOW, WRITE, "t1", "a", "*"), denied, (ALLOW, ALL, "u", "a", "*")]));
        assert!(!may_write(&[(ALLOW, WRITE, "t1", "a", "*"), (DENY, ALL, "*", "a", "*")]));
    }

    #[test]
    fn a_denied_name_leaves_the_longer_names_of_an_allowed_prefix() {
        let may_write = |allowed, denied| {
            let entries = [(ALLOW, WRITE, allowed, "a", "*"), (DENY, WRITE, denied, "a", "*")];
            acls(&entries).allow_any(&access("a", WRITE, ""))
        };
        assert!(may_write("t…", "t") && may_write("t…", "t1…"));
        assert!(!may_write("t", "t") && !may_write("t…", "t…") && !may_write("t…", "*"));
    }

    #[test]
    fn removed_entries_leave_nothing() {
        let mut all = acls(&[(ALLOW, READ, "t…", "a", "*"), (DENY, READ, "t", "a", "*")]);
        all.remove(&id(1));
        assert_eq!(all.decide(&access("a", READ, "t")), Verdict::Allowed);
        all.remove(&id(0));
        all.remove(&id(0));
        assert_eq!(all.decide(&access("a", READ, "t")), Verdict::Unruled);
        assert_eq!(
            all.index.patterns.values().map(|patterns| patterns.by_name.size()).sum::<usize>(),
            0
        );
        assert!(all.index.patterns.values().all(|patterns| patterns.lengths.is_empty()));
    }

    /// The time limit allows for a debug build; a release build is five times as fast.
    #[test]
    fn ten_thousand_entries_are_as_fast_as_a_few() {
        let names: Vec<String> = (0..5000).map(|n| format!("topic-{n}")).collect();
        let mut entries = Vec::new();
        for name in &names {
            entries.push((ALLOW, READ, name.as_str(), "a", "*"));
            entries.push((ALLOW, READ, name.as_str(), "b", "10.0.0.1"));
        }
        entries.push((ALLOW, READ, "topic-4…", "c", "*"));
        let acls = acls(&entries);
        let started = Instant::now();
        let rounds = 20;
        for name in names.iter().cycle().take(names.len() * rounds) {
            assert_eq!(acls.decide(&access("b", READ, name)), Verdict::Allowed);
        }
        let each = started.elapsed() / u32::try_from(names.len() * rounds).expect("few");
        println!("{each:?} for a look-up");
        assert!(each.as_micros() < 20, "{each:?}");
    }
}

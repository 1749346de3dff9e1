//! The requests that ACLs have denied on one core, and its failed logins.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::net::IpAddr;

use engine::rt::HashState;
use wire::msg::describe_facts::DenialFacts;

use super::shortened;
use crate::authz::{Operation, ResourceKind};

/// The newest distinct denials, the oldest first.
#[derive(Default)]
pub struct Denials(RefCell<VecDeque<Denial>>);

struct Denial {
    /// Of the texts, so that a request with many denied names is searched for quickly.
    hash: u64,
    user: Box<str>,
    host: IpAddr,
    /// `None` for a login.
    access: Option<(Operation, ResourceKind)>,
    resource: Box<str>,
    count: i64,
    last_ms: i64,
}

impl Denials {
    /// Counts a denial, or without `access` a failed login. A repetition allocates nothing.
    pub fn count(
        &self,
        now_ms: i64,
        (user, host): (&str, IpAddr),
        access: Option<(Operation, ResourceKind)>,
        resource: &str,
    ) {
        let (user, host, resource) = (shortened(user), host.to_canonical(), shortened(resource));
        let hash = HashState::with_seed(0).hash_one((user, resource));
        let mut all = self.0.borrow_mut();
        let found = all.iter().rposition(|it| {
            it.hash == hash
                && (&*it.user, it.host, it.access, &*it.resource) == (user, host, access, resource)
        });
        let known = found.and_then(|at| all.remove(at)).unwrap_or_else(|| Denial {
            hash,
            user: user.into(),
            host,
            access,
            resource: resource.into(),
            count: 0,
            last_ms: now_ms,
        });
        if all.len() == DENIALS_MAX {
            all.pop_front();
        }
        all.push_back(Denial { count: known.count + 1, last_ms: now_ms, ..known });
    }

    pub fn describe(&self) -> Vec<DenialFacts> {
        let describe = |it: &Denial| {
            let (principal, operation, resource_type) = match it.access {
                Some((operation, kind)) => {
                    (format!("User:{}", it.user), acl_name(operation), acl_name(kind))
                }
                None => (it.user.to_string(), "LOGIN".to_owned(), String::new()),
            };
            DenialFacts {
                principal,
                host: it.host.to_string(),
                operation,
                resource_type,
                resource: it.resource.to_string(),
                count: it.count,
                last_ms: it.last_ms,
            }
        };
        self.0.borrow().iter().map(describe).collect()
    }
}

/// Joins the equal denials of different cores, and keeps the newest, which come first.
pub fn merge(denials: &mut Vec<DenialFacts>) {
    denials.sort_by(|a, b| texts(a).cmp(&texts(b)));
    denials.dedup_by(|next, kept| {
        let is_same = texts(next) == texts(kept);
        if is_same {
            kept.count += next.count;
            kept.last_ms = kept.last_ms.max(next.last_ms);
        }
        is_same
    });
    denials.sort_by_key(|it| std::cmp::Reverse(it.last_ms));
    denials.truncate(DENIALS_MAX);
}

fn texts(it: &DenialFacts) -> [&String; 5] {
    [&it.principal, &it.host, &it.operation, &it.resource_type, &it.resource]
}

/// Kafka's name of an operation or resource type: `CLUSTER_ACTION` for `ClusterAction`.
pub(crate) fn acl_name(variant: impl std::fmt::Debug) -> String {
    let mut name = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// The distinct denials that a core keeps, and that a response has.
const DENIALS_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repetitions_are_counted_and_the_newest_denials_stay() {
        let (denials, client) = (Denials::default(), ("eve", IpAddr::from([10, 0, 0, 1])));
        let access = Some((Operation::DescribeConfigs, ResourceKind::Topic));
        for at in 0..1000 {
            denials.count(at, client, access, &at.to_string());
            denials.count(at + 1, client, None, "");
        }
        // As from two cores.
        let mut all = [denials.describe(), denials.describe()].concat();
        merge(&mut all);
        assert_eq!((all.len(), all[0].count, all[1].count), (DENIALS_MAX, 2000, 2));
        assert_eq!(texts(&all[0]), ["eve", "10.0.0.1", "LOGIN", "", ""]);
        assert_eq!(texts(&all[1]), ["User:eve", "10.0.0.1", "DESCRIBE_CONFIGS", "TOPIC", "999"]);
    }
}

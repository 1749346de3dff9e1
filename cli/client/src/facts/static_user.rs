//! What the brokers' settings say about a user. Neither an ACL nor a SCRAM credential overrides them.

use std::time::{Duration, Instant};

use config::logins::MechanismKind;
use lean::SortedSet;
use wire::msg::describe_facts::DescribeFactsRequest;

use super::{describe, in_parallel, request};
use crate::cluster::Cluster;
use crate::conn::Conn;

/// The ids of the running brokers, by what their settings say.
#[derive(Debug, Default)]
pub struct StaticUser {
    /// The brokers that have the user in `super.users`.
    pub super_at: SortedSet<i32>,
    /// The brokers that have a PLAIN password for the user.
    pub plain_at: SortedSet<i32>,
    /// The brokers that do not say: those of Kafka or of Odradek 0.3, and those that do not respond.
    pub unknown_at: SortedSet<i32>,
}

/// Requests the facts from every running broker. The caller needs ALTER on the cluster.
pub fn find(cluster: &mut Cluster, user: &str) -> StaticUser {
    let ids = cluster.brokers().unwrap_or_default();
    let targets = ids.iter().filter_map(|id| Some((*id, cluster.address(*id)?.to_owned())));
    let until = Instant::now() + LIMIT;
    let request = DescribeFactsRequest { user: Some(user.to_owned()), ..request(0, until) };
    // Whatever a broker runs, its acceptance of this command's own login shows that the password exists.
    let login = cluster.access().security.login.as_ref();
    let is_own = login.is_some_and(|it| it.mechanism == MechanismKind::Plain && it.user == user);
    let send = move |conn: &mut Conn, _: &i32| Ok(describe(conn, &request).ok());
    let mut found = StaticUser { unknown_at: ids.iter().copied().collect(), ..Default::default() };
    for (id, facts) in in_parallel(cluster.access(), targets.collect(), until, send) {
        let Ok(facts) = facts else { continue };
        let said = facts.and_then(|it| it.static_user);
        if is_own || said.as_ref().is_some_and(|it| !it.plain_listeners.is_empty()) {
            found.plain_at.insert(id);
        }
        if let Some(said) = said {
            found.unknown_at.remove(&id);
            found.super_at.extend(said.is_super_user.then_some(id));
        }
    }
    found
}

const LIMIT: Duration = Duration::from_secs(5);

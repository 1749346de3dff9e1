//! Tells an operator, before a switch, whose rights would change with the cluster.

use client::acl_words::{GROUP, TOPIC, TRANSACTIONAL_ID};
use client::acls::{self, Acl};
use client::cluster::Cluster;
use operations::words::{printable, some};

/// A mirror copies no ACLs by default, and clients would find that out only after the source has become
/// read-only. Says nothing if a cluster has no authorizer, or does not show its ACLs.
pub(super) fn note(here: &mut Cluster, source: &mut Cluster) {
    let Ok(own) = acls::list(here, None) else { return };
    let Ok(theirs) = acls::list(source, None) else { return };
    let principals = lacking(&own, &theirs);
    if !principals.is_empty() {
        eprintln!(
            "odradek: note: this cluster lacks ACLs that the source has for {}. Add them before those \
             clients move, or let the mirror copy them with `acls.include`",
            some(principals.into_iter().map(printable))
        );
    }
}

/// The principals of the ACLs for clients that only `theirs` has. Both lists are sorted.
fn lacking<'a>(own: &[Acl], theirs: &'a [Acl]) -> Vec<&'a str> {
    let is_for_clients = |acl: &&Acl| [TOPIC, GROUP, TRANSACTIONAL_ID].contains(&acl.resource_type);
    let missing = theirs.iter().filter(is_for_clients).filter(|it| own.binary_search(it).is_err());
    let mut principals: Vec<_> = missing.map(|it| it.principal.as_str()).collect();
    principals.dedup();
    principals
}

#[cfg(test)]
mod tests {
    use client::acl_words::{ALLOW, CLUSTER, DENY, LITERAL};

    use super::*;

    fn acl(principal: &str, resource_type: i8, permission: i8) -> Acl {
        Acl {
            principal: principal.to_owned(),
            resource_type,
            resource_name: "orders".to_owned(),
            pattern_type: LITERAL,
            operation: 3,
            permission,
            host: "*".to_owned(),
        }
    }

    #[test]
    fn each_principal_with_a_missing_acl_for_clients_is_named_once() {
        let own = [acl("User:both", TOPIC, ALLOW), acl("User:only-here", TOPIC, ALLOW)];
        let theirs = [
            acl("User:app", TOPIC, ALLOW),
            acl("User:app", GROUP, ALLOW),
            acl("User:both", TOPIC, ALLOW),
            acl("User:denied", TOPIC, DENY),
            acl("User:node", CLUSTER, ALLOW),
        ];
        assert_eq!(lacking(&own, &theirs), ["User:app", "User:denied"]);
        assert!(lacking(&theirs, &theirs).is_empty());
    }
}

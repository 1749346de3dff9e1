//! `odradek acl …`: lists, explains, adds and removes ACLs with a short syntax.

use anyhow::{Result, bail};
use client::acl_explain::{self, Explained};
use client::acl_words::{
    ALLOW, CLUSTER, DENY, GROUP, LITERAL, PREFIXED, TOPIC, TRANSACTIONAL_ID, in_words, mistake,
};
use client::acls::{self, Acl};
use client::cluster::Cluster;
use client::facts::static_user;
use client::{principal, users};
use lean::SortedSet;
use operations::words::{printable, quoted, some};
use serde_json::{Value, json};
use wire::error_code::ErrorCode;

use super::table;
use crate::args::{AclAction, AclCommand, Rule};

/// Runs one of the acl commands.
pub(crate) fn run(command: AclCommand) -> Result<()> {
    match command {
        AclCommand::List { bootstrap, name, json } => {
            let mut cluster = bootstrap.connect()?;
            let mut acls = Vec::new();
            match name {
                None => acls = acls::list(&mut cluster, None)?,
                Some(name) => {
                    for principal in principal::stored_forms(&name) {
                        acls.extend(acls::list(&mut cluster, Some(&principal))?);
                    }
                }
            }
            let rows = acls.iter().map(|acl| in_words(acl).to_vec());
            match json {
                true => table::print_json(acls.iter().map(as_json)),
                false => table::print(&["USER", "IS", "TO", "WHAT", "FROM"], rows.collect()),
            }
            for mistake in acls.iter().filter_map(mistake).collect::<SortedSet<_>>() {
                eprintln!("odradek: warning: {mistake}");
            }
        }
        AclCommand::Explain { bootstrap, name, groups, json } => {
            if let Some(group) = principal::group(&name) {
                bail!(
                    "{name} is not a user; write odradek acl explain USER --group {}",
                    quoted(group)
                );
            }
            let acls = acls::list(&mut bootstrap.connect()?, None)?;
            explain(&acls, principal::user(&name), &groups, json);
        }
        AclCommand::Allow(rule) => {
            let entries = to_add(&rule, ALLOW)?;
            let cluster = &mut rule.bootstrap.connect()?;
            acls::add(cluster, &entries)?;
            println!("{} may do that now.", rule.name);
            if principal::group(&rule.name).is_none() {
                note_unknown_user(cluster, principal::user(&rule.name));
            }
            note_missing_group(cluster, &entries);
        }
        AclCommand::Deny(rule) => {
            let entries = to_add(&rule, DENY)?;
            let cluster = &mut rule.bootstrap.connect()?;
            acls::add(cluster, &entries)?;
            check_not_super_user(cluster, principal::user(&rule.name))?;
            println!("{} may not do that any more.", rule.name);
            note_unknown_user(cluster, principal::user(&rule.name));
        }
        AclCommand::Remove(rule) => {
            let all = to_remove(&rule)?;
            match acls::remove(&mut rule.bootstrap.connect()?, &all)? {
                0 => bail!("no ACL matches these arguments; see odradek acl list"),
                removed => println!("Removed {}.", lean::count(removed, "entry", "entries")),
            }
        }
    }
    Ok(())
}

fn explain(acls: &[Acl], user: &str, typed: &[String], json: bool) {
    let groups: Vec<_> =
        typed.iter().map(|it| principal::group(it).unwrap_or(it).to_owned()).collect();
    let explained = acl_explain::explain(acls, user, &groups);
    let row = |it: &Explained<'_>| {
        let [_, _, action, resource, host] = in_words(it.acl);
        vec![it.outcome().to_owned(), action, resource, host, it.acl.principal.clone(), it.note()]
    };
    let object = |it: &Explained<'_>| {
        let mut object = as_json(it.acl);
        object["outcome"] = it.outcome().into();
        object["denials"] = it.denials.iter().map(|acl| as_json(acl)).collect();
        object
    };
    match json {
        true => table::print_json(explained.iter().map(object)),
        false if explained.is_empty() => println!("No ACL applies to {}.", printable(user)),
        false => {
            let head = ["IS", "TO", "WHAT", "FROM", "BY", "BUT"];
            table::print(&head, explained.iter().map(row).collect());
        }
    }
    for group in &groups {
        if !acls.iter().any(|acl| principal::group(&acl.principal) == Some(group.as_str())) {
            eprintln!("odradek: note: no ACL names the group {}", printable(&quoted(group)));
        }
    }
    eprintln!("odradek: note: {}", acl_explain::CAVEAT);
}

/// The action and the resource are written as `odradek acl` takes them.
fn as_json(acl: &Acl) -> Value {
    let [user, permission, action, resource, _] = in_words(acl);
    json!({
        "principal": acl.principal, "user": user, "permission": permission,
        "action": if acl.operation == ALL { "all" } else { &*action }, "resource": resource,
        "resource_name": acl.resource_name, "is_prefix": acl.pattern_type == PREFIXED,
        "host": acl.host,
    })
}

/// No ACL binds a super user. The denial stays, because it applies once the user is no longer one.
fn check_not_super_user(cluster: &mut Cluster, user: &str) -> Result<()> {
    if user == "*" {
        eprintln!("odradek: note: the denial does not apply to the users in super.users");
        return Ok(());
    }
    let (found, user) = (static_user::find(cluster, user), printable(user));
    if !found.super_at.is_empty() {
        bail!(
            "the denial is stored, but {user} is a super user of broker {} and may still do \
             everything; remove User:{user} from super.users, and restart one node at a time",
            some(&found.super_at)
        );
    }
    if !found.unknown_at.is_empty() {
        eprintln!(
            "odradek: note: broker {} does not say whether {user} is a super user, whom no denial binds",
            some(&found.unknown_at)
        );
    }
    Ok(())
}

/// The name may be misspelt. That is no error, because the cluster knows only the users with a password.
fn note_unknown_user(cluster: &mut Cluster, user: &str) {
    // A name with `=` is the subject of a certificate.
    if ["*", "ANONYMOUS"].contains(&user) || user.contains('=') {
        return;
    }
    let found = users::describe(cluster, &[user]).unwrap_or_default();
    let is_unknown = |it: &users::User| {
        it.logins.as_ref().is_err_and(|why| why.code == ErrorCode::RESOURCE_NOT_FOUND)
    };
    if found.iter().any(is_unknown) {
        let user = printable(&quoted(user));
        eprintln!(
            "odradek: note: {user} is not in `odradek user list`. Unless this user logs in by other \
             means, such as a certificate or a token, check the name, or run `odradek user set {user}`"
        );
    }
}

/// Nearly every consumer joins a group, which READ on its topic does not allow.
fn note_missing_group(cluster: &mut Cluster, added: &[Acl]) {
    let reads = |acl: &Acl, resource_type| {
        acl.resource_type == resource_type
            && acl.permission == ALLOW
            && [READ, ALL].contains(&acl.operation)
    };
    let Some(reader) = added.iter().find(|it| reads(it, TOPIC)) else { return };
    // The broker may not have applied the new ACLs yet.
    let has_group = added.iter().any(|it| reads(it, GROUP))
        || [reader.principal.as_str(), "User:*"].into_iter().any(|principal| {
            let acls = acls::list(cluster, Some(principal)).ok();
            acls.is_none_or(|acls| acls.iter().any(|it| reads(it, GROUP)))
        });
    if !has_group {
        let user = printable(&quoted(principal::user(&reader.principal)));
        eprintln!(
            "odradek: note: no ACL allows {user} to use a consumer group yet. To consume as a member of \
             one, the user also needs `odradek acl allow {user} consume group:NAME`"
        );
    }
}

/// The ACLs of a new rule. A rule that could never match is rejected, because a denial would
/// silently deny nothing.
fn to_add(rule: &Rule, permission: i8) -> Result<Vec<Acl>> {
    let principal = principal::checked_for_acl(&rule.name, permission == DENY)?;
    let acls = entries(rule, &principal, permission)?;
    match acls.iter().find_map(mistake) {
        Some(mistake) => bail!("{mistake}"),
        None => Ok(acls),
    }
}

/// Every ACL that `acl list` shows as this rule, and the forms in which earlier releases stored the rule.
fn to_remove(rule: &Rule) -> Result<Vec<Acl>> {
    let mut acls = Vec::new();
    for principal in principal::stored_forms(&rule.name) {
        acls.extend(entries(rule, &principal, ALLOW)?);
        acls.extend(entries(rule, &principal, DENY)?);
    }
    let literal = acls.iter().filter(|acl| acl.pattern_type == PREFIXED).map(|acl| Acl {
        resource_name: format!("{}*", acl.resource_name),
        pattern_type: LITERAL,
        ..acl.clone()
    });
    Ok(literal.chain(acls.iter().cloned()).collect())
}

/// Expands a rule into ACLs, one per resource and operation.
fn entries(rule: &Rule, principal: &str, permission: i8) -> Result<Vec<Acl>> {
    let mut acls = Vec::new();
    for resource in &rule.resources {
        let (resource_type, name) = match resource.split_once(':') {
            Some(("topic", name)) => (TOPIC, name),
            Some(("group", name)) => (GROUP, name),
            Some(("transaction", name)) => (TRANSACTIONAL_ID, name),
            None if resource == "cluster" => (CLUSTER, "kafka-cluster"),
            _ => bail!(
                "{resource} is not of the form topic:NAME, group:NAME, transaction:ID or cluster"
            ),
        };
        // A lone `*` is Kafka's literal wildcard, not a prefix.
        let (resource_name, pattern_type) = match name.strip_suffix('*') {
            Some(prefix) if !prefix.is_empty() => (prefix, PREFIXED),
            _ => (name, LITERAL),
        };
        for action in &rule.actions.0 {
            let operations = operations(*action, resource_type);
            if operations.is_empty() {
                let action = format!("{action:?}").to_lowercase();
                bail!("the action {action} does not apply to {resource}");
            }
            acls.extend(operations.iter().map(|&operation| Acl {
                principal: principal.to_owned(),
                resource_type,
                resource_name: resource_name.to_owned(),
                pattern_type,
                operation,
                permission,
                host: rule.host.clone(),
            }));
        }
    }
    Ok(acls)
}

/// Kafka's operation codes for an action. Read and Write imply Describe.
fn operations(action: AclAction, resource_type: i8) -> &'static [i8] {
    match (action, resource_type) {
        (AclAction::Produce, TOPIC) => &[4, 5],
        (AclAction::Produce, TRANSACTIONAL_ID) => &[4],
        (AclAction::Consume, TOPIC | GROUP) => &[3],
        (AclAction::Produce | AclAction::Consume, _) => &[],
        (AclAction::All, _) => &[2],
        (AclAction::Read, _) => &[3],
        (AclAction::Write, _) => &[4],
        (AclAction::Create, _) => &[5],
        (AclAction::Delete, _) => &[6],
        (AclAction::Alter, _) => &[7],
        (AclAction::Describe, _) => &[8],
        (AclAction::ClusterAction, _) => &[9],
        (AclAction::DescribeConfigs, _) => &[10],
        (AclAction::AlterConfigs, _) => &[11],
        (AclAction::IdempotentWrite, _) => &[12],
    }
}

/// Kafka's codes of two operations.
const ALL: i8 = 2;
const READ: i8 = 3;

#[cfg(test)]
mod tests {
    use clap::{Parser, ValueEnum};

    use super::*;
    use crate::args::Command;
    use client::acl_words::allowing;
    use client::acl_words::place;

    #[derive(Parser)]
    struct Cli {
        #[command(subcommand)]
        command: Command,
    }

    #[test]
    fn the_console_knows_the_actions_of_the_command() {
        let values = AclAction::value_variants().iter().filter_map(ValueEnum::to_possible_value);
        let names: Vec<_> = values.map(|it| it.get_name().to_owned()).collect();
        assert_eq!(names, client::acl_words::ACTIONS);
    }

    fn rule(line: &str) -> Result<Rule> {
        let line = ["odradek", "acl", "allow"].into_iter().chain(line.split(' '));
        let Command::Acl(AclCommand::Allow(rule)) = Cli::try_parse_from(line)?.command else {
            panic!("it allows")
        };
        Ok(rule)
    }

    fn typed(line: &str) -> Result<Vec<(i8, String, i8)>> {
        let entries = to_add(&rule(line)?, ALLOW)?.into_iter();
        Ok(entries.map(|acl| (acl.operation, place(&acl), acl.pattern_type)).collect())
    }

    #[test]
    fn plain_words_become_kafkas_entries() {
        let of = |text: &str| text.to_owned();
        assert_eq!(
            typed("alice produce topic:orders").expect("valid"),
            [(4, of("topic:orders"), LITERAL), (5, of("topic:orders"), LITERAL)]
        );
        assert_eq!(
            typed("bob consume,describe topic:o-* group:*").expect("valid"),
            [
                (3, of("topic:o-*"), PREFIXED),
                (8, of("topic:o-*"), PREFIXED),
                (3, of("group:*"), LITERAL),
                (8, of("group:*"), LITERAL),
            ]
        );
        for wrong in ["a produce orders", "a consume cluster", "a fly topic:t", "a read"] {
            assert!(typed(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_command_for_a_denial_allows_no_more_than_was_denied() {
        let words = allowing("User:-a", "DESCRIBE_CONFIGS", "TOPIC", "t").expect("a command");
        let allowed = typed(&words[2..].join(" ")).expect("valid");
        assert_eq!(allowed, [(10, "topic:t".to_owned(), LITERAL)]);
        let long = "g".repeat(255);
        for (principal, operation, name) in [
            ("User:a", "READ", "*"),
            ("User:a", "READ", "g*"),
            ("User:*", "READ", "g"),
            ("User:a", "READ", "g\n"),
            ("User:a", "READ", &*long),
            ("User:a", "LOGIN", "g"),
        ] {
            assert_eq!(allowing(principal, operation, "GROUP", name), None, "{principal} {name}");
        }
    }

    #[test]
    fn what_could_never_match_is_rejected_and_can_be_removed() {
        let denial = to_add(&rule("User:anna read topic:t").expect("a rule"), DENY);
        assert_eq!(denial.expect("valid")[0].principal, "User:anna");
        for (line, principal, name) in [
            ("User:User:anna read topic:t", "User:User:anna", "t"),
            ("Group:ops read topic:t", "Group:ops", "t"),
            ("anna read topic:a,b", "User:anna", "a,b"),
            ("anna read group:*-prod", "User:anna", "*-prod"),
            ("anna read topic:a/*", "User:anna", "a/*"),
        ] {
            let rule = rule(line).expect(line);
            assert!(to_add(&rule, DENY).is_err(), "{line}");
            let is_it = |acl: &Acl| acl.principal == principal && acl.resource_name == name;
            assert!(to_remove(&rule).expect(line).iter().any(is_it), "{line}");
        }
    }
}

//! `odradek secure`, `odradek user`, `odradek acl`, `odradek quota`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Subcommand, ValueEnum};

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub enum SecureCommand {
    /// Create everything that a new cluster needs for TLS and logins: a certificate authority (CA),
    /// a certificate and a settings file for each node, and an admin user.
    #[command(after_help = "\
It writes these files into DIR:
  ca.pem            The CA's certificate. Every node and every client needs it.
  ca-key.pem        The CA's key, which signs new certificates. Keep it off the nodes.
  NAME.pem          The key and certificate of one node.
  NAME.properties   The settings of that node, for `odradek serve --config`.
  admin.properties  The admin's login, for the --command-config of other commands.

Example:
  odradek secure init /etc/odradek broker1.example.com broker2.example.com broker3.example.com")]
    Init {
        /// The directory for the files. The settings name it, so use the same path on every node.
        dir: PathBuf,
        /// Names or addresses by which clients reach the nodes [default: this machine's name].
        nodes: Vec<String>,
        /// The port for clients. Controllers use the next one. With --adopt, it is the lowest port to try.
        #[arg(long, default_value_t = 9093)]
        port: u16,
        /// Secure the running cluster at this address instead of a new one: write each node's
        /// settings for three rolling restarts.
        #[arg(long, value_name = "HOST:PORT", conflicts_with = "nodes")]
        adopt: Option<String>,
    },
    /// Create the certificate and the settings for a new node, or renew the certificate of an existing
    /// one. A running broker loads a renewed certificate without a restart.
    Node {
        /// The directory that `odradek secure init` created.
        dir: PathBuf,
        /// Names or addresses by which clients reach the nodes.
        #[arg(required = true)]
        nodes: Vec<String>,
        /// The port for clients [default: that of the other nodes].
        #[arg(long)]
        port: Option<u16>,
    },
    /// Give the admin a new random password, and write it into admin.properties. The command logs in
    /// with the CA's key, so it also works if the old password is lost.
    Admin {
        /// The directory that `odradek secure init` created.
        dir: PathBuf,
    },
    /// Replace the certificate authority (CA) of a running cluster, in three steps and without a
    /// restart.
    Ca {
        /// The directory that `odradek secure init` created.
        dir: PathBuf,
        step: CaStep,
    },
    /// Take the admin's password out of the settings that version 0.3 wrote. Each run writes the
    /// nodes' files for the next of three rolling restarts.
    Upgrade {
        /// The directory that `odradek secure init` created, with each node's present settings.
        dir: PathBuf,
    },
}

/// A step in the replacement of a CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum CaStep {
    /// Create a new CA, and add it to ca.pem.
    Add,
    /// Sign the certificates of the nodes and the admin with the new CA.
    Switch,
    /// Remove the old CA from ca.pem.
    Drop,
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users who log in with a password (SCRAM).
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Create a user or change its password; prompts for the password, or reads it from standard
    /// input.
    Set {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Name of the user.
        name: String,
    },
    /// Remove users. Connections that are already authenticated stay open.
    Remove {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Names of the users.
        #[arg(required = true)]
        names: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List the ACLs.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// List only the ACLs of this user, or of Group:NAME.
        name: Option<String>,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show what a user with some groups may do, and by which ACL.
    Explain {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Name of the user, with or without the User: prefix.
        name: String,
        /// A group that the user's token names; may be repeated.
        #[arg(long = "group", value_name = "NAME")]
        groups: Vec<String>,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Allow a user or a group of users to perform actions on resources.
    Allow(Rule),
    /// Forbid a user to perform actions on resources. This overrides any ACL that allows them.
    Deny(Rule),
    /// Remove the ACLs that `allow` or `deny` created from the same arguments.
    Remove(Rule),
}

/// The user, actions and resources of an ACL command.
#[derive(Debug, Args)]
#[command(after_help = "\
A consumer in a group needs the action consume on both its topic and its group. Examples:

odradek acl allow alice produce topic:orders
odradek acl allow bob consume 'topic:orders-*' group:billing
odradek acl allow Group:ops produce topic:orders
odradek acl deny '*' delete 'topic:*'")]
pub struct Rule {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Name of the user, with or without the User: prefix; * means all users. Group:NAME means the
    /// users whose OAuth tokens name that group.
    pub name: String,
    /// Comma-separated actions: produce, consume, or Kafka's operations such as read, write,
    /// create, delete, alter, describe and all.
    pub(crate) actions: Actions,
    /// The resources: topic:NAME, group:NAME, transaction:ID or cluster. A name that ends in * is a prefix.
    #[arg(required = true)]
    pub(crate) resources: Vec<String>,
    /// Apply the rule only to connections from this address.
    #[arg(long, value_name = "IP", default_value = "*")]
    pub host: String,
}

/// A comma-separated list of actions.
#[derive(Debug, Clone)]
pub(crate) struct Actions(pub(crate) Vec<AclAction>);

impl FromStr for Actions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Kafka writes ALTER_CONFIGS in its protocol, and AlterConfigs in its tools.
        let plain = |name: &str| name.trim().replace(['-', '_'], "").to_ascii_lowercase();
        let one = |name| {
            AclAction::value_variants().iter().copied().find(|action| {
                action.to_possible_value().is_some_and(|it| plain(it.get_name()) == plain(name))
            })
        };
        let all: Option<_> = text.split(',').map(one).collect();
        all.map(Self).ok_or_else(|| {
            let known = AclAction::value_variants().iter().filter_map(ValueEnum::to_possible_value);
            let known: Vec<_> = known.map(|value| value.get_name().to_owned()).collect();
            format!("the actions are: {}", known.join(", "))
        })
    }
}

/// An action that an ACL allows or denies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum AclAction {
    /// The operations needed to write to a topic, and to create it.
    Produce,
    /// The operations needed to read a topic as a member of a group.
    Consume,
    All,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
}

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// List all quotas.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Set quotas for a user, a client or an IP address; they apply per broker.
    #[command(after_help = "\
Examples:

odradek quota set user:alice produce=10MiB consume=50MiB
odradek quota set client:reports time=50
odradek quota set 'user:*' changes=5     # applies to each user who has no quota of their own
odradek quota set ip:10.0.0.7 connections=20")]
    Set {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Whom to limit: user:NAME, client:ID, both separated by a comma, or ip:ADDRESS. The name *
        /// sets the default.
        whom: String,
        /// produce=BYTES and consume=BYTES per second, time=PERCENT of a core, changes=PARTITIONS
        /// created or deleted per second, connections=NUMBER per second.
        #[arg(required = true, value_name = "LIMIT=VALUE")]
        limits: Vec<String>,
    },
    /// Remove quotas.
    Remove {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// The user, client or IP address, written as for `set`.
        whom: String,
        /// The limits to remove, named as for `set` [default: all].
        #[arg(value_name = "LIMIT")]
        limits: Vec<String>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_accepted_in_kafkas_spellings() {
        let actions: Actions = "alter-configs,ALTER_CONFIGS, AlterConfigs".parse().expect("known");
        assert_eq!(actions.0, [AclAction::AlterConfigs; 3]);
        assert!("read,configs".parse::<Actions>().is_err());
    }
}

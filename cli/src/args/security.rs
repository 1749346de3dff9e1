//! `odradek secure`, `odradek user`, `odradek acl`, `odradek quota`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Subcommand, ValueEnum};

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub(crate) enum SecureCommand {
    /// Make a certificate authority, a certificate for each node, an admin with a password, and the settings
    /// that put them to use.
    Init {
        /// Directory for them, which is made.
        dir: PathBuf,
        /// Names or addresses by which clients reach the nodes [default: this machine's name].
        nodes: Vec<String>,
        /// Port of the listener.
        #[arg(long, default_value_t = 9093)]
        port: u16,
    },
    /// Make certificates and settings for more nodes, or renew theirs; brokers take a new certificate while
    /// they run.
    Node {
        /// Directory that `init` has made.
        dir: PathBuf,
        /// Names or addresses by which clients reach the nodes.
        #[arg(required = true)]
        nodes: Vec<String>,
        /// Port of the listener.
        #[arg(long, default_value_t = 9093)]
        port: u16,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// List who can log in by SCRAM.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Make a user, or give one a new password; it is asked for, or read from standard input.
    Set {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Name of the user.
        name: String,
    },
    /// Remove users. Who is logged in stays so until the connection ends.
    Remove {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Names of the users.
        #[arg(required = true)]
        names: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum AclCommand {
    /// List who may do what.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Only what is about this user.
        name: Option<String>,
    },
    /// Allow a user something.
    Allow(Rule),
    /// Deny a user something, whatever else allows it.
    Deny(Rule),
    /// Take back what was allowed or denied in the same words.
    Remove(Rule),
}

/// Who, what and where.
#[derive(Debug, Args)]
#[command(after_help = "\
odradek acl allow alice produce topic:orders
odradek acl allow bob consume 'topic:orders-*' group:billing
odradek acl deny '*' delete 'topic:*'")]
pub(crate) struct Rule {
    #[command(flatten)]
    pub(crate) bootstrap: Bootstrap,
    /// Name of the user, with or without User: before it; * is everybody.
    pub(crate) name: String,
    /// What, with commas between several: produce, consume, or one of Kafka's operations, as read, write,
    /// create, delete, alter, describe and all.
    pub(crate) actions: Actions,
    /// topic:NAME, group:NAME, transaction:ID or cluster. A * at the end of a name stands for whatever
    /// follows.
    #[arg(required = true)]
    pub(crate) resources: Vec<String>,
    /// Only from this address.
    #[arg(long, value_name = "IP", default_value = "*")]
    pub(crate) host: String,
}

/// Some of them.
#[derive(Debug, Clone)]
pub(crate) struct Actions(pub(crate) Vec<Deed>);

impl FromStr for Actions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let one = |name| <Deed as ValueEnum>::from_str(name, true);
        let all: Result<_, _> = text.split(',').map(one).collect();
        all.map(Self).map_err(|_| {
            let known = Deed::value_variants().iter().filter_map(ValueEnum::to_possible_value);
            let known: Vec<_> = known.map(|value| value.get_name().to_owned()).collect();
            format!("there are {}", known.join(", "))
        })
    }
}

/// What can be allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Deed {
    /// All that it takes to write to a topic, which may be made for it.
    Produce,
    /// All that it takes to read a topic as a member of a group.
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
pub(crate) enum QuotaCommand {
    /// List all quotas.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Limit what a user, a client or an address takes of each broker.
    #[command(after_help = "\
odradek quota set user:alice produce=10MiB consume=50MiB
odradek quota set client:reports time=50
odradek quota set 'user:*' changes=5        every user without a quota of its own
odradek quota set ip:10.0.0.7 connections=20")]
    Set {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// user:NAME, client:ID, both with a comma between them, or ip:ADDRESS; * stands for all others.
        whom: String,
        /// produce=BYTES and consume=BYTES a second, time=PERCENT of a core, changes=PARTITIONS created or
        /// deleted a second, connections=NUMBER a second.
        #[arg(required = true, value_name = "LIMIT=VALUE")]
        limits: Vec<String>,
    },
    /// Remove quotas.
    Remove {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// As `set` takes it.
        whom: String,
        /// Which, as `set` names them [default: all].
        #[arg(value_name = "LIMIT")]
        limits: Vec<String>,
    },
}

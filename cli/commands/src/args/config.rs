//! `odradek config …`.

use clap::{ArgGroup, Args, Subcommand};

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Show the configuration of a topic, a broker, all brokers, a group or a client metrics
    /// subscription.
    Describe {
        #[command(flatten)]
        bootstrap: Bootstrap,
        #[command(flatten)]
        entity: Entity,
        /// Show only these keys.
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        /// Also show keys that were not set explicitly.
        #[arg(long)]
        all: bool,
        /// Show every source of each value, in order of precedence.
        #[arg(long)]
        synonyms: bool,
        /// Show the documentation of each key.
        #[arg(long)]
        documentation: bool,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Change a configuration while the brokers are running.
    #[command(group = ArgGroup::new("change").required(true).multiple(true))]
    Alter {
        #[command(flatten)]
        bootstrap: Bootstrap,
        #[command(flatten)]
        entity: Entity,
        /// A value to set; may be repeated.
        #[arg(long, visible_aliases = ["add", "config"], value_name = "KEY=VALUE", group = "change")]
        set: Vec<String>,
        /// A key to reset to its default or inherited value; may be repeated.
        #[arg(long, visible_alias = "delete-config", value_name = "KEY", group = "change")]
        delete: Vec<String>,
        /// A value to add to a list; may be repeated.
        #[arg(long, value_name = "KEY=VALUE", group = "change")]
        append: Vec<String>,
        /// A value to remove from a list; may be repeated.
        #[arg(long, value_name = "KEY=VALUE", group = "change")]
        subtract: Vec<String>,
        /// Only validate the change, without applying it.
        #[arg(long)]
        dry_run: bool,
        /// On a terminal, do not ask for confirmation of a change that deletes records.
        #[arg(long, short)]
        yes: bool,
    },
    /// Print every key with its type, default, range and meaning.
    Reference {
        /// Print a commented configuration file instead of a reference page.
        #[arg(long)]
        toml: bool,
        /// Print one line of JSON.
        #[arg(long, conflicts_with = "toml")]
        json: bool,
    },
}

/// The resource whose configuration is shown or changed.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Entity {
    /// A topic.
    #[arg(long, value_name = "TOPIC")]
    pub topic: Option<String>,
    /// A broker, by its id.
    #[arg(long, value_name = "ID")]
    pub broker: Option<i32>,
    /// The cluster-wide default for all brokers.
    #[arg(long, visible_alias = "broker-defaults")]
    pub(crate) broker_default: bool,
    /// The loggers of a broker, by its id.
    #[arg(long, value_name = "ID")]
    pub(crate) broker_loggers: Option<i32>,
    /// A group.
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// A client metrics subscription.
    #[arg(long, value_name = "NAME")]
    pub client_metrics: Option<String>,
}

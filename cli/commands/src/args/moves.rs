//! `odradek move …`, and the options of all commands that move replicas.

use clap::{Args, Subcommand};
use client::throttles::rate;

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub enum MoveCommand {
    /// Show the reassignments and the moves between log directories that are under way.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Cancel moves and remove their throttles, as well as throttles that earlier moves left behind.
    Cancel {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Cancel only the moves of this topic [default: all moves].
        topic: Option<String>,
        /// Cancel only the move of this partition; may be repeated.
        #[arg(long = "partition", requires = "topic")]
        partitions: Vec<i32>,
    },
}

/// How fast replicas are copied.
#[derive(Debug, Clone, Copy, Args)]
pub struct Pace {
    /// The maximum bytes per second that a broker sends or fetches for the moves, such as 50MiB. It
    /// must exceed what producers write to the moving partitions [default: no limit].
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    pub(crate) throttle: Option<u64>,
}

/// The help of `--throttle` in the commands that have a default for it.
pub(super) const THROTTLE: &str = "The maximum bytes per second that a broker copies for the moves, such as 100MiB \
                        [default: odradek.balance.bytes.per.second, which is 50MiB]";

/// The options of `odradek node drain` and `remove`.
#[derive(Debug, Args)]
#[command(mut_arg("throttle", |it| it.help(THROTTLE)))]
pub struct DrainArgs {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Id of the node. The node does not have to be running.
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub node: i32,
    #[command(flatten)]
    pub pace: Pace,
    /// Move replicas even if their partitions then span fewer racks.
    #[arg(long)]
    pub(crate) allow_fewer_racks: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// `odradek topic elect`.
#[derive(Debug, Args)]
pub struct ElectArgs {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Name of the topic.
    #[arg(required_unless_present = "all")]
    pub topic: Option<String>,
    /// Elect leaders in all topics, for the partitions that need it.
    #[arg(long, conflicts_with_all = ["topic", "partitions"])]
    pub all: bool,
    /// A partition to elect a leader for; may be repeated [default: all].
    #[arg(long = "partition")]
    pub partitions: Vec<i32>,
    /// Elect the most complete running replica, even if it is not in sync. Acknowledged records
    /// that it lacks are lost.
    #[arg(long)]
    pub(crate) unclean: bool,
    /// If no replica can lead, start the partition again on another broker, empty. All its records
    /// are lost, even if its former brokers return.
    #[arg(long, requires = "unclean", conflicts_with = "all")]
    pub(crate) replicas_are_lost: bool,
    /// On a terminal, do not ask for confirmation of an unclean election.
    #[arg(long, short, requires = "unclean")]
    pub(crate) yes: bool,
}

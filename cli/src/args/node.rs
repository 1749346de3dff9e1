//! `odradek node …`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Check whether a node can be stopped now without harm; exits with 1 and the reasons if not.
    MayStop {
        #[command(flatten)]
        nodes: super::Nodes,
        /// Id of the node.
        id: i32,
        /// Wait until it can, for at most this long if a time is given.
        #[arg(long, value_name = "SECONDS")]
        wait: Option<Option<u32>>,
    },
    /// List the nodes, also those that are down.
    List {
        #[command(flatten)]
        nodes: super::Nodes,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
}

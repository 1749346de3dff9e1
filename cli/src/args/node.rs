//! `odradek node …`.

use clap::Subcommand;

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes, also those that are down.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
}

//! `odradek quorum …`.

use std::path::PathBuf;

use clap::Subcommand;

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub(crate) enum QuorumCommand {
    /// Show the controllers: who leads, who votes, and how far each is.
    Describe {
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Give controllers a vote that run and follow already.
    Add {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Their node ids.
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<i32>,
    },
    /// Take the vote away from controllers, before they are stopped for good or after they were lost.
    Remove {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Their node ids.
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<i32>,
    },
    /// Make a stopped controller the only voter, when a majority is lost for good.
    #[command(after_help = "\
Changes that only the lost controllers had are lost with them: topics, partitions' leaders, settings,
permissions. Where others had some, they must not come back with their old metadata: delete
__cluster_metadata-0 and odradek-core-0.checkpoint on the other controllers before they start. Then add
them (odradek quorum add).

If the lost nodes were brokers too, partitions whose last in-sync replica they held stay offline. To go on
with the records that are left: odradek topic elect TOPIC --unclean.")]
    Recover {
        /// The node's log directory; with several, the one that has __cluster_metadata-0.
        #[arg(long, value_name = "DIR", default_value = "./data")]
        data: PathBuf,
        /// Yes, the other controllers are lost for good.
        #[arg(long)]
        others_are_lost: bool,
    },
}

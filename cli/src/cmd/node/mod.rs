//! `odradek node …`: lists the nodes of a cluster, and takes them out of service.

mod list;

use std::process::ExitCode;

use anyhow::Result;

use crate::args::NodeCommand;

/// Runs one of the node commands.
pub(crate) fn run(command: NodeCommand) -> Result<ExitCode> {
    match command {
        NodeCommand::List { bootstrap } => list::run(&bootstrap),
    }
}

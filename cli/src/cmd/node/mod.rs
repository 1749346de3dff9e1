//! `odradek node …`: lists the nodes of a cluster, and takes them out of service.

mod list;
mod may_stop;

use std::process::ExitCode;

use anyhow::Result;

use crate::args::NodeCommand;

/// Runs one of the node commands.
pub(crate) fn run(command: NodeCommand) -> Result<ExitCode> {
    match command {
        NodeCommand::MayStop { nodes, id, wait } => may_stop::run(&nodes, id, wait),
        NodeCommand::List { nodes, json } => list::run(&nodes, json),
    }
}

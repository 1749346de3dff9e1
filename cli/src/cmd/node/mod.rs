//! `odradek node …`: lists the nodes of a cluster, and takes them out of service.

mod drain;
mod list;
mod remove;
mod vote;

use std::process::ExitCode;

use anyhow::Result;

use crate::args::NodeCommand;

/// Runs one of the node commands.
pub(crate) fn run(command: NodeCommand) -> Result<ExitCode> {
    match command {
        NodeCommand::List { bootstrap } => list::run(&bootstrap),
        NodeCommand::Drain(args) => drain::run(&args).map(|()| ExitCode::SUCCESS),
        NodeCommand::Undrain { bootstrap, node } => {
            drain::undo(&mut bootstrap.connect()?, node).map(|()| ExitCode::SUCCESS)
        }
        NodeCommand::Remove { drain, yes } => remove::run(&drain, yes).map(|()| ExitCode::SUCCESS),
    }
}

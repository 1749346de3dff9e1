//! `odradek quorum …`: describes, changes and recovers the controller quorum.

use anyhow::{Result, ensure};

use super::recover::{self, Recovered};
use super::table::print;
use crate::args::QuorumCommand;
use crate::client::quorum::{self, Quorum, Replica};

/// Runs one of the quorum commands.
pub(crate) fn run(command: QuorumCommand) -> Result<()> {
    match command {
        QuorumCommand::Describe { bootstrap } => {
            let mut cluster = bootstrap.connect()?;
            let quorum = quorum::describe(&mut cluster)?;
            let rows = quorum.replicas.iter().map(|replica| row(&quorum, replica));
            print(&["NODE", "ROLE", "BEHIND", "SEEN", "ADDRESS", "DIRECTORY"], rows.collect());
            Ok(())
        }
        QuorumCommand::Add { bootstrap, nodes } => {
            let mut cluster = bootstrap.connect()?;
            nodes.iter().try_for_each(|node| {
                quorum::add(&mut cluster, *node)?;
                println!("Controller {node} votes.");
                Ok(())
            })
        }
        QuorumCommand::Remove { bootstrap, nodes } => {
            let mut cluster = bootstrap.connect()?;
            nodes.iter().try_for_each(|node| {
                quorum::remove(&mut cluster, *node)?;
                println!("Controller {node} votes no more.");
                Ok(())
            })
        }
        QuorumCommand::Recover { data, others_are_lost } => {
            ensure!(
                others_are_lost,
                "nothing was changed: recovery loses the metadata that only other controllers \
                 have. If they are permanently lost, confirm with --others-are-lost; if not, \
                 start a majority of them"
            );
            let Recovered { node, end, file, set_aside } = recover::run(&data)?;
            for kept in set_aside {
                println!("The log is cut at a damaged batch. Kept as it was: {}", kept.display());
            }
            println!(
                "Controller {node} is the only voter from its next start on, with the metadata up to offset {end}.\n\
                 Delete __cluster_metadata-0 and odradek-core-0.checkpoint on the other controllers before they \
                 start again. The new voter set is in {}.",
                file.display()
            );
            Ok(())
        }
    }
}

fn row(quorum: &Quorum, replica: &Replica) -> Vec<String> {
    let role = match replica.votes {
        true if replica.id == quorum.leader => "leader",
        true => "voter",
        false => "observer",
    };
    let behind = match replica.end {
        -1 => "?".to_owned(),
        end => (quorum.end() - end).max(0).to_string(),
    };
    let seen = match replica.seen_ms {
        -1 => "never".to_owned(),
        at => format!("{} ms ago", (quorum.now_ms() - at).max(0)),
    };
    let address = replica.listeners.first().map_or("?".to_owned(), |it| it.address());
    vec![
        replica.id.to_string(),
        role.to_owned(),
        behind,
        seen,
        address,
        replica.directory.to_string(),
    ]
}

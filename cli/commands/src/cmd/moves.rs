//! `odradek move …`: lists and cancels the moves under way.

use anyhow::Result;
use client::cluster::Cluster;
use client::executor::{State, View, cancel, cancel_chosen, check_responded, say};
use client::throttles::{self, Entry};
use cold::BTreeSet;
use operations::plan::{Target, size};
use operations::words::ids;

use super::table;
use crate::args::MoveCommand;

/// Runs one of the move commands.
pub(crate) fn run(command: MoveCommand) -> Result<()> {
    match command {
        MoveCommand::List { bootstrap } => list(&mut bootstrap.connect()?),
        MoveCommand::Cancel { bootstrap, topic, partitions } => {
            cancel_chosen(&mut bootstrap.connect()?, topic.as_deref(), &partitions, &say)
        }
    }
}

fn list(cluster: &mut Cluster) -> Result<()> {
    let (found, silent) = cancel::under_way(cluster)?;
    let view = View::of(cluster, &found.iter().collect::<Vec<_>>())?;
    let entries = throttles::entries(cluster)?;
    let listed: BTreeSet<_> = entries.iter().filter_map(Entry::partition).collect();
    let wildcards = entries.iter().filter(|it| it.partition().is_none());
    let wildcards: BTreeSet<_> = wildcards.map(|it| &it.topic).collect();
    let rows = found.iter().filter_map(|it| {
        let State::Copying { bytes, obstacle } = view.state(it) else { return None };
        let is_throttled = listed.contains(&it.at) || wildcards.contains(&it.at.topic);
        let (from, to) = match &it.to {
            Target::Replicas { from, to } => (ids(from), ids(to)),
            Target::Directory { broker, path } => {
                (broker.to_string(), format!("{broker}:{}", path.escape_debug()))
            }
        };
        let note = obstacle.or(is_throttled.then(|| "throttled".to_owned())).unwrap_or_default();
        Some(vec![it.at.to_string(), from, to, size(bytes.min(it.bytes)), size(it.bytes), note])
    });
    let rows: Vec<_> = rows.collect();
    match rows.is_empty() {
        true => say("No move is under way."),
        false => table::print(&["PARTITION", "FROM", "TO", "COPIED", "OF", "NOTE"], rows),
    }
    if found.is_empty() && !listed.is_empty() {
        say("A throttle was left on. `odradek move cancel` clears it.");
    }
    check_responded(&silent)
}

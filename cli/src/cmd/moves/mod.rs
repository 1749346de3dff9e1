//! `odradek move …`, and the executor for all commands that move replicas.

pub(crate) mod cancel;
mod execute;
mod operator;
mod overrides;
mod plan;
mod progress;
mod rate;
mod recheck;
mod throttle;
mod turn;
mod view;

use std::collections::BTreeSet;

use anyhow::{Result, bail};

pub(crate) use self::execute::{execute, execute_while};
pub(crate) use self::operator::{Operator, Step};
pub(crate) use self::overrides::{Overrides, UNSUPPORTED};
pub(crate) use self::plan::{Move, Target, min_isr, pauses, summary, warn_of_pauses};
pub(crate) use self::progress::{confirm, note, say, size};
pub(crate) use self::rate::{RATE, default_rate};
pub(crate) use self::throttle::clear_leftovers;
pub(crate) use self::turn::{await_idle, check_idle, check_none};
use self::view::{State, View};
use super::table;
use crate::args::MoveCommand;
use crate::client::cause::Cause;
use crate::client::cluster::Cluster;
use crate::client::persist::persist;
use crate::client::throttles::{self, Entry};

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

/// Cancels moves and clears their throttles. `say` gets the lines of the result.
pub(crate) fn cancel_chosen(
    cluster: &mut Cluster,
    topic: Option<&str>,
    partitions: &[i32],
    say: &dyn Fn(&str),
) -> Result<()> {
    if let Some(topic) = topic {
        let Some(found) = cluster.topics_of([topic])?.remove(topic) else {
            bail!("topic {topic:?} does not exist; see odradek topic list");
        };
        if let Some(index) = partitions.iter().find(|index| found.partition(**index).is_none()) {
            bail!("topic {topic} has {} partitions, so none is {index}", found.partitions.len());
        }
    }
    let (found, silent) = persist(cluster, cancel::under_way)?;
    let (chosen, others): (Vec<_>, Vec<_>) = found.iter().partition(|Move { at, .. }| {
        topic.is_none_or(|topic| topic == at.topic)
            && (partitions.is_empty() || partitions.contains(&at.partition))
    });
    persist(cluster, |cluster| cancel::planned(cluster, &chosen))?;
    let is_any_list_left = persist(cluster, |it| throttle::clear_idle_entries(it, topic))?;
    if others.is_empty() && !is_any_list_left {
        persist(cluster, throttle::clear_rates)?;
    } else if topic.is_none() {
        persist(cluster, clear_leftovers)?;
    }
    chosen.iter().for_each(|it| say(&format!("Cancelled the move of {}.", it.at)));
    if chosen.is_empty() {
        say("No move was cancelled. The throttles of moves that have ended are cleared.");
    }
    check_responded(&silent)
}

fn check_responded(silent: &[i32]) -> Result<()> {
    if !silent.is_empty() {
        bail!(Cause::Unavailable.error(format!(
            "moves between the log directories of broker {} are unknown: no response",
            ids(silent)
        )));
    }
    Ok(())
}

/// Broker ids, separated by commas.
pub(crate) fn ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

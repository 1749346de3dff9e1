//! `odradek node remove`: drains a node, hands over its vote, and removes it from the metadata.

use std::io::{self, IsTerminal};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::section;
use wire::msg::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::drain::{Drain, PAUSE, ROUNDS_MAX, inspect};
use super::vote::{self, Handover};
use crate::args::DrainArgs;
use crate::client::cluster::Cluster;
use crate::client::conn::{code_of, refused};
use crate::client::facts::Survey;
use crate::client::interrupt::Interrupt;
use crate::client::persist::persist;
use crate::client::quorum;
use crate::cmd::moves::{self, Move, Target, note, say};

pub(super) fn run(args: &DrainArgs, is_confirmed: bool) -> Result<()> {
    let (mut cluster, id) = (args.bootstrap.connect()?, args.node);
    let survey = inspect(&mut cluster)?;
    let has_replicas = survey.partitions().any(|(_, it)| it.replicas.contains(&id));
    let is_broker = survey.registered(id).is_some_and(|node| node.is_broker);
    if survey.registered(id).is_none() && !has_replicas {
        // Only the controller knows whether an earlier run has ended the removal.
        let outcome = persist(&mut cluster, |cluster| unregister(cluster, id))?;
        ensure!(outcome.is_some(), "the cluster has no node {id}; see odradek node list");
        say(&format!("Node {id} has been removed already."));
        return Ok(());
    }
    let mut others = survey.cluster.nodes.iter().filter(|node| node.id != id);
    ensure!(
        others.any(|node| node.is_broker && !node.is_fenced),
        "nothing was changed: no other broker is running. To end the cluster, stop its nodes"
    );
    let handover = vote::plan(&survey, id).context("nothing was changed")?;
    let mut drain = Drain::new(args, &survey, true);
    let planned = match is_broker || has_replicas {
        true => drain.check(&mut cluster, &survey)?,
        false => Vec::new(),
    };
    say(&announcement(&survey, id, &planned, handover));
    if !is_confirmed {
        confirm(id)?;
    }
    let interrupt = Interrupt::watch();
    if is_broker {
        drain.cordoned(&mut cluster, |drain, cluster| drain.evacuate(cluster, &interrupt))?;
    } else if has_replicas {
        drain.evacuate(&mut cluster, &interrupt)?;
    }
    let is_final = finish(&mut cluster, &drain, &interrupt)
        .with_context(|| format!("node {id} is not removed yet; run the command again to go on"))?;
    // Nodes of Kafka and of earlier releases do not report the section `NODE`.
    let stops = survey.facts(id).is_some_and(|facts| facts.has(section::NODE));
    let rest = match (is_final, stops) {
        (true, true) => "It stops by itself.",
        (true, false) => "Stop it if it is still running.",
        (false, _) => {
            "Stop it, and do not start it again: the active controller is Kafka's or of an earlier \
             release, and would let it return."
        }
    };
    say(&format!("Node {id} is removed. {rest}"));
    Ok(())
}

fn announcement(survey: &Survey, id: i32, planned: &[Move], handover: Option<Handover>) -> String {
    let state = if survey.facts(id).is_some() { "" } else { ", which does not respond" };
    let vote = match handover {
        None => String::new(),
        Some(Handover { successor: Some(next), .. }) => format!(" Its vote goes to node {next}."),
        Some(Handover { successor: None, voters, .. }) => {
            format!(" The quorum shrinks from {} voters to {voters}.", voters + 1)
        }
    };
    let risk = match handover {
        Some(Handover { may_fail: 0, .. }) => " The failure of one more voter then stops it.",
        _ => "",
    };
    let fewer = planned.iter().find_map(|it| match &it.to {
        Target::Replicas { from, to } if to.len() < from.len() => Some((&it.at.topic, to.len())),
        _ => None,
    });
    let fewer = fewer.map_or(String::new(), |(topic, left)| {
        format!(" The replication factor of {topic} falls to {left}.")
    });
    format!("Removing node {id}{state}: {}.{fewer}{vote}{risk}", moves::summary(planned))
}

fn confirm(id: i32) -> Result<()> {
    ensure!(
        io::stdin().is_terminal(),
        "nothing was changed: there is no terminal to ask on; confirm the removal with --yes"
    );
    eprint!("Remove node {id} for good? [y/N] ");
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let is_yes = ["y", "yes"].iter().any(|yes| line.trim().eq_ignore_ascii_case(yes));
    ensure!(is_yes, "nothing was changed");
    Ok(())
}

/// Takes the vote and unregisters the node. Each step follows from the cluster's state, so it does
/// not matter which of the earlier ones a failover has swallowed. Returns whether the controller
/// keeps the node out.
fn finish(cluster: &mut Cluster, drain: &Drain<'_>, interrupt: &Interrupt) -> Result<bool> {
    let id = drain.args.node;
    let (mut deadline, mut is_final, mut rounds) = (Instant::now() + TIMEOUT, None, 0);
    loop {
        ensure!(is_final.is_some() || interrupt.asked().is_none(), "interrupted");
        let survey = inspect(cluster)?;
        let step = match (vote::plan(&survey, id), is_final) {
            (Err(why), _) => Err(why),
            (Ok(Some(handover)), _) => hand_over(cluster, id, handover),
            // Checked after the unregistration, before which the node may add itself to the voters.
            (Ok(None), Some(is_final)) => return Ok(is_final),
            (Ok(None), None) if survey.quorum.leader == id => Ok(()),
            (Ok(None), None) => persist(cluster, |cluster| unregister(cluster, id))
                .map(|outcome| is_final = Some(outcome.unwrap_or(false))),
        };
        match step {
            // A broker that could not be cordoned has been given a replica meanwhile.
            Err(error) if code_of(&error) == ErrorCode::INVALID_REPLICA_ASSIGNMENT => {
                rounds += 1;
                ensure!(rounds <= ROUNDS_MAX, "{error:#}");
                drain.evacuate(cluster, interrupt)?;
                deadline = Instant::now() + TIMEOUT;
            }
            Err(error) if code_of(&error) == ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
                return Err(error);
            }
            Err(error) if Instant::now() > deadline => return Err(error),
            Ok(()) if Instant::now() > deadline + TIMEOUT => bail!("it does not give up its vote"),
            _ => {}
        }
        thread::sleep(PAUSE);
    }
}

/// The successor comes first, so that the quorum is never smaller than at the end.
fn hand_over(cluster: &mut Cluster, id: i32, handover: Handover) -> Result<()> {
    if let Some(successor) = handover.successor {
        persist(cluster, |cluster| quorum::add(cluster, successor))?;
        note(&format!("Node {successor} votes."));
    }
    persist(cluster, |cluster| quorum::remove(cluster, id))?;
    note(&format!("Node {id} votes no more."));
    Ok(())
}

/// Returns whether the controller keeps the node out, or `None` if it knows no such node.
fn unregister(cluster: &mut Cluster, id: i32) -> Result<Option<bool>> {
    let request = UnregisterBrokerRequest { broker_id: id, for_good: true };
    let response: UnregisterBrokerResponse<'_> = cluster.any().call(&request)?;
    if ErrorCode(response.error_code) == ErrorCode::BROKER_ID_NOT_REGISTERED {
        return Ok(None);
    }
    refused(response.error_code, response.error_message).context("cannot unregister the node")?;
    Ok(Some(response.for_good))
}

/// How long the steps after the drain may keep failing.
const TIMEOUT: Duration = Duration::from_secs(60);

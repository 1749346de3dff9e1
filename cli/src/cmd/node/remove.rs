//! `odradek node remove`: drains a node, hands over its vote, and removes it from the metadata.

use std::collections::BTreeMap;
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

pub(super) fn run(args: &DrainArgs) -> Result<()> {
    let (mut cluster, id) = (args.bootstrap.connect()?, args.node);
    let survey = inspect(&mut cluster)?;
    let has_replicas = survey.partitions().any(|(_, it)| it.replicas.contains(&id));
    let is_broker = survey.registered(id).is_some_and(|node| node.is_broker);
    if survey.registered(id).is_none() && !has_replicas {
        return remove_unregistered(&mut cluster, args);
    }
    let mut others = survey.cluster.nodes.iter().filter(|node| node.id != id);
    ensure!(
        others.any(|node| node.is_broker && !node.is_fenced),
        "nothing was changed: no other broker is running. To end the cluster, stop its nodes"
    );
    let handover = vote::plan(&survey, id).context("nothing was changed")?;
    let mut drain = Drain::new(args.into(), &survey, true);
    let planned = match is_broker || has_replicas {
        true => drain.check(&mut cluster)?,
        false => Vec::new(),
    };
    say(&announcement(&survey, id, &planned, handover));
    moves::warn_of_pauses(&planned, |topic| moves::min_isr(&survey, topic));
    confirm(args)?;
    let interrupt = Interrupt::watch();
    if is_broker {
        drain.cordoned(&mut cluster, &interrupt, |drain, cluster| {
            drain.evacuate(cluster, &interrupt)
        })?;
    } else if has_replicas {
        drain.evacuate(&mut cluster, &interrupt)?;
    }
    let Removal { is_final, stops } = finish(&mut cluster, &drain, &interrupt)
        .with_context(|| format!("node {id} is not removed yet; run the command again to go on"))?;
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

/// Only the controller knows whether such a node was removed, was unregistered by Kafka's tool, or has
/// joined and not registered yet. The request bars the latter two, so it needs consent too.
fn remove_unregistered(cluster: &mut Cluster, args: &DrainArgs) -> Result<()> {
    let id = args.node;
    if !args.yes {
        say(&format!(
            "Node {id} is not registered. If the cluster has ever had it, a removal bars its id for \
             good, also with empty log directories."
        ));
    }
    confirm(args)?;
    let outcome = persist(cluster, |cluster| unregister(cluster, id))?;
    ensure!(outcome.is_some(), "the cluster has no node {id}; see odradek node list");
    say(&format!(
        "Node {id} has been removed already, or was not registered. It cannot return; give a new \
         node another node.id."
    ));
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
        Some(Handover { voters: 1, .. }) => " The cluster then depends on that voter.",
        Some(Handover { may_fail: 0, .. }) => " The failure of one more voter then stops it.",
        _ => "",
    };
    let fewer = lower_factors(planned, |topic| moves::min_isr(survey, topic));
    format!("Removing node {id}{state}: {}.{fewer}{vote}{risk}", moves::summary(planned))
}

/// Names the topics that lose a replica, and what that does to their writes.
fn lower_factors(planned: &[Move], min_isr: impl Fn(&str) -> usize) -> String {
    let fewer = planned.iter().filter_map(|it| match &it.to {
        Target::Replicas { from, to } if to.len() < from.len() => Some((&*it.at.topic, to.len())),
        _ => None,
    });
    let mut text = String::new();
    for (topic, left) in fewer.collect::<BTreeMap<_, _>>() {
        text += &format!(" The replication factor of {topic} falls to {left}.");
        if left > 1 && min_isr(topic) >= left {
            text += &format!(
                " With min.insync.replicas={}, it then rejects writes while any of its brokers is \
                 down, unless you run `odradek topic alter {topic} --config min.insync.replicas={}` \
                 afterwards.",
                min_isr(topic),
                left - 1
            );
        }
    }
    text
}

fn confirm(args: &DrainArgs) -> Result<()> {
    match args.yes {
        true => Ok(()),
        false => moves::confirm(&format!("Remove node {} for good?", args.node), "the removal"),
    }
}

/// What becomes of a removed node.
struct Removal {
    /// The controller keeps it out.
    is_final: bool,
    /// It was running at the end, and knows that it must stop.
    stops: bool,
}

/// Takes the vote and unregisters the node. Each step follows from the cluster's state, so it does
/// not matter which of the earlier ones a failover has swallowed.
fn finish(cluster: &mut Cluster, drain: &Drain, interrupt: &Interrupt) -> Result<Removal> {
    let id = drain.order.node;
    let (mut deadline, mut is_final, mut rounds) = (Instant::now() + TIMEOUT, None, 0);
    let mut stops = false;
    loop {
        ensure!(is_final.is_some() || interrupt.asked().is_none(), "interrupted");
        let survey = inspect(cluster)?;
        if is_final.is_none() {
            // Nodes of Kafka and of earlier releases do not report the section `NODE`.
            stops = survey.facts(id).is_some_and(|facts| facts.has(section::NODE));
        }
        let step = match (vote::plan(&survey, id), is_final) {
            (Err(why), _) => Err(why),
            (Ok(Some(handover)), _) => hand_over(cluster, id, handover),
            // Checked after the unregistration, before which the node may add itself to the voters.
            (Ok(None), Some(is_final)) => return Ok(Removal { is_final, stops }),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::partitions::TopicPartition;

    #[test]
    fn every_lower_factor_is_named_with_a_minimum_that_it_makes_tight() {
        let planned = [("offsets", 0), ("offsets", 1), ("transactions", 0)].map(|(topic, at)| {
            let to = Target::Replicas { from: vec![1, 2, 3], to: vec![1, 2] };
            Move { at: TopicPartition::new(topic, at), bytes: 0, to }
        });
        let text = lower_factors(&planned, |topic| if topic == "offsets" { 1 } else { 2 });
        assert_eq!((text.matches("falls to 2.").count(), text.matches("rejects").count()), (2, 1));
        assert!(text.contains("topic alter transactions --config min.insync.replicas=1"), "{text}");
    }
}

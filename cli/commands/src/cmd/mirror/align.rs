//! `odradek mirror start` and `recover`, which compare the logs here with the source's.

use std::time::Instant;

use anyhow::{Result, bail, ensure};
use client::cluster::Cluster;
use client::log_comparison::compare;
use client::mirror_site;
use operations::mirrors::failback::{self, DIVERGED, Shown};
use operations::mirrors::step::{Step, await_copying, await_offsets, holds, request};
use operations::mirrors::{MirrorSummary, TopicSummary};
use operations::words::{printable, some};
use replication::mirror::{MirrorState, TopicState, key};
use wire::msg::alter_mirror::{AlterMirrorRequest, action};

use super::drive::{Clusters, End, connect_source, elapsed_ms};
use super::preview;
use crate::args::{MirrorChange, MirrorName, MirrorSource};

pub(super) fn start(args: &MirrorChange, source: &MirrorSource) -> Result<()> {
    let (name, only) = (&args.scope.mirror.name, &args.scope.topics);
    let mut clusters = Clusters { here: args.scope.mirror.bootstrap.connect()?, source: None };
    let mirror = mirror_site::get(&clusters.here, name)?;
    let chosen = preview::chosen(&mirror, only)?;
    let is_idle =
        |it: &&&TopicSummary| matches!(it.state, Some(TopicState::Stopped | TopicState::Frozen));
    let idle: Vec<_> = chosen.iter().filter(is_idle).map(|it| &*it.name).collect();
    if idle.is_empty() {
        println!("Mirror {name} has no stopped topic to start.");
    } else {
        let mut source = reach_source(&clusters.here, source, &mirror);
        if let Ok(source) = &mut source {
            check_direction(&mut clusters.here, source, &idle)?;
        }
        println!(
            "Starting mirror {name} {} {} here read-only: {}.",
            preview::mood(args.execution.execute, "makes", "would make"),
            preview::topics(idle.len()),
            some(&idle)
        );
        let compared = source.and_then(|mut it| compare(&mut clusters.here, &mut it, &idle));
        if let Ok(compared) = &compared {
            preview::print_expired(compared);
        }
        match compared.map(|it| preview::tails(&it)) {
            Ok(own) if own.is_empty() => println!("The source has all their records."),
            Ok(own) => println!(
                "The source lacks {}. A topic with such records {} FAILED, until `odradek mirror recover` sets them aside.",
                preview::records(preview::print_offsets(&own)),
                preview::mood(args.execution.execute, "becomes", "would become")
            ),
            Err(why) => println!(
                "Records here that the source lacks: unknown, because {why:#}. They are kept."
            ),
        }
    }
    if preview::is_all(args.execution.execute, "start it") {
        return Ok(());
    }
    let start = AlterMirrorRequest { topics: only.clone(), ..request(name, action::START) };
    mirror_site::alter(&mut clusters.here, &start)?;
    let mut next = |clusters: &mut Clusters| {
        let mirror = mirror_site::get(&clusters.here, name)?;
        let chosen = preview::chosen(&mirror, only)?;
        Ok(match chosen.iter().find(is_idle) {
            Some(topic) => Step::Wait(format!("topic {} has not started", topic.name)),
            None => await_copying(&mirror, chosen.iter().copied()),
        })
    };
    let end = clusters.drive(args.execution.timeout, &mut next, &mut |_, _| ())?;
    end.or_fail(args.execution.timeout, GOES_ON)?;
    // The command waits for the groups here too, because an earlier run may have been interrupted before it did.
    await_groups(&mut clusters, &args.scope.mirror, args.execution.timeout)?;
    println!("Started mirror {name}.");
    Ok(())
}

fn reach_source(here: &Cluster, source: &MirrorSource, mirror: &MirrorSummary) -> Result<Cluster> {
    let mut source = connect_source(source, mirror.setting(key::BOOTSTRAP_SERVERS), here)?;
    let (id, _) = source.identity()?;
    let is_source = mirror.source_cluster_id.as_ref().is_none_or(|recorded| *recorded == id);
    ensure!(is_source, "the source's address leads to another cluster, {}", printable(&id));
    Ok(source)
}

/// Fails if the source is known to copy one of `topics` from this cluster, as it does after a switch.
fn check_direction(here: &mut Cluster, source: &mut Cluster, topics: &[&str]) -> Result<()> {
    if !mirror_site::is_capable(source) {
        return Ok(());
    }
    let (id, _) = here.identity()?;
    // A login that may only read the source's topics cannot see its mirrors.
    let reverse = mirror_site::all(source).unwrap_or_default();
    for mirror in reverse.iter().filter(|it| it.source_cluster_id.as_ref() == Some(&id)) {
        if let Some(topic) = topics.iter().find(|it| holds(mirror, it)) {
            bail!(
                "the source's mirror {0} keeps topic {topic} read-only, so neither cluster would accept \
                 writes; to move the writes there, run `odradek mirror switch {0}` against the source",
                mirror.name
            );
        }
    }
    Ok(())
}

pub(super) fn recover(args: &MirrorChange) -> Result<()> {
    let (name, only) = (&args.scope.mirror.name, &args.scope.topics);
    let mut clusters = Clusters { here: args.scope.mirror.bootstrap.connect()?, source: None };
    let mirror = mirror_site::get(&clusters.here, name)?;
    let chosen = preview::chosen(&mirror, only)?;
    let is_failed = |it: &&TopicSummary| matches!(it.state, Some(TopicState::Failed(_)));
    let failed: Vec<_> = chosen.iter().copied().filter(is_failed).collect();
    let names: Vec<_> = failed.iter().map(|it| it.name.clone()).collect();
    let tails = failback::tails(failed.iter().copied());
    let shown: Shown = tails.iter().map(|it| (it.at.clone(), it.offsets.clone())).collect();
    if failed.is_empty() {
        println!("Mirror {name} has no failed topic.");
        // An interrupted run may have left topics that are still being compared, and groups with a drill's offsets.
        let is_aligning = chosen.iter().any(|it| it.state == Some(TopicState::LogAlignment));
        if !args.execution.execute || !is_aligning && mirror.state != Some(MirrorState::Running) {
            return Ok(());
        }
    } else {
        println!(
            "Recovering {} {} with the source again: {}.",
            preview::mood(args.execution.execute, "compares", "would compare"),
            preview::topics(names.len()),
            some(&names)
        );
        let is_known = |name: &String| shown.keys().any(|at| at.topic == *name);
        let unknown = some(
            failed
                .iter()
                .filter(|it| it.state == Some(DIVERGED) && !is_known(&it.name))
                .map(|it| &it.name),
        );
        print_set_aside(&shown, args.execution.execute);
        if !unknown.is_empty() {
            println!(
                "Where {unknown} diverges is unknown, because no leader has compared it. Nothing is set aside there."
            );
        }
    }
    if preview::is_all(args.execution.execute, "recover") {
        return Ok(());
    }
    let epochs = |it: &TopicSummary| {
        it.partitions.iter().filter_map(|it| Some(it.facts.as_ref()?.leader_epoch)).max()
    };
    let mut first = (!names.is_empty()).then(|| failback::recover(name, names, tails, &shown));
    let mut next = |clusters: &mut Clusters| {
        if let Some(step) = first.take() {
            return Ok(step);
        }
        let now = mirror_site::get(&clusters.here, name)?;
        // A topic that has failed again has higher epochs than in the preview.
        let is_old =
            |old: &&&TopicSummary| now.topic(&old.name).is_some_and(|it| epochs(it) <= epochs(old));
        Ok(match failed.iter().find(is_old) {
            Some(topic) => Step::Wait(format!("the leaders of {} have not begun", topic.name)),
            None => failback::cut_or_await(&now, &preview::chosen(&now, only)?, &shown),
        })
    };
    let end = clusters.drive(args.execution.timeout, &mut next, &mut |_, _| ())?;
    end.or_fail(args.execution.timeout, GOES_ON)?;
    await_groups(&mut clusters, &args.scope.mirror, args.execution.timeout)?;
    if !failed.is_empty() {
        println!("Recovered mirror {name}.");
    }
    Ok(())
}

/// Waits for a short time until the mirror has copied the groups' offsets again. A group may have committed higher
/// offsets in this cluster, as in a drill, and would skip records after a failover until they are replaced.
pub(super) fn await_groups(
    clusters: &mut Clusters,
    typed: &MirrorName,
    timeout_s: u32,
) -> Result<()> {
    let (name, began) = (&typed.name, Instant::now());
    let mut next = |clusters: &mut Clusters| {
        let elapsed_ms = elapsed_ms(began);
        Ok(await_offsets(&mirror_site::get(&clusters.here, name)?, elapsed_ms))
    };
    let end = clusters.drive(timeout_s.min(GROUPS_WAIT_S), &mut next, &mut |_, _| ())?;
    if let End::TimedOut(why) = end {
        eprintln!(
            "odradek: {why}. Until then, groups keep the offsets that they have committed here, and would skip \
             records after a failover. `odradek mirror describe {}` shows the age of the offsets",
            typed.with_cluster()
        );
    }
    Ok(())
}

pub(super) fn print_set_aside(shown: &Shown, execute: bool) {
    let head = preview::mood(execute, "Set aside", "Would be set aside");
    let sum = preview::print_offsets(shown);
    let stay = match sum {
        0 => return println!("{head}: 0 records."),
        1 => preview::mood(execute, "It stays", "It would stay"),
        _ => preview::mood(execute, "They stay", "They would stay"),
    };
    println!(
        "{head}: {} that only this cluster has. {stay} on its disks, by default for a week.",
        preview::records(sum)
    );
}

const GOES_ON: &str = "The brokers go on. See odradek mirror describe, or repeat the command.";
/// Three polls at the default interval. A copy that is far behind needs longer, and its topics work meanwhile.
const GROUPS_WAIT_S: u32 = 15;

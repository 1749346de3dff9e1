//! `odradek mirror failback`: makes the old primary a copy of the cluster that has taken over.

use anyhow::{Result, bail, ensure};
use client::cluster::Cluster;
use client::gaps::Gaps;
use client::log_comparison::compare;
use client::partitions::TopicPartition;
use client::{mirror_site, transactions};
use operations::mirrors::MirrorSummary;
use operations::mirrors::failback::{self, Preview};
use operations::mirrors::step::{Address, Site, Step};
use operations::words::{printable, some};
use replication::mirror::{TopicState, key};
use wire::msg::alter_mirror::{AlterMirrorRequest, action};

use super::align::{await_groups, print_set_aside};
use super::drive::{Clusters, abort_ongoing, connect_source};
use super::{manage, preview, starts};
use crate::args::FailbackArgs;

pub(super) fn run(args: &FailbackArgs) -> Result<()> {
    let (name, here) = (&*args.mirror.name, args.mirror.bootstrap.connect()?);
    let address =
        Address { given: args.from.as_deref().map(manage::servers).transpose()?, default: None };
    let existing = mirror_site::find(&here, name)?;
    let recorded = address
        .given
        .as_deref()
        .or(existing.as_ref().and_then(|it| it.setting(key::BOOTSTRAP_SERVERS)));
    ensure!(
        recorded.is_some() || args.source.source.is_some() || args.source.source_config.is_some(),
        "name the new primary with --from HOST:PORT, or with --source-config FILE if it has TLS or logins"
    );
    let mut clusters =
        Clusters { source: Some(connect_source(&args.source, recorded, &here)?), here };
    let mut preview = print_preview(&mut clusters, args)?;
    if preview::is_all(args.execution.execute, "fail back") {
        return Ok(());
    }
    let mut has_warned = false;
    let mut next = |clusters: &mut Clusters| {
        let (here, source) = sites(clusters, name)?;
        if let Some(mirror) = &here.mirror {
            preview.admit_markers(mirror);
        }
        let step = failback::next(name, &here, &source, &address, &preview.shown);
        if let (Step::Wait(why), Some(mirror)) = (&step, &here.mirror)
            && let Err(error) = abort_transactions(&mut clusters.here, mirror)
        {
            // A failed abort does not end the failback, because the transactions still end at their timeout.
            let error = printable(&format!("{error:#}"));
            if !std::mem::replace(&mut has_warned, true) {
                eprintln!(
                    "odradek: cannot abort the open transactions: {error}. The command tries again, and \
                     otherwise waits for their timeouts"
                );
            }
            return Ok(Step::Wait(format!("{why}, and an abort has failed: {error}")));
        }
        Ok(step)
    };
    let mut sent = |_, request: &AlterMirrorRequest| match request.action {
        action::CREATE => println!("Created mirror {name} here."),
        action::ADOPT if !request.adopted.is_empty() => println!("The topics here are read-only."),
        action::RECOVER => println!("Setting aside the records of {}.", some(&request.topics)),
        _ => {}
    };
    let end = clusters.drive(args.execution.timeout, &mut next, &mut sent)?;
    let remedy = format!(
        "Repeat the command to go on. `odradek mirror stop {} --execute` lets producers write here again.",
        args.mirror.with_cluster()
    );
    end.or_fail(args.execution.timeout, &remedy)?;
    await_groups(&mut clusters, &args.mirror, args.execution.timeout)?;
    let options = match args.source.source_config {
        Some(_) => ", with this command's options for the source and the logins",
        None => "",
    };
    println!(
        "This cluster now copies the new primary. To lead the clients back, run `odradek mirror switch {}`{options}.",
        args.mirror.with_cluster()
    );
    Ok(())
}

/// Aborts the transactions that keep a frozen topic from being copied. Their producers have left this cluster.
fn abort_transactions(here: &mut Cluster, mirror: &MirrorSummary) -> Result<()> {
    let is_held = |at: &TopicPartition| failback::has_open_transaction(mirror, at);
    let mut partitions = mirror.partitions();
    if !partitions.any(|(topic, it)| is_held(&TopicPartition::new(&*topic.name, it.index))) {
        return Ok(());
    }
    let mut gaps = Gaps::default();
    let mut open = transactions::open(here, &mut gaps)?;
    open.retain(|(_, it)| it.partitions.iter().any(is_held));
    abort_ongoing(here, &open)?;
    gaps.finish()
}

/// Names the transactions that are open in `topics`, which are sorted.
fn print_transactions(here: &mut Cluster, topics: &[&str], execute: bool) {
    let mut gaps = Gaps::default();
    let open = transactions::open(here, &mut gaps);
    let is_held = |at: &TopicPartition| topics.binary_search(&&*at.topic).is_ok();
    let held = open
        .iter()
        .flatten()
        .filter(|(_, it)| it.state == "Ongoing" && it.partitions.iter().any(is_held));
    let (ids, are) =
        (some(held.map(|(id, _)| printable(id))), preview::mood(execute, "are", "would be"));
    if !ids.is_empty() {
        println!("These open transactions {are} aborted: {ids}.");
    }
    if let Err(why) = open.and_then(|_| gaps.finish()) {
        println!("Open transactions {are} aborted. Not all of them are known, because {why:#}.");
    }
}

fn sites(clusters: &mut Clusters, name: &str) -> Result<(Site, Site)> {
    let (here, source) = clusters.both()?;
    let of_source = mirror_site::is_capable(source).then_some(name);
    Ok((mirror_site::site(here, Some(name))?, mirror_site::site(source, of_source)?))
}

fn print_preview(clusters: &mut Clusters, args: &FailbackArgs) -> Result<Preview> {
    let (name, execute) = (&*args.mirror.name, args.execution.execute);
    let (here, source) = sites(clusters, name)?;
    let obstacle = failback::obstacle(name, &here, &source);
    if let Some(why) = obstacle.or_else(|| failback::never_failed_over(&here, &source)) {
        bail!(why);
    }
    let names: Vec<_> = failback::pairs(&here, &source).iter().map(|(own, _)| &*own.name).collect();
    let (topics, id) = (preview::topics(names.len()), printable(&source.cluster_id));
    println!(
        "The failback {} {topics} here read-only, and {} the cluster {id} into {}: {}.",
        preview::mood(execute, "makes", "would make"),
        preview::mood(execute, "copies", "would copy"),
        if names.len() == 1 { "it" } else { "them" },
        some(&names)
    );
    let (own, other) = clusters.both()?;
    let compared = compare(own, other, &names)?;
    let mut oldest = preview::print_expired(&compared);
    // A topic that an earlier run has started follows the new primary already.
    let state = |topic: &str| here.mirror.as_ref().and_then(|it| it.topic(topic)?.state);
    oldest.retain(|at, _| {
        matches!(
            state(&at.topic),
            None | Some(TopicState::Stopping | TopicState::Stopped | TopicState::Frozen)
        )
    });
    if !args.delete_old_records {
        let kept = some(starts::unexpired(own, oldest)?.keys().map(ToString::to_string));
        ensure!(
            kept.is_empty(),
            "the failback would delete records of {kept} that only this cluster has, and that have not \
             expired. Save those that you need, for example with `odradek consume`, and then add \
             --delete-old-records"
        );
    }
    print_transactions(own, &names, execute);
    let mut shown = preview::tails(&compared);
    // A leader also knows the records that are not committed.
    let found = here.mirror.iter().flat_map(|it| failback::tails(it.topics.iter()));
    shown.extend(found.map(|it| (it.at, it.offsets)));
    print_set_aside(&shown, execute);
    let of_model = source.mirror.as_ref().map(|it| operations::mirrors::switch::wanted(it, &here));
    let left = of_model.into_iter().flatten().filter(|it| names.binary_search(&&*it.name).is_err());
    let left = some(left.map(|it| &it.name));
    if !left.is_empty() {
        println!("These topics were never copied, and stay as they are: {left}.");
    }
    Ok(Preview::new(shown, compared.iter().map(|(at, it)| (at.clone(), it.here.1)).collect()))
}

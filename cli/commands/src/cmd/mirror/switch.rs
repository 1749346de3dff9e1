//! `odradek mirror switch`: takes over from a source that is running.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::cause::Cause;
use client::cluster::{Cluster, Topic};
use client::gaps::Gaps;
use client::log_comparison::compare;
use client::offsets::{self, LATEST};
use client::partitions::TopicPartition;
use client::{mirror_site, transactions};
use operations::mirrors::MirrorSummary;
use operations::mirrors::failback::Shown;
use operations::mirrors::step::{Address, Side, Site, Step, names_in};
use operations::mirrors::switch::{SourceEnds, Switch, copied, wanted};
use operations::words::{printable, some};
use replication::mirror::{MirrorState, TopicState, key};
use wire::mirror_facts::problem;
use wire::msg::alter_mirror::{AlterMirrorRequest, action};

use super::drive::{Clusters, abort_ongoing, connect_source, elapsed_ms};
use super::{manage, missing_acls, preview, starts, stop};
use crate::args::SwitchArgs;

pub(super) fn run(args: &SwitchArgs) -> Result<()> {
    let (name, mut here) = (&*args.mirror.name, args.mirror.bootstrap.connect()?);
    let mirror = mirror_site::get(&here, name)?;
    let mut source = connect_source(&args.source, mirror.setting(key::BOOTSTRAP_SERVERS), &here)
        .map_err(|error| match Cause::of(&error) {
            Cause::Unavailable => anyhow!(
                "{error:#}\nIf the source is lost, fail over with `odradek mirror stop {}`.",
                args.mirror.with_cluster()
            ),
            _ => error,
        })?;
    let is_two_way = !args.one_way && mirror_site::is_capable(&mut source);
    let switch = Switch::new(name, reverse_address(args, &mut here)?);
    let mut clusters = Clusters { here, source: Some(source) };
    let (here, source) = sites(&mut clusters, name, is_two_way)?;
    if args.undo {
        return undo(args, switch, &mut clusters, (&here, &source));
    }
    if let Some(why) = switch.obstacle(&here, &source) {
        bail!(why);
    }
    print_preview(
        &mirror,
        &source,
        is_two_way.then_some(args.abort_transactions_after),
        args.execution.execute,
    );
    let (own, other) = clusters.both()?;
    missing_acls::note(own, other);
    // A two-way switch checks this as its first step, which waits for missing leaders.
    if !(is_two_way && args.execution.execute) {
        match starts::check(&mut clusters, &mirror) {
            Ok(Some(why)) if is_two_way && !args.delete_old_records => bail!(why),
            Ok(_) => {}
            Err(why) => println!("Old records that this cluster lacks: unknown, because {why:#}."),
        }
    }
    if preview::is_all(args.execution.execute, "switch") {
        return Ok(());
    }
    match is_two_way {
        true => {
            let mut check = |clusters: &mut Clusters| {
                let why = starts::check(clusters, &mirror)?.filter(|_| !args.delete_old_records);
                Ok(why.map_or(Step::Done, Step::Blocked))
            };
            let end = clusters.drive(args.execution.timeout, &mut check, &mut |_, _| ())?;
            end.or_fail(
                args.execution.timeout,
                "This run has changed nothing. Repeat the command.",
            )?;
            two_way(args, switch, &mut clusters)
        }
        false => one_way(args, switch, &mut clusters),
    }
}

/// A mirror with an address has no TLS and no login, so it is the default only if this command needs neither.
fn reverse_address(args: &SwitchArgs, here: &mut Cluster) -> Result<Address> {
    let (_, mut brokers) = here.identity()?;
    brokers.truncate(REVERSE_SERVERS_MAX);
    let security = &here.access().security;
    let is_open = security.tls.is_none() && security.login.is_none();
    let given = args.reverse_from.as_deref().map(manage::servers).transpose()?;
    Ok(Address { given, default: is_open.then(|| brokers.join(",")) })
}

fn sites(clusters: &mut Clusters, name: &str, is_two_way: bool) -> Result<(Site, Site)> {
    let (here, source) = clusters.both()?;
    Ok((
        mirror_site::site(here, Some(name))?,
        mirror_site::site(source, is_two_way.then_some(name))?,
    ))
}

fn print_preview(mirror: &MirrorSummary, source: &Site, abort_after_s: Option<u32>, execute: bool) {
    let (name, id) = (&mirror.name, printable(&source.cluster_id));
    if mirror.state == Some(MirrorState::Stopped) {
        return println!(
            "This cluster has already taken over from the cluster {id}. The command finishes and checks that."
        );
    }
    let names: Vec<_> = copied(mirror).map(|it| &it.name).collect();
    println!(
        "The switch {} the writes of {} from the cluster {id} to this one: {}.",
        preview::mood(execute, "moves", "would move"),
        preview::topics(names.len()),
        some(names)
    );
    println!(
        "Still to copy: {}. The switch waits for that, and loses nothing.",
        preview::behind(&mirror.lag)
    );
    match abort_after_s {
        Some(seconds) => println!(
            "The source's topics {} read-only, and transactions that are open {seconds} s later {} aborted.\n\
             The source {} this cluster, by a mirror {name} of its own.",
            preview::mood(execute, "become", "would become"),
            preview::mood(execute, "are", "would be"),
            preview::mood(execute, "then copies", "would then copy")
        ),
        None => println!(
            "The source is not changed, and gets no copy of new records. Stop its producers first."
        ),
    }
    if !execute {
        warn_of_members(&with_members(mirror).unwrap_or_default(), false);
    }
    for it in mirror
        .problems
        .iter()
        .filter(|it| it.problem.cause == problem::GROUP_SKIPPED)
        .take(GROUPS_MAX)
    {
        println!("{}", printable(&format!("Note: {}", it.problem.message)));
    }
}

/// The groups that the mirror leaves alone; `None` if it has no complete poll of them.
fn with_members(mirror: &MirrorSummary) -> Option<String> {
    let (_, poll) = mirror.poll.as_ref().filter(|it| it.1.groups_age_ms >= 0)?;
    Some(some(poll.groups_with_members.iter().map(|it| printable(it))))
}

fn warn_of_members(groups: &str, execute: bool) {
    if !groups.is_empty() {
        eprintln!(
            "odradek: these groups have members here, so they {} their own offsets, and skip what those \
             members have read: {groups}",
            preview::mood(execute, "keep", "would keep")
        );
    }
}

fn two_way(args: &SwitchArgs, mut switch: Switch, clusters: &mut Clusters) -> Result<()> {
    let (name, began) = (&*args.mirror.name, Instant::now());
    let grace = Duration::from_secs(args.abort_transactions_after.into());
    let (mut frozen_since, mut left, mut occupied) = (None, String::new(), None);
    let mut next = |clusters: &mut Clusters| {
        let now_ms = elapsed_ms(began);
        // A transaction that has ended before the facts are read has its markers in them.
        let (_, cluster) = clusters.both()?;
        let mut gaps = Gaps::default();
        let mut open = transactions::open(cluster, &mut gaps)?;
        gaps.finish()?;
        let (here, source) = sites(clusters, name, true)?;
        occupied = here.mirror.as_ref().and_then(with_members).or(occupied.take());
        let frozen =
            source.mirror.as_ref().map(|it| names_in(it, TopicState::Frozen)).unwrap_or_default();
        let is_due =
            !frozen.is_empty() && frozen_since.get_or_insert_with(Instant::now).elapsed() >= grace;
        open.retain(|(_, it)| {
            it.partitions.iter().any(|at| frozen.binary_search(&at.topic).is_ok())
        });
        if is_due {
            abort_ongoing(clusters.both()?.1, &open)?;
        }
        let blocking: Vec<_> = open.into_iter().map(|(id, _)| id).collect();
        if let Some(reverse) = &source.mirror {
            left = some(
                wanted(reverse, &source)
                    .iter()
                    .filter(|it| reverse.topic(&it.name).is_none())
                    .map(|it| &it.name),
            );
        }
        Ok(switch.next(now_ms, &here, &source, &blocking))
    };
    let mut has_frozen = false;
    let mut sent = |side, request: &AlterMirrorRequest| match (side, request.action) {
        (Side::Source, action::CREATE) => println!("Created mirror {name} in the source."),
        (Side::Source, action::ADOPT) if !request.adopted.is_empty() => {
            has_frozen = true;
            println!("Made {} in the source read-only.", preview::topics(request.adopted.len()));
        }
        (Side::Here, action::STOP) => {
            println!("This cluster has all records and the groups' offsets.")
        }
        _ => {}
    };
    let end = clusters.drive(args.execution.timeout, &mut next, &mut sent);
    let remedy = match frozen_since.is_some() || has_frozen {
        true => format!(
            "The source's topics may be read-only. Repeat the command to go on. To let producers write to the \
             source again, run `odradek mirror switch {} --undo --execute`.",
            args.mirror.with_cluster()
        ),
        false => "This run has made no topic read-only. Repeat the command to go on.".to_owned(),
    };
    end.map_err(|error| anyhow!("{error:#}\n{remedy}"))?
        .or_fail(args.execution.timeout, &remedy)?;
    warn_of_members(&occupied.unwrap_or_default(), true);
    println!(
        "Switched. Producers can now write here, and the former source copies this cluster. Move the clients."
    );
    ensure!(
        left.is_empty(),
        "these topics of the former source were not switched, and still accept writes there: {left}"
    );
    Ok(())
}

fn one_way(args: &SwitchArgs, mut switch: Switch, clusters: &mut Clusters) -> Result<()> {
    let (name, began) = (&*args.mirror.name, Instant::now());
    let (mut gaps, mut occupied) = (Shown::new(), None);
    let mut next = |clusters: &mut Clusters| {
        let now_ms = elapsed_ms(began);
        let (here, source) = sites(clusters, name, false)?;
        let mirror = here.mirror.as_ref().context("the mirror was deleted")?;
        gaps.extend(gaps_of(mirror));
        occupied = with_members(mirror).or(occupied.take());
        let ends = ends_of(clusters.both()?.1, mirror)?;
        Ok(match switch.next_one_way(now_ms, &here, &source, &ends) {
            Step::Done => stop::await_writes(&mirror.topics.iter().collect::<Vec<_>>()),
            step => step,
        })
    };
    let end = clusters.drive(args.execution.timeout, &mut next, &mut |_, _| ())?;
    end.or_fail(
        args.execution.timeout,
        "Nothing was changed in the source. Repeat the command to go on.",
    )?;
    let (here, source) = sites(clusters, name, false)?;
    let mirror = here.mirror.context("the mirror was deleted")?;
    let names: Vec<_> = wanted(&mirror, &source).iter().map(|it| &*it.name).collect();
    let (own, other) = clusters.both()?;
    let mut grown =
        preview::tails(&compare(other, own, &names).context("cannot check the source")?);
    warn_of_members(&occupied.unwrap_or_default(), true);
    println!("Switched. Producers can now write here.");
    gaps.retain(|at, gap| grown.get(at) == Some(&*gap));
    grown.retain(|at, _| !gaps.contains_key(at));
    if !gaps.is_empty() {
        println!("The source sends no record for its last offsets, so they count as gaps:");
        preview::print_offsets(&gaps);
    }
    let sum = preview::print_offsets(&grown);
    ensure!(
        sum == 0,
        "the source has {} that this cluster lacks, so a producer still writes there. Move it, and send those \
         records again",
        preview::records(sum)
    );
    println!("The source has no record that this cluster lacks. Move the clients.");
    Ok(())
}

/// The last offsets of the source's logs, if it sends no batch for them.
fn gaps_of(mirror: &MirrorSummary) -> Shown {
    let gaps = mirror.partitions().filter_map(|(topic, partition)| {
        let facts = partition.facts.as_ref().filter(|it| it.ends_in_gap)?;
        let at = TopicPartition::new(&*topic.name, partition.index);
        Some((at, facts.high_watermark..facts.source_high_watermark))
    });
    gaps.collect()
}

fn ends_of(source: &mut Cluster, mirror: &MirrorSummary) -> Result<SourceEnds> {
    let topics = source.topics_of(copied(mirror).map(|it| &*it.name))?;
    let all: Vec<_> = topics.values().flat_map(Topic::every).collect();
    source.read_committed = true;
    let stable = offsets::all_at(source, &all, LATEST);
    source.read_committed = false;
    let ends = offsets::all_at(source, &all, LATEST)?;
    Ok(stable?.into_iter().zip(ends).map(|((at, stable), (_, end))| (at, (stable, end))).collect())
}

fn undo(
    args: &SwitchArgs,
    mut switch: Switch,
    clusters: &mut Clusters,
    (here, source): (&Site, &Site),
) -> Result<()> {
    let name = &*args.mirror.name;
    match switch.next_of_undo(here, source) {
        Step::Blocked(why) => bail!(why),
        Step::Done => {
            println!("No switch is under way, and the source accepts writes.");
            return Ok(());
        }
        _ => println!(
            "Undoing the switch lets producers write to the source again, and loses nothing."
        ),
    }
    if preview::is_all(args.execution.execute, "undo it") {
        return Ok(());
    }
    let mut next = |clusters: &mut Clusters| {
        let (here, source) = sites(clusters, name, true)?;
        Ok(switch.next_of_undo(&here, &source))
    };
    let end = clusters.drive(args.execution.timeout, &mut next, &mut |_, _| ())?;
    end.or_fail(args.execution.timeout, "Repeat the command to go on.")?;
    println!("The source accepts writes again, and this cluster goes on copying it.");
    Ok(())
}

const REVERSE_SERVERS_MAX: usize = 5;
const GROUPS_MAX: usize = 10;

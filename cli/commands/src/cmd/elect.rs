//! `odradek topic elect`.

use anyhow::{Context, Result, bail, ensure};
use client::cluster::{Cluster, Partition, missing};
use client::configs::{self, Resource};
use client::executor::{confirm, is_interactive, note};
use client::gaps::Gaps;
use client::groups::{self, Groups};
use client::moves::{self, RejectedPartitions};
use client::offsets;
use client::partitions::TopicPartition;
use client::share::inspect;
use engine::ids::TopicId;
use engine::tier::record::{METADATA_TOPIC, metadata_partition};
use lean::SortedMap;
use operations::plan::without;
use operations::words::{ids, printable};
use wire::error_code::ErrorCode;

use crate::args::ElectArgs;

/// Elects leaders. A failure in one partition does not stop the elections in other partitions.
pub(super) fn run(args: &ElectArgs) -> Result<()> {
    let (mut cluster, unclean) = (args.bootstrap.connect()?, args.unclean);
    let chosen = choose(&mut cluster, args)?;
    if chosen.is_empty() {
        println!("No partition needs an election.");
    }
    let leaderless = || chosen.iter().filter_map(|(at, it)| Some((at, it.as_ref()?)));
    let leaderless = || leaderless().filter(|(_, it)| unclean && it.leader < 0);
    leaderless().for_each(|(at, partition)| note(&warning(at, partition)));
    let of_metadata = leaderless().filter(|(at, _)| at.topic == METADATA_TOPIC);
    warn_of_tiered_topics(
        &mut cluster,
        &of_metadata.map(|(at, _)| at.partition).collect::<Vec<_>>(),
    )?;
    if leaderless().next().is_some() && !args.yes && is_interactive() {
        confirm_loss(args)?;
    }
    let all: Vec<_> = chosen.keys().cloned().collect();
    let mut rejected = moves::elect(&mut cluster, &all, unclean)?;
    let has_no_candidate = |rejected: &RejectedPartitions, at| {
        rejected.get(at).is_some_and(|why| why.code == ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE)
    };
    let lost: Vec<_> = leaderless().filter(|(at, _)| has_no_candidate(&rejected, *at)).collect();
    if args.replicas_are_lost {
        for (at, partition) in &lost {
            start_empty(&mut cluster, at, partition)?;
            rejected.remove(at);
        }
    }
    report(&mut cluster, &all, &rejected, unclean);
    let elected: Vec<_> = all.iter().filter(|at| unclean && !rejected.contains_key(at)).collect();
    if !elected.is_empty()
        && let Err(error) = rewind_share_groups(args, &elected)
    {
        note(&format!(
            "warning: not all share groups could be checked, so a backlog may read too low until the \
             group's next consumer starts: {error:#}"
        ));
    }
    if args.replicas_are_lost && rejected.keys().any(|at| at.topic == METADATA_TOPIC) {
        note("If a leader has lost the only replica, run `odradek tier rebuild` on that broker.");
    }
    rejected.retain(|_, why| why.code != ErrorCode::ELECTION_NOT_NEEDED);
    let failures: Vec<_> = rejected.iter().map(|(at, why)| format!("{at}: {why}")).collect();
    let remedy = match lost.is_empty() || args.replicas_are_lost {
        true => "",
        false => {
            ". Start a broker that has a replica. If all replicas are lost for good, \
             --replicas-are-lost starts the partition again without its records"
        }
    };
    ensure!(failures.is_empty(), "the election failed for {}{remedy}", failures.join("; "));
    Ok(())
}

fn confirm_loss(args: &ElectArgs) -> Result<()> {
    if args.replicas_are_lost {
        note(
            "warning: a partition without a running replica starts again empty. If its broker is \
             only stopped, start that broker instead, and nothing is lost.",
        );
    }
    confirm("Give up these records?", "the election")
}

/// The partitions to elect leaders for, with their state if they exist.
fn choose(
    cluster: &mut Cluster,
    args: &ElectArgs,
) -> Result<SortedMap<TopicPartition, Option<Partition>>> {
    // `Cluster::topic` would wait for the leaders that are to be elected.
    let mut topics = cluster.topics()?;
    let mut chosen = SortedMap::new();
    if let Some(name) = &args.topic {
        topics.retain(|topic| topic.name == *name);
        ensure!(
            !topics.is_empty(),
            "topic {name} does not exist; {}",
            missing::hint(cluster, name)
        );
        chosen.extend(args.partitions.iter().map(|at| (TopicPartition::new(name, *at), None)));
    }
    if args.unclean {
        topics = cluster.with_elr(topics, None)?;
    }
    for topic in topics {
        for it in topic.partitions {
            let is_chosen = match (args.all, args.unclean) {
                (true, true) => it.leader < 0,
                (true, false) => it.replicas.first() != Some(&it.leader),
                (false, _) => args.partitions.is_empty() || args.partitions.contains(&it.index),
            };
            if is_chosen {
                chosen.insert(TopicPartition::new(&*topic.name, it.index), Some(it));
            }
        }
    }
    Ok(chosen)
}

/// Names the brokers whose records an unclean election gives up.
fn warning(at: &TopicPartition, partition: &Partition) -> String {
    let lists = [Some(&partition.isr), partition.elr.as_ref(), partition.last_known_elr.as_ref()];
    let was_in_sync = |id: &&i32| lists.iter().flatten().any(|list| list.contains(id));
    let last: Vec<_> = partition.replicas.iter().filter(was_in_sync).copied().collect();
    let last = if last.is_empty() { &partition.replicas } else { &last };
    format!(
        "warning: {at} was last in sync on broker {}. An unclean election loses the acknowledged \
         records that the new leader lacks, even if those brokers return.",
        ids(last)
    )
}

/// Names the topics whose remote segments these `partitions` of the metadata topic list.
fn warn_of_tiered_topics(cluster: &mut Cluster, partitions: &[i32]) -> Result<()> {
    if partitions.is_empty() {
        return Ok(());
    }
    let mut topics = cluster.topics()?;
    let metadata = topics.iter().find(|it| it.name == METADATA_TOPIC);
    let count = i32::try_from(metadata.map_or(1, |it| it.partitions.len()))?;
    topics.retain(|topic| {
        let list_of = |it: &Partition| metadata_partition(TopicId(topic.id), it.index, count);
        let is_on = |it: &configs::Entry| {
            it.name == "remote.storage.enable" && it.value.as_deref() == Some("true")
        };
        // A topic whose configs cannot be read may be tiered.
        topic.partitions.iter().any(|it| partitions.contains(&list_of(it)))
            && configs::describe(cluster, &Resource::Topic(topic.name.clone()))
                .map_or(true, |entries| entries.iter().any(is_on))
    });
    let names: Vec<_> = topics.iter().map(|it| it.name.as_str()).collect();
    let names =
        if names.is_empty() { "none that you can see".to_owned() } else { names.join(", ") };
    note(&format!(
        "warning: remote segments cannot be read if {METADATA_TOPIC} loses their records, although \
         their objects stay. Run `odradek tier rebuild` after the election. Tiered topics at stake: {names}."
    ));
    Ok(())
}

fn report(
    cluster: &mut Cluster,
    all: &[TopicPartition],
    rejected: &RejectedPartitions,
    unclean: bool,
) {
    let elected = all.iter().filter(|at| unclean && !rejected.contains_key(at));
    let wanted: SortedMap<_, _> = elected.map(|at| (at.clone(), offsets::LATEST)).collect();
    // The offsets only add to the report, so a failure to get them is no failure of the election.
    let ends = (!wanted.is_empty()).then(|| offsets::look_up(cluster, &wanted).ok()).flatten();
    for at in all {
        match (rejected.get(at).map(|why| why.code), unclean) {
            (None, false) => println!("Elected the preferred leader of {at}."),
            (None, true) => println!(
                "Elected a leader of {at} uncleanly: acknowledged records that it lacks are lost."
            ),
            (Some(ErrorCode::ELECTION_NOT_NEEDED), false) => {
                println!("{at} has its preferred leader already.");
            }
            (Some(ErrorCode::ELECTION_NOT_NEEDED), true) => println!("{at} has a leader already."),
            (Some(_), _) => {}
        }
        if let Some(Ok(end)) = ends.as_ref().and_then(|ends| ends.get(at)) {
            println!("{at} continues at offset {}.", end.offset);
        } else if wanted.contains_key(at) {
            note(&format!(
                "warning: the new leader of {at} has not reported at which offset it continues; \
                 try odradek kafka-get-offsets later"
            ));
        }
    }
}

/// Has the new leaders load their share partitions, at which they notice lost records. Until then a group
/// without consumers would show no backlog.
fn rewind_share_groups(args: &ElectArgs, elected: &[&TopicPartition]) -> Result<()> {
    let (mut groups, mut gaps) = (Groups::of(args.bootstrap.connect_briefly()?), Gaps::default());
    for listed in groups::list_known(groups.cluster(), &[], &["share"], &mut gaps)? {
        let starts = gaps.keep(groups.starts(&listed.group)).unwrap_or_default();
        for (at, before) in elected.iter().filter_map(|at| Some((at, starts.get(at)?.offset?))) {
            let group = printable(&listed.group);
            match gaps.keep(inspect::list(groups.cluster(), &listed.group, at)) {
                Some(Some(now)) if now.start_offset < before => println!(
                    "Share group {group} goes back from offset {before} of {at} to {}.",
                    now.start_offset
                ),
                Some(None) => note(&format!(
                    "warning: share group {group} is at offset {before} of {at}, whose leader does \
                     not check that. If the partition continues below it, use odradek group reset."
                )),
                _ => {}
            }
        }
    }
    gaps.finish()
}

/// Gives a partition whose replicas are all lost new ones on other brokers, and elects one of those.
/// The reassignment then ends without having copied anything.
fn start_empty(cluster: &mut Cluster, at: &TopicPartition, partition: &Partition) -> Result<()> {
    let mut others = without(&cluster.brokers()?, &partition.replicas);
    let spread = usize::try_from(at.partition).unwrap_or(0).checked_rem(others.len()).unwrap_or(0);
    others.rotate_left(spread);
    let mut failure = None;
    // One of the brokers may be cordoned.
    let found = others.iter().find_map(|broker| {
        match moves::reassign(cluster, &[(at, Some(&[*broker]))]).map(|mut it| it.remove(at)) {
            Ok(None) => return Some(Ok(*broker)),
            Ok(Some(why)) => failure = Some(why),
            Err(error) => return Some(Err(error)),
        }
        None
    });
    let Some(broker) = found.transpose()? else {
        let why = failure.map_or("none is running".to_owned(), |why| why.to_string());
        bail!("{at} can start again only on a broker that had no replica of it: {why}");
    };
    if let Some(why) = moves::elect(cluster, std::slice::from_ref(at), true)?.remove(at) {
        moves::reassign(cluster, &[(at, None)])?;
        return Err(why).with_context(|| format!("cannot elect broker {broker} for {at}"));
    }
    // The controller ends a reassignment only at the next change of its partition.
    if let Some(why) = moves::reassign(cluster, &[(at, Some(&[broker]))])?.remove(at) {
        return Err(why).with_context(|| format!("cannot drop the lost replicas of {at}"));
    }
    note(&format!(
        "warning: all records of {at} are lost. It has one replica now, on broker {broker}. Broker \
         {} no longer serves what it has of it.",
        ids(&partition.replicas)
    ));
    Ok(())
}

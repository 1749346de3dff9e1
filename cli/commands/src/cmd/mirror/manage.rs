//! `odradek mirror create`, `alter`, `pause`, `resume` and `delete`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::cluster::Cluster;
use client::conn::code_of;
use client::{acls, mirror_site, units};
use operations::mirrors::MirrorSummary;
use operations::mirrors::step::{Step, hindrance, request, setting};
use operations::words::{count, printable, some};
use replication::mirror::{MirrorState, TopicState, key};
use wire::error_code::ErrorCode;
use wire::mirror_facts::problem;
use wire::msg::alter_mirror::{AlterMirrorRequest, MirrorSetting, action};

use super::drive::{Clusters, End};
use crate::args::{AlterMirrorArgs, CreateMirrorArgs, MirrorName, MirrorSettingArgs, MirrorTopics};

pub(super) fn create(args: &CreateMirrorArgs) -> Result<ExitCode> {
    let (name, settings) = (&args.mirror.name, settings(&args.settings)?);
    let is_paused = settings.contains(&setting(key::INITIAL_STATE, Some("paused")));
    let mut clusters = Clusters { here: args.mirror.bootstrap.connect()?, source: None };
    let create = AlterMirrorRequest { settings, ..request(name, action::CREATE) };
    mirror_site::alter(&mut clusters.here, &create)?;
    println!("Created mirror {name}.");
    warn_of_idle_acls(&mut clusters.here, &create.settings);
    if args.timeout == 0 || is_paused {
        return Ok(ExitCode::SUCCESS);
    }
    let (mut last, mut polled_since) = (None, None);
    let mut next = |clusters: &mut Clusters| {
        let step = first_contact(last.insert(mirror_site::get(&clusters.here, name)?));
        // The topics of the first poll reach the brokers' metadata a moment after its end.
        let is_early = step == Step::Done
            && polled_since.get_or_insert_with(Instant::now).elapsed() < SETTLING;
        Ok(if is_early { Step::Wait("the topics are being created".into()) } else { step })
    };
    let end = clusters.drive(args.timeout, &mut next, &mut |_, _| ())?;
    let why = match (last.as_ref().and_then(hindrance), end, last) {
        (None, End::Done, Some(mirror)) => return Ok(report(&mirror, &args.mirror)),
        (Some(why), ..) => why,
        (None, End::TimedOut(why), _) => format!("after {} s, {why}", args.timeout),
        (None, End::Done, None) => unreachable!("only a summary ends the wait"),
    };
    bail!(
        "the mirror {name} does not work yet: {why}\nIt keeps trying. `odradek mirror describe {}` \
         shows its state, `alter` changes its settings, and `delete` removes it.",
        args.mirror.with_cluster()
    )
}

/// Done when the leaders have had a response from the source, or when it is clear that they will get none.
fn first_contact(mirror: &MirrorSummary) -> Step {
    if hindrance(mirror).is_some() || mirror.state != Some(MirrorState::Running) {
        return Step::Done;
    }
    if mirror.poll.as_ref().is_none_or(|(_, it)| it.topics_age_ms < 0) {
        return Step::Wait("its first poll of the source's topics is still running".into());
    }
    let is_new = mirror.partitions().find(|(topic, partition)| {
        let has_news = partition
            .facts
            .as_ref()
            .is_some_and(|it| it.contact_age_ms >= 0 || it.problem.is_some());
        topic.state == Some(TopicState::Mirroring) && !has_news
    });
    match is_new {
        Some((topic, it)) => {
            Step::Wait(format!("the copying of {}-{} has not begun", topic.name, it.index))
        }
        None => Step::Done,
    }
}

fn report(mirror: &MirrorSummary, typed: &MirrorName) -> ExitCode {
    let (name, source) =
        (&mirror.name, printable(mirror.source_cluster_id.as_deref().unwrap_or("-")));
    if mirror.state != Some(MirrorState::Running) {
        eprintln!(
            "odradek: the mirror {name} exists, and is not running; see odradek mirror describe"
        );
        return ExitCode::FAILURE;
    }
    match mirror.topics.len() {
        0 => println!("It has reached the cluster {source}, and has found no topic to copy yet."),
        topics => println!(
            "It copies {} with {} from the cluster {source}: {}.",
            count(topics, "topic", "topics"),
            count(mirror.partitions().count(), "partition", "partitions"),
            some(mirror.topics.iter().map(|it| &it.name))
        ),
    }
    println!(
        "New topics and the groups' offsets follow. `odradek mirror describe {}` shows the lag.",
        typed.with_cluster()
    );
    let of_mirror = mirror.problems.iter().map(|it| (it.problem.cause, it.problem.message.clone()));
    let of_partitions = mirror.partitions().filter_map(|(topic, it)| {
        let problem = it.facts.as_ref()?.problem.as_ref()?;
        Some((problem.cause, format!("topic {}: {}", topic.name, problem.message)))
    });
    let grave = of_mirror.chain(of_partitions).filter(|(cause, _)| *cause != problem::THROTTLED);
    let mut lines: Vec<_> = grave.map(|(_, message)| printable(&message)).collect();
    lines.dedup();
    lines.iter().take(PROBLEMS_MAX).for_each(|line| eprintln!("odradek: {line}"));
    if lines.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

pub(super) fn alter(args: &AlterMirrorArgs) -> Result<()> {
    let (name, mut settings) = (&args.mirror.name, settings(&args.settings)?);
    settings.extend(args.delete_configs.iter().map(|key| setting(key, None)));
    ensure!(
        !settings.is_empty(),
        "nothing to change; give --from, --topics, --groups, --set or --delete"
    );
    let configure = AlterMirrorRequest { settings, ..request(name, action::CONFIGURE) };
    let mut cluster = args.mirror.bootstrap.connect()?;
    mirror_site::alter(&mut cluster, &configure)?;
    println!("Altered mirror {name}.");
    warn_of_idle_acls(&mut cluster, &configure.settings);
    Ok(())
}

/// Warns if the mirror copies ACLs to a cluster without an authorizer. That is not an error, because the mirror
/// copies them once the authorizer is on.
fn warn_of_idle_acls(cluster: &mut Cluster, settings: &[MirrorSetting]) {
    let copies_acls = |it: &MirrorSetting| {
        it.key == key::ACLS_INCLUDE && it.value.as_ref().is_some_and(|it| !it.is_empty())
    };
    // Only the error code matters, so the request filters by a principal to keep the response small.
    if settings.iter().any(copies_acls)
        && acls::list(cluster, Some("User:*"))
            .is_err_and(|it| code_of(&it) == ErrorCode::SECURITY_DISABLED)
    {
        eprintln!(
            "odradek: this cluster has no authorizer, so no ACL is copied, and every client \
             may read the copies. Set authorizer.class.name on all its nodes"
        );
    }
}

fn settings(args: &MirrorSettingArgs) -> Result<Vec<MirrorSetting>> {
    let from = args.from.as_deref().map(servers).transpose()?;
    let named = [
        (key::BOOTSTRAP_SERVERS, &from),
        (key::TOPICS_INCLUDE, &args.topics),
        (key::GROUPS_INCLUDE, &args.groups),
    ];
    let named = named.into_iter().filter(|(_, value)| value.is_some());
    let mut settings: Vec<_> = named.map(|(key, value)| setting(key, value.as_deref())).collect();
    for text in &args.configs {
        // The text is not shown, because it may be a password.
        let (key, value) = text.split_once('=').context("write each --set as KEY=VALUE")?;
        let number = match key {
            key::THROTTLED_RATE => Some(units::bytes(value)),
            key::REFRESH_INTERVAL_MS if value.parse::<u64>().is_err() => Some(units::millis(value)),
            _ => None,
        };
        let number = number.transpose().with_context(|| key.to_owned())?.map(|it| it.to_string());
        settings.push(setting(key, Some(number.as_deref().unwrap_or(value))));
    }
    Ok(settings)
}

/// Addresses as commands accept them, in the form of `bootstrap.servers`.
pub(super) fn servers(typed: &str) -> Result<String> {
    ensure!(
        !typed.contains('@'),
        "an address cannot hold a login; put that into the mirror's file of client properties"
    );
    let parsed = typed.split(',').map(|it| {
        let (host, port) = config::listener::parse_server(it.trim()).map_err(anyhow::Error::msg)?;
        Ok(client::cluster::host_port(&host, port.into()))
    });
    Ok(parsed.collect::<Result<Vec<_>>>()?.join(","))
}

/// Pauses or resumes.
pub(super) fn change_pace(args: &MirrorTopics, action: i8) -> Result<()> {
    let name = &args.mirror.name;
    let change = AlterMirrorRequest { topics: args.topics.clone(), ..request(name, action) };
    let changed = mirror_site::alter(&mut args.mirror.bootstrap.connect()?, &change)?;
    let verb = if action == action::PAUSE { "Paused" } else { "Resumed" };
    println!("{verb} {} of mirror {name}.", count(changed.len(), "topic", "topics"));
    Ok(())
}

pub(super) fn delete(args: &MirrorName) -> Result<()> {
    let (name, mut cluster) = (&args.name, args.bootstrap.connect()?);
    let mirror = mirror_site::get(&cluster, name)?;
    // A mirror that has never reached its source has nothing to fail over.
    if mirror.topics.is_empty() && !mirror.is_partial {
        mirror_site::alter(&mut cluster, &request(name, action::STOP))?;
    }
    mirror_site::alter(&mut cluster, &request(name, action::DELETE))?;
    match mirror.topics.is_empty() {
        true => println!("Deleted mirror {name}."),
        false => println!("Deleted mirror {name}. Its topics and their records stay."),
    }
    Ok(())
}

const SETTLING: Duration = Duration::from_millis(250);
const PROBLEMS_MAX: usize = 10;

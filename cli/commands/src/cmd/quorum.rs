//! `odradek quorum …`: describes, changes and recovers the controller quorum.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail, ensure};
use client::cluster::{Cluster, Topic};
use client::conn::Access;
use client::facts;
use client::quorum::{self, Quorum, Replica};
use operations::survey::{Facts, Survey};
use operations::vote;
use operations::words::count;
use serde_json::json;

use super::recover::{self, Recovered};
use super::table::{print, print_json};
use crate::args::QuorumCommand;

/// A voter or an observer.
struct Row {
    id: i32,
    role: &'static str,
    /// How many records of the metadata log the node lacks.
    behind: Option<i64>,
    silent_ms: Option<i64>,
    /// When the node last fetched or, without a leader, whether it responds.
    seen: String,
    address: Option<String>,
    directory: String,
}

/// Runs one of the quorum commands.
pub(crate) fn run(command: QuorumCommand) -> Result<()> {
    match command {
        QuorumCommand::Describe { bootstrap, json } => describe(bootstrap.access()?, json),
        QuorumCommand::Add { bootstrap, nodes } => {
            let mut cluster = bootstrap.connect()?;
            for node in nodes {
                match quorum::add(&mut cluster, node)? {
                    true => println!("Controller {node} votes again, with its new disk."),
                    false => println!("Controller {node} votes."),
                }
            }
            // The votes are given, whether or not the topics can be listed.
            name_single_copies(&cluster.topics().unwrap_or_default());
            Ok(())
        }
        QuorumCommand::Remove { bootstrap, nodes } => {
            let mut cluster = bootstrap.connect()?;
            nodes.iter().try_for_each(|node| {
                let survey = facts::with_quorum(&mut cluster, SURVEY_LIMIT)?;
                let checked = vote::check_removal(&survey, *node).map_err(Error::msg);
                checked.with_context(|| format!("controller {node} keeps its vote"))?;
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
                 start a majority of them. Do not recover while other nodes have an active controller"
            );
            let Recovered { node, end, file, set_aside } = recover::run(&data)?;
            for kept in set_aside {
                println!(
                    "The log was truncated at a damaged batch. The original segment is kept as {}",
                    kept.display()
                );
            }
            println!(
                "Controller {node} is the only voter from its next start on, with the metadata up to offset {end}.\n\
                 Delete __cluster_metadata-0 and odradek-core-0.checkpoint on the other controllers before they \
                 start again, and empty any other node that has elected itself on a copy or a backup, or has \
                 joined such a node. The new voter set is in {}.\n\
                 Topics have the configs of that offset again, so retention and compaction are on hold for a day \
                 from the next start. Check the configs before then; `odradek status` shows how to end the hold. \
                 Start Kafka's brokers with log.retention.ms=-1 and log.retention.bytes=-1.",
                file.display()
            );
            Ok(())
        }
    }
}

fn describe(access: Access, as_json: bool) -> Result<()> {
    // DescribeQuorum would wait for a leader, so first find out whether there is one.
    let leaderless = |it: &Survey| !it.has_controller && !it.quorum.voters.is_empty();
    let mut survey = facts::survey(&access, 0, SURVEY_LIMIT).ok();
    if survey.as_ref().is_some_and(leaderless) {
        thread::sleep(ELECTION);
        survey = facts::survey(&access, 0, SURVEY_LIMIT).ok().or(survey);
    }
    let survey = survey.unwrap_or_default();
    if leaderless(&survey) {
        return describe_without_leader(&survey, as_json);
    }
    let quorum = match quorum::describe(&mut Cluster::connect_briefly(access.clone())?) {
        Ok(quorum) => quorum,
        // A leader notices only after some seconds that it has lost its majority.
        Err(error) => {
            let now = facts::survey(&access, 0, SURVEY_LIMIT).ok().filter(leaderless);
            return describe_without_leader(&now.ok_or(error)?, as_json);
        }
    };
    show(quorum.replicas.iter().map(|replica| row(&quorum, replica, &survey)).collect(), as_json);
    Ok(())
}

/// Prints the voters as a node without a leader knows them, and fails.
fn describe_without_leader(survey: &Survey, as_json: bool) -> Result<()> {
    let (voters, mut reachable) = (&survey.quorum.voters, 0);
    let mut rows = Vec::new();
    for voter in voters {
        let has_disk =
            |it: &Facts| voter.directory.is_zero() || it.quorum.directory == voter.directory;
        let seen = match survey.nodes.get(&voter.id) {
            Some(Ok(facts)) if has_disk(facts) => {
                reachable += 1;
                "responds".to_owned()
            }
            Some(Ok(_)) => "has another disk".to_owned(),
            Some(Err(missing)) => missing.to_string(),
            None => "?".to_owned(),
        };
        rows.push(Row {
            id: voter.id,
            role: "voter",
            behind: None,
            silent_ms: None,
            seen,
            address: Some(voter.address.clone()),
            directory: voter.directory.to_string(),
        });
    }
    show(rows, as_json);
    bail!(
        "the quorum has no leader, so these are the voters that node {} knows: {reachable} of {} \
         can vote, and {} needed. Start the others; if they are lost for good, see `odradek \
         quorum recover --help`",
        survey.source,
        voters.len(),
        count(voters.len() / 2 + 1, "is", "are")
    )
}

/// Voters protect only the metadata, which a user who has just added some may not expect.
fn name_single_copies(topics: &[Topic]) {
    let is_single = |topic: &&Topic| topic.partitions.iter().any(|it| it.replicas.len() == 1);
    let names: Vec<_> = topics.iter().filter(is_single).map(|topic| &*topic.name).collect();
    if names.is_empty() {
        return;
    }
    let more = names.len().saturating_sub(NAMES_MAX);
    println!(
        "These topics still have one copy, and fail with its broker: {}{}.\n\
         To give one of them more copies, run: odradek topic alter NAME --replication-factor 3",
        names[..names.len() - more].join(", ").escape_debug(),
        if more > 0 { format!(" and {more} more") } else { String::new() }
    );
}

fn row(quorum: &Quorum, replica: &Replica, survey: &Survey) -> Row {
    let role = match replica.votes {
        true if replica.id == quorum.leader => "leader",
        true => "voter",
        false => "observer",
    };
    let silent_ms = (replica.seen_ms != -1).then(|| (quorum.now_ms() - replica.seen_ms).max(0));
    // An observer that is only a broker has no controller listener.
    let as_broker = || Some(survey.registered(replica.id)?.address.clone());
    Row {
        id: replica.id,
        role,
        behind: (replica.end != -1).then(|| (quorum.end() - replica.end).max(0)),
        silent_ms,
        seen: silent_ms.map_or_else(|| "never".to_owned(), |ms| format!("{ms} ms ago")),
        address: replica.listeners.first().map(|it| it.address()).or_else(as_broker),
        directory: replica.directory.to_string(),
    }
}

fn show(rows: Vec<Row>, as_json: bool) {
    if as_json {
        return print_json(rows.iter().map(|it| {
            json!({
                "id": it.id, "role": it.role, "behind": it.behind, "last_fetch_ms_ago": it.silent_ms,
                "seen": it.seen, "address": it.address, "directory": it.directory,
            })
        }));
    }
    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "?".to_owned());
    let cells = rows.into_iter().map(|it| {
        let (behind, address) =
            (or_unknown(it.behind.map(|it| it.to_string())), or_unknown(it.address));
        vec![it.id.to_string(), it.role.to_owned(), behind, it.seen, address, it.directory]
    });
    print(HEADS, cells.collect());
}

const HEADS: &[&str] = &["NODE", "ROLE", "BEHIND", "SEEN", "ADDRESS", "DIRECTORY"];
const SURVEY_LIMIT: Duration = Duration::from_millis(1500);
/// How long an election takes after a leader's process has ended.
const ELECTION: Duration = Duration::from_millis(400);
/// The most topics that are named.
const NAMES_MAX: usize = 20;
